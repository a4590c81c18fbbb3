"""Tests what only Python's read models have: DB-API drivers and their settings, pools, threads, forks and asyncio.

test_library_models*.py have what all libraries share. Here the clients run in this process, on a shared store, and
`name` is a new category of streams. `define` makes a model of that category, whose table `seen` gets a row for each
event, and `seen(sql)` returns their payloads. `embedded` is a SQLite file, and `pg` a schema of PostgreSQL."""

import asyncio
import contextlib
import functools
import itertools
import os
import sqlite3
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import pytest
from databases import SQLite
from sierradb import AsyncClient, Client, Erasure, ModelTimeoutError, NewEvent, Query, RefusedError, UnavailableError
from support.node import wait_for
from support.timing import DEADLINE_S

pytest_plugins = ["databases"]
slow = pytest.mark.slow
CREATE = "CREATE TABLE IF NOT EXISTS seen (payload text)"


def insert(sql, event):
    return sql.execute(f"INSERT INTO seen VALUES ('{event.text}')")


def seen(sql):
    return sorted(payload for [payload] in sql.query("SELECT payload FROM seen"))


def connector(sql, *, is_async=False, **options):
    if sql.kind == "sqlite":
        driver = pytest.importorskip("aiosqlite") if is_async else sqlite3
        return functools.partial(driver.connect, sql.path, timeout=DEADLINE_S, **options)
    import psycopg  # only the slow tests pay for the import

    kind = psycopg.AsyncConnection if is_async else psycopg.Connection
    return functools.partial(kind.connect, sql.address("python"), **options)


def failing(model):
    return wait_for("the model fails", lambda: (status := model.status()).failure and status, every=0.02)


async def until(condition):
    async with asyncio.timeout(DEADLINE_S):
        while not await condition():
            await asyncio.sleep(0.02)


class Pool:
    """Lends connections as psycopg_pool does: `connection()` commits at its end, and the pool's own exit closes it."""

    def __init__(self, connect):
        self.connect, self.idle, self.lent, self.is_closed = connect, [], 0, False

    @contextlib.contextmanager
    def connection(self):
        connection = self.idle.pop() if self.idle else self.connect()
        self.lent += 1
        yield connection
        connection.commit()
        self.idle.append(connection)
        self.lent -= 1

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.is_closed = True


@pytest.fixture
def library():
    return Client


@pytest.fixture
def embedded(tmp_path):
    return SQLite(tmp_path / "models.db")


@pytest.fixture
def define(name):
    def make(db, connect, **options):
        handlers = {"setup": lambda sql: sql.execute(CREATE), "apply": insert, "erase": lambda sql, erasure: None}
        return db.read_model("seen-1", connect, **{"key": f"$ce-{name}"} | handlers | options)

    return make


@pytest.fixture
def add(db, name):
    return lambda *payloads: db.append(*(NewEvent(f"{name}-a", "Added", payload) for payload in payloads))


@pytest.fixture
def in_asyncio(store):
    """Returns a function that runs a coroutine function with an AsyncClient."""
    async def main(function):
        client = AsyncClient(*store.urls(), timeout=DEADLINE_S)
        try:
            await asyncio.wait_for(function(client), DEADLINE_S)
        finally:
            await client.shutdown(0)

    return lambda function: asyncio.run(main(function))


def test_a_late_call_of_another_thread_tears_the_model(db, define, embedded, add):
    """Nobody looks at the error of such a call, so the status must tell that its row is missing."""
    kept = []
    model = define(db, connector(embedded, check_same_thread=False), apply=lambda sql, _: kept.append(sql.connection))
    model.start()
    model.wait_for(add("a"), DEADLINE_S)
    with pytest.raises(RuntimeError, match="had returned"):
        kept[0].execute("INSERT INTO seen VALUES ('a')")
    wait_for("the model is torn", lambda: model.status().state == "torn", every=0.02)
    model.reset()
    model.wait_for(timeout=DEADLINE_S)


@slow
def test_a_late_call_of_another_task_tears_the_model(define, embedded, add, in_asyncio):
    async def main(client):
        kept = []
        model = define(client, connector(embedded, is_async=True), apply=lambda sql, _: kept.append(sql))
        model.start()
        await model.wait_for(add("a"), DEADLINE_S)
        with pytest.raises(RuntimeError, match="had returned"):
            await kept[0].execute("INSERT INTO seen VALUES ('a')")

        async def is_torn():
            return (await model.status()).state == "torn"

        await until(is_torn)

    in_asyncio(main)


