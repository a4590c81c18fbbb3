"""Helpers for tests of the archive, to which a node continuously uploads its logs.

The first half reads an archive in a local folder, by docs/internals/archive-format.md alone and without the product's
code. The folder has a subfolder for each generation (a restore starts a new one) and bucket (a shard with its own log).
Each file there is an object: a header, LZ4 blocks of log entries, and a tag. Tests search those blocks for marks, which
are numbers in payloads, to see which events the archive still has. The second half configures archiving, and waits for
its state.

A position is an event's number in the order of all events. An erasure removes the content of stored events."""

import json
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from .marks import MARK
from .node import Node, wait_for
from .ordered import Stored, append, order_events
from .s3 import ACCESS_KEY, SECRET_KEY, Proxy

# An object begins with an envelope of 48 bytes and a header of 64, and ends with the tag.
FRONT_BYTES, TAG_BYTES = 48 + 64, 16
# The header of a block, which begins with its plain and its compressed length.
BLOCK = struct.Struct("<IIQQ")
# All other timers of the archive derive from its interval.
QUICK = {"archive.interval_ms": 50, "segment.size_bytes": 131072, "segment.compression": False}
ARCHIVE_KEY = "6b1f0e8d2c4a47c9b3a1d5e7f9081726354a6b7c8d9e0f1a2b3c4d5e6f708192"


class Name(NamedTuple):
    """The hexadecimal numbers in the name of an object.

    The object has the log entries in (after, last], and the chains are the log's hashes at those two entries. A later
    object has a higher `number`. `level` counts its merges, and `position` is that of the consistent snapshot that it
    completes, or 0. It lacks all content that the entries up to `erased_idx` erase. `size` is that of its uncompressed
    entries, and `key_id` is 0 if it isn't encrypted."""

    after: int
    last: int
    after_chain: int
    last_chain: int
    number: int
    level: int
    position: int
    erased_idx: int
    size: int
    key_id: int


def name_of(path: Path | str) -> Name:
    """Parses the name of an object, given its path or its key."""
    return Name(*(int(field, 16) for field in Path(path).name.split("-")[: len(Name._fields)]))


def objects(folder: Path | str, bucket: int | None = None) -> list[Path]:
    """Returns the objects of one bucket or of all, sorted by generation's name, bucket and first entry. The node may be
    writing meanwhile."""
    found = Path(folder).glob(f"*/{'[0-9]*' if bucket is None else f'{bucket:05}'}/0*")
    return sorted(path for path in found if path.suffix != ".part")


def unpack_lz4(packed: bytes) -> bytes:
    """Decompresses one LZ4 block."""
    plain, at = bytearray(), 0

    def length(short: int) -> int:
        nonlocal at
        goes_on = short == 15
        while goes_on:
            short, goes_on, at = short + packed[at], packed[at] == 255, at + 1
        return short

    while True:
        token, at = packed[at], at + 1
        count = length(token >> 4)
        plain += packed[at : at + count]
        at += count
        if at == len(packed):
            return bytes(plain)
        back, at = int.from_bytes(packed[at : at + 2], "little"), at + 2
        count = length(token & 15) + 4
        plain += (plain[-back:] * (count // back + 1))[:count] if back < count else plain[-back:][:count]


def blocks(content: bytes) -> Iterator[bytes]:
    """Yields the decompressed blocks of an object that isn't encrypted."""
    at = FRONT_BYTES
    while at < len(content) - TAG_BYTES:
        plain_len, packed_len, _, _ = BLOCK.unpack_from(content, at)
        at += BLOCK.size + packed_len
        plain = unpack_lz4(content[at - packed_len : at])
        assert len(plain) == plain_len
        yield plain


def marks_of(content: bytes) -> set[int]:
    """Returns the marks in one object."""
    return {int(mark) for plain in blocks(content) for mark in MARK.findall(plain)}


def marks_in(folder: Path | str) -> set[int]:
    """Returns the marks in all objects. If an object is deleted meanwhile, the search starts over."""
    while True:
        try:
            return {mark for path in objects(folder) for mark in marks_of(path.read_bytes())}
        except FileNotFoundError:
            continue


def reach_of(server: Proxy, folder: Path) -> dict[str, Any]:
    """Returns the settings for a storage behind this proxy, except for archive.url."""
    path = folder / "credentials"
    path.write_text(f"[default]\naws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {SECRET_KEY}\n")
    return {"archive.endpoint": f"http://127.0.0.1:{server.port}", "archive.credentials_file": path}


def state_of(node: Node) -> dict[str, Any]:
    """Returns the archive's part of `cluster status`, which is empty while the node doesn't reply."""
    said = node.cli("cluster", "status", "--json", "-d", node.dir, check=False).stdout
    return dict(json.loads(said).get("archive", {})) if said else {}


def wait_archived(node: Node) -> int:
    """Waits until a restore would have all that is stored now. Returns the position up to which the archive is
    complete."""
    with node.client() as client:
        wanted = int(wait_for("a position", lambda: isinstance(it := client.cmd("EPOSITION"), bytes | int) and it))
    state: dict[str, Any] = {}

    def is_current() -> bool:
        state.update(state_of(node))
        return int(state.get("position") or 0) >= wanted and state["lag_ms"] == 0

    try:
        wait_for(f"the archive has position {wanted}", is_current, every=0.05)
    except TimeoutError as error:
        raise TimeoutError(f"{error}: {state}\n{node.log_tail()}") from None
    return int(state["position"])


def gauge(node: Node, name: str) -> float:
    """Returns the value of a metric without labels."""
    lines = node.cli("metrics", "-d", node.dir).stdout.splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(f"sierradb_{name} "))


def deletions(node: Node) -> list[dict[str, Any]]:
    """Returns the rows of `sierradb deletions`, except for those of XTRIM."""
    rows = map(json.loads, node.cli("deletions", "--json", "-d", node.dir, check=False).stdout.splitlines())
    return [row for row in rows if row["command"].split()[0] != "XTRIM"]


def archiving(url: object, **more: object) -> dict[str, Any]:
    """Returns settings that archive to this URL every 50 ms. `more` has further keys, without "archive."."""
    return QUICK | {"archive.url": url} | {f"archive.{key}": value for key, value in more.items()}


def fill_archive(node: Node, rounds: int, count: int, payload: str = "x" * 1000) -> list[Stored]:
    """Appends `count` events in each round, and waits for the archive, so that each round gets objects of its own."""
    stored = []
    with node.client() as client:
        for _ in range(rounds):
            stored += append(client, order_events(count), payload)
            wait_archived(node)
    return sorted(stored)


def bucket_of(config: dict[str, Any]) -> str:
    """Returns the name of the S3 bucket in these settings."""
    return config["archive.url"].split("/")[2]


def wait_archive_error(node: Node, text: str) -> None:
    wait_for(f"the status names {text}", lambda: text in str(state_of(node).get("errors")), every=0.05)
