"""Tests that a node recovers by itself from temporary faults of its disk.

A sealed segment needs its index before a background merge can copy it into a sorted "run". Until then, the metric
uncovered_segments counts it. `segments_without_ids` counts likewise for the lookup tables of event ids. `wait_merged`
waits until the merges have ended, which may leave one segment over. `disk.fill` makes the node's writes fail as on a
full disk."""

import shutil
from pathlib import Path

import pytest
from shared.data_files import RUNS_CONFIG, wait_merged
from support.disks import Disk
from support.marks import Marks
from support.node import wait_for
from support.timing import RUN_DEADLINE_S


@pytest.mark.slow
def test_merges_pass_a_segment_whose_index_could_not_be_written(start):
    """A folder in the place of the index's temporary file makes each try fail."""
    node = start(RUNS_CONFIG)
    segment = Path(node.dir, "buckets/00000/segments/0000000000")
    wait_for("the first segment", segment.exists)
    (segment / "stream.sidx.new" / "obstacle").mkdir(parents=True)
    marks = Marks([f"person-{number}" for number in range(200)], 6000)
    with node.client() as client:
        marks.store(client)
    wait_for("the warning", lambda: "event=index.not_written" in node.log_text())
    assert node.total("uncovered_segments") > 3 and node.total("runs") == 0
    shutil.rmtree(segment / "stream.sidx.new")
    wait_merged(node)
    assert (segment / "stream.sidx").exists()
    assert node.total("uncovered_segments") < 2 and node.total("segments_without_ids") < 2
    assert node.log_text().count("event=index.not_written") == 1


@pytest.mark.slow
def test_a_start_on_a_full_disk_gives_the_operator_a_new_key(start, tmp_path):
    """The command line logs in with the key in that file, which each start replaces."""
    disk = Disk(tmp_path / "disk")
    node = start({"network.password": "secret"}, password="secret", build=disk.build, prefix=disk.prefix)
    key = Path(node.dir, "run", "operator.key")
    before = key.read_text()
    node.stop()
    disk.fill(RUN_DEADLINE_S)
    node.start(wait=False)
    wait_for("the second start", lambda: node.log_text().count("event=node.ready") == 2)
    assert key.read_text() != before and not key.with_suffix(".key.new").exists()
    del node.config["network.password"]
    assert node.cli("-d", node.dir, "run", "PING").stdout.strip() == "PONG"
