"""Tests the rarer lines of `sierradb dump`, which prints a node's data files as text or JSON.

Each kind of line has a template, and one that names a missing value would abort the program. A "prepare" is the log
entry by which a bucket locks ("holds") keys for a transaction over several partition keys."""

import json
import re
from pathlib import Path

import pytest
from support.node import Node, Start, wait_for


@pytest.mark.slow
def test_text_shows_deletions_and_what_a_prepare_holds(start: Start) -> None:
    node = start({"bucket.count": 2, "deletion.streams": "*"})
    with node.client() as client:
        for _ in range(5):
            client.ok("EAPPEND", "queue", "Job", "PAYLOAD", "{job}[1]")
        client.ok("XGROUP", "CREATE", "queue", "workers", 0)
        client.ok("XREADGROUP", "GROUP", "workers", "ann", "STREAMS", "queue", ">")
        appends = [("EAPPEND", f"result-{number}", "Done") for number in range(8)]
        commands = ("WATCH", "queue"), ("MULTI",), *appends, ("XACK", "queue", "workers", "0-1"), ("EXEC",)
        assert client.pipeline(commands)[-1][-1] == 1
        before = dumped(node)
        client.ok("XDEL", "queue", "2-1", "3-1")
        client.ok("XTRIM", "queue", "MAXLEN", 4)
        client.ok("EAPPEND", "queue", "Job")
    assert '\n        payload "{job}[1]"\n' in before
    assert re.search(r'\n    holds key [0-9a-f-]{36}\n      watches "queue"\n', before)
    assert re.search(r'\n    holds in group "workers" of ".*queue": partition \d+, event 0\n', before)
    after = dumped(node)
    # The XDEL erased versions 2 and 3, and left the stream's first version at 0. The XTRIM then moved that to 1.
    assert '\n        deletes in "queue": first version 0, before 0, erased below 0 and 2 3\n' in after
    assert "\n        first version 1, before 1\n" in after


def dumped(node: Node) -> str:
    paths = [path for paths in node.segments().values() for path in paths]
    return "".join(node.cli("dump", "--payload", path, check=False).stdout for path in paths)


@pytest.mark.slow
def test_json_of_an_index_has_long_names_in_full(start: Start) -> None:
    """A sealed segment (a full file of the log) gets the index stream.sidx. This name has the most bytes allowed,
    255."""
    node, name = start({"bucket.count": 1, "segment.size_bytes": 131072, "segment.compression": False}), "名" * 85
    with node.client() as client:
        for _ in range(7):
            client.ok("EAPPEND", name, "Filled", "PAYLOAD", "x" * 30000)
    index = Path(node.segments()[0][0]).with_name("stream.sidx")
    wait_for("the segment has its index", index.exists)
    lines = [json.loads(line) for line in node.cli("dump", "--json", str(index)).stdout.splitlines()]
    assert [(line["name"], line["versions"][0]) for line in lines if line["type"] == "stream"] == [(name, 0)]
