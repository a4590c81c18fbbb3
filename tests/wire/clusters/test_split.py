"""`sierradb cluster buckets`, mostly on a single node: the command, and the supervisor's part in a split.

A split commits a *plan*, and builds the new buckets (children) in DIR/next, in *staged* processes. It then switches
to them, moves the old ones (parents) to DIR/previous (the *swap*), and deletes them. A Gate holds the plan open by
keeping one staged process from starting. The fixture `node` has 4 buckets and 32 partitions. Most other nodes begin
with one bucket and small segments."""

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
from shared.backups import SMALL_SEGMENTS, backup, restore
from shared.metrics import metrics_of
from shared.terminal import Terminal
from support.cluster import small_disk, waited
from support.growth import GrowingCluster
from support.node import StartError, build_dir, wait_for
from support.ordered import append, read_all, shop
from support.splits import Gate, meta_of, split_of, splitting, wait_until_clean, wait_until_held
from support.timing import DEADLINE_S
from support.wrapper import wrapped_build

ONE = SMALL_SEGMENTS | {"bucket.count": 1}
needs_strace = pytest.mark.skipif(shutil.which("strace") is None, reason="needs strace")
needs_root = pytest.mark.skipif(os.getuid() != 0, reason="needs root, to mount a small disk")


def buckets(node, *args, check=True):
    return node.cli("cluster", "buckets", *map(str, args), "-d", node.dir, check=check)


def fill(node, count=600):
    with node.client() as client:
        return append(client, shop(count), "x" * 500)


def check_serves(node, stored, count):
    """Checks that the node has exactly these events in so many buckets, and takes more."""
    with node.client() as client:
        assert read_all(client) == sorted(stored)
        more = append(client, shop(101))
        assert read_all(client) == sorted(stored + more)
    assert metrics_of(node)["buckets"] == len(node.segments()) == count


def check_cancelled(node, done, reason):
    assert done.returncode == 1, done.stdout
    assert re.search(f"was cancelled: .*{reason}", done.stderr), done.stderr
    assert split_of(node)["phase"] == "cancelled"


def check_refused(nodes, count, pattern):
    """The first node refuses the split, and no node has a plan or a new membership list."""
    before = [meta_of(node) for node in nodes]
    done = buckets(nodes[0], count, check=False)
    assert (done.returncode, done.stdout) == (1, "")
    warning = "sierradb: warning: .*\n" if len(nodes) > 1 and "nodes" not in before[0] else ""
    assert re.fullmatch(f"{warning}sierradb: {pattern} must remain for appends: free or add disk space\n", done.stderr)
    assert [meta_of(node) for node in nodes] == before
    assert split_of(nodes[0]) == {}


def new_nodes(start, next_port, count, factor):
    """Returns the nodes of a new store with one bucket, which haven't started yet."""
    addresses = [f"127.0.0.1:{next_port()}" for _ in range(count)]
    config = {"bucket.count": 1, "replication.factor": factor, "cluster.secret": "5c1e0b7a93d24f68"}
    config["network.peers"] = ",".join(addresses)
    return [
        start(config | {"node.index": index, "network.cluster_address": address}, wait=None)
        for index, address in enumerate(addresses)
    ]


def start_all(nodes):
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        fill(node.wait_ready(), 10)
        waited(node)
    return nodes


def ended(command):
    out, errors = command.communicate(timeout=DEADLINE_S)
    return subprocess.CompletedProcess(command.args, command.returncode, out, errors)


@pytest.fixture
def gate(tmp_path):
    return Gate(tmp_path / "gate", parents=1)


@pytest.fixture
def gated(start, gate):
    """A node with one bucket, whose split waits for the gate."""
    return start(ONE, build=gate.build)


@pytest.mark.parametrize("words", [(), ("many",), ("8", "16"), ("8", "--cancel")])
def test_wrong_words_are_a_usage_error(node, words):
    done = buckets(node, *words, check=False)
    assert (done.returncode, done.stdout) == (2, "")
    assert "expected `cluster buckets COUNT`" in done.stderr


@pytest.mark.parametrize("count", [0, 2, 4, 12, 64, 2**32 + 8])
def test_a_count_that_cannot_follow_is_refused_and_changes_nothing(node, count):
    done = buckets(node, count, check=False)
    assert (done.returncode, done.stdout) == (1, "")
    assert f"expected a power of two from 8 to 32, got {count}" in done.stderr
    assert "split" not in meta_of(node)
    assert split_of(node) == {}


