"""Tests what consumer groups do beyond Redis: keys with `$`, limits, blocked reads, permissions and metrics.

A group can read a stream, `$partition-N`, `$all`, a category (`$ce-NAME`, the streams `NAME-...` and `NAME:...`) or an
event type (`$et-NAME`). The last three span partitions, and their ids are `PARTITION-N`, where N is the sequence plus
1. One reply has events of only one bucket, so `read_all` repeats the read. PARKED is the consumer that has a group's
dead letters.

tests/wire/test_side_by_side.py compares groups on a stream with Redis, and test_groups_ordered.py tests their order.

The node has 32 partitions in 4 buckets, each with its own log and process. `append_each` appends one event to each
stream, and returns the replies. `overview` parses `INFO groups`. XNACK FAIL or SILENT releases an event, and FATAL
parks it. `either` is a connection in RESP2 or RESP3."""

import signal
import socket
import struct
from collections.abc import Callable, Iterator

import pytest
from shared.metrics import blocked_clients, metrics_of, metrics_text, promtool
from shared.replies import error_of
from shared.streams import append_each
from shared.users import Users
from support import ids
from support.groups import PARKED, Group, Held, entries_of, overview
from support.node import Node, wait_for
from support.resp import Client, Error, encode

REPLY_BYTES = 1 << 20


@pytest.fixture(scope="module")
def node(start: Callable[..., Node]) -> Iterator[Node]:
    node = start({"network.reply_bytes": REPLY_BYTES})
    yield node
    node.stop()


def streams_of(entries: list[tuple[str, dict[str, bytes]]]) -> list[str]:
    return sorted(fields["stream_id"].decode() for _, fields in entries)


# --- keys ---


def test_each_key_has_its_events_and_ids(either: Client, category: str) -> None:
    inside = [f"{category}-{number}" for number in range(40)] + [f"{category}:7", f"{category}-a-b"]
    outside = [category, f"{category}s-1", f"x{category}-1"]
    partition = ids.partition_of(ids.default_key(inside[0]))
    keys = "$all", f"$ce-{category}", f"$et-{category}", f"$partition-{partition}"
    everything, of_category, of_name, of_partition = (Group(either, key, category).create("$") for key in keys)
    stored = append_each(either, *inside, *outside) + append_each(either, f"other{category}", event=category)
    names = [*inside, *outside, f"other{category}"]
    places = [(event["partition_id"], event["partition_sequence"]) for event in stored]
    many = {f"{number}-{sequence + 1}": name for (number, sequence), name in zip(places, names)}

    def given(group: Group) -> dict[str, str]:
        return {id: fields["stream_id"].decode() for id, fields in group.read_all("c")}

    assert given(everything) == many
    assert given(of_category) == {id: name for id, name in many.items() if name in inside}
    assert given(of_name) == {id: name for id, name in many.items() if name == f"other{category}"}
    assert given(of_partition) == {
        f"{sequence}-1": name for (number, sequence), name in zip(places, names) if number == partition
    }
    assert everything.ack(*many) == len(many) and everything.pending() == []
    assert len(of_category.pending()) == len(inside), "groups know nothing of each other"


def test_events_have_the_fields_that_xread_gives(either: Client, category: str) -> None:
    stream = f"{category}-1"
    partition = f"$partition-{ids.partition_of(ids.default_key(stream))}"
    groups = [Group(either, key, category).create("$") for key in (stream, partition, f"$ce-{category}")]
    either.ok("XADD", stream, "*", "event_name", "Paid", "payload", b"\x00\xff", "metadata", "{}")
    either.ok("XADD", stream, "*", "own", "field")
    of_stream, of_partition, of_category = (either.ok(*group.reading("c")) for group in groups)
    assert of_stream == either.ok("XREAD", "STREAMS", stream, 0)
    assert of_partition[0][1] == either.ok("XREVRANGE", partition, "+", "-", "COUNT", 2)[::-1]
    assert of_category[0][0] == f"$ce-{category}".encode()
    assert [fields for _, fields in of_category[0][1]] == [fields for _, fields in of_partition[0][1]]


