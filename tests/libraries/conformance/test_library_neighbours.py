"""Tests that a call isn't held up by the trouble of another stream or address, and that progress isn't silence.

Each test runs for each library, which `db` and `connect` drive in another process through the interface of Python's
blocking client. `name` is a new stream name. UnavailableError means that nothing was stored, and UnknownOutcomeError
that something may be. `routes=False` keeps a client at the nodes in its URLs, and `timeout=0` allows one try. In the
driver `with_names`, "several.test" is 127.0.0.21 and 127.0.0.1. The scenarios are those of clients/SCENARIOS.md."""

import itertools
import os
from concurrent.futures import ThreadPoolExecutor

import pytest
from driver import RemoteClient
from links import FailingNode, Link
from sierradb import NewEvent, RefusedError, UnavailableError, UnknownOutcomeError
from sierradb.keys import partition_of
from support.node import wait_for
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow


@pytest.fixture
def link(store):
    with Link((store.nodes[0].listen, store.nodes[0].port)) as made:
        yield made
        made.unlock()


def of_one_bucket(name, count):
    """Returns stream names of which none contains another. The suite's stores have 256 partitions in 2 buckets."""
    names = (f"{name}-{number:04}" for number in itertools.count())
    return list(itertools.islice((one for one in names if partition_of(one, 256) % 2 == 0), count))


def warm_up(db, streams, threads):
    """Gives each stream three events by concurrent calls, after which a library may share connections."""
    for _ in range(3):
        list(threads.map(db.append, (NewEvent(stream, "E") for stream in streams)))
        list(threads.map(lambda stream: list(db.read(stream)), streams))


@pytest.mark.parametrize("kind, count", [("append", 1), ("read", 1), ("append", 200), ("read", 200), ("transfer", 200)])
def test_a_locked_stream_holds_up_only_its_own_calls(connect, link, name, kind, count):
    """Only the unlocking ends the waiting calls, and the bucket's other streams go on before it. (Scenario 40.)"""
    db = connect(link.url, routes=False, socket_timeout=None)
    locked, *others = of_one_bucket(name, 211)
    free, payers = others[:10], others[10:]
    waiter = {"append": lambda _: db.append(NewEvent(locked, "E")),
              "read": lambda _: [*db.read(locked), "end"],
              "transfer": lambda payer: db.append(NewEvent(payer, "E"), NewEvent(locked, "E"))}[kind]
    with ThreadPoolExecutor(220) as threads:
        warm_up(db, free, threads)
        link.locked = locked.encode()
        try:
            waiting = [threads.submit(waiter, payer) for payer in payers[:count]]
            wait_for("a call waits", lambda: link.waiting)
            for version in range(3, 13):
                lengths = threads.map(lambda stream: len(list(db.read(stream))), free)
                assert list(lengths) == [version] * 10
                assert list(threads.map(db.append, (NewEvent(stream, "E") for stream in free))) == [[version]] * 10
            assert not any(call.done() for call in waiting)
        finally:
            link.unlock()
        assert all(call.result() for call in waiting)
    assert len(list(db.read(locked))) == (0 if kind == "read" else count)


def test_a_call_behind_a_locked_stream_never_denies_what_it_has_stored(connect, db, link, name):
    """A library that moves such calls to new connections gets none here, so their outcome is unknown. (Scenario 40.)"""
    client, (locked, *free) = connect(link.url, routes=False, socket_timeout=None, timeout=3), of_one_bucket(name, 11)
    with ThreadPoolExecutor(11) as threads:
        warm_up(client, free, threads)
        link.locked = locked.encode()
        link.refuse_connections()
        waiting = threads.submit(client.append, NewEvent(locked, "E"))
        wait_for("it waits", lambda: link.waiting)
        calls = [threads.submit(client.append, NewEvent(stream, "E")) for stream in free]
    assert isinstance(waiting.exception(), UnknownOutcomeError)
    allowed = {type(None): {4}, UnknownOutcomeError: {3, 4}, UnavailableError: {3}}
    for stream, call in zip(free, calls, strict=True):
        assert len(list(db.read(stream))) in allowed[type(call.exception())]


