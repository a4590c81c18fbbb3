"""Tests a log whose newest segment has lost its end: it was cut short, zeroed, or replaced by an older copy.

A single node and its tools name the loss, and a rescue gets past it. A replica doesn't vote, and is repaired."""

import os
import shutil
from dataclasses import dataclass
from pathlib import Path

import pytest
from shared.backups import restore
from support.cluster import Cluster, unstarted_cluster
from support.node import Node, wait_for
from support.resp import Error

CONFIG = {"bucket.count": 1, "segment.size_bytes": 128 << 10, "segment.compression": False}
NEWEST = "buckets/00000/segments/newest"
EARLY, LATE = 5, 20


def pay(client, kind, count):
    for number in range(count):
        client.ok("XADD", "account", "*", "event_name", "Paid", "payload", f"<{kind} {number}>" + "." * 500)


def fill(node, client, segments):
    while len(node.segments()[0]) < segments:
        client.ok("EAPPEND", "other", "Noted", "PAYLOAD", os.urandom(9000))


def newest_segment(node):
    return Path(node.segments()[0][-1])


def copy_files(source, target):
    shutil.copytree(source, target, ignore=shutil.ignore_patterns("run"))
    return target


@dataclass
class Copies:
    """The data directory after the early payments, after the late ones, and after a further segment has begun."""

    early: Path
    stopped: Path
    killed: Path
    later: Path
    last_early_id: bytes


@pytest.fixture(scope="module")
def copies(start, tmp_path_factory):
    folder, node = tmp_path_factory.mktemp("copies"), start(CONFIG)
    with node.client() as client:
        pay(client, "early", EARLY)
        fill(node, client, 2)
        last_early_id = client.ok("EAPPEND", "other", "Noted")["event_id"]
    node.stop()
    early = copy_files(node.dir, folder / "early")
    with node.start().client() as client:
        pay(client, "late", LATE)
    node.kill()
    killed = copy_files(node.dir, folder / "killed")
    node.start().stop()
    stopped = copy_files(node.dir, folder / "stopped")
    with node.start().client() as client:
        fill(node, client, 3)
    node.stop()
    return Copies(early, stopped, killed, Path(node.dir), last_early_id)


def node_on(start, files):
    node = start(CONFIG, wait=None)
    copy_files(files, node.dir)
    return node


def harm(node, how, copies):
    path = newest_segment(node)
    data = path.read_bytes()
    at = data.index(b"<late 15>")
    path.write_bytes({
        "cut": data[:at],
        "cut at a block": data[:at - at % 4096],
        "cut at a batch": data[:data.rindex(bytes.fromhex("a1c5105b"), 0, at)],
        "cut in the checkpoint": data[:4200],
        "empty": b"",
        "zeroed": data[:at].ljust(len(data), b"\0"),
        "older": (copies.early / path.relative_to(node.dir)).read_bytes(),
    }[how])


def start_and_expect_loss(node: Node):
    node.start(wait=False)
    problem = "! bucketd-0 has lost the end of its log"
    wait_for("the status says so", lambda: problem in node.cli("status", "-d", node.dir, check=False).stdout, every=0.1)
    with node.client() as client:
        for command in (("XADD", "account", "*", "event_name", "Paid"), ("XLEN", "account")):
            reply = client.cmd(*command)
            assert isinstance(reply, Error) and "corrupt" in reply.text, reply


def incomplete_backup(node, target, *args):
    done = node.cli("backup", str(target), "-d", node.dir, "--rate", "0", *args, check=False)
    (made,) = target.glob("2*")
    assert done.returncode != 0 and "incomplete" in made.name, done.stderr
    assert "the end of its log is lost" in (made / "backup.json").read_text()
    return made


def slow(*values):
    return pytest.param(*values, marks=pytest.mark.slow)


@pytest.mark.parametrize(("ending", "how"), [
    ("stopped", "cut at a block"),
    *(slow("stopped", how) for how in ("cut", "cut at a batch", "cut in the checkpoint", "empty", "zeroed", "older")),
    *(slow("killed", how) for how in ("cut", "cut at a block", "cut at a batch", "empty")),
])
def test_a_single_node_names_the_loss_and_a_rescue_gets_past_it(start, copies, tmp_path, ending, how):
    node = node_on(start, getattr(copies, ending))
    harm(node, how, copies)
    left = newest_segment(node).read_bytes().count(b"<late ")
    start_and_expect_loss(node)
    is_clean, report = node.verify()
    assert not is_clean and "the log's end is lost" in report
    incomplete_backup(node, tmp_path / "online")
    node.stop()
    is_clean, report = node.verify()
    assert not is_clean and "the log's end is lost" in report and "it takes no appends" in report
    backup = incomplete_backup(node, tmp_path / "offline", "--offline")

    rescued, output = restore(start, backup, "--accept-loss", 0, config=CONFIG)
    assert "last events may be gone" in output and rescued.verify()[0]
    with rescued.start().client() as client:
        assert EARLY + left - (how == "cut at a block") <= client.ok("XLEN", "account") <= EARLY + left
        pay(client, "new", 1)


