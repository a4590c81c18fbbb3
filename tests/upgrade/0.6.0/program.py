"""An application as it was written for the Python client of 0.6.0. It uses each method and each option by name.
Never adapt it: if it fails, so do the programs of users. Its argument is the URL of an empty store."""

import asyncio
import contextlib
import sys
import threading
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from sierradb import (
    AsyncClient,
    AsyncView,
    Batch,
    Client,
    Codec,
    ConflictError,
    DecodingError,
    Erased,
    Erasure,
    Error,
    Event,
    Group,
    Hooks,
    NewEvent,
    Outcome,
    Park,
    Query,
    RefusedError,
    RestoredError,
    RetryLater,
    Snapshots,
    UnavailableError,
    UnknownOutcomeError,
    Versions,
    View,
)
from sierradb.testing import given


@dataclass
class Counted:
    amount: int
    unit: str = "piece"


class Tracing(Hooks):
    def __init__(self):
        self.commands, self.handled = set(), []

    def metadata(self):
        return {"traceparent": "00-1"}

    def handling(self, event):
        self.handled.append(event.type)
        return contextlib.nullcontext()

    def on_request(self, command, address, seconds, error):
        self.commands.add(command)


def show(what, items):
    """Without ids, times and positions, which differ from run to run."""
    print(f"{what}:")
    for item in items:
        if isinstance(item, Erasure):
            print("  erasure", item.stream, list(item.versions))
        else:
            print(" ", item.stream, item.version, item.type, item.payload, item.metadata, item.tags, item.is_erased)


def told(outcome: Outcome):
    events, versions, is_repeat = outcome
    assert (events, versions, is_repeat) == (outcome.events, outcome.versions, outcome.is_repeat)
    return [event.type for event in events], versions, is_repeat


def failure(call):
    try:
        return call()
    except RefusedError as error:
        return "RefusedError", error.code, bool(error.text)
    except (Error, LookupError, ValueError) as error:
        return type(error).__name__


def appends(db: Client):
    opened = NewEvent("account-1", "Opened", {"owner": "ann"}, metadata={"by": "web"}, tags=["person:ann"])
    for _ in range(2):
        print("append:", db.append(opened, expected={"account-1": None}, key="open-1"))
    print("two keys:", db.append(NewEvent("account-1", "Paid", payload=b"\0\xff"), NewEvent("account-2", "Opened", "")))
    print("stale:", failure(lambda: db.append(opened, expected={"account-1": 0})))
    print("refused:", failure(lambda: db.append(NewEvent("n" * 300, "TooLong"))))
    seat = NewEvent(stream="{show}seat-1", type="Taken", tags=["seat:1", "person:bob"])
    taken = Query(key="{show}", types=["Taken"], tags=["seat:1"])
    print("unless:", [failure(lambda: db.append(seat, unless=taken)) for _ in range(2)])
    print("another key:", failure(lambda: db.append(opened, unless=taken)))
    print("elsewhere:", db.append(NewEvent("note-1", "Noted"), unless=Query("{show}", tags=["no"], elsewhere=True)))
    show("query", db.read(taken | Query("{show}", types=["Freed"])))
    show("match", db.read(Query("account-1", match=["account-*"], types=["Paid"])))


def reads(db: Client):
    first: Event = next(db.read(source="account-1"))
    print("event:", first.data, len(first.id), first.timestamp > 0, first.position > 0)
    show("after", db.read("account-1", after=0))
    show("last", db.read("account-1", backwards=True, limit=1))
    for key in "$all", "$ce-account", "$et-Opened", "$tag-person:ann":
        show(key, sorted(db.read(key), key=lambda event: (event.stream, event.version)))
    print("after a position:", len(list(db.read("$all", after=first.position))))
    print("execute:", db.execute(["XLEN", "account-1"], ["EXISTS", "account-1"], stream="account-1", writes=False))


def decisions(db: Client):
    def pay(view: View):
        return [NewEvent("account-1", "Paid", len(view.read("account-1", after=0)))]

    for _ in range(2):
        print("decide:", told(db.decide(function=pay, command_id="pay-1")))
    print("nothing:", told(db.decide(lambda view: None)))
    print("no such version:", failure(lambda: db.decide(lambda view: view.read("account-1", after=99))))


