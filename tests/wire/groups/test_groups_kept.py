"""Tests that the state of consumer groups survives kills, lost files, a backup, a full disk and an upgrade.

That state is stored in the log. The file `groups` beside a sealed segment is only a snapshot of it, which the node must
rebuild if it is lost or corrupt. Most tests start a copy of the node `used`, and compare its groups' pending and parked
(dead-lettered) events, and their next deliveries, with the original's.

A bucket is one log, in segment files, and has its own process. netd is the process for clients. KEYS are a stream, a
partition, all events, a category and an event type. `overview` parses `INFO groups`. An id on `$all` is `PARTITION-N`,
with N the sequence plus 1."""

import json
import os
import shutil
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest
from shared.metrics import problems
from shared.replies import error_of
from shared.streams import append_each
from support.groups import PARKED, Group, entries_of, overview
from support.node import ROOT, Node, build_dir, wait_for
from support.resp import Client, Error
from support.wrapper import wrapped_build

CONFIG = {"segment.size_bytes": 131072, "bucket.count": 1, "partition.count": 4, "groups.lease_ms": 3600000}
KEYS = ("order-0", "$partition-1", "$all", "$ce-order", "$et-Paid")


def work(client: Client, rounds: range) -> None:
    """Each round fills a third of a segment, and leaves every group with events in every state. Of a reply's events,
    number 2 is acknowledged in a transaction, 3 released, 4 parked and 5 left pending."""
    for number in rounds:
        client.pipeline(("EAPPEND", stream, "Paid" if at % 2 else "Placed", "PAYLOAD", os.urandom(2000))
                        for at, stream in enumerate(["order-0"] * 6 + [f"order-{number}-{at}" for at in range(14)]))
        for key in KEYS:
            group = Group(client, key)
            for at, (id, fields) in enumerate(group.read(f"worker-{number}", "COUNT", 9)):
                stream = fields.get("stream_id", b"order-0").decode()
                if at == 2:
                    client.pipeline([("MULTI",), ("XADD", f"invoice-{{{stream}}}", "*", "a", "b"),
                                     ("XACK", key, "g", id), ("EXEC",)])
                elif at in (3, 4):
                    group.nack("FAIL" if at == 3 else "FATAL", id)
                elif at != 5:
                    group.ack(id)


def state(node: Node) -> dict[str, object]:
    """Returns the state of all groups, without times and without consumers that hold no event."""
    found: dict[str, object] = {}
    with node.client() as client:
        for group in (Group(client, key) for key in KEYS):
            info = group.info()
            found[group.key] = group.pending(), group.pending(PARKED), info["last-delivered-id"], info["pending"]
        found["groups"] = sorted(overview(client))
    return found


def what_follows(node: Node) -> list[list[str]]:
    """Reads all that each group delivers from now on, and returns the ids."""
    with node.client() as client:
        return [sorted(id for id, _ in Group(client, key).read_all("later")) for key in KEYS]


def groups_files(node: Node) -> list[Path]:
    """Returns the paths of the sealed segments' snapshots, whether they exist or not."""
    return [Path(path).with_name("groups") for path in node.segments()[0][:-1]]


class Used:
    """A stopped node whose groups have worked through several segments. It makes and checks copies of itself."""

    def __init__(self, start: Callable[..., Node]) -> None:
        self.start, self.node = start, start(CONFIG)
        with self.node.client() as client:
            for key in KEYS:
                Group(client, key).create()
            Group(client, "$all", "gone").create().read("c")
            work(client, range(4))
            client.ok("XGROUP", "DESTROY", "$all", "gone")
            work(client, range(4, 14))
        wait_for("each full segment has its file", lambda: all(map(Path.exists, groups_files(self.node))))
        self.state = state(self.node)
        self.node.stop()
        assert len(groups_files(self.node)) >= 4
        with self.copy().start() as node:
            self.follows = what_follows(node)
        assert any(self.follows) and all(self.state[key][0] for key in KEYS) and self.state["$all"][1]

    def copy(self) -> Node:
        node = self.start(CONFIG, wait=None)
        shutil.copytree(self.node.dir, node.dir, ignore=shutil.ignore_patterns("run"))
        return node

    def check(self, node: Node) -> None:
        assert state(node) == self.state and what_follows(node) == self.follows


@pytest.fixture(scope="module")
def used(start: Callable[..., Node]) -> Used:
    return Used(start)


