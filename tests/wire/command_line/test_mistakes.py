"""Tests that commands explain a beginner's mistakes with directories: they say what they found, and what to do."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
from support.node import Node
from support.timing import DEADLINE_S

NOBODY = 65534


@pytest.fixture(scope="module", name="places")
def fixture_places(start, tmp_path_factory) -> tuple[Node, Path]:
    """A running node, and a folder with a plain file, a directory of unrelated files, and a directory of backups."""
    node = start({"bucket.count": 1, "partition.count": 1})
    with node.client() as client:
        client.ok("EAPPEND", "s", "E", "PAYLOAD", os.urandom(2_000_000))
    folder = tmp_path_factory.mktemp("places")
    (folder / "file").write_text("a file")
    (folder / "other").mkdir()
    (folder / "other" / "thesis.txt").touch()
    node.cli("backup", "-d", node.dir, str(folder / "backups"))
    return node, folder


def said(node: Node, folder: Path, *args: str, status: int = 1) -> str:
    done = subprocess.run([node.binary, *args], cwd=folder, env=node.environment(), capture_output=True, text=True,
                          timeout=DEADLINE_S, check=False)
    assert done.returncode == status and done.stdout == "", done
    return done.stderr.replace(f"{folder}/", "")


@pytest.mark.parametrize("command", [("status",), ("stop",), ("run", "PING"), ("tail", "--all"), ("backup", "copies")])
def test_where_no_node_is(places: tuple[Node, Path], command: tuple[str, ...]) -> None:
    node, folder = places
    for place, why in ("nowhere", "there is no such directory"), ("file", "it is a file, not a directory"), \
                      ("other", "it holds no node's data (meta.json is missing)"):
        assert said(node, folder, "-d", place, *command) == (
            f"sierradb: no node runs on {place}: {why}. Name the node's directory with --dir\n")
    assert not (folder / "copies").exists()


def test_a_node_that_has_ended(start) -> None:
    node = start({"bucket.count": 1})
    node.stop()
    assert said(node, Path(node.dir), "-d", node.dir, "status").startswith(f"sierradb: no node runs on {node.dir}. If")


def test_what_is_no_backup(places: tuple[Node, Path]) -> None:
    node, folder = places
    backup = f"backups/{max(os.listdir(folder / 'backups'))}"
    for command in ("restore", "-d", "new"), ("verify",):
        status = 2 if command[0] == "verify" else 1
        for place, why in ("nowhere", "there is no such directory"), ("file", "it is a file, not a directory"), \
                          ("other", "it holds no node's data (meta.json is missing)"), \
                          ("backups", f"name one of the backups in it, such as {backup}"):
            assert said(node, folder, *command, place, status=status) == f"sierradb: {place}: {why}\n"
    assert not (folder / "new").exists()


def test_targets_that_are_none(places: tuple[Node, Path]) -> None:
    node, folder = places
    for target in "file", "file/deeper":
        assert said(node, folder, "-d", node.dir, "backup", target) == (
            "sierradb: file: can't create directory: File exists\n")
    # An unset shell variable gives such an empty argument.
    assert "expected a directory for backups" in said(node, folder, "-d", node.dir, "backup", "", status=2)


@pytest.mark.skipif(os.getuid() != 0, reason="needs root, to mount a small disk and to be somebody else")
def test_a_full_disk_and_somebody_else(places: tuple[Node, Path]) -> None:
    node, folder = places
    small = folder / "small"
    small.mkdir()
    script = f'mount -t tmpfs -o size=1m none {small} && "$@"; find {small} -type f'
    mounted = ["unshare", "--mount", "sh", "-c", script, "sh", node.binary]
    backup = next((folder / "backups").glob("2*"))
    for args, message, left in (
            (("backup", "-d", node.dir, small), "disk full\nNo backup was made.", [f"{small}/.lock"]),
            (("restore", "-d", small, backup), "space left on device\nNothing was restored.", [])):
        done = subprocess.run([*mounted, *args], env=node.environment(), capture_output=True, text=True,
                              timeout=DEADLINE_S, check=False)
        assert done.stderr.startswith(f"sierradb: {small}/") and message in done.stderr, done
        assert done.stdout.split() == left, done
    with tempfile.TemporaryDirectory() as open_to_all:
        os.chmod(open_to_all, 0o755)
        program = shutil.copy(node.binary, open_to_all)
        (Path(open_to_all) / "data").mkdir(mode=0o700)
        for command in "status", "verify":
            done = subprocess.run([program, "-d", "data", command], user=NOBODY, group=NOBODY, extra_groups=[],
                                  cwd=open_to_all, env=node.environment(), capture_output=True, text=True, check=False)
            assert "data belongs to the user root: run this as root" in done.stderr, done
