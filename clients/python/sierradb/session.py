"""Sends one request, to one node after another, until its outcome is known or its time is over.

Errors are classed by their code. After a NOT_DONE or PERHAPS_DONE error, the request is repeated after a growing,
random pause. A PERHAPS_DONE error also puts a write in doubt. From then on, only a success or a FINAL error settles it,
and any other end raises UnknownOutcomeError. UnavailableError thus means that the write has had no effect.

The methods that communicate are generators, so the blocking and the asyncio client share them. They yield a Send or a
Sleep, and get its replies or its exception. For each try, `places.find` chooses a node and waits for one of its
connections. WRONGVER, a failed condition, becomes a ConflictError."""

import logging
import math
import random
import ssl
import time
from collections.abc import Callable, Sequence
from typing import Any

from redis import exceptions

from .addresses import Node
from .cipher import Secrets
from .discretion import DiscreetHooks, log_failure
from .effects import Command, Gate, NotSentError, Operation, Send, Sleep
from .errors import ConflictError, Error, RefusedError, RestoredError, UnavailableError, UnknownOutcomeError
from .hooks import Hooks
from .loops import Loops
from .model import to_bytes
from .nodes import Nodes
from .places import Places
from .queues import Queues

PAUSE_S_MIN, PAUSE_S_MAX = 0.01, 0.5
# No retry begins after a deadline. A try that is under way gets this share of the timeout more, to learn its outcome.
GRACE, GRACE_S_MAX = 0.05, 1.0
# redis-py removes the code from the message of these errors. The first class that fits gives the code.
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
NOT_DONE = {"LOADING", "READONLY", "TRYAGAIN", "CLUSTERDOWN", "UPGRADE"}
PERHAPS_DONE = {"TIMEOUT", "WRITEERR", "CONNECTION"}
# After these errors, another server behind the same address may do better.
OF_SERVER = {"LOADING", "READONLY", "CLUSTERDOWN", "TIMEOUT", "WRITEERR"}
UNREACHED = {"CONNECTION", "TLS"}
NOTHING_STORED = "nothing was stored"
# An earlier try with the same bytes must have got these errors too, so they end any doubt.
FINAL = {"WRONGVER", "INVALIDARG", "MAXSIZE", "EXISTS"}
# These codes only need to be recognised. Any unlisted one is reported as ERR.
OTHER = {"NOTFOUND", "READERR", "DENIED", "NOGROUP", "BUSYGROUP", "CROSSSLOT", "RESTORED"}
# Once a node has answered a ping, each further one gets only this long.
FURTHER_PING_S = 2.0
TLS_MISTAKES = ssl.SSLCertVerificationError, FileNotFoundError, IsADirectoryError
logger = logging.getLogger("sierradb")


def code_of(error: BaseException | None) -> str:
    """Returns the server's code, or CONNECTION."""
    for kind, known in CODES:
        if isinstance(error, kind):
            return known
    code = str(error).partition(" ")[0]
    return code if code in FINAL or code in PERHAPS_DONE or code in NOT_DONE or code in OTHER else "ERR"


def refusal_of(error: BaseException | None, node: Node) -> RefusedError:
    """Returns a RefusedError with the server's code and text."""
    code = code_of(error)
    return (RestoredError if code == "RESTORED" else RefusedError)(
        code, str(error).removeprefix(code + " "), node.address
    )


def may_be_done(refusal: RefusedError, *, is_raw: bool) -> bool:
    """Tells whether a request may have taken effect despite this error.

    A full disk says that nothing was stored. That holds for one command, not for the rest of a raw pipeline."""
    is_unstored = refusal.code == "WRITEERR" and NOTHING_STORED in refusal.text and not is_raw
    return refusal.code in PERHAPS_DONE and not is_unstored


def refusal_of_unsent(unsent: NotSentError, node: Node) -> RefusedError:
    """Returns the refusal for a failure to connect, with the code TLS if a certificate is the cause."""
    error = unsent.__cause__
    if error and isinstance(error.__cause__, TLS_MISTAKES):
        return RefusedError("TLS", f"{error}. Check the host's name and the option ssl_ca_certs", node.address)
    return refusal_of(error, node)


