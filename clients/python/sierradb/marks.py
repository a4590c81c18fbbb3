"""Refuses a plain value in a field that is annotated as Personal.

Python doesn't check annotations, and no reading would reveal that mistake. So this check needs neither a `load` nor the
codec's reading back. It knows every class that has annotations: dataclasses, TypedDict, pydantic's and msgspec's."""

import functools
import inspect
import re
import sys
import types
import typing
from collections.abc import Callable, Collection, Mapping
from typing import Any

from .errors import MisuseError
from .personal import OPEN, Personal, peek

# From Python 3.14 on, reading an annotation evaluates it. The format FORWARDREF then tolerates unknown names.
UNEVALUATED: dict[str, Any] = {"format": 3} if sys.version_info >= (3, 14) else {}


def check_marks(value: object) -> None:
    """Raises unless each field of this object that is annotated as Personal, at any depth, has one or None."""
    for name, kind in personal_fields(type(value)).items():
        check_field(kind, getattr(value, name, None), f"{type(value).__name__}.{name}")


def check_no_forms(value: object) -> None:
    """Refuses input with an open form, which could stand in for a value of that subject that a `dump` has unwrapped."""
    seen: dict[int, object] = {}
    parts = [value]
    while parts:
        part = parts.pop()
        if isinstance(part, str | bytes) or id(part) in seen:
            continue
        seen[id(part)] = part
        if isinstance(part, Personal):
            parts.append(None if part.is_sealed else peek(part))
        elif isinstance(part, Mapping):
            if any(name == OPEN for name in part):
                raise MisuseError(f"the name {OPEN} is reserved for personal fields: store such input as a string")
            parts += part.values()
        elif isinstance(part, list | tuple):
            parts += part
        else:
            names = getattr(part, "__struct_fields__", None) or getattr(part, "__dataclass_fields__", None)
            parts += (getattr(part, name, None) for name in names or getattr(type(part), "model_fields", ()))


def check_field(kind: Any, value: Any, path: str) -> None:
    """Checks a value against one annotation. The path names no key of a dictionary, which may be personal too."""
    if value is None or isinstance(value, Personal):
        return
    kind = unaliased(kind)
    origin, inner = typing.get_origin(kind) or kind, typing.get_args(kind)
    if origin is Personal:
        raise MisuseError(f"{path} has a plain {type(value).__name__}: wrap it, as in Personal(subject, value)")
    if origin in (typing.Union, types.UnionType):
        for choice in inner:
            check_field(choice, value, path)
    elif isinstance(value, Mapping) and typing.is_typeddict(origin):
        for name, field in personal_fields(origin).items():
            check_field(field, value.get(name), f"{path}.{name}")
    elif isinstance(value, Mapping) and inner:
        for item in value.values():
            check_field(inner[-1], item, path)
    elif isinstance(value, Collection) and not isinstance(value, str | bytes) and inner:
        is_record = origin is tuple and inner[-1] is not ...
        for field, item in zip(inner if is_record else [inner[0]] * len(value), value, strict=False):
            check_field(field, item, path)
    else:
        check_generic(origin, inner, value)
        check_marks(value)


def check_generic(origin: Any, arguments: tuple[Any, ...], value: object) -> None:
    """Checks the fields of a generic class that its arguments make personal, as in `Change[Personal[str]]`."""
    bound = dict(zip(getattr(origin, "__parameters__", ()), arguments, strict=False))
    for name, kind in annotations_of(origin).items() if bound else ():
        variables = getattr(kind, "__parameters__", ()) if typing.get_origin(kind) else ()
        filled = kind[tuple(bound.get(one, Any) for one in variables)] if variables else bound.get(kind, Any)
        check_field(filled, getattr(value, name, None), f"{type(value).__name__}.{name}")


def find_personal_fields(kind: type) -> dict[str, Any]:
    """Returns the annotations of those fields of a class in which Personal occurs, at any depth."""
    return {name: field for name, field in annotations_of(kind).items() if mentions_personal(field, {kind})}


personal_fields: Callable[[Any], dict[str, Any]] = functools.lru_cache(maxsize=4096)(find_personal_fields)


def mentions_personal(kind: Any, seen: set[int | type]) -> bool:
    """Tells whether Personal occurs in an annotation. `seen` ends the search in a recursive type."""
    if hasattr(kind, "__value__"):
        if id(kind) in seen:
            return False
        seen.add(id(kind))
    kind = unaliased(kind)
    origin, inner = typing.get_origin(kind) or kind, list(typing.get_args(kind))
    if origin is Personal:
        return True
    if isinstance(origin, type) and origin not in seen:
        seen.add(origin)
        inner += annotations_of(origin).values()
    return any(mentions_personal(one, seen) for one in inner)


def unaliased(kind: Any) -> Any:
    """Returns the type that a NewType, a `type` statement, Annotated or Final stands for."""
    if typing.get_origin(kind) in (typing.Annotated, typing.Final):
        return unaliased(typing.get_args(kind)[0])
    meant = getattr(kind, "__supertype__", None) or getattr(kind, "__value__", None)
    return unaliased(meant) if meant else kind


def annotations_of(kind: type) -> dict[str, Any]:
    """Returns the annotations of a class and its bases."""
    found = {}
    for base in reversed(kind.__mro__):
        for name, annotation in inspect.get_annotations(base, **UNEVALUATED).items():
            found[name] = resolved(annotation, base)
    return {name: one for name, one in found.items() if typing.get_origin(one) is not typing.ClassVar}


def resolved(annotation: Any, owner: type) -> Any:
    """Evaluates an annotation. If it has a name that only a type checker knows, its text must decide."""
    holder = type(owner.__name__, (), {"__annotations__": {"field": annotation}, "__module__": owner.__module__})
    try:
        return typing.get_type_hints(holder, localns={owner.__name__: owner})["field"]
    except Exception:
        annotation = getattr(annotation, "__forward_arg__", annotation)
        if not isinstance(annotation, str):
            return annotation
    if not (found := re.match(r"(.*?)\bPersonal\b", annotation)):
        return Any
    # A list stands for any container here, since `check_field` goes by the value that it finds.
    kind: Any = Personal
    for container in reversed(re.findall(r"(\w+)\[", found[1])):
        kind = kind if container in ("Optional", "Union", "Annotated", "Final") else types.GenericAlias(list, kind)
    return kind
