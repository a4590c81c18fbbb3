"""Tests the archive, a node's continuous backup, in a directory: uploads, restores, and what an operator sees.

The process `archived` uploads each bucket's log as "objects", files named by their range of log entries, and merges
small ones into objects of a higher level. The "cut" is the position in the global order up to which all buckets are
archived. A "generation" is one history of the store, in a folder of its own: the first is `initial`, and each restore
begins another.

Nodes have 4 buckets, and upload every 50 ms. `fill_archive(node, rounds, count)` appends `count` events per round,
waits after each round until they are archived, and returns them in order. `wait_archived` waits until a restore would
have all that is stored now. `restore` returns a new, unstarted node and the command's output, and `restored_events`
that node's events. `refused_restore` asserts that no file was left, and returns the exit code and stderr. A position is
about the nanoseconds since 1970."""

import json
import random
import shutil
import signal
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest
from shared.backups import SMALL_SEGMENTS, backup, refused_restore, restore, restored_events
from support.archive import (
    ARCHIVE_KEY,
    archiving,
    blocks,
    fill_archive,
    gauge,
    name_of,
    objects,
    state_of,
    wait_archived,
)
from support.groups import Group
from support.node import Node, Start, StartError, wait_for
from support.ordered import PER_MS, Stored, append, order_events, read_all, under_load


class Archived(NamedTuple):
    """A stopped node, its events, and its archive."""

    node: Node
    stored: list[Stored]
    url: Path


@pytest.fixture(scope="module")
def archived(start: Start, tmp_path_factory: pytest.TempPathFactory) -> Archived:
    url = tmp_path_factory.mktemp("archive") / "shop"
    node = start(archiving(url))
    stored = fill_archive(node, 3, 250)
    node.stop()
    assert any(len(paths) > 1 for paths in node.segments().values())
    return Archived(node, stored, url)


@pytest.fixture
def copy(archived: Archived, tmp_path: Path) -> Path:
    return Path(shutil.copytree(archived.url, tmp_path / "copy"))


def test_a_restore_has_all_events(start: Start, archived: Archived) -> None:
    node, said = restore(start, archived.url)
    assert "restored 750 events" in said and "incomplete" not in said
    assert node.verify()[0]
    with node.start().client() as client:
        assert read_all(client) == archived.stored
        assert append(client, order_events(1))[0].position > archived.stored[-1].position
    assert "archived" not in node.children()
    assert "archive" not in node.status() and "\nsierradb_archive_" not in node.cli("metrics", "-d", node.dir).stdout


def test_each_object_has_a_salt_of_its_own(archived: Archived) -> None:
    """With a key, the salt is all that keeps two objects from sharing their AES-GCM key and nonce."""
    # The salt is the last 32 bytes of an object's envelope. No 8 bytes of it may occur twice.
    salts = [path.read_bytes()[16:48] for path in objects(archived.url)]
    assert len(salts) > 4
    assert len({salt[at : at + 8] for salt in salts for at in range(0, 32, 8)}) == 4 * len(salts)


def test_verify_and_list_tell_the_cut_and_change_nothing(archived: Archived) -> None:
    before = objects(archived.url)
    report = json.loads(archived.node.cli("verify", str(archived.url), "--json").stdout)
    assert report["ok"] and int(report["position"]) >= archived.stored[-1].position
    listed = json.loads(archived.node.cli("archive", "list", "--json", "-d", archived.node.dir).stdout)
    assert (listed["generation"], listed["own"], listed["position"]) == ("initial", True, report["position"])
    assert (listed["objects"], listed["bytes"]) == (len(before), sum(path.stat().st_size for path in before))
    assert objects(archived.url) == before
    assert all(sum(map(len, blocks(path.read_bytes()))) == name_of(path).size for path in before)


def middle(url: Path, bucket: int) -> Path:
    """Returns the bucket's first object with events. Later objects have events too, so its loss leaves a gap."""
    return next(path for path in objects(url, bucket) if name_of(path).size > 1000)


