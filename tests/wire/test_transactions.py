"""MULTI, EXEC, DISCARD, WATCH: the appends of a transaction are stored together or not at all."""

import os
import select
import signal
import threading
import time

import pytest
import redis
from shared.replies import assert_refused as refused
from shared.replies import is_null as nothing
from shared.transactions import encode_multi as encoded
from shared.transactions import transaction
from support import ids, resp
from support.node import process_rss
from support.resp import Error


@pytest.fixture
def tagged(names):
    """Names of streams that share a partition key."""
    tag = names()
    return lambda prefix: f"{prefix}-{{{tag}}}"


@pytest.mark.parametrize("protocol", [2, 3])
def test_all_or_none(node, tagged, protocol):
    a, b = tagged("a"), tagged("b")
    with node.client(protocol) as client:
        assert transaction(client, ("XADD", a, "*", "n", 1), ("XADD", b, "0-1", "event_name", "E"),
                           ("XADD", a, "1-1", "n", 2)) == [b"0-1", b"0-1", b"1-1"]
        for wrong in (("XADD", a, "2-1", "n", 3), ("XADD", b, "3-1", "n", 3)):
            refused(transaction(client, ("XADD", a, "*", "n", 3), wrong, ("XADD", b, "*", "n", 3)), "WRONGVER ")
            assert client.ok("PING") == b"PONG"
        assert client.ok("XLEN", a) == 2 and client.ok("XLEN", b) == 1
        assert transaction(client, ("XADD", b, "*", "n", 4)) == [b"1-1"]


@pytest.mark.slow
def test_readers_see_all_of_it_or_nothing(node, name):
    """Also while it is being committed: reads of the newest events don't wait for the bucket."""
    count, key = 1000, ids.default_key(name)
    events = [word for _ in range(count) for word in (name, "E")]
    with node.client() as writer, node.client() as reader:
        writer.ok("EMAPPEND", key, *events)
        reader.ok("XREVRANGE", name, "+", "-", "COUNT", 1)  # what is read is shown from now on
        for _ in range(60):
            writer.send("EMAPPEND", key, *events)
            while not select.select([writer.sock], [], [], 0)[0]:
                assert reader.ok("XLEN", name) % count == 0
            writer.reply()


def test_both_families_in_one_transaction(client, tagged):
    """All events have one transaction id, and each command its own reply."""
    a, b = tagged("a"), tagged("b")
    key = ids.default_key(a[a.index("{") + 1:-1])
    entry, one, several = transaction(
        client, ("XADD", a, "*", "n", 1), ("EAPPEND", b, "One", "EXPECTED_VERSION", "empty"),
        ("EMAPPEND", key, a, "Two", b, "Three", "EXPECTED_VERSION", 0))
    assert entry == b"0-1" and one["stream_version"] == 0
    assert [event["stream_version"] for event in several["events"]] == [1, 1]
    events = [event for stream in (a, b) for event in resp.scan(client.ok("ESCAN", stream, "-", "+"))[1]]
    assert len({event["transaction_id"] for event in events}) == 1
    sequences = sorted(event["partition_sequence"] for event in events)
    assert sequences == list(range(sequences[0], sequences[0] + 4))
    refused(transaction(client, ("XADD", a, "*", "n", 1), ("EAPPEND", b, "Two", "EXPECTED_VERSION", 0)), "WRONGVER ")
    assert client.ok("XLEN", a) == 2


def test_appends_take_effect_in_the_place_of_the_first(client, name):
    length = ("XLEN", name)
    assert transaction(client, length, ("XADD", name, "*", "n", 1), length, ("XADD", name, "*", "n", 2), length) == [
        0, b"0-1", 2, b"1-1", 2]


def test_reads_in_a_transaction(client, names):
    """Without appends the keys may be of any partitions, and a read that fails is an error in its place."""
    streams = [names() for _ in range(20)]
    for stream in streams:
        client.ok("XADD", stream, "*", "name", stream)
    replies = transaction(client, *[("XRANGE", stream, "-", "+") for stream in streams], ("XINFO", "GROUPS", names()),
                          ("XREAD", "BLOCK", 0, "STREAMS", streams[0], "$"), ("ESVER", streams[0]), ("PING", "x"))
    assert [reply[0][1][1].decode() for reply in replies[:20]] == streams
    assert replies[20] == b"ERR no such key" and type(replies[20]) is Error
    assert nothing(replies[21]) and replies[22:] == [0, b"x"]


