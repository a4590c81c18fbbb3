"""Tests that nothing but the secret in a file counts as the secret, with real nodes. The forms of such files are in
tests/unit/archived/secret_files_test.c, and data of older versions in tests/upgrade/misread.py.

A *bare* file has nothing but the secret. A node made with `wait=None` isn't started yet."""

import json
from pathlib import Path

import pytest
from support.archive import ARCHIVE_KEY, archiving, objects, state_of, wait_archive_error, wait_archived
from support.certificate import Certificate, Secure
from support.node import Node, wait_for
from support.resp import Error

COMMENT = "# managed by the deployment of the shop, do not edit"
SECRET, OTHER = "5c0d9e7a31f84b62a9d3e1c7", "b7e24f90c6a1d358e0f7a2c4"
ONE = {"bucket.count": 1}


def write(path, text, encoding="utf-8"):
    path.touch(0o600)
    path.write_bytes(text.encode(encoding))
    return path


def logs_in(node, *words):
    with node.client(hello=None) as client:
        return not isinstance(client.cmd("AUTH", *words), Error)


def pair(start, next_port, tmp_path, *texts):
    """Starts a cluster of two nodes, each with its own file."""
    peers = [f"127.0.0.1:{next_port()}" for _ in texts]
    return [start(ONE | {"network.peers": ",".join(peers), "node.index": i, "network.cluster_address": peers[i],
                         "cluster.secret_file": write(tmp_path / f"secret{i}", text)}, wait=False)
            for i, text in enumerate(texts)]


def test_check_config_refuses_a_comment_and_warns_of_a_doubt(tmp_path):
    def check(key, text):
        node = Node(tmp_path / "data", 1, {key: write(tmp_path / "file", text), "archive.url": tmp_path / "vault"},
                    wait=None)
        done = node.cli("-d", node.dir, "--check-config", check=False)
        assert SECRET not in done.stdout + done.stderr
        return done.returncode, done.stderr

    for key in "cluster.secret_file", "network.password_file":
        assert check(key, f"{COMMENT}\n{SECRET}\n") == (0, "")
        code, said = check(key, f"{COMMENT}\n")
        assert code == 1 and f"{key}: expected a secret, got only comments" in said
        code, said = check(key, f"#{SECRET}\n")
        assert code == 0 and f"warning: {key}: line 1 of" in said
    assert "comments don't count" in check("archive.key_file", f"{COMMENT}\n{SECRET}\n")[1]


@pytest.mark.slow
def test_only_a_store_of_an_older_version_keeps_a_comment_as_its_password(start, tmp_path):
    node = start(ONE)
    node.stop()
    node.config["network.password_file"] = write(tmp_path / "password", f"{COMMENT}\n")
    assert "got only comments" in node.cli("-d", node.dir, "--check-config", check=False).stderr
    path = Path(node.dir, "meta.json")
    meta = json.loads(path.read_text())
    del meta["created_by"]
    path.write_text(json.dumps(meta))
    assert "change to a real secret" in node.cli("-d", node.dir, "--check-config").stderr


@pytest.mark.slow
@pytest.mark.parametrize("second", [f"{COMMENT}\n{OTHER}\n", f"{OTHER}\n{COMMENT}\n"])
def test_a_shared_comment_forms_no_cluster(start, next_port, tmp_path, second):
    for node in pair(start, next_port, tmp_path, f"{COMMENT}\n{SECRET}\n", second):
        wait_for("the other is refused", lambda it=node: "peer.unproven" in it.log_text())


@pytest.mark.slow
@pytest.mark.parametrize("second", [SECRET, f"{OTHER} # new\n\t{SECRET} # old\n"])
def test_the_same_secret_forms_one_in_any_form(start, next_port, tmp_path, second):
    for node in pair(start, next_port, tmp_path, f"\ufeff{COMMENT}\r\n\r\n  {SECRET} # ours\r\n", second):
        node.wait_ready()


@pytest.mark.slow
@pytest.mark.parametrize("has_users", [False, True])
def test_only_the_password_logs_in(start, tmp_path, has_users):
    line = f"  {SECRET} # ours"
    config = ONE | {"network.password_file": write(tmp_path / "password", f"{COMMENT}\n{line}\n", "utf-16")}
    if has_users:
        users = f"{COMMENT}\r\n; shop\r\nuser shop on >{OTHER} ~* +@all\r\n"
        config["network.users_file"] = write(tmp_path / "users", users, "utf-16")
    node = start(config, password=SECRET)
    assert logs_in(node, line) and logs_in(node, "shop", OTHER) == has_users
    assert not any(logs_in(node, *words) for words in ([COMMENT], ["# ours"], [""], ["shop", SECRET], [f" {SECRET}"]))
    path = write(tmp_path / "client", f"{COMMENT}\n {SECRET} # mine\n")
    done = node.cli("run", "--connect", f"127.0.0.1:{node.port}", "--password-file", str(path), "PING")
    assert done.stdout == "PONG\n"
    status = node.cli("cluster", "status", "-d", node.dir).stdout
    assert "note: network.password_file: line 2" in status and "nothing is wrong" in status
    assert SECRET not in status + node.log_text() + str(node.status())


@pytest.mark.slow
def test_a_password_that_is_given_directly_counts_whole(start):
    node = start(ONE | {"network.password": f"{SECRET} #1"}, password=f"{SECRET} #1")
    assert not logs_in(node, SECRET)


@pytest.mark.slow
def test_a_private_key_may_have_comments(start, tmp_path):
    certificate = Certificate(tmp_path)
    write(certificate.key, f"{COMMENT}\n{certificate.key.read_text()}# end\n".replace("\n", "\r\n"), "utf-16")
    with Secure(start(ONE | certificate.config), certificate) as client:
        assert client.cmd("PING") == b"PONG"


@pytest.mark.slow
def test_a_new_archive_opens_with_the_bare_key(start, tmp_path):
    key = write(tmp_path / "key", f"{COMMENT}\n{ARCHIVE_KEY} # ours\n")
    node = start(ONE | archiving(tmp_path / "vault", key_file=key))
    for comment in "# edited", "":
        with node.client() as client:
            client.ok("XADD", "order-17", "*", "event_name", "OrderPlaced")
        write(key, f"{ARCHIVE_KEY}\n{comment}\n")
        wait_archived(node)
        assert state_of(node)["errors"] == []
        node.stop()
        node.start()
    restored = start(ONE | {"archive.key_file": write(tmp_path / "copy", ARCHIVE_KEY)}, wait=None)
    restored.cli("restore", str(tmp_path / "vault"), "-d", restored.dir)
    with restored.start().client() as client:
        assert client.ok("XLEN", "order-17") == 2


@pytest.mark.slow
@pytest.mark.parametrize("text, note, uploads", [(f"{COMMENT}\n", "comments don't count", False),
                                                 (f"{ARCHIVE_KEY}\n{OTHER}\n", "several lines", True)])
def test_the_status_names_a_key_file_without_a_single_key(start, tmp_path, text, note, uploads):
    node = start(ONE | archiving(tmp_path / "vault", key_file=write(tmp_path / "key", text)), wait=False)
    wait_archive_error(node, note)
    if uploads:
        node.wait_ready()
        wait_archived(node)
    assert bool(objects(tmp_path / "vault")) == uploads
