"""Tests reading by tags: EQUERY, the filter TAGS, and the keys `$tag-TAG` with their subscriptions and groups.

EQUERY searches the events of one partition key. Its query is a list of "items" joined by OR, and an event matches an
item if it has one of its types and all of its tags. A page's `position` tells how far in the global order the search
has come. The tests identify events by their positions. docs/guides/tags.md has the contract. A hash tag in braces in a
stream's name selects its partition key. A forward search that reaches the end returns the position of the partition's
newest event, `school.end`. `ordered.read_all`, `scan_all` and `pushed` get a key's events by XRANGE, ESCAN and a
subscription. `Group` is a consumer group."""

import itertools
import random
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

import pytest
from shared.replies import error_of
from shared.users import Users, digest
from support import ids, ordered
from support.cluster import three_nodes
from support.groups import Group, entries_of
from support.node import Node, wait_for
from support.resp import Client, Error, as_dict

NUMBERS = itertools.count()
BOTH_PROTOCOLS = pytest.mark.parametrize("protocol", [2, 3])
Item = tuple[Sequence[str], Sequence[str]]  # event types, tags


class Event(NamedTuple):
    position: int
    stream: str
    name: str
    tags: str


class Page(NamedTuple):
    has_more: bool
    position: int | None
    events: list[int]  # their positions


def append(client: Client, events: Iterable[tuple[str, str, str]], payload: bytes = b"") -> list[Event]:
    """Appends (stream, event type, tags) triples, and returns them with their positions."""
    wanted, stored = list(events), []
    for at in range(0, len(wanted), ordered.PIPELINE):
        part = wanted[at : at + ordered.PIPELINE]
        replies = client.pipeline(("EAPPEND", stream, name, "TAGS", tags, "PAYLOAD", payload)
                                  for stream, name, tags in part)
        for one, reply in zip(part, replies, strict=True):
            assert not isinstance(reply, Error), reply
            stored.append(Event(int(as_dict(reply)["position"]), *one))
    return stored


def page_of(reply: object) -> Page:
    page = as_dict(reply)
    assert list(page) == ["has_more", "position", "events"]
    position = None if page["position"] is None else int(page["position"])
    return Page(bool(page["has_more"]), position, [int(as_dict(event)["position"]) for event in page["events"]])


def query(client: Client, *args: object) -> Page:
    return page_of(client.ok("EQUERY", *args))


def query_all(client: Client, key: str, *args: object, reverse: bool = False) -> list[int]:
    """Returns the positions of all matches, from all pages."""
    page = query(client, key, *(("BEFORE", "+") if reverse else ()), *args)
    found = list(page.events)
    while page.has_more:
        page = query(client, key, "BEFORE" if reverse else "AFTER", page.position, *args)
        found += page.events
    return found


def words_of(items: Sequence[Item]) -> list[object]:
    words: list[object] = []
    for names, tags in items:
        words += ["OR", *(("EVENT", len(names), *names) if names else ()), *(("TAGS", ",".join(tags)) if tags else ())]
    return words[1:]


def matching(events: Iterable[Event], items: Sequence[Item]) -> list[int]:
    """Returns the positions that a brute-force search finds."""
    return sorted(event.position for event in events if not items or any(
        (not names or event.name in names) and set(tags) <= set(event.tags.split(",")) for names, tags in items))


def positions(events: Iterable[Event | ordered.Stored]) -> list[int]:
    return [event.position for event in events]


def neighbour_of(text: str) -> str:
    """Returns a hash tag of another partition key in the same partition."""
    partition = ids.partition_of(ids.default_key(text))
    return ids.stream_in_partition(f"beside-{text}", partition)


class School:
    """A partition key with five events. A sixth, `other`, has the same partition and tags, but another key."""

    def __init__(self, client: Client) -> None:
        self.text = f"school{next(NUMBERS)}"
        self.key = f"{{{self.text}}}"
        self.events = append(client, [
            (self.text, "Opened", "course:1"),
            (f"student-7{self.key}", "Joined", "course:1,student:7"),
            (self.text, "Joined", "student:8,course:2"),
            (self.text, "Closed", ""),
            (f"student-7{self.key}", "Left", "student:7,course:1"),
        ])
        [self.other] = append(client, [(neighbour_of(self.text), "Joined", "course:1,student:7")])
        self.end = self.other.position

    def at(self, *indexes: int) -> list[int]:
        return [self.events[index].position for index in indexes]


