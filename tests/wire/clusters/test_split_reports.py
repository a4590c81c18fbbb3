"""What commands and status say of a split: its side effects, a fence that stays, repeats, and the restart.

A split builds new buckets (children) from the old ones (parents) in *staged* replicas. Each attempt to switch *fences*
the parents with an odd *step*, which only bucket 0 can lift. A Gate holds a split open by keeping child 1 from
starting."""

import json
import os
import re
import shutil
import signal
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

import pytest
from shared.backups import SMALL_SEGMENTS
from shared.metrics import metrics_of
from support.archive import archiving, wait_archived
from support.cluster import waited
from support.node import build_dir, freeze, wait_for
from support.ordered import append, shop
from support.splits import Gate, meta_of, split_of, splitting, wait_until_clean
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow
needs_strace = pytest.mark.skipif(shutil.which("strace") is None, reason="needs strace")
needs_root = pytest.mark.skipif(os.getuid() != 0, reason="needs root, to mount a disk or to trace a node")
FENCED = 'fault{reason="fenced"}'


@pytest.fixture
def gate(tmp_path):
    return Gate(tmp_path / "gate", parents=1)


@pytest.fixture
def make(start, next_port):
    """Returns the nodes of a new store, with one bucket unless `more` says otherwise. They haven't started yet."""
    made = []

    def make_nodes(count, more=None, **options):
        addresses = [f"127.0.0.1:{next_port()}" for _ in range(count)]
        config = {"bucket.count": 1, "cluster.secret": "5c1e0b7a93d24f68", "network.peers": ",".join(addresses)}
        made.extend(
            start(config | (more or {}) | {"node.index": index, "network.cluster_address": at}, wait=None, **options)
            for index, at in enumerate(addresses)
        )
        return made

    yield make_nodes
    for node in made:
        node.kill()


def start_all(nodes):
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        waited(node)
    fill(nodes[0], 20)
    return nodes


def fill(node, count, size=500):
    with node.client() as client:
        append(client, shop(count), "x" * size)


def cli(node, *args, check=True):
    return node.cli(*map(str, args), "-d", node.dir, check=check)


def report_of(node):
    return json.loads(cli(node, "cluster", "status", "--json", check=False).stdout or "{}")


@contextmanager
def running(node, *args):
    words = [node.binary, *map(str, args), "-d", node.dir]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(words, env=node.environment(), text=True, **pipes) as command:
        try:
            yield command
        finally:
            command.kill()


@contextmanager
def delayed(pids, calls, delay, log):
    """These system calls of the processes take so much longer."""
    words = ["strace", "-f", "-o", log, "-e", f"trace={calls}", "-e", f"inject={calls}:delay_enter={delay}"]
    with subprocess.Popen([*words, *(f"-p{pid}" for pid in pids)], stderr=subprocess.PIPE, text=True) as tracer:
        try:
            for _ in pids:
                assert "attached" in tracer.stderr.readline()
            yield
        finally:
            tracer.kill()


# --- The first membership change ---


@pytest.mark.parametrize("factor", [1, 2, 3])
def test_only_a_first_membership_change_brings_a_warning(make, gate, factor):
    nodes = start_all(make(3, {"replication.factor": factor}, build=gate.build))
    before = [meta_of(node).get("nodes") for node in nodes]
    with running(nodes[0], "cluster", "buckets", 2, "--json") as command:
        assert json.loads(command.stdout.readline())["phase"] == "open"
        cli(nodes[1], "cluster", "buckets", "--cancel")
        said = command.communicate(timeout=DEADLINE_S)[1]
    if factor == 3:
        assert "warning" not in said
        assert [meta_of(node)["nodes"] for node in nodes] == before
    else:
        assert "first membership change, which --cancel doesn't undo" in said
        assert f"3 replicas instead of {factor}" in said
    assert len(waited(nodes[0])["buckets"][0]["replicas"]) == 3
    gate.open()
    assert cli(nodes[0], "cluster", "buckets", 2).stderr == ""


