"""Tests how the supervisor looks after a node's processes: netd for clients, one for each bucket, and webd for the
console.

It reaps orphans, restarts processes that crash or hang, and copes with replaced programs, a busy port, files of another
user, and limits on descriptors and file sizes."""

import contextlib
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import urllib.request

import pytest
from support import resp
from support.node import Node, StartError, build_dir, process_stat, wait_for
from support.timing import DEADLINE_S


def zombies(parent: int) -> list[int]:
    stats = ((int(name), process_stat(int(name))) for name in os.listdir("/proc") if name.isdigit())
    return [pid for pid, stat in stats if stat and stat[0] == "Z" and stat[1] == parent]


def test_orphans_are_waited_for(start):
    """As a container's first process, a node inherits orphans. Here it inherits them from the shell that execs it."""
    node = start({"bucket.count": 1}, prefix=["sh", "-c", 'for i in 1 2 3; do sleep 600 & done; exec "$@"', "sh"])
    orphans = [int(name) for name in os.listdir("/proc") if name.isdigit()
               and (process_stat(int(name)) or (0, 0))[1] == node.pid and node_program(int(name)) == "sleep"]
    for pid in orphans:
        os.kill(pid, signal.SIGKILL)
    assert len(orphans) == 3
    wait_for("all have ended and were waited for", lambda: not any(process_stat(pid) for pid in orphans))
    assert not zombies(node.pid)
    bucket = node.kill_child(0)  # the reaping of orphans must not swallow the exit of the node's own process
    wait_for("the next one", lambda: node.child(0) != bucket)
    assert node.log_text().count("event=process.ended") == 1
    node.stop()


def node_program(pid: int) -> str:
    try:
        with open(f"/proc/{pid}/comm", encoding="ascii") as file:
            return file.read().strip()
    except OSError:
        return ""


@pytest.mark.slow
def test_programs_can_be_replaced_while_they_run(start, next_port, tmp_path):
    """An upgrade replaces the files. A restarted process must still be of the version that the node began with."""
    programs = {"netd": "netd", 0: "bucketd", "webd": "webd"}
    for folder, name in [("supervisor", "sierradb"), *((part, f"sierradb-{part}") for part in programs.values())]:
        (tmp_path / folder).mkdir()
        shutil.copy(os.path.join(build_dir(), folder, name), tmp_path / folder / name)
    node = start({"bucket.count": 1, "http.address": f"127.0.0.1:{next_port()}"}, build=str(tmp_path))
    node.child("webd")
    for part in programs.values():
        shutil.copy("/bin/false", tmp_path / "other")
        os.replace(tmp_path / "other", tmp_path / part / f"sierradb-{part}")
    for which, part in programs.items():
        pid = node.wait_child_replaced(which, node.kill_child(which))
        # The kernel keeps 15 characters of a program's name.
        wait_for("its name", lambda pid=pid, part=part: node_program(pid) == f"sierradb-{part}"[:15])
    wait_for("all work", lambda: node.status()["state"] == "up")
    assert node.log_text().count("event=process.ended") == len(programs)
    with node.client() as client:
        client.ok("EAPPEND", "order-1", "Placed")
    node.stop()


def test_a_node_that_may_open_no_more_files(start):
    """The supervisor can't restart a process while it lacks descriptors, but does so once it has them again."""
    node = start({"bucket.count": 1})

    def limit(files: int) -> None:
        subprocess.run(["prlimit", f"--pid={node.pid}", f"--nofile={files}:"], check=True)

    limit(8)
    bucket = node.kill_child(0)
    wait_for("a start that fails", lambda: "event=process.spawn_failed" in node.log_text())
    assert 'error="too many open files"' in node.log_text()
    limit(1024)
    node.wait_child_replaced(0, bucket)
    with node.client() as client:
        client.ok("EAPPEND", "order-1", "Placed")
    node.stop()


def test_a_console_comes_when_its_port_is_free(start):
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        node = start({"bucket.count": 1, "http.address": f"127.0.0.1:{port}"})
        wait_for("a warning", lambda: "event=web.no_port" in node.log_text())
        assert "webd" not in node.children()
    wait_for("the console", lambda: "webd" in node.children())
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/healthz", timeout=DEADLINE_S) as answer:
        assert answer.status == 200
    assert node.log_text().count("web.no_port") == 1
    node.stop()


