"""Helpers for tests of the global order of events.

Each event has a position in that order, about the nanoseconds of its append, which Redis's commands show as the id
`MS-REST`. The key `$all` has all events, `$ce-NAME` those of the streams `NAME-...`, and `$et-NAME` those of a type.
`append` returns what a writer was told as `Stored` tuples, and the other functions turn the replies of each kind of
read into the same tuples. A test then compares what was read with the sorted list of what was written."""

import json
import random
import re
import tarfile
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from .node import ROOT, Node, wait_for
from .resp import NULL_ARRAY, Client, Error, as_dict

FLOOR = 1 << 57  # lower positions are those of events that were stored before the store had positions
PER_MS = 10**6
PIPELINE = 500


class Stored(NamedTuple):
    """An event as its writer knows it. Lists of these sort into the order of all events."""

    position: int
    stream: str
    name: str

    @property
    def id(self) -> str:
        """Returns the event's id as Redis's commands show it."""
        return id_of(self.position)


def stored_of(position: int, stream: bytes, name: bytes) -> Stored:
    """Builds a `Stored` from names of any bytes, without the `{key}` that Redis's commands put before a stream."""
    stream = re.sub(rb"^\{[0-9a-f-]{36}\}", b"", stream)
    return Stored(position, stream.decode(errors="surrogateescape"), name.decode(errors="surrogateescape"))


def id_of(position: int) -> str:
    return f"{position // PER_MS}-{position % PER_MS}"


def position_of(entry_id: bytes) -> int:
    ms, rest = entry_id.split(b"-")
    return int(ms) * PER_MS + int(rest)


def append(client: Client, events: Iterable[tuple[str, str]], payload: str | bytes = "") -> list[Stored]:
    """Stores (stream, event type) pairs by pipelines."""
    wanted = list(events)
    stored = []
    for at in range(0, len(wanted), PIPELINE):
        part = wanted[at : at + PIPELINE]
        replies = client.pipeline(("EAPPEND", stream, name, "PAYLOAD", payload) for stream, name in part)
        for (stream, name), reply in zip(part, replies, strict=True):
            assert not isinstance(reply, Error), reply
            stored.append(Stored(int(as_dict(reply)["position"]), stream, name))
    return stored


def of_entries(entries: list[Any]) -> list[Stored]:
    """Converts the entries of an XRANGE or XREAD reply. A plain Redis entry has no type, and counts as `$entry`."""
    found = []
    for entry_id, flat in entries:
        fields = dict(zip(flat[0::2], flat[1::2], strict=True))
        name = fields.get(b"event_name", b"$entry")
        found.append(stored_of(position_of(entry_id), fields[b"stream_id"], name))
    return found


def of_event(event: dict[str, Any]) -> Stored:
    """Converts an event of ESCAN or ESUB."""
    return stored_of(int(event["position"]), event["stream_id"], event["event_name"])


def read_all(client: Client, key: str = "$all") -> list[Stored]:
    """Reads all events of the key with one XRANGE."""
    return of_entries(client.ok("XRANGE", key, "-", "+"))


def scan_all(client: Client, key: str, *options: object, reverse: bool = False) -> list[Stored]:
    """Reads all events of the key in pages of ESCAN, each from the `next` of the page before."""
    start, end = ("+", "-") if reverse else ("-", "+")
    found = []
    while True:
        page = as_dict(client.ok("ESCAN", key, start, end, *options))
        found += [of_event(as_dict(event)) for event in page["events"]]
        if not page["has_more"]:
            return found
        start = page["next"]


def of_xread(reply: object, key: str = "$all") -> list[Stored]:
    """Converts an XREAD reply for one key, in RESP2 or RESP3. A null reply gives no events."""
    if not isinstance(reply, list):
        assert reply in (None, NULL_ARRAY), reply
        return []
    [(name, entries)] = reply
    assert name == key.encode() and entries
    return of_entries(entries)


def pushed(client: Client, count: int, ack: int | None = None) -> list[Stored]:
    """Returns the next events of a subscription."""
    return [of_event(event) for _, _, event in client.messages(count, ack=ack)]


def shop(count: int) -> list[tuple[str, str]]:
    """Returns (stream, event type) pairs of three categories and four types, spread over all buckets."""
    categories, names = ("order", "cart", "orders"), ("Placed", "Paid", "Sent", "PaidBack")
    return [(f"{categories[number % 3]}-{number % 101}", names[number % 4]) for number in range(count)]


def of_key(stored: list[Stored], key: str) -> list[Stored]:
    """Returns the events that the key `$all`, `$ce-NAME` or `$et-NAME` selects."""
    return [one for one in stored if key in {"$all", "$ce-" + one.stream.partition("-")[0], "$et-" + one.name}]


def start_old(start: Callable[..., Node], **config: object) -> Node:
    """Starts a node on a store that 0.2.0 has written, whose events have no positions."""
    return recorded_node(start, "0.2.0/single", **config).start()


def recorded_node(start: Callable[..., Node], name: str, **config: object) -> Node:
    """Returns a node that hasn't started, with a single node's store from tests/upgrade."""
    with tarfile.open(Path(ROOT, "tests/upgrade", f"{name}.tar.xz")) as archive:
        about = archive.extractfile("about.ndjson")
        assert about is not None
        node = start(json.load(about)["config"] | config, wait=None)
        archive.extractall(Path(node.dir).parent)
    Path(node.dir).with_name("n0").rename(node.dir)
    return node


def order_events(count: int) -> Iterator[tuple[str, str]]:
    return ((f"order-{number % 50}", "Placed") for number in range(count))


@contextmanager
def under_load(node: Node, pause_s: float, payload_bytes: int) -> Iterator[list[Stored]]:
    """Runs two writers during the block. Afterwards the yielded list has all their events, in order."""
    stored: list[Stored] = []
    done = threading.Event()

    def write(seed: int) -> None:
        rng = random.Random(seed)
        with node.client() as client:
            while not done.wait(pause_s):
                events = [(f"order-{rng.randrange(50)}", "Placed") for _ in range(3)]
                stored.extend(append(client, events, "x" * payload_bytes))

    writers = [threading.Thread(target=write, args=(seed,)) for seed in range(2)]
    for writer in writers:
        writer.start()
    try:
        wait_for("the first events", lambda: stored)
        yield stored
    finally:
        done.set()
        for writer in writers:
            writer.join()
        stored.sort()
