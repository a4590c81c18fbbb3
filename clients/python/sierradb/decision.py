"""Records what an application's function reads through its view, and turns that into the guards of its commit.

A stream that was read must still have the same last version, and a query must have no newer match. Each read also
yields a token, by which the server checks that nothing of it has been erased since. Because the commit checks all this,
a command's first try may read stale data; the tries after a conflict read linearizably.

A version counts a stream's events from 0, and a position is an event's place in the global order. A query selects
events among the streams of one partition key. A trim drops a stream's oldest events."""

from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Any, NamedTuple

from .committing import Commit, Condition, check_conditions
from .contention import Contention
from .effects import Operation
from .errors import ConflictError
from .model import Event, NewEvent, Query
from .opening import open_events
from .reading import Cursor
from .session import Session

# The erasures of a query with more streams are guarded by its partition key as a whole.
GUARDED_STREAMS_MAX = 1000
# A busy stream must not starve a function that stores nothing. After so many conflicts, its linearizable reads stand.
CONFIRMATIONS_MAX = 5


class Read(NamedTuple):
    """The events of one source, which may have been read in several tries.

    `last` is the version or position up to which all were read. `state` is the newest read's first reply, with the
    source's bounds, and `token` is from the oldest read. The bounds are `first` and `last`, which are versions, and
    `start`, which is "trimmed" after a trim."""

    events: list[Event]
    last: int | None
    state: dict[bytes, Any]
    token: bytes | None


class Decision:
    """The reads of one function through all its tries, and the guards of the current try."""

    uses_snapshots = True

    def __init__(self, session: Session, deadline: float | None = None, contention: Contention | None = None) -> None:
        """Only a command, a call of `decide`, has a `contention`, by which it takes turns on a busy source.

        A worker's handler has none. It may act outside the store, so its reads are always linearizable."""
        self.session, self.deadline, self._contention = session, deadline, contention
        self.conflicts = 0
        self.goes_on: Callable[[], bool] = lambda: True  # a worker replaces it
        self._earlier: dict[Hashable, Read] = {}
        self._begin_try()

    def _begin_try(self) -> None:
        self.first: str | None = None
        self._versions: dict[str, int | None] = {}
        self._tokens: dict[str, bytes] = {}
        self._conditions: list[Condition] = []

    def retry(self, conflict: ConflictError) -> None:
        """Begins the next try after a conflict. It may reuse the earlier reads, unless something was erased."""
        self.conflicts += 1
        if conflict.kind == "erased":
            self._earlier.clear()
        self._begin_try()

    def commit_of(self, events: Sequence[NewEvent]) -> Commit:
        """Returns a commit of the events with this try's guards, which it drops as CONFIRMATIONS_MAX describes."""
        check_conditions(events, self._conditions)
        if events or self.conflicts < CONFIRMATIONS_MAX:
            return Commit(events, self._versions, self._tokens, self._conditions)
        return Commit()

    def read(self, source: str | Query, after: int | None = None) -> Operation[list[Event]]:
        """Returns the events after a version or position. Raises LookupError if the stream lacks that version."""
        if after is None or isinstance(source, Query):
            return list((yield from self.read_guarded(source, after)).events)
        # The event at `after` is read too. Unless it was trimmed, it must be there.
        events, _, state, _ = yield from self.read_guarded(source, after - 1 if after else None)
        if events and events[0].version == after:
            return events[1:]
        if state.get(b"start") != b"trimmed" or not events:
            raise LookupError(f"{source} has no version {after}: read all of it instead")
        if events[0].version != after + 1:
            raise LookupError(f"{source} is trimmed below version {events[0].version}: it needs a newer snapshot")
        return list(events)

    def read_guarded(self, source: str | Query, after: int | None) -> Operation[Read]:
        """Reads a source and records its guards. The first source of a try is kept as `first`, for finding a command's
        marker. If a stream is read twice, the first read's version is expected."""
        if isinstance(source, str) and source.startswith("$"):
            raise ValueError(f"no append can be conditional on {source}: read a stream or a Query")
        self.first = self.first or (source if isinstance(source, str) else source.key)
        read = yield from self._read_in_turn(source, after)
        if isinstance(source, Query):
            streams = {event.stream for event in read.events}
            is_wide = len(streams) + len(self._tokens) > GUARDED_STREAMS_MAX
            self._conditions.append(Condition(source, read.last or 0, read.token if is_wide else None))
            self._guard_erasures(() if is_wide else streams, read.token)
            return read
        if read.events or after is None:
            self._versions.setdefault(source, read.events[-1].version if read.events else None)
        elif read.state:  # it ends before `after`, though its state may be of a later moment
            last = read.state[b"last"]
            self._versions.setdefault(source, None if last is None else min(last, after))
        self._guard_erasures([source], read.token)
        return read

    def _guard_erasures(self, streams: Iterable[str], token: bytes | None) -> None:
        """Keeps the oldest token of each stream. Tokens begin with a number that rises."""
        for stream in streams:
            if token and (known := self._tokens.setdefault(stream, token)) is not token:
                self._tokens[stream] = min(known, token, key=lambda one: int(one.partition(b"@")[0]))

    def _read_in_turn(self, source: str | Query, after: int | None) -> Operation[Read]:
        """Reads a source, after waiting for this command's turn if the source is contended.

        The read itself may show that it is contended. If the command must wait then, it reads on afterwards."""
        contention, name = self._contention, source if isinstance(source, str) else (source.key, *source.words())
        if contention and contention.needs_turn(name):
            yield from contention.take_turn(name)
        while True:
            read = self._earlier[name, after] = yield from self._read_on(
                source, after, self._earlier.get((name, after))
            )
            if contention:
                contention.note(name, read.events[-1].position if read.events else None)
            if not (contention and contention.needs_turn(name) and (yield from contention.take_turn(name))):
                return read

    def _read_on(self, source: str | Query, after: int | None, earlier: Read | None) -> Operation[Read]:
        """Reads a source. A command continues after its earlier read, whose token tells whether that still holds."""
        if not self._contention or self.conflicts >= CONFIRMATIONS_MAX:
            earlier = None
        is_fresh = self.conflicts > 0 or not self._contention or self._contention.has_turn()
        start = earlier.last if earlier else after
        cursor = Cursor(source, start, linearizable=is_fresh, deadline=self.deadline, with_state=True)
        events = yield from cursor.rest(self.session)
        if not earlier:
            return Read(events, cursor.last, cursor.state, cursor.state.get(b"token"))
        # Events that were trimmed since the earlier read are dropped.
        first = cursor.state.get(b"first", 0)
        kept = [one for one in earlier.events if one.version >= first]
        yield from open_events(self.session, kept, deadline=self.deadline)  # a subject may have been forgotten since
        return Read(kept + events, cursor.last, cursor.state, earlier.token)


def as_list(decided: object) -> list[NewEvent]:
    """Turns what a function has returned into a list. It may be one event, several, or None."""
    if isinstance(decided, NewEvent):
        return [decided]
    events: list[Any] = list(decided) if isinstance(decided, Iterable) else [] if decided is None else [decided]
    if isinstance(decided, str | bytes) or not all(isinstance(one, NewEvent) for one in events):
        raise TypeError(f"expected a NewEvent, a list of them or None, not {decided!r:.100}")
    return events
