"""Tests what only Python's personal fields have: dataclasses, pydantic, msgspec, printing, copies and the test helpers.

`Event.of` encodes and checks an event as a commit does, so most of these tests need no server."""

import copy
import dataclasses
import functools
import json
import pickle
import sqlite3
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import date
from pathlib import Path
from typing import Annotated, Any, Generic, TypedDict, TypeVar

import msgspec
import pydantic
import pytest
import sierradb.msgspec
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from personal import SECRET, VALUE, PersonalStore, Place
from sierradb import Client, Codec, DecodingError, Event, Group, NewEvent, Personal, Snapshots
from sierradb.discretion import trace_of
from sierradb.opentelemetry import TracingHooks
from sierradb.testing import given
from support.timing import DEADLINE_S

T = TypeVar("T")
MARKED = {"sealed_version": 1}


@dataclass
class Address:
    street: str
    since: date


@dataclass
class Line:
    gift_for: Personal[str] | None = None


@dataclass
class Placed:
    cents: int
    to: Personal[Address]
    lines: list[Line] = dataclasses.field(default_factory=list)
    phones: dict[str, Personal[list[str]]] = dataclasses.field(default_factory=dict)


@dataclass
class Named:
    name: Personal[str]


class ModelAddress(pydantic.BaseModel):
    street: str
    since: date


class Model(pydantic.BaseModel):
    to: Personal[ModelAddress]
    names: list[Personal[str] | None] = []


class Struct(msgspec.Struct, rename="camel"):
    ship_to: Personal[Address]
    names: dict[str, Personal[str] | None] = {}


NAME = Personal("c1", VALUE)
ADDRESS = Personal("c1", Address(VALUE, date(2020, 1, 2)))
PLACED = Placed(1, ADDRESS, [Line(), Line(NAME), Line(Personal("c2", None))], {"home": Personal("c3", [VALUE])})
MODEL = Model(to=Personal("c1", ModelAddress(street=VALUE, since=date(2020, 1, 2))), names=[NAME, None])
STRUCT = Struct(ADDRESS, {"a": NAME, "b": None, "c": Personal("c2", None)})
PYDANTIC_DUMPS = [lambda one: one.model_dump(mode="json"), Model.model_dump, Model.model_dump_json]
CODECS = [
    (PLACED, Codec(Placed)),
    (PLACED, Codec(Placed, dump=dataclasses.asdict)),
    *((MODEL, Codec(Model, dump=dump, load=lambda kind, plain: kind.model_validate(plain))) for dump in PYDANTIC_DUMPS),
    (STRUCT, Codec(Struct, dump=sierradb.msgspec.dump, load=sierradb.msgspec.load)),
]


@pytest.fixture
def store(personal_store: PersonalStore) -> PersonalStore:
    return personal_store


@pytest.fixture
def client(store: PersonalStore) -> Iterator[Client]:
    with Client(*store.urls(), secrets=[SECRET]) as made:
        yield made


def refusal_of(action: Callable[[], object], kind: type[Exception] = TypeError) -> str:
    """Returns all that a traceback shows of the action's error, which must not have the value anywhere."""
    with pytest.raises(kind) as caught:
        action()
    error: BaseException | None = caught.value
    while error:
        assert VALUE not in repr(error) + str(error)
        error = error.__cause__ or error.__context__
    return "".join(traceback.format_exception_only(caught.value))


def stored(event_type: str, payload: Any, metadata: Any = None) -> Event:
    texts = (json.dumps(part).encode() if part else b"" for part in (payload, metadata))
    return Event([0, 1, event_type.encode(), *texts, b"", b"id", 0], "s")


@pytest.mark.parametrize(("value", "codec"), CODECS)
def test_each_kind_of_class_is_sealed_and_comes_back(value: Any, codec: Codec[Any]) -> None:
    new = codec.encode("s", value)
    event = Event.of(new)
    assert VALUE not in event.text + repr(new) + repr(event) + repr(value) + repr(event.data)
    assert (event.meta, codec.decode(event)) == (MARKED, value)
    assert new == codec.encode("s", value) == copy.deepcopy(new)
    assert codec.decode(copy.deepcopy(event)) == value
    refusal_of(lambda: pickle.dumps(new), Exception)
    refusal_of(lambda: pickle.dumps(event))


def test_a_store_gives_typed_values_back_until_their_subject_is_forgotten(client: Client, place: Place) -> None:
    codec, to = Codec(Placed), Personal(place.ann, ADDRESS.value)
    placed = Placed(1, to, [Line(Personal(place.bob, "Bob"))])
    client.append(dataclasses.replace(codec.encode(place.stream, placed), tags=["copied"]))
    assert codec.decode(next(client.read(place.stream))) == placed
    client.forget(place.ann)
    assert codec.decode(next(client.read(place.stream))) == dataclasses.replace(placed, to=Personal(place.ann, None))


