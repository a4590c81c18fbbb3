"""The client for threads. It carries out the effects of operations with redis-py's connections."""

import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent import futures
from typing import Any, Self
from uuid import UUID

from . import deciding, erasing
from .blocking_connections import Connections
from .effects import Call, Command, Effect, Operation, Send, Sleep, T, Wait
from .model import Batch, Event, Group, NewEvent, Outcome, Query
from .nodes import Nodes
from .reading import Cursor, Projection
from .session import Session
from .working import Worker

Decided = NewEvent | Iterable[NewEvent] | None


class View:
    """What a decision reads through. Its events are appended only if none of that has changed."""

    def __init__(self, client: "Client", decision: deciding.Decision) -> None:
        self._client, self._decision = client, decision

    def read(self, source: str | Query, after: int | None = None) -> list[Event]:
        """All events of a stream or a query, or those after a snapshot's version or position.

        Raises LookupError if the stream doesn't have that version any more.
        """
        return self._client.run(self._decision.read(source, after))


class Client:
    """Connects when it is first used. Threads may share it, and so may forked processes.

    Each request is retried on the next node for `timeout` seconds. That time also bounds `append`, `decide` and each
    page of a read; 0 allows one try of any length. With `routes`, a request goes to its bucket's leader if that can be
    reached. `options` are redis-py's, for all URLs.
    """

    def __init__(self, *urls: str, timeout: float = 30, routes: bool = True, **options: Any) -> None:
        self._session = Session(Nodes(urls or ["redis://localhost:9090"], options, routes=routes), timeout)
        self._connections = Connections()

    def read(
        self,
        source: str | Query,
        after: int | None = None,
        *,
        backwards: bool = False,
        limit: int | None = None,
        linearizable: bool = True,
    ) -> Iterator[Event]:
        """The events of a stream, `$all`, `$ce-NAME`, `$et-TYPE`, `$tag-TAG` or a query, page by page.

        `after` is a version for a stream, and otherwise a position. It is exclusive in either direction. Unless it is
        `linearizable`, a read may lack the newest events, but needs no quorum.
        """
        cursor = Cursor(source, after, backwards=backwards, limit=limit, linearizable=linearizable)
        while cursor.has_more:
            yield from self.run(cursor.page(self._session))

    def append(
        self,
        *events: NewEvent,
        expected: Mapping[str, int | None] | None = None,
        unless: Query | None = None,
        key: str | UUID | None = None,
    ) -> list[int]:
        """Stores all events or none, and returns their versions.

        `expected` has the last version of streams; None for an empty one. `unless` must match no stored event. With the
        same `key`, the same append is stored once, whoever repeats it.
        """
        return self.run(deciding.append_once(self._session, events, expected or {}, unless, key))

    def decide(self, function: Callable[[View], Decided], command_id: str | UUID | None = None) -> Outcome:
        """Appends what the function returns. After a conflict it is called again, but never after a lost reply.

        A command with an id takes effect once, however often and from wherever it is submitted.
        """
        return self.run(deciding.decide(self._session, function, command_id))

    def project(self, key: str, after: int = 0, *, follow: bool = True, erasures: bool = True) -> Iterator[Batch]:
        """The events of `$all` or a key like it after a checkpoint. Without `follow`, it ends once it has caught up."""
        projection = Projection(self._session, key, after, follows=follow, erasures=erasures)
        while batch := self.run(projection.next_batch()):
            yield batch

    def work(self, group: Group, handler: Callable[[View, Event], Decided], *, follow: bool = True) -> None:
        """Calls the handler for the group's events, as `decide` does. If it raises, the event is retried later.

        It returns when the client is closed. Without `follow`, also when no event is ready.
        """
        worker = Worker(self._session, group, handler, follows=follow)
        try:
            self.run(worker.run())
        except (KeyboardInterrupt, SystemExit):
            self.run(worker.resign())
            raise

    def cancel(self, stream: str) -> bool:
        """Cancels the stream's schedule. False if there is none, as when its event has already come."""
        return self.run(deciding.cancel(self._session, stream))

    def erase(self, stream: str, versions: Iterable[int] | None = None) -> None:
        """Erases the whole stream, or the content of these events."""
        self.run(erasing.erase(self._session, stream, versions))

    def erase_tag(self, tag: str) -> list[str]:
        """Erases all events with this tag, and returns their streams."""
        return self.run(erasing.erase_tag(self._session, tag))

    def wait_until_gone(self, *streams: str, timeout: float | None = None) -> bool:
        """Waits until what was erased in these streams is on no disk and in no archive. That may take days."""
        return self.run(erasing.wait_until_gone(self._session, streams, timeout))

    def execute(self, *commands: Command, stream: str | None = None, writes: bool = True) -> list[Any]:
        """Sends any commands as one pipeline, and returns their RESP2 replies. They must be safe to send again."""
        return self.run(self._session.execute(commands, stream, writes=writes))

    def ping(self) -> None:
        """Tries each listed node once, so that a program with a wrong address fails at its start, and without delay."""
        self.run(self._session.ping())

    def close(self) -> None:
        """Also ends `project` and `work`, from any thread. A connection that is in use is closed after its reply."""
        self._session.closings += 1
        self._connections.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def run(self, operation: Operation[T]) -> T:
        """For this package's own use: see effects.py."""
        resume: Callable[[Any], Any] = operation.send
        value = None
        try:
            while True:
                effect = resume(value)
                try:
                    resume, value = operation.send, self._carry_out(effect)
                except Exception as error:
                    resume, value = operation.throw, error
        except StopIteration as end:
            return end.value  # type: ignore[no-any-return]
        finally:
            operation.close()

    def _carry_out(self, effect: Effect) -> Any:
        if isinstance(effect, Send):
            return self._connections.send(effect)
        if isinstance(effect, Call):
            return effect.function(View(self, effect.decision), *effect.arguments)
        if isinstance(effect, Sleep):
            return time.sleep(effect.seconds)
        if isinstance(effect, Wait):
            return futures.wait([effect.future], effect.seconds)
        is_over = threading.Event()

        def repeat() -> None:
            while not is_over.wait(effect.seconds):
                self.run(effect.operation())

        threading.Thread(target=repeat, name="sierradb-leases", daemon=True).start()
        return is_over.set
