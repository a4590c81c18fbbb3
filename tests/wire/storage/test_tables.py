"""Tests the lookup tables of event ids on a real node: what operators see of them, and that nothing depends on them.

A table, ids-FIRST-END.table, maps the hashes of ids to addresses for a range of sealed segments. Neighbours are merged
as in an LSM tree. The tables serve to recognise a repeated append, so the tests check them by storing all events again.
`Marks` appends numbered events with idempotency keys.

A segment is one file of the log, and is sealed when it is full. `marks.erase` removes events' content but keeps their
ids, and `wait_gone` waits until compaction has rewritten the segments. `node.total` sums a metric, and `node.verify()`
checks a stopped node's files and returns (is clean, report)."""

import json
import shutil
from pathlib import Path

import pytest
from support.marks import Marks, wait_gone
from support.node import wait_for

pytestmark = pytest.mark.slow
SMALL = {"bucket.count": 1, "segment.size_bytes": 128 << 10, "deletion.streams": "*", "deletion.within_ms": 1000}


def files_of(node):
    return sorted(Path(node.dir).glob("buckets/00000/segments/runs/ids-*.table"))


def wait_covered(node):
    """Waits until the tables cover all but two segments, and each is at least four times as wide as the next."""
    def is_covered():
        ranges = [[int(number) for number in path.stem.split("-")[1:]] for path in files_of(node)]
        widths = [end - first for first, end in ranges]
        return (ranges and len(ranges) == node.total("tables") and sum(widths) + 2 >= node.total("segments")
                and all(older >= 4 * newer for older, newer in zip(widths, widths[1:], strict=False)))

    wait_for("the tables cover the log", is_covered, every=0.05)


def filled(node):
    marks = Marks([f"person-{number}" for number in range(200)], 4000)
    with node.client() as client:
        marks.store(client)
    wait_covered(node)
    return marks


def store_again(node, marks):
    """Each append has an idempotency key, so nothing is stored twice."""
    with node.client() as client:
        marks.store(client)
        assert sum(client.ok("XLEN", stream) for stream in marks.streams) == marks.count


def test_tables_find_each_key_also_after_a_compaction(start):
    node = start(SMALL)
    marks = filled(node)
    store_again(node, marks)
    with node.client() as client:
        marks.erase(client, range(0, marks.count, 7))
    wait_gone(node)
    wait_covered(node)
    store_again(node, marks)
    assert node.total("tables_damaged_total") == 0 < node.total("table_bytes")
    node.stop()
    is_clean, report = node.verify()
    assert is_clean and "corrupt" not in report, report


def test_dump_lists_an_entry_for_each_event(start):
    node = start(SMALL)
    filled(node)
    node.stop()
    path = files_of(node)[0]
    header, *lines = map(json.loads, node.cli("dump", "--json", path).stdout.splitlines())
    entries = [line for line in lines if line["type"] == "table_entry"]
    assert (header["type"], header["kind"], header["first_segment"]) == ("table", "ids", 0)
    assert len(entries) == header["entries"] == sum(line.get("entries", 0) for line in lines) > 1000
    assert node.cli("dump", path).stdout.startswith("lookup table of ids: bucket 0, segments 0..")


@pytest.mark.parametrize("place", [40, 5000, -1, None])
def test_a_corrupt_table_is_reported_and_rebuilt(start, place):
    """`place` is the offset of a flipped bit. With None, the file is cut in half."""
    node = start(SMALL)
    marks = filled(node)
    node.stop()
    path = files_of(node)[0]
    data = bytearray(path.read_bytes())
    if place is None:
        del data[len(data) // 2:]
    else:
        data[place] ^= 1
    path.write_bytes(data)
    assert f"the lookup table {path.name} is corrupt" in node.verify()[1]
    assert node.cli("dump", path, check=False).returncode == 1
    store_again(node.start(), marks)
    wait_covered(node)
    assert node.total("tables_damaged_total") == 1 and "event=table.damaged" in node.log_text()
    node.stop()
    is_clean, report = node.verify()
    assert is_clean and "corrupt" not in report, report


def test_a_store_without_tables_gains_them_while_it_serves(start, tmp_path):
    node = start(SMALL)
    marks = filled(node)
    node.cli("backup", "-d", node.dir, tmp_path / "backups")
    assert not list((tmp_path / "backups").rglob("*.table"))
    node.stop()
    shutil.rmtree(files_of(node)[0].parent)
    restored = start(SMALL, wait=None)
    node.cli("restore", "-d", restored.dir, next(tmp_path.glob("backups/2*")))
    for each in node, restored:
        store_again(each.start(), marks)
        wait_covered(each)
        store_again(each, marks)
