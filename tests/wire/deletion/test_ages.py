"""Tests retention by age across downtime, a wrong clock, a restore, new replicas and a failover.

An event ages only while its node runs, so downtime or a jump of the wall clock never deletes early. The metric
retention_delay_seconds says how late trims may be as a result. `clocks.advance` lets time pass for the nodes, and
`clocks.jump` moves only their wall clock. Both streams keep events for 30 days: `own-1` by its own MAXAGE, and
`ruled-1` by `deletion.rules`.

MAXAGE trims an event soon after its age is reached. A rule trims in batches, so its events live for up to 1.25 times
the age: that is why some steps wait 8 days more. A segment is a file of the log."""

import os
import re
from functools import partial

import pytest
from shared.backups import backup, restore
from support.clocks import Clocks
from support.cluster import Cluster, unstarted_cluster, waited
from support.node import wait_for

pytestmark = pytest.mark.slow

DAY_S = 86400
CONFIG = {"bucket.count": 1, "deletion.streams": "own-*", "deletion.rules": "ruled-*=30d"}
STREAMS = "own-1", "ruled-1"


@pytest.fixture
def clocks(tmp_path):
    return Clocks(tmp_path / "clocks")


def append_to_both(node):
    with node.client() as client:
        for stream in STREAMS:
            client.ok("XADD", stream, "*", "event_name", "Measured")
        client.ok("XCFGSET", "own-1", "MAXAGE", 30 * DAY_S)
        # A bucket notes the time of a commit just after its reply. Its next reply shows that the clocks may move.
        assert client.cmd("EAPPEND", "own-1", "Refused", "EXPECTED_VERSION", "empty").code == "WRONGVER"


def lengths(node):
    with node.client() as client:
        return [client.ok("XLEN", stream) for stream in STREAMS]


def wait_lengths(node, wanted):
    wait_for(f"the lengths are {wanted}", lambda: lengths(node) == wanted, every=0.1)


def wait_delay(node, days):
    """Waits for the metric. A leader reports it only after it has checked its events, and has decided to keep them."""
    wait_for(f"a delay of {days} days", lambda: round(node.total("retention_delay_seconds") / DAY_S) == days, every=0.1)


def test_downtime_is_no_age_and_both_status_commands_say_so(start, clocks):
    node = start(CONFIG, build=clocks.build)
    append_to_both(node)
    clocks.advance(20 * DAY_S)
    node.stop()
    clocks.advance(40 * DAY_S)
    wait_delay(node.start(), 40)
    assert lengths(node) == [1, 1]
    for command in ["status"], ["cluster", "status"]:
        said = " ".join(node.cli(*command, "-d", node.dir).stdout.split())
        assert "note: " in said and "retention by age is up to 40 days late" in said
    assert "nothing is wrong" in said
    clocks.advance(10 * DAY_S + 7200)
    wait_lengths(node, [0, 0])
    wait_for("the note ends", lambda: "retention by age" not in node.cli("cluster", "status", "-d", node.dir).stdout)


def test_a_clock_that_was_behind_ages_nothing(start, clocks):
    clocks.jump(-40 * DAY_S)
    node = start(CONFIG, build=clocks.build)
    append_to_both(node)
    clocks.jump(40 * DAY_S)
    clocks.advance(29 * DAY_S)
    append_to_both(node)
    wait_delay(node, 40)
    assert lengths(node) == [2, 2]
    clocks.advance(8 * DAY_S)
    wait_lengths(node, [1, 1])


@pytest.mark.parametrize("buckets", [1, 4])
def test_a_restored_store_goes_on_from_the_ages_in_its_backup(start, clocks, tmp_path, buckets):
    node = start(CONFIG, build=clocks.build)
    append_to_both(node)
    clocks.advance(20 * DAY_S)
    node.stop()
    path = backup(node.start(), tmp_path / "backups")["path"]
    node.stop()
    clocks.advance(100 * DAY_S)
    restored, _ = restore(lambda *args, **options: start(*args, build=clocks.build, **options), path, "--buckets",
                          buckets, config=CONFIG | {"bucket.count": buckets})
    restored.start()
    wait_for("the delay is known", lambda: restored.total("retention_delay_seconds") > 99 * DAY_S, every=0.1)
    assert lengths(restored) == [1, 1]
    clocks.advance(10 * DAY_S + 7200)
    wait_lengths(restored, [0, 0])


