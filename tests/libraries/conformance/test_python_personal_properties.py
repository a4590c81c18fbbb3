"""Draws events, serialisers and JSON texts from fixed seeds. No server is needed.

An event is refused, or none of its personal values is in the bytes that would be sent. The scanner agrees with `json`
on which texts are valid, and on each object's members and their places."""

import dataclasses
import json
import random
from collections import Counter
from collections.abc import Callable
from typing import Any

import msgspec
import pytest
from driver_personal import forms, mapped
from sierradb import Codec, Event, NewEvent, Personal
from sierradb.scanning import objects_in

SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 11))]
# Each personal value has these digits, which no escape of JSON changes, and nothing else has them.
TRACE = "31415926"
NAMES = ["a", "value", "", "é", "\U0001f600", '"', "\\", "\\u0024personal", "$personal ", "$Personal", "sealed_version"]
RESERVED = ["$personal", "$sealed"]
TEXTS = [*NAMES, *RESERVED, '{"$personal":"c1","value":1}', "\ud800", "\n", "}]", "c1"]
HOLDER = dataclasses.make_dataclass("Holder", [("data", Any, dataclasses.field(compare=False))])


def draw(rng: random.Random, depth: int, *, is_personal: bool = False) -> Any:
    """Returns JSON data with personal fields, and now and then a reserved name or a field within another."""
    kind = rng.random() if depth else 0
    if kind < 0.25:
        return rng.choice([rng.choice(TEXTS) + TRACE, int(TRACE)] if is_personal else [*TEXTS, None, True, -1.5e300])
    if kind < 0.5 and (not is_personal or rng.random() < 0.05):
        value = None if rng.random() < 0.1 else draw(rng, depth - 1, is_personal=True)
        return Personal(rng.choice(["c1", "c2", "c{t}"]), value)
    items = [draw(rng, depth - 1, is_personal=is_personal) for _ in range(rng.randrange(4))]
    if kind < 0.7:
        return items
    if kind > 0.99:
        return {"$personal": "c1", "value": rng.choice([None, "forged"])}
    return {rng.choice(RESERVED if rng.random() < 0.01 else NAMES) + TRACE * is_personal: item for item in items}


def text_of(rng: random.Random, plain: Any) -> str:
    """Serialises with drawn settings. Escaping single letters keeps the text valid, since no escape has them."""
    text = json.dumps(plain, indent=rng.choice([None, 0, "\t"]), ensure_ascii=rng.random() < 0.7,
                      sort_keys=rng.random() < 0.5, separators=rng.choice([(",", ":"), (" ,\r", "\n: ")]))
    for letter in rng.sample("$pov", rng.randrange(3)):
        text = text.replace(letter, f"\\u{ord(letter):04X}")
    return text


def faithful_dumps(rng: random.Random) -> list[Callable[[Any], Any]]:
    return [lambda data: {"data": data}, lambda data: {"data": forms(data)},
            lambda data: text_of(rng, {"data": forms(data)}).encode(errors="backslashreplace")]


def mistaken_dumps(rng: random.Random) -> list[Callable[[Any], Any]]:
    def now_and_then(field: Personal[Any]) -> Any:
        return rng.choice([field, field, field, forms(field)] if rng.random() < 0.7 else [field.value, [field.value]])

    return [
        lambda data: text_of(rng, forms(data)).encode(rng.choice(["utf-16", "utf-32-le", "utf-8-sig"]), "replace"),
        lambda data: {"json": text_of(rng, forms(data))},
        lambda data: text_of(rng, forms(data)) + rng.choice(["\0", "\n{}", ","]),
        lambda data: msgspec.msgpack.encode(forms(data)),
        lambda data: repr(forms(data)),
        lambda data: [forms(data), mapped(data, Personal, lambda field: field.value)],
        lambda data: [mapped(data, Personal, now_and_then)],
        lambda data: [mapped(data, Personal, lambda field: {"$personal": "c1", "value": field.value, "more": 1})],
        lambda data: [mapped(data, Personal, lambda field: {"personal": field.subject, "value": field.value})],
        lambda data: json.dumps(data, default=lambda field: field.value),
        lambda data: json.dumps(data, default=str),
    ]


def sent(data: Any, dump: Callable[[Any], Any], *, reads_back: bool, metadata: Any = None) -> Event | None:
    """Returns the event as a commit would send it, or None if it is refused."""
    codec = Codec(HOLDER, dump=lambda one: dump(one.data), load=lambda kind, plain: kind(plain), reads_back=reads_back)
    try:
        return Event.of(codec.encode("s", HOLDER(data), metadata=metadata))
    except (TypeError, ValueError) as error:
        assert TRACE not in str(error)
        return None


