"""Tests `sierradb tail -n N`: it prints the last N events of its streams, merged by timestamp, and then the live
events, without a gap or a repeat.

`operate` runs a command to its end, and `following` yields a function that reads a running one's next line.
`in_terminal` and `Terminal` run one on a terminal. netd is the node's process for clients."""

import json
import os
import random
import signal
import subprocess
import threading
from collections import defaultdict

import pytest
from shared.terminal import Terminal, in_terminal
from support.command_line import BINARY, ENV, following, operate
from support.node import Node, wait_for
from support.resp import Client
from support.timing import DEADLINE_S


def versions(lines: list[str]) -> dict[str, list[int]]:
    """Returns each stream's versions, in the order of the lines."""
    found = defaultdict(list)
    for line in lines:
        event = json.loads(line)
        found[event["stream"]].append(event["version"])
    return found


@pytest.mark.slow
def test_several_streams_by_time(node: Node, client: Client, name: str) -> None:
    """There are more events than `tail` fetches in one page."""
    chance, total = random.Random(1), 4000
    streams = [f"{name}-{letter}" for letter in "abc"]
    for i in range(total):
        client.send("EAPPEND", chance.choice(streams), "E", "PAYLOAD", i, "TIMESTAMP", 1_000_000 + i)
    for _ in range(total):
        client.reply()
    for count in (1, 2, 999, 3500, total, total + 5):
        lines = operate(node, "tail", *streams, "-n", str(count), "--no-follow", "--json").stdout.splitlines()
        assert [int(json.loads(line)["payload"]) for line in lines] == list(range(max(0, total - count), total))


@pytest.mark.slow
def test_a_stream_stays_in_its_order(node: Node, client: Client, name: str) -> None:
    """A stream's events are printed by version, whatever timestamps they were given."""
    for i, timestamp in enumerate((50, 10, 40, 20, 30)):
        client.ok("EAPPEND", name, "Odd", "PAYLOAD", i, "TIMESTAMP", timestamp)
        client.ok("EAPPEND", f"{name}-b", "Even", "PAYLOAD", i, "TIMESTAMP", 10 * i)
    for count in range(11):
        lines = operate(node, "tail", name, f"{name}-b", "--last", str(count), "--no-follow", "--json").stdout
        found = versions(lines.splitlines())
        assert sum(map(len, found.values())) == count
        for stream in found:
            assert found[stream] == list(range(5 - len(found[stream]), 5))


@pytest.mark.slow
def test_what_comes_follows_at_once(node: Node, name: str) -> None:
    """Events are appended all the time, and netd is killed once. Each stream's versions must have no gap."""
    streams, stop = [f"{name}-{i}" for i in range(5)], threading.Event()
    stored: list[int] = []

    def write() -> None:
        while not stop.is_set():
            stream = random.choice(streams)
            if operate(node, "append", stream, lines=[{"name": "E"}] * 20, check=False).returncode == 0:
                stored.append(20)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        wait_for("the first events", lambda: len(stored) > 10)
        with following(node, "tail", *streams, "-n", "50", "--json") as line:
            lines = [line() for _ in range(100)]
            node.wait_child_replaced("netd", node.kill_child("netd", signal.SIGKILL))
            lines += [line() for _ in range(200)]
    finally:
        stop.set()
        writer.join()
    for stream, found in versions(lines).items():
        assert found == list(range(found[0], found[0] + len(found))), stream


def test_on_a_terminal_ten_come_first(node: Node, client: Client, name: str) -> None:
    """Without -n, a terminal gets the last ten events, and a pipe gets only new ones."""
    for i in range(15):
        client.ok("EAPPEND", f"{name}-{i % 2}", "E", "PAYLOAD", f"number-{i}", "TIMESTAMP", 1_000_000 + i)
    for streams, first in ((f"{name}-0", f"{name}-1"), 5), ((f"{name}-0",), 0):
        command = ["tail", *streams, "--no-follow"]
        shown, status = in_terminal([BINARY, "-d", node.dir, *command])
        assert status == 0
        assert [int(line.rpartition("-")[2]) for line in shown.splitlines()] == list(
            range(first, 15, 1 if len(streams) == 2 else 2))
        assert operate(node, *command).stdout == ""
    assert in_terminal([BINARY, "-d", node.dir, *command, "-n", "0"]) == ("", 0)


def test_who_sees_nothing_is_told_what_comes(node: Node, name: str) -> None:
    terminal = Terminal(node, "tail", f"{name}-é", f"{name} 'b'\n")
    wait_for("the message", lambda: f"Waiting for new events of {name}-é, {name} 'b'\\n; Ctrl-C stops." in
             terminal.read())
    os.write(terminal.fd, b"\x03")
    assert terminal.wait() == -signal.SIGINT
    terminal.close()


def test_it_ends_with_its_reader(node: Node, client: Client, name: str) -> None:
    """`tail` exits when its pipe is closed, even if it has no further event to write."""
    for _ in range(3):
        client.ok("EAPPEND", name, "E")
    with subprocess.Popen([BINARY, "-d", node.dir, "tail", name, "-n", "2"], stdout=subprocess.PIPE, env=ENV) as tail:
        assert b" 1 E\n" in tail.stdout.readline()
        tail.stdout.close()
        assert tail.wait(DEADLINE_S) == -signal.SIGPIPE


@pytest.mark.parametrize(("args", "text"), [
    (("-n", "5", "--from", "3"), "--from and -n exclude each other"),
    (("-n", "-5"), "-n: expected a number of events, 0 to 1000000, got '-5'"), (("-n", ""), "got ''"),
    (("-n", "1000001"), "got '1000001'"), (("-n", "1", "-n", "2"), "-n is given twice"),
    (("-n", "1", "--last", "2"), "--last is given twice"), (("-n",), "requires an argument")])
def test_what_is_wrong_is_named(node: Node, args: tuple[str, ...], text: str) -> None:
    done = operate(node, "tail", "order-17", *args, check=False)
    assert (done.returncode, done.stdout) == (2, "")
    assert text in done.stderr


def test_the_letter_still_means_nodes_elsewhere(node: Node) -> None:
    """Outside `tail` and its like, -n is short for --node-count."""
    done = operate(node, "config", "show", "--changed", "-n", "3", check=False)
    assert "node.count" in done.stdout + done.stderr
    done = operate(node, "-n", "1", "tail", "nothing-is-here", "--no-follow")
    assert done.stdout == ""
