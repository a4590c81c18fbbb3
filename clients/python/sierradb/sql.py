"""Uses the application's own SQL driver, through the calls of DB-API that sqlite3, psycopg and aiosqlite share.

Each call of the driver is a Call effect, whose result the asyncio client awaits. So one logic serves blocking and
asynchronous drivers. A cancellation closes a generator, which can't yield any more, so whoever runs an operation must
close its Link afterwards.

A Link is one open connection. A Database makes links with the application's `connect`, and keeps at most one of them
idle, since connecting to a server takes longer than a wait for a read model. A lender is a context manager that lends a
pool's connection, such as the result of psycopg_pool's `pool.connection()`."""

import contextlib
import functools
import inspect
import os
from collections.abc import Callable, Mapping
from typing import Any
from weakref import WeakValueDictionary

from .effects import Call, Operation
from .errors import MisuseError
from .session import Session

CONNECTION_METHODS = "cursor", "commit", "rollback", "close"
LIBPQ_IDLE, LIBPQ_INTRANS, LIBPQ_INERROR = 0, 2, 3  # its statuses of a transaction


def call(function: Callable[..., Any], *arguments: Any) -> Operation[Any]:
    """Calls a function of the driver, and returns its result."""
    return (yield Call(function, None, arguments))


class Link:
    """One open connection, with a cursor for the library's own statements."""

    def __init__(self, database: Database, connection: Any, lender: Any) -> None:
        self.database, self.connection, self.lender = database, connection, lender
        self.is_sqlite = hasattr(connection, "executescript")
        self._libpq = getattr(connection, "pgconn", None) or getattr(connection, "info", None)  # of psycopg 3 or 2
        self.schema: str | None = None  # the current one as SQL, once it is known. Empty if the database doesn't tell.
        self._cursor: Any = None

    def is_idle(self) -> bool:
        """Tells whether the driver says that no transaction is open."""
        if self.is_sqlite:
            return not getattr(self.connection, "in_transaction", True)
        return getattr(self._libpq, "transaction_status", None) == LIBPQ_IDLE  # inlined, since each statement asks

    def is_aborted(self) -> bool:
        """Tells whether PostgreSQL has aborted the open transaction."""
        return self.libpq_status() == LIBPQ_INERROR

    def libpq_status(self) -> int | None:
        """Returns the status of the transaction, or None unless the driver uses PostgreSQL's libpq."""
        return getattr(self._libpq, "transaction_status", None)

    def execute(self, statement: str) -> Operation[int]:
        """Executes a statement without parameters, and returns the number of rows that it has changed."""
        if self._cursor is None:
            self._cursor = yield from call(self.connection.cursor)
            # The application's row factory may make objects of its own classes, or keep only the first column.
            if self.is_sqlite:
                self._cursor.row_factory = None
            elif hasattr(self._cursor, "pgresult"):
                self._cursor.row_factory = lambda _: tuple
        yield from call(self._cursor.execute, statement)
        return int(self._cursor.rowcount)

    def select(self, statement: str) -> Operation[list[list[Any]]]:
        """Returns a query's rows, and ends its transaction. A rollback would drop psycopg's prepared statements."""
        yield from self.execute(statement)
        found = yield from call(self._cursor.fetchall)
        yield from self.commit()
        rows = (row.values() if isinstance(row, Mapping) else row for row in found)
        return [[value.decode() if isinstance(value, bytes) else value for value in row] for row in rows]

    def commit(self) -> Operation[None]:
        """Commits the transaction."""
        yield from call(self.connection.commit)

    def rollback(self) -> Operation[None]:
        """Rolls the transaction back. Raises the driver's error if the connection is lost."""
        yield from call(self.connection.rollback)

    def close(self) -> Operation[None]:
        """Rolls back, and closes the connection or returns it to its pool. It raises no error."""
        self.database.forget(self)
        is_intact = False
        with contextlib.suppress(Exception):
            yield from self.rollback()
            is_intact = True
        with contextlib.suppress(Exception):
            if not (self.lender and is_intact):
                yield from call(self.connection.close)
        with contextlib.suppress(Exception):
            if self.lender:
                yield from call(getattr(self.lender, "__aexit__", None) or self.lender.__exit__, None, None, None)


