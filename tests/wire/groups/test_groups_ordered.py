"""Tests consumer groups on `$` keys: the order within a stream, leases, parked events, and XACK in a transaction.

Such a group withholds an event while an earlier reply's event of the same partition key is unacknowledged. An event is
delivered again when its lease ends, and is "parked" as a dead letter after DELIVERIES attempts, the default. XNACK
returns an event: FAIL counts the delivery, SILENT doesn't, and FATAL parks it. docs/guides/groups.md has the rules.

`Orders` is such a group, with streams in one partition. It names an event by its stream and version, as in `a0`. Its
`pending()` returns (event, consumer, deliveries). `finish_orders` acknowledges events in one transaction with an append
for each, and returns None if that is aborted.

`$ce-X` has the streams `X-...`, and `$et-X` the events of that type. A name's text in braces selects its partition key.
`orders.add` appends events, and `read`, `claim` and `claim_all` return the names of those they get. A released event
has the consumer "". `exec_or_none` runs MULTI and EXEC. There XACK is a guard: it aborts the transaction unless its
event is pending, and the earlier ones of its key are acknowledged by then."""

import time
from collections.abc import Callable, Iterator

import pytest
from shared.metrics import blocked_clients
from shared.ordered_groups import PARTITION, Orders, finish_orders
from shared.replies import error_of
from shared.transactions import exec_or_none
from support import ids
from support.groups import PARKED, Group, Held, entries_of
from support.node import Node, wait_for
from support.resp import Client

LEASE_S = 0.05
DELIVERIES = 10
PENDING = 20


@pytest.fixture(scope="module")
def node(start: Callable[..., Node]) -> Iterator[Node]:
    """No lease ends while a test runs."""
    node = start({"groups.lease_ms": 3600000})
    yield node
    node.stop()


@pytest.fixture(scope="module")
def hasty(start: Callable[..., Node]) -> Iterator[Node]:
    node = start({"groups.lease_ms": int(LEASE_S * 1000)})
    yield node
    node.stop()


@pytest.fixture(params=["$ce-{}", "$et-{}", "$all", f"$partition-{PARTITION}"])
def any_key(client: Client, category: str, request: pytest.FixtureRequest) -> Orders:
    return Orders(client, category, request.param)


@pytest.fixture
def orders(either: Client, category: str) -> Orders:
    return Orders(either, category)


@pytest.fixture
def leased(hasty: Node, category: str) -> Iterator[Orders]:
    with hasty.client() as client:
        yield Orders(client, category)


# --- order ---


def test_an_event_waits_for_the_earlier_ones_of_its_stream(any_key: Orders) -> None:
    orders = any_key
    orders.add("a0 a1 a2 b0 a3 c0 b1")
    assert orders.read("ann", "COUNT", 2) == "a0 a1"
    assert orders.read("bob", "COUNT", 1) == "b0"
    assert orders.read("cat") == "c0"
    assert orders.read("ann") == "", "also who has the earlier ones must acknowledge them first"
    assert orders.pending() == [("a0", "ann", 1), ("a1", "ann", 1), ("b0", "bob", 1), ("c0", "cat", 1)]
    assert (orders.group.info()["pending"], orders.group.info()["lag"]) == (4, 3)
    assert orders.ack("a2") == orders.nack("FAIL", "a2") == 0, "it was never given"
    assert orders.ack("a1") == 1 and orders.read("cat") == ""
    assert orders.ack("a0 b0") == 2 and orders.read("cat") == "a2 a3 b1"


def test_streams_with_one_partition_key_are_one(orders: Orders) -> None:
    orders.add("a0")
    orders.client.ok("EAPPEND", f"{orders.name}-{{{orders.stream('a0')}}}", "Related", "PAYLOAD", "x0")
    assert orders.read("ann", "COUNT", 1) == "a0" and orders.read("bob") == ""
    assert orders.ack("a0") == 1 and orders.read("bob") == "x0"


def test_a_group_of_a_stream_has_no_order_and_no_lease(leased: Orders, name: str) -> None:
    queue = Group(leased.client, name).create()
    leased.client.pipeline([("XADD", name, "*", "a", "b")] * 2)
    assert [queue.read(consumer, "COUNT", 1)[0][0] for consumer in ("ann", "bob")] == ["0-1", "1-1"]
    leased.add("a0")
    leased.read()
    wait_for("a later lease has ended", leased.read)
    assert queue.read("cat") == []
    for _ in range(DELIVERIES + 2):
        assert queue.nack("FAIL", "0-1") == 1 and len(queue.read("ann")) == 1
    assert queue.pending() == [Held("0-1", "ann", DELIVERIES + 3), Held("1-1", "bob", 1)]


