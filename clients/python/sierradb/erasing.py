"""Erases events, together with the snapshots that were folded from them, and waits until they have left all disks.

An erasure returns a receipt: the number of its entry in the log of its bucket, the shard that has the stream. The
receipt is 0 if there is nothing to wait for, and None if the server gives none. EERASED reports the entry up to which
erased content is gone, so waiting means polling until that entry reaches the receipt.

A fold's snapshots are cached states in a second stream of the same partition, so one receipt can cover both. A
partition is a fixed part of a bucket, and its deletion log records each erasure and trim. A trim drops a stream's
oldest events."""

import json
import time
from collections import defaultdict
from collections.abc import Iterable

from . import subjects
from .effects import Operation, Sleep
from .errors import Error, RefusedError
from .folding import snapshots_of
from .loops import Stop
from .model import Erased
from .nodes import as_map
from .personal import checked_subject
from .reading import BLOCK_MS, PAGE_EVENTS, Cursor, logger
from .session import Session

POLL_S_MIN, POLL_S_MAX = 0.05, 10.0
PERMISSION_ADVICE = "beside each pattern NAME, deletion.streams needs folded-NAME, and the user needs ~folded-NAME"


def erase(session: Session, stream: str, versions: Iterable[int] | None) -> Operation[Erased]:
    """Erases the given versions of a stream, or all of them, and the stream's snapshots.

    The snapshots go first, so that no event is erased if the server refuses to erase them. They also go last, when no
    new one can have the erased content. The highest receipt covers the others."""
    listed = [] if versions is None else sorted(set(versions))
    pages = [None] if versions is None else [listed[at : at + PAGE_EVENTS] for at in range(0, len(listed), PAGE_EVENTS)]
    try:
        yield from erase_snapshots(session, stream, warns=False)
    except RefusedError as error:
        if error.code == "NOPERM":
            explain(error, f"No event of {stream} was erased, because its snapshots must go too: {PERMISSION_ADVICE}")
        raise
    count, receipts = 0, []
    for page in pages:
        done = yield from erase_page(session, stream, page)
        count += done.count
        receipts.append(done.receipt)
    try:
        receipts.append((yield from erase_snapshots(session, stream)))
    except Error as error:
        explain(error, f"The events of {stream} are erased, but its snapshots may still have their content")
        raise
    return Erased(stream, count, None if None in receipts else max(filter(None, receipts), default=0))


def forget(session: Session, subject: str) -> Operation[Erased]:
    """Erases a subject's key. Version 0 is created first if there is none, so that no writer can make a key later."""
    subject = checked_subject(subject)
    yield from subjects.create(session, {subject: subjects.NO_KEY}, None)
    return (yield from erase_page(session, subjects.stream_of(subject), None))


def explain(error: Error, sentence: str) -> None:
    """Adds a sentence to an error's message, which by itself speaks only of the last of an erasure's requests."""
    if isinstance(error, RefusedError):
        error.text = f"{error.text.removesuffix('.')}. {sentence}."
        error.args = error.code, error.text, error.address
    else:
        error.args = (f"{str(error).removesuffix('.')}. {sentence}.",)


def erase_snapshots(session: Session, stream: str, *, warns: bool = True) -> Operation[int | None]:
    """Erases the stream's snapshots, and returns the receipt.

    An application without snapshots needs no permission for them, so a refusal only warns."""
    if not (home := snapshots_of(stream)):
        return 0
    try:
        end = yield from next_version(session, home)
    except RefusedError as error:
        if error.code != "NOPERM":
            raise
        if warns:
            logger.warning(
                "any snapshots of %s keep the erased content: beside each pattern ~NAME of its streams, the user needs "
                "~folded-NAME (%s)",
                stream,
                error,
            )
        return 0
    return (yield from erase_page(session, home, None)).receipt if end else 0


def erase_page(session: Session, stream: str, versions: list[int] | None) -> Operation[Erased]:
    """Erases some versions, or else the whole stream, in one request.

    The request names only existing events, so a late copy erases no newer one."""
    end = yield from next_version(session, stream)
    chosen = [version for version in ([end - 1] if versions is None else versions) if version < end]
    if not chosen or end == 0:
        return Erased(stream, 0, 0)
    words = "EERASE", stream, "THROUGH" if versions is None else "VERSIONS", *chosen
    reply = as_map((yield from session.ask(*words, stream=stream, writes=True)))
    return Erased(stream, reply[b"erased"], reply[b"receipt"])


