"""Tests two commands for operators' scripts. `sierradb cluster status --wait` returns once nothing is wrong and no
replica moves, also across a restart of the node. At its timeout it exits with 3 if it has a current status, and with 1
if it has none. `sierradb cluster autoreplace` lets a cluster rebuild the replicas of a lost node by itself.

`sierradb` runs a command on a node's directory, whatever its exit status, and `waited` returns the JSON of a successful
wait. `unstarted_cluster` configures nodes with one bucket, which is one replicated log. In the text, a problem's line
begins with "!". A replica with "change" is joining or leaving."""

import json
import os
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from support.cluster import unstarted_cluster, waited
from support.command_line import json_lines, sierradb
from support.node import Node, freeze, wait_for
from support.timing import DEADLINE_S

Start = Callable[..., Node]
Port = Callable[[], int]
WAIT = ("cluster", "status", "--wait")


@contextmanager
def waiting(node: Node, *options: str) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen([node.binary, "-d", node.dir, *WAIT, *options], env=node.environment(), text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            process.kill()


def test_a_single_node(start: Start) -> None:
    node = start({"bucket.count": 1}, wait=None)
    with waiting(node) as process:
        done = sierradb(node, *WAIT, "--timeout", "1ms", "--json")
        assert (done.returncode, done.stdout) == (1, "") and f"timed out: no node runs on {node.dir}" in done.stderr
        node.start(wait=False)
        assert process.communicate(timeout=DEADLINE_S)[0].endswith("\nnothing is wrong\n")
        assert process.returncode == 0
    done = sierradb(node, "cluster", "autoreplace")
    assert done.returncode == 1 and "this is a single node" in done.stderr


@pytest.mark.slow
def test_bad_input(start: Start) -> None:
    node = start(wait=None)
    for timeout in "", "30", "s", "-1s", "1.5m", "1m30s", "5 m", "9" * 20 + "d":
        done = sierradb(node, *WAIT, "--timeout", timeout)
        assert done.returncode == 2 and "expected a whole number with a unit" in done.stderr, timeout
    for words, error in (("cluster status --timeout 5s", "--timeout needs --wait"),
                         ("cluster status --wait 5s", "unexpected argument '5s'"),
                         ("status --wait", "--wait means nothing here"),
                         ("cluster autoreplace off", "unexpected argument 'off'")):
        done = sierradb(node, *words.split())
        assert done.returncode == 2 and error in done.stderr, words


@pytest.mark.slow
def test_problems_and_a_restart(start: Start, next_port: Port) -> None:
    first, second = unstarted_cluster(start, next_port, 2)
    remote = ("--connect", f"127.0.0.1:{first.port}")
    with waiting(first, "--json") as here, waiting(first, "--json", *remote) as there:
        first.start(wait=False)
        wait_for("a status", lambda: sierradb(first, "cluster", "status").returncode == 0, every=0.1)
        done = sierradb(first, *WAIT, "--timeout", "0")
        assert done.returncode == 3 and "\n! node 1" in done.stdout and "timed out: node 1" in done.stderr
        done = sierradb(first, *WAIT, "--timeout", "0", "--json", *remote)
        assert done.returncode == 3 and json.loads(done.stdout)["state"] == "unavailable"
        with waiting(first, "--timeout", "20s") as outlived:
            assert any("waiting: node 1" in line for line in outlived.stderr)
            first.kill()
            status, errors = outlived.communicate(timeout=DEADLINE_S)
            assert outlived.returncode == 1 and "\n! node 1" in status and "this status is outdated" in errors
        for node in first, second:
            node.start(wait=False)
        for process in here, there:
            assert json.loads(process.communicate(timeout=DEADLINE_S)[0])["problems"] == []
            assert process.returncode == 0


@pytest.mark.slow
def test_a_frozen_node_ends_in_a_timeout(start: Start) -> None:
    node = start({"bucket.count": 1})
    freeze(node.pid)
    for options in (), ("--connect", f"127.0.0.1:{node.port}"):
        done = sierradb(node, *WAIT, "--timeout", "1s", *options)
        assert (done.returncode, done.stdout) == (1, "") and "timed out: " in done.stderr
    os.kill(node.pid, signal.SIGCONT)
    assert waited(node)["state"] == "ok"


@pytest.mark.slow
def test_denied_access_ends_the_wait(start: Start, tmp_path: Path) -> None:
    users = tmp_path / "users"
    users.write_text("user shop on >one ~* +@all -@admin\n")
    users.chmod(0o600)
    node = start({"bucket.count": 1, "network.password": "right", "network.users_file": users}, password="right")
    for password, error in ("one", "NOPERM"), ("two", "WRONGPASS"):
        done = sierradb(node, *WAIT, "--timeout", "1h", "--connect", f"127.0.0.1:{node.port}", "--user", "shop",
                        env={"REDISCLI_AUTH": password})
        assert done.returncode == 1 and error in done.stderr


@pytest.mark.slow
def test_it_waits_for_a_move(start: Start, next_port: Port) -> None:
    """At 16 KiB/s, the new replica can't get the 8 MB before the limit is lifted."""
    address = f"127.0.0.1:{next_port()}"
    first = start({"bucket.count": 1, "network.cluster_address": address, "cluster.copy_bytes_per_s": "16KiB"})
    with first.client() as client:
        for _ in range(16):
            client.ok("XADD", "file-1", "*", "content", os.urandom(500_000))
    first.cli("-d", first.dir, "cluster", "add")
    second = start({"node.index": 1, "network.peers": address, "network.cluster_address": f"127.0.0.1:{next_port()}",
                    "cluster.secret_file": os.path.join(first.dir, "secret")}, wait=False)

    def check_without_problems() -> subprocess.CompletedProcess[str] | None:
        done = sierradb(second, *WAIT, "--timeout", "0")
        return done if "nothing is wrong" in done.stdout else None

    done = wait_for("the node has joined", check_without_problems, every=0.2)
    assert (done.returncode, done.stderr) == (3, "sierradb: timed out: replicas are moving\n")
    first.kill()
    del first.config["cluster.copy_bytes_per_s"]
    first.start()
    assert "moving" not in waited(second)


@pytest.mark.slow
def test_autoreplace_rebuilds_a_lost_replica(start: Start, next_port: Port) -> None:
    config = {"cluster.replace_after_ms": 3000, "replication.factor": 2}  # with three replicas, it would be on
    nodes = [node.start(wait=False) for node in unstarted_cluster(start, next_port, 4, config)]
    first = nodes[0]

    def voters() -> set[int]:
        status = json.loads(first.cli("-d", first.dir, "cluster", "status", "--json").stdout)
        return {replica["node"] for replica in status["buckets"][0]["replicas"] if "change" not in replica}

    waited(first)
    assert json_lines(first, "cluster", "autoreplace") == [{"autoreplace": True}]
    waited(first)
    lost = max(voters())
    nodes[lost].kill()
    wait_for("the other nodes have the bucket", lambda: voters() == {0, 1, 2, 3} - {lost}, every=0.2)

    nodes[lost].start(wait=False)
    first.cli("-d", first.dir, "cluster", "remove", "0")
    assert "replacement is on" in first.cli("-d", first.dir, "cluster", "autoreplace").stdout
    assert waited(first)["nodes"][0].get("removed"), "unlike `cluster keep 0`, it undoes no removal"


@pytest.mark.slow
def test_autoreplace_is_refused_if_the_setting_is_off(start: Start) -> None:
    done = sierradb(start({"bucket.count": 1, "cluster.replace_after_ms": 0}), "cluster", "autoreplace")
    assert done.returncode == 1 and "cluster.replace_after_ms is 0" in done.stderr
