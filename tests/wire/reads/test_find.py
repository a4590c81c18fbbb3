"""Tests the searches EFIND (events), ESTREAMS (streams) and ENAMES (event types) against a list of what was stored.

Each reply is a page with a cursor, which is 0 at the start and at the end. Results come newest first. A sealed segment
has a "names file", name.nidx, which summarises its event types, and an index of tags, tag.tidx. With those a search
need not read the segment. docs/reference/commands.md has the contract, under "Searching".

A segment is one file of a bucket's log, and is sealed when it is full. Its names file is written in the background,
which `wait_names_files` awaits for bucket 0. `percent` in a reply is the search's progress."""

import contextlib
import glob
import os
import random
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NamedTuple

import pytest
from shared.data_files import wait_names_files
from shared.users import Users
from support import ids
from support.cluster import three_nodes
from support.node import Node, wait_for
from support.resp import Client, Error, as_dict

SMALL = {"segment.size_bytes": 131072, "bucket.count": 2, "partition.count": 8}
BEGIN_MS = 1_700_000_000_000
WORDS = ("green Tea", "COFFEE", "thé", "milk@[x]`", "")


class Stored(NamedTuple):
    stream: str
    version: int
    name: str
    ms: int
    payload: bytes
    metadata: bytes


def store(client: Client, count: int, seed: int = 1) -> list[Stored]:
    """Stores events a millisecond apart, and returns them. Some are compressed, and a few have the type Rare."""
    chance, versions, events = random.Random(seed), Counter[str](), []
    for i in range(count):
        stream = f"{chance.choice(('order', 'cart'))}-{chance.randrange(150)}"
        name = "Rare" if i % 997 == 5 else chance.choice(("Added", "Paid", "Sent"))
        filler = "z" * 600 if i % 50 == 0 else chance.randbytes(40).hex()
        payload = f"{filler} {chance.choice(WORDS)} <{i}>".encode()
        events.append(
            Stored(stream, versions[stream], name, BEGIN_MS + i, payload, b"trace-7" if i % 300 == 0 else b"")
        )
        versions[stream] += 1
    commands = [("EAPPEND", e.stream, e.name, "TIMESTAMP", e.ms, "PAYLOAD", e.payload, "METADATA", e.metadata)
                for e in events]
    assert not any(isinstance(reply, Error) for reply in client.pipeline(commands))
    return events


def pages(client: Client, command: str, *args: object) -> Iterator[list]:
    cursor, percent = b"0", 0
    while percent < 100:
        cursor, percent, rows = as_dict(client.ok(command, cursor, *args)).values()
        assert (cursor == b"0") == (percent == 100) and percent >= 0
        yield rows


def found(client: Client, *args: object) -> list[int]:
    """Returns the timestamps of all events that EFIND finds. A timestamp identifies its event."""
    return [row[0] for page in pages(client, "EFIND", *args, "FIELDS", 1, "timestamp") for row in page]


def newest_first(events: list[Stored], wanted: Callable[[Stored], bool] = lambda _: True) -> list[int]:
    return [e.ms for e in reversed(events) if wanted(e)]


def streams(client: Client, *args: object) -> list[tuple[str, int, str, int]]:
    seen = {}
    for page in pages(client, "ESTREAMS", *args):
        assert len({as_dict(row)["stream"] for row in page}) == len(page)
        for stream, version, name, ms in (as_dict(row).values() for row in page):
            seen.setdefault(stream, (stream.decode(), version, name.decode(), ms))
    return list(seen.values())


def latest(events: list[Stored]) -> list[tuple[str, int, str, int]]:
    last = {e.stream: (e.stream, e.version, e.name, e.ms) for e in events}
    return sorted(last.values(), key=lambda row: -row[3])


def names(client: Client, *args: object) -> dict[str, tuple[int, int, int, int]]:
    """Returns (events, bytes, first time, last time) of each event type, summed over all pages of ENAMES."""
    sums: dict[str, tuple[int, int, int, int]] = {}
    for page in pages(client, "ENAMES", *args):
        for name, events, size, first, last in (as_dict(row).values() for row in page):
            old = sums.get(name.decode(), (0, 0, first, last))
            sums[name.decode()] = (old[0] + events, old[1] + size, min(old[2], first), max(old[3], last))
    return sums


def assert_counted(client: Client, events: list[Stored], *args: object) -> None:
    times = {name: [e.ms for e in events if e.name == name] for name in {e.name for e in events}}
    told = {name: (count, first, last) for name, (count, _, first, last) in names(client, *args).items()}
    assert told == {name: (len(all_ms), min(all_ms), max(all_ms)) for name, all_ms in times.items()}


