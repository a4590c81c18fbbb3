"""Tests that a store of an earlier release takes today's data format when it is opened or restored, and long names.

The format is a number in the data directory's meta.json. `0.1.0/sealed` is a recorded store of format 1 with several
segments, which have no snapshots of consumer groups. The id `N-1` is that of a stream's event with version N."""

from collections.abc import Callable
from pathlib import Path

import pytest
from shared.backups import restore
from support.groups import Group
from support.node import Node, Start
from support.ordered import FLOOR, append, read_all, recorded_node

FORMAT = 18
LONG = "tenant-7/order/" + "x" * 240
assert len(LONG) == 255


def check_upgraded(node: Node) -> None:
    """The node reads no sealed segment to look for groups, and has all that a new store has."""
    with node.start().client() as client:
        old = read_all(client)
        [new] = append(client, [(LONG, "Placed")])
        assert old[-1].position < FLOOR <= new.position
        assert len(Group(client, LONG).create().read("worker")) == 1
    node.stop()
    assert node.data_format() == FORMAT and node.verify()[0]
    assert "groups.rebuild" not in node.log_text()


def test_an_old_store_takes_the_format_at_its_first_start(start: Start) -> None:
    node = recorded_node(start, "0.1.0/sealed")
    assert node.data_format() == 1
    check_upgraded(node)
    node.start()
    assert node.log_text().count("data.upgraded") == 1


@pytest.mark.slow
def test_an_old_backup_is_restored_in_the_format(start: Start, tmp_path: Path) -> None:
    old = recorded_node(start, "0.1.0/sealed")
    old.cli("backup", str(tmp_path), "-d", old.dir, "--offline", "--rate", "0")
    [path] = tmp_path.glob("2*")
    node = restore(start, path, config=old.config)[0]
    assert (old.data_format(), node.data_format()) == (1, FORMAT)
    check_upgraded(node)


@pytest.mark.slow
def test_long_names_work_everywhere(start: Callable[..., Node]) -> None:
    node = start({"segment.size_bytes": 131072})
    with node.client() as client:
        assert "between 1 and 255" in client.cmd("XADD", LONG + "y", "*", "event_name", "E").text
        assert client.cmd("MULTI") == b"OK"
        client.cmd("XADD", LONG, "*", "event_name", "A")
        client.cmd("XADD", LONG, "*", "event_name", "B")
        assert client.cmd("EXEC") == [b"0-1", b"1-1"]
        for number in range(2, 600):  # over several segments
            assert client.cmd("XADD", LONG, f"{number}-1", "event_name", "C", "payload", "p" * 500) == b"%d-1" % number
    node.kill()
    node.start()
    with node.client() as client:
        assert client.cmd("XLEN", LONG) == 600
        assert [entry[0] for entry in client.cmd("XRANGE", LONG, "-", "+", "COUNT", 3)] == [b"0-1", b"1-1", b"2-1"]
        assert client.cmd("XREAD", "STREAMS", LONG, "598-1")[0][0] == LONG.encode()
        assert client.cmd("ESVER", LONG) == 599
        names, cursor = [], b"0"
        while not names or cursor != b"0":
            cursor, page = client.cmd("SCAN", cursor, "COUNT", 100)
            names += page
        assert names == [LONG.encode()]
    node.stop()
    clean, output = node.verify()
    assert clean, output
