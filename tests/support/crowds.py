"""Helpers for tests that a node keeps serving under a mass of connections.

`storm` lets many clients log in at once, and `flood` keeps opening connections. Both compile and run a C program of
that name. The other functions measure the effect: another client's latency, how long a restarted netd (a node's network
process) takes to rejoin its cluster, and whether the Raft terms show an election."""

import contextlib
import json
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from support.node import Node, wait_for

from .timing import DEADLINE_S

HERE = Path(__file__).parent


def compiled(source: Path, folder: Path) -> str:
    """Compiles a program of one file into the folder, and returns its path."""
    program = folder / source.stem
    subprocess.run(["cc", "-O2", "-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror", "-o", program, source, "-lssl",
                    "-lcrypto"], check=True)
    return str(program)


def storm(folder: Path, node: Node, count: int, kind: str) -> tuple[int, int, float]:
    """Lets `count` clients log in at once, where `kind` is tls or plain. Returns how many got a reply, how many were
    closed, and the seconds that it took."""
    program = compiled(HERE / "storm.c", folder)
    done = subprocess.run([program, str(node.port), str(count), str(node.password), kind], text=True, check=True,
                          capture_output=True, timeout=660)
    answered, closed, seconds = done.stdout.split()
    return int(answered), int(closed), float(seconds)


@contextlib.contextmanager
def flood(folder: Path, port: int, sent: bytes, rate: int, source: str) -> Iterator[list[int]]:
    """During the block, sends these bytes on `rate` new connections a second. Afterwards the yielded list has the
    connections per second that were opened, and those that were answered."""
    program, found, begin = compiled(HERE / "flood.c", folder), [], time.monotonic()
    (folder / "sent").write_bytes(sent)
    command = [program, str(port), folder / "sent", str(rate), "600", source]
    with subprocess.Popen(command, text=True, stdout=subprocess.PIPE) as process:
        try:
            yield found
        finally:
            process.terminate()
            begun, answered, _ = map(int, process.communicate()[0].split())
            seconds = time.monotonic() - begin
            found += [int(begun / seconds), int(answered / seconds)]


@contextlib.contextmanager
def waits(node: Node, *command: str) -> Iterator[list[float]]:
    """Yields a list that collects the latencies, in seconds, of a client that repeats the command during the block."""
    times: list[float] = []
    over = threading.Event()

    def ask() -> None:
        with node.client() as client:
            if node.password:
                client.ok("AUTH", node.password)
            while not over.is_set():
                begin = time.monotonic()
                client.ok(*command)
                times.append(time.monotonic() - begin)

    thread = threading.Thread(target=ask)
    thread.start()
    wait_for("the first answer", lambda: times)
    try:
        yield times
    finally:
        over.set()
        thread.join()


def p99_ms(times: list[float]) -> float:
    return sorted(times)[len(times) * 99 // 100] * 1000


# --- Nodes of a cluster ---


def recorded_hello(port: int, dialer: Node) -> bytes:
    """Returns the first message of `dialer` to the node at this port, which must not run yet. The message has a valid
    proof of the cluster's secret."""
    with socket.create_server(("127.0.0.1", port)) as listener:
        listener.settimeout(DEADLINE_S)
        dialer.start(wait=False)
        connection, _ = listener.accept()
        with connection:
            hello = connection.recv(1 << 16)
    dialer.kill()
    return hello


def boot_seen(observer: Node, index: int) -> int:
    """Returns the number by which the observer knows the current start of that node's netd, or 0 if it isn't alive."""
    done = observer.cli("cluster", "status", "--json", "-d", observer.dir, check=False)
    node = json.loads(done.stdout)["nodes"][index] if done.stdout else {"alive": False}
    return node["boot"] if node["alive"] else 0


def netd_returns(nodes: list[Node], index: int) -> float:
    """Kills a node's netd, and returns the seconds until all others see a new one."""
    others = [node for node in nodes if node is not nodes[index]]
    old = boot_seen(others[0], index)
    nodes[index].kill_child("netd")
    begin = time.monotonic()
    wait_for("all see the new netd", lambda: all(boot_seen(node, index) not in (0, old) for node in others))
    return time.monotonic() - begin


def terms(node: Node) -> list[int]:
    """Returns each bucket's term, once its preferred replica leads it. From then on, only an election makes a new
    term."""

    def settled() -> list[int] | None:
        buckets = json.loads(node.cli("cluster", "status", "--json", "-d", node.dir).stdout)["buckets"]
        wished = all(bucket["leader"] == bucket["replicas"][0]["node"] for bucket in buckets)
        return [bucket["term"] for bucket in buckets] if wished else None

    return wait_for("each bucket's leader is the one that is wished", settled, every=0.1)