@needs_root
def test_the_check_of_the_disks_counts_the_further_replicas_of_the_parents(make):
    """The small disk has space for the children, but not also for a new replica of their parent."""
    nodes = make(3, SMALL_SEGMENTS | {"replication.factor": 1, "segment.size_bytes": 1 << 20})
    start_all(nodes)
    fill(nodes[0], 200, 50_000)
    holder = next(node for node in nodes if node.segments())
    small = next(node for node in nodes if node is not holder)
    small.stop()
    holder.stop()  # A bucket reports its size at its start, and otherwise with a delay.
    kept = shutil.move(small.dir, small.dir + "-kept")
    os.mkdir(small.dir)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=45m", "sierradb-test", small.dir], check=True)
    try:
        shutil.copytree(kept, small.dir, ignore=shutil.ignore_patterns("run"), dirs_exist_ok=True)
        for node in (small, holder):
            node.start(wait=False)
        wait_for("the disks' figures", lambda: all("disk_free_bytes" in each for each in waited(holder)["nodes"]))
        done = cli(holder, "cluster", "buckets", 2, check=False)
        assert (done.returncode, done.stdout) == (1, "")
        assert f"node {nodes.index(small)}: its disk has" in done.stderr
        assert not any("nodes" in meta_of(node) for node in nodes)
    finally:
        small.kill()
        subprocess.run(["umount", "--lazy", small.dir], check=True)


# --- A fence that stays ---


def check_fence_shows(nodes):
    for node in nodes:
        wait_for("the fault", lambda node=node: metrics_of(node).get(FENCED) == 1, every=0.2)
    line = (
        f"a split has stopped appends and reads on node {nodes[0].config['node.index']} and 2 more, and is stuck: "
        "all buckets wait until bucket 0 has a leader again"
    )
    for node in nodes:
        wait_for("the problem", lambda node=node: line in report_of(node)["problems"], every=0.2)
        wait_for("the status", lambda node=node: "a split has stopped appends and reads" in node.status()["waits_for"])
        status = node.status()
        assert (status["state"], status["ready"], metrics_of(node)["ready"]) == ("degraded", False, 0)
        assert any("can neither switch nor resume" in problem for problem in status["problems"])


@needs_root
@needs_strace
def test_only_a_fence_that_stays_is_a_problem(make, tmp_path):
    """Bucket 1 writes too slowly for the round, so that bucket 0 can lose its quorum in it. Bucket 1 keeps its own."""
    gate = Gate(tmp_path / "gate", parents=2)
    config = {"bucket.count": 2, "log.level": "debug", "replication.election_timeout_ms": 3000}
    nodes = start_all(make(5, config, build=gate.build))
    indexes = sorted(each["node"] for each in waited(nodes[0])["buckets"][1]["replicas"])
    others = [nodes[index] for index in indexes]
    victims = [node for node in nodes if node not in others]
    pids = [pid for node in victims for pid in (node.pid, node.child(0))]
    with running(others[0], "cluster", "buckets", 4):
        wait_for("the plan", lambda: split_of(others[0]))
    with delayed([node.child(1) for node in others], "pwritev2", "1500ms", tmp_path / "calls"):
        began = time.monotonic()
        gate.open()
        wait_for("the fence", lambda: any("bucketd-1 event=split.step" in node.log_text() for node in others))
        for pid in pids:
            os.kill(pid, signal.SIGKILL)
        for node in victims:
            node.kill()
        # The end of the delay lets the write go on at once. Within the round, bucket 0's leader would log the switch.
        wait_for("a problem", lambda: any("split" in line for line in report_of(others[0])["problems"]), every=0.2)
    assert time.monotonic() - began > 10, "a fence as short as a failover is no problem"
    check_fence_shows(others)
    assert "the switch is stuck" in split_of(others[0])["waits_for"]
    assert cli(others[0], "cluster", "status", "--wait", "--timeout", 0, check=False).returncode == 3
    assert "can't be cancelled now" in cli(others[0], "cluster", "buckets", "--cancel", check=False).stderr

    # After a restart of all nodes, only the logs may know of the fence.
    for node in others:
        node.kill()
    for node in others:
        node.start(wait=False)
    wait_for("the nodes", lambda: all(report_of(node) for node in others))
    check_fence_shows(others)

    for node in victims:
        node.start(wait=False)
    for node in nodes:
        wait_for("the switch", lambda node=node: meta_of(node)["bucket"]["count"] == 4, every=0.1)
    for node in nodes:
        waited(node)
        wait_for("its readiness", lambda node=node: node.status()["ready"])
    fill(nodes[0], 20)


