"""The servers that tests/bench/run compares. They append one event of 256 random characters at a time and make it
durable before they answer; they read streams of ten events, or everything.

SierraDB and Redis get the same commands from the same client, bench-load (tests/bench/load.c); rivals.py has the
others."""

import contextlib
import ctypes
import json
import mmap
import os
import random
import re
import shutil
import socket
import string
import subprocess
import time
from pathlib import Path

from tests.support.node import Node, process_children, process_cpu_s, wait_for
from tests.upgrade import released

PAYLOAD_BYTES = 256
APPEND_STREAMS = 100000
READ_STREAMS = 20000      # those that are read
STREAM_EVENTS = 10        # in each of them
READ_EVENTS = READ_STREAMS * STREAM_EVENTS
CHUNK = 1000              # events for a request where everything is read
KEYED_CYCLE = "cycle with an idempotency key"


class Commands:
    """Files of commands for bench-load, one a line, the same for every server."""

    def __init__(self, folder):
        self.folder = folder
        rng = random.Random(1)
        pool = "".join(rng.choices(string.ascii_letters + string.digits, k=1 << 20))

        def payload():
            start = rng.randrange(len(pool) - PAYLOAD_BYTES)
            return pool[start:start + PAYLOAD_BYTES]

        self.payload = payload()
        self.append = self.write("append", (f"XADD a-{number} * event_name Ev payload {payload()}"
                                            for number in range(APPEND_STREAMS)))
        # Fields of one's own: then both servers answer XRANGE with the same bytes.
        self.fill = self.write("fill", (f"XADD r-{number} * type Ev text {payload()}"
                                        for _ in range(STREAM_EVENTS) for number in range(READ_STREAMS)))
        self.streams = self.write("streams", (f"XRANGE r-{number} - +"
                                              for number in rng.sample(range(READ_STREAMS), READ_STREAMS)))

    def write(self, name, lines):
        path = os.path.join(self.folder, name)
        with open(path, "w", encoding="utf-8") as file:
            file.writelines(line + "\n" for line in lines)
        return path


def bench_load(build, *words, program="bench-load"):
    """What bench-load prints, with rate, p50_ms and p99_ms."""
    done = subprocess.run([os.path.join(build, "tests", "bench", program), *map(str, words)],
                          capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"{program} {words}: {done.stderr}")
    result = json.loads(done.stdout)
    return {**result, "rate": result["per_second"], "p50_ms": result["p50_us"] / 1000,
            "p99_ms": result["p99_us"] / 1000}


def orders(build, streams, events):
    """A process that prints the events of Store.fill_orders: stream, version, type and payload."""
    return subprocess.Popen([os.path.join(build, "tests", "bench", "bench-load"), "orders", str(streams),
                             str(events)], stdout=subprocess.PIPE, text=True)


def new_seed():
    """Each run picks other streams: none finds what the run before it has left in a cache."""
    return random.randrange(1, 2**63)


