"""Tests that the nodes of a cluster compare their users files, and that the status names a node whose users differ.

The problem names the node that differs from the majority, and one node of that majority. `cluster.report(i)` is the
cluster's status as node i sees it."""

from collections.abc import Callable
from pathlib import Path

import pytest
from shared.users import SHOP_USERS, write_users
from support.cluster import Cluster
from support.node import wait_for


def wait_problems(cluster: Cluster, node: int, expected: list[str]) -> None:
    wait_for(f"node {node} says {expected}", lambda: cluster.report(node)["problems"] == expected, every=0.1)


@pytest.mark.slow
def test_a_node_with_other_users_is_named(make_cluster: Callable[..., Cluster], tmp_path: Path) -> None:
    cluster = make_cluster()
    files = [tmp_path / f"users{index}" for index in range(3)]
    for node, file in zip(cluster.nodes, files, strict=True):
        write_users(file, SHOP_USERS)
        node.config["network.users_file"] = file
    cluster.start()
    write_users(files[1], SHOP_USERS.replace("~order-*", "~*"))
    name = cluster.report(0)["nodes"][1]["name"]
    problem = f"node 1 ({name}) has other users than node {{}}: deploy the same network.users_file on all nodes"
    for index in range(3):
        wait_problems(cluster, index, [problem.format(2)])
    node = cluster.nodes[2]
    printed = " ".join(node.cli("cluster", "status", "-d", node.dir).stdout.split())
    assert f"node 1 ({name}) has other users than node 2" in printed
    assert 'sierradb_problems{reason="users_differ"} 1' in node.cli("metrics", "-d", node.dir).stdout
    write_users(files[1], SHOP_USERS)
    for index in range(3):
        wait_problems(cluster, index, [])
    # A node without a users file is named too.
    node.stop()
    del node.config["network.users_file"]
    node.start(wait=False)
    wait_for("node 2 is named", lambda: any("node 2" in text and "other users" in text
                                            for text in cluster.report(0)["problems"]), every=0.1)
