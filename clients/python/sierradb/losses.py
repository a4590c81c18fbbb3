"""Compares an event with what a reader would get, so that an incomplete one is refused before it is sent.

The codec calls `find_loss` with the application's value, and with the result of encoding and decoding it. Both are
walked recursively. `to_plain` turns a value into what JSON holds."""

import dataclasses
import sys
from collections.abc import Callable, Iterator, Mapping
from datetime import date, time, timedelta
from decimal import Decimal
from types import MemberDescriptorType
from typing import Any

from .personal import Personal, is_checking, peek

# JSON has no such types, so a `dump` must choose their form.
FORMATTED = date | time | timedelta | Decimal
OPAQUE_PACKAGES = sys.stdlib_module_names | {"sierradb"}  # Their slots hold caches and secrets.


def find_loss(given: Any, back: Any, path: str, to_plain: Callable[[Any], Any], dumped: Any = None) -> str | None:
    """Returns the path of the first part of `given` that `back` lacks, or has changed.

    A part counts as kept if only its type differs, as for a tuple in a list's place, or a UUID in a field of type Any.
    `dumped` is the JSON that the application's own `dump` has made of `given`. A single value that is in there may come
    back changed, as a rounded time does.
    """
    if is_equal(given, back):
        return None
    if isinstance(given, Personal):  # The path ends here, since the names within a personal value may be personal too.
        if not isinstance(back, Personal) or back.subject != given.subject:
            return path
        dumped = peek(dumped) if isinstance(dumped, Personal) else None
        return find_loss(peek(given), peek(back), path, to_plain, dumped) and path
    ours, theirs = dict(parts_of(given, to_plain)), dict(parts_of(back, to_plain))
    if not ours:
        is_converted = dumped is not None and (type(back) is type(given) or isinstance(given, FORMATTED))
        return None if back is not None and (is_converted or str(to_plain(given)) == str(to_plain(back))) else path
    if isinstance(given, Mapping) and len(ours) < len(given):
        return path  # two keys have the same text
    stored = {} if dumped is None else {caseless(name): part for name, part in parts_of(dumped, to_plain)}
    for name, part in ours.items():
        if name not in theirs:
            return f"{path}.{name}"
        if lost := find_loss(part, theirs[name], f"{path}.{name}", to_plain, stored.get(caseless(name))):
            return lost
    # All parts are kept. It is still a loss if a dataclass comes back as another one, such as its base class.
    is_other_class = dataclasses.is_dataclass(back) and not isinstance(given, Mapping) and type(back) is not type(given)
    return path if is_other_class else None


def is_equal(given: Any, back: Any) -> bool:
    """A comparison that has no answer counts as a difference. That of two NumPy arrays raises ValueError."""
    token = is_checking.set(True)  # This runs for each new event, and `checking` takes several times as long.
    try:
        return bool(given == back)
    except (TypeError, ValueError):
        return False
    finally:
        is_checking.reset(token)


def parts_of(value: Any, to_plain: Callable[[Any], Any]) -> Iterator[tuple[str, Any]]:
    """Yields a value's parts under their names in JSON. A value that is stored as text or a number has no parts."""
    if dataclasses.is_dataclass(value):
        yield from ((field.name, getattr(value, field.name)) for field in dataclasses.fields(value) if field.compare)
    elif isinstance(value, Mapping):
        yield from ((text_of_key(to_plain(key)), item) for key, item in value.items())
    elif isinstance(value, list | tuple | set | frozenset):
        items = to_plain(value) if isinstance(value, set | frozenset) else value
        yield from ((str(index), item) for index, item in enumerate(items))
    elif to_plain(value) is value:
        yield from attributes_of(value).items()  # the classes of a custom `dump`


def attributes_of(value: Any) -> dict[str, Any]:
    """Returns an object's attributes, also those that the application's classes keep in slots."""
    attributes = dict(getattr(value, "__dict__", {}))
    for kind in type(value).__mro__:
        if kind.__module__.partition(".")[0] not in OPAQUE_PACKAGES:
            slots = (name for name, member in vars(kind).items() if isinstance(member, MemberDescriptorType))
            attributes |= {name: getattr(value, name, None) for name in slots if not name.startswith("__")}
    return attributes


def caseless(name: str) -> str:
    """Returns the same for `paid_at` and `paidAt`, since a `dump` may change the style of names."""
    return name.replace("_", "").replace("-", "").lower()


def text_of_key(key: Any) -> str:
    """Returns a mapping's key as `json.dumps` writes it."""
    return "null" if key is None else str(key).lower() if isinstance(key, bool) else str(key)
