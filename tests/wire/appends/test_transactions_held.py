"""Tests which requests wait for a transaction that is stuck between its two phases, and how an operator settles it.

Bucket 0 has prepared its "part" of the transaction, and locks ("holds") that part's partition key. Bucket DECIDING must
store the commit record, but its process is paused. Reads and writes of the locked key wait. Other keys don't, nor do
"feeds": subscriptions, consumer groups and scans of a partition.

Partition N lies in bucket N % 4, and `streams_in` names a new stream in each given partition. The entry id `N-1` is a
stream's version N. A "prepare" is the log entry with a part. ETRANSACTIONS lists the holds, and with SETTLE returns how
many it has ended. A hold is overdue once its transaction's deadline, about a second, has passed."""

import os
import signal

import pytest
from shared.replies import assert_refused, is_null
from shared.streams import lengths, streams_in, xadd
from shared.transactions import encode_multi, transaction
from support import ids
from support.cluster import three_nodes
from support.groups import Group
from support.node import wait_for
from support.resp import Client, as_dict

DECIDING = 3
PREPARED = b"only in the prepare"


class Halfway:
    """A transaction that has locked the stream `held` in bucket 0, and waits to commit with `last` in DECIDING.

    Both streams have one event already, and get a second if it commits. `free` is another key in bucket 0."""

    def __init__(self, node):
        self.node, self.clients = node, []
        self.held, self.free, self.last = streams_in(0, 0, DECIDING)
        self.writer, self.other = self.client(), self.client()
        transaction(self.writer, xadd(self.held), xadd(self.last))
        self.other.ok("XRANGE", self.held, "-", "+")  # puts the stream into the read cache
        self.pid = node.kill_child(DECIDING, signal.SIGSTOP)
        self.writer.send_raw(encode_multi((*xadd(self.held), "payload", PREPARED), xadd(self.last)))
        assert [self.writer.reply() for _ in range(3)] == [b"OK", b"QUEUED", b"QUEUED"]
        self.other.ok(*xadd(self.free))  # follows the prepare in the bucket's log, so the lock exists now

    def client(self):
        self.clients.append(self.node.client())
        return self.clients[-1]

    def waiting(self, *commands):
        """Sends each command on a new connection, asserts that later appends overtake it, and returns the
        connections."""
        clients = [self.client() for _ in commands]
        for client, command in zip(clients, commands):
            client.send(*command)
        for _ in range(2):
            self.other.ok(*xadd(self.free))
        assert all(client.silent(0.001) for client in clients)
        return clients

    def go_on(self):
        os.kill(self.pid, signal.SIGCONT)


@pytest.fixture(scope="module")
def node(start):
    with start({"deletion.streams": "*"}) as made:
        yield made


@pytest.fixture
def halfway(node):
    made = Halfway(node)
    yield made
    made.go_on()
    for client in made.clients:
        client.close()


def test_reads_of_the_stream_wait_for_its_part(halfway):
    held = halfway.held
    readers = halfway.waiting(("XLEN", held), ("ESVER", held), ("XRANGE", held, "-", "+"),
                              ("XREAD", "STREAMS", held, "0-1"), ("SCAN", 0, "MATCH", held, "COUNT", 1000))
    halfway.go_on()
    assert halfway.writer.reply() == [b"1-1", b"1-1"]
    length, version, entries, new, page = (reader.reply() for reader in readers)
    assert (length, version, len(entries), len(new[held.encode()]), page[1]) == (2, 1, 2, 1, [held.encode()])


def test_a_query_of_the_key_waits_for_its_part(halfway):
    """`{stream}` is that stream's partition key."""
    query = "EQUERY", f"{{{halfway.held}}}"
    readers = halfway.waiting(query, (*query, "BEFORE", "+"), (*query, "BLOCK", 0))
    assert as_dict(halfway.other.ok("EQUERY", f"{{{halfway.free}}}"))["events"], "one of another key doesn't"
    halfway.go_on()
    assert [len(as_dict(reader.reply())["events"]) for reader in readers] == [2] * 3


