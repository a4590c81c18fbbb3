"""Tests what users of Redis try first: it works, or the error says what to do instead.

The main difference is the entry id. Redis puts a time into it, whereas here `N-1` is the stream's version N. A number
as large as today's Unix time is refused where a version is expected, but other large ones aren't. A timestamp is
refused if its size suggests seconds or a finer unit than milliseconds."""

import socket
import time

import pytest
import redis
from support.node import Node
from support.resp import Client
from support.timing import DEADLINE_S


def error(client: Client, *command: object) -> str:
    reply = client.cmd(*command)
    assert hasattr(reply, "code"), reply
    return reply.text


@pytest.mark.parametrize(("command", "advice"), [
    ("EXPIRE s 1", "XCFGSET"),
    ("EXPIRE s 1", "deletion.rules"), ("RENAME s t", "keep their names"), ("KEYS *", "SCAN"),
    ("FLUSHALL", "deletion.streams"), ("SET a b", "XADD"),
    ("PUBLISH a b", "XREAD BLOCK"), ("EVAL x 0", "MULTI"), ("BGSAVE", "sierradb backup"), ("SHUTDOWN", "sierradb"),
])
def test_a_refusal_says_what_to_do(client: Client, command: str, advice: str) -> None:
    text = error(client, *command.split())
    assert text.startswith(f"ERR unknown command '{command.split()[0]}', with args beginning with: "), text
    assert advice in text


@pytest.mark.parametrize("command", [
    "XRANGE s {0} +", "XRANGE s - {0}", "XRANGE s ({0}-0 +", "XREVRANGE s + {0}", "XREAD STREAMS s {0}-0",
    "XREAD STREAMS s {0}-3", "XADD s {0}-0 a b", "ESCAN s {0} +", "EPSCAN 0 0 {0}", "ESUB s FROM {0}",
    "ESUB s FROM MAP s={0}", "EPSUB * FROM MAP 1={0}", "EPSUB * FROM MAP 1=0 DEFAULT {0}",
])
def test_a_time_is_no_version(client: Client, command: str) -> None:
    now = int(time.time() * 1000)
    text = error(client, *command.format(now).split())
    assert f"{now} is a time" in text and "timestamp" in text


def test_other_large_numbers_are_versions(client: Client, name: str) -> None:
    client.ok("XADD", name, "*", "a", "b")
    for last in 9_999_999_999_999, 2**63 - 1, 2**64 - 1:
        assert len(client.ok("XRANGE", name, 0, last)) == 1


@pytest.mark.parametrize(("factor", "unit"), [(1, "seconds"), (10**6, "nanoseconds"), (10**9, "nanoseconds")])
def test_a_timestamp_in_another_unit(client: Client, name: str, factor: int, unit: str) -> None:
    stamp = int(time.time() * factor)
    assert error(client, "EAPPEND", name, "E", "TIMESTAMP", stamp).endswith(f"expected milliseconds, got {unit}")
    assert "milliseconds" in error(client, "XADD", name, "*", "event_name", "E", "timestamp", stamp)
    # The numbers from 10**8 to below 10**11 count as seconds.
    for valid in 0, 99_999_999, 100_000_000_000, stamp * 1000 // factor:
        client.ok("XADD", name, "*", "event_name", "E", "timestamp", valid)


def test_localhost(node: Node) -> None:
    """Many programs resolve localhost to ::1, and some try nothing else. Such a client counts as local too."""
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError as problem:
        pytest.skip(f"no ::1 here: {problem}")
    with socket.create_connection(("::1", node.port), DEADLINE_S) as other:
        other.sendall(b"PING\r\n")
        assert other.recv(100) == b"+PONG\r\n"


def test_a_copied_event_keeps_its_time(client: Client, name: str) -> None:
    """Version 0.1.0 stored timestamps in seconds unchecked. With an EVENT_ID they are accepted, so exports import."""
    key = "8b62c311-ce91-54c0-8d8d-1f88b4d14704"
    words = ["TIMESTAMP", 1700000000, "EVENT_ID", "01a20883-a8af-7f59-8d8d-098f9fce3164"]
    assert client.ok("EAPPEND", name, "E", "PARTITION_KEY", key, *words)["timestamp"] == 1700000000
    assert client.ok("EMAPPEND", key, name, "E", *words)["events"][0]["timestamp"] == 1700000000


def test_a_login_where_none_is_needed(node: Node, client: Client) -> None:
    """As in Redis, any password is right for the user `default` while that user has none."""
    assert client.ok("AUTH", "default", "x") == b"OK"
    assert error(client, "AUTH", "x").startswith(
        "ERR AUTH <password> called without any password configured for the default user.")
    assert error(client, "AUTH", "somebody", "x").startswith("WRONGPASS ")
    for options in {"username": "default", "password": "x"}, {"password": "x", "protocol": 3}:
        with redis.Redis(port=node.port, **options) as db:
            assert db.ping()
