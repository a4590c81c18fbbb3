"""Tests that a consumer group never stalls silently, and that its counts include only what a consumer can get.

A group on a `$` key keeps each stream's order. So an event that is "parked" (a dead letter, as after XNACK FATAL)
blocks the later ones of its stream. These then count as lag, not as pending. docs/guides/groups.md has the contract.

`Orders` is such a group, with streams in one partition. It names an event by its stream and version, as in `a0`. Its
`pending()` returns (event, consumer, deliveries). `finish_orders` acknowledges events in one transaction with an
append.

`$ce-X` has the streams `X-...`, and `$et-X` the events of that type. XNACK SILENT releases an event without counting
its delivery. `overview` parses `INFO groups`. The rule in `deletion.rules` keeps one event of the streams `last...`."""

import pytest
from shared.metrics import metrics_of
from shared.ordered_groups import PARTITION, Orders, finish_orders
from shared.replies import error_of
from support import ids
from support.groups import PARKED, Group, overview
from support.node import wait_for
from support.resp import as_dict, scan


@pytest.fixture(scope="module")
def node(start):
    node = start({"groups.lease_ms": 3600000, "deletion.streams": "*", "deletion.rules": "last*=1"})
    yield node
    node.stop()


@pytest.fixture
def orders(client, category):
    return Orders(client, category)


def counts(group):
    return group.info()["pending"], group.info()["lag"]


# --- parked events that are deleted ---


@pytest.mark.parametrize("key", ["$ce-{}", "$et-{}", f"$partition-{PARTITION}"])
@pytest.mark.parametrize("trim", [("MAXLEN", 1), ("MINID", "1-1"), ()], ids=["maxlen", "minid", "rule"])
def test_a_parked_event_goes_when_an_append_trims_it(client, category, key, trim):
    orders = Orders(client, category if trim else f"last{category}", key)
    orders.add("a0 b0")
    assert orders.read() == "a0 b0" and orders.nack("FATAL", "a0 b0") == 2
    client.ok("XADD", orders.stream("a0"), *trim, "*", "event_name", orders.name, "payload", "a1")
    wait_for("only the other one is parked", lambda: orders.pending(PARKED) == [("b0", PARKED, 1)])
    assert orders.read() == "a1"


def test_a_trimmed_event_stays_with_its_consumer_until_it_is_parked(orders):
    orders.add("a0 a1")
    assert orders.read() == "a0 a1"
    orders.client.ok("XADD", orders.stream("a0"), "MAXLEN", 1, "*", "payload", "a2")
    assert finish_orders(orders, "a0") == [b"0-1", 1]
    assert orders.nack("FATAL", "a1") == 1
    assert wait_for("the stream goes on", orders.read) == "a2" and orders.pending(PARKED) == []


def test_a_deletion_takes_more_parked_events_than_fit_its_entry(client, category):
    groups = [Group(client, f"$ce-{category}", name).create("$") for name in "abc"]
    client.pipeline([("XADD", f"{category}-1", "*", "a", "b")] * 700)
    for group in groups:
        assert group.nack("FATAL", *[id for id, _ in group.read("ann")]) == 700
    client.ok("DEL", f"{category}-1")
    wait_for("nothing is parked", lambda: all(group.pending(PARKED) == [] for group in groups))


# --- what can't be claimed ---


@pytest.mark.parametrize("mode", ["FATAL", "SILENT"])
def test_events_behind_one_that_no_claim_gets_are_lag(orders, mode):
    orders.add("a0 a1 a2 a3 b0")
    assert orders.read("ann") == "a0 a1 a2 a3 b0" and orders.nack(mode, "a1") == 1
    assert orders.pending() == orders.pending("ann") == [("a0", "ann", 1), ("b0", "ann", 1)]
    # a2 and a3 wait behind a1. A released a1 counts as lag too, but a parked one doesn't.
    assert counts(orders.group) == (2, 2 + (mode == "SILENT")) and orders.group.consumers()["ann"] == 2
    assert orders.client.ok("XPENDING", orders.group.key, orders.name)[::3] == [2, [[b"ann", b"2"]]]
    assert orders.read("ann", start=orders.ids["a0"]) == "b0"
    assert orders.ack("a2") == 1, "it was delivered"


def test_events_behind_a_skipped_one_are_pending_again(orders):
    orders.add("a0 a1")
    orders.read("ann")
    assert orders.nack("FATAL", "a0") == 1 and orders.pending() == []
    assert orders.ack("a0") == 1 and orders.pending() == [("a1", "ann", 1)]
    assert orders.claim("bob", "a1") == "a1"


def test_no_event_is_more_idle_than_the_first_one_of_its_stream(orders):
    def idle(*options):
        lines = orders.client.ok("XPENDING", orders.group.key, orders.name, *options, "-", "+", 10)
        return {orders.named([line[0]]): line[2] for line in lines}

    orders.add("a0 a1 a2 b0")
    orders.read("ann")
    orders.nack("FAIL", "a2")
    wait_for("all are idle", lambda: idle()["a1"] >= 20)
    assert orders.claim("bob", "a0 a1 a2") == "a0"
    now = idle()
    assert now["a1"] == now["a0"] < now["b0"]
    assert idle("IDLE", 3600000) == {}


