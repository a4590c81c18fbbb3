"""Tests the encryption between three nodes, whose connections lead through a proxy that records all bytes.

No stream name or payload may be readable there. If the proxy cuts every TLS connection, the nodes must not fall back to
a plain session. The cluster's secret must be replaceable under load."""

import asyncio
import os
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from support import ids
from support.cluster import SECRET, Cluster
from support.node import Node, wait_for
from support.resp import Closed, Error

TLS_HANDSHAKE = 0x16
RETRIED = {"TRYAGAIN", "CLUSTERDOWN", "READONLY", "LOADING", "TIMEOUT"}
NAME, PAYLOAD = b"tenant-of-nobody", b"what only the parties may know"


class Between:
    """The proxy, which listens on a port for each node, and forwards to that node's real port."""

    def __init__(self, ports: list[int]) -> None:
        self.targets = ports
        self.cuts_tls = False
        self.kept: list[bytes] = []
        self.cut = self.plain = 0
        self.writers: set[asyncio.StreamWriter] = set()
        self.loop = asyncio.new_event_loop()
        self.servers = [
            self.loop.run_until_complete(asyncio.start_server(self.serve(port), "127.0.0.1", 0)) for port in ports
        ]
        self.ports = [server.sockets[0].getsockname()[1] for server in self.servers]
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()

    def serve(self, port: int) -> Callable:
        async def on_connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            self.writers.add(writer)
            try:
                first = await reader.read(1 << 16)
                # A TLS record begins with its type, and its third byte is the minor version.
                tls = first[:1] == bytes([TLS_HANDSHAKE]) and first[2:3] != b"\0"
                if first and not (tls and self.cuts_tls):
                    self.plain += not tls
                    await self.join(first, reader, writer, port)
                self.cut += tls and self.cuts_tls
            except OSError:
                pass  # a node has gone: so does this connection
            finally:
                self.writers.discard(writer)
                writer.close()

        return on_connection

    async def join(self, first: bytes, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, port: int) -> None:
        back, on = await asyncio.open_connection("127.0.0.1", port)
        self.writers.add(on)
        self.kept.append(first)
        on.write(first)
        await asyncio.gather(self.copy(reader, on), self.copy(back, writer), return_exceptions=True)
        self.writers.discard(on)

    async def copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while data := await reader.read(1 << 16):
                self.kept.append(data)
                writer.write(data)
                await writer.drain()
        finally:
            writer.close()

    def set_cut(self, cut: bool) -> None:
        """Begins or ends cutting TLS connections. Beginning also aborts all open connections."""

        def change() -> None:
            self.cuts_tls = cut
            for writer in list(self.writers) if cut else []:
                writer.transport.abort()

        self.loop.call_soon_threadsafe(change)

    def close(self) -> None:
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()
        for server in self.servers:
            server.close()


