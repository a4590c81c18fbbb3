"""The rotation of the archive's key, on one prefix."""

import shutil

import pytest
from shared.backups import SMALL_SEGMENTS, refused_restore, restored_events
from support.archive import ARCHIVE_KEY, QUICK, fill_archive, name_of, objects, state_of
from support.node import wait_for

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

    # As if only the new entries had been uploaded with the new key.
    for bucket in range(4):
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
