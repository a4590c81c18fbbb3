"""Streams in Redis's own words: XADD, XRANGE, XREAD and the rest, beside the commands with E."""

import select
import threading
import time

import pytest
import redis
from shared.metrics import blocked_clients
from shared.replies import assert_refused as refused
from shared.replies import fields
from support import ids, resp
from support.node import process_rss, wait_for
from support.resp import Error

OWN_FIELDS = [b"event_name", b"payload", b"metadata", b"event_id", b"timestamp"]


# --- fields ---

@pytest.mark.parametrize("protocol", [2, 3])
def test_an_events_fields(node, name, protocol):
    with node.client(protocol) as client:
        assert client.ok("XADD", name, "*", "payload", b"a\0b", "event_name", "Made", "timestamp", 1234) == b"0-1"
        assert client.ok("XADD", name, "1-1", "event_name", "Made", "metadata", "m") == b"1-1"
        first, second = client.ok("XRANGE", name, "-", "+")
        assert first[0] == b"0-1" and second[0] == b"1-1"
        for entry in (first, second):
            assert entry[1][0::2] == OWN_FIELDS
            assert all(type(value) is bytes for value in entry[1])
        event = fields(first)
        assert (event["event_name"], event["payload"], event["metadata"]) == (b"Made", b"a\0b", b"")
        assert event["timestamp"] == b"1234" and len(event["event_id"]) == 36
        assert abs(int(fields(second)["timestamp"]) / 1000 - time.time()) < 60


def test_both_families_see_the_same_events(client, name):
    made = client.ok("EAPPEND", name, "ByE", "PAYLOAD", b"\0\xff", "METADATA", "m")
    event = fields(client.ok("XRANGE", name, "-", "+")[0])
    assert (event["event_name"], event["payload"], event["metadata"]) == (b"ByE", b"\0\xff", b"m")
    assert event["event_id"] == made["event_id"] and int(event["timestamp"]) == made["timestamp"]
    assert client.ok("XADD", name, "*", "event_name", "ByX", "payload", b"\0\xff") == b"1-1"
    events = resp.scan(client.ok("ESCAN", name, "-", "+"))[1]
    assert [(event["stream_version"], event["event_name"]) for event in events] == [(0, b"ByE"), (1, b"ByX")]
    assert events[1]["payload"] == b"\0\xff" and events[1]["partition_key"] == str(ids.default_key(name))


def test_own_fields_come_back_as_they_came(client, name):
    """A plain entry: any fields, in their order, repeated ones and empty ones too."""
    own = [b"b", b"1", b"a", b"\0\r\n\xff", b"b", b"2", b"", b"", b"payload", b"x" * 70_000, b"metadata", b"m"]
    assert client.ok("XADD", name, "*", *own) == b"0-1"
    assert client.ok("XRANGE", name, "-", "+") == [[b"0-1", own]]
    assert client.ok("XREAD", "STREAMS", name, 0) == [(name.encode(), [[b"0-1", own]])]
    event = resp.scan(client.ok("ESCAN", name, "-", "+"))[1][0]
    assert event["event_name"] == b"$entry" and event["payload"] == resp.encode(*own)


def test_a_plain_entry_by_eappend(client, name):
    """It must be what XADD would have written."""
    for payload in (b"", b"x", b"*0\r\n", resp.encode("a"), resp.encode("a", "b") + b"x", b"*2\r\n$1\r\na\r\n:1\r\n"):
        assert isinstance(client.cmd("EAPPEND", name, "$entry", "PAYLOAD", payload), Error), payload
    client.ok("EAPPEND", name, "$entry", "PAYLOAD", resp.encode("a", "b"))
    assert client.ok("XRANGE", name, "-", "+") == [[b"0-1", [b"a", b"b"]]]


@pytest.mark.parametrize("wrong", [("paylaod", "x"), ("event_name", "Made"), ("payload", "a", "payload", "b"),
                                   ("timestamp", "yesterday"), ("stream_id", "x")], ids=lambda wrong: wrong[0])
def test_a_typing_error_stores_nothing(client, name, wrong):
    reply = client.cmd("XADD", name, "*", "event_name", "Made", *wrong)
    assert isinstance(reply, Error) and reply.code == "ERR", reply
    assert client.ok("XLEN", name) == 0 and client.ok("EXISTS", name) == 0


# --- names ---

def test_a_tag_decides_about_the_partition(client, name):
    """Redis Cluster's rule, in both families."""
    tagged, odd = f"invoice-{{{name}}}", f"{{}}{name}"
    client.ok("EAPPEND", tagged, "Made")
    client.ok("XADD", name, "*", "event_name", "Made")
    client.ok("XADD", odd, "*", "event_name", "Made")
    keys = [resp.scan(client.ok("ESCAN", stream, "-", "+"))[1][0]["partition_key"] for stream in (tagged, name, odd)]
    assert keys == [str(ids.default_key(name)), str(ids.default_key(name)), str(ids.default_key(odd))]


