"""Tests that `sierradb append` names what is wrong with its input, and refuses an endless line before its end."""

import bz2
import contextlib
import gzip
import json
import lzma
import subprocess

import pytest
from support import resp
from support.command_line import json_lines, sierradb
from support.node import Node, Start
from support.timing import DEADLINE_S

LINE = b'{"name":"Made"}\n'
MIB = 1 << 20


def timed(timestamp: object) -> bytes:
    return json.dumps({"name": "Made", "id": 1, "timestamp": timestamp}).encode()


def append_endlessly(node: Node, name: str, start: bytes, piece: bytes) -> tuple[int, str]:
    """Sends a second line that never ends. Returns how many MiB the command took of it, and its error."""
    with subprocess.Popen([node.binary, "-d", node.dir, "append", name], stdin=subprocess.PIPE, stderr=subprocess.PIPE,
                          env=node.environment(), bufsize=0) as process:
        assert process.stdin is not None and process.stderr is not None
        taken = 0
        with contextlib.suppress(BrokenPipeError):
            process.stdin.write(LINE + start)
            while taken < 100 * MIB:
                taken += process.stdin.write(piece * (MIB // len(piece)))
            process.kill()
        assert process.wait(DEADLINE_S) == 1
        return taken // MIB, process.stderr.read().decode()


CAUSES = {
    "line 1: this is compressed with gzip": gzip.compress(LINE, mtime=0),
    "line 1: this is compressed with xz": lzma.compress(LINE),
    "line 1: this is compressed with bzip2": bz2.compress(LINE),
    "line 1: name is empty": b'{"name":""}',
    "line 1: name is empty: expected the event type": b'{"name":"","id":"a-1"}',
    "got microseconds": timed(1704164645 * 10**6),
    "got nanoseconds": timed(1704164645 * 10**9),
    "got ticks": timed(638397614450000000),
    "got ticks of 100 ns": timed(133486382450000000),
    "got a time after": timed(253402300799000),
    "got a time after the year 2554": timed("9999-12-31T23:59:59Z"),
}


@pytest.mark.parametrize("cause", CAUSES)
def test_the_cause_is_named(node: Node, name: str, cause: str) -> None:
    done = subprocess.run([node.binary, "-d", node.dir, "append", name], input=CAUSES[cause], capture_output=True,
                          env=node.environment(), timeout=DEADLINE_S, check=False)
    assert done.returncode == 1 and cause in done.stderr.decode()


@pytest.mark.slow
def test_a_copy_keeps_an_empty_event_type(node: Node, client: resp.Client, start: Start, name: str) -> None:
    client.ok("EAPPEND", name, "")
    lines = json_lines(node, "tail", name, "--from", "start", "--no-follow")
    assert sierradb(start(), "append", lines=lines).stdout == "1 event stored\n"


def test_an_array_on_one_line(node: Node, name: str) -> None:
    taken, error = append_endlessly(node, name, b" [", b'{"name":"Made"},')
    assert taken <= 1 and "line 2: expected an object" in error and "jq -c '.[]'" in error and "stored: line 1" in error


@pytest.mark.slow
@pytest.mark.parametrize(("begin", "piece"), [(b'{"events":[', b'{"name":"Made"},'), (b"", b'{"name":"Made"} '),
                                              (b"", b" ")])
def test_a_line_without_an_end(node: Node, name: str, begin: bytes, piece: bytes) -> None:
    taken, error = append_endlessly(node, name, begin, piece)
    assert taken <= 50 and "line 2: this line is longer than" in error and "append.max_event_bytes" in error


@pytest.mark.slow
@pytest.mark.parametrize("size", [8 * MIB, 12 * MIB])
def test_the_longest_spelling_of_the_largest_event(start: Start, name: str, size: int) -> None:
    """JSON takes six bytes for each of these."""
    node = start({"append.max_event_bytes": size})
    assert sierradb(node, "append", name, lines=[{"name": "E", "payload": "\0" * size}]).stdout == "1 event stored\n"
