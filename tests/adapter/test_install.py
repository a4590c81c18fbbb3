"""The package installs with pip into a new environment, and works there without the checkout."""

import os
import shutil
import subprocess
import sys

import pytest
from store import PACKAGE
from support.node import ROOT
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow

PROGRAM = """
import importlib.resources, sys
from eventsourcing.application import Application
from eventsourcing.dcb.api import DCBEvent
from eventsourcing.dcb.application import DCBApplication
from eventsourcing.domain import Aggregate

application, aggregate = Application(), Aggregate()
application.save(aggregate)
assert Application().repository.get(aggregate.id) == aggregate

class School(DCBApplication):
    pass

assert School({"PERSISTENCE_MODULE": "eventsourcing_sierradb.dcb"}).recorder.append([DCBEvent("A", b"", ["a"])]) == 1
package = importlib.resources.files("eventsourcing_sierradb")
assert package.is_relative_to(sys.prefix) and (package / "py.typed").is_file()
"""


def run(folder, *command):
    variables = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    subprocess.run(command, cwd=folder, env=variables, check=True, timeout=DEADLINE_S)


def wheel(folder):
    run(folder, sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", PACKAGE)
    return [*folder.glob("eventsourcing_sierradb-*-py3-none-any.whl"), "--constraint", f"{ROOT}/tests/requirements.txt"]


def git_url(folder):
    """A repository of its own, so that uncommitted changes are tested too. With the oldest redis-py that is allowed."""
    repository = folder / "repository"
    shutil.copytree(PACKAGE, repository / "adapters" / "python", ignore=shutil.ignore_patterns("__pycache__"))
    run(repository, "git", "init", "--quiet")
    run(repository, "git", "add", ".")
    run(repository, "git", "-c", "user.name=Test", "-c", "user.email=test@example.org", "commit", "-qm", "All")
    return [f"git+file://{repository}#subdirectory=adapters/python", "redis==5.3.0", "eventsourcing==9.5.6"]


@pytest.mark.parametrize("source", [wheel, git_url])
def test_installs_and_runs(env, tmp_path, source):
    python = tmp_path / "venv" / "bin" / "python"
    run(tmp_path, sys.executable, "-m", "venv", "--without-pip", "venv")
    run(tmp_path, sys.executable, "-m", "pip", "--python", python, "install", "--quiet", "--no-compile",
        *source(tmp_path))
    run(tmp_path, python, "-c", PROGRAM)
