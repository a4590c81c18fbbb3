"""Turns the events of one commit into the bytes that are sent, with a box in the place of each personal value.

That takes three steps. The events are encoded and checked, before any request. Then the subjects' keys are fetched. The
boxes come last, because they depend on the commit's request key. A commit keeps the result for all its resends."""

import itertools
from collections.abc import Sequence

from .cipher import Key
from .effects import Operation
from .errors import MisuseError
from .forms import draft_of
from .model import NewEvent, to_bytes
from .session import Session
from .subjects import keys_for_writing


class Sealer:
    """The checked events of one commit. `subjects` has those whose keys it needs."""

    def __init__(self, events: Sequence[NewEvent]) -> None:
        self._drafts = [draft_of(event.payload, event.metadata) for event in events]
        self.subjects = {form.reading.subject: None for draft in self._drafts for form in draft.forms}
        self._keys: dict[str, Key] = {}

    def add(self, event: NewEvent) -> None:
        """Adds an event of the library's own, which has no personal field."""
        self._drafts.append(draft_of(event.payload, event.metadata))

    def fetch_keys(self, session: Session, deadline: float | None) -> Operation[None]:
        """Gets the keys. Raises ForgottenError if a subject is forgotten."""
        if not session.secrets:
            raise MisuseError("a personal value needs a secret: pass Client(secrets=[secret]), with 32 random bytes")
        self._keys = yield from keys_for_writing(session, self.subjects, deadline)

    def contents(self, request: str) -> list[tuple[bytes, bytes | None]]:
        """Returns each event's payload and metadata, as the request with this key stores them."""
        if not self.subjects:
            return [draft[:2] for draft in self._drafts]
        numbers, key, contents = itertools.count(), to_bytes(request), []
        for draft in self._drafts:
            boxes = [self._keys[subject].seal(text, key, next(numbers)) for subject, text in draft.values()]
            contents.append((draft.sealed(boxes), draft.metadata))
        return contents
