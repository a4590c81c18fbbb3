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
    """The newest snapshot's state, and the events behind it. A restore reuses versions, so ids are compared."""
    newest = yield from Cursor(home, backwards=True, limit=1, deadline=decision.deadline).rest(decision.session)
    made = newest[0].meta if newest else {}
    if made.get("schema_version") != snapshots.schema:
        return None
    read = yield from decision.read_guarded(stream, made["version"] - 1 if made["version"] else None)
    if not read.events or (read.events[0].id, read.state.get(b"first")) != (made["event_id"], made["first"]):
        return None
    try:
        yield from Commit(tokens={stream: made["token"]}).send(decision.session, decision.deadline)
    except (ConflictError, UnsupportedError):
        return None
    return snapshots.load(snapshots.state_type, newest[0].data), read._replace(events=read.events[1:])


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
        "token": read.token.decode(),
    }
    snapshot = NewEvent(home, "Snapshot", payload, metadata=made)
    commit = Commit([snapshot], tokens={last.stream: read.token}, retries=False)
    try:
        with contextlib.suppress(ConflictError, UnavailableError, UnknownOutcomeError, UnsupportedError):
            yield from commit.send(decision.session, decision.deadline)
    except RefusedError as error:
        if error.code != "MAXSIZE":
            raise
        logger.warning("the state of %s is too large for a snapshot: %s", last.stream, error)
