"""Tests that positions in the global order stay close to the real time, after restores, failures and leader changes.

A position is about the time of its append in nanoseconds. A cluster takes that time from a majority of its clocks, and
several tests leave a node without such a majority. A "bound" is a bucket's logged promise to store no event up to a
position, which lies 250 ms ("near") or 1 s ("far") ahead. A new leader must start above it.

PER_MS is the number of positions in a millisecond. A bucket is one replicated log of the store, and netd a node's
process for clients. The archive is the continuous backup. A cluster that has one and has lost all its disks waits for
`archive restore` instead of starting empty. An append with `delay` is a schedule, which appends a second event when it
is due."""

import shutil
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from shared.backups import backup, restore
from support import ids
from support.cluster import Cluster
from support.node import Node, Start, freeze, wait_for
from support.ordered import PER_MS, read_all
from support.resp import Client, Closed, Error, Map, as_dict

pytestmark = pytest.mark.slow
Make = Callable[[str], Cluster]


@pytest.fixture
def make(make_cluster: Make) -> Iterator[Make]:
    made = []

    def start(settings: str) -> Cluster:
        made.append(make_cluster(settings))
        made[-1].start()
        return made[-1]

    yield start
    for cluster in made:
        cluster.close()


def ask(node: Node, *words: object) -> object:
    """Returns the node's reply, or None while it is restarting."""
    try:
        with node.client() as client:
            return client.cmd(*words)
    except (OSError, Closed):
        return None


def position(client: Client, stream: str) -> int:
    return int(as_dict(client.ok("EAPPEND", stream, "E"))["position"])


def first_position(node: Node, stream: str) -> int:
    """Retries an append until the node accepts it, and returns its position."""
    reply = wait_for("an append", lambda: isinstance(it := ask(node, "EAPPEND", stream, "E"), Map) and it)
    return int(as_dict(reply)["position"])


def lose_all(cluster: Cluster) -> None:
    cluster.close()
    for node in cluster.nodes:
        shutil.rmtree(node.dir)
        node.start(wait=False)
    for node in cluster.nodes:
        wait_for("it waits", lambda it=node: b"waits for a restore" in (ask(it, "XLEN", "order-1") or b""))


def archiving(tmp_path: Path) -> str:
    return f"archive: {{url: {tmp_path / 'vault'}, interval_ms: 50}}\n"


def wait_in_archive(node: Node, stored: int) -> None:
    wait_for("the archive has it", lambda: f"up to position {stored}" in node.cli(
        "cluster", "status", "-d", node.dir, check=False).stdout, every=0.1)


@pytest.mark.parametrize("source", ["archive", "until", "backup"])
def test_a_restored_node_has_the_time_before_the_others_follow(make: Make, tmp_path: Path, source: str) -> None:
    cluster = make(archiving(tmp_path))
    node = cluster.nodes[0]
    with node.client() as client:
        client.ok("XADD", "deadline-0", "*", "event_name", "Due", "delay", 3600000)
    stored = first_position(node, "order-1")
    wait_in_archive(node, stored)
    args = {"archive": [], "until": ["--until", str(stored)]}.get(source)
    if args is None:
        backup(node, tmp_path / "backups")
        args = [str(path) for path in (tmp_path / "backups").glob("2*")]
    lose_all(cluster)
    for other in cluster.nodes[1:]:
        freeze(other.pid)  # a paused supervisor doesn't restart its node after the restore
    node.cli("archive", "restore", *args, "-d", node.dir)
    before = time.time_ns()
    assert before < first_position(node, "order-2") < time.time_ns()
    with node.client() as client:
        client.ok("XADD", "deadline-1", "*", "event_name", "Due", "delay", 1)
        wait_for("the schedule fires", lambda: client.ok("XLEN", "deadline-1") == 2)


def test_a_node_that_is_rescued_from_a_cluster_has_the_time(make: Make, start: Start, tmp_path: Path) -> None:
    cluster = make("")
    first_position(cluster.nodes[0], "order-1")
    for other in cluster.nodes[1:]:
        other.kill()
    cluster.nodes[0].stop()
    cluster.nodes[0].cli("backup", str(tmp_path), "--offline", "-d", cluster.nodes[0].dir, check=False)
    for args, config in (([], {}), (["--buckets", 8], {"bucket.count": 8})):
        with restore(start, *tmp_path.glob("2*"), *args, config=config)[0].start() as node:
            before = time.time_ns()
            assert before < first_position(node, "order-2") < time.time_ns()


def test_nodes_that_wait_for_a_restore_say_so(make: Make, tmp_path: Path) -> None:
    cluster = make(archiving(tmp_path))
    wait_in_archive(cluster.nodes[0], first_position(cluster.nodes[0], "order-1"))
    lose_all(cluster)
    commands = ["XRANGE order-1 - +", "XLEN order-1", "XREAD BLOCK 0 STREAMS order-1 $", "XRANGE $all - +", "EPOSITION",
                "XREAD BLOCK 0 STREAMS $all 0", "SCAN 0", "WATCH order-1", "XADD order-1 * event_name E",
                "XREADGROUP GROUP g c BLOCK 0 STREAMS order-1 >", "XACK order-1 g 0-1", "XPENDING order-1 g",
                "EFIND 0", "ESUB order-1", "ESUB $all", "EQUERY {a} TAGS b"]
    with cluster.nodes[1].client() as client:
        for command in commands:
            reply = client.cmd(*command.split())
            assert isinstance(reply, Error) and b"waits for a restore" in bytes(reply), (command, reply)
            assert reply.code in {"CLUSTERDOWN", "TRYAGAIN", "READONLY"}


def test_a_new_netd_has_the_time_while_most_nodes_are_down(make: Make) -> None:
    cluster = make("replication: {factor: 1}\n")
    node = cluster.nodes[cluster.leaders(0)[0]]
    stream = ids.stream_in_partition("order", 0)
    first_position(node, stream)
    for other in set(cluster.nodes) - {node}:
        other.kill()
    node.wait_child_replaced("netd", node.kill_child("netd"))
    before = time.time_ns()
    assert before < first_position(node, stream) < time.time_ns()


def test_an_effect_follows_its_cause_after_a_quiet_leader_restarts(make: Make) -> None:
    """Reads make the idle bucket 0 promise far ahead. After its leader is killed, an append must still get a position
    less than 250 ms ahead of the clock."""
    cluster = make("")
    quiet, other = (ids.stream_in_partition("order", partition) for partition in (0, 1))
    with cluster.nodes[0].client() as here, cluster.nodes[1].client() as there:
        def is_promised_far() -> bool:
            position(there, other)
            here.ok("EPOSITION")
            return time.monotonic() > began + 0.6

        for _ in range(5):
            cluster.wait_ok()
            leader = cluster.leader_of(0)
            began = time.monotonic()
            wait_for("the near bound is used up", is_promised_far)
            leader.kill_child(0)
            assert position(here, quiet) < time.time_ns() + 250 * PER_MS


def test_a_trim_by_age_has_the_position_of_its_time(start: Start) -> None:
    """MAXAGE is in seconds, so the trim's record, the last event of `$all`, comes about a second after the appends."""
    with start({"deletion.streams": "*"}).client() as client:
        position(client, "log-1")
        stored = position(client, "log-1")
        client.ok("XCFGSET", "log-1", "MAXAGE", 1)
        wait_for("the trim", lambda: client.ok("XLEN", "log-1") < 2)
        assert read_all(client)[-1].position > stored + 500 * PER_MS
