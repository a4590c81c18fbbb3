"""Tests the job in docs/guides/deletion.md that erases events by age, as it is printed there.

The job and the nodes share clocks that the test moves. Each event has a *mark* in its payload, a number that can be
searched for in the nodes' files. The job erases the category `person` after 30 days."""

import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path

import doc_tables
import pytest
from shared.backups import backup, restore
from sierradb import Client, Snapshots
from support.clocks import Clocks
from support.cluster import Cluster, unstarted_cluster
from support.marks import on_disk
from support.node import Node, Start, wait_for
from support.ordered import read_all, start_old
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow

DAY_S = 86400
CONFIG = {"bucket.count": 2, "segment.compression": False, "segment.size_bytes": 131072,
          "deletion.streams": "person-* folded-*", "deletion.within_ms": 2000}
[JOB] = (snippet.body for snippet in doc_tables.snippets("docs/guides/deletion.md") if "AGE_S" in snippet.body)


@pytest.fixture
def clocks(tmp_path: Path) -> Clocks:
    return Clocks(tmp_path / "clocks")


@pytest.fixture
def moved(start: Start, clocks: Clocks) -> Start:
    """Starts nodes with those clocks."""
    return lambda *args, **options: start(*args, build=clocks.build, **options)


def connect(node: Node) -> Client:
    return Client(f"redis://127.0.0.1:{node.port}", timeout=DEADLINE_S)


def store(node: Node, marks: Iterable[int], stream: Callable[[int], str] = lambda mark: f"person-{mark % 40}") -> None:
    with connect(node) as db:
        db.execute(*(("XADD", stream(mark), "*", "event_name", "Seen", "payload", f"<mark {mark}>") for mark in marks))


