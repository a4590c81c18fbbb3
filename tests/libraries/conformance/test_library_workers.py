"""Tests which events a worker of each client library holds, and what becomes of them when its handler hangs, fails, is
stopped or has lost its lease.

`db` drives the library in another process. `other` is a Python client, and a test that uses it begins with the five
jobs 0 to 4 in the new stream `name`. The scenarios are those of clients/SCENARIOS.md.

`db.work` runs a handler for a consumer group's events, and stores what it returns with the acknowledgement. With
`follow=False` it ends when no event is left, and `abort_last_loop` stops it. A delivered event is leased to its worker,
which renews the lease. A parked event is a dead letter, which the consumer `$parked` holds. `$et-TYPE` has the events
of a type, and `$ce-NAME` those of the streams `NAME-*`. An entry's id is VERSION-1."""

import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
from sierradb import Client, Group, NewEvent, Park, RetryLater
from support.node import freeze, wait_for
from support.timing import DEADLINE_S

HOUR, BRIEF = timedelta(hours=1), timedelta(seconds=0.3)
JOBS = list(range(5))
RELEASE_DELAY_S = 2


@pytest.fixture
def other(store, name):
    """A second client, which has appended the jobs."""
    with Client(*store.urls(), timeout=DEADLINE_S) as db:
        db.append(*(NewEvent(name, name, number) for number in JOBS))
        yield db


@pytest.fixture(params=["{}", "$et-{}"])
def key(request, name):
    return request.param.format(name)


def handle_all(db, group, done):
    db.work(group, lambda view, event: done.append(event.data), follow=False)
    return done


def test_a_handler_that_hangs_holds_only_its_own_event(db, other, name):
    """The worker gives back the jobs that it has fetched and not begun, and another handles them. (Scenario 17.)"""
    group, has_begun, may_end, done = Group(name, "g", lease=2 * BRIEF), threading.Event(), threading.Event(), []

    def hang(view, event):
        has_begun.set()
        may_end.wait()

    with ThreadPoolExecutor() as threads:
        job = threads.submit(db.work, group, hang, follow=False)
        try:
            assert has_begun.wait(DEADLINE_S)
            wait_for("the others are handled", lambda: set(handle_all(other, group, done)) >= set(JOBS[1:]), every=0.05)
        finally:
            may_end.set()
        job.result()


def test_a_worker_that_is_stopped_ends_its_event_and_gives_the_others_back(db, other, key):
    """The lease lasts an hour, so the other worker gets jobs 1 to 4 only if they were given back. (Scenario 17.)"""
    def stop(view, event):
        db.abort_last_loop()
        wait_for("the handler sees the stop", view.is_stopping)

    group = Group(key, "g", lease=HOUR)
    db.work(group, stop)
    assert handle_all(other, group, []) == JOBS[1:] and reasons(other, key) == []


def test_the_events_of_a_lost_reply_come_first(connect, other, lossy, name, key):
    """The proxy loses the reply with the five jobs. The worker must handle them before a newer one, without waiting for
    their lease. (Scenario 17.)"""
    proxy, url = lossy
    proxy.lose_reply_to, proxy.before_break = "XREADGROUP", lambda: other.append(NewEvent(name, name, len(JOBS)))
    assert handle_all(connect(url, routes=False), Group(key, "g", lease=HOUR), []) == [*JOBS, len(JOBS)]


@pytest.mark.parametrize("fails", [False, True])
def test_a_paused_worker_leaves_what_another_has_got(db, other, name, fails):
    """The worker's process is frozen until another consumer has all jobs. It must then begin no further one, and
    neither acknowledge, claim nor release any. (Scenario 18.)"""
    seen = []

    def take_expired():
        other.execute(["XAUTOCLAIM", name, "g", "other", int(BRIEF.total_seconds() * 1000), 0],
                      ["XREADGROUP", "GROUP", "g", "other", "STREAMS", name, ">"])
        return len(reasons(other, name, "other")) == len(JOBS)

    def pause(view, event):
        seen.append(event.data)
        freeze(db.driver.process.pid)
        try:
            wait_for("the lease has expired", take_expired, every=0.05)
            other.execute(["XGROUP", "CONFIG", name, "g", "LEASE", 3_600_000])
        finally:
            db.driver.process.send_signal(signal.SIGCONT)
        view.read("s-nothing")  # the overdue renewal begins
        if fails:
            raise ConnectionError("the provider is down")

    db.work(Group(name, "g", lease=BRIEF), pause, follow=False)
    assert (seen, len(reasons(other, name, "other"))) == ([0], len(JOBS))


