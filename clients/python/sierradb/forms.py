"""Encodes an event's payload and metadata, and refuses an event whose bytes don't account for each personal value.

personal.py defines the open form, a reading and the tally. The result is a Draft: the bytes, with the place of each
open form. Its metadata has `sealed_version` exactly if it has a form. No error of this module quotes a value."""

import json
import os
import re
from collections import Counter
from collections.abc import Container, Iterator
from typing import Any, NamedTuple

from .errors import MisuseError
from .keys import encode
from .personal import (
    OPEN,
    SEALED,
    VALUE,
    Personal,
    Reading,
    Tally,
    check_ids,
    current_tally,
    is_open_form,
    is_subject,
    peek,
)
from .plain import to_plain
from .scanning import Object, objects_in, spliced, string_of

MARK, SEALED_VERSION = "sealed_version", 1
MARK_BYTES = MARK.encode()
# Metadata that `marked` has made ends in one of these ways, so a reader needn't parse it.
MARKED_ENDINGS = b'{"sealed_version":1}', b',"sealed_version":1}'
DOLLAR, BACKSLASH = b"$\\"
# An escape of a printable ASCII character can hide a name from a search for its bytes.
ESCAPE = re.compile(rb"\\u00[2-7]")
PLACEHOLDER = f"withheld-{os.urandom(8).hex()}-"
OUTSIDE = "a Personal is serialised only as a part of a new event: use Codec.encode, or put it into a NewEvent"


class Form(NamedTuple):
    """An open form, with the bytes from `start` to `end`. Its value has those from `value_start` to `value_end`."""

    reading: Reading
    start: int
    end: int
    value_start: int
    value_end: int


class Draft(NamedTuple):
    """An event's content before it is sealed. `forms` has the open forms that have a value, in their order."""

    payload: bytes
    metadata: bytes | None
    forms: list[Form]

    def __repr__(self) -> str:
        return f"<draft with {len(self.forms)} personal values>"

    def values(self) -> Iterator[tuple[str, bytes]]:
        """Yields the subject and the JSON of each personal value."""
        return ((form.reading.subject, self.payload[form.value_start : form.value_end]) for form in self.forms)

    def sealed(self, boxes: list[str]) -> bytes:
        """Returns the payload with a box in the place of each value."""
        replacements = (
            (form.start, form.end, f'{{"{SEALED}":"{form.reading.subject}:{box}"}}'.encode())
            for form, box in zip(self.forms, boxes, strict=True)
        )
        return spliced(self.payload, replacements)


class OpenPayload:
    """The JSON text with open forms that an application's `dump` has made. It is as opaque as a Personal."""

    __slots__ = "_readings", "_reveal"

    def __init__(self, text: bytes, readings: list[Reading]) -> None:
        self._reveal, self._readings = lambda: text, readings

    def read(self) -> bytes:
        """Returns the text, and notes a reading for each of its forms."""
        tally_of_event().readings += self._readings
        return self._reveal()

    def __eq__(self, other: object) -> bool:
        return self._reveal() == other._reveal() if isinstance(other, OpenPayload) else NotImplemented

    def __hash__(self) -> int:
        return hash(tuple(self._readings))

    def __repr__(self) -> str:
        return f"<JSON with {len(self._readings)} personal fields>"


def tally_of_event() -> Tally:
    """Returns the tally of the event that is being encoded. Raises if there is none, so that no value leaks."""
    if tally := current_tally.get():
        return tally
    raise MisuseError(OUTSIDE)


def note_reading(personal: Personal[Any]) -> Tally:
    """Notes that the field is being serialised, and returns the tally."""
    tally = tally_of_event()
    if personal.is_sealed:
        raise MisuseError("a field that is still sealed can't be appended: read it with a client that has the secrets")
    tally.readings.append(Reading(personal.subject, personal.is_forgotten))
    return tally


def open_form_of(unknown: object) -> dict[str, Any]:
    """Serialises what `json` doesn't know."""
    if not isinstance(unknown, Personal):
        raise TypeError(f"Object of type {type(unknown).__name__} is not JSON serializable")
    note_reading(unknown)
    return {OPEN: unknown.subject, VALUE: to_plain(peek(unknown))}


to_json = json.JSONEncoder(separators=(",", ":"), allow_nan=False, default=open_form_of).encode


def to_bytes(content: object) -> bytes:
    """Encodes bytes and strings as they are, None as empty, and anything else as JSON."""
    if isinstance(content, bytes):
        return content
    if isinstance(content, str):
        return encode(content)
    if isinstance(content, OpenPayload):
        return content.read()
    return b"" if content is None else to_json(content).encode()


def withhold(personal: Personal[Any]) -> dict[str, Any]:
    """Returns an open form for another serialiser, with a placeholder that `captured` replaces by the value.

    That serialiser's hooks and the rest of the `dump` therefore can't copy the value."""
    tally = note_reading(personal)
    if personal.is_forgotten:
        return {OPEN: personal.subject, VALUE: None}
    text = to_json(peek(personal)).encode()
    placeholder = f"{PLACEHOLDER}{len(tally.withheld)}"
    tally.withheld[f'"{placeholder}"'.encode()] = text
    return {OPEN: personal.subject, VALUE: placeholder}


