"""Tests what Python's library does about slips with personal fields: events that `forget` would make unreadable, and
mistakes in upcasters, subjects, copies and comparisons."""

import dataclasses
from collections import OrderedDict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any

import pydantic
import pytest
from personal import SECRET, VALUE, PersonalStore, Place
from sierradb import Client, Codec, DecodingError, Event, NewEvent, Personal, Snapshots
from sierradb.personal import given_warnings
from sierradb.screening import STRINGS_MAX

NAME, GONE = Personal("c1", VALUE), Personal[str]("c1", None)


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


@dataclass
class Held:
    field: Any


@pytest.fixture
def store(personal_store: PersonalStore) -> PersonalStore:
    return personal_store


@pytest.fixture
def client(store: PersonalStore) -> Iterator[Client]:
    with Client(*store.urls(), secrets=[SECRET]) as made:
        yield made


def upcast(stored: Any, function: Callable[[Any], Any]) -> Any:
    codec = Codec(Held)
    codec.upcaster(Held, 1)(lambda old: {"field": function(old["field"])})
    held = codec.decode(Event.of(NewEvent("s", "Held", {"field": stored})))
    assert held
    return held.field


def test_an_upcaster_can_t_undo_forget() -> None:
    def join(old: Any) -> Any:
        return [Personal("c1", f"{old[0]['value']}!"), {"a": old[0] | {"value": "default"}}, old[1]]

    other = Personal("c2", VALUE)
    assert upcast([GONE, other], join) == [GONE, {"a": GONE}, other]
    assert upcast([NAME, other], join) == [Personal("c1", f"{VALUE}!"), {"a": Personal("c1", "default")}, other]
    assert "forgotten subject" in refusal_of(lambda: upcast(GONE, lambda _: OrderedDict(a=NAME)), DecodingError)


def test_an_upcaster_can_t_fake_forget_or_replace_a_subject() -> None:
    assert "isn't forgotten" in refusal_of(lambda: upcast(NAME, lambda old: [old, GONE]), DecodingError)
    moved = refusal_of(lambda: upcast(NAME, lambda old: old | {"$personal": "c2"}), DecodingError)
    assert "replaced a subject" in moved
    assert upcast([NAME, GONE], lambda old: old) == [NAME, GONE]
    assert upcast(NAME, lambda old: [old, Personal("c2", 1)]) == [NAME, Personal("c2", 1)]
    assert upcast(NAME, lambda _: "dropped") == "dropped"


def test_an_upcaster_can_t_move_a_value_to_another_stored_subject() -> None:
    def giving(*order: int) -> Callable[[Any], Any]:
        return lambda old: [old[subject] | {"value": old[value]["value"]} for subject, value in enumerate(order)]

    other, twin = Personal("c2", {"street": VALUE}), Personal("c2", VALUE)
    for order in (1,), (1, 0):
        assert "replaced a subject" in refusal_of(partial(upcast, [NAME, other], giving(*order)), DecodingError)
    assert upcast([NAME, other], lambda old: old[::-1]) == [other, NAME]
    assert upcast([NAME, twin], giving(1)) == [NAME]
    ages = upcast([Personal("c1", 30), Personal("c2", 31)], lambda old: [a | {"value": a["value"] + 1} for a in old])
    assert ages == [Personal("c1", 31), Personal("c2", 32)]


@pytest.mark.parametrize("subject", ["None", "c-null", "c_undefined", "c.None{acme}", "{acme}None", "cNone{acme}",
                                     "Customernull"])
def test_a_value_for_a_missing_id_is_refused(subject: str) -> None:
    value, codec = Held(Personal(subject, VALUE)), Codec(Held)
    assert "seems to be missing" in refusal_of(lambda: Event.of(codec.encode("s", value)))
    assert Event.of(NewEvent("s", "Held", [Personal(subject, None)])).data[0].subject == subject
    codec.upcaster(Held, 1)(lambda old: {"field": Personal(subject, old["field"])})
    assert codec.decode(Event.of(NewEvent("s", "Held", {"field": VALUE}))) == value
    codec.writes(Held, 1, lambda new: {"field": new["field"].value}, plain=True)
    assert "seems to be missing" in refusal_of(lambda: codec.encode("s", value))


@pytest.mark.parametrize("subject", ["x7Kq2null", "None-1", "c-none", "c1{None}"])
def test_a_subject_may_resemble_a_missing_id(subject: str) -> None:
    assert Event.of(NewEvent("s", "Held", [Personal(subject, VALUE)])).data[0].value == VALUE


def test_a_copy_in_another_event_gets_a_warning(client: Client, place: Place, caplog: pytest.LogCaptureFixture) -> None:
    texts = [f"Street number {number:03}" for number in range(STRINGS_MAX + 1)]
    client.append(NewEvent(place.stream, "Within", {"to": f"at {texts[0].upper()}."}),
                  *(NewEvent(place.stream, "Moved", [Personal(place.ann, text)]) for text in texts),
                  NewEvent(place.stream, "Clean", {"to": "Street number"}), NewEvent(place.stream, "Late", texts[-1:]))
    assert [message.split()[0] for message in caplog.messages] == ["Within", "Late"]
    assert "street" not in caplog.text.lower()


def test_a_field_printed_within_a_value_gets_a_warning(client: Client, place: Place,
                                                       caplog: pytest.LogCaptureFixture) -> None:
    joined = upcast(NAME, lambda old: Personal("c1", f"{old}")).value
    client.append(*(NewEvent(place.stream, kind, [Personal(place.ann, text)])
                    for kind, text in [("Printed", f"Dr {NAME}"), ("Joined", joined), ("Clean", "personal")]))
    assert [message.split()[0] for message in caplog.messages] == ["Printed", "Joined"]


@pytest.mark.parametrize("other", [VALUE, 7, 0.5, True])
def test_a_comparison_with_a_plain_value_warns_once(other: Any, caplog: pytest.LogCaptureFixture) -> None:
    given_warnings.clear()
    field = Personal("c1", other)
    assert field not in (None, GONE, [other]) and not caplog.messages
    assert field != other and other not in [field]
    [message] = caplog.messages
    assert "never equals" in message and __file__ in message and VALUE not in message


@pytest.mark.parametrize("value", [False, 0, 0.0, "", [], {}])
def test_the_truth_of_a_false_value_warns_once(value: Any, caplog: pytest.LogCaptureFixture) -> None:
    given_warnings.clear()
    assert NAME and GONE and not caplog.messages
    assert all([Personal("c1", value)] * 2)
    assert ["always true" in message for message in caplog.messages] == [True]


def test_the_library_itself_neither_compares_nor_tests_a_field(client: Client, place: Place,
                                                               caplog: pytest.LogCaptureFixture) -> None:
    given_warnings.clear()
    field, codec = Personal(place.ann, 0), Codec(Held)
    client.append(NewEvent(place.stream, "Root", field))
    client.decide(lambda _: codec.encode(place.stream, Held(field)))
    root, held = client.read(place.stream)
    assert root.data == field and codec.decode(held) == Held(field)
    lossy = Codec(Held, load=lambda kind, _: kind(0))
    assert "another value" in refusal_of(lambda: lossy.encode("s", Held(field)))
    assert not caplog.messages
    client.append(NewEvent(place.other_stream, "Plain"))
    snapshots = Snapshots(Any, 1, "name", lambda _: 0, lambda _, plain: plain)
    client.decide(lambda view: view.fold(place.other_stream, None, lambda *_: field, snapshots).subject and None)
    assert ["snapshot" in message for message in caplog.messages] == [True]
