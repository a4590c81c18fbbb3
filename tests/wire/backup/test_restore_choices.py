"""Tests that `restore` reports how it has understood `--until`, and refuses backups of different histories.

`--until` takes a time, or a position in the global order, which is milliseconds * PER_MS plus a counter. A store's
history forks when two restored copies of it both get new events. KEYED is a stream with an explicit partition key, the
UUID in braces. `MS-0` is a position written as a Redis id. A time beyond the backup's beginning (`begun_ms`) is
refused, as the backup may lack events up to it."""

import datetime
import hashlib
import json
import re
import time
from pathlib import Path

import pytest
from support.command_line import sierradb
from support.ids import stream_in_partition
from support.node import wait_for
from support.ordered import PER_MS, append

KEYED = "{0f5e9f2c-1111-4222-8333-444455556666}person-7"
CONFIG = {"deletion.streams": "*", "bucket.count": 2}


def backup(node, folder):
    return json.loads(sierradb(node, "backup", folder, "--json").stdout)["path"]


def restore(node, folder, *args, **options):
    return sierradb(node, "restore", *args, "-d", folder, here=False, **options)


def utc(ms):
    return datetime.datetime.fromtimestamp(ms // 1000, datetime.UTC).strftime(f"%FT%T.{ms % 1000:03}Z")


@pytest.fixture(scope="module")
def idle(start, tmp_path_factory):
    """Returns a node, the position of its append, a time after its last write, and a later backup.

    The backup has two events: that append, and the record of its deletion."""
    node = start(CONFIG)
    with node.client() as client:
        [stored] = append(client, [(KEYED, "Registered")])
        client.ok("DEL", KEYED)
        quiet_ms = int(client.ok("EPOSITION")) // PER_MS + 1
    wait_for("that time has passed", lambda: time.time() * 1000 > quiet_ms + 1)
    return node, stored.position, quiet_ms, backup(node, tmp_path_factory.mktemp("backups"))


def test_until_prints_the_time_with_its_zone(idle, tmp_path):
    node, *_, path = idle
    said = restore(node, tmp_path / "text", path, "--until", "2024-01-02 03:04", env={"TZ": "CET-1"}).stdout
    assert "--until is 2024-01-02T03:04:00.000+01:00, which is before the first event." in said
    done = restore(node, tmp_path / "json", path, "--until", "2024-01-02 03:04", "--json", env={"TZ": "NST+3:30"})
    assert json.loads(done.stdout)["until"] == "2024-01-02T03:04:00.000-03:30"


def test_an_undone_erasure_names_the_stream_with_its_key(idle, tmp_path):
    node, position, _, path = idle
    assert f'stream "{KEYED}": versions below 1' in restore(node, tmp_path, path, "--until", position).stderr


def test_a_time_between_the_last_event_and_the_backup_restores_everything(idle, tmp_path):
    node, _, quiet_ms, path = idle
    for folder, until in ("time", utc(quiet_ms)), ("id", f"{quiet_ms}-0"):
        done = restore(node, tmp_path / folder, path, "--until", until)
        assert "restored 2 events" in done.stdout and "after the last event" in done.stdout and done.stderr == ""
    begun_ms = json.loads(Path(path, "backup.json").read_text())["begun_ms"]
    assert "Name a later backup" in restore(node, tmp_path / "late", path, "--until", utc(begun_ms + 1)).stderr
    # A bare number is a position. One that looks like milliseconds is refused, with a hint.
    assert f"--until {quiet_ms}-0" in restore(node, tmp_path / "ms", path, "--until", quiet_ms).stderr


def test_a_backup_of_an_older_version_has_its_time_in_its_name(idle, tmp_path):
    node, _, quiet_ms, _ = idle
    path = Path(backup(node, tmp_path / "backups"))
    facts = json.loads((path / "backup.json").read_text()) | {"name": "20991224-183000.123-node0"}
    del facts["begun_ms"]
    (path / "backup.json").write_text(json.dumps(facts))
    digest = hashlib.sha256(json.dumps(facts).encode()).hexdigest()
    (path / "SHA256SUMS").write_text(re.sub(r"\w+(?=  backup.json)", digest, (path / "SHA256SUMS").read_text()))
    assert "restored 2 events" in restore(node, tmp_path / "before", path, "--until", utc(quiet_ms)).stdout
    assert restore(node, tmp_path / "after", path, "--until", "2099-12-24T18:30:01Z").returncode == 1


@pytest.mark.slow
@pytest.mark.parametrize("partitions", [(0, 0), (0, 1)])
def test_backups_of_different_histories_are_refused(idle, start, tmp_path, partitions):
    node, *_, origin = idle
    paths = []
    for partition in partitions:
        restored = start(CONFIG, wait=None)
        assert restore(node, restored.dir, origin).returncode == 0
        with restored.start().client() as client:
            client.ok("EAPPEND", stream_in_partition("order", partition), "Placed")
        paths.append(backup(restored, tmp_path / "backups"))
    done = restore(node, tmp_path / "both", *paths)
    assert done.returncode == 1 and "different histories" in done.stderr and not (tmp_path / "both").exists()
    # A backup that continues another one's history may be combined with it.
    assert "restored 3 events" in restore(node, tmp_path / "continued", paths[1], origin).stdout
