"""Gives stored events the keys of their personal fields, after each page and before each call of a worker's handler.

An event keeps those keys for as long as the application keeps the event, and opens its boxes whenever its `data` is
asked for. A key that can't be had fails only that. An outage fails the read, so that it never looks like a forgotten
subject. A page without `sealed_version` causes no request."""

import functools
import json
import re
from collections.abc import Iterable, Mapping
from typing import Any

from .effects import Operation
from .errors import DecodingError
from .forms import has_escapes
from .model import Event, with_sealed_version
from .personal import SUBJECT, Personal, personal_of, still_sealed
from .session import Session
from .subjects import Found, Gone, Lack, fetch_keys, stream_of
from .unsealing import UnreadableError, Unsealer

PLAIN_WARNING = "a stored event has a personal value that isn't encrypted, so `forget` can't reach it: erase that event"
parse_json = json.JSONDecoder().decode
NOBODY: Personal[Any] = Personal("-", None)
# Unless a payload escapes ASCII characters, this finds the subject of each of its boxes.
BOX_SUBJECT = re.compile(rb'"\$sealed"\s*:\s*"(%s):' % SUBJECT.pattern.encode())


def open_events(session: Session, events: Iterable[Event], **how: Any) -> Operation[None]:
    """Fetches the keys that the events need. `how` has options of the session's request."""
    if session.secrets is None or not (sealed := with_sealed_version(events)):
        return
    subjects = subjects_in(session, sealed)
    if not session.secrets:
        for event in sealed:
            event._unsealer = Unsealer(functools.partial(leave_sealed, (event.stream, event.version, event.type)))
        return
    keys = yield from fetch_keys(session, subjects, **how)
    unsealer = Unsealer(functools.partial(open_box, keys))
    for event in sealed:
        event._unsealer = unsealer


def subjects_in(session: Session, events: list[Event]) -> list[str]:
    """Returns the subjects of all boxes. A malformed payload is left for `data` to report."""
    payloads = b"".join([event.payload for event in events])
    if not has_escapes(payloads) and b"$personal" not in payloads:
        return [subject.decode() for subject in dict.fromkeys(BOX_SUBJECT.findall(payloads))]
    subjects: dict[str, None] = {}

    def note(subject: str, _: str) -> Personal[Any]:
        subjects[subject] = None
        return NOBODY

    unsealer = Unsealer(note, lambda: session.warn_once(PLAIN_WARNING))
    for event in events:
        try:
            unsealer.data_of(event.payload)
        except UnreadableError:
            continue
    return list(subjects)


def open_box(keys: Mapping[str, Found], subject: str, box: str) -> Personal[Any]:
    """Returns a box's field."""
    key = keys[subject]
    if key is Gone.FORGOTTEN:
        return personal_of(subject, None)
    if isinstance(key, Lack):
        raise UnreadableError(f"the key in {stream_of(subject)} {key.reason}")
    if (text := key.open(box)) is None or (value := parse_json(text.decode())) is None:
        raise UnreadableError(f"a box is corrupt, or wasn't made with the key in {stream_of(subject)}")
    return personal_of(subject, value)


def leave_sealed(event: tuple[str, int, str], subject: str, box: str) -> Personal[Any]:
    """Returns a box's field for a client with `secrets=[]`. `event` is the stream, the version and the type."""
    reason = "its personal fields are still sealed, because the client has secrets=[]: give it the secret"
    return still_sealed(subject, box, lambda: DecodingError(*event, reason))
