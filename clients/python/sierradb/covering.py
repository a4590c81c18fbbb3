"""Tells whether a consumer group's filter lets through all events that a worker asks for, and widens it.

A filter has patterns for the names of streams, and items. An event passes if its stream fits any pattern, and if it has
one of the types and all of the tags of any item. What is left out doesn't restrict. A filter *covers* another if every
event that passes the other passes it too. In doubt, the answer is that it doesn't."""

import re
from collections.abc import Sequence
from typing import NamedTuple

from .model import Group, to_bytes

# One part of a pattern: a set in brackets, or a byte that may be escaped. The server reads them in the same way.
PART = re.compile(rb"\[(\^?)((?:\\.|.-.|[^]])*)\]?|\\?(.)", re.DOTALL)
MEMBER = re.compile(rb"\\(.)|(.)-(.)|(.)", re.DOTALL)
ANY_BYTE = frozenset(range(256))


class Item(NamedTuple):
    """One alternative of a filter."""

    types: set[bytes]
    tags: set[bytes]


def covers(words: Sequence[bytes], group: Group) -> bool:
    """Tells whether a filter, in the words of XGROUP CONFIG's reply, covers that of `group`."""
    patterns, items = parse(words)
    tags = set(map(to_bytes, group.tags))
    fitting = [item.types for item in items if item.tags <= tags]
    has_types = not all(fitting) or (bool(group.types) and set(map(to_bytes, group.types)) <= set().union(*fitting))
    return has_types and all(
        any(pattern_covers(pattern, to_bytes(wanted)) for pattern in patterns or [b"*"])
        for wanted in group.match or ["*"]
    )


def widened(words: Sequence[bytes], group: Group) -> list[bytes]:
    """Returns a filter that covers both this one and that of `group`. It has no words if every event passes."""
    patterns, items = parse(words)
    types, tags, match = (set(map(to_bytes, part)) for part in (group.types, group.tags, group.match))
    alike = [item.types for item in items if item.tags == tags]
    items = [item for item in items if item.tags != tags]
    items.append(Item(types.union(*alike) if types and all(alike) else set(), tags))
    patterns = sorted(match.union(patterns)) if match and patterns else []
    conditions: list[bytes] = []
    for item in items if all(item.types or item.tags for item in items) else ():
        conditions.append(b"OR")
        if item.types:
            conditions += b"EVENT", b"%d" % len(item.types), *sorted(item.types)
        if item.tags:
            conditions += b"TAGS", b",".join(sorted(item.tags))
    return [word for pattern in patterns for word in (b"MATCH", pattern)] + conditions[1:]


def parse(words: Sequence[bytes]) -> tuple[list[bytes], list[Item]]:
    """Returns the patterns and the items of `[MATCH pattern ...] [EVENT n type ...] [TAGS a,b] [OR ...]`."""
    patterns, items, rest = [], [Item(set(), set())], iter(words)
    for word in rest:
        if word == b"MATCH":
            patterns.append(next(rest))
        elif word == b"EVENT":
            items[-1].types.update([next(rest) for _ in range(int(next(rest)))])
        elif word == b"TAGS":
            items[-1].tags.update(next(rest).split(b","))
        else:
            items.append(Item(set(), set()))
    return patterns, items


def pattern_covers(pattern: bytes, wanted: bytes) -> bool:
    """Matches `pattern` against the parts of `wanted`. `ends` has the numbers of parts that it can have taken."""
    parts, ends = parts_of(wanted), {0}
    for own in parts_of(pattern):
        if own is None:
            ends = set(range(min(ends, default=len(parts) + 1), len(parts) + 1))
        else:
            ends = {at + 1 for at, part in enumerate(parts) if at in ends and part is not None and part <= own}
    return len(parts) in ends


def parts_of(pattern: bytes) -> list[frozenset[int] | None]:
    """Returns for each part the bytes that it takes, or None for a `*`."""
    return [None if part[0] == b"*" else bytes_of(part) for part in PART.finditer(pattern)]


def bytes_of(part: re.Match[bytes]) -> frozenset[int]:
    """Returns the bytes that fit a part other than `*`."""
    is_negated, members, literal = part.groups()
    if literal:
        return ANY_BYTE if part[0] == b"?" else frozenset(literal)
    bounds = map(b"".join, MEMBER.findall(members))
    listed = frozenset(byte for ends in bounds for byte in range(min(ends), max(ends) + 1))
    return ANY_BYTE - listed if is_negated else listed
