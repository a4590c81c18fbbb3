"""An interactive bash or zsh on a terminal, into which a test types to try the completions of `sierradb`. The shell's
prompt is NEXT, which tells the test that a line is done."""

import os
import pty
import select
import time
from pathlib import Path

from .timing import DEADLINE_S

ARGUMENTS = {"bash": ["--norc", "--noprofile", "-i"], "zsh": ["-f", "-i"]}
# `sierradb` prints the words that it gets. The completions start it by `timeout`, and so still ask the node.
SET_UP = {
    "bash": "bind 'set enable-bracketed-paste off'; source <(command sierradb --print bash)",
    "zsh": "unsetopt prompt_cr prompt_sp; autoload -Uz compinit; compinit -D -u; "
           "source <(command sierradb --print zsh | sed '$d'); compdef _sierradb sierradb",
}


class Shell:
    """A shell of this kind with the completions loaded, whose working directory is `folder`."""

    def __init__(self, kind: str, folder: Path, environment: dict[str, str]) -> None:
        self.pid, self.fd = pty.fork()
        if self.pid == 0:
            os.chdir(folder)
            os.execvpe(kind, [kind, *ARGUMENTS[kind]], {**environment, "TERM": "dumb", "LC_ALL": "C.UTF-8",
                                                        "PS1": "FIRST", "HOME": str(folder)})
        self.read_until("FIRST")
        self.enter("sierradb() { printf '<%s>\\n' \"$@\"; }; " + SET_UP[kind] + "; PS1='NE''XT'")

    def read_until(self, text: str) -> str:
        seen, end = b"", time.monotonic() + DEADLINE_S
        while text.encode() not in seen:
            assert select.select([self.fd], [], [], max(0.0, end - time.monotonic()))[0], (text, seen)
            seen += os.read(self.fd, 65536)
        return seen.decode("utf-8", "replace")

    def enter(self, line: str) -> str:
        """Types a line, and returns what the shell prints until its next prompt."""
        os.write(self.fd, line.encode() + b"\n")
        return self.read_until("NEXT")

    def close(self) -> None:
        os.close(self.fd)
        os.waitpid(self.pid, 0)
