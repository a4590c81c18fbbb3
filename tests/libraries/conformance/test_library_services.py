"""Tests what services need of each client library: following a stream, projecting from now on, finding the events of a
command that is repeated, and traces that span two libraries.

Each test runs for each library, which `db` and `connect` drive in another process through the interface of Python's
blocking client. `name` is a new stream name. `db.decide(f, id, scope=stream)` appends what f returns, once for each id
in that scope. `$ce-NAME` has the events of the streams `NAME-*`, and `$all` all events, which only the user "wide" may
read. The scenarios are those of clients/SCENARIOS.md."""

import uuid

import pytest
from driver import TESTED, RemoteClient
from sierradb import Group, NewEvent


def test_a_stream_is_followed(db, name):
    """`follow` yields the events after a version, then the new ones, and ends when its client is closed.
    (Scenario 41.)"""
    db.append(*[NewEvent(name, "E")] * 3)
    events = db.follow(name, 1)
    assert next(events).version == 2
    db.append(NewEvent(name, "New"))
    event = next(events)
    assert (event.stream, event.version, event.type) == (name, 3, "New")
    db.close()
    assert list(events) == []


def test_a_projection_starts_now(db, name):
    """The first batch is empty, and later ones have only new events. (Scenario 41.)"""
    db.append(NewEvent(f"{name}-1", "Old"))
    batches = db.project(f"$ce-{name}", "now")
    first = next(batches)
    assert (first.items, first.after, first.is_caught_up) == ([], "now", True)
    db.append(NewEvent(f"{name}-1", "New"))
    assert [event.type for event in next(batch for batch in batches if batch.items).items] == ["New"]


@pytest.mark.parametrize("user, others", [("shop", []), ("wide", ["{0}-{1}{{{0}}}", "order-{1}", "account-{1}"])])
def test_a_repeat_finds_the_events_of_its_first_try(connect, store, name, user, others):
    """`events_of` reads a command's events by the position in its outcome, and raises LookupError if none is there.
    Only the command that writes beyond its scope needs `$all`. (Scenario 42.)"""
    def place(view):
        number = uuid.uuid4().hex
        return [NewEvent(stream.format(name, number), "Placed", number) for stream in ["{0}", *others, "{0}"]]

    db = connect(*store.urls(user))
    first = db.decide(place, "form 1", scope=name)
    db.append(*[NewEvent(name, "Later")] * 150)
    repeat = db.decide(place, "form 1", scope=name)
    assert repeat.is_repeat
    for outcome in first, repeat:
        assert sorted((event.stream, event.payload) for event in db.events_of(outcome.position, name)) == \
            sorted((event.stream, event.payload) for event in first.events)
    if others:
        db.erase(first.events[2].stream)
        assert [event.is_erased for event in db.events_of(repeat.position, name)].count(True) == 1
        with pytest.raises(LookupError):
            db.events_of(1, name)


@pytest.mark.slow
def test_a_command_and_its_follow_up_in_another_library_are_one_trace(connect, drivers, library, store, name):
    """A command, its handler in another library, and a failing handler of that one's event form a chain of spans. A
    span is [name, kind, trace id, span id, parent's id, attributes], and its name has the streams' category.
    (Scenario 43.)"""
    def follow_up(view, event):
        if event.type == "Placed":
            return NewEvent(f"{name}-2", "Invoiced")
        raise ConnectionError

    names = ["blocking", *(other for other in TESTED if other not in ("blocking", "asyncio"))]
    other = names[(names.index(own) + 1) % len(names)] if (own := library.args[0].name) in names else "blocking"
    db, worker = connect(tracing=True), RemoteClient(drivers(other), *store.urls(), tracing=True)
    db.decide(lambda view: NewEvent(f"{name}-1", "Placed"), "form 1", scope=f"{name}-1")
    worker.work(Group(f"{name}-1", "g"), follow_up, follow=False)
    db.work(Group(f"{name}-2", "g", max_deliveries=1), follow_up, follow=False)
    db.append(NewEvent(f"{name}-3", "Unrelated"))
    (decide, failed, append), [process] = db.spans(), worker.spans()
    worker.close()
    assert [span[:2] for span in (decide, process, failed, append)] == [
        [f"decide {name}", "CLIENT"], *[[f"process {name}", "CONSUMER"]] * 2, [f"append {name}", "CLIENT"]]
    assert decide[2] == process[2] == failed[2] != append[2]
    assert [decide[4], process[4], failed[4]] == [None, decide[3], process[3]]
    assert decide[5] == {"db.system.name": "sierradb", "db.operation.name": "decide", "db.collection.name": name}
    assert process[5]["messaging.message.id"] == next(db.read(f"{name}-1")).id
    assert "error.type" in failed[5].keys() - process[5].keys()
