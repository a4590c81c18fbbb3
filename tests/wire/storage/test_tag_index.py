"""Tests the index of tags: which segments have it, its memory, and that losing its files changes no query's result.

A sealed segment with tags has a file tag.tidx, which maps "terms", hashes of tags and event types, to events. A
"summary" (*.sum) tells which terms a range of 32 segments has. The last test compares EQUERY and the condition EUNLESS
with a brute-force search, while those files are removed or corrupted.

An event with tags has two terms for each tag, one with its partition key and one without, and one term for its type. A
segment is one file of a bucket's log. EQUERY returns the events of a partition key that match any `Item`: one of its
types, and all of its tags. EUNLESS makes a transaction fail if such an event lies after the given position."""

import glob
import json
import os
import random
from collections.abc import Callable
from typing import Any, NamedTuple

import pytest
from support import ids
from support.node import Node, process_peak, wait_for
from support.resp import Client, as_dict

pytestmark = pytest.mark.slow

MIB = 1 << 20
SMALL = {"segment.size_bytes": 131072, "bucket.count": 1}


def files(node: Node, name: str) -> list[str]:
    return sorted(glob.glob(os.path.join(node.dir, "buckets", "00000", "segments", "*", name)))


def wait_sealed(node: Node) -> None:
    wait_for("all index files", lambda: len(files(node, "stream.sidx")) >= len(files(node, "data.evts")) - 1)


