"""Tests typed events in each client library: nothing is lost or misread silently, also during a rolling deployment.

`connect(release=N)` gives a payment service on the library. Release 0 writes `Payment` in euros, release 1 also reads
`Paid` in cents but writes the old form, and release 2 writes `Paid`. `pay` returns the stream's total before the
payment, and keeps a snapshot each 5 events. `name` is a new stream name. `tally(key, text)` projects a key, and sums
the payments in the streams whose names contain the text. `$ce-NAME` has the streams `NAME-*`, and `$ce-folded` the
library's snapshots. The scenarios are those of clients/SCENARIOS.md."""

import itertools
import random
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from sierradb import DecodingError, NewEvent
from sierradb.folding import snapshots_of
from support.node import wait_for


@pytest.mark.parametrize("how, part", [("field", "giver"), ("version", "schema_version")])
def test_an_incomplete_event_is_refused(connect, db, name, how, part):
    """The service tries to store a subclass whose field `giver` would be lost, or metadata with a schema version that
    the codec lacks. The error must name that part. (Scenario 30.)"""
    with pytest.raises((TypeError, ValueError), match=part):
        connect(release=2).store_incomplete(name, how)
    assert not list(db.read(name))


def test_an_event_that_the_older_version_can_t_hold_is_refused(connect, db, name):
    """Release 1 writes whole euros, which can't hold 150 cents. (Scenario 30.)"""
    with pytest.raises((TypeError, ValueError), match="cents"):
        connect(release=1).pay(name, 150)
    assert not list(db.read(name))


@pytest.mark.parametrize("event_type, payload, metadata", [
    ("Payment", {"amount": 5}, None), ("Payment", b"{no json", None), ("Payment", {"euros": 5}, {"schema_version": 2}),
    ("Renamed", {"euros": 5}, None)], ids=["renamed field", "malformed", "newer version", "renamed type"])
def test_a_fold_fails_on_what_it_can_t_read(connect, db, name, event_type, payload, metadata):
    """The first event only has an unknown field, and is read. The error must name the second. (Scenario 31.)"""
    db.append(NewEvent(name, "Payment", {"euros": 1, "newer": True}),
              NewEvent(name, event_type, payload, metadata=metadata))
    with pytest.raises(DecodingError) as raised:
        connect(release=0).pay(name, 100)
    assert (raised.value.stream, raised.value.version, raised.value.type) == (name, 1, event_type)


def test_a_reader_fails_on_no_event_that_it_does_not_ask_for(connect, db, name):
    """The library's snapshots, a malformed event of another type, and an unknown type are all skipped.
    (Scenario 32.)"""
    service = connect(release=2)
    assert [service.pay(f"{name}-1", 100) for _ in range(6)] == list(range(0, 600, 100))
    assert list(db.read(snapshots_of(f"{name}-1"))) and service.tally("$ce-folded", name) == 0
    db.append(NewEvent(f"{name}-2", "Wrapped", b"{no json", metadata={"schema_version": 9}),
              NewEvent(f"{name}-2", "Unknown"))
    assert service.tally(f"$ce-{name}", name) == 600


def test_two_folds_with_one_schema_number_share_no_snapshot(db, name):
    """The fold joins the payloads, with a snapshot each 3 events and the schema 1. `folded` also returns how many
    events it read. A snapshot names its fold as LANGUAGE:HASH. One of another language is used only if its state has
    the initial state's shape, here a list. (Scenario 33.)"""
    def folded(**options):
        found = []
        db.decide(lambda view: found.append(view.fold(name, 3, 1, **options)))
        return "".join(found[-1][0]), found[-1][1]

    db.append(*(NewEvent(name, "E", letter) for letter in "abc"))
    assert [folded(), folded(is_reversed=True), folded(is_reversed=True)] == [("abc", 3), ("cba", 3), ("cba", 0)]
    *_, newest = db.read(home := snapshots_of(name))
    for state, used in (["other"], ("other", 0)), ({"count": 3}, ("abc", 3)), (3, ("abc", 3)):
        db.append(NewEvent(home, "Snapshot", state, metadata=newest.meta | {"fold": "cobol:1"}))
        assert folded() == used


@pytest.mark.slow
def test_a_rolling_deployment_and_its_rollback(connect, db, name):
    """Three instances change their release one by one while they pay. No call may fail, and each total must be exact.
    Release 2 is rolled back to 1, and 1 to 0 as long as 2 hasn't run. (Scenario 34.)"""
    releases, key = [connect(release=number) for number in range(3)], f"$ce-{name}"
    running, is_over, paid = [0, 0, 0], threading.Event(), [[], [], []]

    def serve(instance):
        chance = random.Random(instance)
        while not is_over.is_set():
            stream, cents = f"{name}-{chance.randrange(4)}", 100 * chance.randint(1, 9)
            paid[instance].append((stream, releases[running[instance]].pay(stream, cents), cents))

    def await_progress():
        """The first payment may have begun on the release before."""
        goals = [len(own) + 4 for own in paid]
        wait_for("each instance has paid", lambda: any(job.done() for job in jobs)
                 or all(len(own) >= goal for own, goal in zip(paid, goals, strict=True)))

    with ThreadPoolExecutor() as threads:
        jobs = [threads.submit(serve, instance) for instance in range(3)]
        try:
            await_progress()
            for release, instance in itertools.product([1, 0, 1, 2, 1, 2], range(3)):
                running[instance] = release
                await_progress()
                for reader in set(running):
                    releases[reader].tally(key, name)
        finally:
            is_over.set()
        assert [job.result() for job in jobs] == [None] * 3
    totals = Counter()
    for stream, before, cents in sorted(itertools.chain(*paid)):
        assert before == totals[stream]
        totals[stream] += cents
    assert [releases[number].tally(key, name) for number in (1, 2)] == [totals.total()] * 2
    assert {(event.type, event.meta.get("schema_version", 1), "note" in event.data) for event in db.read(key)} == \
        {("Payment", 1, False), ("Payment", 1, True), ("Paid", 2, True)}
