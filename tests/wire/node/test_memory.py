"""Tests that netd, the process that serves clients, bounds the memory of all clients together, and gives it back.

Clients that use up that memory must not harm the others. The tests measure netd's resident size. `memory_counts` is
false under a sanitizer, whose own memory would hide it.

Beyond 128 MiB of unfinished input, large commands take turns, and one whose client then sends nothing for 3 s is
dropped. A client's commands wait while its unread replies are too large. The bounds in the tests are far below what the
clients would take without those rules."""

import contextlib
import os
import select
import signal
import threading

import pytest
from shared.metrics import blocked_clients
from support.node import Node, process_rss, wait_for
from support.resp import Client, Error, encode
from support.timing import quickest

MIB = 1 << 20


def begin_event(node: Node, stream: str, size: int = 8 * MIB) -> Client:
    """Sends an EAPPEND without its last 100 bytes, or as much of it as the node takes in two seconds."""
    client = node.client(None)
    client.sock.settimeout(2.0)
    with contextlib.suppress(TimeoutError):
        client.sock.sendall(encode("EAPPEND", stream, "E", "PAYLOAD", b"x" * size)[:-100])
    return client


@pytest.mark.slow
def test_half_sent_commands_are_bounded(start, memory_counts, goal):
    """Clients stop in the middle of large events, while another one still stores small and large ones."""
    node = start({"bucket.count": 1})
    netd = node.child("netd")
    before = process_rss(netd)
    held = [begin_event(node, f"held-{number}") for number in range(60)]
    assert process_rss(netd) - before < 300 * MIB or not memory_counts
    with node.client() as client:
        goal("a small append", quickest(lambda: client.ok("XADD", "small", "*", "event_name", "E")), 1.0)
        assert client.ok("XADD", "large", "*", "event_name", "E", "payload", b"x" * 8 * MIB) == b"0-1"
    held[0].sock.settimeout(None)
    held[0].send_raw(b"x" * 98 + b"\r\n")
    reply = held[0].reply()
    assert isinstance(reply, Error) and reply.text.startswith("TRYAGAIN nothing was stored"), reply
    assert held[0].ok("EAPPEND", "held-0", "E")
    for client in held:
        client.close()
    node.stop()


@pytest.mark.slow
def test_large_events_of_many_clients_are_all_stored(start, memory_counts):
    """More events arrive at once than there is memory for. They wait for each other, and none is refused."""
    node = start({"bucket.count": 1})
    netd, most = node.child("netd"), 0
    before = process_rss(netd)
    answers = []

    def append(number: int) -> None:
        with node.client(None) as client:
            answers.append(client.cmd("XADD", f"s-{number}", "*", "event_name", "E", "payload", b"x" * 8 * MIB))

    threads = [threading.Thread(target=append, args=(number,)) for number in range(64)]
    for thread in threads:
        thread.start()
    while any(thread.is_alive() for thread in threads):
        most = max(most, process_rss(netd))
        threads[-1].join(0.01)
    assert answers == [b"0-1"] * 64
    assert most - before < 400 * MIB or not memory_counts, f"{(most - before) // MIB} MiB"
    node.stop()


@pytest.mark.slow
def test_a_transaction_that_holds_up_others(start):
    """A queued transaction is kept until other clients need its memory. Then its EXEC stores nothing, and says so."""
    node = start({"bucket.count": 1})
    holders = [node.client(None) for _ in range(5)]
    for client in holders:
        client.ok("MULTI")
        for _ in range(4):
            assert client.ok("XADD", "s", "*", "event_name", "E", "payload", b"x" * 7 * MIB) == b"QUEUED"
    assert holders[0].ok("EXEC") == [b"0-1", b"1-1", b"2-1", b"3-1"]
    others = [begin_event(node, f"held-{number}") for number in range(12)]
    with node.client() as client:
        assert client.ok("XADD", "large", "*", "event_name", "E", "payload", b"x" * 8 * MIB) == b"0-1"
    assert holders[1].cmd("EXEC").code == "EXECABORT"
    with node.client() as client:
        assert client.ok("XLEN", "s") == 4
    for client in holders + others:
        client.close()
    node.stop()


