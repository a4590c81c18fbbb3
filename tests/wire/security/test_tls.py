"""Tests TLS for clients, which shares the port of plain connections: who must use it, its cost to others, and renewal.

`Secure` is a TLS client, logged in if the node has a password. A client from `second_address()` counts as another
machine's, and gets the error WANTS_TLS without TLS. A "stranger" is a connection that hasn't logged in, and may send
only little. "Half a pair" is the state during a renewal in which the key is new, but the certificate is still the old
one.

A `Certificate` is self-signed and valid for 825 days. Its `make(cert, key, days)` writes a new pair to those paths.
netd is the node's process for clients, and webd that of the web console. `waits` collects another client's latencies,
and `goal` checks a time in seconds against a limit, as strictly as the kind of test run demands."""

import contextlib
import http.client
import os
import re
import socket
import ssl
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from shared.other_machine import second_address
from support.certificate import WANTS_TLS, Certificate, Secure
from support.crowds import compiled, waits
from support.node import Node, wait_for
from support.resp import Client, Closed
from support.timing import DEADLINE_S

HERE = Path(__file__).parent


@pytest.fixture(scope="module")
def certificate(tmp_path_factory: pytest.TempPathFactory) -> Certificate:
    return Certificate(tmp_path_factory.mktemp("certificate"))


@pytest.fixture(scope="module")
def node(start: Callable[..., Node], certificate: Certificate) -> Node:
    return start({"bucket.count": 1, "network.password": "right", **certificate.config}, password="right")


# --- One port ---

def test_both_on_one_port(node: Node, certificate: Certificate) -> None:
    with Secure(node, certificate) as secure, node.client() as plain:
        plain.ok("AUTH", "right")
        secure.ok("CLIENT", "SETNAME", "secure")
        plain.ok("CLIENT", "SETNAME", "plain")
        secure.ok("XADD", "both", "0-1", "payload", "x")
        assert plain.ok("XLEN", "both") == 1
        listed = dict(re.findall(r" name=(\w+) .* tls=(\d)", plain.ok("CLIENT", "LIST").decode()))
        assert listed == {"secure": "1", "plain": "0"}


@pytest.mark.slow
def test_large_and_many(node: Node, certificate: Certificate) -> None:
    payload = os.urandom(3 << 20)
    with Secure(node, certificate) as client, Secure(node, certificate) as other:
        client.ok("XADD", "large", "0-1", "payload", payload)
        assert client.ok("XRANGE", "large", "-", "+")[0][1][-1] == payload
        replies = client.pipeline([("XADD", "many", "*", "event_name", "E", "payload", number)
                                   for number in range(5000)])
        assert replies == [b"%d-1" % number for number in range(5000)]
        assert len(client.ok("XRANGE", "many", "-", "+")) == 5000
        client.send("XREAD", "BLOCK", 0, "STREAMS", "many", "$")
        assert client.silent(0.1)
        other.ok("XADD", "many", "*", "event_name", "E", "payload", "woken")
        assert b"woken" in client.reply()[0][1][0][1]
        client.ok("HELLO", 3)
        client.ok("ESUB", "many", "FROM", 0)
        assert [message[2]["payload"] for message in client.messages(1000)][999] == b"999"


@pytest.mark.slow
def test_a_client_that_reads_nothing_gets_all_later(node: Node, certificate: Certificate) -> None:
    """The socket fills up, so the node's output buffer grows and moves while a TLS write is pending."""
    payload = os.urandom(1 << 20)
    with Secure(node, certificate) as client:
        client.ok("XADD", "slow", "0-1", "payload", payload)
        for _ in range(30):
            client.send("XRANGE", "slow", "-", "+")
        for _ in range(30):
            assert client.reply()[0][1][-1] == payload


def test_who_stops_sending_is_answered(node: Node, certificate: Certificate) -> None:
    with Secure(node, certificate) as client:
        client.send("PING")
        socket.socket.shutdown(client.sock, socket.SHUT_WR)  # without close_notify
        client.sock.settimeout(DEADLINE_S)
        assert client.reply() == b"PONG"
        with pytest.raises(Closed):
            client.reply()


