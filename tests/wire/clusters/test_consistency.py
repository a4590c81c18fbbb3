"""Tests what a read sees (docs/guides/connecting.md). At the level NODE, it sees all that the same node has
acknowledged, on any connection. At LINEARIZABLE, it sees what any node has acknowledged, or is refused without a
quorum.

Each of the CHECKS writes through one connection, at once reads through another on a follower, and returns whether the
read was fresh. A `Case.key` is `{UUID}name`, where the UUID selects the partition. The cluster has three nodes and four
buckets, so partitions 1 to 3 are in the buckets of those numbers. tests/cluster/scenarios_fresh.py has the same under
faults."""

import itertools
import os
import signal

import pytest
from support import ids, resp
from support.cluster import BUCKETS, three_nodes
from support.node import freeze, wait_for
from support.resp import Error

SETTINGS = "deletion: {streams: '*'}\nreplication: {stale_after_ms: 2000}\n"
ROUNDS = 4
NUMBERS = itertools.count()


def test_econsistency_sets_and_tells_the_level(client):
    assert client.cmd("ECONSISTENCY") == b"node"
    replies = client.pipeline([("ECONSISTENCY", "linearizable"), ("XLEN", "nobody"), ("ECONSISTENCY",),
                               ("ECONSISTENCY", "NODE"), ("ECONSISTENCY",)])
    assert replies == [b"OK", 0, b"linearizable", b"OK", b"node"]
    assert client.pipeline([("ECONSISTENCY", "LINEARIZABLE"), ("RESET",), ("ECONSISTENCY",)])[2] == b"node"


def test_econsistency_refuses_other_words_and_transactions(client):
    assert "expected NODE or LINEARIZABLE" in client.cmd("ECONSISTENCY", "strong").text
    assert "expected end of input" in client.cmd("ECONSISTENCY", "LINEARIZABLE", "now").text
    client.ok("MULTI")
    assert isinstance(client.cmd("ECONSISTENCY", "LINEARIZABLE"), Error)
    client.ok("DISCARD")
    assert client.cmd("ECONSISTENCY") == b"node"


def test_a_key_makes_linearizable_the_default(start):
    with start({"network.linearizable_reads": True}).client(hello=None) as client:
        assert client.cmd("ECONSISTENCY") == b"linearizable"
        assert client.pipeline([("ECONSISTENCY", "NODE"), ("RESET",), ("ECONSISTENCY",)])[2] == b"linearizable"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, next_port):
    with three_nodes(tmp_path_factory.mktemp("consistency"), next_port, SETTINGS) as made:
        made.start()
        yield made


class Case:
    """A stream with one event, in a bucket that the reader's node follows."""

    def __init__(self, writer, reader, partition):
        self.writer, self.reader, self.partition = writer, reader, partition
        self.name = f"fresh-{next(NUMBERS)}"
        self.key = f"{{{ids.key_for_partition(partition)}}}{self.name}"
        self.first = writer.ok("EAPPEND", self.key, "First")
        wait_for("the stream is in the cache", lambda: len(reader.ok("XRANGE", self.key, "-", "+")) == 1)

    def write(self, *words):
        """A follower that wasn't read since its last entry hears late of a commit: so one more append goes first."""
        self.writer.ok("EAPPEND", f"{self.key}-before", "Other")
        return self.writer.ok(*words)

    def append(self):
        return self.write("EAPPEND", self.key, "Second")

    def read(self, *words):
        return self.reader.ok(*words)


def after_append(check):
    return lambda case: check(case, case.append())


def scan_lists_a_new_stream(case):
    case.write("XADD", f"{case.key}-new", "*", "a", "b")
    cursor = (case.partition % BUCKETS) << 32  # where its bucket begins
    return len(case.read("SCAN", cursor, "MATCH", f"*{case.name}-new", "COUNT", 10000)[1]) == 1


def dbsize_counts_a_new_stream(case):
    case.append()
    before = case.read("DBSIZE")
    case.write("XADD", f"{case.key}-new", "*", "a", "b")
    return case.read("DBSIZE") == before + 1


def watch_is_of_the_new_length(case):
    case.append()
    return case.reader.pipeline([("WATCH", case.key), ("MULTI",), ("XADD", case.key, "*", "a", "b"), ("EXEC",)])[3] == [
        b"2-1"]


def dollar_is_behind_it(case):
    """`$` means the stream's end. A stale end would make the blocking read return the event just appended."""
    case.append()
    return not isinstance(case.read("XREAD", "BLOCK", 30, "STREAMS", case.key, "$"), list)


def latest_is_behind_it(*words):
    def check(case):
        case.append()
        subscription = case.read(*(word.format(case=case) for word in words), "FROM", "LATEST")
        case.writer.ok("EAPPEND", case.key, "Third")
        frame = case.reader.push()
        while frame[0] != b"message":
            frame = case.reader.push()
        case.read("EUNSUB", subscription)
        case.reader.pushes.clear()
        return frame[3]["event_name"] == b"Third"
    return check


def transaction_is_seen(case):
    case.writer.ok("EAPPEND", f"{case.key}-before", "Other")
    case.writer.pipeline([("MULTI",), ("XADD", f"{case.key}-new", "*", "a", "b"), ("XADD", case.key, "*", "a", "b"),
                          ("EXEC",)])
    return case.read("XLEN", case.key) == 2


def after_erasure(read):
    def check(case):
        case.write("XDEL", case.key, "0-1")
        return b"First" not in repr(case.read(*read(case))).encode()
    return check


