"""Tests `sierradb status`, `cluster status` and `deletions` with --connect, and the command ESTATUS behind them.

netd, the process that serves clients, gets the report for ESTATUS from the node's supervisor process. `parked_group`
creates a consumer group with a "parked" event, one that it has given up on. A deletion "waits" until its content has
left all replicas' disks."""

import json
import os
import signal
import subprocess
import uuid
from collections.abc import Callable
from pathlib import Path

import pytest
from shared.group_commands import parked_group
from support.cluster import Cluster
from support.command_line import REMOTE_ENV, run_remote
from support.node import Node, freeze, wait_for
from support.resp import Error


def remote(node: Node, *words: str, **options: object) -> subprocess.CompletedProcess:
    return run_remote(Path("/"), *words, "--connect", f"localhost:{node.port}", **options)


def local(node: Node, *words: str) -> str:
    return node.cli(*words, "-d", node.dir).stdout


def test_the_same_as_on_the_machine(node: Node) -> None:
    for command, lasting in (
        (("status",), ("state", "dir", "cluster_id", "problems")),
        (("cluster", "status"), ("state", "cluster_id", "partition_count", "problems")),
    ):
        there, here = json.loads(remote(node, *command, "--json").stdout), json.loads(local(node, *command, "--json"))
        assert list(there) == list(here)
        assert [there[name] for name in lasting] == [here[name] for name in lasting]
    assert remote(node, "cluster", "status").stdout.endswith("nothing is wrong\n")


def test_wrong_arguments(node: Node) -> None:
    with node.client() as client:
        assert b"expected NODE or CLUSTER" in client.cmd("ESTATUS", "ALL")
        assert isinstance(client.cmd("ESTATUS"), Error)
        assert isinstance(client.cmd("ESTATUS", "NODE", "NODE"), Error)


@pytest.mark.slow
def test_a_cluster_its_notes_and_its_deletions(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster("deletion: {streams: person-*}\n")
    cluster.start()
    first, second, third = cluster.nodes
    with first.client() as client:
        wait_for("groups", lambda: client.cmd("XGROUP", "CREATE", "$all", "first", "$") == b"OK", every=0.1)
        parked_group(client, "order", 1)
        client.ok("XADD", "person-7", "*", "name", "Ann")
        note = "note: the group g on $ce-order has 1 parked event"
        wait_for("the notes", lambda: all(note in remote(node, "cluster", "status").stdout for node in cluster.nodes))
        third.kill()
        wait_for("a quorum", lambda: "degraded" in remote(second, "cluster", "status").stdout.splitlines()[0])
        client.ok("DEL", "person-7")
    wait_for("the list", lambda: "waits" in remote(second, "deletions").stdout)
    assert "DEL person-7" in remote(second, "deletions", "--stream", "person-*").stdout
    assert "unreachable" in remote(second, "cluster", "status").stdout
    cluster.close()


@pytest.mark.slow
def test_permissions(start: Callable[..., Node], tmp_path: Path) -> None:
    """ESTATUS is an admin command. A node's own status also needs read access to `$all`, the key of all events."""
    users = tmp_path / "users"
    users.write_text("user shop on >one ~* +@all -@admin\nuser monitor on >one +@connection +estatus\n"
                     "user admin on >one %R~$all +@connection +estatus\n")
    users.chmod(0o600)
    node = start({"bucket.count": 1, "network.password": "right", "network.users_file": users}, password="right")

    def asks(user: str, *command: str) -> tuple[int, str]:
        done = remote(node, *command, "--user", user, env={**REMOTE_ENV, "REDISCLI_AUTH": "one"})
        return done.returncode, done.stderr

    for command in ("status",), ("cluster", "status"), ("deletions",):
        code, error = asks("shop", *command)
        assert code == 1 and "NOPERM" in error and "estatus" in error, error
    assert asks("monitor", "cluster", "status") == (0, "")
    code, error = asks("monitor", "status")
    assert code == 1 and "the permission to read $all" in error, error
    assert asks("admin", "status") == (0, "")


@pytest.mark.slow
def test_many_wait_for_a_supervisor_that_stands_still(start: Callable[..., Node]) -> None:
    """More clients wait than the supervisor serves at once, and a third of them disconnect meanwhile."""
    node = start({"bucket.count": 1})
    cluster_id = uuid.UUID(node.status()["cluster_id"]).bytes  # both reports have it
    clients = [node.client() for _ in range(100)]
    freeze(node.pid)
    try:
        for number, client in enumerate(clients):
            client.send("ESTATUS", ("NODE", "CLUSTER")[number % 2])
            client.send("PING")
        for client in clients[::3]:
            client.close()
        with node.client() as other:
            assert other.ok("XADD", "s", "*", "a", "b")
    finally:
        os.kill(node.pid, signal.SIGCONT)
    del clients[::3]
    for client in clients:
        assert cluster_id in client.read() and client.read() == b"PONG"
        client.close()
