"""What clients send on connecting and beside the store's commands: CLIENT, COMMAND, INFO, AUTH, RESET, ..."""

import os
import re
import signal
import time

import pytest

from support import resp
from support.node import freeze, process_stat, wait_for
from support.resp import Error, Map, Simple
from support.timing import DEADLINE_S, quickest


def test_ping_echo(client):
    assert type(client.cmd("PING")) is Simple
    assert client.cmd("PING", "x\r\ny") == b"x\r\ny"
    assert client.cmd("ECHO", b"\x00\xff") == b"\x00\xff"
    assert client.cmd("ECHO").code in ("INVALIDARG", "ERR")
    assert client.cmd("PING", "a", "b").code in ("INVALIDARG", "ERR")


def test_client_family(node):
    with node.client() as client, node.client() as other:
        assert client.cmd("CLIENT", "GETNAME") in (None, b"")
        assert client.cmd("CLIENT", "SETNAME", "tester") == b"OK"
        assert client.cmd("CLIENT", "GETNAME") == b"tester"
        assert isinstance(client.cmd("CLIENT", "SETNAME", "with space"), Error)
        assert client.cmd("CLIENT", "SETINFO", "LIB-VER", "1.2") == b"OK"
        assert client.cmd("CLIENT", "NO-EVICT", "on") == b"OK"
        mine = client.ok("CLIENT", "ID")
        theirs = other.ok("CLIENT", "ID")
        assert isinstance(mine, int) and isinstance(theirs, int) and mine != theirs
        info = client.ok("CLIENT", "INFO").decode()
        assert f"id={mine} " in info and "name=tester" in info and "addr=127.0.0.1:" in info
        listed = client.ok("CLIENT", "LIST").decode()
        assert f"id={mine} " in listed and f"id={theirs} " in listed
        assert client.cmd("CLIENT", "KILL", "ID", theirs) == 1
        assert other.closed()
        assert isinstance(client.cmd("CLIENT", "NONSENSE"), Error)
        assert isinstance(client.cmd("CLIENT"), Error)
        assert client.ok("PING") == b"PONG"


def test_client_kill_by_address(node):
    with node.client() as client, node.client() as other:
        host, port = other.sock.getsockname()
        assert client.cmd("CLIENT", "KILL", f"{host}:{port}") == b"OK"
        assert other.closed()
        assert client.cmd("CLIENT", "KILL", "TYPE", "pubsub") == 0
        assert client.cmd("CLIENT", "KILL", "TYPE", "replica") == 0
        assert client.cmd("CLIENT", "KILL", "USER", "nobody") == 0
        assert client.ok("CLIENT", "LIST", "TYPE", "pubsub") == b""
        assert client.ok("CLIENT", "LIST", "TYPE", "normal").count(b"id=") >= 1
        assert isinstance(client.cmd("CLIENT", "KILL", "TYPE", "odd"), Error)
        assert isinstance(client.cmd("CLIENT", "KILL", "127.0.0.1:1"), Error)


def test_command_family(client):
    count = client.ok("COMMAND", "COUNT")
    listed = client.ok("COMMAND")
    assert isinstance(count, int) and count >= 13 and len(listed) == count
    names = {entry[0].lower() for entry in listed}
    assert {b"eappend", b"emappend", b"eget", b"escan", b"epscan", b"esver", b"epseq", b"esub", b"epsub",
            b"eack", b"eunsub", b"hello", b"ping", b"info"} <= names
    info = client.ok("COMMAND", "INFO", "EAPPEND", "NOPE")
    assert len(info) == 2 and info[0][0].lower() == b"eappend" and info[1] in (None, resp.NULL_ARRAY)
    assert isinstance(client.ok("COMMAND", "DOCS"), Map)
    docs = resp.as_dict(client.ok("COMMAND", "DOCS", "eappend"))
    assert list(docs) == ["eappend"] and b"summary" in docs["eappend"].keys()


def test_config_get(client):
    assert resp.as_dict(client.ok("CONFIG", "GET", "append.strict_versioning")) in (
        {"append.strict_versioning": b"false"}, {"append.strict_versioning": b"no"})
    buckets = resp.as_dict(client.ok("CONFIG", "GET", "bucket.*"))
    assert buckets["bucket.count"] == b"4"
    everything = resp.as_dict(client.ok("CONFIG", "GET", "*"))
    assert len(everything) > 20 and "segment.size_bytes" in everything
    assert resp.as_dict(client.ok("CONFIG", "GET", "no.such.key")) == {}
    # redis-benchmark asks for these two.
    assert not isinstance(client.cmd("CONFIG", "GET", "save"), Error)
    assert not isinstance(client.cmd("CONFIG", "GET", "appendonly"), Error)
    assert isinstance(client.cmd("CONFIG"), Error)