def test_a_read_of_an_event_waits_for_its_part(node):
    held, free, last = streams_in(0, 0, DECIDING)
    wanted = ids.event_id(ids.default_key(held), 1)
    with node.client() as writer, node.client() as reader, node.client() as other:
        transaction(writer, xadd(held), xadd(last))
        paused = node.kill_child(DECIDING, signal.SIGSTOP)
        try:
            writer.send_raw(encode_multi(("EAPPEND", held, "Known", "EVENT_ID", wanted), xadd(last)))
            assert [writer.reply() for _ in range(3)] == [b"OK", b"QUEUED", b"QUEUED"]
            other.ok(*xadd(free))
            reader.send("EGET", wanted)
            for _ in range(2):
                other.ok(*xadd(free))
        finally:
            os.kill(paused, signal.SIGCONT)
        assert as_dict(reader.reply())["event_name"] == b"Known"


def test_many_waiting_reads_hold_up_nothing_else(halfway):
    readers = halfway.waiting(*[("XRANGE", halfway.held, "-", "+")] * 100)
    assert as_dict(halfway.other.ok("EPSCAN", 0, "+", "-", "COUNT", 1))["events"]
    halfway.go_on()
    assert [len(reader.reply()) for reader in readers] == [2] * 100


def test_appends_and_deletions_wait_in_their_order(halfway):
    appender, = halfway.waiting(xadd(halfway.held))
    deleter, = halfway.waiting(("XTRIM", halfway.held, "MAXLEN", 1))
    halfway.go_on()
    # The trim comes last, so it finds three events and removes two.
    assert (halfway.writer.reply(), appender.reply(), deleter.reply()) == ([b"1-1", b"1-1"], b"2-1", 2)


def test_feeds_do_not_wait(halfway):
    held, subscriber = halfway.held, halfway.client()
    subscriber.ok("ESUB", held, "FROM", 0)
    assert subscriber.messages(1)[0][2]["stream_version"] == 0
    group = Group(halfway.other, held).create()
    assert [entry for entry, _ in group.read("worker")] == ["0-1"]
    assert len(as_dict(halfway.other.ok("EPSCAN", 0, "-", "+", "MATCH", held, "COUNT", 1000))["events"]) == 1
    reader, = halfway.waiting(("XLEN", held))  # the feeds' reads haven't put it into the cache
    halfway.go_on()
    assert subscriber.messages(1)[0][2]["stream_version"] == 1 and reader.reply() == 2


def test_a_client_that_leaves_changes_nothing(halfway):
    halfway.writer.close()
    halfway.waiting(("XLEN", halfway.held))[0].close()
    halfway.go_on()
    assert [halfway.other.ok("XLEN", stream) for stream in (halfway.held, halfway.last)] == [2, 2]


@pytest.mark.slow
def test_an_overdue_hold_is_named_and_listed(halfway):
    held = halfway.held
    waiting = halfway.waiting(("XLEN", held), xadd(held))
    listed = as_dict(halfway.other.ok("ETRANSACTIONS"))
    assert (listed["total"], listed["unreachable"]) == (1, [DECIDING])
    hold = as_dict(listed["transactions"][0])
    assert (hold["bucket"], hold["deciding_bucket"], hold["keys"], hold["streams"]) == (0, DECIDING, 1, [held.encode()])
    for reply in (client.reply() for client in waiting):
        assert_refused(reply, "TRYAGAIN ")
        assert hold["transaction_id"].decode() in reply.text and f"bucket {DECIDING}" in reply.text
    halfway.go_on()
    assert halfway.writer.reply() == [b"1-1", b"1-1"]


@pytest.mark.slow
@pytest.mark.parametrize("outcome, length", [("COMMIT", 2), ("ABORT", 1)])
def test_the_operator_settles_what_cannot_be_read(start, outcome, length):
    halfway = Halfway(start())
    hold = as_dict(as_dict(halfway.other.ok("ETRANSACTIONS"))["transactions"][0])
    assert halfway.other.ok("ETRANSACTIONS", "SETTLE", hold["transaction_id"], outcome) == 1
    assert halfway.other.ok("XLEN", halfway.held) == length