@pytest.fixture
def school(client: Client) -> School:
    return School(client)


@pytest.fixture
def tag() -> str:
    """A tag that no other test uses."""
    return f"customer:{next(NUMBERS)}"


def spread(client: Client, tag: str, count: int = 24) -> list[Event]:
    """Appends to all buckets. Returns the events that have the tag, which are two in three."""
    stored = append(client, [(f"{('order', 'cart')[i % 2]}-{i}", ("Paid", "Paid", "Seen", "Seen")[i % 4],
                              (tag, f"red,{tag}", f"red,{tag}0")[i % 3]) for i in range(count)])
    return sorted(event for event in stored if tag in event.tags.split(","))


# --- EQUERY ---


@BOTH_PROTOCOLS
def test_what_matches(node: Node, school: School, protocol: int) -> None:
    with node.client(protocol) as client:
        for words, indexes in [
            ((), (0, 1, 2, 3, 4)),
            (("TAGS", "course:1"), (0, 1, 4)),
            (("tags", "student:7,course:1"), (1, 4)),
            (("TAGS", "course:1,course:2"), ()),
            (("TAGS", "course"), ()),
            (("EVENT", 2, "Closed", "Joined"), (1, 2, 3)),
            (("EVENT", 1, "Joined", "TAGS", "course:1"), (1,)),
            (("TAGS", "course:1", "EVENT", 1, "Joined"), (1,)),
            (("TAGS", "course:1", "OR", "TAGS", "student:7", "OR", "EVENT", 1, "Closed"), (0, 1, 3, 4)),
            (("MATCH", "student-*"), (1, 4)),
            (("MATCH", "nothing", "MATCH", school.text, "TAGS", "course:1", "OR", "TAGS", "course:2"), (0, 2)),
            (("EVENT", 2, "OR", "TAGS"), ()),
        ]:
            assert query(client, school.key, *words) == (False, school.end, school.at(*indexes)), words


def test_another_key_is_not_seen(client: Client, school: School) -> None:
    """The other key has the same partition and the same tags."""
    assert query(client, f"{{{school.other.stream}}}", "TAGS", "course:1").events == [school.other.position]
    assert query(client, f"{{{school.other.stream}}}", "EVENT", 1, "Joined").events == [school.other.position]


def test_a_key_may_be_a_uuid(client: Client, school: School) -> None:
    assert query(client, ids.default_key(school.text), "TAGS", "course:2").events == school.at(2)
    key = ids.key_for_partition(7, salt=next(NUMBERS))
    stored = append(client, [(f"{{{key}}}cart", "Paid", "a")])
    assert query(client, key, "TAGS", "a").events == positions(stored)


@BOTH_PROTOCOLS
def test_events_are_those_of_escan_with_a_position(node: Node, school: School, protocol: int) -> None:
    with node.client(protocol) as client:
        page = as_dict(client.ok("EQUERY", school.key, "TAGS", "course:2"))
        [scanned] = as_dict(client.ok("ESCAN", school.text, 1, 1))["events"]
        assert as_dict(page["events"][0]) == as_dict(scanned) | {"position": b"%d" % school.events[2].position}
        assert page["position"] == b"%d" % school.end  # a string: JavaScript would round it
        page = as_dict(client.ok("EQUERY", school.key, "FIELDS", 2, "tags", "event_name", "EVENT", 2, "Closed", "Left"))
        assert page["events"] == [[b"", b"Closed"], [b"student:7,course:1", b"Left"]]
        page = as_dict(client.ok("EQUERY", school.key, "TAGS", "course:2", "FIELDS", 1, "stream_version"))
        assert page["events"] == [[1]] and int(page["position"]) == school.end


def test_a_position_covers_no_match_that_was_not_returned(client: Client, school: School) -> None:
    first = query(client, school.key, "COUNT", 2, "TAGS", "course:1")
    assert first.has_more and first.events == school.at(0, 1)
    assert first.position is not None and school.events[1].position <= first.position < school.events[4].position
    assert query(client, school.key, "AFTER", first.position, "TAGS", "course:1") == (False, school.end, school.at(4))
    none = query(client, school.key, "COUNT", 0, "TAGS", "course:2")
    assert none.has_more and not none.events and none.position is not None and none.position < school.events[2].position
    assert query(client, school.key, "COUNT", 0, "TAGS", "course:3") == (False, school.end, [])


