"""PostgreSQL and UmaDB, where they are installed: `apt-get install postgresql`, `.venv/bin/pip install umadb`."""

import glob
import json
import os
import re
import shutil
import subprocess
import sys

from tests.bench.stores import (CHUNK, KEYED_CYCLE, READ_EVENTS, READ_STREAMS, STREAM_EVENTS, Store,
                                default_cache_bytes, orders, times)

HERE = os.path.dirname(os.path.abspath(__file__))

TABLE = """
CREATE TABLE events (id bigserial PRIMARY KEY, stream text NOT NULL, version bigint NOT NULL, name text NOT NULL,
                     payload text NOT NULL, UNIQUE (stream, version));
"""
# Each writer has streams of its own: then no two append the same version.
APPEND = """\\set n random(1, 100000)
INSERT INTO events (stream, version, name, payload) VALUES ('a-' || :client_id || '-' || :n,
  (SELECT coalesce(max(version) + 1, 0) FROM events WHERE stream = 'a-' || :client_id || '-' || :n), 'Ev', '{payload}');
"""
FILL = f"""
INSERT INTO events (stream, version, name, payload)
  SELECT 'r-' || s, v, 'Ev', '{{payload}}' FROM generate_series(0, {STREAM_EVENTS - 1}) v,
  generate_series(0, {READ_STREAMS - 1}) s ORDER BY v, s;
"""
STREAM = f"""\\set n random(0, {READ_STREAMS - 1})
SELECT version, name, payload FROM events WHERE stream = 'r-' || :n ORDER BY version;
"""
ALL = f"""\\set n :first + random(0, {READ_EVENTS - CHUNK})
SELECT name, payload FROM events WHERE id > :n ORDER BY id LIMIT {CHUNK};
"""
ORDERS = """
CREATE TABLE orders (stream text NOT NULL, version bigint NOT NULL, name text NOT NULL, payload text NOT NULL);
COPY orders FROM STDIN;
CREATE UNIQUE INDEX ON orders (stream, version);
"""
# \aset keeps the last row. A cycle that loses a race isn't repeated, and counts.
LOAD = """\\set n random(0, :streams - 1)
SELECT version, name, payload FROM orders WHERE stream = 'order-' || :n ORDER BY version \\aset
"""
CYCLE = LOAD + """\
INSERT INTO orders VALUES ('order-' || :n, :version + 1, 'ItemAdded', :payload) ON CONFLICT DO NOTHING;
"""
# Every event has an id, as in SierraDB. The table is a copy, so that the other rows don't pay for its second index.
KEYED_ORDERS = """
CREATE TABLE keyed_orders AS SELECT *, gen_random_uuid() AS id FROM orders;
CREATE UNIQUE INDEX ON keyed_orders (stream, version);
CREATE UNIQUE INDEX ON keyed_orders (id);
"""
CYCLE_WITH_ID = CYCLE.replace("orders", "keyed_orders").replace(":payload)", ":payload, gen_random_uuid())")


