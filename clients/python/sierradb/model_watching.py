"""Waits for a read model, tells its status, and changes its row for an operator. None of that needs a running instance.

The model's row in SQL has its checkpoint: how far its tables have come in the store's global order. Its items are the
events and erasures that it must apply. Concurrent waits share their looks at the row, so they need one connection
between them. The methods are generators, whose driver does the I/O, and then closes the Table that it has passed."""

import contextlib
import os
import time
from concurrent.futures import Future
from typing import Any, Literal, NamedTuple

from .effects import Operation, Sleep, Wait
from .errors import MisuseError, RefusedError, RestoredError, UnavailableError
from .model import Erased, Event, Outcome, Versions
from .model_source import Item, Source
from .model_table import Row, Table

type Write = int | str | Versions | Outcome | Erased | None
# A position from here on is a time in nanoseconds. Only events of the first releases have lower ones.
TIMED_POSITION_MIN = 2**57
# A wait pauses for this share of the time that it has taken so far, within these bounds.
POLL_SHARE, POLL_S_MIN, POLL_S_MAX = 0.2, 0.0003, 0.25
# A request that a wait has begun gets at least this long, even beyond the timeout.
REQUEST_S_MIN = 1.0
SEARCH_EVENTS_MAX = 256


class ModelStatus(NamedTuple):
    """How a read model is doing.

    `lag` is the age in seconds of the first item that waits, and None if the model needs `reset`. `position` is that of
    its checkpoint. `failure` is the class of the last batch's error, and `failed_at` the position of the event that
    has caused it, if that is known. `skipped` has the positions that `skip` has taken."""

    state: Literal["current", "behind", "stalled", "failing", "restored", "torn"]
    lag: float | None
    position: int | None
    failure: str | None
    failed_at: int | None
    skipped: list[int]


class ModelTimeoutError(TimeoutError):
    """A read model hasn't reached a position in time. `status` is None if a database couldn't be asked."""

    status: ModelStatus | None = None


class Look(NamedTuple):
    """A read of the row that is under way. Its result is None if it fails."""

    begun_at: float
    row: Future[Row | None]


def position_in(write: Write) -> int | None:
    """Returns the position that covers a write, or None if only the store's end is sure to.

    A write that has stored nothing has the position 0, and a repeat may have that of its first event. A small number
    may also be a version that was passed by mistake."""
    if isinstance(write, Versions | Outcome | Erased):
        write = 0 if isinstance(write, Outcome) and write.is_repeat else write.position
    elif isinstance(write, str) and write.isdecimal():  # Replies and JSON have positions as strings.
        write = int(write)
    if write is not None and not (isinstance(write, int) and 0 <= write < 2**63):
        raise MisuseError(f"expected the result of a write, or its position, not this {type(write).__name__}")
    return write if write and write >= TIMED_POSITION_MIN else None


def age_of(item: Item) -> float:
    """Returns the seconds since an item was stored. Its timestamp may be any time that a client has chosen."""
    is_untimed = item.position < TIMED_POSITION_MIN
    stored_at = item.timestamp / 1000 if is_untimed and isinstance(item, Event) else item.position / 1e9
    return max(time.time() - stored_at, 0.001)