@pytest.mark.slow
def test_processes_that_hang_are_shown_and_replaced(start, next_port):
    """In one node a bucket and the console hang, and in another netd does."""
    port = next_port()
    first = start({"bucket.count": 2, "http.address": f"127.0.0.1:{port}"})
    second = start({"bucket.count": 1})
    pids = {which: first.kill_child(which, signal.SIGSTOP) for which in (1, "webd")}
    netd = second.kill_child("netd", signal.SIGSTOP)
    try:
        with socket.create_connection(("127.0.0.1", port)):  # somebody wants the console
            signs = {"bucketd-1 doesn't answer", 'sierradb_problems{reason="process_down"} 1',
                     "its process on node 0 is silent"}
            shown: set[str] = set()  # all signs seen so far: a slow machine never shows them together

            def look() -> bool:
                shown.update(silent(first), (f"second {name}" for name in silent(second)))
                text = "".join(first.cli(*words, "-d", first.dir).stdout
                               for words in (["status"], ["metrics"], ["cluster", "status"]))
                shown.update(sign for sign in signs if sign in text)
                return shown == signs | {"bucketd-1", "webd", "second netd"}

            wait_for("all of it is shown", look)
            for which, pid in pids.items():
                first.wait_child_replaced(which, pid)
        second.wait_child_replaced("netd", netd)
    finally:
        for pid in (*pids.values(), netd):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)
    for node in (first, second):
        node.wait_ready()
        wait_for("all is well", lambda node=node: node.status()["ready"] and not silent(node))
        assert node.log_text().count("event=process.killed") == len(pids if node is first else [netd])
        node.stop()


def silent(node: Node) -> set[str]:
    return {process["name"] for process in node.status()["processes"] if process["state"] == "silent"}


@pytest.mark.slow
def test_a_start_as_root_by_mistake(next_port):
    """The node's own user can't open the files that root has made. The next start says so, and prints a remedy."""
    own = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"]
    if os.getuid() != 0 or subprocess.run([*own, "test", "-x", build_dir()], check=False).returncode != 0:
        pytest.skip("needs root, and a build that others may run")
    config = {"bucket.count": 1, "partition.count": 1, "segment.size_bytes": 131072}
    with tempfile.TemporaryDirectory(prefix="ann's ") as home:
        shutil.chown(home, "nobody")
        node = Node(os.path.join(home, "data"), next_port(), config, prefix=own)
        for prefix in ([], own):
            node.stop()
            node.prefix = prefix
            with contextlib.suppress(StartError):
                node.start()
                with node.client() as client:
                    client.pipeline([("EAPPEND", "s", "E", "PAYLOAD", os.urandom(10000)) for _ in range(40)])
        assert node.process is None
        refusal, command = node.log_text().splitlines()[-2:]
        assert "/segments/" in refusal and "belongs to root, and this node runs as nobody." in refusal
        subprocess.run(command, shell=True, check=True)
        node.start()
        node.stop()


@pytest.mark.slow
def test_a_limit_on_the_size_of_files_is_a_full_disk(tmp_path, next_port):
    config = {"bucket.count": 1, "partition.count": 1}
    with Node(tmp_path / "data", next_port(), config, prefix=["prlimit", f"--fsize={20 << 20}"]) as node:
        with node.client() as client:
            client.ok("EAPPEND", "first", "Placed", "PAYLOAD", "before")
        for limit in (20 << 20, 1 << 20):  # the second limit is below the log's present size
            with node.client() as client:
                refusal = append_until_refused(client)
                assert refusal.code == "WRITEERR" and "disk full" in refusal.text, limit
                assert resp.scan(client.ok("ESCAN", "first", "-", "+"))[1][0]["payload"] == b"before"
            assert "event=process.ended" not in node.log_text()
            node.stop()
            node.prefix = ["prlimit", f"--fsize={1 << 20}"]
            node.start()


def append_until_refused(client: resp.Client) -> resp.Error:
    for _ in range(600):
        reply = client.cmd("EAPPEND", "second", "Placed", "PAYLOAD", os.urandom(60000))
        if isinstance(reply, resp.Error):
            return reply
    raise AssertionError("never refused")
