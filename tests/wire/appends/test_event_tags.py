"""Tests how an event's tags, a comma-separated list of labels, are given, limited, stored, returned and erased.

Every read returns the list exactly as it was given, as the event's last field. Tests of erasure use "marks": texts such
as `<mark 7>`, whose numbers `on_disk` finds in the node's files.

The key `$all` reads all events by position, `$partition-N` those of one partition, and `$tag-TAG` those with a tag.
`wait_gone` waits until the node reports that compaction has removed all erased content."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from shared.backups import backup, restore
from support.groups import Group
from support.marks import on_disk, wait_gone
from support.node import Node, Start, wait_for
from support.resp import EVENT_KEYS, Client, Error, as_dict

TAGS = "student:7,course:1,größe 4,course:1".encode()
SMALL = {"segment.size_bytes": 128 << 10}
ERASING = SMALL | {"deletion.streams": "*", "deletion.within_ms": 1000}
MOST = ",".join(f"t{number}" for number in range(1000))


def xadd(stream: str, tags: object, *fields: object) -> tuple[object, ...]:
    """A command that appends one event."""
    return "XADD", stream, "*", "event_name", "Joined", "tags", tags, *fields


def execute(client: Client, commands: list[tuple[object, ...]]) -> Any:
    """Runs the commands as a transaction, and returns EXEC's reply."""
    return client.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]


def tags_of(client: Client, stream: str) -> list[bytes]:
    """Returns the tags of each event of the stream."""
    page = as_dict(client.ok("ESCAN", stream, "-", "+", "COUNT", 10_000, "FIELDS", 1, "tags"))
    return [tags for (tags,) in page["events"]]


def flat(event: list[Any]) -> list[Any]:
    """Returns a map's names and values in turn, as RESP2 sends them."""
    return [item for pair in event for item in pair] if isinstance(event[0], tuple) else event


def dumped(node: Node, *options: str) -> str:
    """Returns what `sierradb dump` prints for all of the node's segments."""
    paths = sorted(Path(node.dir).glob("buckets/*/segments/*/data.evts"))
    return "".join(node.cli("dump", *options, str(path), check=False).stdout for path in paths)


@pytest.mark.parametrize("hello", [2, 3])
def test_all_reads_end_with_the_tags_of_events_that_have_some(node: Node, name: str, hello: int) -> None:
    with node.client(hello) as client:
        first = as_dict(client.ok("EAPPEND", name, "Joined", "TAGS", TAGS, "PAYLOAD", "found " + name))
        client.ok(*xadd(name, TAGS, "payload", "found " + name + "." * 1000))  # compressed
        client.ok("EAPPEND", name, "Joined", "TAGS", "", "PAYLOAD", "found " + name)
        partition, sequence, position = first["partition_id"], first["partition_sequence"], int(first["position"])
        maps = [
            ("ESCAN", name, "-", "+"),
            ("ESCAN", name, "-", "+"),  # from the read cache
            ("EPSCAN", partition, sequence, "+"),
            ("ESCAN", "$all", position, "+"),
        ]
        found = [as_dict(client.ok(*command))["events"] for command in maps]
        found.append(as_dict(client.ok("EFIND", 0, "TEXT", "found " + name, "MATCH", name))["events"][::-1])
        found.append([client.ok("EGET", as_dict(event)["event_id"]) for event in found[0]])
        # On `$all`, an entry's id is its position, split before the last six digits.
        in_order = f"{position // 10**6}-{position % 10**6}"
        ranges = [(name, "-"), (f"$partition-{partition}", sequence), ("$all", in_order)]
        found += [[fields for _, fields in client.ok("XRANGE", key, begin, "+")] for key, begin in ranges]
        found.append([fields for _, fields in client.ok("XREVRANGE", name, "+", "-")[::-1]])
        found.append([fields for _, fields in client.ok("XREAD", "STREAMS", name, 0)[0][1]])
        client.ok("XGROUP", "CREATE", name, "g", 0)
        for start in ">", 0:
            delivered = []
            while len(delivered) < 3:
                entries = client.ok("XREADGROUP", "GROUP", "g", "ann", "STREAMS", name, start)[0][1]
                delivered += [fields for _, fields in entries]
            found.append(delivered)
        for events in found:
            assert [flat(event)[-2:] == [b"tags", TAGS] for event in events] == [True, True, False], events
            assert b"tags" not in flat(events[2])
        assert flat(found[0][0])[::2] == [*EVENT_KEYS, b"tags"]
        assert tags_of(client, name) == [TAGS, TAGS, b""]
        info = as_dict(client.ok("XINFO", "STREAM", name))
        assert info["first-entry"][1][-2:] == [b"tags", TAGS]


