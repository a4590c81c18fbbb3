"""Tests the settings of a single consumer group: lease, deliveries, backoff, delays, filter, order and start.

An event is delivered again when its lease ends, and is "parked" as a dead letter after MAXDELIVERIES. A group on a `$`
key is "ordered": it withholds an event while an earlier one of the same partition key (or stream, with ORDER STREAM) is
pending. `group.ids()` reads once, by default as ann, and `group.pending()` returns (id, consumer, deliveries). In the
tables, `@` stands for the test's own category.

`$ce-X` has the streams `X-...`, and names with the same text in braces share a partition key. XNACK FAIL counts the
delivery, SILENT doesn't, and FATAL parks the event. `group.delay` is XNACK with DELAY, after which the event's consumer
is "". `group.claim` reads with CLAIM, and returns (id, idle ms, earlier deliveries). A setting of 0 means the default.
A group on a stream has neither a lease nor parking by default."""

import pytest
from support import ids as keys
from support.groups import PARKED, Group
from support.node import wait_for
from support.resp import Error, as_dict
from support.timing import now_ms, wait_until_ms

HOUR_MS = 3_600_000
WEEK_MS = 7 * 24 * HOUR_MS
BLOCK = "BLOCK", 0


@pytest.fixture(scope="module")
def node(start):
    with start({"deletion.streams": "*"}) as made:
        yield made


def add(client, stream, type="E", *fields):
    return client.ok("XADD", stream, "*", "event_name", type, *fields).decode()


def types(entries):
    return sorted(fields["event_name"].decode() for _, fields in entries)


def test_each_group_has_its_own_lease_and_parking(client, category):
    add(client, f"{category}-1")
    quick = Group(client, f"$ce-{category}", "quick").create(0, "LEASE", 100, "MAXDELIVERIES", 2)
    usual = Group(client, f"$ce-{category}", "usual").create()
    before = now_ms()
    [id] = usual.ids()
    assert quick.ids() == [id] and quick.ids("bob", *BLOCK) == [id] and now_ms() - before >= 100
    wait_for("it is parked", lambda: quick.ids() == [] and quick.pending(PARKED) == [(id, PARKED, 2)])
    assert usual.config("LEASE", HOUR_MS, "BACKOFF", 5, 9) == {
        "lease": HOUR_MS, "max-deliveries": 0, "backoff-first": 5, "backoff-max": 9, "filter": [], "order": b"key"}
    assert usual.ids("bob") == []
    assert usual.config("LEASE", 100)["backoff-max"] == 9 and usual.ids("bob", *BLOCK) == [id]
    assert usual.config("LEASE", 0, "BACKOFF", 0, 0) == usual.config() != quick.config()
    assert quick.figures().items() >= {"lease": 100, "max_deliveries": 2, "parked": 1}.items()


def test_a_change_wakes_a_blocked_consumer(node, client, name):
    id, group = add(client, name), Group(client, name).create()
    assert group.ids() == [id]
    with node.client() as waiting:
        waiting.send(*group.reading("bob", *BLOCK))
        wait_for("it waits", lambda: "bob" in group.consumers())
        group.config("LEASE", 100)
        assert waiting.reply()[0][1][0][0] == id.encode()


@pytest.mark.parametrize(("key", "words", "error"), [
    ("$all", "LEASE 99", "100 to 604800000"), ("$all", f"LEASE {WEEK_MS + 1}", "7 days"), ("$all", "LEASE", "none"),
    ("$all", "LEASE -1", "LEASE"), ("$all", "LEASE 100 LEASE 200", "twice"), ("$all", "BACKOFF 9 5", "from 9"),
    ("$all", "MAXDELIVERIES 1000001", "to 1000000"), ("$all", f"BACKOFF 1 {WEEK_MS + 1}", "7 days"),
    ("$all", "BACKOFF 0 5", "at least 1"), ("$all", "ORDER TAG", "KEY or STREAM"), ("s", "ORDER STREAM", "no order"),
    ("s", "EVENT 1 A", "allowed on $all"), ("$et-A", "TAGS a", "allowed on $all"), ("$tag-a", "MATCH a*", "allowed"),
    ("$ce-a", "MATCH a*", "without MATCH"), ("$all", "EVENT 2 A", "expected"), ("$all", "TAGS a OR", "after OR"),
    pytest.param("$all", " ".join(f"MATCH {n}{'x' * 200}" for n in range(21)), "4096", id="large"),
])
def test_a_wrong_setting_names_its_limit_and_creates_nothing(client, name, key, words, error):
    reply = client.cmd("XGROUP", "CREATE", key, name, 0, "MKSTREAM", *words.split())
    assert reply.code == "ERR" and error in reply.text
    assert isinstance(client.cmd("XGROUP", "CONFIG", key, name), Error)


def test_a_wrong_config_changes_nothing(client, name):
    group = Group(client, "$all", name).create("$", "LEASE", 500)
    for words in ("LEASE", 100, "MATCH"), ("ORDER", "STREAM"), ("LEASE", 100, "SOON"), ("MAXDELIVERIES", "x"):
        assert client.cmd("XGROUP", "CONFIG", "$all", name, *words).code == "ERR"
    assert group.config()["lease"] == 500
    assert client.cmd("XGROUP", "CONFIG", "$all", "nobody", "LEASE", 100).code == "NOGROUP"


