"""Tests that each benchmark that is a Python script starts with the system's Python, as the manual has it.

One that needs a package of tests/requirements.txt must be a shell script instead, which uses tests/bench/prepare.sh."""

import subprocess
import sys
from pathlib import Path

import pytest
from support.node import ROOT
from support.timing import DEADLINE_S

SCRIPTS = [path for path in sorted(Path(ROOT, "tests", "bench").rglob("*"))
           if path.is_file() and path.read_bytes().startswith(b"#!/usr/bin/env python3")]
IMPORT = "import runpy, sys; runpy.run_path(sys.argv[1])"


@pytest.mark.parametrize("script", SCRIPTS, ids=lambda path: path.name)
def test_a_benchmark_needs_only_the_standard_library(script):
    """-S hides all installed packages. The script's `main` doesn't run."""
    done = subprocess.run([sys.executable, "-BES", "-c", IMPORT, script], cwd=script.parent, capture_output=True,
                          text=True, timeout=DEADLINE_S, check=False)
    assert done.returncode == 0, done.stderr
