"""Tests the sd_notify messages that a node sends to a service manager such as systemd, and its unit file.

A datagram socket plays the manager. `wrapped_build` starts the bucket's process through a script that can delay it."""

import configparser
import os
import signal
import socket
import time

import pytest
from support.node import ROOT, build_dir, wait_for
from support.timing import DEADLINE_S
from support.wrapper import wrapped_build


def manager(address):
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    sock.bind(address.replace("@", "\0"))
    sock.settimeout(DEADLINE_S)
    return sock


def check_silent(sock):
    sock.settimeout(0)
    with pytest.raises(BlockingIOError):
        sock.recv(100)
    sock.settimeout(DEADLINE_S)


@pytest.mark.parametrize("abstract", [False, True], ids=["path", "abstract"])
def test_ready_is_sent_once_after_recovery(start, tmp_path, abstract):
    address, held = f"@sierradb-test-{os.getpid()}" if abstract else str(tmp_path / "notify"), tmp_path / "held"
    held.touch()
    build = wrapped_build(build_dir(), str(tmp_path / "build"),
                          f'while [ -e {held} ]; do sleep 0.02; done\nexec "$REAL" "$@"\n')
    with manager(address) as sock:
        node = start({"bucket.count": 1}, build=build, wait=False, prefix=["env", f"NOTIFY_SOCKET={address}"])
        wait_for("only the bucket is missing",
                 lambda: node.cli("status", "-d", node.dir, check=False).stdout.count("not ready") == 1)
        check_silent(sock)
        held.unlink()
        assert sock.recv(100) == b"READY=1"
        with node.client() as client:
            client.ok("EAPPEND", "s", "E")
        node.wait_child_replaced(0, node.kill_child(0))
        node.wait_ready()
        check_silent(sock)


@pytest.mark.slow
def test_a_reload_is_announced_and_ends_with_ready(start, tmp_path):
    with manager(str(tmp_path / "notify")) as sock:
        node = start({"bucket.count": 1}, prefix=["env", f"NOTIFY_SOCKET={tmp_path}/notify"])
        assert sock.recv(100) == b"READY=1"
        before_us = time.monotonic_ns() // 1000
        node.process.send_signal(signal.SIGUSR2)
        state, _, at_us = sock.recv(100).rpartition(b"=")
        assert state == b"RELOADING=1\nMONOTONIC_USEC"
        assert before_us <= int(at_us) <= time.monotonic_ns() // 1000
        assert sock.recv(100) == b"READY=1"


@pytest.mark.slow
def test_a_start_that_fails_sends_nothing(start, tmp_path):
    with manager(str(tmp_path / "notify")) as sock, socket.socket() as taken:
        node = start(wait=None, prefix=["env", f"NOTIFY_SOCKET={tmp_path}/notify"])
        taken.bind(("127.0.0.1", node.port))
        taken.listen()
        assert node.start(wait=False).process.wait(DEADLINE_S) == 1
        check_silent(sock)


def test_a_cluster_node_does_not_wait_for_the_others(make_cluster, tmp_path):
    node = make_cluster().nodes[0]
    node.prefix = ["env", f"NOTIFY_SOCKET={tmp_path}/notify"]
    with manager(str(tmp_path / "notify")) as sock, node.start(wait=False):
        assert sock.recv(100) == b"READY=1"
        assert "never seen" in node.cli("cluster", "status", "-d", node.dir).stdout


def test_a_socket_that_is_missing_costs_a_warning(start, tmp_path):
    node = start({"bucket.count": 1}, prefix=["env", f"NOTIFY_SOCKET={tmp_path}/missing"])
    wait_for("the log says it", lambda: "event=notify.failed" in node.log_text())


def test_the_unit_waits_for_the_node_and_leaves_its_processes_to_it():
    unit = configparser.ConfigParser(interpolation=None)
    unit.read(os.path.join(ROOT, "deploy", "sierradb.service"), encoding="utf-8")
    service = unit["Service"]
    assert (service["Type"], service["TimeoutStartSec"], service["OOMPolicy"]) == ("notify", "infinity", "continue")
