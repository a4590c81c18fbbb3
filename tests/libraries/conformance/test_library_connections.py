"""Tests each client library's connections: name lookups that hang, names with several addresses, nodes at their limit
of clients, idle connections, and a stopped bucket, which must not hold up the calls to another.

Each test runs for each library, which `db` and `connect` drive in another process through the interface of Python's
blocking client. `name` is a new stream name. A bucket is a shard with its own process, which the node's supervisor
replaces if it hangs. `routes=False` keeps a client from going straight to the buckets' leaders. `lossy` is a proxy
whose `replies` are given in the node's place. A Goal compares a time with its limit, and fails only in runs that
enforce goals. The scenarios are those of clients/SCENARIOS.md."""

import contextlib
import itertools
import os
import signal
import socket
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from driver import RemoteClient
from sierradb import Group, NewEvent, UnavailableError
from sierradb.keys import partition_of
from support.node import freeze, wait_for
from support.proxy import Proxy
from support.timing import DEADLINE_S, Goal

FULL = b"-ERR max number of clients reached\r\n"


@pytest.mark.slow
def test_a_name_lookup_ends_at_the_deadline(with_names):
    """The call may take 10 % longer than its timeout. (Scenario 38.)"""
    db, began = RemoteClient(with_names, "redis://silent.test", timeout=1), time.monotonic()
    with pytest.raises(UnavailableError):
        db.append(NewEvent("a", "E"))
    print(goal := Goal("a call with a timeout of 1 s", time.monotonic() - began, 1.1))
    assert not goal.fails


@pytest.mark.slow
def test_a_name_s_other_address_follows_a_frozen_one(with_names, own_store):
    """The first address accepts and never replies, so the client must try the second. A frozen node's machine accepts
    connections. (Scenario 38.)"""
    with own_store(1, tls=False) as store:
        node = store.nodes[0]
        store.start()
        with socket.create_server(("127.0.0.21", node.port)):
            db = RemoteClient(with_names, store.url("several.test", node.port), socket_timeout=1)
            assert db.append(NewEvent("a", "E")) == [0]


def test_a_full_node_is_a_temporary_error(connect, lossy, name):
    """The client connects again after each of three refusals. (Scenario 39.)"""
    proxy, url = lossy
    proxy.replies["AUTH"] = [FULL] * 3
    assert connect(url, routes=False).append(NewEvent(name, "E")) == [0] and not proxy.replies["AUTH"]


@pytest.mark.slow
def test_idle_connections_are_closed(connect, store, name):
    """The client closes them by itself, and opens a new one for the next call. (Scenario 39.)"""
    db = connect(store.urls()[0], client_name=name, idle_timeout=0.3)
    with ThreadPoolExecutor(20) as threads:
        list(threads.map(db.append, [NewEvent(name, "E")] * 100))
    wait_for("they are closed", lambda: f"name={name}" not in str(store.admin("CLIENT", "LIST")), every=0.1)
    assert db.append(NewEvent(name, "E")) == [100]


def streams_in(bucket, count):
    """Returns names of streams in this bucket. The suite's stores have 256 partitions in 2 buckets."""
    names = (f"order-{number}" for number in itertools.count())
    return list(itertools.islice((name for name in names if partition_of(name, 256) % 2 == bucket), count))


def stopped_bucket(store, bucket):
    """Stops the process of the bucket's leader."""
    return stopped(store.nodes[store.admin("ELEADER", streams_in(bucket, 1)[0])["node"]].child(bucket))


@contextlib.contextmanager
def stopped(pid):
    freeze(pid)
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):  # the supervisor has replaced it
            os.kill(pid, signal.SIGCONT)


@pytest.mark.slow
@pytest.mark.parametrize("routes", [True, False])
def test_a_stopped_bucket_holds_up_only_its_own_calls(connect, own_store, routes):
    """380 calls wait for bucket 0, more than the client has connections, and those to bucket 1 must go on. Nothing but
    the bucket's return ends the waiting calls, of which some span both buckets. (Scenario 40.)"""
    with own_store(1) as store, ThreadPoolExecutor(500) as threads:
        store.start()
        db = connect(*store.urls(), socket_timeout=None, routes=routes)
        slow, sound = streams_in(0, 300), streams_in(1, 300)
        list(threads.map(db.append, (NewEvent(stream, "E") for stream in slow + sound)))
        with stopped(store.nodes[0].pid), stopped_bucket(store, 0):  # the supervisor would replace the bucket
            waiting = [threads.submit(db.append, NewEvent(stream, "E")) for stream in slow]
            waiting += [threads.submit(db.append, NewEvent(sound[n], "E"), NewEvent(slow[n], "E")) for n in range(80)]
            for stream in sound[100:200]:
                assert db.decide(lambda view, s=stream: NewEvent(s, "E", len(view.read(s)))).versions == [1]
                assert len(list(db.read(stream, linearizable=False))) == 2  # no library pipelines this read
            assert not any(call.done() for call in waiting)
        assert all(call.result() for call in waiting)


