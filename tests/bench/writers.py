"""The clients of the benchmarks `split` and `reload`, which measure a cluster's pause. Each appends to its own stream
at a steady pace, retries the same event id after an error or a lost connection, and notes when each append was
acknowledged."""

import collections
import contextlib
import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from nodes import ClusterNode
from support import ids, resp
from support.node import wait_for

BUCKETS, PACE_S, PAYLOAD_BYTES = 16, 0.02, 256
WARM_APPENDS = 10  # by each client, before and after a disturbance


class Writer:
    """One client. Its expected versions show an acknowledged event that was lost, and one that was stored twice."""

    def __init__(self, number: int, node: ClusterNode) -> None:
        self.node, self.stream = node, f"writer-{number}"
        self.key = ids.key_for_partition(number % BUCKETS, salt=number + 1)
        self.payload = random.randbytes(PAYLOAD_BYTES)
        self.version = -1
        self.acknowledged: list[float] = []
        self.latencies: list[float] = []  # of each acknowledged try
        self.failures: collections.Counter[str] = collections.Counter()

    def run(self, stop: threading.Event) -> None:
        while not stop.wait(PACE_S):
            try:
                with self.node.client() as client:
                    while not stop.is_set():
                        self.append(client)
                        stop.wait(PACE_S)
            except ConnectionRefusedError:
                self.failures["refused"] += 1
            except (ConnectionError, resp.Closed):
                self.failures["closed"] += 1

    def append(self, client: resp.Client) -> None:
        expected = self.version if self.version >= 0 else "empty"
        sent = time.time()
        # The event's id derives from its version, so a retry has the same one, and gets the first reply.
        reply = client.cmd(
            *("EAPPEND", self.stream, "Ev", "PARTITION_KEY", str(self.key), "EXPECTED_VERSION", expected),
            *("EVENT_ID", str(ids.event_id(self.key, self.version + 2)), "PAYLOAD", self.payload),
        )
        if isinstance(reply, resp.Error):
            assert reply.code != "WRONGVER", reply
            self.failures[reply.code] += 1
            return
        self.version += 1
        assert reply["stream_version"] == self.version, reply
        self.latencies.append(time.time() - sent)
        self.acknowledged.append(time.time())


@contextlib.contextmanager
def running(writers: list[Writer]) -> Iterator[threading.Event]:
    """Runs the writers during the block. The yielded event is set if one has failed, whose error then ends the
    block."""
    stop = threading.Event()
    with ThreadPoolExecutor(len(writers)) as pool:
        runs = [pool.submit(writer.run, stop) for writer in writers]
        for run in runs:
            run.add_done_callback(lambda _: stop.set())
        try:
            yield stop
        finally:
            stop.set()
            for run in runs:
                run.result()


def wait_appends(writers: list[Writer], stop: threading.Event) -> None:
    goals = [(writer, writer.version + WARM_APPENDS) for writer in writers]

    def have_appended() -> bool:
        assert not stop.is_set()
        return all(writer.version >= goal for writer, goal in goals)

    wait_for("all clients append", have_appended, every=0.1)