def test_an_acknowledgement_wakes_who_waits_for_the_next_event(node: Node, orders: Orders) -> None:
    orders.add("a0 a1")
    assert orders.read("ann", "COUNT", 1) == "a0"
    with node.client() as bob:
        bob.send(*orders.group.reading("bob", "BLOCK", 0))
        wait_for("it waits", lambda: blocked_clients(node))
        orders.ack("a0")
        assert [id for id, _ in entries_of(bob.reply())] == orders.of("a1")


def test_without_acknowledgements_nothing_waits(orders: Orders) -> None:
    orders.add("a0 a1 a2")
    assert [orders.read("c", "NOACK", "COUNT", 1) for _ in range(4)] == ["a0", "a1", "a2", ""]
    assert orders.pending() == []


def test_an_event_that_comes_again_comes_alone(any_key: Orders) -> None:
    """A failed event gets a reply of its own, so that it can't get others parked with it."""
    orders = any_key
    orders.add("a0 b0 a1")
    assert orders.read("ann") == "a0 b0 a1"
    orders.add("c0 d0")
    assert orders.nack("FAIL", "a0 b0 a1") == 3
    assert orders.pending() == [("a0", "", 1), ("b0", "", 1), ("a1", "", 1)]
    assert [orders.read("bob") for _ in range(4)] == ["a0", "b0", "c0 d0", ""]
    assert orders.ack("a0") == 1 and orders.read("bob") == "a1"


def test_a_silent_return_is_no_delivery(orders: Orders) -> None:
    orders.add("a0 b0 a1")
    for _ in range(DELIVERIES + 2):
        assert orders.read() == "a0 b0 a1" and orders.nack("SILENT", "a0 b0 a1") == 3
    assert orders.read() == "a0 b0 a1" and {deliveries for _, _, deliveries in orders.pending()} == {1}


def test_a_consumer_reads_what_it_has_one_by_one(orders: Orders) -> None:
    orders.add("a0 b0")
    orders.read("ann")
    assert orders.read("bob", start="0") == ""
    assert orders.read("ann", start="0") == "a0"
    assert orders.read("ann", start=orders.ids["a0"]) == "b0"
    assert orders.read("ann", start=orders.ids["b0"]) == ""
    assert orders.pending() == [("a0", "ann", 2), ("b0", "ann", 2)]


def test_claims_keep_the_order(orders: Orders) -> None:
    orders.add("a0 a1 b0 a2")
    assert orders.read("ann", "COUNT", 3) == "a0 a1 b0"
    assert orders.claim("bob", "a1 a2") == ""
    assert orders.claim("bob", "a0 a1") == "a0"
    assert orders.claim_all("cat") == "a0 b0"
    assert orders.pending() == [("a0", "cat", 2), ("a1", "ann", 1), ("b0", "cat", 1)]
    assert orders.ack("a0") == 1 and orders.claim("bob", "a1") == "a1"


def test_a_group_with_too_much_pending_says_so(start: Callable[..., Node], category: str) -> None:
    with start({"groups.max_pending": PENDING, "bucket.count": 1}) as node, node.client() as client:
        one, many = Orders(client, category, f"$partition-{PARTITION}"), Group(client, "$all").create()
        one.add(" ".join(f"s{number}x0" for number in range(PENDING + 5)))
        assert len(one.read().split()) == len(many.read("c")) == PENDING
        full = f"MAXSIZE group '{category}' has {PENDING} unacknowledged events: XACK them (groups.max_pending)"
        full += "; parked events count too, and those that wait behind them"
        assert error_of(client, *one.group.reading("c")) == full
        assert error_of(client, *one.group.reading("c", "BLOCK", 0)) == full
        assert many.read("c") == [], "its other partitions have room"
        assert one.nack("FAIL", "s0x0") == 1 and one.read() == "s0x0"
        assert one.ack("s0x0 s1x0") == 2 and one.read() == f"s{PENDING}x0 s{PENDING + 1}x0"


# --- leases ---


def test_events_come_again_when_their_lease_has_ended(leased: Orders) -> None:
    leased.add("a0 a1")
    asked = time.monotonic()
    assert leased.read("ann") == "a0 a1"
    assert leased.read("bob", "BLOCK", 0) == "a0"
    assert time.monotonic() - asked >= LEASE_S * 0.9
    assert leased.pending() == [("a0", "bob", 2), ("a1", "ann", 1)]
    assert leased.ack("a0 a1") == 2, "a late acknowledgement counts"


