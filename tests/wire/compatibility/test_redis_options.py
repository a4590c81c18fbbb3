"""Tests options of Redis's commands: those here work, or are refused with a way forward and listed in
docs/reference/redis.md.

`name` is an unused stream, and the entry id `N-1` is its version N. Keys that begin with `$` are virtual: `$ce-X` has
the streams `X-...`, `$partition-N` one partition, and `$all` all events."""

import time
import uuid
from pathlib import Path

import pytest
import redis
from support.node import ROOT, wait_for
from support.resp import Error, as_dict

PAGE = Path(ROOT, "docs", "reference", "redis.md").read_text(encoding="utf-8")


@pytest.fixture(scope="module")
def node(start):
    with start({"deletion.streams": "*", "network.reply_bytes": 1 << 20}) as made:
        yield made


def full(client, key, *options):
    return as_dict(client.ok("XINFO", "STREAM", key, "FULL", *options))


def consumers(client, key):
    return {row["name"]: row for row in map(as_dict, client.ok("XINFO", "CONSUMERS", key, "g"))}


@pytest.mark.parametrize(("command", "word", "advice"), [
    ("XADD s IDMPAUTO p * a b", "IDMPAUTO", "use IDMP"), ("XCFGSET s IDMP-DURATION 1", "XCFGSET", "never expires"),
    *((f"XCLAIM s g c 0 0-1 {word} 1", word, "XNACK") for word in ("IDLE", "TIME", "RETRYCOUNT", "FORCE", "LASTID")),
    *((f"XNACK s g FAIL IDS 1 0-1 {word}", word, "SILENT") for word in ("RETRYCOUNT", "FORCE")),
    ("SENTINEL FAILOVER sierradb", "FAILOVER", "automatic"), ("CLIENT PAUSE 1", "PAUSE", "KILL"),
    ("CLIENT KILL MAXAGE 1", "MAXAGE", "ADDR"), ("CLIENT REPLY SKIP", "SKIP", "ON"),
    ("COMMAND GETKEYS XLEN s", "GETKEYS", "INFO"), ("CONFIG SET a b", "SET", "restart"),
    ("ACL GETUSER a", "GETUSER", "ACL HELP"), ("MEMORY STATS", "STATS", "MEMORY HELP"),
    ("OBJECT FREQ s", "FREQ", "OBJECT HELP"),
])
def test_a_refusal_names_a_way(client, command, word, advice):
    reply = client.cmd(*command.split())
    assert isinstance(reply, Error) and advice in reply.text, reply
    assert word in PAGE.partition("## What differs from Redis")[2]


@pytest.mark.parametrize("option", ["KEEPREF", "delref"])
def test_references_change_nothing(client, name, option):
    for _ in range(4):
        client.ok("XADD", name, option, "*", "a", "b")
    assert client.ok("XADD", name, option, "MAXLEN", 4, "*", "a", "b") == b"4-1"
    assert client.ok("XTRIM", name, "MAXLEN", 3, option) == 1
    assert client.ok("XTRIM", name, option, "MINID", 4) == 2
    assert "trimming strategy" in client.cmd("XTRIM", name, option, option).text


def test_the_word_size(client):
    assert b"\r\narch_bits:64\r\n" in client.ok("INFO", "server")


def test_a_uuid_as_a_hash_tag(client, name):
    """`{UUID}name` sets the partition key. Two of 33 keys share one of the 32 partitions, where a name has one key."""
    replies = [client.cmd("XADD", f"{{{uuid.uuid4()}}}{name}", "*", "a", "b") for _ in range(33)]
    refusals = [reply.text for reply in replies if isinstance(reply, Error)]
    assert refusals and all(text.endswith("as in name{UUID}") for text in refusals)
    assert {client.ok("XADD", f"{name}{{{uuid.uuid4()}}}", "*", "a", "b") for _ in range(33)} == {b"0-1"}


