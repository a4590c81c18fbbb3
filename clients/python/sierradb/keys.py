"""Derives partition keys from the names of streams, exactly as the server does.

A name of the form `{UUID}name` states its key. Any other name's key is the version 5 UUID of its hash tag, the text in
its first braces, or of the whole name if it has no tag. Sixteen bits of the key select the partition. Streams with the
same key are stored together, and each partition lies in one bucket (shard)."""

import functools
import hashlib
import re
from uuid import UUID

NAMESPACE = UUID("219bd637-e279-53e9-9e2b-eabe5d9120cc")
NAMESPACE_BYTES = NAMESPACE.bytes
EXPLICIT = re.compile(r"\{([0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12})\}(?=.)", re.DOTALL)
NAME_BYTES_MAX = 255
HASH_TAG = re.compile(r"[^{]*\{([^}]+)\}")


def encode(text: str) -> bytes:
    """Encodes a name as UTF-8. Surrogate escapes keep the bytes of other clients' names that aren't valid UTF-8."""
    return text.encode(errors="surrogateescape")


def decode(name: bytes) -> str:
    """The reverse of `encode`."""
    return name.decode("utf-8", "surrogateescape")


def hashed_part(stream: str) -> str:
    """Returns the stream's hash tag, or else its whole name."""
    found = HASH_TAG.match(stream)
    return found[1] if found else stream


def derived_key(stream: str) -> UUID:
    """Returns the key of a stream that has no explicit one."""
    digest = hashlib.sha1(NAMESPACE_BYTES + encode(hashed_part(stream)), usedforsecurity=False).digest()
    return UUID(bytes=digest[:16], version=5)


@functools.lru_cache(maxsize=4096)
def key_of(stream: str) -> UUID:
    """Returns the stream's partition key, whether it is derived or stated as in `{UUID}name`."""
    explicit = EXPLICIT.match(stream)
    return UUID(explicit[1]) if explicit else derived_key(stream)


def partition_of(stream: str, partition_count: int) -> int:
    """Returns the stream's partition. The bucket is this number modulo the number of buckets."""
    if "{" in stream:
        return (key_of(stream).int >> 46 & 0xFFFF) % partition_count
    digest = hashlib.sha1(NAMESPACE_BYTES + encode(stream), usedforsecurity=False).digest()  # a UUID would take longer
    # These are the same 16 bits, 46 to 61, taken from the bytes of the hash.
    return (digest[8] << 10 & 0xFC00 | digest[9] << 2 | digest[10] >> 6) % partition_count


@functools.lru_cache(maxsize=4096)
def full_name(stream: bytes, key: bytes) -> str:
    """Returns the name by which to read a stream: with `{key}` in front, unless the name itself gives that key.

    The server's deletion log, `$deletions`, never gets one."""
    name = decode(stream)
    is_plain = name.startswith("$deletions") or str(derived_key(name)) == key.decode()
    return name if is_plain else f"{{{key.decode()}}}{name}"


def bare_name(stream: str) -> str:
    """Returns the stream's name without an explicit partition key."""
    explicit = EXPLICIT.match(stream)
    return stream[explicit.end() :] if explicit else stream


def is_too_long(stream: str) -> bool:
    """Tells whether the server would refuse the stream's name as too long."""
    return len(encode(bare_name(stream))) > NAME_BYTES_MAX


def has_snapshots(stream: str) -> bool:
    """Tells whether the libraries store snapshots, the cached states of another stream, in this stream."""
    return bare_name(stream).startswith("folded-")


def beside(stream: str, name: str) -> str:
    """Returns a stream called `name` that has the partition key of `stream`. `name` must have no braces.

    It uses a hash tag, or else the form `{UUID}name` if the key is explicit or its text can't stand in braces."""
    tag = hashed_part(stream)
    return f"{{{key_of(stream)}}}{name}" if EXPLICIT.match(stream) or "}" in tag else f"{name}{{{tag}}}"
