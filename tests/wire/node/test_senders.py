"""Tests the sender threads, to which netd (the process for clients) hands its replies when it has 3 or more CPUs.

Clients must notice no difference: each gets its own replies, complete and in order, with or without TLS. `build_for`
makes a node believe that it has a given number of CPUs."""

import contextlib
import os
import random
import signal
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from shared.streams import subscribe
from support.certificate import Certificate, Secure
from support.node import Node, freeze, wait_for
from support.processors import build_for
from support.resp import Client, Error

CLIENTS = 60


@pytest.fixture(scope="module")
def certificate(tmp_path_factory: pytest.TempPathFactory) -> Certificate:
    return Certificate(tmp_path_factory.mktemp("certificate"))


@pytest.fixture(scope="module")
def start_with(start: Callable[..., Node], certificate: Certificate,
               tmp_path_factory: pytest.TempPathFactory) -> Callable[[int], Node]:
    def start_for(processors: int) -> Node:
        build = build_for(processors, str(tmp_path_factory.mktemp("processors") / "build"))
        return start({"bucket.count": 1, **certificate.config}, build=build)

    return start_for


@pytest.fixture(scope="module")
def node(start_with: Callable[[int], Node]) -> Node:
    return start_with(4)


@pytest.fixture
def clients(node: Node, certificate: Certificate) -> Iterator[list[Client]]:
    """Connections to the node, of which every third uses TLS."""
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(node.client() if number % 3 else Secure(node, certificate))
                   for number in range(CLIENTS)]
        for client in clients:
            client.ok("HELLO", 3)
        yield clients


def senders(node: Node) -> list[Path]:
    """Returns the /proc directories of netd's sender threads."""
    threads = Path(f"/proc/{node.child('netd')}/task").iterdir()
    return [thread for thread in threads if (thread / "comm").read_text() == "sender\n"]


def worked_ns(node: Node) -> int:
    return sum(int((thread / "schedstat").read_text().split()[0]) for thread in senders(node))


def ask_at_once(node: Node, clients: list[Client], commands: list[tuple]) -> None:
    """Sends the commands while netd is paused, so that it finds them all in one iteration of its event loop."""
    netd = node.child("netd")
    freeze(netd)
    try:
        for client, command in zip(clients, commands):
            client.send(*command)
    finally:
        os.kill(netd, signal.SIGCONT)


@pytest.mark.slow
def test_how_many(start_with: Callable[[int], Node]) -> None:
    """The threads must also have the same capabilities and sandbox as netd itself."""
    def rights(thread: Path) -> list[str]:
        return [line for line in (thread / "status").read_text().splitlines()
                if line.startswith(("Cap", "NoNewPrivs", "Seccomp"))]

    # From 3 CPUs on, netd has one thread fewer than there are CPUs, and at most 3.
    for processors, count in (1, 0), (2, 0), (3, 2), (64, 3):
        node = start_with(processors)
        threads = senders(node)
        assert len(threads) == count
        for thread in threads:
            assert rights(thread) == rights(Path(f"/proc/{node.child('netd')}"))
        node.stop()


@pytest.mark.slow
def test_everybody_gets_their_own_answers(node: Node, clients: list[Client]) -> None:
    rng = random.Random(1)
    before = worked_ns(node)
    for number in range(20):
        payloads = [rng.randbytes(rng.choice((10, 1000, 100_000))) for _ in clients]
        ask_at_once(node, clients, [("XADD", f"own-{i}", f"{number}-1", "payload", payload)
                                    for i, payload in enumerate(payloads)])
        assert [client.reply() for client in clients] == [f"{number}-1".encode()] * CLIENTS
        ask_at_once(node, clients, [("XREVRANGE", f"own-{i}", "+", "-", "COUNT", 1) for i in range(CLIENTS)])
        answers = [client.reply() for client in clients]
        assert [answer[0][1][-1] for answer in answers] == payloads
    assert worked_ns(node) > before


@pytest.mark.slow
def test_those_who_leave_or_dont_read(node: Node, clients: list[Client]) -> None:
    """The replies are longer than a socket's buffer."""
    payload = os.urandom(1 << 20)
    with node.client() as other:
        for _ in range(8):
            other.ok("XADD", "long", "*", "payload", payload)
        ask_at_once(node, clients, [("XRANGE", "long", "-", "+")] * CLIENTS)
        for client in clients[::4]:
            client.close()
        for client in clients[1::4] + clients[2::4]:
            assert [entry[1][-1] for entry in client.reply()] == [payload] * 8
        assert other.cmd("PING") == b"PONG"
        for client in clients[3::4]:
            client.close()
        left = CLIENTS // 2 + 1
        wait_for("the end of the others", lambda: len(other.ok("CLIENT", "LIST").splitlines()) == left)


@pytest.mark.slow
def test_subscribers(node: Node, clients: list[Client]) -> None:
    for client in clients:
        subscribe(client, "ESUB", "news", "FROM", 0)
    with node.client() as writer:
        payloads = [os.urandom(random.choice((10, 20_000))) for _ in range(200)]
        answers = writer.pipeline([("EAPPEND", "news", "E", "PAYLOAD", payload) for payload in payloads])
        assert not any(isinstance(answer, Error) for answer in answers)
    for client in clients:
        assert [message[2]["payload"] for message in client.messages(len(payloads))] == payloads
