"""Tests the positions that appends get in the global order: their replies, and their order.

A position is close to the time in nanoseconds, and at least FLOOR. Of each 4096 numbers, a bucket owns one consecutive
"lane". A new store has positions from its first event. `shop(n)` gives n (stream, event type) pairs across all
buckets.

A bucket is one log of the store (4 by default), and holds the partitions whose number modulo 4 is its own. Each bucket
has a process, and netd is the process for clients. EMAPPEND appends several events in one transaction, and EPOSITION
returns the order's last position. `append` returns the stored events with their positions. PER_MS is the number of
positions in a millisecond."""

import json
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise

import pytest
from support import ids
from support.cluster import Cluster, three_nodes
from support.node import Node, Start, port_free, wait_for
from support.ordered import FLOOR, PER_MS, append, shop
from support.resp import Client, Error, as_dict, encode

LANE = 1024  # the size of a lane with 4 buckets


def position(reply: object) -> int:
    """Returns the position in a reply. It must be the last field, and a bulk string."""
    name, value = list(as_dict(reply).items())[-1]
    assert name == "position" and type(value) is bytes, reply
    return int(value)


def is_ascending(positions: list[int]) -> bool:
    """Whether the positions rise strictly."""
    return all(first < second for first, second in pairwise(positions))


def state(client: Client) -> str:
    """Returns what HELLO says of positions, and asserts that INFO agrees."""
    name, value = list(as_dict(client.ok("HELLO")).items())[-1]
    assert name == "positions" and b"\r\npositions:%b\r\n" % value in client.ok("INFO", "server")
    return value.decode()


def transaction(client: Client, stream: str, count: int) -> list[int]:
    """Appends `count` events in one EMAPPEND, and returns their positions."""
    reply = client.ok("EMAPPEND", ids.default_key(stream), *[stream, "Counted"] * count)
    return [position(event) for event in as_dict(reply)["events"]]


@pytest.mark.parametrize("hello", [2, 3])
def test_a_reply_ends_with_the_position_that_reads_show(node: Node, name: str, hello: int) -> None:
    """The position follows the clock, and not the event's TIMESTAMP."""
    with node.client(hello) as client:
        before = time.time_ns()
        reply = client.ok("EAPPEND", name, "Placed", "TIMESTAMP", 5)
        assert before <= position(reply) < time.time_ns() + 300 * PER_MS
        event, fields, shown = as_dict(reply), ("FIELDS", 1, "position"), [b"%d" % position(reply)]
        sequence = event["partition_sequence"]
        page = client.ok("EPSCAN", event["partition_id"], sequence, sequence, *fields)
        assert as_dict(page)["events"] == [shown]
        for _ in range(2):  # from the bucket, then from the read cache
            assert as_dict(client.ok("ESCAN", name, "-", "+", *fields))["events"] == [shown]
        assert "position" not in as_dict(client.ok("EGET", event["event_id"]))


def test_a_repeated_append_is_told_its_first_position(client: Client, name: str) -> None:
    single = ("EAPPEND", name, "Paid", "IDEMPOTENCY_KEY", "one")
    double = ("EMAPPEND", ids.default_key(name), name, "A", "IDEMPOTENCY_KEY", "a", name, "B", "IDEMPOTENCY_KEY", "b")
    first = client.pipeline([single, double])
    append(client, shop(8))
    assert position(first[0]) < position(first[1]["events"][0])
    assert client.pipeline([single, double]) == first


def test_a_transaction_that_fits_a_lane_has_consecutive_positions(client: Client, name: str) -> None:
    positions = []
    for count in 2, LANE - 1, LANE, LANE + 1:
        got = transaction(client, name, count)
        assert (got[-1] - got[0] == count - 1) == (count <= LANE)
        positions += got
    assert is_ascending(positions)


@pytest.mark.parametrize("count", [500, pytest.param(100_000, marks=pytest.mark.slow)])
def test_a_pipeline_keeps_its_order_across_buckets(client: Client, count: int) -> None:
    commands = b"".join(encode("EAPPEND", stream, name) for stream, name in shop(count))
    with ThreadPoolExecutor() as pool:  # a thread sends, because the commands exceed the sockets' buffers
        pool.submit(client.send_raw, commands)
        replies = [client.reply() for _ in range(count)]
    assert len({reply["partition_id"] % 4 for reply in replies}) == 4
    assert is_ascending([position(reply) for reply in replies])


