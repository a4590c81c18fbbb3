"""Connects an application of the eventsourcing library to SierraDB, names its streams, and translates errors.

A stream is called `KIND-NAME{APPLICATION}`. The part in braces is a hash tag, which gives all of the application's
streams one partition key. Streams with one key are stored together, in one order. `_sierradb` is a bundled copy of
SierraDB's client library."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any
from urllib.parse import quote, unquote
from uuid import UUID

from eventsourcing import persistence

from ._sierradb import Client, ConflictError, RefusedError, UnavailableError, UnknownOutcomeError, erasing, keys
from ._sierradb.effects import Command
from ._sierradb.nodes import as_map

# The type of the placeholder that an erased event leaves.
ERASED = b"$erased"
# Events per request, where the number that is needed isn't known.
PAGE_EVENTS = 1000
# How long a subscription's read blocks, and so how long it can take to notice stop().
BLOCK_MS = 250
SOCKET_TIMEOUT_S = 10.0


class Datastore:
    """The client and the stream names of one application. All its streams share a hash tag, so a save is one atomic
    append."""

    def __init__(self, urls: Sequence[str], timeout_s: float, name: str) -> None:
        try:
            self.client = Client(*urls, timeout=timeout_s, routes=False, socket_timeout=SOCKET_TIMEOUT_S)
        except ValueError as error:
            raise OSError(str(error).replace("a URL", "SIERRADB_URL", 1)) from None
        self._timeout_s, self._has_connected = timeout_s, False
        self.hash_tag = "{" + escape(name) + "}"
        self.partition_key = str(keys.derived_key(self.hash_tag))

    def connect(self) -> None:
        """Pings the server once, so that a wrong address fails when the application starts, and without delay."""
        if not self._has_connected:
            with self.errors():
                try:
                    self.client.ping()
                except UnavailableError as error:
                    raise persistence.OperationalError(f"{error}. Start it, or correct SIERRADB_URL") from None
        self._has_connected = True

    def execute(self, *commands: Command) -> list[Any]:
        """Sends one pipeline, and again after a temporary error, so each append needs an idempotency key."""
        with self.errors():
            return self.client.execute(*commands)

    def erase(self, stream: str) -> None:
        """Erases the events that the stream has now, so that a late copy of the request takes no newer ones."""
        with self.errors():
            self.client.run(erasing.erase_page(self.client._session, stream, None))

    def is_erased(self, stream: str) -> bool:
        """Tells whether an erasure has left the stream empty."""
        state = as_map(self.execute(["ESCAN", stream, "+", "-", "STATE", "COUNT", 0])[0])
        return bool(state[b"start"] == b"deleted" and state[b"last"] is None)

    @contextmanager
    def errors(self) -> Iterator[None]:
        """Turns the errors of SierraDB's client into those of the eventsourcing library."""
        try:
            yield
        except ConflictError as error:
            raise persistence.IntegrityError(f"WRONGVER {error}") from error
        except RefusedError as error:
            raise translate(error) from error
        except (UnavailableError, UnknownOutcomeError) as error:
            raise persistence.OperationalError(
                f"SierraDB was unavailable for {self._timeout_s:g} s (SIERRADB_TIMEOUT). If this was a save, "
                f"it may have been stored. The last error: {error.__cause__}"
            ) from error

    def stream(self, kind: str, name: UUID | str) -> str:
        return f"{kind}-{escape(str(name))}{self.hash_tag}"

    def pattern(self, kind: str) -> str:
        return f"{kind}-*{self.hash_tag}"

    def name_in(self, stream: str) -> str:
        """Returns the name from which the method `stream` has built this stream's name."""
        return unquote(stream.partition("-")[2].removesuffix(self.hash_tag))


def escape(name: str) -> str:
    """Percent-encodes a name. Braces would change the partition key, and wildcards or spaces a pattern's meaning."""
    return quote(name, safe=":/@")


def translate(error: RefusedError) -> persistence.PersistenceError:
    """Returns the library's error for a refusal. TLS and PROTOCOL are the client's codes, and the rest the server's."""
    if error.code == "WRONGPASS":
        advice = "Check the user and password in SIERRADB_URL"
        return persistence.OperationalError(f"{error.address} refused the login: {error.text}. {advice}")
    if error.code == "TLS":
        return persistence.OperationalError(f"{error.address} can't be trusted: {error.text} in SIERRADB_URL")
    if error.code == "NOPERM":
        advice = "The README of eventsourcing-sierradb has the line for the users file"
        return persistence.ProgrammingError(f"{error.text}. {advice}")
    if error.code == "PROTOCOL":
        return persistence.InterfaceError(f"{error.address} is not SierraDB's port for clients. Correct SIERRADB_URL")
    if error.text.startswith("unknown command"):
        return persistence.NotSupportedError(f"{error.address} is not SierraDB 0.7 or newer. It replied: {error.text}")
    return (persistence.DataError if error.code in ("MAXSIZE", "INVALIDARG") else persistence.DatabaseError)(str(error))
