"""One request until its outcome is known, on whichever node."""

import random
import time
from collections.abc import Callable, Sequence
from typing import Any

from redis import exceptions

from .effects import Command, Node, NotSentError, Operation, Send, Sleep
from .errors import ConflictError, RefusedError, UnavailableError, UnknownOutcomeError
from .nodes import Nodes

PAUSE_S_MIN, PAUSE_S_MAX = 0.01, 0.5
# redis-py takes the codes of these out of the message. The first that fits counts.
CODES = (
    (exceptions.AuthenticationError, "WRONGPASS"),
    (exceptions.NoPermissionError, "NOPERM"),
    (exceptions.BusyLoadingError, "LOADING"),
    (exceptions.ReadOnlyError, "READONLY"),
    (exceptions.TryAgainError, "TRYAGAIN"),
    (exceptions.ClusterDownError, "CLUSTERDOWN"),
    (exceptions.ExecAbortError, "EXECABORT"),
    (exceptions.InvalidResponse, "PROTOCOL"),
    (exceptions.DataError, "INVALIDARG"),
    ((exceptions.ConnectionError, exceptions.TimeoutError), "CONNECTION"),
)
NOT_DONE = {"LOADING", "READONLY", "TRYAGAIN", "CLUSTERDOWN"}
PERHAPS_DONE = {"TIMEOUT", "WRITEERR", "CONNECTION"}
# An earlier attempt with the same bytes must have got these, too.
FINAL = {"WRONGVER", "INVALIDARG", "MAXSIZE", "EXISTS"}
OTHER = {"NOTFOUND", "READERR", "DENIED", "NOGROUP", "BUSYGROUP", "CROSSSLOT"}


def refusal_of(error: BaseException | None, node: Node) -> RefusedError:
    """With the server's code and text."""
    text = str(error)
    code, _, rest = text.partition(" ")
    for kind, known in CODES:
        if isinstance(error, kind):
            return RefusedError(known, text, node.address)
    has_code = code in FINAL or code in PERHAPS_DONE or code in NOT_DONE or code in OTHER
    return RefusedError(code, rest, node.address) if has_code else RefusedError("ERR", text, node.address)


def check(replies: list[Any]) -> list[Any]:
    """Raises the first error: in a transaction, that is the cause of the others."""
    for reply in replies:
        if isinstance(reply, exceptions.RedisError):
            raise reply
    return replies


class Session:
    """What all operations of one client share."""

    def __init__(self, nodes: Nodes, timeout_s: float) -> None:
        if not timeout_s >= 0:
            raise ValueError(f"the timeout must be a number of seconds, such as 30, not {timeout_s!r}")
        self.nodes, self.timeout_s = nodes, timeout_s
        self.is_closed = False

    def deadline(self) -> float:
        """For an operation that begins now."""
        return time.monotonic() + self.timeout_s

    def request(
        self,
        commands: Sequence[Command],
        stream: str | None = None,
        *,
        writes: bool = False,
        deadline: float | None = None,
        then: Callable[[list[Any]], Sequence[Command]] | None = None,
    ) -> Operation[list[Any]]:
        """After a temporary error, all commands are sent again. So each append needs an idempotency key."""
        deadline = deadline or self.deadline()
        pause_s, is_in_doubt = PAUSE_S_MIN, False
        while True:
            node = yield from self.nodes.choose(stream)
            try:
                return check((yield Send(node, commands, then)))
            except NotSentError as error:
                refusal = refusal_of(error.__cause__, node)
            except exceptions.RedisError as error:
                refusal = refusal_of(error, node)
                is_in_doubt |= writes and refusal.code in PERHAPS_DONE
            if refusal.code == "WRONGVER":
                raise ConflictError(refusal.text)
            is_temporary = refusal.code in NOT_DONE or refusal.code in PERHAPS_DONE
            if not is_temporary and (refusal.code in FINAL or not is_in_doubt):
                raise refusal
            self.nodes.on_failure(node)
            if not is_temporary or time.monotonic() >= deadline:
                last = f"The last error, from {node.address}: {refusal.text}"
                if is_in_doubt:
                    raise UnknownOutcomeError(f"The request may have taken effect. {last}") from refusal
                raise UnavailableError(f"SierraDB was unavailable for {self.timeout_s:g} s. {last}") from refusal
            yield Sleep(random.uniform(pause_s / 2, pause_s))
            pause_s = min(2 * pause_s, PAUSE_S_MAX)

    def ask(self, *words: Any, stream: str | None = None, writes: bool = False) -> Operation[Any]:
        """One command."""
        return (yield from self.request([words], stream, writes=writes))[0]

    def ping(self) -> Operation[None]:
        """The first node that replies gets the next requests."""
        failures = []
        for node in self.nodes.listed:
            try:
                check((yield Send(node, [["PING"]])))
            except (NotSentError, exceptions.RedisError) as error:
                refusal = refusal_of(error.__cause__ if isinstance(error, NotSentError) else error, node)
                if refusal.code not in NOT_DONE | PERHAPS_DONE:
                    raise refusal from None
                failures.append(f"{node.address} ({refusal.text})")
            else:
                self.nodes.current = node
                return
        raise UnavailableError(f"Can't reach SierraDB at {' or '.join(failures)}")
