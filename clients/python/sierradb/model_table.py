"""Reads and changes a read model's row in the table `sierradb_models`, which is the model's only state.

All libraries use the same table and values. The row's checkpoint is "new" until `setup` has run, and then the store's
full checkpoint. Within a batch's transaction it is a mark: "torn-" and a random text. Only a handler's own commit can
make a mark visible to others. The source is a digest of the model's key and filter. `forgets` is 1 if the
instance that ran `setup` had the handler `forget`. Only instances that agree with that may go on.

The table is the one in the connection's current schema, where `setup` creates the model's tables too. Each statement
names that schema, since a bare name would also find the table of a later one in the search path.

The statements have no parameters, whose syntax differs between drivers. `literal` admits only text that needs no
escaping. The methods are generators, whose driver calls the application's SQL driver."""

import contextlib
import os
import re
import time
from typing import Any, NamedTuple

from .discretion import own_error
from .effects import Operation
from .errors import MisuseError
from .projecting import position_of
from .sql import Database, Link

CREATE = """CREATE TABLE IF NOT EXISTS {} (name varchar(64) PRIMARY KEY, source varchar(64),
    checkpoint varchar(128), moved_ms bigint, failure varchar(128), failed_at bigint, skipped text, forgets integer)"""
CURRENT_SCHEMA = "SELECT pg_catalog.quote_ident(current_schema())"
LATER_SCHEMAS = """SELECT quote_ident(nspname) FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
    WHERE relname = 'sierradb_models' AND nspname = ANY(current_schemas(false)) AND nspname <> current_schema()
    AND has_table_privilege(pg_class.oid, 'SELECT')"""
NEW, MARK = "new", "torn-"
NO_FAILURE = "failure = NULL, failed_at = NULL"
NAME_CHARACTERS, NAME_LENGTH_MAX = r"A-Za-z0-9_.@\-", 64
LITERAL = re.compile(f"[ {NAME_CHARACTERS}]*")
POSTGRESQL_MS_MAX = 2**31 - 1


def literal(text: str) -> str:
    """Returns a string as SQL. Only a row that somebody has edited can have one that is refused."""
    if not LITERAL.fullmatch(text):
        raise MisuseError("a row of sierradb_models has a value that no library writes: call `reset`")
    return f"'{text}'"


def class_of(error: BaseException) -> str:
    """Returns the name of an error's class, in characters that `literal` admits."""
    return re.sub(f"[^{NAME_CHARACTERS}]", "_", type(error).__name__)[:NAME_LENGTH_MAX] or "_"


class Row(NamedTuple):
    """A model's row. `moved_ms` is when its checkpoint last moved, and `skipped` has positions between spaces."""

    source: str = ""
    checkpoint: str = NEW
    moved_ms: int = 0
    failure: str | None = None
    failed_at: int | None = None
    skipped: str = ""
    forgets: int | None = None

    @property
    def is_new(self) -> bool:
        """Tells whether `setup` has yet to run."""
        return self.checkpoint == NEW

    @property
    def is_torn(self) -> bool:
        """Tells whether a handler has committed a part of a batch."""
        return self.checkpoint.startswith(MARK)

    @property
    def position(self) -> int:
        """The position up to which the tables are known to have all events."""
        return 0 if self.is_new or self.is_torn else position_of(self.checkpoint)

    @property
    def skips(self) -> list[int]:
        """The positions of the skipped events."""
        return list(map(int, self.skipped.split()))


