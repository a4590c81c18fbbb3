"""Sets up nodes for tests of how they start without data, and checks which store they then serve.

A store is *filled* once each of STREAMS has its first event. The streams are many enough to reach every bucket."""

import json
import shutil
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any

from support.cluster import SECRET
from support.node import Node, Start, StartError, wait_for
from support.resp import Error

STREAMS = [f"order-{number}" for number in range(24)]
FORBIDDEN = {"cluster.bootstrap": False}
Settings = Mapping[str, object]


class Machines:
    """Configures nodes without starting them. Each has a cluster address of its own, and the cluster's secret."""

    def __init__(self, start: Start, next_port: Callable[[], int]) -> None:
        self.start, self.next_port = start, next_port

    def single(self, more: Settings | None = None) -> Node:
        own = {"network.cluster_address": f"127.0.0.1:{self.next_port()}", "cluster.secret": SECRET}
        return self.start(own | dict(more or {}), wait=None)

    def originals(self, count: int, more: Settings | None = None) -> list[Node]:
        nodes = [self.single({"node.index": index, **(more or {})}) for index in range(count)]
        for node in nodes:
            node.config["network.peers"] = ",".join(map(address_of, nodes))
        return nodes

    def pointing_at(self, peer: Node, index: int, more: Settings | None = None) -> Node:
        return self.single({"node.index": index, "network.peers": address_of(peer), **(more or {})})

    def grow(self, nodes: list[Node], count: int, more: Settings | None = None) -> list[Node]:
        """Returns the running nodes, and as many later members as make `count`."""
        first = nodes[0]
        wait_for("cluster add", lambda: cli(first, "cluster", "add").returncode == 0, every=0.1)
        nodes = nodes + [self.pointing_at(first, index, more) for index in range(len(nodes), count)]
        return run_whole(nodes)


def address_of(node: Node) -> str:
    return str(node.config["network.cluster_address"])


def cli(node: Node, *words: object) -> Any:
    return node.cli(*map(str, words), "-d", node.dir, check=False)


def report(node: Node) -> dict[str, Any]:
    if node.process.poll() is not None:
        raise StartError(node.log_tail())
    return json.loads(cli(node, "cluster", "status", "--json").stdout or "{}")


def has_store(node: Node) -> bool:
    return Path(node.dir, "meta.json").exists()


def lose(*nodes: Node) -> None:
    """Ends the nodes, and removes their directories and what they have logged."""
    for node in nodes:
        node.kill()
        shutil.rmtree(node.dir)
        Path(node.log_path).write_text("", encoding="utf-8")


def run_whole(nodes: list[Node]) -> list[Node]:
    """Starts those that don't run, and waits until each sees all of them, no problem, and no replica that moves."""

    def is_whole(node: Node) -> bool:
        alive = sum(each["alive"] for each in report(node).get("nodes", []))
        return alive == len(nodes) and cli(node, "cluster", "status", "--wait", "--timeout", 0).returncode == 0

    for node in nodes:
        if node.process is None:
            node.start(wait=False)
    for node in nodes:
        try:
            wait_for("a whole cluster", lambda node=node: is_whole(node), every=0.2)
        except TimeoutError as error:
            raise TimeoutError(f"{error}: {cli(node, 'cluster', 'status').stdout}\n{node.log_tail()}") from None
    return nodes


def fill(node: Node) -> None:
    with node.client() as client:
        for stream in STREAMS:
            words = ("XADD", stream, "IDMP", "shop", "first", "*", "event_name", "Placed")
            wait_for("an append", lambda words=words: not isinstance(client.cmd(*words), Error), every=0.05)


def split(node: Node, count: int) -> None:
    node.cli("cluster", "buckets", str(count), "-d", node.dir)


def assert_filled(nodes: Iterable[Node]) -> None:
    """Each node serves the filled store, and has quarantined no log."""
    for node in nodes:
        with node.client() as client:
            for stream in STREAMS:
                wait_for(f"{stream} is there", lambda stream=stream: client.cmd("XLEN", stream) == 1, every=0.05)
            again = client.cmd("EAPPEND", STREAMS[0], "PlacedAgain", "EXPECTED_VERSION", "empty")
            assert isinstance(again, Error), again
        assert not list(Path(node.dir).glob("buckets/*/damaged-*"))
        assert "log.other_history" not in node.log_text()


def assert_waits(node: Node) -> str:
    """The running node has no store and refuses reads and appends. Returns what `status` says."""
    wait_for("it waits", lambda: "node.waiting" in node.log_text() and "node.ready" in node.log_text())
    with node.client() as client:
        for words in ("EAPPEND", STREAMS[0], "PlacedAgain"), ("XLEN", STREAMS[0]):
            reply = client.cmd(*words)
            assert isinstance(reply, Error), reply
    assert not has_store(node)
    return " ".join(cli(node, "status").stdout.split())
