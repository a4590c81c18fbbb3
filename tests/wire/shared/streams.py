"""Helpers of the wire tests that fill streams and read them back. An entry's id is `VERSION-1`. STREAM_NUMBERS keeps
the names of new streams unique, because tests share a node."""

import itertools
from typing import Any

from support import ids, resp
from support.resp import Client, Simple, as_dict

STREAM_NUMBERS = itertools.count()


def filled_stream(client: Client, count: int = 6, prefix: str = "open") -> str:
    """Creates a stream with `count` events and returns its name. The stream is read once, so it is in memory."""
    stream = f"{prefix}-{next(STREAM_NUMBERS)}"
    client.pipeline(("XADD", stream, "*", "event_name", "Made", "payload", f"secret-{i}", "metadata", "private")
                    for i in range(count))
    assert versions(client, stream) == list(range(count)) and client.ok("XLEN", stream) == count
    return stream


def streams_in(*partitions):
    return [ids.stream_in_partition(f"across{next(STREAM_NUMBERS)}", partition) for partition in partitions]


def xadd(stream, *options, at="*"):
    return "XADD", stream, *options, at, "event_name", "E"


def append_each(client: Client, *streams: str, event: str = "Happened") -> list[dict[str, object]]:
    return [as_dict(reply) for reply in client.pipeline(("EAPPEND", stream, event) for stream in streams)]


def lengths(client, streams):
    return client.pipeline(("XLEN", stream) for stream in streams)


def entry_versions(entries: list[Any]) -> list[int]:
    return [int(id.partition(b"-")[0]) for id, _ in entries]


def versions(client: Client, stream: str) -> list[int]:
    return entry_versions(client.ok("XRANGE", stream, "-", "+"))


def all_events(node):
    """Returns the sorted (partition key, stream, version, id, type, payload, metadata, timestamp) of all events."""
    events = []
    with node.client() as client:
        for partition in range(int(node.config.get("partition.count", 32))):
            more, at = True, 0
            while more:
                more, page = resp.scan(client.ok("EPSCAN", partition, at, "+"))
                at = page[-1]["partition_sequence"] + 1 if page else at
                events += page
    fields = ("partition_key", "stream_id", "stream_version", "event_id", "event_name", "payload", "metadata",
              "timestamp")
    return sorted(tuple(event[field] for field in fields) for event in events)


def subscribe(client, *args):
    """Sends a command that subscribes, reads the pushed confirmation, and returns the subscription's id."""
    reply = client.cmd(*args)
    assert type(reply) is Simple, reply
    push = client.push()
    assert push[0] == b"subscribe" and push[1] == reply
    return reply.decode()