def after_write(words, check):
    return lambda case: case.write(*(word.format(case=case) for word in words)) is not None and check(case)


CHECKS = {
    "XLEN": after_append(lambda case, _: case.read("XLEN", case.key) == 2),
    "ESVER": after_append(lambda case, _: case.read("ESVER", case.key) == 1),
    "XRANGE": after_append(lambda case, _: len(case.read("XRANGE", case.key, "-", "+")) == 2),
    "XREAD": after_append(lambda case, _: "1-1" in repr(case.read("XREAD", "STREAMS", case.key, "0-1"))),
    "ESCAN": after_append(lambda case, _: len(resp.as_dict(case.read("ESCAN", case.key, "-", "+"))["events"]) == 2),
    "EGET": after_append(lambda case, new: case.read("EGET", new["event_id"]) is not None),
    "EPSEQ": after_append(lambda case, new: case.read("EPSEQ", case.partition) == new["partition_sequence"]),
    "EPSCAN": after_append(
        lambda case, new: case.read("EPSCAN", case.partition, new["partition_sequence"], "+")["events"] != []),
    "EFIND": after_append(lambda case, _: len(case.read("EFIND", 0, "MATCH", case.name)["events"]) == 2),
    "$all": after_append(lambda case, _: "Second" in repr(case.read("XREVRANGE", "$all", "+", "-", "COUNT", 1))),
    "EXISTS": after_write(("XADD", "{case.key}-new", "*", "a", "b"),
                          lambda case: case.read("EXISTS", f"{case.key}-new")),
    "SCAN": scan_lists_a_new_stream,
    "DBSIZE": dbsize_counts_a_new_stream,
    "WATCH": watch_is_of_the_new_length,
    "XREAD $": dollar_is_behind_it,
    "ESUB": latest_is_behind_it("ESUB", "{case.key}"),
    "EPSUB": latest_is_behind_it("EPSUB", "{case.partition}"),
    "EXEC": transaction_is_seen,
    "DEL": after_write(("DEL", "{case.key}"), lambda case: case.read("XLEN", case.key) == 0),
    "XTRIM": after_write(("XTRIM", "{case.key}", "MAXLEN", "0"), lambda case: case.read("XLEN", case.key) == 0),
    "XDEL, EGET": after_erasure(lambda case: ("EGET", case.first["event_id"])),
    "XDEL, $all": after_erasure(lambda case: ("ESCAN", "$all", case.first["position"], "+", "COUNT", 1)),
    "XGROUP": after_write(("XGROUP", "CREATE", "{case.key}", "g", "0"),
                          lambda case: case.read("XINFO", "STREAM", case.key)["groups"] == 1),
}


def follower_of(cluster, bucket):
    return (cluster.leaders(0)[bucket] + 1) % 3


def stale_kinds(writer, reader, partition):
    return [name for name, check in CHECKS.items()
            if not all(check(Case(writer, reader, partition)) for _ in range(ROUNDS))]


@pytest.mark.slow
def test_a_read_sees_what_its_node_acknowledged_on_another_connection(cluster):
    node = cluster.nodes[follower_of(cluster, 1)]
    with node.client() as writer, node.client() as reader:
        assert stale_kinds(writer, reader, 1) == []


@pytest.mark.slow
def test_a_linearizable_read_sees_what_another_node_acknowledged(cluster):
    leader = cluster.leaders(0)[2]
    with cluster.nodes[leader].client() as writer, cluster.nodes[(leader + 1) % 3].client() as reader:
        reader.ok("ECONSISTENCY", "LINEARIZABLE")
        assert stale_kinds(writer, reader, 2) == []


def subscribe_strictly(node):
    """A node that is cut off closes the connections of its subscribers, once."""
    def subscribe():
        with node.client() as client:
            return client.pipeline([("ECONSISTENCY", "LINEARIZABLE"), ("EPSUB", 3, "FROM", "LATEST")])[1]
    try:
        return subscribe()
    except resp.Closed:
        return subscribe()


@pytest.mark.slow
def test_a_node_without_a_quorum_refuses_linearizable_reads_and_serves_others(cluster):
    """Its replica stands still while the last append is acknowledged, so it may never hear of that."""
    index = follower_of(cluster, 3)
    node, others = cluster.nodes[index], [other for other in cluster.nodes if other is not cluster.nodes[index]]
    with node.client() as writer, node.client() as reader:
        case, replica = Case(writer, reader, 3), node.child(3)
        freeze(replica)
        try:
            case.append()
            for other in others:
                other.kill()
        finally:
            os.kill(replica, signal.SIGCONT)
    try:
        with node.client() as strict, node.client() as plain:
            strict.ok("ECONSISTENCY", "LINEARIZABLE")
            for words in (("XLEN", case.key), ("XREAD", "STREAMS", case.key, f"{case.key}-before", "0", "0"),
                          ("SCAN", 0), ("DBSIZE",)):
                reply = strict.cmd(*words)
                assert isinstance(reply, Error) and reply.startswith(b"READONLY no quorum"), (words, reply)
            assert b"redis_version" in strict.ok("INFO")
            assert subscribe_strictly(node).startswith(b"READONLY no quorum")
            assert plain.ok("XLEN", case.key) in (1, 2)
            assert plain.ok("SCAN", 0, "MATCH", f"*{case.name}", "COUNT", 10000)[1] != []
    finally:
        for other in others:
            other.start(wait=False)
        cluster.wait_ok()
