"""The client for asyncio: AsyncClient and AsyncView, which have the methods of the blocking Client and View.

This file has no protocol logic. Each method starts an operation, a generator that does no I/O but yields effects: send
commands, call the application's function, sleep, or wait for a future. `run` carries out each effect, and passes its
result or exception back in. A cancellation isn't passed in, but closes the generator. A worker of a consumer group runs
as one task for each concurrent handler, and two that keep its leases.

A decision or a handler is a function of the application that reads through a view and returns new events. A version
counts a stream's events from 0, and a position is an event's place in the global order. A checkpoint is the position up
to which a projection has read."""

import asyncio
import contextlib
import inspect
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future
from typing import Any, Self, Unpack
from uuid import UUID

from . import committing, deciding, erasing, folding, recalling
from .asynchronous_connections import Connections
from .blocking import Decided
from .decision import Decision
from .effects import Call, Command, Effect, Operation, Send, Sleep
from .filters import Filter
from .folding import Snapshots
from .hooks import Hooks
from .loops import Stop
from .model import Batch, Erased, Event, Group, NewEvent, Outcome, Query, Versions
from .nodes import Nodes
from .projecting import Projection, ProjectOptions, Subscription
from .read_models import AsyncReadModel, Definition, ModelOptions
from .reading import Cursor
from .session import Session
from .sql import Links
from .working import GIVE_BACK_S, Worker, WorkOptions


class AsyncView:
    """What a decision reads through. Its events are appended only if nothing that it has read has changed."""

    def __init__(self, client: AsyncClient, decision: Decision) -> None:
        self._client, self._decision = client, decision

    def is_stopping(self) -> bool:
        """Tells a handler that its worker has begun to stop."""
        return not self._decision.goes_on()

    async def read(self, source: str | Query, after: int | None = None) -> list[Event]:
        """Returns all events of a stream or a query, or those after a version or position."""
        return await self._client.run(self._decision.read(source, after))

    async def fold[T](
        self, source: str | Query, initial: T, evolve: Callable[[T, Event], T], snapshots: Snapshots | None = None
    ) -> T:
        """Returns the state that `evolve` makes of a copy of `initial` and all events."""
        return await self._client.run(folding.fold(self._decision, source, initial, evolve, snapshots))


