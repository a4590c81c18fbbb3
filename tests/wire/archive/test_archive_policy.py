"""Tests that the IAM policy printed in docs/operate/s3.md suffices for archiving (a node's continuous backup), and
read-only access for a restore.

A local MinIO enforces the policy on a session from its STS. `erase_some` archives events in a versioned bucket, and
erases some. The node must then get as far as listing the old versions that keep the erasure from completing.
`wait_erasure_blocked` waits until `sierradb deletions` gives that reason. With read-only access, a restore must
succeed, while an upload is refused and changes nothing."""

import json
import re
import urllib.parse
from pathlib import Path

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from shared.archive_erasure import erase_some, wait_erasure_blocked
from support import s3
from support.archive import state_of, wait_archive_error
from support.node import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not s3.program_of("minio"), reason="minio isn't installed")]
URL = "s3://my-bucket/shop"


def write_session(server, policy, path):
    """Asks STS for temporary credentials limited to this policy, writes them to `path`, and returns the path."""
    form = urllib.parse.urlencode({"Action": "AssumeRole", "Version": "2011-06-15", "Policy": json.dumps(policy)})
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    request = AWSRequest("POST", f"http://127.0.0.1:{server.port}/", headers, form.encode())
    SigV4Auth(Credentials(s3.ACCESS_KEY, s3.SECRET_KEY), "sts", "us-east-1").add_auth(request)
    reply = server.send("POST", "/", form.encode(), dict(request.headers)).body.decode()
    names = {"AccessKeyId": "access_key_id", "SecretAccessKey": "secret_access_key", "SessionToken": "session_token"}
    path.write_text("".join(f"aws_{name}={re.findall(f'<{tag}>(.*?)<', reply)[0]}\n" for tag, name in names.items()))
    return path


def test_the_printed_policy_is_enough_and_read_only_credentials_restore(start, tmp_path, next_port):
    page = Path(ROOT, "docs/operate/s3.md").read_text()
    policy = json.loads(re.findall(r"```json.*?\n(.*?)```", page, re.DOTALL)[0])
    with s3.Server("minio", tmp_path / "s3", next_port) as server:
        server.ok("PUT", "/my-bucket")
        path = write_session(server, policy, tmp_path / "credentials")
        config = server.config("my-bucket") | {"archive.url": URL, "archive.credentials_file": path}
        node, _ = erase_some(start, server, config | {"archive.interval_ms": 50}, keeps_versions=True)
        wait_erasure_blocked(node, "a lifecycle rule must expire them")
        assert state_of(node)["errors"] == []
        node.stop()

        for statement in policy["Statement"]:
            statement["Action"] = list({"s3:ListBucket", "s3:GetObject"} & set(statement["Action"]))
        write_session(server, policy, path)
        keys = server.keys("my-bucket")
        node.cli("restore", URL, "-d", str(tmp_path / "drill"))
        with node.start().client() as client:
            client.ok("XADD", "order-1", "*", "event_name", "Placed")
        wait_archive_error(node, "AccessDenied")
        assert server.keys("my-bucket") == keys
