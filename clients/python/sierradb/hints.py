"""Interprets annotations, so that marks.py can find each place where one says Personal.

A Hint is an annotation without its wrappers: text is evaluated, aliases are followed, and type variables are filled in.
Its parts are interpreted only when they are asked for, so it may be recursive. A name that only a type checker knows
becomes Unknown, and leaves the rest of its annotation usable."""

import functools
import sys
import types
import typing
from annotationlib import Format, ForwardRef, get_annotations
from collections.abc import Callable
from typing import Any

from .personal import Personal

# These are known by name, since typing_extensions has its own. The arguments of the opaque ones describe no content.
WRAPPERS = {"Annotated", "Final", "Required", "NotRequired", "ReadOnly"}
OPAQUE = {"Literal", "ClassVar", "Callable", "type"}
# These bound the aliases in a row, and the nesting of type arguments, which a recursive type could make endless.
ALIASES_MAX, NESTING_MAX = 32, 8
# The value of each text, by its owner and module. A recursive type is recognised by the identity of that value.
EVALUATED: dict[tuple[str, Any, str], Any] = {}


class UnknownType(type):
    """Lets an unknown name be used as a module or as a generic class."""

    def __getattr__(cls, name: str) -> Any:
        if name.startswith("_") or name == "model_fields":
            raise AttributeError(name)
        return stand_in_for(name)

    def __getitem__(cls, arguments: Any) -> Any:
        return types.GenericAlias(cls, arguments)


class Unknown(metaclass=UnknownType):
    """Stands for a name that can't be resolved."""


class Hint:
    """An annotation of `owner`, a class or an alias. `bound` has the hints for its type variables."""

    def __init__(self, annotation: Any, owner: Any, bound: dict[Any, Hint]) -> None:
        self._annotation, self._owner, self._bound = annotation, owner, bound
        self.origin: Any = typing.get_origin(annotation) or annotation
        self.nesting: int = 1 + max((one.nesting for one in bound.values()), default=0)
        self.key: object = id(annotation), id(owner), tuple(one.key for one in bound.values())

    @functools.cached_property
    def arguments(self) -> list[Hint]:
        """The hints in its brackets."""
        listed = () if name_of(self.origin) in OPAQUE else typing.get_args(self._annotation)
        return [hint_of(one, self._owner, self._bound) for one in listed]

    @functools.cached_property
    def bases(self) -> list[Hint]:
        """The generic bases of a class, such as `list[Personal[str]]`."""
        return [
            hint_of(base, one, self._variables if one is self.origin else {})
            for one in self._classes
            for base in vars(one).get("__orig_bases__", ())
            if typing.get_origin(base) not in (None, typing.Generic, typing.Protocol)
        ]

    @functools.cached_property
    def fields(self) -> dict[str, Hint]:
        """The annotated fields of a class and its bases. Pydantic has already resolved those of its models."""
        if self._classes and hasattr(self.origin, "__pydantic_validator__") and hasattr(self.origin, "model_fields"):
            return {name: hint_of(one.annotation, self.origin, {}) for name, one in self.origin.model_fields.items()}
        found = {
            name: hint_of(annotation, one, self._variables)
            for one in reversed(self._classes)
            for name, annotation in get_annotations(one, format=Format.FORWARDREF).items()
            if not name.startswith("__")
        }
        for base in self.bases:
            found |= {name: one for name, one in base.fields.items() if one.is_personal}
        return found

    @functools.cached_property
    def personal_fields(self) -> dict[str, Hint]:
        """The fields in which Personal occurs."""
        return {name: one for name, one in self.fields.items() if one.is_personal}

    @functools.cached_property
    def is_personal(self) -> bool:
        """Tells whether Personal occurs in it, at any depth."""
        return self._mentions(Personal)

    @functools.cached_property
    def is_unresolved(self) -> bool:
        """Tells whether an unknown name occurs in it, outside a Personal."""
        return self._mentions(Unknown)

    @property
    def _classes(self) -> tuple[type, ...]:
        return self.origin.__mro__ if isinstance(self.origin, type) else ()

    @functools.cached_property
    def _variables(self) -> dict[Any, Hint]:
        variables = vars(self.origin).get("__parameters__")
        return dict(zip(variables, self.arguments, strict=False)) if isinstance(variables, tuple) else {}

    def _mentions(self, kind: type) -> bool:
        seen, hints = dict[object, Hint](), [self]
        while hints:
            hint = hints.pop()
            if hint.origin is kind:
                return True
            if hint.origin is not Personal and hint.key not in seen and hint.nesting <= NESTING_MAX:
                seen[hint.key] = hint
                hints += *hint.arguments, *hint.bases, *hint.fields.values()
        return False


def hint_of(annotation: Any, owner: Any, bound: dict[Any, Hint]) -> Hint:
    """Takes the wrappers off an annotation."""
    for _ in range(ALIASES_MAX):
        origin, inner = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
        if isinstance(annotation, str | ForwardRef):
            annotation = evaluated(annotation, owner)
        elif isinstance(annotation, typing.TypeVar):
            if annotation in bound:
                return bound[annotation]
            annotation = attribute_of(annotation, "__bound__") or Any
        elif inner and name_of(origin) in WRAPPERS:
            annotation = inner[0]
        elif type(origin).__name__ == "TypeAliasType":
            bound = dict(zip(origin.__type_params__, [hint_of(one, owner, bound) for one in inner], strict=False))
            annotation, owner = attribute_of(origin, "__value__"), origin
        elif isinstance(annotation, typing.NewType):
            annotation = annotation.__supertype__
        else:
            return Hint(annotation, owner, bound) if inner else Hint(annotation, None, {})
    return Hint(Unknown, None, {})


hint_of_class: Callable[[Any], Hint] = functools.lru_cache(maxsize=4096)(lambda kind: Hint(kind, None, {}))


def evaluated(annotation: str | ForwardRef, owner: Any) -> Any:
    """Evaluates an annotation's text, with a stand-in for each unknown name. If that fails, its words must decide."""
    reference = ForwardRef(annotation) if isinstance(annotation, str) else annotation
    text = reference.evaluate(format=Format.STRING)
    module = reference.__forward_module__ or getattr(owner, "__module__", "")
    key, known = (text, owner, module), getattr(sys.modules.get(module), "__dict__", {})
    names = {owner.__name__: owner} if owner else {}
    if isinstance(owner, type):  # A field's default must not hide a type of the same name.
        hidden = known | get_annotations(owner, format=Format.FORWARDREF)
        names |= {name: value for name, value in vars(owner).items() if name not in hidden}
    while key not in EVALUATED:
        try:
            EVALUATED[key] = reference.evaluate(globals=known, locals=names, owner=owner)
        except Exception as error:
            if isinstance(error, NameError) and error.name and error.name not in names:
                names[error.name] = stand_in_for(error.name)
            else:
                EVALUATED[key] = Personal if "Personal[" in text else Unknown
    return EVALUATED[key]


def stand_in_for(name: str) -> Any:
    """Returns what a name that is imported only for a type checker most likely means."""
    return Personal if name == "Personal" else getattr(typing, name) if name in typing.__all__ else Unknown


def attribute_of(holder: Any, name: str) -> Any:
    """Returns an alias's value or a variable's bound, which Python evaluates only now."""
    try:
        return getattr(holder, name)
    except Exception:
        return Unknown


def name_of(origin: Any) -> str | None:
    """Returns the name of one of Python's own type constructors, or None for anything else."""
    is_own = getattr(origin, "__module__", None) in ("typing", "typing_extensions", "collections.abc", "builtins")
    return getattr(origin, "__name__", None) if is_own else None
