"""Tells whether a fold could go on from the copy of its state that a snapshot gives back.

Equality isn't enough for that. A defaultdict equals a dict, a StrEnum equals its string, and a class may compare only
its id. JSON also turns an object that the state refers to twice into two, of which `evolve` would change only one."""

import dataclasses
from collections import deque
from collections.abc import Mapping
from datetime import datetime
from enum import Enum
from typing import Any

from .losses import attributes_of
from .personal import checking
from .plain import SCALARS


@checking()
def is_faithful(state: Any, copy: Any) -> bool:
    """Tells whether the copy is equal, and has the same types, attributes and order in all its parts."""
    if state != copy:
        return False
    pairs = [(state, copy)]
    mutables: dict[int, Any] = {}  # the copy of each mutable part seen so far, by that part's id
    walked: dict[tuple[int, int], object] = {}  # A part may refer back to its owner. The values keep the ids in use.
    while pairs:
        own, other = pairs.pop()
        if own is other or (id(own), id(other)) in walked:
            continue
        if type(own) is not type(other):
            return False
        if type(own) not in SCALARS and (parts := parts_of(own)) is not None:
            others = parts_of(other) or []
            if len(parts) != len(others) or (is_mutable(own) and mutables.setdefault(id(own), other) is not other):
                return False
            walked[id(own), id(other)] = own, other
            pairs += zip(parts, others, strict=True)
        elif own != other or (isinstance(own, datetime) and own.tzinfo != other.tzinfo):
            return False
    return True


def parts_of(value: Any) -> list[Any] | None:
    """Returns what a container or an object holds, or None for a value that only equality can judge."""
    if isinstance(value, Enum):
        return None
    if isinstance(value, Mapping):
        return [*value.keys(), *value.values()]
    if isinstance(value, list | tuple):
        return list(value)
    if isinstance(value, deque):
        return [value.maxlen, *value]
    if isinstance(value, set | frozenset):
        return sorted(value, key=hash)
    attributes = attributes_of(value)
    if dataclasses.is_dataclass(value):  # A field may have only its class's default.
        attributes |= {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    return [part for name in sorted(attributes) for part in (name, attributes[name])] or None


def is_mutable(value: Any) -> bool:
    """Tells whether a container or an object can be changed in place."""
    is_frozen = getattr(getattr(value, "__dataclass_params__", None), "frozen", False)
    return not (is_frozen or isinstance(value, tuple | frozenset))
