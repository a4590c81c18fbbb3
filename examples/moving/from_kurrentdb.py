#!/usr/bin/env python3
"""Prints the events of KurrentDB (EventStoreDB) as lines for `sierradb append`. They keep their order and times.

    pip install kurrentdbclient
    python3 from_kurrentdb.py 'kurrentdb://admin:changeit@127.0.0.1:2113?tls=false' | sierradb append

Run it again whenever you like: what is stored already is recognised by its id."""

import json
import sys
from collections.abc import Iterator

from kurrentdbclient import KurrentDBClient, RecordedEvent


def content(key: str, value: bytes) -> dict[str, str]:
    """The bytes as they are: what is no text is hexadecimal."""
    try:
        return {key: value.decode()}
    except UnicodeDecodeError:
        return {f"{key}_hex": value.hex()}


def with_id(metadata: bytes, event_id: str) -> bytes:
    """Others' metadata may name this event as their cause: so its old id becomes a member of its own."""
    inside = metadata.strip().removeprefix(b"{").lstrip() or b"}"
    if metadata.strip()[:1] not in (b"{", b""):
        return metadata
    return b'{"event_id":"' + event_id.encode() + (b'"' if inside == b"}" else b'",') + inside


def lines(source: KurrentDBClient) -> Iterator[dict[str, object]]:
    whole = set()  # streams that are there from their first event on: their events can say their version
    event: RecordedEvent
    for event in source.read_all():  # without the server's own events, whose types begin with $
        if event.stream_position == 0:
            whole.add(event.stream_name)
        line: dict[str, object] = {"stream": event.stream_name, "name": event.type, "id": str(event.id)}
        if event.stream_name in whole:
            line["version"] = event.stream_position
        if event.recorded_at is not None:
            line["timestamp"] = round(event.recorded_at.timestamp() * 1000)
        yield line | content("payload", event.data) | content("metadata", with_id(event.metadata, str(event.id)))


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: from_kurrentdb.py kurrentdb://USER:PASSWORD@HOST:PORT")
    with KurrentDBClient(sys.argv[1]) as source:
        for line in lines(source):
            print(json.dumps(line, ensure_ascii=False))


if __name__ == "__main__":
    main()
