"""Replays what Redis libraries for C#, Go and Java send, because Debian and PyPI don't have those libraries.

The commands were recorded from small programs. A greeting's line that begins with "refused: " must get an error, which
that library tolerates. The connection must then serve appends, a transaction and reads. `closing` is what a library
sends after a transaction. `name` is an unused stream, and the entry id `N-1` is its version N."""

import pytest
from support import resp
from support.node import Node

STACK_EXCHANGE = """
    CLIENT SETNAME shop(SE.Redis-v2.8.58)
    CLIENT SETINFO lib-name SE.Redis
    CLIENT SETINFO lib-ver 2.8.58
    CLIENT ID
    CONFIG GET slave-read-only
    CONFIG GET databases
    refused: SENTINEL MASTERS
    INFO replication
    INFO server
    refused: CLUSTER NODES
    refused: GET __Booksleeve_TieBreak
    refused: SUBSCRIBE __Booksleeve_MasterChanged
    ECHO 0123456789abcdef
    SELECT 0"""
GO_REDIS = """
    hello 3
    refused: client maint_notifications on moving-endpoint-type internal-ip
    client setinfo LIB-NAME go-redis(,go1.26.3)
    client setinfo LIB-VER 9.22.0"""


@pytest.mark.parametrize("greeting, closing, read", [
    pytest.param(STACK_EXCHANGE, [], ["XREAD", "STREAMS", "{}", "0-0"], id="StackExchange.Redis"),
    pytest.param(GO_REDIS, [], ["xread", "block", "1000", "streams", "{}", "0"], id="go-redis"),
    pytest.param("", ["UNWATCH"], ["XREAD", "BLOCK", "1000", "STREAMS", "{}", "0-0"], id="Jedis")])
def test_recorded(node: Node, name: str, greeting: str, closing: list[str], read: list[str]) -> None:
    with resp.Client(node.port, hello=None) as client:
        for line in map(str.strip, greeting.strip().splitlines()):
            reply = client.cmd(*line.removeprefix("refused: ").split())
            assert isinstance(reply, resp.Error) == line.startswith("refused: "), (line, reply)
        assert client.ok("XADD", name, "0-1", "event_name", "Opened", "payload", "10") == b"0-1"
        assert client.ok("WATCH", name) == b"OK"
        assert client.ok("XLEN", name) == 1
        [[id, fields]] = client.ok("XREVRANGE", name, "+", "-", "COUNT", "1")
        assert id == b"0-1" and fields[:4] == [b"event_name", b"Opened", b"payload", b"10"]
        replies = client.pipeline([("MULTI",), ("XADD", name, "*", "event_name", "Closed"), ("EXEC",)])
        assert replies == [b"OK", b"QUEUED", [b"1-1"]]
        for command in closing:
            client.ok(command)
        [stream, entries] = list(client.ok(*(word.format(name) for word in read)))[0]
        assert stream == name.encode() and [id for id, _ in entries] == [b"0-1", b"1-1"]
