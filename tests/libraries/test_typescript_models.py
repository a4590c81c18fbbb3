"""Runs the TypeScript library's own tests of read models that need PostgreSQL, or PGlite, which is slow to start."""

import os
import subprocess
from pathlib import Path

from support.node import ROOT, build_dir
from support.postgresql import PostgreSQL
from support.timing import RUN_DEADLINE_S


def test_read_models_on_pg_and_pglite():
    with PostgreSQL() as server:
        variables = {
            "SIERRADB_TEST_POSTGRESQL": f"postgresql://ann@/postgres?host={server.folder}",
            "SIERRADB_TEST_PROGRAM": str(Path(build_dir(), "supervisor", "sierradb").resolve()),
        }
        done = subprocess.run(
            ["node", "--test", "--test-reporter=tap", "dist/test/read-model-postgresql.js"],
            cwd=Path(ROOT, "clients", "typescript"),
            env=os.environ | variables,
            capture_output=True,
            text=True,
            timeout=RUN_DEADLINE_S,
            check=False,
        )
    assert done.returncode == 0, done.stdout + done.stderr
    assert "# pass 0" not in done.stdout
