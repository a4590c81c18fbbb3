"""Tests that a node which reloads (execs its program again on SIGUSR2) keeps its listening sockets open.

Clients that connect meanwhile must wait, and be served afterwards. To act between the old and the new run, most tests
replace the program with a script, which passes the trial of the reload, and then waits until the test releases it.

A node is a supervisor process, which owns the sockets, with netd for clients, a process for each bucket (0 here), and
webd for the console. `wrapped_build` makes a private copy of the supervisor's program."""

import os
import re
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from support.certificate import Certificate
from support.node import build_dir, port_free, wait_for
from support.resp import Client, Closed
from support.timing import DEADLINE_S
from support.wrapper import wrapped_build


class Reloading:
    """A node with one bucket, whose program may be replaced."""

    def __init__(self, start, tmp_path, config):
        build = wrapped_build(build_dir(), str(tmp_path / "build"), None)
        os.symlink(os.path.join(build_dir(), "webd"), os.path.join(build, "webd"))
        self.held, self.reached = tmp_path / "held", tmp_path / "reached"
        self.node = start({"bucket.count": 1} | config, build=build)

    def hold(self, command='exec $REAL "$@"'):
        """Reloads the node, and returns once only the script runs. After `release`, the script runs `command`."""
        self.held.touch()
        os.unlink(self.node.binary)
        with open(self.node.binary, "w", encoding="utf-8") as file:
            file.write(f"#!/bin/sh\nREAL={build_dir()}/supervisor/sierradb\n"
                       f'[ "$1" != --check-config ] || exec $REAL "$@"\n: >{self.reached}\n'
                       f"while [ -e {self.held} ]; do sleep 0.01; done\n{command}\n")
        os.chmod(self.node.binary, 0o755)
        self.node.process.send_signal(signal.SIGUSR2)
        wait_for("the new program runs", self.reached.exists)

    def release(self):
        self.held.unlink()


@pytest.fixture
def reloading(start, tmp_path):
    return lambda config=None: Reloading(start, tmp_path, config or {})


def reload(node):
    starts = node.log_text().count("event=node.ready")
    node.process.send_signal(signal.SIGUSR2)
    wait_for("the node has started again", lambda: node.log_text().count("event=node.ready") > starts)


def wait_started(node):
    wait_for("the node has started", lambda: "event=node.ready" in node.log_text())
    return node


def has_ipv6():
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


def connect(port, request, host="127.0.0.1"):
    sock = socket.create_connection((host, port), DEADLINE_S)
    sock.sendall(request)
    return sock


def first_line(sock):
    with sock, sock.makefile("rb") as file:
        return file.readline().rstrip()


def listeners(pid):
    """The listening TCP sockets of a process: a (port, inode) for each descriptor."""
    ports = {}
    for table in ("tcp", "tcp6") if os.path.exists("/proc/net/tcp6") else ("tcp",):
        with open(f"/proc/{pid}/net/{table}", encoding="ascii") as file:
            rows = [line.split() for line in file]
        # The columns 1, 3 and 9 are the local address, the state (0A is LISTEN) and the inode.
        ports |= {f"socket:[{row[9]}]": int(row[1].rpartition(":")[2], 16) for row in rows if row[3] == "0A"}
    links = (os.path.realpath(entry.path).rpartition("/")[2] for entry in os.scandir(f"/proc/{pid}/fd"))
    return sorted((ports[link], link) for link in links if link in ports)


PING, GET = b"PING\r\n", b"GET / HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"


def test_whoever_connects_during_a_reload_is_served_after_it(reloading, next_port):
    sentinel, http = next_port(), next_port()
    it = reloading({"network.sentinel_address": f"127.0.0.1:{sentinel}", "http.address": f"127.0.0.1:{http}"})
    with it.node.client() as before:
        before.ok("EAPPEND", "s", "E")
        it.hold()
        with pytest.raises((Closed, ConnectionError)):
            before.cmd("PING")
    hosts = ["127.0.0.1", "::1"] if has_ipv6() else ["127.0.0.1"]
    pings = [connect(port, PING, host) for port in (it.node.port, sentinel) for host in hosts]
    browser = connect(http, GET)
    with Client(it.node.port, None) as writer:
        writer.send("HELLO", 3)
        writer.send("EAPPEND", "s", "E", "EXPECTED_VERSION", 0)
        it.release()
        assert writer.reply()["proto"] == 3
        assert writer.reply()["stream_version"] == 1
    assert [first_line(sock) for sock in pings] == [b"+PONG"] * len(pings)
    assert first_line(browser) == b"HTTP/1.1 200 OK"


@pytest.mark.slow
def test_a_tls_handshake_waits(reloading, tmp_path):
    certificate = Certificate(tmp_path / "tls")
    it = reloading(certificate.config)
    it.hold()
    with ThreadPoolExecutor() as pool:
        handshake = pool.submit(certificate.context().wrap_socket, connect(it.node.port, b""),
                                server_hostname="localhost")
        it.release()
        sock = handshake.result()
    sock.sendall(PING)
    assert first_line(sock) == b"+PONG"