def test_a_stream_group_redelivers_and_parks_only_if_asked(client, name):
    ids = [add(client, name) for _ in range(3)]
    own, plain = Group(client, name, "own").create(0, "LEASE", 100, "MAXDELIVERIES", 2), Group(client, name).create()
    assert plain.ids() == ids and own.ids("ann", "COUNT", 1) == ids[:1]
    wait_until_ms(now_ms() + 101)
    assert own.ids("ann", "COUNT", 1) == ids[:1]
    wait_until_ms(now_ms() + 101)
    own.config("LEASE", HOUR_MS)
    assert [id for id, _, _ in own.claim("bob", 100)] == ids[1:] and own.nack("FATAL", ids[1]) == 1
    assert [held.id for held in own.pending(PARKED)] == ids[:2] and own.config()["order"] == b"none"
    assert plain.ids("bob") == [] and plain.nack("FATAL", ids[0]) == 1 and plain.pending(PARKED) == []
    assert own.nack("SILENT", ids[1]) == 1 and own.ids() == [ids[1]]
    client.ok("XADD", name, "MAXLEN", 3, "*", "event_name", "E")
    wait_for("a trimmed event isn't parked any more", lambda: own.pending(PARKED) == [])


def test_retries_back_off_and_hold_up_their_stream(client, category):
    """The backoff doubles from its first value up to its maximum."""
    stream = f"{category}-1"
    group = Group(client, f"$ce-{category}").create(0, "BACKOFF", 100, 250, "MAXDELIVERIES", 4)
    add(client, stream, "First"), add(client, stream, "Second")
    [id] = group.ids("ann", "COUNT", 1)
    for wait_ms in 100, 200, 250:
        before = now_ms()
        assert group.nack("FAIL", id) == 1
        assert group.ids("bob", *BLOCK) == [id] and now_ms() - before >= wait_ms
    assert group.nack("FAIL", id) == 1
    assert group.pending(PARKED) == [(id, PARKED, 4)] and group.ids() == []
    assert group.ack(id) == 1 and types(group.read("ann")) == ["Second"]


def test_a_delay_holds_up_only_its_own_stream(node, client, category):
    group = Group(client, f"$ce-{category}").create()
    add(client, f"{category}-1", "Delayed")
    [id] = group.ids()
    assert group.delay(HOUR_MS, id) == 1
    add(client, f"{category}-1", "Behind"), add(client, f"{category}-2", "Other")
    assert types(group.read_all("ann")) == ["Other"] and (id, "", 1) in group.pending()
    assert group.figures()["delayed"] == 1
    wait_for("the metric shows it", lambda: node.total("group_delayed") > 0)
    assert client.ok("XCLAIM", group.key, "g", "bob", 0, id) == []
    assert id.encode() not in client.ok("XAUTOCLAIM", group.key, "g", "bob", 0, 0, "JUSTID")[1]
    assert id not in [got for got, _, _ in group.claim("bob", 0)]
    with node.client() as waiting:
        waiting.send(*group.reading("eve", *BLOCK))
        wait_for("it waits", lambda: "eve" in group.consumers())
        assert group.delay(0, id) == 1
        assert waiting.reply()[0][1][0][0] == id.encode()
    assert group.delay(HOUR_MS, id) == 1 and group.ack(id) == 1 and types(group.read("ann")) == ["Behind"]


def test_a_silent_delay_costs_no_delivery(client, name):
    id, group = add(client, name), Group(client, name).create()
    assert group.ids() == [id] and group.delay(HOUR_MS, id, "SILENT") == 1
    assert group.pending() == [(id, "", 0)] and group.ids() == []
    before = now_ms()
    assert group.delay(80, id, "SILENT") == 1
    assert group.ids("bob", *BLOCK) == [id] and now_ms() - before >= 80 and group.pending() == [(id, "bob", 1)]
    for mode, ms in ("FAIL", WEEK_MS + 1), ("FAIL", -1), ("FAIL", "soon"), ("FATAL", 5):
        assert "DELAY" in client.cmd("XNACK", name, "g", mode, "IDS", 1, id, "DELAY", ms).text
    assert group.pending() == [(id, "bob", 1)]


@pytest.mark.parametrize(("key", "words", "wanted"), [
    ("$all", "MATCH @a-*", "A1 A2"), ("$all", "MATCH @a-* MATCH @b-1 EVENT 2 A1 B1", "A1 B1"),
    ("$all", "TAGS @x,@y OR EVENT 1 B1 TAGS @x", "A2 B1"), ("$ce-@a", "TAGS @x", "A2"), ("$ce-@b", "EVENT 1 B2", "B2"),
    ("$partition-21", "MATCH @b-*", "B1 B2"), ("$partition-21", "EVENT 1 A1 OR TAGS @y", "A1 A2"),
])
def test_a_filter_decides_the_events_and_the_lag(client, category, key, words, wanted):
    words = words.replace("@", category).split()
    group = Group(client, key.replace("@", category), category).create("$", *words)
    for stream, type, tags in ("a-1", "A1", "z"), ("a-2", "A2", "@x,@y"), ("b-1", "B1", "@x"), ("b-2", "B2", "z"):
        add(client, f"{{{keys.key_for_partition(21)}}}{category}{stream}", type, "tags", tags.replace("@", category))
    assert group.config()["filter"] == [word.encode() for word in words]
    assert group.info()["lag"] == len(wanted.split())
    assert types(group.read_all("ann")) == wanted.split() and group.info()["lag"] == 0


