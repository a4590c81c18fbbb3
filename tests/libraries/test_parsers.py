"""Fuzzes the RESP parsers of TypeScript and Java with the replies of replies.py, which arrive in chunks of any size.

A parser runs in a driver, which reads a line for each input: the number of replies to wait for, and the chunks in
hexadecimal. Its answer has the replies as `shown` writes them, and then `malformed` if the parser has refused the
bytes, or `waiting` if it wants more. The drivers have little memory, so a parser fails if it allocates what a reply
only announces.

SIERRADB_TEST_SEED chooses other inputs than the usual ones."""

import itertools
import os
import random
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import hiredis
import pytest
import replies
from replies import MALFORMED, WAITING, Expected, Status, Value
from support.node import ROOT
from support.timing import DEADLINE_S

SEED = int(os.environ.get("SIERRADB_TEST_SEED", "1"))
CLIENTS = Path(ROOT, "clients")
NODE = ["node", "--max-old-space-size=128", "dist/test/parser-driver.js"]
# On a shared connection, TypeScript's parser returns most bulk strings as text.
DRIVERS = {
    "typescript": NODE,
    "typescript-text": [*NODE, "text"],
    "java": ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx64m",
             "-cp", "target/classes:target/test-classes", "io.sierradb.ParserDriver"],
}
LENGTH_MAX, LINE_BYTES_MAX, DEPTH_MAX = 512 << 20, 1 << 20, 32


class Input(NamedTuple):
    chunks: list[bytes]
    expected: Expected


def fuzzed(rounds: int) -> list[Input]:
    """Each round has intact replies, a beginning of them, and damaged copies."""
    chance, inputs = random.Random(SEED), []
    for _ in range(rounds):
        parts = [replies.reply(chance) for _ in range(chance.randint(1, 3))]
        intact = b"".join(parts)
        whole = replies.expected_of(intact)
        assert len(whole.replies) == len(parts)
        inputs += [Input(chunks, whole) for chunks in splits(chance, intact)]
        begun = intact[:chance.randrange(1, len(intact))]
        inputs.append(Input([begun], replies.expected_of(begun)._replace(endings=(WAITING,))))
        for data in (replies.damaged(chance, intact) for _ in range(8)):
            inputs.append(Input(cut(data, chance.sample(range(len(data)), min(3, len(data)))),
                                replies.expected_of(data)))
    return inputs


def splits(chance: random.Random, data: bytes) -> Iterator[list[bytes]]:
    """Yields the bytes whole, and split in two at each place. Long ones get a sample of the places."""
    yield [data]
    places = range(1, len(data))
    yield from (cut(data, [place]) for place in (places if len(data) <= 40 else chance.sample(places, 4)))
    if len(data) <= 1000:
        yield cut(data, places)


def cut(data: bytes, places: range | list[int]) -> list[bytes]:
    return [data[start:end] for start, end in itertools.pairwise(sorted({0, *places, len(data)}))]


def edges() -> list[Input]:
    """Returns what chance would rarely find, and what is beyond the parsers' limits."""
    numbers = [b"", b"-", b"--1", b"+1", b"-0", b"00", b"01", b"-01", b"1 ", b"1.0", b"/", b":", b"-2", b"1\r2"]
    beyond = [2**63, 2**63 + 1, 2**63 + 2, 2**64, 2**64 + 1, 10 * 2**63, 2**64 + 2**62, 10**400]
    numbers += [b"%d" % (sign * number) for number in beyond for sign in (1, -1)]
    compared = [kind + number + b"\r\nx\r\n" for kind in (b":", b"$", b"*") for number in numbers]
    compared += [b"*1\r\n" * (DEPTH_MAX - 1) + b":1\r\n", b"+%b\r\n" % (b"x" * LINE_BYTES_MAX), b"+a\nb\r\n",
                 b"$%d\r\n%b\r\n" % (LINE_BYTES_MAX + 1, b"x" * (LINE_BYTES_MAX + 1)), b"\x15\x03\x03"]
    refused = [b"*1\r\n" * DEPTH_MAX + b":1\r\n", b"*1\r\n" * 100_000, b":" + b"-" * 100_000, b":" + b"1" * 21,
               b"+" + b"x" * (LINE_BYTES_MAX + 1)]
    refused += [kind + b"%d\r\n" % length for kind in (b"$", b"*") for length in (LENGTH_MAX + 1, 2**31, 2**32 + 1)]
    awaited = [b"$%d\r\nx" % LENGTH_MAX, b"*%d\r\n" % LENGTH_MAX * (DEPTH_MAX - 1)]
    known = [*((data, replies.expected_of(data)) for data in compared),
             *((data, Expected([], (MALFORMED,))) for data in refused),
             *((data, Expected([], (WAITING,))) for data in awaited)]
    return [Input(chunks, expected) for data, expected in known for chunks in ([data], cut(data, [1, 2, 3]))]


