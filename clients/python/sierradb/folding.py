"""A state from events. A snapshot is only a cache: it is used if nothing that it was made of has changed."""

import contextlib
import copy
import functools
import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from .codec import from_plain, to_plain
from .committing import Commit
from .decision import Decision, Read
from .effects import Operation, T
from .errors import ConflictError, RefusedError, UnavailableError, UnknownOutcomeError, UnsupportedError
from .keys import bare_name, is_too_long, key_of
from .model import Event, NewEvent, Query
from .reading import Cursor, logger


@dataclass(frozen=True, slots=True)
class Snapshots:
    """A snapshot is stored after `every` events, as JSON. Change `schema` whenever the state or `evolve` changes."""

    state_type: Any
    every: int = 100
    schema: int | str = 1
    dump: Callable[[Any], Any] = to_plain
    load: Callable[[Any, Any], Any] = from_plain


def snapshots_of(stream: str) -> str | None:
    """Their stream has the same partition key, so an erasure's receipt covers both. None: its name is too long."""
    name = f"{{{key_of(stream)}}}folded-{bare_name(stream)}"
    return None if is_too_long(name) else name


def fold(
    decision: Decision, source: str | Query, initial: T, evolve: Callable[[T, Event], T], snapshots: Snapshots | None
) -> Operation[T]:
    """See View.fold."""
    if snapshots and isinstance(source, Query):
        raise ValueError("only a stream can have snapshots: an erasure wouldn't find those of a query")
    home = snapshots_of(source) if snapshots and isinstance(source, str) and not decision.is_older else None
    resumed = (yield from resume(decision, str(source), home, snapshots)) if home and snapshots else None
    state, read = resumed or (copy.deepcopy(initial), (yield from decision.read_guarded(source, None)))
    if read.state.get(b"start") == b"trimmed":
        raise LookupError(f"{source} is trimmed, so its state can't be folded from its events")
    folded: T = functools.reduce(evolve, read.events, state)
    if home and snapshots and read.events and len(read.events) >= snapshots.every:
        yield from store(decision, home, snapshots, folded, read)
    return folded


def resume(decision: Decision, stream: str, home: str, snapshots: Snapshots) -> Operation[tuple[Any, Read] | None]:
    """The newest snapshot's state, and the events behind it. A snapshot that can't be checked or loaded is ignored."""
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
        return (snapshots.load(snapshots.state_type, json.loads(newest[0].payload)), read) if read else None
    except Exception as error:
        logger.warning("the snapshot of %s is ignored, because it can't be loaded: %r", stream, error)
        return None


def read_behind(decision: Decision, stream: str, made: dict[str, Any]) -> Operation[Read | None]:
    """Returns None, or raises a conflict, unless the events that a snapshot was made of are still the same.

    A restore reuses versions, so ids are compared. A copy of a store keeps the ids, but the token says nothing about
    its erasures, so positions are compared too. The snapshots of 0.5.0 have none.
    """
    version, token = made.get("version"), made.get("token")
    if not isinstance(version, int) or version < 0 or not isinstance(token, str) or not token.isascii() or not token:
        return None
    read = yield from decision.read_guarded(stream, version - 1 if version else None)
    if not read.events or (read.events[0].id, read.state.get(b"first")) != (made.get("event_id"), made.get("first")):
        return None
    if "position" in made and made["position"] != str(read.events[0].position):
        return None
    yield from Commit(tokens={stream: token.encode()}).send(decision.session, decision.deadline)
    return read._replace(events=read.events[1:])


def store(decision: Decision, home: str, snapshots: Snapshots, state: object, read: Read) -> Operation[None]:
    """Unless something that it was made of is erased by now. It gets one try, so it holds up no command."""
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
    snapshot = NewEvent(home, "Snapshot", payload, metadata=made)
    commit = Commit([snapshot], tokens={last.stream: read.token}, retries=False)
    try:
        with contextlib.suppress(ConflictError, UnavailableError, UnknownOutcomeError, UnsupportedError):
            yield from commit.send(decision.session, decision.deadline)
    except RefusedError as error:
        logger.warning("the snapshot of %s isn't stored: %s", last.stream, error)