def begin_job(node: Node, clocks: Clocks | None, wait_s: int = DEADLINE_S,
              args: list[str] | None = None, category: str = "person") -> subprocess.Popen[str]:
    """Starts the job with the time of these clocks, or with the machine's. Without `args`, it gets that time's date."""
    program = JOB.replace("9090", str(node.port)).replace("2 * 86400", str(wait_s)).replace("person", category)
    now = clocks.now_ms() / 1000 if clocks else time.time()
    args = [time.strftime("%F", time.gmtime(now))] if args is None else args
    return subprocess.Popen([sys.executable, "-c", program.replace("time.time()", str(now)), *args],
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def run_job(node: Node, clocks: Clocks | None, wait_s: int = DEADLINE_S,
            args: list[str] | None = None, category: str = "person") -> tuple[int, str]:
    with begin_job(node, clocks, wait_s, args, category) as job:
        try:
            said, _ = job.communicate(timeout=2 * DEADLINE_S)
        finally:
            job.kill()
    return job.returncode, said.strip()


def test_old_content_leaves_the_disk_although_the_node_was_down(moved: Start, clocks: Clocks) -> None:
    """The old events fill several pages of a read. Some are trimmed, in a snapshot, or under an explicit key."""
    node = moved(CONFIG | {"deletion.rules": "person-*=30d"})
    store(node, range(2500))
    store(node, [5000], lambda _: "order-1")
    with connect(node) as db:
        db.execute(("XTRIM", "person-3", "MAXLEN", 5),
                   ("EAPPEND", "person-key", "Seen", "PAYLOAD", "<mark 2500>", "PARTITION_KEY",
                    "219bd637-e279-53e9-9e2b-eabe5d9120cc"))
        db.decide(lambda view: view.fold("person-4", "", lambda _, event: event.text, Snapshots(str, every=2, schema=1))
                  and None)
        assert "folded-person-4" in node.cli("-d", node.dir, "streams").stdout
    clocks.advance(3600)
    store(node, range(3000, 3100))
    with connect(node) as db:
        db.execute(("EAPPEND", "person-1", "Imported", "PAYLOAD", "<mark 3100>", "TIMESTAMP", 10**12))
    node.stop()
    clocks.advance(30 * DAY_S - 1800)
    node.start()
    assert on_disk(node.dir) >= {mark for mark in range(2501) if mark % 40 != 3}

    assert run_job(node, clocks) == (0, "2501 events are gone")
    assert on_disk(node.dir) == {*range(3000, 3101), 5000}
    assert run_job(node, clocks) == (0, "0 events are gone")
    with connect(node) as db:
        assert sum(event.type != "$erased" for event in db.read("$ce-person")) == 101

    clocks.advance(3600)
    assert run_job(node, clocks) == (0, "101 events are gone")
    assert on_disk(node.dir) == {5000}


def test_the_job_fails_while_a_replica_is_down_and_a_rerun_waits_for_it(
        moved: Start, next_port: Callable[[], int], clocks: Clocks) -> None:
    with Cluster(unstarted_cluster(moved, next_port, 3, CONFIG)) as cluster:
        cluster.start()
        first, _, last = cluster.nodes
        store(first, range(200))
        wait_for("the last node has the events", lambda: len(on_disk(last.dir)) == 200)
        for node in cluster.nodes:
            node.kill()
        clocks.advance(31 * DAY_S)
        for node in cluster.nodes[:2]:
            node.start(wait=False)
        first.wait_ready()

        with begin_job(first, clocks) as crashing, connect(first) as db:
            wait_for("the job has begun", lambda: any(event.type == "$erased" for event in db.read("$ce-person")))
            crashing.kill()
        for _ in range(2):
            code, said = run_job(first, clocks, wait_s=1)
            assert code == 1 and "still on a disk" in said
        assert len(on_disk(last.dir)) == 200

        last.start()
        assert run_job(first, clocks) == (0, "200 events are gone")
        assert not any(on_disk(node.dir) for node in cluster.nodes)


def test_the_job_repeats_its_work_in_a_restored_store(moved: Start, clocks: Clocks, tmp_path: Path) -> None:
    node = moved(CONFIG)
    store(node, range(100))
    path = backup(node, tmp_path / "backups")["path"]
    clocks.advance(31 * DAY_S)
    assert run_job(node, clocks) == (0, "100 events are gone")
    restored = restore(moved, path, config=CONFIG)[0].start()
    assert len(on_disk(restored.dir)) == 100
    assert run_job(restored, clocks) == (0, "100 events are gone")
    assert not on_disk(restored.dir)


def test_a_wrong_clock_fails_the_job(start: Start, moved: Start, clocks: Clocks) -> None:
    refusal = 1, "this machine's clock disagrees with the store's time"
    right, wrong = start(CONFIG), moved(CONFIG)
    for node in right, wrong:
        store(node, range(10))
    clocks.jump(365 * DAY_S)
    assert run_job(right, clocks) == run_job(wrong, None) == refusal
    store(wrong, [10])
    clocks.jump(-365 * DAY_S)
    assert run_job(wrong, clocks) == refusal  # The positions stay ahead.
    for node in right, wrong:
        with connect(node) as db:
            assert all(event.type == "Seen" for event in db.read("$ce-person"))


@pytest.mark.parametrize("has_run", [False, True])
def test_a_jump_of_the_clock_that_job_and_node_share_erases_nothing(moved: Start, clocks: Clocks,
                                                                    has_run: bool) -> None:
    node = moved(CONFIG)
    store(node, range(10))
    if has_run:
        assert run_job(node, clocks, args=[]) == (0, "0 events are gone")
    node.stop()
    clocks.jump(40 * DAY_S)
    store(node.start(), [10])
    for args in [], [], [time.strftime("%F", time.gmtime())]:
        code, said = run_job(node, clocks, args=args)
        assert code == 1 and "the clock jumped" in said
    with connect(node) as db:
        assert [event.type for event in db.read("$ce-person")] == ["Seen"] * 11


def test_regular_runs_need_no_date_and_an_outage_needs_it_once(moved: Start, clocks: Clocks) -> None:
    node = moved(CONFIG)
    store(node, range(10))
    for run in range(1, 12):
        clocks.advance(2.9 * DAY_S)
        node.wait_ready()
        assert run_job(node, clocks, args=[]) == (0, f"{10 if run == 11 else 0} events are gone")
    clocks.advance(3.1 * DAY_S)
    node.wait_ready()
    assert [run_job(node, clocks, args=args)[0] for args in ([], None, [])] == [1, 0, 0]


def test_events_without_a_position_fail_the_job(start: Start) -> None:
    """The job is pointed at a category of the old store."""
    node = start_old(start, **{"deletion.streams": "*"})
    with node.client() as client:
        before = read_all(client)
    category = before[0].stream.partition("-")[0]
    code, said = run_job(node, None, category=category)
    assert code == 1 and f"{category}-" in said and said.endswith(" has events without a time")
    with node.client() as client:
        assert read_all(client) == before


def test_a_stream_that_may_not_be_erased_fails_the_job(moved: Start, clocks: Clocks) -> None:
    node = moved(CONFIG)
    store(node, [1], lambda _: "person:1")
    clocks.advance(31 * DAY_S)
    for _ in range(2):
        code, said = run_job(node, clocks)
        assert code == 1 and "NOPERM" in said
