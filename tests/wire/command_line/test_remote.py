"""Tests `sierradb run`, `tail` and `append` over TCP: --connect with a user, a password and TLS.

`run_remote` runs a command in `folder`, which has no node, but has the certificates and password files. The node's own
process for clients is netd: killing it breaks all connections, and the node restarts it."""

import os
import pty
import select
import signal
import subprocess
from pathlib import Path

import pytest
from support.command_line import BINARY, REMOTE_ENV, run_remote
from support.node import Node, wait_for

PASSWORD = "spoken-only-to-the-node"


def make_certificate(folder: Path, name: str) -> Path:
    """Makes a self-signed certificate for localhost, and its key in NAME.key. Returns the certificate's path."""
    path = folder / f"{name}.crt"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=sierradb", "-addext", "subjectAltName=DNS:localhost", "-addext",
                    "keyUsage=critical,digitalSignature,keyCertSign", "-keyout", folder / f"{name}.key", "-out", path],
                   check=True, capture_output=True)
    return path


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("remote")
    (folder / "password").write_text(PASSWORD + "\n")
    (folder / "wrong").write_text("wrong\n")
    for file in ("password", "wrong"):
        (folder / file).chmod(0o600)
    make_certificate(folder, "server")
    make_certificate(folder, "stranger")
    return folder


@pytest.fixture(scope="module")
def node(folder: Path, start) -> Node:
    return start({"bucket.count": 1, "network.password": PASSWORD, "network.tls_cert_file": folder / "server.crt",
                  "network.tls_key_file": folder / "server.key"}, password=PASSWORD)


@pytest.mark.slow
def test_events_go_and_come_encrypted(folder, node):
    login = ("--connect", f"localhost:{node.port}", "--cacert", "server.crt", "--password-file", "password")
    lines = "".join(f'{{"name":"Made","payload":"{"x" * 1000}{i}"}}\n' for i in range(3000))
    done = run_remote(folder, "append", *login, "far", input=lines)
    assert done.returncode == 0 and "3000 events stored" in done.stdout + done.stderr, done
    done = run_remote(folder, "tail", *login, "--from", "start", "--no-follow", "--json", "far")
    assert done.returncode == 0, done.stderr
    assert len(done.stdout.splitlines()) == 3000
    assert f'{"x" * 1000}2999"' in done.stdout.splitlines()[-1]
    done = run_remote(folder, "run", *login, "CLIENT", "LIST")
    assert "tls=1" in done.stdout
    assert "user=default" in done.stdout
    done = run_remote(folder, "run", *login[:4], "XLEN", "far", env={**REMOTE_ENV, "REDISCLI_AUTH": PASSWORD})
    assert (done.stdout, done.returncode) == ("3000\n", 0), done.stderr


@pytest.mark.parametrize(("args", "wanted"), [
    (("--cacert", "stranger.crt"), "certificate isn't trusted: self-signed certificate"),
    (("--tls",), "certificate isn't trusted"),
    (("--cacert", "password"), "expected a file with certificates (PEM), got 'password'"),
    (("--cacert", "server.crt", "--password-file", "wrong"), "WRONGPASS"),
    (("--cacert", "server.crt", "--password-file", "missing"), "No such file"),
    (("--cacert", "server.crt"), "it requires a password: name a file with --password-file"),
])
def test_refusals_say_what_to_do(folder, node, args, wanted):
    done = run_remote(folder, "run", "--connect", f"localhost:{node.port}", *args, "PING")
    assert (done.returncode, done.stdout) == (1, "")
    assert wanted in done.stderr, done.stderr


def test_another_name_is_refused(folder, node):
    done = run_remote(folder, "run", "--connect", f"127.0.0.1:{node.port}", "--cacert", "server.crt", "PING")
    assert "certificate isn't trusted: IP address mismatch" in done.stderr


@pytest.mark.slow
def test_addresses(folder, start):
    plain = start({"bucket.count": 1})
    for address in (f"localhost:{plain.port}", f"[::1]:{plain.port}", f"127.0.0.1:{plain.port}"):
        done = run_remote(folder, "run", "--connect", address, "PING")
        assert (done.stdout, done.returncode) == ("PONG\n", 0), done.stderr
    done = run_remote(folder, "run", "--connect", f"localhost:{plain.port}", "--cacert", "server.crt", "PING")
    assert done.returncode == 1
    assert "TLS" in done.stderr, done.stderr
    for address in ("", ":1", "localhost:", "::1", "[::1", "a:b:c"):
        done = run_remote(folder, "run", "--connect", address, "PING")
        assert "expected HOST:PORT" in done.stderr, (address, done.stderr)
    done = run_remote(folder, "run", "--tls", "PING")
    assert (done.returncode, done.stderr) == (2, "sierradb: --tls needs --connect HOST:PORT\n")
    done = run_remote(folder, "stop", "--connect", "localhost")
    assert "--connect means nothing here" in done.stderr


def test_the_terminal_is_asked_for_a_password(folder, node):
    pid, terminal = pty.fork()
    if pid == 0:
        os.chdir(folder)
        os.execve(BINARY, [BINARY, "run", "--connect", f"localhost:{node.port}", "--cacert", "server.crt", "--user",
                           "default", "PING"], REMOTE_ENV)
    shown = b""

    def appears(text: bytes) -> bool:
        nonlocal shown
        if select.select([terminal], [], [], 0)[0]:
            shown += os.read(terminal, 4096)
        return text in shown

    wait_for("the question", lambda: appears(b"Password of default: "))
    os.write(terminal, PASSWORD.encode() + b"\n")
    wait_for("the reply", lambda: appears(b"PONG"))
    assert PASSWORD.encode() not in shown
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 0
    os.close(terminal)  # not earlier: closing the terminal would kill the command with SIGHUP


def test_tail_goes_on_after_a_lost_connection(folder, node):
    login = ["--connect", f"localhost:{node.port}", "--cacert", "server.crt", "--password-file", "password"]
    with open(folder / "followed", "w+b") as output:
        tail = subprocess.Popen([BINARY, "tail", *login, "--from", "start", "--json", "followed"], cwd=folder,
                                env=REMOTE_ENV, stdout=output, stderr=subprocess.DEVNULL)
        try:
            for i in range(2):
                done = run_remote(folder, "run", *login, "XADD", "followed", "*", "number", i)
                assert done.returncode == 0, done.stderr
                wait_for("the event", lambda i=i: (folder / "followed").read_text().count("\n") == i + 1)
                old = node.kill_child("netd", signal.SIGKILL)
                node.wait_child_replaced("netd", old)
        finally:
            tail.kill()
            tail.wait()