@pytest.mark.slow
def test_a_worker_goes_on_while_a_bucket_can_t_tell_its_filter(connect, own_store):
    """The worker's checks of its group get no answer from bucket 0. It must still handle the events of bucket 1, also
    on a new connection. (Scenario 45.)"""
    with own_store(1) as store, ThreadPoolExecutor() as threads:
        store.start()
        node, event, handled = store.nodes[0], NewEvent(streams_in(1, 1)[0], "E"), []
        with Proxy(node.port, target_host=node.listen, certificate=store.certificate) as proxy, \
                contextlib.closing(connect(store.url("127.0.0.1", proxy.port), socket_timeout=1)) as watched:
            threads.submit(watched.work, Group("$ce-order", "g"), lambda view, one: handled.append(one))
            (db := connect(*store.urls())).append(event)
            wait_for("it is handled", lambda: handled)
            with stopped(node.pid), stopped_bucket(store, 0):  # the supervisor would replace the bucket
                checks = proxy.commands.count("XGROUP")
                wait_for("a check is sent", lambda: proxy.commands.count("XGROUP") > checks)
                db.append(event)
                wait_for("the second is handled", lambda: len(handled) == 2)
            # Otherwise the worker would retry its acknowledgement at the closed proxy.
            wait_for("both are acknowledged", lambda: not db.execute(["XPENDING", "$ce-order", "g"])[0][0])


@pytest.mark.slow
@pytest.mark.alone
@pytest.mark.parametrize("node_count", [1, 3])
def test_faults_a_bucket_stands_still_for_8_s(connect, own_store, node_count):
    """All calls must succeed, and those to the other bucket stay fast. Calls arrive at a steady rate, as in a web
    server, with the default settings. (Scenario 40.)"""
    def timed(stream):
        began = time.monotonic()
        db.append(NewEvent(stream, "E"))
        return time.monotonic() - began

    with own_store(node_count) as store, ThreadPoolExecutor(1000) as threads:
        store.start()
        if store.cluster:
            store.cluster.wait_for_leaders()
        db, slow, sound, calls = connect(*store.urls(), timeout=30), streams_in(0, 400), streams_in(1, 400), []
        list(threads.map(timed, slow[:20] + sound[:20]))
        with stopped_bucket(store, 0):
            began = time.monotonic()
            for number, pair in enumerate(zip(slow, sound, strict=True)):
                time.sleep(max(began + 8 * number / len(slow) - time.monotonic(), 0))
                calls.append([threads.submit(timed, stream) for stream in pair])
        times = sorted(own.result() for other, own in calls if other.result())
    print(sum(seconds > 1 for seconds in times), "of", len(times), "calls to the other bucket took over 1 s")
    print(goal := Goal("p99 of the other bucket's calls", times[len(times) * 99 // 100 - 1], 1))
    assert not goal.fails


@pytest.mark.slow
def test_concurrent_calls_that_lose_replies_take_effect_once(connect, db, store, library, name):
    """16 threads each count to 20 in a stream of their own, while the proxy loses some replies. TypeScript pipelines
    such calls. (Scenario 40.)"""
    node = store.nodes[0]
    with Proxy(node.port, target_host=node.listen, certificate=store.certificate) as proxy:
        client, together = connect(store.url("127.0.0.1", proxy.port), routes=False), threading.Barrier(16)

        def count(number):
            stream = f"{name}-{number}"
            for round in range(20):
                proxy.appends_to_lose += number == 0 and round % 5 == 4
                together.wait(DEADLINE_S)
                assert client.decide(lambda view: NewEvent(stream, "E", len(view.read(stream)))).versions == [round]

        with ThreadPoolExecutor(16) as threads:
            list(threads.map(count, range(16)))
    assert proxy.lost and Counter(event.data for event in db.read(f"$ce-{name}")) == dict.fromkeys(range(20), 16)
    # A library that pipelines has connections for one kind of request, reads or commits.
    of_one_kind = [session for session in proxy.sessions
                   if len(session) > 30 and len({request[0] for request in session[-30:]}) == 1]
    assert of_one_kind or library.args[0].name != "typescript"
