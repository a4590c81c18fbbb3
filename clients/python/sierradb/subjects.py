"""Reads and creates the keys of subjects, the persons to whom personal values belong.

A subject's key is version 0 of the stream `sealkey-SUBJECT`, so erasing that event forgets the subject. No other
version counts. Keys are never cached: each page and each commit reads those that it needs, linearizably and in one
pipeline. A subject is forgotten only if the store says so. A key that can't be had for any other reason is a Lack."""

import json
from collections.abc import Iterable, Mapping
from enum import Enum
from typing import Any, Literal, NamedTuple

from .cipher import Key, Secrets
from .effects import Command, Operation
from .errors import DecodingError, ForgottenError, KeysUnavailableError, UnavailableError
from .nodes import as_map
from .session import Session, check, code_of

PREFIX, KEY_TYPE = "sealkey-", "KeyMade"
# The payload of version 0 for a subject that was forgotten before it had a key.
NO_KEY = b"{}"
PIPELINE_MAX = 1000
# These errors concern one stream, so they leave the other keys of a pipeline usable.
OF_ONE_KEY = {"NOPERM", "READERR"}


class Gone(Enum):
    """The state of a subject whose key is erased."""

    FORGOTTEN = "forgotten"


class Lack(NamedTuple):
    """Why a key can't be had, as the end of a sentence about it."""

    reason: str


type Found = Key | Lack | Literal[Gone.FORGOTTEN]
TRIMMED = Lack("is trimmed: exempt sealkey-* from `deletion.rules`, and restore it")
LOCKED = Lack("opens with none of this client's `secrets`: add the one that made it")
MISSING = Lack("doesn't exist: the event may have been copied without it")


def stream_of(subject: str) -> str:
    """Returns the stream that has the subject's key."""
    return PREFIX + subject


def fetch_keys(
    session: Session, subjects: Iterable[str], *, is_strict: bool = False, **how: Any
) -> Operation[dict[str, Found]]:
    """Reads the subjects' keys. If it `is_strict`, a refusal is raised. `how` has options of the session's request."""
    listed = list(subjects)
    words = 0, 0, "STATE", "COUNT", 1, "FIELDS", 2, "event_name", "payload"
    commands = [("ESCAN", stream_of(subject), *words) for subject in listed]
    replies = yield from ask(session, commands, set() if is_strict else OF_ONE_KEY, **how)
    return {subject: found_in(reply, subject, session.secrets) for subject, reply in zip(listed, replies, strict=True)}


def keys_for_writing(session: Session, subjects: Iterable[str], deadline: float | None) -> Operation[dict[str, Key]]:
    """Returns the subjects' keys, and first creates those that are missing. Whoever wins that race, all use one key."""
    assert session.secrets
    found = yield from fetch_keys(session, subjects, is_strict=True, deadline=deadline)
    usable({subject: one for subject, one in found.items() if one is not MISSING})
    if missing := [subject for subject, one in found.items() if one is MISSING]:
        payloads = {subject: b'{"key":"%s"}' % session.secrets.new_key(subject).encode() for subject in missing}
        yield from create(session, payloads, deadline)
        found |= yield from fetch_keys(session, missing, is_strict=True, deadline=deadline)
    return usable(found)


def check_remembered(session: Session, subjects: Iterable[str], deadline: float | None) -> Operation[None]:
    """Raises if a subject is forgotten, or if the store can't tell. It creates no key, and needs no secret."""
    found = yield from fetch_keys(session, subjects, is_strict=True, deadline=deadline)
    usable({subject: one for subject, one in found.items() if one not in (MISSING, LOCKED)})


def usable(found: Mapping[str, Found]) -> dict[str, Key]:
    """Returns the keys. Raises if one of the subjects has none."""
    for subject, one in found.items():
        if one is Gone.FORGOTTEN:
            raise ForgottenError(subject)
        if isinstance(one, Lack):
            raise DecodingError(stream_of(subject), 0, KEY_TYPE, f"the key {one.reason}")
    return {subject: one for subject, one in found.items() if isinstance(one, Key)}


def create(session: Session, payloads: Mapping[str, bytes], deadline: float | None) -> Operation[None]:
    """Appends version 0 for each subject that has never had one.

    That stores none of the caller's events, and may be repeated. So a lost reply puts nothing in doubt."""
    commands = [
        ("XADD", stream_of(subject), "0-1", "event_name", KEY_TYPE, "payload", payload)
        for subject, payload in payloads.items()
    ]
    yield from ask(session, commands, {"WRONGVER"}, deadline=deadline)


def ask(session: Session, commands: Iterable[Command], tolerated: set[str], **how: Any) -> Operation[list[Any]]:
    """Sends commands about keys, and returns their replies. Errors with the `tolerated` codes are among them."""

    def judge(replies: list[Any]) -> list[Any]:
        check([reply for reply in replies if isinstance(reply, Exception) and code_of(reply) not in tolerated])
        return replies

    listed, replies = list(commands), []
    for at in range(0, len(listed), PIPELINE_MAX):
        part = listed[at : at + PIPELINE_MAX]
        streams = [str(command[1]) for command in part]
        options: dict[str, Any] = how | {"deadline": how.get("deadline") or session.deadline(), "streams": streams.copy}
        try:
            replies += yield from session.request(part, streams[0], judge=judge, **options)
        except UnavailableError as error:
            raise KeysUnavailableError(*error.args) from error.__cause__
    return replies


def found_in(reply: Any, subject: str, secrets: Secrets | None) -> Found:
    """Interprets the reply to a read of version 0."""
    if isinstance(reply, Exception):
        return Lack(f"can't be read: {code_of(reply)} {str(reply).removeprefix(code_of(reply) + ' ')}")
    state = as_map(reply)
    if not state[b"events"]:
        starts: dict[bytes, Found] = {b"deleted": Gone.FORGOTTEN, b"whole": MISSING}
        return starts.get(state[b"start"], TRIMMED)
    [[event_type, payload]] = state[b"events"]
    if event_type == b"$erased" or payload == NO_KEY:
        return Gone.FORGOTTEN
    try:
        box = json.loads(payload.decode())["key"]
    except (ValueError, TypeError, KeyError, RecursionError):
        box = None
    if event_type != KEY_TYPE.encode() or not isinstance(box, str):
        return Lack("is malformed: only the libraries may append to its stream")
    return (secrets.unwrap(subject, box) if secrets else None) or LOCKED
