"""Has a `dump` and a `load` for msgspec's structs with personal fields: `Codec(Placed, dump=dump, load=load)`."""

import typing
from typing import Any

import msgspec

from .forms import withhold
from .marks import check_all_marks
from .personal import Personal, converted
from .plain import personal_from


def dump(value: Any) -> Any:
    """Returns a struct as JSON data. Its personal fields can be dumped only within `Codec.encode`."""
    check_all_marks(value)
    return msgspec.to_builtins(value, str_keys=True, enc_hook=enc_hook)


def load(kind: Any, plain: Any) -> Any:
    """Builds a struct from JSON data."""
    return msgspec.convert(plain, kind, str_keys=True, dec_hook=dec_hook)


def enc_hook(value: Any) -> Any:
    """Encodes a Personal for msgspec. An application's own hook can call this one."""
    if not isinstance(value, Personal):
        raise NotImplementedError(f"Encoding objects of type {type(value).__name__} is unsupported")
    return withhold(converted(value, dump))


def dec_hook(kind: Any, plain: Any) -> Any:
    """Decodes a Personal for msgspec. An application's own hook can call this one."""
    if (typing.get_origin(kind) or kind) is not Personal:
        raise NotImplementedError(f"Decoding objects of type {kind} is unsupported")
    [inner] = typing.get_args(kind) or [Any]
    return converted(personal_from(plain), lambda value: load(inner, value))
