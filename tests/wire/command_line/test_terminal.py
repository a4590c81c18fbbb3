"""Tests that the commands' output fits a terminal's width, and that `top` exits at q and restores the terminal.
`Terminal` runs a command on a terminal of the given size, 80 columns by default. Its `read` returns all output so far
without escape sequences, and `before` has the terminal's settings from before the command."""

import os
import re
import signal
from collections.abc import Callable

import pytest
from shared.terminal import Terminal
from support.node import Node, wait_for


@pytest.mark.slow
@pytest.mark.parametrize("columns", [80, 60])
def test_lines_fit(node: Node, columns: int) -> None:
    helps = [(name, "--help") for name in ("status", "top", "tail", "append", "backup", "verify")]
    for args in ("--help",), ("status",), ("cluster", "status"), ("config", "show"), ("verify",), \
                ("--help-config",), *helps:
        terminal = Terminal(node, *args, columns=columns)
        assert terminal.wait() == 0, args
        # A usage line is never wrapped, so it may be longer.
        long = [line for line in terminal.read().splitlines() if len(line) > columns and "[--" not in line]
        assert long == [], args
        terminal.close()


def test_long_cells_lose_nothing(start: Callable[..., Node]) -> None:
    peers = ",".join(f"sierradb-{i}.{'a-long-name.' * (i % 2 * 8)}example.com:9190" for i in range(9))
    node = start({"network.peers": peers, "node.index": 0, "cluster.secret": "x" * 16}, wait=None)
    terminal = Terminal(node, "config", "show", "--changed")
    assert terminal.wait() == 0
    lines = terminal.read().splitlines()
    terminal.close()
    column = lines[0].index("VALUE")
    shown = '["' + peers.replace(",", '","') + '"]'
    assert max(map(len, lines)) <= 80 and shown in "".join(line[column:].split(" ")[0] for line in lines)
    assert shown in node.cli("config", "show").stdout.replace(" ", "")


@pytest.mark.slow
def test_top_cuts_no_line(node: Node) -> None:
    terminal = Terminal(node, "top", rows=200, columns=20)
    wait_for("the whole path", lambda: node.dir in re.sub(r"\s", "", terminal.read()))
    os.write(terminal.fd, b"q")
    assert terminal.wait() == 0
    terminal.close()


def test_top_ends_at_q(node: Node) -> None:
    terminal = Terminal(node, "top", rows=9)
    wait_for("the first table", lambda: "lines more)" in terminal.read())
    # Any other key refreshes the table at once.
    os.write(terminal.fd, b"x")
    wait_for("the next table", lambda: terminal.read().count("PROCESS") > 1)
    os.write(terminal.fd, b"q")
    assert terminal.wait() == 0 and terminal.settings() == terminal.before
    terminal.close()


@pytest.mark.parametrize("how", [signal.SIGINT, signal.SIGTERM])
def test_top_leaves_the_terminal_as_it_was(node: Node, how: signal.Signals) -> None:
    terminal = Terminal(node, "top")
    wait_for("keys without Enter", lambda: terminal.settings() != terminal.before)
    if how == signal.SIGINT:
        os.write(terminal.fd, b"\x03")
    else:
        terminal.process.send_signal(how)
    assert terminal.wait() == -how and terminal.settings() == terminal.before
    terminal.close()
