"""Tests the shared-memory read cache: which reads it serves, that they are right, and how much memory it takes.

Each bucket's process writes recent events of streams into the cache, and netd, the process for clients, replies from it
without asking the bucket. A "load" is an XRANGE of a whole stream. In the tests' names, "it" is the cache.

A stream enters the cache with its first event, or when a read that missed reaches its end. The cache serves at most 128
events of a stream. It gets cache.capacity_bytes less the share for blocks of the log, which is half, but at most 128
MiB. `node.total` sums a metric over the buckets, the store's 4 logs."""

import contextlib
import random
import re
import subprocess
import sys

import pytest
from support.cgroups import memory_group
from support.loopback import Ports, loopback_cluster
from support.node import process_rss, wait_for

MIB = 1 << 20
STREAMS = [f"order-{number}" for number in range(20)]


def fill(client, versions, *options, streams=STREAMS):
    for version in versions:
        replies = client.pipeline([("XADD", stream, *options, "*", "n", f"{stream}/{version}") for stream in streams])
        assert replies == [f"{version}-1".encode()] * len(streams)


def hits_of_loads(node, versions, streams=STREAMS):
    """Loads each stream, asserts that it has exactly these versions, and returns the number of cache hits."""
    before = node.total("read_cache_hits_total")
    with node.client() as client:
        for stream in streams:
            assert [fields[1] for _, fields in client.ok("XRANGE", stream, "-", "+")] == [
                f"{stream}/{version}".encode() for version in versions]
    return node.total("read_cache_hits_total") - before


def test_the_first_load_of_a_new_stream_is_a_hit(node, client):
    fill(client, range(10))
    assert hits_of_loads(node, range(10)) == len(STREAMS)


@pytest.mark.slow
@pytest.mark.parametrize(("events", "kept"), [(10, 10), (100, 100), (300, 20)])
def test_after_a_restart_only_the_first_load_misses(start, events, kept):
    node = start({"deletion.streams": "*"})
    with node.client() as client:
        fill(client, range(events), "MAXLEN", kept)
    versions = range(events - kept, events)
    assert hits_of_loads(node, versions) == len(STREAMS)
    node.stop()
    node.start()
    assert hits_of_loads(node, versions) == 0
    assert hits_of_loads(node, versions) == len(STREAMS)
    with node.client() as client:
        fill(client, [events], "MAXLEN", kept)
    assert hits_of_loads(node, range(events + 1 - kept, events + 1)) == len(STREAMS)


@pytest.mark.slow
def test_a_stream_returns_after_a_deletion(start):
    """XTRIM removes a stream from the cache, so the next load misses and brings it back."""
    node = start({"deletion.streams": "*"})
    with node.client() as client:
        fill(client, range(10))
        assert client.pipeline([("XTRIM", stream, "MAXLEN", 4) for stream in STREAMS]) == [6] * len(STREAMS)
        assert hits_of_loads(node, range(6, 10)) == 0
        assert hits_of_loads(node, range(6, 10)) == len(STREAMS)
        assert client.ok("DEL", *STREAMS) == len(STREAMS)
        fill(client, range(10, 12))
    assert hits_of_loads(node, range(10, 12)) == len(STREAMS)


@pytest.mark.slow
def test_loads_of_a_long_stream_dont_fill_it(start):
    """The bound allows about 128 events of 250 bytes."""
    node = start()
    with node.client() as client:
        fill(client, range(1000), streams=["long"])
        assert node.total("read_cache_bytes") < 130 * 250
        assert len(client.ok("XRANGE", "long", "-", "+")) == 1000
        once = node.total("read_cache_bytes")
        for _ in range(10):
            assert len(client.ok("XRANGE", "long", "-", "+")) == 1000
            assert len(client.ok("XRANGE", "long", "900", "950")) == 51
        assert node.total("read_cache_bytes") == once


@pytest.mark.slow
def test_every_replica_has_new_streams(tmp_path, next_port):
    with loopback_cluster(tmp_path, Ports.take(next_port)) as cluster:
        cluster.start()
        with cluster.nodes[0].client() as client:
            fill(client, range(10))
        for node in cluster.nodes:
            wait_for("it has committed all", lambda node=node: node.total("read_cache_bytes") == cluster.nodes[0].total(
                "read_cache_bytes") > 200 * 150, every=0.1)
            # The size is taken before any read. If a busy machine delays heartbeats, the bucket replies, but adds
            # nothing.
            cached = node.total("read_cache_bytes")
            wait_for("all loads hit", lambda node=node: hits_of_loads(node, range(10)) == len(STREAMS), every=0.1)
            assert node.total("read_cache_bytes") == cached