@pytest.mark.parametrize("sign", ["XACK", "XCLAIM"])
def test_a_sign_of_life_renews_the_lease_of_the_whole_answer(leased: Orders, sign: str) -> None:
    def idle_s() -> float:
        lines = leased.client.ok("XPENDING", leased.group.key, leased.name, leased.ids["b0"], "+", 1)
        return lines[0][2] / 1000

    leased.add("a0 b0")
    leased.read("ann")
    wait_for("the lease is old", lambda: idle_s() > LEASE_S)
    renewed = time.monotonic()
    assert leased.ack("a0") if sign == "XACK" else leased.claim("ann", "a0", "JUSTID")
    assert wait_for("the end of the lease", lambda: leased.read("bob")) == ("b0" if sign == "XACK" else "a0")
    assert time.monotonic() - renewed >= LEASE_S * 0.9


def test_an_event_that_kills_its_workers_is_parked_alone(hasty: Node, leased: Orders) -> None:
    events = [f"s{number}x0" for number in range(100)]
    leased.add(" ".join(events))
    bad, answers, handled = events[37], [], []

    def work() -> bool:
        """Runs one worker until it gets the bad event, and "dies". Returns whether all work is done."""
        with hasty.client() as worker:
            group = Group(worker, leased.group.key, leased.name)
            while given := [fields["payload"].decode() for _, fields in group.read(f"worker-{len(answers)}")]:
                if bad in given:
                    answers.append(len(given))
                    break
                handled.extend(given)
                group.ack(*leased.of(" ".join(given)))
        return bool(leased.pending(PARKED)) and len(handled) >= 99

    wait_for("all is handled or parked", work)
    assert answers == [100] + [1] * (DELIVERIES - 1)
    assert sorted(handled) == sorted(set(events) - {bad})
    assert leased.pending(PARKED) == [(bad, PARKED, DELIVERIES)] and leased.pending() == []


# --- parked events ---


def handle(orders: Orders, bad: str) -> list[str]:
    """Works until nothing is left, and fails at the event `bad`. Returns all events that it has tried."""
    tried = []
    while given := orders.read("c", "COUNT", 7).split():
        for at, event in enumerate(given):
            tried.append(event)
            if event == bad:
                orders.nack("FAIL", event)
                if rest := given[at + 1:]:
                    orders.nack("SILENT", " ".join(rest))
                break
            orders.ack(event)
    return tried


@pytest.fixture
def stuck(orders: Orders) -> Orders:
    """x0 is parked, and x1 waits behind it."""
    orders.add("x0 x1")
    assert handle(orders, "x0") == ["x0"] * DELIVERIES
    return orders


def test_a_bad_event_holds_up_only_its_own_stream(any_key: Orders) -> None:
    good = [f"s{number}x{version}" for version in range(3) for number in range(20)]
    any_key.add(" ".join([*good[:10], "x0", *good[10:], "x1"]))
    tried = handle(any_key, "x0")
    assert [event for event in tried if event != "x0"] == good and tried.count("x0") == DELIVERIES
    assert any_key.pending(PARKED) == [("x0", PARKED, DELIVERIES)]


def test_only_who_asks_for_parked_events_gets_them(stuck: Orders) -> None:
    assert stuck.pending(PARKED) == [("x0", PARKED, DELIVERIES)] and stuck.group.consumers()[PARKED] == 1
    assert stuck.pending() == [] and stuck.client.ok("XPENDING", stuck.group.key, stuck.name)[0] == 0
    assert stuck.claim("c", "x0 x1") == stuck.claim_all("c") == stuck.read() == ""


def test_a_parked_event_is_tried_again(stuck: Orders) -> None:
    assert stuck.nack("SILENT", "x0") == 1 and stuck.pending(PARKED) == []
    assert handle(stuck, "x0") == ["x0"] * DELIVERIES
    assert stuck.nack("SILENT", "x0") == 1 and handle(stuck, "") == ["x0", "x1"]


def test_all_parked_events_are_tried_again(stuck: Orders) -> None:
    stuck.add("y0")
    assert stuck.read() == "y0" and stuck.nack("FATAL", "y0") == 1
    assert stuck.pending(PARKED) == [("x0", PARKED, DELIVERIES), ("y0", PARKED, 1)]
    assert stuck.client.ok("XGROUP", "DELCONSUMER", stuck.group.key, stuck.name, PARKED) == 2
    assert handle(stuck, "") == ["x0", "x1", "y0"]


def test_a_parked_event_is_skipped(stuck: Orders) -> None:
    assert stuck.ack("x0") == 1 and stuck.pending(PARKED) == []
    assert handle(stuck, "x0") == ["x1"]


# --- XACK beside appends ---


def test_an_event_takes_effect_once(any_key: Orders) -> None:
    any_key.add("a0")
    assert finish_orders(any_key, "a0") is None, "it wasn't given yet"
    any_key.read("slow")
    any_key.claim("quick", "a0")
    assert finish_orders(any_key, "a0") == [b"0-1", 1]
    assert finish_orders(any_key, "a0") is None
    assert any_key.results("a0") == "a0" and any_key.pending() == []


