"""Tests that a backup is a consistent cut, and that `restore --until` returns to an earlier position or time.

Every event has a position in the global order, which the key `$all` reads. A cut has exactly the events up to one
position, in all buckets. A position is milliseconds * PER_MS plus a counter, and FLOOR is the lowest that is made so.
Of each 4096 positions, the buckets 0, 2, 1 and 3 own one quarter each, their "lane". A "bound" is a log entry which
promises that its bucket stores no further event up to a position.

`append` and `under_load` give the stored events as tuples that sort by position. `start_old` starts a store of version
0.2.0, whose events have no positions.

`backup` returns the command's JSON. `restore` returns a new, unstarted node and the output. `refused_restore` asserts
that no file was left, and returns the exit code and stderr. `dump_file` parses `sierradb dump` of a segment, a file of
a bucket's log. EPOSITION returns the end of the order, and turns positions on in an old store."""

import datetime
import json
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from shared.backups import ERASABLE, SMALL_SEGMENTS, backup, refused_restore, restore
from shared.data_files import dump_file, flip
from support.cluster import three_nodes
from support.groups import Group
from support.node import Node, Start, wait_for
from support.ordered import FLOOR, PER_MS, Stored, append, order_events, read_all, start_old, under_load
from support.resp import as_dict


def assert_cut(made: dict[str, Any], stored: list[Stored]) -> None:
    """Asserts that the backup has exactly the events up to its position.

    Each log in a backup is a prefix of its bucket's log, so the number of its events identifies them."""
    wanted = [event for event in stored if event.position <= int(made["position"])]
    assert wanted[-1].position == int(made["position"])
    by_lane = [sum(event.position % 4096 // 1024 == lane for event in wanted) for lane in (0, 2, 1, 3)]
    facts = json.loads(Path(made["path"], "backup.json").read_text(encoding="utf-8"))
    assert [bucket["events"] for bucket in facts["buckets"]] == by_lane
    assert facts["position"] == made["position"]


@pytest.fixture(scope="module")
def saved(start: Start, tmp_path_factory: pytest.TempPathFactory) -> tuple[Node, list[Stored], str]:
    """A node with several segments in each bucket, its 1500 events, and the path of a backup of them all."""
    node = start(SMALL_SEGMENTS)
    with node.client() as client:
        stored = append(client, order_events(1500), "x" * 1000)
        client.ok("EPOSITION")  # this writes bounds
    assert all(len(paths) > 1 for paths in node.segments().values())
    made = backup(node, tmp_path_factory.mktemp("backups"))
    assert made["position"] == str(stored[-1].position)
    return node, stored, made["path"]


@pytest.mark.slow
def test_100_backups_under_load_are_each_a_beginning_of_all(start: Start, tmp_path: Path) -> None:
    node = start(SMALL_SEGMENTS)
    with under_load(node, 0.01, 100) as stored:
        made = [backup(node, tmp_path) for _ in range(100)]
    with node.client() as client:
        assert read_all(client) == stored
    for one in made:
        assert_cut(one, stored)
    assert made[-1]["linked_files"] > 0 or not list(Path(made[-2]["path"]).glob("buckets/*/segments/*1/data.evts"))
    for one in made[4::19]:
        assert node.cli("verify", one["path"]).returncode == 0
        with restore(start, one["path"])[0].start() as restored, restored.client() as client:
            assert read_all(client) == stored[: one["events"]]


@pytest.mark.slow
def test_segments_that_are_sealed_during_a_backup_end_at_the_cut(start: Start, tmp_path: Path) -> None:
    node = start(SMALL_SEGMENTS)
    with under_load(node, 0.02, 8000) as stored:
        wait_for("sealed segments", lambda: all(len(paths) > 2 for paths in node.segments().values()))
        while True:
            made = backup(node, tmp_path, rate="1MiB")
            if len(list(Path(made["path"], "buckets/00003/segments").iterdir())) + 1 < len(node.segments()[3]):
                break
            shutil.rmtree(made["path"])
        later = backup(node, tmp_path)
    assert later["linked_files"] > 0
    for one in made, later:
        assert_cut(one, stored)
        with restore(start, one["path"])[0].start() as restored, restored.client() as client:
            assert read_all(client) == stored[: one["events"]]


@pytest.mark.slow
def test_each_node_of_a_cluster_makes_a_cut(
    start: Start, tmp_path: Path, next_port: Callable[[], int]
) -> None:
    with three_nodes(tmp_path, next_port) as cluster:
        cluster.start()
        with under_load(cluster.nodes[0], 0.01, 100) as stored:
            made = [backup(node, tmp_path / "backups") for node in cluster.nodes]
    for one in made:
        assert_cut(one, stored)
    assert "different times" not in restore(start, *(one["path"] for one in made))[1]


@pytest.mark.slow
def test_buckets_of_different_times_are_told(start: Start, tmp_path: Path, next_port: Callable[[], int]) -> None:
    cluster = three_nodes(tmp_path, next_port, "replication: {factor: 1}\n")
    stored: list[Stored] = []
    made = []
    with cluster:
        cluster.start()
        holders = {replica["node"] for bucket in cluster.report(0)["buckets"] for replica in bucket["replicas"]}
        for index in sorted(holders):
            with cluster.nodes[0].client() as client:
                stored += append(client, order_events(100))
            made.append(backup(cluster.nodes[index], tmp_path / "backups"))
    paths, lowest = [one["path"] for one in made], made[0]["position"]
    said = restore(start, *paths)[1]
    assert "different times" in said and f"--until {lowest}." in said and "XGROUP SETID" in said
    assert "incomplete" not in said
    code, said = refused_restore(cluster.nodes[0], tmp_path, *paths, "--until", int(lowest) + 1)
    assert code == 1 and f"{paths[0]} ends at position {lowest}" in said
    restored, said = restore(start, *paths, "--until", lowest)
    assert "different times" not in said
    with restored.start().client() as client:
        assert read_all(client) == sorted(stored)[:100]


@pytest.mark.slow
@pytest.mark.parametrize("count", [0, 1, 2, 457, 1100, 1499, 1500])
def test_until_gives_exactly_the_events_up_to_there(start: Start, saved: Any, count: int) -> None:
    _, stored, path = saved
    until = stored[count].position - 1 if count in {0, 457} else stored[count - 1].position
    restored, said = restore(start, path, "--until", until)
    assert f"restored {count} events" in said and f"up to position {until}." in said
    assert "groups and erasures are as they were" in said and "warning" not in said
    assert restored.verify()[0]
    with restored.start().client() as client:
        assert read_all(client) == stored[:count]
        later = append(client, order_events(50))
        assert later[0].position > stored[-1].position
        assert read_all(client) == stored[:count] + sorted(later)
    restored.stop()
    assert restored.verify()[0]


@pytest.mark.slow
def test_until_takes_ids_and_times(start: Start, saved: Any) -> None:
    _, stored, path = saved
    assert "restored 700 events" in restore(start, path, "--until", stored[699].id)[1]
    ms = stored[0].position // PER_MS
    when = datetime.datetime.fromtimestamp(ms // 1000, datetime.UTC).strftime(f"%FT%T.{ms % 1000:03}Z")
    told = json.loads(restore(start, path, "--until", when, "--json")[1])
    assert told["position"] == str((ms + 1) * PER_MS - 1)
    assert told["events"] == sum(event.position // PER_MS == ms for event in stored)
    for earlier in "2h", "2020-02-03 04:05":
        assert "restored 0 events" in restore(start, path, "--until", earlier)[1]


@pytest.mark.slow
def test_until_says_why_it_refuses(saved: Any, tmp_path: Path) -> None:
    node, stored, path = saved
    end = stored[-1].position
    for late in end + 1, "2199-01-01", "9999-01-01":
        code, said = refused_restore(node, tmp_path, path, "--until", late)
        assert code == 1 and f"--until {end}\n" in said and "Nothing was restored" in said
    for early in FLOOR - 1, end // PER_MS, "1971-01-01":
        code, said = refused_restore(node, tmp_path, path, "--until", early)
        assert code == 2 and "below all stored positions" in said
    for wrong in "", "17", "yesterday", "-1", 1 << 63, 1 << 64, f"{end}x", f"{end}-0", f"{end // PER_MS}-{PER_MS}":
        code, said = refused_restore(node, tmp_path, path, f"--until={wrong}")
        assert code == 2 and "expected a position or a time" in said, wrong


@pytest.mark.slow
def test_each_restored_log_begins_above_all_that_was_read(start: Start, saved: Any) -> None:
    """A restore ends each log with a segment that has only a bound, so that no position is used twice. Bucket 0 also
    records the store's new history, in an entry of the kind "groups"."""
    node, stored, path = saved
    lines = [line for file in Path(path).rglob("data.evts") for line in dump_file(node, file)]
    high = max(int(line["position"]) for line in lines if "position" in line)
    assert high > stored[-1].position  # the highest position is a bound's
    for args in (), ("--until", stored[10].position):
        restored, bounds = restore(start, path, *args)[0], set()
        for bucket, paths in restored.segments().items():
            entries = [line for line in dump_file(node, paths[-1]) if line["type"] == "entry"]
            history = ["groups"] if bucket == 0 else []
            assert [entry["kind"] for entry in entries] == ["bound", *history]
            bounds.add(int(entries[0]["position"]))
            assert f", position {entries[0]['position']}\n" in node.cli("dump", paths[-1]).stdout
        assert len(bounds) == 1 and bounds.pop() >= high  # the new history begins at the time of the restore


@pytest.mark.slow
def test_dump_shows_positions(saved: Any) -> None:
    node, stored, _ = saved
    first, second = node.segments()[0][:2]
    positions = [int(line["position"]) for line in dump_file(node, first) if line["type"] == "event"]
    assert positions == [event.position for event in stored if event.position % 4096 < 1024][: len(positions)]
    assert f", position {positions[0]}\n" in node.cli("dump", first).stdout
    # Line 1 of a dump is the segment's checkpoint: the bucket's state when the segment began.
    assert "high" not in dump_file(node, first)[1]
    checkpoint = dump_file(node, second)[1]
    assert int(checkpoint["reached"]) == positions[-1] <= int(checkpoint["high"])
    assert f"positions: reached {positions[-1]}, high {checkpoint['high']}\n" in node.cli("dump", second).stdout


@pytest.mark.slow
def test_a_transaction_is_never_cut(start: Start, tmp_path: Path) -> None:
    node = start(SMALL_SEGMENTS)
    with node.client() as client:
        client.pipeline([("MULTI",), *[("EAPPEND", "order-1", "Placed")] * 3, ("EXEC",)])
        append(client, order_events(10))
        stored = read_all(client)
    path = backup(node, tmp_path)["path"]
    with restore(start, path, "--until", stored[0].position)[0].start().client() as client:
        assert read_all(client) == stored[:3]


@pytest.mark.slow
def test_groups_are_as_they_were_at_the_cut(start: Start, tmp_path: Path) -> None:
    """An acknowledgement has no position. A cut at the backup's end keeps them all, but an earlier one undoes those
    that follow a bucket's last restored event."""
    node = start(SMALL_SEGMENTS)
    with node.client() as client:
        client.ok("XGROUP", "CREATE", "$all", "workers", "0")
        [first] = append(client, [("order-1", "Placed")])
        [last] = append(client, [("order-2", "Placed")])
        while client.ok("XREADGROUP", "GROUP", "workers", "ann", "NOACK", "STREAMS", "$all", ">"):
            pass
    path = backup(node, tmp_path)["path"]
    read = "XREADGROUP", "GROUP", "workers", "ann", "STREAMS", "$all", ">"
    with restore(start, path, "--until", last.position)[0].start().client() as client:
        assert client.ok(*read) is None
    with restore(start, path, "--until", first.position)[0].start().client() as client:
        assert [as_dict(fields)["stream_id"] for _, fields in client.ok(*read)["$all"]] == [b"order-1"]


@pytest.mark.slow
def test_a_group_is_restored_in_all_buckets_or_in_none(start: Start, tmp_path: Path) -> None:
    """Only one bucket has an event between the changes of groups and the cut, so the others can't date the changes."""
    node = start(SMALL_SEGMENTS)
    with node.client() as client:
        Group(client, "$all", "retired").create()
        Group(client, "$all", "renewed").create()
        append(client, order_events(50))
        Group(client, "$all", "renewed").drain()
        client.ok("XGROUP", "DESTROY", "$all", "retired")
        client.ok("XGROUP", "DESTROY", "$all", "renewed")
        Group(client, "$all", "renewed").create()
        Group(client, "$all", "fresh").create("$")
        [last] = append(client, [("order-1", "Paid")])
        Group(client, "$all", "renewed").drain()
        Group(client, "$all", "late").create()
        client.ok("XGROUP", "DESTROY", "$all", "fresh")
        append(client, order_events(50))
    restored = restore(start, backup(node, tmp_path)["path"], "--until", last.position)[0]
    with restored.start().client() as client:
        append(client, order_events(50))
        assert len(Group(client, "$all", "fresh").drain()) == 1 + 50
        assert len(Group(client, "$all", "renewed").drain()) == 50 + 1 + 50
        assert [client.ok("XGROUP", "DESTROY", "$all", name) for name in ("retired", "late")] == [0, 0]
    restored.stop()
    assert restored.verify()[0]


@pytest.mark.slow
@pytest.mark.parametrize("compacted", [False, True])
def test_erasures_that_until_undoes_are_listed(start: Start, tmp_path: Path, compacted: bool) -> None:
    node = start(ERASABLE | ({"deletion.within_ms": 1000} if compacted else {}))
    with node.client() as client:
        append(client, [(f"person-{number}", "Moved") for number in (6, 7, 7, 8, 9, 9)], "the secret")
        client.ok("DEL", "person-6")
        until = int(client.ok("EPOSITION"))
        client.ok("XDEL", "person-7", "1-1")
        client.ok("DEL", "person-8")
        client.ok("XTRIM", "person-9", "MAXLEN", 1)
    if compacted:
        wait_for("compaction", lambda: "waits" not in node.cli("deletions", "-d", node.dir).stdout, every=0.1)
    path = backup(node, tmp_path)["path"]
    assert "warning" not in restore(start, path)[1]
    restored, said = restore(start, path, "--until", until, config=ERASABLE)
    listed = sorted(line for line in said.splitlines() if line.startswith("  stream"))
    assert listed == ['  stream "person-7": versions 1', '  stream "person-8": versions below 1']
    assert "are undone" in said and "XDEL" in said
    with restored.start().client() as client:
        assert client.ok("XLEN", "person-6") == 0
        names = [as_dict(fields)["event_name"] for _, fields in client.ok("XRANGE", "person-7", "-", "+")]
        assert names == [b"Moved", b"$erased" if compacted else b"Moved"]
        client.ok("XDEL", "person-7", "1-1")
        assert client.ok("DEL", "person-8") == 1
    restored.stop()
    assert restored.verify()[0]


@pytest.mark.slow
def test_an_upgraded_store_has_consistent_cuts(start: Start, tmp_path: Path) -> None:
    node = start_old(start)
    with node.client() as client:
        before = read_all(client)
        # FLOOR - 1 is the end of a store in which no event has one yet.
        assert backup(node, tmp_path)["position"] == str(FLOOR - 1)
        stored = append(client, order_events(3))
    restored = restore(start, backup(node, tmp_path)["path"], "--until", stored[0].position, config=node.config)[0]
    with restored.start().client() as client:
        assert read_all(client) == [*before, stored[0]]


@pytest.mark.slow
def test_a_stopped_single_node_is_a_cut(start: Start, tmp_path: Path) -> None:
    node = start(SMALL_SEGMENTS)
    with node.client() as client:
        stored = append(client, order_events(100))
    node.stop()
    made = backup(node, tmp_path, "--offline")
    assert_cut(made, stored)
    assert "restored 40 events" in restore(start, made["path"], "--until", stored[39].position)[1]


@pytest.mark.slow
def test_until_in_a_corrupt_log(start: Start, tmp_path: Path) -> None:
    """A cut beyond the corrupt segment needs nothing from it. An earlier cut needs `--truncate`, which drops bucket 0
    from the corruption on."""
    node = start(SMALL_SEGMENTS)
    with node.client() as client:
        stored = append(client, order_events(2500), "x" * 1000)
    flip(node.segments()[0][1], 60000, 1)
    done = node.cli("backup", str(tmp_path / "to"), "-d", node.dir, "--rate", "0", check=False)
    path = done.stdout.split(":")[0]
    assert done.returncode == 1 and "incomplete" in path
    assert "restored 2400 events" in restore(start, path, "--until", stored[2399].position)[1]
    code, said = refused_restore(node, tmp_path, path, "--until", stored[99].position)
    assert code == 1 and "add --truncate 0" in said
    with restore(start, path, "--until", stored[99].position, "--truncate", 0)[0].start().client() as client:
        assert read_all(client) == stored[:100]


@pytest.mark.slow
def test_a_backup_is_made_while_another_node_is_down(tmp_path: Path, next_port: Callable[[], int]) -> None:
    with three_nodes(tmp_path, next_port, "replication: {factor: 1}\n") as cluster:
        cluster.start()
        holders = {replica["node"] for bucket in cluster.report(0)["buckets"] for replica in bucket["replicas"]}
        node, other = (cluster.nodes[index] for index in sorted(holders)[:2])
        with node.client() as client:
            append(client, order_events(100))
        other.kill()
        done = node.cli("backup", str(tmp_path / "backups"), "-d", node.dir)
    assert "warning: EPOSITION: " in done.stderr and "no consistent cut, because EPOSITION failed" in done.stdout
    assert node.cli("verify", done.stdout.split(":")[0]).returncode == 0
