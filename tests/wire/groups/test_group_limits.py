"""Tests that MAXDELIVERIES holds on every path of redelivery, and that parked events never block a group on a stream.

An event that has used up its deliveries is "parked": it becomes a dead letter of the consumer PARKED. A group may have
PENDING_MAX unacknowledged events. Parked ones count for that only in an "ordered" group, one on a `$` key.
`group.ids()` reads once as the consumer ann, and `group.pending()` returns (id, consumer, deliveries).

The key `$ce-X` has the streams `X-...`. XNACK FAIL counts the delivery, FATAL parks the event at once, and SILENT takes
the delivery back and unparks it. `group.delay` is XNACK FAIL with DELAY, and `group.claim` a read with CLAIM. "The
setting" is a group's own MAXDELIVERIES. Without it, an ordered group has `groups.max_deliveries`, which claims
ignore."""

import pytest
from support.groups import PARKED, Group, entries
from support.resp import as_dict
from support.timing import now_ms, wait_until_ms

HOUR_MS = 3_600_000
PENDING_MAX = 20
KEYS = ["{}-1", "$ce-{}"]
# Each way to get a pending event delivered again. The functions return the ids that are delivered.
AGAIN = {
    "history": lambda group, id: [got for got, _ in group.read("ann", start="0")],
    "read-claim": lambda group, id: [got for got, _, _ in group.claim("bob", 0)],
    "claim": lambda group, id: [got for got, _ in entries(claim(group, "XCLAIM", "bob", id))],
    "own-claim": lambda group, id: [got for got, _ in entries(claim(group, "XCLAIM", "ann", id))],
    "autoclaim": lambda group, id: [got for got, _ in entries(claim(group, "XAUTOCLAIM", "bob", 0)[1])],
    "fail": lambda group, id: group.nack("FAIL", id) and group.ids(),
    "fail-now": lambda group, id: group.delay(0, id) and group.ids(),
    "fail-silent": lambda group, id: group.nack("FAIL", id) and (group.pending(PARKED) or group.nack("SILENT", id))
    and group.ids(),
    "delconsumer": lambda group, id: (group.client.ok("XGROUP", "DELCONSUMER", group.key, group.name, "ann"),
                                      [got for got, _ in entries(claim(group, "XCLAIM", "ann", id))])[1],
}  # fmt: skip


@pytest.fixture(scope="module")
def node(start):
    with start({"groups.max_pending": PENDING_MAX, "groups.lease_ms": HOUR_MS, "groups.max_deliveries": 2}) as made:
        yield made


@pytest.fixture
def make(client, name):
    def make(key, *settings, events=1):
        category = name.replace("-", "")
        group = Group(client, key.format(category)).create("$", *settings)
        client.pipeline([("XADD", f"{category}-1", "*", "a", "b")] * events)
        return group

    return make


def claim(group, command, consumer, *words):
    return group.client.ok(command, group.key, group.name, consumer, 0, *words)


@pytest.mark.parametrize("key", KEYS)
@pytest.mark.parametrize("way", AGAIN)
def test_no_way_delivers_beyond_the_limit(make, key, way):
    group = make(key, "MAXDELIVERIES", 3)
    [id] = group.ids()
    assert [AGAIN[way](group, id) for _ in range(4)] == [[id], [id], [], []]
    assert group.pending(PARKED) == [(id, PARKED, 3)]


@pytest.mark.parametrize("key", KEYS)
def test_without_the_setting_claims_never_park(make, key):
    group = make(key)
    [id] = group.ids()
    for way in ["history", "claim", "autoclaim", "own-claim"] * 2:
        assert AGAIN[way](group, id) == [id]


@pytest.mark.parametrize("key", KEYS)
def test_justid_renews_the_last_delivery_but_does_not_take_it_over(make, key):
    group = make(key, "MAXDELIVERIES", 5)
    [id] = group.ids()
    assert claim(group, "XCLAIM", "bob", id, "JUSTID") == [id.encode()]
    group.config("MAXDELIVERIES", 1)
    assert claim(group, "XCLAIM", "bob", id, "JUSTID") == [id.encode()] and group.pending() == [(id, "bob", 1)]
    assert claim(group, "XAUTOCLAIM", "cat", 0, "JUSTID")[1] == [] and group.pending(PARKED) == [(id, PARKED, 1)]