class AsyncClient:
    """A client that tasks may share, even across event loops. An append whose task is cancelled may still be stored.

    Each request is retried on the next node for `timeout` seconds. With `routes`, it goes straight to the leader of its
    stream's shard. `options` are redis-py's, for all URLs. Personal fields need `secrets`, of 32 random bytes each."""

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
        self._session.places.connection_queues = self._connections.queues
        self._links = Links(self._session, is_async=True)
        self._workers: set[asyncio.Task[None]] = set()  # an event loop keeps only weak references to its tasks

    async def read(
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
    ) -> AsyncIterator[Event]:
        """Yields the events of a stream, a query or a source such as `$all`, page by page.

        `after` is exclusive: a version for a stream, and otherwise a position. Unless it is `linearizable`, a read may
        lack the newest events. `types`, `tags` and `match` filter a `$` source."""
        cursor = Cursor(source, after, backwards=backwards, limit=limit, linearizable=linearizable)
        words = Filter(source, types, tags, match).words if types or tags or match else ()
        while cursor.has_more:
            for event in await self.run(cursor.page(self._session, *words)):
                yield event

    async def append(
        self,
        *events: NewEvent,
        expected: Mapping[str, int | None] | None = None,
        unless: Query | None = None,
        key: str | UUID | None = None,
    ) -> Versions:
        """Stores the events atomically, and returns their versions.

        `expected` has the last version of streams, or None for an empty one. `unless` must match no stored event. `key`
        is an idempotency key."""
        return await self.run(committing.append(self._session, events, expected or {}, unless, key))

    async def decide(
        self,
        function: Callable[[AsyncView], Awaitable[Decided] | Decided],
        command_id: str | UUID | None = None,
        *,
        scope: str | None = None,
    ) -> Outcome:
        """Appends what the function returns, and calls it again after a conflict.

        A command with an id takes effect once. It needs a `scope`, a stream that it appends to, in which the id is
        unique."""
        return await self.run(deciding.decide(self._session, function, command_id, scope))

    async def events_of(self, outcome: Outcome, scope: str) -> list[Event]:
        """Reads the events that a command has stored. Raises LookupError if some are no longer stored."""
        return await self.run(recalling.events_of(self._session, outcome, scope))

    async def follow(self, stream: str, after: int | None = None, *, stop: Stop | None = None) -> AsyncIterator[Event]:
        """Yields a stream's events after a version, and then each new one, until the client is closed."""
        subscription = Subscription(self._session, stream, after, stop)
        try:
            while events := await self.run(subscription.next_page()):
                for event in events:
                    yield event
        finally:
            subscription.loop.end()

    async def project(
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
    ) -> AsyncIterator[Batch]:
        """Yields batches of the events of a source such as `$all` after a checkpoint.

        Without `follow`, it ends once it has caught up. With `erasures`, batches also tell which events have lost their
        content. Operators see the lag of a projection that has a `name`. Erasures ignore `types` and `tags`."""
        options = ProjectOptions(follow, erasures, name, whole_transactions, stop, types, tags, match)
        projection = Projection(self._session, key, after, options)
        try:
            while batch := await self.run(projection.next_batch()):
                yield batch
        finally:
            projection.loop.end()

    def read_model(self, name: str, connect: Callable[[], Any], **options: Unpack[ModelOptions]) -> AsyncReadModel:
        """Defines a read model in SQL, whose `start` applies each event of `key` ($all) to its tables exactly once.

        `connect` opens a new connection of aiosqlite or of psycopg's AsyncConnection. The handlers `setup(sql)`,
        `apply(sql, event)`, `erase(sql, erasure)` and `forget(sql, subject)` await the calls of the cursor `sql`."""
        return AsyncReadModel(self.run, Definition(self._links, name, connect, **options), self._workers)

    async def work(
        self,
        group: Group,
        handler: Callable[[AsyncView, Event], Awaitable[Decided] | Decided],
        *,
        follow: bool = True,
        batch: int = 20,
        concurrency: int = 1,
        handler_timeout: float | None = None,
        correlate: bool = False,
        stop: Stop | None = None,
    ) -> None:
        """Calls the handler for a consumer group's events, and commits what it returns.

        If the handler raises, the event is retried later. Without `follow`, the call returns when no event is ready. A
        fetch takes `batch` events for each idle handler. With `correlate`, new events name their cause."""
        options = WorkOptions(follow, batch, concurrency, handler_timeout, correlate, stop)
        await self._work(Worker(self._session, group, handler, options))

    def start_worker(
        self, group: Group, handler: Callable[[AsyncView, Event], Awaitable[Decided] | Decided], **options: Any
    ) -> asyncio.Task[None]:
        """Runs `work` in a new task of the running event loop."""
        loop = asyncio.get_running_loop()
        worker = Worker(self._session, group, handler, WorkOptions(**options))
        self._workers.add(task := loop.create_task(self._work(worker)))
        task.add_done_callback(self._workers.discard)
        task.add_done_callback(lambda _: worker.loop.end())  # a task that is cancelled at once never runs
        return task

    async def cancel(self, stream: str) -> bool:
        """Cancels the stream's scheduled event, and returns False if there is none."""
        return await self.run(committing.cancel(self._session, stream))

    async def erase(self, stream: str, versions: Iterable[int] | None = None) -> Erased:
        """Erases the whole stream, or the content of these events, and its snapshots."""
        return await self.run(erasing.erase(self._session, stream, versions))

    async def erase_tag(self, tag: str) -> list[str]:
        """Erases all events with this tag, and returns their streams."""
        return await self.run(erasing.erase_tag(self._session, tag))

    async def forget(self, subject: str) -> Erased:
        """Erases the subject's key for good, so that all its personal values read as None. It needs no secret."""
        return await self.run(erasing.forget(self._session, subject))

    async def wait_until_gone(
        self, *streams: Erased | str, timeout: float | None = None, stop: Stop | None = None
    ) -> bool:
        """Waits until what was erased in these streams is on no disk and in no archive. That may take days."""
        return await self.run(erasing.wait_until_gone(self._session, streams, timeout, stop))

    async def execute(self, *commands: Command, stream: str | None = None, writes: bool = True) -> list[Any]:
        """Sends any commands as one pipeline, and returns their RESP2 replies. They must be safe to send again."""
        return await self.run(self._session.execute(commands, stream, writes=writes))

    async def ping(self) -> None:
        """Tries the listed nodes once each, and raises an error if none replies."""
        await self.run(self._session.ping())

    async def shutdown(self, timeout: float = 10) -> bool:
        """Stops all workers and projections, waits for them, and closes the client.

        A handler that hasn't finished within `timeout` seconds is cancelled, and the result is then False."""
        try:
            return await self.run(self._session.loops.shut_down(timeout))
        finally:
            await self.run(self._links.close())
            await self._connections.close()

    async def close(self) -> None:
        """Tells workers and projections to end, without waiting for them, and closes the idle connections."""
        self._session.loops.close()
        await self.run(self._links.close())
        await self._connections.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def run[T](self, operation: Operation[T]) -> T:
        """Drives an operation to its end, and returns its result. Only this package may call it."""
        resume: Callable[[Any], Any] = operation.send
        value = None
        try:
            while True:
                effect = resume(value)
                try:
                    resume, value = operation.send, await self._carry_out(effect)
                except Exception as error:
                    resume, value = operation.throw, error
        except StopIteration as end:
            return end.value  # type: ignore[no-any-return]
        finally:
            operation.close()

    async def _carry_out(self, effect: Effect) -> Any:
        if isinstance(effect, Send):
            return await self._connections.send(effect)
        if isinstance(effect, Call):
            return await self._call(effect)
        if isinstance(effect, Sleep):
            return await asyncio.sleep(effect.seconds)
        return await wait_for(effect.future, effect.seconds)

    async def _call(self, call: Call) -> Any:
        """Calls the application's function. For a worker's handler, which `is_isolated`, a stray BaseException becomes
        a RuntimeError, so that it fails only that event. An exit or the task's own cancellation passes."""
        try:
            views = () if call.decision is None else (AsyncView(self, call.decision),)
            value = call.function(*views, *call.arguments)
            if not inspect.isawaitable(value):
                return value
            if call.seconds is None:
                return await value
            async with asyncio.timeout(call.seconds):
                return await value
        except BaseException as error:
            task = asyncio.current_task()
            ends_task = isinstance(error, KeyboardInterrupt | SystemExit | GeneratorExit) or (
                task and task.cancelling()
            )
            if call.is_isolated and not isinstance(error, Exception) and not ends_task:
                raise RuntimeError(f"the handler has raised {error!r}") from error
            raise

    async def _work(self, worker: Worker) -> None:
        """Runs a worker's tasks. The calling task ends the worker, so that its cancellation releases the events.

        `keep` renews the leases, `watch` reads their length, and each `serve` handles one event at a time. `finish`
        waits for the end and calls `resign`, which releases the events that are left."""
        operations = [worker.keep(), worker.watch(), *(worker.serve() for _ in range(worker.options.concurrency))]
        tasks = [asyncio.create_task(self.run(operation)) for operation in operations]
        try:
            await self.run(worker.finish())
        except asyncio.CancelledError:
            worker.loop.is_stopped = True
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks, timeout=GIVE_BACK_S)
            await self.run(worker.resign(time.monotonic()))
            raise
        finally:
            worker.loop.end()
            was_cancelled = any(task.cancelled() for task in tasks)
            for task in tasks:
                task.cancel()
        if was_cancelled:
            raise asyncio.CancelledError
        worker.done.result()


async def wait_for(future: Future[Any], seconds: float) -> None:
    """Waits until the future is done, or for `seconds`. Unlike `wrap_future`, it never cancels the future."""
    loop, is_done = asyncio.get_running_loop(), asyncio.Event()

    def wake(_: object) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(is_done.set)

    future.add_done_callback(wake)
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await is_done.wait()