def test_later_handlers_may_use_a_kept_connection(db, define, embedded, add):
    kept = []

    def apply(sql, event):
        kept.append(sql.connection)
        insert(kept[0], event)

    model = define(db, connector(embedded), apply=apply)
    model.start()
    for payload in "ab":
        model.wait_for(add(payload), DEADLINE_S)
    assert seen(embedded) == ["a", "b"]


def test_mistakes_are_named(db, define, embedded, name):
    """Each of these would otherwise drop a handler's work, read other events than were meant, or never return."""
    async def coroutine(*_):
        pass

    def generator(*_):
        yield

    connect = connector(embedded)
    for words, options in [("`async`", {"apply": coroutine}), ("`async`", {"erase": functools.partial(coroutine)}),
                           ("generator", {"setup": generator}), ("function as `apply`", {"apply": "INSERT"}),
                           ("list of strings as `types`", {"types": "Added"}), ("`match`", {"match": "a-*"}),
                           ("`tags`", {"tags": [1]}), ("`types`", {"types": None}), ("`stall`", {"stall": 0}),
                           ("no option `matches`", {"matches": []}), ("one key", {"key": ["$ce-a", "$ce-b"]}),
                           (r"reads \$all", {"key": "order-1"}), ("lacks `erase`", {"erase": None})]:
        with pytest.raises((TypeError, ValueError), match=words):
            define(db, connect, **options).start()
    with contextlib.closing(connect()) as connection, pytest.raises(TypeError, match="function that opens"):
        define(db, connection)
    with pytest.raises(TypeError, match="asynchronous"):
        define(db, coroutine).start()
    model = define(db, connect)
    for words, wrong in [("result of a write", lambda: model.wait_for([1])), ("result", lambda: model.wait_for(-1)),
                         ("timeout", lambda: model.wait_for(timeout=None)), ("failed_at", lambda: model.skip(None)),
                         ("no read model seen-1", model.reset), ("match=", lambda: next(db.project(["$ce-a"]))),
                         ("Query", lambda: next(db.read(name, types=["Added"]))),
                         ("Query", lambda: next(db.read(Query(name), match=["*"]))),
                         ("`types`", lambda: next(db.project("$all", types="Added")))]:
        with pytest.raises((TypeError, ValueError), match=words):
            wrong()
    assert embedded.query("SELECT * FROM sierradb_models") == []


@slow
def test_a_filter_that_the_server_refuses_leaves_no_row(db, define, embedded, add):
    """A row would refuse the corrected filter as a change."""
    assert isinstance(define(db, connector(embedded), match=[""]).start().exception(DEADLINE_S), RefusedError)
    model = define(db, connector(embedded), match=["*"])
    model.start()
    model.wait_for(add("a"), DEADLINE_S)


def test_the_ranges_of_an_erasure():
    assert Erasure("a", range(10**12), 1).ranges == [("a", 0, 10**12 - 1)]
    assert Erasure("a", [7, 0, 3, 4, 5, 9, 10], 1).ranges == [("a", 0, 0), ("a", 3, 5), ("a", 7, 7), ("a", 9, 10)]
    assert Erasure("a", range(0), 1).ranges == []


def test_an_erasure_has_below_and_all_its_versions(db, name):
    stream = f"{name}-1"
    db.append(*[NewEvent(stream, "E")] * 3)
    db.erase(stream, [1])
    db.erase(stream)
    items = [item for batch in db.project(f"$ce-{name}", follow=False) for item in batch.items]
    assert [(one.below, list(one.versions)) for one in items if isinstance(one, Erasure)] == [(0, [1]), (3, [0, 1, 2])]


@slow
def test_wait_for_takes_the_result_of_any_write(db, define, embedded, add, name):
    """Each has to wait for the held event, also a version that is taken for a position."""
    may_go_on, stream = threading.Event(), f"{name}-a"

    def apply(sql, event):
        assert event.text == "first" or may_go_on.wait(DEADLINE_S)
        insert(sql, event)

    model = define(db, connector(embedded), apply=apply)
    model.start()
    model.wait_for(add("first"), DEADLINE_S)
    held = add("held")
    decided = [db.decide(lambda view: NewEvent(stream, "Added", "once"), "id", scope=stream) for _ in range(2)]
    writes = [held, *decided, db.decide(lambda view: None), db.erase(stream, [0])]
    writes += [*(write.position for write in writes), held[0], str(held.position), None]
    for write in writes:
        with pytest.raises(ModelTimeoutError) as raised:
            model.wait_for(write, 0)
        assert raised.value.status.state == "behind"
    may_go_on.set()
    for write in writes:
        model.wait_for(write, DEADLINE_S)
    assert seen(embedded) == ["first", "held", "once"]