@pytest.fixture(scope="module")
def shop(start: Callable[..., Node]) -> tuple[Node, list[Stored]]:
    node = start(SMALL)
    with node.client() as client:
        events = store(client, 12_000)
    assert all(len(files) > 3 for files in node.segments().values())
    wait_names_files(node)
    return node, events


@pytest.mark.parametrize("hello", [2, 3])
@pytest.mark.slow
def test_the_newest_come_first(shop: tuple[Node, list[Stored]], hello: int) -> None:
    node, events = shop
    with node.client(hello) as client:
        reply = as_dict(client.ok("EFIND", 0, "COUNT", 50))
        assert list(reply) == ["cursor", "percent", "events"]
        assert [as_dict(e)["payload"] for e in reply["events"]] == [e.payload for e in events[:-51:-1]]
        newest = as_dict(reply["events"][0])
        assert newest == as_dict(client.ok("EGET", newest["event_id"]))
        assert found(client, "COUNT", 10**9) == newest_first(events)
        assert [len(page) for page in pages(client, "EFIND", "SINCE", events[-20].ms, "COUNT", 7)][:3] == [7, 7, 6]


@pytest.mark.slow
def test_random_searches(shop: tuple[Node, list[Stored]]) -> None:
    node, events = shop
    chance = random.Random(2)
    with node.client() as client:
        for _ in range(40):
            text = chance.choice((None, "tea", "Coffee", "thé", "THÉ", "K@[X]`", "k`{x}@", "TRACE", "<77>", "zzz"))
            pattern = chance.choice((None, None, "order-*", "*-1?", "cart-7"))
            wanted = chance.choice((None, ["Rare"], ["Paid", "Rare"], ["None"]))
            since = chance.choice((0, BEGIN_MS + chance.randrange(len(events))))
            until = chance.choice((BEGIN_MS * 2, max(since, BEGIN_MS) + chance.randrange(3000)))
            args = [*(["TEXT", text] if text else []), *(["MATCH", pattern] if pattern else []),
                    *(["EVENT", len(wanted), *wanted] if wanted else []), "SINCE", since, "UNTIL", until]
            needle = (text or "").encode().lower()
            passing = [e for e in events if (needle in e.payload.lower() or needle in e.metadata.lower())
                       and fnmatchcase(e.stream, pattern or "*") and e.name in (wanted or [e.name])
                       and since <= e.ms <= until]
            assert found(client, *args, "COUNT", chance.choice((100, 1000))) == newest_first(passing), args
            assert streams(client, *args, "COUNT", 1000) == latest(passing), args
            assert_counted(client, passing, *args)


@pytest.mark.slow
def test_streams_that_changed_last(shop: tuple[Node, list[Stored]]) -> None:
    node, events = shop
    with node.client() as client:
        first = [as_dict(row) for row in client.ok("ESTREAMS", 0, "COUNT", 20)["streams"]]
        assert list(first[0]) == ["stream", "stream_version", "event_name", "timestamp"]
        assert [row["stream"].decode() for row in first] == [row[0] for row in latest(events)[:20]]
        assert streams(client, "COUNT", 40) == latest(events)


def test_names_from_files_are_those_from_reading(shop: tuple[Node, list[Stored]]) -> None:
    """Without a filter, ENAMES uses the names files. With MATCH it must read the events."""
    node, events = shop
    with node.client() as client:
        assert_counted(client, events)
        assert names(client) == names(client, "MATCH", "*")


@pytest.mark.slow
def test_sealed_segments_are_not_read_for_names_and_times(start: Callable[..., Node]) -> None:
    """A sealed segment's events are overwritten, so any search that reads them fails."""
    node = start({**SMALL, "bucket.count": 1, "segment.scrub_bytes_per_s": 0})
    with node.client() as client:
        events = store(client, 4000)
        wait_names_files(node)
        with open(node.segments()[0][1], "r+b") as file:
            file.seek(60_000)
            file.write(b"\xff" * 2000)
        assert_counted(client, events)
        assert found(client, "EVENT", 1, "None") == []
        assert found(client, "SINCE", events[-100].ms) == newest_first(events[-100:])
        assert found(client, "UNTIL", events[99].ms) == newest_first(events[:100])
        with pytest.raises(AssertionError, match="corrupt part of the log"):
            found(client, "TEXT", "nothing has this")


