"""The public interface of read models: ReadModel for the blocking client, and AsyncReadModel for asyncio.

A read model is a set of SQL tables that three handlers of the application keep up to date: `setup` creates them,
`apply` takes an event, and `erase` drops what erased events have left. With personal fields, a fourth, `forget`, drops
a forgotten subject's values. An instance is one run of these handlers, and any number of instances may overlap.

This file has no logic of its own. Each method starts an operation, a generator that does no I/O, which the client's
`run` drives. The method then closes the operation's SQL connection, however it has ended."""

import asyncio
import inspect
import math
import re
import threading
from collections.abc import Callable, Coroutine, Iterable
from concurrent import futures
from typing import Any, TypedDict, Unpack

from .effects import Operation
from .errors import MisuseError
from .filters import Filter
from .loops import Stop
from .model import Erasure, Event
from .model_instance import Handlers, Instance
from .model_source import Source
from .model_table import NAME_CHARACTERS, NAME_LENGTH_MAX, Table
from .model_watching import ModelStatus, Watcher, Write
from .projecting import check_key
from .sql import Database, Links

# After a shutdown's cutoff, a thread gets this long to come out of its handler or its fetch, and to roll back.
ROLLBACK_S = 1.0


class ModelOptions(TypedDict, total=False):
    """The keyword arguments of Client.read_model. A handler's first argument is a cursor of the SQL driver."""

    setup: Callable[[Any], object]
    apply: Callable[[Any, Event], object]
    erase: Callable[[Any, Erasure], object]
    forget: Callable[[Any, str], object]
    key: str
    types: Iterable[str]
    tags: Iterable[str]
    match: Iterable[str]
    stall: float


def check_handler(role: str, handler: object, *, is_async: bool) -> None:
    """Refuses a handler whose body a call wouldn't run."""
    if not callable(handler):
        raise MisuseError(f"expected a function as `{role}`, not a {type(handler).__name__}")
    if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
        raise MisuseError(f"`{role}` is a generator, whose body would never run: remove its `yield`")
    if inspect.iscoroutinefunction(handler) and not is_async:
        raise MisuseError(f"`{role}` is `async`, which the blocking client can't await: use AsyncClient")


class Definition:
    """A model's checked arguments, from which both kinds of client make their operations."""

    def __init__(self, links: Links, name: str, connect: Callable[[], Any], **options: Unpack[ModelOptions]) -> None:
        if unknown := options.keys() - ModelOptions.__optional_keys__:
            raise MisuseError(f"there is no option `{min(unknown)}`, only {', '.join(ModelOptions.__annotations__)}")
        if not (isinstance(name, str) and re.fullmatch(f"[{NAME_CHARACTERS}]{{1,{NAME_LENGTH_MAX}}}", name)):
            raise MisuseError(f"expected 1 to 64 letters, digits or characters of _.@- as the name, not {name!r:.100}")
        key, stall_s = options.get("key", "$all"), options.get("stall", 30)
        check_key(key)
        if not (isinstance(stall_s, int | float) and 0 < stall_s < math.inf):
            raise MisuseError(f"`stall` must be a number of seconds above 0, such as 30, not {stall_s!r}")
        self._handlers: dict[str, Any] = {role: options.get(role) for role in Handlers._fields}
        for role, handler in self._handlers.items():
            if handler is not None:
                check_handler(role, handler, is_async=links.is_async)
        if self._handlers["forget"] is not None and links.session.secrets is None:
            raise MisuseError("the handler `forget` needs a client with `secrets`, which may be an empty list")
        conditions = Filter(key, options.get("types", ()), options.get("tags", ()), options.get("match", ()))
        self._name, self._stall_s, self._database = name, stall_s, Database(links, connect)
        self._source = Source(links.session, key, conditions)
        self.watcher = Watcher(name, self._source, stall_s)

    def table(self) -> Table:
        """Returns a new access to the model's row, which hasn't connected yet."""
        return Table(self._database, self._name, self._source.digest, self._stall_s)

    def instance(self, stop: Stop | None) -> Instance:
        """Returns a new instance, which the client's shutdown waits for."""
        if missing := [role for role in ("setup", "apply", "erase") if self._handlers[role] is None]:
            raise MisuseError(f"a model starts only with `setup`, `apply` and `erase`, and this lacks `{missing[0]}`")
        if self._source.session.secrets and self._handlers["forget"] is None:
            raise MisuseError(
                "a model whose client has a secret needs the handler `forget(sql, subject)`, which clears that "
                "subject's values. A model without personal values can use a client with secrets=[]"
            )
        return Instance(self._name, self._source, self.table(), Handlers(**self._handlers), stop)


