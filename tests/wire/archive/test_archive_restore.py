"""Tests that a restore from the archive retries, resumes, uses any intact copy, and says what it leaves out.

The archive is a node's continuous backup. It has each bucket's log as "objects", named by their range of entries. Its
"cut" is the position in the global order up to which all buckets are complete. A restore downloads into DIR/restoring,
and a later attempt continues from there.

`source` has 1200 events in 4 buckets, archived in 12 rounds. `server` is a mock of S3 with a copy of that archive, and
a test replaces its `behaviour` to inject faults.

QUICK makes a node upload every 50 ms, and `wait_archived` waits until a restore would have all that is stored now.
`name_of` parses an object's name: it has the log entries in (`after`, `last`], `size` is their bytes, and `last_chain`
the log's hash at `last`. `--until` restores up to a position, `--all` also what lies beyond the cut, and `--truncate N`
accepts that bucket N ends early. After an erasure, the node uploads an object again without the content, and keeps the
older copy for `archive.undo_ms`, so that `--until` can undo the erasure."""

import json
import os
import shutil
import signal
import subprocess
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from support.archive import QUICK, marks_of, name_of, objects, wait_archived
from support.folder_s3 import URL, Answer, Asked, FolderServer, refusal
from support.marks import Marks, on_disk, wait_gone
from support.node import Node, Start, StartError, process_alive, process_children, wait_for
from support.ordered import Stored, append, read_all
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow
ERASING = {"deletion.streams": "*", "deletion.within_ms": 200}
ROUNDS, EACH = 12, 100


class Source(NamedTuple):
    """A stopped node, its events, and its archive."""

    node: Node
    stored: list[Stored]
    folder: Path


class Target:
    """A data directory to restore into, from the mock's copy of the archive."""

    def __init__(self, start: Start, server: FolderServer) -> None:
        self.server, self.node = server, start(server.config(), wait=None)
        self.download = Path(self.node.dir, "restoring/unpacked/buckets")

    def restore(self, *options: object, check: bool = True) -> str:
        self.server.downloads.clear()
        done = self.node.cli("restore", URL, "-d", self.node.dir, *map(str, options), check=False)
        assert (done.returncode == 0) == check, done.stderr
        return done.stdout + done.stderr

    def fail_at(self, paths: list[Path], *options: object) -> str:
        """Runs a restore that fails because these objects are refused, and returns its output."""
        refuse(self.server, paths, refusal(403, "AccessDenied"))
        said = self.restore(*options, check=False)
        self.server.behaviour = self.server.answer
        return said

    def fetched(self, bucket: int) -> list[str]:
        """Returns the names of the bucket's objects that the last restore downloaded."""
        return sorted({Path(key).name for key, _ in self.server.downloads if f"/{bucket:05}/" in key})

    def events(self) -> list[Stored]:
        assert sorted(os.listdir(self.node.dir)) == ["buckets", "meta.json"] and self.node.verify()[0]
        with self.node.start() as node, node.client() as client:
            return read_all(client)


def refuse(server: FolderServer, paths: list[Path], answer: Answer) -> None:
    names = {path.name for path in paths}
    server.behaviour = lambda asked: answer if Path(asked.key).name in names else server.answer(asked)


def with_entries(folder: Path, bucket: int) -> list[Path]:
    return [path for path in objects(folder, bucket) if name_of(path).size > 0]


def late_objects(folder: Path) -> list[Path]:
    """Returns the fourth object from the end of each bucket, among those with entries."""
    return [with_entries(folder, bucket)[-4] for bucket in range(4)]


def names_from(folder: Path, bucket: int, first: Path) -> list[str]:
    return [path.name for path in with_entries(folder, bucket) if path.name >= first.name]


def flip(path: Path, share: float = 0.5) -> None:
    content = bytearray(path.read_bytes())
    content[int(len(content) * share)] ^= 1
    path.write_bytes(content)


@pytest.fixture(scope="module")
def source(start: Start, tmp_path_factory: pytest.TempPathFactory) -> Source:
    folder, stored = tmp_path_factory.mktemp("archive") / "shop", []
    node = start(QUICK | {"archive.url": folder})
    with node.client() as client:
        for _ in range(ROUNDS):
            stored += append(client, ((f"order-{number}", "Placed") for number in range(EACH)), "x" * 1500)
            wait_archived(node)
    node.stop()
    assert all(len(paths) > 2 for paths in node.segments().values())
    return Source(node, sorted(stored), folder)