def test_after(client: Client, school: School) -> None:
    joined = school.events[1].position
    assert query(client, school.key, "AFTER", joined - 1).events == school.at(1, 2, 3, 4)
    assert query(client, school.key, "AFTER", joined).events == school.at(2, 3, 4)
    assert query(client, school.key, "AFTER", ordered.id_of(joined)).events == school.at(2, 3, 4)
    for after in school.end, school.end + 5, 2**63 - 1:
        assert query(client, school.key, "AFTER", after) == (False, after, [])


def test_before(client: Client, school: School) -> None:
    assert query(client, school.key, "BEFORE", "+", "TAGS", "course:1") == (False, None, school.at(4, 1, 0))
    assert query(client, school.key, "BEFORE", school.events[2].position).events == school.at(1, 0)
    assert query(client, school.key, "BEFORE", school.events[2].position + 1).events == school.at(2, 1, 0)
    assert query(client, school.key, "BEFORE", 0, "BLOCK", 0) == (False, None, [])
    assert query_all(client, school.key, "COUNT", 1, "TAGS", "course:1", reverse=True) == school.at(4, 1, 0)


def blocked_clients(client: Client) -> int:
    return int(client.ok("INFO", "clients").partition(b"blocked_clients:")[2].split()[0])


def test_block_waits_for_a_match(node: Node, client: Client, school: School) -> None:
    assert query(client, school.key, "BLOCK", 0, "TAGS", "course:2").events == school.at(2)
    assert query(client, school.key, "BLOCK", 1, "TAGS", "course:3") == (False, school.end, [])
    with node.client() as reader:
        reader.send("EQUERY", school.key, "AFTER", school.end, "BLOCK", 0, "TAGS", "course:1")
        wait_for("the query is blocked", lambda: blocked_clients(client) == 1)
        append(client, [(school.text, "Joined", "course:2"), (school.other.stream, "Joined", "course:1")])
        [match] = append(client, [(school.text, "Joined", "course:1")])
        assert page_of(reader.reply()) == (False, match.position, [match.position])


def test_in_a_transaction(client: Client, school: School) -> None:
    """Inside MULTI, a query is an ordinary read, and doesn't block."""
    client.ok("MULTI")
    client.ok("EQUERY", school.key, "COUNT", 1, "TAGS", "course:1")
    client.ok("EQUERY", school.key, "BLOCK", 0, "TAGS", "course:3")
    first, second = map(page_of, client.ok("EXEC"))
    assert first.events == school.at(0) and second == (False, school.end, [])


def test_a_pipeline_reads_its_own_appends(client: Client, school: School) -> None:
    replies = client.pipeline([("EAPPEND", school.text, "Joined", "TAGS", "a"), ("EQUERY", school.key, "TAGS", "a")])
    assert page_of(replies[1]).events == [int(as_dict(replies[0])["position"])]


def many(prefix: str, count: int) -> list[str]:
    return [f"{prefix}{i}" for i in range(count)]


LIMIT = "expected at most 1000 in a query, or in all conditions of a transaction"
KEY = "expected a partition key: a hash tag in braces, such as {school}, or a UUID"
GRAMMAR = ("expected AFTER, BEFORE, COUNT, BLOCK or FIELDS, and one query: [MATCH pattern ...] [EVENT n name ...] "
           "[TAGS a,b] [OR ...]")
TWICE = ("an item has EVENT and TAGS once each: put OR between items, and write tags that must all be present as "
         "TAGS a,b")