def test_a_sealed_field_passes_upcasters_but_can_t_be_read_or_appended(client: Client, place: Place) -> None:
    client.append(NewEvent(place.stream, "Named", {"old": Personal(place.ann, VALUE)}))
    codec = Codec(Named)
    codec.upcaster(Named, 1)(lambda old: {"name": old["old"]})
    with Client(*place.store.urls(), secrets=[]) as blind:
        named = codec.decode(next(blind.read(place.stream)))
    assert named and named.name.is_sealed and named.name.subject == place.ann
    assert "secrets=[]" in refusal_of(lambda: named.name.value, DecodingError)
    refusal_of(lambda: named.name.is_forgotten, DecodingError)
    assert "can't be appended" in refusal_of(lambda: client.append(NewEvent(place.stream, "Named", [named.name])))


def test_a_state_with_a_personal_value_gets_no_snapshot(client: Client, place: Place) -> None:
    client.append(NewEvent(place.stream, "Plain"))
    snapshots = Snapshots(Any, 1, "name", lambda state: state and state.value, lambda _, name: Personal("c1", name))
    client.decide(lambda view: view.fold(place.stream, None, lambda *_: NAME, snapshots) and None)
    assert list(client.read(sierradb.folding.snapshots_of(place.stream))) == []


@pytest.mark.parametrize("way", ["read", "fold", "cached fold", "upcaster", "closure", "is_forgotten", "resumed"])
def test_a_fold_that_looks_at_any_value_gets_no_snapshot(client: Client, place: Place, way: str,
                                                         caplog: pytest.LogCaptureFixture) -> None:
    """The folded stream itself has no personal field."""
    def evolve(view: Any, _: str, event: Event) -> str:
        if way in ("fold", "cached fold"):
            inner = Snapshots(str, 1, "inner") if way == "cached fold" else None
            return view.fold(place.other_stream, "", lambda _, other: other.data.value, inner)
        if way == "upcaster":
            return codec.decode(event).name.value
        if way == "read":
            return view.read(place.other_stream)[0].data.value
        return str(NAME.is_forgotten) if way == "is_forgotten" else NAME.value

    def fold(function: Any) -> None:
        client.append(NewEvent(place.stream, "Named", {"name": VALUE}))
        client.decide(lambda view: view.fold(place.stream, "", functools.partial(function, view), snapshots) and None)

    codec, snapshots = Codec(Named), Snapshots(str, 1, "name")
    codec.upcaster(Named, 1)(lambda old: {"name": Personal(place.ann, old["name"])})
    client.append(NewEvent(place.other_stream, "Named", Personal(place.ann, VALUE)))
    if way == "resumed":
        fold(lambda *_: "plain")
    fold(evolve)
    fold(evolve)
    kept = [event.data for event in client.read(sierradb.folding.snapshots_of(place.stream))]
    assert kept == ["plain"] * (way == "resumed")
    assert ["no snapshots" in message for message in caplog.messages] == [True]


def test_an_unwrapped_event_is_a_new_event_and_keeps_its_subjects(client: Client, place: Place) -> None:
    codec = Codec(Named)
    codec.upcaster(Named, 1)(lambda old: {"name": Personal(place.ann, old["name"])})
    codec.writes(Named, 1, lambda new: {"name": new["name"].value}, plain=True)
    event = codec.encode(place.stream, Named(Personal(place.ann, VALUE)))
    assert NewEvent(place.stream, "Named", {"name": VALUE}) == event != dataclasses.replace(event, type="Other")
    assert VALUE not in repr(event)
    client.forget(place.ann)
    refusal_of(lambda: client.append(dataclasses.replace(event, tags=["copied"])), sierradb.ForgottenError)


def test_a_printed_personal_gets_a_warning(client: Client, place: Place, caplog: pytest.LogCaptureFixture) -> None:
    client.append(NewEvent(place.stream, "Formatted", {"to": f"{NAME}"}),
                  NewEvent(place.stream, "Dumped", json.dumps([NAME], default=str)))
    assert [message.split()[0] for message in caplog.messages] == ["Formatted", "Dumped"]


