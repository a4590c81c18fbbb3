"""The client for threads. It carries out the effects of operations with redis-py's connections."""

import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent import futures
from typing import Any, Self
from uuid import UUID

from . import committing, deciding, erasing, folding
from .blocking_connections import Connections
from .decision import Decision
from .effects import Call, Command, Effect, Operation, Send, Sleep, T, Wait
from .folding import Snapshots
from .hooks import Hooks
from .model import Batch, Erased, Event, Group, NewEvent, Outcome, Query, Versions
from .nodes import Nodes
from .projecting import Projection, ProjectOptions
from .reading import Cursor
from .session import Session, Stop
from .working import Worker, WorkOptions, dismiss

Decided = NewEvent | Iterable[NewEvent] | None


class View:
    """What a decision reads through. Its events are appended only if none of that has changed."""

    def __init__(self, client: "Client", decision: Decision) -> None:
        self._client, self._decision = client, decision

    def read(self, source: str | Query, after: int | None = None) -> list[Event]:
        """All events of a stream or a query, or those after a snapshot's version or position.

        Raises LookupError if the stream doesn't have that version any more.
        """
        return self._client.run(self._decision.read(source, after))

    def fold(
        self, source: str | Query, initial: T, evolve: Callable[[T, Event], T], snapshots: Snapshots | None = None
    ) -> T:
        """The state after all events, from a copy of `initial`. Raises LookupError if the stream is trimmed."""
        return self._client.run(folding.fold(self._decision, source, initial, evolve, snapshots))


class Client:
    """Connects when it is first used. Threads may share it, and so may forked processes.

    Each request is retried on the next node for `timeout` seconds. That time also bounds `append`, `decide` and each
    page of a read; 0 allows one try of any length. With `routes`, a request goes to its bucket's leader if that can be
    reached. `options` are redis-py's, for all URLs.
    """

    def __init__(
        self, *urls: str, timeout: float = 30, routes: bool = True, hooks: Hooks | None = None, **options: Any
    ) -> None:
        self._session = Session(Nodes(urls or ["redis://localhost:9090"], options, routes=routes), timeout, hooks)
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
    ) -> Versions:
        """Stores all events or none, and returns their versions.

        `expected` has the last version of streams; None for an empty one. `unless` must match no stored event. With the
        same `key`, the same append is stored once, whoever repeats it.
        """
        return self.run(committing.append(self._session, events, expected or {}, unless, key))

    def decide(
        self, function: Callable[[View], Decided], command_id: str | UUID | None = None, *, scope: str | None = None
    ) -> Outcome:
        """Appends what the function returns. After a conflict it is called again, but never after a lost reply.

        A command with an id takes effect once, however often and from wherever it is submitted. Its `scope` is a
        stream that it appends to, usually its entity's.
        """
        return self.run(deciding.decide(self._session, function, command_id, scope))

    def project(
        self,
        key: str,
        after: int | str = 0,
        *,
        follow: bool = True,
        erasures: bool = True,
        name: str | None = None,
        whole_transactions: bool = False,
        stop: Stop | None = None,
    ) -> Iterator[Batch]:
        """The events of `$all` or a key like it after a checkpoint. Without `follow`, it ends once it has caught up.

        Raises RestoredError if the store no longer has all that lies before the checkpoint. Operators see the lag of a
        projection that has a `name`.
        """
        projection = Projection(
            self._session, key, after, ProjectOptions(follow, erasures, name, whole_transactions, stop)
        )
        while batch := self.run(projection.next_batch()):
            yield batch

    def work(
        self,
        group: Group,
        handler: Callable[[View, Event], Decided],
        *,
        follow: bool = True,
        batch: int = 20,
        concurrency: int = 1,
        handler_timeout: float | None = None,
        correlate: bool = False,
        stop: Stop | None = None,
    ) -> None:
        """Calls the handler for the group's events, as `decide` does. If it raises, the event is retried later.

        It returns when the client is closed, or `stop` is set. Without `follow`, also when no event is ready. Each of
        `concurrency` workers takes `batch` events at a time. An event fails after `handler_timeout` seconds. With
        `correlate`, the handler's events name their cause in their metadata, and carry its trace on.
        """
        options = WorkOptions(follow, batch, concurrency, handler_timeout, correlate, stop)
        workers = [Worker(self._session, group, handler, options) for _ in range(concurrency)]

        def run_one(worker: Worker) -> None:
            try:
                self.run(worker.run())
            except BaseException as error:
                dismiss(workers)
                if isinstance(error, KeyboardInterrupt | SystemExit):
                    self.run(worker.resign())
                raise

        with futures.ThreadPoolExecutor(concurrency, "sierradb-worker") as threads:
            others = [threads.submit(run_one, worker) for worker in workers[1:]]
            run_one(workers[0])
            try:
                for other in others:
                    other.result()
            finally:
                dismiss(workers)

    def cancel(self, stream: str) -> bool:
        """Cancels the stream's schedule. False if there is none, as when its event has already come."""
        return self.run(committing.cancel(self._session, stream))

    def erase(self, stream: str, versions: Iterable[int] | None = None) -> Erased:
        """Erases the whole stream, or the content of these events, and its snapshots."""
        return self.run(erasing.erase(self._session, stream, versions))

    def erase_tag(self, tag: str) -> list[str]:
        """Erases all events with this tag, and returns their streams."""
        return self.run(erasing.erase_tag(self._session, tag))

    def wait_until_gone(self, *streams: Erased | str, timeout: float | None = None, stop: Stop | None = None) -> bool:
        """Waits until what was erased in these streams is on no disk and in no archive. That may take days."""
        return self.run(erasing.wait_until_gone(self._session, streams, timeout, stop))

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
