"""Tests that `sierradb append` takes a line with a version only if its event has that version afterwards."""

import json
from typing import Any

import pytest
from support import resp
from support.command_line import sierradb
from support.node import Node, Start


@pytest.fixture(scope="module")
def node(start: Start) -> Node:
    return start({"deletion.streams": "*", "bucket.count": 1})


def append(node: Node, stream: str, *lines: tuple[str, int]) -> dict[str, Any]:
    """Imports lines of an id and a version, and returns the report."""
    done = sierradb(node, "append", "--json", stream,
                    lines=[{"id": id, "version": version, "name": "E"} for id, version in lines])
    told: dict[str, Any] = json.loads(done.stdout)
    assert done.returncode == ("error" in told)
    return told


@pytest.mark.parametrize("deletion", ["DEL", "XTRIM MAXLEN 0", "EERASE THROUGH 1"])
def test_version_0_of_an_emptied_stream_is_taken(node: Node, client: resp.Client, name: str, deletion: str) -> None:
    first = ("a", 0), ("b", 1)
    assert append(node, name, *first) == {"stored": 2}
    command, *arguments = deletion.split()
    client.ok(command, name, *arguments)
    told = append(node, name, ("c", 0), ("d", 2))
    assert (told["stored"], told["line"]) == (0, 1) and told["error"].startswith("WRONGVER")
    assert client.ok("XLEN", name) == 0
    assert append(node, name, *first, ("c", 2)) == {"stored": 3} and client.ok("XLEN", name) == 1


@pytest.mark.parametrize("version", [0, 2, 7])
def test_an_id_has_one_version(node: Node, client: resp.Client, name: str, version: int) -> None:
    for _ in range(2):
        told = append(node, name, ("a", 0), ("b", 1), ("b", 1), ("b", version), ("c", 2))
        assert (told["line"], told["stored_lines"]) == (4, [[1, 3]])
        assert told["error"].startswith("WRONGVER") and told["error"].endswith("already stored as version 1")
        assert client.ok("XLEN", name) == 2