class ProxiedCluster(Cluster):
    def __init__(self, base: Path, next_port: Callable[[], int]) -> None:
        ports = [next_port() for _ in range(3)]
        self.between = Between(ports)
        peers = ",".join(f"127.0.0.1:{port}" for port in self.between.ports)
        self.secret_files = [base / f"secret{index}" for index in range(3)]
        super().__init__([])
        for index, port in enumerate(ports):
            self.write_secret(index, SECRET)
            config = {
                "node.index": index,
                "network.peers": peers,
                "network.cluster_address": f"127.0.0.1:{port}",
                "cluster.secret_file": str(self.secret_files[index]),
            }
            self.nodes.append(Node(base / f"node{index}", next_port(), config, wait=None))

    def write_secret(self, index: int, text: str) -> None:
        with open(os.open(self.secret_files[index], os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as file:
            file.write(text + "\n")

    def alive(self) -> int:
        """Returns how many others each node sees, summed over the nodes: 6 if all see each other."""
        seen = [node for index in range(3) for node in self.report(index, check=False).get("nodes", [])]
        return sum(node["alive"] and not node["self"] for node in seen)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, next_port: Callable[[], int]) -> Iterator[ProxiedCluster]:
    cluster = ProxiedCluster(tmp_path_factory.mktemp("encrypted"), next_port)
    for node in cluster.nodes:
        node.start(wait=False)
    cluster.wait_ok()
    yield cluster
    cluster.close()
    cluster.between.close()


@pytest.mark.slow
def test_nobody_reads_names_or_payloads(cluster: ProxiedCluster) -> None:
    with cluster.nodes[0].client() as client:
        for number in range(2000):
            stream = f"{NAME.decode()}-{number}"
            client.cmd("EAPPEND", stream, "Told", "PAYLOAD", PAYLOAD + os.urandom(200))
    kept = b"".join(cluster.between.kept)
    found = kept.count(NAME) + kept.count(PAYLOAD)
    print(f"{len(kept)} bytes between the nodes, {found} names and payloads")
    assert len(kept) > 1_000_000
    assert found == 0
    assert cluster.between.plain == 0


@pytest.mark.slow
def test_cut_encryption_means_no_session(cluster: ProxiedCluster) -> None:
    between = cluster.between
    between.set_cut(True)
    wait_for("the end of all sessions", lambda: cluster.alive() == 0)
    begin, sessions = time.monotonic(), 0
    while time.monotonic() - begin < 5 or between.cut < 20:
        sessions += cluster.alive()
        assert time.monotonic() - begin < 60
    print(f"{between.cut} encrypted connections cut, {between.plain} plain ones tried: {sessions} sessions")
    assert sessions == 0 and between.plain == 0
    between.set_cut(False)
    begin = time.monotonic()
    wait_for("all sessions", lambda: cluster.alive() == 6)
    print(f"all sessions are back after {time.monotonic() - begin:.2f} s")
    cluster.wait_ok()


class Writer(threading.Thread):
    """Appends one event after the other to a stream, each until it is stored: an event id is stored once."""

    def __init__(self, nodes: list[Node], stream: str) -> None:
        super().__init__(daemon=True)
        self.nodes, self.stream = nodes, stream
        self.stored = self.turn = 0
        self.pause = 0.0  # the longest time without an event
        self.errors: list[str] = []
        self.retries = 0  # answers that say: send it again
        self.enough = threading.Event()
        self.start()

    def run(self) -> None:
        key, last = ids.default_key(self.stream), time.monotonic()
        while not self.enough.is_set():
            self.turn += 1
            try:
                with self.nodes[self.turn % len(self.nodes)].client(timeout=2.0) as client:
                    while not self.enough.is_set():
                        event_id = str(ids.event_id(key, 1, self.stored))
                        reply = client.cmd("EAPPEND", self.stream, "Written", "EVENT_ID", event_id)
                        if isinstance(reply, Error):
                            if reply.text.split(" ")[0] in RETRIED:
                                self.retries += 1
                            else:
                                self.errors.append(reply.text)
                            break
                        now = time.monotonic()
                        self.pause, last = max(self.pause, now - last), now
                        self.stored += 1
            except (OSError, Closed):
                time.sleep(0.01)  # that node is away: paces the tries


@pytest.mark.slow
def test_the_secret_changes_under_load(cluster: ProxiedCluster) -> None:
    """A second line in the file is the old secret, which is still accepted. Two rolling restarts thus replace it. A
    node that returns to the old one is then refused."""
    writers = [Writer(cluster.nodes, f"changing-{number}") for number in range(4)]
    new = "a7702ff0934be1c85d"
    for text in f"{new}\n{SECRET}", new:
        for index, node in enumerate(cluster.nodes):
            cluster.write_secret(index, text)
            node.stop()
            node.start(wait=False)
            cluster.wait_ok()
    for writer in writers:
        writer.enough.set()
        writer.join()
    stored, errors = sum(writer.stored for writer in writers), [text for writer in writers for text in writer.errors]
    pause = max(writer.pause for writer in writers)
    retries = sum(writer.retries for writer in writers)
    print(f"{stored} events while the secret changed, {len(errors)} errors, {retries} times `try again`, longest pause "
          f"{pause:.2f} s")
    assert stored > 100
    assert errors == []
    with cluster.nodes[0].client() as client:
        lengths = [client.cmd("XLEN", writer.stream) - writer.stored for writer in writers]
    assert all(more in (0, 1) for more in lengths)  # the last one may be stored without its answer
    node = cluster.nodes[2]
    cluster.write_secret(2, SECRET)
    node.stop()
    node.start(wait=False)
    wait_for("a refusal", lambda: "event=peer.unproven" in node.log_text())
    assert cluster.alive() == 2  # the other two see each other
