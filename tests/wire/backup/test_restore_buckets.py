"""Tests `restore --buckets`, which divides a backup into more buckets. Clients must not notice any difference.

Most tests restore `saved`: the backup of a cluster with 4 buckets and 32 partitions, whose logs span several Raft terms
and have transactions and consumer groups. The fixture also records the old cluster's replies to a broad set of reads,
and the new store must give the same. Tests of erasure search the files for numbered "marks" in payloads.

A bucket is a group of partitions with one log, so a division moves partitions to new logs, and renumbers the entries.
`everything` yields (command, reply) for all events, streams and groups, and `difference` tells what a new reply lacks
or has changed. `shop(n)` makes n events over all buckets, and `read_all` reads all events in the global order.
`marks.kept()` has the marks that weren't erased, and `wait_gone` waits until compaction has removed the others.
`refused_restore` asserts that no file was left, and returns the exit code and stderr."""

import json
import os
import random
import re
import shutil
import signal
import subprocess
import tarfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from shared.backups import ERASABLE, SMALL_SEGMENTS, backup, refused_restore, restore
from shared.data_files import dump_file, flip
from support.cluster import three_nodes
from support.groups import Group
from support.marks import Marks, on_disk, send, wait_gone
from support.node import ROOT, Node, Start, StartError, wait_for
from support.ordered import Stored, append, order_events, read_all, shop
from support.resp import Client
from support.timing import DEADLINE_S
from upgrade.answers import Answer, ask, difference, everything

GROUP_KEYS = "$all", "$ce-order", "$et-Paid", "$partition-5", "order-3"
pytestmark = pytest.mark.slow


def divided(start: Start, count: int, *args: object, config: dict[str, Any] = SMALL_SEGMENTS) -> Node:
    """Restores into `count` buckets and verifies the result. Returns the node, not started yet."""
    node, said = restore(start, *args, "--buckets", count, config=config | {"bucket.count": count})
    assert f"(bucket.count {count}," in said and f"Set it to {count}" in said
    assert sorted(os.listdir(node.dir)) == ["buckets", "meta.json"]
    assert_intact(node)
    return node


def assert_intact(node: Node) -> None:
    clean, said = node.verify()
    assert clean, said


def assert_answers(node: Node, answers: list[Answer]) -> None:
    with node.client() as client:
        for words, old in answers:
            assert not (found := difference(but_entry(old), but_entry(ask(client, words)))), f"{words}: {found}"


def but_entry(answer: Any) -> Any:
    """Removes the log indexes of deletions from a reply, because they are all that a division changes."""
    return json.loads(re.sub(r'\{\\"entry\\":\d+', "", json.dumps(answer)))


def log_bytes(folder: object) -> int:
    return sum(path.stat().st_size for path in Path(str(folder)).rglob("data.evts"))


@dataclass
class Shop:
    """A cluster's backup, and the state that clients saw at that time."""

    backup: str
    answers: list[Answer]
    ordered: list[Stored]
    appends: list[tuple[tuple[object, ...], Any]]  # appends with idempotency keys, and their replies
    unacknowledged: dict[str, list[str]]  # ids, by the key of each group


def work(client: Client, turn: int) -> Iterator[tuple[tuple[object, ...], Any]]:
    """Writes events and transactions. Each group acknowledges some events, and leaves others pending.

    Yields the appends that have idempotency keys, with their replies."""
    append(client, shop(150) + [("order-3", "Sent")] * 20, "x" * 600)
    for number in range(20):
        words = "EAPPEND", f"cart-{number}", "Paid", "IDEMPOTENCY_KEY", f"{turn}-{number}"
        yield words, client.ok(*words)
    # With 16 buckets, each owns runs of only 256 consecutive positions. The first transaction needs more.
    client.pipeline([("MULTI",), *[("EAPPEND", "orders-1", "Sent")] * (300 if turn == 0 else 3), ("EXEC",)])
    for key in GROUP_KEYS:
        group = Group(client, key)
        for _ in range(4):
            group.read(f"worker-{turn}", "COUNT", 4)
        if held := [one.id for one in group.pending()][::2]:
            group.ack(*held)
    group = Group(client, "$all", "billing")
    [(entry_id, fields)] = group.read("ann", "COUNT", 1)
    both = [("XADD", fields["stream_id"], "*", "event_name", "Billed"), ("XACK", "$all", "billing", entry_id)]
    assert client.pipeline([("MULTI",), *both, ("EXEC",)])[-1][1] == 1


