"""Stands between a read model's handlers and the SQL driver, so that none of their statements is lost or doubled.

A batch's transaction has a mark in the model's row, which a handler's commit makes visible. A rollback removes the
mark, so a commit after it would store rows that each retry stores again. The guard therefore refuses every call after a
rollback. It also notices an asynchronous call that isn't awaited: that never runs, and the checkpoint would pass its
event all the same.

A call is late if another thread or task makes it after the batch's last handler. It is refused, since it would be
outside the transaction, and is reported if the batch goes on to its commit.

A handler gets its cursor as a Guarded object, and so each cursor, connection and COPY that it reaches from there."""

import asyncio
import inspect
import threading
from collections.abc import Awaitable, Callable, Coroutine, Generator
from typing import Any

from .discretion import own_error
from .sql import Link

COMMITS = "commit", "executescript"
PENDING_METHODS = "__await__", "__aenter__", "__anext__"


class Guard:
    """Watches the handlers of one batch."""

    def __init__(self, link: Link) -> None:
        self._link, self._is_async = link, link.database.links.is_async
        self._has_committed = self._has_rolled_back = False
        self.may_have_committed = False  # Some handler has begun a call that commits.
        self._coroutines: list[tuple[Any, Any]] = []  # each as the handler has it, and as the driver has made it
        self._pending: list[Pending] = []
        self._runner, self._has_ended = self._caller(), False
        self._on_late: Callable[[Exception], None] | None = None

    def wrap(self, value: Any) -> Any:
        """Guards a cursor, a connection or a COPY. Any other value is returned as it is."""
        kind = type(value)
        is_of_driver = hasattr(kind, "fetchone") or hasattr(kind, "rollback") or hasattr(kind, "write_row")
        return Guarded(self, value) if is_of_driver else value

    def end_handler(self) -> bool:
        """Raises if the handler has ended or aborted the transaction, or hasn't awaited a call.

        Returns whether it has committed."""
        while self._coroutines:
            outer, inner = self._coroutines.pop()
            if outer.cr_frame:  # A coroutine that has ended has no frame.
                outer.close()
                inner.close()
                advice = f"the handler hasn't awaited {inner.__name__}: make it `async`, and add `await`"
                raise own_error(TypeError(advice))
        while self._pending:
            if not (pending := self._pending.pop()).is_used:
                raise own_error(TypeError(f"the handler hasn't awaited, entered or read the result of {pending.name}"))
        self._check()
        if self._link.is_aborted():  # The next handler would fail for it.
            advice = "the handler has caught an error that has aborted the transaction: use a savepoint"
            raise own_error(RuntimeError(advice))
        has_committed, self._has_committed = self._has_committed, False
        return has_committed

    def end_batch(self, on_late: Callable[[Exception], None] | None) -> None:
        """Refuses late calls from now on. `on_late` gets the error of the first. Further calls do nothing."""
        if not self._has_ended:
            self._on_late, self._has_ended = on_late, True

    def method(self, owner: Guarded, function: Callable[..., Any], name: str) -> Callable[..., Any]:
        """Returns a driver's method as a handler may call it."""
        target, commits = owner.__wrapped__, name in COMMITS

        def end(result: Any) -> Any:
            self._has_committed |= commits
            return owner if result is target else self.wrap(result)

        async def finish(coroutine: Coroutine[Any, Any, Any]) -> Any:
            return end(await coroutine)

        def call(*arguments: Any, **options: Any) -> Any:
            if self._has_ended and name != "close":
                self._refuse_late()
            if name == "rollback":
                self._has_rolled_back = True
            elif name != "close":
                if commits and self._link.is_aborted():  # PostgreSQL would answer the commit by a rollback.
                    self._has_rolled_back = True
                self._check()
                self.may_have_committed |= commits
            result = function(*arguments, **options)
            if self._has_ended and name != "close":  # The batch may have ended during the call.
                self._refuse_late()
            if result is target and not commits:
                return owner
            if self._is_async:
                if inspect.iscoroutine(result):
                    self._coroutines.append((outer := finish(result), result))
                    return outer
                if not hasattr(result, "execute") and any(hasattr(result, one) for one in PENDING_METHODS):
                    self._pending.append(pending := Pending(result, name, end))
                    return pending
            return end(result)

        return call

    def _caller(self) -> object:
        """Returns the running task, or else the thread."""
        try:
            return asyncio.current_task() if self._is_async else threading.current_thread()
        except RuntimeError:  # This thread has no event loop.
            return None

    def _refuse_late(self) -> None:
        """Raises unless a later handler of the instance makes the call, on an object that it has kept."""
        if self._caller() is not self._runner:
            advice = "`sql` was used after its handler had returned: wait for all its statements"
            error = own_error(RuntimeError(advice))
            on_late, self._on_late = self._on_late, None
            if on_late:
                on_late(error)
            raise error

    def _check(self) -> None:
        if self._has_rolled_back or (not self._has_committed and self._link.is_idle()):
            self._has_rolled_back = True
            advice = "a handler has ended the batch's transaction: it must neither commit nor roll back"
            raise own_error(RuntimeError(advice))


