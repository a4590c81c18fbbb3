"""Runs one instance of a read model, which applies the store's events and erasures to the application's tables.

Each step reads the model's row, fetches the batch after its checkpoint, and then applies that in one transaction:

1. It replaces the checkpoint by a random mark. That locks the row, and fails if another instance has moved it.
2. It calls the handlers.
3. It replaces the mark by the new checkpoint, and commits. That fails if a handler has ended the transaction.

The row is the only state. So a lost connection, an unanswered commit and a second instance all take the same path: the
instance connects again, and goes on from what the row says. It ends by itself only after a misuse or a refusal by the
store, or if its very first connection fails.

The methods are generators of effects. The client runs `run` and then closes the `table`, and runs `await_cutoff` beside
them. The cutoff is the time at which a shutdown stops waiting for the batch."""

import contextlib
import inspect
import threading
import time
from collections.abc import Callable
from concurrent.futures import InvalidStateError
from typing import Any, NamedTuple

from .discretion import own_error, summary_of
from .effects import Call, Operation, Sleep, Wait
from .errors import MisuseError, RefusedError, RestoredError
from .loops import Ending, Stop
from .model import Erasure, Event, Forgetting, Word
from .model_guard import Guard
from .model_source import Item, Page, Source
from .model_table import Row, Table
from .opening import open_events
from .projecting import position_of
from .reading import BLOCK_MS, PAGE_EVENTS, logger
from .sql import call
from .subjects import stream_of

FIRST_BATCH_EVENTS = 100
PAUSE_S_MIN, PAUSE_S_MAX = 0.1, 5.0
# An instance that has lost a batch to another one stands by until the row has rested for this long.
STANDBY_S = 1.0
# How often a pause looks for a stop.
TICK_S = 0.05


class Handlers(NamedTuple):
    """The application's functions. Each takes a cursor, and all but `setup` an event, an erasure or a subject."""

    setup: Callable[..., Any]
    apply: Callable[..., Any]
    erase: Callable[..., Any]
    forget: Callable[..., Any] | None

    def call_for(self, item: Item | None, sql: object) -> Call:
        """Returns the call of the item's handler, or of `setup` if there is no item."""
        if item is None:
            return Call(self.setup, None, (sql,), is_isolated=True)
        if isinstance(item, Forgetting):
            assert self.forget
            return Call(self.forget, None, (sql, item.subject), is_isolated=True)
        return Call(self.erase if isinstance(item, Erasure) else self.apply, None, (sql, item), is_isolated=True)


class BatchError(Exception):
    """A batch has failed, and that is logged. Unlike its cause, which may be any error, it never ends the instance."""


def check_result(result: object) -> None:
    """Refuses a handler's result that stands for work which hasn't been done."""
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise own_error(TypeError("the handler is a generator, so its body hasn't run: remove its `yield`"))
    if inspect.isawaitable(result):
        if inspect.iscoroutine(result):
            result.close()
        advice = "the handler's result must be awaited: await it in the handler, which needs AsyncClient"
        raise own_error(TypeError(advice))