def unacknowledged(client: Client, key: str) -> list[str]:
    """Returns the ids that the group hasn't acknowledged, and acknowledges them all to find out."""
    group = Group(client, key)
    held = [one.id for one in group.pending()]
    assert not held or group.ack(*held) == len(held)
    return sorted(held + group.drain())


@pytest.fixture(scope="module", name="saved")
def fixture_saved(tmp_path_factory: pytest.TempPathFactory, next_port: Callable[[], int]) -> Shop:
    folder = tmp_path_factory.mktemp("cluster")
    cluster = three_nodes(folder, next_port, "segment: {size_bytes: 131072, compression: false}\n")
    appends = []
    with cluster:
        cluster.start()
        with cluster.nodes[0].client() as client:
            for key in GROUP_KEYS:
                Group(client, key).create()
            Group(client, "$all", "billing").create()
        for turn, node in enumerate(cluster.nodes):
            with node.client() as client:
                appends += work(client, turn)
            node.kill()
            node.start(wait=False)
            cluster.wait_ok()
        first = cluster.nodes[0]
        with first.client() as client:
            answers, ordered = list(everything(client)), read_all(client)
            path = backup(first, folder / "backups")["path"]
            left = {key: unacknowledged(client, key) for key in GROUP_KEYS}
    for bucket in Path(path, "buckets").iterdir():
        lines = [line for file in bucket.rglob("data.evts") for line in dump_file(first, file)]
        assert len({line["term"] for line in lines if line["type"] == "entry" and line["idx"] > 1}) > 1
    assert all(left.values()) and sum(words[0] == "XPENDING" and bool(held) for words, held in answers) >= 3
    return Shop(path, answers, ordered, appends, left)


def assert_goes_on(node: Node, saved: Shop) -> None:
    assert_answers(node, saved.answers)
    with node.client() as client:
        assert read_all(client) == saved.ordered
        assert all(client.ok(*words) == reply for words, reply in saved.appends)
        assert {key: unacknowledged(client, key) for key in GROUP_KEYS} == saved.unacknowledged
        later = append(client, shop(200))
        assert read_all(client) == saved.ordered + sorted(later)
        assert len(Group(client, "$all").drain()) == len(later)


def test_a_count_that_cannot_be_is_refused_before_a_file_is_made(start: Start, saved: Shop, tmp_path: Path) -> None:
    """The count must be a power of two, from the backup's number of buckets to its number of partitions."""
    node = start(wait=None)
    for count in 0, 2, 12, 64, 1 << 32 | 16:
        code, said = refused_restore(node, tmp_path, saved.backup, "--buckets", count)
        assert code == 1 and f"expected a power of two from 4 to 32, got {count}" in said
    for text in "", "many", "-16", "16x":
        code, said = refused_restore(node, tmp_path, saved.backup, f"--buckets={text}")
        assert code == 2 and "expected a number after --buckets" in said
    assert not (tmp_path / "refused").exists()
    assert "Set it" not in restore(start, saved.backup, "--buckets", 4)[1]
    told = json.loads(restore(start, saved.backup, "--buckets", 8, "--json")[1])
    assert told == json.loads(restore(start, saved.backup, "--json")[1]) | {"dir": told["dir"], "bucket_count": 8}