# --- lag ---


@pytest.mark.parametrize("key", ["$ce-{}", "$et-{}"])
def test_lag_counts_only_the_events_of_the_key(client, category, key):
    def others():
        client.pipeline([("EAPPEND", f"other-{number}", "Other") for number in range(100)])

    orders = Orders(client, category, key)
    others()
    wait_for("no lag", lambda: counts(orders.group) == (0, 0))
    for event in ["a0", "b0", "c0", "d0"]:
        orders.add(event)
        others()
    wait_for("four events", lambda: overview(client)[orders.group.key.encode(), category.encode()]["lag"] == 4)
    assert orders.read("ann", "COUNT", 1) == "a0" and counts(orders.group) == (1, 3)
    assert orders.read("ann", "NOACK", "COUNT", 1) == "b0" and counts(orders.group) == (1, 2)
    client.ok("XGROUP", "SETID", orders.group.key, category, 0)
    wait_for("four events again", lambda: counts(orders.group) == (0, 4))
    client.ok("XGROUP", "SETID", orders.group.key, category, "$")
    assert counts(orders.group) == (0, 0)


@pytest.mark.slow
def test_the_metric_of_lag_falls_without_a_request(start):
    with start() as node, node.client() as client:
        Group(client, "$et-Refunded").create("$")
        client.pipeline([("EAPPEND", f"cart-{number}", "Added" if number else "Refunded") for number in range(100)])
        wait_for("one event", lambda: metrics_of(node).get('group_lag_events{group="$et-Refunded g"}') == 1, every=0.1)


# --- limits ---


@pytest.mark.slow
def test_a_hung_group_stops_no_other(start):
    """A bucket (one log) allows 100,000 pending events in all. Beyond that, each group may still have 100."""
    with start({"bucket.count": 1, "groups.max_pending": 100000, "groups.lease_ms": 3600000}) as node, \
            node.client() as client:
        for _ in range(10):
            client.pipeline([("XADD", "meter", "*", "a", "b")] * 1000)
        for number in range(10):
            hung = Group(client, "meter", f"hung{number}").create()
            assert sum(len(hung.read("c")) for _ in range(10)) == 10000
        billing = Group(client, "$ce-order").create("$")
        client.pipeline([("EAPPEND", f"order-{number}", "Paid") for number in range(250)])
        assert len(billing.drain()) == 250
        client.ok("XADD", "meter", "*", "a", "b")
        error = error_of(client, *hung.reading("c"))
        assert error.startswith("MAXSIZE the groups of a bucket have 100000") and "cluster buckets" in error


@pytest.mark.slow
def test_status_log_and_metrics_tell_of_a_full_partition(start):
    with start({"bucket.count": 1, "groups.max_pending": 2}) as node, node.client() as client:
        group = Group(client, "$ce-order").create()
        client.pipeline([("EAPPEND", "order-1", "Paid")] * 3)
        given = [id for id, _ in group.read_all("hung")]
        assert len(given) == 2 and group.read("hung") == []
        wait_for("a note", lambda: "1 consumer group delivers no new" in node.cli("-d", node.dir, "status").stdout)
        *_, note, verdict = node.cli("-d", node.dir, "cluster", "status").stdout.splitlines()
        assert note.startswith("note: ") and "1 consumer group delivers no new" in note
        assert verdict == "nothing is wrong"
        assert metrics_of(node)['groups_full{bucket="0"}'] == 1 == overview(client)[b"$ce-order", b"g"]["full"]
        wait_for("the log", lambda: node.log_text().count("group=$ce-order,g pending=2") == 1)
        group.ack(*given)
        wait_for("it is over", lambda: metrics_of(node)['groups_full{bucket="0"}'] == 0)
        assert "full" not in overview(client)[b"$ce-order", b"g"]
        wait_for("no note", lambda: "note:" not in node.cli("-d", node.dir, "cluster", "status").stdout)


# --- the deletion log ---


def test_event_types_of_the_deletion_log_are_the_clients(client, category):
    """A DEL is recorded as an event of the type Deleted in the stream `$deletions`. A filter for that type gets only
    the clients' own events, unless it names that stream."""
    def streams(*words):
        return [event["stream_id"] for event in scan(client.ok("EPSCAN", PARTITION, first, "+", *words))[1]]

    group = Group(client, "$et-Deleted", category).create("$")
    document, person = (ids.stream_in_partition(f"{kind}{category}", PARTITION) for kind in ("document", "person"))
    first = as_dict(client.ok("EAPPEND", person, "Registered"))["partition_sequence"]
    client.ok("EPSUB", PARTITION, "EVENT", 1, "Deleted")
    client.pipeline([("DEL", person), ("EAPPEND", document, "Deleted")])
    assert [fields["stream_id"] for _, fields in group.read_all("c")] == [document.encode()]
    assert streams("EVENT", 1, "Deleted") == streams("MATCH", "*", "EVENT", 1, "Deleted") == [document.encode()]
    assert streams("MATCH", "$deletions", "EVENT", 1, "Deleted") == [b"$deletions"]
    while (push := client.push())[0] != b"message":
        pass
    assert as_dict(push[3])["stream_id"] == document.encode()
