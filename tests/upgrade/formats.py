"""Tests the rise of the data format against 0.1.0, by stream names over 64 bytes, which need format 2.

While any node runs 0.1.0, newer commands must be refused. That includes filters, which are stored nowhere, but which
0.1.0 would ignore. After the rise, each program must say by name what it can't read, and which version can.

The data format is a number in each node's meta.json. It rises only when something newer is stored, and only if all
nodes are known to read it. A program refuses a directory whose format is too new for it."""

import json
import os
import re
import tempfile
import threading
import time
from collections.abc import Iterable

from network import Loopback
from nodes import Cluster, ClusterNode, wait_for
from released import FIRST
from support.report import Result
from support.resp import Client, Closed, Error
from support.timing import DEADLINE_S

LONG = "tenant-7/order/" + "x" * 240


def ask_in_vain(nodes: Iterable[ClusterNode], old: str, result: Result) -> None:
    """While a node runs 0.1.0, none does what is newer, and today's version says which node it is. Each command comes
    with the pattern of 0.1.0's own refusal. `old` is the build of 0.1.0. rolling.py calls this."""
    commands = [
        (("XADD", LONG, "*", "event_name", "TooEarly"), "ERR .* 1 and 64 "),
        (("XGROUP", "CREATE", "$all", "too-early", 0), "[A-Z]+ "),
        (("EPSCAN", 0, "-", "+", "MATCH", "*"), "INVALIDARG unexpected string 'MATCH'"),
        (("EPSUB", "*", "FROM", 0, "EVENT", 1, "TooEarly"), "INVALIDARG unexpected string 'EVENT'"),
        (("EFIND", 0, "TEXT", "early"), "[A-Z]+ "),
        (("XDEL", "open-1", "0-1"), "ERR unknown command"),
        (("DEL", "open-1"), "ERR unknown command"),
        (("XTRIM", "open-1", "MAXLEN", 0), "ERR unknown command"),
        (("XADD", "open-1", "MAXLEN", 1, "*", "event_name", "TooEarly"), "ERR MAXLEN "),
    ]
    for node in nodes:
        with node.client() as client:
            if node.build != old:  # only the operator may delete here
                with open(os.path.join(node.dir, "run", "operator.key"), encoding="ascii") as key:
                    client.ok("AUTH", "operator", key.read().strip())
            for command, refused in commands:
                reply = client.cmd(*command)
                wanted = refused if node.build == old else r"TRYAGAIN node \d runs 0\.1\.0: upgrade it first$"
                good = isinstance(reply, Error) and re.match(wanted, reply.text)
                result.expect(good, f"{command[0]} at node {node.index}, one of the others is old: {reply!r}")


class Asker(threading.Thread):
    """Appends events to a stream with a long name at one node, each until it is stored."""

    def __init__(self, node: ClusterNode) -> None:
        super().__init__(daemon=True)
        self.node, self.refused, self.enough = node, 0, threading.Event()
        self.stored: list[bytes] = []
        self.start()

    def run(self) -> None:
        while not self.enough.is_set():
            try:
                with self.node.client() as client:
                    while not self.enough.is_set():
                        self.ask(client)
            except (OSError, Closed):
                time.sleep(0.01)  # the node is away: paces the tries

    def ask(self, client: Client) -> None:
        token = ["IDMP", f"asker-{self.node.index}", str(len(self.stored))]
        reply = client.cmd("XADD", LONG, *token, "*", "event_name", "Asked")
        if isinstance(reply, Error):
            self.refused += 1
        else:
            self.stored.append(reply)


def upgrade_the_last(cluster: Cluster, old: str, result: Result) -> None:
    """Long names are asked for all the time: none is stored before the last node is new, and each is stored once."""
    last = cluster.nodes[-1]
    last.build = old
    cluster.start()
    askers = [Asker(node) for node in cluster.nodes]
    wait_for("refusals of long names", lambda: all(asker.refused >= 20 for asker in askers))
    result.expect(not any(asker.stored for asker in askers), "no long name while a node is old")
    last.stop()
    last.build = cluster.build
    last.start()
    wait_for("long names at all nodes", lambda: all(len(asker.stored) >= 20 for asker in askers))
    for asker in askers:
        asker.enough.set()
        asker.join()
    cluster.wait_settled(lag_max=0)
    # An entry's id is VERSION-1, and versions count from 0 without gaps.
    stored = sorted(int(version.partition(b"-")[0]) for asker in askers for version in asker.stored)
    for node in cluster.nodes:
        with node.client() as client:
            length = client.cmd("XLEN", LONG)
            filtered = client.cmd("EPSCAN", 0, "-", "+", "MATCH", "nothing")
        result.expect(not isinstance(filtered, Error), f"a filter at node {node.index}: {filtered!r}")
        result.expect(
            stored == list(range(length)), f"node {node.index} has {length} events, {len(stored)} were stored"
        )