@pytest.mark.slow
def test_restarts_and_kills(used: Used) -> None:
    with used.copy().start() as node:
        assert state(node) == used.state
        for number, which in enumerate((0, "netd", None)):
            with node.client() as client:
                work(client, range(20 + 2 * number, 22 + 2 * number))
            before = state(node)
            if which is None:
                node.kill()
                node.start()
            else:
                node.wait_child_replaced(which, node.kill_child(which))
                node.wait_ready()
            assert state(node) == before, which
        node.stop()
        clean, said = node.verify()
        assert clean, said
        assert "worker-0" in node.cli("dump", node.segments()[0][0]).stdout


def flip_a_bit(path: Path) -> None:
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


DAMAGES: dict[str, Callable[[list[Path]], object]] = {
    "the newest is lost": lambda files: files[-1].unlink(),
    "all are lost": lambda files: [file.unlink() for file in files],
    "a bit of the newest two is wrong": lambda files: [flip_a_bit(file) for file in files[-2:]],
    "the newest is cut": lambda files: os.truncate(files[-1], files[-1].stat().st_size - 5),
    "the newest is empty": lambda files: os.truncate(files[-1], 0),
    "the newest is that of another segment": lambda files: shutil.copy(files[1], files[-1]),
    "all files but the logs are lost": lambda files: [
        other.unlink() for file in files for other in file.parent.iterdir() if other.name != "data.evts"
    ],
}


@pytest.mark.parametrize("damage", DAMAGES)
def test_the_files_of_groups_are_made_again(used: Used, damage: str) -> None:
    with used.copy() as node:
        newest = groups_files(node)[-1]
        size = newest.stat().st_size
        DAMAGES[damage](groups_files(node))
        damaged = newest.read_bytes() if newest.exists() else None
        node.start()
        used.check(node)
        wait_for("the file is back",
                 lambda: newest.exists() and newest.stat().st_size == size and newest.read_bytes() != damaged)


@pytest.mark.slow
def test_a_backup_has_the_groups(used: Used, start: Callable[..., Node], tmp_path: Path) -> None:
    with used.copy().start() as node, start(CONFIG, wait=None) as restored:
        path = node.cli("backup", str(tmp_path), "-d", node.dir, "--rate", "0").stdout.split(":")[0]
        node.cli("verify", path)
        node.cli("restore", path, "-d", restored.dir)
        assert restored.data_format() == node.data_format()
        used.check(restored.start())
        before = state(restored)
        restored.stop()
        assert state(restored.start()) == before


@pytest.mark.slow
def test_a_backup_has_a_snapshot_after_a_corrupt_segment_without_one(
        used: Used, start: Callable[..., Node], tmp_path: Path) -> None:
    with used.copy() as node, start(CONFIG, wait=None) as restored:
        for file in groups_files(node)[:-2]:  # the node itself removes old snapshots if they are large
            file.unlink()
        flip_a_bit(Path(node.segments()[0][1]))
        node.start()
        node.cli("backup", str(tmp_path), "-d", node.dir, "--rate", "0", check=False)
        [path] = (entry for entry in tmp_path.iterdir() if entry.is_dir())
        node.cli("restore", str(path), "-d", restored.dir, check=False)
        with restored.start().client() as client:
            assert sorted(overview(client)) == used.state["groups"]


@pytest.mark.slow
def test_no_event_is_lost_with_the_answer_of_a_killed_bucket(start: Callable[..., Node]) -> None:
    """The client stays connected, so it gets every event without a claim, and none twice."""
    with start(CONFIG) as node, node.client() as client:
        client.pipeline([("XADD", "jobs", "*", "a", "b")] * 600)
        group, given = Group(client, "jobs").create(), []
        for _ in range(3):
            for number in range(200):
                client.send(*group.reading(f"c{len(given) + number}", "COUNT", 1))
            given += entries_of(client.reply())
            killed = node.kill_child(0)
            for _ in range(199):
                given += entries_of(client.reply())
            node.wait_child_replaced(0, killed)
        assert sorted(id for id, _ in given) == sorted(f"{version}-1" for version in range(600))


