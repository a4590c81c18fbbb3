"""Builds the suite's events with personal fields in Python's conformance driver, as a user would. It asserts nothing.

A Draft's `encoding` names a codec (clients/SCENARIOS.md, "Personal values"). Most of them are a user's mistakes, which
the library must refuse. Each `dump` reads each value once, unless its name says otherwise."""

import dataclasses
import json
import zlib
from collections.abc import Callable
from typing import Any

from driver_values import Draft, Marked
from sierradb import Codec, NewEvent, Personal


def mapped(data: Any, kind: type, convert: Callable[[Any], Any]) -> Any:
    """Returns JSON data in which each object of this kind is converted."""
    if isinstance(data, kind):
        return convert(data)
    if isinstance(data, dict):
        return {name: mapped(item, kind, convert) for name, item in data.items()}
    return [mapped(item, kind, convert) for item in data] if isinstance(data, list) else data


def personals(data: Any) -> Any:
    return mapped(data, Marked, lambda marked: Personal(marked.subject, personals(marked.value)))


def forms(data: Any) -> Any:
    return mapped(data, Personal, lambda field: {"$personal": field.subject, "value": field.value})


def compact(data: Any) -> str:
    return json.dumps(data, separators=(",", ":"))


def escaped(data: Any) -> str:
    return compact(forms(data)).replace('{"$personal":', '{"\\u0024personal":').replace(',"value":', ',"v\\u0061lue":')


def spaced(data: Any) -> str:
    return json.dumps(mapped(data, Personal, lambda one: {"value": one.value, "$personal": one.subject}), indent=2)


def unwrapped(data: Any) -> Any:
    return mapped(data, Personal, lambda field: field.value)


DUMPS: dict[str, Callable[[Any], Any]] = {
    "escaped": escaped,
    "spaced": spaced,
    "in_string": lambda data: {"json": compact(forms(data))},
    "utf16": lambda data: compact(forms(data)).encode("utf-16"),
    "binary": lambda data: zlib.compress(compact(forms(data)).encode(), 0),
    "unwrapped": unwrapped,
    "unchecked": unwrapped,
    "copied": lambda data: forms(data) | {"copy": unwrapped(data)},
    "foreign": json.dumps,
}
DOWNCASTS: dict[str, Callable[[Any], Any]] = {
    "downcast": lambda data: data | {"to": data["to"]["value"]},
    "downcast_copy": lambda data: data | {"copy": data["to"]["value"]},
    "downcast_plain": lambda data: data | {"to": data["to"]["value"]},
}


class Encoder:
    """The codecs of one client, by event type and encoding. They last, because each gives a warning only once."""

    def __init__(self) -> None:
        self._codecs: dict[tuple[str, str], tuple[type, Codec[Any]]] = {}

    def event_of(self, draft: Any) -> Any:
        """Returns the NewEvent for a Draft or for a NewEvent of the suite, and anything else as it is."""
        if isinstance(draft, NewEvent):
            return dataclasses.replace(draft, metadata=personals(draft.metadata))
        if not isinstance(draft, Draft):
            return draft
        payload, metadata = personals(draft.data), personals(draft.metadata)
        if draft.encoding == "json":
            payload = compact(payload) if isinstance(payload, str) else payload
            return NewEvent(draft.stream, draft.type, payload, metadata=metadata, tags=draft.tags, due=draft.due)
        name = draft.type, draft.encoding
        kind, codec = self._codecs.get(name) or self._codecs.setdefault(name, codec_for(*name))
        value = kind(**payload) if draft.encoding in DOWNCASTS else kind(payload)
        return codec.encode(draft.stream, value, metadata=metadata, tags=draft.tags, due=draft.due)


def codec_for(event_type: str, encoding: str) -> tuple[type, Codec[Any]]:
    """Returns a class and its codec. The class of a `dump` has all data in one field, which isn't compared: reading
    back would otherwise find the mistakes that the count must find."""
    if encoding in DUMPS:
        kind = dataclasses.make_dataclass(event_type, [("data", Any, dataclasses.field(compare=False))])
        dump = DUMPS[encoding]
        return kind, Codec(kind, dump=lambda one: dump(one.data), load=lambda kind, data: kind(data),
                           reads_back=encoding != "unchecked")
    to = "to", Personal[str], dataclasses.field(compare=False)
    kind = dataclasses.make_dataclass(event_type, [("cents", int), to])
    codec: Codec[Any] = Codec(kind)
    codec.upcaster(kind, 1)(lambda old: old | {"to": Personal("c", old["to"])} if isinstance(old["to"], str) else old)
    codec.writes(kind, 1, DOWNCASTS[encoding], plain=encoding == "downcast_plain")
    return kind, codec