def captured(dumped: object, tally: Tally) -> Any:
    """Checks the result of a `dump` that has read personal values, and makes them opaque again."""
    with tally:
        text = to_bytes(dumped)
    if tally.withheld:
        places = ((form.value_start, form.value_end) for form in forms_in(text))
        text = spliced(text, ((a, b, tally.withheld.get(text[a:b], text[a:b])) for a, b in places))
    check_count(forms_in(text), tally.readings)
    if PLACEHOLDER.encode() in text:
        raise MisuseError("the dump has copied or changed a personal field's value: leave its open form as it is")
    return OpenPayload(text, tally.readings) if isinstance(dumped, bytes | str) else parsed(text)


def parsed(text: bytes, forgotten: Container[str] = ()) -> Any:
    """Parses JSON, with a Personal in the place of each open form. Those of the `forgotten` subjects have no value."""

    def field_of(one: dict[str, Any]) -> Any:
        return Personal(one[OPEN], None if one[OPEN] in forgotten else one[VALUE]) if is_open_form(one) else one

    return json.loads(text, object_hook=field_of)


def draft_of(payload: object, metadata: object) -> Draft:
    """Encodes an event's content. It is scanned only if it may have a form, or if a personal value was read."""
    with Tally() as tally:
        meta = None if metadata is None else to_bytes(metadata)
        if tally.readings or (meta and may_have_forms(meta) and forms_in(meta)):
            raise MisuseError("metadata is never encrypted, so it can't have a personal field: use the payload")
        text = to_bytes(payload)
    if not tally.readings and not may_have_forms(text):
        return Draft(text, meta and unmarked(meta), [])
    forms = forms_in(text)
    check_count(forms, tally.readings)
    check_ids(reading.subject for reading in tally.readings if not reading.is_null)
    meta = marked(meta or b"{}") if forms else meta and unmarked(meta)
    return Draft(text, meta, [form for form in forms if not form.reading.is_null])


def may_have_forms(text: bytes) -> bool:
    """Tells whether the text needs a scan. The search for a single byte rules most texts out, and is the fastest."""
    return (DOLLAR in text and (b"$personal" in text or b"$sealed" in text)) or has_escapes(text)


def has_escapes(text: bytes) -> bool:
    """Tells whether the text may have a name in which an ASCII character is escaped."""
    return BACKSLASH in text and ESCAPE.search(text) is not None


def forms_in(text: bytes) -> list[Form]:
    """Returns the open forms in their order, and refuses any other use of the reserved names. Only JSON has any."""
    forms: list[Form] = []
    for found in objects_in(text) or ():
        if any(member.name in (OPEN, SEALED) for member in found.members):
            if forms and forms[-1].start > found.start:
                raise MisuseError("a personal field can't be within another one: mark only the outer or the inner one")
            forms.append(form_of(text, found))
    return forms


def form_of(text: bytes, found: Object) -> Form:
    """Returns the open form that an object with a reserved name must be."""
    members = {member.name: member for member in found.members}
    if len(found.members) == 2 and members.keys() == {OPEN, VALUE}:
        token, value = text[members[OPEN].value_start : members[OPEN].end], members[VALUE]
        if token.startswith(b'"') and is_subject(subject := string_of(token)):
            reading = Reading(subject, text.startswith(b"null", value.value_start))
            return Form(reading, found.start, found.end, value.value_start, value.end)
    raise MisuseError(
        f"the names {OPEN} and {SEALED} are reserved for personal fields: use Personal, or store such input as a string"
    )


def check_count(forms: list[Form], readings: list[Reading]) -> None:
    """Refuses an event unless it has exactly one open form for each reading."""
    found, read = Counter(form.reading for form in forms), Counter(readings)
    if read - found:
        raise MisuseError(
            "a personal value was read while its event was encoded, but the bytes lack its open form, so it might be "
            f'stored plain. A dump must return UTF-8 JSON, and keep each Personal, or read it once for {{"{OPEN}": '
            f'subject, "{VALUE}": value}}. Only a forgotten value may be null'
        )
    if found - read:
        raise MisuseError(
            f"the event has an object with the name {OPEN} that no Personal has made: use Personal(subject, value), or "
            "store such input as a string"
        )


def root_of(metadata: bytes) -> Object | None:
    """Returns the object that the metadata is, or None if it is anything else."""
    objects = objects_in(metadata)
    return objects[-1] if objects and metadata.lstrip().startswith(b"{") else None


def marked(metadata: bytes) -> bytes:
    """Returns the metadata with `sealed_version` as its last member."""
    metadata = unmarked(metadata)
    if not (root := root_of(metadata)):
        raise MisuseError("the metadata of an event with personal fields must be a JSON object, such as a dictionary")
    at = root.members[-1].end if root.members else root.start + 1
    return spliced(metadata, [(at, at, b"," * bool(root.members) + b'"%s":%d' % (MARK_BYTES, SEALED_VERSION))])


def unmarked(metadata: bytes) -> bytes:
    """Returns the metadata without `sealed_version`, which may have been copied from another event."""
    root = root_of(metadata) if metadata.find(MARK_BYTES) >= 0 or has_escapes(metadata) else None
    if not root or all(member.name != MARK for member in root.members):
        return metadata
    kept = b",".join(metadata[member.start : member.end] for member in root.members if member.name != MARK)
    return spliced(metadata, [(root.members[0].start, root.members[-1].end, kept)])