@slow
def test_an_outage_of_the_store_ends_a_wait_in_its_timeout(connect, define, embedded, lossy):
    """UnavailableError would tell the caller that its write isn't stored."""
    proxy, url = lossy
    proxy.forgotten = 10**6
    with pytest.raises(ModelTimeoutError) as raised:
        define(connect(url, routes=False), connector(embedded)).wait_for(timeout=0)
    assert raised.value.status is None and isinstance(raised.value.__cause__, UnavailableError)


def test_autocommit_is_refused(db, define, sql, add):
    add("a")
    option = {"isolation_level": None} if sql.kind == "sqlite" else {"autocommit": True}
    with pytest.raises(ValueError, match="autocommit"):
        define(db, connector(sql, **option)).start()
    assert sql.query("SELECT * FROM sierradb_models") == []


@slow
def test_autocommit_is_refused_in_asyncio(in_asyncio, define, sql):
    option = {"isolation_level": None} if sql.kind == "sqlite" else {"autocommit": True}

    async def main(db):
        with pytest.raises(ValueError, match="autocommit"):
            await define(db, connector(sql, is_async=True, **option)).start()
        with pytest.raises(TypeError, match="asynchronous"):
            define(Client(), connector(sql, is_async=True)).status()

    in_asyncio(main)


async def insert_later(sql, event):
    insert(sql, event)


def throwing(error):
    def apply(sql, event):
        raise error

    return apply


@slow
@pytest.mark.parametrize(("apply", "failure"), [
    (lambda sql, event: insert_later(sql, event), "TypeError"),
    (lambda sql, event: (insert(sql, event) for _ in [0]), "TypeError"),
    (throwing(type("Größe'; --" + "x" * 99, (Exception,), {})()), "Gr__e___--" + "x" * 54),
    (throwing(StopIteration()), "StopIteration"),
    (throwing(SystemExit()), "RuntimeError"),
    (throwing(RefusedError("NOPERM", "of the handler's own request", "")), "RefusedError"),
], ids=["coroutine", "generator", "odd name", "StopIteration", "exit", "refusal"])
def test_an_odd_handler_fails_only_its_event(db, define, embedded, add, apply, failure):
    model, position = define(db, connector(embedded), apply=apply), add("a").position
    ended = model.start()
    assert failing(model)[3:5] == (failure, position)
    model.skip(position)
    model.wait_for(position, DEADLINE_S)
    assert not ended.done()


async def insert_and_return(sql, event):
    return insert(sql, event)


async def insert_on_the_result(sql, event):
    insert(await sql.execute("SELECT 1"), event)


async def insert_on_the_connection(sql, event):
    insert(sql.connection, event)


async def insert_on_another_cursor(sql, event):
    async with sql.connection.cursor() as cursor:
        insert(cursor, event)


async def copy_later(sql, event):
    async with sql.copy("COPY seen FROM STDIN") as copy:
        copy.write_row([event.text])


async def never_stream(sql, event):
    sql.stream("INSERT INTO seen VALUES ('a') RETURNING payload")


OF_PSYCOPG = insert_on_the_connection, insert_on_another_cursor, copy_later, never_stream


@slow
@pytest.mark.parametrize(("sql", "apply"), [
    *itertools.product(["embedded", "pg"], [lambda sql, event: [insert(sql, event)].clear(), insert_later,
                                            insert_and_return, insert_on_the_result]),
    *itertools.product(["pg"], OF_PSYCOPG),
], indirect=["sql"])
def test_a_statement_that_is_not_awaited_fails_its_event(in_asyncio, define, sql, add, apply):
    """The statement never runs. A handler that awaits it, or a plain one that returns it, then gets the event."""
    position = add("a").position

    async def main(db):
        async def is_failing():
            return (await model.status())[3:5] == ("TypeError", position)

        model = define(db, connector(sql, is_async=True), apply=apply)
        task = model.start()
        await until(is_failing)
        task.cancel()
        define(db, connector(sql, is_async=True)).start()
        await model.wait_for(position, DEADLINE_S)

    in_asyncio(main)
    assert seen(sql) == ["a"]


