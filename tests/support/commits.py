"""ECOMMIT and its reads, for tests with a plain connection."""

import uuid

from .resp import Error


def request(*clauses, id=None):
    return "ECOMMIT", "REQUEST", id or uuid.uuid4().hex, *(word for clause in clauses for word in clause)


def event(stream, *options, payload="p"):
    return "EVENT", stream, "E", payload, *options


def outcome(reply):
    """The versions if it is committed, "repeat", or what a program reads of an error."""
    if isinstance(reply, Error):
        return reply.decode().partition(":")[0] if reply.code == "WRONGVER" else reply.code
    return reply["versions"] if reply["outcome"] == b"committed" else reply["outcome"].decode()


def commit(client, *clauses, id=None):
    return outcome(client.cmd(*request(*clauses, id=id)))


def state(client, stream, start="-", *options):
    return client.ok("ESCAN", stream, start, "+", "STATE", "FIELDS", 1, "stream_version", *options)


def deliver(client, key, consumer="c", count=1):
    """The rows [ticket, deliveries, [stream, version, position]] that the group g delivers."""
    reply = client.ok("XREADGROUP", "GROUP", "g", consumer, "COUNT", count, "FIELDS", 3, "stream_name",
                      "stream_version", "position", "STREAMS", key, ">")
    return reply[key] if reply else []


def in_each_bucket(client, name):
    """One stream for each of the four buckets, in their order."""
    found = {client.ok("ELEADER", f"{name}-{n}")["bucket"]: f"{name}-{n}" for n in range(100)}
    return [found[bucket] for bucket in range(4)]
