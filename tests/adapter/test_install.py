"""Tests that the Python packages, the `eventsourcing` adapter and the client library, install with pip into a new
environment, and work there without the checkout. The sources are a wheel, a source package, a git URL, and the commands
that the READMEs print."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from support.node import ROOT
from support.tenants import PACKAGE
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
LIBRARY_PROGRAM = """
import asyncio, importlib.resources, sys, sierradb

stream, *urls = sys.argv[1:]
assert sierradb.Client(*urls).decide(lambda view: view.read(stream) or sierradb.NewEvent(stream, "E")).versions == [0]
assert asyncio.run(sierradb.AsyncClient(*urls).append(sierradb.NewEvent(stream, "E"))) == [1]
package = importlib.resources.files("sierradb")
assert package.is_relative_to(sys.prefix) and (package / "py.typed").is_file()
"""


def run(folder, *command):
    variables = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    subprocess.run(command, cwd=folder, env=variables, check=True, timeout=DEADLINE_S)


def wheel(folder):
    run(folder, sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", PACKAGE)
    return [*folder.glob("eventsourcing_sierradb-*-py3-none-any.whl"), "--constraint", f"{ROOT}/tests/requirements.txt"]


def source_package(folder):
    """`build` makes the wheel from the source package, where nothing else of the checkout is in reach."""
    run(folder, sys.executable, "-m", "pip", "install", "--quiet", "--target", "frontend", "build==1.6.1")
    run(folder / "frontend", sys.executable, "-m", "build", "--outdir", folder, PACKAGE)
    return [*folder.glob("eventsourcing_sierradb-*-py3-none-any.whl"), "--constraint", f"{ROOT}/tests/requirements.txt"]


def git_url(folder):
    """Returns pip's arguments for a new git repository, which has uncommitted changes too."""
    repository = folder / "repository"
    for folder in "adapters/python", "clients/python":
        shutil.copytree(f"{ROOT}/{folder}", repository / folder, True, shutil.ignore_patterns("__pycache__"))
    run(repository, "git", "init", "--quiet")
    run(repository, "git", "add", ".")
    run(repository, "git", "-c", "user.name=Test", "-c", "user.email=test@example.org", "commit", "-qm", "All")
    return [f"git+file://{repository}#subdirectory=adapters/python", "--constraint", f"{ROOT}/tests/requirements.txt"]


@pytest.mark.parametrize("source", [wheel, source_package, git_url])
def test_installs_and_runs(env, tmp_path, source):
    python = tmp_path / "venv" / "bin" / "python"
    run(tmp_path, sys.executable, "-m", "venv", "--without-pip", "venv")
    run(tmp_path, sys.executable, "-m", "pip", "--python", python, "install", "--quiet", "--no-compile",
        *source(tmp_path))
    run(tmp_path, python, "-c", PROGRAM)


@pytest.mark.parametrize("source", ["wheel", "git"])
def test_the_client_library_installs_beside_it(store, tmp_path, source):
    python, folder = tmp_path / "venv" / "bin" / "python", f"{ROOT}/clients/python"
    if source == "wheel":
        run(tmp_path, sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", folder)
        wanted = [*tmp_path.glob("sierradb-*-py3-none-any.whl"), *wheel(tmp_path)]
    else:
        wanted = git_url(tmp_path)
        wanted.append(wanted[0].replace("adapters/", "clients/"))
    run(tmp_path, sys.executable, "-m", "venv", "--without-pip", "venv")
    run(tmp_path, sys.executable, "-m", "pip", "--python", python, "install", "--quiet", "--no-compile", *wanted)
    run(tmp_path, python, "-c", LIBRARY_PROGRAM, f"s-installed-{source}", *store.urls())


@pytest.mark.parametrize("document", ["README.md", "clients/python/README.md"])
def test_the_printed_installation_works(store, tmp_path, document):
    """No virtual environment is active at first. tests/wire/documents checks other pages."""
    text = Path(ROOT, document).read_text(encoding="utf-8")
    block = re.search(r"^```sh.*\n([^`]*pip install [^`]*)^```", text, re.M)[1]
    commands = re.sub(r"^[^#\n]*apt-get.*\n", "", block, flags=re.M)  # tests/platforms/readme runs that line
    shutil.copytree(f"{ROOT}/clients/python", tmp_path / "clients" / "python")
    shutil.copytree(f"{ROOT}/deploy", tmp_path / "deploy")
    shutil.copy(f"{ROOT}/.python-version", tmp_path)
    script = f'PATH={sys.base_prefix}/bin:/usr/bin:/bin\n{commands}\npython3 -c "$@"'
    script = script.replace("~/", f"{tmp_path}/")
    run(tmp_path, "bash", "-ec", script, "bash", LIBRARY_PROGRAM, f"s-printed-{document}", *store.urls())