def workers(db: Client):
    def welcome(view: View, event: Event):
        return None if view.read(f"mail-{event.stream}") else NewEvent(f"mail-{event.stream}", "Sent")

    second = timedelta(seconds=1)
    times = {"lease": 600 * second, "backoff": second, "backoff_max": 2 * second}
    group = Group(key="$et-Opened", name="mail", max_deliveries=3, order_by_stream=True, **times)
    for each in group, group, Group("$et-Paid", "late", skips_history=True):
        db.work(group=each, handler=welcome, follow=False)
    show("mails", sorted(db.read("$ce-mail"), key=lambda event: event.stream))
    db.append(NewEvent("deadline-1", "Expired", due=timedelta(days=1)))
    print("cancel:", db.cancel(stream="deadline-1"), db.cancel("deadline-1"))
    db.append(NewEvent("deadline-2", "Expired", due=datetime.now(UTC)))
    show("fired", next(batch.items for batch in db.project("$et-Expired", erasures=False) if batch.items))


def erasures(db: Client):
    batches: list[Batch] = list(db.project(key="$ce-account", follow=False))
    _, checkpoint, is_caught_up = batches[-1]
    print("project:", sum(len(batch.items) for batch in batches), is_caught_up, batches[-1].is_caught_up)
    db.erase(stream="account-1", versions=[1])
    db.erase("account-2")
    print("erase_tag:", db.erase_tag(tag="person:ann"))
    show("since", [item for batch in db.project("$ce-account", after=checkpoint, follow=False) for item in batch.items])
    print("gone:", db.wait_until_gone("account-1", "account-2", timeout=120))
    show("erased", db.read("account-1"))


def conflicts(db: Client):
    versions: Versions = db.append(NewEvent("{shop}till-1", "Opened"), NewEvent("{shop}till-1", "Sold"), key="till")
    print("versions:", versions, versions.position > 0)
    print("another append:", failure(lambda: db.append(NewEvent("{shop}till-1", "Other"), key="till")))
    for guard in {"expected": {"{shop}till-1": 0}}, {"unless": Query("{shop}", types=["Sold"])}:
        try:
            db.append(NewEvent("{shop}till-1", "Sold"), **guard)
        except ConflictError as error:
            source = type(error.source).__name__
            print("conflict:", error.kind, source, error.version, bool(error.position), error.is_final)
    print("stale read:", len(list(db.read("{shop}till-1", linearizable=False))) <= 2)


def folds(db: Client):
    codec = Codec(Counted)
    db.append(NewEvent("stock-1", "Counted", {"count": 1}))
    codec.upcaster(kind=Counted, version=1)(lambda plain: {"amount": plain["count"]})
    evolved = []

    def evolve(total, event):
        evolved.append(event.version)
        return total + codec.decode(event).amount

    def count(view: View):
        total = view.fold("stock-1", initial=0, evolve=evolve, snapshots=Snapshots(int, every=2, schema="a"))
        return codec.encode("stock-1", Counted(total), metadata={"by": "ann"}, tags=["stock"])

    for number in 0, 1, 2, 2:
        outcome = db.decide(count, command_id=f"count-{number}", scope="stock-1")
        print("scoped:", told(outcome), outcome.position > 0)
    print("evolved:", evolved)
    print("decoded:", [(codec.decode(event), event.meta, event.text) for event in db.read("stock-1")])
    print("given:", given(codec.encode("stock-1", Counted(7))).when(count))
    erased: Erased = db.erase("stock-1", versions=[0])
    print("erased:", erased.stream, erased.count, erased.receipt > 0)
    print("gone:", db.wait_until_gone(erased, timeout=120, stop=threading.Event()))


def jobs(url):
    def handle(view: View, event: Event):
        if event.type == "Broken":
            raise Park("it is broken")
        if event.type == "Early":
            raise RetryLater(timedelta(days=1))
        return NewEvent("results", "Done", event.deliveries)

    hooks = Tracing()
    with Client(url, timeout=120, hooks=hooks, socket_timeout=120) as db:
        db.append(*(NewEvent(f"job-{kind}", kind, tags=["job"]) for kind in ("Broken", "Early", "Fine", "Skipped")))
        filters = {"types": ["Broken", "Early", "Fine"], "tags": ["job"], "match": ["job*"]}
        group = Group("$all", "g", applies_settings=False, lease=timedelta(minutes=10), **filters)
        options = {"batch": 5, "concurrency": 1, "handler_timeout": 120, "correlate": True, "stop": threading.Event()}
        db.work(group, handle, follow=False, **options)
        print("results:", [(event.data, sorted(event.meta)) for event in db.read("results")])
        print("hooks:", sorted(hooks.handled), "ECOMMIT" in hooks.commands)
        db.execute(["XADD", "plain", "*", "colour", "red"])
        db.append(NewEvent("plain", "Due", due=datetime.now(UTC) + timedelta(days=1)))
        print("plain:", [(event.type, event.fields, bool(event.due)) for event in db.read("plain")])
        options = {"name": "done", "whole_transactions": True, "stop": threading.Event(), "erasures": False}
        batches = list(db.project("$et-Done", after="0", follow=False, **options))
        print("checkpoint:", batches[0].after, "@" in batches[-1].full_checkpoint)
        again = db.project("$et-Done", after=batches[-1].full_checkpoint, follow=False)
        print("since:", [item for batch in again for item in batch.items])


