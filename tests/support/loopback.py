"""Configures a cluster as on separate machines: all nodes have the same ports, and each has its own IP address on the
loopback interface. Each node also serves the console and the Sentinel port."""

import contextlib
import json
import os
import signal
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from support.cluster import Cluster
from support.node import Node, StartError
from support.resp import Client

PASSWORD, SECRET = "5c1f0a7e", "93d1b7e04a6c52f8"


class Ports(NamedTuple):
    client: int
    cluster: int
    sentinel: int
    http: int

    @classmethod
    def take(cls, next_port: Callable[[], int]) -> "Ports":
        return cls(*(next_port() for _ in cls._fields))


def host_of(machine: int) -> str:
    return f"127.0.0.{11 + machine}"


class Member(Node):
    """A node that isn't started yet, and whose ports are all on `host`."""

    def __init__(self, folder: Path, host: str, ports: Ports, config: Mapping[str, object]) -> None:
        self.listen, self.ports = host, ports
        addresses = {"network.cluster_address": f"{host}:{ports.cluster}", "http.address": f"{host}:{ports.http}",
                     "network.sentinel_address": f"{host}:{ports.sentinel}"}
        super().__init__(folder / host, ports.client, {**addresses, **config}, wait=None)

    def client(self, hello: int | None = 3, **options: object) -> Client:
        client = Client(self.port, None, host=self.listen, **options)
        if password := self.config.get("network.password"):
            client.ok("AUTH", password)
        if hello:
            client.ok("HELLO", hello)
        return client

    def sees(self, nodes: int) -> bool:
        """Whether this node sees exactly so many nodes alive, and a leader for each bucket. If those are all nodes,
        the cluster must also be healthy."""
        if self.process.poll() is not None:
            raise StartError(self.log_tail())
        done = self.cli("cluster", "status", "--json", "-d", self.dir, check=False)
        report = json.loads(done.stdout) if done.stdout.startswith("{") else {"nodes": []}
        if sum(node["alive"] for node in report["nodes"]) != nodes:
            return False
        # The state is "ok" without any problem, and "unavailable" if a bucket (a Raft group) has no leader.
        return report["state"] == "ok" if nodes == len(report["nodes"]) else report["state"] != "unavailable"

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        """Stops the node's processes. Their sockets stay open and silent, like those of a machine without power."""
        pids = [self.pid, *self.children().values()]
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        try:
            yield
        finally:
            for pid in pids:
                os.kill(pid, signal.SIGCONT)


def loopback_cluster(folder: Path, ports: Ports, count: int = 3, config: Mapping[str, object] | None = None) -> Cluster:
    """Returns a cluster with two buckets and a password, unless `config` overrides those."""
    hosts = [host_of(index) for index in range(count)]
    shared = {"network.peers": ",".join(f"{host}:{ports.cluster}" for host in hosts), "bucket.count": 2,
              "network.password": PASSWORD, "cluster.secret": SECRET, **(config or {})}
    nodes = [Member(folder, host, ports, {**shared, "node.index": index}) for index, host in enumerate(hosts)]
    return Cluster(nodes, awaits_leaders=False)
