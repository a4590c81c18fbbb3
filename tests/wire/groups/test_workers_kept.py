"""Tests that group settings, delays, schedules and retention survive kills, failover, growth, restores and compaction.

A schedule is an event with a due time, at which the node appends a copy of it to its stream. Each must fire exactly
once, and never early. All this state is in the log, and the files `groups` are only snapshots of it.

A bucket is one log, in segment files. The group's key `$ce-job` has the streams `job-...`. `group.delay` is XNACK with
DELAY, after which the event is pending for the consumer "". XCFGSET sets a stream's retention."""

import json
import os
from pathlib import Path

import pytest
from support.cluster import three_nodes
from support.groups import Group, entries
from support.node import wait_for
from support.resp import Closed, Error
from support.timing import now_ms, wait_until_ms

pytestmark = pytest.mark.slow
HOUR_MS = 3_600_000
CONFIG = {"segment.size_bytes": 131072, "segment.compression": False, "deletion.streams": "*"}
SETTINGS = "LEASE", HOUR_MS, "MAXDELIVERIES", 7, "BACKOFF", 50, 900, "ORDER", "STREAM", "EVENT", 1, "Wanted"


def roll(client):
    """Appends 1.6 MB, so that every bucket begins new segments."""
    client.pipeline([("XADD", f"filler-{n}", "*", "event_name", "E", "payload", "x" * 8000) for n in range(200)])


class Work:
    """Creates a group with settings and a delayed event, a stream with a retention, and a schedule for much later.

    `check` asserts that all of these are still in effect."""

    def __init__(self, client):
        group = Group(client, "$ce-job").create(0, *SETTINGS)
        self.config = group.config()
        client.ok("XADD", "job-1", "*", "event_name", "Wanted")
        [self.delayed] = group.ids()
        assert group.delay(HOUR_MS, self.delayed) == 1
        client.ok("XADD", "capped", "*", "n", 1)
        client.ok("XCFGSET", "capped", "MAXLEN", 2)
        client.ok("XADD", "late", "*", "event_name", "Due", "delay", HOUR_MS)

    def check(self, client):
        group = Group(client, "$ce-job")
        client.ok("XADD", "job-2", "*", "event_name", "Unwanted")
        client.ok("XADD", "job-2", "*", "event_name", "Wanted")
        assert group.config() == self.config and len(group.drain()) == 1
        assert group.pending() == [(self.delayed, "", 1)] and group.figures()["delayed"] == 1
        for _ in range(3):
            client.ok("XADD", "capped", "*", "n", 1)
        assert client.ok("XLEN", "capped") == 2 and client.ok("XLEN", "late") == 1
        assert b"schedules:waiting=1," in client.ok("INFO", "groups")


def schedule(client, count, first_ms, every_ms, prefix="deadline"):
    """Schedules an event in each of `count` new streams. Returns each stream's due time."""
    due = {f"{prefix}-{n}": first_ms + n * every_ms for n in range(count)}
    replies = client.pipeline([("XADD", stream, "*", "event_name", "Due", "due", ms) for stream, ms in due.items()])
    assert replies == [b"0-1"] * count
    return due


def each_came_once(client, due):
    wait_for("all have come", lambda: all(client.ok("XLEN", stream) > 1 for stream in due))
    for stream, ms in due.items():
        [_, (_, copy)] = entries(client.ok("XRANGE", stream, "-", "+"))
        assert copy["event_name"] == b"Due" and int(copy["timestamp"]) >= ms


def succeeds(client, *words):
    try:
        return not isinstance(client.cmd(*words), Error)
    except (Closed, OSError):
        return False


@pytest.mark.parametrize("lost", ["nothing", "snapshots"])
def test_a_node_is_killed_while_schedules_fall_due(start, lost):
    node = start(CONFIG)
    with node.client() as client:
        work = Work(client)
        client.ok("XADD", "aging", "*", "n", 1)
        client.ok("XCFGSET", "aging", "MAXAGE", 3)
        due = schedule(client, 60, now_ms() + 1000, 30)
        roll(client)
    for stream in "deadline-15", "deadline-35":
        wait_until_ms(due[stream])
        node.kill()
        for path in Path(node.dir).glob("buckets/*/segments/*/groups") if lost == "snapshots" else []:
            path.unlink()
        node.start()
    with node.client() as client:
        each_came_once(client, due)
        work.check(client)
        wait_for("MAXAGE holds", lambda: client.ok("XLEN", "aging") == 0)
    node.stop()
    is_clean, output = node.verify()
    assert is_clean, output


