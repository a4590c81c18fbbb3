"""Tests the rotation of the key that encrypts the archive, a node's continuous backup, without changing its URL.

`archive.key_file` has the key for new objects, and `archive.old_keys_file` has further keys for reading. After a
restart with a new key, the node replaces the objects of the old one. Each object's name has its key's id. The node must
report a key that leaves its file while objects need it. A "generation" is one history in the archive: the first is
`initial`, and each restore begins another.

QUICK makes a node upload every 50 ms. `fill_archive(node, rounds, count)` appends events, waits until they are
archived, and returns them. `restored_events` restores a new node and returns its events, and `refused_restore` returns
the exit code and stderr. `wait_archive_error` waits until the status has an error with the given text."""

import os
import shutil
import threading

import pytest
from shared.backups import SMALL_SEGMENTS, refused_restore, restored_events
from support.archive import ARCHIVE_KEY, QUICK, fill_archive, name_of, objects, state_of, wait_archive_error
from support.folder_s3 import URL, FolderServer
from support.node import wait_for
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow
NEW_KEY = ARCHIVE_KEY[::-1]


def key_ids(url):
    return {name_of(path).key_id for path in objects(url)}


def test_a_key_is_rotated_and_retired(start, tmp_path):
    url, key, others = tmp_path / "archive", tmp_path / "key", tmp_path / "others"
    keys = {"archive.key_file": key, "archive.old_keys_file": others}
    key.write_text(ARCHIVE_KEY)
    others.write_text(NEW_KEY)
    node = start(SMALL_SEGMENTS | QUICK | keys | {"archive.url": url, "bucket.count": 4})
    stored = fill_archive(node, 3, 300)
    node.stop()
    (old_id,) = key_ids(url)
    mixed = shutil.copytree(url, tmp_path / "mixed")

    key.write_text(NEW_KEY)
    others.write_text(f"# retired soon\n{ARCHIVE_KEY}")
    stored += fill_archive(node.start(), 1, 1)
    wait_for("the old key has no object", lambda: old_id not in key_ids(url), every=0.1)
    assert f"{old_id:08x}" not in node.cli("archive", "list").stdout
    node.stop()

    # `mixed` becomes an archive in which only the new entries were uploaded with the new key.
    for bucket in range(4):
        # `last` is the index of an object's last log entry.
        end = max(name_of(path).last for path in objects(mixed, bucket))
        for path in objects(url, bucket):
            if name_of(path).last >= end:
                shutil.copy(path, mixed / path.relative_to(url))
    assert f"{old_id:08x}" in node.cli("archive", "list", str(mixed)).stdout
    assert "All is well" in node.cli("verify", str(mixed)).stdout
    assert restored_events(start, mixed, config=SMALL_SEGMENTS | keys) == stored

    others.write_text("")
    assert "another key" in refused_restore(node, tmp_path, mixed)[1]
    stored += fill_archive(node.start(), 1, 10)
    assert state_of(node)["errors"] == []
    assert restored_events(start, url, config=SMALL_SEGMENTS | {"archive.key_file": key}) == stored


def wait_no_error(node):
    wait_for("the status has no error", lambda: state_of(node).get("errors") == [], every=0.05)


def test_key_files_that_no_longer_open_the_archive_are_named(start, tmp_path):
    url, key, others = tmp_path / "archive", tmp_path / "key", tmp_path / "others"
    key.write_text(ARCHIVE_KEY)
    others.write_text(NEW_KEY)
    node = start(QUICK | {"archive.url": url, "archive.key_file": key, "archive.old_keys_file": others})
    fill_archive(node, 1, 10)
    (key_id,) = key_ids(url)

    key.write_text(NEW_KEY)
    wait_archive_error(node, f"archive.key_file no longer has the key {key_id:08x}")
    assert "archive.key_file no longer has" in " ".join(node.cli("status", "-d", node.dir).stdout.split())
    assert "event=archive.failed" in node.log_text()
    stored = fill_archive(node, 1, 10)
    assert stored and key_ids(url) == {key_id}

    others.write_text(ARCHIVE_KEY)  # The second step of a rotation is now complete, but for the restart.
    wait_no_error(node)
    key.unlink()
    wait_archive_error(node, "No such file or directory; a restore and the next start need that file")
    key.write_text(ARCHIVE_KEY)
    others.write_text("")  # No object uses the key that is removed here.
    wait_no_error(node)


@pytest.mark.parametrize("prefix", ["", "x"])
def test_a_lost_key_file_with_a_long_name_is_reported(start, tmp_path, prefix):
    """The error shortens the path. With one of the prefixes, it ends within a character of two bytes."""
    key = tmp_path / (prefix + "é" * 120) / ("é" * 120)
    key.parent.mkdir()
    key.write_text(ARCHIVE_KEY)
    node = start(QUICK | {"archive.url": tmp_path / "archive", "archive.key_file": key})
    fill_archive(node, 1, 10)
    key.unlink()
    wait_archive_error(node, "the next start need that file")


def test_an_old_key_that_leaves_too_early_is_named(start, tmp_path):
    key, others = tmp_path / "key", tmp_path / "others"
    key.write_text(ARCHIVE_KEY)
    others.write_text("")
    with FolderServer(tmp_path / "shop") as server:
        keys = {"archive.key_file": key, "archive.old_keys_file": others}
        node = start(QUICK | server.config() | keys | {"archive.url": URL, "bucket.count": 1})
        fill_archive(node, 1, 10)
        node.stop()
        (old_id,) = key_ids(server.folder)
        key.write_text(NEW_KEY)
        others.write_text(ARCHIVE_KEY)
        is_deleting, may_delete = threading.Event(), threading.Event()

        def hold_deletions(asked):
            if asked.kind == "DELETE":
                is_deleting.set()
                may_delete.wait(DEADLINE_S)
            return server.answer(asked)

        server.behaviour = hold_deletions
        node.start()
        assert is_deleting.wait(DEADLINE_S)
        others.write_text("")
        wait_archive_error(node, f"archive.old_keys_file no longer has the key {old_id:08x}")
        may_delete.set()
        wait_no_error(node)
        assert old_id not in key_ids(server.folder)


def test_the_list_names_the_key_of_an_earlier_generation(start, tmp_path):
    url, key, others = tmp_path / "archive", tmp_path / "key", tmp_path / "others"
    key.write_text(ARCHIVE_KEY)
    others.write_text("")
    config = QUICK | {"archive.url": url, "archive.key_file": key, "archive.old_keys_file": others}
    first = start(config)
    fill_archive(first, 1, 10)
    first.stop()
    (old_id,) = key_ids(url)
    assert "needs the key" not in first.cli("archive", "list").stdout
    # `archive remove` takes only a generation that has had no upload for an hour.
    for path in url.rglob("*"):
        os.utime(path, (1e9, 1e9))

    key.write_text(NEW_KEY)
    others.write_text(ARCHIVE_KEY)
    node = start(config, wait=None)
    node.cli("restore", str(url), "-d", node.dir)
    fill_archive(node.start(), 1, 10)
    node.stop()
    assert f"initial needs the key {old_id:08x} of archive.old_keys_file" in node.cli("archive", "list").stdout
    others.write_text("")
    assert f"initial needs the key {old_id:08x}, which isn't configured" in node.cli("archive", "list").stdout

    key.write_text(ARCHIVE_KEY)
    assert "may be the only backup" in node.cli("archive", "remove", "initial", "-d", node.dir, check=False).stderr
    key.write_text(NEW_KEY)
    node.cli("archive", "remove", "initial", "-d", node.dir)
    assert f"{old_id:08x}" not in node.cli("archive", "list").stdout
