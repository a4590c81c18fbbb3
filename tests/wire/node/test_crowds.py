"""Tests that thousands of simultaneous logins, or a flood on the cluster port, refuse no client and disturb no cluster.

`storm` logs in that many clients at once, and counts those that are answered and closed. `terms` returns the buckets'
Raft terms. `flood` replays a node's recorded greeting to another node's cluster port. Meanwhile `netd_returns` restarts
that node's network process, and waits until it has rejoined. tests/bench/secure measures the effect on other
clients."""

from collections.abc import Callable
from pathlib import Path

import pytest
from support.addresses import beside_loopback
from support.certificate import Certificate
from support.cluster import Cluster
from support.crowds import flood, netd_returns, recorded_hello, storm, terms
from support.node import Node, sanitized


@pytest.mark.slow
def test_a_crowd_causes_no_election(make_cluster: Callable[..., Cluster], tmp_path: Path) -> None:
    """All connect from one machine, as after a restart. None may be dropped as an idle unauthenticated connection."""
    cluster, certificate = make_cluster(), Certificate(tmp_path)
    for node in cluster.nodes:
        node.config.update(certificate.config, **{"network.password": "right"})
        node.password = "right"
    cluster.start()
    count = 500 if sanitized() else 5000
    before = terms(cluster.nodes[1])
    answered, closed, seconds = storm(tmp_path, cluster.nodes[0], count, "tls")
    print(f"{answered} clients logged in within {seconds:.1f} s, {closed} were closed")
    assert (answered, closed) == (count, 0)
    assert terms(cluster.nodes[1]) == before, "an election"


def test_ten_thousand_logins(start: Callable[..., Node], tmp_path: Path) -> None:
    count = 1000 if sanitized() else 10_000
    node = start({"bucket.count": 1, "network.password": "right", "network.max_clients": 12_000}, password="right")
    answered, closed, seconds = storm(tmp_path, node, count, "plain")
    print(f"{answered} clients logged in within {seconds:.1f} s, {closed} were closed")
    assert (answered, closed) == (count, 0)


@pytest.mark.slow
def test_recorded_hellos_keep_no_node_out(make_cluster: Callable[..., Cluster], tmp_path: Path) -> None:
    cluster = make_cluster()
    port = cluster.nodes[0].cluster_port
    hello = recorded_hello(port, cluster.nodes[1])
    cluster.start()
    with flood(tmp_path, port, hello, 2000, beside_loopback() or "127.0.0.2") as sent:
        seconds = netd_returns(cluster.nodes, 0)
    print(f"with {sent[0]} recorded hellos a second, {sent[1]} of them answered, netd is back after {seconds:.2f} s")
    # The node must have answered some, or the flood would have tested nothing.
    assert sent[1] > 0, "none of them was believed"