def test_subscribers_and_groups_get_stored_and_live_tags(node: Node, client: Client, name: str) -> None:
    first = client.ok("EAPPEND", name, "Joined", "TAGS", "stored")
    subscriptions = [
        ("ESUB", name, "FROM", 0),
        ("EPSUB", first["partition_id"], "FROM", first["partition_sequence"]),
        ("ESUB", "$all", "FROM", first["position"]),
    ]
    with node.client() as one, node.client() as two, node.client() as three:
        for subscriber, command in zip((one, two, three), subscriptions, strict=True):
            subscriber.ok(*command)
            assert subscriber.messages(1)[0][2]["tags"] == b"stored"
        client.ok(*xadd(name, "live,now"))
        assert [each.messages(1)[0][2]["tags"] for each in (one, two, three)] == [b"live,now"] * 3
    group = Group(client, name).create()
    assert [fields["tags"] for _, fields in group.read_all("ann")] == [b"stored", b"live,now"]


def test_elsewhere_the_word_keeps_its_meaning(client: Client, name: str) -> None:
    """In an XADD without event_name, `tags` is an ordinary field. EMAPPEND takes no tags, so it reads `TAGS x` as one
    more stream and event type."""
    client.ok("XADD", name, "*", "tags", " not,,tags ", "colour", "red")
    assert client.ok("XRANGE", name, "-", "+") == [[b"0-1", [b"tags", b" not,,tags ", b"colour", b"red"]]]
    assert tags_of(client, name) == [b""]
    key = "550e8400-e29b-41d4-a716-446655440000"
    stored = client.ok("EMAPPEND", key, name + "-keyed", "Joined", "TAGS", "x")["events"]
    assert [event["stream_id"] for event in stored] == [name.encode() + b"-keyed", b"TAGS"]


EMPTY = "is empty; put one comma between two tags, and none at either end"
SPACE = "begins or ends with a space; write tags as a,b"
CONTROL = "has a control character, such as a line ending; remove or encode it"


@pytest.mark.parametrize(("tags", "text"), [
    (",a", "tag 1 " + EMPTY),
    ("a,,b", "tag 2 " + EMPTY),
    ("a,", "tag 2 " + EMPTY),
    ("a, b", "tag 2 " + SPACE),
    ("a ", "tag 1 " + SPACE),
    ("a,b\nc", "tag 2 " + CONTROL),
    ("a,b\r\n", "tag 2 " + CONTROL),
    ("a\0", "tag 1 " + CONTROL),
    (b"a,\xff", "tag 2 is not UTF-8; encode binary values"),
    ("é" * 128, "tag 1 is longer than 255 bytes; use a hash of long values"),
    (MOST + ",more", "more than 1000 tags"),
], ids=range(11))
def test_invalid_tags_store_nothing(client: Client, name: str, tags: object, text: str) -> None:
    assert client.cmd(*xadd(name, tags)).text == "ERR " + text
    assert client.cmd("EAPPEND", name, "Joined", "TAGS", tags).text == "INVALIDARG " + text
    refused = execute(client, [xadd(name, "valid"), xadd(name, tags)])
    assert isinstance(refused, Error)
    assert client.ok("XLEN", name) == 0