class Unreached(dict[Node, RefusedError]):
    """The nodes to which one request couldn't connect, each with the latest reason."""

    def add(self, node: Node, refusal: RefusedError) -> bool:
        """Notes a failure, and tells whether to go on at once, because the host has an untried address.

        That counts as no retry, since a name such as localhost often has an address at which nothing listens."""
        is_new = node not in self
        self[node] = refusal
        return is_new and any(other not in self for other in node.host.nodes)

    def rejection(self, nodes: Nodes) -> RefusedError | None:
        """Returns the error if no listed node can be reached, and each URL has led to a rejected certificate.

        A single rejection isn't final, because one node's certificate may have expired."""
        rejected = {node.host: refusal for node, refusal in self.items() if refusal.code == "TLS"}
        is_final = all(host in rejected for host in nodes.hosts) and all(node in self for node in nodes.listed)
        return rejected[nodes.hosts[0]] if is_final else None


def check(replies: list[Any]) -> list[Any]:
    """Raises the first error: in a transaction, that is the cause of the others."""
    for reply in replies:
        if isinstance(reply, exceptions.RedisError):
            raise reply
    return replies


def pause(seconds: float, deadline: float) -> Sleep:
    """Returns the pause before a retry, cut short at the deadline."""
    return Sleep(max(min(seconds, deadline - time.monotonic()), 0))


