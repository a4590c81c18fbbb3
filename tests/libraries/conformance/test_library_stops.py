"""Tests how each client library's workers run concurrently, survive what handlers throw, and shut down.

A shutdown must wait for running handlers until its timeout, and give all other events back to the group. Leases last an
hour here, so no test passes because one has expired. `db` drives the library in another process, `other` is a Python
client, and `name` is a new stream name. `db.work` runs a handler for a consumer group's events, and stores what it
returns with the acknowledgement. With `follow=False` it ends when no event is left, and `abort_last_loop` stops it. A
group on one stream is a queue, but one on `$ce-NAME`, the streams `NAME-*`, keeps each stream's order. The scenarios
are those of clients/SCENARIOS.md."""

import contextlib
import os
import random
import signal
import threading
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
from driver import Driver, RemoteClient, Strange
from sierradb import Client, Group, NewEvent, RefusedError, RetryLater, UnavailableError
from support.node import freeze, wait_for
from support.timing import DEADLINE_S, Goal

HOUR = timedelta(hours=1)
PATIENT = {"lease": HOUR, "backoff": HOUR, "backoff_max": HOUR}
# A shutdown returns at most so long after its timeout. A process then needs a moment to exit.
GIVE_BACK_S, EXIT_S = 2, 0.5


@pytest.fixture
def other(store):
    with Client(*store.urls(), timeout=DEADLINE_S) as db:
        yield db


def leased(db, key):
    """Returns the pending events that a consumer holds. A released event has no consumer."""
    return [row for row in db.execute(["XPENDING", key, "g", "-", "+", 1000])[0] if row[1]]


@pytest.mark.parametrize("key, streams", [("{}", [""] * 4), ("$ce-{}", [f"-{number % 4}" for number in range(12)])])
def test_one_fetch_serves_all_handlers(connect, lossy, other, name, key, streams):
    """Four handlers run at once, as one consumer, whose name is word 3 of XREADGROUP. `lossy` records the requests.
    Each handler notes its version at its start and its end, which shows that those of one stream don't overlap.
    (Scenario 35.)"""
    (proxy, url), together, seen, fetches = lossy, threading.Barrier(4), defaultdict(list), []

    def handle(view, event):
        seen[event.stream].append(event.version)
        together.wait(DEADLINE_S)
        fetches.append(len({request[3] for session in proxy.sessions for request in session
                            if request[0] == "XREADGROUP"}))
        seen[event.stream].append(event.version)

    other.append(*(NewEvent(name + stream, "Job") for stream in streams))
    connect(url, routes=False).work(Group(key.format(name), "g", lease=HOUR), handle, follow=False, concurrency=4)
    assert fetches == [1] * len(streams)
    assert len(streams) == 4 or list(seen.values()) == [[0, 0, 1, 1, 2, 2]] * 4


def test_a_failure_holds_up_only_its_own_key(db, other, name):
    """Stream a's second event waits behind its failed first one, while stream b goes on. (Scenario 35.)"""
    def handle(view, event):
        seen.append((event.stream, event.version))
        if event.stream.endswith("a"):
            raise ConnectionError

    seen = []
    other.append(*(NewEvent(f"{name}-{letter}", "Job") for letter in "abab"))
    db.work(Group(f"$ce-{name}", "g", **PATIENT), handle, follow=False, concurrency=2)
    assert sorted(seen) == [(f"{name}-a", 0), (f"{name}-b", 0), (f"{name}-b", 1)] and not leased(other, f"$ce-{name}")


def test_nothing_that_a_handler_throws_ends_its_worker(db, other, name):
    """The delays exceed the server's limit of 7 days. Strange makes the driver throw something that is no ordinary
    exception. (Scenario 36.)"""
    thrown = [RetryLater(timedelta(days=14)), RetryLater(timedelta(days=10**5)), Strange(), UnavailableError("other")]

    def handle(view, event):
        if event.version < len(thrown):
            raise thrown[event.version]
        db.abort_last_loop()
        return NewEvent(f"{name}-out", "Done")

    other.append(*[NewEvent(name, "Job")] * (len(thrown) + 1))
    db.work(Group(name, "g", **PATIENT), handle)
    assert len(list(other.read(f"{name}-out"))) == 1 and not leased(other, name)


def test_the_owner_learns_why_its_worker_has_ended(db, other, name):
    """The handler destroys the group, and `work` must raise the server's refusal. (Scenario 36.)"""
    other.append(NewEvent(name, "Job"))
    with pytest.raises(RefusedError, match="^NOGROUP"):
        db.work(Group(name, "g"), lambda view, event: other.execute(["XGROUP", "DESTROY", name, "g"]) and None)