@pytest.mark.parametrize(("partitions", "text"), [(32, "1 bucket and 32 partitions,"), (1, "for its 1 partition,")])
def test_a_refused_count_describes_a_store_of_one_bucket(start, partitions, text):
    node = start(ONE | {"partition.count": partitions})
    assert text in buckets(node, 3, check=False).stderr


def test_there_is_nothing_to_cancel_without_a_plan(node):
    done = buckets(node, "--cancel", check=False)
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr.startswith("sierradb: ")


def test_a_directory_called_next_is_left_alone(start):
    node = start(ONE)
    own = Path(node.dir, "next", "notes")
    own.mkdir(parents=True)
    check_cancelled(node, buckets(node, 2, check=False), "`next` in its data directory is in the way")
    assert own.exists()


def test_a_node_whose_supervisor_hangs_is_awaited_and_then_named(start, next_port, tmp_path):
    """A netd learns from its supervisor whether the node has an archive, and node 1's is frozen before it tells."""
    hangs = tmp_path / "hangs"
    script = f'[ -e "{hangs}" ] && kill -STOP $PPID\nexec "$REAL" "$@"'
    nodes = new_nodes(start, next_port, 3, 3)
    nodes[1].build = wrapped_build(build_dir(), str(tmp_path / "build"), None, script)
    for node in nodes:
        node.config["archive.url"] = tmp_path / "archive"
    start_all(nodes)
    hangs.touch()
    ups = nodes[0].log_text().count("peer.up node=1")
    nodes[1].kill_child("netd")
    wait_for("the new netd", lambda: nodes[0].log_text().count("peer.up node=1") > ups)

    def refusal():
        began = time.monotonic()
        said = buckets(nodes[0], 2, check=False).stderr
        return "has no leader" not in said and "unreachable" not in said and (said, time.monotonic() - began)

    said, waited_s = wait_for("a refusal that outlasts the election", refusal, every=0.1)
    assert said.startswith("sierradb: node 1 hasn't reported whether it has archive.url")
    assert waited_s > 4.9
    assert split_of(nodes[0]) == {}
    hangs.unlink()
    os.kill(nodes[1].pid, signal.SIGCONT)
    waited(nodes[1])
    buckets(nodes[0], 2)


@pytest.mark.slow
def test_a_bucket_without_a_leader_is_awaited_and_then_named(start, tmp_path):
    held = tmp_path / "held"
    script = f'while [ -e "{held}" ]; do kill -0 $PPID || exit; sleep 0.1; done\nexec "$REAL" "$@"'
    node = start({"bucket.count": 2}, build=wrapped_build(build_dir(), str(tmp_path / "build"), script))
    held.touch()
    node.kill_child(1)
    wait_for("the loss", lambda: "bucket 1 takes no appends" in node.cli("cluster", "status", "-d", node.dir).stdout)
    began = time.monotonic()
    refused = buckets(node, 4, check=False)
    assert time.monotonic() - began > 4.9
    assert refused.returncode == 1 and refused.stderr.startswith("sierradb: bucket 1 has no leader")
    assert split_of(node) == {}
    held.unlink()
    waited(node)
    buckets(node, 4)


@pytest.mark.slow
def test_one_bucket_becomes_four_and_then_sixteen_with_the_old_settings(start):
    node = start(ONE)
    pid, stored = node.pid, fill(node)
    assert buckets(node, 4).stdout.endswith("The store has 4 buckets. Settings with a lower bucket.count stay valid.\n")
    stored += fill(node)
    lines = [json.loads(line) for line in buckets(node, 16, "--json").stdout.splitlines()]
    assert [line["serving"] for line in lines] == [False] * (len(lines) - 1) + [True]
    assert {key: lines[-1][key] for key in ("phase", "from", "to", "percent")} == {
        "phase": "switched",
        "from": 4,
        "to": 16,
        "percent": 100,
    }
    assert node.process.poll() is None and node.pid == pid
    wait_until_clean(node)
    node.stop()
    assert node.verify()[0]
    node.cli("--check-config", "-d", node.dir)
    node.config["bucket.count"] = 32
    with pytest.raises(StartError, match="bucket.count is 32 in the configuration"):
        node.start()
    node.config["bucket.count"] = 1
    check_serves(node.start(), stored, 16)


