"""What the operator's commands print fits the terminal; `top` ends at q and leaves the terminal as it was."""

import fcntl
import os
import pty
import re
import signal
import struct
import subprocess
import termios
from collections.abc import Callable

import pytest
from support.node import Node, wait_for
from support.timing import DEADLINE_S


def own_terminal() -> None:
    """Of the new process. Whoever began these tests in the background ignores Ctrl-C, and hands that down."""
    fcntl.ioctl(0, termios.TIOCSCTTY, 0)
    signal.signal(signal.SIGINT, signal.SIG_DFL)


class Terminal:
    """A program on a terminal of its own, of this size."""

    def __init__(self, node: Node, *args: str, rows: int = 40, columns: int = 80) -> None:
        self.fd, self.theirs = pty.openpty()
        fcntl.ioctl(self.fd, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))
        self.printed = ""
        self.before = self.settings()
        self.process = subprocess.Popen(
            [node.binary, "-d", node.dir, *args], env=node.environment(), stdin=self.theirs, stdout=self.theirs,
            stderr=self.theirs, start_new_session=True,
            preexec_fn=own_terminal)
        os.set_blocking(self.fd, False)

    def read(self) -> str:
        """All that was printed so far, without what moves the cursor."""
        try:
            while data := os.read(self.fd, 65536):
                self.printed += data.decode()
        except BlockingIOError:
            pass
        return re.sub(r"\x1b\[[0-9;?]*[A-Za-z]|\r", "", self.printed)

    def wait(self) -> int:
        status = self.process.wait(DEADLINE_S)
        self.read()
        return status

    def settings(self) -> list:
        return termios.tcgetattr(self.theirs)

    def close(self) -> None:
        os.close(self.fd)
        os.close(self.theirs)


@pytest.mark.slow
@pytest.mark.parametrize("columns", [80, 60])
def test_lines_fit(node: Node, columns: int) -> None:
    helps = [(name, "--help") for name in ("status", "top", "tail", "append", "backup", "verify")]
    for args in ("--help",), ("status",), ("cluster", "status"), ("config", "show"), ("verify",), \
                ("--help-config",), *helps:
        terminal = Terminal(node, *args, columns=columns)
        assert terminal.wait() == 0, args
        # How a command is called stands in one line.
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
    # Another key only brings the next table at once.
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
