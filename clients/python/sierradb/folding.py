"""Folds events into a state, and caches a stream's state in snapshots.

The snapshots are events of a second stream. Each one records its schema, the last event that it covers, and the token
of its read, which the server accepts only while nothing of the stream has been erased since. The newest snapshot is
used only if that event is still the same and the server accepts the token; otherwise the fold starts from the first
event. The commit that stores a snapshot is guarded by the same token, so no snapshot is stored of content that is
already erased.

A snapshot is only a cache, so no failure of it reaches the application. One that can't be dumped, stored, read, loaded
or folded on is logged and left out, and its requests get only a part of the command's time.

A Decision does the reading, and turns each read into guards of the application's commit. A read's `state` has the
stream's `first` version, and `start`, which is "trimmed" if its oldest events were dropped."""

import contextlib
import copy
import functools
import hashlib
import inspect
import json
from collections.abc import Callable
from dataclasses import dataclass, field
from types import CodeType
from typing import Any

from .committing import Commit
from .deadlines import optional_deadline
from .decision import Decision, Read
from .effects import Operation
from .errors import ConflictError, DecodingError, Error, UnavailableError, UnknownOutcomeError
from .keys import bare_name, is_too_long, key_of
from .model import Event, NewEvent, Query, with_sealed_version
from .personal import Exposure, Tally
from .plain import from_plain, to_plain
from .reading import Cursor, logger
from .states import is_faithful

LANGUAGE = "python:"
PERSONAL_WARNING = "a fold of events with personal fields stores no snapshots, which would keep them"


@dataclass(frozen=True, slots=True)
class Snapshots:
    """Options for a fold's snapshots. One is stored as JSON whenever a fold has applied `every` events or more.

    `schema` names the state, as in "balance 1". Change it whenever the state or `evolve` changes."""

    state_type: Any
    every: int = 100
    schema: int | str = 1
    dump: Callable[[Any], Any] = to_plain
    load: Callable[[Any, Any], Any] = from_plain


@dataclass(frozen=True, slots=True)
class Cache:
    """The snapshots of one fold. Two folds may have the same number as their schema, so a number alone isn't enough."""

    options: Snapshots
    initial: Any
    evolve: Callable[..., Any]
    exposure: Exposure = field(default_factory=Exposure)  # encloses each call of the application's code

    def identity(self) -> str | None:
        """Returns a hash of the state's type and start, and of `evolve`'s code. A named schema needs none."""
        if isinstance(self.options.schema, str):
            return None
        evolve = inspect.unwrap(self.evolve.func if isinstance(self.evolve, functools.partial) else self.evolve)
        code = getattr(evolve, "__code__", None)
        parts = self.options.state_type, getattr(evolve, "__qualname__", type(evolve)), code and outline_of(code)
        return LANGUAGE + hashlib.sha256(repr((*parts, self.start())).encode()).hexdigest()[:16]

    def start(self) -> Any:
        """Returns the initial state as JSON holds it."""
        return None if self.initial is None else json.loads(json.dumps(self.dumped(self.initial)))

    def dumped(self, state: object) -> Any:
        """Calls `dump`. The application's own gets a copy, because it may change its argument."""
        return to_plain(state) if self.options.dump is to_plain else self.options.dump(copy.deepcopy(state))

    def payload_of(self, state: object) -> str | None:
        """Returns the state's JSON, or None if it would come back as another state."""
        payload = json.dumps(self.dumped(state), separators=(",", ":"), allow_nan=False)
        return payload if is_faithful(state, self.options.load(self.options.state_type, json.loads(payload))) else None

    def is_of_other_fold(self, stated: object, stored: object) -> bool:
        """Tells whether a different fold has stored a snapshot, which has the identity `stated` and the JSON `stored`.

        A snapshot from another language is judged only by its shape: an object needs all keys of the initial state,
        and a list or an object must not stand for another type."""
        if (own := self.identity()) is None:
            return False
        if isinstance(stated, str) and stated.startswith(LANGUAGE):
            return stated != own
        start = self.start()
        if isinstance(start, dict):
            return not (isinstance(stored, dict) and start.keys() <= stored.keys())
        return start is not None and isinstance(stored, dict | list) and type(stored) is not type(start)


def outline_of(code: CodeType) -> tuple[object, ...]:
    """Returns the parts of a function's code that are the same in each process."""
    constants = [
        outline_of(one) if isinstance(one, CodeType) else sorted(map(repr, one)) if isinstance(one, frozenset) else one
        for one in code.co_consts
    ]
    return code.co_code, code.co_names, constants


def snapshots_of(stream: str) -> str | None:
    """Returns the name of the stream that holds this stream's snapshots, or None if that name is too long.

    The prefix in braces gives it the stream's partition key. Both are then in one log, so waiting for the later of
    their erasures to leave the disk covers both."""
    name = f"{{{key_of(stream)}}}folded-{bare_name(stream)}"
    return None if is_too_long(name) else name


