"""Tests that a cluster keeps serving when a node is alive but impaired: its disk's reads hang, a link to it loses large
packets, or its files are corrupt. Requests must succeed through the other nodes, and the status must name a hung disk
or a broken link.

The fixture `trio` is three nodes with one bucket and no read cache. Each node reaches each other one through a Hop,
which is a proxy that can drop large chunks, and a preloaded library can delay its reads of files. `trio.leader`,
`other` and `third` are the nodes' indexes at the start. A "detour" leads a broken link's traffic through the third
node. `fill` appends enough to seal segments, so that older events must be read from disk."""

import contextlib
import os
import socket
import threading
from pathlib import Path

import pytest
from support.cluster import SECRET, Cluster, make_unlisted
from support.node import build_dir, wait_for
from support.preload import build_preload
from support.resp import Error
from support.wrapper import wrapped_build

pytestmark = pytest.mark.slow

FOR_EVER_MS = 2**31
FIRST = "EAPPEND", "{a}old", "E", "IDEMPOTENCY_KEY", "first", "EXPECTED_VERSION", "empty", "PAYLOAD", "intact"
SETTINGS = {"bucket.count": 1, "segment.size_bytes": 131072, "segment.scrub_bytes_per_s": 0, "runs.content": "none",
            "cache.capacity_bytes": 0, "deletion.streams": "*", "cluster.secret": SECRET,
            "replication.election_timeout_ms": 3000}  # a leader that has stepped down waits 30 of these


def add(stream, version="*"):
    return "XADD", stream, version, "event_name", "E"


# Each of these writes must read one of the events of store_old_events.
WRITES = {
    "retry": [FIRST],
    "condition": [("MULTI",), ("EUNLESS", "{a}", "TAGS", "t:1"), add("{a}new"), ("EXEC",)],
    "several keys": [("MULTI",), ("EUNLESS", "{a}", "TAGS", "t:1"), add("{b}new"), add("{a}new"), ("EXEC",)],
    "erasure": [("XDEL", "{a}old", "0-1")],
    "group read": [("XREADGROUP", "GROUP", "workers", "w", "STREAMS", "{a}old", ">")],
    "claim": [("XAUTOCLAIM", "{a}old", "workers", "v", 0, 0)],
}


class Hop:
    """Carries one node's connections to another. A chunk above `mtu` stalls its connection, which then breaks."""

    def __init__(self, port):
        self.port, self.mtu, self.breaks_after_s = port, None, 1
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, near):
        with near, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.port)) as far:
            threading.Thread(target=self.carry, args=(far, near), daemon=True).start()
            self.carry(near, far)

    def carry(self, source, sink):
        with contextlib.suppress(OSError):
            while (chunk := source.recv(65536)) and len(chunk) <= (self.mtu or len(chunk)):
                sink.sendall(chunk)
            source.settimeout(self.breaks_after_s)
            while source.recv(65536) and self.breaks_after_s is None:
                pass
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


class Trio(Cluster):
    def __init__(self, start, next_port, folder, library, has_list):
        ports = [next_port() for _ in range(3)]
        self.paths = {(a, b): Hop(ports[b]) for a in range(3) for b in range(3) if a != b}
        self.delays = [folder / f"delay{i}" for i in range(3)]
        super().__init__([])
        for i in range(3):
            self.delays[i].write_bytes(bytes(4))
            script = (f'export ASAN_OPTIONS="$ASAN_OPTIONS:verify_asan_link_order=0"\n'
                      f'SLOW_READS="{self.delays[i]}" LD_PRELOAD="{library}" exec "$REAL" "$@"\n')
            peers = [self.paths[i, k].address if k != i else f"127.0.0.1:{ports[i]}" for k in range(3)]
            own = {"node.index": i, "network.peers": ",".join(peers), "network.cluster_address": peers[i]}
            build = wrapped_build(os.path.abspath(build_dir()), str(folder / f"build{i}"), script)
            self.nodes.append(start(SETTINGS | own, build=build, wait=None))
        if not has_list:
            make_unlisted(self.nodes)
        self.start()
        wait_for("the preferred node leads", lambda: self.report(0).get("settling") is False, every=0.1)
        self.leader = self.leader_for(0)
        self.other, self.third = (self.leader + 1) % 3, (self.leader + 2) % 3

    def report(self, index, check=False):
        """The command fails while a bucket is unavailable, which these tests cause."""
        return super().report(index, check)

    def lines(self, index):
        report = self.report(index)
        return "\n".join(report["problems"] + report["notes"])

    def leader_for(self, index):
        return self.report(index)["buckets"][0]["leader"]

    def restart(self, indexes):
        """Restarts these nodes, so that they have no older entries in memory."""
        for index in indexes:
            self.nodes[index].kill()
        for index in indexes:
            self.nodes[index].start(wait=False)
        for index in indexes:
            self.nodes[index].wait_ready()

    def delay_reads(self, index, ms):
        with self.delays[index].open("r+b") as file:
            file.write(ms.to_bytes(4, "little"))

    def ask(self, index, *command):
        with self.nodes[index].client() as client:
            return client.cmd(*command)

    def insist(self, index, *command):
        def served():
            reply = self.ask(index, *command)
            return reply and not isinstance(reply, Error)
        wait_for(f"{command[0]} is served", served, every=0.1)

    def fill(self, count=40):
        with self.nodes[self.leader].client() as client:
            for _ in range(count):
                client.ok("XADD", "filler", "*", "payload", os.urandom(10000))

    def wait_for_disk_in_status(self, index):
        wait_for("the status names the disk", lambda: f"node {index}" in (text := self.lines((index + 1) % 3))
                 and "the disk is" in text, every=0.1)