def test_nonsense(node: Node) -> None:
    """Bytes that begin like TLS but aren't end their own connection, and no other."""
    with node.client() as other:
        other.ok("AUTH", "right")
        for size in (1, 5, 100, 20_000):
            with node.client(hello=None) as client:
                with contextlib.suppress(OSError):
                    client.send_raw(b"\x16\x03\x01\x00\x40" + os.urandom(size))
                assert size < 100 or client.closed()
        assert other.cmd("PING") == b"PONG"
    assert "event=client.no_handshake" in node.log_text()


# --- Other machines ---

@pytest.mark.slow
def test_other_machines_need_tls(start: Callable[..., Node], certificate: Certificate) -> None:
    for protected in ({"network.password": "right"}, {"network.protected": False}):
        password = protected.get("network.password")
        node = start({"bucket.count": 1, **protected, **certificate.config}, password=password)
        with node.client() as client:
            if password:
                client.ok("AUTH", password)
            names = [entry[0].decode() for entry in client.ok("COMMAND")]
        with Client(node.port, None, source=second_address()) as plain:
            for command in [(name, "default", "right") for name in names][:90]:
                assert plain.cmd(*command) == WANTS_TLS, command
            assert plain.pipeline([("HELLO", 3, "AUTH", "default", "right"), ("NONSENSE",)]) == [WANTS_TLS] * 2
        with Client(node.port, None, source=second_address()) as plain:
            with contextlib.suppress(OSError):
                plain.send("XADD", "s", "*", "payload", "x" * 100_000)
            assert plain.closed(), "it is a stranger"
        with Secure(node, certificate, source=second_address()) as secure:
            assert secure.ok("XADD", "s", "0-1", "payload", "x") == b"0-1"
        node.stop()


def test_while_clients_move(start: Callable[..., Node], certificate: Certificate) -> None:
    node = start({"bucket.count": 1, "network.password": "right", "network.tls_only": False, **certificate.config},
                 password="right")
    with Client(node.port, None, source=second_address()) as plain:
        assert plain.cmd("PING").code == "NOAUTH"
        plain.ok("AUTH", "right")
        assert plain.cmd("PING") == b"PONG"


# --- What others feel ---