@pytest.mark.slow
def test_an_open_plan_is_shown_and_leaves_the_node_healthy(gated, gate):
    stored = fill(gated)
    with splitting(gated, 4) as command:
        assert re.match(r"Splitting 1 bucket into 4\. The new ones need about [\d.]+ \w+", command.stdout.readline())
        plan = split_of(gated)
        assert (plan["phase"], plan["from"], plan["to"]) == ("open", 1, 4)
        assert [(each["node"], each["replicas"]) for each in plan["nodes"]] == [(0, 4)]
        status = gated.status()
        assert (status["state"], status["ready"], status["problems"]) == ("up", True, [])
        staged = [each["name"] for each in status["processes"] if each["kind"] == "staged"]
        assert staged == [f"staged-{child}" for child in range(4)]
        assert "nothing is wrong" in gated.cli("cluster", "status", "-d", gated.dir).stdout
        metrics = metrics_of(gated)
        assert (metrics["buckets"], metrics["split_open"], metrics["split_leftovers"]) == (1, 1, 0)
        assert not any('bucket="2"' in name for name in metrics)
        assert buckets(gated, 8, check=False).returncode == 1
        gated.wait_child_replaced("staged-2", gated.kill_child("staged-2"))
        gated.wait_child_replaced("netd", gated.kill_child("netd"))
        stored += fill(gated.wait_ready())
        gate.open()
        assert ended(command).returncode == 0
    check_serves(gated, stored, 4)
    assert metrics_of(gated)["split_open"] == 0


@pytest.mark.slow
def test_ctrl_c_and_restarts_leave_the_work_and_the_command_watches_again(gated, gate):
    stored = fill(gated)
    terminal = Terminal(gated, "cluster", "buckets", "4", columns=60)
    wait_for("progress", lambda: "copied: " in terminal.read())
    assert max(map(len, terminal.read().splitlines())) <= 60
    terminal.process.send_signal(signal.SIGINT)
    assert terminal.wait() == -signal.SIGINT
    terminal.close()
    wait_until_held(gated, 4)
    number = split_of(gated)["number"]
    gated.stop()
    stored += fill(gated.start())
    gated.kill()
    with splitting(gated.start(), 4) as command:
        assert command.stdout.readline().startswith("Splitting")
        gate.open()
        assert ended(command).returncode == 0
    assert meta_of(gated)["split"]["plan"]["number"] == number
    check_serves(gated, stored, 4)


@pytest.mark.slow
def test_a_cancelled_plan_leaves_nothing_and_another_may_follow(gated, gate):
    stored = fill(gated)
    with splitting(gated, 8) as command:
        assert buckets(gated, "--cancel").stdout.startswith("cancelled")
        check_cancelled(gated, ended(command), "")
    wait_until_clean(gated)
    assert set(gated.children()) == {"netd", 0}
    assert buckets(gated, "--cancel", check=False).returncode == 1
    gate.open()
    buckets(gated, 2)
    check_serves(gated, stored, 2)


@pytest.mark.slow
def test_a_staged_replica_that_keeps_crashing_cancels_the_plan(gated, gate):
    stored = fill(gated)
    with splitting(gated, 4) as command:
        gate.open(crashes=True)
        check_cancelled(gated, ended(command), "new bucket 1 keeps crashing")
    wait_until_clean(gated)
    check_serves(gated, stored, 1)


@pytest.mark.slow
def test_a_linked_directory_of_buckets_cancels_the_plan(start, tmp_path):
    node = start(ONE)
    stored = fill(node)
    node.stop()
    Path(node.dir, "buckets").rename(tmp_path / "buckets")
    Path(node.dir, "buckets").symlink_to(tmp_path / "buckets")
    check_cancelled(node.start(), buckets(node, 2, check=False), "is a link or a mount point")
    check_serves(node, stored, 1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "reason"), [({"bucket.ids": "0"}, "bucket.ids is set"), ({"files": 60}, "limit of open files")]
)
def test_a_restart_with_settings_that_do_not_fit_cancels_the_plan(gated, change, reason):
    with splitting(gated, 8):
        gated.stop()
    if "files" in change:
        gated.config |= {"threads.read": 1, "threads.write": 1}
        gated.prefix = ["prlimit", "--nofile=56"]
    else:
        gated.config |= change
    gated.start()
    wait_for("the cancel", lambda: split_of(gated).get("phase") == "cancelled")
    assert reason in split_of(gated)["reason"]
    wait_until_clean(gated)


