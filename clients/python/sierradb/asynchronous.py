"""The client for asyncio. Each method is that of the blocking client, which describes it."""

import asyncio
import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from typing import Any, Self
from uuid import UUID

from . import committing, deciding, erasing, folding
from .asynchronous_connections import Connections
from .blocking import Decided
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


class AsyncView:
    """See View."""

    def __init__(self, client: "AsyncClient", decision: Decision) -> None:
        self._client, self._decision = client, decision

    async def read(self, source: str | Query, after: int | None = None) -> list[Event]:
        """See View.read."""
        return await self._client.run(self._decision.read(source, after))

    async def fold(
        self, source: str | Query, initial: T, evolve: Callable[[T, Event], T], snapshots: Snapshots | None = None
    ) -> T:
        """See View.fold."""
        return await self._client.run(folding.fold(self._decision, source, initial, evolve, snapshots))


class AsyncClient:
    """Tasks may share it, also those of several event loops. If one is cancelled in an append, that may be stored."""

    def __init__(
        self, *urls: str, timeout: float = 30, routes: bool = True, hooks: Hooks | None = None, **options: Any
    ) -> None:
        self._session = Session(Nodes(urls or ["redis://localhost:9090"], options, routes=routes), timeout, hooks)
        self._connections = Connections()

    async def read(
        self,
        source: str | Query,
        after: int | None = None,
        *,
        backwards: bool = False,
        limit: int | None = None,
        linearizable: bool = True,
    ) -> AsyncIterator[Event]:
        """See Client.read."""
        cursor = Cursor(source, after, backwards=backwards, limit=limit, linearizable=linearizable)
        while cursor.has_more:
            for event in await self.run(cursor.page(self._session)):
                yield event

    async def append(
        self,
        *events: NewEvent,
        expected: Mapping[str, int | None] | None = None,
        unless: Query | None = None,
        key: str | UUID | None = None,
    ) -> Versions:
        """See Client.append."""
        return await self.run(committing.append(self._session, events, expected or {}, unless, key))

    async def decide(
        self,
        function: Callable[[AsyncView], Awaitable[Decided] | Decided],
        command_id: str | UUID | None = None,
        *,
        scope: str | None = None,
    ) -> Outcome:
        """See Client.decide."""
        return await self.run(deciding.decide(self._session, function, command_id, scope))

    async def project(
        self,
        key: str,
        after: int | str = 0,
        *,
        follow: bool = True,
        erasures: bool = True,
        name: str | None = None,
        whole_transactions: bool = False,
        stop: Stop | None = None,
    ) -> AsyncIterator[Batch]:
        """See Client.project."""
        projection = Projection(
            self._session, key, after, ProjectOptions(follow, erasures, name, whole_transactions, stop)
        )
        while batch := await self.run(projection.next_batch()):
            yield batch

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
        """See Client.work."""
        options = WorkOptions(follow, batch, concurrency, handler_timeout, correlate, stop)
        workers = [Worker(self._session, group, handler, options) for _ in range(concurrency)]

        async def run_one(worker: Worker) -> None:
            try:
                await self.run(worker.run())
            except BaseException as error:
                dismiss(workers)
                if isinstance(error, asyncio.CancelledError):
                    await self.run(worker.resign())
                raise

        others = [asyncio.create_task(run_one(worker)) for worker in workers[1:]]
        try:
            await run_one(workers[0])
            await asyncio.gather(*others)
        finally:
            for other in others:
                other.cancel()
            await asyncio.gather(*others, return_exceptions=True)

    async def cancel(self, stream: str) -> bool:
        """See Client.cancel."""
        return await self.run(committing.cancel(self._session, stream))

    async def erase(self, stream: str, versions: Iterable[int] | None = None) -> Erased:
        """See Client.erase."""
        return await self.run(erasing.erase(self._session, stream, versions))

    async def erase_tag(self, tag: str) -> list[str]:
        """See Client.erase_tag."""
        return await self.run(erasing.erase_tag(self._session, tag))

    async def wait_until_gone(
        self, *streams: Erased | str, timeout: float | None = None, stop: Stop | None = None
    ) -> bool:
        """See Client.wait_until_gone."""
        return await self.run(erasing.wait_until_gone(self._session, streams, timeout, stop))

    async def execute(self, *commands: Command, stream: str | None = None, writes: bool = True) -> list[Any]:
        """See Client.execute."""
        return await self.run(self._session.execute(commands, stream, writes=writes))

    async def ping(self) -> None:
        """See Client.ping."""
        await self.run(self._session.ping())

    async def close(self) -> None:
        """See Client.close."""
        self._session.closings += 1
        await self._connections.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def run(self, operation: Operation[T]) -> T:
        """For this package's own use: see effects.py."""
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
            value = effect.function(AsyncView(self, effect.decision), *effect.arguments)
            async with asyncio.timeout(effect.seconds):
                return await value if inspect.isawaitable(value) else value
        if isinstance(effect, Sleep):
            return await asyncio.sleep(effect.seconds)
        if isinstance(effect, Wait):
            return await asyncio.wait([asyncio.wrap_future(effect.future)], timeout=effect.seconds)

        async def repeat() -> None:
            while True:
                await asyncio.sleep(effect.seconds)
                await self.run(effect.operation())

        return asyncio.create_task(repeat()).cancel