def next_version(session: Session, stream: str) -> Operation[int]:
    """Returns the version of the stream's next event, counting trimmed ones.

    STATE adds the stream's `first` and `last` version. Without events, `first` is the next version."""
    state = as_map((yield from session.ask("ESCAN", stream, "+", "-", "STATE", "COUNT", 0, stream=stream)))
    return int(state[b"first"] if state[b"last"] is None else state[b"last"] + 1)


def erase_tag(session: Session, tag: str) -> Operation[list[str]]:
    """Erases all events with this tag, and returns the streams that had such events.

    Erased events have no tags, so a repeat wouldn't find their streams again. A call that fails therefore leaves its
    progress in the session, and the next call for the tag goes on from there."""
    progress = session.tag_erasures.pop(tag, {})
    try:
        yield from erase_tagged(session, tag, progress)
    except BaseException as error:
        if progress:
            kept = session.tag_erasures.setdefault(tag, {})
            for stream, is_finished in progress.items():
                kept[stream] = is_finished and kept.get(stream, True)
        if isinstance(error, Error) and (unfinished := ", ".join(unfinished_of(progress))):
            explain(
                error,
                f"The erasure by tag is unfinished at {unfinished}: repeat it with this client. After a repeat with "
                "another client, also call erase(stream, []) there",
            )
        raise
    return sorted(progress)


def erase_tagged(session: Session, tag: str, progress: dict[str, bool]) -> Operation[None]:
    """Erases what the tag still finds, and then the snapshots that an earlier call may have left.

    `progress` tells for each stream whether its erasure is finished."""
    cursor = Cursor(f"$tag-{tag}", opens=False)
    while cursor.has_more:
        found = defaultdict(list)
        for event in (yield from cursor.page(session)):
            found[event.stream].append(event.version)
        for stream, versions in found.items():
            progress[stream] = False
            yield from erase(session, stream, versions)
            progress[stream] = True
    for stream in unfinished_of(progress):
        yield from erase_snapshots(session, stream)
        progress[stream] = True


def unfinished_of(progress: dict[str, bool]) -> list[str]:
    return [stream for stream, is_finished in progress.items() if not is_finished]


def wait_until_gone(
    session: Session, erased: Iterable[Erased | str], timeout_s: float | None, stop: Stop | None
) -> Operation[bool]:
    """Waits until the erased content is gone. Returns False after the timeout or a stop.

    Where there is no receipt, it waits for the last erasure in the stream's partition, which covers the earlier
    ones."""
    until = time.monotonic() + (timeout_s if timeout_s is not None else float("inf"))
    wanted, searched = [], set()
    for one in erased:
        if isinstance(one, list):
            raise TypeError("expected an erasure or a stream, not a list: pass several as wait_until_gone(*erased)")
        stream, receipt = (one, None) if isinstance(one, str) else (one.stream, one.receipt)
        if receipt is not None:
            wanted.append((stream, receipt))
        elif (partition := as_map((yield from session.ask("EERASED", stream)))[b"partition"]) not in searched:
            searched.add(partition)
            wanted.append((stream, (yield from last_erasure(session, partition))))
    pause_s = POLL_S_MIN
    for stream, entry in wanted:
        while as_map((yield from session.ask("EERASED", stream)))[b"entry"] < entry:
            if time.monotonic() >= until or (stop and stop.is_set()):
                return False
            yield Sleep(max(min(pause_s, until - time.monotonic()), 0))
            pause_s = min(1.5 * pause_s, BLOCK_MS / 1000 if stop else POLL_S_MAX)
    return True


def last_erasure(session: Session, partition: int) -> Operation[int]:
    """Returns the log entry of the partition's last erasure, or 0.

    The types Erased and Deleted are erasures of some events and of a whole stream. Trims are skipped, because the
    server promises no time by which trimmed events leave the disk."""
    end: bytes | str = "+"
    while entries := (yield from session.ask("XREVRANGE", f"$deletions-{partition}", end, "-", "COUNT", 100)):
        for _, flat in entries:
            record = as_map(flat)
            if record[b"event_name"] in (b"Erased", b"Deleted"):
                return int(json.loads(record[b"metadata"])["entry"])
        end = b"(" + entries[-1][0]
    return 0
