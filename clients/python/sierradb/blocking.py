"""The blocking client: the library's public interface for threads.

This file has no protocol logic. Each method starts an operation, a generator that does no I/O but yields effects: send
commands, call the application's function, sleep, or wait for a future. `run` carries out each effect, and passes its
result or exception back in.

A version counts a stream's events from 0, and a position is an event's place in the global order. A decision is a
function of the application that reads through a View and returns new events. A bucket is a shard of the store, with a
leader of its own. A checkpoint is the position up to which a projection has read. To erase an event is to remove its
content for good, and to trim a stream is to drop its oldest events."""

import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent import futures
from typing import Any, Self, Unpack
from uuid import UUID

from . import committing, deciding, erasing, folding, recalling
from .blocking_connections import Connections
from .decision import Decision
from .effects import Call, Command, Effect, Operation, Send, Sleep
from .filters import Filter
from .folding import Snapshots
from .hooks import Hooks
from .loops import Stop
from .model import Batch, Erased, Event, Group, NewEvent, Outcome, Query, Versions
from .nodes import Nodes
from .projecting import Projection, ProjectOptions, Subscription
from .read_models import Definition, ModelOptions, ReadModel
from .reading import Cursor
from .session import Session
from .sql import Links
from .working import Worker, WorkOptions

type Decided = NewEvent | Iterable[NewEvent] | None


class View:
    """What a decision reads through. Its events are appended only if none of that has changed."""

    def __init__(self, client: Client, decision: Decision) -> None:
        self._client, self._decision = client, decision

    def is_stopping(self) -> bool:
        """Tells a handler that its worker has begun to stop, so that it can end long work early."""
        return not self._decision.goes_on()

    def read(self, source: str | Query, after: int | None = None) -> list[Event]:
        """Returns all events of a stream or a query, or those after a snapshot's version or position.

        Raises LookupError if the stream doesn't have that version any more."""
        return self._client.run(self._decision.read(source, after))

    def fold[T](
        self, source: str | Query, initial: T, evolve: Callable[[T, Event], T], snapshots: Snapshots | None = None
    ) -> T:
        """Applies `evolve` to a copy of `initial` and each event. Raises LookupError if the stream is trimmed.

        With `snapshots`, the state is cached in a second stream, from which later folds start."""
        return self._client.run(folding.fold(self._decision, source, initial, evolve, snapshots))


