"""Implements the older path, for a server before 0.5.0 or a user who may not run ECOMMIT. Only Python has it.

ECOMMIT stores events atomically, under guards and with an idempotency key. Here, a commit is built from XADD, EAPPEND,
EUNLESS and WATCH, in MULTI and EXEC. Each event's id is derived from the key and the event's number, its index in the
commit. The server looks for the ids before it checks any guard, so a repeat gets the first reply.

An event has either the id that ECOMMIT would give it, or the legacy id that earlier libraries use. A caller's own key
may have been used with either, so probes find that out first. A probe is an append with an impossible expected version,
which succeeds only as a repeat.

XADD takes an idempotency key as `IDMP key number`, and the entry id `N-1` as the requirement that the event gets
version N. EAPPEND takes the stream's expected last version, and EMAPPEND is EAPPEND for several events. EUNLESS makes
EXEC return null if an event after a position in the global order matches a query. A failed expectation is the error
WRONGVER, and a stored id with other content is EXISTS.

The end of the file has the older forms of erasure, of a projection's read, and of a group's delivery."""

import contextlib
import functools
import itertools
import re
from collections.abc import Callable, Container, Mapping, Sequence
from typing import Any
from uuid import UUID

from .effects import Command, Operation
from .errors import ConflictError, RefusedError
from .keys import bare_name, decode, key_of, keyed_id
from .model import Event, NewEvent, Query, Versions, Word, to_bytes
from .nodes import as_map
from .reading import Cursor
from .session import Session, check, code_of

# The version in a probe. No stream gets that far, and the server doesn't take it for a timestamp either.
NO_VERSION = 999_999_998
# A key whose events come in another order is recognised by the ids of this many numbers in each stream, as by ECOMMIT.
NUMBERS_SEARCHED = 4

Request = Callable[[Sequence[Command]], Operation[list[Any]]]


def append_of(event: NewEvent, key: str, number: int, expected: int | str | None, *, is_legacy: bool) -> Command:
    """Returns the XADD or EAPPEND for one event, with the id that ECOMMIT would give it or with its legacy id.

    Only EAPPEND knows an empty stream after DEL. Only XADD takes a schedule, and needs no version where
    append.strict_versioning is set."""
    if (expected is None or event.due is not None) and not is_legacy:
        entry = f"{expected + 1}-1" if isinstance(expected, int) else "*"
        return ["XADD", event.stream, "IDMP", key, number, entry, "event_name", event.type, *event.options()]
    event_id = None if is_legacy else ids_of(event.stream, key, number)[0]
    name = ("EVENT_ID", str(event_id)) if event_id else ("IDEMPOTENCY_KEY", f"{key}-{number}")
    version = NO_VERSION if expected is None else expected
    return ["EAPPEND", event.stream, event.type, "EXPECTED_VERSION", version, *name, *event.options()]


def ids_of(stream: str, key: str, number: int) -> tuple[UUID | None, UUID | None]:
    """Returns the id that ECOMMIT gives this event, and its legacy id."""
    return keyed_id(stream, to_bytes(key), b"%d" % number), keyed_id(stream, b"", to_bytes(f"{key}-{number}"))


def probe_of(command: Command) -> Command:
    """Returns an append that can't be stored. The server looks for its id first, so a repeat gets its first reply.

    It replaces the entry id or the expected version in a command of `append_of`."""
    if command[0] == "XADD":
        return [*command[:5], f"{NO_VERSION}-1", *command[6:]]
    return [*command[:4], NO_VERSION, *command[5:]]


def trace_key(
    session: Session, firsts: Mapping[str, int], key: str, deadline: float | None
) -> Operation[tuple[bool, set[int]]]:
    """Returns whether the key is used in one of these streams, and the numbers of the events with legacy ids.

    `firsts` has the number of each stream's first event. That event has the *legacy* id of `IDEMPOTENCY_KEY key-N` if
    this path stored it with an expected version. Probes need no permission to read.
    """
    probes: list[Command] = []
    for stream, first in firsts.items():
        ids = [one for number in sorted({first, *range(NUMBERS_SEARCHED)}) for one in ids_of(stream, key, number)]
        events: list[Command] = [
            (stream, "Probe", "EXPECTED_VERSION", NO_VERSION, "EVENT_ID", str(one)) for one in ids if one
        ]
        # Both ids of the first event have probes of their own, for users who may not run EMAPPEND.
        probes += [append_of(NewEvent(stream, "Probe"), key, first, NO_VERSION, is_legacy=one) for one in (True, False)]
        probes.append(["EMAPPEND", str(key_of(stream)), *itertools.chain(*events)])
    found = yield from session.request(probes, next(iter(firsts)), deadline=deadline, judge=which_are_stored)
    # Each stream has three probes, of which the first is for the legacy id.
    return any(found), set(itertools.compress(firsts.values(), found[::3]))


