"""Keeps the messages of foreign exceptions out of the logs, traces and failure reasons of a client with a secret.

An exception of the application or of its SQL driver may quote a personal value, which `forget` wouldn't reach there. So
such a client reports only its class and its stack frames. The library's own errors and a Park keep their text."""

import logging
import traceback
from collections.abc import Mapping
from contextlib import AbstractContextManager
from typing import Any

from .errors import DecodingError, Error, MisuseError, Park
from .hooks import Hooks
from .model import Event

# These attributes of an exception say that its text is the library's, and that a discreet client has seen it.
OWN, PRIVATE = "_sierradb_is_own", "_sierradb_is_private"
logger = logging.getLogger("sierradb")


def own_error[E: BaseException](error: E) -> E:
    """Marks an exception of a built-in class whose text the library has written, and which quotes no value."""
    vars(error)[OWN] = True
    return error


def summary_of(error: BaseException, *, is_discreet: bool) -> str:
    """Returns the class of an exception, and its text if that may be shown."""
    if is_discreet and isinstance(error, DecodingError) and error.__cause__:  # Its text quotes that of its cause.
        error = DecodingError(error.stream, error.version, error.type, type(error.__cause__).__name__)
    is_shown = not is_discreet or isinstance(error, Error | MisuseError | Park) or OWN in vars(error)
    return f"{type(error).__name__}: {error}" if is_shown else type(error).__name__


def trace_of(error: BaseException) -> str:
    """Returns the discreet traceback of an exception and its causes. It has no lines of source, and no notes."""
    chain: list[BaseException] = []
    cause: BaseException | None = error
    while cause is not None and not any(cause is one for one in chain):
        chain.append(cause)
        cause = cause.__cause__ or (None if cause.__suppress_context__ else cause.__context__)
    lines = []
    for one in chain:
        lines.append("Caused by " * (one is not error) + summary_of(one, is_discreet=True))
        for frame, number in traceback.walk_tb(one.__traceback__):
            lines.append(f'  File "{frame.f_code.co_filename}", line {number}, in {frame.f_code.co_name}')
    return "\n".join(lines)


def log_failure(error: BaseException, text: str, *arguments: object, is_discreet: bool) -> None:
    """Logs an error with its traceback. A discreet record doesn't refer to the exception, so no handler can show it."""
    if is_discreet:
        logger.error(f"{text}\n%s", *arguments, trace_of(error), stacklevel=3)
    else:
        logger.error(text, *arguments, exc_info=error, stacklevel=3)


def is_private(error: BaseException) -> bool:
    """Tells a hook whether the exception comes from a call of a discreet client."""
    return PRIVATE in vars(error)


class Marking(AbstractContextManager[object]):
    """Enters a hook's context, and marks an exception as private before that context sees it."""

    def __init__(self, inner: AbstractContextManager[object]) -> None:
        self._inner = inner

    def __enter__(self) -> object:
        return self._inner.__enter__()

    def __exit__(self, kind: Any, error: BaseException | None, frames: Any) -> bool | None:
        if error is not None:
            vars(error)[PRIVATE] = True
        return self._inner.__exit__(kind, error, frames)


class DiscreetHooks(Hooks):
    """Wraps the hooks of a client with a secret. The application may share them with other clients."""

    def __init__(self, inner: Hooks) -> None:
        self._inner = inner

    def metadata(self) -> Mapping[str, Any]:
        """Returns the metadata of the application's hooks."""
        return self._inner.metadata()

    def calling(self, method: str, stream: str | None) -> AbstractContextManager[object]:
        """Returns the application's context for a call, in which exceptions are private."""
        return Marking(self._inner.calling(method, stream))

    def handling(self, event: Event) -> AbstractContextManager[object]:
        """Returns the application's context for a handler, in which exceptions are private."""
        return Marking(self._inner.handling(event))

    def on_request(self, command: str, address: str, seconds: float, error: str | None) -> None:
        """Passes the call on."""
        self._inner.on_request(command, address, seconds, error)