# --- Repeats and cancels ---


def test_a_repeat_succeeds_and_recommends_no_removal(start, tmp_path):
    """The plan in between is cancelled, and its `generation` is the one in service."""
    node = start(archiving(tmp_path / "archive", interval_ms=100) | {"bucket.count": 1})
    fill(node, 20)
    assert "archive remove initial" in cli(node, "cluster", "buckets", 2).stdout
    expected = "The store has 2 buckets. Settings with a lower bucket.count stay valid.\n"
    assert cli(node, "cluster", "buckets", 2).stdout == expected
    assert json.loads(cli(node, "cluster", "buckets", 2, "--json").stdout)["serving"]
    wait_until_clean(node)
    Path(node.dir, "next").mkdir()
    assert "is in the way" in cli(node, "cluster", "buckets", 4, check=False).stderr
    assert cli(node, "cluster", "buckets", 2).stdout == expected
    assert cli(node, "cluster", "buckets", 1, check=False).returncode == 1


@needs_root
@needs_strace
def test_commands_wait_for_the_restart_of_the_switch(start, gate, tmp_path):
    """The restarted supervisor is slow to open its sockets."""
    node = start({"bucket.count": 1}, build=gate.build)
    with splitting(node, 2), delayed([node.pid], "listen", "2s", tmp_path / "calls"):
        gate.open()
        wait_for("the restart", lambda: "event=node.starting_again" in node.log_text())
        with (
            running(node, "cluster", "buckets", "--cancel") as cancel,
            running(node, "cluster", "buckets", 2) as repeat,
            running(node, "status") as status,
        ):
            assert "switched to 2 buckets, which can't be undone" in cancel.communicate(timeout=DEADLINE_S)[1]
            assert "The store has 2 buckets" in repeat.communicate(timeout=DEADLINE_S)[0]
            assert status.communicate(timeout=DEADLINE_S)[1] == ""
    assert (cancel.returncode, repeat.returncode, status.returncode) == (1, 0, 0)


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_note_names_the_generation_that_is_left_until_it_is_removed(make, gate, tmp_path, is_cancelled):
    """The cancel is made without the node's configuration, so it can't reach the archive."""
    url = tmp_path / "archive"
    nodes = start_all(make(3, archiving(url, interval_ms=100, undo_ms=0), build=gate.build))
    wait_archived(nodes[0])

    def notes_of(node):
        return [note for note in report_of(node).get("notes", []) if "archive remove" in note]

    with running(nodes[0], "cluster", "buckets", 2) as command:
        left = wait_for("the plan", lambda: split_of(nodes[0]).get("next_generation"))
        wait_for("its uploads", (url / left).exists)
        assert notes_of(nodes[0]) == []
        if is_cancelled:
            words = [nodes[0].binary, "cluster", "buckets", "--cancel", "-d", nodes[0].dir]
            done = subprocess.run(words, env={}, capture_output=True, text=True, timeout=DEADLINE_S, check=True)
            assert f"`sierradb archive remove {left}` with the node's configuration (--config)" in done.stdout
            assert done.stderr == ""
        else:
            left = "initial"
            gate.open()
        command.wait(DEADLINE_S)
    for node in nodes:
        (note,) = wait_for("the note", lambda node=node: notes_of(node), every=0.1)
        assert f"`sierradb archive remove {left}`" in note
        assert waited(node)["problems"] == []
    wait_archived(nodes[0])
    cli(nodes[0], "archive", "remove", left)
    for node in nodes:
        wait_for("the end of the note", lambda node=node: not notes_of(node), every=0.1)


# --- Other commands ---


