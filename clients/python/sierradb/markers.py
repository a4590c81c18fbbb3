"""Recognises a command whose id is recorded in a marker, so that its repeat has no effect.

A marker is an event in the stream `command-ID`, under the partition key of the command's first read. The library writes
none, but a store may have them, and each is the only record of its command.

The marker under the scope's partition key is a guard of the commit, which costs nothing. If the function has first read
under another key, or has read nothing, that marker is read before the commit. A user without permission for a marker
can't have written it, so a refusal ends the search there."""

import hashlib
import re
import time
from urllib.parse import quote

from .committing import Commit
from .effects import Operation
from .errors import ConflictError, RefusedError
from .keys import beside, is_too_long
from .model import Outcome, Versions
from .recalling import repeat_at
from .session import Session

# A longer id is hashed, so that the marker's name stays within the limit for a stream's name.
MARKED_ID_MAX = 64
# After a refusal, the markers of that category of streams aren't asked for during this time.
REFUSED_S = 60.0
# The application names the categories, so all refusals are forgotten at this many.
REFUSALS_MAX = 1000


def send_command(session: Session, commit: Commit, first: str | None, deadline: float | None) -> Operation[Outcome]:
    """Sends the commit of a command with an id, unless a marker records that. `first` is the function's first read."""
    assert commit.command
    scope, command_id = commit.command
    marker, other = marker_of(command_id, scope), marker_of(command_id, first)
    if other != marker and (yield from is_stored(session, other, first, deadline)):
        return (yield from repeat_at(session, 0, other, deadline))
    try:
        versions, is_repeat = yield from send_unless_stored(session, commit, marker, scope, deadline)
    except ConflictError as conflict:
        if conflict.source != marker:
            raise
        return (yield from repeat_at(session, 0, marker, deadline))
    if is_repeat:
        return (yield from repeat_at(session, versions.position, scope, deadline))
    return Outcome(list(commit.events), versions)


def marker_of(command_id: str, near: str | None) -> str:
    """Returns the name of a command's marker under the partition key of the stream `near`, or under its own."""
    name = quote(command_id, safe=":/@")
    name = "command-" + (name if len(name) <= MARKED_ID_MAX else hashlib.sha256(name.encode()).hexdigest())
    return beside(near, name) if near else name


def is_stored(session: Session, marker: str, near: str | None, deadline: float | None) -> Operation[bool]:
    """Tells whether the marker has an event. ESVER returns a stream's last version, or null."""
    try:
        return may_exist(session, marker, near) and (
            (yield from session.ask("ESVER", marker, stream=marker, deadline=deadline)) is not None
        )
    except RefusedError as error:
        if error.code != "NOPERM":
            raise
    note_refusal(session, near)
    return False


def send_unless_stored(
    session: Session, commit: Commit, marker: str, scope: str, deadline: float | None
) -> Operation[tuple[Versions, bool]]:
    """Sends the commit with the guard that the marker is empty, and again without it if the user lacks a permission."""
    if not may_exist(session, marker, scope):
        return (yield from commit.send(session, deadline))
    expected, commit.expected = commit.expected, {marker: None, **commit.expected}
    try:
        return (yield from commit.send(session, deadline))
    except RefusedError as error:
        if error.code != "NOPERM":
            raise
    commit.expected = expected
    reply = yield from commit.send(session, deadline)
    note_refusal(session, scope)
    return reply


def may_exist(session: Session, marker: str, near: str | None) -> bool:
    """Tells whether this user may have stored the marker."""
    return not is_too_long(marker) and time.monotonic() >= session.refused_markers.get(category_of(near), 0)


def note_refusal(session: Session, near: str | None) -> None:
    """Remembers a refusal for one category only, because a user may have the permission for others."""
    if len(session.refused_markers) >= REFUSALS_MAX:
        session.refused_markers.clear()
    session.refused_markers[category_of(near)] = time.monotonic() + REFUSED_S


def category_of(stream: str | None) -> str | None:
    """Returns a name up to its first hyphen or colon."""
    return stream and re.split("[-:]", stream)[0]
