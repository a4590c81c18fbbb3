"""Checks that a Python application survives an upgrade of the server or of the client. A release's folder has a program
that uses its Python client (program.py), that client (client.zip), and what the program printed then (program.txt). It
prints the same with either server and either client."""

import difflib
import os
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from released import ROOT, Release
from support.node import Node
from support.report import Result
from support.timing import RUN_DEADLINE_S

HERE = Path(__file__).resolve().parent
CLIENT = Path("clients", "python")
CONFIG = {"bucket.count": 2, "deletion.streams": "*", "deletion.within_ms": 1000}


def has_program(release: Release) -> bool:
    """The first releases had no client."""
    return (HERE / release.version / "program.py").exists()


def output(folder: Path, client: Path, build: str, port: int) -> str:
    """Returns the output of the folder's program. `client` is where Python finds the package."""
    variables = {"PYTHONPATH": str(client), "PYTHONDONTWRITEBYTECODE": "1"}
    return printed_by([sys.executable, folder / "program.py"], variables, build, port)


def printed_by(command: Sequence[str | Path], variables: Mapping[str, str], build: str, port: int) -> str:
    """Runs the command with the URL of a new node as its last argument, and returns its output."""
    with (
        tempfile.TemporaryDirectory(prefix="sierradb-program-") as base,
        Node(os.path.join(base, "data"), port, CONFIG, build) as node,
    ):
        done = subprocess.run(
            [*command, f"redis://127.0.0.1:{port}"],
            env=variables,
            capture_output=True,
            text=True,
            timeout=RUN_DEADLINE_S,
            check=False,
        )
        assert done.returncode == 0, f"the program has failed:\n{done.stdout}{done.stderr}"
        node.stop()
        return done.stdout


def compare(release: Release, client: Path, build: str, port: int, result: Result) -> None:
    folder = HERE / release.version
    expect_same(folder / "program.txt", output(folder, client, build, port), result)


def expect_same(recorded: Path, new: str, result: Result) -> None:
    old = recorded.read_text(encoding="utf-8")
    changes = difflib.unified_diff(old.splitlines(), new.splitlines(), recorded.parent.name, "today", lineterm="")
    result.expect(old == new, "\n    ".join(["the program prints something else:", *changes]))


def with_todays_client(release: Release, build: str, port: int, result: Result) -> None:
    compare(release, ROOT / CLIENT, build, port, result)


def with_its_client(release: Release, build: str, port: int, result: Result) -> None:
    """Runs the release's program with the release's client against today's server."""
    compare(release, HERE / release.version / "client.zip", build, port, result)


def with_its_server(release: Release, _: str, port: int, result: Result) -> None:
    """Runs the release's program with today's client against the release's server."""
    compare(release, ROOT / CLIENT, release.build(), port, result)


def record(source: str, build: str, port: int, folder: str) -> None:
    client = Path(folder, "client.zip")
    with zipfile.ZipFile(client, "w") as archive:
        for path in sorted((source / CLIENT / "sierradb").glob("*.py")):
            archive.writestr(zipfile.ZipInfo(f"sierradb/{path.name}"), path.read_bytes(), zipfile.ZIP_DEFLATED)
    Path(folder, "program.txt").write_text(output(Path(folder), client, build, port), encoding="utf-8")