@pytest.mark.slow
def test_a_bucket_that_is_away(start: Callable[..., Node], tmp_path: Path) -> None:
    """An unavailable bucket withholds only its own events. A group whose creation it missed reports an error."""
    with start({"bucket.count": 2}) as node:
        with node.client() as client:
            Group(client, "$all", "old").create()
            stored = append_each(client, *(f"order-{number}" for number in range(20)))
        node.stop()
        segment = os.path.dirname(node.segments()[1][-1])
        shutil.move(segment, tmp_path / "segment")
        node.start(wait=False)
        wait_for("it runs", lambda: node.cli("metrics", "-d", node.dir, check=False).returncode == 0)
        wait_for("the loss is known", lambda: problems(node) == {"log_damaged": 1, "no_leader": 1})
        with node.client() as client:
            old, reachable = Group(client, "$all", "old"), sum(event["partition_id"] % 2 == 0 for event in stored)
            assert len(old.read("c", "COUNT", 1) + old.read("c")) == reachable
            assert "again" in error_of(client, "XGROUP", "CREATE", "$all", "new", 0)
        node.stop()
        shutil.move(tmp_path / "segment", segment)
        with node.start().client() as client:
            assert len(Group(client, "$all", "old").read_all("c")) == 20 - reachable
            new = Group(client, "$all", "new")
            # Any bucket may be asked first, so one reply may have the events of the bucket that knows the group.
            replies = [client.cmd(*new.reading("c")) for _ in range(3)]
            refusals = [reply for reply in replies if isinstance(reply, Error)]
            assert None not in replies and len(refusals) >= 2
            assert all(refusal.code == "NOGROUP" and "CREATE" in refusal.text for refusal in refusals)
            new.create().read_all("c")
            assert len(new.pending()) == 20


def fill(client: Client, path: Path) -> bool:
    """Appends until even the smallest event is refused. That is final only if the file was already at its limit,
    because a bucket whose disk is full asks for more space only now and then."""
    is_at_limit = path.stat().st_size == 2 << 20
    for size in 60000, 2000, 1:
        while not isinstance(client.cmd("XADD", "filler", "*", "a", os.urandom(size)), Error):
            pass
    return is_at_limit


def test_a_full_disk(start: Callable[..., Node], tmp_path: Path) -> None:
    """A limit of 2 MiB per file fills the disk. A change that can't be stored is refused, and confirmed ones stay."""
    build = wrapped_build(build_dir(), str(tmp_path / "build"), 'trap "" XFSZ\nulimit -f 4096\nexec "$REAL" "$@"\n')
    with start({"bucket.count": 1, "segment.size_bytes": 4 << 20}, build=build) as node:
        with node.client() as client:
            client.pipeline([("XADD", "jobs", "*", "a", "b")] * 500)
            group = Group(client, "jobs").create()
            held = {id for id, _ in group.read("c", "COUNT", 250)}
            (path,) = Path(node.dir).glob("buckets/*/segments/0*/data.evts")
            wait_for("no space is left", lambda: fill(client, path))
            for id in sorted(held):
                if isinstance(reply := client.cmd("XACK", "jobs", "g", id), Error):
                    break
                held.remove(id)
            assert isinstance(reply, Error) and reply.code == "WRITEERR", reply
            assert error_of(client, *group.reading("a-new-consumer")).startswith("WRITEERR")
            assert error_of(client, "XGROUP", "CREATE", "jobs", "another-group", 0).startswith("WRITEERR")
            assert {line.id for line in group.pending()} == held
        node.stop()
        node.build = build_dir()
        with node.start().client() as client:
            group = Group(client, "jobs")
            assert {line.id for line in group.pending()} == held
            assert [id for id, _ in group.read("c")] == [f"{version}-1" for version in range(250, 500)]


# --- from 0.1.0 ---


@pytest.mark.slow
def test_a_directory_of_the_first_release_takes_groups(tmp_path: Path, next_port: Callable[[], int]) -> None:
    with tarfile.open(Path(ROOT, "tests", "upgrade", "0.1.0", "sealed.tar.xz")) as archive:
        archive.extractall(tmp_path)
    config = json.loads((tmp_path / "about.ndjson").read_text().splitlines()[0])["config"]
    with Node(tmp_path / "n0", next_port(), config) as node:
        with node.client() as client:
            partitions = int(client.ok("CONFIG", "GET", "partition.count")["partition.count"])
            stored = {f"{number}-{sequence + 1}" for number in range(partitions)
                      for sequence in range(client.ok("XLEN", f"$partition-{number}"))}
            group = Group(client, "$all")
            assert error_of(client, *group.reading("c")).startswith("NOGROUP") and group.ack("0-1") == 0
            given = [id for id, _ in group.create().read("c", "COUNT", 10)]
            assert group.ack(*given) == 10
        node.kill()
        with node.start().client() as client:
            group = Group(client, "$all")
            while more := [id for id, _ in group.read("c")]:
                given += more
                group.ack(*more)
        assert len(given) == len(stored) > 100 and set(given) == stored
        node.stop()
        assert node.verify()[0]