def test_clients_find_all_as_it_was_and_go_on(start: Start, saved: Shop, tmp_path: Path) -> None:
    """Reads, retried appends and groups behave as before. The result can be divided again."""
    node = divided(start, 16, saved.backup)
    with pytest.raises(StartError, match="bucket.count"):
        Node(node.dir, node.port, SMALL_SEGMENTS | {"bucket.count": 4})
    node.start()
    assert set(node.children()) == {"netd", *range(16)}
    assert_goes_on(node, saved)
    with node.client() as client:
        ordered = read_all(client)
    path = backup(node, tmp_path)["path"]
    node.stop()
    assert_intact(node)
    with divided(start, 32, path).start().client() as client:
        assert read_all(client) == ordered


def test_it_grows_to_three_nodes_that_do_without_the_first(
    start: Start, saved: Shop, next_port: Callable[[], int]
) -> None:
    """The divided store can grow into a cluster, whose new replicas have everything."""
    address = f"127.0.0.1:{next_port()}"
    first = divided(start, 16, saved.backup, config=SMALL_SEGMENTS | {"network.cluster_address": address}).start()
    first.cli("cluster", "add", "-d", first.dir)
    joining = SMALL_SEGMENTS | {"network.peers": address, "cluster.secret_file": os.path.join(first.dir, "secret")}
    others = [
        start(joining | {"node.index": index, "network.cluster_address": f"127.0.0.1:{next_port()}"}, wait=False)
        for index in (1, 2)
    ]

    def report(node: Node) -> dict[str, Any]:
        return json.loads(node.cli("cluster", "status", "--json", "-d", node.dir, check=False).stdout)

    def has_grown() -> bool:
        now = report(first)
        replicas = [replica for bucket in now["buckets"] for replica in bucket["replicas"]]
        return now["state"] == "ok" and len(replicas) == 3 * 16 and not any("change" in one for one in replicas)

    wait_for("each bucket has three voters", has_grown, every=0.2)
    first.stop()
    for node in others:
        wait_for("they lead", lambda n=node: {one["leader"] for one in report(n)["buckets"]} <= {1, 2}, every=0.2)
    assert_goes_on(others[0], saved)
    for node in others:
        node.kill()
        assert_intact(node)


@pytest.fixture(scope="module", name="large")
def fixture_large(start: Start, tmp_path_factory: pytest.TempPathFactory) -> tuple[Node, str]:
    """A stopped node with 24 MB in segments of 1 MiB, and its backup."""
    node, rng = start({"segment.size_bytes": 1 << 20}), random.Random(1)
    with node.client() as client:
        for _ in range(12):
            send(client, [("EAPPEND", f"s-{number}", "E", "PAYLOAD", rng.randbytes(2000)) for number in range(1000)])
    path = backup(node, tmp_path_factory.mktemp("backups"))["path"]
    node.stop()
    return node, path


def test_segments_keep_their_age_and_take_little_more_space(start: Start, large: tuple[Node, str]) -> None:
    """Each new segment has the creation time of the old one that it comes from."""
    old, path = large
    node = divided(start, 16, path, config=old.config)
    ratio = log_bytes(node.dir) / log_bytes(path)
    print(f"the logs take {ratio:.3f} times the space")
    assert ratio < 1.35

    def ages(paths: list[str]) -> list[bytes]:
        return [Path(file).read_bytes()[88:96] for file in paths]  # begun_ms of struct segment_header

    for bucket, paths in node.segments().items():
        # New bucket N has a part of the partitions of old bucket N % 4.
        parents = ages(old.segments()[bucket % 4])
        assert len(set(parents)) > 5 and ages(paths)[: len(parents) - 1] == parents[:-1]


def test_memory_does_not_grow_with_the_data(start: Start, tmp_path: Path, memory_counts: bool) -> None:
    node = start({"bucket.count": 1, "segment.compression": False})
    peaks = []
    for megabytes in 8, 56:
        with node.client() as client:
            for _ in range(megabytes):
                append(client, order_events(100), "x" * 10000)
        words = [node.binary, "restore", backup(node, tmp_path)["path"], "--buckets", "4", "-d", "restored"]
        shutil.rmtree(tmp_path / "restored", ignore_errors=True)
        with subprocess.Popen(words, cwd=tmp_path, env=node.environment(), stdout=subprocess.DEVNULL) as process:
            status, peak = Path(f"/proc/{process.pid}/status"), 0
            while process.poll() is None:
                peak = max([peak, *map(int, re.findall(r"VmHWM:\s+(\d+)", status.read_text(encoding="ascii")))])
        assert process.returncode == 0
        peaks.append(peak)
    print(f"peaks in KiB: {peaks}")
    assert not memory_counts or peaks[1] < peaks[0] + 8192


