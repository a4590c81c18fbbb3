"""Folds events into a state, and caches a stream's state in snapshots.

The snapshots are events of a second stream. Each one records its schema, the last event that it covers, and the token
of its read, which the server accepts only while nothing of the stream has been erased since. The newest snapshot is
used only if that event is still the same and the server accepts the token; otherwise the fold starts from the first
event. The commit that stores a snapshot is guarded by the same token, so no snapshot is stored of content that is
already erased.

A Decision does the reading, and turns each read into guards of the application's commit. `is_older` means that the
server has no tokens, so snapshots are off. A read's `state` has the stream's `first` version, and `start`, which is
"trimmed" if its oldest events were dropped."""

import contextlib
import copy
import functools
import hashlib
import inspect
import json
from collections.abc import Callable
from dataclasses import dataclass
from types import CodeType
from typing import Any

from .committing import Commit
from .decision import Decision, Read
from .effects import Operation, T
from .errors import ConflictError, RefusedError, UnavailableError, UnknownOutcomeError, UnsupportedError
from .keys import bare_name, is_too_long, key_of
from .model import Event, NewEvent, Query
from .plain import from_plain, to_plain
from .reading import Cursor, logger

LANGUAGE = "python:"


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

    def identity(self) -> str | None:
        """Returns a hash of the state's type and of the code of `evolve`. A schema that is a name needs none."""
        if isinstance(self.options.schema, str):
            return None
        evolve = inspect.unwrap(self.evolve.func if isinstance(self.evolve, functools.partial) else self.evolve)
        code = getattr(evolve, "__code__", None)
        parts = self.options.state_type, getattr(evolve, "__qualname__", type(evolve)), code and outline_of(code)
        return LANGUAGE + hashlib.sha256(repr(parts).encode()).hexdigest()[:16]

    def is_of_other_fold(self, stated: object, stored: object) -> bool:
        """Tells whether a different fold has stored a snapshot, which has the identity `stated` and the JSON `stored`.

        A snapshot from another language or an older library is judged only by its shape: an object needs all keys of
        the initial state, and a list or an object must not stand for another type."""
        if (own := self.identity()) is None:
            return False
        if isinstance(stated, str) and stated.startswith(LANGUAGE):
            return stated != own
        start = None if self.initial is None else json.loads(json.dumps(self.options.dump(self.initial)))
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


def fold(
    decision: Decision, source: str | Query, initial: T, evolve: Callable[[T, Event], T], snapshots: Snapshots | None
) -> Operation[T]:
    """Returns the source's state, starting from a snapshot if one is valid. `home` is the stream of the snapshots."""
    if snapshots and isinstance(source, Query):
        raise ValueError("only a stream can have snapshots: an erasure wouldn't find those of a query")
    home = snapshots_of(source) if snapshots and isinstance(source, str) and not decision.is_older else None
    cache = Cache(snapshots, initial, evolve) if snapshots else None
    resumed = (yield from resume(decision, str(source), home, cache)) if home and cache else None
    state, read = resumed or (copy.deepcopy(initial), (yield from decision.read_guarded(source, None)))
    if read.state.get(b"start") == b"trimmed":
        raise LookupError(f"{source} is trimmed, so its state can't be folded from its events")
    folded: T = functools.reduce(evolve, read.events, state)
    if home and cache and read.events and len(read.events) >= cache.options.every:
        yield from store(decision, home, cache, folded, read)
    return folded


def resume(decision: Decision, stream: str, home: str, cache: Cache) -> Operation[tuple[Any, Read] | None]:
    """Returns the newest snapshot's state and the events after it, or None if it can't be checked or loaded."""
    snapshots = cache.options
    try:
        newest = yield from Cursor(home, backwards=True, limit=1, deadline=decision.deadline).rest(decision.session)
        made = newest[0].meta if newest else {}
        if made.get("schema_version") != snapshots.schema:
            return None
        read = yield from read_behind(decision, stream, made)
    except (ConflictError, UnsupportedError):
        return None
    except RefusedError as error:
        logger.warning("the snapshot of %s is ignored, because it can't be checked: %s", stream, error)
        return None
    try:
        stored = json.loads(newest[0].payload)
        if cache.is_of_other_fold(made.get("fold"), stored):
            decision.session.warn_once(
                "a snapshot is ignored, because another fold has stored it with the same schema number: give each "
                'state a name as its schema, such as "balance 1"'
            )
            return None
        return (snapshots.load(snapshots.state_type, stored), read) if read else None
    except Exception as error:
        logger.warning("the snapshot of %s is ignored, because it can't be loaded: %r", stream, error)
        return None


def read_behind(decision: Decision, stream: str, made: dict[str, Any]) -> Operation[Read | None]:
    """Reads the events after a snapshot, whose metadata is `made`.

    Returns None, or raises a conflict, unless the events that the snapshot was made of are still the same.

    A restore reuses versions, so ids are compared. A copy of a store keeps the ids, but the token says nothing about
    its erasures, so positions are compared too. The snapshots of 0.5.0 have none."""
    version, token = made.get("version"), made.get("token")
    if not isinstance(version, int) or version < 0 or not isinstance(token, str) or not token.isascii() or not token:
        return None
    read = yield from decision.read_guarded(stream, version - 1 if version else None)
    if not read.events or (read.events[0].id, read.state.get(b"first")) != (made.get("event_id"), made.get("first")):
        return None
    if "position" in made and made["position"] != str(read.events[0].position):
        return None
    # A commit without events only checks the token, and raises a conflict if something was erased.
    yield from Commit(tokens={stream: token.encode()}).send(decision.session, decision.deadline)
    return read._replace(events=read.events[1:])


def store(decision: Decision, home: str, cache: Cache, state: object, read: Read) -> Operation[None]:
    """Stores a snapshot, unless some of its events are erased by now. It gets one try, so it holds up no command."""
    snapshots = cache.options
    last, payload = read.events[-1], json.dumps(snapshots.dump(state), separators=(",", ":"), allow_nan=False)
    if snapshots.load(snapshots.state_type, json.loads(payload)) != state:
        raise TypeError(f"the state of {last.stream} would come back from JSON as another one: check its state_type")
    if read.token is None:
        return
    made = {
        "schema_version": snapshots.schema,
        "first": read.state[b"first"],
        "version": last.version,
        "event_id": last.id,
        "position": str(last.position),
        "token": read.token.decode(),
    }
    if identity := cache.identity():
        made["fold"] = identity
    snapshot = NewEvent(home, "Snapshot", payload, metadata=made)
    commit = Commit([snapshot], tokens={last.stream: read.token}, retries=False)
    try:
        with contextlib.suppress(ConflictError, UnavailableError, UnknownOutcomeError, UnsupportedError):
            yield from commit.send(decision.session, decision.deadline)
    except RefusedError as error:
        logger.warning("the snapshot of %s isn't stored: %s", last.stream, error)