def test_events_take_effect_in_their_order(orders: Orders) -> None:
    orders.add("a0 a1 a2 a3")
    orders.read()
    assert finish_orders(orders, "a1") is None and finish_orders(orders, "a0 a2") is None
    assert finish_orders(orders, "a0") == [b"0-1", 1]
    assert finish_orders(orders, "a0 a1") is None
    both = orders.acknowledgement("a2"), orders.result("a1"), orders.acknowledgement("a1"), orders.result("a2")
    assert exec_or_none(orders.client, *both) == [1, b"1-1", 1, b"2-1"]
    assert orders.results("a0") == "a0 a1 a2" and orders.pending() == [("a3", "c", 1)]


def test_in_a_group_of_a_stream_any_pending_event_may_be_first(either: Client, name: str) -> None:
    group = Group(either, name).create()
    either.pipeline([("XADD", name, "*", "a", "b")] * 2)
    group.read("c")
    done = ("EAPPEND", f"done-{{{name}}}", "Done"), ("XACK", name, "g", "1-1")
    assert exec_or_none(either, *done)[1] == 1 and exec_or_none(either, *done) is None
    assert either.ok("XLEN", f"done-{{{name}}}") == 1 and group.pending() == [Held("0-1", "c", 1)]


def test_a_refused_append_acknowledges_nothing(orders: Orders) -> None:
    orders.add("a0")
    orders.read()
    invoice = orders.result("a0")[1]
    reply = exec_or_none(orders.client, ("XADD", invoice, "7-1", "a", "b"), orders.acknowledgement("a0"))
    assert reply.code == "WRONGVER"
    orders.client.ok("WATCH", orders.stream("a0"))
    orders.add("a1")
    assert finish_orders(orders, "a0") is None
    assert orders.pending() == [("a0", "c", 1)] and orders.results("a0") == ""


def test_the_event_may_have_another_partition_key_than_the_appends(orders: Orders) -> None:
    orders.add("a0 a1 b0 c0")
    orders.read()
    elsewhere = "XADD", ids.stream_in_partition(f"elsewhere{orders.name}", PARTITION + 1), "*", "a", "b"
    assert exec_or_none(orders.client, elsewhere, orders.acknowledgement("a1")) is None, "a0 must come first"
    for append, event in (orders.result("b0"), "a0"), (elsewhere, "a1"):
        assert exec_or_none(orders.client, append, orders.acknowledgement(event)) == [b"0-1", 1]
    assert exec_or_none(orders.client, orders.acknowledgement("c0"), orders.acknowledgement("b0 c0")) == [1, 1]


def test_a_group_that_is_gone_stores_nothing(orders: Orders) -> None:
    orders.add("a0")
    orders.read()
    orders.client.ok("XGROUP", "DESTROY", orders.group.key, orders.name)
    reply = finish_orders(orders, "a0")
    assert reply is None or reply.code == "NOGROUP"
    assert orders.results("a0") == ""


def test_a_repeated_transaction_gets_its_first_answer(orders: Orders) -> None:
    orders.add("a0")
    orders.read()
    commands = orders.result("a0", "IDMP", "billing", "a0"), orders.acknowledgement("a0")
    assert exec_or_none(orders.client, *commands) == exec_or_none(orders.client, *commands) == [b"0-1", 1]
    assert orders.results("a0") == "a0"


def test_events_with_acknowledgements_are_read_like_others(orders: Orders) -> None:
    orders.add("a0")
    orders.read()
    invoice = orders.result("a0")[1]
    append = "XADD", invoice, "*", "event_name", "Sent", "payload", "12.50", "metadata", "{}"
    exec_or_none(orders.client, append, orders.acknowledgement("a0"))
    [(_, fields)] = Group(orders.client, invoice).create().read("c")
    assert [fields[name] for name in ("event_name", "payload", "metadata")] == [b"Sent", b"12.50", b"{}"]
    assert orders.client.ok("EGET", fields["event_id"]) is not None


@pytest.mark.parametrize("command", [
    "XREADGROUP GROUP g c STREAMS s >", "XGROUP CREATE s g 0 MKSTREAM", "XCLAIM s g c 0 0-1", "XAUTOCLAIM s g c 0 0",
    "XNACK s g FAIL IDS 1 0-1",
])
def test_other_changes_of_groups_are_refused_in_a_transaction(client: Client, name: str, command: str) -> None:
    replies = client.pipeline([("MULTI",), ("XADD", name, "*", "a", "b"), command.split(), ("EXEC",)])
    assert [reply.code for reply in replies[2:]] == ["ERR", "EXECABORT"] and client.ok("XLEN", name) == 0