def test_a_stream_under_a_partition_key(client, name):
    key = ids.key_for_partition(7, salt=3)
    client.ok("EAPPEND", name, "Made", "PARTITION_KEY", key, "PAYLOAD", "x")
    assert client.ok("XLEN", name) == 0
    assert fields(client.ok("XRANGE", f"{{{key}}}{name}", "-", "+")[0])["payload"] == b"x"
    assert client.ok("XADD", f"{{{key}}}{name}", "1-1", "event_name", "Next") == b"1-1"
    assert client.ok("ESVER", name, "PARTITION_KEY", key) == 1


def test_names_of_the_server(client):
    for append in (("XADD", "$mine", "*", "a", "b"), ("XADD", "$partition-0", "*", "a", "b"), ("EAPPEND", "$mine", "E"),
                   ("EMAPPEND", ids.default_key("x"), "$mine", "E")):
        refused(client.cmd(*append))


# --- many writers ---

def test_one_of_many_gets_the_next_version(node, name):
    """100 clients add the same next event: one does, 99 are told the next ID."""
    clients = [node.client() for _ in range(100)]
    clients[0].ok("XADD", name, "0-1", "event_name", "First")
    for client in clients:
        client.send("XADD", name, "1-1", "event_name", "Second")
    replies = [client.reply() for client in clients]
    errors = [reply for reply in replies if isinstance(reply, Error)]
    assert replies.count(b"1-1") == 1 and len(errors) == 99
    assert {error.text for error in errors} == {
        "WRONGVER The ID specified in XADD is equal or smaller than the target stream top item: the next one is 2-1"}
    assert clients[0].ok("XLEN", name) == 2
    for client in clients:
        client.close()


def test_a_token_names_the_event(client, name):
    add = ("XADD", "order-17", "IDMP", "shop", "t1", "*", "event_name", "Made", "payload", "x")
    first = client.ok(*add)
    number = first.split(b"-")[0]
    event = fields(client.ok("XRANGE", "order-17", number, number)[0])
    assert event["event_id"] == b"bcdd844f-2817-8783-8d8d-2987fb548607"
    assert client.ok(*add) == first
    refused(client.cmd(*add[:-1], "other"), "EXISTS ")
    assert client.ok("XADD", "order-17", "IDMP", "shop", "t2", *add[5:]) != first
    assert client.ok("XADD", name, "IDMP", "shop", "t1", *add[5:]) == b"0-1"


def test_a_token_in_both_families(client, name):
    """IDEMPOTENCY_KEY t and IDMP "" t are the same event."""
    made = client.ok("EAPPEND", name, "Made", "PAYLOAD", "x", "IDEMPOTENCY_KEY", "t")
    assert client.ok("XADD", name, "IDMP", "", "t", "*", "event_name", "Made", "payload", "x") == b"0-1"
    again = client.ok("EAPPEND", name, "Made", "PAYLOAD", "x", "IDEMPOTENCY_KEY", "t")
    assert again["event_id"] == made["event_id"] and again["stream_version"] == 0
    refused(client.cmd("EAPPEND", name, "Made", "PAYLOAD", "y", "IDEMPOTENCY_KEY", "t"), "EXISTS ")
    refused(client.cmd("XADD", name, "IDMP", "", "t", "*", "event_name", "Made", "payload", "y"), "EXISTS ")
    assert client.ok("XLEN", name) == 1
    key = ids.default_key(name)
    both = ("EMAPPEND", key, name, "A", "IDEMPOTENCY_KEY", "m", name, "B", "IDEMPOTENCY_KEY", "m")
    events = client.ok(*both)["events"]
    assert [event["stream_version"] for event in events] == [1, 2]
    assert client.ok(*both)["events"] == events and client.ok("XLEN", name) == 3


@pytest.mark.parametrize("token", [b"", b"x" * 256], ids=len)
def test_a_tokens_length(client, name, token):
    refused(client.cmd("XADD", name, "IDMP", "p", token, "*", "a", "b"), "ERR ")
    refused(client.cmd("EAPPEND", name, "E", "IDEMPOTENCY_KEY", token))
    assert client.ok("XADD", name, "IDMP", "p", b"\0" * 255, "*", "a", "b") == b"0-1"


