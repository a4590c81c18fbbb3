"""Tests the history of metrics ("figures") that a node keeps in DIR/figures, and serves at the console's /api/figures.

The file has a fixed size. For each period (hour, day, week) it has "slots" with the totals of one interval, which is
half an hour for the week. It also has "marks", notes of events such as restarts. `past.write` fakes such a file. The
console is served by the process webd, which `Web` asks. A slot's `measured` is the time that its samples cover."""

import json
import os
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from shared.console import Web, console_is_ready, log_in
from shared.users import write_users
from support import past
from support.cluster import three_nodes
from support.node import Node, wait_for

DAY_MS = 86400_000


@pytest.fixture
def console(start: Callable[..., Node], next_port: Callable[[], int]) -> tuple[Node, Web]:
    port = next_port()
    node = start({"bucket.count": 2, "http.address": f"127.0.0.1:{port}"})
    return node, measuring(port)


def figures(web: Web, period: str = "hour") -> dict:
    status, text = web.get(f"/api/figures?period={period}")
    assert status == 200, text
    return json.loads(text)


def measuring(port: int) -> Web:
    """Waits for a new sample, so that the next one has a baseline. Returns a client of the console."""
    wait_for("the console answers", lambda: console_is_ready(port))
    before = total(Web(port), "measured")
    wait_for("a sample", lambda: total(Web(port), "measured") > before, every=0.1)
    return Web(port)


def total(web: Web, name: str, period: str = "hour") -> int:
    return sum(slot[name] for slot in figures(web, period)["slots"])


def marks(web: Web) -> list[str]:
    return [mark["text"] for mark in sorted(figures(web)["marks"], key=lambda mark: mark["at"])]


def work(node: Node, web: Web, appends: int, reads: int) -> None:
    """Appends and reads, and waits until the totals have grown by exactly these numbers."""
    wanted = total(web, "appended") + appends, total(web, "read") + reads
    with node.client() as client:
        client.pipeline([("EAPPEND", f"s-{i}", "Stored", "PAYLOAD", "a private payload") for i in range(appends)])
        client.pipeline([("ESCAN", "s-0", 0, 0)] * reads)
    wait_for("all are counted", lambda: (total(web, "appended"), total(web, "read")) == wanted, every=0.1)


@pytest.mark.slow
def test_they_outlive_processes_and_the_node(console: tuple[Node, Web]) -> None:
    node, web = console
    path = Path(node.dir, "figures")
    assert path.stat().st_size == past.FILE_BYTES
    work(node, web, 300, 70)
    slot = next(slot for slot in figures(web)["slots"] if slot["append_p50_us"] is not None)
    assert 0 < slot["append_p50_us"] <= slot["append_p99_us"] and slot["stored"] > 0
    disk = os.statvfs(node.dir)
    assert 0 < slot["disk_free"] <= disk.f_blocks * disk.f_frsize
    for process, name in (1, "bucketd-1"), ("netd", "netd"), ("webd", "webd"):
        node.wait_child_replaced(process, node.kill_child(process))
        node.wait_ready()
        wait_for(name, lambda name=name: console_is_ready(web.port) and marks(web)[-1] == f"{name} was restarted",
                 every=0.1)
        work(node, web, 400, 80)
    node.stop()
    node.start()
    web = measuring(web.port)
    # That is 300, and 400 after each of the three restarts, which are marked beside the two starts.
    assert [total(web, "appended", period) for period in ("hour", "day", "week")] == [1500] * 3
    assert marks(web).count("The node was started") == 2 and len(marks(web)) == 5
    assert path.stat().st_size == past.FILE_BYTES and b"private" not in path.read_bytes()
    assert web.get("/api/figures?period=year")[0] == web.get("/api/figures")[0] == 400


@pytest.mark.slow
def test_old_and_torn_records_are_left_out(console: tuple[Node, Web]) -> None:
    node, web = console
    node.stop()
    now = int(time.time() * 1000)
    past.write(node.dir, now - 9 * DAY_MS, now - 2 * DAY_MS, lambda _: past.Figures(appended=7),
               {now - 8 * DAY_MS: "too old", now - 3 * DAY_MS: "bucketd-0 was restarted"})
    node.start()
    web = measuring(web.port)
    week = figures(web, "week")
    kept = [slot for slot in week["slots"] if slot["appended"] > 0]
    # Of the days 9 to 2 before now, five lie in the last week, with 48 slots each.
    assert 5 * 48 - 2 <= len(kept) <= 5 * 48 and total(web, "appended", "day") == 0
    assert [mark["text"] for mark in week["marks"] if mark["at"] < now - DAY_MS] == ["bucketd-0 was restarted"]
    node.stop()
    with open(os.path.join(node.dir, "figures"), "r+b") as file:
        # This breaks the checksum of one slot.
        file.seek(past.offset("week", kept[9]["at"]) + 24)
        file.write(b"\x55")
    node.start()
    assert [slot for slot in figures(measuring(web.port), "week")["slots"] if slot["appended"] > 0][
        -len(kept) + 10 :
    ] == kept[10:]
    assert kept[9]["at"] not in [slot["at"] for slot in figures(web, "week")["slots"]]


@pytest.mark.slow
def test_without_a_file(console: tuple[Node, Web]) -> None:
    node, web = console
    node.stop()
    os.remove(os.path.join(node.dir, "figures"))
    os.mkdir(os.path.join(node.dir, "figures"))
    node.start()
    work(node, measuring(web.port), 10, 1)
    assert "event=figures.not_kept" in node.log_text()


def test_who_may_see_them(start: Callable[..., Node], next_port: Callable[[], int], tmp_path: Path) -> None:
    port, path = next_port(), tmp_path / "users.acl"
    write_users(path, "user reader on >one ~* +@read +@connection\n")
    start({"bucket.count": 1, "http.address": f"127.0.0.1:{port}", "network.users_file": path,
           "network.password": "right"}, password="right")
    wait_for("the console answers", lambda: console_is_ready(port))
    assert Web(port).get("/api/figures?period=day")[0] == 401
    assert figures(log_in(port, "reader", "one")) == {"login": True, "user": "reader", "missing": "+ecluster"}
    assert "slots" in figures(log_in(port, "default", "right"))


@pytest.mark.slow
def test_elections_are_marked(tmp_path: Path, next_port: Callable[[], int]) -> None:
    ports = [next_port() for _ in range(3)]
    with three_nodes(tmp_path, next_port, "bucket: {count: 1}\n") as cluster:
        for node, port in zip(cluster.nodes, ports):
            node.config["http.address"] = f"127.0.0.1:{port}"
        cluster.start()
        leader = cluster.leaders(0)[0]
        web = measuring(ports[(leader + 1) % 3])
        before = marks(web).count("Bucket 0 elected a leader")
        cluster.nodes[leader].kill()
        wait_for("a mark", lambda: marks(web).count("Bucket 0 elected a leader") > before, every=0.1)