def test_a_pattern_in_a_category_is_plain_text(client: Client, category: str) -> None:
    group = Group(client, f"$ce-{category}*[a]").create("$")
    append_each(client, f"{category}xa-1", f"{category}*[a]-1")
    assert streams_of(group.read_all("c")) == [f"{category}*[a]-1"]


def test_a_group_of_many_partitions_begins_first_or_last(either: Client, category: str) -> None:
    key, streams = f"$ce-{category}", [f"{category}-{number}" for number in range(20)]
    append_each(either, *streams)
    assert error_of(either, "XGROUP", "CREATE", key, "g", "3-1").startswith("ERR ")
    assert either.ok("XGROUP", "CREATE", key, "g", 0, "ENTRIESREAD", 7) == b"OK"
    assert error_of(either, "XGROUP", "CREATE", key, "g", "$") == "BUSYGROUP Consumer Group name already exists"
    group = Group(either, key)
    assert streams_of(group.read_all("c")) == sorted(streams)
    assert error_of(either, "XGROUP", "SETID", key, "g", "3-1").startswith("ERR ")
    assert len(group.pending()) == 20

    assert either.ok("XGROUP", "SETID", key, "g", "$") == b"OK"
    assert group.pending() == [] and group.read_all("c") == []
    assert either.ok("XGROUP", "SETID", key, "g", 0) == b"OK"
    assert streams_of(group.read_all("c")) == sorted(streams)
    assert {held.deliveries for held in group.pending()} == {1}

    assert [either.ok("XGROUP", "DESTROY", key, "g") for _ in range(2)] == [1, 0]
    assert either.ok("XINFO", "GROUPS", key) == []
    assert error_of(either, *group.reading("c")).startswith(f"NOGROUP No such key '{key}' or consumer group 'g'")
    assert group.create().pending() == [], "a group of the same name is a new one"


def test_a_group_of_a_partition_begins_anywhere(client: Client, name: str) -> None:
    first, second, third = (f"{event['partition_sequence']}-1" for event in append_each(client, name, name, name))
    group = Group(client, f"$partition-{ids.partition_of(ids.default_key(name))}", name).create(first)
    assert [id for id, _ in group.read("c")] == [second, third]
    client.ok("XGROUP", "SETID", group.key, name, second)
    assert group.pending() == [] and [id for id, _ in group.read("c")] == [third]
    assert group.info()["last-delivered-id"] == third.encode()


def test_what_is_pending_in_many_partitions_is_one_list(either: Client, category: str) -> None:
    group = Group(either, f"$ce-{category}").create("$")
    append_each(either, *(f"{category}-{number}" for number in range(60)))
    anns = [id for id, _ in group.read("ann")]
    bobs = [id for id, _ in group.read_all("bob")]
    everything = sorted(anns + bobs, key=lambda id: [int(part) for part in id.split("-")])
    key, first, last = group.key, everything[0].encode(), everything[-1].encode()
    holders = [[b"ann", b"%d" % len(anns)], [b"bob", b"%d" % len(bobs)]]
    assert either.ok("XPENDING", key, "g") == [60, first, last, holders]
    assert [held.id for held in group.pending()] == everything
    assert {held.id for held in group.pending("ann")} == set(anns)
    page = either.ok("XPENDING", key, "g", "(" + everything[9], everything[40], 25)
    assert [line[0].decode() for line in page] == everything[10:35]
    assert either.ok("XGROUP", "CREATECONSUMER", key, "g", "cat") == 1
    assert either.ok("XGROUP", "CREATECONSUMER", key, "g", "cat") == 0
    assert group.consumers() == {"ann": len(anns), "bob": len(bobs), "cat": 0}
    assert [group.info()[field] for field in ("consumers", "pending", "lag")] == [3, 60, 0]

    claimed, cursor = [], b"0"
    for _ in everything:
        cursor, some, _ = either.ok("XAUTOCLAIM", key, "g", "cat", 0, cursor, "COUNT", 7, "JUSTID")
        assert len(some) <= 7
        claimed += [id.decode() for id in some]
        if cursor == b"0-0":
            break
    assert sorted(claimed) == sorted(everything), "the cursor leads to each event once"
    assert sorted(either.ok("XCLAIM", key, "g", "ann", 0, *everything, "JUSTID")) == sorted(map(str.encode, everything))
    assert either.ok("XGROUP", "DELCONSUMER", key, "g", "ann") == 60
    assert {held.consumer for held in group.pending()} == {""} and "ann" not in group.consumers()
    assert group.nack("SILENT", *everything, "0-999999", "99-1") == 60
    assert group.ack("0-0", "0-999999", "99-1") == 0


