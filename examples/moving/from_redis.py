#!/usr/bin/env python3
"""Prints the entries of Redis's streams as lines for `sierradb append`. They keep their fields, order and times.

    python3 -m venv ~/venv && . ~/venv/bin/activate && pip install redis
    python3 from_redis.py redis://127.0.0.1:6379 | sierradb append         # or: ... 6379 orders:17 orders:18

For a Redis Cluster, name any of its nodes. The commands that recreate the consumer groups go to standard error.
Run it again whenever you like: what is stored already is recognised by its id."""

import argparse
import json
import os
import re
import shlex
import sys
from collections import Counter
from collections.abc import Iterator
from typing import Any

import redis

PAGE = 1000
TIMES_MS = range(10**12, 2**64 // 10**6)  # ids that somebody made by hand, such as 7-1, tell no time
NAME_BYTES_MAX = 255
# SierraDB reads {UUID}name as the stream `name` with that partition key.
PARTITION_KEY = re.compile(rb"^\{[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\}(?=.)", re.IGNORECASE | re.DOTALL)


def connect(url: str) -> redis.Redis | redis.RedisCluster:
    """Connects, as a cluster's client if the node is in one: a single node knows only the keys of its own shard."""
    node = redis.Redis.from_url(url, protocol=2)
    try:
        is_cluster = bool(node.info("cluster").get("cluster_enabled"))
    except redis.exceptions.NoPermissionError:
        is_cluster = b"cluster" in node.execute_command("HELLO", 2)
    return redis.RedisCluster.from_url(url, protocol=2) if is_cluster else node


def note_other_databases(source: redis.Redis) -> None:
    try:
        others = set(source.info("keyspace")) - {f"db{source.get_connection_kwargs().get('db', 0)}"}
    except redis.exceptions.NoPermissionError:
        return
    for name in sorted(others):
        print(f"# {name} has keys too, and isn't read: for its streams, end the URL in /{name[2:]}", file=sys.stderr)


def text(value: bytes) -> str | dict[str, str]:
    """Returns a value for an output line: a string if it is UTF-8, or else its hexadecimal form."""
    try:
        return value.decode()
    except UnicodeDecodeError:
        return {"hex": value.hex()}


def new_names(keys: list[bytes], prefix: bytes) -> dict[bytes, str]:
    """Returns each key's name in SierraDB. Exits, before any line is printed, if a key can't be a stream of its own."""
    names = {key: prefix + key if key[:1] in (b"$", b"") or PARTITION_KEY.match(key) else key for key in keys}
    streams = {key: PARTITION_KEY.sub(b"", name) for key, name in names.items()}
    uses = Counter(streams.values())
    for key, stream in streams.items():
        shown = key.decode(errors="backslashreplace")
        if isinstance(text(stream), dict) or len(stream) > NAME_BYTES_MAX:
            sys.exit(f"{shown}: a stream's name is UTF-8 text of at most {NAME_BYTES_MAX} bytes: RENAME it in Redis")
        if stream[:1] in (b"$", b""):
            sys.exit(f"{shown}: a stream's name can't be empty or begin with $: rename such keys with --prefix TEXT")
        if uses[stream] > 1:
            sys.exit(f"{shown}: {uses[stream]} keys would be the stream {stream.decode()}, since SierraDB reads a "
                     "leading {UUID} as a partition key: rename such keys with --prefix TEXT")
    return {key: name.decode() for key, name in names.items()}


def numbers(entry: bytes) -> tuple[int, ...]:
    return tuple(map(int, entry.split(b"-")))


def done_up_to(node: redis.Redis, key: bytes) -> dict[bytes, tuple[int, ...]]:
    """Returns, for each group, the id up to which it has acknowledged all entries."""
    done = {}
    groups: Any = node.xinfo_groups(key)
    for group in groups:
        pending: Any = node.xpending(key, group["name"])
        if pending["pending"]:
            time_ms, sequence = numbers(pending["min"])
            done[group["name"]] = min((time_ms, sequence - 1), numbers(group["last-delivered-id"]))
        else:
            done[group["name"]] = numbers(group["last-delivered-id"])
    return done


def lines(node: redis.Redis, key: bytes, name: str) -> Iterator[dict[str, object]]:
    """Yields a stream's lines. Then prints the commands that recreate its groups after what they have acknowledged.

    SierraDB's versions count a stream's events from 0, and version N has the entry id `N-1`. So a group that is done
    with n entries starts after the id of version n - 1. `sierradb append` rejects a line that wouldn't get its
    `version`."""
    node.set_response_callback("XRANGE", lambda reply, **_: reply)  # a dict would lose names that come twice
    # If nothing was ever deleted, each entry can say which version it must become.
    info: Any = node.xinfo_stream(key)
    is_whole = info.get("entries-added") == info["length"]
    groups = done_up_to(node, key) if info["groups"] else {}
    done: Counter[bytes] = Counter()
    start, version = b"-", 0
    while entries := node.execute_command("XRANGE", key, start, "+", "COUNT", PAGE):
        for entry, fields in entries:
            line: dict[str, object] = {"stream": name, "id": entry.decode()}
            if is_whole:
                line["version"] = version
            if (time_ms := numbers(entry)[0]) in TIMES_MS:
                line["timestamp"] = time_ms
            line["fields"] = [text(value) for value in fields]
            line["metadata"] = {"event_id": entry.decode()}
            yield line
            done.update(group for group, last in groups.items() if numbers(entry) <= last)
            version += 1
            start = b"(" + entry
    for group in groups:
        # An earlier run may have stored entries that are trimmed by now, so the counts may be too low. A group that is
        # done with all remaining entries, if any, starts at the end: as in Redis, it misses the trimmed ones that it
        # hadn't read. Any other group may start too early, but skips no remaining entry that it hasn't acknowledged.
        position = "$" if done[group] == version and not is_whole else f"{done[group] - 1}-1" if done[group] else "0"
        if position != "$" and not is_whole:
            print(f"# {name!r} lacks entries that it once had: if an earlier run has stored some, the next command's "
                  "group gets acknowledged entries again", file=sys.stderr)
        command = ["sierradb", "run", "XGROUP", "CREATE", name, os.fsdecode(group), position, "MKSTREAM"]
        print(shlex.join(command), file=sys.stderr)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("url", help="redis://HOST:PORT")
    parser.add_argument("streams", nargs="*", type=os.fsencode, help="all of them if none is named")
    parser.add_argument("--prefix", default=b"", type=os.fsencode, metavar="TEXT",
                        help="put this before the keys that begin with {UUID} or $")
    options = parser.parse_intermixed_args()
    source = connect(options.url)
    if not options.streams and isinstance(source, redis.Redis):
        note_other_databases(source)
    keys = options.streams or sorted(set(source.scan_iter(count=PAGE, _type="stream")))
    for key, name in new_names(keys, options.prefix).items():
        node = source if isinstance(source, redis.Redis) else source.get_redis_connection(source.get_node_from_key(key))
        for line in lines(node, key, name):
            print(json.dumps(line))  # ASCII, whatever the locale's encoding is


if __name__ == "__main__":
    main()
