"""Tests each client library beside a real lock, at which the server queues the writes of a connection.

A transaction over two buckets locks its stream in bucket 0, and bucket 1 decides its outcome. So the lock stays while
that bucket's process is stopped. `connect` drives a library in another process through the interface of Python's
blocking client. The scenarios are those of clients/SCENARIOS.md."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from sierradb import NewEvent
from support.node import wait_for
from test_library_connections import stopped, streams_in


@pytest.mark.slow
def test_appends_pass_one_that_waits_for_a_transaction(connect, own_store):
    """The other appends must end while the first still waits in the server's queue, which it leaves once the lock is
    5 s overdue. Concurrent calls come first, after which a library may share connections. (Scenario 40.)"""
    def figure(name):
        return sum(process.get("stats", {}).get(name, 0) for process in store.nodes[0].status()["processes"])

    def append_to_all():
        return list(threads.map(db.append, (NewEvent(stream, "E") for stream in free)))

    with own_store(1) as store, ThreadPoolExecutor(12) as threads:
        store.start()
        db, (locked, *free), (deciding,) = connect(*store.urls()), streams_in(0, 11), streams_in(1, 1)
        for _ in range(3):
            append_to_all()
        with stopped(store.nodes[0].child(1)):
            transfer = threads.submit(db.append, NewEvent(locked, "E"), NewEvent(deciding, "E"))
            wait_for("the lock", lambda: figure("oldest_hold_ms"), every=0.1)
            waiting = threads.submit(db.append, NewEvent(locked, "E"))
            wait_for("an append waits", lambda: figure("hold_waiters"), every=0.1)
            assert append_to_all() == [[3]] * len(free)
            assert figure("hold_waiters") and not waiting.done()
        assert (transfer.result(), waiting.result()) == ([0, 0], [1])
