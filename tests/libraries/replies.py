"""Generates RESP2 replies, intact and damaged, and says what a parser must make of them. hiredis is the reference.

hiredis also reads RESP3, and doesn't look at the two bytes that end a bulk string. So a reply of it counts only if the
bytes that it has read are that value's form in RESP2. Any other is malformed."""

import random
import re
from typing import NamedTuple

import hiredis

MALFORMED, WAITING = "malformed", "waiting"
# Numbers lie near these limits of the parsers' types, and lengths near the size of Java's buffer.
LIMITS = [0, 10, 2**31, 2**32, 2**53, 2**63]
BUFFER_BYTES = 16 << 10
SYNTAX = b"*$:+-\r\n0123456789"
FRAGMENTS = [b"\r\n", b"\r", b"\n", b"-", b"0", b"9", b"-1", b"9" * 18, b"*1\r\n", b"$0\r\n", b"_\r\n", b" ", b"\xff"]
# hiredis would allocate a list of the announced length.
HUGE_AGGREGATE = re.compile(rb"[*%~>|]\d{6}")

Value = bytes | int | None | hiredis.ReplyError | list["Value"]


class Status(bytes):
    """A simple string, which hiredis doesn't tell from a bulk string."""


class Expected(NamedTuple):
    """The replies at the start of some bytes, and the states in which a parser may be after the rest."""

    replies: list[Value]
    endings: tuple[str, ...]


def reply(chance: random.Random, depth: int = 0) -> bytes:
    match chance.choice("$$$::+-_" + "***" * (depth < 4)):
        case "$":
            content = text(chance) if chance.random() < 0.99 else chance.randbytes(BUFFER_BYTES - chance.randrange(16))
            return b"$%d\r\n%b\r\n" % (len(content), content)
        case ":":
            number = chance.choice([1, -1]) * (chance.choice(LIMITS) + chance.randint(-9, 9))
            return b":%d\r\n" % min(max(number, -(2**63)), 2**63 - 1)
        case "+":
            return b"+%b\r\n" % re.sub(rb"[\r\n]", b"", text(chance))
        case "-":
            return b"-%b\r\n" % chance.choice([b"ERR", b"", b"WRONGVER at 17", "ERR  café".encode()])
        case "_":
            return chance.choice([b"$-1\r\n", b"*-1\r\n"])
        case _:
            items = [reply(chance, depth + 1) for _ in range(chance.choice([0, 1, 1, 2, 2, 3, 6]))]
            return b"*%d\r\n%b" % (len(items), b"".join(items))


def text(chance: random.Random) -> bytes:
    length = chance.choice([0, 1, 2, 9, 10, 30])
    return chance.choice([bytes(chance.choices(SYNTAX, k=length)), chance.randbytes(length), "é😀".encode() * length])


def damaged(chance: random.Random, intact: bytes) -> bytes:
    """Changes, removes, inserts or repeats some bytes."""
    while True:
        data = bytearray(intact)
        for _ in range(chance.choice([1, 1, 2, 3])):
            at = chance.randrange(len(data) + 1)
            byte = bytes([chance.choice([chance.choice(SYNTAX), chance.randrange(256)])])
            new = chance.choice([b"", byte, byte, chance.choice(FRAGMENTS), data[max(at - 5, 0):at]])
            data[at:at + chance.choice([0, 1, 1, 2])] = new
        if data and not HUGE_AGGREGATE.search(data):
            return bytes(data)


def expected_of(data: bytes) -> Expected:
    reader, replies, at = hiredis.Reader(notEnoughData=WAITING), [], 0
    reader.feed(data)
    while at < len(data):
        try:
            value = reader.gets()
        except (hiredis.ProtocolError, TypeError):  # the latter is for a list as the key of a RESP3 map
            return Expected(replies, (MALFORMED,))
        if value is WAITING:
            return Expected(replies, (WAITING, MALFORMED))  # a parser may notice damage before its line has ended
        try:
            value, at = in_resp2(value, data, at)
        except ValueError:
            return Expected(replies, (MALFORMED,))
        replies.append(value)
    return Expected(replies, (WAITING,))


def in_resp2(value: object, data: bytes, at: int) -> tuple[Value, int]:
    """Returns the value, and where it ends. Raises ValueError unless the bytes at this place are its form in RESP2."""
    line = data[at + 1:data.index(b"\r\n", at)]
    is_simple = b"\r" not in line and b"\n" not in line
    match chr(data[at]), value:
        case "*", list() if line == b"%d" % len(value):
            items, at = [], at + len(line) + 3
            for item in value:
                item, at = in_resp2(item, data, at)
                items.append(item)
            return items, at
        case "$", bytes() if data.startswith(form := b"$%d\r\n%b\r\n" % (len(value), value), at):
            return value, at + len(form)
        case "+", bytes() if is_simple and line == value:
            return Status(value), at + len(line) + 3
        case "-", hiredis.ReplyError() if is_simple:
            return value, at + len(line) + 3
        case ":", int() if line == b"%d" % value:
            return value, at + len(line) + 3
        case "$" | "*", None if line == b"-1":
            return None, at + len(line) + 3
    raise ValueError("not RESP2")
