"""Tests what `verify` says of a segment that a clone has compacted, and of files behind symbolic links."""

import json
import shutil
from pathlib import Path

import pytest
from shared.backups import backup, restore
from shared.rescues import CONFIG, add, copy_of, roll, stream
from support.node import wait_for

pytestmark = pytest.mark.slow
NOTES = stream("notes")
FIRST = "buckets/00000/segments/0000000000"
DELETIONS = {
    "DEL": (["DEL", NOTES], 5),
    "EERASE": (["EERASE", NOTES, "VERSIONS", 3], 1),
}


def fill(start, runs):
    node = start(CONFIG | {"deletion.within_ms": 1000, "runs.content": runs})
    with node.client() as client:
        for version in range(5):
            add(client, NOTES, f"precious-{version}")
        for _ in range(4):
            roll(node, client)
    if runs != "none":
        wait_for("a run", lambda: list(Path(node.dir, FIRST).parent.glob("runs/0000000000-*.run")))
    node.stop()
    return node


def delete(node, command, version):
    with node.start().client() as client:
        client.ok(*command)
    log = Path(node.dir, FIRST, "data.evts")
    wait_for("compaction", lambda: f"precious-{version}".encode() not in log.read_bytes())
    node.stop()
    return node


def take_first_segment(node, clone):
    shutil.rmtree(Path(node.dir, FIRST))
    shutil.copytree(Path(clone.dir, FIRST), Path(node.dir, FIRST))


def unexplained(node):
    return json.loads(node.cli("verify", node.dir, "--json", check=False).stdout)["buckets"][0]["unexplained_erased"]


@pytest.mark.parametrize("runs", ["none", "events"])
@pytest.mark.parametrize("deletion", DELETIONS)
def test_a_segment_that_a_clone_has_compacted_is_a_loss(start, deletion, runs):
    command, count = DELETIONS[deletion]
    node = fill(start, runs)
    clone = delete(copy_of(node, start), command, 3)
    assert clone.verify()[0] and unexplained(clone) == 0
    take_first_segment(node, clone)
    is_clean, report = node.verify()
    assert not is_clean and unexplained(node) == count and "never deleted" in report, report
    assert "no event is lost" not in report and "remove it" not in report, report
    assert ("may have the last copy" in report) == (runs != "none"), report


def test_an_erasure_explains_only_its_own_events(start):
    node = delete(fill(start, "none"), ["EERASE", NOTES, "VERSIONS", 2], 2)
    take_first_segment(node, delete(copy_of(node, start), ["DEL", NOTES], 3))
    assert not node.verify()[0] and unexplained(node) == 4


def test_a_restored_store_gets_only_a_note(start, tmp_path):
    node = fill(start, "none")
    take_first_segment(node, delete(copy_of(node, start), ["DEL", NOTES], 3))
    restored, _ = restore(start, backup(node, tmp_path, "--offline")["path"], config=CONFIG)
    is_clean, report = restored.verify()
    assert is_clean and "note: bucket 0: 5 events, from segment 0 on" in report, report


@pytest.mark.parametrize("name", [f"{FIRST}/data.evts", FIRST, "buckets/00000/segments", "buckets/00000"])
def test_a_link_out_of_a_bucket_is_named(start, tmp_path, name):
    node = fill(start, "none")
    link = Path(node.dir, name)
    link.symlink_to(link.rename(tmp_path / "elsewhere"))
    is_clean, report = node.verify()
    if name == "buckets/00000":
        with node.start().client() as client:
            assert is_clean and len(client.ok("XRANGE", NOTES, "-", "+")) == 5
    else:
        assert not is_clean and f"{link} is a symbolic link" in report, report