@pytest.fixture(scope="module")
def library(tmp_path_factory):
    path = tmp_path_factory.mktemp("library") / "slow_reads.so"
    build_preload(Path(__file__).parents[2] / "support/slow_reads.c", path)
    return path


@pytest.fixture
def trio(start, next_port, tmp_path, library, request):
    """Nodes with a membership list would learn each other's own ports, and dial around a broken path."""
    made = Trio(start, next_port, tmp_path, library, has_list=getattr(request, "param", True))
    yield made
    for path in made.paths.values():
        path.close()


def store_old_events(trio):
    """Stores two events of one stream and a group that has read the first, and seals their segment."""
    with trio.nodes[trio.leader].client() as client:
        client.ok(*FIRST)
        client.ok("XADD", "{a}old", "*", "event_name", "E", "tags", "t:1", "payload", "intact")
        client.ok("XGROUP", "CREATE", "{a}old", "workers", 0)
        client.ok("XREADGROUP", "GROUP", "workers", "w", "COUNT", 1, "STREAMS", "{a}old", ">")
    trio.fill()
    trio.wait_ok()


# --- reads that hang ---

def test_a_group_gets_its_backlog_although_the_leaders_reads_hang(trio):
    trio.insist(0, "XGROUP", "CREATE", "filler", "workers", 0, "MKSTREAM")
    trio.fill()
    trio.delay_reads(trio.leader, FOR_EVER_MS)
    trio.insist(trio.other, "XREADGROUP", "GROUP", "workers", "w", "COUNT", 1, "STREAMS", "filler", ">")
    trio.wait_for_disk_in_status(trio.leader)
    trio.delay_reads(trio.leader, 0)
    wait_for("the disk is quick again", lambda: "disk" not in trio.lines(trio.other), every=0.2)


def test_a_schedule_fires_although_the_leaders_reads_hang(trio):
    """An XADD with `delay` stores a schedule. When that is due, the leader reads it, and appends a second event."""
    trio.insist(0, "XADD", "reminder", "*", "event_name", "Remind", "delay", 3000)
    trio.fill()
    trio.delay_reads(trio.leader, FOR_EVER_MS)
    wait_for("it fires", lambda: trio.ask(trio.other, "XLEN", "reminder") == 2, every=0.1)


def test_max_age_trims_although_the_leaders_reads_hang(trio):
    trio.fill()
    trio.insist(trio.other, "XCFGSET", "filler", "MAXAGE", 3)
    trio.delay_reads(trio.leader, FOR_EVER_MS)
    wait_for("it is trimmed", lambda: trio.ask(trio.other, "XLEN", "filler") == 0, every=0.1)


@pytest.mark.parametrize("kind", WRITES)
def test_a_write_is_served_although_the_leaders_reads_hang(trio, kind):
    store_old_events(trio)
    trio.delay_reads(trio.leader, FOR_EVER_MS)
    with trio.nodes[trio.other].client() as client:
        wait_for("it is served", lambda: not isinstance(client.pipeline(WRITES[kind])[-1], Error), every=0.1)


def test_a_follower_catches_up_although_the_leaders_reads_hang(trio):
    trio.nodes[trio.third].stop()
    trio.fill()
    trio.restart([trio.leader, trio.other])
    trio.insist(trio.other, *add("order"))
    leader = trio.leader_for(trio.other)
    trio.delay_reads(leader, FOR_EVER_MS)
    trio.nodes[trio.third].start(wait=False)
    wait_for("it is in sync", lambda: all(each["ready"] for each in trio.report(leader)["buckets"][0]["replicas"]),
             every=0.2)
    assert trio.leader_for(trio.third) != leader


