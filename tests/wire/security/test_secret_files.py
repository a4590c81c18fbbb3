"""Tests that nothing but the secret in a file counts as the secret, with real nodes. The forms of such files, and the
keys that 0.7.0 derived from them, are in tests/unit/archived/secret_files_test.c.

A node made with `wait=None` isn't started yet."""

import base64
from pathlib import Path

import pytest
from support.archive import ARCHIVE_KEY, archiving, name_of, objects, state_of, wait_archive_error, wait_archived
from support.certificate import Certificate, Secure
from support.node import Node, Start, wait_for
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


def append_and_archive(node: Node) -> None:
    with node.client() as client:
        client.ok("XADD", "order-17", "*", "event_name", "OrderPlaced")
    wait_archived(node)


def restore(start: Start, url: Path, config: dict[str, Path]) -> int | str:
    """Returns the number of events that a restore has, or its error."""
    node = start(ONE | config, wait=None)
    done = node.cli("restore", str(url), "-d", node.dir, check=False)
    if done.returncode != 0:
        return done.stderr
    with node.start().client() as client:
        return int(client.ok("XLEN", "order-17"))


def start_misread(start: Start, url: Path, key: Path, text: str) -> Node:
    """Returns a stopped node whose archive has one event, under the key of a whole text. That key is the same as that
    of the text without its white space. `key` is the node's key file, and has the text afterwards."""
    node = start(ONE | archiving(url, key_file=write(key, "".join(text.split()))))
    append_and_archive(node)
    node.stop()
    write(key, text)
    return node


def test_check_config_names_what_is_wrong_with_a_file(tmp_path):
    def check(key, text, encoding="utf-8"):
        config = {key: write(tmp_path / "file", text, encoding), "archive.url": tmp_path / "vault"}
        node = Node(tmp_path / "data", 1, config, wait=None)
        done = node.cli("-d", node.dir, "--check-config", check=False)
        assert ARCHIVE_KEY not in done.stdout + done.stderr
        assert done.returncode == (done.stderr != "")
        return done.stderr

    for key in "cluster.secret_file", "network.password_file", "archive.key_file":
        assert check(key, f"{COMMENT}\n{ARCHIVE_KEY}\n") == ""
        assert "comments" in check(key, f"#{ARCHIVE_KEY}\n")
        assert "several words in line 2" in check(key, f"{COMMENT}\n{ARCHIVE_KEY} # ours\n")
        assert "iconv" in check(key, ARCHIVE_KEY, "utf-16")
    assert "iconv" in check("network.users_file", f"user shop on >{ARCHIVE_KEY}\n", "utf-16")
    assert "don't shorten it" in check("cluster.secret_file", f"{ARCHIVE_KEY} (ours)\n")
    # This advice would turn Latin-1 into a secret of Chinese characters.
    assert "UTF-16" not in check("network.password_file", f"# Schlüssel\n{ARCHIVE_KEY}\n", "latin-1")


def test_check_config_only_warns_of_a_key_file_that_is_missing(tmp_path):
    node = Node(tmp_path / "data", 1, archiving(tmp_path / "vault", key_file=tmp_path / "key"), wait=None)
    assert "warning: the node would upload nothing" in node.cli("-d", node.dir, "--check-config").stderr


@pytest.mark.slow
@pytest.mark.parametrize("second", [f"{COMMENT}\n{OTHER}\n", f"{OTHER}\n{COMMENT}\n"])
def test_a_shared_comment_forms_no_cluster(start, next_port, tmp_path, second):
    for node in pair(start, next_port, tmp_path, f"{COMMENT}\n{SECRET}\n", second):
        wait_for("the other is refused", lambda it=node: "peer.unproven" in it.log_text())


@pytest.mark.slow
@pytest.mark.parametrize("second", [SECRET, f"# new\n{OTHER}\n# old\n\t{SECRET}\n"])
def test_the_same_secret_forms_one_in_any_form(start, next_port, tmp_path, second):
    for node in pair(start, next_port, tmp_path, f"\ufeff{COMMENT}\r\n\r\n  {SECRET}\r\n", second):
        node.wait_ready()