@pytest.mark.parametrize("kind", ["stream", "category"])
def test_inactive_counts_from_the_last_delivery(client, name, kind):
    stream = name.replace("-", "") + "-1"
    key = stream if kind == "stream" else "$ce-" + stream[:-2]
    client.ok("XADD", stream, "*", "a", "b")
    client.ok("XGROUP", "CREATE", key, "g", 0)

    def poll():
        for consumer in "ann", "bob":
            client.ok("XREADGROUP", "GROUP", "g", consumer, "STREAMS", key, ">")
        return consumers(client, key)

    wait_for("ann to be inactive, not idle", lambda: (ann := poll()[b"ann"])["inactive"] > ann["idle"] + 20)
    assert poll()[b"bob"]["inactive"] == -1
    [[pending, *_]] = client.ok("XPENDING", key, "g", "-", "+", 1)
    client.ok("XCLAIM", key, "g", "bob", 0, pending)
    after = consumers(client, key)
    assert 0 <= after[b"bob"]["inactive"] < after[b"ann"]["inactive"]


@pytest.mark.parametrize("protocol", [2, 3])
def test_a_stream_in_full(node, name, protocol):
    """The stream keeps versions 2 to 19, of which ann gets 12 and bob 2. As in Redis, FULL lists 10 of each kind unless
    COUNT says otherwise."""
    began_ms = time.time() * 1000 - 1000
    with node.client(protocol) as client:
        for number in range(20):
            client.ok("XADD", name, "MAXLEN", 18, "*", "n", number)
        for group in "g", "unused":
            client.ok("XGROUP", "CREATE", name, group, 0)
        for consumer, count in ("ann", 12), ("bob", 2):
            client.ok("XREADGROUP", "GROUP", "g", consumer, "COUNT", count, "STREAMS", name, ">")
        client.ok("XGROUP", "CREATECONSUMER", name, "g", "cat")
        info = full(client, name)
        assert (info["length"], info["entries-added"], info["recorded-first-entry-id"]) == (18, 20, b"2-1")
        assert info["entries"] == client.ok("XRANGE", name, "-", "+", "COUNT", 10)
        group, unused = map(as_dict, info["groups"])
        assert (unused["name"], unused["pending"], unused["consumers"]) == (b"unused", [], [])
        assert (group["last-delivered-id"], group["lag"], group["pel-count"]) == (b"15-1", 4, 14)
        assert [(id, who, count) for id, who, _, count in group["pending"]] == \
            [(b"%d-1" % number, b"ann", 1) for number in range(2, 12)]
        ann, bob, cat = map(as_dict, group["consumers"])
        assert [(row["pel-count"], len(row["pending"])) for row in (ann, bob, cat)] == [(12, 10), (2, 2), (0, 0)]
        assert [(id, count) for id, _, count in bob["pending"]] == [(b"14-1", 1), (b"15-1", 1)]
        for moment in bob["seen-time"], bob["active-time"], bob["pending"][0][1], group["pending"][0][2]:
            assert began_ms < moment < time.time() * 1000 + 1000
        assert cat["active-time"] == -1
        assert len(as_dict(full(client, name, "COUNT", 0)["groups"][0])["pending"]) == 14
        *_, [queued] = client.pipeline([("MULTI",), ("XINFO", "STREAM", name, "FULL"), ("EXEC",)])
        assert as_dict(queued)["entries"] == info["entries"]
    with redis.Redis(port=node.port, protocol=protocol) as db:
        assert len(db.xinfo_stream(name, full=True)["groups"]) == 2


def test_other_keys_in_full(client, name):
    client.ok("XGROUP", "CREATE", name, "g", "$", "MKSTREAM")
    info = full(client, name)
    assert (info["length"], info["entries"], len(info["groups"])) == (0, [], 1)
    key = f"$partition-{client.ok('EAPPEND', name, 'E')['partition_id']}"
    assert full(client, key, "COUNT", 1)["entries"] == client.ok("XRANGE", key, "-", "+", "COUNT", 1)
    assert "is read by groups" in client.cmd("XINFO", "STREAM", "$all", "FULL").text
    assert client.cmd("XINFO", "STREAM", f"{name}-none", "FULL").text == "ERR no such key"


def test_a_long_stream_in_full(node, client, name):
    """All 12 events exceed this node's network.reply_bytes, but 10 don't."""
    for _ in range(12):
        client.ok("XADD", name, "*", "a", "x" * 100_000)
    assert [id for id, _ in full(client, name)["entries"]] == [b"%d-1" % number for number in range(10)]
    refusal = client.cmd("XINFO", "STREAM", name, "FULL", "COUNT", 0)
    assert refusal.code == "MAXSIZE" and "network.reply_bytes" in refusal.text