@pytest.mark.slow
@needs_root
def test_a_full_disk_refuses_the_split_and_one_that_fills_later_cancels_it(start, gate):
    node = start(ONE, build=gate.build, wait=None)
    ballast = Path(node.dir, "ballast")

    def leave_free(size):
        ballast.unlink(missing_ok=True)
        ballast.write_bytes(bytes(shutil.disk_usage(node.dir).free - size))

    with small_disk(node, "64m"):
        stored = fill(node.start(), 6000)
        node.stop()  # A bucket reports its size at its start, and otherwise with a delay.
        node.start()
        leave_free(8_000_000)
        check_refused([node], 4, r"node 0: its disk has [78] MB free, but its new buckets need about \d+ MB, and 7 MB")
        ballast.unlink()
        with splitting(node, 4) as command:
            leave_free(4_000_000)
            check_cancelled(node, ended(command), r"has \d MB free, but 7 MB must remain for appends")
        wait_until_clean(node)
        check_serves(node, stored, 1)


@pytest.mark.slow
@needs_root
def test_an_empty_store_needs_room_for_what_its_new_logs_allocate(start):
    """Each of the 8 logs preallocates 16 MiB, and a tenth of the disk stays free."""
    node = start({"bucket.count": 1}, wait=None)
    with small_disk(node, "100m"):
        node.start()
        check_refused([node], 8, r"node 0: its disk has \d+ MB free, but its new buckets need about 13\d MB, and 11 MB")


@pytest.mark.slow
@needs_root
@pytest.mark.parametrize("factor", [2, 3])
def test_the_disk_of_another_node_refuses_the_split(start, next_port, factor):
    """A cluster with two replicas has no membership list yet, and must not begin one."""
    nodes = new_nodes(start, next_port, 3, factor)
    with small_disk(nodes[2], "100m"):
        start_all(nodes)
        wait_for("the disk's figures", lambda: "disk_free_bytes" in waited(nodes[0])["nodes"][2], every=0.1)
        assert ("nodes" in meta_of(nodes[0])) == (factor == 3)
        check_refused(nodes, 8, r"node 2: its disk has \d+ MB free, but its new buckets need about 13\d MB, and 11 MB")
        buckets(nodes[0], 2)


@pytest.mark.slow
def test_a_node_that_cannot_write_its_switch_tries_again(start, gate, tmp_path):
    node = start(ONE, build=gate.build)
    stored = fill(node)
    with splitting(node, 4) as command:
        Path(node.dir, "meta.json.new").mkdir()
        gate.open()
        wait_for("a failed switch", lambda: "can't switch to the new buckets" in node.log_text())
        assert meta_of(node)["bucket"]["count"] == 1
        Path(node.dir, "meta.json.new").rmdir()
        assert ended(command).returncode == 0
    check_serves(node, stored, 4)


def kill_at_rename(node, path, log):
    """Has strace kill the supervisor when it is about to rename this path. Returns the tracer."""
    calls = "?rename,renameat,renameat2"
    words = ["strace", "-o", log, "-p", str(node.pid), "-P", Path(node.dir, path), "-e", f"inject={calls}:signal=KILL"]
    tracer = subprocess.Popen(words, stderr=subprocess.PIPE, text=True)
    while "attached" not in tracer.stderr.readline():
        assert tracer.poll() is None
    return tracer


@pytest.mark.slow
@needs_strace
@pytest.mark.parametrize("path", ["buckets", "next/buckets"])
def test_readers_refuse_an_interrupted_swap_and_a_start_completes_it(gated, gate, tmp_path, path):
    stored = fill(gated)
    with splitting(gated, 4) as command, kill_at_rename(gated, path, tmp_path / "calls"):
        gate.open()
        assert gated.process.wait(DEADLINE_S) == -signal.SIGKILL
        gated.kill()
        for words in (("verify",), ("backup", "--offline", str(tmp_path / "backups"))):
            done = gated.cli(*words, "-d", gated.dir, check=False)
            assert done.returncode != 0
            assert "is in the middle of its switch to 4 buckets: start the node" in done.stderr
        gated.start()
        assert ended(command).returncode == 0
    check_serves(gated, stored, 4)
    wait_until_clean(gated)


@pytest.mark.slow
@pytest.mark.parametrize(
    "event", ["split.plan", "split.copying", "split.switched", "node.starting_again", "split.removed"]
)
def test_a_kill_at_any_stage_loses_nothing(start, event):
    node = start(ONE)
    stored = fill(node)
    with subprocess.Popen([node.binary, "cluster", "buckets", "4", "-d", node.dir], env=node.environment()) as command:
        wait_for(event, lambda: event in node.log_text(), every=0.001)
        node.kill()
        command.kill()
    node.start()
    wait_for("the switch", lambda: split_of(node).get("phase") == "switched")
    wait_until_clean(node)
    check_serves(node, stored, 4)


