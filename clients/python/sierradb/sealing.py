"""Turns the events of one commit into the bytes that are sent, with a box in the place of each personal value.

That takes three steps. The events are encoded and checked, before any request. Then the subjects' keys are fetched. The
boxes come last, because they depend on the commit's request key. A commit keeps its keys for all its resends."""

import itertools
from collections.abc import Sequence
from dataclasses import replace

from .cipher import Key
from .effects import Operation
from .errors import MisuseError
from .forms import MARK_BYTES, draft_of, may_have_forms
from .model import NewEvent, UnwrappedEvent, Word, to_bytes
from .personal import Tally
from .screening import needs_screening, screen
from .session import Session
from .subjects import check_remembered, keys_for_writing


def plain_options(session: Session, events: Sequence[NewEvent]) -> list[list[Word]] | None:
    """Returns each event's options, or None if the events need a Sealer. One search covers the content of all."""
    with Tally() as tally:
        options = [event.options() for event in events]
    content = b"".join([word for words in options for word in words[1:4:2] if isinstance(word, bytes)])
    if UnwrappedEvent in map(type, events) or (session.secrets and needs_screening(events, content)):
        return None
    return None if tally.readings or may_have_forms(content) or content.find(MARK_BYTES) >= 0 else options


class Sealer:
    """The checked events of one commit."""

    def __init__(self, session: Session, events: Sequence[NewEvent]) -> None:
        self._drafts = [(event, draft_of(event.payload, event.metadata)) for event in events]
        self._keys: dict[str, Key] = {}
        for warning in screen(self._drafts) if session.secrets else ():
            session.warn_once(warning)

    def fetch_keys(self, session: Session, deadline: float | None) -> Operation[None]:
        """Gets the keys of the subjects that have a value. Raises ForgottenError if one of them is forgotten.

        That also holds for the subjects whose values a plain downcast has unwrapped, although they need no key."""
        subjects = {form.reading.subject: None for _, draft in self._drafts for form in draft.forms}
        if subjects and not session.secrets:
            raise MisuseError("a personal value needs a secret: pass Client(secrets=[secret]), with 32 random bytes")
        unwrapped = [event.subjects for event, _ in self._drafts if isinstance(event, UnwrappedEvent)]
        if others := {subject: None for subject in itertools.chain(*unwrapped) if subject not in subjects}:
            yield from check_remembered(session, others, deadline)
        if subjects:
            self._keys = yield from keys_for_writing(session, subjects, deadline)

    def sealed(self, request: str) -> list[NewEvent]:
        """Returns the events with the bytes that the request with this key stores."""
        numbers, key, events = itertools.count(), to_bytes(request), []
        for event, draft in self._drafts:
            boxes = [self._keys[subject].seal(text, key, next(numbers)) for subject, text in draft.values()]
            events.append(replace(event, payload=draft.sealed(boxes), metadata=draft.metadata))
        return events
