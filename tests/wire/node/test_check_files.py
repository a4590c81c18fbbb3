"""Tests that --check-config judges the users file, the certificate and the data directory as a starting node would.

The later tests cover the users file in a running node: the log's warnings about who is served, that a key pattern such
as `~*-20` grants no key that begins with `$`, and that every ACL rule which Redis can print is accepted.

Keys with `$` are the server's: `$partition-N`, `$all`, a category (`$ce-`), an event type (`$et-`), and `$deletions-N`,
which records a partition's deletions. EPSCAN and EPSUB read a partition. They are allowed with a MATCH that the user's
patterns cover, and searches (EFIND, ESTREAMS, ENAMES) hide what the user may not read."""

import os
import subprocess
from pathlib import Path

import pytest
from support import ids
from support.certificate import Certificate
from support.node import Node, wait_for
from support.redis_server import RedisServer
from support.resp import Client, Error, as_dict, scan

OPEN = "user default on nopass ~* +@all\n"


def write(path, text, mode=0o600):
    path.write_bytes(text if isinstance(text, bytes) else text.encode())
    path.chmod(mode)
    return path


def check(data, config):
    node = Node(data, 1, config, wait=None)
    return subprocess.run([node.binary, "-d", node.dir, "--check-config"], env=node.environment(), check=False,
                          capture_output=True, text=True)


def refusal(data, config):
    done = check(data, config)
    assert done.returncode == 1 and done.stdout == ""
    return done.stderr


def test_a_wrong_users_file_is_refused(tmp_path):
    path = tmp_path / "users"
    config = {"network.users_file": path}
    assert f"network.users_file: {path}: No such file" in refusal(tmp_path / "data", config)
    for text, mode, why in ((OPEN + "usr shop on >pw\n", 0o600, "line 2: expected `user`"),
                            (OPEN + "user shop on >pw +xad\n", 0o600, "no such command here: +xad"),
                            ((OPEN + "usr\n").encode("utf-16"), 0o600, "iconv"),
                            (OPEN, 0o644, "chmod 600")):
        write(path, text, mode)
        assert why in refusal(tmp_path / "data", config)
    path.unlink()
    os.mkfifo(path, 0o600)
    assert "not a regular file" in refusal(tmp_path / "data", config)
    assert not (tmp_path / "data").exists()


def test_warnings_leave_a_configuration_valid(tmp_path):
    path = tmp_path / "users"
    for text, more, warning in ((OPEN, {}, None),
                                ("user consumer on >pw ~o* +@stream -xadd\n", {}, "add -eappend -emappend"),
                                ("# Nobody yet.\n", {}, "no user can log in"),
                                ("# Nobody yet.\n", {"network.make_password": True}, None)):
        done = check(tmp_path / "data", {"network.users_file": write(path, text), **more})
        assert done.returncode == 0 and done.stdout.startswith("# The configuration is valid")
        assert warning in done.stderr if warning else done.stderr == ""


def test_what_is_wrong_with_a_certificate_is_named(tmp_path):
    ours = Certificate(tmp_path / "tls")
    swapped = {"network.tls_cert_file": ours.key, "network.tls_key_file": write(tmp_path / "c", ours.cert.read_text())}
    assert "got a key: that belongs in network.tls_key_file" in refusal(tmp_path / "data", swapped)
    for form, words, code, text in (("der", ["-outform", "DER"], 1, "convert DER"),
                                    ("expired", ["-key", ours.key, "-days", "-1"], 0, "certificate has expired")):
        subprocess.run(["openssl", "x509", "-in", ours.cert, "-out", tmp_path / form, *words], check=True)
        done = check(tmp_path / "data", {**ours.config, "network.tls_cert_file": tmp_path / form})
        assert done.returncode == code and text in done.stderr


def test_a_data_directory_that_would_stop_the_start_is_refused(start):
    node = start({"bucket.count": 2})
    node.cli("run", "-d", node.dir, "EAPPEND", "order-17", "Placed")  # An unused store would take another count.
    assert check(node.dir, node.config).returncode == 0
    assert "this data directory was created with 2" in refusal(node.dir, {"bucket.count": 4})
    node.stop()
    # `boot` counts the node's starts, and meta.json has its fixed settings.
    write(Path(node.dir, "boot"), "nonsense")
    assert "/boot" in refusal(node.dir, node.config)
    write(Path(node.dir, "meta.json"), "{")
    assert "meta.json:1" in refusal(node.dir, node.config)
    Path(node.dir, "meta.json").unlink()
    assert "meta.json is missing" in refusal(node.dir, node.config)


def test_the_log_says_who_is_served_and_what_is_still_allowed(start, tmp_path):
    path = write(tmp_path / "users", OPEN + "user consumer on >pw ~o* +@stream -xadd\n")
    log = start({"bucket.count": 1, "network.users_file": path}).log_text()
    assert "clients.local_only" not in log and "clients.unprotected" not in log
    assert 'event=users.still_allowed reason="user consumer may not run xadd, but can still append: add -eappend' in log
    config = {"bucket.count": 1, "network.users_file": path, "network.protected": False, "network.password": "unused"}
    assert "event=clients.unprotected" in start(config).log_text()


