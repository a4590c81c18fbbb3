"""Parses the payload of an event that has `sealed_version`, with a Personal in the place of each of its forms.

personal.py defines the forms. An Opener knows the keys. The errors say what is wrong, but never quote a payload."""

import json
from collections.abc import Callable
from typing import Any, TypeAlias

from .personal import OPEN, SEALED, VALUE, Personal, is_open_form, is_subject, peek

# An opener gets a subject and a box, and returns the field, or raises UnreadableError.
Opener: TypeAlias = Callable[[str, str], Personal[Any]]


class UnreadableError(Exception):
    """A personal field can't be read. The text is the reason for a DecodingError."""


def unsealed(payload: bytes, opener: Opener, on_plain: Callable[[], None] = lambda: None) -> Any:
    """Returns the payload's data. `on_plain` hears of each stored open form that has a value."""

    def field_of(members: dict[str, Any]) -> Any:
        if SEALED in members:
            subject, colon, box = members[SEALED].partition(":") if isinstance(members[SEALED], str) else ("", "", "")
            if len(members) == 1 and colon and is_subject(subject):
                return opener(subject, box)
        elif OPEN not in members:
            return members
        elif is_open_form(members):
            if members[VALUE] is not None:
                on_plain()
            return Personal(members[OPEN], members[VALUE])
        raise UnreadableError(f"it has an object with the name {OPEN} or {SEALED} that is no personal field")

    try:
        return json.JSONDecoder(object_hook=field_of).decode(payload.decode() or "null")
    except (ValueError, RecursionError) as error:
        kind = type(error).__name__  # The error itself has the text.
    raise UnreadableError(f"it has `sealed_version`, but its payload or a box isn't JSON ({kind})")


def without_secrets(subject: str, box: str) -> Personal[Any]:
    """The opener of a client without `secrets`."""
    raise UnreadableError("it has personal fields: give the client `secrets`, or secrets=[] to leave them sealed")


def with_open_forms(data: Any) -> Any:
    """Returns parsed JSON with an open form in the place of each Personal, except those that are still sealed."""
    if isinstance(data, Personal):
        return data if data.is_sealed else {OPEN: data.subject, VALUE: peek(data)}
    if type(data) is dict:
        return {name: with_open_forms(item) for name, item in data.items()}
    return list(map(with_open_forms, data)) if type(data) is list else data


def with_personals(data: Any) -> Any:
    """Reverses `with_open_forms`."""
    if type(data) is dict:
        if OPEN in data and is_open_form(data):
            return Personal(data[OPEN], data[VALUE])
        return {name: with_personals(item) for name, item in data.items()}
    return type(data)(map(with_personals, data)) if type(data) in (list, tuple) else data
