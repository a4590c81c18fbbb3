"""Builds the stores that the cells damage.

The story has five chapters, each in a segment of its own in bucket 0. Each chapter uses every feature, and ends what
the one before began: it erases, trims, cancels, acknowledges and lifts a retention. So whichever segment is lost, an
intact one has something that depends on it. Bucket 1 only decides the transactions over two keys.

    first | early | compaction | middle | previous | newest | the stop | more events, compaction
              ^ before               ^ middle   ^ previous  ^ newest    ^ present                  ^ later

The marks are copies of the data directory. Those named after a chapter are taken halfway through it. In a cluster they
are copies of the node VICTIM, and the node LAGGING is stopped for good in the middle chapter.

The nodes' clock is two days behind while they build. So the waiting schedules fire as soon as a cell starts a node."""

import base64
import contextlib
import hashlib
import os
import shutil
import signal
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from support import ids
from support.clocks import Clocks
from support.cluster import SECRET, Cluster
from support.node import Node, freeze, wait_for
from support.resp import Client, Error

from .facts import BUCKETS, CONSUMER, PARTITIONS, Change, Command, Event, Facts

INTACT, VICTIM, LAGGING = range(3)
CHAPTERS = ("first", "early", "middle", "previous", "newest")
DAY_S = 86400
PAUSE_S = 120  # passes before each chapter; ten minutes would start a compaction
PAYLOAD_BYTES = 1500  # A chapter's events then spread over most blocks of its segment.
SMALL_FILLER_BYTES, LARGE_FILLER_BYTES = 12000, 30000
SUMMARY_SEGMENTS = 32
GROUP = "workers"
ORDERS = "$ce-order"
FIELDS = ("FIELDS", 7, "stream_version", "event_id", "event_name", "payload", "partition_id", "partition_sequence",
          "position")
CONFIG = {"bucket.count": BUCKETS, "partition.count": PARTITIONS, "segment.size_bytes": "128KiB",
          "segment.compression": False, "deletion.streams": "*", "deletion.within_ms": 30 * DAY_S * 1000,
          "cache.capacity_bytes": "8MiB", "cache.index_capacity_bytes": "8MiB"}
CLUSTER_CONFIG = {"cluster.secret": SECRET, "cluster.replace_after_ms": 0, "replication.tick_ms": 40,
                  "replication.election_timeout_ms": 300, "heartbeat.interval_ms": 100,
                  "network.linearizable_reads": True}
COMPACTING = {"deletion.within_ms": 100}
PORTS = 8  # for one set of nodes


class Shape(NamedTuple):
    name: str
    nodes: int
    runs: str  # the value of runs.content
    is_killed: bool = False  # It ends with SIGKILL and an open hold, instead of a clean stop.
    has_summaries: bool = False


SHAPES = (Shape("single-copies", 1, "events"), Shape("single-addresses", 1, "addresses", has_summaries=True),
          Shape("single-killed", 1, "none", is_killed=True), Shape("cluster-copies", 3, "events"),
          Shape("cluster-killed", 3, "addresses", is_killed=True))


class Store(NamedTuple):
    shape: Shape
    folder: Path  # has the copies, and the other nodes' directories as node0 and node2
    facts: Facts
    segments: dict[str, int]  # of each chapter

    def copy(self, name: str) -> Path:
        return self.folder / name


def make_nodes(shape: Shape, folder: Path, port: int, build: str) -> list[Node]:
    """Returns nodes that aren't started."""
    config = CONFIG | {"runs.content": shape.runs}
    if shape.nodes == 1:
        return [Node(folder / "node", port, config, build, wait=None)]
    peers = [f"127.0.0.1:{port + shape.nodes + index}" for index in range(shape.nodes)]
    config |= CLUSTER_CONFIG | {"network.peers": ",".join(peers)}
    return [Node(folder / f"node{index}", port + index, config | {"node.index": index, "network.cluster_address": peer},
                 build, wait=None) for index, peer in enumerate(peers)]


def console_at(port: int) -> dict[str, str]:
    return {"http.address": f"127.0.0.1:{port + PORTS - 1}"}


def copy_tree(source: Path | str, target: Path | str) -> None:
    shutil.copytree(source, target, ignore=shutil.ignore_patterns("*.sock", "*.ipc"), copy_function=shutil.copy)