@pytest.mark.slow
@pytest.mark.parametrize("has_users", [False, True])
def test_only_the_password_logs_in(start, tmp_path, has_users):
    config = ONE | {"network.password_file": write(tmp_path / "password", f"{COMMENT}\n  {SECRET}\n", "utf-8-sig")}
    if has_users:
        users = f"{COMMENT}\r\nuser shop on >{OTHER} ~* +@all\r\n"
        config["network.users_file"] = write(tmp_path / "users", users, "utf-8-sig")
    node = start(config, password=SECRET)
    assert logs_in(node, SECRET) and logs_in(node, "shop", OTHER) == has_users
    assert not any(logs_in(node, *words) for words in ([COMMENT], [""], ["shop", SECRET], [f"  {SECRET}"]))
    path = write(tmp_path / "client", f"{COMMENT}\n {SECRET}\n")
    done = node.cli("run", "--connect", f"127.0.0.1:{node.port}", "--password-file", str(path), "PING")
    assert done.stdout == "PONG\n"
    status = node.cli("cluster", "status", "-d", node.dir).stdout
    assert "nothing is wrong" in status
    assert SECRET not in status + node.log_text() + str(node.status())


@pytest.mark.slow
def test_a_password_that_is_given_directly_counts_whole(start):
    node = start(ONE | {"network.password": f"{SECRET} #1"}, password=f"{SECRET} #1")
    assert not logs_in(node, SECRET)


@pytest.mark.slow
def test_a_private_key_may_have_comments(start, tmp_path):
    certificate = Certificate(tmp_path)
    text = f"{COMMENT}\n{certificate.key.read_text()}# end\n".replace("\n", "\r\n")
    write(certificate.key, text, "utf-16")
    node = start(ONE | certificate.config, wait=None)
    assert "iconv" in node.cli("-d", node.dir, "--check-config", check=False).stderr
    write(certificate.key, text, "utf-8-sig")
    with Secure(node.start(), certificate) as client:
        assert client.cmd("PING") == b"PONG"


@pytest.mark.slow
def test_a_new_archive_opens_with_the_key_alone(start, tmp_path):
    key = write(tmp_path / "key", f"{COMMENT}\n{ARCHIVE_KEY}\n")
    node = start(ONE | archiving(tmp_path / "vault", key_file=key))
    for comment in "# edited", "":
        write(key, f"{ARCHIVE_KEY}\n{comment}\n")
        append_and_archive(node)
        assert state_of(node)["errors"] == []
        node.stop()
        node.start()
    assert restore(start, tmp_path / "vault", {"archive.key_file": write(tmp_path / "copy", ARCHIVE_KEY)}) == 2


@pytest.mark.slow
def test_an_archive_under_a_whole_text_moves_to_the_key_alone(start: Start, tmp_path: Path) -> None:
    url, key, alone = tmp_path / "vault", tmp_path / "key", {"archive.key_file": write(tmp_path / "copy", ARCHIVE_KEY)}
    node = start_misread(start, url, key, f"{ARCHIVE_KEY}\n{COMMENT}\n")
    misread = {name_of(path).key_id for path in objects(url)}
    assert "with its comments" in node.cli("archive", "list", "-d", node.dir).stdout
    assert "had comments" in str(restore(start, url, alone))
    assert restore(start, url, {"archive.key_file": key}) == 1
    append_and_archive(node.start())
    wait_for("the rotation", lambda: not misread & {name_of(path).key_id for path in objects(url)}, every=0.1)
    wait_for("no error", lambda: not state_of(node)["errors"], every=0.1)
    node.stop()
    assert restore(start, url, alone) == 2


@pytest.mark.slow
def test_the_archive_of_a_refused_key_file_goes_on_through_the_list(start: Start, tmp_path: Path) -> None:
    url, key = tmp_path / "vault", tmp_path / "key"
    node = start_misread(start, url, key, f"{ARCHIVE_KEY} # the shop\n")
    before = sorted(objects(url))
    assert "A key file that is refused" in str(restore(start, url, {"archive.key_file": key}))
    wait_archive_error(node.start(), "several words in line 1")
    node.stop()
    assert sorted(objects(url)) == before
    old = write(tmp_path / "old", f"base64:{base64.b64encode(key.read_bytes()).decode()}\n")
    mended = {"archive.old_keys_file": old, "archive.key_file": write(key, ARCHIVE_KEY)}
    assert restore(start, url, mended) == 1
    node.config |= mended
    append_and_archive(node.start())
    node.stop()
    assert restore(start, url, mended) == 2
