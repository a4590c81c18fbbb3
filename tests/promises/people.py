"""Steps of the product's model test that store personal fields and forget their subjects, through the Python library.

A subject's key is version 0 of its stream `sealkey-SUBJECT`, and the subject is forgotten once that event is erased. An
order is an event whose payload is a list of personal fields. Keys and orders are events of the model like all others,
so the other steps read, trim, erase, copy and restore them, and search the files for an erased key. The model computes
an order's bytes by itself (support.boxes).

A value must read back until its subject is forgotten, and as null afterwards. No file may ever have it. An event is
promised if readers must still get it. `expect(condition, fault, text)` fails the test unless the condition holds."""

import hashlib
import json
import logging
from collections.abc import Callable, Collection, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import cached_property

import sierradb
from support import boxes
from support.node import Node
from support.timing import DEADLINE_S

from . import deleters
from .broken import Fault, expect
from .history import World, catch_up, observe
from .model import Draft, Event, Stream

SECRET = bytes(range(32))
# With braces, a key is in the partition of the stream job-1.
SUBJECTS = ("p1", "p2", "p3", "p4{job-1}", "p5{job-1}")
# A field reads in one of these ways.
VALUE, NULL, UNDECODABLE = "its value", "null", "undecodable"

# The library warns of each retry.
logging.getLogger("sierradb").addHandler(logging.NullHandler())


@dataclass(frozen=True)
class Boxed(Draft):
    """A key or an order, whose payload ends with a box. Only an order has `subjects`."""

    content: bytes = b""
    subjects: tuple[str, ...] = ()

    @property
    def payload(self) -> bytes:
        return self.content

    @cached_property
    def secret(self) -> bytes:
        return self.content[-40:-24]


@dataclass(frozen=True)
class Plain(Draft):
    """Stands for an order's value in a search of the files."""

    @cached_property
    def secret(self) -> bytes:
        return value_of(self)[4:20].encode()


def value_of(draft: Draft) -> str:
    return hashlib.shake_128(b"person %d" % draft.mark).hexdigest(12)


def key_stream(world: World, subject: str) -> Stream:
    return world.model.stream(f"sealkey-{subject}")


def is_forgotten(world: World, subject: str) -> bool:
    return any(key.is_erased for key in key_stream(world, subject).events)


def orders_among(events: Iterable[Event]) -> list[Event]:
    return [event for event in events if isinstance(event.draft, Boxed) and event.draft.subjects]


def client_of(node: Node) -> sierradb.Client:
    password = node.config.get("network.password")
    login = f":{password}@" if password else ""
    return sierradb.Client(f"redis://{login}{node.listen}:{node.port}", secrets=[SECRET], routes=False,
                           timeout=DEADLINE_S)


def write[T](world: World, call: Callable[[sierradb.Client], T]) -> T:
    """Makes a call of the library. A fault that waits for a write strikes meanwhile."""
    store = world.store
    ambush, store.ambush = store.ambush, None
    with client_of(store.node) as db, ThreadPoolExecutor(1) as thread:
        job = thread.submit(call, db)
        if ambush:
            ambush()
        return job.result()


def order(world: World, draft: Draft, subjects: Sequence[str]) -> None:
    """Appends the draft with a field for each subject. Its mark is the idempotency key, so the step may be repeated."""
    store, stream, sent_s = world.store, world.model.stream(draft.stream), world.store.now_s()
    fields = [sierradb.Personal(subject, value_of(draft)) for subject in subjects]
    event = sierradb.NewEvent(draft.stream, draft.type, fields, tags=draft.tags)
    forgotten = [subject for subject in subjects if is_forgotten(world, subject)]
    store.note("append by the library", draft.stream, draft.mark, subjects)
    try:
        [version] = write(world, lambda db: db.append(event, key=str(draft.mark)))
    except sierradb.ForgottenError as error:
        expect(error.subject in forgotten, Fault.VALUE_LOST, f"{error.subject} is refused as forgotten")
        version = None
    expect(version is None or not forgotten, Fault.NOT_FORGOTTEN, f"{forgotten} got a value in {draft.stream}")
    keys = {subject: key for subject in subjects if (key := key_of(world, subject))}
    new = {(key.stream, 0): key for key in keys.values()}
    if version is not None:
        expect(keys.keys() == set(subjects), Fault.NOT_STORED, f"a key of {subjects}")
        new[stream.ref, version] = sealed(draft, subjects, keys)
    for partition in {world.model.stream(ref).partition for ref, _ in new}:
        catch_up(world, partition, new, sent_s)
    stored = [each.version for each in stream.events if each.draft.mark == draft.mark]
    expect(version is None or stored == [version], Fault.STORED_TWICE, f"{draft.stream} {version}-1 is at {stored}")
    store.site.happened["refused personal values" if version is None else "stored personal values"] += len(subjects)


def key_of(world: World, subject: str) -> Draft | None:
    """Returns the draft of the subject's key, which the store may have got since the model was updated."""
    stream = key_stream(world, subject)
    if stream.events:
        return stream.events[0].draft
    for [payload] in world.store.ask("ESCAN", stream.ref, 0, 0, "FIELDS", 1, "payload")["events"]:
        return Boxed(stream.ref, next(world.marks), "KeyMade", content=payload)
    return None