def test_a_follower_whose_reads_hang_is_named_and_its_clients_are_served(trio):
    trio.fill()
    trio.delay_reads(trio.other, FOR_EVER_MS)
    trio.insist(trio.other, "XRANGE", "filler", "-", "+", "COUNT", 1)
    trio.wait_for_disk_in_status(trio.other)
    assert trio.leader_for(trio.third) == trio.leader


def test_a_leader_with_a_long_queue_of_cold_reads_stays(trio):
    """Each read takes 300 ms, but the time that one waits behind the others must not count against the disk."""
    trio.fill()
    node = trio.nodes[trio.leader]
    trio.delay_reads(trio.leader, 300)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(node.client()) for _ in range(50)]
        for i, client in enumerate(clients):
            client.ok("XGROUP", "CREATE", "$all", f"group{i}", 0)
        for i, client in enumerate(clients):
            client.send("XREADGROUP", "GROUP", f"group{i}", "w", "COUNT", 1, "STREAMS", "$all", ">")
        for client in clients:
            client.reply()
    assert "disk.slow" not in node.log_text() and trio.leader_for(trio.other) == trio.leader


# --- links that lose large packets ---

WITHOUT_LIST = pytest.mark.parametrize("trio", [False], ids=["without_list"], indirect=True)


@WITHOUT_LIST
@pytest.mark.parametrize("directions,breaks_after_s", [(["to"], 1), (["from"], None), (["to", "from"], 1)])
def test_a_detour_stays_until_large_packets_pass_again(trio, directions, breaks_after_s):
    ends = {"to": (trio.other, trio.leader), "from": (trio.leader, trio.other)}
    node, paths = trio.nodes[trio.other], [trio.paths[ends[direction]] for direction in directions]
    for path in paths:
        # Heartbeats are below this size, and the appends above. With None, a stalled connection never breaks.
        path.mtu, path.breaks_after_s = 1400, breaks_after_s
    trio.insist(trio.other, "XADD", "order", "*", "payload", os.urandom(4000))
    wait_for("the status names the link", lambda: "is down, and a third" in trio.lines(trio.third), every=0.1)
    sessions = node.log_text().count("event=peer.up")
    for _ in range(30):
        assert not isinstance(trio.ask(trio.other, "XADD", "order", "*", "payload", os.urandom(4000)), Error)
        assert "the link between" in trio.lines(trio.third)
    assert node.log_text().count("event=peer.up") == sessions and "event=peer.detour" in node.log_text()
    for path in paths:
        path.mtu = None
    trio.wait_ok()


@WITHOUT_LIST
def test_a_link_that_keeps_breaking_is_named_if_no_detour_exists(trio):
    trio.nodes[trio.third].stop()
    trio.paths[trio.leader, trio.other].mtu = 1400
    with trio.nodes[trio.leader].client() as client:
        client.send("XADD", "order", "*", "payload", os.urandom(4000))
        wait_for("the status names the link", lambda: "keeps breaking" in trio.lines(trio.leader), every=0.1)
    wait_for("the log warns", lambda: "event=peer.unstable" in trio.nodes[trio.leader].log_text())


# --- corrupt files ---

def store_and_corrupt(trio, indexes):
    store_old_events(trio)
    for index in indexes:
        path = Path(trio.nodes[index].segments()[0][0])
        wait_for("the segment is indexed", path.with_name("stream.sidx").exists)
        with path.open("r+b") as file:
            content = file.read().replace(b"intact", b"broken")
            file.seek(0)
            file.write(content)


@pytest.mark.parametrize("kind", WRITES)
def test_an_intact_replica_serves_what_the_corrupt_leader_cant(trio, kind):
    store_and_corrupt(trio, [trio.leader])
    with trio.nodes[trio.other].client() as client:
        replies = client.pipeline(WRITES[kind])
    assert not any(isinstance(reply, Error) for reply in replies), replies
    wait_for("the repair", lambda: "event=segment.repaired" in trio.nodes[trio.leader].log_text())


def test_appends_stay_in_order_behind_one_that_met_corruption(trio):
    store_and_corrupt(trio, [trio.leader])
    with trio.nodes[trio.other].client() as client:
        replies = client.pipeline([FIRST, *(add("{a}new", f"{i}-1") for i in range(50))])
    assert not any(isinstance(reply, Error) for reply in replies), replies


def test_the_error_is_permanent_if_all_replicas_are_corrupt(trio):
    store_and_corrupt(trio, range(3))
    trio.restart(range(3))
    wait_for("READERR", lambda: trio.ask(trio.other, *WRITES["group read"][0]).code == "READERR", every=0.1)
    trio.insist(trio.other, *add("{a}new"))