def random_step(chance, lengths):
    """Returns a random append, deletion or read, as a list of commands. `lengths` has each stream's approximate end."""
    stream, other = chance.sample(STREAMS[:6], 2)
    end = lengths[stream]
    low, high = sorted(chance.randrange(max(0, end - 12), end + 3) for _ in range(2))
    trim = chance.choice([(), (), (), ("MAXLEN", chance.randrange(9)), ("MINID", low)])
    add = ("XADD", stream, *trim, "*", "n", "x" * chance.choice([1, 300, 3000]))
    count = chance.choice([(), ("COUNT", chance.randrange(1, 5))])
    if chance.random() < 0.35:
        lengths[stream] += 1
        return chance.choice([[add]] * 4 + [[("MULTI",), add, ("XADD", other, "*", "n", 1), ("EXEC",)]])
    if chance.random() < 0.06:
        return [chance.choice([("XTRIM", stream, "MAXLEN", 3), ("XDEL", stream, f"{low}-1"), ("DEL", stream)])]
    return [chance.choice([
        ("XRANGE", stream, "-", "+", *count), ("XRANGE", stream, low, high, *count), ("XRANGE", stream, low, "+"),
        ("XREVRANGE", stream, "+", "-", *count), ("XREVRANGE", stream, high, low, *count), ("XLEN", stream),
        ("XREAD", *count, "STREAMS", stream, f"{low}-1"), ("ESVER", stream), ("EXISTS", stream),
        ("ESCAN", stream, low, "+", *count, "FIELDS", 2, "stream_version", "payload")])]


def replies_of(client, commands):
    """Returns the replies as text, without the ids and times that differ between nodes."""
    return re.sub(r"[0-9a-f]{8}-[0-9a-f-]{27}|\d{13,}", "", repr(client.pipeline(commands)))


@pytest.mark.slow
@pytest.mark.parametrize("capacity", ["1MiB", "256MiB"])
def test_replies_equal_those_of_a_node_without_it(start, capacity):
    nodes = [start({"deletion.streams": "*", "cache.capacity_bytes": size}) for size in (capacity, 0)]
    chance, lengths = random.Random(capacity), dict.fromkeys(STREAMS, 0)
    with nodes[0].client() as cached, nodes[1].client() as plain:
        for _ in range(3000):
            commands = random_step(chance, lengths)
            assert replies_of(cached, commands) == replies_of(plain, commands), commands
    assert nodes[0].total("read_cache_hits_total") > 500
    assert nodes[1].total("read_cache_hits_total") == 0


def fill_large(node, mib):
    with node.client() as client:
        for _ in range(mib):
            client.pipeline([("XADD", random.randbytes(8).hex(), "*", "n", "x" * 65536) for _ in range(16)])


@pytest.mark.slow
def test_a_capacity_that_is_set_bounds_it(start):
    node = start({"cache.capacity_bytes": "48MiB"})
    fill_large(node, 100)
    shared = sum(process_rss(node.child(bucket), "RssShmem") for bucket in range(4))
    assert 20 * MIB < shared <= 24 * MIB


@pytest.mark.slow
def test_status_counts_it_once(start):
    node = start({"cache.capacity_bytes": "256MiB"})
    with node.client() as client:
        for number in range(1000):
            client.ok("XADD", f"s-{number}", "*", "n", "x" * 65536)
            client.ok("XRANGE", f"s-{number}", "-", "+")
    netd = node.child("netd")
    [told] = [process["rss_bytes"] for process in node.status()["processes"] if process["pid"] == netd]
    assert process_rss(netd, "RssShmem") > 60 * MIB
    assert told < process_rss(netd) - 50 * MIB


@pytest.mark.slow
@pytest.mark.without_sanitizers  # a sanitizer's own memory hides the node's
def test_info_counts_it_until_its_bucket_is_killed(start):
    node = start({"cache.capacity_bytes": "256MiB", "bucket.count": 1})
    with node.client() as client:
        def used():
            return int(re.search(rb"used_memory:(\d+)", client.ok("INFO", "memory"))[1])

        for number in range(1000):
            client.ok("XADD", f"s-{number}", "*", "n", "x" * 65536)
        wait_for("INFO counts the read cache", lambda: used() > process_rss(node.child("netd"), "RssAnon") + 60 * MIB,
                 every=0.1)
        node.wait_child_replaced(0, node.kill_child(0))
        wait_for("the new process has freed it", lambda: used() < 60 * MIB, every=0.1)


@pytest.mark.slow
@pytest.mark.without_sanitizers  # a sanitizer's own memory hides the node's
def test_by_default_it_gives_way_to_other_programs(start):
    """The defaults follow from the memory limit of 4 GiB. Of the 544 MiB, the read cache gets 416."""
    with contextlib.ExitStack() as stack:
        try:
            group = stack.enter_context(memory_group(4096 * MIB))
        except OSError as error:
            pytest.skip(f"no cgroup can be made: {error}")
        node = stack.enter_context(start(prefix=group.prefix))
        assert " cache_mib=544 index_cache_mib=608" in node.log_text()
        shown = subprocess.run([*group.prefix, node.binary, "config", "show"], capture_output=True, text=True,
                               env=node.environment(), check=True).stdout
        assert re.findall(r"^cache\.\S+ +(\S+)", shown, re.M) == ["544MiB", "608MiB"]
        fill_large(node, 600)
        assert 360 * MIB < group.shared_bytes() <= 416 * MIB
        hog = [*group.prefix, sys.executable, "-c", "import sys; taken = b'x' * (3000 << 20); sys.stdin.read()"]
        with subprocess.Popen(hog, stdin=subprocess.PIPE):
            wait_for("it has given memory back", lambda: group.shared_bytes() < 150 * MIB, every=0.1)
            fill_large(node, 200)
            assert group.shared_bytes() < 150 * MIB
            with node.client() as client:
                fill(client, range(10))
            assert hits_of_loads(node, range(10)) == len(STREAMS)
        assert "memory is short" in node.log_text()
        wait_for("it may grow again", lambda: node.total("read_cache_limit_bytes") > 400 * MIB, every=0.1)
        assert group.kills() == 0
