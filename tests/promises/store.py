"""The real store that one example of the model test runs against: its nodes, their clocks and disks, and a client.

`Store.pipeline` retries as the manual says: after an error that means "not stored", and, if the request is idempotent
(`may_repeat`), also after a timeout or a lost connection. So callers see only final replies. The other methods inject
faults, run the command line, and move time. Every request and fault is noted in the example's journal.
`expect(condition, fault, text)` fails the test unless the condition holds.

Each node runs on one of MACHINES simulated machines, which is a loopback address with its own clocks and disk. A split
multiplies the number of buckets, and its switch is the moment at which the new buckets take over."""

import json
import math
import os
import re
import shutil
import signal
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from support.certificate import Certificate
from support.clocks import Clocks
from support.disks import Disk
from support.loopback import SECRET, Member, Ports, host_of, loopback_cluster
from support.node import Node, wait_for
from support.resp import Client, Closed, Error, encode
from support.timing import DEADLINE_S

from .broken import Fault, expect
from .model import MAX_DELIVERIES, PARTITIONS, RULES

Command = Sequence[object]
MACHINES = 5  # a store grows to so many nodes
# Within this time, a leader has had heartbeats from the other nodes.
HEARTBEATS_S = 0.5
AGREEMENT_S = 3  # a leader learns from heartbeats that the other nodes' clocks were set
NOT_STORED = ("TRYAGAIN", "UPGRADE", "LOADING", "CLUSTERDOWN", "READONLY")
SETTINGS = {
    "partition.count": PARTITIONS, "segment.size_bytes": "128KiB", "http.address": "",
    "deletion.streams": "*", "deletion.rules": " ".join(RULES), "deletion.within_ms": 100,
    "groups.lease_ms": 200, "groups.max_deliveries": MAX_DELIVERIES, "network.linearizable_reads": True,
    "archive.interval_ms": 50, "archive.undo_ms": 0, "heartbeat.interval_ms": 100,
}


@dataclass
class Site:
    """What all examples of a run share.

    `founders` is the number of nodes that a store begins with. Each machine has one of `clocks` and of `disks`. A wait
    that takes over `patience_s` has hung. `without` has the names of the steps that are left out. The nodes have
    `certificate`, and `next_certificate` is its renewal."""

    folder: Path
    port: int
    founders: int
    clocks: list[Clocks]
    disks: list[Disk]
    patience_s: float
    without: set[str]
    certificate: Certificate
    next_certificate: Certificate
    steps: int = 0
    sent: Counter[str] = field(default_factory=Counter)  # by command
    happened: Counter[str] = field(default_factory=Counter)  # what else a run has covered

    @property
    def users_file(self) -> Path:
        return self.folder / "users"

    @property
    def settings_file(self) -> Path:
        return self.folder / "settings.yaml"


class Moment(NamedTuple):
    """The true time, and what the nodes' wall clock showed then."""

    true_s: float
    clock_ms: int


@dataclass
class Split:
    """A split whose end the model hasn't seen yet. `is_cancelled` means that the command has confirmed a
    cancellation."""

    number: int
    count: int
    is_cancelled: bool = False


def is_temporary(reply: Any, may_repeat: bool) -> bool:
    """Tells whether the reply is an error to retry. With `may_repeat`, an unknown outcome is retried too."""
    if not isinstance(reply, Error):
        return False
    if reply.code == "WRITEERR":
        return may_repeat or "disk full" in reply.text
    return reply.code in NOT_STORED or may_repeat and reply.code == "TIMEOUT"