NO_TAGS = "expected one or more tags, such as course:1,student:7"
ERRORS: list[tuple[Sequence[object], str]] = [
    ((), f"unexpected end of input: {KEY}"),
    *(((key,), f"unexpected string '{key}': {KEY}") for key in ("school", "7", "{}", "a{b}", "{a}b", "{a}{b}")),
    (("{k}", "AFTER", "+"), "unexpected string '+': expected AFTER a position"),
    (("{k}", "BEFORE", "-"), "unexpected string '-': expected BEFORE a position or +"),
    (("{k}", "AFTER", "0-1"),
     "0-1 is an ID within a stream or a group: expected a position, as EQUERY and EAPPEND return it"),
    (("{k}", "AFTER", 1, "BEFORE", 2), "position already specified"),
    (("{k}", "AFTER", 1, "TAGS", "a", "AFTER", 2), "position already specified"),
    (("{k}", "COUNT", -1), "unexpected string '-1': expected number"),
    (("{k}", "COUNT", 1, "COUNT", 1), "count already specified"),
    (("{k}", "BLOCK"), "unexpected end of input: expected BLOCK in milliseconds"),
    (("{k}", "BLOCK", 1, "BLOCK", 1), "block already specified"),
    (("{k}", "FIELDS", 1, "tags", "FIELDS", 1, "tags"), "fields already specified"),
    (("{k}", "MATCH", ""), "MATCH pattern must be between 1 and 256 bytes in length, but got 0"),
    (("{k}", "TAGS", "a", "MATCH", "b*"), "MATCH applies to all items: put it before the first one"),
    (("{k}", "TAGS"), f"unexpected end of input: {NO_TAGS}"),
    (("{k}", "TAGS", ""), f"unexpected string '': {NO_TAGS}"),
    (("{k}", "TAGS", "a, b"), "tag 2 begins or ends with a space; write tags as a,b"),
    (("{k}", "TAGS", "a", "b"), f"unexpected string 'b': {GRAMMAR}"),
    (("{k}", "TAGS", "a", "TAGS", "b"), TWICE),
    (("{k}", "EVENT", 1, "A", "TAGS", "a", "EVENT", 1, "B"), TWICE),
    (("{k}", "TAGS", "a", "COUNT", 1, "OR", "TAGS", "b"), f"unexpected string 'OR': {GRAMMAR}"),
    (("{k}", "OR", "TAGS", "a"), f"unexpected string 'OR': {GRAMMAR}"),
    (("{k}", "TAGS", "a", "OR"), "unexpected end of input: expected EVENT or TAGS after OR"),
    (("{k}", "EVENT", "A"), "unexpected string 'A': expected number of event names"),
    (("{k}", "EVENT", 0), "EVENT 0: expected at least one name; without EVENT, any matches"),
    (("{k}", "EVENT", 2, "A"), "unexpected end of input: expected event name"),
    (("{k}", *words_of([(many("A", 1000), ()), (["B"], ())])), f"too many event names: {LIMIT}"),
    (("{k}", *words_of([((), many("a", 1000)), ((), ["b"])])), f"too many tags: {LIMIT}"),
    (("{k}", *words_of([((), ["a"])] * 1000 + [(["A"], ())])), f"too many items: {LIMIT}"),
]


@BOTH_PROTOCOLS
def test_wrong_queries(node: Node, protocol: int) -> None:
    with node.client(protocol) as client:
        for arguments, text in ERRORS:
            assert error_of(client, "EQUERY", *arguments) == f"INVALIDARG {text}"


def test_the_largest_query(client: Client, school: School) -> None:
    items: list[Item] = [([f"{i:0255d}"], [f"{i:0255d}"]) for i in range(999)]
    assert query(client, school.key, *words_of([*items, (["Left"], ["course:1"])])).events == school.at(4)


# --- TAGS as a filter ---


@BOTH_PROTOCOLS
def test_tags_filter_a_partition(node: Node, client: Client, tag: str, protocol: int) -> None:
    """The filter covers all partition keys of the partition."""
    order, cart = (ids.stream_in_partition(prefix, 7) for prefix in ("order", "cart"))
    before = append(client, [(order, "Paid", tag), (cart, "Seen", f"red,{tag}"), (cart, "Paid", "red")])
    with node.client(protocol) as reader:
        for words, wanted in [((tag,), before[:2]), ((f"{tag},red",), before[1:2]), ((tag, "MATCH", "o*"), before[:1]),
                              ((tag, "EVENT", 1, "Seen"), before[1:2])]:
            page = as_dict(reader.ok("EPSCAN", 7, "-", "+", "FIELDS", 1, "position", "TAGS", *words))
            assert [int(position) for [position] in page["events"]] == positions(wanted)
        reader.ok("EPSUB", 7, "FROM", "MAP", "7=0", "TAGS", tag)
        assert [event["tags"].decode() for _, _, event in reader.messages(2)] == [tag, f"red,{tag}"]
        append(client, [(order, "Paid", "red"), (order, "Paid", ""), (order, "Sent", tag)])
        assert reader.messages(1)[0][2]["event_name"] == b"Sent"


