"""A cluster whose nodes differ as on separate machines: by their IPs, all on the loopback interface."""

import contextlib
import json
import os
import signal
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from support.node import Node, StartError, wait_for
from support.resp import Client


class Ports(NamedTuple):
    """The same on all nodes."""

    client: int
    cluster: int
    sentinel: int
    http: int


def host_of(machine: int) -> str:
    return f"127.0.0.{11 + machine}"


class Member(Node):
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
        """So many nodes are alive and up to date, and all buckets have leaders."""
        if self.process.poll() is not None:
            raise StartError(self.log_tail())
        done = self.cli("cluster", "status", "--json", "-d", self.dir, check=False)
        report = json.loads(done.stdout) if done.stdout.startswith("{") else {"nodes": []}
        if sum(node["alive"] for node in report["nodes"]) != nodes:
            return False
        return report["state"] == "ok" if nodes == len(report["nodes"]) else report["state"] != "unavailable"

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        """Its sockets stay open and silent, as those of a machine that has lost power seem to be."""
        pids = [self.pid, *self.children().values()]
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        try:
            yield
        finally:
            for pid in pids:
                os.kill(pid, signal.SIGCONT)


class LoopbackCluster:
    """config may override the defaults. The nodes are killed at the end of a `with`."""

    PASSWORD, SECRET = "5c1f0a7e", "93d1b7e04a6c52f8"

    def __init__(self, folder: Path, ports: Ports, count: int = 3, config: Mapping[str, object] | None = None) -> None:
        hosts = [host_of(index) for index in range(count)]
        shared = {"network.peers": ",".join(f"{host}:{ports.cluster}" for host in hosts), "bucket.count": 2,
                  "network.password": self.PASSWORD, "cluster.secret": self.SECRET, **(config or {})}
        self.ports = ports
        self.nodes = [Member(folder, host, ports, {**shared, "node.index": index}) for index, host in enumerate(hosts)]

    def start(self) -> None:
        """Starts those that don't run, and waits until the cluster is whole."""
        for node in self.nodes:
            if node.process is None:
                node.start(wait=False)
        for node in self.nodes:
            wait_for(f"{node.listen} sees a whole cluster", lambda node=node: node.sees(len(self.nodes)), every=0.1)

    def __enter__(self) -> "LoopbackCluster":
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes:
            node.kill()