class Instance:
    """One running instance. `started` is done once it has tried its database, and `done` once it has ended."""

    def __init__(self, name: str, source: Source, table: Table, handlers: Handlers, stop: Stop | None) -> None:
        self._name, self._source, self.table, self._handlers = name, source, table, handlers
        self._session, self._forgets = source.session, handlers.forget is not None
        self.loop = source.session.loops.begin(stop, follows=True)
        self.started, self.done = Ending(), Ending()
        self.done.set_running_or_notify_cancel()
        self._count, self._pause_s = FIRST_BATCH_EVENTS, 0.0
        self._is_caught_up = self._is_in_batch = False
        self._error: Exception | None = None
        self._lateness: Exception | None = None  # the error of a late call, until the row says that it is torn

    def run(self) -> Operation[None]:
        """Applies batches until the instance is stopped, and waits through any outage."""
        try:
            yield from self.table.connect()
            while self.loop.goes_on():
                try:
                    yield from self._follow()
                except Exception as error:
                    if isinstance(error, MisuseError | RefusedError) and not isinstance(error, RestoredError):
                        raise
                    yield from self._recover(error)
        except Exception as error:
            self._session.log_failure(error, "the read model %s has ended", self._name)
            self._error = error

    def await_cutoff(self) -> Operation[None]:
        """Returns when the instance has ended, or at a shutdown's cutoff."""
        yield Wait(self.loop.may_end, threading.TIMEOUT_MAX)
        yield Wait(self.done, min(max(self.loop.cutoff - time.monotonic(), 0), threading.TIMEOUT_MAX))

    def end(self) -> None:
        """Tells the owner and a waiting shutdown that the instance has ended. Further calls do nothing."""
        with contextlib.suppress(InvalidStateError):
            self.done.set_exception(self._error) if self._error else self.done.set_result(None)
        self._note_start()
        self.loop.end(is_clean=not self._is_in_batch)
        self.loop.wake()

    def _note_start(self) -> None:
        with contextlib.suppress(InvalidStateError):
            self.started.set_result(None)

    def _follow(self) -> Operation[None]:
        """Takes steps on one connection."""
        row = yield from self.table.read()
        yield from self.table.probe()
        if (yield from self._write_tear()):
            row = yield from self.table.read()
        self._check_forgets(row)
        self._note_start()
        while self.loop.goes_on():
            yield from self._step(row)
            yield from self._write_tear()
            if self.loop.goes_on():
                row = yield from self.table.read()
                self._check_forgets(row)

    def _check_forgets(self, row: Row | None) -> None:
        """Refuses tables that were set up by other handlers: an instance without `forget` passes forgotten subjects.

        A torn row gets no batch anyway, and may be that of a `setup` which has committed and still runs."""
        if row and not (row.is_new or row.is_torn) and bool(row.forgets) != self._forgets:
            built, own = ("with", "lacks") if row.forgets else ("without", "has")
            raise MisuseError(
                f"{self._name} was set up {built} the handler `forget`, which this instance {own}: "
                "give the model a new name, or stop the other instances and call `reset`"
            )

    def _note_late(self, error: Exception) -> None:
        self._session.log_failure(error, "the read model %s is torn: correct its handler, and call `reset`", self._name)
        self._lateness = error

    def _write_tear(self) -> Operation[bool]:
        """Records in the row that a late call's change is missing. Returns whether there was one."""
        if error := self._lateness:
            yield from self.table.tear(error)
            self._lateness = None
        return error is not None

    def _recover(self, error: Exception) -> Operation[None]:
        """Drops the connection, and pauses. The next batch is smaller, since a shorter transaction may get through."""
        yield from self.table.close()
        self._is_in_batch = self._is_caught_up = False
        self._note_start()
        if isinstance(error, RestoredError):
            logger.error("the read model %s waits for `reset`: %s", self._name, error)
        elif self.loop.goes_on() and not isinstance(error, BatchError):
            why = summary_of(error, is_discreet=self._session.is_discreet)
            logger.warning("the read model %s waits: %s", self._name, why)
        self._count = max(self._count // 2, 1)
        self._pause_s = min(2 * self._pause_s + PAUSE_S_MIN, PAUSE_S_MAX)
        yield from self._sleep(self._pause_s)

    def _step(self, row: Row | None) -> Operation[None]:
        if row is None:
            # The row fixes the filter for good, so the server must have accepted that.
            yield from self._source.confirm("0", retries=self.loop.goes_on)
            yield from self.table.insert()
        elif row.is_torn:
            advice = "a handler has committed, or used `sql` too late. Unless it still runs, call `reset`"
            raise own_error(RuntimeError(advice))
        elif row.is_new:
            self._is_caught_up = False
            yield from self._transact(row, Page([], [], "0", has_more=True))
        else:
            page = yield from self._fetch(row)
            if position_of(page.checkpoint) > row.position and self.loop.goes_on():
                events = (item for item in page.items if isinstance(item, Event))
                yield from open_events(self._session, events, retries=self.loop.goes_on)
                yield from self._transact(row, page)
            self._pause_s = 0

    def _fetch(self, row: Row) -> Operation[Page]:
        """Returns the next page with items. One without, which only moves the checkpoint, comes after BLOCK_MS, or on
        catching up. So a busy store causes few writes in a model that has no part in it."""
        after, skips, until = row.checkpoint, set(row.skips), time.monotonic() + BLOCK_MS / 1000
        while True:
            blocks = self._is_caught_up
            options: list[Word] = ["COUNT", self._count, "WHOLE", "READER", self._name]
            options += ("BLOCK", max(round(1000 * (until - time.monotonic())), 1)) if blocks else ()
            page = yield from self._source.page(
                after,
                skips,
                *options,
                forgets=self._forgets,
                deadline=None if blocks else self._source.session.deadline(),
                is_pooled=not blocks,
                retries=self.loop.goes_on,
            )
            after, self._is_caught_up = page.checkpoint, not page.has_more
            if page.items or (self._is_caught_up and not blocks) or time.monotonic() >= until:
                return page

    def _transact(self, row: Row, page: Page) -> Operation[None]:
        """Applies a page, or runs `setup` for a new row. At the cutoff, it leaves the transaction to be rolled back."""
        table, link, handlers, loop = self.table, self.table.link, self._handlers, self.loop
        if not (mark := (yield from table.claim(row))):
            yield from self._stand_by(row)
            return
        self._is_in_batch, item, guard = True, None, Guard(link)
        try:
            cursor = yield from call(link.connection.cursor)
            sql = guard.wrap(cursor)
            for item in [None] if row.is_new else page.items:
                result = yield handlers.call_for(item, sql)
                has_committed = guard.end_handler()
                if result is not None and result is not sql:
                    check_result(result)
                if loop.is_stopped and time.monotonic() >= loop.cutoff:
                    return
                if has_committed:
                    yield from table.reclaim(mark)
            item = None
            guard.end_batch(self._note_late)
            yield from call(cursor.close)  # In SQLite, a query that a handler hasn't read to its end keeps a lock.
            yield from table.advance(mark, page.checkpoint, forgets=self._forgets if row.is_new else None)
            self._count = min(2 * self._count, PAGE_EVENTS) if page.items else self._count
        except Exception as error:
            guard.end_batch(None)
            yield from self._fail(row, mark, page, item, error, was_unlocked=guard.may_have_committed)
        self._is_in_batch = False

    def _fail(
        self, row: Row, mark: str, page: Page, item: Item | None, error: Exception, *, was_unlocked: bool
    ) -> Operation[None]:
        """Rolls a failed batch back, and narrows the next one. If that isn't possible, the failure is recorded.

        After a handler's error, the next batch has only the earlier items. An error after the handlers, as of a
        deferred constraint, names no item, so the batch is halved until it is one transaction of the store. Only an
        event's position is recorded, because an erasure must never be skipped, and only if no other can be at fault."""
        if item:
            stream = stream_of(item.subject) if isinstance(item, Forgetting) else item.stream
            place = f"at the {'event' if isinstance(item, Event) else 'erasure'} {item.position}, of {stream}"
            count = sum(one.position < item.position for one in page.rows)
            suspects = [item.position] * isinstance(item, Event)
        else:
            count, suspects = min(self._count, len(page.rows)) // 2, page.suspects
            events = f", with the events {suspects}" if suspects and not count else ""
            place = "in `setup`" if row.is_new else f"in its transaction{events}"
        self._session.log_failure(error, "the read model %s has failed %s", self._name, place)
        yield from self.table.link.rollback()  # It raises if the connection is lost, which is no item's failure.
        if 0 < count < self._count:
            self._count, self._is_caught_up = count, False
            return
        position = suspects[0] if len(suspects) == 1 else None
        yield from self.table.note_failure(row, mark, error, position, was_unlocked=was_unlocked)
        raise BatchError from error

    def _stand_by(self, row: Row) -> Operation[None]:
        """Waits while another instance moves the checkpoint, so that the two don't fetch each batch twice."""
        self._is_caught_up = False
        while self.loop.goes_on():
            last, row = row, (yield from self.table.read()) or Row()
            if row.is_new or row.checkpoint == last.checkpoint:
                return
            yield from self._sleep(STANDBY_S)

    def _sleep(self, seconds: float) -> Operation[None]:
        until = time.monotonic() + seconds
        while self.loop.goes_on() and (left := until - time.monotonic()) > 0:
            yield Sleep(min(left, TICK_S))
