"""One cluster of the benchmark tests/bench/scale, with its clients.

So that many nodes fit on one machine, each gets the same small computer: `slow_down` limits its cgroup to 1/slow of a
CPU, and a preloaded library makes its clocks run as many times slower. The clients are processes of scale-load. The
nodes, the clients and this class share a mapped file, the "page", whose FIELDS hold the settings and the counters.

The benchmark calls `launch` and `make_ready`, starts clients with the `begin_…` methods, and takes two samples of the
counters and CPU times to compute rates. Anything that would falsify a result raises NotMeasuredError.

A bucket is a Raft group, and netd is a node's network process. With `zone`, all nodes name the same zone, which makes
their shares even."""

import ctypes
import mmap
import secrets
import signal
import subprocess
import time
import uuid
from dataclasses import dataclass
from pathlib import Path

from tests.bench.scale.cgroups import Group
from tests.support import resp
from tests.support.node import process_argv, process_children, process_cpu_s, wait_for
from tests.support.wrapper import wrapped_build

# These constants must equal those in page.h and load.c.
FIELDS = ("slow_from_ns", "slow", "wall_ahead_ns", "sync_ns", "work", "done", "errors", "pushed", "consumed", "syncs",
          "frames", "bytes")
WORKS = ("append", "cycle", "transfer", "one")
LATENCY_STEPS, STEPS_PER_DOUBLING = 640, 16
STREAMS_EACH = 4

EVENTS_EACH, CONSUMERS_EACH = 10, 4  # of a stream at the start; on a node
STREAM_NAMESPACE = uuid.UUID("219bd637-e279-53e9-9e2b-eabe5d9120cc")
CALM_S, SETTLE_S = 2.0, 120.0


class NotMeasuredError(Exception):
    """The run says nothing about the product's speed."""


@dataclass(frozen=True)
class Shape:
    nodes: int
    buckets: int
    zone: bool = False
    direct: bool = False  # writers connect to the leader of their streams
    grown: bool = False  # from one node with 4 buckets

    def __str__(self) -> str:
        return f"{self.nodes}x{self.buckets}" + "+zone" * self.zone + "+direct" * self.direct + "+grown" * self.grown


@dataclass(frozen=True)
class Setup:
    tools: Path  # the build with this benchmark's programs
    cgroups: Path
    clients: int  # on each node
    slow: int
    sync_ms: float


@dataclass
class Sample:
    counts: dict[str, int]
    latencies: list[int]
    netd_s: float
    rest_s: float
    real_s: float


