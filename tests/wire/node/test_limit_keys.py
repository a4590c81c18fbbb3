"""Tests that a refusal at a configurable limit names the configuration key that sets the limit.

By default an event may have 8 MiB, and a transaction 32 MiB. EMAPPEND appends several events as one transaction, under
the partition key that it names first."""

import contextlib

import pytest
from support.command_line import operate
from support.node import wait_for

MB = 10**6


@pytest.mark.parametrize("size", [8 * 2**20 + 1, 9 * MB])
def test_a_large_event(client, name, size):
    for command in ("EAPPEND", name, "E", "PAYLOAD"), ("EAPPEND", name, "E", "METADATA"), ("XADD", name, "*", "a"):
        refusal = client.cmd(*command, b"x" * size)
        assert refusal.code == "MAXSIZE" and "append.max_event_bytes" in refusal.text, refusal


@pytest.mark.slow
def test_a_large_line(node, name):
    done = operate(node, "append", name, lines=[{"name": "E", "payload": "x" * 9 * MB}], check=False)
    assert "append.max_event_bytes" in done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("count", [5, 13])
def test_a_large_transaction(client, name, count):
    refusal = client.cmd("EMAPPEND", "8b62c311-ce91-54c0-8d8d-1f88b4d14704",
                         *[name, "E", "PAYLOAD", b"x" * 8 * MB] * count)
    assert refusal.code == "MAXSIZE" and "append.max_transaction_bytes" in refusal.text, refusal


def test_a_long_reply_in_a_transaction(start, name):
    with start({"network.output_buffer_bytes": 1 << 20}).client() as client:
        for _ in range(4):
            client.ok("XADD", name, "*", "a", b"x" * (MB // 2))
        *_, [refusal] = client.pipeline([("MULTI",), ("XRANGE", name, "-", "+"), ("EXEC",)])
        assert refusal.code == "MAXSIZE" and "network.output_buffer_bytes" in refusal.text, refusal


@pytest.mark.slow
def test_too_many_clients(start):
    """Client libraries compare the whole text of the refusal, so the log has the key."""
    node = start({"network.max_clients": 2})
    with contextlib.ExitStack() as stack:
        # Clients on this machine have a reserve of 16 connections beyond the limit, so the first 18 are served.
        replies = [stack.enter_context(node.client(None)).cmd("PING") for _ in range(21)]
    assert replies[-1].text == "ERR max number of clients reached"
    wait_for("the warning", lambda: "network.max_clients" in node.log_text())
    assert node.log_text().count("clients.full") == 1
