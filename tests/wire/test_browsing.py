"""What tools ask that show the keys of a Redis: SCAN, TYPE, DBSIZE, INFO and so on."""

import subprocess
import threading

import pytest
import redis
from shared.replies import fields
from support import ids, resp
from support.resp import as_dict


def scanned(client, *options):
    """All keys that SCAN gives, in its order."""
    keys, cursor = [], b"0"
    while True:
        cursor, page = client.ok("SCAN", cursor, *options)
        keys += page
        assert int(cursor) < 1 << 53, "JavaScript keeps cursors as numbers"
        if cursor == b"0":
            return keys


@pytest.fixture(scope="module")
def shop(start):
    """A node with 232 streams: 100 orders, 100 carts, 32 of one name under partition keys of their own."""
    node = start()
    with node.client() as client:
        for i in range(100):
            client.ok("XADD", f"order-{i}", "*", "event_name", "Placed")
            client.ok("EAPPEND", f"cart:{i}", "Filled")
        for partition in range(32):
            client.ok("EAPPEND", "own", "Made", "PARTITION_KEY", ids.key_for_partition(partition, salt=partition))
    yield node
    node.stop()


def test_scan_gives_each_stream_once(shop):
    own = [f"{{{ids.key_for_partition(partition, salt=partition)}}}own" for partition in range(32)]
    wanted = {*own, *(f"order-{i}" for i in range(100)), *(f"cart:{i}" for i in range(100))}
    with shop.client() as client:
        for options in ((), ("COUNT", 1), ("COUNT", 1000), ("TYPE", "stream"), ("MATCH", "*", "COUNT", 7)):
            keys = [key.decode() for key in scanned(client, *options)]
            assert len(keys) == 232 and set(keys) == wanted, options
        cursor, page = client.ok("SCAN", 0, "COUNT", 250)
        assert cursor == b"0" and len(page) == 232
        assert client.ok("DBSIZE") == 232
        assert client.ok("INFO", "keyspace") == b"# Keyspace\r\ndb0:keys=232,expires=0,avg_ttl=0\r\n"
        assert fields(client.ok("XRANGE", own[5], "-", "+")[0])["event_name"] == b"Made"


@pytest.mark.parametrize("pattern, count", [
    ("order-*", 100), ("order-?", 10), ("order-[1-3]", 3), ("order-[^1-3]", 7), ("order-1*", 11), ("order-17", 1),
    ("Order-17", 0), ("order\\-17", 1), ("*own", 32), ("own", 0), ("", 0), ("*a*:*", 100)])
def test_scan_with_a_pattern(shop, pattern, count):
    with shop.client() as client:
        assert len(scanned(client, "MATCH", pattern)) == count
        assert scanned(client, "MATCH", pattern, "TYPE", "hash") == []


def test_a_cursor_holds_at_any_connection(shop):
    keys, cursor = [], 0
    while True:
        with shop.client(None) as client:
            cursor, page = client.ok("SCAN", cursor, "COUNT", 50)
        keys += page
        if cursor == b"0":
            break
    assert len(keys) == len(set(keys)) == 232