def test_tags_are_given_once(client: Client, name: str) -> None:
    assert client.cmd("EAPPEND", name, "Joined", "TAGS", "a", "tags", "b").text == "INVALIDARG tags already specified"
    assert "expected tags" in client.cmd("EAPPEND", name, "Joined", "TAGS").text
    assert client.cmd(*xadd(name, "a", "tags", "b")).text.startswith(
        "ERR an event's fields are event_name, payload, metadata, timestamp, tags and delay or due, each once: got "
    )


def test_tags_are_one_argument(client: Client, name: str) -> None:
    for words in ("a", "b"), ("a,", "b"):
        assert client.cmd("EAPPEND", name, "Joined", "TAGS", *words).text == (
            "INVALIDARG unexpected string 'b': expected an option or end of input; write tags as one argument, TAGS a,b"
        )
    assert "expected EVENT_ID" in client.cmd("EAPPEND", name, "Joined", "TAGS", "a", "PAYLOAD", "x", "b").text


def test_the_longest_tags_come_back(client: Client, name: str) -> None:
    longest = ",".join(str(number).ljust(255, "x") for number in range(1000)).encode()
    client.ok(*xadd(name, longest))
    assert tags_of(client, name) == [longest]
    assert client.ok("XRANGE", name, "-", "+")[0][1][-1] == longest


@pytest.mark.slow
def test_a_transaction_has_at_most_100000_tags(client: Client, names: Callable[[], str]) -> None:
    name = names()
    for last in name, names():
        refused = execute(client, [*[xadd(name, MOST)] * 100, xadd(last, "more")])
        assert refused.text == "MAXSIZE the transaction's events have more than 100000 tags: split it"
    assert len(execute(client, [xadd(name, MOST)] * 100)) == client.ok("XLEN", name) == 100


@pytest.mark.slow
def test_tags_count_for_the_size(start: Start) -> None:
    with start({"append.max_event_bytes": 1024, "append.max_transaction_bytes": 4096}).client() as client:
        client.ok(*xadd("sized", "abcd", "payload", "." * 1020))
        assert client.cmd(*xadd("sized", "abcde", "payload", "." * 1020)).text == (
            "MAXSIZE tags, metadata and payload of 1025 bytes exceed 1024 bytes (append.max_event_bytes)"
        )
        assert isinstance(execute(client, [xadd("sized", ",".join(["x" * 99] * 10))] * 5), Error)
        assert client.ok("XLEN", "sized") == 1


def test_a_repeated_token_needs_the_same_tags(client: Client, name: str) -> None:
    """The "token" is the idempotency key."""
    append = ("EAPPEND", name, "Joined", "IDEMPOTENCY_KEY", "once")
    first = client.ok(*append, "TAGS", "a,b")
    assert client.ok(*append, "TAGS", "a,b") == first
    assert [client.cmd(*append, "TAGS", other).code for other in ("a", "b,a", "a,c", "")] == ["EXISTS"] * 4
    assert tags_of(client, name) == [b"a,b"]


@pytest.mark.parametrize("keys", [1, 8])
def test_transactions_keep_each_events_tags(client: Client, names: Callable[[], str], keys: int) -> None:
    streams = [names() for _ in range(keys)]

    def appends(last: str) -> list[tuple[object, ...]]:
        return [("EAPPEND", stream, "Joined", "IDEMPOTENCY_KEY", number, "TAGS", tags)
                for stream in streams for number, tags in enumerate((stream, "", last))]

    first = execute(client, appends("a,b"))
    assert execute(client, appends("a,b")) == first
    assert execute(client, appends("a,c")).code == "EXISTS"
    assert [tags_of(client, stream) for stream in streams] == [[stream.encode(), b"", b"a,b"] for stream in streams]


@pytest.mark.slow
def test_without_tags_the_bytes_are_the_same(start: Start) -> None:
    """An empty list of tags takes no space. Any other takes its text, and one byte for this short length."""
    node = start({"bucket.count": 1})
    with node.client() as client:
        execute(client, [("EAPPEND", "s", "E", "TIMESTAMP", 1_700_000_000_000, *tags)
                         for tags in ((), (), ("TAGS", ""), ("TAGS", "a,b"), ())])
    offsets = [line["offset"] for line in map(json.loads, dumped(node, "--json").splitlines())
               if line["type"] == "event"]
    plain = offsets[2] - offsets[1]
    assert (offsets[3] - offsets[2], offsets[4] - offsets[3]) == (plain, plain + 1 + len("a,b"))


