"""Parses the payload of an event that has `sealed_version`, with a Personal in the place of each of its forms.

personal.py defines the forms. An Opener knows the keys. The errors say what is wrong, but never quote a payload."""

import contextlib
import json
import re
from collections.abc import Callable, Container, Iterator
from typing import Any, NoReturn

from .errors import MisuseError
from .marks import parts_in
from .personal import OPEN, SEALED, SUBJECT, VALUE, OpenForm, Personal, converted, is_open_form, is_subject, peek

BOXED = re.compile(f"({SUBJECT.pattern}):")
MOVED_LENGTH_MIN = 10
# An opener gets a subject and a box, and returns the field, or raises UnreadableError.
type Opener = Callable[[str, str], Personal[Any]]


class UnreadableError(Exception):
    """A personal field can't be read. The text is the reason for a DecodingError."""


class Unsealer:
    """Parses payloads. The events of a page share one. `on_plain` hears of each stored open form that has a value."""

    def __init__(self, opener: Opener, on_plain: Callable[[], None] = lambda: None) -> None:
        def field_of(members: dict[str, Any]) -> Any:
            if SEALED in members:
                if len(members) == 1 and type(text := members[SEALED]) is str and (found := BOXED.match(text)):
                    return opener(found[1], text[found.end() :])
            elif OPEN not in members:
                return members
            elif is_open_form(members):
                if members[VALUE] is not None:
                    on_plain()
                return Personal(members[OPEN], members[VALUE])
            raise UnreadableError(f"it has an object with the name {OPEN} or {SEALED} that is no personal field")

        self._decode = json.JSONDecoder(object_hook=field_of).decode

    def data_of(self, payload: bytes) -> Any:
        """Returns the payload's data."""
        try:
            return self._decode(payload.decode() or "null")
        except (ValueError, RecursionError) as error:
            kind = type(error).__name__  # The error itself has the text.
        raise UnreadableError(f"it has `sealed_version`, but its payload or a box isn't JSON ({kind})")

    def __deepcopy__(self, memo: object) -> Unsealer:
        return self

    def __reduce_ex__(self, protocol: object) -> NoReturn:
        raise MisuseError(
            "an event with personal fields can't be pickled, because its keys would outlive `forget`: keep its stream "
            "and version, and read it again"
        )


def refuse_box(subject: str, box: str) -> NoReturn:
    """The opener of a client without `secrets`."""
    raise UnreadableError("it has personal fields: give the client `secrets`, or secrets=[] to leave them sealed")


WITHOUT_SECRETS = Unsealer(refuse_box)


def with_open_forms(data: Any) -> Any:
    """Returns parsed JSON with an open form in the place of each Personal, except those that are still sealed."""
    if isinstance(data, Personal):
        return data if data.is_sealed else OpenForm({OPEN: data.subject, VALUE: peek(data)})
    if type(data) is dict:
        return {name: with_open_forms(item) for name, item in data.items()}
    return list(map(with_open_forms, data)) if type(data) is list else data


def with_personals(data: Any) -> Any:
    """Reverses `with_open_forms`."""
    if isinstance(data, Personal):
        return converted(data, unnested)
    if type(data) in (dict, OpenForm):
        if OPEN in data and is_subject(data[OPEN]):
            if not is_open_form(data):
                raise MisuseError(f"an upcaster has returned a malformed open form: give it just {OPEN} and {VALUE}")
            return Personal(data[OPEN], unnested(data[VALUE]))
        return {name: with_personals(item) for name, item in data.items()}
    return type(data)(map(with_personals, data)) if type(data) in (list, tuple) else data


def reconciled(upcast: Any, stored: Any) -> Any:
    """Returns the upcasters' result, in which a subject must be forgotten exactly if it is in the stored data."""
    before = states_in(stored)
    forgotten = {subject for subject, states in before.items() if states == {"null"}}
    upcast = without_values(upcast, forgotten) if forgotten else upcast
    after = states_in(upcast)
    if (before.keys() - after.keys() and after.keys() - before.keys()) or (len(before) > 1 and moves(stored, upcast)):
        raise MisuseError("an upcaster has replaced a subject, so `forget` would miss its value: keep the stored one")
    if any("value" in after.get(subject, ()) for subject in forgotten):
        raise MisuseError("an upcaster has given a forgotten subject a value: return only dictionaries and lists")
    if any("null" in states and before.get(subject) == {"value"} for subject, states in after.items()):
        raise MisuseError(
            "an upcaster has returned a null personal value, but its subject isn't forgotten: give the field a value, "
            "or leave it out"
        )
    return upcast


def moves(stored: Any, upcast: Any) -> bool:
    """Tells whether one subject has lost a value that another has gained."""
    before, after = long_values_in(stored), long_values_in(upcast)
    return not {text for _, text in before - after}.isdisjoint(text for _, text in after - before)


def long_values_in(data: Any) -> set[tuple[str, str]]:
    """Returns the subject and the JSON of each value that is too long to equal another by chance."""
    found: set[tuple[str, str]] = set()
    for field in fields_in(data):
        with contextlib.suppress(TypeError, ValueError):  # A value that isn't JSON equals no stored one.
            if not field.is_sealed and len(text := json.dumps(peek(field), sort_keys=True)) >= MOVED_LENGTH_MIN:
                found.add((field.subject, text))
    return found


def states_in(data: Any) -> dict[str, set[str]]:
    """Returns, for each subject, which of `sealed`, `null` and `value` its fields are."""
    states: dict[str, set[str]] = {}
    for field in fields_in(data):
        state = "sealed" if field.is_sealed else "null" if field.is_forgotten else "value"
        states.setdefault(field.subject, set()).add(state)
    return states


def fields_in(data: Any) -> Iterator[Personal[Any]]:
    """Yields each personal field, whether it is a Personal or an open form."""
    for part in parts_in(data):
        field = Personal(part[OPEN], part[VALUE]) if isinstance(part, dict) and is_open_form(part) else part
        if isinstance(field, Personal):
            yield field


def without_values(data: Any, subjects: Container[str]) -> Any:
    """Returns the data with no value in the fields of these subjects."""
    if isinstance(data, Personal):
        return Personal(data.subject, None) if data.subject in subjects else data
    if type(data) is dict:
        return {name: without_values(item, subjects) for name, item in data.items()}
    return type(data)(without_values(item, subjects) for item in data) if type(data) in (list, tuple) else data


def unnested(value: Any) -> Any:
    """Returns the value of a field that an upcaster has returned, and refuses one with another field in it."""
    if any(isinstance(part, Personal) or is_open_form(part) for part in parts_in(value)):
        raise MisuseError("an upcaster has put a personal field within another one: wrap only a value that is plain")
    return value