@pytest.fixture
def server(source: Source, tmp_path: Path) -> Iterator[FolderServer]:
    with FolderServer(Path(shutil.copytree(source.folder, tmp_path / "shop"))) as made:
        yield made


@pytest.fixture
def target(start: Start, server: FolderServer) -> Target:
    return Target(start, server)


# --- Patience ---


@pytest.mark.parametrize("command", ["restore", "verify"])
def test_errors_are_outlasted_and_announced(server: FolderServer, target: Target, command: str) -> None:
    tries, victim = Counter[str](), late_objects(server.folder)[1].name

    def misbehave(asked: Asked) -> Answer | None:
        answer = server.answer(asked)
        tries[asked.key] += 1
        troubles = [None, answer._replace(sent=10), *[refusal(503, "SlowDown")] * 5, refusal(500, "InternalError")]
        troubles.append(Answer(200, answer.body[::-1]))
        return [*troubles, answer][tries[asked.key] - 1] if asked.key.endswith(victim) else answer

    server.behaviour = misbehave
    done = target.node.cli(command, URL, "-d", target.node.dir)
    assert done.stderr.count("waiting for the storage") == 1
    assert ("All is well" if command == "verify" else f"restored {ROUNDS * EACH} events") in done.stdout


@pytest.mark.parametrize("command", ["restore", "verify"])
def test_objects_are_fetched_ahead(server: FolderServer, target: Target, command: str) -> None:
    """The mock sends none of five objects of one bucket until all five are requested."""
    names = {path.name for path in with_entries(server.folder, 1)[:5]}
    all_asked = threading.Barrier(len(names), timeout=DEADLINE_S)

    def hold(asked: Asked) -> Answer:
        if Path(asked.key).name in names:
            all_asked.wait()
        return server.answer(asked)

    server.behaviour = hold
    target.node.cli(command, URL, "-d", target.node.dir)


def test_cold_objects_are_to_be_thawed_not_given_up(source: Source, server: FolderServer, target: Target) -> None:
    refuse(server, late_objects(server.folder)[:1], refusal(403, "InvalidObjectState"))
    said = target.restore("--truncate", 0, check=False)
    assert "thaw" in said and "credentials" not in said and "--truncate" not in said
    done = target.node.cli("verify", URL, check=False)
    assert done.returncode == 2 and "thaw" in done.stderr and "All is well" not in done.stdout
    server.behaviour = server.answer
    target.restore()
    assert target.events() == source.stored


# --- Resuming ---


def test_a_failed_restore_starts_no_store_and_resumes(source: Source, server: FolderServer, target: Target) -> None:
    """Buckets are downloaded in order, so a failure in bucket 3 leaves the others complete."""
    late = late_objects(server.folder)
    assert "The download is kept" in target.fail_at(late[3:])
    with pytest.raises(StartError, match="was interrupted: do it again"):
        target.node.start()
    said = target.restore()
    assert "resuming" in said and "downloaded again" not in said
    assert len(target.fetched(0)) == 1  # Every restore reads one object for the store's settings.
    assert [target.fetched(bucket) for bucket in (1, 2, 3)] == [[], [], names_from(server.folder, 3, late[3])]
    assert target.events() == source.stored


def test_a_killed_restore_resumes_inside_a_segment(source: Source, server: FolderServer, target: Target) -> None:
    paths = with_entries(server.folder, 1)
    for held in paths[2], paths[3], paths[-2]:
        released = threading.Event()

        def hold(asked: Asked, name: str = held.name, released: threading.Event = released) -> Answer:
            if asked.key.endswith(name):
                released.wait()
            return server.answer(asked)

        def has_all_before(last: int = name_of(held).after) -> bool:
            open_segment = target.download / "00001/repair/data.evts"
            lines = target.node.cli("dump", "--json", str(open_segment), check=False).stdout.splitlines()
            return any(json.loads(line).get("idx") == last for line in lines)

        server.behaviour = hold
        words = [target.node.binary, "restore", URL, "-d", target.node.dir]
        with subprocess.Popen(words, env=target.node.environment(), stderr=subprocess.DEVNULL) as process:
            try:
                wait_for("the entries before that object are written", has_all_before, every=0.05)
            finally:
                fetchers = process_children(process.pid)
                process.send_signal(signal.SIGKILL)
                wait_for("they have ended too", lambda pids=fetchers: not any(map(process_alive, pids)))
                released.set()
    server.behaviour = server.answer
    target.restore()
    assert target.fetched(1) == names_from(server.folder, 1, paths[-2])
    assert target.events() == source.stored


