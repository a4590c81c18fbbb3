"""Tests how XGROUP CONFIG replaces the filter of a consumer group (docs/reference/groups.md#changing-a-filter).

`$ce-X` has the streams `X-...`. Each event's payload is its name within the test. `work` takes and acknowledges all
that a group delivers, and returns those names."""

import threading

import pytest
from support.commits import in_each_bucket
from support.groups import Group, entries_of
from support.loopback import Ports, loopback_cluster
from support.node import wait_for


def add(client, stream, type, payload):
    client.ok("XADD", stream, "*", "event_name", type, "payload", payload)


def work(group):
    done = []
    while entries := group.read("ann"):
        group.ack(*(id for id, _ in entries))
        done += (fields["payload"].decode() for _, fields in entries)
    return sorted(done)


def test_a_wider_filter_repeats_and_skips_nothing(client, category):
    streams = in_each_bucket(client, category)
    group = Group(client, f"$ce-{category}").create(0, "LEASE", 3_600_000, "EVENT", 1, "Paid")
    add(client, streams[0], "Paid", "done")
    assert work(group) == ["done"]
    add(client, streams[1], "Paid", "held")
    [held] = group.ids("bob")
    add(client, streams[2], "Paid", "waiting")
    add(client, streams[3], "Refunded", "unreached")
    assert group.info()["lag"] == 1
    changed = group.config("EVENT", 2, "Paid", "Refunded")
    assert changed["filter"] == [b"EVENT", b"2", b"Paid", b"Refunded"] and changed["lease"] == 3_600_000
    assert group.info()["lag"] == 2
    add(client, streams[0], "Noted", "other")
    assert work(group) == ["unreached", "waiting"] and group.pending() == [(held, "bob", 1)]
    assert group.config("LEASE", 500)["filter"] == changed["filter"] and group.config("NOFILTER")["filter"] == []
    add(client, streams[0], "Noted", "any")
    assert work(group) == ["any"]


def test_a_narrower_filter_keeps_the_pending_events(client, category):
    group = Group(client, "$all", category).create("$", "MATCH", f"{category}-*")
    add(client, f"{category}-a", "E", "held")
    [held] = group.ids("bob")
    group.config("MATCH", f"{category}-b*")
    add(client, f"{category}-a2", "E", "excluded")
    add(client, f"{category}-b", "E", "included")
    assert group.nack("SILENT", held) == 1 and work(group) == ["held", "included"]


def test_a_blocked_consumer_wakes_for_the_new_events(node, client, category):
    group = Group(client, f"$ce-{category}").create(0, "EVENT", 1, "Paid")
    with node.client() as waiting:
        waiting.send(*group.reading("bob", "BLOCK", 0))
        wait_for("it waits", lambda: "bob" in group.consumers())
        group.config("EVENT", 1, "Refunded")
        add(client, f"{category}-1", "Refunded", "new")
        assert [fields["payload"] for _, fields in entries_of(waiting.read())] == [b"new"]


def test_wrong_filters_change_nothing(client, category):
    add(client, category, "E", "")
    keyed, plain = Group(client, f"$ce-{category}").create(0, "TAGS", "a"), Group(client, category).create()
    for group, words, text in [(keyed, ("MATCH", "a*"), "without MATCH on $ce-"), (keyed, ("EVENT", 2, "A"), "name"),
                               (keyed, ("NOFILTER", "TAGS", "b"), "given twice"), (keyed, ("ORDER", "KEY"), "fixed"),
                               (plain, ("EVENT", 1, "A"), "a filter is allowed on")]:
        assert text in client.cmd("XGROUP", "CONFIG", group.key, group.name, "LEASE", 100, *words).text
    assert (keyed.config()["filter"], keyed.config()["lease"], plain.config()["filter"]) == ([b"TAGS", b"a"], 0, [])


@pytest.mark.slow
def test_reads_under_way_take_the_new_filter(node, client, category):
    """Each round appends an event of a type that the filter has only just got, while a consumer reads."""
    group, got, is_over = Group(client, f"$ce-{category}").create(0, "EVENT", 1, "T"), [], threading.Event()

    def consume():
        with node.client() as own:
            while not is_over.is_set():
                got.extend(work(Group(own, group.key)))

    thread = threading.Thread(target=consume)
    thread.start()
    try:
        for number in range(200):
            group.config("EVENT", 1, f"T{number}")
            add(client, f"{category}-{number}", f"T{number}", number)
            wait_for("it is delivered", lambda number=number: len(got) > number, every=0.001)
    finally:
        is_over.set()
        thread.join()
    assert got == [str(number) for number in range(200)]


@pytest.mark.slow
def test_the_filter_outlasts_any_leader(tmp_path, next_port):
    with loopback_cluster(tmp_path, Ports.take(next_port), config={"bucket.count": 4}) as cluster:
        cluster.start()
        with cluster.nodes[0].client() as client:
            streams = in_each_bucket(client, "order")
            Group(client, "$ce-order").create(0, "EVENT", 1, "Paid").config("EVENT", 1, "Refunded")
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        with cluster.nodes[1].client() as client:
            for stream in streams:
                add(client, stream, "Paid", "old")
                add(client, stream, "Refunded", "new")
            got, group = [], Group(client, "$ce-order")
            wait_for("all are delivered", lambda: got.extend(work(group)) or len(got) >= len(streams))
            assert got == ["new"] * len(streams)