@pytest.mark.slow
@pytest.mark.parametrize("how", ["cut at a block", "cut at a batch", "empty", "older"])
def test_a_restore_that_does_not_accept_the_loss_keeps_it(start, copies, tmp_path, how):
    node = node_on(start, copies.stopped)
    harm(node, how, copies)
    backup = incomplete_backup(node, tmp_path, "--offline")
    restored, output = restore(start, backup, config=CONFIG)
    assert "takes no appends" in output and not restored.verify()[0]
    start_and_expect_loss(restored)
    truncated = restore(start, backup, "--truncate", 0, config=CONFIG)[0]
    with truncated.start().client() as client:
        pay(client, "new", 1)


@pytest.mark.slow
def test_a_clean_stop_proves_that_a_cut_in_the_zeros_has_lost_nothing(start, copies):
    node = node_on(start, copies.stopped)
    path = newest_segment(node)
    os.truncate(path, len(path.read_bytes().rstrip(b"\0")) + 77)
    assert node.verify()[0]
    with node.start().client() as client:
        pay(client, "new", 1)
        assert client.ok("XLEN", "account") == EARLY + LATE + 1


@pytest.mark.slow
@pytest.mark.parametrize("source", ["stopped", "later"])
def test_a_record_from_a_later_copy_is_named_and_can_be_removed(start, copies, source):
    node = node_on(start, copies.early)
    shutil.copy(getattr(copies, source) / NEWEST, Path(node.dir, NEWEST))
    is_clean, report = node.verify()
    assert not is_clean and f"{NEWEST} is from a later copy of the directory, stop the node and remove" in report
    start_and_expect_loss(node)
    with node.client() as client:
        assert client.cmd("EGET", copies.last_early_id) is not None
    node.stop()
    assert not list(newest_segment(node).parent.glob("*idx")), "the segment will grow, so it may not get an index"
    Path(node.dir, NEWEST).unlink()
    assert node.verify()[0]
    with node.start().client() as client:
        pay(client, "new", 1)
        assert client.ok("XLEN", "account") == EARLY + 1


def cut_at(node, mark):
    path = newest_segment(node)
    os.truncate(path, path.read_bytes().index(mark))


def wait_for_corrupt_replica(cluster, index):
    def is_reported():
        buckets = cluster.report(index, check=False).get("buckets", [])
        return any(replica["damaged"] for bucket in buckets for replica in bucket["replicas"])

    wait_for(f"node {index} knows of the corrupt replica", is_reported, every=0.1)


def length_at(node):
    with node.client() as client:
        return client.cmd("XLEN", "account")


@pytest.mark.slow
@pytest.mark.parametrize("ending", [Node.stop, Node.kill])
def test_a_cut_replica_does_not_outvote_the_intact_one(start, next_port, ending):
    intact, cut, lagging = nodes = unstarted_cluster(start, next_port, 3, CONFIG)
    with Cluster(nodes) as cluster:
        cluster.start()
        with intact.client() as client:
            pay(client, "early", EARLY)
            lagging.stop()
            pay(client, "late", LATE)
        ending(intact)
        ending(cut)
        cut_at(cut, b"<late 0>")
        cut.start(wait=False)
        lagging.start(wait=False)
        wait_for_corrupt_replica(cluster, 2)
        with lagging.client() as client:
            assert isinstance(client.cmd("XADD", "account", "*", "event_name", "Paid"), Error)
        cluster.start()
        assert [length_at(node) for node in nodes] == [EARLY + LATE] * 3
        cut.stop()
        assert cut.verify()[0] and newest_segment(cut).read_bytes().count(b"<late ") == LATE


@pytest.mark.slow
def test_the_intact_one_of_two_voters_goes_on_once_the_cut_one_is_emptied(start, next_port):
    intact, cut = nodes = unstarted_cluster(start, next_port, 2, CONFIG)
    with Cluster(nodes) as cluster:
        cluster.start()
        with intact.client() as client:
            pay(client, "late", LATE)
        intact.stop()
        cut.stop()
        cut_at(cut, b"<late 0>")
        intact.start(wait=False)
        cut.start(wait=False)
        wait_for_corrupt_replica(cluster, 0)
        cut.stop()
        shutil.rmtree(cut.dir)
        cluster.start()
        assert [length_at(node) for node in nodes] == [LATE] * 2
