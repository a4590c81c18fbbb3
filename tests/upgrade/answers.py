"""Captures what a node has stored as a list of read commands with their replies, for the upgrade tests.

The list is taken from an older program, and compared with what a newer one replies. A newer one may add fields to a
map, but never drop or change anything.

Streams lie in partitions, chosen by their partition key, which Redis's commands take as `{KEY}stream`. EPSCAN reads a
partition, ESCAN a stream and EGET one event, and ESVER returns a stream's last version. A parked event is a consumer
group's dead letter."""

import hashlib
from collections.abc import Iterator
from typing import Any

from support import resp
from support.groups import PARKED, overview

PAGE = 200
TEXT_BYTES_MAX = 160
Answer = tuple[list[str], Any]  # what was asked: the words; and the reply


def plain(value: Any) -> Any:
    """Converts a reply to JSON. A string keeps its bytes as Latin-1, and a long one becomes its length and checksum."""
    if isinstance(value, resp.Error):
        return "-" + value.code
    if isinstance(value, bytes):
        if len(value) > TEXT_BYTES_MAX:
            return f"{len(value)} bytes, sum {hashlib.blake2b(value, digest_size=8).hexdigest()}"
        return value.decode("latin-1")
    if isinstance(value, resp.Map):
        # The names of streams stay whole: further questions are made of them.
        return {plain(name): item.decode("latin-1") if name == b"stream_id" else plain(item) for name, item in value}
    return [plain(item) for item in value] if isinstance(value, list) else value


def difference(old: Any, new: Any, where: str = "") -> str:
    """Describes what the new reply lacks or has changed, or returns ""."""
    if isinstance(old, dict) and isinstance(new, dict):
        pairs = [(name, item, new.get(name, "nothing")) for name, item in old.items()]
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        pairs = [(str(i), a, b) for i, (a, b) in enumerate(zip(old, new))]
    else:
        return "" if old == new and type(old) is type(new) else f"{where or 'it'} was {old!r:.300}, is {new!r:.300}"
    return next(filter(None, (difference(a, b, f"{where}.{name}".lstrip(".")) for name, a, b in pairs)), "")


def corrected(words: list[str], old: Any, new: Any) -> Any:
    """The old answer without what CHANGELOG.md lists as wrong: the lag of a group of a category (`$ce-`) or an event
    type (`$et-`) counted other events, too."""
    if words[:2] != ["XINFO", "GROUPS"] or not words[2].startswith(("$ce-", "$et-")) or len(old) != len(new):
        return old
    return [{**was, "lag": min(was["lag"], now["lag"])} for was, now in zip(old, new)]


def ask(client: resp.Client, words: list[str]) -> Any:
    """Sends a command whose words are Latin-1, as `plain` makes them, and returns the reply as JSON."""
    reply = plain(client.cmd(*[word.encode("latin-1") for word in words]))
    if words[0] == "SCAN" and isinstance(reply, list):
        reply[1].sort()
    elif words[0] == "XPENDING" and isinstance(reply, list):
        reply = [[id, consumer, deliveries] for id, consumer, _, deliveries in reply]  # without the idle time
    return reply


def events_of(client: resp.Client, partitions: int) -> Iterator[Answer]:
    """All events of all partitions: each page's question and answer."""
    for partition in range(partitions):
        start, more = 0, True
        while more:
            words = ["EPSCAN", str(partition), str(start), "+", "COUNT", str(PAGE)]
            reply = ask(client, words)
            yield words, reply
            start, more = start + len(reply["events"]), reply["has_more"]


def everything(client: resp.Client) -> Iterator[Answer]:
    """Each event with all its fields, by partition, by stream and by id; the streams with their last versions; the
    groups with their pending and parked events.

    Only the events are read to their end. SCAN is asked for one page of 10,000 keys, XPENDING for a group's first
    10,000 entries, and XREVRANGE for a stream's last PAGE."""
    streams: dict[tuple[str, str], int] = {}
    for words, reply in events_of(client, int(client.ok("CONFIG", "GET", "partition.count")["partition.count"])):
        yield words, reply
        for event in reply["events"]:
            streams[event["stream_id"], event["partition_key"]] = event["stream_version"]
            by_id = ["EGET", event["event_id"]]
            yield by_id, ask(client, by_id)
    for (stream, key), version in streams.items():
        questions = [
            ["ESCAN", stream, str(first), str(first + PAGE - 1), "PARTITION_KEY", key, "COUNT", str(PAGE)]
            for first in range(0, version + 1, PAGE)
        ]
        questions.append(["ESVER", stream, "PARTITION_KEY", key])
        questions.append(["XLEN", f"{{{key}}}{stream}"])
        questions.append(["XREVRANGE", f"{{{key}}}{stream}", "+", "-", "COUNT", str(PAGE)])
        yield from ((words, ask(client, words)) for words in questions)
    for words in ["DBSIZE"], ["SCAN", "0", "COUNT", "10000"]:
        yield words, ask(client, words)
    for key, name in (map(plain, place) for place in sorted(overview(client))):
        pending = ["XPENDING", key, name, "-", "+", "10000"]
        yield from ((words, ask(client, words)) for words in (["XINFO", "GROUPS", key], pending, [*pending, PARKED]))
