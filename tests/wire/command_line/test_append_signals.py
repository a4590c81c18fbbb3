"""Tests that a signal ends `sierradb append` with a report from which an import without ids can be resumed.

A line's payload is its number. netd is the node's process for clients."""

import contextlib
import fcntl
import json
import signal
import subprocess
import termios
from collections.abc import Iterator
from pathlib import Path
from typing import IO

import pytest
from support.command_line import json_lines, operate
from support.node import Node, Start, process_stat, wait_for
from support.resp import Client
from support.timing import DEADLINE_S


def lines(stream: str, first: int, last: int, padding: int = 0) -> str:
    return "".join(json.dumps({"stream": stream, "name": "E", "payload": str(number), "metadata": "x" * padding}) + "\n"
                   for number in range(first, last + 1))


@contextlib.contextmanager
def importing(node: Node, source: IO[str] | int = subprocess.PIPE,
              hangup: str = "default") -> Iterator[subprocess.Popen[str]]:
    command = ["env", "--default-signal=INT,TERM", f"--{hangup}-signal=HUP", node.binary, "-d", node.dir, "append",
               "--json"]
    with subprocess.Popen(command, stdin=source, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                          env=node.environment()) as process:
        try:
            yield process
        finally:
            process.kill()


def feed(process: subprocess.Popen[str], text: str) -> None:
    process.stdin.write(text)
    process.stdin.flush()


def end_by(process: subprocess.Popen[str], number: int) -> tuple[dict, str]:
    """Returns the report in both forms. Standard input stays open meanwhile."""
    process.send_signal(number)
    assert process.wait(DEADLINE_S) == -number
    return json.loads(process.stdout.read()), process.stderr.read()


def length(client: Client, stream: str) -> int:
    return client.ok("XLEN", stream)


def has_read_all(process: subprocess.Popen[str]) -> bool:
    return not int.from_bytes(fcntl.ioctl(process.stdin, termios.FIONREAD, bytes(4)))


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_a_signal_while_it_waits_for_input(node: Node, client: Client, name: str, number: int) -> None:
    with importing(node) as process:
        feed(process, lines(name, 1, 4)[:-5])
        wait_for("the whole lines are stored", lambda: length(client, name) == 3)
        report, said = end_by(process, number)
    assert (report["stored_lines"], report["perhaps_stored_lines"], report["last_sent_line"]) == ([[1, 3]], [], 3)
    assert "line 4: interrupted by a signal\n  stored: lines 1 to 3\n  not sent: everything after line 3\n" in said


def test_an_ignored_signal_stays_ignored(node: Node, client: Client, name: str) -> None:
    with importing(node, hangup="ignore") as process:
        feed(process, lines(name, 1, 1))
        wait_for("the line is stored", lambda: length(client, name) == 1)
        process.send_signal(signal.SIGHUP)
        printed, _ = process.communicate(lines(name, 2, 2), DEADLINE_S)
    assert (process.returncode, json.loads(printed)) == (0, {"stored": 2})


@pytest.mark.slow
def test_an_import_that_is_resumed_by_its_report_has_each_line_once(node: Node, client: Client, name: str,
                                                                    tmp_path: Path) -> None:
    count = 100000
    (tmp_path / "lines").write_text(lines(name, 1, count))
    with (tmp_path / "lines").open() as source, importing(node, source) as process:
        wait_for("the import has begun", lambda: length(client, name))
        report, _ = end_by(process, signal.SIGTERM)
    last = report["last_sent_line"]
    assert last < count and (report["stored_lines"], report["perhaps_stored_lines"]) == ([[1, last]], [])
    operate(node, "append", lines=[lines(name, last + 1, count)])
    stored = json_lines(node, "tail", name, "--from", "start", "--no-follow")
    assert [int(event["payload"]) for event in stored] == list(range(1, count + 1))


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["silent", "silent, with more than a socket holds", "gone"])
def test_a_signal_ends_the_wait_for_a_node(start: Start, fault: str) -> None:
    node = start()
    with importing(node) as process:
        feed(process, lines("a", 1, 1))
        wait_for("the line is stored", lambda: operate(node, "run", "XLEN", "a").stdout == "1\n")
        feed(process, " ")  # It is read only after the reply.
        wait_for("the reply has come", lambda: has_read_all(process))
        if fault == "gone":
            node.kill()
        else:
            node.kill_child("netd", signal.SIGSTOP)
        feed(process, lines("a", 2, 2, padding=6_000_000 if "socket" in fault else 0))
        wait_for("the line is sent", lambda: has_read_all(process) and process_stat(process.pid)[0] == "S")
        report, _ = end_by(process, signal.SIGTERM)
    assert (report["stored_lines"], report["perhaps_stored_lines"]) == ([[1, 1]], [[2, 2]])
