"""Looks for personal values that have escaped from their Personal, in the events of a client with a secret.

The count of readings can't see what has happened before an event is encoded, but the bytes may show it. An object that
a mapper has made of a Personal is refused. A copy of a value and a Personal within a string get only a warning, because
users' data can look the same. No message quotes the event."""

import re
from collections.abc import Iterator, Sequence

from .errors import MisuseError
from .forms import Draft, Form, forms_in, has_escapes
from .keys import encode
from .model import NewEvent
from .personal import VALUE, is_subject
from .scanning import SPACE, STRING, objects_in, spliced, string_of

# A shorter string would often occur by chance. To keep the time linear, only the first strings of an event and of its
# commit are searched for within other text. The rest are found only as whole strings, tags or stream names.
COPY_BYTES_MIN, STRINGS_MAX = 8, 32
STRING_OR_NAME = re.compile(rb"(%s)(%s:)?" % (STRING, SPACE))
DELIMITER = re.compile(rb'["\0]')
SERIALISED = re.compile(rb"\$personal|personal\('[^']{1,128}', <(?:hidden|sealed|forgotten)>\)")


def needs_screening(events: Sequence[NewEvent], content: bytes) -> bool:
    """Tells whether events without personal fields may have a finding. `content` has their payloads and metadata."""
    return b'"subject"' in content or b"personal" in b"".join([content, *map(labels_of, events)]).lower()


def screen(commit: Sequence[tuple[NewEvent, Draft]]) -> Iterator[str]:
    """Refuses a commit with a mapped Personal, and yields the warnings about its events."""
    strings = [list(dict.fromkeys(strings_in(draft))) for _, draft in commit]
    of_commit = list(dict.fromkeys(texts for own in strings for texts in own))
    whole = {text for texts in of_commit for text in texts}
    for (event, draft), own in zip(commit, strings, strict=True):
        outside = checked_outside(event, draft)
        sought = {text for texts in own[:STRINGS_MAX] + of_commit[:STRINGS_MAX] for text in texts}
        if whole and (any(text in outside for text in sought) or not whole.isdisjoint(DELIMITER.split(outside))):
            yield (
                f"{event.type} has a copy of a personal value outside its field, which is stored plain, so `forget` "
                "won't reach it: look for a constructor, a cached getter, a codec, a tag or a stream name that copies "
                "it, also from another event of the commit"
            )
        if SERIALISED.search(outside) or any(SERIALISED.search(value.lower()) for _, value in draft.values()):
            yield (
                f"{event.type} seems to have a Personal that was turned into a string, so its value is lost or stored "
                "plain: put the Personal itself into the payload, and build a new one from its `value`"
            )


def checked_outside(event: NewEvent, draft: Draft) -> bytes:
    """Returns all of the event that is stored plain, in lower case. Refuses an event with a mapped Personal."""
    payload, metadata = without(draft.payload, draft.forms), draft.metadata or b""
    if has_mapped_personal(payload) or has_mapped_personal(metadata):
        raise MisuseError(
            f"{event.type} has an object with exactly the members subject and value, which is what a validator or a "
            "mapper makes of a Personal, and it would be stored plain: pass the Personal itself. If the object is "
            "genuine, give it another name for one of them, or a further member"
        )
    if b"$personal" in payload:  # The draft doesn't list the forms without a value.
        payload = without(draft.payload, forms_in(draft.payload))
    return b"\0".join([payload, metadata, labels_of(event)]).lower()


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


def strings_in(draft: Draft) -> Iterator[tuple[bytes, bytes]]:
    """Yields the values' long strings in lower case, both as UTF-8 and as JSON spells it. Names don't count."""
    for _, value in draft.values():
        for found in STRING_OR_NAME.finditer(value):
            if not found[2] and len(text := string_of(found[1]).encode(errors="replace")) >= COPY_BYTES_MIN:
                yield text.lower(), found[1][1:-1].lower()