def test_each_of_many_subscriptions_gets_its_tag(node: Node, client: Client, tag: str) -> None:
    """With eight or more filters, the node matches live events through an index. FIELDS omits the filtered tags."""
    with node.client() as reader:
        subscriptions = [reader.ok("EPSUB", 7, "FIELDS", 1, "event_name", "TAGS", f"{tag}/{i},red") for i in range(10)]
        stream = ids.stream_in_partition("order", 7)
        append(client, [(stream, "Other", f"{tag}/3"), *((stream, f"N{i}", f"red,{tag}/{i}") for i in range(10))])
        got = {}
        while len(got) < len(subscriptions):
            push = reader.push()
            if push[0] == b"message":
                got[push[1]] = push[3]
        assert got == {subscription: [b"N%d" % i] for i, subscription in enumerate(subscriptions)}


def test_tags_filter_ordered_keys(node: Node, client: Client, tag: str) -> None:
    tagged = spread(client, tag)
    red = [event for event in tagged if "red" in event.tags]
    for key, words, wanted in [
        ("$all", ("TAGS", tag), tagged),
        ("$all", ("TAGS", f"red,{tag}"), red),
        ("$ce-cart", ("TAGS", tag), [event for event in tagged if event.stream.startswith("cart")]),
        ("$et-Paid", ("TAGS", tag), [event for event in tagged if event.name == "Paid"]),
        (f"$tag-{tag}", ("TAGS", "red"), red),
        (f"$tag-{tag}", ("EVENT", 1, "Seen"), [event for event in tagged if event.name == "Seen"]),
    ]:
        assert positions(ordered.scan_all(client, key, "COUNT", 5, *words)) == positions(wanted)
        page = as_dict(client.ok("ESCAN", key, "+", "-", "FIELDS", 1, "position", *words))
        assert [int(position) for [position] in page["events"]] == positions(wanted)[::-1]
    with node.client() as reader:
        reader.ok("ESUB", "$all", "FROM", 0, "TAGS", tag)
        assert positions(ordered.pushed(reader, len(tagged))) == positions(tagged)
        live = spread(client, tag)
        assert positions(ordered.pushed(reader, len(live))) == positions(live)


@pytest.mark.parametrize("command", [("EPSCAN", 7, "-", "+"), ("EPSUB", "*"), ("ESCAN", "$all", "-", "+"),
                                     ("ESUB", "$all")])
def test_wrong_tags_filters(client: Client, command: tuple[object, ...]) -> None:
    assert error_of(client, *command, "TAGS", "") == f"INVALIDARG unexpected string '': {NO_TAGS}"
    assert error_of(client, *command, "TAGS", "a,").startswith("INVALIDARG tag 2 is empty")
    assert error_of(client, *command, "TAGS", "a", "TAGS", "b").startswith("INVALIDARG tags already specified")


def test_behind_streams_tags_is_a_stream(client: Client, name: str) -> None:
    client.ok("ESUB", name, "TAGS", "a")
    client.ok("EAPPEND", "TAGS", "Paid")
    assert client.messages(1)[0][2]["stream_id"] == b"TAGS"
    assert error_of(client, "ESUB", name, "FROM", 0, "TAGS", "a").startswith("INVALIDARG unexpected string 'TAGS'")
    assert error_of(client, "ESCAN", name, "-", "+", "TAGS", "a").startswith("INVALIDARG unexpected string 'TAGS'")


# --- $tag- ---


@BOTH_PROTOCOLS
def test_a_tag_is_a_key(node: Node, client: Client, tag: str, protocol: int) -> None:
    key, tagged = f"$tag-{tag}", positions(spread(client, tag))
    with node.client(protocol) as reader:
        assert positions(ordered.read_all(reader, key)) == tagged
        assert positions(ordered.of_entries(reader.ok("XREVRANGE", key, "+", "-", "COUNT", 3))) == tagged[:-4:-1]
        rest = reader.ok("XREAD", "STREAMS", key, ordered.id_of(tagged[4]))
        assert positions(ordered.of_xread(rest, key)) == tagged[5:]
        assert positions(ordered.scan_all(reader, key, "COUNT", 3, reverse=True)) == tagged[::-1]
        reader.send("XREAD", "BLOCK", 0, "STREAMS", key, ordered.id_of(tagged[-1]))
        new = append(client, [("order-1", "Paid", "red"), ("order-1", "Paid", tag)])
        assert positions(ordered.of_xread(reader.reply(), key)) == positions(new[1:])


