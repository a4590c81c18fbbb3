"""Tests that commands find a node without --dir: in ./data, or in /var/lib/sierradb, where a package keeps it."""

import os
import subprocess
from pathlib import Path

import pytest
from support.node import Node
from support.timing import DEADLINE_S

NAMESPACE = "unshare", "--user", "--map-root-user", "--mount"


def operate(node: Node, folder: Path, *args: str, installed: str = "") -> str:
    """Runs `sierradb ARGS` in this folder, and returns its output.

    `installed` is a directory named sierradb, which a private mount makes appear as /var/lib/sierradb."""
    command = [node.binary, *args]
    if installed:
        script = 'mount --bind "$0" /var/lib && exec "$@"'
        command = [*NAMESPACE, "sh", "-c", script, os.path.dirname(installed), *command]
    done = subprocess.run(command, cwd=folder, env=node.environment(), capture_output=True, text=True,
                          timeout=DEADLINE_S, check=False)
    return done.stdout + done.stderr


@pytest.mark.slow
def test_in_the_current_folder(start, tmp_path: Path) -> None:
    node = start()
    (tmp_path / "data").symlink_to(node.dir)
    for args in ("status",), ("cluster", "status"), ("run", "PING"), ("verify",), ("backup", "copies"):
        assert "no node runs" not in operate(node, tmp_path, *args), args
    assert "PONG" in operate(node, tmp_path, "run", "PING")


@pytest.mark.slow
@pytest.mark.skipif(subprocess.run([*NAMESPACE, "true"], capture_output=True, check=False).returncode != 0,
                    reason="needs namespaces of users")
def test_where_a_package_keeps_it(next_port, tmp_path: Path) -> None:
    with Node(tmp_path / "sierradb", next_port()) as node:
        here = tmp_path / "here"
        (here / "data").mkdir(parents=True)  # a directory without a node's data
        for args in ("status",), ("run", "PING"), ("verify",), ("backup", "copies"):
            said = operate(node, here, *args, installed=node.dir)
            assert "no node runs" not in said and "missing" not in said, (args, said)
        assert "data in /var/lib/sierradb" not in operate(node, here, "status", "-d", "data", installed=node.dir)
        # A command that creates a store uses ./data, never the package's directory.
        said = operate(node, here, "restore", str(next((here / "copies").glob("2*"))), installed=node.dir)
        assert f"{here}/data: restored" in said, said
