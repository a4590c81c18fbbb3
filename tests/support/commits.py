"""Builds ECOMMIT requests and the reads that precede them, for tests that use no client library.

ECOMMIT stores the events of its clauses atomically, if its guards hold. The id after REQUEST is its idempotency key. A
bucket is a shard, and a position is an event's number in the order of all events."""

import uuid

from .resp import Error


def request(*clauses, id=None):
    return "ECOMMIT", "REQUEST", id or uuid.uuid4().hex, *(word for clause in clauses for word in clause)


def event(stream, *options, payload="p"):
    return "EVENT", stream, "E", payload, *options


def outcome(reply):
    """Returns a commit's versions, another outcome such as "repeat", or an error's code (WRONGVER with details)."""
    if isinstance(reply, Error):
        return reply.decode().partition(":")[0] if reply.code == "WRONGVER" else reply.code
    return reply["versions"] if reply["outcome"] == b"committed" else reply["outcome"].decode()


def commit(client, *clauses, id=None):
    return outcome(client.cmd(*request(*clauses, id=id)))


def state(client, stream, start="-", *options):
    """Scans a stream from `start`. STATE adds what ECOMMIT's guards need: the stream's `first` and `last` version, and
    a `token` by which a commit notices later erasures."""
    return client.ok("ESCAN", stream, start, "+", "STATE", "FIELDS", 1, "stream_version", *options)


def deliver(client, key, consumer="c", count=1):
    """Reads new events of the group g, and returns rows of [ticket, deliveries, [stream, version, position]]. A ticket
    identifies one delivery, for its acknowledgement."""
    reply = client.ok("XREADGROUP", "GROUP", "g", consumer, "COUNT", count, "FIELDS", 3, "stream_name",
                      "stream_version", "position", "STREAMS", key, ">")
    return reply[key] if reply else []


def in_each_bucket(client, name):
    """Returns the name of one stream in each of the four buckets, in the buckets' order."""
    found = {client.ok("ELEADER", f"{name}-{n}")["bucket"]: f"{name}-{n}" for n in range(100)}
    return [found[bucket] for bucket in range(4)]