class ReadModel:
    """A read model in SQL, as `Client.read_model` returns it. Threads may share it, and so may forked processes.

    Only `start` needs the handlers. The other methods work in any process that has the same name, key and filter."""

    def __init__(self, run: Callable[[Operation[Any]], Any], definition: Definition) -> None:
        self._run, self._definition = run, definition

    def start(self, *, stop: Stop | None = None) -> futures.Future[None]:
        """Runs an instance in a daemon thread, until the client is closed or `stop` is set.

        Raises if it can't connect, the connection has autocommit, or the filter has changed. The future is done when
        the instance has ended, and has its error."""
        instance = self._definition.instance(stop)
        for name, target in ("sierradb-model", self._serve), ("sierradb-shutdown", self._cut_off):
            threading.Thread(target=target, args=(instance,), name=name, daemon=True).start()
        instance.started.result()
        if instance.done.done():
            instance.done.result()
        return instance.done

    def wait_for(self, position: Write = None, timeout: float = 5) -> None:
        """Returns once the tables have a write, given as its result or its position. Without one, all that is stored.

        Raises a TimeoutError that has the model's `status`, or RestoredError if the store has lost what they have."""
        self._use(self._definition.watcher.wait_for, position, timeout)

    def status(self) -> ModelStatus:
        """Tells how the model is doing, even if no instance runs. Raises if the store or the database is down."""
        return self._use(self._definition.watcher.status)

    def skip(self, position: int) -> None:
        """Leaves out the event at `status().failed_at`, and records that. Raises ValueError for any other.

        If the commit of several events fails, `failed_at` is None, and any one of them can be left out."""
        self._use(self._definition.watcher.skip, position)

    def reset(self) -> None:
        """Makes the instances rebuild the tables in place: they run `setup` again, and begin at the first event."""
        self._use(self._definition.watcher.reset)

    def _use[T](self, operation: Callable[..., Operation[T]], *arguments: Any) -> T:
        table = self._definition.table()
        try:
            return self._run(operation(table, *arguments))  # type: ignore[no-any-return]
        finally:
            self._run(table.close())

    def _serve(self, instance: Instance) -> None:
        instance.loop.threads.add(threading.get_ident())
        try:
            self._run(instance.run())
        finally:
            self._run(instance.table.close())
            instance.end()

    def _cut_off(self, instance: Instance) -> None:
        """Ends an instance whose thread outlasts a shutdown. That thread runs on, and then rolls its batch back."""
        self._run(instance.await_cutoff())
        futures.wait([instance.done], ROLLBACK_S)
        instance.end()


class AsyncReadModel:
    """A read model in SQL, as `AsyncClient.read_model` returns it. It has the methods of ReadModel."""

    def __init__(
        self,
        run: Callable[[Operation[Any]], Coroutine[Any, Any, Any]],
        definition: Definition,
        tasks: set[asyncio.Task[None]],
    ) -> None:
        """`tasks` belongs to the client, and keeps running tasks alive."""
        self._run, self._definition, self._tasks = run, definition, tasks

    def start(self, *, stop: Stop | None = None) -> asyncio.Task[None]:
        """Runs an instance in a new task, until the client is closed, `stop` is set, or the task is cancelled.

        The task fails if it can't connect at first, the connection has autocommit, or the filter has changed."""
        asyncio.get_running_loop()  # raises before an instance is registered
        instance = self._definition.instance(stop)
        task = self._spawn(self._serve(instance))
        task.add_done_callback(lambda _: instance.end())  # a task that is cancelled at once never runs
        return task

    async def wait_for(self, position: Write = None, timeout: float = 5) -> None:
        """Returns once the tables have a write, or else all that is stored. Raises a TimeoutError with a `status`."""
        await self._use(self._definition.watcher.wait_for, position, timeout)

    async def status(self) -> ModelStatus:
        """Tells how the model is doing, even if no instance runs."""
        return await self._use(self._definition.watcher.status)

    async def skip(self, position: int) -> None:
        """Leaves out the event at `status().failed_at`, and records that."""
        await self._use(self._definition.watcher.skip, position)

    async def reset(self) -> None:
        """Makes the instances rebuild the tables in place."""
        await self._use(self._definition.watcher.reset)

    async def _use[T](self, operation: Callable[..., Operation[T]], *arguments: Any) -> T:
        table = self._definition.table()
        try:
            return await self._run(operation(table, *arguments))  # type: ignore[no-any-return]
        finally:
            await self._close(table)

    async def _serve(self, instance: Instance) -> None:
        """Runs the instance, and cancels its handler or its statement at a shutdown's cutoff."""
        try:
            async with asyncio.timeout(None) as limit:
                timer = self._spawn(self._cut_off(instance, limit))
                try:
                    await self._run(instance.run())
                finally:
                    timer.cancel()
        except TimeoutError:
            pass
        finally:
            await self._close(instance.table)
        instance.end()
        instance.done.result()

    async def _cut_off(self, instance: Instance, limit: asyncio.Timeout) -> None:
        await self._run(instance.await_cutoff())
        limit.reschedule(0)

    async def _close(self, table: Table) -> None:
        """Closes the connection in a task of its own, which a further cancellation doesn't interrupt."""
        if table.is_open:
            await asyncio.shield(self._spawn(self._run(table.close())))

    def _spawn(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        self._tasks.add(task := asyncio.create_task(coroutine))
        task.add_done_callback(self._tasks.discard)
        return task
