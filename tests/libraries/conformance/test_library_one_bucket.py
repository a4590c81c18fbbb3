"""Tests each library with a store of one bucket (shard), where no other bucket needs a share of the connections.

`connect` drives the library in another process. A Link relays its connections, and keeps back the replies on each one
that has sent the bytes of `locked`. The scenarios are those of clients/SCENARIOS.md."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest
from driver import RemoteClient
from links import Link
from sierradb import NewEvent
from support.node import wait_for
from support.tenants import Store

MAX_CONNECTIONS = 20


@pytest.mark.slow
def test_the_only_bucket_gets_all_connections(
    connect: Callable[..., RemoteClient], own_store: Callable[[int], Store], name: str
) -> None:
    """Beside other buckets, these calls would get 14 connections. No library pipelines such reads. (Scenario 40.)"""
    with own_store(1) as store, ThreadPoolExecutor(MAX_CONNECTIONS) as threads:
        node = store.nodes[0]
        node.config |= {"bucket.count": 1}
        store.start()
        with Link((node.listen, node.port)) as link:
            db = connect(f"{link.url}?max_connections={MAX_CONNECTIONS}", socket_timeout=None)
            db.append(NewEvent(name, "E"))  # The client learns the number of buckets.
            link.locked = b"held-"
            try:
                calls = [
                    threads.submit(lambda stream: list(db.read(stream, linearizable=False)), f"{name}-held-{number}")
                    for number in range(MAX_CONNECTIONS)
                ]
                wait_for("each call has a connection", lambda: len(link.waiting) == MAX_CONNECTIONS)
            finally:
                link.unlock()
            assert [call.result() for call in calls] == [[]] * MAX_CONNECTIONS
