"""A PostgreSQL server for one test."""

import glob
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator

import pytest
from support.command_line import run
from support.node import wait_for


@pytest.fixture
def postgresql() -> Iterator[list[str]]:
    """Starts a server that listens only on a socket in its folder, and yields the command line of psql for it."""
    programs = sorted(glob.glob("/usr/lib/postgresql/*/bin"))
    if not programs:
        pytest.skip("no PostgreSQL: Debian's package postgresql has it")
    folder = tempfile.mkdtemp(prefix="sierradb-postgresql-")
    user = []
    if os.geteuid() == 0:  # it refuses to run as root
        shutil.chown(folder, "postgres", "postgres")
        user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"]
    made = run(*user, f"{programs[-1]}/initdb", "-D", f"{folder}/data", "-A", "trust", "-U", "ann", "-E", "UTF8", "-N",
               cwd=folder)
    assert made.returncode == 0, made.stderr
    server = subprocess.Popen([*user, f"{programs[-1]}/postgres", "-D", f"{folder}/data", "-k", folder, "-h", "", "-F"],
                              cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    psql = [f"{programs[-1]}/psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-h", folder, "-U", "ann", "-d", "postgres"]
    try:
        wait_for("PostgreSQL answers", lambda: run(*psql, "-c", "SELECT 1").returncode == 0)
        yield psql
    finally:
        server.terminate()
        server.wait()
        shutil.rmtree(folder)