class Client:
    """Connects when it is first used. Threads may share it, and so may forked processes.

    Each request is retried on the next node for `timeout` seconds. That time also bounds `append`, `decide` and each
    page of a read; 0 allows one try of any length. With `routes`, a request goes to its bucket's leader if that can be
    reached. A connection is closed after `idle_timeout` seconds without use. `options` are redis-py's, for all URLs.

    Personal fields need `secrets`, of 32 random bytes each. The first wraps the keys of new subjects. With an empty
    list, such fields stay sealed, and the rest of their events can be read.
    """

    def __init__(
        self,
        *urls: str,
        timeout: float = 30,
        routes: bool = True,
        hooks: Hooks | None = None,
        idle_timeout: float | None = 30,
        secrets: Sequence[bytes] | None = None,
        **options: Any,
    ) -> None:
        nodes = Nodes(urls or ["redis://localhost:9090"], options, routes=routes)
        self._session = Session(nodes, timeout, hooks, secrets)
        self._connections = Connections(idle_timeout)
        self._links = Links(self._session, is_async=False)

    def read(
        self,
        source: str | Query,
        after: int | None = None,
        *,
        backwards: bool = False,
        limit: int | None = None,
        linearizable: bool = True,
        types: Iterable[str] = (),
        tags: Iterable[str] = (),
        match: Iterable[str] = (),
    ) -> Iterator[Event]:
        """Yields the events of a stream, `$all`, `$ce-NAME`, `$et-TYPE`, `$tag-TAG` or a query, page by page.

        The `$` sources have all events, or those of one category of streams, one type or one tag. `after` is a version
        for a stream, and otherwise a position. It is exclusive in either direction. Unless it is `linearizable`, a read
        may lack the newest events, but needs no quorum. `types`, `tags` and `match` filter a `$` source."""
        cursor = Cursor(source, after, backwards=backwards, limit=limit, linearizable=linearizable)
        words = Filter(source, types, tags, match).words if types or tags or match else ()
        while cursor.has_more:
            yield from self.run(cursor.page(self._session, *words))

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

        A command with an id takes effect once, however often and from wherever it is submitted. It needs a
        `scope`, which is a stream that it appends to, usually its entity's.
        """
        return self.run(deciding.decide(self._session, function, command_id, scope))

    def events_of(self, outcome: Outcome, scope: str) -> list[Event]:
        """Reads the events that a command has stored; for a repeat, those of its first try.

        Unless all are in the stream `scope`, it searches `$all`. Raises LookupError if some are no longer stored.
        """
        return self.run(recalling.events_of(self._session, outcome, scope))

    def follow(self, stream: str, after: int | None = None, *, stop: Stop | None = None) -> Iterator[Event]:
        """Yields a stream's events after a version, and then each new one, until the client is closed."""
        subscription = Subscription(self._session, stream, after, stop)
        subscription.loop.threads.add(threading.get_ident())
        try:
            while events := self.run(subscription.next_page()):
                yield from events
        finally:
            subscription.loop.end()

    def project(
        self,
        key: str,
        after: int | str = 0,
        *,
        follow: bool = True,
        erasures: bool = True,
        name: str | None = None,
        whole_transactions: bool = False,
        types: Iterable[str] = (),
        tags: Iterable[str] = (),
        match: Iterable[str] = (),
        stop: Stop | None = None,
    ) -> Iterator[Batch]:
        """Yields batches of the events of `$all`, or of a key like it, after a checkpoint.

        Without `follow`, it ends once it has caught up. Raises RestoredError if the store no longer has all that lies
        before the checkpoint. Operators see the lag of a projection that has a `name`. With "now" as its checkpoint, it
        begins after the newest event. With `erasures`, batches also tell which events have lost their content. With
        `whole_transactions`, they end between transactions where that is possible. An event must have one of the
        `types` and all `tags`, and its stream must fit a pattern of `match`. Erasures ignore `types` and `tags`."""
        options = ProjectOptions(follow, erasures, name, whole_transactions, stop, types, tags, match)
        projection = Projection(self._session, key, after, options)
        projection.loop.threads.add(threading.get_ident())
        try:
            while batch := self.run(projection.next_batch()):
                yield batch
        finally:
            projection.loop.end()

    def read_model(self, name: str, connect: Callable[[], Any], **options: Unpack[ModelOptions]) -> ReadModel:
        """Defines a read model in SQL, whose `start` applies each event of `key` ($all) to its tables exactly once.

        `connect` opens a new DB-API connection without autocommit. The handlers get a cursor: `setup(sql)` drops and
        creates the tables, `apply(sql, event)` changes them, and `erase(sql, erasure)` deletes what erased events have
        left. They may run again, and must not commit. `types`, `tags` and `match` filter as for `project`. After
        `stall` (30) seconds without progress, the model counts as stalled. A client with a secret also needs
        `forget(sql, subject)`, which clears a forgotten subject's values."""
        return ReadModel(self.run, Definition(self._links, name, connect, **options))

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

        It returns when the client is closed, or `stop` is set. Without `follow`, also when no event is ready. Up to
        `concurrency` handlers run at a time, one of them in the caller's thread. A fetch takes `batch` events for each
        idle handler. An event fails after `handler_timeout` seconds. With `correlate`, the handler's events name their
        cause in their metadata, and carry its trace on.
        """
        options = WorkOptions(follow, batch, concurrency, handler_timeout, correlate, stop)
        worker = Worker(self._session, group, handler, options)
        worker.loop.threads.add(threading.get_ident())
        try:
            self._start(worker, concurrency - 1)
            self._serve(worker)
            worker.done.result()
        except BaseException:
            worker.loop.is_stopped = True
            futures.wait([worker.done])
            raise

    def start_worker(
        self, group: Group, handler: Callable[[View, Event], Decided], **options: Any
    ) -> futures.Future[None]:
        """Runs `work` in daemon threads. The future is done when the worker has ended, and has its error."""
        worker = Worker(self._session, group, handler, WorkOptions(**options))
        self._start(worker, worker.options.concurrency)
        return worker.done

    def cancel(self, stream: str) -> bool:
        """Cancels the stream's scheduled event. Returns False if there is none, as when it has already fired."""
        return self.run(committing.cancel(self._session, stream))

    def erase(self, stream: str, versions: Iterable[int] | None = None) -> Erased:
        """Erases the whole stream, or the content of these events, and its snapshots."""
        return self.run(erasing.erase(self._session, stream, versions))

    def erase_tag(self, tag: str) -> list[str]:
        """Erases all events with this tag, and returns their streams."""
        return self.run(erasing.erase_tag(self._session, tag))

    def forget(self, subject: str) -> Erased:
        """Erases the subject's key for good, so that all its personal values read as None. It needs no secret."""
        return self.run(erasing.forget(self._session, subject))

    def wait_until_gone(self, *streams: Erased | str, timeout: float | None = None, stop: Stop | None = None) -> bool:
        """Waits until what was erased in these streams is on no disk and in no archive. That may take days."""
        return self.run(erasing.wait_until_gone(self._session, streams, timeout, stop))

    def execute(self, *commands: Command, stream: str | None = None, writes: bool = True) -> list[Any]:
        """Sends any commands as one pipeline, and returns their RESP2 replies. They must be safe to send again."""
        return self.run(self._session.execute(commands, stream, writes=writes))

    def ping(self) -> None:
        """Tries each listed node once. It logs each that fails, and itself fails if none replies."""
        self.run(self._session.ping())

    def shutdown(self, timeout: float = 10) -> bool:
        """Stops all workers and projections, waits for them, and closes the client.

        Running handlers get `timeout` seconds. Their events are then given back, which takes at most 2 s more. Returns
        False if something hasn't finished. A signal handler may call it, but can't wait for a loop in its own thread.
        """
        try:
            return self.run(self._session.loops.shut_down(timeout))
        finally:
            self.run(self._links.close())
            self._connections.close()

    def close(self) -> None:
        """Tells workers and projections to end, without waiting. A connection in use is closed after its reply."""
        self._session.loops.close()
        self.run(self._links.close())
        self._connections.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def run[T](self, operation: Operation[T]) -> T:
        """Drives an operation to its end, and returns its result. Only this package may call it."""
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
            try:
                if effect.decision is None:
                    return effect.function(*effect.arguments)
                return effect.function(View(self, effect.decision), *effect.arguments)
            except BaseException as error:
                # A worker's handler `is_isolated`: what it raises must fail only its event, unless a signal caused it.
                is_main = threading.current_thread() is threading.main_thread()  # only that thread gets signals
                is_signal = is_main and isinstance(error, KeyboardInterrupt | SystemExit)
                if effect.is_isolated and not isinstance(error, Exception) and not is_signal:
                    raise RuntimeError(f"the handler has raised {error!r}") from error
                raise
        if isinstance(effect, Sleep):
            return time.sleep(effect.seconds)
        return futures.wait([effect.future], effect.seconds)

    def _start(self, worker: Worker, handlers: int) -> None:
        """Starts the worker's threads for leases and shutdown, and `handlers` threads that handle events."""
        for name, operation in ("leases", worker.keep()), ("watch", worker.watch()), ("shutdown", worker.finish()):
            threading.Thread(target=self.run, args=(operation,), name=f"sierradb-{name}", daemon=True).start()
        for _ in range(handlers):
            threading.Thread(target=self._serve, args=(worker,), name="sierradb-worker", daemon=True).start()

    def _serve(self, worker: Worker) -> None:
        worker.loop.threads.add(threading.get_ident())
        self.run(worker.serve())
