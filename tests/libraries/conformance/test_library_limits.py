"""Tests each client library's limits: calls end at their deadline, the pool of connections is bounded and recovers from
dead ones, and commands that conflict take turns instead of retrying without end.

Each test runs for each library, which `db` and `connect` drive in another process through the interface of Python's
blocking client. `name` is a new stream name. `db.decide(f)` appends what f returns, and calls f again if what it has
read has changed. UnavailableError means that nothing was stored, and UnknownOutcomeError that something may be.
`routes=False` keeps a client at the nodes in its URLs, and `timeout=0` allows one try. `lossy` is a proxy that records
each connection's requests. A Goal compares a time with its limit, and fails only in runs that enforce goals. The
scenarios are those of clients/SCENARIOS.md."""

import contextlib
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import shop
from sierradb import NewEvent, Query, UnavailableError, UnknownOutcomeError
from support.node import wait_for
from support.proxy import receive
from support.resp import Parser
from support.timing import DEADLINE_S, Goal

GREETINGS = b"AUTH", b"CLIENT", b"ECONSISTENCY", b"PING"


@contextlib.contextmanager
def broken_node(fault):
    """Runs a fake node that never completes the reply to a request, and yields its URL and its connections.

    A "frozen" one says nothing at all, a "silent" one answers only greetings, and one that "trickles" sends a reply
    byte by byte."""
    accepted = []

    def serve(sock):
        parser = Parser()
        with sock, contextlib.suppress(OSError, EOFError):
            while True:
                for command, *_ in receive(sock, parser)[1]:
                    if command in GREETINGS:
                        sock.sendall(b"" if fault == "frozen" else b"+OK\r\n")
                    elif fault == "trickles":
                        sock.sendall(b"$1000000\r\n")
                        while sock.send(b"x"):
                            time.sleep(0.01)

    def accept():
        with contextlib.suppress(OSError):
            while True:
                accepted.append(listener.accept()[0])
                threading.Thread(target=serve, args=accepted[-1:], daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        try:
            yield f"redis://127.0.0.1:{listener.getsockname()[1]}", accepted
        finally:
            for sock in listener, *accepted:
                with contextlib.suppress(OSError):
                    sock.shutdown(socket.SHUT_RDWR)


@pytest.mark.parametrize("fault", ["frozen", "silent", "trickles"])
def test_calls_end_at_their_deadline(connect, fault):
    """An append, a read and a decision end within their timeout and 10 %. Only an append that was sent is in doubt. The
    sockets have no timeout, so nothing else ends them. (Scenario 14.)"""
    with ThreadPoolExecutor() as threads, broken_node(fault) as (url, _):
        db = connect(url, timeout=1, socket_timeout=None)
        if fault != "frozen":
            db.ping()  # one of the calls gets a connection that was opened without a deadline
        began = time.monotonic()
        calls = [threads.submit(db.append, NewEvent("a", "E")), threads.submit(lambda: list(db.read("a"))),
                 threads.submit(db.decide, shop.transfer("a", "b", 1), "id", scope="a")]
        append, *reads = (type(call.exception(DEADLINE_S)) for call in calls)
        goal = Goal("calls with a timeout of 1 s", time.monotonic() - began, 1.1)
    print(goal)
    assert not goal.fails
    assert reads == [UnavailableError] * 2
    assert append is UnavailableError or (append is UnknownOutcomeError and fault != "frozen")


def test_a_short_deadline_leaves_nothing_on_its_connection(connect, name):
    db = connect(timeout=0.3, routes=False, socket_timeout=DEADLINE_S)
    db.ping()
    with contextlib.suppress(UnavailableError):
        list(db.read(name))
    assert db.execute(["XREAD", "BLOCK", 500, "STREAMS", name, 0]) == [None]


def test_a_burst_waits_for_a_bounded_number_of_connections(connect, store, name):
    """1,000 concurrent appends succeed on at most 64 connections, the default of max_connections. (Scenario 15.)"""
    db = connect(store.urls()[0], routes=False, client_name=name)
    with ThreadPoolExecutor(1000) as threads:
        versions = threads.map(db.append, [NewEvent(name, "E")] * 1000)
    assert sorted(versions) == [[version] for version in range(1000)]
    listed = str(store.admin("CLIENT", "LIST"))
    assert 1 < listed.count(f"name={name}") <= 64 and "lib-name=sierradb-" in listed
    assert listed.count("tls=1") > 1 or not store.certificate


def test_waiting_calls_avoid_the_node_that_was_silent(connect, store, name):
    """Only the first two calls may connect to the silent node. Those that waited for a connection go to the other one.
    (Scenario 15.)"""
    with broken_node("silent") as (url, accepted), ThreadPoolExecutor(20) as threads:
        db = connect(f"{url}?socket_timeout=0.3", store.urls()[0], socket_timeout=DEADLINE_S, routes=False,
                     max_connections=2)
        assert len({version for [version] in threads.map(db.append, [NewEvent(name, "E")] * 20)}) == 20
        assert len(accepted) <= 2


def test_a_blocked_read_has_a_connection_of_its_own(connect, lossy, name):
    """The blocked read must not take the pool's one connection, which the append that wakes it needs. (Scenario 15.)"""
    proxy, url = lossy
    db = connect(url, routes=False, max_connections=1, socket_timeout=None)
    with ThreadPoolExecutor() as threads:
        read = threads.submit(db.execute, ["XREAD", b"block", 1000 * int(DEADLINE_S), "STREAMS", name, 0])
        wait_for("it blocks", lambda: "XREAD" in proxy.commands)
        db.append(NewEvent(name, "E"))
        assert read.result() != [None]


def test_a_connection_that_the_server_has_closed_costs_no_try(connect, store, name):
    db = connect(store.urls()[0], timeout=0, routes=False, socket_timeout=DEADLINE_S)
    [own] = db.execute(["CLIENT", "ID"])
    assert store.admin("CLIENT", "KILL", "ID", own) == 1 and store.admin("PING")
    assert db.append(NewEvent(name, "E")) == [0]


@pytest.mark.slow
def test_idle_connections_that_a_firewall_has_forgotten_cost_one_try(db, connect, lossy, name):
    """The proxy drops all requests on the existing connections. After one such try, the client must use a new one.
    (Scenario 15.)"""
    proxy, url = lossy
    client = connect(url, routes=False, socket_timeout=2)
    with ThreadPoolExecutor(4) as threads:
        for _ in range(4):
            threads.submit(client.execute, ["XREAD", "BLOCK", 0, "STREAMS", name, 0])
        wait_for("each has a connection", lambda: proxy.commands.count("XREAD") >= 4)
        db.append(NewEvent(name, "E"))
    proxy.forgotten = len(proxy.sessions)
    assert client.append(NewEvent(name, "E")) == [1]
    assert [session[-1][0] for session in proxy.sessions[:proxy.forgotten]].count("ECOMMIT") == 1


@pytest.mark.parametrize("shared", ["stream", pytest.param("query", marks=pytest.mark.slow)])
def test_commands_that_conflict_take_turns(connect, name, shared):
    """100 commands read the same state, and conflict. Each then runs at most once more, in its turn. `{school}` gives
    their streams one partition key, which the query searches. Each first reads a stream of its own. (Scenario 16.)"""
    db = connect(turn_timeout=DEADLINE_S)  # a busy machine is no stalled queue
    stream, calls, all_have_read = name + "{school}", [], threading.Barrier(100)
    source = stream if shared == "stream" else Query("school", tags=[name], match=[shop.SCHOOL])

    def submit(number):
        def count(view):
            view.read(f"{name}-{number}{{school}}")
            event = NewEvent(stream, "Counted", len(view.read(source)), tags=[name])
            calls.append(number)
            if calls.count(number) == 1:
                all_have_read.wait(DEADLINE_S)
            return event

        return db.decide(count)

    with ThreadPoolExecutor(100) as threads:
        list(threads.map(submit, range(100)))
    print(len(calls), "calls")
    assert [event.data for event in db.read(stream)] == list(range(100)) and len(calls) <= 200


def test_a_command_within_one_that_has_its_turn_goes_on(db, name):
    inner = []

    def count(view):
        return NewEvent(name, "Counted", len(view.read(name)))

    def outer(view):
        event = count(view)
        if len(inner) < 2:
            inner.append(db.decide(count).versions)
        return event

    assert (db.decide(outer).versions, inner) == ([2], [[0], [1]])
