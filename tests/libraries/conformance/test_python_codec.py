"""Tests that Python's codec, which stores dataclasses as JSON, refuses to encode a value that wouldn't read back
intact. No server is needed. LOSSES lists a field's declared type, a value that would lose something in it, and the path
that the error must name."""

import enum
import uuid
from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from sierradb import Codec, Event, NewEvent


class Colour(enum.Enum):
    RED = 1


@dataclass(frozen=True)
class Card:
    number: str


@dataclass(frozen=True)
class GoldCard(Card):
    limit: int


@dataclass(frozen=True)
class Voucher:
    number: str


@dataclass
class Counter:
    count: int = field(init=False, default=0)


def counted():
    counter = Counter()
    counter.count = 7
    return counter


def round_trip(kind, value, **options):
    paid = make_dataclass("Paid", [("part", kind)])
    codec = Codec(paid, **options)
    return codec.decode(Event.of(codec.encode("s", paid(value)))).part


LOSSES = [
    (Card, GoldCard("1", 5), r"\.limit"),
    (Card, Voucher("1"), ""),
    (Card | Voucher, Voucher("1"), ""),
    (Counter, counted(), r"\.count"),
    (dict[Any, int], {1: 1, "1": 2}, ""),
    (date, datetime(2027, 1, 1, 12, tzinfo=UTC), ""),
    (list[str], "text", ""),
]


@pytest.mark.parametrize(("kind", "value", "path"), LOSSES)
def test_a_loss_is_refused_with_the_name_of_its_field(kind, value, path):
    with pytest.raises(TypeError, match=r"Paid\.part" + path):
        round_trip(kind, value)


@pytest.mark.parametrize(("kind", "value", "back"), [
    (list[int], (1, 2), [1, 2]),
    (Any, {1: Decimal("1.50"), None: {2, 1}}, {"1": "1.50", "null": [1, 2]}),
    (Any, Card("1"), {"number": "1"}),
    (str, uuid.UUID(int=1), str(uuid.UUID(int=1))),
    (Decimal, 0.1, Decimal("0.1")),
])
def test_a_part_may_come_back_as_another_type(kind, value, back):
    assert round_trip(kind, value) == back


def test_the_check_can_be_turned_off():
    assert round_trip(Card, GoldCard("1", 5), reads_back=False) == Card("1")


def test_a_codec_warns_once_where_its_defaults_may_do_harm(caplog):
    """The three warnings are for writing a newer schema version, a field that looks renamed, and an unknown type. An
    upcaster converts version 1 to 2, so the codec writes 2."""
    paid = make_dataclass("Paid", [("cents", int, 0)])
    codec = Codec(paid)
    codec.upcaster(paid, 1)(lambda old: old)
    for _ in range(2):
        assert codec.encode("s", paid(1)).metadata == {"schema_version": 2}
        assert codec.decode(Event.of(NewEvent("s", "Paid", {"amount": 5}))) == paid(0)
        assert codec.decode(Event.of(NewEvent("s", "Payment"))) is None
    assert [message.split()[1:3] for message in caplog.messages] == \
        [["is", "written"], ["lacks", "['cents'],"], ["unknown", "type"]]


def test_copied_metadata_loses_its_schema_version():
    """Card has a version 2, but Voucher doesn't. The codec must replace that number, or the event would be
    unreadable."""
    codec = Codec(Card, Voucher)
    codec.upcaster(Card, 1)(lambda old: old)
    assert codec.decode(Event.of(codec.encode("s", Voucher("1"), metadata={"schema_version": 2}))) == Voucher("1")


LEAVES = st.sampled_from([int, str, bool, float, Decimal, date, datetime, uuid.UUID, Colour, Card]).flatmap(
    lambda kind: st.tuples(st.just(kind), st.decimals(allow_nan=False) if kind is Decimal else st.from_type(kind))
) | st.sampled_from([loss[:2] for loss in LOSSES])


def nested(parts):
    return parts.flatmap(lambda part: st.sampled_from([
        (list[part[0]], [part[1]]), (tuple[int, part[0]], (1, part[1])), (dict[str, part[0]], {"key": part[1]}),
        (part[0] | None, part[1])]))


@settings(derandomize=True, deadline=None, max_examples=200, database=None)
@given(st.recursive(LEAVES, nested))
def test_a_value_is_read_back_equal_or_refused(typed):
    try:
        back = round_trip(*typed)
    except TypeError as error:
        assert "Paid" in str(error)
    else:
        assert back == typed[1]
