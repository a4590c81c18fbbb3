"""Tests that Python's codec refuses an event that `forget` would make unreadable, and a field that is wrapped twice."""

import dataclasses
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pydantic
import pytest
from personal import VALUE
from sierradb import Codec, DecodingError, Event, NewEvent, Personal

NAME = Personal("c1", VALUE)


@dataclass
class Named:
    name: Personal[str]


@dataclass
class Checked:
    name: Personal[str]
    note: Personal[str]

    def __post_init__(self) -> None:
        if self.name.value is None:
            raise ValueError(f"{self.note.value or VALUE} has no name")


@dataclass
class Couple:
    """Its check passes with all values and with none, and so fails only if one subject is forgotten alone."""

    first: Personal[str]
    second: Personal[str]

    def __post_init__(self) -> None:
        if self.second.is_forgotten and not self.first.is_forgotten:
            raise ValueError(f"{self.first.value} is alone")


class Validated(pydantic.BaseModel):
    email: Personal[str]

    @pydantic.field_validator("email")
    @classmethod
    def has_text(cls, email: Personal[str]) -> Personal[str]:
        if not email.value:
            raise ValueError(VALUE)
        return email


def refusal_of(action: Callable[[], object], kind: type[Exception] = TypeError) -> str:
    """Returns the text of the action's error, which must have neither the value nor another error behind it."""
    with pytest.raises(kind) as caught:
        action()
    assert VALUE not in str(caught.value) and not (caught.value.__cause__ or caught.value.__context__)
    return str(caught.value)


def pydantic_codec(kind: Any) -> Codec[Any]:
    return Codec(kind, dump=lambda one: one.model_dump(mode="json"), load=lambda own, plain: own.model_validate(plain))


@pytest.mark.parametrize(("value", "codec"), [
    (Checked(NAME, Personal("c2", VALUE)), Codec(Checked)), (Couple(NAME, Personal("c2", VALUE)), Codec(Couple)),
    (Validated(email=NAME), pydantic_codec(Validated)),
])
def test_a_check_that_rejects_a_forgotten_value_is_refused(value: Any, codec: Codec[Any]) -> None:
    refusal = refusal_of(lambda: codec.encode("s", value))
    assert "after `forget`" in refusal and "accept a Personal whose value is None" in refusal


def test_only_what_forget_can_cause_is_checked_and_only_with_reading_back() -> None:
    for value, codec in (Couple(NAME, NAME), Codec(Couple)), (Checked(NAME, NAME), Codec(Checked, reads_back=False)):
        assert codec.decode(Event.of(codec.encode("s", value))) == value


def test_an_upcaster_that_rejects_a_forgotten_value_is_refused() -> None:
    codec = Codec(Named)
    codec.upcaster(Named, 1)(lambda old: {"name": Personal(old["n"]["$personal"], old["n"]["value"].strip())})
    codec.writes(Named, 1, lambda new: {"n": new["name"]})
    assert "after `forget`: AttributeError" in refusal_of(lambda: codec.encode("s", Named(NAME)))


@pytest.mark.parametrize("container", [set, frozenset])
def test_a_set_that_forget_would_collapse_is_refused(container: Any) -> None:
    model: Any = pydantic.create_model("Listed", names=(container[Personal[str]], ...))
    made = dataclasses.make_dataclass("Listed", [("names", container[Personal[str]])])
    for kind, codec in (model, pydantic_codec(model)), (made, Codec(made)):
        one, two = (kind(names=container(names)) for names in ([NAME], [NAME, Personal("c1", "Ann")]))
        assert codec.decode(Event.of(codec.encode("s", one))) == one
        assert "instead" in refusal_of(lambda: codec.encode("s", two))  # noqa: B023


def as_form(value: Any) -> Any:
    return {"$personal": "c1", "value": value}


@pytest.mark.parametrize("value", [VALUE, None])
@pytest.mark.parametrize("wrap", [
    as_form, lambda form: Personal("c1", form), lambda form: as_form({"names": [form]}),
    lambda form: as_form(Personal("c2", form["value"])), lambda form: Personal("c1", [Named(NAME)]),
])
def test_a_field_that_an_upcaster_wraps_twice_is_an_error(wrap: Callable[[Any], Any], value: str | None) -> None:
    made = dataclasses.make_dataclass("Made", [("field", Personal[Any])])
    codec = Codec(made)
    codec.upcaster(made, 1)(lambda old: {"field": wrap(old["field"])})
    event = Event.of(NewEvent("s", "Made", {"field": Personal("c1", value)}))
    assert "within another one" in refusal_of(lambda: codec.decode(event), DecodingError)
