"""Looks for personal values that have escaped from their Personal, in the events of a client with a secret.

The count of readings can't see what has happened before an event is encoded, but the bytes may show it. An object that
a mapper has made of a Personal is refused. A copy of a value and a Personal within a string get only a warning, because
users' data can look the same. No message quotes the event."""

import itertools
import re
from collections.abc import Iterator, Sequence

from .errors import MisuseError
from .forms import Draft, Form, forms_in, has_escapes
from .keys import encode
from .model import NewEvent
from .personal import VALUE, is_subject
from .scanning import SPACE, STRING, objects_in, spliced, string_of

# A shorter string would often occur by chance. Only the first strings are tried, so that the time stays linear.
COPY_BYTES_MIN, STRINGS_MAX = 8, 32
STRING_OR_NAME = re.compile(rb"(%s)(%s:)?" % (STRING, SPACE))
SERIALISED = re.compile(rb"\$personal|personal\('[^']{1,128}', <(?:hidden|sealed|forgotten)>\)")


def needs_screening(events: Sequence[NewEvent], content: bytes) -> bool:
    """Tells whether events without personal fields may have a finding. `content` has their payloads and metadata."""
    return b'"subject"' in content or b"personal" in b"".join([content, *map(labels_of, events)]).lower()


def screen(event: NewEvent, draft: Draft) -> Iterator[str]:
    """Refuses an event with a mapped Personal, and yields the warnings about any other."""
    payload, metadata = without(draft.payload, draft.forms), draft.metadata or b""
    if has_mapped_personal(payload) or has_mapped_personal(metadata):
        raise MisuseError(
            f"{event.type} has an object with exactly the members subject and value, which is what a validator or a "
            "mapper makes of a Personal, and it would be stored plain: pass the Personal itself. If the object is "
            "genuine, give it another name for one of them, or a further member"
        )
    if b"$personal" in payload:  # The draft doesn't list the forms without a value.
        payload = without(draft.payload, forms_in(draft.payload))
    outside = b"\0".join([payload, metadata, labels_of(event)]).lower()
    if any(text.lower() in outside for texts in itertools.islice(strings_in(draft), STRINGS_MAX) for text in texts):
        yield (
            f"{event.type} has a copy of a personal value outside its field, which is stored plain, so `forget` won't "
            "reach it: look for a constructor, a cached getter, a codec, a tag or a stream name that copies it"
        )
    if SERIALISED.search(outside):
        yield (
            f"{event.type} seems to have a Personal that was turned into a string, so its value is lost or stored "
            "plain: put the Personal itself into the payload"
        )


def labels_of(event: NewEvent) -> bytes:
    """Returns the stream's name and the tags."""
    return b"\0".join(one if isinstance(one, bytes) else encode(str(one)) for one in (event.stream, *event.tags))


def without(payload: bytes, forms: list[Form]) -> bytes:
    """Returns the payload with a number in the place of each of these forms."""
    return spliced(payload, ((form.start, form.end, b"0") for form in forms))


def has_mapped_personal(text: bytes) -> bool:
    """Tells whether the text is JSON with an object that has just a valid `subject` and a `value`."""
    for found in (objects_in(text) or ()) if b'"subject"' in text or has_escapes(text) else ():
        members = {member.name: member for member in found.members}
        if members.keys() == {"subject", VALUE}:
            token = text[members["subject"].value_start : members["subject"].end]
            if token.startswith(b'"') and is_subject(string_of(token)):
                return True
    return False


def strings_in(draft: Draft) -> Iterator[set[bytes]]:
    """Yields each long string within the personal values, both as JSON spells it and as UTF-8. Names don't count."""
    for _, value in draft.values():
        for found in STRING_OR_NAME.finditer(value):
            if not found[2] and len(text := string_of(found[1]).encode(errors="replace")) >= COPY_BYTES_MIN:
                yield {text, found[1][1:-1]}
