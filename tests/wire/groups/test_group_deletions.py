"""Tests which events a trim with ACKED keeps for consumer groups, and what happens to pending events that are deleted.

A pending event is delivered but not acknowledged. It may be held by a consumer, delayed by XNACK, or parked (a dead
letter). A deletion command acknowledges all of these. If an append's MAXLEN trims an event, its consumer keeps it until
the group has PENDING_MAX events and needs the room. In the tables, `@` stands for the test's own category.

The key `$ce-X` has the streams whose names begin with `X-` or `X:`, without a leading `{UUID}` (KEY), which only sets
the partition key. A group on a `$` key is "ordered", and delivers trimmed events until compaction. `group.ids()` reads
once as ann, `group.drain()` reads and acknowledges everything, and XNACK FATAL parks an event. The rule in
`deletion.rules` trims the streams `last...` at each append."""

import pytest
from support.groups import PARKED, Group
from support.node import wait_for

HOUR_MS = 3_600_000
PENDING_MAX = 30
KEY = "{550e8400-e29b-41d4-a716-446655440000}"
WAYS = {
    "del": lambda stream: [("DEL", stream)],
    "xdel": lambda stream: [("XDEL", stream, *(f"{version}-1" for version in range(PENDING_MAX)))],
    "xtrim": lambda stream: [("XTRIM", stream, "MAXLEN", 0)],
    "maxlen": lambda stream: [("XCFGSET", stream, "MAXLEN", 1), ("XTRIM", stream, "MAXLEN", 0)],
    "maxage": lambda stream: [("XCFGSET", stream, "MAXAGE", 1)],
}


@pytest.fixture(scope="module")
def node(start):
    with start({"deletion.streams": "*", "deletion.rules": f"last*={PENDING_MAX}", "groups.lease_ms": HOUR_MS,
                "groups.max_pending": PENDING_MAX}) as made:  # fmt: skip
        yield made


def add(client, stream, count=1, *options):
    client.pipeline([("XADD", stream, *options, "*", "a", "b")] * count)


def left(group, waiting=False):
    """Returns the number of the group's pending and parked events. With `waiting`, undelivered ones count too."""
    figures = group.figures()
    return figures["pending"] + figures["parked"] + waiting * figures["lag"]


@pytest.mark.parametrize(("key", "words", "stream", "is_read"), [
    ("$ce-@", "", "@-1", True), ("$ce-@", "", "@:1", True), ("$ce-@", "", "@:", True), ("$ce-@", "", "@:{tag}", True),
    ("$ce-@", "", KEY + "@:1", True), ("$ce-@", "ORDER STREAM", "@:1", True), ("$ce-@-a", "", "@-a:1", True),
    ("$ce-@:a", "", "@:a-1", True), ("$ce-{@}", "", "{@}:1", True), ("$ce-@*[?\\", "", "@*[?\\:1", True),
    ("$all", "MATCH x MATCH @:*", "@:1", True), ("$all", "MATCH @:*", KEY + "@:1", True),
    ("$ce-@", "", "@", False), ("$ce-@", "", "@s:1", False), ("$ce-@", "", "@.1", False), ("$ce-@*", "", "@s:1", False),
    ("$ce-@", "", "{@}:1", False), ("$all", "MATCH @-*", "@:1", False),
])  # fmt: skip
def test_acked_keeps_exactly_what_a_group_reads(client, category, key, words, stream, is_read):
    key, words, stream = (text.replace("@", category) for text in (key, words, stream))
    group = Group(client, key, category).create("$", *words.split())
    add(client, stream, 2, "MAXLEN", 0, "ACKED")
    client.ok("XTRIM", stream, "MAXLEN", 0, "ACKED")
    client.ok("XDELEX", stream, "ACKED", "IDS", 1, "1-1")
    client.ok("XCFGSET", stream, "MAXLEN", 1, "ACKED") if is_read else None
    assert client.ok("XLEN", stream) == len(group.drain()) == 2 * is_read
    client.ok("XGROUP", "DESTROY", key, category)