def test_password_is_not_shown(start):
    cluster_secret = "what all nodes share and nobody else"
    node = start({"network.password": "very-secret", "bucket.count": 1, "cluster.secret": cluster_secret},
                 password="very-secret")
    with node.client() as client:
        for command in (("EAPPEND", "s", "E", "EXPECTED_VERSION", "empty"), ("ESVER", "s"),
                        ("EPSUB", "*"), ("INFO",), ("CONFIG", "GET", "*"), ("CLIENT", "LIST"), ("COMMAND",)):
            assert client.cmd(*command).code == "NOAUTH", command
        assert client.cmd("AUTH", "wrong").code == "WRONGPASS"
        assert client.cmd("AUTH", "default", "wrong").code == "WRONGPASS"
        assert client.cmd("AUTH", "somebody", "very-secret").code == "WRONGPASS"
        assert client.cmd("HELLO", 3).code == "NOAUTH"
        assert client.cmd("HELLO", 3, "AUTH", "default", "wrong").code == "WRONGPASS"
        assert client.cmd("ESVER", "s").code == "NOAUTH"
        assert client.cmd("AUTH", "very-secret") == b"OK"
        assert client.cmd("ESVER", "s") is None
        client.ok("RESET")
        assert client.cmd("ESVER", "s").code == "NOAUTH"
        client.ok("HELLO", 3, "AUTH", "default", "very-secret")
        assert client.cmd("ESVER", "s") is None
        shown = resp.as_dict(client.ok("CONFIG", "GET", "*"))
        for secret in (b"very-secret", cluster_secret.encode()):
            assert secret not in b" ".join(shown.values())
            assert secret not in client.ok("INFO")
        assert shown["cluster.secret"] == shown["network.password"] == b"(hidden)"
    with node.client() as client:
        assert client.ok("AUTH", "default", "very-secret") == b"OK"
        assert client.ok("PING") == b"PONG"
    with node.client() as client:
        client.send_raw(b"*1000\r\n$500000\r\n")
        reply = client.reply()
        assert isinstance(reply, Error), "limits are small before AUTH"
    for secret in ("very-secret", cluster_secret):
        assert secret not in node.log_text()
        assert not any(secret in " ".join(argv) for argv in command_lines(node))
    node.stop()


def command_lines(node):
    from support.node import process_argv

    return [process_argv(pid) for pid in [node.pid, *node.children().values()]]


def test_auth_without_password(client):
    """As in Redis, AUTH on a server without a password says so and does no harm."""
    reply = client.cmd("AUTH", "x")
    assert reply == b"OK" or (isinstance(reply, Error) and reply.code in ("ERR", "WRONGPASS", "INVALIDARG"))
    assert client.ok("PING") == b"PONG"


def test_select(client):
    assert client.cmd("SELECT", 0) == b"OK"
    assert isinstance(client.cmd("SELECT", 1), Error)
    assert isinstance(client.cmd("SELECT", "x"), Error)
    assert isinstance(client.cmd("SELECT"), Error)


@pytest.mark.parametrize("method", ["GET", "POST", "PUT"])
def test_web_request(node, name, method):
    """A web page can't make a browser append events on this machine."""
    body = f"EAPPEND {name} evil\r\n"
    with node.client(None) as client:
        client.send_raw(f"{method} / HTTP/1.1\r\nHost: localhost\r\n\r\n{body}".encode())
        while not isinstance(reply := client.reply(), resp.Error) or "web server" not in reply.text:
            pass
        assert client.closed()
    with node.client() as client:
        assert client.cmd("ESVER", name) is None


def test_quit(node):
    with node.client() as client:
        client.send_raw(resp.encode("PING") + resp.encode("QUIT") + resp.encode("PING"))
        assert client.reply() == b"PONG"
        assert client.reply() == b"OK"
        assert client.closed()


def test_reset(node, name):
    with node.client(2) as client:
        client.ok("CLIENT", "SETNAME", "x")
        client.ok("ESUB", name)
        assert client.push()[0] == b"subscribe"
        assert client.cmd("RESET") == b"RESET"
        assert client.cmd("CLIENT", "GETNAME") in (None, b"")
        client.ok("EAPPEND", name, "E", "EXPECTED_VERSION", "empty")
        assert client.silent(0.2), "the subscription is gone"