@pytest.mark.slow
@needs_strace
def test_the_parents_stay_while_a_child_is_missing(gated, gate, tmp_path):
    fill(gated)
    with splitting(gated, 4), kill_at_rename(gated, "buckets", tmp_path / "calls"):
        gate.open()
        gated.process.wait(DEADLINE_S)
    gated.kill()
    shutil.rmtree(Path(gated.dir, "next/buckets/00002"))
    gated.start()
    wait_for("the loss", lambda: any("bucketd-2" in text for text in gated.status()["problems"]))
    wait_for("the removal of DIR/next", lambda: "next" not in meta_of(gated)["split"])
    for _ in range(3):  # each of these lets the supervisor look at the buckets
        gated.cli("cluster", "status", "-d", gated.dir, check=False)
    assert metrics_of(gated)["split_leftovers"] == 1
    assert len(list(Path(gated.dir).glob("previous/*/00000/segments"))) == 1


@pytest.mark.slow
def test_backups_from_before_and_after_the_switch_restore_without_the_plan(start, gated, gate, tmp_path):
    before = fill(gated)
    with splitting(gated, 4) as command:
        first = backup(gated, tmp_path / "backups")
        assert gated.verify()[0]
        gate.open()
        assert ended(command).returncode == 0
    after = before + fill(gated)
    second = backup(gated, tmp_path / "backups")
    assert (second["buckets"], second["linked_files"]) == (4, 0)
    for made, stored, count in ((first, before, 1), (second, after, 4)):
        assert "split" not in json.loads(Path(made["path"], "meta.json").read_text(encoding="utf-8"))
        node = restore(start, made["path"], config=ONE)[0].start()
        assert split_of(node) == {}
        check_serves(node, stored, count)
        buckets(node, 8)
        assert len(node.segments()) == 8


@pytest.mark.slow
@pytest.mark.parametrize("reader", ["backup", "verify"])
@needs_strace
def test_a_reader_that_the_switch_overtakes_says_so(gated, gate, tmp_path, reader):
    """strace stops the reader at the first segment, and it goes on only after the switch."""
    fill(gated)
    log, target = tmp_path / "calls", tmp_path / "backups"
    stop = ["strace", "-f", "-o", log, "-P", gated.segments()[0][0], "-e", "inject=%%stat:signal=STOP:when=1"]
    words = [*stop, gated.binary, reader, *([target] if reader == "backup" else []), "-d", gated.dir]
    environment = gated.environment() | {"ASAN_OPTIONS": "detect_leaks=0"}
    with (
        splitting(gated, 4) as command,
        subprocess.Popen(words, env=environment, stderr=subprocess.PIPE, text=True, start_new_session=True) as traced,
    ):
        wait_for("the reader stands", lambda: log.exists() and "stopped" in log.read_text())
        gate.open()
        assert ended(command).returncode == 0
        wait_for("its end", lambda: os.killpg(traced.pid, signal.SIGCONT) or traced.poll() is not None)
        assert traced.returncode != 0
        assert "switched to more buckets meanwhile" in traced.stderr.read()
    assert not list(target.glob("*/meta.json"))


@pytest.mark.slow
def test_nodes_join_a_split_store_with_the_old_count_and_take_part_in_the_next_split(start, next_port):
    cluster = GrowingCluster(start, next_port)
    first = cluster.first
    buckets(first, 4)
    first.cli("cluster", "add", "-d", first.dir)
    assert "bucket.count" in cluster.refusal(1, bucket_count=8)
    joined = [cluster.make(1, bucket_count=2).start(), cluster.make(2).start()]
    wait_for("three voters", lambda: len(waited(first)["nodes"]) == 3)
    fill(first)
    with first.client() as client:
        stored = read_all(client)
    buckets(joined[1], 8)
    for node in (first, *joined):
        wait_for("its switch", lambda node=node: meta_of(node)["bucket"]["count"] == 8)
        wait_until_clean(node)
        assert meta_of(node)["even"]
    joined[0].stop()
    waited(joined[0].start())
    check_serves(joined[0], stored, 8)