class Cluster:
    def __init__(self, setup: Setup, shape: Shape, build: str, folder: Path, port: int) -> None:
        self.setup, self.shape, self.folder, self.port = setup, shape, folder, port
        self.partitions = max(32, 4 * shape.buckets)
        self.secret = secrets.token_hex(32)
        self.slow = 1
        self.nodes: list[subprocess.Popen[bytes]] = []
        self.loads: dict[str, subprocess.Popen[bytes]] = {}
        self.node_groups: list[Group] = []
        self.load_groups: dict[str, Group] = {}
        self.leaders: list[int] = []
        self.trouble = ""
        self.is_netd: dict[int, bool] = {}
        folder.mkdir()
        with open(folder / "page", "w+b") as file:
            file.truncate(8 * (len(FIELDS) + LATENCY_STEPS))
            self.page = (ctypes.c_uint64 * (len(FIELDS) + LATENCY_STEPS)).from_buffer(mmap.mmap(file.fileno(), 0))
        self.set(wall_ahead_ns=time.time_ns() - time.monotonic_ns())
        self.preload = {"SCALE_PAGE": str(folder / "page"), "LD_PRELOAD": str(setup.tools / "scale-clock.so")}
        exports = " ".join(f"{name}='{value}'" for name, value in self.preload.items())
        script = f'export {exports}\nexec "$REAL" "$@"\n'
        self.build = wrapped_build(build, str(folder / "build"), script, script)

    def set(self, **values: int) -> None:
        for name, value in values.items():
            self.page[FIELDS.index(name)] = value

    def client(self, node: int = 0) -> resp.Client:
        return resp.Client(self.port + 2 * node)

    def peer(self, node: int) -> str:
        return f"127.0.0.1:{self.port + 2 * node + 1}"

    def launch(self) -> None:
        config = {"BUCKET_COUNT": self.shape.buckets, "PARTITION_COUNT": self.partitions,
                  "NETWORK_PEERS": ",".join(map(self.peer, range(self.shape.nodes)))}
        for _ in range(self.shape.nodes):
            self.launch_next(config)

    def launch_next(self, config: dict[str, object]) -> None:
        node, zone = len(self.nodes), {"NODE_ZONE": "here"} if self.shape.zone else {}
        config = config | zone | {"HTTP_ADDRESS": "", "NETWORK_MDNS": "false", "SEGMENT_SIZE_BYTES": "16MiB",
                                  "CLUSTER_SECRET": self.secret}
        group = Group(self.setup.cgroups, f"{self.port}-{node}")
        self.node_groups.append(group)
        if self.slow > 1:
            group.limit(self.slow)
        with open(self.folder / f"{node}.log", "wb") as log:
            self.nodes.append(subprocess.Popen(
                [f"{self.build}/supervisor/sierradb", "-d", self.folder / str(node), "-i", str(node),
                 "--client-address", f"127.0.0.1:{self.port + 2 * node}", "--cluster-address", self.peer(node)],
                env=self.preload | {f"SIERRADB_{key}": str(value) for key, value in config.items()},
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, preexec_fn=group.enter))

    def make_ready(self) -> None:
        self.settle(CALM_S)
        wait_for("all kinds of commands work", self.serves_everything, every=0.3)
        self.fill()
        self.settle(0)
        self.find_processes()

    def find_processes(self) -> None:
        for node in self.nodes:
            self.is_netd |= {pid: "netd" in process_argv(pid)[0] for pid in [node.pid, *process_children(node.pid)]}

    def settle(self, calm_s: float) -> None:
        """Waits until nothing is wrong, and the leaders have stayed the same for `calm_s`."""
        since = time.monotonic()

        def is_calm() -> bool:
            nonlocal since
            leaders = self.find_leaders()
            if not leaders or leaders != self.leaders:
                self.leaders, since = leaders, time.monotonic()
            return bool(leaders) and time.monotonic() >= since + calm_s

        try:
            wait_for("it has settled", is_calm, SETTLE_S * self.slow, 0.3)
        except TimeoutError:
            raise NotMeasuredError(f"the cluster {self.shape} doesn't settle: {self.trouble}") from None

    def find_leaders(self) -> list[int]:
        """Returns each bucket's leader, or an empty list while anything is wrong."""
        try:
            with self.client() as client:
                summary = resp.as_dict(client.ok("ECLUSTER"))
                buckets = [resp.as_dict(bucket) for bucket in client.ok("ECLUSTER", "PARTITIONS")]
        except (OSError, resp.Closed) as error:
            self.trouble = str(error)
            return []
        self.trouble = str(summary["problems"] or "its leaders keep changing")
        copies = min(3, len(self.nodes))
        is_whole = all(bucket["leader"] is not None and len(bucket["replicas"]) == copies for bucket in buckets)
        return [bucket["leader"] for bucket in buckets] if is_whole and summary["state"] == b"ok" else []

    def serves_everything(self) -> bool:
        """Tells whether the cluster serves positions, groups and transactions over several keys."""
        group = secrets.token_hex(4)
        with self.client() as client:
            replies = client.pipeline([
                ["EPOSITION"], ["XGROUP", "CREATE", "$ce-first", group, "$"], ["XGROUP", "DESTROY", "$ce-first", group],
                ["MULTI"], ["EAPPEND", "first-1", "A"], ["EAPPEND", "first-2", "A"], ["EXEC"]])
        return not any(isinstance(reply, resp.Error) for reply in replies)

    def fill(self) -> None:
        event = ["*", "event_name", "ItemAdded", "payload", secrets.token_urlsafe(192)]
        each = self.setup.clients * STREAMS_EACH
        for node in range(self.shape.nodes):
            with self.client(node % len(self.nodes)) as client:
                replies = client.pipeline(
                    command for stream in range(node * each, (node + 1) * each)
                    for command in [["MULTI"], *[["XADD", f"order-{stream}", *event]] * EVENTS_EACH, ["EXEC"]])
            if errors := [reply for reply in replies if isinstance(reply, resp.Error)]:
                raise NotMeasuredError(f"the streams can't be filled: {errors[0]!r}")

    def slow_down(self) -> None:
        self.slow = self.setup.slow
        self.set(slow=self.slow, sync_ns=int(self.setup.sync_ms * 1e6), slow_from_ns=time.monotonic_ns() + 20_000_000)
        for group in self.node_groups:
            group.limit(self.slow)

    def writers(self) -> list[list[int]]:
        """Returns a line for each writer: the port that it connects to, and streams of its own."""
        by_node: list[list[int]] = [[] for _ in self.nodes]
        for stream in range(self.shape.nodes * self.setup.clients * STREAMS_EACH):
            # The server derives a stream's partition key in this way, and takes the partition from these 16 bits.
            partition = (uuid.uuid5(STREAM_NAMESPACE, f"order-{stream}").int >> 46 & 0xFFFF) % self.partitions
            leader = self.leaders[partition % self.shape.buckets]
            by_node[leader if self.shape.direct else stream % self.shape.nodes].append(stream)
        return [[self.port + 2 * node, *streams[at:at + STREAMS_EACH]] for node, streams in enumerate(by_node)
                for at in range(0, len(streams) - STREAMS_EACH + 1, STREAMS_EACH)]

    def begin_writers(self, work: str) -> None:
        self.set(work=WORKS.index(work))
        self.begin("writers", self.writers()[:1 if work == "one" else None])

    def begin_subscriber(self) -> None:
        self.begin("subscribers", [[self.port]])

    def begin_consumers(self) -> None:
        with self.client() as client:
            client.ok("XGROUP", "CREATE", "$ce-order", "workers", "$")
        self.begin("consumers", [[self.port + 2 * node] for node in range(self.shape.nodes)] * CONSUMERS_EACH)

    def begin(self, kind: str, lines: list[list[int]]) -> None:
        if kind in self.loads:
            return
        if kind not in self.load_groups:
            self.load_groups[kind] = Group(self.setup.cgroups, f"{self.port}-{kind}")
        load = self.loads[kind] = subprocess.Popen(
            [self.setup.tools / "scale-load", kind], env={"SCALE_PAGE": self.preload["SCALE_PAGE"]},
            stdin=subprocess.PIPE, preexec_fn=self.load_groups[kind].enter)
        assert load.stdin is not None
        with load.stdin:
            load.stdin.write("".join(" ".join(map(str, line)) + "\n" for line in lines).encode())

    def pause_writers(self, pauses: bool) -> None:
        if "writers" in self.loads:
            self.loads["writers"].send_signal(signal.SIGSTOP if pauses else signal.SIGCONT)

    def end_loads(self) -> None:
        for load in self.loads.values():
            load.kill()
            load.wait()
        if "consumers" in self.loads:
            with self.client() as client:
                client.ok("XGROUP", "DESTROY", "$ce-order", "workers")
        self.loads = {}

    def sample(self) -> Sample:
        if any(load.poll() is not None for load in self.loads.values()):
            raise NotMeasuredError("a client has ended")
        try:
            netd_s, rest_s = (sum(process_cpu_s(pid) for pid, is_netd in self.is_netd.items() if is_netd == wanted)
                              for wanted in (True, False))
        except OSError:
            raise NotMeasuredError("a process of a node has ended") from None
        values = list(self.page)
        return Sample(dict(zip(FIELDS, values, strict=False)), values[len(FIELDS):], netd_s, rest_s, time.monotonic())

    def close(self) -> None:
        """The children of a supervisor end with it."""
        processes = [*self.loads.values(), *self.nodes]
        for process in processes:
            process.kill()
        for group in self.node_groups:
            group.limit(None)
        for process in processes:
            process.wait()
        for group in [*self.node_groups, *self.load_groups.values()]:
            group.remove()