class Store:
    def __init__(self, site: Site, config: dict[str, object], has_archive: bool) -> None:
        self.site, self.folder = site, site.folder / "example"
        self.archive = self.folder / "archive" if has_archive else None
        self.config = {**SETTINGS, **config, "network.users_file": site.users_file, **site.certificate.config,
                       **({"archive.url": self.archive} if has_archive else {})}
        shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir()
        self.journal = (self.folder / "journal").open("w", encoding="utf-8")
        self.ports = Ports(*range(site.port, site.port + 4))
        if site.founders == 1:
            addresses = {"network.cluster_address": f"127.0.0.1:{self.ports.cluster}",
                         "cluster.secret": SECRET}
            self.founders = [Node(self.folder / "node", site.port, self.config | addresses, wait=None)]
        else:
            self.founders = loopback_cluster(self.folder, self.ports, site.founders, self.config).nodes
        self.nodes = list(self.founders)
        self.leaving: list[Node] = []  # removed, but still running
        self.machines: dict[Node, int] = {}
        for machine, node in enumerate(self.nodes):
            self.install(node, machine)
        for clocks, disk in zip(site.clocks, site.disks, strict=True):
            clocks.set(0, 0)
            disk.fill(0)
            disk.stop_after(None)
        self.node = self.nodes[0]  # the one that clients use
        self.clients: dict[str | None, Client] = {}  # by user
        self.retries = 0
        # A stand-in sends a request in the place of `ask`. It returns a list with the reply, or [] to decline.
        self.stand_in: Callable[[Command, dict[str, bool]], list[Any]] | None = None
        self.ambush: Callable[[], None] | None = None  # runs while the next request that may be repeated is in flight
        self.passed_s = 0.0
        self.clock_changes: list[Moment] = []  # when each was made, and what the clock had reached
        self.clock_was_wrong = False
        self.buckets = int(self.config["bucket.count"])  # The nodes' settings keep the old count after a split.
        self.split: Split | None = None
        self.may_cancel_splits = False  # by the operator, or by a full or lost disk
        self.error_s = 0.0  # of the majority's clocks

    @property
    def is_cluster(self) -> bool:
        return len(self.nodes) > 1

    @property
    def most_buckets(self) -> int:
        return self.split.count if self.split else self.buckets

    def note(self, *words: object) -> None:
        print(f"{self.now_s() % 1e6:.3f}", *(f"{word!r:.300}" for word in words), file=self.journal)

    def eventually(self, fault: Fault, lacking: Callable[[], object]) -> None:
        """Polls until `lacking` returns something false, and fails with its last result if that takes too long."""
        deadline = time.monotonic() + self.site.patience_s
        while what := lacking():
            expect(time.monotonic() < deadline, fault, f"not within {self.site.patience_s:g} s: {what}")
            time.sleep(0.02)

    # Machines.

    def install(self, node: Node, machine: int) -> None:
        self.machines[node] = machine
        node.args = ["-c", str(self.site.settings_file)]
        node.build, node.prefix = self.site.clocks[machine].build, self.disk_of(node).prefix

    def disk_of(self, node: Node) -> Disk:
        return self.site.disks[self.machines[node]]

    def add_node(self, index: int, seed: str) -> Node:
        """Configures a node on a free machine, and doesn't start it yet."""
        machine = min({*range(MACHINES)} - {self.machines[node] for node in self.nodes})
        config = {key: value for key, value in self.founders[0].config.items() if not key.endswith("_address")}
        node = Member(self.folder, host_of(machine), self.ports, config | {"node.index": index, "network.peers": seed})
        self.note("node", index, "joins on", node.listen)
        self.install(node, machine)
        self.nodes.append(node)
        return node

    def drop_node(self, node: Node) -> None:
        """Forgets a node that the caller has stopped, and wipes its machine."""
        self.note("gone for good", node.listen)
        self.check_log(node)
        self.ambush = None
        self.nodes.remove(node)
        self.leaving = [other for other in self.leaving if other is not node]
        shutil.rmtree(node.dir, ignore_errors=True)
        if node is self.node and self.nodes:
            self.use(0)

    def drop_all(self) -> None:
        """Replaces all nodes, which the caller has stopped, by empty ones with the store's first settings."""
        in_use = self.nodes.index(self.node)
        for node in list(self.nodes):
            self.drop_node(node)
        self.nodes += self.founders
        self.use(in_use)
        if not self.is_cluster and len(self.machines) > 1:
            self.set_clocks(self.error_s)  # No majority corrects the first machine's clock any more.

    def finish_split(self) -> None:
        """Waits for the switch or the cancellation, and until the nodes have deleted the buckets that are left over."""
        if (split := self.split) is None:
            return
        counts: set[int] = set()

        def lacking() -> object:
            reports = [json.loads(self.attempt("cluster", "status", "--json", node=node).stdout or "{}")
                       for node in self.nodes]
            plans = [report.get("split", {}) for report in reports]
            ends = [plan for plan in plans if plan.get("number") == split.number and plan["phase"] == "cancelled"]
            expect(self.may_cancel_splits or not ends, Fault.NOT_SPLIT, ends)
            counts.clear()
            counts.update(len(report.get("buckets", [])) for report in reports)
            if counts != {self.buckets if ends else split.count}:
                return counts, plans
            return [path for node in self.nodes for name in ("next", "previous")
                    if (path := Path(node.dir, name)).exists()]

        self.eventually(Fault.NOT_SPLIT, lacking)
        has_switched = counts == {split.count}
        expect(not (has_switched and split.is_cancelled), Fault.NOT_SPLIT, "it has switched after --cancel")
        self.site.happened["splits" if has_switched else "cancelled splits"] += 1
        self.split, self.buckets = None, counts.pop()

    # Time.

    def now_s(self) -> float:
        """Returns the true time, whatever the clocks show."""
        return time.monotonic() + self.passed_s

    def clock_ms(self) -> int:
        """Returns the wall clock of the majority, because only the first machine's clock is ever wrong alone."""
        return self.site.clocks[-1].now_ms()

    def moment(self) -> Moment:
        return Moment(self.now_s(), self.clock_ms())

    def let_pass(self, seconds: float) -> None:
        self.note("time passes", seconds)
        if self.is_cluster:  # until the next heartbeat, a leader lets the others' earlier clocks run on
            for at, change in enumerate(self.clock_changes):
                if change.true_s >= self.now_s() - HEARTBEATS_S:
                    self.clock_changes[at] = Moment(change.true_s + seconds,
                                                    change.clock_ms + math.ceil(seconds * 1000))
        self.passed_s += seconds
        for clocks in self.site.clocks:
            clocks.advance(seconds)

    def set_clocks(self, error_s: float, only_first: bool = False) -> None:
        self.note("clock error", error_s, only_first)
        self.error_s = self.error_s if only_first else error_s
        before = self.moment()
        self.site.happened["wrong clocks"] += error_s != 0
        self.clock_was_wrong |= error_s != 0
        for clocks in self.site.clocks[:1] if only_first else self.site.clocks:
            clocks.set(wall_s=self.passed_s + error_s)
        now_s = self.now_s()
        self.clock_changes.append(Moment(now_s, before.clock_ms + math.ceil((now_s - before.true_s) * 1000)))

    def highest_clock_ms(self, since_s: float) -> int:
        """Returns the highest time that a leader may have believed since `since_s`. For a cluster's leader, the earlier
        clocks run on until it learns that they were set."""
        late_s = AGREEMENT_S * self.is_cluster
        earlier = (change.clock_ms + math.ceil(1000 * min(self.now_s() - change.true_s, late_s))
                   for change in self.clock_changes if change.true_s + late_s >= since_s)
        return max([self.clock_ms(), *earlier])

    # Requests.

    def connect(self, user: str | None = None) -> Client:
        def attempt() -> Client | None:
            expect(self.node.process.poll() is None, Fault.CRASHED, self.node.log_tail(5))
            try:
                client = self.node.client()
                if user is not None:
                    client.ok("AUTH", user, user)
                return client
            except (OSError, Closed):
                return None

        return wait_for("a connection", attempt)

    def disconnect(self) -> None:
        while self.clients:
            self.clients.popitem()[1].close()

    def use(self, index: int) -> None:
        self.note("clients move to node", index % len(self.nodes))
        self.disconnect()
        self.node = self.nodes[index % len(self.nodes)]

    def pipeline(self, commands: Sequence[Command], may_repeat: bool = True, is_write: bool = False,
                 user: str | None = None) -> list[Any]:
        """Returns the replies, none of which is a temporary error. With `may_repeat`, the commands are also sent again
        when their outcome is unknown."""
        deadline = time.monotonic() + DEADLINE_S
        self.site.sent.update(str(command[0]) for command in commands)
        while True:
            if not may_repeat:
                self.finish_split()  # The switch closes each connection.
                self.pipeline([["PING"]], user=user)
            if user not in self.clients:
                self.clients[user] = self.connect(user)
            try:
                replies = self.exchange(self.clients[user], commands, may_repeat and is_write)
                if not any(is_temporary(reply, may_repeat) for reply in replies):
                    return replies
            except (OSError, Closed) as error:
                expect(may_repeat, Fault.REFUSED, f"{commands[0][:2]}: {error!r}")
                replies = [error]
            expect(time.monotonic() < deadline, Fault.REFUSED, f"{commands[0][:2]}: {replies}")
            self.retries += 1
            self.disconnect()
            time.sleep(0.01)

    def exchange(self, client: Client, commands: Sequence[Command], may_ambush: bool) -> list[Any]:
        for command in commands:
            self.note(*(b"..." if isinstance(word, bytes) and not word.isascii() else word for word in command))
        client.send_raw(b"".join(encode(*command) for command in commands))
        if may_ambush and (ambush := self.ambush):
            self.ambush = None
            ambush()
        replies = [client.reply() for _ in commands]
        self.note("->", *replies)
        return replies

    def ask(self, *command: object, may_fail: tuple[str, ...] = (), **options: bool) -> Any:
        """Sends one command. An error fails the test, unless its code is in `may_fail`."""
        reply, = self.stand_in and self.stand_in(command, options) or self.pipeline([command], **options)
        expect(not isinstance(reply, Error) or reply.code in may_fail, Fault.REFUSED, f"{command[:6]}: {reply!r:.200}")
        return reply

    def attempt(self, *words: object, node: Node | None = None) -> subprocess.CompletedProcess[str]:
        """Runs `sierradb WORDS` once, whatever its exit status."""
        node = node or self.node
        done = node.cli("-d", node.dir, *map(str, words), check=False)
        self.note("sierradb", *words, done.returncode, done.stdout, done.stderr)
        return done

    def operate(self, *words: object, node: Node | None = None) -> str:
        """Runs `sierradb WORDS` until it succeeds, as an operator does while a node is starting."""
        deadline = time.monotonic() + self.site.patience_s
        while (done := self.attempt(*words, node=node)).returncode != 0:
            expect(time.monotonic() < deadline, Fault.REFUSED, f"sierradb {words}: {done.stdout}{done.stderr}")
            time.sleep(0.05)
        return done.stdout

    def lines(self, *words: object) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self.operate(*words, "--json").splitlines()]

    # Processes.

    def start(self, kills: Sequence[int] = ()) -> None:
        """Starts the nodes. Before that, each number in `kills` is a start that is killed after so many changes to a
        disk."""
        for changes in kills:
            self.start_and_kill(changes)
        for node in self.nodes:
            if node.process is None:
                node.start(wait=False)
        self.ask("PING")

    def start_with(self, node: Node, settings: dict[str, object]) -> None:
        """Starts the node with further settings, which its next start doesn't have."""
        self.note("start", node.listen, settings)
        usual, node.config = node.config, node.config | settings
        node.start(wait=False)
        node.config = usual

    def start_and_kill(self, changes: int) -> None:
        """A start that needs fewer changes is killed when it is complete."""
        self.note("a start is killed after", changes)
        Path(self.node.log_path).touch()
        starts = self.node.log_text().count("event=node.ready")
        for node in self.nodes:
            self.disk_of(node).stop_after(changes)
            node.start(wait=False)
        wait_for("the start ends", lambda: any(disk.has_stopped for disk in self.site.disks)
                 or self.node.log_text().count("event=node.ready") > starts)
        self.site.happened["killed first starts"] += any(disk.has_stopped for disk in self.site.disks)
        self.stop(self.nodes, kills=True)
        for disk in self.site.disks:
            disk.stop_after(None)

    def fill(self, nodes: Sequence[Node], seconds: float) -> None:
        """Fills the nodes' disks for so long, while the next steps go on. A first start on a full disk exits, so this
        waits until new nodes have joined."""
        wait_for("the nodes have joined", lambda: all(Path(node.dir, "meta.json").exists() for node in nodes))
        self.note("full disk", seconds, *(node.listen for node in nodes))
        self.site.happened["full disks"] += 1
        self.may_cancel_splits = True
        for node in nodes:
            self.disk_of(node).fill(seconds)

    def wait_whole(self) -> None:
        """Waits until no node's `cluster status` lists a problem."""
        for node in self.nodes:
            wait_for("nothing is wrong", lambda node=node: "nothing is wrong" in self.attempt(
                "cluster", "status", node=node).stdout, every=0.05)

    def stop(self, nodes: Sequence[Node], kills: bool) -> None:
        self.note("kill" if kills else "stop", *(node.listen for node in nodes))
        self.site.happened["restarts"] += 1
        for node in nodes:
            self.disk_of(node).fill(0)
            if kills:
                node.kill()
            elif node.process is not None:
                self.operate("status", node=node)  # a node that is starting may not have its handler of signals yet
                node.stop()

    def kill_child(self, node: Node, index: int) -> None:
        children = sorted(node.children().items(), key=str)
        for name, pid in children[index % max(len(children), 1):][:1]:
            self.note("kill", node.listen, name)
            os.kill(pid, signal.SIGKILL)

    def check_processes(self) -> None:
        for node in self.nodes:
            self.site.happened["compacted segments"] += node.log_text().count("event=segment.emptied")
            self.site.happened["sorted runs at the end"] += len(list(Path(node.dir).glob("buckets/*/*/runs/*.run")))
            self.check_log(node)

    def check_log(self, node: Node) -> None:
        """Looks for crashes, which the supervisor hides from clients. The example's own signals are 9 and 15."""
        crash = re.search(r'(assert\.failed|Sanitizer|process\.ended.* how="signal (?!9 |15 )).*', node.log_text())
        expect(crash is None, Fault.CRASHED, crash and crash[0])

    def close(self) -> None:
        self.disconnect()
        for node in self.nodes:
            node.kill()
        self.journal.close()
