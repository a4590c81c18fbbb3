"""The older path: what the library does itself where the server is older than 0.5.0, or the user may not run ECOMMIT.

Libraries in other languages have none of this.
"""

import re
from collections.abc import Container, Mapping, Sequence
from typing import Any

from .effects import Command, Operation
from .errors import ConflictError, RefusedError
from .keys import bare_name, decode, key_of
from .model import Event, NewEvent, Query, Versions, Word
from .nodes import as_map
from .reading import Cursor
from .session import Session, check

# No stream gets that far, and it is no timestamp either.
NO_VERSION = 999_999_998


def append_of(event: NewEvent, key: str, number: int, expected: int | str | None) -> Command:
    """Only EAPPEND knows an empty stream after DEL. Only XADD takes a schedule, and needs no version where
    append.strict_versioning is set."""
    if expected is None or event.due is not None:
        entry = f"{expected + 1}-1" if isinstance(expected, int) else "*"
        return ["XADD", event.stream, "IDMP", key, number, entry, "event_name", event.type, *event.options()]
    guards = "EXPECTED_VERSION", expected, "IDEMPOTENCY_KEY", f"{key}-{number}"
    return ["EAPPEND", event.stream, event.type, *guards, *event.options()]


def refusal_as_before(error: RefusedError, events: Sequence[NewEvent], expected: Container[str]) -> RefusedError:
    """Programs know a malformed event by XADD's code, where the older path sends that."""
    if error.code == "INVALIDARG" and (found := re.match(r"EVENT (\d+)", error.text)):
        *earlier, event = events[: int(found[1]) + 1]
        if event.due is not None or event.stream not in expected or any(one.stream == event.stream for one in earlier):
            return RefusedError("ERR", error.text, error.address)
    return error


def version_in(reply: Any) -> int:
    """Of either command."""
    return int(reply.partition(b"-")[0] if isinstance(reply, bytes) else as_map(reply)[b"stream_version"])


def append(
    session: Session,
    events: Sequence[NewEvent],
    expected: Mapping[str, int | None],
    conditions: Sequence[tuple[Query, int]] = (),
    *,
    key: str,
    more: Sequence[Command] = (),
    deadline: float | None = None,
) -> Operation[Versions]:
    """Returns the events' versions. The server looks for idempotency keys before it checks any guard."""
    left, guards = dict(expected), list[int | str | None]()
    # A stream's first event is its guard. The streams that are left are watched.
    firsts = {event.stream: number for number, event in reversed(list(enumerate(events)))}
    for number, event in enumerate(events):
        can_guard = firsts[event.stream] == number and (event.due is None or left.get(event.stream) is not None)
        if can_guard and event.stream in left:
            version = left.pop(event.stream)
            guards.append("empty" if version is None else version)
        else:
            guards.append(None)
    appends = [append_of(event, key, number, guards[number]) for number, event in enumerate(events)]
    unless: list[Command] = [
        ["EUNLESS", str(key_of(one.key)), "AFTER", after, *one.words()] for one, after in conditions
    ]
    rest = [*unless, *more]
    first = events[0]

    def commit(replies: list[Any]) -> Sequence[Command]:
        """If a stream has changed, only an earlier attempt can have succeeded. This one then just asks for that."""
        if check(replies)[1:] == list(left.values()):
            return [["MULTI"], *appends, *rest, ["EXEC"]]
        probe = list(appends[0])
        if probe[0] == "XADD":
            probe[5] = f"{NO_VERSION}-1"
        else:
            probe[4] = NO_VERSION
        return [["UNWATCH"], ["MULTI"], probe, *appends[1:], *rest, ["EXEC"]]

    if left:
        looks: list[Command] = [["WATCH", *left], *(["ESVER", stream] for stream in left)]
        done = (yield from session.request(looks, first.stream, writes=True, deadline=deadline, then=commit))[-1]
    elif len(appends) == 1 and not rest:
        done = yield from session.request(appends, first.stream, writes=True, deadline=deadline)
    else:
        commands: list[Command] = [["MULTI"], *appends, *rest, ["EXEC"]]
        done = (yield from session.request(commands, first.stream, writes=True, deadline=deadline))[-1]
    if done is None:
        raise ConflictError("a stream or a query has changed since it was read")
    return Versions(map(version_in, done[: len(events)]))


def erase(session: Session, stream: str, versions: Sequence[int] | None) -> Operation[int]:
    """Returns what the server has counted. A late copy of DEL would erase newer events, too."""
    words = ("DEL", stream) if versions is None else ("XDEL", stream, *(f"{version}-1" for version in versions))
    return int((yield from session.ask(*words, stream=stream, writes=True)))


def read_page(
    session: Session, key: str, after: int, options: Sequence[Word], *, erasures: bool
) -> Operation[tuple[list[Event], int, bool]]:
    """A projection's rows, where they end, and whether more follow. Only `$all` has the deletion log."""
    cursor = Cursor(key, after or None)
    rows = yield from cursor.page(session, *options)
    end = max(cursor.last or 0, after)
    if erasures and key != "$all" and end > after:
        rows += yield from Cursor("$all", after or None).rest(session, "MATCH", "$deletions", end=end)
        rows.sort(key=lambda row: row.position)
    return rows, end, cursor.has_more


def may_have(key: str, stream: str) -> bool:
    """Nothing tells the type or the tags that an erased event had."""
    category = key.removeprefix("$ce-")
    return category == key or bare_name(stream).startswith((category + "-", category + ":"))


def delivered(key: str, entry: bytes, strings: list[bytes]) -> tuple[list[Any], str, list[bytes]]:
    """The row, the stream and the own fields of an event that a group has delivered as a Redis entry."""
    fields = as_map(strings)
    content = [fields.get(name, b"") for name in (b"payload", b"metadata", b"tags", b"event_id")]
    version, stream = entry.partition(b"-")[0], key
    if key.startswith("$"):  # the server adds these two fields after the entry's own
        version, stream = fields[b"stream_version"], decode(fields[b"stream_id"])
        strings = strings[: len(strings) - 2 - 2 * strings[-2::-2].index(b"stream_id")]
    return [version, 0, fields.get(b"event_name", b"$entry"), *content, fields.get(b"timestamp", 0)], stream, strings