def test_new_replicas_know_the_ages_and_trim_the_old_part_of_a_segment(start, next_port, clocks):
    address = f"127.0.0.1:{next_port()}"
    first = start(CONFIG | {"network.cluster_address": address}, build=clocks.build)
    for days in 28, 1:
        append_to_both(first)
        clocks.advance(days * DAY_S)
    first.cli("cluster", "add", "-d", first.dir)
    joining = CONFIG | {"network.peers": address, "cluster.secret_file": os.path.join(first.dir, "secret")}
    others = [start(joining | {"node.index": index, "network.cluster_address": f"127.0.0.1:{next_port()}"},
                    build=clocks.build) for index in (1, 2)]
    first.cli("cluster", "status", "--wait", "-d", first.dir)
    first.kill()
    wait_lengths(others[0], [2, 2])
    clocks.advance(8 * DAY_S)
    wait_lengths(others[0], [1, 1])
    clocks.advance(29 * DAY_S)
    wait_lengths(others[0], [0, 0])


def notes(node):
    return " ".join(node.cli("status", "-d", node.dir).stdout.split())


def records(node):
    """Returns the oldest age, in seconds, of each record of ages at the end of the node's log."""
    said = "".join(node.cli("dump", path, check=False).stdout for path in node.segments()[0][-2:])
    return list(map(int, re.findall(r"the ages of events; (\d+) s", said)))


def wait_record(node, age_s):
    """Waits for a record with this age. A request wakes the bucket after its clocks have moved."""
    wait_for("the ages are saved", lambda: lengths(node) and max(records(node), default=0) >= age_s, every=0.1)


@pytest.mark.parametrize("stream", STREAMS)
def test_every_node_tells_of_a_suspend_without_a_restart(start, next_port, clocks, stream):
    """One of the four nodes has no replica of the bucket."""
    config = CONFIG if stream == "ruled-1" else {key: CONFIG[key] for key in CONFIG if key != "deletion.rules"}
    nodes = unstarted_cluster(partial(start, build=clocks.build), next_port, 4, config)
    with Cluster(nodes) as cluster:
        cluster.start()
        with nodes[0].client() as client:
            client.ok("XADD", stream, "*", "event_name", "Measured")
            if stream == "own-1":
                client.ok("XCFGSET", stream, "MAXAGE", 30 * DAY_S)
        wait_record(nodes[cluster.leaders(0)[0]], 1)
        assert not any("retention by age" in notes(node) for node in nodes)
        clocks.jump(20 * DAY_S)
        for node in nodes:
            wait_for("the note", lambda node=node: "retention by age is up to 20 days late" in notes(node), every=0.1)
        assert sum(lengths(nodes[0])) == 1


def test_a_node_that_restarts_each_day_trims_on_time(start, clocks):
    """Each stream gets an event a day. The stops alternate with kills, and the store is split on day 20."""
    node = start(CONFIG, build=clocks.build)
    for day in range(1, 39):
        append_to_both(node)
        clocks.advance(DAY_S)
        wait_record(node, (day * DAY_S) * 31 // 32 if day > 1 else DAY_S - 1)
        if day == 20:
            node.cli("cluster", "buckets", "2", "-d", node.dir)
            node.config = CONFIG | {"bucket.count": 2}
        node.kill() if day % 2 else node.stop()
        node.start()
        assert min(lengths(node)) >= min(day, 29)
    wait_for("events of over 33 and 37.5 days are gone", lambda: all(map(int.__le__, lengths(node), (33, 37))))


def test_a_replica_that_returns_gets_the_current_ages(start, next_port, clocks):
    """After a day, the next record of ages isn't due for an hour. A replica that led with the last one would lose the
    time since then."""
    with Cluster(unstarted_cluster(partial(start, build=clocks.build), next_port, 3, CONFIG)) as cluster:
        cluster.start()
        first = cluster.nodes[0]
        append_to_both(first)
        wait_record(first, 1)
        clocks.advance(DAY_S)
        wait_record(first, DAY_S)
        waited(first)
        index = cluster.leaders(0)[0]
        leader, follower = cluster.nodes[index], cluster.nodes[(index + 1) % 3]
        follower.stop()
        append_to_both(leader)
        before = len(records(leader))
        follower.start()
        wait_for("a new record", lambda: len(records(leader)) > before, every=0.1)
        wait_record(follower, records(leader)[-1])