class Guarded:
    """Stands for an object of the driver, also for `isinstance`."""

    __wrapped__: Any
    _guard: Guard

    def __init__(self, guard: Guard, target: Any) -> None:
        vars(self).update(_guard=guard, __wrapped__=target)

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return type(self.__wrapped__)

    def __getattr__(self, name: str) -> Any:
        found = getattr(self.__wrapped__, name)
        if getattr(found, "__self__", None) is not self.__wrapped__:
            return self._guard.wrap(found)
        vars(self)[name] = method = self._guard.method(self, found, name)  # The next call skips this lookup.
        return method

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self.__wrapped__, name, value)

    def __iter__(self) -> Any:
        return iter(self.__wrapped__)

    def __next__(self) -> Any:
        return next(self.__wrapped__)

    def __aiter__(self) -> Any:
        return aiter(self.__wrapped__)

    def __anext__(self) -> Any:
        return anext(self.__wrapped__)

    def __enter__(self) -> Any:
        return self._guard.wrap(self.__wrapped__.__enter__())

    def __exit__(self, *error: Any) -> Any:
        return self._exit(self.__wrapped__.__exit__, error)

    async def __aenter__(self) -> Any:
        return self._guard.wrap(await self.__wrapped__.__aenter__())

    def __aexit__(self, *error: Any) -> Any:
        return self._exit(self.__wrapped__.__aexit__, error)

    def _exit(self, function: Callable[..., Any], error: tuple[Any, ...]) -> Any:
        """Ends a `with` block. That of a connection commits, or rolls back after an error."""
        effect = "close" if not hasattr(self.__wrapped__, "commit") else "rollback" if error[0] else "commit"
        return self._guard.method(self, function, effect)(*error)


class Pending:
    """Stands for a result that does nothing until it is awaited, entered or iterated, such as that of `copy`."""

    def __init__(self, target: Any, name: str, wrap: Callable[[Any], Any]) -> None:
        self._target, self.name, self._wrap = target, name, wrap
        self.is_used = False

    def __getattr__(self, name: str) -> Any:
        return getattr(self._target, name)

    def __await__(self) -> Generator[Any, None, Any]:
        return self._use(self._target).__await__()

    def __aenter__(self) -> Awaitable[Any]:
        return self._use(self._target.__aenter__())

    def __aexit__(self, *error: Any) -> Any:
        return self._target.__aexit__(*error)

    def __aiter__(self) -> Pending:
        return self

    def __anext__(self) -> Awaitable[Any]:
        return self._use(anext(self._target))

    async def _use(self, awaitable: Awaitable[Any]) -> Any:
        self.is_used = True
        return self._wrap(await awaitable)
