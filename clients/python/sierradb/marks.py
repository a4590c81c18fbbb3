"""Refuses a plain value in a place that is annotated as Personal.

Python doesn't check annotations, and no reading would reveal that mistake. So this check needs neither a `load` nor the
codec's reading back. The annotation leads it, whatever stands in the place: an instance, a dictionary or a tuple. It
judges the application's object, and also the data that the application's own `dump` has made of it. A dump may rename
and reshape, so there only the places that can still be found count. No path names a key, which may be personal too."""

import functools
import logging
import typing
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any

from .errors import MisuseError
from .hints import Hint, hint_of_class
from .losses import caseless
from .personal import OPEN, Personal, peek, secret_in_use

LEAVES = frozenset({str, bytes, int, float, bool, type(None)})
logger = logging.getLogger("sierradb")


def personal_fields(kind: Any) -> Mapping[str, Hint]:
    """Returns those fields of a class in whose annotation Personal occurs, at any depth."""
    return hint_of_class(kind).personal_fields


def check_marks(value: object) -> None:
    """Raises unless each place of this object that its class annotates as Personal has one, or None."""
    hint = hint_of_class(type(value))
    if hint.is_personal:
        check_field(hint, value, type(value).__name__)
    if secret_in_use.is_set() and hint.is_unresolved:
        for name, field in hint.fields.items():
            if field.is_unresolved and not is_self_describing(getattr(value, name, None)):
                warn_of_unresolved(f"{type(value).__name__}.{name}")


def check_all_marks(value: object) -> None:
    """Checks each object within the value by its own class, which may be a subclass, or stand in a field of Any."""
    for part in parts_in(value):
        if type(part) not in (dict, list, tuple, Personal):
            check_marks(part)


def check_dumped(kind: type, dumped: object) -> None:
    """Checks the JSON data that a `dump` has made of an instance of the class."""
    check_field(hint_of_class(kind), dumped, kind.__name__, is_dumped=True)


def check_no_forms(value: object) -> None:
    """Refuses input with an open form, which could stand in for a value of that subject that a `dump` has unwrapped."""
    if any(isinstance(part, Mapping) and any(name == OPEN for name in part) for part in parts_in(value)):
        raise MisuseError(f"the name {OPEN} is reserved for personal fields: store such input as a string")


def check_field(hint: Hint, value: Any, path: str, is_dumped: bool = False) -> None:
    """Checks a value against one annotation."""
    if value is None or isinstance(value, Personal) or not hint.is_personal:
        return
    origin = hint.origin
    if origin is Personal and is_dumped and any(isinstance(part, Personal) for part in parts_in(value)):
        return
    if origin is Personal:
        raise plain_value_in(path, value)
    if origin is typing.Union:
        for choice in choices_for(hint, value, is_dumped):
            check_field(choice, value, path, is_dumped)
        return
    if hint.personal_fields:
        for name, part in fields_in(hint, value, path, is_dumped):
            check_field(hint.personal_fields[name], part, f"{path}.{name}", is_dumped)
    else:
        for field, item in items_in(hint, value, path, is_dumped):
            check_field(field, item, path, is_dumped)


def choices_for(union: Hint, value: object, is_dumped: bool) -> list[Hint]:
    """Returns the alternatives that a value must satisfy. Dumped data has no classes by which to choose one."""
    choices = [one for one in union.arguments if one.origin not in (None, type(None))]
    if any(one.origin is Personal for one in choices):
        return choices
    if is_dumped:
        return choices if len(choices) == 1 else []
    if fitting := [one for one in choices if one.origin in type(value).__mro__ and not isinstance(value, Mapping)]:
        return fitting
    if type(value) in LEAVES:
        return choices if all(one.is_personal for one in choices) else []
    if isinstance(value, Mapping):  # A dictionary is judged by each alternative that has a place for one of its names.
        fitting = [one for one in choices if one.fields.keys() & value.keys() or is_kind_of(one, Mapping)]
    elif is_self_describing(value) and not all(one.is_personal for one in choices):
        return []
    return fitting or [one for one in choices if not is_kind_of(one, Mapping)] or choices


