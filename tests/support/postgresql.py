"""A PostgreSQL server from Debian's package, for a test or a benchmark. It trusts everybody, and `ann` is its
superuser."""

import glob
import os
import shutil
import signal
import subprocess
import tempfile
from typing import Self

from .command_line import run
from .node import freeze, process_argv, process_children, wait_for
from .timing import DEADLINE_S

PROGRAMS = max(glob.glob("/usr/lib/postgresql/*/bin"), default=None)
MISSING = "no PostgreSQL: Debian's package postgresql has it"


class PostgreSQL:
    """The server runs during a `with` block. It listens on a socket in its folder, and with a `port` on 127.0.0.1 too.
    Only a durable one syncs its files."""

    def __init__(self, port: int | None = None, *, is_durable: bool = False) -> None:
        assert PROGRAMS, MISSING
        self.port, self.folder = port, tempfile.mkdtemp(prefix="sierradb-postgresql-")
        self._user: list[str] = []
        if os.geteuid() == 0:  # it refuses to run as root
            shutil.chown(self.folder, "postgres", "postgres")
            self._user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"]
        self._options = ["-k", self.folder, "-h", "127.0.0.1" if port else "", *["-F"] * (not is_durable)]
        self.psql = [f"{PROGRAMS}/psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-h", self.folder, "-U", "ann"]
        self.psql += ["-d", "postgres"]
        if port:
            self._options += "-p", str(port)
            self.psql += "-p", str(port)
        self._frozen: list[int] = []

    def url(self, user: str = "ann", port: int | None = None) -> str:
        return f"postgresql://{user}@127.0.0.1:{port or self.port}/postgres"

    def start(self) -> None:
        def answers() -> bool:
            assert self._process.poll() is None, f"PostgreSQL has exited with {self._process.returncode}"
            return run(*self.psql, "-c", "SELECT 1").returncode == 0

        words = [*self._user, f"{PROGRAMS}/postgres", "-D", f"{self.folder}/data", *self._options]
        self._process = subprocess.Popen(words, cwd=self.folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        wait_for("PostgreSQL answers", answers, every=0.1)

    def freeze_writers(self) -> None:
        """Stops the processes that write in the background, so that the next crash loses the asynchronous commits."""
        def writers() -> list[int] | None:
            titles = {pid: " ".join(process_argv(pid)) for pid in process_children(self._process.pid)}
            found = [pid for pid, title in titles.items() if "walwriter" in title or "background writer" in title]
            return found if len(found) == 2 else None

        self._frozen = wait_for("PostgreSQL's writers run", writers)
        for pid in self._frozen:
            freeze(pid)

    def crash(self) -> None:
        """Ends the server without a checkpoint. The next start recovers from the log."""
        self._process.send_signal(signal.SIGQUIT)
        while self._frozen:
            os.kill(self._frozen.pop(), signal.SIGKILL)
        self._process.wait(DEADLINE_S)

    def __enter__(self) -> Self:
        made = run(*self._user, f"{PROGRAMS}/initdb", "-D", f"{self.folder}/data", "-A", "trust", "-U", "ann",
                   "-E", "UTF8", "-N", cwd=self.folder)
        assert made.returncode == 0, made.stderr
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.crash()
        shutil.rmtree(self.folder)
