"""Tests that a store may have a single bucket (a shard with one log and one process), on one node and on three.

Such a store gets no advice to split while it is small and idle, and as many threads for reads as one of four buckets.
The errors of its limits name the command that splits it. tests/unit/netd/size_notes_test.c has the rules of the advice.
`unstarted_cluster` configures nodes with one bucket."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from shared.replies import error_of
from support.cluster import unstarted_cluster, waited
from support.node import Node, wait_for

Start = Callable[..., Node]
ONE = {"bucket.count": 1}
GROUPS_MAX, CONNECTIONS = 10_000, 50


def has_eight_readers(node: Node) -> bool:
    """Beside the threads for reads, a bucket's process has six of its own name once it has written, and never ten."""
    with node.client() as client:
        client.ok("XADD", "s", "*", "a", "b")
    names = [path.read_text() for path in Path(f"/proc/{node.child(0)}/task").glob("*/comm")]
    return sum(name.startswith("sierradb") for name in names) >= 8 + 6


def test_it_has_eight_threads_for_reads(start: Start) -> None:
    node = start(dict(ONE))
    wait_for("the threads run", lambda: has_eight_readers(node))
    node.stop()
    del node.config["bucket.count"]  # The data directory knows it.
    node.start()
    wait_for("the threads run again", lambda: has_eight_readers(node))
    assert not has_eight_readers(start(ONE | {"threads.read": 2}))


@pytest.mark.parametrize("count", [1, pytest.param(3, marks=pytest.mark.slow)])
def test_an_idle_store_gets_no_advice_and_no_warning(start: Start, next_port: Callable[[], int], count: int) -> None:
    nodes = unstarted_cluster(start, next_port, count) if count > 1 else [start(ONE, wait=None)]
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        assert not [note for note in waited(node)["notes"] if "bucket" in note]
        assert "few_buckets" not in node.log_text()
        assert count == 1 or " event=placement nodes=3 buckets=1 " in node.log_text()


@pytest.mark.slow
def test_the_limit_of_groups_names_the_split(start: Start) -> None:
    """Many connections create the groups, so that they share syncs."""
    node = start(ONE)

    def create(first: int) -> None:
        with node.client() as own:
            own.pipeline([("XGROUP", "CREATE", "s", f"g{n}", "$") for n in range(first, GROUPS_MAX, CONNECTIONS)])

    with node.client() as client, ThreadPoolExecutor(CONNECTIONS) as threads:
        client.ok("XADD", "s", "*", "a", "b")
        list(threads.map(create, range(CONNECTIONS)))
        error = error_of(client, "XGROUP", "CREATE", "s", "last", "$")
    assert error.startswith("MAXSIZE a bucket has at most 10000 consumer groups") and "cluster buckets" in error