def fields_in(hint: Hint, value: Any, path: str, is_dumped: bool) -> Iterable[tuple[str, Any]]:
    """Returns what the value has in the place of each personal field of a class."""
    wanted = hint.personal_fields
    if isinstance(value, Mapping) and (type(value) is not hint.origin or is_dumped):
        given = {caseless(name): part for name, part in value.items() if isinstance(name, str)}
        found = {name: value.get(name, given.get(caseless(name))) for name in wanted}
        # A name that the class lacks may be the alias of a personal field that is absent.
        if not is_dumped and not is_kind_of(hint, dict) and any(caseless(name) not in given for name in wanted):
            known = set(map(caseless, hint.fields))
            if any(name not in known and not isinstance(part, Personal | None) for name, part in given.items()):
                raise plain_value_in(path, value)
        return found.items()
    if isinstance(value, list | tuple) and (is_kind_of(hint, tuple) or type(value) in (list, tuple)):
        pairs = [(name, part) for name, part in zip(hint.fields, value, strict=False) if name in wanted]
        return pairs if is_kind_of(hint, tuple) or not is_dumped else []
    if type(value) in LEAVES and not is_dumped:
        raise plain_value_in(path, value)
    return [] if is_dumped else [(name, getattr(value, name, None)) for name in wanted]


def items_in(hint: Hint, value: Any, path: str, is_dumped: bool) -> Iterator[tuple[Hint, Any]]:
    """Yields each item of a container with its annotation. An iterator can be judged only once it is dumped."""
    inner = hint.arguments
    if bases := [base for base in hint.bases if base.is_personal]:
        yield from ((base, value) for base in bases)
    elif type(value) in LEAVES and not is_dumped:
        raise plain_value_in(path, value)
    elif isinstance(value, Mapping) and inner:
        yield from ((inner[-1], item) for item in value.values())
        yield from ((inner[0], key) for key in value if len(inner) == 2)
    elif isinstance(value, Collection) and type(value) not in LEAVES and inner:
        is_record = hint.origin is tuple and inner[-1].origin is not ...
        yield from zip(inner if is_record else [inner[0]] * len(value), value, strict=False)


def parts_in(value: object) -> Iterator[object]:
    """Yields the value, and each container and object within it, once."""
    seen: dict[int, object] = {}
    parts: list[Any] = [value]
    while parts:
        part = parts.pop()
        if type(part) in LEAVES or id(part) in seen:
            continue
        seen[id(part)] = part
        yield part
        if isinstance(part, Personal):
            parts.append(None if part.is_sealed else peek(part))
        elif isinstance(part, Mapping):
            parts += part.values()
        elif isinstance(part, list | tuple | set | frozenset):
            parts += part
        elif is_self_describing(part):
            parts += (getattr(part, name, None) for name in hint_of_class(type(part)).fields)


def count_personals(value: object) -> int:
    """Returns the number of personal fields within the value."""
    return sum(isinstance(part, Personal) for part in parts_in(value))


def is_self_describing(value: object) -> bool:
    """Tells whether a value needs no annotation from outside: None, a Personal, or an instance of a record class."""
    marks = "__dataclass_fields__", "__struct_fields__", "__attrs_attrs__", "__pydantic_validator__"
    return value is None or isinstance(value, Personal) or any(hasattr(type(value), mark) for mark in marks)


def is_kind_of(hint: Hint, kind: type) -> bool:
    """Tells whether the annotation is a subclass. Each TypedDict is one of `dict`."""
    return isinstance(hint.origin, type) and issubclass(hint.origin, kind)


def plain_value_in(path: str, value: object) -> MisuseError:
    """Returns the refusal."""
    return MisuseError(f"{path} has a plain {type(value).__name__}: wrap it, as in Personal(subject, value)")


@functools.cache
def warn_of_unresolved(path: str) -> None:
    """Warns once for each field."""
    logger.warning(
        "the annotation of %s has a name that is unknown at run time. If that means Personal, a bare value there is "
        "stored plain: define or import the name in its module, outside TYPE_CHECKING",
        path,
    )