# Harm to one bucket's download. `repair/data.evts` is the segment (log file) being written, and the journal records
# which objects the entries came from.
TEARS: dict[str, Callable[[Path], object]] = {
    "a bit of a sealed segment": lambda log: flip(log / "segments/0000000001/data.evts"),
    "its header": lambda log: flip(log / "segments/0000000000/data.evts", 0.0002),
    "its end": lambda log: os.truncate(log / "segments/0000000000/data.evts", 60000),
    "a whole segment": lambda log: shutil.rmtree(log / "segments/0000000000"),
    "two swapped": lambda log: shutil.copy(log / "segments/0000000000/data.evts", log / "segments/0000000001"),
    "a bit of the open segment": lambda log: flip(log / "repair/data.evts", 0.9),
    "its size": lambda log: os.truncate(log / "repair/data.evts", 0),
    "a bit of the journal": lambda log: flip(log / "journal"),
    "its last record": lambda log: os.truncate(log / "journal", (log / "journal").stat().st_size - 3),
    "the journal": lambda log: (log / "journal").unlink(),
}


@pytest.mark.parametrize("tear", TEARS)
def test_what_is_torn_is_downloaded_again(source: Source, server: FolderServer, target: Target, tear: str) -> None:
    late = with_entries(server.folder, 3)[-2]
    target.fail_at([late])
    TEARS[tear](target.download / "00003")
    target.restore()
    assert len(target.fetched(3)) > len(names_from(server.folder, 3, late)) and not target.fetched(2)
    assert target.events() == source.stored


def test_other_options_apply_to_the_kept_download(source: Source, server: FolderServer, target: Target) -> None:
    target.fail_at(late_objects(server.folder)[3:], "--all")
    # Positions are about nanoseconds, so this one is 1,000 s beyond the archive's end, and is refused.
    assert "The download is kept" in target.restore("--until", source.stored[-1].position + 10**12, check=False)
    said = target.restore("--until", source.stored[300].position, "--buckets", 8)
    assert f"left out: {len(source.stored) - 301}." in said and not target.fetched(1)
    target.node.config["bucket.count"] = 8
    assert target.events() == source.stored[:301]


@pytest.mark.parametrize("other", ["archive", "backup"])
def test_another_source_replaces_the_download(start: Start, server: FolderServer, target: Target, other: str) -> None:
    target.fail_at(late_objects(server.folder)[3:])
    shutil.rmtree(server.folder)
    node = start(QUICK | {"archive.url": server.folder})
    with node.client() as client:
        stored = append(client, ((f"invoice-{number}", "Sent") for number in range(50)))
    wait_archived(node)
    if other == "archive":
        assert "the archive or the options have changed" in target.restore()
    else:
        made = json.loads(node.cli("backup", node.dir + "-backups", "-d", node.dir, "--json").stdout)
        target.node.cli("restore", made["path"], "-d", target.node.dir)
    assert target.events() == sorted(stored)


def test_a_kill_at_any_later_step_keeps_the_download(source: Source, server: FolderServer, target: Target) -> None:
    """Each try is killed at a later sync of the command itself, until one has published the store."""
    words = [target.node.binary, "restore", URL, "-d", target.node.dir, "--until", str(source.stored[700].position)]
    for sync in range(1, 1000, 9):
        server.downloads.clear()
        inject = ["strace", "-o", os.devnull, "-e", f"inject=fsync:signal=KILL:when={sync}"]
        subprocess.run([*inject, *words], env=target.node.environment(), capture_output=True, check=False)
        # After the first try, only the object with the store's settings is fetched.
        assert sync == 1 or len(server.downloads) == 1
        if Path(target.node.dir, "meta.json").exists():
            break
        assert Path(target.node.dir, "restoring").exists()
    assert sync > 10
    Path(target.node.dir, "restoring/unpacked").mkdir(parents=True, exist_ok=True)  # as after a kill at the very end
    with target.node.start().client() as client:
        assert read_all(client) == source.stored[:701]
    assert not Path(target.node.dir, "restoring").exists()