def test_info(node, client):
    text = client.ok("INFO").decode()
    assert "# Server\r\n" in text
    pairs = dict(line.split(":", 1) for line in text.split("\r\n") if ":" in line)
    assert "redis_version" in pairs or "sierradb_version" in pairs
    assert client.ok("INFO", "server").decode().startswith("# Server")
    cache = client.ok("INFO", "cache")
    assert type(cache) is Map
    assert [key.decode() for key in cache.keys()] == [
        "hits", "misses", "hit_ratio", "entries", "memory_bytes", "max_bytes", "block_size_bytes", "evictions"]
    assert isinstance(cache["hit_ratio"], float)
    assert all(isinstance(cache[key], int) for key in ("hits", "misses", "entries", "memory_bytes", "max_bytes"))
    sized = re.search(r" cache_mib=(\d+)", node.log_text())  # by the machine's memory
    assert cache["max_bytes"] >> 20 == (int(sized[1]) if sized else 256)
    assert type(client.ok("INFO", "CACHE")) is Map


def test_info_resp2(node):
    with node.client(2) as client:
        cache = client.ok("INFO", "cache")
        # Redis clients expect text here; a flat array is the map's RESP2 form.
        assert isinstance(cache, (bytes, list))


def sections(text):
    return [line[2:] for line in text.decode().split("\r\n") if line.startswith("# ")]


def test_info_sections(client):
    assert sections(client.ok("INFO", "server", "CLIENTS", "nonsense")) == ["Server", "Clients"]
    assert client.ok("INFO", "nonsense") == b""
    everything = sections(client.ok("INFO"))
    assert {"Server", "Clients", "Memory", "Stats", "Cluster", "Buckets"} <= set(everything)
    assert sections(client.ok("INFO", "all")) == sections(client.ok("INFO", "everything")) == everything


def test_info_names_a_silent_bucket(start, goal):
    """It waits for no bucket longer than a moment, also where reads with more patience wait before it."""
    node = start()
    stopped = node.child(2)
    with node.client() as reader, node.client() as client:
        client.ok("EPSEQ", 2)
        freeze(stopped)
        try:
            for _ in range(20):
                reader.send("EPSEQ", 2)
            wait_for("the reads are on their way", lambda: client.ok("CLIENT", "LIST").count(b"cmd=EPSEQ"))
            text = client.ok("INFO").decode()
            assert process_stat(stopped)[0] == "T", "it waited until the process was replaced"
            states = [line.partition(",")[0] for line in text.split("\r\n") if ":state=" in line]
            assert states == ["bucket0:state=up", "bucket1:state=up", "bucket2:state=silent", "bucket3:state=up"]
            assert sections(client.ok("INFO", "server")) == ["Server"]
            goal("what no bucket is asked for", quickest(lambda: client.ok("INFO", "server")), 0.9)
        finally:
            os.kill(stopped, signal.SIGCONT)
        assert all(reader.reply() is None for _ in range(20))
    node.stop()


def test_time(client):
    seconds, micros = client.ok("TIME")
    assert abs(int(seconds) - time.time()) < DEADLINE_S and 0 <= int(micros) < 1000000


def test_many_connections(node):
    clients = [node.client() for _ in range(500)]
    for client in clients:
        client.send("PING")
    assert all(client.reply() == b"PONG" for client in clients)
    for client in clients:
        client.close()


def test_max_clients(start):
    node = start({"network.max_clients": 5, "bucket.count": 1})
    clients = [node.client()]
    wait_for("earlier connections are gone", lambda: clients[0].ok("CLIENT", "LIST").count(b"\n") == 1)
    clients += [node.client() for _ in range(4 + 16)]  # this machine gets 16 more
    for client in clients:
        assert client.ok("PING") == b"PONG"
    extra = node.client(None)
    try:
        extra.send("PING")
        reply = extra.reply()
        assert isinstance(reply, Error), reply
        assert extra.closed()
    except (resp.Closed, ConnectionError):
        pass
    clients.pop().close()
    deadline = time.monotonic() + DEADLINE_S
    while time.monotonic() < deadline:
        try:
            with node.client(None) as client:
                if client.cmd("PING") == b"PONG":
                    break
        except (OSError, resp.Closed):
            pass
    else:
        raise AssertionError("no room after a client left")
    for client in clients:
        client.close()
    node.stop()