def test_each_node_of_three_is_killed_while_schedules_fall_due(tmp_path, next_port):
    with three_nodes(tmp_path, next_port, "deletion: {streams: '*'}\nsegment: {size_bytes: 131072}\n") as cluster:
        cluster.start()
        with cluster.nodes[0].client() as client:
            work = Work(client)
        for index, victim in enumerate(cluster.nodes):
            with cluster.nodes[index - 1].client() as client:
                due = schedule(client, 60, now_ms() + 300, 10, f"round{index}")
                wait_until_ms(due[f"round{index}-20"])
                victim.kill()
                wait_for("all buckets have leaders", lambda: succeeds(client, "XINFO", "GROUPS", "$ce-job"))
                each_came_once(client, due)
                work.check(client)
                victim.start(wait=False)
                cluster.wait_ok()
                each_came_once(client, due)


def test_a_single_node_grows_into_a_cluster_and_leaves_it(start, next_port):
    address = f"127.0.0.1:{next_port()}"
    first = start(CONFIG | {"network.cluster_address": address})
    with first.client() as client:
        work = Work(client)
        due = schedule(client, 60, now_ms() + 500, 100)
        roll(client)
    first.cli("cluster", "add", "-d", first.dir)
    joining = CONFIG | {"network.peers": address, "cluster.secret_file": os.path.join(first.dir, "secret")}
    others = [start(joining | {"node.index": index, "network.cluster_address": f"127.0.0.1:{next_port()}"})
              for index in (1, 2)]

    def is_whole():
        report = first.cli("cluster", "status", "-d", first.dir, check=False).stdout
        is_settled = not any(word in report for word in ("moving:", " new", "starting", "no vote"))
        return "of 3 sees it: ok" in report and is_settled

    wait_for("three nodes have all buckets", is_whole, every=0.1)
    first.kill()
    with others[0].client() as client:
        wait_for("all buckets have leaders", lambda: succeeds(client, "XINFO", "GROUPS", "$ce-job"))
        each_came_once(client, due)
        work.check(client)


@pytest.mark.parametrize("words", ["", "--buckets 16", "--until @", "--until @ --buckets 8"])
def test_a_restored_node_fires_what_has_become_due(start, tmp_path, words):
    """`@` is a position from before the schedules fire and before "cancelled" is cancelled, so `--until` lets all of
    them wait again. The one schedule that isn't due is that of Work."""
    node = start(CONFIG)
    with node.client() as client:
        work = Work(client)
        due = schedule(client, 20, now_ms() + 3000, 1)
        roll(client)
        client.ok("XADD", "cancelled", "*", "event_name", "Due", "due", due["deadline-0"])
        position = client.ok("EPOSITION").decode()
        client.ok("XADD", "cancelled", "*", "event_name", "Paid")
        if "--until" in words:
            each_came_once(client, due)
        path = json.loads(node.cli("backup", str(tmp_path), "-d", node.dir, "--json", "--rate", "0").stdout)["path"]
        fired = sum(client.ok("XLEN", stream) - 1 for stream in due)
    wait_until_ms(max(due.values()))
    buckets = {"bucket.count": words.split()[-1]} if "--buckets" in words else {}
    restored = start(CONFIG | buckets, wait=None)
    said = restored.cli("restore", path, *words.replace("@", position).split(), "-d", restored.dir).stdout
    if "--until" in words:
        due["cancelled"] = due["deadline-0"]
    if "--until" in words or not fired:
        assert f"wait: {len(due) + 1}. Of these, {len(due)} are due" in said
    with restored.start().client() as client:
        each_came_once(client, due)
        work.check(client)
        assert client.ok("XLEN", "cancelled") == 2
    restored.stop()
    is_clean, output = restored.verify()
    assert is_clean, output


def test_an_erasure_takes_the_schedule_and_its_type_off_the_disk(start):
    node = start(CONFIG | {"deletion.within_ms": 1000})
    with node.client() as client:
        work = Work(client)
        client.ok("XADD", "secret", "*", "event_name", "SecretType", "delay", HOUR_MS)
        roll(client)
        assert client.ok("XDELEX", "secret", "IDS", 1, "0-1") == [1]

    def is_on_disk():
        try:
            return any(b"SecretType" in path.read_bytes() for path in Path(node.dir).glob("buckets/**/*.*"))
        except FileNotFoundError:
            return True

    wait_for("it is gone", lambda: not is_on_disk(), every=0.1)
    node.kill()
    for path in Path(node.dir).glob("buckets/*/segments/*/groups"):
        path.unlink()
    with node.start().client() as client:
        work.check(client)
    node.stop()
    is_clean, output = node.verify()
    assert is_clean, output
