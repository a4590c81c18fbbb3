"""Encodes the DCB events and queries of the eventsourcing library as arguments of commands, for the DCB recorder.

The library takes any string as a type or a tag, and the server doesn't. So a few characters are percent-encoded. A
string that is empty or too long is replaced by its hash, and the event's metadata keeps the original."""

import json
import re
from hashlib import sha256
from urllib.parse import quote, unquote

from eventsourcing.dcb.api import DCBEvent, DCBQuery
from eventsourcing.persistence import DataError

from .._sierradb.effects import Command

# These two are the server's limits: for the length of a type or a tag, and for the tags of one event.
NAME_BYTES_MAX = 255
EVENT_TAGS_MAX = 1000
# Matches the escape character, what a tag can't contain, and the $ with which the server's own event types begin.
SPECIAL = re.compile(r"[%,\x00-\x1f\x7f-\x9f\ud800-\udfff]|\A[ $]| \Z")
# Percent-encoding never produces this prefix.
HASH_PREFIX = "%#"


def encode_event(event: DCBEvent) -> Command:
    """Returns the event's type, payload and options for ECOMMIT."""
    if len(event.tags) > EVENT_TAGS_MAX:
        raise DataError(f"An event of type {event.type} has {len(event.tags)} tags. The limit is {EVENT_TAGS_MAX}")
    originals = [event.type, *event.tags]
    names = [encode(text) for text in originals]
    fields: list[str | bytes] = [names[0], event.data, *(["TAGS", ",".join(names[1:])] if event.tags else [])]
    hashed = {name: text for name, text in zip(names, originals, strict=True) if name.startswith(HASH_PREFIX)}
    return [*fields, "METADATA", json.dumps(hashed)] if hashed else fields


def decode_event(name: bytes, tags: bytes, metadata: bytes, payload: bytes) -> DCBEvent:
    names = [name.decode(), *(tags.decode().split(",") if tags else [])]
    texts = [
        json.loads(metadata)[each] if each.startswith(HASH_PREFIX) else unquote(each, errors="surrogatepass")
        for each in names
    ]
    return DCBEvent(type=texts[0], data=payload, tags=texts[1:])


def encode_query(query: DCBQuery | None) -> Command:
    """Returns the query's items for EQUERY and UNLESS. If one item matches every event, the query needs none.

    EQUERY reads the matching events, and UNLESS refuses a commit if there is one. An event matches an item if it has
    one of its types, where any are given, and all of its tags."""
    if query is None or any(not item.types and not item.tags for item in query.items):
        return []
    words: list[str | int] = []
    for item in query.items:
        if words:
            words.append("OR")
        if item.types:
            words += ["EVENT", len(item.types), *map(encode, item.types)]
        if item.tags:
            words += ["TAGS", ",".join(map(encode, item.tags))]
    return words


def encode(text: str) -> str:
    name = SPECIAL.sub(lambda match: quote(match[0], errors="surrogatepass"), text)
    if 0 < len(name.encode()) <= NAME_BYTES_MAX:
        return name
    return HASH_PREFIX + sha256(name.encode()).hexdigest()