def flip(url: Path) -> None:
    content = bytearray(middle(url, 1).read_bytes())
    content[len(content) // 2] ^= 1
    middle(url, 1).write_bytes(content)


def swap(url: Path) -> None:
    shutil.copy(middle(url, 2), middle(url, 1))


DAMAGE: dict[str, Callable[[Path], object]] = {
    "flipped": flip,
    "deleted": lambda url: middle(url, 1).unlink(),
    "swapped": swap,
    "emptied": lambda url: middle(url, 1).write_bytes(b""),
    "no bucket": lambda url: shutil.rmtree(url / "initial/00001"),
}


@pytest.mark.parametrize("damage", [name if name == "flipped" else pytest.param(name, marks=pytest.mark.slow)
                                    for name in DAMAGE])
def test_damage_is_named_and_never_restored_silently(start: Start, archived: Archived, copy: Path, damage: str) -> None:
    """`--truncate 1` restores bucket 1 only up to the damage, which here leaves none of its events."""
    first = name_of(middle(copy, 1)).after + 1
    DAMAGE[damage](copy)
    named = "bucket 1 has no objects" if damage == "no bucket" else f"entries {first} to"
    done = archived.node.cli("verify", str(copy), check=False)
    assert done.returncode == 1 and named in done.stdout and "bucket 1" in done.stdout
    code, said = refused_restore(archived.node, copy.parent, copy)
    assert code == 1 and named in said and "--truncate 1" in said
    node, said = restore(start, copy, "--truncate", 1)
    assert "warning: bucket 1 is" in said and "incomplete" in said
    with node.start().client() as client:
        # The events of bucket 1 have the third quarter of each block of 4096 positions.
        assert read_all(client) == [event for event in archived.stored if event.position % 4096 // 1024 != 2]


@pytest.mark.slow
def test_the_leader_fills_a_gap(start: Start, tmp_path: Path) -> None:
    node = start(archiving(tmp_path))
    stored = fill_archive(node, 3, 100)
    middle(tmp_path, 1).unlink()
    node.kill_child("archived")
    wait_for("the gap is filled", lambda: node.cli("verify", str(tmp_path), check=False).returncode == 0, every=0.1)
    assert restored_events(start, tmp_path) == stored


@pytest.mark.slow
def test_an_idle_store_writes_no_object(start: Start, tmp_path: Path) -> None:
    node = start(archiving(tmp_path))
    fill_archive(node, 1, 100)
    before, since = objects(tmp_path), gauge(node, "last_backup_timestamp_seconds")
    wait_for("40 intervals", lambda: gauge(node, "last_backup_timestamp_seconds") > since + 2, every=0.2)
    assert objects(tmp_path) == before
    assert gauge(node, "archive_lag_seconds") == gauge(node, "archive_pending_bytes") == 0
    assert gauge(node, "archive_stored_bytes") == sum(path.stat().st_size for path in before)


@pytest.mark.slow
def test_a_stop_ships_the_last_events(start: Start, tmp_path: Path) -> None:
    node = start(archiving(tmp_path, interval_ms=3600000))
    wait_for("the first upload", lambda: state_of(node).get("position"), every=0.05)
    with node.client() as client:
        stored = append(client, order_events(100))
    node.stop()
    assert restored_events(start, tmp_path) == sorted(stored)


@pytest.mark.slow
def test_groups_schedules_and_transactions_come_back(start: Start, tmp_path: Path) -> None:
    node = start(archiving(tmp_path))
    with node.client() as client:
        moves = [("XADD", f"account-{number}", "*", "event_name", "Moved") for number in range(8)]
        client.pipeline([("MULTI",), *moves, ("EXEC",)])
        client.ok("XADD", "deadlines", "*", "event_name", "Due", "delay", 3600000)
        client.ok("XADD", "jobs", "*", "event_name", "Job")
        client.ok("XADD", "jobs", "*", "event_name", "Job")
        group = Group(client, "jobs").create()
        first, second = group.ids()
        group.ack(first)  # the acknowledgement follows the last event in the log
        stored = read_all(client)
    wait_archived(node)
    node.kill()
    restored, said = restore(start, tmp_path)
    assert "Scheduled events that wait: 1" in said
    with restored.start().client() as client:
        assert read_all(client) == stored
        assert [held.id for held in Group(client, "jobs").pending()] == [second]


@pytest.mark.slow
def test_until_equals_a_restore_from_a_backup_while_merges_run(start: Start, tmp_path: Path) -> None:
    """`under_load` runs two writers. Every other cut lies just below an event, and so must leave it out."""
    url, chance = tmp_path / "archive", random.Random(1)
    node = start(archiving(url) | {"segment.size_bytes": 1 << 20})
    with under_load(node, 0.08, 300) as stored:
        wait_for("merged objects", lambda: any(name_of(path).level for path in objects(url)), every=0.2)
        made = backup(node, tmp_path / "backups")
        wait_for("that cut", lambda: int(state_of(node)["position"]) >= int(made["position"]), every=0.05)
        positions = [event.position for event in stored if event.position <= int(made["position"])]
        for number, until in enumerate(chance.sample(positions, 100)):
            options = ["--until", str(until - number % 2), "--buckets", str(chance.choice([4, 4, 8]))]
            dumps = []
            for source in url, made["path"]:
                target = tmp_path / "restored"
                node.cli("restore", str(source), *options, "-d", str(target))
                logs = sorted(target.glob("buckets/*/segments/*/data.evts"))
                lines = "".join(node.cli("dump", str(log)).stdout for log in logs).splitlines()
                dumps.append([line.split(" event ", 1)[1] for line in lines if line.startswith("    @")])
                shutil.rmtree(target)
            assert dumps[0] == dumps[1]
            assert len(dumps[0]) == sum(position <= until - number % 2 for position in positions)


@pytest.mark.slow
def test_until_beyond_the_cut_is_refused(archived: Archived, tmp_path: Path) -> None:
    later = archived.stored[-1].position + 3600000 * PER_MS
    code, said = refused_restore(archived.node, tmp_path, archived.url, "--until", later)
    assert code == 1 and "the archive ends at position" in said


@pytest.mark.slow
def test_an_archive_without_positions_is_restored_with_all(start: Start, tmp_path: Path) -> None:
    """Version 0.7.0 wrote this archive of a store from 0.2.0, whose 141 events have no positions. So it has no cut."""
    old, new = tmp_path / "archive", tmp_path / "new"
    shutil.unpack_archive(Path(__file__).with_name("without-positions.tar.xz"), tmp_path)
    assert "--all restores every entry" in refused_restore(start(wait=None), tmp_path, old)[1]
    node, said = restore(start, old, "--all", config={})
    assert "restored 141 events" in said
    node.config |= {"archive.url": new, "archive.interval_ms": 50}
    wait_archived(node.start())
    assert "restored 141 events" in restore(start, new, config={})[1]


@pytest.mark.slow
def test_an_encrypted_archive_needs_its_key(start: Start, archived: Archived, tmp_path: Path) -> None:
    url, key = tmp_path / "archive", tmp_path / "key"
    key.write_text(ARCHIVE_KEY + "\n")
    node = start(archiving(url, key_file=key))
    stored = fill_archive(node, 2, 50, "a secret that isn't compressed")
    node.stop()
    assert not any(b"secret" in path.read_bytes() or b"order-" in path.read_bytes() for path in objects(url))
    assert "set archive.key_file" in refused_restore(archived.node, tmp_path, url)[1]
    assert "aren't encrypted" in refused_restore(node, tmp_path, archived.url)[1]
    for text, named in (ARCHIVE_KEY[::-1], "another key"), ("short", "at least 32 random characters"):
        key.write_text(text)
        assert named in refused_restore(node, tmp_path, url)[1]
        assert node.cli("verify", str(url), check=False).returncode == 2

    key.write_text(ARCHIVE_KEY[::-1])
    before = objects(url)
    node.start()
    # The metric counts the buckets whose archive has another key or another history. These upload nothing.
    wait_for("the alert's metric", lambda: gauge(node, "archive_diverged") == 4, every=0.1)
    assert "archive.key_file" in node.cli("status", "-d", node.dir).stdout
    node.stop()
    assert objects(url) == before

    key.write_bytes(b"\xef\xbb\xbf" + ARCHIVE_KEY.encode() + b"\r\n")  # as an editor on Windows saves it
    assert restored_events(start, url, config=SMALL_SEGMENTS | {"archive.key_file": key}) == stored


@pytest.mark.slow
def test_a_drill_on_the_same_prefix_destroys_nothing(start: Start, archived: Archived, copy: Path) -> None:
    """A drill is a trial restore. A generation can't be removed within an hour of its last upload, as its store may
    still run."""
    before = objects(copy)
    drill = restore(start, copy, config=archiving(copy))[0].start()
    more = fill_archive(drill, 1, 20)
    generations = [json.loads(line) for line in drill.cli("archive", "--json", "-d", drill.dir).stdout.splitlines()]
    assert [(row["generation"] == "initial", row["own"]) for row in generations] == [(True, False), (False, True)]
    own = generations[1]["generation"]
    assert f"{copy}/{own}" in refused_restore(drill, copy.parent, copy)[1]
    for generation, reason in (own, "this node writes to"), ("initial", "in the last hour"):
        done = drill.cli("archive", "remove", generation, "-d", drill.dir, check=False)
        assert done.returncode == 1 and reason in done.stderr
    assert set(before) < set(objects(copy))
    assert restored_events(start, copy / "initial") == archived.stored
    assert restored_events(start, copy / own) == archived.stored + more


@pytest.mark.slow
def test_an_old_disk_image_ships_nothing(start: Start, tmp_path: Path) -> None:
    """The archive has entries that the image lacks, so all 4 buckets have diverged. Errors of the archive are only
    notes in the status, which still says "nothing is wrong"."""
    url = tmp_path / "archive"
    node, image = start(archiving(url)), start(archiving(url), wait=None)
    stored = fill_archive(node, 1, 100)
    node.stop()
    shutil.copytree(node.dir, image.dir, ignore=shutil.ignore_patterns("run"))
    stored += fill_archive(node.start(), 1, 100)
    node.stop()
    before = objects(url)
    with image.start().client() as client:
        append(client, order_events(300))
    wait_for("the alert's metric", lambda: gauge(image, "archive_diverged") == 4, every=0.1)
    said = image.cli("cluster", "status", "-d", image.dir).stdout
    assert "note: archive:" in said and "nothing is wrong" in said
    wait_for("the log", lambda: "event=archive.diverged" in image.log_text())
    image.stop()
    assert objects(url) == before
    assert restored_events(start, url) == stored


@pytest.mark.slow
def test_two_stores_on_one_prefix_keep_both_histories(start: Start, tmp_path: Path) -> None:
    url = tmp_path / "archive"
    nodes = [start(archiving(url)), start(archiving(url), wait=None)]
    shared = fill_archive(nodes[0], 1, 100)
    nodes[0].stop()
    shutil.copytree(nodes[0].dir, nodes[1].dir, ignore=shutil.ignore_patterns("run"))
    for node in nodes:
        wait_archived(node.start())
    histories = [shared + fill_archive(node, 2, 50 + number) for number, node in enumerate(nodes)]
    for node in nodes:
        node.stop()
    assert "more than one history" in nodes[0].cli("verify", str(url), check=False).stdout
    code, said = refused_restore(nodes[0], tmp_path, url)
    assert code == 1 and "--end CHAIN" in said
    first_ends = histories[1][len(shared)].position
    # the hashes that name the logs' ends, by whether they are of the later history
    chains: dict[bool, list[str]] = {False: [], True: []}
    # Where the two stores' objects end at different entries, only reading them shows the fork.
    while "--end CHAIN" in said:
        assert "disk.error" not in said and len(chains[True]) < 4, said
        # Each indented line describes one end of a log: word 0 is its hash, and word 6 its position.
        for end in (line.split() for line in said.splitlines() if line.startswith("  ")):
            chains[int(end[6]) >= first_ends].append(end[0].rstrip(":"))
        said = nodes[0].cli("restore", str(url), "--end", ",".join(chains[True]), "-d", str(tmp_path / "tried"),
                            check=False).stderr
    for history, is_later in zip(histories, (False, True), strict=True):
        assert restored_events(start, url, "--end", ",".join(chains[is_later])) == history


@pytest.mark.slow
def test_the_lag_grows_while_archived_is_away(start: Start, tmp_path: Path) -> None:
    node = start(archiving(tmp_path))
    stored = fill_archive(node, 1, 10)
    node.kill_child("archived", signal.SIGSTOP)
    with node.client() as client:
        stored += append(client, order_events(100))
    wait_for("the lag", lambda: gauge(node, "archive_lag_seconds") > 1, every=0.1)
    assert gauge(node, "archive_pending_bytes") > 0
    node.kill_child("archived")
    wait_archived(node)
    assert restored_events(start, tmp_path) == sorted(stored)


@pytest.mark.slow
def test_a_lost_node_waits_for_one_command(start: Start, archived: Archived, copy: Path) -> None:
    """An empty node whose archive isn't empty begins no new store, but waits for `archive restore`."""
    node = start(archiving(copy), wait=False)
    wait_for("the log", lambda: "sierradb archive restore" in node.log_text())
    with node.client() as client:
        assert client.cmd("EAPPEND", "new", "E").code == "CLUSTERDOWN"
    assert "sierradb archive restore" in node.cli("status", "-d", node.dir, check=False).stdout
    assert not Path(node.dir, "meta.json").exists()
    pid = node.pid
    assert "restored 750 events" in node.cli("archive", "restore", "-d", node.dir).stdout
    with node.wait_ready().client() as client:
        assert read_all(client) == archived.stored
    assert node.pid == pid
    wait_archived(node)
    done = node.cli("archive", "restore", "initial", "-d", node.dir, check=False)
    assert done.returncode == 1 and "this node has events" in done.stderr


@pytest.mark.slow
def test_a_directory_that_is_not_mounted_begins_no_store(start: Start, tmp_path: Path) -> None:
    node = start(archiving(tmp_path / "mount/shop"), wait=False)
    wait_for("the log", lambda: "until it can list its archive" in node.log_text())
    assert not (tmp_path / "mount").exists()
    (tmp_path / "mount/shop").mkdir(parents=True)
    stored = fill_archive(node.wait_ready(), 1, 10)
    assert restored_events(start, tmp_path / "mount/shop") == stored


@pytest.mark.parametrize(("config", "named"), [
    ({"archive.url": "s3://shop/events"}, "archive.endpoint: .* got nothing"),
    ({"archive.url": "s3://shop/a b", "archive.endpoint": "http://127.0.0.1:1"}, "archive.url"),
    ({"archive.url": "s3://shop", "archive.endpoint": "127.0.0.1:1"}, "archive.endpoint"),
    ({"archive.url": "gs://shop/events"}, "archive.url"),
])
def test_wrong_settings_are_named(start: Start, config: dict[str, str], named: str) -> None:
    with pytest.raises(StartError, match=named):
        start(config)


def test_commands_name_what_is_missing(archived: Archived, tmp_path: Path) -> None:
    node = archived.node
    done = node.cli("backup", "s3://shop/events", "-d", node.dir, check=False)
    assert done.returncode == 2 and "archive.url" in done.stderr
    assert "archive.endpoint" in refused_restore(node, tmp_path, "s3://shop/events")[1]