class Links:
    """The open links of one client, by the identity of their connections."""

    def __init__(self, session: Session, *, is_async: bool) -> None:
        self.session, self.is_async = session, is_async
        self.open: WeakValueDictionary[int, Link] = WeakValueDictionary()
        self.is_closed = False

    def close(self) -> Operation[None]:
        """Closes the idle links. From now on, no link is kept."""
        self.is_closed = True
        for reference in self.open.valuerefs():
            if (link := reference()) and (idle := link.database.take_idle()):
                yield from idle.close()


class Database:
    """The database of one read model. Threads share it without a lock, since a dictionary's `pop` is atomic."""

    def __init__(self, links: Links, connect: Callable[[], Any]) -> None:
        if not callable(connect) or hasattr(connect, "cursor"):
            raise MisuseError(
                f"expected a function that opens a connection, such as `lambda: psycopg.connect(dsn)` or "
                f"`pool.connection`, not a {type(connect).__name__}"
            )
        self.links, self._connect = links, connect
        is_of_pool = hasattr(getattr(connect, "__self__", None), "putconn")
        self._takes_timeout = is_of_pool and "timeout" in inspect.signature(connect).parameters
        self._idle: dict[int, Link] = {}  # by process, because a forked one must neither use nor close its parent's

    def connect(self, timeout_s: float | None = None) -> Operation[Link]:
        """Opens a link. A connection that is refused stays untouched, since the application may be using it.

        Only a method of psycopg's pool can be given the timeout."""
        options = {"timeout": timeout_s} if timeout_s and self._takes_timeout else {}
        connection = yield from call(functools.partial(self._connect, **options))
        is_async = self.links.is_async
        lender: Any = None
        if not is_async and (inspect.isawaitable(connection) or hasattr(connection, "__aenter__")):
            if inspect.iscoroutine(connection):
                connection.close()
            raise MisuseError("`connect` is asynchronous: use a blocking SQL driver, or else AsyncClient")
        # A pool is a context manager too, whose exit would close it. Only contextlib's are taken for lenders.
        if isinstance(connection, contextlib.ContextDecorator | contextlib.AsyncContextDecorator):
            lender = connection
            connection = yield from call(getattr(lender, "__aenter__", None) or lender.__enter__)
        if not all(hasattr(connection, name) for name in CONNECTION_METHODS):
            raise MisuseError(
                f"`connect` must return one DB-API connection, not a {type(connection).__name__}. For a pool of "
                "psycopg's, pass `pool.connection`"
            )
        link = Link(self, connection, lender)
        if self.links.open.setdefault(id(connection), link) is not link:
            raise MisuseError("`connect` has returned a connection that is in use: it must open a new one each time")
        if link.libpq_status() in (LIBPQ_INTRANS, LIBPQ_INERROR):  # sqlite3's autocommit=False always keeps one open
            self.forget(link)
            raise MisuseError("`connect` has returned a connection within a transaction: commit what it has executed")
        if is_async and not inspect.iscoroutinefunction(connection.commit):
            self.links.session.warn_once("a read model blocks the event loop: use an asynchronous SQL driver")
        return link

    def take_idle(self) -> Link | None:
        """Returns the idle link, if there is one. Its connection may have been lost meanwhile."""
        return self._idle.pop(os.getpid(), None)

    def keep(self, link: Link) -> bool:
        """Keeps a link for the next call, and returns whether it has done so.

        A pool's connection must go back. One of SQLite belongs to its thread, and aiosqlite's would block the exit."""
        is_worth_keeping = not (link.lender or link.is_sqlite or self.links.is_closed)
        return is_worth_keeping and self._idle.setdefault(os.getpid(), link) is link

    def forget(self, link: Link) -> None:
        """Allows `connect` to return this link's connection again, as a pool does."""
        self.links.open.pop(id(link.connection), None)
