"""Tests that a clean stop isn't delayed by clients that block, subscribe or don't read, and that a blocked reader
resumes after a restart. `node.stop` sends SIGTERM, and fails unless the node exits with 0 within two minutes, long
before the stop timeout of these tests. EPSUB subscribes to partitions, and netd is the node's process for clients."""

import os
import select
import signal
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
import redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry
from shared.metrics import blocked_clients
from support.node import Node, process_alive, wait_for
from support.resp import Client, Closed
from support.timing import DEADLINE_S

CONTROL_CONNECTIONS_MAX = 16


def wait_for_an_event(node: Node, *command: object) -> Client:
    client = node.client()
    client.send(*command)
    wait_for("it blocks", lambda: blocked_clients(node))
    return client


def follow(node: Node) -> Client:
    client = node.client()
    client.ok("EPSUB", "*")
    return client


def read_nothing(node: Node) -> Client:
    """Returns a client that has requested 30 MB twice, and reads none of it."""
    with node.client() as writer:
        writer.pipeline([("XADD", "big", "*", "event_name", "Big", "payload", b"x" * 1_000_000)] * 30)
    client = node.client(rcvbuf=65536)
    client.send("XRANGE", "big", "-", "+")
    client.send("XRANGE", "big", "-", "+")
    wait_for("the answer begins", lambda: select.select([client.sock], [], [], 0)[0])
    return client


@pytest.mark.slow
@pytest.mark.parametrize("client", [
    lambda node: wait_for_an_event(node, "XREAD", "BLOCK", 0, "STREAMS", "a", "b", "$", 0),
    lambda node: wait_for_an_event(node, "ESCAN", "a", "-", "+", "BLOCK", 600_000), follow, read_nothing,
], ids=["xread", "escan", "epsub", "unread"])
def test_who_waits_delays_no_stop(start, client):
    node = start({"bucket.count": 1, "supervisor.stop_timeout_ms": 600_000})
    held = client(node)
    node.stop()
    with pytest.raises((Closed, ConnectionError)):
        while True:
            held.read()


def test_a_waiting_reader_goes_on_behind_a_restart(start):
    """redis-py repeats its blocked read after the restart, and gets the next event."""
    node = start({"bucket.count": 1})
    news = []

    def read():
        db = redis.Redis(port=node.port, protocol=2, retry=Retry(ConstantBackoff(0.1), 100), socket_timeout=None)
        news.extend(db.xread({"orders": "0"}, block=0))

    reader = threading.Thread(target=read, daemon=True)
    reader.start()
    wait_for("it blocks", lambda: blocked_clients(node))
    node.cli("restart", "netd", "-d", node.dir)
    with node.client() as writer:
        wait_for("it blocks again", lambda: blocked_clients(node))
        writer.ok("XADD", "orders", "*", "event_name", "OrderPlaced")
    reader.join(DEADLINE_S)
    assert [entry[0] for entry in news[0][1]] == [b"0-1"]
    node.stop()


@pytest.mark.slow
def test_the_command_does_not_take_an_unreachable_socket_for_the_exit(start):
    """A paused bucket delays the exit. Other connections push out that of the command, whose next one meets a loop of
    links."""
    node = start({"bucket.count": 1, "supervisor.stop_timeout_ms": 3000})
    paused = node.kill_child(0, signal.SIGSTOP)
    (path,) = Path(node.dir).rglob("control.sock")
    with ThreadPoolExecutor() as pool, ExitStack() as stack:
        stopping = pool.submit(node.cli, "stop", "-d", node.dir)
        wait_for("the stop begins", lambda: "event=node.stopping" in node.log_text())
        moved = path.rename(path.with_name("moved.sock"))
        path.symlink_to(path)
        for _ in range(CONTROL_CONNECTIONS_MAX):
            stack.enter_context(socket.socket(socket.AF_UNIX)).connect(os.fspath(moved))
        wait_for("an end", lambda: stopping.done() or not process_alive(paused))
        assert not process_alive(paused)
        moved.replace(path)
        assert stopping.result().stdout == "stopped\n"