@pytest.mark.slow
def test_reloads_keep_the_same_sockets_and_leak_none(start, next_port):
    node = wait_started(start({"bucket.count": 1, "network.sentinel_address": f"127.0.0.1:{next_port()}",
                               "http.address": f"127.0.0.1:{next_port()}"}))

    def sockets():
        """netd and the bucket are ready, so they have closed the inherited sockets that they don't need."""
        return [listeners(pid) for pid in (node.pid, node.child("netd"), node.child(0))]

    before, files = sockets(), len(os.listdir(f"/proc/{node.pid}/fd"))
    # The clients' port and the sentinel's also listen on ::1, but the console's doesn't.
    assert len(before[0]) == (5 if has_ipv6() else 3)
    for _ in range(3):
        reload(node)
        assert sockets() == before
    wait_for("no more descriptors than before", lambda: len(os.listdir(f"/proc/{node.pid}/fd")) <= files)
    node.stop()
    assert all(port_free(port) for port, _ in before[0])


@pytest.mark.slow
def test_addresses_that_the_new_configuration_drops_are_closed(reloading, next_port):
    sentinel, http, new = next_port(), next_port(), next_port()
    it = reloading({"network.sentinel_address": f"127.0.0.1:{sentinel}", "http.address": f"127.0.0.1:{http}"})
    it.hold("SIERRADB_NETWORK_SENTINEL_ADDRESS= SIERRADB_HTTP_ADDRESS= "
            f"exec $REAL -d {it.node.dir} --client-address 127.0.0.1:{new}")
    waiting = [connect(port, PING) for port in (it.node.port, sentinel, http)]
    it.release()
    for sock in waiting:
        with pytest.raises(ConnectionResetError):
            first_line(sock)
    it.node.port = new
    it.node.wait_ready()
    assert {port for port, _ in listeners(it.node.pid)} == {new}


@pytest.mark.slow
def test_a_new_address_may_overlap_an_old_one(reloading):
    """The kernel refuses a socket on ::ffff:127.0.0.1 while there is one on 127.0.0.1."""
    if not has_ipv6():
        pytest.skip("no IPv6")
    it = reloading()
    it.hold(f"exec $REAL -d {it.node.dir} --client-address '[::ffff:127.0.0.1]:{it.node.port}'")
    it.release()
    it.node.wait_ready()
    assert len(listeners(it.node.pid)) == 1


@pytest.mark.slow
def test_clients_and_the_console_may_swap_their_ports(reloading, next_port):
    http = next_port()
    it = reloading({"http.address": f"127.0.0.1:{http}"})
    it.hold(f"SIERRADB_HTTP_ADDRESS=127.0.0.1:{it.node.port} "
            f"exec $REAL -d {it.node.dir} --client-address 127.0.0.1:{http}")
    client, browser = connect(http, PING), connect(it.node.port, GET)
    it.release()
    assert (first_line(client), first_line(browser)) == (b"+PONG", b"HTTP/1.1 200 OK")


@pytest.mark.slow
def test_a_reload_that_fails_lets_waiting_clients_go(reloading):
    it = reloading()
    it.hold('SIERRADB_SEGMENT_SIZE_BYTES=many exec $REAL "$@"')
    sock = connect(it.node.port, PING)
    it.release()
    with pytest.raises(ConnectionResetError):
        first_line(sock)
    assert it.node.process.wait(DEADLINE_S) == 1
    assert "'many'" in it.node.log_tail()


@pytest.mark.slow
def test_the_running_version_starts_again_if_its_file_is_gone(reloading):
    node = wait_started(reloading().node)
    before = listeners(node.pid)
    os.unlink(node.binary)
    reload(node)
    assert "event=node.program_unusable" in node.log_text()
    assert listeners(node.pid) == before


@pytest.mark.slow
def test_a_reload_does_not_wait_for_a_process(start):
    node = wait_started(start({"bucket.count": 1, "supervisor.stop_timeout_ms": 86_400_000}))
    for process in "netd", 0:
        node.kill_child(process, signal.SIGSTOP)
    reload(node)
    assert "event=process.killed" not in node.log_text()


@pytest.mark.slow
def test_a_stop_during_a_reload_ends_the_node(start):
    node = wait_started(start({"bucket.count": 1}))
    node.process.send_signal(signal.SIGUSR2)
    wait_for("the reload has begun", lambda: "event=node.reloading" in node.log_text(), every=0)
    node.stop()
    assert port_free(node.port)


@pytest.mark.slow
def test_only_the_main_thread_takes_a_stop(start):
    """A reload holds signals back in that thread, so that they outlast its exec. Another thread would lose them."""
    node = wait_started(start({"bucket.count": 1}))
    masks = {int(path.parent.name): int(re.search(r"SigBlk:\s*(\w+)", path.read_text())[1], 16)
             for path in Path(f"/proc/{node.pid}/task").glob("*/status")}
    assert len(masks) > 1 and [task for task, mask in masks.items() if not mask >> signal.SIGTERM - 1 & 1] == [node.pid]


@pytest.mark.slow
def test_a_listening_socket_of_the_parent_is_not_adopted(start):
    """The node adopts an inherited socket only if a reload has marked it."""
    opens = ("import os, socket, sys; sock = socket.create_server(('127.0.0.1', int(sys.argv[1])));"
             "sock.set_inheritable(True); print('parent', os.fstat(sock.fileno()).st_ino, flush=True);"
             "os.execv(sys.argv[2], sys.argv[2:])")
    node = start({"bucket.count": 1}, wait=None)
    node.prefix = ["python3", "-c", opens, str(node.port)]
    wait_started(node.start(wait=False))
    inode = node.log_text().split()[1]
    assert (node.port, f"socket:[{inode}]") not in listeners(node.pid)
    assert listeners(node.pid)