def shown(value: Value, driver: str, path: tuple[int, ...] = ()) -> str:
    """Returns a value as the driver must print it. `path` has its indexes in the arrays around it."""
    match value:
        case list():
            return f"[{','.join(shown(item, driver, (*path, index)) for index, item in enumerate(value))}]"
        case bytes():
            is_content = len(path) == 3 and path[2] in (3, 4)  # the payload and the metadata in a page of events
            is_text = driver == "typescript-text" and not is_content and not isinstance(value, Status)
            return '"' + value.decode(errors="replace").encode().hex() if is_text else "$" + value.hex()
        case hiredis.ReplyError():
            # Java has a code and a text, which are the same if there is one word. The languages replace invalid UTF-8
            # by different numbers of characters.
            text = f"{value} {value}" if driver == "java" and " " not in str(value) else str(value)
            return "-" + text.replace("\ufffd", "").encode().hex()
        case int():
            return f"{value}n" if driver != "java" and abs(value) >= 2**53 else str(value)
    return "null"


def differences(driver: str, inputs: list[Input], library: Path | None = None) -> list[str]:
    lines = (" ".join([str(len(one.expected.replies) + 1), *map(bytes.hex, one.chunks)]) for one in inputs)
    done = subprocess.run(DRIVERS[driver], cwd=library or CLIENTS / driver.partition("-")[0], input="\n".join(lines),
                          capture_output=True, text=True, timeout=DEADLINE_S, check=False)
    if done.returncode != 0:
        return [f"the driver has crashed: {done.stderr[:1000]}"]
    found = []
    for one, answer in zip(inputs, done.stdout.splitlines(), strict=True):
        *values, ending = answer.split(" ")
        if values != [shown(value, driver) for value in one.expected.replies] or ending not in one.expected.endings:
            found.append(f"seed {SEED}: {one.chunks!r:.300} gives {answer:.300}, not {one.expected!r:.300}")
    return found


@pytest.fixture(scope="module")
def inputs() -> list[Input]:
    return edges() + fuzzed(400)


@pytest.mark.parametrize("driver", DRIVERS)
def test_a_parser_agrees_with_hiredis(driver: str, inputs: list[Input]) -> None:
    assert differences(driver, inputs)[:5] == []


@pytest.mark.slow
def test_the_parsers_agree_with_hiredis_on_more_inputs() -> None:
    inputs = fuzzed(3000)
    for driver in DRIVERS:
        assert differences(driver, inputs)[:5] == [], driver


# Each is a text of the parser, and what replaces it.
PLANTED = {
    "typescript": {
        "a number without digits": ("end === first || ", ""),
        "an overflow": ("BigInt.asIntN(64, number) !== number", "false"),
        "a rounded number": ("size > Number.MAX_SAFE_INTEGER", "size >= 2 ** 63"),
        "any end of a string": ("checkLineEnd(bytes, next - 2);", ""),
        "any end of a line": (" || bytes[at + 1] !== NEWLINE", ""),
        "a split in a line's end": ("end + 2 > bytes.length", "end + 1 > bytes.length"),
        "a wait for one byte more": ("= next - at;", "= next - at + 1;"),
        "any depth": (">= DEPTH_MAX", "< 0"),
        "any length": ("1 : LENGTH_MAX", "1 : Infinity"),
    },
    "java": {
        "a number without digits": ("count == 1 ||", "count <= 1 ||"),
        "an overflow": ("require(number < 0 == (first == '-'));", ""),
        "any end of a string": ("readByte() == '\\r' && readByte() == '\\n'", "readByte() == '\\r' && readByte() != 0"),
        "any number of digits": (" && ++count <= DIGITS_MAX", " && ++count > 0"),
        "a string beyond the buffer": ("length <= end - next", "length <= end - next + 1"),
        "a split in a string": ("done += count;", "done = bytes.length;"),
        "any depth": ("require(depth < DEPTH_MAX);", ""),
        "an announced length is allocated": ("Math.min(length, LINE_BYTES_MAX)", "length"),
    },
}


@pytest.mark.slow
@pytest.mark.parametrize(("language", "bug"), [(language, bug) for language in PLANTED for bug in PLANTED[language]])
def test_a_planted_bug_is_found(language: str, bug: str, inputs: list[Input], tmp_path: Path) -> None:
    source = "src/main/java/io/sierradb/Resp.java" if language == "java" else "dist/src/wire.js"
    for part in ("src/main", "target/classes", "target/test-classes") if language == "java" else ("dist",):
        shutil.copytree(CLIENTS / language / part, tmp_path / part)
    (right, wrong), text = PLANTED[language][bug], (tmp_path / source).read_text()
    assert text.count(right) == 1, f"{source} has changed: {right}"
    (tmp_path / source).write_text(text.replace(right, wrong))
    if language == "java":
        subprocess.run(["javac", "-J-XX:TieredStopAtLevel=1", "-cp", "target/classes", "-d", "target/classes", source],
                       cwd=tmp_path, check=True)
    found = differences(language, inputs, tmp_path)
    assert found and ("crashed" not in found[0] or "OutOfMemory" in found[0] or "StackOverflow" in found[0]), found