@pytest.mark.slow
def test_redis_cli_scans_while_streams_are_added(start):
    """Each stream that was there is printed, though segments are sealed and buckets are killed meanwhile."""
    node = start({"bucket.count": 2, "segment.size_bytes": 131072})
    with node.client() as client:
        for at in range(0, 3000, 500):
            client.pipeline([("XADD", f"old-{i}", "*", "event_name", "E", "payload", b"x" * 100)
                             for i in range(at, at + 500)])
    ended = threading.Event()

    def add():
        with node.client() as client:
            number = 0
            while not ended.is_set():
                client.pipeline([("XADD", f"new-{number + i}", "*", "event_name", "E") for i in range(50)])
                number += 50

    adding = threading.Thread(target=add)
    adding.start()
    try:
        for bucket in (0, 1, None):
            with subprocess.Popen(["redis-cli", "-p", str(node.port), "--scan"], text=True,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as scan:
                lines = [scan.stdout.readline() for _ in range(500)]
                if bucket is not None:
                    node.wait_child_replaced(bucket, node.kill_child(bucket))
                lines += scan.stdout.readlines()
            assert scan.returncode == 0, lines[-1]
            names = [line.strip() for line in lines]
            assert {name for name in names if not name.startswith("new-")} == {f"old-{i}" for i in range(3000)}
    finally:
        ended.set()
        adding.join()
    node.stop()


def test_dbsize_counts_streams(client, names):
    before = client.ok("DBSIZE")
    first, second = names(), names()
    for stream in (first, first, second):
        client.ok("XADD", stream, "*", "a", "b")
    assert client.ok("DBSIZE") == before + 2


# --- what each tool sends when it opens a server and a stream ---

TOOLS = {
    "RedisInsight": [
        ("INFO",), ("INFO", "server", "clients", "memory"), ("DBSIZE",), ("CONFIG", "GET", "databases"),
        ("CLIENT", "LIST"), ("CLIENT", "SETNAME", "redisinsight"), ("SCAN", "0", "MATCH", "*", "COUNT", "10000"),
        ("SCAN", "0", "MATCH", "{name}", "COUNT", "10000", "TYPE", "stream"), ("EXISTS", "{name}"), ("TYPE", "{name}"),
        ("TTL", "{name}"), ("MEMORY", "USAGE", "{name}", "SAMPLES", "0"), ("XINFO", "STREAM", "{name}"),
        ("XLEN", "{name}"), ("XRANGE", "{name}", "-", "+", "COUNT", "1"),
        ("XREVRANGE", "{name}", "+", "-", "COUNT", "1"), ("XREVRANGE", "{name}", "+", "-", "COUNT", "500"),
        ("XINFO", "GROUPS", "{name}")],
    "Another Redis Desktop Manager": [
        ("INFO",), ("SELECT", "0"), ("SCAN", "0", "MATCH", "*", "COUNT", "500"), ("EXISTS", "{name}"),
        ("TYPE", "{name}"), ("TTL", "{name}"), ("XLEN", "{name}"), ("XREVRANGE", "{name}", "+", "-", "COUNT", "200"),
        ("XINFO", "GROUPS", "{name}")],
    "redis-commander": [
        ("COMMAND",), ("INFO",), ("INFO", "cluster"), ("SCAN", "0", "MATCH", "*", "COUNT", "100"), ("TYPE", "{name}"),
        ("TTL", "{name}"), ("XLEN", "{name}"), ("XRANGE", "{name}", "-", "+", "COUNT", "100")],
    "iredis": [
        ("INFO",), ("TYPE", "{name}"), ("TTL", "{name}"), ("OBJECT", "ENCODING", "{name}"),
        ("MEMORY", "USAGE", "{name}"), ("XINFO", "STREAM", "{name}"), ("XRANGE", "{name}", "-", "+", "COUNT", "20")],
    "redis-cli": [
        ("COMMAND", "DOCS"), ("COMMAND",), ("SCAN", "0"), ("TYPE", "{name}"), ("MEMORY", "USAGE", "{name}"),
        ("XLEN", "{name}")],
}


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("tool", TOOLS)
def test_tools(node, name, tool, protocol):
    """A tool's commands are answered, and show a stand-alone Redis with the stream."""
    with node.client(protocol) as client:
        client.ok("XADD", name, "*", "event_name", "Made", "payload", "x")
        replies = {}
        for command in TOOLS[tool]:
            replies[command] = client.ok(*(word.replace("{name}", name) for word in command))
    found = {command[0]: reply for command, reply in replies.items()}
    assert found["TYPE"] == b"stream" and found.get("TTL", -1) == -1 and found.get("XLEN", 1) == 1
    assert found.get("EXISTS", 1) == 1 and found.get("OBJECT", b"stream") == b"stream"
    for command in ("XRANGE", "XREVRANGE"):
        assert command not in found or fields(found[command][0])["payload"] == b"x"
    if ("INFO",) in replies:
        info = replies["INFO",].decode().split("\r\n")
        assert {"redis_mode:standalone", "redis_version:7.0.0", "cluster_enabled:0", "blocked_clients:0"} <= set(info)


def test_commands_say_where_their_keys_are(client):
    """As Redis does; clients of clusters and proxies ask for it."""
    places = {"XADD": (1, 1, 1), "XRANGE": (1, 1, 1), "XREVRANGE": (1, 1, 1), "XLEN": (1, 1, 1), "TYPE": (1, 1, 1),
              "TTL": (1, 1, 1), "WATCH": (1, -1, 1), "EXISTS": (1, -1, 1), "XREAD": (0, 0, 0), "MULTI": (0, 0, 0)}
    for name, reply in zip(places, client.ok("COMMAND", "INFO", *places)):
        assert reply[0] == name.lower().encode() and tuple(reply[3:6]) == places[name], reply


def test_all_commands_are_explained(client):
    words = ["XADD", "XRANGE", "XREVRANGE", "XREAD", "XLEN", "XINFO", "MULTI", "EXEC", "DISCARD", "WATCH", "UNWATCH",
             "SCAN", "TYPE", "EXISTS", "TTL", "OBJECT", "MEMORY", "DBSIZE"]
    docs = as_dict(client.ok("COMMAND", "DOCS", *words))
    assert list(docs) == [word.lower() for word in words]
    assert all(as_dict(about)["summary"] for about in docs.values())
    listed = "\n".join(line.decode() for line in client.ok("HELP"))
    assert all(word in listed for word in words)


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_pys_methods(node, name, protocol):
    with redis.Redis(port=node.port, protocol=protocol, decode_responses=True) as r:
        r.xadd(name, {"a": "b"})
        assert list(r.scan_iter(match=name)) == [name] and name in set(r.scan_iter(count=1000, _type="stream"))
        assert r.type(name) == "stream" and r.exists(name, name + "x") == 1
        assert (r.ttl(name), r.ttl(name + "x")) == (-1, -2)
        assert r.object("encoding", name) == "stream" and r.memory_usage(name) is None
        assert r.config_get("databases") == {"databases": "1"}
        assert r.info("clients")["blocked_clients"] == 0 and r.info("keyspace")["db0"]["keys"] == r.dbsize()
        with pytest.raises(redis.ResponseError, match="matches none of deletion.streams"):
            r.delete(name)


def test_a_client_of_the_first_rust_version(node, name):
    """redis-rs names itself and says no HELLO: then the E commands answer in RESP3, and all others in RESP2."""
    with node.client(None) as client:
        client.ok("CLIENT", "SETINFO", "LIB-NAME", "redis-rs")
        assert isinstance(client.ok("EAPPEND", name, "E"), resp.Map)
        reply = client.ok("XREAD", "STREAMS", name, 0)
        assert type(reply) is list and type(reply[0]) is list and reply[0][0] == name.encode()
        assert type(client.ok("XINFO", "STREAM", name)) is list
        assert isinstance(client.ok("ESCAN", name, "-", "+"), resp.Map)