@pytest.mark.parametrize("odd", ["x" * 255, "a*[b]?\\", "{a}=7", "zoë d'arc", "$all"])
def test_any_tag_can_be_a_key(node: Node, client: Client, odd: str) -> None:
    key = f"$tag-{odd}"
    stored = append(client, [("order-1", "Paid", odd), ("order-1", "Paid", odd[:-1])])
    assert positions(ordered.read_all(client, key)) == positions(stored[:1])
    group = Group(client, key).create()
    assert [fields["tags"].decode() for _, fields in group.read_all("a")] == [odd]
    assert group.info()["pending"] == 1 and client.ok("XGROUP", "DESTROY", key, "g") == 1
    with node.client() as reader:
        reader.ok("ESUB", key, "FROM", "MAP", f"{key}=0")
        assert positions(ordered.pushed(reader, 1)) == positions(stored[:1])


def test_wrong_tag_keys(client: Client) -> None:
    for key, text in [("$tag-a,b", "$tag- takes one tag: for several, read $all with TAGS a,b"),
                      ("$tag-" + "x" * 256, "tag 1 is longer than 255 bytes"), ("$tag-a\0", "tag 1 has a control"),
                      ("$tag-", "no such virtual stream")]:
        for command in (("XRANGE", key, "-", "+"), ("XREAD", "STREAMS", key, 0), ("XGROUP", "CREATE", key, "g", 0),
                        ("XREADGROUP", "GROUP", "g", "a", "BLOCK", 1, "STREAMS", key, ">")):
            assert error_of(client, *command).startswith(f"ERR {text}"), command
    for command in ("XADD", "{}", "*", "a", "b"), ("EAPPEND", "{}", "Paid"), ("XLEN", "{}"), ("ESUB", "order-1", "{}"):
        as_for_types = error_of(client, *(word.format("$et-a") for word in command)).replace("$et-a", "$tag-a")
        assert error_of(client, *(word.format("$tag-a") for word in command)) == as_for_types


def test_a_group_shares_the_events_of_a_tag(node: Node, client: Client, tag: str) -> None:
    tagged = spread(client, tag)
    group = Group(client, f"$tag-{tag}").create()
    wait_for("the lag is counted", lambda: group.info()["lag"] == len(tagged))
    got = group.read_all("a")
    assert sorted(fields["stream_id"].decode() for _, fields in got) == sorted(event.stream for event in tagged)
    assert group.ack(*(entry_id for entry_id, _ in got)) == len(tagged)
    with node.client() as consumer:
        consumer.send(*group.reading("b", "BLOCK", 0))
        wait_for("the consumer is blocked", lambda: blocked_clients(client) == 1)
        append(client, [("order-1", "Paid", "red"), ("order-1", "Sent", tag)])
        assert [fields["event_name"] for _, fields in entries_of(consumer.reply())] == [b"Sent"]


@pytest.mark.slow
def test_a_query_finds_events_without_positions(start: Callable[..., Node]) -> None:
    """Events of version 0.2.0 get computed positions, and match items without tags."""
    with ordered.start_old(start) as node, node.client() as client:
        old = as_dict(as_dict(client.ok("EPSCAN", 7, "-", "+", "COUNT", 1))["events"][0])
        key, item = old["partition_key"].decode(), ("EVENT", 1, old["event_name"])
        found = query_all(client, key, "COUNT", 3, *item)
        assert found and found == sorted(set(found)) and found[-1] < ordered.FLOOR
        assert query_all(client, key, "COUNT", 3, *item, reverse=True) == found[::-1]
        new = as_dict(client.ok("EAPPEND", "new", old["event_name"], "PARTITION_KEY", key))
        assert query_all(client, key, *item) == [*found, int(new["position"])]


@pytest.mark.slow
def test_groups_and_subscriptions_outlive_their_buckets(start: Callable[..., Node], tag: str) -> None:
    with start({"segment.size_bytes": 131072}) as node, node.client() as client, node.client() as reader:
        key = f"$tag-{tag}"
        group = Group(client, key).create()
        reader.ok("ESUB", key, "FROM", 0, "WINDOW", 10000)
        delivered: list[str] = []
        for bucket in range(4):
            tagged = spread(client, tag, 1500)
            delivered += group.drain()
            node.wait_child_replaced(bucket, node.kill_child(bucket))
            assert positions(ordered.pushed(reader, len(tagged))) == positions(tagged)
        assert len(delivered) == len(set(delivered)) == 4000 and group.drain() == []  # 4 rounds of 1000 tagged