@contextmanager
def removing(node, index):
    """`cluster remove` runs beside the block, which begins when it waits for a node to take over."""
    words = [node.binary, "cluster", "remove", str(index), "-d", node.dir]
    with subprocess.Popen(
        words, env=node.environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as command:
        try:
            assert "no other node can take its" in command.stdout.readline()
            yield command
        finally:
            command.kill()


@pytest.mark.slow
def test_a_waiting_removal_outlasts_the_reload_of_its_node(start, next_port):
    """Each node reloads at the switch of a split, as it does on SIGUSR2."""
    first = start_all(new_nodes(start, next_port, 3, factor=3))[0]
    with removing(first, 2) as command:
        first.process.send_signal(signal.SIGUSR2)
        wait_for("the reload", lambda: first.log_text().count("event=node.ready") == 2)
        first.cli("cluster", "keep", "2", "-d", first.dir)
        assert "its removal was undone" in ended(command).stderr


@pytest.mark.slow
def test_a_lost_node_that_none_can_replace_refuses_the_split(start, next_port):
    nodes = start_all(new_nodes(start, next_port, 4, factor=4))
    with removing(nodes[0], 3):
        nodes[3].kill()
    wait_for("the refusal", lambda: "node 3 is gone, and no other node" in buckets(nodes[0], 2, check=False).stderr)
    assert split_of(nodes[0]) == {}


@pytest.mark.slow
def test_a_node_that_has_missed_the_plan_leaves_a_directory_called_previous_alone(start, next_port):
    nodes = start_all(new_nodes(start, next_port, 3, factor=3))
    late = nodes[2]
    buckets(late, 2)
    wait_until_clean(late)
    late.stop()
    shutil.copytree(late.dir, late.dir + "-old", ignore=shutil.ignore_patterns("run"))
    waited(late.start())
    buckets(nodes[0], 4)
    late.stop()
    shutil.rmtree(late.dir)
    os.rename(late.dir + "-old", late.dir)
    own = Path(late.dir, "previous", "notes")
    own.mkdir(parents=True)
    late.start(wait=False)
    wait_for("its switch", lambda: meta_of(late)["bucket"]["count"] == 4)
    wait_for("the removal of its parents", lambda: "previous" not in meta_of(late)["split"])
    assert list(own.parent.iterdir()) == [own]


@pytest.mark.slow
@pytest.mark.parametrize("factor", [2, 3])
def test_a_node_of_a_split_store_does_not_switch_a_new_store_of_the_same_name(start, next_port, tmp_path, factor):
    """Both stores have the same id, and begin in the same generation. With two replicas, the new one has no
    membership list."""
    nodes = new_nodes(start, next_port, 3, factor)
    for node in nodes:
        node.config["bucket.count"] = 4  # Each node then has data to lose.
    buckets(old := start_all(nodes)[2], 8)
    for node in nodes:
        node.stop()
        Path(node.dir).rename(tmp_path / str(node.config["node.index"]))
    start_all(nodes)
    old.stop()
    shutil.rmtree(old.dir)
    (tmp_path / "2").rename(old.dir)
    old.start(wait=False)
    for node in nodes:
        wait_for("the refusal", lambda node=node: "or is another store" in node.log_text())
    assert [meta_of(node)["bucket"]["count"] for node in nodes] == [4, 4, 8]


@pytest.mark.slow
def test_nodes_with_one_replica_still_know_their_store_after_a_restart_of_all(start, next_port):
    """The first membership list gives each such node a number for its directory, as a join does."""
    nodes = start_all(new_nodes(start, next_port, 3, factor=1))
    nodes[0].cli("cluster", "autoreplace", "-d", nodes[0].dir)
    for node in nodes:
        wait_for("its number", lambda node=node: meta_of(node).get("directory"))
        waited(node)
    for node in nodes:
        node.stop()
    buckets(start_all(nodes)[0], 2)


@pytest.mark.slow
def test_top_goes_on_after_the_switch_and_ends_with_its_node(start):
    node = start(ONE)
    words = [node.binary, "top", "--json", "-d", node.dir]
    with subprocess.Popen(words, env=node.environment(), stdout=subprocess.PIPE, text=True) as top:
        try:
            assert "bucketd-0" in top.stdout.readline()
            buckets(node, 2)
            assert any("bucketd-1" in line for line in top.stdout)
            node.stop()
            assert ended(top).returncode == 1
        finally:
            top.kill()


@pytest.mark.slow
def test_the_limit_of_open_files_must_suffice_for_the_new_buckets(start):
    node = start(ONE | {"threads.read": 1, "threads.write": 1})
    buckets(node, 8)
    node.stop()
    node.prefix = ["prlimit", "--nofile=55"]
    with pytest.raises(StartError, match="limit of open files is 55: expected at least 56"):
        node.start()