def test_a_filtered_group_wakes_for_its_events(node, client, category):
    group = Group(client, "$all", category).create("$", "EVENT", 1, category)
    with node.client() as waiting:
        waiting.send(*group.reading("ann", *BLOCK))
        wait_for("it waits", lambda: "ann" in group.consumers())
        add(client, "other"), add(client, "other", category)
        [(_, fields)] = waiting.reply()[0][1]
        assert as_dict(fields)["event_name"] == category.encode()


def test_order_stream_lets_workers_share_a_partition_key(client, category):
    group = Group(client, f"$ce-{category}").create(0, "ORDER", "STREAM")
    client.pipeline([("XADD", f"{category}-{n % 50}{{school}}", "*", "event_name", "E") for n in range(150)])
    assert group.config()["order"] == b"stream"
    [(parked, fields)] = group.read("ann", "COUNT", 1)
    assert group.nack("FATAL", parked) == 1
    seen, first_round = {}, None
    while batches := [got for worker in "abcd" if (got := group.read(worker, "COUNT", 5))]:
        first_round = first_round or len(batches)
        for id, event in (entry for batch in batches for entry in batch):
            seen.setdefault(event["stream_id"], []).append(int(event["stream_version"]))
            group.ack(id)
    assert first_round == 4 and len(seen) == 49 and fields["stream_id"] not in seen
    assert all(versions == [0, 1, 2] for versions in seen.values())
    assert client.ok("XDEL", fields["stream_id"], "0-1") == 1 and len(group.drain()) == 2


def test_a_transaction_acknowledges_in_the_order_of_each_stream(client, category):
    """In a transaction, XACK is a guard: EXEC returns null while an earlier event of that stream is pending."""
    group = Group(client, f"$ce-{category}").create(0, "ORDER", "STREAM")
    for n in 1, 2, 2, 3:
        add(client, f"{category}-{n}{{school}}")
    one, two, behind_two, three = group.ids()

    def commit(stream, id):
        return client.pipeline([("MULTI",), ("XADD", stream, "*", "event_name", "Done"),
                                ("XACK", group.key, "g", id), ("EXEC",)])[-1]

    assert not commit("done{school}", behind_two)
    assert commit("done{school}", two)[1] == commit("done{school}", behind_two)[1] == 1
    assert commit("done{elsewhere}", three)[1] == 1 and [held.id for held in group.pending()] == [one]


def test_claim_only_shortens_the_lease_of_an_ordered_group(client, category):
    group = Group(client, f"$ce-{category}").create(0, "MAXDELIVERIES", 2, "LEASE", HOUR_MS)
    add(client, f"{category}-1"), add(client, f"{category}-1")
    first, _ = (id for id, _, _ in group.claim("ann", 0))
    [(id, idle, earlier)] = group.claim("bob", 50, *BLOCK)
    assert (id, earlier) == (first, 1) and idle >= 50
    assert group.claim("eve", 0) == [] and group.pending(PARKED) == [(first, PARKED, 2)]


def test_a_group_begins_at_an_id_a_position_or_a_time(client, category):
    """The group starts after the given point. An id of XRANGE on this key is a position in the global order, `MS-REST`.
    "20-6" has the form of the group's own ids, which are no start."""
    key, times = f"$ce-{category}", []
    for n in range(40):
        add(client, f"{category}-{n % 13}", f"E{n:02}")
        times.append(wait_until_ms(now_ms() + 1))
    id = client.ok("XRANGE", key, "-", "+")[17][0].decode()
    ms, rest = map(int, id.split("-"))
    group = Group(client, key).create(id)
    for start, first in (None, 18), (ms * 10**6 + rest, 18), (ms * 10**6 + rest - 1, 17), (times[30], 31), (0, 0):
        if start is not None:
            client.ok("XGROUP", "SETID", key, "g", start)
        assert group.info()["lag"] == 40 - first
        assert types(group.read_all("ann")) == [f"E{n:02}" for n in range(first, 40)]
    for start, error in (now_ms() + HOUR_MS, "future"), ("20-6", "at 0 or"), (now_ms() // 1000, "seconds"):
        assert error in client.cmd("XGROUP", "CREATE", key, "other", start).text
    assert "future" in client.cmd("XGROUP", "CREATE", f"{category}-1", "g", now_ms() + HOUR_MS).text
    partition = as_dict(client.ok("EAPPEND", f"{category}-1", "Last"))["partition_id"]
    assert types(Group(client, f"$partition-{partition}", category).create(times[-1]).read_all("ann")) == ["Last"]