@slow
def test_an_asynchronous_handler_can_query(in_asyncio, define, sql, add):
    async def apply(cursor, event):
        await cursor.execute("SELECT count(*) FROM seen")
        [[count]] = [row async for row in cursor]
        await cursor.execute(f"INSERT INTO seen VALUES ('{event.text}{count}')")

    async def main(db):
        model = define(db, connector(sql, is_async=True), apply=apply)
        model.start()
        await model.wait_for(add("a", "b"), DEADLINE_S)

    in_asyncio(main)
    assert seen(sql) == ["a0", "b1"]


@slow
def test_a_handler_can_use_all_of_psycopg(in_asyncio, define, pg, add):
    import psycopg
    from psycopg.sql import Literal

    async def apply(sql, event):
        assert isinstance(sql, psycopg.AsyncCursor) and isinstance(sql.connection, psycopg.AsyncConnection)
        async with sql.copy("COPY seen FROM STDIN") as copy:
            await copy.write_row(["copied"])
        async with sql.connection.transaction() as savepoint:
            await insert(sql, event)
            raise psycopg.Rollback(savepoint)
        [[text]] = [row async for row in sql.stream("SELECT 'streamed'")]
        async with sql.connection.pipeline(), psycopg.AsyncClientCursor(sql.connection) as cursor:
            await cursor.execute(f"INSERT INTO seen VALUES ({Literal(text).as_string(sql)})")
        await asyncio.gather(insert(sql.connection, event), asyncio.create_task(insert(sql, event)))

    async def main(db):
        model = define(db, connector(pg, is_async=True), apply=apply)
        model.start()
        await model.wait_for(add("a"), DEADLINE_S)

    in_asyncio(main)
    assert seen(pg) == ["a", "a", "copied", "streamed"]


@slow
def test_a_blocking_driver_in_asyncio_works_with_a_warning(in_asyncio, define, embedded, add, caplog):
    async def main(db):
        model = define(db, connector(embedded))
        model.start()
        await model.wait_for(add("a"), DEADLINE_S)

    in_asyncio(main)
    assert seen(embedded) == ["a"] and caplog.text.count("blocks the event loop") == 1


@slow
def test_a_cancellation_rolls_back_and_closes(in_asyncio, define, sql, add):
    """It hits an instance inside its batch, a wait, and an instance that hasn't begun. No failure is recorded."""
    opened, connect = [], connector(sql, is_async=True)

    async def main(db):
        async def remember():
            opened.append(connection := await connect())
            return connection

        async def apply(cursor, event):
            await insert(cursor, event)
            is_inside.set()
            await asyncio.Future()

        async def has_connected():
            return len(opened) == 2

        is_inside, model = asyncio.Event(), define(db, remember, apply=apply)
        tasks = [model.start()]
        add("a")
        await is_inside.wait()
        tasks.append(asyncio.create_task(model.wait_for(timeout=DEADLINE_S)))
        await until(has_connected)
        tasks.append(model.start())
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        assert all(task.cancelled() for task in tasks) and (await model.status()).failure is None
        assert await db.shutdown(DEADLINE_S)

    in_asyncio(main)
    assert seen(sql) == [] and all(one.closed if sql.kind != "sqlite" else not one._running for one in opened)


@slow
def test_a_setup_that_commits_and_fails_runs_again(db, define, embedded, add):
    """`executescript` commits first. That needs no reset, since `setup` begins from nothing."""
    scripts = [f"{CREATE}; A TYPO"]
    model = define(db, connector(embedded), setup=lambda sql: sql.executescript(scripts[-1]))
    model.start()
    assert failing(model).failure == "OperationalError"
    scripts.append(CREATE)
    model.wait_for(add("a"), DEADLINE_S)
    assert seen(embedded) == ["a"]


@slow
def test_a_setup_that_commits_and_is_overtaken_makes_all_begin_anew(db, define, embedded, add):
    """Its commit has given up the lock. After a reset, it empties the table that another instance has filled."""
    is_unlocked, may_go_on, has_emptied = threading.Event(), threading.Event(), threading.Event()

    def setup(sql):
        sql.executescript(CREATE)
        is_first = not is_unlocked.is_set()
        is_unlocked.set()
        assert not is_first or may_go_on.wait(DEADLINE_S)
        sql.executescript("DELETE FROM seen")
        if is_first:
            has_emptied.set()

    late, other = (define(db, connector(embedded), setup=setup) for _ in range(2))
    late.start()
    assert is_unlocked.wait(DEADLINE_S)
    other.reset()
    other.start()
    other.wait_for(add("a"), DEADLINE_S)
    may_go_on.set()
    assert has_emptied.wait(DEADLINE_S)
    wait_for("the row is back", lambda: seen(embedded) == ["a"], every=0.02)