def log_of(top: Path | str, segment: int, bucket: int = 0) -> Path:
    return Path(top, f"buckets/{bucket:05}/segments/{segment:010}/data.evts")


def stream_named(prefix: str, partition: int = 0) -> str:
    return ids.stream_in_partition(prefix, partition, PARTITIONS)


def bank_accounts() -> tuple[str, str]:
    """Returns two streams with one partition key."""
    key = stream_named("bank", 2)
    return f"ann{{{key}}}", f"bob{{{key}}}"


def build_store(shape: Shape, folder: Path, port: int, build: str) -> Store:
    """Builds the store, and another one with the same story but other content, which becomes the copy `foreign`."""
    store = Story(shape, folder, port, build, "ours").tell()
    other = Story(shape, folder / "other", port, build, "THEM").tell()
    other.copy("present").rename(store.copy("foreign"))
    shutil.rmtree(other.folder)
    return store


class Story:
    def __init__(self, shape: Shape, folder: Path, port: int, build: str, owner: str) -> None:
        self.owner, self.requests = owner, 0
        self.store = Store(shape, folder, Facts(), {})
        self.facts = self.store.facts
        self.clocks = Clocks(folder / "clocks", build)
        self.nodes = make_nodes(shape, folder / "live", port, self.clocks.build)
        self.running = list(self.nodes)
        self.node = self.nodes[VICTIM if shape.nodes > 1 else 0]
        self.node.config |= console_at(port)
        self.client: Client
        self.accounts = bank_accounts()

    def tell(self) -> Store:
        self.clocks.set(wall_s=-2 * DAY_S)
        with Cluster(self.nodes):
            self.start()
            for number, name in enumerate(CHAPTERS):
                self.chapter(number, name)
                if name != CHAPTERS[-1]:
                    self.interlude(name)
            self.end()
            self.go_on()
        shutil.rmtree(self.store.folder / "live")
        return self.store

    def chapter(self, number: int, name: str) -> None:
        opening = self.commit((stream_named("account"), "TAGS", "customer:1"))[0]
        if number == 0:
            self.create_group(ORDERS, "LEASE", 7 * DAY_S * 1000)
        else:
            self.pause(name)
        if name != CHAPTERS[-1]:
            self.begin_for(CHAPTERS[number + 1])
        if name != "early":
            self.stop(self.running)
            self.keep(name)
            if name == "middle" and len(self.nodes) > 1:
                self.running.remove(self.nodes[LAGGING])
            self.start()
        self.commit(*((account,) for account in self.accounts))
        self.commit((stream_named("debit"),), (stream_named("credit", 1),))
        if number > 0:
            self.end_for(name)
        self.facts.due |= set(self.commit((stream_named(f"reminder-{name}"), "DELAY", DAY_S * 1000)))
        self.configure(self.commit((stream_named(f"session-{name}", 2),))[0].stream, "MAXAGE", 365 * DAY_S)
        for _ in range(2):
            self.commit((stream_named(f"order-{name}-{self.requests}", 2), "TAGS", "customer:2"))
        self.work(ORDERS, delivered=2, processed=1)
        closing = self.commit((stream_named("account"), "TAGS", "customer:1"))[0]
        [self.store.segments[name]] = wait_for("the chapter is on disk", lambda: self.segments_with(closing))
        assert self.segments_with(opening) == self.segments_with(closing), f"the chapter {name} has two segments"

    def begin_for(self, name: str) -> None:
        """Stores what the chapter with this name will end."""
        self.commit((stream_named(f"person-{name}"), "TAGS", "customer:1"))
        self.commit((stream_named(f"person-{name}"),))
        self.commit((stream_named(f"visitor-{name}", 2),))
        for _ in range(2):
            self.commit((stream_named(f"sensor-{name}"),))
        self.commit((stream_named(f"cancelled-{name}"), "DELAY", DAY_S * 1000 // 2))
        self.commit((stream_named(f"fired-{name}", 2), "DELAY", PAUSE_S * 1000 - 1000))
        # This event outlives the age only because the next chapter lifts it, one pause from now.
        self.configure(self.commit((stream_named(f"audit-{name}"),))[0].stream, "MAXAGE", PAUSE_S * 7 // 4)
        self.create_group(self.commit((stream_named(f"jobs-{name}"),))[0].stream)

    def end_for(self, name: str) -> None:
        streams = self.facts.by_stream()
        person, visitor, sensor = (streams[stream_named(f"{kind}-{name}", partition)][0]
                                   for kind, partition in (("person", 0), ("visitor", 2), ("sensor", 0)))
        if name == "early":
            self.stop(self.running)
            self.keep("before")
            self.start()
        self.facts.erased[person] = self.change(person, "EERASE", person.stream, "VERSIONS", 0)
        self.commit((stream_named(f"cancelled-{name}"),))
        self.facts.trimmed[sensor] = self.change(sensor, "XTRIM", sensor.stream, "MINID", 1)
        jobs = stream_named(f"jobs-{name}")
        for _ in range(3):
            self.commit((jobs,))
        self.work(jobs, delivered=3, processed=2)
        self.configure(stream_named(f"audit-{name}"), "PERSIST")
        self.commit((stream_named(f"only-{name}", 2),))
        change = self.change(visitor, "EERASE", visitor.stream, "THROUGH", 0)
        self.facts.erased[visitor] = self.facts.trimmed[visitor] = change

    def pause(self, name: str) -> None:
        self.clocks.advance(PAUSE_S)
        stream = stream_named(f"fired-{name}", 2)
        self.facts.add(wait_for("the schedule fires", lambda: self.read(stream, 1)))

    def interlude(self, after: str) -> None:
        with self.holding() as request:
            self.fill(1)
        self.record(request)
        if after == "early":
            self.compact()
        if after == "middle" and self.store.shape.has_summaries:
            self.fill(SUMMARY_SEGMENTS + 1 - self.newest_segment(), LARGE_FILLER_BYTES)
        if after != "previous":
            self.fill(1)
        wait_for("the merges end", lambda: not self.node.is_merging())

    def end(self) -> None:
        if self.store.shape.is_killed:
            # After a crash, the last moment's writes can't be told from torn ones (table.py). So each bucket ends with
            # one that isn't among the facts: this event, and the open prepare.
            self.clocks.advance(1)
            self.ask(*self.request((stream_named("last", 1),)))
            with self.holding():
                for node in self.running:
                    freeze(node.pid)  # so that no process is restarted, or told of another's end
                for pid in [pid for node in self.running for pid in node.children().values()]:
                    freeze(pid)
                for node in self.running:
                    node.kill()
        else:
            self.stop(self.running)
        self.keep("present")
        for node in self.nodes:
            if node is not self.node:
                copy_tree(node.dir, self.store.copy(Path(node.dir).name))

    def go_on(self) -> None:
        """Makes the later copy. Its events aren't among the facts."""
        self.facts = self.facts.copy()
        self.running = list(self.nodes)
        self.start()
        self.commit((stream_named("account"), "TAGS", "customer:1"))
        self.fill(2)
        self.compact()
        wait_for("the merges end", lambda: not self.node.is_merging())
        self.stop(self.running)
        self.keep("later")
        self.store.facts.maybe_stored |= {event.payload for event in self.facts.events[len(self.store.facts.events):]}

    def start(self, more: dict[str, int] | None = None) -> None:
        for node in self.running:
            usual, node.config = node.config, node.config | (more or {})
            node.start(wait=False)
            node.config = usual
        for node in self.running:
            node.wait_ready()
        self.client = self.node.client()

    def stop(self, nodes: list[Node]) -> None:
        self.client.close()
        for node in sorted(nodes, key=lambda node: node is not self.node, reverse=True):
            node.stop()

    def keep(self, name: str) -> None:
        copy_tree(self.node.dir, self.store.copy(name))

    def compact(self) -> None:
        self.stop(self.running)
        self.start(COMPACTING)
        receipt = max(self.ask(*change.command)["receipt"] or 0 for change in self.facts.erased.values())
        assert receipt > 0
        wait_for("the erasures are gone", lambda: self.ask("EERASED", stream_named("account"))["entry"] >= receipt)
        self.stop(self.running)
        self.start()

    @contextlib.contextmanager
    def holding(self) -> Iterator[Command]:
        """Keeps a transfer prepared in bucket 0, by pausing the bucket that decides it. Yields its request."""
        source, target = stream_named("held"), stream_named("credit", 1)
        request = self.request((source,), (target,))
        self.ask("EPOSITION")  # The node knows both leaders after this.
        paused = [node.kill_child(1, signal.SIGSTOP) for node in self.running]
        with self.node.client() as client:
            try:
                client.send(*request)
                payload = next(word for word in request if isinstance(word, bytes))
                wait_for("the prepare", lambda: payload in log_of(self.node.dir, self.newest_segment()).read_bytes())
                yield request
            finally:
                for pid in paused:
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGCONT)
            if self.node.process is not None:
                client.reply()

    def fill(self, segments: int, size: int = SMALL_FILLER_BYTES) -> None:
        end = self.newest_segment() + segments
        while not log_of(self.node.dir, end).exists():
            self.record(self.request((stream_named("filler", 2),), size=size))

    def newest_segment(self) -> int:
        return int(Path(self.node.segments()[0][-1]).parent.name)

    def segments_with(self, event: Event) -> list[int]:
        raw = uuid.UUID(event.id.decode()).bytes
        return [int(path.parent.name) for path in map(Path, self.node.segments()[0][-2:]) if raw in path.read_bytes()]

    def ask(self, *command: object):
        """Sends a command that is safe to repeat, until it gets no error."""
        replies = []

        def is_answered() -> bool:
            replies.append(self.client.cmd(*command))
            return not isinstance(replies[-1], Error)

        try:
            wait_for("a reply", is_answered)
        except TimeoutError as error:
            raise TimeoutError(f"{command!r:.200}: {replies[-1]!r}") from error
        return replies[-1]

    def request(self, *drafts: Command, size: int = PAYLOAD_BYTES) -> Command:
        """A draft is a stream, and options of its event."""
        self.requests += 1
        words: list[object] = ["ECOMMIT", "REQUEST", f"request-{self.requests}"]
        for stream, *options in drafts:
            # Compression leaves a mark that looks random as it is, so that it can be sought in any file.
            mark = base64.b64encode(hashlib.sha256(f"{self.owner} {self.requests} {stream}".encode()).digest()[:15])
            payload = (mark + f";{self.owner} {stream}".encode()).ljust(size, b".")
            words += ["EVENT", stream, str(stream).partition("-")[0].partition("{")[0].title(), payload, *options]
        return tuple(words)

    def commit(self, *drafts: Command) -> list[Event]:
        return self.record(self.request(*drafts))

    def record(self, request: Command) -> list[Event]:
        starts = [at for at, word in enumerate(request) if word == "EVENT"]
        for at, version in zip(starts, self.ask(*request)["versions"], strict=True):
            event = self.read(str(request[at + 1]), version)
            assert event is not None and event.payload == request[at + 3], request[:3]
            tag = str(request[at + 5]) if request[at + 4:at + 5] == ("TAGS",) else ""
            self.facts.add(event._replace(tag=tag, request=request))
        return self.facts.events[-len(starts):]

    def read(self, stream: str, version: int) -> Event | None:
        rows = self.ask("ESCAN", stream, version, version, *FIELDS)["events"]
        return Event(stream, *rows[0]) if rows else None

    def change(self, event: Event, *command: object) -> Change:
        """Sends a command that the deletion log of the event's partition records."""
        self.ask(*command)
        log = f"$deletions-{event.partition}"
        return Change(command, Event(log, *self.ask("ESCAN", log, "+", "-", "COUNT", 1, *FIELDS)["events"][0]))

    def configure(self, stream: str, *setting: object) -> None:
        self.facts.retention[stream] = self.change(self.facts.by_stream()[stream][0], "XCFGSET", stream, *setting)

    def create_group(self, key: str, *settings: object) -> None:
        command = self.facts.groups[key] = ("XGROUP", "CREATE", key, GROUP, 0, *settings)
        wait_for("the group", lambda: not isinstance(reply := self.client.cmd(*command), Error)
                 or reply.code == "BUSYGROUP")

    def work(self, key: str, delivered: int, processed: int) -> None:
        """Takes events of the group, and leaves the later ones pending."""
        read = ("XREADGROUP", "GROUP", GROUP, CONSUMER, "COUNT", delivered, "FIELDS", 1, "event_id", "STREAMS", key)
        rows = wait_for("a delivery", lambda: self.ask(*read, ">"))[key]
        events = {event.id: event for event in self.facts.events}
        for ticket, _, (event_id,) in rows[:processed]:
            self.ask("XACK", key, GROUP, ticket)
            self.facts.processed.add(events[event_id])
