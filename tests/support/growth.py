"""Sets up a cluster that grows from a single node, for tests of joining. Each further node names the first one as its
only peer, and reads the cluster's secret from that node's directory. The test starts those nodes itself."""

import os
from collections.abc import Callable

import pytest

from .node import Node, Start, StartError


class GrowingCluster:
    """A single node with an event in it, and others that join it."""

    def __init__(self, start: Start, next_port: Callable[[], int]) -> None:
        self.start, self.next_port = start, next_port
        self.address = f"127.0.0.1:{next_port()}"
        self.first = start({"network.cluster_address": self.address, "bucket.count": 2, "cluster.name": "the shop"})
        self.nodes = [self.first]
        with self.first.client() as client:
            client.ok("EAPPEND", "order-17", "OrderPlaced")

    def make(self, index: int, **more: object) -> Node:
        """Returns a node that is set up to join, but isn't started. In `more`, node_zone stands for node.zone."""
        config = {
            "node.index": index,
            "network.peers": self.address,
            "network.cluster_address": f"0.0.0.0:{self.next_port()}",
            "cluster.name": "the shop",
            "cluster.secret_file": os.path.join(self.first.dir, "secret"),
        }
        self.nodes.append(self.start(config | {k.replace("_", ".", 1): v for k, v in more.items()}, wait=None))
        return self.nodes[-1]

    def refusal(self, index: int, **more: object) -> str:
        """Starts a node that must exit with 1 without having created a store, and returns the end of its log."""
        node = self.make(index, **more)
        with pytest.raises(StartError, match="ended with 1") as error:
            node.start()
        assert not os.path.exists(os.path.join(node.dir, "meta.json"))
        return str(error.value)