def test_a_watched_stream(node, tagged):
    """It needn't be written, nor exist; what another client does in between stores nothing of the transaction."""
    written, watched = tagged("written"), tagged("watched")
    with node.client() as client, node.client() as other:
        for change in (("XADD", watched, "*", "n", 1), ("EAPPEND", watched, "E")):
            client.ok("WATCH", written, watched)
            other.ok(*change)
            assert nothing(transaction(client, ("XADD", written, "*", "n", 1)))
            client.ok("WATCH", watched)
            other.ok(*change)
            assert nothing(transaction(client, ("XLEN", watched))), "reads alone are bound to it, too"
        assert client.ok("EXISTS", written) == 0
        for end in (("UNWATCH",), ("RESET",), ("DISCARD",)):
            client.ok("WATCH", watched)
            other.ok("XADD", watched, "*", "n", 1)
            if end == ("DISCARD",):
                client.ok("MULTI")
            client.ok(*end)
            assert len(transaction(client, ("XADD", written, "*", "n", 1))) == 1
        for key in ("$all", "$partition-0"):
            refused(client.cmd("WATCH", key), "ERR ")


def test_watched_streams_have_a_bound(client, name):
    """Also where further ones are asked for before the first are there."""
    watches = [("WATCH", *(f"{name}-{i}-{number}" for number in range(4000))) for i in range(4)]
    refusals = [(watch, reply) for watch, reply in zip(watches, client.pipeline(watches)) if reply != b"OK"]
    assert len(refusals) == 2
    for reply in (*(reply for _, reply in refusals), client.cmd(*refusals[0][0])):
        refused(reply, "MAXSIZE a connection may watch 10000 streams")
    client.ok("UNWATCH")
    client.ok(*watches[3])


def test_nomkstream(client, tagged):
    there, missing = tagged("there"), tagged("missing")
    client.ok("XADD", there, "*", "n", 1)
    appends = ("XADD", there, "*", "n", 2), ("XADD", missing, "NOMKSTREAM", "*", "n", 1)
    reply = transaction(client, *appends)
    assert isinstance(reply, Error) and client.ok("XLEN", there) == 1 and client.ok("EXISTS", missing) == 0


def test_a_transaction_with_tokens_is_stored_once(client, name):
    appends = [("XADD", name, "IDMP", "shop", number, "*", "n", number) for number in range(3)]
    assert transaction(client, *appends) == [b"0-1", b"1-1", b"2-1"]
    client.ok("XADD", name, "*", "n", "later")
    assert transaction(client, *appends) == [b"0-1", b"1-1", b"2-1"]
    for part in (appends[:2] + [("XADD", name, "*", "n", "new")], appends[2:] + [("XADD", name, "*", "n", "new")]):
        refused(transaction(client, *part), "EXISTS ")
    assert client.ok("XLEN", name) == 4


@pytest.mark.parametrize("command", [
    ("XADD", "{name}"), ("XADD", "{name}", "*", "event_name", "E", "unknown", "x"), ("SCAN", 0), ("ESUB", "{name}"),
    ("EPSUB", "*"), ("UNKNOWN",), ("XADD", "$all", "*", "a", "b")], ids=lambda command: " ".join(map(str, command[:2])))
def test_a_refused_command_ends_it(client, name, command):
    """Whether it is refused when it is queued or at EXEC, nothing is stored."""
    command = [str(word).replace("{name}", name) for word in command]
    append = ("XADD", name, "*", "n", 1)
    replies = client.pipeline([("MULTI",), append, command, append, ("EXEC",), ("XLEN", name)])
    assert replies[1] == b"QUEUED" and isinstance(replies[4], Error) and replies[5] == 0, replies
    if isinstance(replies[2], Error):
        assert replies[4] == b"EXECABORT Transaction discarded because of previous errors."
    if command[0] in ("SCAN", "ESUB", "EPSUB"):
        assert replies[2] == (b"ERR Command not allowed inside a transaction: send %s before MULTI or after EXEC"
                              % command[0].encode())
    assert transaction(client, append) == [b"0-1"]


def test_a_command_that_cannot_be_read_ends_it(client, name):
    client.ok("MULTI")
    client.send_raw(b"*2\r\n$4\r\nPING\r\n$9000000\r\n" + bytes(9000000) + b"\r\n")
    assert client.reply().code == "MAXSIZE"
    refused(client.cmd("EXEC"), "EXECABORT ")


def test_what_is_not_executed_is_not_stored(node, client, name):
    with node.client() as leaving:
        leaving.pipeline([("MULTI",), ("XADD", name, "*", "n", 1)])
    client.pipeline([("MULTI",), ("XADD", name, "*", "n", 1), ("RESET",)])
    assert client.ok("XLEN", name) == 0
    refused(client.cmd("EXEC"), "ERR EXEC without MULTI")