@slow
def test_a_commit_after_a_rollback_doubles_nothing(db, define, sql, add):
    """The rollback has taken the mark away, so the next handler's commit wouldn't show, and each retry would add its
    row again. In sqlite3, `with connection:` does both."""
    def apply(cursor, event):
        insert(cursor, event)
        cursor.connection.rollback() if event.text == "a" else cursor.connection.commit()

    add("a", "b")
    model = define(db, connector(sql), apply=apply)
    model.start()
    assert failing(model).failure == "RuntimeError" and seen(sql) == []


def roll_back_by_a_statement(cursor):
    cursor.execute("ROLLBACK")


def roll_back_through_the_result(cursor):
    cursor.execute("SELECT 1").connection.rollback()


def roll_back_by_a_block(cursor):
    with contextlib.suppress(KeyError), cursor.connection:
        raise KeyError


def roll_back_by_a_commit(cursor):
    with contextlib.suppress(Exception):
        cursor.execute("A TYPO")
    cursor.connection.commit()


@slow
@pytest.mark.parametrize(("sql", "roll_back"), [
    *itertools.product(["embedded", "pg"], [roll_back_by_a_statement, roll_back_through_the_result]),
    ("embedded", roll_back_by_a_block), ("pg", roll_back_by_a_commit),
], indirect=["sql"])
def test_no_kind_of_rollback_lets_its_handler_commit(db, define, sql, add, roll_back):
    def apply(cursor, event):
        roll_back(cursor)
        insert(cursor, event)
        cursor.connection.commit()

    add("a")
    model = define(db, connector(sql), apply=apply)
    model.start()
    assert failing(model).failure == "RuntimeError" and seen(sql) == []


@slow
def test_an_attached_database_keeps_its_own_row(db, define, embedded, add, tmp_path):
    def connect():
        connection = connector(own)()
        connection.execute("ATTACH ? AS other", [str(embedded.path)])
        return connection

    own, position = SQLite(tmp_path / "own.db"), add("a")
    define(db, connector(embedded)).start()
    define(db, connector(embedded)).wait_for(position, DEADLINE_S)
    model = define(db, connect)
    assert model.status().state == "behind"
    model.start()
    model.wait_for(position, DEADLINE_S)
    assert seen(own) == seen(embedded) == ["a"]


@slow
def test_a_deferred_key_of_sqlite_fails_only_its_event(db, define, embedded, add):
    """Unlike PostgreSQL, SQLite keeps the transaction open when its commit fails."""
    def connect():
        connection = connector(embedded)()
        connection.execute("PRAGMA foreign_keys = ON")
        return connection

    embedded.query("CREATE TABLE allowed (payload text PRIMARY KEY)")
    embedded.query("INSERT INTO allowed VALUES ('a')")
    embedded.query("CREATE TABLE seen (payload text REFERENCES allowed DEFERRABLE INITIALLY DEFERRED)")
    _, bad, last = add("a"), add("bad").position, add("a")
    model = define(db, connect)
    model.start()
    assert failing(model).failed_at == bad and seen(embedded) == ["a"]
    model.skip(bad)
    model.wait_for(last, DEADLINE_S)
    assert seen(embedded) == ["a", "a"]


def test_a_wait_gives_its_timeout_to_an_exhausted_pool(db, define):
    class Exhausted:
        putconn = None

        def connection(self, timeout=None):
            timeouts.append(timeout)
            raise ConnectionError

    timeouts = []
    with pytest.raises(ModelTimeoutError):
        define(db, Exhausted().connection).wait_for(timeout=0)
    assert timeouts == [1]


@slow
def test_threads_use_and_close_their_own_sqlite_connections(db, define, embedded, add):
    """sqlite3 refuses any call from another thread, so `close` counts only if it has succeeded."""
    class Counted(sqlite3.Connection):
        def close(self):
            super().close()
            closed.append(self)

    def connect():
        opened.append(connection := connector(embedded, factory=Counted)())
        return connection

    def read_own_write(number):
        model.wait_for(add(str(number)), DEADLINE_S)
        assert str(number) in seen(embedded)

    opened, closed, model = [], [], define(db, connect)
    model.start()
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(read_own_write, range(24)))
    assert db.shutdown(DEADLINE_S) and set(opened) == set(closed)


