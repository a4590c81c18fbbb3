"""The operator's socket: a genuine nng socket asks the supervisor, and nobody who connects does harm."""

import os
import socket

import msgpack
import pynng
import pytest
from support.node import process_stat, wait_for
from support.timing import DEADLINE_S

# Tags of proto/messages_operator.def.
STATUS_REQ, STATUS_REPLY, CLUSTER_REQ, CLUSTER_REPLY, RESTART_REQ, RESTART_REPLY = range(90, 96)
REFUSAL = 98

GREETING = b"\0SP\0\0\x10\0\0"
STATUS = b"\x01" + (2).to_bytes(8, "big") + msgpack.packb([STATUS_REQ])


def control_path(node):
    return os.path.join(node.dir, "run", "control.sock")


def descriptors(pid):
    return len(os.listdir(f"/proc/{pid}/fd"))


def records(packed):
    """The records of a `list` field."""
    unpacker = msgpack.Unpacker()
    unpacker.feed(packed)
    return list(unpacker)


@pytest.fixture(name="ask")
def fixture_ask(node):
    deadline_ms = int(DEADLINE_S * 1000)
    with pynng.Pair0(dial=f"ipc://{control_path(node)}", send_timeout=deadline_ms, recv_timeout=deadline_ms) as nng:
        def ask(*request):
            nng.send(msgpack.packb(request))
            return msgpack.unpackb(nng.recv())

        ask.nng = nng
        yield ask


def test_a_genuine_nng_socket_asks_for_the_status(node, ask):
    reply = ask(STATUS_REQ)
    tag, version, state, cluster_id, directory, address, index, count, waits_for, problems, processes, *_ = reply
    status = node.status()
    assert (tag, index, count, records(waits_for), records(problems)) == (STATUS_REPLY, 0, 1, [], [])
    assert {"version": version, "state": state, "dir": directory, "client_address": address}.items() <= status.items()
    assert cluster_id.hex() == status["cluster_id"].replace("-", "")
    rows = [(name, kind, pid) for name, kind, _, _, _, _, _, _, pid, *_ in records(processes)]
    assert rows == [(row["name"], row["kind"], row["pid"]) for row in status["processes"]]
    assert len(rows) == 6 and rows[0][2] == node.pid


def test_other_questions(node, ask):
    tag, _, name, _, index, count, factor, partitions, nodes, replicas, problems, moving, notes, *_ = ask(CLUSTER_REQ)
    assert (tag, name, index, count, factor, partitions) == (CLUSTER_REPLY, "sierradb", 0, 1, 1, 32)
    assert (len(records(nodes)), len(records(replicas)), records(problems), records(moving)) == (1, 4, [], [])
    assert records(notes) == []
    boot = [row["boot"] for row in node.status()["processes"] if row["name"] == "bucketd-3"]
    assert ask(RESTART_REQ, "bucket", 3) == [RESTART_REPLY, *boot]
    wait_for("the bucket is up again", lambda: node.status()["ready"])
    for request in ([RESTART_REQ, "bucket", 4], [RESTART_REQ, "supervisor", 0], [STATUS_REPLY], [12345], [], ["up"]):
        tag, text = ask(*request)
        assert tag == REFUSAL and text
    for _ in range(20):
        ask.nng.send(msgpack.packb([CLUSTER_REQ]))
        ask.nng.send(msgpack.packb([STATUS_REQ]))
    tags = [msgpack.unpackb(ask.nng.recv())[0] for _ in range(40)]
    assert tags == [CLUSTER_REPLY, STATUS_REPLY] * 20


@pytest.mark.slow
def test_who_connects_does_no_harm(node, slowness):
    """Connections that say nothing, or anything, or leave at any moment; many, and they stay."""
    inputs = [b"", GREETING[:5], GREETING, b"GET / HTTP/1.1\r\n\r\n", GREETING + STATUS[:4],
              GREETING + b"\x01" + b"\xff" * 8, GREETING + STATUS, GREETING + STATUS * 500,
              b"\0SP\0\0\x30\0\0" + STATUS]

    def connect(number):
        stranger = socket.socket(socket.AF_UNIX)
        stranger.connect(control_path(node))
        try:
            stranger.sendall(inputs[number % len(inputs)])
        except OSError:
            pass  # refused before it had sent all
        return stranger

    node.status()
    before, cpu = descriptors(node.pid), process_stat(node.pid)[2]
    for number in range(1000):
        connect(number).close()
    staying = [connect(number) for number in range(100)]
    assert node.status()["state"] == "up"
    assert descriptors(node.pid) <= before + 20
    for stranger in staying:
        stranger.close()
    wait_for("their descriptors are closed", lambda: descriptors(node.pid) <= before + 1)
    assert process_stat(node.pid)[2] - cpu < 3.0 * slowness
    assert node.status()["ready"] and node.cli("cluster", "status", "-d", node.dir)