@pytest.mark.parametrize("hangs", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_shutdown_waits_for_handlers_and_gives_the_rest_back(db, other, name, hangs):
    """Two of ten events are being handled. `shutdown` returns whether their handlers have ended in time. The result of
    one that ends later is dropped. (Scenario 37.)"""
    begun, may_end = threading.Barrier(3), threading.Event()

    def handle(view, event):
        assert not view.is_stopping()
        begun.wait(DEADLINE_S)
        wait_for("it sees the stop", view.is_stopping)
        wait_for("the others are given back", lambda: len(leased(other, name)) <= 2)
        if hangs:
            may_end.wait()
        return NewEvent(f"{name}-out", "Done")

    other.append(*[NewEvent(name, "Job")] * 10)
    with ThreadPoolExecutor() as threads:
        job = threads.submit(db.work, Group(name, "g", lease=HOUR), handle, concurrency=2)
        begun.wait(DEADLINE_S)
        try:
            assert db.shutdown(timeout=0.5 if hangs else DEADLINE_S) is not hangs
            assert len(list(other.read(f"{name}-out"))) == 2 * (not hangs)
            wait_for("nothing is leased", lambda: not leased(other, name), timeout=DEADLINE_S if hangs else 0)
        finally:
            may_end.set()
        job.result()
    assert len(list(other.read(f"{name}-out"))) == 2 * (not hangs)


@contextlib.contextmanager
def frozen(node):
    pids = [node.pid, *node.children().values()]
    for pid in pids:
        freeze(pid)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


class Instance:
    """A process with a worker, which shuts down on SIGTERM. If it `hangs`, a handler outlasts that."""

    def __init__(self, language, urls, key, timeout, hangs):
        self.driver, self.timeout, self.hangs = Driver(language), timeout, hangs
        self.db = RemoteClient(self.driver, *urls)
        self.db.shut_down_on_sigterm(timeout=timeout)
        self.is_ending, self.holds_one, self.finished = threading.Event(), threading.Event(), []
        threading.Thread(target=self.work, args=(key,), daemon=True).start()

    def work(self, key):
        with contextlib.suppress(RuntimeError, BrokenPipeError):  # the driver has ended
            self.db.work(Group(key, "g", lease=HOUR, order_by_stream=True), self.handle, concurrency=3, batch=2)

    def handle(self, view, event):
        if self.is_ending.is_set() and not self.holds_one.is_set():
            self.holds_one.set()
            if self.hangs:
                self.driver.process.wait()
            wait_for("it sees the stop", view.is_stopping)
        self.finished.append(event.id)
        return NewEvent("s-done", "Done", event.id)

    def terminate(self):
        began = time.monotonic()
        self.driver.process.terminate()
        assert self.driver.process.wait(DEADLINE_S) in (0, 128 + signal.SIGTERM)
        return time.monotonic() - began


@pytest.mark.slow
@pytest.mark.alone
def test_faults_100_sigterms_under_load(library, own_store):
    """Each process must exit in time, and each event get exactly one result. Unless the store is frozen, no event may
    stay leased. Five instances share a group. In each fourth round, the store is frozen. (Scenario 37.)"""
    key, is_over, chance, times = "$ce-order", threading.Event(), random.Random(1), defaultdict(list)
    language = library.args[0].name
    with own_store(1) as store, Client(*store.urls(), timeout=DEADLINE_S) as db, ThreadPoolExecutor(6) as threads:
        def load():
            while not is_over.wait(0.02):
                db.append(NewEvent(f"order-{chance.randrange(1000)}", "Job"))

        store.start()
        loading = threads.submit(load)
        try:
            for number in range(20):
                is_frozen, hangs = number % 4 == 3, number % 4 == 1
                timeout = 1 if is_frozen or hangs else DEADLINE_S
                starts = [threads.submit(Instance, language, store.urls(), key, timeout, hangs) for _ in range(5)]
                instances = [start.result() for start in starts]
                for one in instances:
                    one.is_ending.set()
                assert all(one.holds_one.wait(DEADLINE_S) for one in instances)
                with frozen(store.nodes[0]) if is_frozen else contextlib.nullcontext():
                    taken = list(threads.map(Instance.terminate, instances))
                times[timeout] += taken
                assert not hangs or min(taken) >= timeout
                if is_frozen:
                    store.nodes[0].stop()  # ends the requests that the dead instances have left in its sockets
                    store.start()
                    for entry, *_ in leased(db, key):
                        db.execute(["XNACK", key, "g", "SILENT", "IDS", 1, entry])
                    continue
                wait_for("nothing is leased", lambda: not leased(db, key), timeout=DEADLINE_S if hangs else 0)
                done = {event.text for event in db.read("s-done")}
                assert hangs or {id for one in instances for id in one.finished} <= done
        finally:
            is_over.set()
        loading.result()
        db.work(Group(key, "g", lease=HOUR, order_by_stream=True),
                lambda view, event: NewEvent("s-done", "Done", event.id), follow=False, concurrency=8)
        assert Counter(event.text for event in db.read("s-done")) == Counter(event.id for event in db.read(key))
    print(goal := Goal("the slowest exit with a timeout of 1 s", max(times[1]), 1 + GIVE_BACK_S + EXIT_S))
    print(f"the slowest exit with finished handlers: {max(times[DEADLINE_S]):.2f} s")
    assert not goal.fails
