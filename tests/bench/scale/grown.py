"""A cluster of the benchmark tests/bench/scale that begins as one node with 4 buckets, and grows in STAGES to its
shape. Nodes join and buckets are split under the nodes' CPU quotas, while an application checks each of its appends.
The benchmark then compares this cluster with one that was created in that shape. `slow` is the factor by which the
nodes' CPUs and clocks are slowed, so each timeout here is multiplied by it."""

import contextlib
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from sierradb import Client, NewEvent

from tests.bench.scale.cluster import CALM_S, SETTLE_S, Cluster, NotMeasuredError
from tests.support.node import wait_for

FIRST_BUCKETS, STAGES = 4, (3, 10)  # the numbers of nodes on the way
# The application's threads, and their pace and the library's default timeouts by a node's clock.
THREADS, PACE_S, TIMEOUT_S, SOCKET_TIMEOUT_S = 16, 0.02, 30, 5


class GrownCluster(Cluster):
    def launch(self) -> None:
        self.launch_next({"BUCKET_COUNT": FIRST_BUCKETS, "PARTITION_COUNT": self.partitions})

    def make_ready(self) -> None:
        self.settle(0)
        wait_for("all kinds of commands work", self.serves_everything, every=0.3)
        self.fill()
        self.slow_down()
        with self.application():
            self.operate("add")
            for count in *(stage for stage in STAGES if stage < self.shape.nodes), self.shape.nodes:
                self.grow_to(count)
        self.settle(CALM_S)
        self.find_processes()

    def grow_to(self, count: int) -> None:
        """The buckets are split until each node has one to lead."""
        began = time.monotonic()
        while len(self.nodes) < count:
            self.launch_next({"NETWORK_PEERS": self.peer(0)})
        wait_for("all nodes have joined", lambda: self.members() == count, SETTLE_S * self.slow, 1)
        self.settle(CALM_S)
        buckets = self.shape.buckets if count == self.shape.nodes else 1 << (count - 1).bit_length()
        if buckets > len(self.leaders):
            self.operate("buckets", str(buckets))
        self.operate("status", "--wait")
        self.settle(0)
        seconds = (time.monotonic() - began) / self.slow
        print(f"grown to {count} nodes and {len(self.leaders)} buckets in {seconds:.1f} s", flush=True)

    def members(self) -> int:
        with self.client() as client:
            return len(client.ok("ECLUSTER", "NODES"))

    def operate(self, *words: str) -> None:
        command = [f"{self.build}/supervisor/sierradb", "-d", str(self.folder / "0"), "cluster", *words]
        done = subprocess.run(command, env=self.preload, capture_output=True, text=True, check=False)
        if done.returncode:
            raise NotMeasuredError(f"cluster {' '.join(words)}: {done.stdout}{done.stderr}")

    @contextlib.contextmanager
    def application(self) -> Iterator[None]:
        """Runs one client during the block, which knows only the first node. Any error that reaches it ends the
        benchmark."""
        url, stop = f"redis://127.0.0.1:{self.port}?socket_timeout={SOCKET_TIMEOUT_S * self.slow}", threading.Event()

        def count_up(stream: str) -> int:
            version = 0
            while not stop.wait(PACE_S * self.slow):
                assert db.append(NewEvent(stream, "Counted", version)) == [version]
                assert [event.data for event in db.read(stream, version - 1 if version else None)][-1] == version
                version += 1
            assert [event.data for event in db.read(stream)] == list(range(version))
            return version

        with Client(url, timeout=TIMEOUT_S * self.slow) as db, ThreadPoolExecutor(THREADS) as pool:
            jobs = [pool.submit(count_up, f"counter-{number}") for number in range(THREADS)]
            try:
                yield
            finally:
                stop.set()
            print(f"the application made {sum(job.result() for job in jobs):,} appends without an error", flush=True)
