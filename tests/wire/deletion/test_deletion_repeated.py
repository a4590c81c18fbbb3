"""Tests that the commands which `sierradb deletions` and `restore --until` list repeat the erasures on a restored node.

A restore of an earlier state brings erased content back, so the operator pastes that list into redis-cli. The test does
so for every kind of erasure, on streams whose names need quoting. Each payload has a numbered "mark", by which the test
finds it in replies and in the node's files. The entry id `N-1` is version N, and `$all` reads all events. `wait_gone`
waits until the node reports that compaction has removed all erased content."""

import shutil
import subprocess

import pytest
from support.command_line import json_lines
from support.marks import MARK, on_disk, send, wait_gone
from support.resp import Error

CONFIG = {"bucket.count": 1, "segment.compression": False, "deletion.streams": "*", "deletion.within_ms": 3_600_000}
KEY = b"{0f5e9f2c-1111-4222-8333-444455556666}"
NAMES = [b"plain", KEY + b"keyed", b"a{tag}", b"two words", b"a;b", b"\"it's\"\\", "Zoë".encode(), b"tab\t\n\x1b",
         "\u0085".encode(), KEY + b"and; more"]
EVENTS = 6
# Each list of commands runs on one stream for each of NAMES. A stream's last two events follow the first backup.
ERASURES = [
    [("XDEL", "1-1", "3-1")],
    [("DEL",)],
    [("UNLINK",)],
    [("XDELEX", "IDS", 3, "0-1", "1-1", "3-1")],
    [("XTRIM", "MINID", 2), ("XDELEX", "IDS", 1, "2-1")],
    [("XTRIM", "MINID", 5), ("XDELEX", "IDS", 1, "5-1")],
    [("XACKDEL", "workers", "IDS", 1, "1-1"), ("XACKDEL", "workers", "IDS", 1, "0-1")],
]
STREAMS = [(name + b"-%d" % i, steps) for name in NAMES for i, steps in enumerate(ERASURES)]


def append(client, versions):
    send(client, [("XADD", stream, "*", "event_name", "Noted", "payload", f"<mark {n * EVENTS + version}>")
                  for n, (stream, _) in enumerate(STREAMS) for version in versions])


def readable(client):
    events = client.ok("XRANGE", "$all", "-", "+", "COUNT", 10000)
    return {int(mark) for _, fields in events for mark in MARK.findall(b" ".join(fields))}


@pytest.fixture(scope="module")
def erased(start, tmp_path_factory):
    """Returns the node, a position before its erasures, a backup from before and one from after, and the marks left.

    Those marks are only the ones that the first backup has."""
    node = start(CONFIG)

    def backup():
        return json_lines(node, "backup", tmp_path_factory.mktemp("backups"))[0]["path"]

    with node.client() as client:
        append(client, range(4))
        before, until = backup(), int(client.ok("EPOSITION"))
        append(client, range(4, EVENTS))
        for stream, steps in STREAMS:
            client.ok("XGROUP", "CREATE", stream, "workers", 0)
            client.ok("XREADGROUP", "GROUP", "workers", "ann", "STREAMS", stream, ">")
            for command, *rest in steps:
                client.ok(command, stream, *rest)
        return node, until, before, backup(), {mark for mark in readable(client) if mark % EVENTS < 4}


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("redis-cli"), reason="needs redis-cli")
@pytest.mark.parametrize("source", ["text", "json", "until"])
def test_the_listed_commands_erase_the_same(start, erased, source):
    node, until, before, after, left = erased
    restored = start(CONFIG | {"deletion.within_ms": 1000}, wait=None)
    if source == "until":
        said = node.cli("restore", "-d", restored.dir, after, "--until", str(until)).stderr
        lines = [line for line in said.split("\n") if line.startswith("    ")]
    else:
        node.cli("restore", "-d", restored.dir, before)
        title, *rows = node.cli("deletions", "-d", node.dir).stdout.split("\n")
        lines = [row[title.index("COMMAND"):] for row in rows]
    if source == "json":
        lines = [row["repeat"] for row in json_lines(node, "deletions")]
    restored.start()
    replies = subprocess.run(["redis-cli", "-p", str(restored.port)], input="\n".join(lines).replace(";", "\n") + "\n",
                             text=True, capture_output=True, check=True).stdout
    assert all(map(str.isdigit, replies.split()))
    with restored.client() as client:
        assert readable(client) == left
    wait_gone(restored)
    assert on_disk(restored.dir) == left


def test_erasing_below_a_version(erased):
    """BELOW erases and trims all earlier versions, and returns how many the stream still had. It takes no id or
    time."""
    with erased[0].client() as client:
        assert client.ok("XDELEX", "below", "IDS", "BELOW", 3) == 0
        send(client, [("XADD", "below", "*", "event_name", "Noted")] * 5)
        client.ok("XGROUP", "CREATE", "below", "workers", 0)
        client.ok("XREADGROUP", "GROUP", "workers", "ann", "STREAMS", "below", ">")
        for wrong in 0, -1, "3-1", "x", 1_800_000_000, 1_800_000_000_000:
            assert isinstance(client.cmd("XDELEX", "below", "IDS", "BELOW", wrong), Error)
        assert [client.ok("XDELEX", "below", "ids", "below", version) for version in (2, 2, 1)] == [2, 0, 0]
        assert client.ok("XLEN", "below") == client.ok("XPENDING", "below", "workers")[0] == 3
        assert client.ok("XDELEX", "below", "IDS", "BELOW", 99) == 3
        assert client.ok("XADD", "below", "*", "event_name", "Noted") == b"5-1"
        assert client.ok("XLEN", "below") == 1
