"""Lets the benchmarks use three nodes on this machine in the place of one store."""

import json
import os

from tests.bench.stores import SierraDB
from tests.support.node import Node, wait_for

COPY_S_MAX = 3600.0


class ThreeNodes(SierraDB):
    """The store starts as a single node with the events in its folder, and two more nodes join it. That is far cheaper
    than appending those events to a cluster. It takes six ports, and clients connect to the first."""

    machines = 3
    joined: tuple[Node, ...] = ()

    @property
    def nodes(self) -> list[Node]:
        return [self.node, *self.joined]

    def cluster_address(self, index: int) -> str:
        return f"127.0.0.1:{self.port + self.machines + index}"

    def start(self) -> None:
        self.config = self.config | {"network.cluster_address": self.cluster_address(0)}
        super().start()
        self.node.cli("cluster", "add", "-d", self.node.dir)
        self.joined = tuple(map(self.further_node, range(1, self.machines)))
        for node in self.joined:
            node.start(wait=False)
        wait_for("three replicas of each bucket", self.is_complete, COPY_S_MAX, 0.5)

    def further_node(self, index: int) -> Node:
        config = self.config | {
            "node.index": index,
            "network.peers": self.cluster_address(0),
            "network.cluster_address": self.cluster_address(index),
            "cluster.secret_file": os.path.join(self.node.dir, "secret"),
        }
        folder = os.path.join(self.folder, f"data-{index}")
        return Node(folder, self.port + index, config, build=self.node_build, wait=None)

    def report(self) -> dict:
        return json.loads(self.node.cli("cluster", "status", "--json", "-d", self.node.dir, check=False).stdout)

    def is_complete(self) -> bool:
        for node in self.joined:
            assert node.process.poll() is None, node.log_tail()
        report = self.report()
        replicas = [replica for bucket in report["buckets"] for replica in bucket["replicas"]]
        in_sync = sum(replica["ready"] and not replica.get("change") and not replica["lag"] for replica in replicas)
        return in_sync == self.machines * len(report["buckets"]) and not report["problems"]

    def stop(self) -> None:
        for node in reversed(self.nodes):
            node.stop()

    def __exit__(self, *args: object) -> None:
        for node in self.joined:
            node.kill()
        super().__exit__(*args)


class SpreadNodes(ThreeNodes):
    """Clients send each request to its bucket's leader, as the libraries do. Otherwise they connect to all nodes, as
    plain clients behind a load balancer do. Its start waits until the leaders are spread over the nodes."""

    def client_ports(self, seed: int) -> str:
        if not self.clients_find_leaders:
            return self.spread_ports(seed)
        return "@" + ",".join(str(self.port + bucket["leader"]) for bucket in self.report()["buckets"])

    def is_complete(self) -> bool:
        if not super().is_complete():
            return False
        leaders = [bucket["leader"] for bucket in self.report()["buckets"]]
        return len(set(leaders)) == min(self.machines, len(leaders))
