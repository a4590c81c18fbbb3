"""Runs the sample read model in Python's conformance driver (clients/SCENARIOS.md, "Read models"). It asserts nothing.

The handlers live in the suite. `ask` announces a handler's call, and returns the steps that the suite wants it to take.
The blocking client uses sqlite3 and psycopg, and the asyncio client aiosqlite and psycopg's AsyncConnection. Only the
scenarios that need a SQL driver pay for its import."""

import asyncio
import functools
import sqlite3

from driven import Driven
from sierradb import Codec

ROLES = "setup", "apply", "erase"


class SampleError(Exception):
    pass


class Strange(BaseException):
    def __str__(self):
        raise self


class Model:
    """A model of the blocking client. Each run has a definition of its own, whose handlers belong to that call."""

    def __init__(self, db, name, database, handlers=True, forgets=False, **options):
        self.db, (self.kind, self.address) = db, database
        self.roles = (ROLES + ("forget",) * forgets) * handlers
        self.define = functools.partial(self.client().read_model, name, self.connect, **options)
        self.model = self.define()

    def client(self):
        return self.db

    def connect(self):
        if self.kind == "sqlite":
            return sqlite3.connect(self.address)
        import psycopg

        return psycopg.connect(self.address)

    def run(self, ask, stop):
        ended = self.with_handlers(ask).start(stop=stop)
        ask("started")
        ended.result()

    def with_handlers(self, ask):
        return self.define(**{role: functools.partial(self.handle, ask, role) for role in self.roles})

    def handle(self, ask, role, sql, *item):
        for step in ask(role, *item):
            try:
                take(sql, sql.connection, item, *step)
            except Exception:
                if step[0] != "swallow":
                    raise

    def result(self, value):
        return value

    def call(self, method, *args, **options):
        try:
            result = self.result(getattr(self.model, method)(*args, **options))
        except TimeoutError as error:
            result = error.status
            if result is None:
                raise
        return result and result._asdict()


class AsyncModel(Model):
    def client(self):
        return self.db.client

    async def connect(self):
        if self.kind == "sqlite":
            import aiosqlite

            return await aiosqlite.connect(self.address)
        import psycopg

        return await psycopg.AsyncConnection.connect(self.address)

    def run(self, ask, stop):
        async def serve():
            # The task doesn't show when it has made its first connection, but its instance does.
            model = self.with_handlers(ask)
            instance = model._definition.instance(stop)
            instance.started.add_done_callback(lambda _: ask("started"))
            model._definition.instance = lambda _: instance
            await model.start(stop=stop)

        self.result(serve())

    async def handle(self, ask, role, sql, *item):
        connection = sql._conn if self.kind == "sqlite" else sql.connection  # aiosqlite's `connection` is sqlite3's
        for step in await asyncio.to_thread(ask, role, *item):
            try:
                if (pending := take(sql, connection, item, *step)) is not None:
                    await pending
            except Exception:
                if step[0] != "swallow":
                    raise

    def result(self, value):
        return asyncio.run_coroutine_threadsafe(value, self.db.loop).result()


def take(sql, connection, item, step, text=None):
    """Takes one step. With an asynchronous SQL driver, the result must be awaited."""
    match step:
        case "sql" | "swallow":
            return sql.execute(text)
        case "commit" | "rollback":
            return getattr(connection, step)()
        case "decode":
            Codec(type(item[0].type, (), {})).decode(item[0])
            return None
    raise SampleError(text) if step == "throw" else Strange


def define(db, *args, **options):
    return (AsyncModel if isinstance(db, Driven) else Model)(db, *args, **options)