class Watcher:
    """Answers the questions about one model."""

    def __init__(self, name: str, source: Source, stall_s: float) -> None:
        self._name, self._source, self._stall_s = name, source, stall_s
        self._looks: dict[int, Look] = {}  # by process, because a forked one lacks the thread that is looking

    def wait_for(self, table: Table, write: Write, timeout_s: float) -> Operation[None]:
        """Polls the row until it has reached the write, and the store has confirmed its checkpoint.

        An outage of either database ends in the timeout. UnavailableError would say that the write isn't stored."""
        if not (isinstance(timeout_s, int | float) and timeout_s >= 0):
            raise MisuseError(f"the timeout must be a number of seconds, such as 5, not {timeout_s!r}")
        position, begun_at = position_in(write), time.monotonic()
        until = begun_at + timeout_s
        while True:
            row, outage = None, None
            try:
                position = position or int((yield from self._source.session.ask("EPOSITION", **self._by(until))))
                row = yield from self._look(table, begun_at, until)
                if row and row.position >= position:
                    yield from self._source.confirm(row.checkpoint, **self._by(until))
                    return
            except (MisuseError, RefusedError):
                raise
            except Exception as error:
                row, outage = None, error
                yield from table.close()
            if (now := time.monotonic()) >= until:
                raise (yield from self._timeout(row, position, timeout_s, outage)) from outage
            pause_s = POLL_S_MAX if outage else min(max(POLL_SHARE * (now - begun_at), POLL_S_MIN), POLL_S_MAX)
            yield Sleep(min(pause_s, until - now))

    def status(self, table: Table) -> Operation[ModelStatus]:
        """Returns the status. Raises if either database can't be reached."""
        row = yield from table.read()
        yield from table.release()
        return (yield from self._status_of(row or Row(), None))

    def skip(self, table: Table, position: int) -> Operation[None]:
        """Leaves out the event at which the model is failing, or one of a transaction whose commit fails."""
        if not isinstance(position, int) or not 0 <= position < 2**63:
            raise MisuseError(f"expected the position `status().failed_at`, not {position!r:.100}")
        row = yield from table.read()
        suspects = (yield from self._suspects(row)) if row else []
        if not (row and (yield from table.skip(position, row if position in suspects else None))):
            hint = f"its commit fails with the events {suspects}" if suspects else "see `status().failed_at`"
            raise MisuseError(f"{self._name} isn't failing at the event {position}: {hint}")

    def reset(self, table: Table) -> Operation[None]:
        """Makes the instances run `setup` again. The update waits for a batch that is under way."""
        if not ((yield from table.read()) and (yield from table.reset())):
            raise MisuseError(f"this database has no read model {self._name}: check the name, or call `start`")

    def _suspects(self, row: Row) -> Operation[list[int]]:
        """Returns the events of the store's next transaction, if the model is failing there at no known event."""
        if not row.failure or row.failed_at is not None or row.is_new or row.is_torn:
            return []
        after, skips, session = row.checkpoint, set(row.skips), self._source.session
        while True:
            page = yield from self._source.page(
                after, skips, "COUNT", 1, "WHOLE", forgets=bool(row.forgets), deadline=session.deadline()
            )
            if page.items or not page.has_more:
                return page.suspects
            after = page.checkpoint

    def _by(self, until: float) -> dict[str, Any]:
        """Returns the option that ends a request to the store by this time."""
        return {"deadline": max(min(until, self._source.session.deadline()), time.monotonic() + REQUEST_S_MIN)}

    def _look(self, table: Table, since: float, until: float) -> Operation[Row | None]:
        """Returns the row as it was at some time after `since`, or None if that isn't known yet."""
        pid, own = os.getpid(), Look(time.monotonic(), Future())
        while (look := self._looks.setdefault(pid, own)) is not own:
            yield Wait(look.row, REQUEST_S_MIN)
            if not look.row.done():
                return None
            if look.begun_at >= since:
                return look.row.result()
            own = Look(time.monotonic(), own.row)
        row = None
        try:
            row = (yield from table.read(max(until - time.monotonic(), REQUEST_S_MIN))) or Row()
            yield from table.release()
            return row
        finally:
            del self._looks[pid]
            own.row.set_result(row)

    def _timeout(
        self, row: Row | None, position: int | None, timeout_s: float, outage: Exception | None
    ) -> Operation[ModelTimeoutError]:
        status = None
        with contextlib.suppress(UnavailableError):
            status = (yield from self._status_of(row, time.monotonic() + REQUEST_S_MIN)) if row else None
        why = status or (f"{type(outage).__name__}: {outage}" if outage else "its status is unknown")
        error = ModelTimeoutError(f"{self._name} hasn't reached {position or 'the end'} in {timeout_s:g} s: {why}")
        error.status = status
        return error

    def _status_of(self, row: Row, deadline: float | None) -> Operation[ModelStatus]:
        details = row.failure, row.failed_at, row.skips
        if row.is_torn:
            return ModelStatus("torn", None, None, *details)
        try:
            item = yield from self._first_item(row, deadline)
        except RestoredError:
            return ModelStatus("restored", None, row.position, *details)
        lag = age_of(item) if item else 0.0
        if row.failure:
            return ModelStatus("failing", lag, row.position, *details)
        if min(lag, time.time() - row.moved_ms / 1000) > self._stall_s:
            return ModelStatus("stalled", lag, row.position, *details)
        return ModelStatus("behind" if item or row.is_new else "current", lag, row.position, *details)

    def _first_item(self, row: Row, deadline: float | None) -> Operation[Item | None]:
        """Returns the first item after the row's checkpoint. Without a `deadline`, each page has its own."""
        after, skips, count = "0" if row.is_new else row.checkpoint, set(row.skips), 1
        while True:
            until = deadline or self._source.session.deadline()
            page = yield from self._source.page(after, skips, "COUNT", count, forgets=bool(row.forgets), deadline=until)
            if page.items or not page.has_more:
                return min(page.items, key=lambda item: item.position, default=None)
            if deadline and time.monotonic() >= deadline:
                raise UnavailableError("no time was left to find the first event that waits")
            after, count = page.checkpoint, min(4 * count, SEARCH_EVENTS_MAX)