@dataclass
class Point:
    x: int


@slow
@pytest.mark.parametrize("factory", ["dict", "first", "class"])
def test_row_factories_apply_only_to_handlers(db, define, sql, add, factory):
    def connect():
        connection = connector(sql)()
        if sql.kind == "sqlite":
            connection.text_factory = bytes
            connection.row_factory = {"dict": lambda _, row: {"x": row[0]}, "first": lambda _, row: row[0],
                                      "class": lambda _, row: Point(*row)}[factory]
        else:
            from psycopg import rows

            connection.row_factory = {"dict": rows.dict_row, "first": rows.scalar_row,
                                      "class": rows.class_row(Point)}[factory]
        return connection

    found = []
    model = define(db, connect, apply=lambda sql, event: found.append(sql.execute("SELECT 7 AS x").fetchone()))
    model.start()
    model.wait_for(add("a"), DEADLINE_S)
    assert found == [{"dict": {"x": 7}, "first": 7, "class": Point(7)}[factory]] and model.status().state == "current"


@slow
def test_a_pool_gets_its_connections_back_as_they_were(db, define, pg, add):
    """The pool commits what it gets back, so the failed batch must have been rolled back before."""
    def apply(sql, event):
        insert(sql, event)
        assert event.text == "good"

    pool = Pool(connector(pg))
    for wrong in pool, lambda: pool:
        with pytest.raises(TypeError, match="pool.connection"):
            define(db, wrong).start()
    model = define(db, pool.connection, apply=apply)
    model.start()
    model.wait_for(add("good"), DEADLINE_S)
    add("bad")
    failing(model)
    assert db.shutdown(DEADLINE_S) and seen(pg) == ["good"] and (pool.lent, pool.is_closed) == (0, False)
    for connection in pool.idle:
        with connection:
            assert connection.execute("SHOW idle_in_transaction_session_timeout").fetchone() == ("0",)


@slow
def test_a_connection_that_others_use_is_refused(db, define, pg, add):
    """A rollback by the library would undo the SET, or the application's own work."""
    with contextlib.closing(connector(pg)()) as shared:
        model = define(db, lambda: shared)
        shared.execute("SET search_path = public")
        with pytest.raises(ValueError, match="within a transaction"):
            model.start()
        assert shared.execute("SHOW search_path").fetchone() == ("public",)
        shared.rollback()
        model.start()
        for refused in model.status, model.wait_for, define(db, lambda: shared).start:
            with pytest.raises(ValueError, match="in use"):
                refused()
        define(db, connector(pg)).wait_for(add("a"), DEADLINE_S)
        assert db.shutdown(DEADLINE_S) and seen(pg) == ["a"]


@slow
def test_waits_share_one_connection(db, connect, define, pg, add):
    """It is replaced when the server has dropped it, and closed with its client."""
    def count():
        opened.append(connection := connector(pg)())
        return connection

    opened, waiter = [], connect()
    model, position = define(waiter, count), add("a").position
    with ThreadPoolExecutor(20) as threads:
        waits = [threads.submit(model.wait_for, position, DEADLINE_S) for _ in range(20)]
        define(db, connector(pg)).start()
        assert [wait.result() for wait in waits] == [None] * 20 and len(opened) == 1
    assert db.shutdown(DEADLINE_S)
    pg.terminate_sessions()
    wait_for("no connection is left", lambda: not pg.count_sessions("true"))
    assert model.status().state == "current" and len(opened) == 2
    waiter.close()
    assert all(connection.closed for connection in opened)


@slow
def test_a_forked_process_waits_on_its_own_connection(db, define, pg, add):
    """The child neither uses nor closes the parent's idle connection, and its shutdown stops no instance."""
    def count():
        opened.append(os.getpid())
        return connector(pg)()

    opened, model = [], define(db, count)
    ended = model.start()
    model.wait_for(add("a"), DEADLINE_S)
    if not (child := os.fork()):
        try:
            model.wait_for(add("b"), DEADLINE_S)
            os._exit(not (opened[-1] == os.getpid() and db.shutdown(DEADLINE_S)))
        finally:
            os._exit(2)
    assert os.waitpid(child, 0)[1] == 0
    model.wait_for(add("c"), DEADLINE_S)
    assert seen(pg) == ["a", "b", "c"] and len(opened) == 2 and not ended.done()