def contents(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def overwrite(path: str, offset: int, data: bytes) -> None:
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(data)


def fill_segments(client: Client, count: int) -> None:
    for _ in range(5 * count):
        client.ok("EAPPEND", "filler", "Filled", "PAYLOAD", os.urandom(30_000))


def terms_in(node: Node, path: str) -> dict[str, int]:
    lines = [json.loads(line) for line in node.cli("dump", "--json", path).stdout.splitlines()]
    return {line["hash"]: line["events"] for line in lines if line["type"] == "term"}


def check_clean(node: Node) -> None:
    clean, output = node.verify()
    assert clean, output


def test_only_segments_with_tags_have_the_file(start: Callable[..., Node]) -> None:
    """The terms of the two types and the two of shop:2 have one event each, and the two of customer:1 have both."""
    node = start(SMALL)
    with node.client() as client:
        client.ok("EAPPEND", "order", "Placed", "TAGS", "customer:1,shop:2")
        client.ok("EAPPEND", "order", "Paid", "TAGS", "customer:1")
        fill_segments(client, 3)
    wait_sealed(node)
    node.stop()
    check_clean(node)
    (path,) = files(node, "tag.tidx")
    whole = contents(path)
    assert sorted(terms_in(node, path).values()) == [1, 1, 1, 1, 2, 2]
    assert b"customer" not in whole

    overwrite(path, 4200, b"\xff")
    clean, output = node.verify()
    assert not clean and "index files are corrupt" in output, output
    os.unlink(path)
    check_clean(node)
    node.start()
    wait_for("the lost file", lambda: os.path.exists(path))
    assert contents(path) == whole


def test_the_terms_of_erased_events_leave(start: Callable[..., Node]) -> None:
    """Each of the two tags has two terms, and the shared type has one."""
    node = start({**SMALL, "deletion.streams": "person-*", "deletion.within_ms": 200})
    with node.client() as client:
        # One pipeline, because the compaction that follows a start may begin a new segment between two writes.
        client.pipeline([("EAPPEND", f"person-{number}", "Joined", "TAGS", tag)
                         for number, tag in ((1, "name:ann"), (2, "name:bob"))])
        fill_segments(client, 2)
        wait_sealed(node)
        (path,) = files(node, "tag.tidx")
        both = terms_in(node, path)
        assert len(both) == 5

        def stored() -> set[str]:
            try:
                data = contents(path)
            except FileNotFoundError:
                return set()
            return {term for term in both if int(term, 16).to_bytes(8, "little") in data}

        client.ok("DEL", "person-1")
        wait_for("the terms of one tag are gone", lambda: len(stored()) == 3)
        client.ok("DEL", "person-2")
        wait_for("no file is left", lambda: not files(node, "tag.tidx*") and len(files(node, "stream.sidx")) >= 2)
    node.stop()
    check_clean(node)


@pytest.mark.parametrize("events_per_transaction", [1, 100])
def test_new_tags_on_each_event_stay_within_a_buckets_memory(
    start: Callable[..., Node], memory_counts: bool, events_per_transaction: int
) -> None:
    """The test appends until there is a summary, because its filter of terms is built in memory too. A segment is
    sealed when its index reaches 12 MiB, which takes about 240 events with 1000 new tags each."""
    node = start({"bucket.count": 1, "cache.capacity_bytes": MIB, "cache.index_capacity_bytes": MIB})
    endings = [b":%d" % i for i in range(1000)]
    number = 0
    with node.client() as client:
        while not files(node, "*.sum"):
            prefixes = [b"%x" % (number + i) for i in range(100)]
            appends = [("EAPPEND", "s", "E", "TAGS", prefix + (b"," + prefix).join(endings)) for prefix in prefixes]
            replies = client.pipeline(appends if events_per_transaction == 1 else [("MULTI",), *appends, ("EXEC",)])
            number += 100
            last = replies[-1] if events_per_transaction == 1 else replies[-1][-1]
            assert as_dict(last)["stream_version"] == number - 1
    assert number <= 250 * len(files(node, "data.evts")), "no index has grown far beyond its bound"
    assert process_peak(node.child(0)) <= 90 * MIB or not memory_counts


# --- against brute force ---

KEYS = [str(ids.key_for_partition(partition, salt=salt)) for partition, salt in ((3, 1), (3, 2), (4, 1), (5, 1))]
NAMES = ["Joined", "Left", "Paid", "Rare"]


class Stored(NamedTuple):
    key: str
    name: str
    tags: list[str]
    position: int


class Item(NamedTuple):
    names: list[str]
    tags: list[str]


def some_tags(dice: random.Random, count: int) -> list[str]:
    """Returns random tags. A few tags occur in all segments, and many in only one."""
    return sorted({f"t:{dice.randrange(dice.choice([3, 3, 30, 1000]))}" for _ in range(count)})


def fill(node: Node, dice: random.Random) -> list[Stored]:
    """Fills 70 segments, enough for two summaries, and returns the events. Six consecutive segments have no tags."""
    given: dict[bytes, tuple[str, list[str]]] = {}
    with node.client() as client:
        while (segments := len(files(node, "data.evts"))) < 70:
            appends = []
            for _ in range(20):
                key, name = dice.choice(KEYS), dice.choices(NAMES, [30, 30, 30, 1])[0]
                tags = [] if 20 <= segments < 26 else some_tags(dice, dice.randrange(4))
                options = ("PARTITION_KEY", key, "TAGS", ",".join(tags), "PAYLOAD", dice.randbytes(3000))
                appends.append(((name, tags), ("EAPPEND", f"s-{KEYS.index(key)}", name, *options)))
            for (event, _), reply in zip(appends, client.pipeline([command for _, command in appends]), strict=True):
                given[as_dict(reply)["event_id"]] = event
        stored = [
            Stored(key, *given[event["event_id"]], int(event["position"]))
            for key in KEYS
            for event in read(client, key, [], ("AFTER", 0), 1000)
        ]
    assert len(stored) == len(given)
    return stored


def words_of(query: list[Item]) -> list[object]:
    words: list[object] = []
    for item in query:
        words += ["OR"] if words else []
        words += ["EVENT", len(item.names), *item.names] if item.names else []
        words += ["TAGS", ",".join(item.tags)] if item.tags else []
    return words


def read(client: Client, key: str, query: list[Item], start: tuple[str, object], count: int) -> list[Any]:
    events = []
    while True:
        page = as_dict(client.ok("EQUERY", key, *start, "COUNT", count, *words_of(query)))
        assert len(page["events"]) <= count
        events += [as_dict(event) for event in page["events"]]
        if not page["has_more"]:
            return events
        start = (start[0], page["position"])


def matches(event: Stored, query: list[Item]) -> bool:
    return any((not item.names or event.name in item.names) and set(item.tags) <= set(event.tags) for item in query)


def some_item(dice: random.Random) -> Item:
    names = dice.sample(NAMES, dice.choice([0, 0, 1, 2]))
    return Item(names, some_tags(dice, dice.choice([0, 1, 1, 1, 2, 3] if names else [1, 1, 2])))


def holds(client: Client, key: str, query: list[Item], after: int) -> bool:
    """Returns whether an EUNLESS with this query passes. The event that it guards matches no query of the test."""
    condition = ("EUNLESS", key, "AFTER", after, *words_of(query))
    append = ("EAPPEND", f"s-{KEYS.index(key)}", "Decided", "PARTITION_KEY", key)
    outcome = client.pipeline([("MULTI",), condition, append, ("EXEC",)])[-1]
    assert outcome is None or isinstance(outcome, list), outcome
    return outcome is not None


def compare(node: Node, stored: list[Stored], dice: random.Random) -> None:
    with node.client() as client:
        for _ in range(60):
            key, query = dice.choice(KEYS), [some_item(dice) for _ in range(dice.choice([1, 1, 2, 4]))]
            found = [event.position for event in stored if event.key == key and matches(event, query)]
            edge = dice.choice([dice.choice(stored).position, *found[-2:]]) if dice.random() < 0.6 else None
            count = dice.choice([1, 2, 7, 100, 1000] if len(found) < 50 else [30, 100, 1000])
            later = [position for position in found if position > (edge or 0)]
            earlier = [position for position in reversed(found) if edge is None or position < edge]
            for start, expected in ((("AFTER", edge or 0), later), (("BEFORE", edge or "+"), earlier)):
                events = read(client, key, query, start, count)
                assert [int(event["position"]) for event in events] == expected, (key, start, count, query)
            for after in (edge or 0, max(found, default=0)):
                assert holds(client, key, query, after) == all(position <= after for position in found), (key, query)


def remove(path: str, _: random.Random) -> None:
    os.unlink(path)


def zero(path: str, _: random.Random) -> None:
    overwrite(path, 0, bytes(os.path.getsize(path)))


def flip(path: str, dice: random.Random) -> None:
    data = contents(path)
    offset = dice.randrange(len(data))
    overwrite(path, offset, bytes([data[offset] ^ 0x10]))


def truncate(path: str, dice: random.Random) -> None:
    os.truncate(path, dice.randrange(os.path.getsize(path)))


def test_answers_equal_brute_force_whatever_happens_to_the_files(start: Callable[..., Node]) -> None:
    dice = random.Random(42)
    node = start({**SMALL, "cache.index_capacity_bytes": MIB})
    stored = fill(node, dice)
    wait_sealed(node)
    wait_for("two summaries", lambda: len(files(node, "*.sum")) == 2)
    whole = {path: contents(path) for path in files(node, "tag.tidx") + files(node, "*.sum")}
    compare(node, stored, dice)
    for harm in (remove, zero, flip, truncate):
        for running in (False, True):
            node.stop()
            for path, data in whole.items():
                with open(path, "wb") as file:
                    file.write(data)
            if running:
                node.start()
            for path in dice.sample(sorted(whole), len(whole) if running else len(whole) // 2):
                harm(path, dice)
            if not running:
                node.start()
            compare(node, stored, dice)