@pytest.mark.slow
def test_a_token_is_stored_once_whatever_fails(start):
    """Several clients send one XADD 1,000 times while netd and the bucket are killed: one event, always the same ID."""
    node = start({"bucket.count": 1})
    answers, left = [], threading.Semaphore(1000)

    def send():
        while left.acquire(blocking=False):
            try:
                with node.client(None) as client:
                    answers.append(client.cmd("XADD", "s", "IDMP", "shop", "t", "*", "event_name", "Made"))
            except (OSError, resp.Closed, TimeoutError):
                left.release()

    with node.client() as client:
        client.ok("XADD", "s", "*", "event_name", "First")
    clients = [threading.Thread(target=send) for _ in range(4)]
    for client in clients:
        client.start()
    for kill in range(8):
        wait_for("further answers", lambda: len(answers) > 100 * kill)
        which = ("netd", 0)[kill % 2]
        node.wait_child_replaced(which, node.kill_child(which))
    for client in clients:
        client.join()
    errors = {answer.code for answer in answers if isinstance(answer, Error)}
    assert errors <= {"TIMEOUT", "TRYAGAIN", "CLUSTERDOWN"}, errors
    assert {answer for answer in answers if not isinstance(answer, Error)} == {b"1-1"}
    with node.client() as client:
        assert client.ok("XLEN", "s") == 2
    node.stop()


# --- long replies ---

@pytest.mark.slow
def test_a_long_reply_comes_whole(start, memory_counts):
    """XRANGE is never cut, and netd keeps only a part of the reply, however slowly it is read."""
    node = start({"bucket.count": 1, "network.output_buffer_bytes": 4 << 20, "network.reply_bytes": 1 << 20})
    count, payload = 256, b"x" * (256 << 10)
    with node.client(rcvbuf=65536) as client:
        for at in range(0, count, 16):
            client.pipeline([("XADD", "s", "*", "event_name", "E", "payload", payload)] * 16)
        netd = node.child("netd")
        before = most = process_rss(netd)
        client.send("XRANGE", "s", "-", "+")
        client.send("PING")
        parser, entries = resp.Parser(), None
        while entries is None:
            data = client.sock.recv(1 << 20)
            assert data, "closed in the middle"
            parser.feed(data)
            entries = parser.next()[1]
            most = max(most, process_rss(netd))
        assert [entry[0] for entry in entries] == [b"%d-1" % i for i in range(count)]
        assert all(fields(entry)["payload"] == payload for entry in entries)
        assert most - before < 32 << 20 or not memory_counts, f"{(most - before) >> 20} MiB for 64 MiB"
        client.parser = parser
        assert client.reply() == b"PONG"
        backwards = client.ok("XREVRANGE", "s", "+", "-", "COUNT", count - 1)
        assert backwards == entries[:0:-1]
        assert client.ok("XREAD", "STREAMS", "s", 0) == [(b"s", entries)]
        assert client.ok("XREAD", "COUNT", 100, "STREAMS", "s", "9-1") == [(b"s", entries[10:110])]
    node.stop()


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [2, 3])
def test_xread_of_several_long_streams_comes_whole(start, memory_counts, protocol):
    """Long and short ones, more of them than are read at a time, and some without events."""
    node = start({"bucket.count": 2, "network.reply_bytes": 1 << 20})
    names, payload = [b"s%d" % number for number in range(60)], b"x" * (100 << 10)
    lengths = {name: (0, 1, 3, 40)[number % 4] for number, name in enumerate(names)}
    with node.client(protocol) as client, node.client() as writer:
        for name, length in lengths.items():
            writer.pipeline([("XADD", name, "*", "event_name", name, "payload", payload)] * length)
        netd = node.child("netd")
        before = process_rss(netd)
        client.send("XREAD", "STREAMS", *names, *["0"] * 57, "$", "+", "1-1")
        client.send("XREAD", "COUNT", 2, "STREAMS", *names[:8], *["0"] * 8)
        first, second = ([list(pair) for pair in client.reply()] for _ in range(2))
        most = process_rss(netd)
        lengths |= {names[57]: 0, names[59]: 38}
        expected = {name: length for name, length in lengths.items() if length}
        assert {name: len(entries) for name, entries in first} == expected | {names[58]: 1}
        assert [name for name, _ in first] == list(expected)
        for name, entries in first:
            assert {fields(entry)["event_name"] for entry in entries} == {name}
        assert [entry[0] for entry in first[2][1]] == [b"%d-1" % version for version in range(40)]
        assert {name: len(entries) for name, entries in second} == {name: min(2, lengths[name]) for name in names[:8]
                                                                    if lengths[name]}
        assert most - before < 40 << 20 or not memory_counts, f"{(most - before) >> 20} MiB for 60 MiB"
        refused(client.pipeline([("MULTI",), ("XREAD", "STREAMS", *names[:32], *["0"] * 32), ("EXEC",)])[-1][0],
                "MAXSIZE ")
    node.stop()


