"""Tests that a client library notices what would otherwise do harm in silence: a lease that has become shorter under a
running worker, an empty key, and a wrong address beside a right one.

`connect` drives the library in another process. The scenarios are those of clients/SCENARIOS.md."""

import functools
import shutil
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
from driver import Driver, RemoteClient
from sierradb import Group, NewEvent
from support.command_line import sierradb
from support.node import wait_for
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow
HOUR, SHORT_MS = timedelta(hours=1), 1500
ADOPTED = f"adopts the group's shorter lease of {SHORT_MS} ms"


@pytest.fixture
def logged(library, capfd):
    """Yields a function that makes clients in a driver of their own, and one that returns all that they have logged.

    The driver starts with the first client, because capfd has another file while fixtures are set up."""
    driver, parts = functools.cache(lambda: Driver(library.args[0].name)), []

    def log():
        parts.append(capfd.readouterr().err)
        return "".join(parts)

    yield lambda *urls, **options: RemoteClient(driver(), *urls, **{"timeout": DEADLINE_S} | options), log
    driver().end()


class SlowHandler:
    """Records each call, and returns a `Done` once `may_return` is set."""

    def __init__(self, stream):
        self.stream, self.calls, self.may_return = stream, [], threading.Event()

    def __call__(self, view, event):
        self.calls.append(event.deliveries)
        self.may_return.wait(DEADLINE_S)
        return NewEvent(self.stream, "Done")


def expect_renewals_and_one_call(db, group, handler):
    """Waits for four renewals, which take longer than the short lease. Each lowers the pending event's idle time."""
    idle_ms = []

    def count_renewals():
        idle_ms.append(db.execute(["XPENDING", group.key, group.name, "-", "+", 1])[0][0][2])
        return sum(later < earlier for earlier, later in zip(idle_ms, idle_ms[1:], strict=False))

    wait_for("the lease is renewed again and again", lambda: count_renewals() >= 4, every=0.1)
    handler.may_return.set()
    wait_for("the result is stored", lambda: list(db.read(handler.stream)))
    assert handler.calls == [1]


@pytest.fixture
def threads():
    pool = ThreadPoolExecutor()
    yield pool
    pool.shutdown(wait=False)


@pytest.mark.parametrize("key", ["order-1", "$ce-order"])
def test_a_restore_brings_back_a_shorter_lease(logged, own_store, threads, tmp_path, name, key):
    """The worker's second handler is idle, and would get the event again if its lease ended. (Scenario 47.)"""
    (connect, log), group, handler = logged, Group(key, "g", lease=HOUR), SlowHandler(f"done{name}")
    with own_store(1) as store:
        store.start()
        db, node = connect(*store.urls()), store.nodes[0]
        db.execute(["XGROUP", "CREATE", key, "g", 0, "MKSTREAM", "LEASE", SHORT_MS])
        assert sierradb(node, "backup", tmp_path).returncode == 0
        threads.submit(db.work, group, handler, concurrency=2)
        wait_for("the worker has set its lease", lambda: "lease from" in log())
        node.kill()
        shutil.rmtree(node.dir)
        store.restore(next(tmp_path.glob("2*")))
        db.append(NewEvent("order-1", "Placed"))
        wait_for("the handler has begun", lambda: handler.calls)
        expect_renewals_and_one_call(db, group, handler)
        assert log().count(ADOPTED) == 1


@pytest.mark.parametrize("key", ["{}-1", "$ce-{}"])
def test_an_operator_shortens_the_lease_of_a_held_event(logged, store, threads, name, key):
    """The worker's only handler is busy, so it sends no fetch. (Scenario 47.)"""
    (connect, log), group, handler = logged, Group(key.format(name), "g", lease=HOUR), SlowHandler(f"done{name}")
    db = connect(*store.urls())
    db.append(NewEvent(f"{name}-1", "Placed"))
    threads.submit(db.work, group, handler)
    wait_for("the handler has begun", lambda: handler.calls)
    db.execute(["XGROUP", "CONFIG", group.key, "g", "LEASE", SHORT_MS])
    expect_renewals_and_one_call(db, group, handler)
    assert log().count(ADOPTED) == 1


def test_an_empty_key_id_or_scope_is_refused(db, name):
    """A repeat with any of them would be stored again. (Scenario 48.)"""
    event = NewEvent(name, "E")
    with pytest.raises(ValueError, match="key"):
        db.append(event, key="")
    for command_id, scope in ("", name), ("id", ""):
        with pytest.raises(ValueError, match="id|scope"):
            db.decide(lambda view: event, command_id, scope=scope)
    assert not list(db.read(name))


@pytest.mark.parametrize("is_right_first", [True, False])
def test_a_ping_names_each_wrong_address(logged, store, is_right_first):
    """Nothing listens at two ports. (Scenario 49.)"""
    connect, log = logged
    with socket.socket() as one, socket.socket() as other:
        for closed in one, other:
            closed.bind(("127.0.0.1", 0))
        ports = [closed.getsockname()[1] for closed in (one, other)]
        wrong = [store.url("127.0.0.1", port) for port in ports]
        connect(*store.urls()).ping()
        assert "ping" not in log()
        connect(*(store.urls() + wrong if is_right_first else wrong + store.urls())).ping()
    assert [log().count(f"ping has failed at 127.0.0.1:{port} ") for port in ports] == [1, 1]
    assert log().count("ping has failed") == 2


def test_a_ping_only_warns_of_a_later_url_that_is_silent_or_refuses(logged, store):
    """Without a socket timeout, only the ping's own limit ends the wait for the silent one. (Scenario 49.)"""
    connect, log = logged
    with socket.create_server(("127.0.0.1", 0)) as silent:
        right = store.urls()[0]
        wrong = store.url("127.0.0.1", silent.getsockname()[1]), right.replace("password", "wrong")
        connect(right, *wrong, socket_timeout=None).ping()
    assert log().count("ping has failed") == 2