@pytest.mark.slow
def test_an_import_keeps_its_order_beside_a_reader(start: Start) -> None:
    """EPOSITION makes buckets promise to store nothing up to a position. That must not reorder appends in flight."""
    node, count = start(), 100_000
    lines = (
        json.dumps({"stream": stream, "name": name, "payload": str(number)}) + "\n"
        for number, (stream, name) in enumerate(shop(count))
    )
    path = node.dir + ".ndjson"
    with open(path, "w", encoding="ascii") as file:
        file.writelines(lines)
    with open(path, "rb") as file, node.client() as client:
        with subprocess.Popen([node.binary, "append", "-d", node.dir], stdin=file, env=node.environment()) as importer:
            while importer.poll() is None:
                client.ok("EPOSITION")
        assert importer.returncode == 0
        page = client.ok("ESCAN", "$all", "-", "+", "COUNT", 10_000, "FIELDS", 1, "payload")
        numbers = list(page["events"])
        while page["has_more"]:
            page = client.ok("ESCAN", "$all", page["next"], "+", "COUNT", 10_000, "FIELDS", 1, "payload")
            numbers += page["events"]
    assert [int(number) for (number,) in numbers] == list(range(count))


@pytest.mark.slow
def test_positions_and_duplicates_outlive_restarts(start: Start) -> None:
    node, positions = start({"segment.size_bytes": 131072}), []
    once = ("EAPPEND", "order-1", "Paid", "IDEMPOTENCY_KEY", "once")
    with node.client() as client:
        first = client.ok(*once)
    for victim in "netd", 0, 3, "all":
        if victim == "all":
            node.kill()
            node.start()
        else:
            node.wait_child_replaced(victim, node.kill_child(victim))
            node.wait_ready()
        with node.client() as client:
            positions += [stored.position for stored in append(client, shop(200), "p" * 2000)]
            assert client.ok(*once) == first
    assert is_ascending([position(first), *positions])


@pytest.mark.slow
def test_a_new_netd_does_not_wait_for_a_silent_bucket_for_ever(start: Start) -> None:
    """The test pauses a bucket other than that of the stream, and then restarts netd."""
    node = start()
    with node.client() as client:
        earlier = client.ok("EAPPEND", "order-1", "Placed")
    node.kill_child((earlier["partition_id"] + 1) % 4, signal.SIGSTOP)
    node.wait_child_replaced("netd", node.kill_child("netd"))
    with node.client() as client:
        assert position(client.ok("EAPPEND", "order-1", "Paid")) > position(earlier)


@pytest.mark.slow
def test_a_new_store_has_positions_from_its_first_event(start: Start) -> None:
    node = start()
    with node.client() as client:
        assert position(client.ok("EAPPEND", "order-1", "Placed")) >= FLOOR
        assert state(client) == "on"


@pytest.fixture
def cluster(tmp_path: str, next_port: Callable[[], int]) -> Iterator[Cluster]:
    """A cluster of three nodes, not started yet."""
    with three_nodes(tmp_path, next_port) as made:
        yield made


@pytest.mark.slow
def test_a_new_cluster_begins_by_itself(cluster: Cluster) -> None:
    cluster.start()
    for node in cluster.nodes:
        with node.client() as client:
            assert is_ascending([append(client, [event])[0].position for event in shop(8)])
            assert state(client) == "on"


@pytest.mark.slow
def test_appends_that_come_before_a_new_cluster_is_complete_get_positions(cluster: Cluster) -> None:
    first = cluster.nodes[0].start(wait=False)
    wait_for("the first node listens", lambda: not port_free(first.port))
    append_once = ("EAPPEND", "order-1", "Placed", "IDEMPOTENCY_KEY", "once")
    with first.client() as client:
        assert client.cmd(*append_once).code == "READONLY"
        for node in cluster.nodes[1:]:
            node.start(wait=False)
        reply = wait_for("an append", lambda: not isinstance(got := client.cmd(*append_once), Error) and got, every=0)
        assert position(reply) >= FLOOR


@pytest.mark.slow
def test_a_new_cluster_that_lacks_a_bucket_takes_appends(cluster: Cluster) -> None:
    for node in cluster.nodes[:2]:
        node.config["replication.factor"] = 1
        node.start(wait=False)
    first = cluster.nodes[0]
    wait_for("the first node listens", lambda: not port_free(first.port))
    with first.client() as client:
        appends = [("EAPPEND", stream, name) for stream, name in shop(16)]
        stored = wait_for("an append", lambda: [one for one in client.pipeline(appends) if not isinstance(one, Error)])
        assert all(position(reply) >= FLOOR for reply in stored)
