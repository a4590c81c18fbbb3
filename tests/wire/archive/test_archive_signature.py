"""Tests that each kind of request from the archive (the continuous backup) to S3 has a correct SigV4 signature.

`cloud.Storage` is a mock of S3. It computes each signature again with botocore, and collects the mismatches in
`wrongly_signed`. The second test erases events, because only that makes the node ask for versioning and old versions.
That test also uploads more objects than fit a page of the mock's listing (PAGE_KEYS), and runs with and without
`archive.storage_keeps_ms`. `marks` stores and erases numbered events. A request's `described_by` has the headers that
its signature must cover."""

import pytest
from shared.archive_erasure import PEOPLE, QUICK_ERASURE
from support import cloud, s3
from support.archive import QUICK, wait_archived
from support.marks import Marks
from support.node import wait_for

KMS = {"archive.sse": "aws:kms", "archive.sse_kms_key_id": "arn:aws:kms:eu-west-3:123456789012:alias/shop"}
OF_UPLOADS = {
    "content-type": "application/octet-stream",
    "x-amz-server-side-encryption": KMS["archive.sse"],
    "x-amz-server-side-encryption-aws-kms-key-id": KMS["archive.sse_kms_key_id"],
}


def settings(tmp_path, storage, token):
    storage.credentials[s3.ACCESS_KEY].token = token
    lines = [f"aws_access_key_id={s3.ACCESS_KEY}", f"aws_secret_access_key={s3.SECRET_KEY}"]
    (tmp_path / "credentials").write_text("\n".join(["[default]", *lines, f"aws_session_token={token}"]))
    reach = {"archive.url": "s3://backups/shop", "archive.credentials_file": tmp_path / "credentials"}
    return QUICK | reach | {"archive.region": storage.region, "bucket.count": 1}


def test_the_signature_covers_all_headers_that_describe_a_request(start, tmp_path):
    storage = cloud.Storage("eu-west-3")
    with s3.Proxy(storage) as proxy:
        endpoint = {"archive.endpoint": f"http://127.0.0.1:{proxy.port}"}
        node = start(settings(tmp_path, storage, "of-a-session") | KMS | endpoint, wait=False)
        wait_for("a listing", lambda: storage.requests or "AccessDenied" in node.log_text())
        assert storage.requests and not storage.wrongly_signed
        node.wait_ready()
        with node.client() as client:
            client.ok("XADD", "order-1", "*", "event_name", "Placed")
        wait_for("an upload", lambda: storage.objects or storage.wrongly_signed or "AccessDenied" in node.log_text())
        node.kill()
    assert storage.objects and not storage.wrongly_signed
    for request in storage.requests:
        headers = {name: value for name, value in request.described_by.items() if name in OF_UPLOADS}
        assert headers == (OF_UPLOADS if request.method == "PUT" else {})


@pytest.mark.slow
@pytest.mark.parametrize("is_virtual_hosted", [False, True])
def test_each_kind_of_request_through_a_proxy(start, tmp_path, is_virtual_hosted):
    storage, marks = cloud.Storage(), Marks(PEOPLE, 50)
    with s3.Proxy(storage) as server, cloud.ForwardProxy("me:hush@1", {server.port}) as proxy:
        config = settings(tmp_path, storage, "") | QUICK_ERASURE | {
            "archive.endpoint": f"http://localhost:{server.port}",
            "archive.proxy": f"http://me:hush%401@127.0.0.1:{proxy.port}",
            "archive.virtual_hosted": is_virtual_hosted,
            "archive.undo_ms": 0,
        }
        node = start(config)
        for keeps_ms in 0, 1:
            node.stop()
            node.config["archive.storage_keeps_ms"] = keeps_ms
            with node.start().client() as client:
                for _ in range(cloud.PAGE_KEYS):
                    client.ok("XADD", "order-1", "*", "event_name", "Placed")
                    wait_archived(node)
                if not keeps_ms:
                    marks.store(client)
                marks.erase(client, [keeps_ms])
            wait_for("gone", lambda: "waits" not in node.cli("deletions", "-d", node.dir).stdout, every=0.1)
        node.stop()
        assert "All is well" in node.cli("verify", config["archive.url"]).stdout
    assert not storage.wrongly_signed
    assert {request.kind for request in storage.requests} >= {"PUT", "GET", "DELETE", "LIST"}
    names = {name for request in storage.requests for name in cloud.query_of(request)}
    assert names >= {"continuation-token", "versioning", "versions"}
    assert proxy.asked == {f"{'backups.' * is_virtual_hosted}localhost:{server.port}"}
    assert all(request.target.startswith("/backups") != is_virtual_hosted for request in storage.requests)