@pytest.mark.parametrize("source", ["{}-1", "$ce-{}"])
def test_a_plain_redis_entry_has_its_fields(db, name, source):
    fields, seen = {"to": b"ann\r\n\xff", "stream_version": b"new", "stream_id": b"own", "empty": b""}, []
    db.execute(["XADD", f"{name}-1", "*", *(word for pair in fields.items() for word in pair)])
    db.append(NewEvent(f"{name}-1", "Typed", "text"))
    db.work(Group(source.format(name), "g"), lambda view, event: seen.append(event), follow=False)
    for events in seen, db.read(source.format(name)):
        assert [(event.stream, event.version, event.fields) for event in events] == \
            [(f"{name}-1", 0, fields), (f"{name}-1", 1, {})]


def reasons(db, key, *consumer):
    """Returns the recorded reason of failure of each pending event, or of those that one consumer holds."""
    return [row[4].decode() for row in db.execute(["XPENDING", key, "g", "REASONS", "-", "+", 9, *consumer])[0]]


@pytest.mark.parametrize("ending", ["nothing", "an event", "a failure"])
def test_a_stale_delivery_changes_nothing(db, other, name, ending):
    """Another consumer claims all jobs during the handler. However that ends, they stay there, and nothing is stored.
    The worker has no reason to doubt its lease. (Scenario 18.)"""
    def handle(view, event):
        other.execute(["XCLAIM", name, "g", "other", 0, *(f"{job}-1" for job in JOBS)])
        if ending == "a failure":
            raise ConnectionError
        return NewEvent(f"{name}-out", "Done") if ending == "an event" else None

    db.work(Group(name, "g", lease=HOUR), handle, follow=False)
    assert len(reasons(other, name, "other")) == len(JOBS) and not list(db.read(f"{name}-out"))


def test_a_handler_that_returns_nothing_has_read_what_holds(db, name):
    """The first call's read is stale when it returns, so the handler must be called again. (Scenario 23.)"""
    def handle(view, event):
        if view.read(f"{name}-rules"):
            return NewEvent(f"{name}-out", "Done")
        db.append(NewEvent(f"{name}-rules", "Changed"))
        return None

    db.append(NewEvent(name, "Job"))
    db.work(Group(name, "g"), handle, follow=False)
    assert len(list(db.read(f"{name}-out"))) == 1


def test_a_handler_delays_parks_and_fails(db, other, name):
    """Job 0 stays pending without a reason. Job 1 is parked on request, and job 2 because it has failed its one
    delivery. (Scenario 27.)"""
    seen = []

    def handle(view, event):
        seen.append((event.data, event.deliveries, event.position))
        if event.data < 3:
            raise [RetryLater(HOUR), Park("no such <customer>"), ConnectionError("the provider is down")][event.data]

    db.work(Group(name, "g", max_deliveries=1), handle, follow=False)
    assert seen == [(event.data, 1, event.position) for event in db.read(name)]
    parked, failed = reasons(other, name, "$parked")
    assert parked == "no such <customer>" and failed.endswith("the provider is down")
    assert reasons(other, name) == [""]


def test_a_handler_beyond_its_time_limit_stores_nothing(db, name):
    """The timeout counts as a failure, which parks the event. The handler's late result is dropped. (Scenario 27.)"""
    def handle(view, event):
        wait_for("it is parked", lambda: reasons(db, name, "$parked"))
        return NewEvent(f"{name}-out", "Done")

    db.append(NewEvent(name, "Job"))
    db.work(Group(name, "g", max_deliveries=1), handle, follow=False, handler_timeout=0.1)
    assert "timeout" in reasons(db, name, "$parked")[0].lower() and not list(db.read(f"{name}-out"))