@pytest.mark.slow
def test_the_operator_cannot_contradict_the_commit_record(start):
    """The transaction waits for bucket 2, so its commit was never sent. Its size keeps the lock from being overdue.
    Asked for the outcome, the deciding bucket finds no commit record, and rules out a later one."""
    node = start({"append.max_transaction_bytes": 64 << 20})
    first, second, last = streams_in(0, 2, DECIDING)
    with node.client() as writer, node.client() as operator:
        transaction(writer, xadd(first), xadd(last))
        writer.pipeline([("MULTI",), xadd(first), xadd(second), *[("XADD", last, "*", "a", bytes(1 << 19))] * 120])
        node.kill_child(2, signal.SIGSTOP)  # as late as can be: the supervisor soon replaces a process that hangs
        writer.send("EXEC")
        hold = wait_for("a hold", lambda: as_dict(operator.ok("ETRANSACTIONS"))["transactions"])[0]
        reply = operator.cmd("ETRANSACTIONS", "SETTLE", as_dict(hold)["transaction_id"], "COMMIT")
        assert reply.text == f"ERR bucket {DECIDING} knows that this transaction is aborted: it can't be committed"
        assert operator.ok("ETRANSACTIONS", "SETTLE", as_dict(hold)["transaction_id"], "ABORT") == 1
        assert operator.ok("XLEN", first) == 1


@pytest.mark.slow
def test_the_operator_gives_up_a_corrupt_part(start):
    """The corrupt prepare lies in a sealed segment, because corruption in the active one makes the bucket read-only."""
    node = start({"segment.size_bytes": 131072})
    halfway = Halfway(node)
    for _ in range(12):
        halfway.other.ok("XADD", halfway.free, "*", "a", os.urandom(30000))
    segment = os.path.join(node.dir, "buckets/00000/segments/0000000000")
    wait_for("the segment's holds", lambda: os.path.exists(f"{segment}/holds"))
    node.kill_child(0, signal.SIGSTOP)
    halfway.go_on()
    wait_for("the commit", lambda: halfway.other.ok("XLEN", halfway.last) == 2)
    node.kill()
    with open(f"{segment}/data.evts", "r+b") as log:
        log.seek(log.read(1 << 20).index(PREPARED))
        log.write(b"X")
    node.start()
    with node.client() as operator:
        hold = as_dict(as_dict(operator.ok("ETRANSACTIONS"))["transactions"][0])
        assert operator.ok("ETRANSACTIONS", "SETTLE", hold["transaction_id"], "ABORT") == 1
        assert as_dict(operator.ok("ETRANSACTIONS"))["total"] == 0


@pytest.mark.slow
def test_reads_in_a_cluster(tmp_path, next_port):
    with three_nodes(tmp_path, next_port) as cluster:
        cluster.start()
        check_reads(*(Client(node.port) for node in cluster.nodes))


def check_reads(writer, neighbour, stranger):
    """The three clients are on different nodes. `streams[2]` has the commit record, so its part is stored first."""
    streams = streams_in(0, 1, 2)
    stranger.ok("ECONSISTENCY", "LINEARIZABLE")
    for count in range(1, 40):
        neighbour.ok("WATCH", *streams)
        writer.send_raw(encode_multi(*map(xadd, streams)))
        wait_for("the commit", lambda: stranger.ok("XLEN", streams[2]) == count, every=0)  # noqa: B023
        assert lengths(stranger, streams) == [count] * 3, "who has seen one part sees the others"
        assert is_null(transaction(neighbour)), "the snapshot is out of date"
        assert max(lengths(neighbour, streams)) == count
        assert len([writer.reply() for _ in range(5)][-1]) == 3
        assert lengths(writer, streams) == [count] * 3