@pytest.mark.parametrize("routes", [True, False])
def test_a_name_s_other_address_follows_one_that_refuses_requests(with_names, link, name, routes):
    """The client then stays at the address that works. (Scenario 38.)"""
    errors = "READONLY no quorum", "CLUSTERDOWN unavailable", "LOADING recovering", "TIMEOUT unknown", "TRYAGAIN busy"
    with FailingNode(errors[0], "127.0.0.21", link.place[1]) as first:
        for number, first.error in enumerate(errors):
            db = RemoteClient(with_names, link.url.replace("127.0.0.1", "several.test"), routes=routes)
            first.refused.clear()
            assert db.append(NewEvent(name, "E")) == [2 * number] and first.refused
            first.refused.clear()
            assert db.append(NewEvent(name, "E")) == [2 * number + 1] and b"ECOMMIT" not in first.refused


@pytest.mark.parametrize("routes", [True, False])
def test_a_name_s_closed_address_costs_no_try(with_names, link, name, routes):
    """Nothing listens at the first address, as at a localhost that is also ::1. (Scenario 38.)"""
    url = link.url.replace("127.0.0.1", "several.test")
    assert RemoteClient(with_names, url, timeout=0, routes=routes).append(NewEvent(name, "E")) == [0]
    RemoteClient(with_names, url, timeout=0, routes=routes).ping()


def test_a_name_s_closed_address_hides_no_rejected_certificate(with_names, own_store):
    """The certificate has the node's IP address, but not the name. (Scenario 38.)"""
    with own_store(1, tls=True) as store:
        store.start()
        for call in (lambda db: db.ping()), (lambda db: db.append(NewEvent("a", "E"))):
            with pytest.raises(RefusedError) as caught:
                call(RemoteClient(with_names, store.url("several.test", store.nodes[0].port)))
            assert caught.value.code == "TLS"


@pytest.mark.parametrize("count", [1, 10])
def test_a_node_that_is_cut_off_behind_a_balancer_is_left(connect, link, name, count):
    """The balancer leads only new connections to the sound node. (Scenario 38.)"""
    with FailingNode("READONLY no quorum") as cut_off, ThreadPoolExecutor(10) as threads:
        sound, link.target = link.target, cut_off.place
        db = connect(link.url, routes=False)
        calls = [threads.submit(db.append, NewEvent(name, "E")) for _ in range(count)]
        wait_for("they are refused", lambda: cut_off.refused.count(b"ECOMMIT") >= count)
        link.target = sound
        assert sorted(call.result() for call in calls) == [[version] for version in range(count)]


@pytest.mark.parametrize("direction", ["request", "reply"])
def test_a_slow_transfer_is_no_silence(connect, db, store, link, name, direction):
    """1.5 MB take three times the `socket_timeout` on this link. (Scenario 15.)"""
    events, link.bytes_per_s = [NewEvent(name, "E", os.urandom(30_000))] * 50, 500_000
    far = connect(store.url(*link.place), routes=False, socket_timeout=1, timeout=DEADLINE_S / 2)
    writer, reader = (far, db) if direction == "request" else (db, far)
    assert writer.append(*events) == list(range(50))
    assert [event.payload for event in reader.read(name)] == [event.payload for event in events]


def test_an_upload_that_stands_still_goes_to_the_next_node(connect, store, name):
    """(Scenario 15.)"""
    with FailingNode(None) as deaf:
        db = connect(f"{deaf.url}?socket_timeout=0.5", store.urls()[0], routes=False)
        assert db.append(*[NewEvent(name, "E", os.urandom(30_000))] * 50) == list(range(50))
        assert len(deaf.sockets) == 1