def test_nothing_turns_a_value_into_null_in_silence() -> None:
    assert "only the names" in refusal_of(lambda: NAME.get("street"))
    made, printed = dataclasses.make_dataclass("Named", [("name", Any)]), []
    for upcast, advice in [(lambda old: Personal("c1", old.get("street")), "only the names"),
                           (lambda old: printed.append(f"{old} {[old]}") or {"$personal": "c1"}, "malformed")]:
        codec = Codec(made)
        codec.upcaster(made, 1)(lambda old: {"name": upcast(old["name"])})  # noqa: B023
        event = Event.of(NewEvent("s", "Named", {"name": Personal("c1", {"street": VALUE})}))
        assert advice in refusal_of(functools.partial(codec.decode, event), DecodingError)
    assert "c1" in printed[0] and VALUE not in printed[0]


def test_a_second_try_doesn_t_keep_the_keys_of_the_first(client: Client, place: Place) -> None:
    client.append(NewEvent(place.stream, "Named", Personal(place.ann, VALUE)))
    seen = []

    def function(view: Any) -> NewEvent:
        seen.append(view.read(place.stream)[0].data.value)
        if seen[-1]:
            client.forget(place.ann)
            client.append(NewEvent(place.stream, "Rival"))
        return NewEvent(place.stream, "Decided")

    client.decide(function)
    assert seen == [VALUE, None]


def test_a_handler_s_second_call_doesn_t_keep_the_keys_of_the_first(client: Client, place: Place) -> None:
    client.append(NewEvent(place.stream, "Named", Personal(place.ann, VALUE)))
    seen = []

    def handler(view: Any, event: Event) -> NewEvent:
        seen.append(event.data.value)
        if not view.read(place.other_stream):
            client.forget(place.ann)
            client.append(NewEvent(place.other_stream, "Rival"))
        return NewEvent(place.other_stream, "Handled")

    client.work(Group(place.stream, "greeter"), handler, follow=False)
    assert seen == [VALUE, None]


@pytest.mark.parametrize("secrets", [[SECRET], []])
def test_a_span_has_an_exception_s_message_only_without_a_secret(store: PersonalStore, secrets: list[bytes]) -> None:
    def fail(_: object) -> None:
        raise RuntimeError(VALUE)

    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    with Client(*store.urls(), secrets=secrets, hooks=TracingHooks(provider)) as db, pytest.raises(RuntimeError):
        db.decide(fail)
    [span] = exporter.get_finished_spans()
    assert "in fail" in span.events[0].attributes["exception.stacktrace"]
    assert (VALUE in span.to_json()) == (not secrets)


def test_a_status_without_secrets_counts_a_forgotten_subject(client: Client, place: Place, tmp_path: Path) -> None:
    connect, stop = functools.partial(sqlite3.connect, tmp_path / "model.db"), threading.Event()
    handlers = dict.fromkeys(("setup", "apply", "erase", "forget"), lambda *_: None)
    model = client.read_model("m", connect, key=place.key, **handlers)
    ended = model.start(stop=stop)
    model.wait_for(client.append(NewEvent(place.stream, "Named", Personal(place.ann, VALUE))), DEADLINE_S)
    stop.set()
    ended.result(DEADLINE_S)
    with Client(*place.store.urls()) as other:
        watched = other.read_model("m", connect, key=place.key, stall=1e6)
        assert watched.status().state == "current"
        other.forget(place.ann)
        assert watched.status().state == "behind"


class Contact(TypedDict):
    name: Personal[str]


@dataclass
class Change(Generic[T]):
    new: list[T]


@pytest.mark.parametrize("dump", [sierradb.plain.to_plain, dataclasses.asdict])
@pytest.mark.parametrize(("kind", "value"), [
    (Personal[str], VALUE), (Personal, VALUE), (Personal[str] | None, VALUE), (Personal[str] | str, VALUE),
    (Annotated[Personal[str], "note"], VALUE), (list[Personal[str]], [NAME, VALUE]), (Contact, {"name": VALUE}),
    (dict[str, Personal[str]], {VALUE: VALUE}), (tuple[int, Personal[str]], (1, VALUE)), (list[Line], [Line(VALUE)]),
    (Change[Personal[str]], Change([VALUE])), ("Personal[Unknown]", VALUE), ("dict[str, Personal[Unknown]]", {"a": 1}),
    (Personal[str], {"$personal": "c1", "value": VALUE}),
])
def test_a_plain_value_in_a_personal_field_is_refused_without_reading_back(kind: Any, value: Any, dump: Any) -> None:
    made = dataclasses.make_dataclass("Made", [("field", kind)])
    codec = Codec(made, dump=dump, reads_back=False)
    assert "wrap it, as in Personal(subject, value)" in refusal_of(lambda: codec.encode("s", made(value)))