@pytest.mark.slow
def test_tags_are_found_by_their_index(start: Callable[..., Node]) -> None:
    """Events without the rare tag are overwritten at the end, so any search that reads them fails."""
    node = start({**SMALL, "bucket.count": 1, "segment.scrub_bytes_per_s": 0})
    divisors = (1, 2, 7, 300, 1499)
    with node.client() as client:
        client.pipeline([("EAPPEND", f"cart-{i % 50}", "Paid" if i % 3 else "Sent", "TIMESTAMP", BEGIN_MS + i,
                          "PAYLOAD", os.urandom(100), "TAGS", ",".join(f"by:{d}" for d in divisors if i % d == 0))
                         for i in range(1, 6000)])

        def times(step: int) -> list[int]:
            return [BEGIN_MS + i for i in reversed(range(step, 6000, step))]

        for count in 3, 1000:
            for one, other in (7, 1), (2, 7), (300, 7), (1, 1499), (300, 1499):
                assert found(client, "TAGS", f"by:{one},by:{other}", "COUNT", count) == times(one * other)
        assert found(client, "EVENT", 1, "Sent", "TAGS", "by:7") == times(21)
        assert [row[0] for row in streams(client, "TAGS", "by:1499")] == ["cart-46", "cart-47", "cart-48", "cart-49"]
        assert sum(as_dict(row)["events"] for page in pages(client, "ENAMES", "TAGS", "by:300") for row in page) == 19
    node.stop()
    os.remove(sorted(glob.glob(f"{node.dir}/buckets/*/segments/*/tag.tidx"))[2])
    node.start()
    with node.client() as client:
        assert found(client, "TAGS", "by:300") == times(300)
        with open(node.segments()[0][1], "r+b") as file:
            file.seek(60_000)
            file.write(b"\xff" * 2000)
        assert found(client, "TAGS", "by:1499") == times(1499)
        assert found(client, "TAGS", "by:none") == []
        with pytest.raises(AssertionError, match="corrupt part of the log"):
            found(client, "TAGS", "by:1")


@pytest.mark.slow
def test_lost_index_files(start: Callable[..., Node]) -> None:
    node = start({**SMALL, "bucket.count": 1})
    with node.client() as client:
        events = store(client, 4000)
    wait_names_files(node)
    node.stop()
    os.remove(glob.glob(f"{node.dir}/buckets/*/segments/*0/name.nidx")[0])
    with open(glob.glob(f"{node.dir}/buckets/*/segments/*1/partition.pidx")[0], "r+b") as file:
        file.seek(4096)
        file.write(b"\xff" * 64)
    node.start()
    with node.client() as client:
        assert_counted(client, events)
        assert found(client, "COUNT", 1000) == newest_first(events)
    wait_names_files(node)


@pytest.mark.slow
def test_odd_events(start: Callable[..., Node]) -> None:
    """An empty store; then more types than a names file holds, unordered times, large events and an explicit key."""
    node = start({"bucket.count": 2, "segment.size_bytes": 4 << 20})
    with node.client() as client:
        for command, key in ("EFIND", "events"), ("ESTREAMS", "streams"), ("ENAMES", "names"):
            assert as_dict(client.ok(command, 0)) == {"cursor": b"0", "percent": 100, key: []}
        client.pipeline([("EAPPEND", "many", f"Name{i}", "TIMESTAMP", BEGIN_MS + i * 7919 % 9000) for i in range(9000)])
        for i in range(6):
            client.ok("EAPPEND", "many", "", "TIMESTAMP", i, "PAYLOAD", os.urandom(900_000) + b"the END")
        key = ids.key_for_partition(1)
        client.ok("EAPPEND", "keyed", "", "PARTITION_KEY", str(key), "TIMESTAMP", 6)
        assert found(client, "TEXT", "The end") == [5, 4, 3, 2, 1, 0]
        assert sorted(found(client, "COUNT", 1000)) == [*range(7), *range(BEGIN_MS, BEGIN_MS + 9000)]
        assert {name: row[0] for name, row in names(client).items()} == {"": 7, **{f"Name{i}": 1 for i in range(9000)}}
        assert {row[0] for row in streams(client)} == {"many", f"{{{key}}}keyed"}


@pytest.mark.slow
def test_while_events_come(start: Callable[..., Node]) -> None:
    node, stop = start(SMALL), threading.Event()

    def append() -> None:
        with node.client() as writer:
            while not stop.wait(0.01):
                writer.pipeline([("EAPPEND", f"new-{i}", "New", "PAYLOAD", os.urandom(500)) for i in range(10)])

    with node.client() as client:
        events = store(client, 3000)
        thread = threading.Thread(target=append)
        thread.start()
        try:
            for _ in range(3):
                assert found(client, "UNTIL", events[-1].ms, "COUNT", 500) == newest_first(events)
        finally:
            stop.set()
            thread.join()


@pytest.mark.slow
def test_many_at_once_and_clients_that_leave(shop: tuple[Node, list[Stored]]) -> None:
    node, events = shop
    with contextlib.ExitStack() as stack:
        for _ in range(3):
            stack.enter_context(node.client()).send("EFIND", 0, "TEXT", "nothing has this")
    with node.client() as client:
        replies = client.pipeline([("EFIND", 0, "COUNT", 1, "FIELDS", 1, "timestamp")] * 600)
    # A search that has waited long in the queue replies without events.
    assert {tuple(row[0] for row in reply["events"]) for reply in replies} <= {(), (events[-1].ms,)}