def test_a_removal_says_that_it_waits_for_a_split(make, gate):
    nodes = start_all(make(4, build=gate.build))
    with running(nodes[0], "cluster", "buckets", 4):
        wait_for("the plan", lambda: "next" in meta_of(nodes[3]).get("split", {}))
        with running(nodes[0], "cluster", "remove", 3) as remove:
            assert any("node 3: waiting until a split has ended" in line for line in remove.stdout)
            cli(nodes[0], "cluster", "buckets", "--cancel")
            assert remove.stdout.read().endswith("node 3 holds nothing any more: it may be stopped\n")


@pytest.mark.parametrize("options", [(), ("--json",)])
def test_a_removal_says_that_an_unreachable_node_keeps_its_data(make, options):
    nodes = start_all(make(4, {"bucket.count": 4}))
    nodes[3].kill()
    done = cli(nodes[0], "cluster", "remove", 3, *options)
    assert "its disk still has its data" in (done.stderr if options else done.stdout)
    assert "holds nothing" not in done.stdout
    assert nodes[3].segments()


def count_staged(node):
    staged = [each for each in node.status()["processes"] if each["kind"] == "staged"]
    return sum(each["state"] == "up" and "link" not in each.get("waits_for", "") for each in staged)


def errors_until_its_switch(late):
    """Starts a killed node. Its log may have `supervisor.lost` already, from a child that the kill has reached last."""
    killed = re.findall(".*event=supervisor.lost.*", late.log_text())
    late.start(wait=False)
    wait_for("its switch", lambda: len(report_of(late).get("buckets", [])) == 2)
    waited(late)
    return [line for line in re.findall(".*level=error.*", late.log_text()) if line not in killed]


def test_a_node_that_misses_the_switch_is_unreachable_and_follows_without_an_error(make, gate):
    """Its supervisor is frozen, so its netd and its staged replicas still take part in the switch."""
    nodes = make(3, build=gate.build)
    late = nodes[2]
    late.build = build_dir()
    start_all(nodes)
    with running(nodes[0], "cluster", "buckets", 2) as command:
        wait_for("its staged replicas", lambda: count_staged(late) == 2)
        freeze(late.pid)
        gate.open()
        assert command.wait(DEADLINE_S) == 0
    late.kill()
    assert meta_of(late)["bucket"]["count"] == 1
    wait_for("its absence", lambda: any("is unreachable for" in line for line in report_of(nodes[0])["problems"]))
    assert "never seen" not in cli(nodes[0], "cluster", "status").stdout
    assert not errors_until_its_switch(late)


def test_a_replacement_that_learns_of_the_switch_late_logs_no_error(make):
    nodes = start_all(make(3))
    cli(nodes[0], "cluster", "buckets", 2)
    late = nodes[2]
    late.kill()
    shutil.rmtree(late.dir)
    assert not errors_until_its_switch(late)


@needs_strace
def test_a_backup_that_the_switch_overtakes_reports_no_damage(start, gate, tmp_path):
    """strace stops the backup when it begins to copy the second of many segments."""
    node = start(SMALL_SEGMENTS | {"bucket.count": 1}, build=gate.build)
    fill(node, 600, 5000)
    segments, log = node.segments()[0], tmp_path / "calls"
    assert len(segments) > 8
    stop = ["strace", "-f", "-o", log, "-P", segments[1], "-e", "inject=access,faccessat:signal=STOP:when=2"]
    words = [*stop, node.binary, "backup", tmp_path / "backups", "-d", node.dir]
    environment = node.environment() | {"ASAN_OPTIONS": "detect_leaks=0"}
    with (
        splitting(node, 4) as command,
        subprocess.Popen(words, env=environment, stderr=subprocess.PIPE, text=True, start_new_session=True) as traced,
    ):
        wait_for("the backup stands", lambda: log.exists() and "stopped" in log.read_text())
        gate.open()
        assert command.wait(DEADLINE_S) == 0
        wait_for("its end", lambda: os.killpg(traced.pid, signal.SIGCONT) or traced.poll() is not None)
        assert traced.stderr.read() == (
            "sierradb: the store has switched to more buckets meanwhile: run the command again\nNo backup was made.\n"
        )
