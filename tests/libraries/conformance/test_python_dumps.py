"""Tests Python's codec with an application's own `dump` and `load`. A value that they store in a changed form, such as
a rounded time, gets a warning. One that they leave out is refused. No server is needed."""

from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal

import pytest
from sierradb import Codec

NOW = datetime(2027, 1, 4, 10, 0, 0, 123456, UTC)


@dataclass
class Paid:
    paid_at: datetime
    amounts: list[Decimal]
    note: str = ""


def dump(paid):
    """Rounds the time and the amounts, renames a field, and forgets the note."""
    return {"paidAt": paid.paid_at.isoformat(timespec="milliseconds"),
            "amounts": [f"{amount:.2f}" for amount in paid.amounts]}


def load(kind, plain):
    return kind(datetime.fromisoformat(plain["paidAt"]), [Decimal(amount) for amount in plain["amounts"]])


def test_a_rounded_value_is_stored_with_one_warning(caplog):
    codec = Codec(Paid, dump=dump, load=load)
    for _ in range(2):
        event = codec.encode("s", Paid(NOW, [Decimal("1.234")]))
        assert event.payload == {"paidAt": "2027-01-04T10:00:00.123+00:00", "amounts": ["1.23"]}
    assert caplog.messages == ["Paid is stored, but its dump or load changes a value"]


def test_a_strict_codec_refuses_it():
    with pytest.raises(TypeError, match=r"Paid\.paid_at .* reads_back=False"):
        Codec(Paid, dump=dump, load=load, strict=True).encode("s", Paid(NOW, []))


def test_a_forgotten_field_is_refused_beside_a_rounded_one(caplog):
    with pytest.raises(TypeError, match=r"Paid\.note "):
        Codec(Paid, dump=dump, load=load).encode("s", Paid(NOW, [], "by card"))
    assert not caplog.messages


def test_a_forgotten_slot_is_refused():
    class Slotted:
        __slots__ = "amounts", "note", "paid_at"

        def __init__(self, paid_at, amounts, note=""):
            self.paid_at, self.amounts, self.note = paid_at, amounts, note

    codec = Codec(Slotted, dump=dump, load=load)
    assert codec.encode("s", Slotted(NOW, [])).payload["amounts"] == []
    with pytest.raises(TypeError, match=r"Slotted\.note "):
        codec.encode("s", Slotted(NOW, [], "by card"))


def test_a_forgotten_item_is_refused():
    codec = Codec(Paid, dump=lambda paid: dump(paid) | {"amounts": []}, load=load)
    with pytest.raises(TypeError, match=r"Paid\.amounts\.0 "):
        codec.encode("s", Paid(NOW, [Decimal(1)]))


def test_a_writer_needs_no_load_for_its_own_form_of_times():
    class Seen:
        def __init__(self, at):
            self.at = at

    codec = Codec(Seen, dump=lambda seen: {"at": f"{seen.at:%FT%T.%fZ}"})
    assert codec.encode("s", Seen(NOW)).payload == {"at": "2027-01-04T10:00:00.123456Z"}


def test_without_the_check_any_schema_version_in_the_metadata_is_taken():
    codec, paid, stated = Codec(Paid, reads_back=False), Paid(NOW, []), {"schema_version": 7}
    assert codec.encode("s", paid, metadata=stated).metadata == stated
    codec.upcaster(Paid, 1)(lambda old: old)
    assert codec.encode("s", paid, metadata=stated).metadata == {"schema_version": 2}


def test_a_value_needs_no_working_comparison():
    class Vector(list):
        def __eq__(self, other):
            raise ValueError("the truth value of an array is ambiguous")

    codec = Codec(Paid, dump=dump, load=lambda kind, plain: kind(NOW, Vector(map(Decimal, plain["amounts"]))))
    assert codec.encode("s", Paid(NOW, Vector([Decimal("1.50")]))).payload["amounts"] == ["1.50"]