class Table:
    """One caller's access to a model's row. `read` connects, and the caller must run `close` in the end."""

    def __init__(self, database: Database, name: str, source: str, stall_s: float) -> None:
        self._database, self._name, self._source = database, name, source
        self._where = f"WHERE name = {literal(name)}"
        stall_ms = min(max(round(1000 * stall_s), 1), POSTGRESQL_MS_MAX)
        self._limit = f"SET LOCAL idle_in_transaction_session_timeout = {stall_ms}"
        self._has_limit: bool | None = None  # None until the link has been asked
        self._link: Link | None = None

    @property
    def is_open(self) -> bool:
        """Tells whether there is a link to close."""
        return self._link is not None

    @property
    def link(self) -> Link:
        """The open link."""
        assert self._link
        return self._link

    @property
    def _table(self) -> str:
        return f"{self.link.schema}.sierradb_models" if self.link.schema else "sierradb_models"

    def connect(self, timeout_s: float | None = None) -> Operation[None]:
        """Opens a new link."""
        self._link = yield from self._database.connect(timeout_s)

    def read(self, timeout_s: float | None = None) -> Operation[Row | None]:
        """Returns the row, or None if the model has never run. No transaction stays open.

        The timeout limits the wait for a pool's connection."""
        if not self._link and (idle := self._database.take_idle()):
            self._link = idle
            try:
                return (yield from self._select())
            except Exception:  # The server may have dropped the idle connection.
                yield from self.close()
        if not self._link:
            yield from self.connect(timeout_s)
        return (yield from self._select())

    def release(self) -> Operation[None]:
        """Lets others use the link until the next `read`. One of SQLite stays, since nobody else could."""
        if self._database.keep(self.link):
            self._link = self._has_limit = None
        elif not self.link.is_sqlite:
            yield from self.close()

    def close(self) -> Operation[None]:
        """Rolls back and closes the link, if there is one."""
        if self._link:
            yield from self._link.close()
        self._link = self._has_limit = None

    def probe(self) -> Operation[None]:
        """Proves that the link has transactions: a row that is inserted and rolled back must be gone."""
        name = literal(f"probe {os.urandom(8).hex()}")
        yield from self.link.execute(f"INSERT INTO {self._table} (name) VALUES ({name})")
        yield from self.link.rollback()
        if (yield from self.link.select(f"SELECT name FROM {self._table} WHERE name = {name}")):
            yield from self.link.execute(f"DELETE FROM {self._table} WHERE name = {name}")
            yield from self.link.commit()
            raise MisuseError("a read model needs transactions: `connect` must return a connection without autocommit")

    def insert(self) -> Operation[None]:
        """Adds the row of a new model. It fails if another instance has just done that."""
        values = ", ".join(map(literal, (self._name, self._source, NEW)))
        yield from self._begin()
        yield from self.link.execute(f"INSERT INTO {self._table} VALUES ({values}, 0, NULL, NULL, '', NULL)")
        yield from self.link.commit()

    def claim(self, row: Row) -> Operation[str | None]:
        """Begins a batch's transaction, in which it locks the row, and returns the mark. None if the row has moved."""
        mark = MARK + os.urandom(8).hex()
        yield from self._begin()
        if (yield from self._update(f"checkpoint = {literal(mark)}", unchanged(row, row.checkpoint))):
            return mark
        yield from self.link.rollback()
        return None

    def advance(self, mark: str, checkpoint: str, *, forgets: bool | None = None) -> Operation[None]:
        """Replaces the mark by the new checkpoint, and commits the batch. Only `setup` gives `forgets`."""
        columns = f"checkpoint = {literal(checkpoint)}, moved_ms = {time.time_ns() // 10**6}, {NO_FAILURE}"
        if forgets is not None:
            columns += f", forgets = {1 if forgets else 'NULL'}"
        yield from self._replace_mark(mark, columns)
        yield from self.link.commit()

    def reclaim(self, mark: str) -> Operation[None]:
        """Locks the row again after a handler's commit.

        Without the mark, nothing would show what a later handler of the batch commits."""
        yield from self._begin()
        yield from self._replace_mark(mark, f"checkpoint = {literal(mark)}")

    def note_failure(
        self, row: Row, mark: str, error: BaseException, position: int | None, *, was_unlocked: bool
    ) -> Operation[None]:
        """Records why the batch after this row has failed, unless the row has moved since.

        `setup` starts from nothing, so it may run again even if it has committed, as sqlite3's `executescript` does.
        It then `was_unlocked`, and may have emptied tables that another instance was filling after a reset. So all
        instances begin anew."""
        columns = f"failure = {literal(class_of(error))}, failed_at = {'NULL' if position is None else position}"
        condition = "1 = 1" if row.is_new and was_unlocked else unchanged(row, row.checkpoint, *[mark] * row.is_new)
        yield from self._change(f"checkpoint = {literal(row.checkpoint)}, {columns}", condition)

    def tear(self, error: Exception) -> Operation[bool]:
        """Records that the tables lack a change, unless a reset has been faster."""
        columns = f"checkpoint = {literal(MARK + 'late')}, failure = {literal(class_of(error))}, failed_at = NULL"
        return self._change(columns, f"checkpoint <> {literal(NEW)}")

    def skip(self, position: int, row: Row | None = None) -> Operation[bool]:
        """Records that the event is left out. Returns False unless the model is failing at it, or after this row."""
        columns = f"skipped = skipped || ' {position:d}', {NO_FAILURE}"
        return self._change(columns, unchanged(row, row.checkpoint) if row else f"failed_at = {position:d}")

    def reset(self) -> Operation[bool]:
        """Makes the row that of a new model. Returns False if there is none."""
        return self._change(f"checkpoint = {literal(NEW)}, {NO_FAILURE}, skipped = '', forgets = NULL", "1 = 1")

    def _select(self) -> Operation[Row | None]:
        link = self.link
        if link.schema is None:
            link.schema = yield from self._current_schema()
        select = f"SELECT {', '.join(Row._fields)} FROM {self._table} {self._where}"
        try:
            rows = yield from link.select(select)
        except Exception:  # The table may be missing. Each driver has its own error for that.
            yield from link.rollback()
            rows = None
        if not rows:
            yield from self._refuse_namesake()
        if rows is None:
            rows = yield from self._create_and(select)
        row = Row(*rows[0]) if rows else None
        if row and row.source != self._source:
            raise MisuseError(f"{self._name} was built with another key or filter: give the new model a new name")
        return row

    def _current_schema(self) -> Operation[str]:
        """Returns the schema in which the link creates tables. Empty unless the database is PostgreSQL or SQLite."""
        if self.link.is_sqlite:
            return "main"
        try:
            [[schema]] = yield from self.link.select(CURRENT_SCHEMA)
        except Exception:
            if self.link.libpq_status() is not None:
                raise
            yield from self.link.rollback()
            return ""
        if schema is None:
            raise MisuseError(f"{self._name} has no schema: its search_path names none that exists and may be used")
        return str(schema)

    def _refuse_namesake(self) -> Operation[None]:
        """Refuses a new model if a later schema has one of its name, whose tables the handlers would find."""
        if self.link.is_sqlite or not self.link.schema:
            return
        for [schema] in (yield from self.link.select(LATER_SCHEMAS)):
            if (yield from self.link.select(f"SELECT name FROM {schema}.sierradb_models {self._where}")):
                raise MisuseError(
                    f"{self._name} is a model of the schema {schema}, but the current schema is {self.link.schema}: "
                    f"put {schema} first in search_path, take it out, or give this model another name"
                )

    def _create_and(self, select: str) -> Operation[list[list[Any]]]:
        """Creates the table, and repeats the query. Another instance may create the table at the same moment."""
        try:
            yield from self.link.execute(CREATE.format(self._table))
            yield from self.link.commit()
        except Exception:
            yield from self.link.rollback()
            with contextlib.suppress(Exception):
                return (yield from self.link.select(select))
            raise
        return (yield from self.link.select(select))

    def _begin(self) -> Operation[None]:
        """Makes PostgreSQL end the coming transaction if this process freezes in it. Other databases refuse that."""
        if self._has_limit:
            yield from self.link.execute(self._limit)
        elif self._has_limit is None and not self.link.is_sqlite:
            try:
                yield from self.link.execute(self._limit)
                self._has_limit = True
            except Exception:
                yield from self.link.rollback()
                self._has_limit = False

    def _update(self, columns: str, condition: str) -> Operation[bool]:
        statement = f"UPDATE {self._table} SET {columns} {self._where} AND {condition}"
        return (yield from self.link.execute(statement)) == 1

    def _replace_mark(self, mark: str, columns: str) -> Operation[None]:
        if not (yield from self._update(columns, f"checkpoint = {literal(mark)}")):
            advice = "a handler has rolled the batch back: correct it. If it also commits, call `reset` then"
            raise own_error(RuntimeError(advice))

    def _change(self, columns: str, condition: str) -> Operation[bool]:
        """Updates the row in a transaction of its own."""
        yield from self._begin()
        is_changed = yield from self._update(columns, condition)
        yield from self.link.commit()
        return is_changed


def unchanged(row: Row, *checkpoints: str) -> str:
    """Returns the condition that the row has one of these checkpoints, and the same skips and `forgets`."""
    same = f"skipped = {literal(row.skipped)} AND forgets IS {'NOT NULL' if row.forgets else 'NULL'}"
    return f"checkpoint IN ({', '.join(map(literal, checkpoints))}) AND {same}"
