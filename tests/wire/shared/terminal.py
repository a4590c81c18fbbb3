"""Runs programs on a pseudo-terminal, for tests of what the command line shows to a person."""

import codecs
import fcntl
import os
import pty
import re
import signal
import struct
import subprocess
import termios

from support.command_line import ENV
from support.node import Node, wait_for


def in_terminal(argv, env=None):
    """Runs a program on a terminal, and returns its output and its exit code."""
    pid, fd = pty.fork()
    if pid == 0:
        os.execvpe(argv[0], argv, {**ENV, **(env or {})})
    out = b""
    while True:
        try:
            data = os.read(fd, 65536)
        except OSError:
            break
        if not data:
            break
        out += data
    os.close(fd)
    return out.replace(b"\r\n", b"\n").decode("utf-8", "replace"), os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def own_terminal() -> None:
    """Runs in the new process, and makes the terminal its controlling one. Ctrl-C is enabled again, because tests that
    were started in the background inherit that it is ignored."""
    fcntl.ioctl(0, termios.TIOCSCTTY, 0)
    signal.signal(signal.SIGINT, signal.SIG_DFL)


class Terminal:
    """A program on a terminal of its own, of this size."""

    def __init__(self, node: Node, *args: str, rows: int = 40, columns: int = 80) -> None:
        self.fd, self.theirs = pty.openpty()
        fcntl.ioctl(self.fd, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))
        self.printed = b""
        self.before = self.settings()
        self.process = subprocess.Popen(
            [node.binary, "-d", node.dir, *args], env=node.environment(), stdin=self.theirs, stdout=self.theirs,
            stderr=self.theirs, start_new_session=True,
            preexec_fn=own_terminal)
        os.set_blocking(self.fd, False)

    def read(self) -> str:
        """Returns all that was printed so far, without escape sequences."""
        try:
            while data := os.read(self.fd, 65536):
                self.printed += data
        except BlockingIOError:
            pass
        # While the program runs, the last character may be incomplete.
        text = codecs.getincrementaldecoder("utf-8")().decode(self.printed, final=self.process.returncode is not None)
        return re.sub(r"\x1b\[[0-9;?]*[A-Za-z]|\r", "", text)

    def wait(self) -> int:
        """Returns the exit code. The wait keeps reading, because a program blocks once about 16 KiB are unread."""

        def has_ended() -> bool:
            status = self.process.poll()
            self.read()
            return status is not None

        wait_for(f"the end of {self.process.args}", has_ended)
        return self.process.returncode

    def settings(self) -> list:
        return termios.tcgetattr(self.theirs)

    def close(self) -> None:
        os.close(self.fd)
        os.close(self.theirs)