@pytest.mark.parametrize("key", KEYS)
def test_a_late_failure_leaves_an_event_parked(make, key):
    group = make(key, "MAXDELIVERIES", 1)
    [id] = group.ids()
    assert group.claim("bob", 0) == []
    for limit in 1, 5:
        group.config("MAXDELIVERIES", limit)
        assert group.nack("FAIL", id) == group.delay(0, id) == group.nack("FATAL", id) == 1
        assert group.ids() == [] and group.pending(PARKED) == [(id, PARKED, 1)]
    group.config("MAXDELIVERIES", 0)
    assert group.nack("FATAL", id) == 1 and group.pending(PARKED) == [(id, PARKED, 1)]
    assert group.nack("SILENT", id) == 1 and group.ids() == [id] and group.pending() == [(id, "ann", 1)]


def test_without_the_setting_fail_retries_a_parked_event(make):
    group = make("$ce-{}")
    [id] = group.ids()
    assert group.nack("FATAL", id) == group.nack("FAIL", id) == 1 and group.ids() == [id]


def test_history_goes_on_behind_events_that_it_parks(make):
    group = make("{}-1", "MAXDELIVERIES", 2, events=3)
    *spent, last = group.ids()
    assert len(claim(group, "XCLAIM", "ann", *spent)) == 2
    assert [id for id, _ in group.read("ann", "COUNT", 1, start="0")] == [last]
    assert [held.id for held in group.pending(PARKED)] == spent


@pytest.mark.parametrize("way", ["nack", "read"])
def test_parked_events_stop_no_stream_group(make, way):
    group = make("{}-1", "MAXDELIVERIES", 1, events=PENDING_MAX + 1)
    ids = group.ids()
    assert len(ids) == PENDING_MAX
    if way == "nack":
        group.nack("FAIL", *ids)
    assert [id for id, _, _ in group.claim("bob", 0)] == [f"{PENDING_MAX}-1"]
    assert group.figures()["parked"] == PENDING_MAX and "full" not in group.figures()


def test_a_full_ordered_group_names_its_parked_events(client, name):
    stream = f"{{{name}}}"
    partition = as_dict(client.ok("EAPPEND", stream, "E"))["partition_id"]
    group = Group(client, f"$partition-{partition}", name).create("$")
    client.pipeline([("XADD", stream, "*", "a", "b")] * PENDING_MAX)
    group.nack("FATAL", *group.ids())
    reply = client.cmd(*group.reading("ann"))
    assert reply.code == "MAXSIZE" and "parked" in reply.text


@pytest.mark.parametrize("key", [*KEYS, "$et-{}", "$tag-{}", "$all"])
def test_an_existing_group_is_busy_with_any_id(client, name, key):
    key = key.format(name)
    Group(client, key, name).create("$")
    # On some of the keys, a new group would be refused for these starts. BUSYGROUP comes first.
    for id in "20-6", "0-3", now_ms() // 1000, now_ms() + HOUR_MS:
        assert client.cmd("XGROUP", "CREATE", key, name, id, "MKSTREAM").code == "BUSYGROUP"
    assert client.cmd("XGROUP", "CREATE", key, name, "soon").code == "ERR"
    assert "future" in client.cmd("XGROUP", "CREATE", key, "other", now_ms() + HOUR_MS, "MKSTREAM").text
    assert client.ok("XGROUP", "DESTROY", key, name) == 1


@pytest.mark.parametrize(("is_released", "options"), [
    (False, ("CLAIM", 0)), (True, ("CLAIM", 0)), (True, ("NOACK",)), (True, ())])  # fmt: skip
def test_a_rewound_group_has_each_event_once_in_a_reply(client, name, is_released, options):
    group = Group(client, name).create()
    client.pipeline([("XADD", name, "*", "a", "b")] * 3)
    assert group.ids() == ["0-1", "1-1", "2-1"] and group.ack("0-1") == 1
    if is_released:
        group.nack("FAIL", "1-1", "2-1")
    client.ok("XGROUP", "SETID", name, group.name, 0)
    [[_, entries]] = client.ok(*group.reading("bob", *options))
    assert sorted(entry[0] for entry in entries) == [b"0-1", b"1-1", b"2-1"]
    assert group.ids("bob") == []


@pytest.mark.parametrize("limit", [0, 2])
def test_after_a_lease_a_stream_group_that_parks_delivers_events_alone(make, limit):
    """After a lease has expired, each event gets its own reply, so that one which crashes its worker gets no other
    parked."""
    group = make("{}-1", "LEASE", 100, "MAXDELIVERIES", limit, events=3)
    poison, *healthy = group.ids()
    wait_until_ms(now_ms() + 101)
    assert group.ids() == ([poison] if limit else [poison, *healthy])
    wait_until_ms(now_ms() + 101)
    assert len(group.drain()) == (2 if limit else 3)
    assert [held.id for held in group.pending(PARKED)] == ([poison] if limit else [])