def test_so_is_one_in_a_struct_or_in_a_model_that_wasn_t_validated() -> None:
    for value, dump in (Struct(VALUE), msgspec.json.encode), (Model.model_construct(to=VALUE), Model.model_dump):
        codec = Codec(type(value), dump=dump, reads_back=False)
        assert "wrap it" in refusal_of(lambda: codec.encode("s", value))  # noqa: B023


def test_msgspec_s_dump_refuses_a_plain_value_without_a_codec() -> None:
    for value in Struct(VALUE), [Struct(Personal("c1", None), {"a": VALUE})]:
        assert "wrap it" in refusal_of(functools.partial(sierradb.msgspec.dump, value))


def test_annotations_that_aren_t_personal_are_no_obstacle() -> None:
    kinds = ["Unknown", "list[Made]", type, Callable[[int], int], "PersonalData", Change[str], list[Personal[str]]]
    made = dataclasses.make_dataclass("Made", [(f"f{number}", kind) for number, kind in enumerate(kinds)])
    assert Codec(made, reads_back=False).encode("s", made(1, [], 3, 4, 5, Change(["a"]), [])).payload["f4"] == 5


def test_msgspec_without_the_hooks_is_refused_with_advice() -> None:
    for dump in msgspec.to_builtins, msgspec.json.encode:
        assert "sierradb.msgspec" in refusal_of(lambda: Codec(Struct, dump=dump).encode("s", STRUCT))  # noqa: B023


@pytest.mark.parametrize("action", [
    MODEL.model_dump_json, lambda: MODEL.model_dump(mode="json"), lambda: sierradb.msgspec.dump(STRUCT),
    lambda: json.dumps(NAME), lambda: json.dumps(NAME, default=vars), lambda: pickle.dumps(NAME), lambda: dict(NAME),
    NewEvent("s", "Named", NAME).options, lambda: Model(to=Personal("c1", {"street": [VALUE], "since": VALUE})),
    lambda: Personal(VALUE, "c1"), lambda: Client(secrets=[VALUE]),
])
def test_nothing_else_serialises_or_quotes_a_value(action: Callable[[], object]) -> None:
    refusal_of(action, Exception)


def test_input_with_a_form_of_the_same_subject_can_t_stand_in_for_an_unwrapped_value() -> None:
    made = dataclasses.make_dataclass("Made", [("name", Personal[str]), ("notes", list[Any])])
    codec = Codec(made, dump=lambda one: {"name": one.name.value, "notes": one.notes}, reads_back=False)
    assert "reserved" in refusal_of(lambda: codec.encode("s", made(NAME, [{"$personal": "c1", "value": "forged"}])))


def test_no_hook_of_pydantic_can_copy_a_value() -> None:
    class Computed(pydantic.BaseModel):
        name: Personal[str]

        @pydantic.computed_field
        def initial(self) -> str:
            return str(self.name.value)[0]

    class Copying(pydantic.BaseModel):
        name: Personal[str]

        @pydantic.model_serializer(mode="wrap")
        def with_copy(self, serialize: Any) -> Any:
            return (plain := serialize(self)) | {"copy": plain["name"]["value"]}

    for kind in Computed, Copying:
        for dump in kind.model_dump, kind.model_dump_json:
            codec, value = Codec(kind, dump=dump, reads_back=False), kind(name=NAME)
            refusal_of(lambda: codec.encode("s", value))  # noqa: B023


def test_a_value_that_would_read_as_forgotten_is_refused() -> None:
    class Measured(pydantic.BaseModel):
        weight: Personal[float]

    codec = Codec(Measured, dump=Measured.model_dump_json, reads_back=False)
    refusal_of(lambda: codec.encode("s", Measured(weight=Personal("c1", float("nan")))), ValueError)
    nulled = Codec(Named, dump=lambda one: {"name": {"$personal": "c1", "value": one.name.value and None}},
                   reads_back=False)
    assert "may be null" in refusal_of(lambda: nulled.encode("s", Named(NAME)))


def test_reading_back_finds_a_loss_within_a_value_without_naming_it() -> None:
    made = dataclasses.make_dataclass("Made", [("field", Personal[dict[str, Any]])])
    codec = Codec(made, load=lambda kind, plain: kind(Personal("c1", {})))
    assert "Made.field would come back" in refusal_of(lambda: codec.encode("s", made(Personal("c1", {VALUE: 1}))))
    wrong = Placed(1, Personal("c1", Address("", VALUE)))
    assert "ValueError in Address.since" in refusal_of(lambda: Codec(Placed).encode("s", wrong))


