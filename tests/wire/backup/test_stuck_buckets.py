"""A bucket with several corrupt replicas may wait for the operator. Then `status` and `cluster status` name the way
out, and each test follows it. The store has one bucket, and one stream whose events are numbered from 0."""

import contextlib
import json
import os
import shutil
from pathlib import Path

import pytest
from support.cluster import Cluster, unstarted_cluster
from support.node import wait_for
from support.resp import Error

pytestmark = pytest.mark.slow

CONFIG = {"bucket.count": 1, "segment.size_bytes": 131072, "segment.compression": False}
EVENTS = 40
NO_ELECTION = "can't elect a leader by itself"
RESCUE = "rescue the store"


@pytest.fixture
def stopped(start, next_port):
    """Makes a stopped cluster whose replicas each have EVENTS events in several segments."""

    def make(count):
        nodes = unstarted_cluster(start, next_port, count, CONFIG | {"replication.factor": count})
        Cluster(nodes).start()
        extend(nodes, range(EVENTS))
        for node in nodes:
            node.stop()
        return nodes

    return make


def mark(version):
    return f"<event {version}>".encode()


def extend(nodes, versions):
    """Appends these events, and waits until all the nodes have them."""

    def is_stored(version):
        with nodes[0].client() as client:
            reply = client.cmd("EAPPEND", "s", "Stored", "EXPECTED_VERSION", version - 1 if version else "empty",
                               "PAYLOAD", mark(version).ljust(9000))
        return not isinstance(reply, Error) or reply.code == "WRONGVER"

    for version in versions:
        wait_for("an append", lambda version=version: is_stored(version), every=0.1)
    for node in nodes:
        wait_for("the last event", lambda node=node: any(mark(versions[-1]) in log.read_bytes() for log in logs(node)))


def logs(node):
    return sorted(Path(node.dir).glob("buckets/00000/segments/0*/data.evts"))


def bucket_of(node):
    return Path(node.dir, "buckets", "00000")


def corrupt(node, version):
    for log in logs(node):
        content = log.read_bytes()
        if mark(version) in content:
            log.write_bytes(content.replace(mark(version), mark(version).upper()))


def meets_corruption(node):
    with contextlib.suppress(OSError), node.client() as client:
        client.cmd("XRANGE", "s", "-", "+")
    return "event=repair.waits" in node.log_text()


def launch(*nodes):
    for node in nodes:
        node.start(wait=False)


def await_advice(nodes, *phrases):
    """Waits until both commands have a problem with all these phrases at each node. Returns the last such problem."""
    found = []

    def is_told(node, command):
        report = json.loads(node.cli(*command, "--json", "-d", node.dir, check=False).stdout or "{}")
        found[:] = [text for text in report.get("problems", []) if all(each in text for each in phrases)]
        return found

    for node in nodes:
        for command in (["cluster", "status"], ["status"]):
            wait_for(f"{command} says {phrases}", lambda node=node, command=command: is_told(node, command), every=0.1)
    return found[0]


def rescue(nodes, start, folder, *options):
    """Returns the rescued node, started, and the warnings of `restore`."""
    for node in nodes:
        node.stop()
    for node in nodes:
        node.cli("backup", str(folder / "rescue"), "--offline", "-d", node.dir, "--rate", "0", check=False)
    backups = sorted(map(str, folder.glob("rescue/2*")))
    assert backups
    rescued = start(CONFIG, wait=None)
    done = rescued.cli("restore", *backups, "-d", rescued.dir, *options, check=False)
    assert done.returncode == 0, done.stderr
    return rescued.start(), done.stderr


def stored(node):
    """Returns the versions whose content can be read."""
    with node.client() as client:
        reply = repr(client.ok("XRANGE", "s", "-", "+"))
    return [version for version in range(3 * EVENTS) if mark(version).decode() in reply]


MISHAPS = {
    "emptied": lambda node: os.truncate(logs(node)[-1], 0),
    "cut": lambda node: os.truncate(logs(node)[-1], 16384),
    "removed": lambda node: logs(node)[-1].unlink(),
    "wiped": lambda node: shutil.rmtree(bucket_of(node)),
}


@pytest.mark.parametrize("mishaps", [("emptied", "removed", None), (None, "cut", "wiped"), ("wiped", None, "wiped")])
def test_a_rescue_takes_the_log_of_the_only_intact_replica(stopped, start, tmp_path, mishaps):
    nodes = stopped(3)
    for node, mishap in zip(nodes, mishaps, strict=True):
        if mishap:
            MISHAPS[mishap](node)
    launch(*nodes)
    await_advice(nodes, "1 of its 3 replicas can vote, 2 are needed", NO_ELECTION, RESCUE)
    rescued, warnings = rescue(nodes, start, tmp_path)
    assert "may lack its last events" in warnings
    assert stored(rescued) == list(range(EVENTS))


