"""Tests that `network.tls_only` refuses plain connections from another machine, and still serves TLS.

The node runs in a network namespace of its own, so the test's client is really remote to it. WANTS_TLS is the error
with which the node answers such a client's commands."""

import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from support.certificate import Certificate
from support.node import Node, wait_for
from support.resp import Client

sys.path.append(str(Path(__file__).parents[2] / "cluster"))

from network import Namespaces, why_not  # noqa: E402
from support.certificate import WANTS_TLS


@pytest.fixture
def network(next_port: Callable[[], int]) -> Iterator[Namespaces]:
    if why := why_not():
        pytest.skip(why)
    network = Namespaces(1, next_port())
    yield network
    network.close()


class Remote:
    def __init__(self, network: Namespaces, folder: Path, certificate: Certificate, **config: object) -> None:
        self.host, self.certificate = network.host(0), certificate
        config.update(certificate.config, **{"bucket.count": 1, "network.password": "right"})
        self.node = Node(folder, network.client_port(0), config, prefix=network.prefix(0), wait=None)
        self.node.listen = self.host
        self.node.start(wait=False)
        wait_for("an answer by TLS", lambda: self.ask(True) == b"PONG")

    def ask(self, tls: bool) -> object:
        """Logs in, and returns the reply to PING, or the login's error. Returns None if the connection fails."""
        try:
            with Client(self.node.port, None, host=self.host) as client:
                if tls:
                    client.sock = self.certificate.context().wrap_socket(client.sock, server_hostname="localhost")
                login = client.cmd("AUTH", "right")
                return client.cmd("PING") if login == b"OK" else login
        except OSError:
            return None


def test_plain_clients_of_another_machine(network: Namespaces, tmp_path: Path) -> None:
    certificate = Certificate(tmp_path / "certificate")
    for only, answer in (True, WANTS_TLS), (False, b"PONG"):
        remote = Remote(network, tmp_path / str(only), certificate, **{"network.tls_only": only})
        try:
            print(f"network.tls_only {only}: {remote.ask(False)}")
            assert remote.ask(False) == answer
            assert remote.ask(True) == b"PONG"
        finally:
            remote.node.kill()