def test_a_downcast_may_move_a_field_but_not_rebuild_it() -> None:
    def rebuild(new: Any) -> Any:
        value = new["name"].get("value")
        return {"old": {"$personal": new["name"]["$personal"], "value": value}, "copy": value}

    codec = Codec(Named)
    codec.upcaster(Named, 1)(lambda old: {"name": old["old"]})
    codec.writes(Named, 1, lambda new: {"old": new["name"]})
    assert codec.encode("s", Named(NAME)).payload == {"old": NAME}
    codec.writes(Named, 1, rebuild)
    assert "plain=True" in refusal_of(lambda: codec.encode("s", Named(NAME)))


def test_upcasters_see_open_forms_and_can_make_a_field_personal() -> None:
    codec = Codec(Named)
    codec.upcaster(Named, 1)(lambda old: {"name": Personal("c1", old["name"])})
    codec.upcaster(Named, 2)(lambda old: {"name": {"$personal": "c2", "value": old["name"]["value"].upper()}})
    assert codec.decode(stored("Named", {"name": "ann"})) == Named(Personal("c2", "ANN"))
    seen = []
    codec.upcaster(Named, 3)(lambda old: seen.append(old) or old)
    assert codec.decode(Event.of(NewEvent("s", "Named", {"name": NAME}, metadata={"schema_version": 3}))) == Named(NAME)
    assert seen == [{"name": {"$personal": "c1", "value": VALUE}}]


def test_a_field_takes_only_what_its_annotation_says(caplog: pytest.LogCaptureFixture) -> None:
    codec = Codec(Named)
    for plain in VALUE, {"$sealed": "c1:AAAA"}:
        decode = functools.partial(codec.decode, stored("Named", {"name": plain}))
        assert "in Named.name" in refusal_of(decode, DecodingError)
    for kind in str, str | int, dict[str, Any], list[str], Address:
        other = Codec(dataclasses.make_dataclass("Named", [("name", kind)]))
        event = Event.of(codec.encode("s", Named(NAME)))
        assert "annotate it as Personal" in refusal_of(lambda: other.decode(event), DecodingError)  # noqa: B023
    for _ in range(2):
        assert codec.decode(stored("Named", {"name": {"$personal": "c1", "value": VALUE}})) == Named(NAME)
    assert ["isn't encrypted" in message for message in caplog.messages] == [True]


def test_an_error_of_decoding_has_the_field_and_the_class_but_no_text() -> None:
    event = Event.of(NewEvent("s", "Placed", {"cents": 1, "to": Personal("c1", {"street": "", "since": VALUE})}))
    assert "ValueError in Address.since" in refusal_of(lambda: Codec(Placed).decode(event), DecodingError)
    event = Event.of(NewEvent("s", "Placed", {"cents": 1, "to": Personal("c1", {"street": "", VALUE: 1})}))
    refusal_of(lambda: Codec(Placed, strict=True).decode(event), DecodingError)


def test_a_client_with_a_secret_logs_no_text_of_an_upcaster_of_plain_events() -> None:
    made = dataclasses.make_dataclass("Born", [("day", date)])
    codec = Codec(made)
    codec.upcaster(made, 1)(lambda old: {"day": date.fromisoformat(old["day"])})
    with pytest.raises(DecodingError, match=VALUE) as raised:
        codec.decode(stored("Born", {"day": VALUE}))
    trace = trace_of(raised.value)
    assert VALUE not in trace and "can't decode Born at version 0" in trace


def test_metadata_that_merely_contains_an_object_is_neither_marked_nor_changed() -> None:
    assert "must be a JSON object" in refusal_of(lambda: Event.of(NewEvent("s", "Named", NAME, metadata=[{"a": 1}])))
    event = Event.of(NewEvent("s", "Plain", {"a": 1}, metadata=[MARKED]))
    assert (event.metadata, event.data) == (b'[{"sealed_version":1}]', {"a": 1})


def test_a_decision_is_tested_without_secrets() -> None:
    def greet(view: Any) -> NewEvent:
        return NewEvent("s", "Greeted", {"name": view.read("s")[0].data["name"]})

    decided = given(NewEvent("s", "Named", {"name": NAME})).when(greet)
    decided.then(NewEvent("s", "Greeted", {"name": NAME}))
    refusal_of(lambda: decided.then(NewEvent("s", "Greeted", {"name": Personal("c1", "Bob")})), AssertionError)


def test_only_a_secret_needs_cryptography(monkeypatch: pytest.MonkeyPatch) -> None:
    sierradb.cipher.aes_gcm.cache_clear()
    monkeypatch.setitem(sys.modules, "cryptography.exceptions", None)
    Client(secrets=[]).close()
    with pytest.raises(ImportError, match=r"sierradb\[personal\]"):
        Client(secrets=[SECRET])