class Story:
    """Three nodes that were upgraded to today's version, and what becomes of them."""

    def __init__(self, cluster: Cluster, old: str, result: Result) -> None:
        self.cluster, self.old, self.new, self.result = cluster, old, cluster.build, result

    def expect_text(self, pattern: str, text: str, what: str) -> None:
        self.result.expect(re.search(pattern, text), f"{what}: expected {pattern!r} in:\n{text}")

    def append(self, index: int, stream: str) -> None:
        with self.cluster.nodes[index].client() as client:
            reply = client.cmd("XADD", stream, "*", "event_name", "Stored")
            self.result.expect(not isinstance(reply, Error), f"an append at node {index}: {reply!r}")

    def run(self) -> None:
        self.begin_old()
        away = self.cluster.nodes[2]
        away.stop()
        self.append(0, LONG)
        # Node 2 was last seen with today's version, so the format may rise without it.
        formats = [node.data_format() for node in self.cluster.nodes]
        self.result.expect(formats == [2, 2, 1], f"formats while node 2 is away: {formats}")
        self.join_too_old(away)
        self.start_too_old(self.cluster.nodes[1])
        self.start_too_old(away)
        self.read_from_the_future(away)

    def begin_old(self) -> None:
        """Lets 0.1.0 create the store, because one that today's version creates has the newest format at once."""
        for build in self.old, self.new:
            self.cluster.stop()
            for node in self.cluster.nodes:
                node.build = build
            self.cluster.start()
            self.append(0, "short")

    def join_too_old(self, node: ClusterNode) -> None:
        """Checks that a node of 0.1.0 is refused when its own directory is old enough, but the cluster's data isn't."""
        node.build = self.old
        node.start()
        other = self.cluster.nodes[0]
        refused = rf"refuses node {node.index}, which runs 0\.1\.0: .* upgrade that node to 0\.2\.0 or newer"
        wait_for("a refusal", lambda: re.search(refused, other.cli("cluster", "status", "-d", other.dir).stdout))
        self.append(0, "short")
        self.append(1, LONG)
        node.stop()
        node.build = self.new
        node.start()
        self.cluster.wait_settled(lag_max=0)
        self.result.expect(node.data_format() == 2, f"node {node.index} has learnt the cluster's format")
        with node.client() as client:
            self.result.expect(client.cmd("XLEN", LONG) == 2, f"node {node.index} has the long names")

    def start_too_old(self, node: ClusterNode) -> None:
        """Checks that 0.1.0 doesn't start on a directory of format 2, and that today's version then does."""
        node.stop()
        node.build = self.old
        node.start()
        self.result.expect(node.process.wait(DEADLINE_S) == 1, "0.1.0 on newer data: exit code")
        node.process = None
        self.expect_text("meta.json: format is 2, this version of sierradb reads format 1", node.log_tail(3), "0.1.0")
        node.build = self.new
        node.start()
        self.cluster.wait_settled(lag_max=0)
        self.append(node.index, LONG)

    def read_from_the_future(self, node: ClusterNode) -> None:
        """Checks that today's version refuses the data of a future one, and names that version."""
        node.stop()
        path = os.path.join(node.dir, "meta.json")
        with open(path, encoding="utf-8") as file:
            meta = json.load(file)
        with open(path, "w", encoding="utf-8") as file:
            json.dump(dict(meta, format=99, version="7.8.9"), file)
        node.start()
        self.result.expect(node.process.wait(DEADLINE_S) == 1, "today's version on newer data: exit code")
        node.process = None
        self.expect_text("has format 99, .* upgrade to 7.8.9 or newer", node.log_tail(3), "today's version")
        done = node.cli("verify", node.dir, check=False)
        self.result.expect(done.returncode == 2, f"sierradb verify of newer data: {done.returncode}")
        self.expect_text("upgrade to 7.8.9 or newer", done.stdout + done.stderr, "sierradb verify")


STORIES = {"last-node-upgraded": upgrade_the_last, "newer-data-refused": lambda *what: Story(*what).run()}


def run(name: str, build: str, port: int, result: Result) -> None:
    with tempfile.TemporaryDirectory(prefix="sierradb-formats-") as base:
        with Cluster(Loopback(3, port), base, build=build) as cluster:
            STORIES[name](cluster, FIRST.build(), result)