def default_cache_bytes():
    """Of a node on this machine (docs/operate/production.md#memory)."""
    return (256 << 20) + max(0, os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") - (2560 << 20)) // 4


def disk_reads(folder):
    """Of the device that has this folder, by all processes; 0 if it isn't a block device."""
    device = os.stat(folder).st_dev
    with contextlib.suppress(FileNotFoundError):
        return int(Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()[0])
    return 0


def as_time(seconds):
    """For bench-load."""
    return f"{round(seconds * 1000)}ms"


def other_build(text):
    """What --before names: a build directory, or the last release's version, which is built if need be."""
    return released.build(optimised=True) if text == released.VERSION else text


def probe(build, program, *words):
    """The lines that a program of this folder prints, as JSON."""
    done = subprocess.run([os.path.join(build, "tests", "bench", program), *map(str, words)], capture_output=True,
                          text=True, check=True)
    return [json.loads(line) for line in done.stdout.splitlines()]


def disk_probe(build, folder):
    """What a durable write costs there, into one file and into four at once."""
    return [line for files in (1, 4) for line in probe(build, "bench-disk", folder, files, 500)]


def hop_probe(build):
    """What a second process on the way costs, with 1, 4 and 16 connections."""
    return [line for connections in (1, 4, 16) for line in probe(build, "bench-hop", connections, 1)]


def times(result, events):
    """The result of requests that read so many events each, in events."""
    return {**result, "rate": result["rate"] * events}


def connects(port):
    with socket.socket() as sock:
        return sock.connect_ex(("127.0.0.1", port)) == 0


def cpu_seconds(pid, children=True):
    """Processor time of a process and all below it, those that have ended included."""
    try:
        with open(f"/proc/{pid}/stat", encoding="ascii", errors="replace") as file:
            fields = file.read().rpartition(")")[2].split()
        own = process_cpu_s(pid)
    except OSError:
        return 0.0  # it has ended just now: its parent's figure has it
    ended = sum(map(int, fields[13:15])) / os.sysconf("SC_CLK_TCK") if children else 0
    return own + ended + sum(cpu_seconds(child, False) for child in process_children(pid))


def logs(node, bucket=None):
    """The files of a node's logs, or of one bucket's, without the zeros that are written ahead."""
    wanted = (paths for number, paths in node.segments().items() if bucket in (None, number))
    return (Path(path).read_bytes().rstrip(b"\0") for paths in wanted for path in paths)


def log_bytes(node, bucket=None):
    return sum(map(len, logs(node, bucket)))


def settle(store):
    """Waits until the server has done what it does behind its clients' backs."""
    def idle():
        before = store.cpu_seconds()
        time.sleep(0.5)
        return store.cpu_seconds() - before < 0.02 * store.machines
    wait_for(f"{store.name} has merged its runs and is idle", lambda: not store.is_merging() and idle(), 3600.0, 0.5)


class Store:
    """A server that runs while it is a context."""

    name = None
    machines = 1  # that it would run on
    has_slices = False  # its client starts so quickly that it can take many short turns
    clients_find_leaders = True  # for a cluster whose clients may also connect to any node

    def __init__(self, folder, port, commands, build):
        self.folder, self.port, self.commands, self.build = folder, port, commands, build
        self.process = None
        self.cache_bytes = None  # for events, from its next start on; None: what a node has by default

    @classmethod
    def missing(cls):
        """What isn't installed, or None."""
        return None

    def start(self):
        raise NotImplementedError

    def run(self, *command, port=None, **options):
        self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                                        stderr=subprocess.DEVNULL, **options)
        wait_for(f"{self.name} accepts connections", lambda: connects(port or self.port), 30.0)

    def spread_ports(self, seed):
        """The client ports of all its machines, for a load generator. The seed picks the first."""
        return ",".join(str(self.port + (seed + index) % self.machines) for index in range(self.machines))

    def stop(self):
        if self.process:
            self.process.terminate()
            self.process.wait()
            self.process = None

    def __enter__(self):
        os.makedirs(self.folder, exist_ok=True)
        self.start()
        return self

    def __exit__(self, *_):
        self.stop()
        shutil.rmtree(self.folder, ignore_errors=True)

    @property
    def pid(self):
        return self.process.pid

    def cpu_seconds(self):
        return cpu_seconds(self.pid)

    def disk_bytes(self):
        """What the server's folder takes of the disk."""
        return sum(os.lstat(os.path.join(folder, name)).st_blocks * 512
                   for folder, _, names in os.walk(self.folder) for name in names)

    # Each returns {"rate": ..., "p50_ms": ..., "p99_ms": ..., "done": requests}, or None if the server or its client
    # can't do it.

    def append(self, writers, in_flight, seconds):
        raise NotImplementedError

    def read_streams(self, readers, seconds):
        raise NotImplementedError

    def read_all(self, readers, seconds):
        raise NotImplementedError

    def append_many(self):
        """For some seconds; returns the number of events, or None if the disk's space says nothing of them."""
        return self.append(64, 1, 10)["done"]

    def fill(self):
        """Stores what is read."""
        raise NotImplementedError

    def fill_orders(self, streams):
        """So many streams of ten events, in rounds: version 0 of each, then version 1, and so on."""
        raise NotImplementedError

    def serve(self, work, clients, streams, seconds=None, count=None, seed=None):
        """`load`, `cycle` or KEYED_CYCLE of random ones of these streams, for so long or so often."""
        raise NotImplementedError

    def can(self, work):
        return True

    def add_keys(self):
        """Before KEYED_CYCLE: what it needs to look up idempotency keys. drop_keys spares the other rows that."""

    def drop_keys(self):
        pass

    def version(self):
        return self.name

    def is_merging(self):
        return False

    def files(self):
        return [os.path.join(folder, name) for folder, _, names in os.walk(self.folder) for name in names
                if os.path.isfile(os.path.join(folder, name)) and not os.path.islink(os.path.join(folder, name))]

    def read_files(self):
        """Those from which it reads events."""
        return self.files()

    @contextlib.contextmanager
    def in_page_cache(self):
        """Its files, as on a machine that has run for a while. They stay mapped, because some virtual machines evict
        other pages after a minute. The server's own caches stay as they are."""
        libc = ctypes.CDLL(None)  # Python's mmap would keep a descriptor for each
        libc.mmap.restype = ctypes.c_void_p
        with contextlib.ExitStack() as stack:
            for path in self.read_files():
                with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
                    size = ctypes.c_size_t(os.fstat(file.fileno()).st_size)
                    address = libc.mmap(None, size, mmap.PROT_READ, mmap.MAP_SHARED | mmap.MAP_POPULATE,
                                        file.fileno(), ctypes.c_long(0))
                    stack.callback(libc.munmap, ctypes.c_void_p(address), size)
            yield

    def restart_with_cache(self, cache_bytes):
        self.stop()
        self.cache_bytes = cache_bytes
        self.start()

    def restart_cold(self):
        """With empty caches, and none of its files in the page cache."""
        self.stop()
        self.leave_page_cache()
        self.start()

    def leave_page_cache(self):
        os.sync()
        for path in self.files():
            with open(path, "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


class RespStore(Store):
    """A server that speaks Redis's protocol."""

    has_slices = True
    keyed_append = "XADD order-# IDMP service % ^-1 event_name ItemAdded payload &"

    def requests(self, path, connections, pipeline, count):
        return bench_load(self.build, "requests", self.port, path, connections, pipeline, count)

    def append(self, writers, in_flight, seconds):
        return self.requests(self.commands.append, writers, in_flight, as_time(seconds))

    def append_events(self, count):
        """Many at a time."""
        self.requests(self.commands.append, 16, 100, count)

    def append_many(self):
        self.append_events(1000000)
        return 1000000

    def fill(self):
        self.requests(self.commands.fill, 16, 100, READ_EVENTS)
        self.requests(self.commands.streams, 16, 10, READ_STREAMS)  # these rows are about cached streams

    def read_streams(self, readers, seconds):
        return times(self.requests(self.commands.streams, readers, 1, as_time(seconds)), STREAM_EVENTS)

    def fill_orders(self, streams):
        bench_load(self.build, "streams", self.port, "fill", 8, streams, streams * STREAM_EVENTS, 1)

    def serve(self, work, clients, streams, seconds=None, count=None, seed=None):
        work, *append = ("cycle", self.keyed_append) if work == KEYED_CYCLE else (work,)
        seed = seed or new_seed()
        return bench_load(self.build, "streams", self.client_ports(seed), work, clients, streams,
                          count or as_time(seconds), seed, *append)

    def client_ports(self, seed):
        return self.port


class Redis(RespStore):
    name = "Redis"
    keyed_append = RespStore.keyed_append.replace("^-1", "*")  # it takes no id beside IDMP

    @staticmethod
    def newest():
        """(version, name, path) of the newest Redis or Valkey on PATH. Debian's redis-tools hold the server's program
        under another name."""
        found = []
        for folder in os.environ["PATH"].split(":"):
            for name in "redis-server", "valkey-server", "redis-check-rdb":
                if path := shutil.which(name, path=folder):
                    said = subprocess.run(["redis-server", "--version"], executable=path, capture_output=True,
                                          text=True, check=True).stdout
                    version = tuple(map(int, re.search(r" v=([\d.]+)", said)[1].split(".")))
                    found.append((version, "Valkey" if name.startswith("valkey") else "Redis", path))
        return max(found)

    def version(self):
        version, name, _ = self.newest()
        return f"{name} {'.'.join(map(str, version))}"

    def can(self, work):
        version, name, _ = self.newest()
        return work != KEYED_CYCLE or (name == "Redis" and version >= (8, 6))

    def start(self):
        self.start_server(self.folder, self.port)

    def start_server(self, folder, port, *more):
        program = os.path.join(folder, "redis-server")
        os.symlink(self.newest()[2], program)
        # It doesn't write its log anew meanwhile: that would cost it time.
        self.run(program, "--port", str(port), "--bind", "127.0.0.1", "--dir", folder, "--save", "",
                 "--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0", *more,
                 port=port)

    def read_all(self, readers, seconds):
        return None  # it knows streams only

    def read_files(self):
        return []


class SierraDB(RespStore):
    name = "SierraDB"

    def __init__(self, *args, config=None, name=None, node_build=None, prefix=()):
        """node_build: where the node's programs are, if not with the benchmark's own. prefix: what runs it."""
        super().__init__(*args)
        self.config, self.name = config or {}, name or self.name
        self.node_build = node_build or self.build
        self.prefix = prefix
        self.node = self.chunks = None

    def start(self):
        cache = {"cache.capacity_bytes": self.cache_bytes} if self.cache_bytes else {}
        self.node = Node(os.path.join(self.folder, "data"), self.port, self.config | cache, build=self.node_build,
                         prefix=self.prefix)

    def stop(self):
        self.node.stop()

    def version(self):
        return self.name + " " + self.node.cli("--version").stdout.split()[1]

    @property
    def nodes(self):
        return [self.node]

    def cpu_seconds(self):
        return sum(cpu_seconds(node.pid) for node in self.nodes)

    def is_merging(self):
        return any(node.is_merging() for node in self.nodes)

    def restart_with(self, config):
        self.stop()
        self.config = config
        self.start()

    def restart_with_runs(self, content):
        self.restart_with(self.config | {"runs.content": content})

    def __exit__(self, *args):
        try:
            super().__exit__(*args)
        finally:
            self.node.kill()

    @property
    def pid(self):
        return self.node.pid

    def lengths(self):
        """Events of each partition."""
        with self.node.client() as client:
            count = client.cmd("HELLO", 3)[b"num_partitions"]
            return [int(client.cmd("EPSEQ", number) or -1) + 1 for number in range(count)]

    def fill(self):
        super().fill()
        self.fill_partitions()

    def fill_partitions(self):
        """Stores what read_all reads."""
        before = self.lengths()
        self.append_events(READ_EVENTS)
        # Those events alone, a chunk of each partition in turn.
        starts = [(start, number) for number, (first, end) in enumerate(zip(before, self.lengths()))
                  for start in range(first, end - CHUNK + 1, CHUNK)]
        self.chunks = self.commands.write(
            f"all-{self.port}", (f"EPSCAN {number} {start} + COUNT {CHUNK} FIELDS 2 event_name payload"
                                 for start, number in sorted(starts)))

    def read_all(self, readers, seconds):
        return times(self.requests(self.chunks, readers, 1, as_time(seconds)), CHUNK)


class OneBucket(SierraDB):
    """What a small store can choose: all appends share one log's syncs."""

    name = "1 bucket"

    def start(self):
        self.config = self.config | {"bucket.count": 1}
        super().start()