def test_erasures_are_carried_out_and_told_as_gone(start: Start, tmp_path: Path) -> None:
    """Compacted erasures stay erased, and pending ones are completed after the division."""
    eager, marks = ERASABLE | {"deletion.within_ms": 1000}, Marks([f"person-{number}" for number in range(40)], 2000)
    old = start(eager)
    with old.client() as client:
        marks.store(client)
        marks.erase(client, range(0, 200, 3))
        append(client, [("log", "Noted")] * 10)
        client.ok("XTRIM", "log", "MAXLEN", 3)
    wait_gone(old)
    old.stop()
    old.config = ERASABLE
    with old.start().client() as client:
        marks.erase(client, range(1800, 2000, 7))
    path = backup(old, tmp_path)["path"]
    assert on_disk(path) & marks.erased == set(range(1800, 2000, 7))
    node = divided(start, 16, path, config=eager).start()
    with node.client() as client:
        assert marks.shown(client) == marks.kept() and client.ok("XLEN", "log") == 3
    wait_gone(node)

    def rows(one: Node) -> list[str]:
        lines = one.cli("deletions", "--json", "-d", one.dir).stdout.splitlines()
        return sorted(str(json.loads(line) | {"entry": 0, "on_disk": 0, "waits_for": 0}) for line in lines)

    # `sierradb deletions` has a row for each erased mark, and one for the trim.
    assert rows(node) == rows(old) and len(rows(node)) == len(marks.erased) + 1
    node.stop()
    assert on_disk(node.dir) == marks.kept()
    assert_intact(node)


@pytest.mark.parametrize("count", [0, 333])
def test_with_until(start: Start, saved: Shop, count: int) -> None:
    """A transaction that begins before the cut is restored whole, so `wanted` may have more than `count` events."""
    until = saved.ordered[count].position - 1
    with restore(start, saved.backup, "--until", until)[0].start().client() as client:
        wanted = read_all(client)
    assert wanted[:count] == saved.ordered[:count] and len(wanted) < len(saved.ordered)
    with divided(start, 8, saved.backup, "--until", until).start().client() as client:
        assert read_all(client) == wanted
        assert min(append(client, order_events(50))).position > saved.ordered[-1].position


def test_a_corrupt_bucket_is_divided_only_up_to_its_corruption(start: Start, tmp_path: Path) -> None:
    old = start(SMALL_SEGMENTS)
    with old.client() as client:
        stored = append(client, order_events(2000), "x" * 1000)
    old.stop()
    flip(old.segments()[0][1], 60000, 1)
    shutil.rmtree(Path(old.dir, "buckets", "00002"))
    path = old.cli("backup", str(tmp_path), "-d", old.dir, "--offline", "--rate", "0", check=False).stdout.split(":")[0]
    code, said = refused_restore(old, tmp_path, path, "--buckets", 8, "--truncate", 2)
    assert code == 1 and "bucket 0 is corrupt, and can't be divided" in said and "--truncate 0" in said
    with restore(start, path, "--truncate", "0,2")[0].start().client() as client:
        wanted = read_all(client)
    assert 0 < len(wanted) < len(stored)
    node, said = restore(start, path, "--truncate", "0,2", "--buckets", 8, config=SMALL_SEGMENTS | {"bucket.count": 8})
    assert "bucket 0 is truncated" in said and "incomplete" in said
    with node.start().client() as client:
        assert read_all(client) == wanted
        append(client, order_events(50))
    node.stop()
    assert_intact(node)


