#!/usr/bin/env python3
"""Prints the entries of Redis's streams as lines for `sierradb append`. They keep their fields, order and times.

    pip install redis
    python3 from_redis.py redis://127.0.0.1:6379 | sierradb append         # or: ... 6379 orders:17 orders:18

Run it again whenever you like: what is stored already is recognised by its id."""

import json
import sys
from collections.abc import Iterator

import redis

PAGE = 1000
FIRST_TIME_MS = 10**12  # ids that somebody made by hand, such as 7-1, tell no time


def text(value: bytes) -> str | dict[str, str]:
    """As a line has it: what is no text is hexadecimal."""
    try:
        return value.decode()
    except UnicodeDecodeError:
        return {"hex": value.hex()}


def lines(source: redis.Redis, stream: bytes) -> Iterator[dict[str, object]]:
    # If nothing was ever deleted, each entry can say which version it must become.
    info = source.xinfo_stream(stream)
    is_whole = info.get("entries-added") == info["length"]
    start, version = b"-", 0
    while entries := source.execute_command("XRANGE", stream, start, "+", "COUNT", PAGE):
        for entry, fields in entries:
            line: dict[str, object] = {"stream": stream.decode(), "id": entry.decode()}
            if is_whole:
                line["version"] = version
            if (time_ms := int(entry.partition(b"-")[0])) >= FIRST_TIME_MS:
                line["timestamp"] = time_ms
            line["fields"] = [text(value) for value in fields]
            line["metadata"] = {"event_id": entry.decode()}
            yield line
            version += 1
            start = b"(" + entry


def main() -> None:
    if len(sys.argv) < 2:
        sys.exit("usage: from_redis.py redis://HOST:PORT [STREAM ...]")
    source = redis.Redis.from_url(sys.argv[1], protocol=2)
    source.set_response_callback("XRANGE", lambda reply, **_: reply)  # a dict would lose names that come twice
    streams = [name.encode() for name in sys.argv[2:]] or sorted(set(source.scan_iter(count=PAGE, _type="stream")))
    for stream in streams:
        for line in lines(source, stream):
            print(json.dumps(line, ensure_ascii=False))


if __name__ == "__main__":
    main()