def test_a_lost_node_keeps_the_download_across_a_restart(start: Start, source: Source, server: FolderServer) -> None:
    node = start(server.config() | {"archive.url": URL}, wait=False)
    incoming = Path(node.dir, ".incoming")
    wait_for("the log", lambda: "sierradb archive restore" in node.log_text())
    refuse(server, late_objects(server.folder)[3:], refusal(403, "AccessDenied"))
    assert "The download is kept" in node.cli("archive", "restore", "-d", node.dir, check=False).stderr
    node.kill()
    node.start(wait=False)
    wait_for("the log", lambda: node.log_text().count("sierradb archive restore") > 1)
    server.behaviour = server.answer
    server.downloads.clear()
    other = start(server.config() | {"archive.url": URL}, wait=None)
    shutil.copytree(incoming, Path(other.dir, incoming.name))
    assert "resuming" in node.cli("archive", "restore", "-d", node.dir).stderr
    assert not any(key.startswith("initial/00001/") for key, _ in server.downloads)
    with node.wait_ready().client() as client:
        assert read_all(client) == source.stored
    node.stop()
    assert not incoming.exists() and not Path(node.dir, ".restored").exists()

    shutil.rmtree(server.folder)  # Without an archive, the other node begins a new store, and must drop its download.
    other.start()
    assert not Path(other.dir, incoming.name).exists()


def test_a_failed_hand_over_keeps_the_download(start: Start, source: Source, server: FolderServer,
                                               next_port: Callable[[], int]) -> None:
    """The other node is killed during the download. By the time that is noticed, the logs are rewritten for node 1."""
    addresses = [f"127.0.0.1:{next_port()}" for _ in range(2)]
    config = server.config() | {"archive.url": URL, "network.peers": ",".join(addresses), "cluster.secret": "s" * 32}
    other, node = (start(config | {"node.index": index, "network.cluster_address": address}, wait=False)
                   for index, address in enumerate(addresses))
    wait_for("the log", lambda: "sierradb archive restore" in node.log_text())
    late = late_objects(server.folder)[3]

    def lose_the_other(asked: Asked) -> Answer:
        if asked.key.endswith(late.name):
            other.kill()
        return server.answer(asked)

    server.behaviour = lose_the_other
    said = node.cli("archive", "restore", "-d", node.dir, check=False).stderr
    assert "doesn't answer" in said and "The download is kept" in said
    other.start(wait=False)
    server.behaviour = server.answer
    server.downloads.clear()
    assert "downloaded again" not in node.cli("archive", "restore", "-d", node.dir).stderr
    assert not any(key.startswith("initial/00001/") for key, _ in server.downloads)
    wait_for("a whole cluster",
             lambda: "nothing is wrong" in node.cli("cluster", "status", "-d", node.dir, check=False).stdout, every=0.2)
    with node.client() as client:
        assert read_all(client) == source.stored


# --- Copies ---


class Erased(NamedTuple):
    """An archive whose `newer` objects lack an erased payload that the `older` ones still have.

    `position` is a cut from before the erasure."""

    marks: Marks
    position: int
    older: list[Path]
    newer: list[Path]


def has_mark(path: Path, mark: int) -> bool:
    """A missing object has no mark: a running node deletes an empty object as soon as it has a later cut."""
    try:
        return mark in marks_of(path.read_bytes())
    except FileNotFoundError:
        return False


def erase(start: Start, folder: Path, before: Callable[[], object] = lambda: None) -> Erased:
    """Replaces the archive with one of 400 events with numbered payloads ("marks"), calls `before`, and erases mark
    9."""
    shutil.rmtree(folder)
    node, marks = start(QUICK | ERASING | {"archive.url": folder}), Marks([f"person-{n}" for n in range(8)], 400)
    with node.client() as client:
        marks.store(client)
        position = wait_archived(node)
        client.ok("XADD", "person-later", "*", "event_name", "Later")
        wait_archived(node)
        before()
        marks.erase(client, [9])
        first = set(objects(folder))
        older = [path for path in first if has_mark(path, 9)]

    # Mark 1 is in the stream of mark 9, so a new object with it is the rewritten one.
    def replaced() -> list[Path]:
        return [path for path in objects(folder) if path not in first and has_mark(path, 1)]

    wait_for("the object is replaced", lambda: replaced() or None, every=0.05)
    wait_archived(node)
    node.stop()
    return Erased(marks, position, older, replaced())