def test_backups_of_several_nodes(start: Start, tmp_path: Path, next_port: Callable[[], int]) -> None:
    with three_nodes(tmp_path, next_port, "replication: {factor: 1}\n") as cluster:
        cluster.start()
        holders = {replica["node"] for bucket in cluster.report(0)["buckets"] for replica in bucket["replicas"]}
        with cluster.nodes[0].client() as client:
            stored = append(client, order_events(200))
        paths = [backup(cluster.nodes[index], tmp_path / "backups")["path"] for index in holders]
    assert len(paths) > 1
    with divided(start, 8, *paths).start().client() as client:
        assert read_all(client) == sorted(stored)


@pytest.mark.parametrize("name", ["0.1.0/backup", "0.2.0/groups", "0.2.0/deletions", "0.2.0/long-names"])
def test_data_of_older_versions_keeps_its_answers(start: Start, tmp_path: Path, name: str) -> None:
    with tarfile.open(Path(ROOT, "tests/upgrade", name + ".tar.xz")) as archive:
        archive.extractall(tmp_path)
    config = json.loads((tmp_path / "about.ndjson").read_text(encoding="utf-8"))["config"]
    if not (tmp_path / "backups").exists():
        Node(tmp_path / "n0", 0, config, wait=None).cli(
            "backup", str(tmp_path / "backups"), "-d", str(tmp_path / "n0"), "--offline", "--rate", "0"
        )
    [path] = tmp_path.glob("backups/2*")
    meta = json.loads((path / "meta.json").read_text(encoding="utf-8"))
    node = divided(start, 2 * meta["bucket"]["count"], path, config=config).start()
    plain = restore(start, path, config=config)[0].start()
    with plain.client() as client:
        answers = list(everything(client))
    assert_answers(node, answers)
    with plain.client() as one, node.client() as other:
        assert read_all(other) == read_all(one) != []


def test_more_buckets_than_are_written_at_a_time(start: Start, tmp_path: Path) -> None:
    config = SMALL_SEGMENTS | {"bucket.count": 1, "partition.count": 200}
    old = start(config)
    with old.client() as client:
        append(client, [(f"order-{number}", "Placed") for number in range(1000)])
    path = backup(old, tmp_path)["path"]
    assert "from 1 to 128, got 256" in refused_restore(old, tmp_path, path, "--buckets", 256)[1]
    node = divided(start, 128, path, config=config)
    buckets = json.loads(node.cli("verify", "--json", node.dir).stdout)["buckets"]
    assert len(buckets) == 128 and sum(bucket["events"] for bucket in buckets) == 1000


def test_no_node_starts_on_an_interrupted_restore(start: Start, large: tuple[Node, str]) -> None:
    old, path = large
    node = start(old.config | {"bucket.count": 16}, wait=None)
    words = [node.binary, "restore", path, "--buckets", "16", "-d", node.dir]
    # The tenth write of a thread kills the restore within its first segments, however fast the machine is.
    strace = ["strace", "-f", "-o", os.devnull, "-e", "inject=pwrite64,pwritev2:signal=KILL:when=10"]
    killed = subprocess.run([*strace, *words], env=node.environment(), check=False)
    assert killed.returncode == -signal.SIGKILL and list(Path(node.dir).rglob("data.evts"))
    with pytest.raises(StartError, match="restore"):
        node.start()
    assert "restored 12000 events" in node.cli(*words[1:]).stdout
    assert_intact(node)


@pytest.mark.skipif(os.getuid() != 0, reason="needs root, to mount a small disk")
def test_a_full_disk_leaves_nothing(large: tuple[Node, str], tmp_path: Path) -> None:
    node, path = large
    script = f'mount -t tmpfs -o size=8m none {tmp_path} && "$@"; echo $?; find {tmp_path} -mindepth 1'
    words = ["unshare", "--mount", "sh", "-c", script, "sh", node.binary, "restore", path, "--buckets", "16"]
    done = subprocess.run(
        [*words, "-d", tmp_path], env=node.environment(), capture_output=True, text=True, timeout=DEADLINE_S, check=True
    )
    assert done.stdout == "1\n" and "disk full\nNothing was restored." in done.stderr, done