# --- Deletion ---


@pytest.mark.slow
def test_deleted_events_match_no_query(start: Callable[..., Node]) -> None:
    with start({"deletion.streams": "*"}) as node, node.client() as client:
        stored = append(client, [(f"{stream}{{k}}", "Named", "name:ann") for stream in "aabbccd"])
        assert client.ok("XDEL", "a{k}", "0-1") == client.ok("XTRIM", "b{k}", "MAXLEN", 1) == client.ok("DEL", "c{k}")
        left = positions([stored[1], stored[3], stored[6]])
        for words in ("TAGS", "name:ann"), ("EVENT", 1, "Named"), ():
            assert query_all(client, "{k}", "COUNT", 1, *words) == left
            assert query_all(client, "{k}", *words, reverse=True) == left[::-1]
        trimmed = stored[2].position  # a trimmed event may be read until compaction
        assert [at for at in positions(ordered.read_all(client, "$tag-name:ann")) if at != trimmed] == left
        assert len(Group(client, "$tag-name:ann").create().drain()) in (3, 4)


# --- Permissions ---

PASSWORD = "a password"
USERS = f"""
user acme on {digest(PASSWORD)} ~*{{acme}} %W~*{{log}} +@all
user suffix on {digest(PASSWORD)} ~*:42 +@all
user customer on {digest(PASSWORD)} ~$tag-customer:* +@all
user partition on {digest(PASSWORD)} ~$partition-{ids.partition_of(ids.default_key("acme"))} +@all
"""
PERMISSIONS: list[tuple[str, Sequence[object], bool]] = [
    ("acme", ("EQUERY", "{acme}", "MATCH", "*{acme}", "TAGS", "customer:42"), True),
    ("acme", ("EQUERY", "{acme}", "TAGS", "customer:42"), False),
    ("acme", ("EQUERY", "{acme}", "TAGS", "*{acme}"), False),  # a tag is no pattern
    ("acme", ("EQUERY", "{acme}", "EVENT", 1, "*{acme}"), False),
    ("acme", ("EQUERY", "{acme}", "MATCH", "*{acme}", "MATCH", "acme"), False),
    ("acme", ("EQUERY", "{log}", "MATCH", "*{log}"), False),
    ("acme", ("EPSCAN", 7, "-", "+", "MATCH", "*{acme}", "TAGS", "a"), True),
    ("acme", ("EPSCAN", 7, "-", "+", "TAGS", "*{acme}"), False),
    ("acme", ("EPSUB", 7, "MATCH", "*{acme}", "TAGS", "a"), True),
    ("acme", ("EPSUB", 7, "TAGS", "*{acme}"), False),
    ("partition", ("EQUERY", "{acme}"), True),
    ("partition", ("EQUERY", "{log}"), False),
    *((user, command, user == "customer") for user in ("suffix", "customer") for command in [
        ("XRANGE", "$tag-customer:42", "-", "+"), ("XREAD", "STREAMS", "$tag-customer:42", 0),
        ("ESCAN", "$tag-customer:42", "-", "+"), ("ESUB", "$tag-customer:42"),
        ("XGROUP", "CREATE", "$tag-customer:42", "g", 0)]),
    ("customer", ("XRANGE", "$tag-order:42", "-", "+"), False),
    ("customer", ("EQUERY", "{acme}", "TAGS", "customer:42"), False),
]


@pytest.mark.slow
def test_permissions(start: Callable[..., Node], tmp_path: Path) -> None:
    """EQUERY needs the right to read the key's whole partition, or MATCH patterns that are the user's own."""
    users = Users(start, tmp_path, USERS)
    with users.client() as writer:
        stored = append(writer, [("order{acme}", "Paid", "customer:42"), ("acme", "Paid", "customer:42")])
    for user, command, permitted in PERMISSIONS:
        with users.client(user, PASSWORD) as client:
            reply = client.cmd(*command)
            assert (reply.code if isinstance(reply, Error) else None) == (None if permitted else "NOPERM"), command
    with users.client("acme", PASSWORD) as client:
        assert query(client, "{acme}", "MATCH", "*{acme}", "TAGS", "customer:42").events == positions(stored[:1])
        assert error_of(client, "EQUERY", "{acme}") == (
            "NOPERM this user has no permissions to read all that the query may match: it needs the key "
            f"$partition-{ids.partition_of(ids.default_key('acme'))}, or MATCH patterns that are among the user's own")
        assert error_of(client, "EQUERY", "{acme}", "TAGS").startswith("INVALIDARG")


