"""Converts between dataclasses and the plain values that JSON holds.

The codec uses this for payloads, and folds use it for snapshots, unless the application passes its own functions."""

import dataclasses
import functools
import types
import typing
from collections.abc import Callable, Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from .errors import MisuseError
from .marks import check_marks, count_personals
from .personal import OPEN, VALUE, Personal, converted, is_open_form

SCALARS = frozenset({str, int, float, bool, type(None)})
hints_of: Callable[[Any], dict[str, Any]] = functools.cache(typing.get_type_hints)


def to_plain(value: Any) -> Any:
    """Returns the value in a form that `json.dumps` takes. A Decimal becomes a string, so no reader rounds it.

    A Personal stays one, with its value in that form."""
    if type(value) in SCALARS:
        return value
    if isinstance(value, Personal):
        return converted(value, to_plain)
    if dataclasses.is_dataclass(value):
        check_marks(value)
        return {field.name: to_plain(getattr(value, field.name)) for field in dataclasses.fields(value) if field.init}
    if isinstance(value, Enum):
        return to_plain(value.value)
    if isinstance(value, Decimal | UUID):
        return str(value)
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, Mapping):
        return {to_plain(key): to_plain(item) for key, item in value.items()}
    if isinstance(value, set | frozenset):
        return sorted_items(value)
    if not isinstance(value, list | tuple):
        return value
    if type(value) not in (list, tuple):
        check_marks(value)
    return list(map(to_plain, value))


def sorted_items(items: set[Any] | frozenset[Any]) -> list[Any]:
    """Returns a set's items in their plain forms. Personal fields have no order, so a set of them gets advice."""
    plain = list(map(to_plain, items))
    try:
        return sorted(plain)
    except TypeError:
        if not count_personals(plain):
            raise
    raise MisuseError("a set would lose personal fields that `forget` makes equal: use a list or a tuple instead")


def from_plain(kind: Any, plain: Any, renamings: list[str] | None = None) -> Any:
    """Reverses `to_plain`, by type annotations. Names that a dataclass lacks are ignored: a newer writer has them.

    `renamings` gets a text for each object that has such a name and also lacks a field.
    """
    if type(plain) is kind and kind in SCALARS:
        return plain
    origin, inner = typing.get_origin(kind) or kind, typing.get_args(kind) or (Any, Any)
    if plain is None:
        return None
    if origin in (typing.Union, types.UnionType):
        choices = [choice for choice in inner if choice is not types.NoneType]
        if len(choices) > 1 and not set(choices) <= {str, int, float, bool}:
            raise TypeError(f"JSON doesn't tell the alternatives of {kind} apart: pass your own dump and load")
        return from_plain(choices[0], plain, renamings) if len(choices) == 1 else unmarked(plain)
    if origin is Personal:
        return personal_from_plain(inner[0], plain, renamings)
    if type(plain) is Personal and kind not in (Any, object):
        meant = getattr(kind, "__supertype__", None) or getattr(kind, "__value__", None)  # of a NewType or an alias
        return from_plain(meant, plain, renamings) if meant else unmarked(plain)
    if isinstance(origin, type) and dataclasses.is_dataclass(origin):
        return dataclass_from_plain(origin, plain, renamings)
    if origin in (dict, Mapping):
        return {
            int(key) if inner[0] is int else from_plain(inner[0], key): from_plain(inner[1], item, renamings)
            for key, item in plain.items()
        }
    if origin is tuple and typing.get_args(kind) and inner[-1] is not ...:
        return tuple(from_plain(one, item, renamings) for one, item in zip(inner, plain, strict=True))
    if origin in (list, tuple, set, frozenset, Sequence):
        return (list if origin is Sequence else origin)(from_plain(inner[0], item, renamings) for item in plain)
    if origin in (date, datetime):
        return origin.fromisoformat(plain)
    if origin in (Decimal, UUID):
        return origin(str(plain))
    return origin(plain) if isinstance(origin, type) and issubclass(origin, Enum) else plain


def unmarked(plain: Any) -> Any:
    """Returns the value for a field that isn't annotated as Personal."""
    if type(plain) is Personal:
        raise MisuseError("the field has a personal value: annotate it as Personal")
    return plain


def personal_from(plain: Any) -> Personal[Any]:
    """Returns the value for a field that is annotated as Personal."""
    if isinstance(plain, Personal):
        return plain
    if not is_open_form(plain):
        raise MisuseError("expected Personal(subject, value), not a plain value. An older event needs an upcaster")
    return Personal(plain[OPEN], plain[VALUE])


def personal_from_plain(kind: Any, plain: Any, renamings: list[str] | None) -> Personal[Any]:
    """Builds a personal field. The unknown names within its value may be personal too, so no text has them."""
    within: list[str] = []
    personal = converted(personal_from(plain), lambda value: from_plain(kind, value, within))
    if within and renamings is not None:
        renamings.append(f"{within[0].partition(', and has')[0]}, and has an unknown name")
    return personal


@functools.cache
def names_of(kind: type) -> tuple[str, ...]:
    """Returns the fields that a dataclass's constructor takes."""
    return tuple(field.name for field in dataclasses.fields(kind) if field.init)


def dataclass_from_plain(kind: type, plain: Any, renamings: list[str] | None) -> Any:
    """Builds a dataclass from its JSON object. An error gets a note that names the field."""
    names, values = names_of(kind), {}
    for name in names:
        if name in plain:
            try:
                values[name] = from_plain(hints_of(kind)[name], plain[name], renamings)
            except Exception as error:
                error.add_note(f"in {kind.__name__}.{name}")
                raise
    if renamings is not None and len(values) < min(len(names), len(plain)):
        absent, unknown = sorted(set(names) - set(values)), sorted(set(plain) - set(values))
        renamings.append(f"{kind.__name__} lacks {absent}, and has the unknown {unknown}")
    return kind(**values)