@pytest.mark.slow
def test_unread_answers_are_bounded(start, memory_counts):
    """40 clients keep sending commands and read no reply. Another client is served as usual."""
    node = start({"bucket.count": 1})
    netd = node.child("netd")
    before = most = process_rss(netd)
    data = encode("COMMAND", "DOCS") * 1000
    floods = [node.client(None) for _ in range(40)]
    left = {client.sock: 4 * MIB for client in floods}
    for flood in left:
        flood.setblocking(False)
    while left:
        writable = select.select([], list(left), [], 1.0)[1]
        if not writable:
            break  # the node has stopped reading, as it should
        for flood in writable:
            left[flood] -= flood.send(data)
            if left[flood] <= 0:
                del left[flood]
        most = max(most, process_rss(netd))
    assert most - before < 600 * MIB or not memory_counts, f"{(most - before) // MIB} MiB"
    with node.client() as client:
        assert client.ok("XADD", "s", "*", "event_name", "E") == b"0-1"
        assert len(client.ok("COMMAND", "DOCS")) > 40
    for client in floods:
        client.close()
    node.stop()


@pytest.mark.slow
@pytest.mark.parametrize("read", [("EQUERY", "{k}"), ("ESCAN", "$all", "-", "+"), ("EFIND", 0)], ids=lambda it: it[0])
def test_filters_of_pipelined_reads_are_bounded(start, memory_counts, read):
    """Each read keeps its 250 KiB of tags until the bucket answers."""
    node = start({"bucket.count": 1, "network.output_buffer_bytes": MIB, "network.request_timeout_ms": 60000})
    command = encode(*read, "TAGS", ",".join(f"{number:0255}" for number in range(1000)))
    netd = node.child("netd")
    with node.client() as client:
        client.ok("EAPPEND", "k", "E", "TAGS", "a")
        client.pipeline([("XLEN", "k")] * 200)  # short replies: from now on many reads may be in flight
        before = process_rss(netd)
        paused = node.kill_child(0, signal.SIGSTOP)
        client.sock.settimeout(1.0)
        with contextlib.suppress(TimeoutError):
            for _ in range(250):
                client.sock.sendall(command)
        grown = process_rss(netd) - before
        os.kill(paused, signal.SIGCONT)
    assert grown < 20 * MIB or not memory_counts, f"{grown // MIB} MiB"
    node.stop()


@pytest.mark.slow
@pytest.mark.parametrize("waits", [False, True])
@pytest.mark.without_sanitizers  # sanitizers keep freed memory
def test_memory_of_clients_that_left_is_given_back(start, waits):
    """Most of the freed memory lies between allocations that the remaining clients still use."""
    node = start({"bucket.count": 1})
    netd = node.child("netd")
    with node.client() as writer:
        writer.pipeline([("XADD", "s", "*", "event_name", "E", "payload", b"x" * 3000)] * 3000)
    before = process_rss(netd)
    readers = [node.client(None, rcvbuf=65536) for _ in range(200)]
    for client in readers:
        client.send("XRANGE", "s", "-", "+")
    wait_for("they hold memory", lambda: process_rss(netd) > before + 80 * MIB)
    stay = [node.client() for _ in range(20)]
    for client in stay:
        assert len(client.ok("XRANGE", "s", "-", "+", "COUNT", 20)) == 20
        if waits:
            client.send("XREAD", "BLOCK", 0, "STREAMS", "s", "$")
    wait_for("they block", lambda: blocked_clients(node) == (20 if waits else 0))
    for client in readers:
        client.close()
    wait_for("the memory is given back", lambda: process_rss(netd) < before + 24 * MIB)
    for client in stay:
        client.close()
    node.stop()


def page_faults(pid: int) -> int:
    with open(f"/proc/{pid}/stat", encoding="ascii") as file:
        return int(file.read().rpartition(")")[2].split()[7])


def test_large_replies_use_the_same_memory_again(start, memory_counts):
    """Each reply takes about 100 pages. Getting them from the kernel anew would take a third of the time."""
    node = start({"bucket.count": 1, "partition.count": 1})
    netd = node.child("netd")
    with node.client() as client:
        client.pipeline([("XADD", "s", "*", "event_name", "E", "payload", b"x" * 400)] * 1000)
        faults = []
        for _ in range(50):
            client.ok("EPSCAN", 0, 0, "+", "COUNT", 1000, "FIELDS", 2, "event_name", "payload")
            faults.append(page_faults(netd))
    assert faults[-1] - faults[9] < 400 or not memory_counts
    node.stop()
