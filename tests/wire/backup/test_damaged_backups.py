"""Tests that `verify` finds each damage of a backup, and that the way out which `restore` names hides no loss."""

import hashlib
import json
import os
import shutil
from pathlib import Path

import pytest
from shared.rescues import CONFIG, add, copy_of, listed, roll, stream
from support.marks import wait_gone

pytestmark = pytest.mark.slow
QUEUE = stream("queue")
SUSPENDED = "these retention settings are removed"


@pytest.fixture(scope="module")
def store(start):
    """Bucket 0 has three segments. The first makes a retention setting, and the last one ends it."""
    node = start(CONFIG)
    with node.client() as client:
        add(client, QUEUE, "private")
        client.ok("XCFGSET", QUEUE, "MAXLEN", 5)
        roll(node, client)
        roll(node, client)
        add(client, stream("padding", 2), "." * 20000)
        client.ok("XCFGSET", QUEUE, "PERSIST")
    node.stop()
    return node


def back_up(node, source, folder):
    done = node.cli("backup", str(folder), "-d", str(source), "--offline", "--rate", "0", check=False)
    [made] = folder.glob("2*")
    assert done.returncode == ("incomplete" in made.name), done.stderr
    return made


@pytest.fixture
def backup(store, tmp_path):
    return back_up(store, store.dir, tmp_path / "first")


def log_of(backup, segment):
    return sorted(backup.glob("buckets/00000/segments/*/data.evts"))[segment]


def lose_end(backup):
    shutil.rmtree(log_of(backup, -1).parent)


def cut_sums(backup):
    sums = backup / "SHA256SUMS"
    sums.write_text(sums.read_text().splitlines(keepends=True)[0])


DAMAGE = {
    "middle cut": lambda backup: os.truncate(log_of(backup, 1), 50000),
    "last cut": lambda backup: os.truncate(log_of(backup, -1), 30000),
    "last cut at a block": lambda backup: os.truncate(log_of(backup, -1), 8192),
    "last empty": lambda backup: os.truncate(log_of(backup, -1), 0),
    "last file": lambda backup: log_of(backup, -1).unlink(),
    "last directory": lose_end,
    "and sums": lambda backup: (lose_end(backup), (backup / "SHA256SUMS").unlink()),
    "and sums cut": lambda backup: (lose_end(backup), cut_sums(backup)),
    "and facts": lambda backup: (lose_end(backup), (backup / "backup.json").unlink()),
}


def restore(start, backup, *options):
    node = start(CONFIG, wait=None)
    said = node.cli("restore", str(backup), "-d", node.dir, *options).stderr
    assert node.verify()[0]
    return said


@pytest.mark.parametrize("damage", DAMAGE)
def test_the_way_out_tells_the_loss(store, start, backup, tmp_path, damage):
    DAMAGE[damage](backup)
    assert store.cli("verify", str(backup), check=False).returncode == 1
    refused = store.cli("restore", str(backup), "-d", str(tmp_path / "none"), "--accept-loss", "0", check=False)
    assert refused.returncode == 1 and f"--offline -d {backup}`" in refused.stderr
    # A further copy must not forget the loss.
    for name in "second", "third":
        backup = back_up(store, backup, tmp_path / name)
        assert "incomplete" in backup.name
        for option in ("--truncate",) if damage == "middle cut" else ("--truncate", "--accept-loss"):
            said = restore(start, backup, option, "0")
            assert listed(said, SUSPENDED) == {f"XCFGSET {QUEUE} MAXLEN 5"} and "may lack deletions" in said


def test_lost_sums_alone_lose_nothing(store, start, backup, tmp_path):
    (backup / "SHA256SUMS").unlink()
    assert "SHA256SUMS: missing" in store.cli("verify", str(backup), check=False).stdout
    again = back_up(store, backup, tmp_path / "second")
    assert restore(start, again) == ""
    first, second = (json.loads((each / "backup.json").read_text()) for each in (backup, again))
    assert all(first[key] == second[key] for key in ("begun_ms", "position"))


@pytest.mark.parametrize("kept", ["field", "phrase"])
def test_a_field_or_an_older_phrase_tells_a_lost_end(store, start, backup, tmp_path, kept):
    lose_end(backup)
    backup = back_up(store, backup, tmp_path / "second")
    path, sums = backup / "backup.json", backup / "SHA256SUMS"
    before = path.read_bytes()
    facts = json.loads(before)
    if kept == "field":
        facts["buckets"][0]["warnings"] = ["other words"]
    else:
        del facts["buckets"][0]["end_lost"], facts["buckets"][0]["may_lag"]
    path.write_text(json.dumps(facts))
    sums.write_text(sums.read_text().replace(*(hashlib.sha256(it).hexdigest() for it in (before, path.read_bytes()))))
    assert listed(restore(start, backup), SUSPENDED) == {f"XCFGSET {QUEUE} MAXLEN 5"}


@pytest.mark.parametrize(
    "name",
    [
        "segments/0000000000/data.new",
        "segments/0000000000/data.evts.purged",
        "segments/0000000000/tag.tidx.new",
        "segments/0000000003/data.new",
        "repair/data.evts",
        "segments/runs/new",
    ],
)
def test_an_erasure_reaches_temporary_files(store, start, name):
    """A directory that was copied while its node ran can have such a file beside the one that it became."""
    node = copy_of(store, start)
    node.config = CONFIG | {"deletion.within_ms": 200}
    stray = Path(node.dir, "buckets/00000", name)
    stray.parent.mkdir(exist_ok=True)
    shutil.copy(node.segments()[0][0], stray)
    with node.start().client() as client:
        client.ok("EERASE", QUEUE, "VERSIONS", 0)
    wait_gone(node)
    node.stop()
    assert [path for path in Path(node.dir).rglob("*") if path.is_file() and b"private" in path.read_bytes()] == []