@pytest.mark.slow
def test_the_queue_is_bounded(start, memory_counts):
    node = start({"bucket.count": 1, "append.max_event_bytes": 1 << 20, "append.max_transaction_bytes": 1 << 20})
    with node.client() as client:
        before = process_rss(node.child("netd"))
        replies = client.pipeline([("MULTI",)])
        for _ in range(64):
            replies += client.pipeline([("XADD", "s", "*", "n", b"x" * 65536)] * 16)
        assert process_rss(node.child("netd")) - before < 16 << 20 or not memory_counts
        replies.append(client.cmd("EXEC"))
        assert "MAXSIZE" in {reply.code for reply in replies if isinstance(reply, Error)}
        assert isinstance(replies[-1], Error) and client.ok("XLEN", "s") == 0
        assert len(transaction(client, *[("XADD", "s", "*", "n", b"x" * 60000)] * 16)) == 16
    node.stop()


@pytest.mark.slow
def test_a_killed_node_has_all_of_it_or_nothing(start):
    """All processes are killed while EXEC stores 10,000 events: at another moment each time."""
    node = start({"bucket.count": 1})
    count, kills, stored, answered = 10_000, 4, 0, 0
    commands = [("MULTI",), *[("XADD", "s", "*", "n", i) for i in range(count)]]
    with node.client() as client:
        client.pipeline(commands)
        begin = time.monotonic()
        assert len(client.ok("EXEC")) == count
        usual = time.monotonic() - begin
    for kill in range(kills):
        pids = [node.pid, *node.children().values()]
        with node.client() as client:
            client.pipeline(commands)
            client.send("EXEC")
            time.sleep(usual * kill / kills)  # spreads the kills over the time that EXEC takes
            for pid in pids:
                os.kill(pid, signal.SIGKILL)
            try:
                answered += len(client.reply()) == count
            except resp.Closed:
                pass
        node.kill()
        node.start()
        with node.client() as client:
            length = client.ok("XLEN", "s")
            assert length % count == 0 and length >= max(stored, (answered + 1) * count), (kill, length, answered)
            stored = length
            numbers = [int(entry[1][1]) for entry in client.ok("XREVRANGE", "s", "+", "-", "COUNT", count)]
            assert numbers == list(range(count))[::-1]
    assert answered < kills, "each was killed too late"
    node.stop()


@pytest.mark.slow
def test_exec_is_answered_once_whatever_is_killed(start):
    """netd repeats an EXEC whose bucket has died, and the bucket knows what it has stored."""
    node = start({"bucket.count": 1})
    append = ("XADD", "s", "*", "n", 1)
    with node.client() as client:
        number = 0
        for _ in range(10):
            pid = node.child(0)
            for _ in range(50):
                client.send_raw(encoded(append, append, ("XLEN", "s")))
            os.kill(pid, signal.SIGKILL)
            for _ in range(50):
                assert [client.reply() for _ in range(4)] == [b"OK", b"QUEUED", b"QUEUED", b"QUEUED"]
                assert client.reply() == [b"%d-1" % number, b"%d-1" % (number + 1), number + 2]
                number += 2
            node.wait_child_replaced(0, pid)
        assert client.ok("XLEN", "s") == number == 1000
    node.stop()


@pytest.mark.parametrize("count", [1, 4], ids=["one stream", "streams of which one is written"])
@pytest.mark.slow
def test_20_clients_count(node, tagged, count):
    """Each appends the next number, which it knows from what it has read: none is lost or comes twice."""
    streams = [tagged(str(number)) for number in range(count)]

    def add_next(stream, tx):
        number = sum(tx.xlen(watched) for watched in streams)
        tx.multi()
        tx.xadd(stream, {"event_name": "Counted", "payload": number})

    def work(stream):
        with redis.Redis(port=node.port) as r:
            for _ in range(4):
                r.transaction(lambda tx: add_next(stream, tx), *streams)

    workers = [threading.Thread(target=work, args=(streams[i % count],)) for i in range(20)]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()
    with redis.Redis(port=node.port) as r:
        numbers = [int(event[b"payload"]) for stream in streams for _, event in r.xrange(stream)]
    assert sorted(numbers) == list(range(80))


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_pys_pipelines(node, names, protocol):
    """pipeline() is a MULTI: good for reads and appends of any streams."""
    streams = [names() for _ in range(20)]
    with redis.Redis(port=node.port, protocol=protocol, decode_responses=True) as r:
        adds = r.pipeline(transaction=False)
        for stream in streams:
            adds.xadd(stream, {"name": stream})
        assert adds.execute() == ["0-1"] * 20
        reads = r.pipeline()
        for stream in streams:
            reads.xrange(stream).xlen(stream)
        assert reads.execute() == [item for stream in streams for item in ([("0-1", {"name": stream})], 1)]
        both = r.pipeline()
        assert both.xadd(streams[2], {"a": "b"}).xadd(streams[3], {"a": "b"}).execute() == ["1-1", "1-1"]
        with pytest.raises(redis.WatchError):
            with r.pipeline() as tx:
                tx.watch(streams[0])
                r.xadd(streams[0], {"a": "b"})
                tx.multi()
                tx.xadd(streams[0], {"a": "b"}).execute()
        assert r.xlen(streams[0]) == 2 and r.xlen(streams[1]) == 1