def send_updates(program: str, node: Node, password: str) -> tuple[str, int]:
    with subprocess.Popen([program, str(node.port), "50000", password], text=True, stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == "ready\n"
        answer, _ = process.communicate("\n", timeout=DEADLINE_S)
        word, sent = answer.split()
        return word, int(sent)


@pytest.mark.slow
def test_key_updates_hold_up_nobody(node: Node, tmp_path: Path, goal: Callable[..., None]) -> None:
    program = compiled(HERE / "key_updates.c", tmp_path)

    def longest_wait() -> float:
        with waits(node, "PING") as times:
            word, sent = send_updates(program, node, "right")
        print(f"{sent} bytes of key updates: others waited {max(times) * 1000:.0f} ms at most")
        assert word == "answered"
        return max(times)

    # The updates cost the same each time, but other load on the machine may slow one try.
    goal("the longest wait of another client", min(longest_wait() for _ in range(2)), 0.3)


@pytest.mark.slow
def test_a_stranger_with_key_updates_is_closed(node: Node, tmp_path: Path) -> None:
    word, _ = send_updates(compiled(HERE / "key_updates.c", tmp_path), node, "")
    assert word == "closed"


# --- Renewed certificates ---

def served(node: Node) -> str:
    return ssl.get_server_certificate(("127.0.0.1", node.port), timeout=DEADLINE_S)


def expiry(node: Node) -> int:
    text = node.cli("metrics", "-d", node.dir).stdout
    return int(re.search(r"^sierradb_certificate_expiry_timestamp_seconds (\d+)$", text, re.M)[1])


@pytest.mark.slow
def test_renewal(start: Callable[..., Node], tmp_path: Path, goal: Callable[..., None]) -> None:
    certificate = Certificate(tmp_path / "renewed")
    node = start({"bucket.count": 1, **certificate.config})
    old = certificate.cert.read_text()
    with Secure(node, certificate) as before, node.client() as plain:
        assert served(node) == old and abs(expiry(node) - time.time() - 825 * 86400) < 600
        certificate.make(tmp_path / "other.crt", certificate.key, 10)  # half a pair
        wait_for("a look at it", lambda: "event=certificate.refused" in node.log_text())
        assert served(node) == old
        os.replace(tmp_path / "other.crt", certificate.cert)
        begin = time.monotonic()
        wait_for("the new one", lambda: served(node) == certificate.cert.read_text())
        goal("the new certificate is served", time.monotonic() - begin, 2.0)
        assert abs(expiry(node) - time.time() - 10 * 86400) < 600
        with Secure(node, certificate) as after:
            assert before.cmd("PING") == after.cmd("PING") == plain.cmd("PING") == b"PONG"


@pytest.mark.slow
def test_netd_starts_beside_half_a_pair(start: Callable[..., Node], tmp_path: Path) -> None:
    """Local plain clients are served. All others must wait for the matching certificate."""
    certificate = Certificate(tmp_path / "half")
    node = start({"bucket.count": 1, **certificate.config})
    certificate.make(tmp_path / "other.crt", certificate.key, 10)
    node.wait_child_replaced("netd", node.kill_child("netd"))
    node.wait_ready()
    with Client(node.port, None, source=second_address()) as plain:
        assert plain.cmd("PING") == WANTS_TLS
    with pytest.raises(OSError):
        served(node)
    assert node.cli("status", "-d", node.dir).returncode == 0
    os.replace(tmp_path / "other.crt", certificate.cert)
    wait_for("the new one", lambda: "event=certificate.loaded" in node.log_text().rpartition("refused")[2])
    with Secure(node, certificate) as client:
        assert client.cmd("PING") == b"PONG"


@pytest.mark.slow
def test_what_stops_a_start(start: Callable[..., Node], tmp_path: Path) -> None:
    certificate = Certificate(tmp_path / "wrong")
    node = start({**certificate.config}, wait=None)

    def refusal() -> str:
        done = node.cli("--check-config", "-d", node.dir, check=False)
        started = node.cli("-d", node.dir, check=False)
        assert done.returncode == started.returncode == 1 and done.stderr == started.stderr
        return done.stderr

    assert node.cli("--check-config", "-d", node.dir).returncode == 0
    certificate.key.chmod(0o644)
    assert "network.tls_key_file: expected a file that nobody else may use (chmod 600)" in refusal()
    certificate.make(tmp_path / "other.crt", certificate.key, 10)
    certificate.key.chmod(0o600)
    assert "network.tls_key_file: expected the key of the certificate in" in refusal()
    certificate.key.unlink()
    assert "No such file" in refusal()
    del node.config["network.tls_key_file"]
    assert "network.tls_key_file: expected a file where network.tls_cert_file is given" in refusal()


# --- The console ---

def ask(port: int, certificate: Certificate, method: str, path: str, body: str | None = None) -> tuple[int, str | None]:
    """Sends an HTTPS request to the console, and returns (status, cookie)."""
    connection = http.client.HTTPSConnection("localhost", port, timeout=DEADLINE_S, context=certificate.context())
    with contextlib.closing(connection):
        connection.request(method, path, body, {"Content-Type": "application/json"})
        answer = connection.getresponse()
        answer.read()
        return answer.status, answer.getheader("Set-Cookie")


@pytest.mark.slow
def test_the_console_speaks_https(start: Callable[..., Node], next_port: Callable[[], int], tmp_path: Path) -> None:
    certificate = Certificate(tmp_path / "console")
    port = next_port()
    node = start({"bucket.count": 1, "network.password": "right", "http.address": f"127.0.0.1:{port}",
                  **certificate.config}, password="right")
    assert ask(port, certificate, "GET", "/readyz") == (200, None)
    status, cookie = ask(port, certificate, "POST", "/api/login", '{"user": "default", "password": "right"}')
    assert status == 200 and cookie.endswith("; HttpOnly; SameSite=Strict; Secure")
    with pytest.raises((http.client.HTTPException, OSError)):
        plain = http.client.HTTPConnection("localhost", port, timeout=DEADLINE_S)
        plain.request("GET", "/readyz")
        plain.getresponse()

    webd = node.child("webd")
    certificate.make(tmp_path / "other.crt", certificate.key, 10)  # half a pair
    wait_for("a look at it", lambda: re.search("proc=webd event=certificate.refused", node.log_text()))
    assert node.child("webd") == webd
    os.replace(tmp_path / "other.crt", certificate.cert)
    node.wait_child_replaced("webd", webd)
    assert ask(port, certificate, "GET", "/readyz") == (200, None)
    assert "process.killed" not in node.log_text()