def which_are_stored(replies: list[Any]) -> list[bool]:
    """Tells for each probe's reply whether its id is stored.

    A malformed or forbidden probe counts as not stored, since the append itself is refused later. Any other error rules
    nothing out, and is raised."""
    codes = [code_of(reply) if isinstance(reply, Exception) else "EXISTS" for reply in replies]
    for reply, code in zip(replies, codes, strict=True):
        if code not in ("EXISTS", "WRONGVER", "INVALIDARG", "ERR", "NOPERM"):
            raise reply
    return [code == "EXISTS" for code in codes]


def refusal_as_before(error: RefusedError, events: Sequence[NewEvent], expected: Container[str]) -> RefusedError:
    """Gives ECOMMIT's refusal of a malformed event the code ERR, if the older path would have sent it by XADD.

    An application thus sees the same code on both paths."""
    if error.code == "INVALIDARG" and (found := re.match(r"EVENT (\d+)", error.text)):
        *earlier, event = events[: int(found[1]) + 1]
        if event.due is not None or event.stream not in expected or any(one.stream == event.stream for one in earlier):
            return RefusedError("ERR", error.text, error.address)
    return error


def version_in(reply: Any) -> int:
    """Returns the event's version from a reply of XADD or EAPPEND."""
    return int(reply.partition(b"-")[0] if isinstance(reply, bytes) else as_map(reply)[b"stream_version"])


def append(
    session: Session,
    events: Sequence[NewEvent],
    expected: Mapping[str, int | None],
    conditions: Sequence[tuple[Query, int]] = (),
    *,
    key: str,
    is_callers_key: bool,
    more: Sequence[Command] = (),
    deadline: float | None = None,
    on_doubt: Callable[[], None],
) -> Operation[Versions]:
    """Stores the events atomically, and returns their versions. `more` has further commands for the transaction.

    An event that guards its stream gets the legacy id of a caller's key, since earlier libraries look for no other.
    ECOMMIT finds that id by COMPAT."""
    firsts = first_numbers(events)
    attempt = functools.partial(
        send, session, events, expected, conditions, key=key, more=more, deadline=deadline, on_doubt=on_doubt
    )
    if not is_callers_key:
        return (yield from attempt(legacy=(), is_used=False))
    is_used, legacy = yield from trace_key(session, firsts, key, deadline)
    if not is_used:
        guarding = {number for stream, number in firsts.items() if stream in expected and events[number].due is None}
        try:
            return (yield from attempt(legacy=guarding, is_used=False))
        except ConflictError:
            # A delayed ECOMMIT with this key may have come after the probes, and caused the conflict.
            is_used, legacy = (yield from trace_key(session, firsts, key, deadline)) if guarding else (False, set())
            if not is_used:
                raise
    return (yield from attempt(legacy=legacy, is_used=True))


def first_numbers(events: Sequence[NewEvent]) -> dict[str, int]:
    """Returns the number of each stream's first event."""
    firsts: dict[str, int] = {}
    for number, event in enumerate(events):
        firsts.setdefault(event.stream, number)
    return firsts


