"""Tests that a stopping node either completes its archive (the continuous backup), or warns that it couldn't.

Complete means that a restore without options has all acknowledged events. Such a restore ends at the last "cut", a
position up to which all buckets are uploaded. The process `archived` does the uploads. A node waits for them for half
of `supervisor.stop_timeout_ms`. A cut needs the leaders of all buckets (the store's logs), so a node without a quorum
can take none. `restored_events` restores a new node from the archive, and returns its events."""

import contextlib
import json
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from shared.backups import SMALL_SEGMENTS, restored_events
from support import cloud, s3
from support.archive import archiving, reach_of, state_of
from support.cluster import three_nodes
from support.node import wait_for
from support.ordered import append, order_events
from support.resp import Closed

pytestmark = pytest.mark.slow
URL = "s3://backups/shop"
WARNING = "a restore from the archive may lack the last events"
# With these settings, only stops and new leaders take cuts, and a stop has all the time that it needs.
AT_STOPS = {"archive.interval_ms": 3600000, "supervisor.stop_timeout_ms": 240000}
IMPATIENT = {"supervisor.stop_timeout_ms": 4000}


@pytest.fixture
def server():
    with s3.Proxy(cloud.Storage()) as made:
        yield made


@pytest.fixture
def reach(server, tmp_path):
    return reach_of(server, tmp_path)


@pytest.fixture
def cluster(tmp_path, next_port):
    made = three_nodes(tmp_path, next_port)
    for node in made.nodes:
        node.config = archiving(tmp_path / "archive") | AT_STOPS
    with made:
        made.start()
        yield made


def store(node, count=100, payload=""):
    with node.client() as client:
        return append(client, order_events(count), payload)


def started(start, config):
    node = start(config)
    wait_for("the first upload", lambda: state_of(node).get("position"), every=0.05)
    return node


def stop(node, by="command"):
    """Stops the node, and returns the log's warning, or "" if there is none. The command must print it too."""
    said = node.cli("stop", "--json", "-d", node.dir) if by == "command" else node.process.terminate()
    assert node.process.wait() == 0
    node.process = None
    lines = node.log_text().rpartition("node.stopping")[2].splitlines()
    [line] = [line for line in lines if "archive.complete" in line or WARNING in line]
    if said:
        assert (WARNING in said.stderr) == (WARNING in line)
        assert json.loads(said.stdout) == {"stopped": True} | ({"archive_incomplete": True} if WARNING in line else {})
    return line if WARNING in line else ""


@contextlib.contextmanager
def writing(nodes):
    """Runs a writer on each node until that node is gone. Yields the list of acknowledged events."""
    stored = []

    def write(node):
        with contextlib.suppress(OSError, Closed, AssertionError), node.client() as client:
            while True:
                stored.extend(append(client, order_events(1)))

    threads = [threading.Thread(target=write, args=(node,), daemon=True) for node in nodes]
    for thread in threads:
        thread.start()
    wait_for("the writers are under way", lambda: len(stored) > 30)
    yield stored
    for thread in threads:
        thread.join()


def test_a_node_under_load_takes_no_append_after_its_last_cut(start, tmp_path):
    node = started(start, archiving(tmp_path) | AT_STOPS)
    with writing([node] * 3) as stored:
        assert not stop(node, "signal")
    assert set(restored_events(start, tmp_path)) >= set(stored)


@pytest.mark.parametrize("refusal", [(503, "SlowDown"), (403, "AccessDenied")])
def test_a_stop_outlasts_errors_and_ends_a_backoff(start, server, reach, refusal):
    """The storage refuses the next 30 requests, and the stop must still complete the archive."""
    node = started(start, reach | AT_STOPS | {"archive.url": URL})
    stored, refusals = store(node), [s3.refusal(*refusal)] * 30

    def refuse(request):
        with contextlib.suppress(IndexError):
            return refusals.pop()
        return server.forward(request)

    with server.behaving(refuse):
        assert not stop(node)
    assert restored_events(start, URL, config=SMALL_SEGMENTS | reach) == sorted(stored)


@pytest.mark.parametrize(("fault", "reason"), [("errors", "SlowDown"), ("hang", "supervisor.stop_timeout_ms")])
def test_a_storage_that_stays_down_is_named_and_the_next_start_uploads(start, server, reach, fault, reason):
    node = started(start, reach | AT_STOPS | IMPATIENT | {"archive.url": URL})
    stored = store(node)
    with server.behaving(server.hang if fault == "hang" else lambda _: s3.refusal(503, "SlowDown")):
        assert reason in stop(node)
    node.config |= AT_STOPS
    assert not stop(node.start())
    assert restored_events(start, URL, config=SMALL_SEGMENTS | reach) == sorted(stored)


def test_a_backlog_that_takes_too_long_is_named(start, tmp_path):
    """18 MB at 1 MiB/s take longer than the stop may wait."""
    node = started(start, archiving(tmp_path, bytes_per_s=1 << 20) | AT_STOPS | IMPATIENT)
    store(node, 600, "x" * 30000)
    assert "supervisor.stop_timeout_ms" in stop(node, "signal")


def test_a_stop_without_archived_says_so(start, tmp_path):
    node = started(start, archiving(tmp_path) | AT_STOPS | IMPATIENT)
    store(node)
    node.kill_child("archived", signal.SIGSTOP)
    assert stop(node)


def test_a_stop_starts_an_archived_that_has_crashed(start, tmp_path):
    node = started(start, archiving(tmp_path) | AT_STOPS)
    stored = store(node)
    node.kill_child("archived")
    # The supervisor logs `again_in_ms` when it schedules a restart.
    wait_for("the crash is noticed", lambda: "again_in_ms" in node.log_text())
    assert not stop(node, "signal")
    assert restored_events(start, tmp_path) == sorted(stored)


@pytest.mark.parametrize("by", ["command", "signal"])
def test_a_cluster_that_stops_in_turn_is_complete(start, cluster, tmp_path, by):
    stored = []
    for node in cluster.nodes:
        stored += store(node) if node is not cluster.nodes[-1] else []
        assert not stop(node, by)
    assert restored_events(start, tmp_path / "archive") == sorted(stored)


def test_a_cluster_under_load_that_stops_at_once_is_complete(start, cluster, tmp_path):
    with writing(cluster.nodes) as stored, ThreadPoolExecutor() as pool:
        assert not any(list(pool.map(lambda node: stop(node, "signal"), cluster.nodes)))
    assert set(restored_events(start, tmp_path / "archive")) >= set(stored)


def test_a_cluster_under_load_that_stops_in_turn_loses_nothing_silently(start, cluster, tmp_path):
    with writing(cluster.nodes) as stored:
        warnings = [stop(node) for node in cluster.nodes]
    assert not warnings[0]
    assert warnings[-1] or set(restored_events(start, tmp_path / "archive")) >= set(stored)


def test_the_last_node_knows_what_killed_ones_have_left_out(start, cluster, tmp_path):
    last = cluster.nodes[0]
    stored = store(last)
    for node in cluster.nodes[1:]:
        node.kill()

    def is_alone():
        said = last.cli("cluster", "status", "--json", "-d", last.dir, check=False).stdout
        return sum(node["alive"] for node in json.loads(said)["nodes"]) == 1

    wait_for("the others are missed", is_alone, every=0.05)
    assert "no quorum" in stop(last) or restored_events(start, tmp_path / "archive") == sorted(stored)