def test_a_rescue_prefers_a_cut_log_to_an_intact_one_that_lagged(stopped, start, tmp_path):
    nodes = stopped(3)
    launch(nodes[1])
    nodes[0].start()
    extend(nodes[:2], range(EVENTS, 2 * EVENTS))
    for node in nodes[:2]:
        node.stop()
    lost = [version for version in range(2 * EVENTS) if mark(version) in logs(nodes[1])[-1].read_bytes()]
    MISHAPS["wiped"](nodes[0])
    MISHAPS["emptied"](nodes[1])
    launch(*nodes)
    await_advice(nodes, NO_ELECTION, RESCUE)
    rescued, warnings = rescue(nodes, start, tmp_path, "--accept-loss", "0")
    assert "warning: bucket 0" in warnings
    assert lost[0] > EVENTS and stored(rescued) == list(range(lost[0]))


def test_a_rescue_takes_the_longest_of_three_cut_logs(stopped, start, tmp_path):
    nodes = stopped(3)
    MISHAPS["emptied"](nodes[0])
    os.truncate(logs(nodes[1])[-1], logs(nodes[1])[-1].read_bytes().index(mark(EVENTS - 1)))
    MISHAPS["removed"](nodes[2])
    launch(*nodes)
    await_advice(nodes, "0 of its 3 replicas can vote, 2 are needed", NO_ELECTION, RESCUE)
    rescued, warnings = rescue(nodes, start, tmp_path, "--accept-loss", "0")
    assert "warning: bucket 0" in warnings
    assert stored(rescued) == list(range(EVENTS - 1))


@pytest.mark.parametrize(("version", "phrase"), [(EVENTS - 2, NO_ELECTION), (5, "no other replica is intact")])
def test_an_event_that_is_corrupt_on_all_replicas_needs_a_rescue(stopped, start, tmp_path, version, phrase):
    nodes = stopped(3)
    for node in nodes:
        corrupt(node, version)
    launch(*nodes)
    for node in nodes * (phrase != NO_ELECTION):  # A start reads only the newest segment.
        wait_for("a read meets the corruption", lambda node=node: meets_corruption(node), every=0.1)
    assert "move buckets" not in await_advice(nodes, phrase, RESCUE)
    rescued, warnings = rescue(nodes, start, tmp_path, "--accept-loss", "0")
    assert "warning: bucket 0" in warnings
    assert stored(rescued) == [each for each in range(EVENTS) if each != version]


def test_a_lost_end_waits_for_the_node_that_is_down(stopped):
    nodes = stopped(3)
    MISHAPS["cut"](nodes[0])
    launch(*nodes[:2])
    advice = await_advice(nodes[:2], "node 0: lost the end of its log", "node 2: unreachable", "start the unreachable")
    assert RESCUE not in advice
    Cluster(nodes).start()
    assert stored(nodes[0]) == list(range(EVENTS))


@pytest.mark.parametrize("way", ["emptying", "rescue"])
def test_one_of_two_voters_has_lost_its_end(stopped, start, tmp_path, way):
    nodes = stopped(2)
    MISHAPS["cut"](nodes[1])
    launch(*nodes)
    await_advice(nodes, NO_ELECTION, "stop node 1, move buckets/00000 out of its data directory", RESCUE)
    if way == "rescue":
        node, _ = rescue(nodes, start, tmp_path)
    else:
        node = empty_bucket(nodes, nodes[1], tmp_path)
    extend([node], [EVENTS])
    assert stored(node) == list(range(EVENTS + 1))


def empty_bucket(nodes, node, folder):
    node.stop()
    shutil.move(bucket_of(node), folder / "moved")
    Cluster(nodes).start()
    return node


def test_a_segment_from_a_later_copy_is_given_up_by_the_operator(stopped, tmp_path):
    """Node 1 leads, because its log seems the longest. Nobody has the entries before its last segment."""
    nodes = stopped(3)
    for index, node in enumerate(nodes):
        shutil.copytree(node.dir, tmp_path / f"copy{index}", ignore=shutil.ignore_patterns("run"))
    Cluster(nodes).start()
    extend(nodes, range(EVENTS, 2 * EVENTS))
    for node in nodes:
        node.stop()
    later = shutil.move(bucket_of(nodes[1]), tmp_path / "later")
    for index, node in enumerate(nodes):
        shutil.rmtree(node.dir)
        shutil.move(tmp_path / f"copy{index}", node.dir)
    name = f"segments/{len(logs(nodes[1])):010}"
    shutil.copytree(Path(later, name), bucket_of(nodes[1]) / name, dirs_exist_ok=True)
    launch(*nodes[:2])
    wait_for("node 1 leads", lambda: any(each.get("leader") == 1 for each in
                                         Cluster(nodes).report(0, check=False).get("buckets", [])), every=0.1)
    launch(nodes[2])
    await_advice(nodes, "no other replica is intact and in sync", "stop node 1, move buckets/00000 out")
    node = empty_bucket(nodes, nodes[1], tmp_path)
    extend(nodes, [EVENTS])
    assert stored(node) == list(range(EVENTS + 1))