@pytest.mark.parametrize("key", ["$unknown", "$partition-32", "$partition-x", "$ce-", "$et-"])
def test_a_key_that_is_none(client: Client, key: str) -> None:
    assert "$all, $partition-N" in error_of(client, "XGROUP", "CREATE", key, "g", 0, "MKSTREAM")
    error_of(client, *Group(client, key).reading("c"))


def test_names_of_consumers_have_no_dollar_first(either: Client, name: str) -> None:
    group = Group(either, name).create()
    append_each(either, name)
    group.read("c")
    for consumer in PARKED, "$other":
        for command in (
            group.reading(consumer),
            ("XGROUP", "CREATECONSUMER", name, "g", consumer),
            ("XCLAIM", name, "g", consumer, 0, "0-1"),
            ("XAUTOCLAIM", name, "g", consumer, 0, 0),
        ):
            assert "$" in error_of(either, *command)
    assert group.consumers() == {"c": 1}


def test_names_that_are_too_long(client: Client, name: str) -> None:
    group = Group(client, name).create()
    error_of(client, "XGROUP", "CREATE", name, "g" * 100000, 0)
    error_of(client, *group.reading("c" * 100000))
    error_of(client, "XGROUP", "CREATE", "$ce-" + "c" * 100000, "g", 0)
    assert len(client.ok("XINFO", "GROUPS", name)) == 1


# --- answers ---


def test_an_answer_has_1000_events_at_most(client: Client, name: str) -> None:
    client.pipeline([("XADD", name, "*", "a", "b")] * 2100)
    group = Group(client, name).create()
    assert [len(group.read("c", *count)) for count in ([], ["COUNT", 5000], [])] == [1000, 1000, 100]
    assert len(group.read("c", start="0")) == 1000


