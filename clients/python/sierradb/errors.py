"""Defines the client's errors, each of which says whether an append was stored, and two exceptions for handlers.

A worker's handler raises RetryLater or Park to say what becomes of its event."""

from datetime import timedelta
from typing import Any


class Error(Exception):
    """The base class of the client's own errors."""


class ConflictError(Error):
    """A stream isn't at the expected version, or a condition has a match. Nothing was stored.

    `kind` names what has failed: a stream's version, a query with a match at a position of the global order, a read of
    something that is erased by now, or a worker's ticket for its delivery. `is_final` matters for `append`: if it is
    False, a copy of the request is still unanswered, and will be stored if its conditions hold again when it arrives.
    """

    kind: str | None = None  # "version", "position", "erased" or "ticket"
    source: Any = None  # the stream or the Query
    version: int | None = None  # the stream's last one; None if it is empty
    position: int | None = None  # of an event that matches the query
    is_final = True


class UnavailableError(Error):
    """No node could serve the request before the deadline. This call has stored nothing, so try again later."""


class KeysUnavailableError(UnavailableError):
    """The outage has hit the keys of personal fields, so a worker doesn't count it as its handler's failure."""


class UnknownOutcomeError(Error):
    """The deadline has passed, and the append may be stored. Repeat it with the same key or command id."""

    key: str | None = None  # of `append`: the caller's, or the one that it has generated
    events: tuple[Any, ...] = ()  # to repeat with that key: they have the metadata that hooks have added


class RefusedError(Error):
    """The server has refused the request for another reason, which a retry won't change. This call stored nothing."""

    def __init__(self, code: str, text: str, address: str) -> None:
        super().__init__(code, text, address)
        self.code, self.text, self.address = code, text, address

    def __str__(self) -> str:
        return f"{self.code} {self.text}"


class RestoredError(RefusedError):
    """The store was restored or replaced, and lacks events that the projection has seen."""

    @property
    def position(self) -> int:
        """The position in the global order at or before which the read model must be rebuilt. 0 is the start.

        The server's text begins with that number."""
        return int(self.text.partition(" ")[0])


class DecodingError(Error, ValueError, TypeError):
    """A stored event can't be read: not by this codec, or not without a key that is lacking."""

    def __init__(self, stream: str, version: int, event_type: str, reason: str) -> None:
        super().__init__(stream, version, event_type, reason)
        self.stream, self.version, self.type, self.reason = stream, version, event_type, reason

    def __str__(self) -> str:
        return f"can't decode {self.type} at version {self.version} of {self.stream}: {self.reason}"


class ForgottenError(Error):
    """An event has a personal value of a subject that is forgotten, which is final. This call has stored nothing.

    After an `append` with a `key`, an earlier try may be stored."""

    def __init__(self, subject: str) -> None:
        super().__init__(subject)
        self.subject = subject

    def __str__(self) -> str:
        return (
            f"the subject {self.subject} is forgotten: leave the field out, store None as its value, which then reads "
            "as forgotten, or give the person a new subject"
        )


class MisuseError(ValueError, TypeError):
    """A read model or a personal field is used in a way that no retry can correct. The text quotes no value."""


class RetryLater(Exception):
    """Has the handler's event delivered again after `delay`, which is cut to 7 days. That counts as no failure."""

    def __init__(self, delay: timedelta) -> None:
        if not isinstance(delay, timedelta):
            raise TypeError(f"expected a timedelta as the delay, not {delay!r:.100}")
        super().__init__(delay)
        self.delay = delay


class Park(Exception):
    """Parks the handler's event as a dead letter at once, with this exception's text as the reason."""