@pytest.mark.parametrize("way", [pytest.param(way, marks=[pytest.mark.slow] * (way == "maxage")) for way in WAYS])
def test_a_listed_deletion_acknowledges_held_delayed_and_parked_events(client, category, way):
    stream = f"{category}-1"
    groups = [Group(client, key, name).create("$", "MAXDELIVERIES", 5, *words)
              for key, name, words in [(stream, "g", ()), (f"$ce-{category}", "key", ()),
                                       (f"$ce-{category}", "stream", ("ORDER", "STREAM"))]]  # fmt: skip
    add(client, stream, PENDING_MAX)
    for group in groups:
        ids = group.ids("dead")
        assert group.delay(HOUR_MS, ids[3]) == group.nack("FATAL", ids[5]) == group.nack("FAIL", ids[7]) == 1
    client.pipeline(WAYS[way](stream))
    wait_for("nothing is pending", lambda: not any(map(left, groups)))
    client.ok("XCFGSET", stream, "PERSIST") if way == "maxage" else None
    add(client, stream)
    assert [len(group.ids()) for group in groups] == [1, 1, 1]


@pytest.mark.parametrize("way", ["xadd", "xcfgset", "rule"])
def test_a_consumer_keeps_what_an_append_trims_until_its_group_is_full(client, category, way):
    stream = f"last{category}" if way == "rule" else category
    options = ("MAXLEN", PENDING_MAX) if way == "xadd" else ()
    group = Group(client, stream).create(0, "MAXDELIVERIES", 5)
    if way == "xcfgset":
        client.ok("XCFGSET", stream, "MAXLEN", PENDING_MAX)
    add(client, stream, 5)
    slow, dead, delayed, parked, late = group.ids()
    assert group.delay(HOUR_MS, delayed) == group.nack("FATAL", parked) == 1
    add(client, stream, PENDING_MAX, *options)
    # The trim drops the delayed and the parked event. `late` goes as soon as it is delayed, too.
    wait_for("those with a consumer are left", lambda: left(group) == 3)
    assert group.ack(slow) == group.delay(HOUR_MS, late) == 1
    wait_for("one is left", lambda: group.pending() == [(dead, "ann", 1)])
    assert len(group.ids()) == PENDING_MAX - 1
    wait_for("it has made room", lambda: group.pending()[0].id != dead)
    assert len(group.ids()) == 1
    add(client, stream, PENDING_MAX, *options)
    wait_for("it has made room again", lambda: group.client.ok("XPENDING", stream, group.name)[0] < PENDING_MAX)
    assert group.ids() != []


def test_an_ordered_group_delivers_what_an_append_has_trimmed(client, category):
    group = Group(client, f"$ce-{category}").create("$")
    add(client, f"{category}-1")
    [id] = group.ids()
    group.nack("FAIL", id)
    add(client, f"{category}-1", 2, "MAXLEN", 0)
    assert len(group.drain()) == 3


@pytest.mark.slow
def test_an_expiry_leaves_the_events_of_other_streams(client, category):
    group, old, other = Group(client, f"$ce-{category}").create("$"), f"{category}-1{{k}}", f"{category}-2{{k}}"
    add(client, other, 2, "MAXLEN", 0), add(client, old, 2), add(client, other)
    ids = group.ids()
    client.ok("XCFGSET", old, "MAXAGE", 1)
    wait_for("three are left", lambda: [held.id for held in group.pending()] == [*ids[:2], ids[4]])


@pytest.mark.slow
@pytest.mark.parametrize("segment", ["128KiB", "64MiB"])
def test_a_deletion_acknowledges_any_number_of_events(start, segment):
    with start({"deletion.streams": "*", "segment.size_bytes": segment}) as node, node.client() as client:
        groups = [Group(client, key, name).create("$", "LEASE", HOUR_MS)
                  for key in ("big-{k}", "$ce-big") for name in "abc"]  # fmt: skip
        for _ in range(9):
            client.pipeline([("XADD", stream, "*", "a", "b") for stream in ("big-{k}", "big-other{k}")] * 500)
        for group in groups:
            group.read_all("dead")
        for versions in range(0, 4500, 2), range(1, 1000, 2):
            assert client.ok("XDEL", "big-{k}", *(f"{version}-1" for version in versions)) == len(versions)
        # Of the 4500 events of big-{k}, 2750 are erased. The category's groups also have the 4500 of the other stream.
        wait_for("the erased ones are gone", lambda: [left(group, True) for group in groups] == [1750] * 3 + [6250] * 3)
        assert client.ok("DEL", "big-other{k}") == 1
        wait_for("one stream is left", lambda: [left(group, True) for group in groups] == [1750] * 6)
        assert client.ok("DEL", "big-{k}") == 1
        wait_for("nothing is left", lambda: not any(left(group, True) for group in groups))
        assert all(group.pending(PARKED) == [] for group in groups)
