"""Tests that each way to append or to read is counted by the right metrics, and by no others.

The steps of WAYS run in order on one node. It starts with one event in the stream `first`, and a consumer group `g`
that hasn't read it yet.

A transaction counts as one append if it has any, even if it is aborted, and as one read if it only reads. The histogram
of reads leaves out searches (EFIND) and reads that had to wait. `$et-NAME` is the key of all events of a type."""

import re

import pytest
from support.groups import Group
from support.node import wait_for

APPEND = "XADD {} * event_name Placed tags a"
# Each entry of WAYS has commands, and the amounts by which they raise the three metrics in NAMES.
NAMES = ["append_seconds_count", "read_seconds_count", "events_read_total"]
WAYS = [
    (["MULTI", APPEND.format("a"), "EXEC"], [1, 0, 0]),
    (["MULTI", APPEND.format("a"), APPEND.format("b"), "XLEN a", "EXEC"], [1, 0, 0]),
    (["MULTI", "EUNLESS {c} TAGS a", APPEND.format("{c}1"), "EXEC"] * 2, [2, 0, 0]),
    (["MULTI", "XRANGE first - +", "XLEN a", "EXEC"], [0, 1, 1]),
    (["MULTI", "PING", "EXEC", "MULTI", APPEND.format("a"), "DISCARD"], [0, 0, 0]),
    (["XREAD BLOCK 0 STREAMS first 0", "ESCAN first - + BLOCK 0", "XREAD BLOCK 0 STREAMS $et-First 0"], [0, 3, 3]),
    (["XREAD BLOCK 20 STREAMS none 0", "XREAD BLOCK 20 STREAMS $et-None 0"], [0, 0, 0]),
    (["XREADGROUP GROUP g ann BLOCK 0 STREAMS first >"], [0, 1, 1]),
    (["XREADGROUP GROUP g ann BLOCK 20 STREAMS first >", "XACK first g 0-1"], [0, 0, 0]),
    (["EFIND 0 EVENT 1 First"], [0, 0, 1]),
]


def counts(node):
    text = node.cli("metrics", "-d", node.dir).stdout
    return [int(re.search(rf"^sierradb_{name} (\d+)$", text, re.MULTILINE)[1]) for name in NAMES]


def test_latencies_and_events_read(node, client):
    client.ok("XADD", "first", "*", "event_name", "First")
    Group(client, "first").create()
    before = counts(node)
    for lines, growth in WAYS:
        for line in lines:
            client.ok(*line.split())
        after = counts(node)
        assert [new - old for old, new in zip(before, after)] == growth, lines
        before = after


@pytest.mark.slow
def test_the_counters_of_the_status_and_the_console(start):
    """The status has counters for each process: netd, which serves the clients, and one for each bucket's log."""
    node = start()

    def total(kind, stat):
        processes = node.status()["processes"]
        return sum(each.get("stats", {}).get(stat, 0) for each in processes if each["kind"] == kind)

    with node.client() as client, node.client() as subscriber:
        subscriber.ok("ESUB", "$all")
        for words in "MULTI", *(APPEND.format(f"order-{number}") for number in range(8)), "EXEC":
            client.ok(*words.split())
        subscriber.messages(8)
        for kind, stat in ("netd", "events"), ("netd", "events_pushed"), ("bucket", "appends"):
            wait_for(f"{stat} of {kind}", lambda kind=kind, stat=stat: total(kind, stat) == 8, every=0.1)
    assert node.total("appended_events_total") == node.total("stored_events") == 8