# --- Much data, several nodes ---

NAMES = ["Common"] * 20 + ["Usual"] * 5 + ["Rare"]
TAGS = ["all"] * 20 + ["some"] * 5 + many("few", 10)


def invent(client: Client, chance: random.Random, texts: Sequence[str], count: int) -> list[Event]:
    return append(client, [(f"s{chance.randrange(9)}{{{chance.choice(texts)}}}", chance.choice(NAMES),
                            ",".join(dict.fromkeys(chance.sample(TAGS, chance.randrange(4))))) for _ in range(count)],
                  payload=chance.randbytes(700))


def compare(client: Client, chance: random.Random, texts: Sequence[str], stored: list[Event], rounds: int) -> None:
    """Asserts that random queries find the same as a brute-force search."""
    for _ in range(rounds):
        key = f"{{{chance.choice(texts)}}}"
        sizes = chance.choices([(0, 1), (0, 2), (1, 0), (1, 1), (2, 1)], k=chance.randrange(4))
        items: list[Item] = [(chance.sample(sorted(set(NAMES)), names), chance.sample(sorted(set(TAGS)), tags))
                             for names, tags in sizes]
        wanted = matching([event for event in stored if event.stream.endswith(key)], items)
        reverse, count = chance.random() < 0.5, chance.choice([max(1, len(wanted) // 7), 100, 100000])
        found = query_all(client, key, "COUNT", count, *words_of(items), reverse=reverse)
        assert found == (wanted[::-1] if reverse else wanted), (key, items, reverse, count)


@pytest.mark.slow
def test_more_than_the_caches_hold(start: Callable[..., Node]) -> None:
    """Four keys, two in one partition, fill about a hundred segments. Then indexes of tags are removed and zeroed."""
    chance, texts = random.Random(42), ["a", neighbour_of("a"), "b", "c"]
    node = start({"segment.size_bytes": 131072, "cache.capacity_bytes": 1 << 20, "cache.index_capacity_bytes": 1 << 18})
    with node.client() as client:
        stored = invent(client, chance, texts, 16000)
        compare(client, chance, texts, stored, 15)
    node.stop()
    indexes = sorted(Path(node.dir).rglob("tag.tidx"))
    assert len(indexes) >= 64
    for path in indexes[::3]:
        path.unlink()
    for path in indexes[1::3]:
        path.write_bytes(bytes(path.stat().st_size))
    with node.start().client() as client:
        compare(client, chance, texts, stored, 15)
        assert positions(ordered.read_all(client, "$tag-few3")) == matching(stored, [((), ["few3"])])


@pytest.mark.slow
def test_three_nodes(tmp_path: Path, next_port: Callable[[], int]) -> None:
    """All nodes reply alike, and show the appends that they have acknowledged, also after one has failed."""
    chance, texts = random.Random(3), many("k", 6)
    with three_nodes(tmp_path, next_port) as cluster:
        cluster.start()
        stored: list[Event] = []
        for node in cluster.nodes:
            with node.client() as client:
                for text in texts:
                    [new] = append(client, [(f"s{{{text}}}", "Usual", "some")])
                    newest = query(client, f"{{{text}}}", "BEFORE", "+", "COUNT", 1, "TAGS", "some")
                    assert newest.events == [new.position]
                    stored.append(new)
                stored += invent(client, chance, texts, 300)
        with cluster.nodes[1].client() as reader, cluster.nodes[2].client() as writer:
            reader.send("EQUERY", "{k0}", "BLOCK", 0, "TAGS", "awaited")
            stored += append(writer, [("s{k0}", "Rare", "awaited")])
            assert page_of(reader.reply()).events == [stored[-1].position]
        cluster.nodes[0].kill()
        for node in cluster.nodes[1:]:
            with node.client() as client:
                client.ok("ECONSISTENCY", "LINEARIZABLE")
                wait_for("all buckets have leaders", lambda c=client: not isinstance(c.cmd("EPOSITION"), Error))
                compare(client, chance, texts, stored, 10)
                assert positions(ordered.read_all(client, "$tag-some")) == matching(stored, [((), ["some"])])
