"""Defines the effects, by which the blocking client and the asyncio client share all protocol logic.

That logic does no I/O. An operation is a generator that yields effects, and gets their results back.

Each client's `run` carries them out. An effect that fails raises its error inside the operation."""

import math
from collections.abc import Callable, Generator, Sequence
from concurrent.futures import Future
from typing import Any, NamedTuple

from .addresses import Node
from .model import Word

type Command = Sequence[Word]
type Effect = Send | Sleep | Wait | Call
type Operation[T] = Generator[Effect, Any, T]


class Question(NamedTuple):
    """A command, and a function that gets its reply, or its error as a value."""

    command: Command
    on_reply: Callable[[Any], None]


# A gate gets the connection of a try, and returns questions to ask there first, until it has none. What their functions
# raise ends the try.
type Gate = Callable[[object], Question | None]


class Send(NamedTuple):
    """Sends one pipeline to a node. The result is the list of its replies, with errors among them as values.

    It times out at `until`, by the monotonic clock. `silence_s` shortens the node's timeouts for connecting and for
    silence."""

    node: Node
    commands: Sequence[Command]
    until: float = math.inf
    silence_s: float = math.inf
    gate: Gate | None = None


class NotSentError(Exception):
    """A Send got no connection, so nothing was sent. The cause is a RedisError."""


class Sleep(NamedTuple):
    """Pauses the operation for `seconds`. The result is None."""

    seconds: float


class Wait(NamedTuple):
    """Waits until the future is done, but for at most `seconds`."""

    future: Future[Any]
    seconds: float


class Call(NamedTuple):
    """Calls a function of the application with a view and these arguments. The result is the function's value.

    The view is what the function reads through, and `decision` records those reads. Without a decision, the
    function gets no view.

    A coroutine is cancelled after `seconds`. If the call `is_isolated`, whatever it raises becomes an Exception, except
    for what a signal handler may raise, and the cancellation of its own task."""

    function: Callable[..., Any]
    decision: Any
    arguments: tuple[Any, ...] = ()
    seconds: float | None = None
    is_isolated: bool = False
