"""The signature of requests to S3, checked by a storage in memory: this needs no real server."""

import hashlib
import urllib.parse
from base64 import b64encode

import pytest
from support import s3
from support.archive import QUICK
from support.node import wait_for


class Storage:
    """It takes any upload, and lists nothing."""

    def __init__(self):
        self.requests = []

    def send(self, *parts):
        request = s3.Request(*parts)
        self.requests.append(request)
        is_listing = "list-type" in urllib.parse.urlsplit(request.target).query
        return s3.Reply(200, b"<ListBucketResult></ListBucketResult>" if is_listing else b"")


@pytest.mark.parametrize("token", ["of-a-session", pytest.param("", marks=pytest.mark.slow)])
def test_the_signature_covers_all_headers_that_describe_a_request(start, tmp_path, token):
    storage, credentials = Storage(), tmp_path / "credentials"
    lines = [f"aws_access_key_id={s3.ACCESS_KEY}", f"aws_secret_access_key={s3.SECRET_KEY}"]
    credentials.write_text("\n".join(["[default]", *lines, f"aws_session_token={token}" if token else ""]))
    with s3.Proxy(storage) as proxy:
        reach = {"archive.endpoint": f"http://127.0.0.1:{proxy.port}", "archive.credentials_file": credentials}
        node = start(QUICK | reach | {"archive.url": "s3://backups/shop", "bucket.count": 1})
        with node.client() as client:
            client.ok("XADD", "order-1", "*", "event_name", "Placed")

        def is_uploaded():
            assert "AccessDenied" not in node.log_text()
            return any(request.method == "PUT" for request in storage.requests)

        wait_for("an upload", is_uploaded)
        node.kill()
    assert {"LIST", "PUT"} <= {request.kind for request in storage.requests}
    for request in storage.requests:
        headers = request.described_by
        assert request.headers["Authorization"] == s3.authorization(request.method, request.target, headers)
        assert headers.get("x-amz-security-token", "") == token
        md5 = b64encode(hashlib.md5(request.body, usedforsecurity=False).digest()).decode()
        content = {"content-md5": md5, "content-type": "application/octet-stream"} if request.method == "PUT" else {}
        assert {name: value for name, value in headers.items() if name.startswith("content-")} == content