@pytest.mark.slow
def test_what_is_asked_beside_a_long_reply(start):
    """Commands that come while a long reply leaves are answered behind it, not within."""
    node = start({"bucket.count": 1})
    with node.client() as writer:
        for _ in range(8):
            writer.pipeline([("XADD", "long", "*", "event_name", "Long", "payload", b"x" * (256 << 10))] * 16)
        writer.ok("XADD", "short", "*", "event_name", "Short")
    with node.client(rcvbuf=65536) as client:
        client.send("XRANGE", "long", "-", "+")
        wait_for("the reply begins", lambda: select.select([client.sock], [], [], 0)[0])
        for command in ("XRANGE", "short", "-", "+"), ("ESCAN", "short", "-", "+"), ("XLEN", "short"):
            client.send(*command)
        wait_for("they are read", lambda: b" cmd=XLEN " in clients_but_one(node))
        assert {fields(entry)["event_name"] for entry in client.reply()} == {b"Long"}
        assert [fields(entry)["event_name"] for entry in client.reply()] == [b"Short"]
        assert len(resp.scan(client.reply())[1]) == 1 and client.reply() == 1
    node.stop()


def clients_but_one(node):
    with node.client() as client:
        return client.ok("CLIENT", "LIST")


# --- redis-py's methods ---

@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_pys_methods(node, name, protocol):
    r = redis.Redis(port=node.port, protocol=protocol, decode_responses=True)
    assert r.xadd(name, {"event_name": "Made", "payload": "é"}) == "0-1"
    assert r.xadd(name, {"event_name": "Changed"}, id="1-1") == "1-1"
    with pytest.raises(redis.ResponseError, match="WRONGVER"):
        r.xadd(name, {"event_name": "Changed"}, id="1-1")
    assert r.xadd(name + "x", {"a": "b"}, nomkstream=True) is None
    assert [(number, event["event_name"]) for number, event in r.xrange(name)] == [("0-1", "Made"), ("1-1", "Changed")]
    assert r.xrevrange(name, count=1)[0][0] == "1-1" and r.xlen(name) == 2
    news = r.xread({name: "0-1"}, count=5, block=1000)
    events = news[name][0] if isinstance(news, dict) else news[0][1]
    assert [number for number, _ in events] == ["1-1"]
    about = r.xinfo_stream(name)
    assert about["length"] == 2 and about["last-generated-id"] == "1-1" and about["groups"] == 0
    assert r.xinfo_groups(name) == []
    r.close()


# --- ESCAN's additions ---

def test_escan_with_chosen_fields(client, name):
    for i in range(3):
        client.ok("EAPPEND", name, "E", "PAYLOAD", i)
    reply = client.ok("ESCAN", name, "-", "+", "COUNT", 2, "FIELDS", 3, "payload", "stream_version", "event_name")
    assert reply["has_more"] is True and reply["events"] == [[b"0", 0, b"E"], [b"1", 1, b"E"]]
    partition = ids.partition_of(ids.default_key(name))
    event = client.ok("EPSCAN", partition, "+", "-", "COUNT", 1, "FIELDS", 2, "stream_id", "partition_id")["events"][0]
    assert event == [name.encode(), partition]
    for wrong in ((1, "no_such_field"), (0,), (2, "payload"), ("x", "payload")):
        assert isinstance(client.cmd("ESCAN", name, "-", "+", "FIELDS", *wrong), Error), wrong


def test_escan_backwards_from_a_version(client, name):
    client.pipeline([("EAPPEND", name, "E")] * 5)
    versions = [event["stream_version"] for event in resp.scan(client.ok("ESCAN", name, 3, "-"))[1]]
    assert versions == [3, 2, 1, 0]
    assert resp.scan(client.ok("ESCAN", name, 3, 1)) == (False, [])


@pytest.mark.parametrize("scan", ["ESCAN", "EPSCAN"])
def test_escan_waits(node, name, scan):
    """An empty range with BLOCK is answered with its first event."""
    with node.client() as reader, node.client() as writer:
        place = name if scan == "ESCAN" else ids.partition_of(ids.default_key(name))
        last = reader.ok("EPSEQ", place) if scan == "EPSCAN" else None
        start = 0 if last is None else last + 1
        assert resp.scan(reader.ok(scan, place, start, "+", "BLOCK", 1)) == (False, [])
        reader.send(scan, place, start, "+", "BLOCK", 0)
        wait_for("it blocks", lambda: blocked_clients(node))
        writer.ok("EAPPEND", name, "Awaited")
        assert [event["event_name"] for event in resp.scan(reader.reply())[1]] == [b"Awaited"]
