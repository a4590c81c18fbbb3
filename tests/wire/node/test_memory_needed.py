"""Tests the memory that docs/operate/production.md says a node needs, under both very large and very small events.

The tests compare the peak resident size of all processes together, and of each bucket's process, with those limits. A
node has 4 buckets, each with its own log and process, and events with one partition key go to one bucket. Such a
process may need 80 MiB beside its caches, or 120 MiB with consumer groups. `memory_counts` is false under a
sanitizer."""

import os
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.node import Node, process_peak
from support.resp import as_dict
from support.timing import DEADLINE_S

MIB = 1 << 20
CLIENTS = 24  # with 7 MiB each, more than the 128 MiB of input that the node takes at a time
SMALL = {"cache.capacity_bytes": 16 * MIB, "cache.index_capacity_bytes": 32 * MIB,
         "network.output_buffer_bytes": 16 * MIB, "network.request_timeout_ms": int(DEADLINE_S * 1000)}
CACHES = 12 * MIB  # one bucket's share of the two caches


def large_events(node: Node, number: int, all_asked: threading.Barrier) -> None:
    """Stores a large event and requests it. No client reads its reply before all have sent their requests."""
    with node.client() as client:
        client.ok("EAPPEND", f"large-{number}", "E", "PAYLOAD", os.urandom(7 * MIB))
        client.send("ESCAN", f"large-{number}", "-", "+")
        client.send("PING")
        all_asked.wait(DEADLINE_S)
        assert len(as_dict(as_dict(client.reply())["events"][0])["payload"]) == 7 * MIB
        assert client.reply() == b"PONG"


@pytest.mark.without_sanitizers  # a sanitizer's own memory hides the node's
def test_a_node_with_small_caches_needs_less_than_1_gib(start) -> None:
    node = start(SMALL)
    all_asked = threading.Barrier(CLIENTS)
    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(lambda number: large_events(node, number, all_asked), range(CLIENTS)))
    # Each event begins a new stream, which costs the most memory for its size.
    with node.client() as client:
        key = uuid.uuid4()  # one bucket gets them all
        for batch in range(20):
            transactions = [[part for number in range(100) for part in (f"t-{batch}-{transaction}-{number}", "E")]
                            for transaction in range(100)]
            replies = client.pipeline([("EMAPPEND", key, *events) for events in transactions])
            assert [len(reply["events"]) for reply in replies] == [100] * 100
    peaks = {name: process_peak(pid) for name, pid in node.children().items()}
    assert sum(peaks.values()) + process_peak(node.pid) < 1024 * MIB, peaks
    assert all(size < 80 * MIB + CACHES for name, size in peaks.items() if isinstance(name, int)), peaks


def at_once(node: Node, commands: list[tuple]) -> list:
    """Sends each command on a connection of its own, all at once. Returns the replies."""
    all_connected = threading.Barrier(len(commands))

    def ask(command: tuple):
        with node.client() as client:
            all_connected.wait(DEADLINE_S)
            return client.ok(*command)

    with ThreadPoolExecutor(len(commands)) as pool:
        return list(pool.map(ask, commands))


def large_values(reply) -> list[bytes]:
    if isinstance(reply, bytes):
        return [reply] if len(reply) > MIB else []
    return [value for part in reply for value in large_values(part)] if isinstance(reply, list | tuple) else []


@pytest.mark.slow
@pytest.mark.parametrize("repeats", [1, 2], ids=["random", "compressible"])
def test_a_bucket_needs_no_more_for_many_readers_of_large_events(start, memory_counts, repeats) -> None:
    node = start(SMALL)
    key, readers = uuid.uuid4(), range(32)
    body = b"".join(os.urandom(512) * repeats for _ in range(7 * MIB // 512 // repeats))
    with node.client() as client:
        payloads = [b"%d" % n + body for n in readers]
        stored = [as_dict(client.ok("EAPPEND", f"s-{n}", "E", "PARTITION_KEY", key, "PAYLOAD", payloads[n]))
                  for n in readers]
        for n in readers:
            client.ok("XGROUP", "CREATE", "$all", f"g-{n}", "0")

    def check(limit: int, commands: list[tuple], expected: list[list[bytes]]) -> None:
        is_right = [large_values(reply) for reply in at_once(node, commands)] == expected
        assert is_right, commands[0]
        peak = max(process_peak(node.child(bucket)) for bucket in range(4))
        assert peak < limit + CACHES or not memory_counts, (commands[0], peak // MIB)

    own = [[payload] for payload in payloads]
    first = [payloads[:1]] * len(readers)
    check(80 * MIB, [("ESCAN", f"s-{n}", "-", "+", "PARTITION_KEY", key) for n in readers], own)
    check(80 * MIB, [("EGET", stored[n]["event_id"]) for n in readers], own)
    # Reads in the global order keep one event while they wait for the next.
    check(80 * MIB, [("XRANGE", "$all", "-", "+", "COUNT", 1)] * len(readers), first)
    check(80 * MIB, [("XREVRANGE", "$all", "+", "-", "COUNT", 2)] * len(readers), [payloads[:-3:-1]] * len(readers))
    # A group's replies are kept until the delivery is committed.
    check(120 * MIB, [("XREADGROUP", "GROUP", f"g-{n}", "c", "COUNT", 1, "STREAMS", "$all", ">") for n in readers],
          first)