def sealed(draft: Draft, subjects: Sequence[str], keys: dict[str, Draft]) -> Boxed:
    text, fields = json.dumps(value_of(draft)).encode(), []
    for number, subject in enumerate(subjects):
        key = boxes.unwrap_key(SECRET, subject, keys[subject].payload)
        fields.append({"$sealed": f"{subject}:{boxes.seal(key, subject, b'%d' % draft.mark, number, text)}"})
    content = json.dumps(fields, separators=(",", ":")).encode()
    return Boxed(draft.stream, draft.mark, draft.type, draft.tags, content=content, subjects=tuple(subjects))


def forget(world: World, subject: str) -> None:
    """A subject without a key gets an event in its place, which is erased at once."""
    stream = key_stream(world, subject)
    world.store.note("forget by the library", subject)
    write(world, lambda db: db.forget(subject))
    catch_up(world, stream.partition, {(stream.ref, 0): Draft(stream.ref, next(world.marks), "KeyMade")})
    expect(stream.events, Fault.NOT_FORGOTTEN, f"{stream.ref} has no version 0")
    deleters.mark_erased(stream.events[0])
    observe(world, stream)
    expect(stream.first == 1, Fault.NOT_FORGOTTEN, f"{stream.ref} has its key")
    world.model.bounded_erasures.append((["EERASE", stream.ref, "THROUGH", 0], stream.events[:1]))
    world.store.site.happened["calls of forget"] += 1


def recall(world: World, key: str) -> None:
    """Reads all orders, and checks that a new projection of the key hears of exactly the forgotten subjects."""
    forgotten = {subject for subject in SUBJECTS if is_forgotten(world, subject)}
    world.store.note("read by the library", key)
    check(world, world.store.node, world.model.events(), lambda subject: {NULL if subject in forgotten else VALUE})
    with client_of(world.store.node) as db:
        told = {subject for batch in db.project(key, follow=False) for subject in batch.forgotten}
    expect(told >= forgotten, Fault.NOT_FORGOTTEN, f"a projection of {key} doesn't hear of {forgotten - told}")
    expect(told <= forgotten, Fault.VALUE_LOST, f"a projection of {key} is told to forget {told - forgotten}")


def check_copy(world: World, node: Node, erased: Collection[Event]) -> None:
    """An earlier run may have copied a key, which then stays until its erasure is repeated in the copy."""
    def allowed(subject: str) -> set[str]:
        if not is_forgotten(world, subject):
            return {VALUE}
        return {NULL} if key_stream(world, subject).events[0] in erased else {NULL, VALUE}

    check(world, node, world.model.events(), allowed, " in a copy")


def check_rescued(world: World, node: Node, intact: Iterable[Event], lost: Collection[Event]) -> None:
    """A lost key takes its values along. With a lost record of a deletion, a key may be back."""
    def allowed(subject: str) -> set[str]:
        stream = key_stream(world, subject)
        if stream.events[0] in lost:
            return {VALUE, NULL, UNDECODABLE}
        if not is_forgotten(world, subject):
            return {VALUE}
        is_unsure = any(event.draft is None and event.stream.partition == stream.partition for event in lost)
        return {VALUE, NULL} if is_unsure else {NULL}

    check(world, node, intact, allowed, " after a rescue")


def check(world: World, node: Node, events: Iterable[Event], allowed: Callable[[str], set[str]],
          where: str = "") -> None:
    """Reads the promised orders among the events. `allowed` gives the ways in which a subject's fields may read."""
    with client_of(node) as db:
        for event in (event for event in orders_among(events) if event.is_promised):
            after, subjects = event.version - 1 if event.version else None, event.draft.subjects
            got = next(db.read(event.stream.ref, after, limit=1), None)
            if got is None or got.version != event.version or got.is_erased:
                observe(world, event.stream)
                expect(not event.is_promised, Fault.NOT_READ, f"{event}{where}, by the library")
                continue
            expect(got.payload == event.draft.payload, Fault.CHANGED, f"{event}{where} is {got.payload}")
            try:
                fields = got.data
            except sierradb.DecodingError as error:
                may_fail = any(UNDECODABLE in allowed(subject) for subject in subjects)
                expect(may_fail, Fault.VALUE_LOST, f"{error}{where}")
                continue
            for subject, field in zip(subjects, fields, strict=True):
                way = {value_of(event.draft): VALUE, None: NULL}.get(field.value, "another value")
                expect(way in allowed(subject), Fault.NOT_FORGOTTEN if way == VALUE else Fault.VALUE_LOST,
                       f"the field of {subject} in {event}{where} reads as {way}")
                world.store.site.happened[f"personal fields read as {way}{where}"] += 1


def check_files(world: World) -> None:
    values = [Plain(event.draft.stream, event.draft.mark, "") for event in orders_among(world.model.events())]
    for path, draft in deleters.on_disk(world, values):
        expect(False, Fault.STORED_PLAIN, f"that of the mark {draft.mark} in {path.relative_to(world.store.folder)}")