def test_what_an_answer_has_no_room_for_is_not_given(client: Client, name: str) -> None:
    client.pipeline([("XADD", name, "*", "a", "x" * (REPLY_BYTES // 4))] * 10)
    group = Group(client, name).create()
    first = group.read("ann")
    assert 1 <= len(first) <= 4 and [held.id for held in group.pending()] == [id for id, _ in first]
    assert [id for id, _ in first + group.read_all("bob")] == [f"{version}-1" for version in range(10)]
    assert {held.deliveries for held in group.pending()} == {1}


def test_several_keys(either: Client, category: str) -> None:
    keys = [f"{category}-1", f"quiet{category}", f"$ce-{category}"]
    for key in keys:
        Group(either, key).create("$")
    append_each(either, keys[0])
    reply = either.ok("XREADGROUP", "GROUP", "g", "c", "STREAMS", *keys, ">", ">", ">")
    assert [(key.decode(), len(entries)) for key, entries in reply] == [(keys[0], 1), (keys[2], 1)]


def test_a_missing_group_hides_no_events_of_another_key(client: Client, name: str) -> None:
    group = Group(client, name).create()
    append_each(client, name)
    error = error_of(client, "XREADGROUP", "GROUP", "g", "c", "STREAMS", name, f"{name}-b", ">", ">")
    assert error.startswith("NOGROUP")
    assert [id for id, _ in group.read("c")] == ["0-1"]


@pytest.mark.parametrize("id_b", [">", "0"])
def test_no_error_replaces_events_that_were_read_with_noack(client: Client, name: str, id_b: str) -> None:
    """They can't be given back, so the second key's error comes only when the first has nothing."""
    Group(client, name).create()
    append_each(client, name)
    command = "XREADGROUP", "GROUP", "g", "c", "NOACK", "STREAMS", name, f"{name}-b", ">", id_b
    assert [id for id, _ in entries_of(client.ok(*command))] == ["0-1"]
    assert error_of(client, *command).startswith("NOGROUP")


@pytest.mark.slow
@pytest.mark.parametrize("key", ["large-0", "large-" + "0" * 200, "$ce-large"], ids=["stream", "long name", "category"])
def test_a_sweep_of_xautoclaim_reaches_what_a_full_reply_left_out(start: Callable[..., Node], key: str) -> None:
    """A long name ends the bucket's reading before its reply is full."""
    with start({"network.reply_bytes": 1 << 20}).client() as client:
        group = Group(client, key).create("$")
        client.pipeline([("XADD", f"large-{number}" if key[0] == "$" else key, "*", "payload", "x" * 5000)
                         for number in range(900)])
        pending = {id for _ in range(40) for id in group.ids("ann")}
        claimed, cursor = set(), None
        while cursor != b"0-0":
            cursor, found, _ = client.ok("XAUTOCLAIM", key, "g", "bob", 0, cursor or 0, "COUNT", 1000)
            claimed |= {id.decode() for id, _ in found}
        assert claimed == pending and len(pending) == 900


def test_commands_of_a_pipeline_keep_their_order(client: Client, category: str) -> None:
    group, stream = Group(client, f"$ce-{category}"), f"{category}-1"
    replies = client.pipeline([
        ("XGROUP", "CREATE", group.key, "g", "$"),
        *[("XADD", stream, "*", "n", number) for number in range(30)],
        group.reading("c", "COUNT", 1),
    ])
    for number in range(30):
        [(id, fields)] = entries_of(replies[-1])
        assert fields["n"] == b"%d" % number
        replies = client.pipeline([("XACK", group.key, "g", id), ("XPENDING", group.key, "g"),
                                   group.reading("c", "COUNT", 1)])
        assert replies[0] == 1 and replies[1][0] == 0


def test_an_approximate_limit_removes_nothing(either: Client, name: str) -> None:
    """This node allows no deletion. An XADD with `~` then appends without trimming, and an exact trim is refused."""
    for limit in [("MAXLEN", "~", 1), ("MINID", "~", "5-0"), ("MAXLEN", "~", 0, "LIMIT", 100)] * 100:
        either.send("XADD", name, *limit, "*", "a", "b")
    assert [either.reply() for _ in range(300)] == [b"%d-1" % version for version in range(300)]
    for limit in ("MAXLEN", 1), ("MAXLEN", "=", 1), ("MINID", 1):
        assert "deletion.streams" in error_of(either, "XADD", name, *limit, "*", "a", "b")
    assert len(either.ok("XRANGE", name, "-", "+")) == 300


# --- waiting ---


@pytest.fixture(params=["{}-1", "$ce-{}", "$et-{}"])
def group(client: Client, category: str, request: pytest.FixtureRequest) -> Group:
    """A group of each kind. Each gets the events that `happen` appends."""
    return Group(client, request.param.format(category), category).create("$")


def happen(group: Group) -> None:
    append_each(group.client, f"{group.name}-1", event=group.name)


def wait(node: Node, group: Group, *consumers: Client) -> None:
    for number, consumer in enumerate(consumers):
        consumer.send(*group.reading(f"c{number}", "COUNT", 1, "BLOCK", 0))
    wait_for("they wait", lambda: blocked_clients(node) == len(consumers))


def test_an_append_wakes_a_consumer(node: Node, group: Group, either: Client) -> None:
    assert entries_of(either.ok(*group.reading("c0", "BLOCK", 1))) == []
    wait(node, group, either)
    append_each(group.client, f"other{group.name}")
    happen(group)
    [(id, fields)] = entries_of(either.reply())
    assert fields["event_name"] == group.name.encode() and group.pending() == [Held(id, "c0", 1)]


def test_each_waiting_consumer_gets_an_event_of_its_own(node: Node, client: Client, category: str) -> None:
    group = Group(client, f"$ce-{category}").create("$")
    consumers = [node.client() for _ in range(12)]
    wait(node, group, *consumers)
    streams = [f"{category}-{number}" for number in range(12)]
    append_each(client, *streams)
    assert streams_of([entry for consumer in consumers for entry in entries_of(consumer.reply())]) == sorted(streams)
    for consumer in consumers:
        consumer.close()


def test_what_is_given_back_reaches_a_waiting_consumer(node: Node, group: Group, either: Client) -> None:
    happen(group)
    [entry] = group.read("first")
    wait(node, group, either)
    assert group.nack("FAIL", entry[0]) == 1
    assert entries_of(either.reply()) == [entry]


def test_who_waits_hears_that_the_group_is_gone(node: Node, group: Group) -> None:
    with node.client() as first, node.client() as second:
        wait(node, group, first, second)
        group.client.ok("XGROUP", "DESTROY", group.key, group.name)
        assert first.reply().code == second.reply().code == "NOGROUP"


def test_a_consumer_that_has_left_gets_nothing(node: Node, group: Group) -> None:
    with node.client() as leaving:
        wait(node, group, leaving)
    wait_for("it has left", lambda: blocked_clients(node) == 0)
    happen(group)
    [(id, _)] = wait_for("the event", lambda: group.read("next"))
    assert group.pending() == [Held(id, "next", 1)]


def test_an_answer_that_nobody_takes_is_given_back(node: Node, client: Client, name: str) -> None:
    """The client resets its connection while the paused bucket has its read. That delivery must not count."""
    group = Group(client, name).create()
    bucket = append_each(client, name)[0]["partition_id"] % 4
    node.kill_child(bucket, signal.SIGSTOP)
    try:
        with node.client() as leaving:
            leaving.send_raw(encode("CLIENT", "SETNAME", name) + encode(*group.reading("gone")))
            assert leaving.reply() == b"OK"
            leaving.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        wait_for("it has left", lambda: name.encode() not in client.ok("CLIENT", "LIST"))
    finally:
        node.kill_child(bucket, signal.SIGCONT)
    wait_for("the event", lambda: group.read("next"))
    assert group.pending() == [Held("0-1", "next", 1)]


# --- rights ---

# Each command, and whether it needs the permission to read its key, to write it, or both.
RIGHTS = {
    "XGROUP CREATECONSUMER KEY g c": "W",
    "XGROUP SETID KEY g 0": "W",
    "XGROUP CREATE KEY other 0": "W",
    "XGROUP DESTROY KEY other": "W",
    "XGROUP DELCONSUMER KEY g c": "W",
    "XACK KEY g 0-1": "W",
    "XNACK KEY g FAIL IDS 1 0-1": "W",
    "XREADGROUP GROUP g c STREAMS KEY >": "R",
    "XREADGROUP GROUP STREAMS STREAMS COUNT 1 STREAMS open KEY 0 0": "R",
    "XPENDING KEY g": "R",
    "XINFO GROUPS KEY": "R",
    "XINFO CONSUMERS KEY g": "R",
    "XCLAIM KEY g c 0 0-1": "RW",
    "XAUTOCLAIM KEY g c 0 0": "RW",
}


@pytest.mark.slow
def test_rights_count_for_the_key(users: Callable[..., Users]) -> None:
    rules = {"R": "%R~order-1 %R~$ce-order", "W": "%W~order-1 %W~$ce-order", "RW": "~order-1 ~$ce-order", "": ""}
    ours = users("".join(f"user has{has} on nopass +@all ~open ~order-2 {keys}\n" for has, keys in rules.items()))
    with ours.client() as admin:
        append_each(admin, "order-1")
        for key in "order-1", "$ce-order", "open":
            Group(admin, key).create()
            Group(admin, key, "STREAMS").create()
    for has in rules:
        with ours.client(f"has{has}", "any") as client:
            for line, needs in RIGHTS.items():
                for key in "order-1", "$ce-order":
                    reply = client.cmd(*line.replace("KEY", key).split())
                    code = reply.code if isinstance(reply, Error) else None
                    assert code == (None if needs in has else "NOPERM"), (has, line, key, reply)
            for key in "$all", "$et-Happened", "$partition-0":
                assert error_of(client, *Group(client, key).reading("c")).startswith("NOPERM")
            seen = {key for key, _ in overview(client)}
            assert seen == ({b"open", b"order-1", b"$ce-order"} if has else {b"open"}), "as SCAN shows names"


@pytest.mark.slow
def test_an_acknowledgement_in_a_transaction_needs_its_right(users: Callable[..., Users]) -> None:
    ours = users("user worker on nopass +@all ~invoice-* %R~$ce-order\n")
    with ours.client() as admin, ours.client("worker", "any") as client:
        append_each(admin, "order-1")
        Group(admin, "$ce-order").create()
        [(id, _)] = Group(client, "$ce-order").read("c")
        replies = client.pipeline(
            [("MULTI",), ("XADD", "invoice-{order-1}", "*", "a", "b"), ("XACK", "$ce-order", "g", id), ("EXEC",)]
        )
        assert [reply.code for reply in replies[2:]] == ["NOPERM", "EXECABORT"]
        assert len(Group(admin, "$ce-order").pending()) == 1


# --- what operators see ---


@pytest.mark.slow
def test_figures_show_a_parked_event(start: Callable[..., Node]) -> None:
    def figure(name: str) -> float | None:
        return metrics_of(node).get(f'group_{name}{{group="$ce-order billing"}}')

    with start() as node, node.client() as client:
        assert overview(client) == {}
        group = Group(client, "$ce-order", "billing").create()
        append_each(client, *(f"order-{number}" for number in range(20)))
        done, parked, *_ = given = group.read("ann") + group.read_all("bob")
        assert len(given) == 20 and group.ack(done[0]) == group.nack("FATAL", parked[0]) == 1
        append_each(client, parked[1]["stream_id"].decode(), "order-20", "order-21")
        # The lag is the two new streams' events, and the one that waits behind the parked event.
        line = overview(client)[b"$ce-order", b"billing"]
        assert line.pop("oldest_ms") >= 0 and line == {"consumers": 2, "lag": 3, "pending": 18, "parked": 1}
        wanted = {"lag_events": 3, "pending_events": 18, "parked_events": 1, "acknowledged_events_total": 1}
        wait_for("the figures", lambda: {name: figure(name) for name in wanted} == wanted)
        wait_for("the oldest event ages", lambda: figure("oldest_seconds") > 0)
        assert overview(client)[b"$ce-order", b"billing"]["oldest_ms"] > 0

        client.ok("XGROUP", "DESTROY", "$ce-order", "billing")
        assert overview(client) == {}
        wait_for("its figures are gone", lambda: figure("parked_events") is None)


def test_names_stay_text_in_figures(node: Node, client: Client) -> None:
    key, name = 'a b,c=d%41"\\é'.encode(), b'x\r\ngroup9:key=y "} 1\\\x00\xff'
    client.ok("XGROUP", "CREATE", key, name, "$", "MKSTREAM")
    assert overview(client)[key, name] == {"consumers": 0, "lag": 0, "pending": 0, "parked": 0, "oldest_ms": 0}
    wait_for("its figures", lambda: 'group="a b,c=d' in metrics_text(node) or 'group="a%20b' in metrics_text(node))
    promtool("check", "metrics", text=metrics_text(node))