def is_allowed(data: Any, *, is_personal: bool = False) -> bool:
    if isinstance(data, Personal):
        return not is_personal and is_allowed(data.value, is_personal=True)
    if isinstance(data, dict):
        return not data.keys() & set(RESERVED) and is_allowed(list(data.values()), is_personal=is_personal)
    return not isinstance(data, list) or all(is_allowed(item, is_personal=is_personal) for item in data)


@pytest.mark.parametrize("seed", SEEDS)
def test_an_allowed_event_is_sealed_and_comes_back_and_any_other_is_refused(seed: int) -> None:
    rng, seen = random.Random(seed), Counter[tuple[bool, bool]]()
    for _ in range(1000):
        data = draw(rng, 4)
        event = sent(data, rng.choice(faithful_dumps(rng)), reads_back=rng.random() < 0.5)
        assert (event is not None) == is_allowed(data)
        if event:
            assert TRACE.encode() not in event.payload and event.data == {"data": data}
            assert ("sealed_version" in event.meta) == ("Personal(" in repr(data))
        seen[event is None, "Personal(" in repr(data)] += 1
    assert seen[False, True] > 200 and seen[True, True] > 10


@pytest.mark.parametrize("seed", SEEDS)
def test_an_event_is_refused_or_has_no_personal_value_in_its_bytes(seed: int) -> None:
    rng, refusals = random.Random(seed), 0
    traces = [*(TRACE.encode(code) for code in ("ascii", "utf-16-le", "utf-32-le")), int(TRACE).to_bytes(4)]
    for _ in range(1500):
        dump, metadata = rng.choice(mistaken_dumps(rng)), {"a": draw(rng, 2)} if rng.random() < 0.1 else None
        event = sent(draw(rng, 4), dump, reads_back=rng.random() < 0.3, metadata=metadata)
        assert not event or not any(trace in event.payload + event.metadata for trace in traces)
        refusals += event is None
    assert 300 < refusals < 1300


class Members(list[tuple[str, Any]]):
    """An object as `json` has parsed it, with its duplicate names."""


def parse(text: bytes, found: list[Members]) -> Any:
    """Parses strict JSON, and notes each object when it ends. Numbers stay texts, which have no limit."""
    def note(pairs: list[tuple[str, Any]]) -> Any:
        found.append(Members(pairs))
        return ("object", found[-1])

    return json.loads(text.decode(), object_pairs_hook=note, parse_int=str, parse_float=str, parse_constant=int)


def mutated(rng: random.Random, text: bytes) -> bytes:
    pieces = [*(bytes([byte]) for byte in b'{}[]:,"\\ \n0-+.eEu\0\x7f\xff\xc3'), b"", b"", b"NaN", b"null", b'"a":1,',
              b"\\ud800", b"\xed\xa0\x80", b"\xef\xbb\xbf", b"{}", b"[ ]", b"\f"]
    for _ in range(rng.choice([0, 1, 1, 1, 2])):
        at = rng.randrange(len(text) + 1)
        text = text[:at] + rng.choice(pieces) + text[at + rng.randrange(2):]
    return text


@pytest.mark.parametrize("seed", SEEDS)
def test_the_scanner_agrees_with_json(seed: int) -> None:
    rng, valid = random.Random(seed), 0
    for _ in range(2500):
        plain = mapped(draw(rng, 3), Personal, lambda field: {"$personal": field.subject, "value": [0, 10.5e-7]})
        text, expected = mutated(rng, text_of(rng, plain).encode(errors="backslashreplace")), list[Members]()
        objects = objects_in(text)
        try:
            parse(text, expected)
        except ValueError:
            assert objects is None, text
            continue
        valid += 1
        assert objects is not None, text
        for one, members in zip(objects, expected, strict=True):
            assert parse(text[one.start:one.end], []) == ("object", members), text
            values = [text[member.value_start:member.end] for member in one.members]
            assert [(m.name, parse(value, [])) for m, value in zip(one.members, values, strict=True)] == members, text
            assert all(value == value.strip() for value in values), text
    assert 500 < valid < 2000


def test_no_depth_hides_a_form() -> None:
    depth = 20_000
    with pytest.raises(ValueError, match="no Personal has made"):
        Event.of(NewEvent("s", "Deep", '[{"a":' * depth + '{"$personal":"c1","value":1}' + "}]" * depth))