def next_stream(subscriber):
    while (push := subscriber.push())[0] != b"message":
        pass
    return as_dict(push[3])["stream_id"]


def test_a_pattern_for_streams_opens_no_key_of_the_server(start, tmp_path):
    path = write(tmp_path / "users", OPEN + "user tenant on >pw ~*-20 ~*-order ~*s +@all\n")
    node = start({"bucket.count": 1, "network.users_file": path, "deletion.streams": "*"})
    with node.client() as admin, Client(node.port, 3) as tenant:
        admin.ok("XADD", "order-17", "*", "event_name", "Paid", "payload", "hidden")  # in partition 20
        admin.ok("XADD", "order-17", "*", "event_name", "Paid")
        admin.ok("XDEL", "order-17", "1-1")
        assert "hidden" in repr(admin.ok("XRANGE", "$partition-20", "-", "+"))
        tenant.ok("AUTH", "tenant", "pw")
        for line in ("XRANGE $partition-20 - +", "XREAD STREAMS $partition-20 0", "EPSCAN 20 - +", "EPSUB 20",
                     "EPSEQ 20", "XRANGE $deletions-20 - +", "XGROUP CREATE $ce-order g 0", "ESCAN $deletions-20 - +",
                     "XREAD STREAMS $deletions-20 0", "XLEN $deletions-20", "ESUB $deletions", "ESCAN $deletions - +",
                     "EPSCAN 20 - + MATCH $deletions", "EPSCAN 20 - + MATCH *s MATCH $*", "EPSUB 20 MATCH *",
                     "XGROUP CREATE $et-Erased g 0", "XGROUP CREATE $all g 0"):
            reply = tenant.cmd(*line.split())
            assert isinstance(reply, Error) and reply.text.startswith("NOPERM"), line
        assert tenant.ok("XADD", "order-20", "*", "event_name", "Paid") == b"0-1"

        [record] = scan(admin.ok("EPSCAN", 20, "-", "+", "MATCH", "$deletions"))[1]
        assert b"order-17" in record["metadata"] and admin.ok("EGET", record["event_id"]) is not None
        assert tenant.ok("EGET", record["event_id"]) is None
        key = record["partition_key"]
        for line in ("ESCAN $deletions - +", "ESUB $deletions"):
            assert tenant.cmd(*line.split(), "PARTITION_KEY", key).text.startswith("NOPERM"), line
        own = ids.stream_in_partition("cart", 20)
        admin.ok("EAPPEND", "carts", "Opened", "PARTITION_KEY", as_dict(admin.ok("EAPPEND", own, "A"))["partition_key"])
        assert [event["stream_id"] for event in scan(tenant.ok("EPSCAN", 20, "-", "+", "MATCH", "*s"))[1]] == [b"carts"]
        for line in ("EFIND 0", "EFIND 0 MATCH *", "EFIND 0 MATCH *s", "ESTREAMS 0", "ENAMES 0", "SCAN 0 COUNT 1000"):
            found = repr(tenant.ok(*line.split()))
            assert "carts" in found or "Opened" in found, line
            assert not any(word in found for word in ("$deletions", "order-17", "Erased")), line
        for words in (("MATCH", "$deletions"), ("TEXT", "order-17"), ("MATCH", "$*", "EVENT", 1, "Erased")):
            assert len(as_dict(admin.ok("EFIND", 0, *words))["events"]) == 1, words
            assert as_dict(tenant.ok("EFIND", 0, *words))["events"] == [], words
        tenant.ok("EPSUB", 20, "FROM", 0, "MATCH", "*s")
        assert next_stream(tenant) == b"carts"  # a stored event, which follows the hidden record of the deletion
        admin.ok("XDEL", "order-17", "0-1")
        admin.ok("EAPPEND", "bills", "Sent", "PARTITION_KEY", as_dict(admin.ok("EAPPEND", own, "B"))["partition_key"])
        assert next_stream(tenant) == b"bills"


@pytest.mark.slow
def test_every_rule_that_redis_lists_is_taken(start, tmp_path, next_port):
    redis = RedisServer(str(tmp_path), next_port())
    try:
        with redis.client() as client:
            names = client.ok("COMMAND", "LIST") + [b"@" + name for name in client.ok("ACL", "CAT")]
            for user, sign in (("granted", b"+"), ("denied", b"-")):
                client.ok("ACL", "SETUSER", user, "on", ">pw", "~*", "&*", *(sign + name for name in names))
            saved = b"\n".join(client.ok("ACL", "LIST"))
    finally:
        redis.stop()
    assert len(names) > 300
    every = b"\nuser every on >pw ~* +@all " + b" ".join(b"-" + name for name in names)
    node = start({"bucket.count": 1, "network.users_file": write(tmp_path / "users", saved + every)})
    # The users are default, granted, denied and every.
    wait_for("the users are read", lambda: "event=users.read users=4" in node.log_text())
    with node.client() as client:
        assert client.ok("ACL", "DRYRUN", "granted", "XLEN", "a") == b"OK"
        assert b"no permissions" in client.ok("ACL", "DRYRUN", "every", "XLEN", "a")
