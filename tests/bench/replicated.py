"""The other stores with which tests/bench/run compares a cluster: Redis, PostgreSQL and NATS, each on three nodes of
this machine. Like SierraDB, each syncs an append on a majority before it replies. The only work is the "cycle": a
client reads a stream, and appends with the version that it has seen. Each store takes up to six ports, and README.md in
this folder states their settings."""

import contextlib
import json
import os
import shutil
import socket
import subprocess
from pathlib import Path

from tests.bench.rivals import PostgreSQL
from tests.bench.stores import STREAM_EVENTS, Redis, Store, bench_load, cpu_seconds, new_seed
from tests.support.node import wait_for
from tests.support.resp import Client

NODES = 3
START_S_MAX = 600.0


class Replicated(Store):
    """A store of several servers, which Store.run starts one after the other."""

    machines = NODES
    servers: tuple[subprocess.Popen, ...] = ()

    def run(self, *command: object, port: int | None = None, **options: object) -> None:
        super().run(*command, port=port, **options)
        self.servers += (self.process,)

    def stop(self) -> None:
        for server in reversed(self.servers):
            server.terminate()
            server.wait()
        self.servers = ()

    def cpu_seconds(self) -> float:
        return sum(cpu_seconds(server.pid) for server in self.servers)

    def can(self, work: str) -> bool:
        return work == "cycle"


class ThreeRedis(Replicated, Redis):
    """A primary and two replicas. Clients connect to the primary, since only that takes writes, and send WAITAOF in one
    pipeline with each append.

    A replica answers the primary's question before it syncs, and by itself only once a second. So WAIT goes first: the
    question of WAITAOF then finds the sync done."""

    @classmethod
    def missing(cls) -> str | None:
        return None if cls.newest()[0] >= (7, 2) else "a version with WAITAOF (7.2)"

    def start(self) -> None:
        self.start_server(self.folder, self.port, "--repl-diskless-sync-delay", "0")
        for index in range(1, NODES):
            os.mkdir(folder := os.path.join(self.folder, f"replica-{index}"))
            self.start_server(folder, self.port + index, "--replicaof", "127.0.0.1", str(self.port))
        with Client(self.port) as client:
            wait_for("both replicas", lambda: client.ok("INFO", "replication").count(b"state=online") == NODES - 1)

    def serve(self, work: str, clients: int, streams: int, seconds: float | None = None, count: int | None = None,
              seed: int | None = None) -> dict:
        append = "XADD order-# ^-1 event_name ItemAdded payload & ; WAIT 1 0 ; WAITAOF 1 1 0"
        return bench_load(self.build, "streams", self.port, work, clients, streams, count, seed or new_seed(), append)


class ThreePostgreSQL(Replicated, PostgreSQL):
    """A primary and two standbys, either of which may confirm a commit. Clients connect to the primary."""

    def fill_orders(self, streams: int) -> None:
        super().fill_orders(streams)
        for index in range(1, NODES):
            data = os.path.join(self.folder, f"standby-{index}")
            subprocess.run([self.program("pg_basebackup"), "-D", data, "--write-recovery-conf", "--checkpoint=fast",
                            "-d", f"host=127.0.0.1 port={self.port} user=bench"], check=True, cwd=self.folder,
                           **self.user())
            self.start_server(data, self.port + index)
        self.sql("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'")
        self.sql("SELECT pg_reload_conf()")
        count = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum' AND state = 'streaming'"
        wait_for("both standbys", lambda: self.sql(count) == str(NODES - 1), START_S_MAX, 0.5)


class NATS(Replicated):
    """JetStream with three replicas, driven by tests/bench/nats.c. Clients are spread over all servers."""

    name = "NATS"
    has_slices = True
    # Each JetStream stream is a Raft group, as a bucket is.
    parts = 4
    sync_interval = "2m"  # its default, until the store is filled

    @classmethod
    def missing(cls) -> str | None:
        return None if shutil.which("nats-server") else "nats-server"

    def version(self) -> str:
        said = subprocess.run(["nats-server", "--version"], capture_output=True, text=True, check=True).stdout
        return f"{self.name} {said.split()[-1].removeprefix('v')}"

    def start(self) -> None:
        routes = [f"nats://127.0.0.1:{self.port + NODES + index}" for index in range(NODES)]
        for index in range(NODES):
            folder = Path(self.folder, f"server-{index}")
            config = {
                "server_name": folder.name,
                "listen": f"127.0.0.1:{self.port + index}",
                "jetstream": {"store_dir": str(folder), "sync_interval": self.sync_interval},
                "cluster": {"name": "bench", "listen": routes[index].removeprefix("nats://"), "routes": routes},
            }
            folder.with_suffix(".conf").write_text(json.dumps(config, indent=1), encoding="utf-8")
            self.run("nats-server", "-c", folder.with_suffix(".conf"), port=self.port + index)
        for part in range(self.parts):
            wait_for("a stream on all servers", lambda part=part: self.has_stream(part), START_S_MAX, 0.5)

    def has_stream(self, part: int) -> bool:
        """Creates the stream, unless it exists."""
        name = f"ORDERS-{part}"
        stream = {"name": name, "subjects": [f"order.{part}.*"], "storage": "file", "num_replicas": NODES,
                  "allow_direct": True}
        self.ask(f"$JS.API.STREAM.CREATE.{name}", json.dumps(stream))
        replicas = self.ask(f"$JS.API.STREAM.INFO.{name}").get("cluster", {}).get("replicas", [])
        return sum(replica["current"] for replica in replicas) == NODES - 1

    def ask(self, subject: str, body: str = "") -> dict:
        """Returns the reply of JetStream's API, or {} if there is none, as happens while it has no leader."""
        request = f'CONNECT {{"verbose":false}}\r\nSUB reply 1\r\nPUB {subject} reply {len(body)}\r\n{body}\r\n'
        with socket.create_connection(("127.0.0.1", self.port), 2) as sock, contextlib.suppress(TimeoutError):
            sock.sendall(request.encode())
            lines = sock.makefile("rb")
            if any(line.startswith(b"MSG") for line in lines):
                return json.loads(next(lines))
        return {}

    def generate(self, work: str, clients: int, streams: int, count: int | None, seed: int) -> dict:
        return bench_load(self.build, self.spread_ports(seed), work, clients, streams, count, seed, self.parts,
                          program="bench-nats")

    def fill_orders(self, streams: int) -> None:
        self.generate("fill", 8, streams, streams * STREAM_EVENTS, 1)
        self.stop()
        self.sync_interval = "always"
        self.start()

    def serve(self, work: str, clients: int, streams: int, seconds: float | None = None, count: int | None = None,
              seed: int | None = None) -> dict:
        return self.generate(work, clients, streams, count, seed or new_seed())