class Session:
    """What all operations of one client share."""

    def __init__(
        self, nodes: Nodes, timeout_s: float, hooks: Hooks | None = None, secrets: Sequence[bytes] | None = None
    ) -> None:
        if not timeout_s >= 0:
            raise ValueError(f"the timeout must be a number of seconds, such as 30, not {timeout_s!r}")
        self.nodes, self.timeout_s = nodes, timeout_s
        self.secrets = None if secrets is None else Secrets(secrets)
        self.is_discreet = bool(self.secrets)  # it reports no message of a foreign exception
        self.hooks = DiscreetHooks(hooks) if hooks and self.is_discreet else hooks or Hooks()
        self._warnings: set[str] = set()
        self.tag_erasures: dict[str, dict[str, bool]] = {}  # by tag, the progress of an `erase_tag` that has failed
        self.refused_markers: dict[str | None, float] = {}  # by category, until when they aren't asked for
        self.loops, self.places = Loops(), Places(nodes)

    def queues(self) -> Queues:
        """Returns this process's wait queues, for connections and for turns on contended streams."""
        return self.places.queues()

    def warn_once(self, text: str) -> None:
        """Logs advice that would otherwise come with each call."""
        if text not in self._warnings:
            self._warnings.add(text)
            logger.warning("%s", text)

    def log_failure(self, error: BaseException, text: str, *arguments: object) -> None:
        """Logs an error with as much of its traceback as this client may show."""
        log_failure(error, text, *arguments, is_discreet=self.is_discreet)

    def deadline(self) -> float:
        """Returns the deadline of an operation that begins now."""
        return time.monotonic() + self.timeout_s

    def request(
        self,
        commands: Sequence[Command],
        stream: str | None = None,
        *,
        writes: bool = False,
        deadline: float | None = None,
        judge: Callable[[list[Any]], list[Any]] = check,
        is_pooled: bool = True,
        is_raw: bool = False,
        on_doubt: Callable[[], None] | None = None,
        retries: Callable[[], bool] = lambda: True,
        streams: Callable[[], Sequence[str]] | None = None,
        gate: Gate | None = None,
    ) -> Operation[list[Any]]:
        """Returns a pipeline's replies. A retry sends all commands again, so each append needs an idempotency key.

        A `deadline` also ends a try that is under way. Without one, the timeout only ends the retries. A request that
        blocks isn't pooled: it counts for no limit of connections. `on_doubt` hears of each try without an outcome.
        `judge` turns the replies into the result, or raises one of their errors. Raw commands are the application's.
        `retries` is asked before each retry. `streams` lists all that the commands involve, beyond `stream`. Each try
        must first pass the `gate`."""
        until = deadline + min(GRACE * self.timeout_s, GRACE_S_MAX) if deadline and self.timeout_s else math.inf
        deadline = deadline or self.deadline()
        pause_s, is_in_doubt, unreached, shutdowns = PAUSE_S_MIN, False, Unreached(), self.loops.cutoffs_passed()
        while True:
            place = yield from self.places.find(stream, streams, deadline, until, is_pooled=is_pooled)
            node = place.node
            begun, refusal, has_next_address = time.monotonic(), None, False
            try:
                if place.is_refused or time.monotonic() >= until:
                    why = "all of max_connections are in use" if place.is_refused else "no time was left"
                    raise self._give_up(RefusedError("CONNECTION", why, node.address), is_in_doubt=is_in_doubt)
                replies = judge((yield Send(node, commands, until, gate=gate)))
            except NotSentError as error:
                refusal = refusal_of_unsent(error, node)
                has_next_address = refusal.code in UNREACHED and unreached.add(node, refusal)
            except exceptions.RedisError as error:
                refusal = refusal_of(error, node)
                is_in_doubt |= writes and may_be_done(refusal, is_raw=is_raw)
                if on_doubt and may_be_done(refusal, is_raw=is_raw):
                    on_doubt()
            finally:
                if refusal and refusal.code in UNREACHED:
                    self.nodes.on_failure(node)  # before a waiting call gets its place
                place.leave()
            name = str(commands[0][0]) if commands else ""
            try:
                self.hooks.on_request(name, node.address, time.monotonic() - begun, refusal.code if refusal else None)
            except Exception as error:  # The hook's error must not hide that the request is stored.
                self.log_failure(error, "the hook on_request has failed")
            if refusal is None:
                return replies
            if has_next_address and time.monotonic() < until:
                continue
            if refusal.code == "WRONGVER":
                raise ConflictError(refusal.text)
            is_temporary = refusal.code in NOT_DONE or refusal.code in PERHAPS_DONE
            if refusal.code in UNREACHED:
                rejection = unreached.rejection(self.nodes)
                refusal, is_temporary = rejection or refusal, not rejection
            if not is_temporary and (refusal.code in FINAL or not is_in_doubt):
                raise refusal
            self.nodes.on_failure(node)
            if refusal.code in OF_SERVER:
                node.renew_connections()
            if is_temporary:
                yield pause(random.uniform(pause_s / 2, pause_s), deadline)
            # Retries also end if a shutdown's time has run out since the request began.
            is_late = time.monotonic() >= deadline or self.loops.cutoffs_passed() > shutdowns
            if not is_temporary or not retries() or is_late:
                raise self._give_up(refusal, is_in_doubt=is_in_doubt)
            pause_s = min(2 * pause_s, PAUSE_S_MAX)

    def _give_up(self, refusal: RefusedError, *, is_in_doubt: bool) -> Error:
        last = f"The last error, from {refusal.address}: {refusal.text}"
        error = (
            UnknownOutcomeError(f"The request may have taken effect. {last}")
            if is_in_doubt
            else UnavailableError(f"SierraDB was unavailable for {self.timeout_s:g} s. {last}")
        )
        error.__cause__ = refusal
        return error

    def ask(self, *words: Any, stream: str | None = None, **options: Any) -> Operation[Any]:
        """Sends one command with the options of `request`, and returns its reply."""
        return (yield from self.request([words], stream, **options))[0]

    def execute(self, commands: Sequence[Command], stream: str | None, *, writes: bool) -> Operation[list[Any]]:
        """Sends the application's own commands. If any word is BLOCK, they count for no limit of connections."""
        words = (word for command in commands for word in command if isinstance(word, str | bytes))
        blocks = any(len(word) == len("BLOCK") and to_bytes(word).upper() == b"BLOCK" for word in words)
        return self.request(commands, stream, writes=writes, is_pooled=not blocks, is_raw=True)

    def ping(self) -> Operation[None]:
        """Pings the listed nodes in turn. The first that replies gets the next requests. Failures are logged."""
        failures = Unreached()
        reached: list[Node] = []
        # Lookups add more nodes.
        while node := next((node for node in self.nodes.listed if node not in failures and node not in reached), None):
            until = time.monotonic() + FURTHER_PING_S if reached else math.inf
            try:
                check((yield Send(node, [["PING"]], until=until)))
            except (NotSentError, exceptions.RedisError) as error:
                refusal = refusal_of_unsent(error, node) if isinstance(error, NotSentError) else refusal_of(error, node)
                if not reached and refusal.code not in NOT_DONE | PERHAPS_DONE | {"TLS"}:
                    raise refusal from None
                failures[node] = refusal
            else:
                reached.append(node)
                self.nodes.current = reached[0]
        if reached:
            for node, failure in failures.items():
                logger.warning("ping has failed at %s (%s): %s", node.address, node.ip or "no address", failure.text)
            return
        if rejection := failures.rejection(self.nodes):
            raise rejection
        places = " or ".join(f"{failure.address} ({failure.text})" for failure in failures.values())
        raise UnavailableError(f"Can't reach SierraDB at {places}")