def send(
    session: Session,
    events: Sequence[NewEvent],
    expected: Mapping[str, int | None],
    conditions: Sequence[tuple[Query, int]],
    *,
    key: str,
    legacy: Container[int],
    is_used: bool,
    more: Sequence[Command],
    deadline: float | None,
    on_doubt: Callable[[], None],
) -> Operation[Versions]:
    """Sends one commit. `legacy` has the numbers of the events with legacy ids. A key that `is_used` is only probed.

    `on_doubt` hears of each try whose reply is lost. ESVER returns a stream's last version, and `then` sends the
    transaction on the connection that has the watches."""
    left, appends, firsts = dict(expected), list[Command](), first_numbers(events)
    # A stream's first event is its guard. The streams that are left are watched.
    for number, event in enumerate(events):
        can_guard = firsts[event.stream] == number and (event.due is None or left.get(event.stream) is not None)
        guard: int | str | None = None
        if can_guard and event.stream in left:
            version = left.pop(event.stream)
            guard = "empty" if version is None else version
        appends.append(append_of(event, key, number, guard, is_legacy=number in legacy))
    unless: list[Command] = [
        ["EUNLESS", str(key_of(one.key)), "AFTER", after, *one.words()] for one, after in conditions
    ]
    rest, probe = [*unless, *more], [probe_of(appends[0]), *appends[1:]]
    request = functools.partial(
        session.request, stream=events[0].stream, writes=True, deadline=deadline, on_doubt=on_doubt
    )

    def commit(replies: list[Any]) -> Sequence[Command]:
        """Returns the transaction, or a probe for an earlier attempt's success if a watched stream has changed."""
        if check(replies)[1:] == list(left.values()):
            return [["MULTI"], *appends, *rest, ["EXEC"]]
        return [["UNWATCH"], ["MULTI"], *probe, *rest, ["EXEC"]]

    if is_used:
        done = yield from first_reply(request, probe, session.nodes.current.address)
    elif left:
        looks: list[Command] = [["WATCH", *left], *(["ESVER", stream] for stream in left)]
        done = (yield from request(looks, then=commit))[-1]
    else:
        done = yield from transact(request, [*appends, *rest])
    if done is None:
        raise ConflictError("a stream or a query has changed since it was read")
    return Versions(map(version_in, done[: len(events)]))


def transact(request: Request, commands: Sequence[Command]) -> Operation[Any]:
    """Returns the commands' replies, or None after a conflict."""
    if len(commands) == 1:
        return (yield from request(commands))
    return (yield from request([["MULTI"], *commands, ["EXEC"]]))[-1]


def first_reply(request: Request, probe: Sequence[Command], address: str) -> Operation[Any]:
    """Returns the first reply to an append whose key is used, or raises EXISTS if the append is no repeat."""
    with contextlib.suppress(ConflictError):
        if (done := (yield from transact(request, probe))) is not None:
            return done
    raise RefusedError("EXISTS", "this key was used for other events, or for these in another order", address)


def erase(session: Session, stream: str, versions: Sequence[int] | None) -> Operation[int]:
    """Erases by DEL or XDEL, and returns the server's count. A late copy of DEL would erase newer events, too."""
    words = ("DEL", stream) if versions is None else ("XDEL", stream, *(f"{version}-1" for version in versions))
    return int((yield from session.ask(*words, stream=stream, writes=True)))


def read_page(
    session: Session, key: str, after: int, options: Sequence[Word], *, erasures: bool
) -> Operation[tuple[list[Event], int, bool]]:
    """Returns a projection's next rows, the position at which they end, and whether more follow.

    Only `$all` includes the deletion log, in which the server records erasures, so for other keys that is read
    separately and merged in."""
    cursor = Cursor(key, after or None)
    rows = yield from cursor.page(session, *options)
    end = max(cursor.last or 0, after)
    if erasures and key != "$all" and end > after:
        rows += yield from Cursor("$all", after or None).rest(session, "MATCH", "$deletions", end=end)
        rows.sort(key=lambda row: row.position)
    return rows, end, cursor.has_more


def may_have(key: str, stream: str) -> bool:
    """Tells whether a projection of `key` may have had events of this stream.

    Only a category `$ce-NAME`, the streams that begin with NAME and a - or :, can be ruled out, because nothing tells
    the type or the tags that an erased event had."""
    category = key.removeprefix("$ce-")
    return category == key or bare_name(stream).startswith((category + "-", category + ":"))


def delivered(key: str, entry: bytes, strings: list[bytes]) -> tuple[list[Any], str, list[bytes]]:
    """Returns the row, the stream and the own fields of an event that a group has delivered as a Redis entry.

    The row has version, position (unknown, so 0), type, payload, metadata, tags, id and timestamp."""
    fields = as_map(strings)
    content = [fields.get(name, b"") for name in (b"payload", b"metadata", b"tags", b"event_id")]
    version, stream = entry.partition(b"-")[0], key
    if key.startswith("$"):  # the server adds these two fields after the entry's own
        version, stream = fields[b"stream_version"], decode(fields[b"stream_id"])
        strings = strings[: len(strings) - 2 - 2 * strings[-2::-2].index(b"stream_id")]
    return [version, 0, fields.get(b"event_name", b"$entry"), *content, fields.get(b"timestamp", 0)], stream, strings