def delay_first_release(proxy):
    """Lets the first XNACK travel for longer than a worker waits at its end. Returns an Event, set when it is sent."""
    is_sent = threading.Event()

    def delay(request):
        if request[0] == "XNACK" and not is_sent.is_set():
            is_sent.set()
            time.sleep(RELEASE_DELAY_S)

    proxy.before_request = delay
    return is_sent


@pytest.mark.slow
def test_a_worker_ends_only_after_it_has_reported_a_late_handler(connect, db, lossy, name):
    """The handler returns while the report of its timeout is on its way. (Scenario 27.)"""
    proxy, url = lossy
    is_sent = delay_first_release(proxy)

    def handle(view, event):
        assert is_sent.wait(DEADLINE_S)

    db.append(NewEvent(name, "Job"))
    connect(url, routes=False).work(Group(name, "g", max_deliveries=1, lease=HOUR), handle, follow=False,
                                    handler_timeout=0.1)
    assert ["timeout" in reason.lower() for reason in reasons(db, name, "$parked")] == [True]


@pytest.mark.slow
def test_a_worker_ends_only_after_the_events_that_it_has_given_back(connect, other, lossy, name):
    """The first handler takes so long that the worker gives the other jobs back. It returns while they are on their
    way, so the next fetch finds nothing. (Scenario 17.)"""
    proxy, url = lossy
    is_sent, done = delay_first_release(proxy), set()

    def handle(view, event):
        assert is_sent.wait(DEADLINE_S)
        done.add(event.data)

    connect(url, routes=False).work(Group(name, "g", lease=10 * BRIEF), handle, follow=False)
    assert done == set(JOBS)


def test_workers_run_side_by_side_and_stop_alone(db, other, name):
    """Five handlers meet at a barrier, and return no events. Stopping the worker acknowledges them, and leaves the
    client usable. (Scenario 27.)"""
    together = threading.Barrier(len(JOBS) + 1)
    with ThreadPoolExecutor() as threads:
        job = threads.submit(db.work, Group(name, "g", lease=HOUR), lambda view, event: [][together.wait(DEADLINE_S):],
                             batch=1, concurrency=len(JOBS))
        try:
            together.wait(DEADLINE_S)
        finally:
            db.abort_last_loop()
        job.result()
    assert reasons(db, name) == [] and next(db.project(f"$et-{name}"))


def test_a_group_has_its_filter_and_may_keep_its_settings(db, name):
    """The group is created with the library's default lease of 30 s. A worker overwrites that only with
    `applies_settings`. The lease is the first value in XGROUP CONFIG's reply. (Scenario 27.)"""
    key = f"$ce-{name}"
    db.append(*(NewEvent(f"{name}-1", kind, number) for number, kind in enumerate("ABA")))
    assert handle_all(db, Group(key, "g", types=["A"]), []) == [0, 2]
    for applies, lease_ms in (False, 30_000), (True, 3_600_000):
        handle_all(db, Group(key, "g", types=["A"], lease=HOUR, applies_settings=applies), [])
        assert db.execute(["XGROUP", "CONFIG", key, "g"])[0][1] == lease_ms


def test_effects_name_their_cause(db, name):
    """With `correlate`, a handler's events name their cause and the chain's first event, and inherit the trace but no
    other metadata. (Scenario 28.)"""
    trace = {"traceparent": "00-" + "1" * 32 + "-" + "2" * 16 + "-00"}
    db.append(NewEvent(name, "Job", metadata=trace | {"user": "ann"}))
    db.work(Group(name, "g"), lambda view, event: NewEvent(name, "Job") if event.version < 2 else None, follow=False,
            correlate=True)
    first, second, third = db.read(name)
    assert [second.meta, third.meta] == \
        [trace | {"correlation_id": first.id, "causation_id": cause.id} for cause in (first, second)]