def schemas(db: Client):
    codec = Codec(Counted, strict=True, reads_back=True)
    codec.upcaster(Counted, 1)(lambda old: {"amount": old["count"]})
    codec.alias(kind=Counted, name="Tally")
    codec.ignore("Noted")
    codec.writes(kind=Counted, version=1, downcast=lambda new: {"count": new["amount"]}, name="Tally")
    db.append(codec.encode("shelf-1", Counted(2)), NewEvent("shelf-1", "Noted"))
    codec.writes(Counted, 2)
    db.append(codec.encode("shelf-1", Counted(3)))
    show("schemas", db.read("shelf-1"))
    print("one type:", [codec.decode(event, Counted) for event in db.read("shelf-1")])
    add = codec.evolver(evolve=lambda total, counted: total + counted.amount)

    def count(view: View):
        return NewEvent("shelf-1", "Summed", view.fold("shelf-1", 0, add))

    given(codec.encode("shelf-1", Counted(7))).when(count).then(NewEvent("shelf-1", "Summed", 7))
    for _ in range(2):
        outcome = db.decide(count, "sum-1", scope="shelf-1")
        print("events_of:", [event.data for event in db.events_of(outcome=outcome, scope="shelf-1")])
    try:
        db.decide(count)
    except DecodingError as error:
        print("unknown type:", error.stream, error.version, error.type)


def service(url):
    def send(view: View, event: Event):
        return NewEvent("outbox", "Sent", view.is_stopping())

    db = Client(url, timeout=120, socket_timeout=120, idle_timeout=60, max_connections=8)
    db.append(NewEvent("outbox", "Opened"), NewEvent("letters", "Wanted"))
    print("from now:", [item for batch in db.project("$all", after="now", follow=False) for item in batch.items])
    ended = db.start_worker(group=Group("letters", "senders"), handler=send, concurrency=2)
    show("follow", [next(db.follow(stream="outbox", after=0, stop=threading.Event()))])
    print("shutdown:", db.shutdown(timeout=120), ended.result())


async def service_with_asyncio(url):
    async def send(view: AsyncView, event: Event):
        return NewEvent("parcels-out", "Sent", view.is_stopping())

    db = AsyncClient(url, timeout=120, idle_timeout=60)
    outcome = await db.decide(lambda view: NewEvent("parcels", "Wanted"), "parcel-1", scope="parcels")
    show("events_of", await db.events_of(outcome, "parcels"))
    ended = db.start_worker(Group("parcels", "senders"), send)
    async with contextlib.aclosing(db.follow("parcels-out")) as events:
        show("follow", [await anext(events)])
    print("shutdown:", await db.shutdown(timeout=120), await ended)


async def with_asyncio(url):
    async def place(view: AsyncView):
        return None if await view.read("order-1") else NewEvent("order-1", "Placed", tags=["person:cy"])

    async def ship(view: AsyncView, event: Event):
        return NewEvent(event.stream, "Shipped")

    async def tally(view: AsyncView):
        return NewEvent("order-1", "Tallied", await view.fold("order-1", 0, lambda total, _: total + 1))

    async with AsyncClient(url, timeout=120) as db:
        await db.ping()
        print("decide:", sorted(map(told, await asyncio.gather(db.decide(place), db.decide(place)))))
        await db.work(Group("$et-Placed", "shipping"), ship, follow=False)
        print("append:", await db.append(NewEvent("order-1", "Due", due=timedelta(days=1)), expected={"order-1": 1}))
        print("cancel:", await db.cancel("order-1"))
        print("erase_tag:", await db.erase_tag("person:cy"))
        show("order", [event async for event in db.read("order-1", limit=2)])
        batches = db.project("$et-Shipped", follow=False, erasures=False)
        show("project", [item async for batch in batches for item in batch.items])
        print("fold:", told(await db.decide(tally, "tally-1", scope="order-1")))
        print("erase:", (await db.erase("order-1")).count)
        print("execute:", await db.execute(["XLEN", "order-1"]))


def main(url):
    assert all(issubclass(each, Error) for each in (ConflictError, UnavailableError, UnknownOutcomeError))
    assert issubclass(RestoredError, RefusedError)
    with Client(url, timeout=120, routes=True, socket_timeout=120) as db:
        db.ping()
        for part in appends, reads, decisions, workers, erasures, conflicts, folds, schemas:
            part(db)
    jobs(url)
    asyncio.run(with_asyncio(url))
    service(url)
    asyncio.run(service_with_asyncio(url))


if __name__ == "__main__":
    main(sys.argv[1])
