"""Tests that the scripts refuse an old compiler in one line, and never fall back to an old Python."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from support.node import ROOT
from support.timing import RUN_DEADLINE_S

NEEDS_COMPILER = "SierraDB needs GCC 14 or clang 18, or newer"
VERSION = Path(ROOT, ".python-version").read_text().strip()


def script(path: Path, body: str) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/bash\n{body}\n")
    path.chmod(0o755)
    return path


def run(*command: str | Path, **variables: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, timeout=RUN_DEADLINE_S,
                          check=False)


@pytest.fixture
def old_compiler(tmp_path: Path) -> str:
    return str(script(tmp_path / "old-cc", '[[ $* != *-std=gnu23* ]] && exec cc "$@"'))


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    (tmp_path / "deploy").mkdir()
    for name in ".python-version", "deploy/common.sh", "deploy/python":
        shutil.copy(Path(ROOT, name), tmp_path / name)
    return tmp_path


def without_python(folder: Path, micromamba: str) -> str:
    """Returns a PATH whose Python doesn't start, and whose micromamba is this script."""
    script(folder / f"bin/python{VERSION}", "exit 127")
    script(folder / "bin/micromamba", micromamba)
    return f"{folder}/bin:{os.environ['PATH']}"


@pytest.mark.parametrize(("name", "argument"), [
    ("deploy/run", "--version"), ("deploy/package", "--tarball"), ("tests/run", "--list")])
def test_a_script_refuses_an_old_compiler(name: str, argument: str, old_compiler: str) -> None:
    done = run(Path(ROOT, name), argument, CC=old_compiler)
    [line] = (line for line in done.stderr.splitlines() if not line.startswith("==> installing"))
    assert done.returncode == 1 and line.startswith(f"error: {NEEDS_COMPILER}, and {old_compiler} isn't")


@pytest.mark.slow
def test_meson_refuses_an_old_compiler(old_compiler: str, tmp_path: Path) -> None:
    done = run("meson", "setup", tmp_path / "build", ROOT, CC=old_compiler)
    assert done.returncode == 1 and NEEDS_COMPILER in done.stdout


def test_a_missing_python_is_installed_once(checkout: Path) -> None:
    path = without_python(checkout, f'echo "${{@: -1}}"; mkdir -p "$5/bin"; ln -s {sys.executable} "$5/bin/python3"')
    first, second = (run(checkout / "deploy/python", "--version", PATH=path) for _ in range(2))
    assert first.stdout == second.stdout and first.stdout.startswith(f"Python {VERSION}.")
    assert f"python={VERSION}\n" in first.stderr and not second.stderr


def test_no_other_python_stands_in(checkout: Path) -> None:
    done = run(checkout / "deploy/python", "--version", PATH=without_python(checkout, "exit 1"))
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr.splitlines()[-1].startswith(f"error: this needs Python {VERSION}")


@pytest.mark.slow
@pytest.mark.parametrize("is_link", [False, True])
def test_an_environment_of_another_python_is_made_again(checkout: Path, is_link: bool) -> None:
    if is_link:
        (checkout / "elsewhere").mkdir()
        (checkout / ".venv").symlink_to("elsewhere")
    for name in "python", "pip":
        script(checkout / ".venv/bin" / name, "echo Python 3.11.2")
    done = run("bash", "-euc", 'root=$0; . "$root/deploy/common.sh"; venv --no-index pip', checkout)
    assert done.returncode == 0, done.stderr
    assert run(checkout / ".venv/bin/python", "--version").stdout.startswith(f"Python {VERSION}.")
