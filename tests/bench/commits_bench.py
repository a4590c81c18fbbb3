"""What a client library's command costs the servers, and whether callers can share a connection. A command reads a
stream and sends an ECOMMIT with guards. It is compared with a bare read and EAPPEND, on one node and on three. Fails if
it misses a threshold."""

import argparse
import collections
import os
import random
import selectors
import sys
import tempfile
import time
from pathlib import Path

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path[:0] = [ROOT, os.path.join(ROOT, "tests"), os.path.join(ROOT, "clients", "python")]

import hiredis  # noqa: E402
from sierradb.markers import marker_of  # noqa: E402
from sierradb.reading import STREAM_FIELDS  # noqa: E402
from support.loopback import Ports, loopback_cluster  # noqa: E402
from support.node import Node, first_port  # noqa: E402

from tests.bench.thresholds import Thresholds  # noqa: E402

STREAMS, STREAM_EVENTS = 10_000, 10
PAYLOAD = b"x" * 200


def bare(stream):
    *_, rows = yield "ESCAN", stream, "-", "+", "COUNT", 1000, *STREAM_FIELDS
    yield ("EAPPEND", stream, "Added", "EXPECTED_VERSION", rows[-1][0], "IDEMPOTENCY_KEY", os.urandom(12).hex(),
           "PAYLOAD", PAYLOAD)


def command(stream):
    """Yields a command's requests, with Python's guard against a marker stream, which other libraries don't send."""
    *_, token, _, rows = yield "ESCAN", stream, "-", "+", "STATE", "CONSISTENCY", "NODE", "COUNT", 1000, *STREAM_FIELDS
    id = os.urandom(12).hex()
    yield ("ECOMMIT", "REQUEST", os.urandom(12).hex(), "COMMAND", stream, id, "EXPECT", marker_of(id, stream), "empty",
           "EXPECT", stream, rows[-1][0], "INTACT", stream, token, "EVENT", stream, "Added", PAYLOAD)


def rate(node, cycle, callers, connections, cycles):
    """Returns cycles per second. Each caller has streams of its own, and waits for each reply."""
    def caller(number):
        for _ in range(cycles // callers):
            yield from cycle(f"order-{random.randrange(number, STREAMS, callers)}")

    def go_on(sock, waiting, one, reply):
        assert not isinstance(reply, Exception), reply
        try:
            sock.sendall(hiredis.pack_command(one.send(reply)))
            waiting.append(one)
        except StopIteration:
            if not waiting:
                selector.unregister(sock)

    clients, selector = [node.client(None) for _ in range(connections)], selectors.DefaultSelector()
    keys = [selector.register(each.sock, selectors.EVENT_READ, (hiredis.Reader(), collections.deque()))
            for each in clients]
    begun = time.perf_counter()
    for number in range(callers):
        go_on(keys[number % connections].fileobj, keys[number % connections].data[1], caller(number), None)
    while selector.get_map():
        for (sock, _, _, (reader, waiting)), _ in selector.select():
            reader.feed(sock.recv(1 << 16))
            while (reply := reader.gets()) is not False:
                go_on(sock, waiting, waiting.popleft(), reply)
    seconds = time.perf_counter() - begun
    for each in clients:
        each.close()
    return cycles / seconds


def processor_us(nodes, cycle, callers, cycles):
    def used():
        return sum(int(path.read_text().split()[0]) for pid in pids
                   for path in Path(f"/proc/{pid}/task").glob("*/schedstat"))

    pids = [pid for node in nodes for pid in node.children().values()]
    before = used()
    rate(nodes[0], cycle, callers, callers, cycles)
    return (used() - before) / 1000 / cycles


def measure(nodes, where, bench):
    with nodes[0].client() as client:
        for _ in range(STREAM_EVENTS):
            client.pipeline(("EAPPEND", f"order-{number}", "Added", "PAYLOAD", PAYLOAD) for number in range(STREAMS))
    for load in (1, 500), (16, 3200):
        sides = (lambda one=one, load=load: processor_us(nodes, one, *load) for one in (command, bare))
        bench.tell_times(f"{where}, {load[0]} at a time: CPU of a command and of a bare load and append", "µs",
                         bench.in_turns(*sides), most=1.2)
    sides = (lambda count=count: rate(nodes[0], command, 64, count, 6400) for count in (1, 64))
    bench.tell_times(f"{where}: 64 callers on one connection and on 64", "commands/s", bench.in_turns(*sides),
                     least=0.8)


def main():
    parser = argparse.ArgumentParser(prog="tests/bench/commits", description=__doc__)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--port", type=int, default=first_port(9180))
    options = parser.parse_args()
    bench, ports = Thresholds(options.rounds), Ports(*range(options.port, options.port + len(Ports._fields)))
    with tempfile.TemporaryDirectory(prefix="sierradb-commits-") as base:
        with Node(Path(base, "data"), options.port) as node:
            measure([node], "one node", bench)
        with loopback_cluster(Path(base), ports, config={"bucket.count": 4}) as cluster:
            cluster.start()
            measure(cluster.nodes, "three nodes", bench)
    sys.exit(not all(row["met"] for row in bench.rows))


if __name__ == "__main__":
    main()
