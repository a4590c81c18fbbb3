"""Tests that `backup --keep` deletes only backups which the new one is known to continue."""

import json
import shutil
from pathlib import Path

import pytest
from shared.backups import restore
from shared.rescues import CONFIG, add, copy_of, corrupt, rescue, roll, stream
from support.node import wait_for

pytestmark = pytest.mark.slow
NOTES = stream("notes")


def keep(node, folder, count=1):
    """Returns the new backup, and the others that the command says it has left."""
    before = sorted(folder.glob("2*"))
    done = node.cli("backup", str(folder), "-d", node.dir, "--rate", "0", "--json", "--keep", str(count))
    return Path(json.loads(done.stdout)["path"]), [path for path in before if f"leaves {path}," in done.stderr]


def go_on(node, count=1):
    with node.client() as client:
        for _ in range(count):
            add(client, NOTES, "precious")
            roll(node, client)


@pytest.fixture
def real(start):
    node = start(CONFIG)
    go_on(node, 2)
    return node


def assert_stays(node, folder, *precious):
    """The node's own backups still displace each other."""
    for _ in range(2):
        made, left = keep(node, folder)
        assert left == list(precious) and sorted(folder.glob("2*")) == [*precious, made]


@pytest.mark.parametrize("segments", [0, 4])
def test_another_store_displaces_none(real, start, tmp_path, segments):
    precious = [keep(real, tmp_path, 2)[0] for _ in range(2)]
    other = start(CONFIG)
    go_on(other, segments)
    assert_stays(other, tmp_path, *precious)


@pytest.mark.parametrize("segments", [0, 4])
def test_an_earlier_copy_of_the_directory_displaces_only_what_it_has(real, start, tmp_path, segments):
    keep(real, tmp_path)
    real.stop()
    earlier = copy_of(real, start)
    go_on(real.start())
    precious, _ = keep(real, tmp_path, 2)
    go_on(earlier.start(), segments)
    assert_stays(earlier, tmp_path, precious)


def test_a_restored_store_displaces_none(real, start, tmp_path):
    precious, _ = keep(real, tmp_path)
    assert_stays(restore(start, precious, config=CONFIG)[0].start(), tmp_path, precious)


def test_a_rescued_store_displaces_none(real, start, tmp_path):
    precious, _ = keep(real, tmp_path / "kept")
    real.stop()
    corrupt(real, "precious")
    rescued, _ = rescue(real, start, tmp_path / "rescue", "--accept-loss", 0)
    go_on(rescued.start())
    assert_stays(rescued, tmp_path / "kept", precious)


def test_a_backup_from_before_a_split_stays(real, tmp_path):
    precious, _ = keep(real, tmp_path)
    real.cli("cluster", "buckets", "4", "-d", real.dir)
    wait_for("the new buckets", lambda: len(real.segments()) == 4)
    assert_stays(real, tmp_path, precious)


@pytest.mark.parametrize("name", ["backup.json", "meta.json", "buckets/00000"])
def test_a_backup_that_cant_be_compared_stays(real, tmp_path, name):
    precious, _ = keep(real, tmp_path)
    (shutil.rmtree if "/" in name else Path.unlink)(precious / name)
    assert_stays(real, tmp_path, precious)


def test_compaction_and_restarts_keep_no_backup(real, tmp_path):
    keep(real, tmp_path)
    real.stop()
    real.config["deletion.within_ms"] = 1000
    with real.start().client() as client:
        client.ok("DEL", NOTES)
    wait_for("compaction", lambda: b"precious" not in Path(real.segments()[0][0]).read_bytes())
    assert_stays(real, tmp_path)
