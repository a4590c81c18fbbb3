"""Tests each client library beside a real lock, at which the server queues the writes of a connection.

A transaction over two buckets locks its stream in bucket 0, and bucket 1 decides its outcome. So the lock stays while
that bucket's process is stopped. `connect` drives a library in another process through the interface of Python's
blocking client. The scenarios are those of clients/SCENARIOS.md."""

import contextlib
import os
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
from sierradb import NewEvent
from sierradb.keys import partition_of
from support.node import freeze, wait_for

# The suite's stores have 256 partitions in 2 buckets.
NAMES = [f"order-{number}" for number in range(100)]
BY_BUCKET = [[name for name in NAMES if partition_of(name, 256) % 2 == bucket] for bucket in (0, 1)]


@pytest.mark.slow
def test_appends_pass_one_that_waits_for_a_transaction(connect, own_store):
    """The other appends follow the first at once. Their timeout is shorter than the 5 s for which the server lets that
    one wait. Concurrent calls come first, after which a library may share connections. (Scenario 40.)"""
    def is_locked():
        return any(process.get("stats", {}).get("oldest_hold_ms") for process in store.nodes[0].status()["processes"])

    def append_to_all():
        return list(threads.map(db.append, (NewEvent(stream, "E") for stream in free)))

    with own_store(1) as store, ThreadPoolExecutor(12) as threads:
        store.start()
        db, other = connect(*store.urls(), timeout=4), connect(*store.urls())
        (locked, *free), deciding = BY_BUCKET[0][:11], BY_BUCKET[1][0]
        for _ in range(3):
            append_to_all()
        freeze(bucket := store.nodes[0].child(1))
        try:
            transfer = threads.submit(other.append, NewEvent(locked, "E"), NewEvent(deciding, "E"))
            wait_for("the lock", is_locked, every=0.1)
            waiting = threads.submit(db.append, NewEvent(locked, "E"))
            assert [append_to_all(), append_to_all()] == [[[3]] * len(free), [[4]] * len(free)]
            assert not transfer.done() and (not waiting.done() or waiting.exception())
        finally:
            with contextlib.suppress(ProcessLookupError):  # the supervisor has replaced it
                os.kill(bucket, signal.SIGCONT)
        assert transfer.result() == [0, 0]