def fold[T](
    decision: Decision, source: str | Query, initial: T, evolve: Callable[[T, Event], T], snapshots: Snapshots | None
) -> Operation[T]:
    """Returns the source's state, starting from a snapshot if one is valid. `home` is the stream of the snapshots."""
    if snapshots and isinstance(source, Query):
        raise ValueError("only a stream can have snapshots: an erasure wouldn't find those of a query")
    home = snapshots_of(source) if snapshots and isinstance(source, str) and decision.uses_snapshots else None
    cache = Cache(snapshots, initial, evolve) if snapshots else None
    resumed = (yield from resume(decision, str(source), home, cache)) if home and cache else None
    folded: T
    if resumed:
        folded, read = resumed
    else:
        read = yield from decision.read_guarded(source, None)
        if read.state.get(b"start") == b"trimmed":
            raise LookupError(f"{source} is trimmed, so its state can't be folded from its events")
        with cache.exposure if cache else contextlib.nullcontext():
            folded = functools.reduce(evolve, read.events, copy.deepcopy(initial))
    if home and cache and (cache.exposure.is_exposed or with_sealed_version(read.events)):
        decision.session.warn_once(PERSONAL_WARNING)
    elif home and cache and read.events and len(read.events) >= cache.options.every:
        yield from store(decision, home, cache, folded, read)
    return folded


def resume(decision: Decision, stream: str, home: str, cache: Cache) -> Operation[tuple[Any, Read] | None]:
    """Folds on from the newest snapshot. Returns the state and the events after that snapshot, or None on any failure.

    If the fault is the stream's or that of `evolve`, the fold from the first event meets it again, and raises it."""
    session, snapshots = decision.session, cache.options
    try:
        cursor = Cursor(home, backwards=True, limit=1, deadline=optional_deadline(session, decision.deadline))
        newest = yield from cursor.rest(session)
        made = newest[0].meta if newest else {}
        if made.get("schema_version") != snapshots.schema:
            return None
        read = yield from read_behind(decision, stream, made)
        if not read or read.state.get(b"start") == b"trimmed":
            return None
        stored = json.loads(newest[0].payload)
        with cache.exposure:
            if not cache.is_of_other_fold(made.get("fold"), stored):
                return functools.reduce(cache.evolve, read.events, snapshots.load(snapshots.state_type, stored)), read
        session.warn_once(
            "a snapshot is ignored, because another fold has stored it with the same schema number: give each state a "
            'name as its schema, such as "balance 1"'
        )
    except ConflictError:
        pass
    except Exception as error:
        logger.warning("the snapshot of %s is ignored, because it can't be used: %s", stream, cause_of(error))
    return None


def read_behind(decision: Decision, stream: str, made: dict[str, Any]) -> Operation[Read | None]:
    """Reads the events after a snapshot, whose metadata is `made`.

    Returns None, or raises a conflict, unless the events that the snapshot was made of are still the same.

    A restore reuses versions, so ids are compared. A copy of a store keeps the ids, but the token says nothing about
    its erasures, so positions are compared too."""
    version, token = made.get("version"), made.get("token")
    if not isinstance(version, int) or version < 0 or not isinstance(token, str) or not token.isascii() or not token:
        return None
    read = yield from decision.read_guarded(stream, version - 1 if version else None)
    if not read.events or (read.events[0].id, read.state.get(b"first")) != (made.get("event_id"), made.get("first")):
        return None
    if made.get("position") != str(read.events[0].position):
        return None
    # A commit without events only checks the token, and raises a conflict if something was erased.
    check = Commit(tokens={stream: token.encode()})
    yield from check.send(decision.session, optional_deadline(decision.session, decision.deadline))
    return read._replace(events=read.events[1:])


def store(decision: Decision, home: str, cache: Cache, state: object, read: Read) -> Operation[None]:
    """Stores a snapshot, unless some of its events are erased by now. It gets one try, so it holds up no command."""
    session, last = decision.session, read.events[-1]
    if read.token is None or (payload := checked_payload(decision, cache, state)) is None:
        return
    try:
        made = {
            "schema_version": cache.options.schema,
            "first": read.state[b"first"],
            "version": last.version,
            "event_id": last.id,
            "position": str(last.position),
            "token": read.token.decode(),
        }
        with cache.exposure:
            if identity := cache.identity():
                made["fold"] = identity
        if cache.exposure.is_exposed:
            session.warn_once(PERSONAL_WARNING)
            return
        snapshot = NewEvent(home, "Snapshot", payload, metadata=made)
        commit = Commit([snapshot], tokens={last.stream: read.token}, retries=False)
        yield from commit.send(session, optional_deadline(session, decision.deadline))
    except (ConflictError, UnavailableError, UnknownOutcomeError):
        pass
    except Exception as error:
        logger.warning("the snapshot of %s isn't stored: %s", last.stream, cause_of(error))


def checked_payload(decision: Decision, cache: Cache, state: object) -> str | None:
    """Returns the state's JSON. If no fold could go on from that, it warns once for each schema, and returns None."""
    try:
        with cache.exposure, Tally() as tally:
            payload = cache.payload_of(state)
        if payload and not tally.readings:
            return payload
        why = "has a personal value" if tally.readings else "would come back from JSON as another one"
    except Exception as error:
        why = f"can't be dumped and loaded ({cause_of(error)})"
    decision.session.warn_once(
        f"a snapshot of the schema {cache.options.schema!r} isn't stored, because its state {why}: check its "
        "state_type, or pass dump and load"
    )
    return None


def cause_of(error: Exception) -> str:
    """Describes a failure for the log. Only the class of a foreign error is named, as its text may quote the state."""
    return str(error) if isinstance(error, Error) and not isinstance(error, DecodingError) else type(error).__name__