class PostgreSQL(Store):
    """One table with a unique index over stream and version; every transaction is synced (synchronous_commit)."""

    name = "PostgreSQL"

    @staticmethod
    def program(name):
        return next(iter(sorted(glob.glob(f"/usr/lib/postgresql/*/bin/{name}"), reverse=True)), None) or \
            shutil.which(name)

    @classmethod
    def missing(cls):
        return None if cls.program("postgres") and cls.program("pgbench") else "postgresql"

    @staticmethod
    def user():
        """For subprocess: it refuses to run as root."""
        return {"user": "postgres", "group": "postgres", "extra_groups": []} if os.geteuid() == 0 else {}

    def start(self):
        user = self.user()
        if user:
            shutil.chown(self.folder, "postgres", "postgres")
        data = os.path.join(self.folder, "data")
        is_new = not os.path.exists(data)
        if is_new:
            subprocess.run([self.program("initdb"), "-D", data, "-U", "bench", "-A", "trust", "-E", "UTF8",
                            "--no-locale"], check=True, stdout=subprocess.DEVNULL, cwd=self.folder, **user)
        self.start_server(data, self.port)
        self.sql("SELECT 1", retry=True)
        if is_new:
            self.sql(TABLE)

    def start_server(self, data, port):
        # No checkpoint falls into the run: that would cost it time.
        settings = {"listen_addresses": "127.0.0.1", "port": port, "unix_socket_directories": self.folder,
                    "max_connections": 300, "synchronous_commit": "on", "checkpoint_timeout": "1h",
                    "max_wal_size": "64GB", "shared_buffers": f"{(self.cache_bytes or default_cache_bytes()) >> 20}MB"}
        self.run(self.program("postgres"), "-D", data, *(f"--{key}={value}" for key, value in settings.items()),
                 port=port, cwd=self.folder, **self.user())

    def version(self):
        return f"{self.name} {self.sql('SHOW server_version').split()[0]}"

    def sql(self, text, retry=False, rows=None):
        """The first value that it prints."""
        command = [self.program("psql"), "-h", "127.0.0.1", "-p", str(self.port), "-U", "bench", "-qtA", "-v",
                   "ON_ERROR_STOP=1", "postgres", "-c", text]
        while True:
            done = subprocess.run(command, stdin=rows, capture_output=True, text=True, check=False)
            if done.returncode == 0:
                return done.stdout.strip()
            if not retry or "starting up" not in done.stderr:
                raise RuntimeError(f"PostgreSQL: {done.stderr}")

    def pgbench(self, script, connections, count, **variables):
        """Runs the script `count` times. Not for a time: pgbench counts that from before it connects."""
        path = os.path.join(self.folder, "script")
        with open(path, "w", encoding="utf-8") as file:
            file.write(script)
        log = os.path.join(self.folder, "log")
        done = subprocess.run(
            [self.program("pgbench"), "-h", "127.0.0.1", "-p", str(self.port), "-U", "bench", "-n", "-M", "prepared",
             "-c", str(connections), "-j", str(min(connections, os.cpu_count())), "-t", str(count // connections),
             "-f", path, "-l", f"--log-prefix={log}", *(f"-D{name}={value}" for name, value in variables.items()),
             "postgres"],
            capture_output=True, text=True, check=False)
        rate = re.search(r"tps = ([\d.]+)", done.stdout)
        if done.returncode or not rate:
            raise RuntimeError(f"pgbench: {done.stdout}{done.stderr}")
        took = []
        for name in glob.glob(log + ".*"):
            with open(name, encoding="ascii") as file:
                took += [int(line.split()[2]) for line in file]
            os.unlink(name)
        took.sort()
        return {"rate": float(rate[1]), "done": len(took), "p50_ms": took[len(took) // 2] / 1000,
                "p99_ms": took[len(took) * 99 // 100] / 1000}

    def append(self, writers, in_flight, seconds):
        if in_flight > 1:
            return None  # what pgbench sends at once is one transaction
        return self.pgbench(APPEND.format(payload=self.commands.payload), writers, self.expected(writers) * seconds)

    @staticmethod
    def expected(connections):
        """About as many small transactions as it does in a second."""
        return min(3000 * connections, 10000)

    def fill(self):
        self.first = int(self.sql("SELECT coalesce(max(id), 0) FROM events"))
        self.sql(FILL.format(payload=self.commands.payload))
        self.sql("VACUUM ANALYZE events")

    def fill_orders(self, streams):
        with orders(self.build, streams, streams * STREAM_EVENTS) as printer:
            self.sql(ORDERS, rows=printer.stdout)
        self.sql("VACUUM ANALYZE orders")
        self.sql("CHECKPOINT")
        # COPY goes around its buffers, which single inserts would have filled.
        self.sql("CREATE EXTENSION pg_prewarm")
        self.prewarm("orders")

    def add_keys(self):
        self.sql(KEYED_ORDERS)
        self.sql("VACUUM ANALYZE keyed_orders")
        self.sql("CHECKPOINT")
        self.prewarm("keyed_orders")

    def drop_keys(self):
        self.sql("DROP TABLE keyed_orders")
        self.sql("CHECKPOINT")
        self.prewarm("orders")

    def prewarm(self, table):
        """With its indexes."""
        self.sql(f"SELECT pg_prewarm('{table}'); "
                 f"SELECT pg_prewarm(indexrelid) FROM pg_index WHERE indrelid = '{table}'::regclass")

    def read_files(self):
        return [path for path in self.files() if "/data/base/" in path]

    def serve(self, work, clients, streams, seconds=None, count=None, seed=None):
        script = {"load": LOAD, "cycle": CYCLE, KEYED_CYCLE: CYCLE_WITH_ID}[work]
        return self.pgbench(script, clients, count or self.expected(clients) * seconds, streams=streams)

    def read_streams(self, readers, seconds):
        return times(self.pgbench(STREAM, readers, self.expected(readers) * seconds), STREAM_EVENTS)

    def read_all(self, readers, seconds):
        return times(self.pgbench(ALL, readers, 1000 * seconds, first=self.first), CHUNK)


class UmaDB(Store):
    name = "UmaDB"
    program = os.path.join(os.path.dirname(sys.executable), "umadb")
    @classmethod
    def missing(cls):
        return None if os.path.exists(cls.program) else "umadb"

    def start(self):
        self.run(self.program, "--listen", f"127.0.0.1:{self.port}", "--db-path", os.path.join(self.folder, "data"))

    def client(self, mode, connections=1, seconds=0):
        done = subprocess.run(
            [sys.executable, os.path.join(HERE, "umadb_load.py"), mode,
             *map(str, (self.port, connections, seconds, READ_STREAMS, STREAM_EVENTS, CHUNK)), self.commands.payload],
            capture_output=True, text=True, check=False)
        if done.returncode:
            raise RuntimeError(f"umadb_load.py {mode}: {done.stderr}")
        return json.loads(done.stdout or "null")

    def append(self, writers, in_flight, seconds):
        return self.client("append", writers, seconds) if in_flight == 1 else None

    def append_many(self):
        return None  # its file grows by 256 MiB at a time: that tells nothing of an event

    def fill(self):
        self.client("fill")

    def read_streams(self, readers, seconds):
        return times(self.client("streams", readers, seconds), STREAM_EVENTS)

    def read_all(self, readers, seconds):
        return times(self.client("all", readers, seconds), CHUNK)