FAULTS: dict[str, Callable[[FolderServer, list[Path]], object]] = {
    "corrupt": lambda _, paths: [flip(path) for path in paths],
    "listed but missing": lambda server, paths: refuse(server, paths, refusal(404, "NoSuchKey")),
    "cold": lambda server, paths: refuse(server, paths, refusal(403, "InvalidObjectState")),
    "denied": lambda server, paths: refuse(server, paths, refusal(403, "AccessDenied")),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_an_older_copy_is_used_and_erased_again(start: Start, server: FolderServer, target: Target, fault: str) -> None:
    """The older copy brings mark 9 back, but the restored log has its erasure. `wait_gone` waits for its compaction."""
    erased = erase(start, server.folder)
    FAULTS[fault](server, erased.newer)
    said = target.restore()
    assert erased.newer[0].name in said and "erases it again" in said and "incomplete" not in said
    assert 9 in on_disk(target.node.dir)
    target.node.config |= ERASING
    with target.node.start().client() as client:
        assert erased.marks.shown(client) == erased.marks.kept()
    wait_gone(target.node)
    assert on_disk(target.node.dir) == erased.marks.kept()


def test_an_older_copy_without_its_erasure_is_announced(start: Start, server: FolderServer, target: Target) -> None:
    erased = erase(start, server.folder)
    for path in objects(server.folder, int(erased.newer[0].parent.name)):
        if path not in erased.older and name_of(path).last >= name_of(erased.newer[0]).last:
            flip(path)
    assert "repeat the latest ones" in target.restore("--truncate", int(erased.newer[0].parent.name))


def test_a_corrupt_older_copy_costs_only_the_undo(start: Start, server: FolderServer, target: Target) -> None:
    erased = erase(start, server.folder)
    flip(erased.older[0])
    said = target.restore("--until", erased.position)
    assert "may lack the content of events" in said and "incomplete" in said
    assert on_disk(target.node.dir) == erased.marks.kept()


@pytest.mark.parametrize("change", ["an erasure", "--until is added", "--until is left out"])
def test_a_resumed_restore_has_the_content_of_a_fresh_one(start: Start, server: FolderServer, target: Target,
                                                          change: str) -> None:
    """`--truncate 99` fails only after the download. `--until` prefers the older copy, so each change makes the kept
    download stale."""
    def fail_at_the_end(*options: object) -> None:
        said = target.restore("--truncate", 99, *options, check=False)
        assert "there is no bucket 99" in said and "The download is kept" in said

    erased = erase(start, server.folder, fail_at_the_end if change == "an erasure" else lambda: None)
    until = ["--until", erased.position]
    if change != "an erasure":
        fail_at_the_end(*([] if change == "--until is added" else until))
    assert "have changed" in target.restore(*(until if change == "--until is added" else []))
    assert (9 in on_disk(target.node.dir)) == (change == "--until is added")


# --- A live archive ---


@pytest.mark.parametrize("missing", [refusal(404, "NoSuchKey"), refusal(403, "AccessDenied"), Answer(404)],
                         ids=["as S3", "as Ceph", "without a code"])
@pytest.mark.parametrize("command", ["restore", "restore --end", "verify"])
def test_objects_that_a_merge_has_just_deleted(start: Start, source: Source, server: FolderServer, target: Target,
                                               command: str, missing: Answer) -> None:
    """The same log, uploaded in one go, takes the place of all objects at the second GET."""
    merged = server.folder.with_name("merged")
    node = start(QUICK | {"archive.url": merged}, wait=None)
    shutil.copytree(source.node.dir, node.dir, ignore=shutil.ignore_patterns("run", "archive"))
    wait_archived(node.start())
    node.stop()
    tip = f"{name_of(with_entries(server.folder, 1)[-1]).last_chain:016x}"

    def merge(asked: Asked) -> Answer:
        if asked.kind == "GET" and server.downloads:
            server.folder = merged
        answer = server.answer(asked)
        return missing if answer.status == 404 else answer

    server.behaviour = merge
    if command == "verify":
        assert "All is well" in target.node.cli("verify", URL).stdout
    else:
        assert "warning" not in target.restore(*(["--end", tip] if "--end" in command else []))
        assert target.events() == source.stored


# --- The cut ---


def test_events_beyond_the_cut_are_counted(source: Source, server: FolderServer, target: Target) -> None:
    assert "No event was found beyond that cut" in target.restore()
    shutil.rmtree(target.node.dir)
    newest = with_entries(server.folder, 2)[-3]
    for path in objects(server.folder, 2):
        if name_of(path).last >= name_of(newest).last:
            path.unlink()
    everything = json.loads(target.restore("--all", "--json").splitlines()[0])
    shutil.rmtree(target.node.dir)
    said = target.restore("--json")
    result = json.loads(said.splitlines()[0])
    assert result["left_out"] == everything["events"] - result["events"] > 0 == everything["left_out"]
    assert f"are left out: {result['left_out']}," in said and "--all" in said
    assert target.events() == source.stored[: result["events"]]
