"""Tests that a node rebuilds its corrupt derived files without any read, so that `verify` then finds nothing.

Scrubbing does that: it begins at the start, and checks the derived files of each segment. A "summary" covers the
indexes of 32 segments, and `groups` is a snapshot of the consumer groups."""

import shutil
from pathlib import Path

import pytest
from shared.data_files import RUNS_CONFIG, flip, wait_names_files
from support.node import Node, Start, wait_for

pytestmark = pytest.mark.slow
CONFIG = RUNS_CONFIG | {"runs.content": "none", "segment.scrub_bytes_per_s": "1GiB"}
SEGMENTS = Path("buckets/00000/segments")
FILES = [f"0000000001/{name}" for name in ("index.eidx", "stream.sidx", "partition.pidx", "tag.tidx", "name.nidx")]


@pytest.fixture(scope="module")
def stopped(start: Start) -> Node:
    node = start(CONFIG)
    with node.client() as client:
        client.ok("XGROUP", "CREATE", "$all", "readers", 0)
        for number in range(400):
            client.ok("EAPPEND", f"order-{number}", "Stored", "PAYLOAD", bytes(12000), "TAGS", "kept")
    wait_for("a summary", lambda: list((node.dir / SEGMENTS).glob("summaries/*.sum")))
    wait_names_files(node)
    node.stop()
    return node


@pytest.mark.parametrize("offset", [20, 4100], ids=["header", "page"])
@pytest.mark.parametrize("pattern", [*FILES, "0000000001/groups", "summaries/*.sum"])
def test_a_start_leads_to_a_clean_verify(stopped: Node, start: Start, pattern: str, offset: int) -> None:
    node = start(CONFIG, wait=None)
    shutil.copytree(stopped.dir, node.dir, ignore=shutil.ignore_patterns("run"))
    (path,) = (node.dir / SEGMENTS).glob(pattern)
    flip(path, min(offset, path.stat().st_size - 1), 1)
    assert not node.verify()[0]
    node.start()
    wait_for("scrubbing has ended", lambda: "event=scrub.round" in node.log_text())
    wait_names_files(node)
    node.stop()
    is_clean, report = node.verify()
    assert is_clean, report
