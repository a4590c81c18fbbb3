"""Tests that a suite removes each file's temporary data when that file has passed (tests/support/plugin.py)."""

import os
import subprocess
import sys

import pytest
from support.node import ROOT
from support.timing import RUN_DEADLINE_S

FILES = {
    "conftest.py": """
import pytest
@pytest.fixture(scope="session")
def shared(tmp_path_factory): return tmp_path_factory.mktemp("shared")
""",
    "test_a.py": """
def test_first(tmp_path_factory): tmp_path_factory.mktemp("passed")
def test_second(shared): pass
""",
    "test_b.py": """
def test_failing(tmp_path_factory): assert not tmp_path_factory.mktemp("failed")
""",
}


@pytest.mark.slow
@pytest.mark.parametrize("workers", [0, 1])
def test_only_data_of_a_failure_or_of_the_session_outlasts_its_file(tmp_path, workers):
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    command = [sys.executable, "-m", "pytest", "-p", "support.plugin", "-n", str(workers), "--basetemp", "data"]
    done = subprocess.run(command, cwd=tmp_path, env={**os.environ, "PYTHONPATH": os.path.join(ROOT, "tests")},
                          capture_output=True, text=True, timeout=RUN_DEADLINE_S, check=False)
    assert "1 failed, 2 passed" in done.stdout
    assert sorted(path.name for path in (tmp_path / "data").rglob("*d0")) == ["failed0", "shared0"]