def store_marks(client: Client, count: int) -> dict[str, list[bytes]]:
    """Appends events tagged with marks, singly and in transactions over several keys. Returns each stream's tags. Mark
    N goes to person-(N % 8)."""
    stored: dict[str, list[bytes]] = {}
    for first in range(0, count, 4):
        appends = []
        for mark in range(first, first + 4):
            stream, tags = f"person-{mark % 8}", b"all,<mark %d>" % mark
            stored.setdefault(stream, []).append(tags)
            appends.append(xadd(stream, tags, "payload", "." * 7000))
        replies = execute(client, appends) if first % 3 else client.pipeline(appends)
        assert not any(isinstance(reply, Error) for reply in (replies, *replies)), replies
    return stored


@pytest.mark.slow
def test_restarts_dumps_and_backups_keep_tags(start: Start, tmp_path: Path) -> None:
    config = SMALL | {"segment.compression": False}
    node = start(config)
    with node.client() as client:
        stored = store_marks(client, 96)
    lines = [json.loads(line) for line in dumped(node, "--json").splitlines()]
    # A transaction over several keys logs most of its events twice: first as prepared ones.
    listed = {kind: [line["tags"] for line in lines if line["type"] == kind] for kind in ("event", "prepared_event")}
    assert sorted(listed["event"]) == sorted(["all", f"<mark {mark}>"] for mark in range(96))
    assert listed["prepared_event"] and all(tags in listed["event"] for tags in listed["prepared_event"])
    assert 'tags "all,<mark 0>"' in dumped(node)
    path = backup(node, tmp_path)["path"]
    node.kill()
    copies = [restore(start, path, "--buckets", count, config=config | {"bucket.count": count})[0] for count in (4, 8)]
    for each in node, *copies:
        with each.start().client() as client:
            assert {stream: tags_of(client, stream) for stream in stored} == stored
            assert len(client.ok("XRANGE", "$tag-all", "-", "+")) == 96
        each.stop()
        assert each.verify()[0]


@pytest.mark.slow
def test_no_file_keeps_an_erased_tag(start: Start) -> None:
    node = start(ERASING | {"segment.compression": False})
    with node.client() as client:
        stored = store_marks(client, 96)
        retry = ("EAPPEND", "person-1", "Joined", "IDEMPOTENCY_KEY", "late", "TAGS", "<mark 96>")
        told = client.ok(*retry)
        assert on_disk(node.dir) == set(range(97)) and tags_of(client, "person-1")[-1] == b"<mark 96>"
        assert client.ok("XDEL", "person-1", "0-1", "12-1") == 2 and client.ok("DEL", "person-2") == 1
        # Reads give the same before and after compaction. The erased versions 0 and 12 of person-1 have marks 1 and 96.
        for _ in "hidden", "gone":
            assert tags_of(client, "person-1") == [b"", *stored["person-1"][1:], b""]
            assert client.ok(*retry) == told and "tags" not in as_dict(client.ok("EGET", told["event_id"]))
            wait_gone(node)
        assert on_disk(node.dir) == set(range(96)) - {1, *range(2, 96, 8)}
    node.stop()
    assert node.verify()[0]


@pytest.mark.slow
def test_compaction_removes_trimmed_tags(start: Start) -> None:
    """The 64 events fill about four segments. A trim doesn't seal the active one, so the newest marks may stay."""
    node = start(ERASING | {"segment.compression": False, "bucket.count": 1})
    with node.client() as client:
        for mark in range(64):
            client.ok(*xadd("sensor", f"<mark {mark}>", "payload", "." * 8000))
        client.ok("XTRIM", "sensor", "MAXLEN", 1)
        wait_for("the sealed segments have no tags", lambda: min(on_disk(node.dir)) > 40, every=0.1)
        assert tags_of(client, "sensor") == [b"<mark 63>"]
