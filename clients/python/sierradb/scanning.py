"""Finds the objects of a JSON text, with the places of their members, so that a caller can replace some bytes of it.

The scanner takes exactly the UTF-8 JSON of RFC 8259. It decodes names, and never looks inside other strings. It makes
one pass with a stack of its own, so its time is linear, and no depth of nesting is too much for it."""

import json
import re
from collections.abc import Iterable
from typing import NamedTuple

SPACE = rb"[ \t\n\r]*"
STRING = rb'"[^"\\\x00-\x1f]*(?:\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})[^"\\\x00-\x1f]*)*"'
NUMBER = rb"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?"
# A value begins with a scalar or an empty container, which is all of it, or else with a bracket.
BEGINNING = re.compile(rb"%s(?:(%s|%s|true|false|null|\[%s\]|\{%s\})|([\[{]))" % (SPACE, STRING, NUMBER, SPACE, SPACE))
NAME = re.compile(rb"%s(%s)%s:" % (SPACE, STRING, SPACE))
SEPARATOR = re.compile(rb"%s([,\]}]|\Z)" % SPACE)


class Member(NamedTuple):
    """A member of an object. Its name begins at `start`, and its value has the bytes from `value_start` to `end`."""

    name: str
    start: int
    value_start: int
    end: int


class Object(NamedTuple):
    """An object, which has the bytes from `start` to `end`."""

    start: int
    end: int
    members: list[Member]


class Container:
    """An array or an object that has begun. `name` and `name_start` are those of the member that is being read."""

    __slots__ = "closer", "members", "name", "name_start", "start"

    def __init__(self, start: int, opener: bytes) -> None:
        self.start, self.closer = start, b"}" if opener == b"{" else b"]"
        self.members: list[Member] = []
        self.name, self.name_start = "", 0


def objects_in(text: bytes) -> list[Object] | None:
    """Returns all objects in the order in which they end, so an outer one follows its inner ones. None unless JSON."""
    if not is_utf8(text):
        return None
    objects: list[Object] = []
    stack: list[Container] = []
    at = 0
    while True:
        if stack and stack[-1].closer == b"}":
            if not (name := NAME.match(text, at)):
                return None
            stack[-1].name, stack[-1].name_start, at = string_of(name[1]), name.start(1), name.end()
        if not (value := BEGINNING.match(text, at)):
            return None
        at = value.end()
        if value[2]:
            stack.append(Container(at - 1, value[2]))
            continue
        start = value.start(1)
        if text[start] == ord("{"):
            objects.append(Object(start, at, []))
        # A value has ended, and with it perhaps some containers.
        while separator := SEPARATOR.match(text, at):
            if not stack:
                return None if separator[1] else objects
            inner = stack[-1]
            if inner.closer == b"}":
                inner.members.append(Member(inner.name, inner.name_start, start, at))
            at = separator.end()
            if separator[1] != inner.closer:
                break
            start = stack.pop().start
            if inner.closer == b"}":
                objects.append(Object(start, at, inner.members))
        if not separator or separator[1] != b",":
            return None


def is_utf8(text: bytes) -> bool:
    """Tells whether the bytes are valid UTF-8."""
    try:
        text.decode()
    except UnicodeDecodeError:
        return False
    return True


def string_of(token: bytes) -> str:
    """Decodes a JSON string, which is given with its quotes."""
    return str(json.loads(token.decode())) if ord("\\") in token else token[1:-1].decode()


def spliced(text: bytes, replacements: Iterable[tuple[int, int, bytes]]) -> bytes:
    """Replaces ranges of the text, each given by its start and its end. They must be in order, and not overlap."""
    pieces, at = list[bytes](), 0
    for start, end, replacement in replacements:
        pieces += text[at:start], replacement
        at = end
    return b"".join([*pieces, text[at:]])