@pytest.mark.parametrize("args, text", [
    (("EFIND",), "unexpected end of input: expected 0"),
    (("EFIND", "tea"), "unexpected string 'tea': expected 0, or the cursor of the last reply"),
    *((("EFIND", cursor), "expected 0, or the cursor") for cursor in ("", "-", "0.1", "1.1-", "8.1-", "0.0-", "0.-")),
    (("EFIND", "0.99999999-"), "invalid cursor: begin with 0"),
    (("EFIND", 0, "TEXT"), "expected a string to search for"),
    (("EFIND", 0, "TEXT", ""), "TEXT must be between 1 and 255 bytes in length, but got 0"),
    (("EFIND", 0, "TEXT", "x" * 256), "but got 256"),
    (("EFIND", 0, "TEXT", "a", "text", "b"), "TEXT already specified"),
    (("EFIND", 0, "COUNT", 0), "COUNT 0: expected at least 1"),
    (("EFIND", 0, "SINCE", "2h"), "expected milliseconds since 1970"),
    (("EFIND", 0, "UNTIL", 1700000000), "UNTIL 1700000000 looks like seconds"),
    (("EFIND", 0, "MATCH", ""), "MATCH pattern must be between"),
    (("EFIND", 0, "TAGS", "a,,b"), "tag 2 is empty"),
    (("EFIND", 0, "TAGS", "a", "TAGS", "b"), "tags already specified"),
    (("ESTREAMS", 0, "FIELDS", 1, "payload"), "expected TEXT, MATCH, EVENT, TAGS, SINCE, UNTIL, COUNT or end of input"),
    (("ENAMES", 0, "COUNT", 1), "expected TEXT, MATCH, EVENT, TAGS, SINCE, UNTIL or end of input"),
])
def test_errors(shop: tuple[Node, list[Stored]], args: tuple, text: str) -> None:
    with shop[0].client() as client:
        reply = client.cmd(*args)
        assert isinstance(reply, Error) and text in reply.text and client.ok("PING") == b"PONG"


@pytest.mark.slow
def test_users_find_what_they_may_read(start: Callable[..., Node], tmp_path: Path) -> None:
    """A search leaves out the streams that its user may not read. The right to read all partitions covers all
    streams."""
    users = Users(start, tmp_path, "user orders on >1 %R~order-* %W~cart-* +@all\nuser writer on >1 %W~* +@all\n"
                  "user all on >1 %R~$partition-* +@read\nuser other on >1 ~* +@all -efind\n", **SMALL)
    with users.client() as client:
        events = store(client, 3000)
        client.ok("EAPPEND", "cart-1", "Secret", "PAYLOAD", "hidden")
    orders = [e for e in events if e.stream.startswith("order-")]
    with users.client("orders", "1") as client:
        assert found(client) == newest_first(orders) and found(client, "MATCH", "cart-*") == []
        assert streams(client) == latest(orders)
        assert_counted(client, orders)
        assert found(client, "TEXT", "hidden", "COUNT", 1) == []
        # Hidden matches don't count towards COUNT, so the number of pages doesn't reveal them.
        assert len(list(pages(client, "EFIND", "TEXT", "zzz", "MATCH", "cart-*", "COUNT", 1))) < 10
    with users.client("writer", "1") as client:
        assert (found(client), streams(client), names(client)) == ([], [], {})
    with users.client("all", "1") as client:
        assert len(found(client)) == len(events) + 1
    with users.client("other", "1") as client:
        assert client.cmd("EFIND", 0).code == "NOPERM"
    users.node.kill()


@pytest.mark.slow
def test_a_cursor_goes_on_at_any_node(tmp_path: Path, next_port: Callable[[], int]) -> None:
    """Two of the three nodes have each bucket, so some pages come from another node."""
    settings = "segment: {size_bytes: 131072}\nbucket: {count: 4}\nreplication: {factor: 2}\n"
    with three_nodes(tmp_path, next_port, settings) as cluster, contextlib.ExitStack() as stack:
        cluster.start()
        clients = [stack.enter_context(node.client()) for node in cluster.nodes]
        events = store(clients[0], 3000)
        for client in clients:
            wait_for("all events are there", lambda c=client: sum(row[0] for row in names(c).values()) == len(events))
        cursor, times = 0, []
        while cursor != b"0":
            reply = clients[len(times) // 100 % 3].ok("EFIND", cursor, "FIELDS", 1, "timestamp")
            cursor = reply["cursor"]
            times += [row[0] for row in reply["events"]]
        assert times == newest_first(events)
