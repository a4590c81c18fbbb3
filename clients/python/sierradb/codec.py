"""Typed events: dataclasses as JSON payloads, with upcasting from their older forms."""

import dataclasses
import functools
import json
import types
import typing
from collections.abc import Callable, Mapping, Sequence
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any, Generic, TypeVar
from uuid import UUID

from .losses import find_loss
from .model import Event, NewEvent, to_bytes

E = TypeVar("E")
Upcaster = Callable[[Any], Any]
hints_of: Callable[[Any], dict[str, Any]] = functools.cache(typing.get_type_hints)


def to_plain(value: Any) -> Any:
    """What `json.dumps` takes. A Decimal becomes a string, so no reader rounds it."""
    if dataclasses.is_dataclass(value):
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
        return sorted(map(to_plain, value))
    return list(map(to_plain, value)) if isinstance(value, list | tuple) else value


def from_plain(kind: Any, plain: Any) -> Any:
    """The reverse, by type annotations. Names that a dataclass lacks are ignored: a newer writer has added them."""
    origin, inner = typing.get_origin(kind) or kind, typing.get_args(kind) or (Any, Any)
    if plain is None:
        return None
    if origin in (typing.Union, types.UnionType):
        choices = [choice for choice in inner if choice is not types.NoneType]
        if len(choices) > 1 and not set(choices) <= {str, int, float, bool}:
            raise TypeError(f"JSON doesn't tell the alternatives of {kind} apart: pass your own dump and load")
        return from_plain(choices[0], plain) if len(choices) == 1 else plain
    if isinstance(origin, type) and dataclasses.is_dataclass(origin):
        names = (field.name for field in dataclasses.fields(origin) if field.init and field.name in plain)
        return origin(**{name: field_from_plain(origin, name, plain[name]) for name in names})
    if origin in (dict, Mapping):
        return {
            int(key) if inner[0] is int else from_plain(inner[0], key): from_plain(inner[1], item)
            for key, item in plain.items()
        }
    if origin is tuple and typing.get_args(kind) and inner[-1] is not ...:
        return tuple(from_plain(one, item) for one, item in zip(inner, plain, strict=True))
    if origin in (list, tuple, set, frozenset, Sequence):
        return (list if origin is Sequence else origin)(from_plain(inner[0], item) for item in plain)
    if origin in (date, datetime):
        return origin.fromisoformat(plain)
    if origin in (Decimal, UUID):
        return origin(str(plain))
    return origin(plain) if isinstance(origin, type) and issubclass(origin, Enum) else plain


def field_from_plain(kind: type, name: str, plain: Any) -> Any:
    """An error gets a note that names the field."""
    try:
        return from_plain(hints_of(kind)[name], plain)
    except Exception as error:
        error.add_note(f"in {kind.__name__}.{name}")
        raise


class Codec(Generic[E]):
    """An event's type is its class's name. `dump` and `load` replace the rules for dataclasses, as for pydantic.

    `encode` reads each event back, and raises TypeError unless it is whole. `reads_back=False` turns that off.
    """

    def __init__(
        self,
        *classes: type[E],
        dump: Callable[[E], Any] = to_plain,
        load: Callable[[Any, Any], E] = from_plain,
        reads_back: bool = True,
    ) -> None:
        self._reads_back = reads_back
        self._classes, self._dump, self._load = {kind.__name__: kind for kind in classes}, dump, load
        self._upcasters: dict[str, list[Upcaster]] = {name: [] for name in self._classes}
        if len(self._classes) < len(classes):
            raise ValueError("two of the classes have the same name")

    def upcaster(self, kind: type[E], version: int) -> Callable[[Upcaster], Upcaster]:
        """Decorates a function that turns the JSON of this schema version into that of the next. The first is 1."""

        def register(function: Upcaster) -> Upcaster:
            known = self._upcasters_of(kind)
            if version != len(known) + 1:
                raise ValueError(f"expected the upcaster of {kind.__name__} from version {len(known) + 1} first")
            known.append(function)
            return function

        return register

    def encode(
        self,
        stream: str,
        value: E,
        *,
        metadata: Mapping[str, Any] | None = None,
        tags: Sequence[str] = (),
        due: timedelta | datetime | None = None,
    ) -> NewEvent:
        """In the newest schema version."""
        version = len(self._upcasters_of(type(value))) + 1
        metadata = {**(metadata or {}), **({"schema_version": version} if version > 1 else {})}
        plain = self._dump(value)
        if self._reads_back:
            self._read_back(value, plain)
        return NewEvent(stream, type(value).__name__, plain, metadata=metadata or None, tags=tags, due=due)

    def decode(self, event: Event) -> E | None:
        """None for a type that it doesn't know, such as `$erased`."""
        if event.type not in self._classes:
            return None
        plain, version, upcasters = event.data, event.meta.get("schema_version", 1), self._upcasters[event.type]
        if version not in range(1, len(upcasters) + 2):
            raise ValueError(f"{event.type} in {event.stream} has the schema version {version!r}: upgrade this reader")
        for upcast in upcasters[version - 1 :]:
            plain = upcast(plain)
        return self._load(self._classes[event.type], {} if plain is None else plain)

    def _read_back(self, value: E, plain: Any) -> None:
        name = type(value).__name__
        try:
            back = self._load(type(value), json.loads(to_bytes(plain) or "{}"))
        except Exception as error:
            where = getattr(error, "__notes__", [f"in {name}"])[0]
            raise TypeError(f"the value {where} couldn't be read again: {error!r}") from error
        if lost := find_loss(value, back, name, to_plain):
            raise TypeError(f"{lost} would come back from JSON as another value: check its annotation")

    def _upcasters_of(self, kind: type[E]) -> list[Upcaster]:
        if self._classes.get(kind.__name__) is not kind:
            raise TypeError(f"{kind.__name__} is none of the codec's classes: {', '.join(self._classes)}")
        return self._upcasters[kind.__name__]
