"""Tests a single node that has lost parts of a log: what still works, and the recovery by `restore --accept-loss`.

That option refills the holes in the named buckets. It recovers events from the sorted runs (copies of sealed segments,
ordered by stream) where it can. Each other lost event becomes an `$erased` placeholder, so that sequences have no gaps.
Afterwards every command must work again.

`store` is built once, with at least 7 segments in bucket 0. Each test harms a copy, `victim`. Payloads have a numbered
"mark", by which a test knows which events it has harmed. An event's "place" is (partition, sequence)."""

import json
import random
import re
import shutil
from dataclasses import dataclass
from pathlib import Path

import pytest
from shared.data_files import flip
from support import ids, resp
from support.groups import Group
from support.growth import GrowingCluster
from support.marks import on_disk, wait_gone
from support.node import Node, wait_for
from support.ordered import read_all, start_old
from support.resp import Error

PARTITIONS = 8
CONFIG = {
    "bucket.count": 2,
    "partition.count": PARTITIONS,
    "segment.size_bytes": 128 << 10,
    "segment.compression": False,
    "segment.scrub_bytes_per_s": 0,
    "deletion.streams": "*",
}
ERASING = CONFIG | {"deletion.within_ms": 200}
ROUNDS = 60
MARK = re.compile(rb"<mark (\d+)>")
PAYLOAD_BYTES = 1000


def stream(prefix, partition):
    """Names a stream in this partition. Even partitions are in bucket 0, the log that the tests harm."""
    return ids.stream_in_partition(prefix, partition, PARTITIONS)


def events_of(node, partitions=PARTITIONS):
    """Returns all events by (partition, sequence)."""
    found = {}
    with node.client() as client:
        for partition in range(partitions):
            more, at = True, 0
            while more:
                more, page = resp.scan(client.ok("EPSCAN", partition, at, "+"))
                found |= {
                    (partition, event["partition_sequence"]): event for event in page
                }
                at = page[-1]["partition_sequence"] + 1 if page else at
    return found


def mark_of(event):
    found = MARK.search(event["payload"] or b"")
    return int(found[1]) if found else None


def is_deleted(event):
    """Whether the event was erased or trimmed. Runs and compaction drop trimmed events, each in its own time."""
    return event["event_name"] == b"$erased" or event["stream_id"].startswith(
        (b"capped", b"gone")
    )


@dataclass
class Store:
    node: Node
    events: dict
    lengths: dict  # each stream's length
    unacknowledged: set  # entry ids of JOBS that were delivered but not acknowledged
    deleted: set  # marks of the erased events


JOBS = stream("jobs", 0)


def write_round(client, number, payload, group, store):
    """Writes every kind of log entry, and a short stream that gets no events in later rounds."""
    short, other = stream(f"short{number}", 2 * (number % 4)), stream("other", 1)
    long = stream("long", 2 * (number % 3))
    for reply in client.pipeline(
        [
            (
                "EAPPEND",
                short,
                "Begun",
                "PAYLOAD",
                payload(),
                "IDEMPOTENCY_KEY",
                "once",
                "TAGS",
                f"tag{number}",
            ),
            (
                "EMAPPEND",
                ids.default_key(long),
                *(
                    word
                    for _ in range(3)
                    for word in (long, "Part", "PAYLOAD", payload())
                ),
            ),
            (
                "XADD",
                stream("capped", 4),
                "MAXLEN",
                3,
                "*",
                "event_name",
                "Capped",
                "payload",
                payload(),
            ),
            ("XADD", JOBS, "*", "event_name", "Job", "payload", payload()),
            *(
                (
                    "EAPPEND",
                    stream(f"many{i}", 2 * (i % 4)),
                    "Filled",
                    "PAYLOAD",
                    payload(),
                )
                for i in range(6)
            ),
        ]
    ):
        assert not isinstance(reply, Error), reply
    client.ok(
        "ECOMMIT",
        "REQUEST",
        f"r{number}",
        "EVENT",
        other,
        "Paid",
        "",
        "EVENT",
        long,
        "Got",
        payload(),
    )
    [job] = group.ids(f"worker{number % 7}")
    if number % 3:
        group.ack(job)
    else:
        store.unacknowledged.add(job)
    gone, content = stream(f"gone{number}", 6), payload()
    client.ok("EAPPEND", gone, "Private", "PAYLOAD", content)
    client.ok("DEL", gone)
    store.deleted.add(int(MARK.search(content)[1]))
    store.lengths |= dict.fromkeys(
        [short, long, other, gone, JOBS, stream("capped", 4)]
    )


@pytest.fixture(scope="module")
def store(start):
    node = start(CONFIG)
    made = Store(node, {}, {}, set(), set())
    marks = iter(range(1 << 30))

    def payload():
        return f"<mark {next(marks)}>".encode().ljust(PAYLOAD_BYTES, b".")

    for first in range(0, ROUNDS, ROUNDS // 3):
        with node.client() as client:
            group = Group(client, JOBS).create() if first == 0 else Group(client, JOBS)
            for number in range(first, first + ROUNDS // 3):
                write_round(client, number, payload, group, made)
        node.stop()  # A new term begins.
        node.start()
    made.events = events_of(node)
    with node.client() as client:
        made.lengths = {name: client.ok("XLEN", name) for name in made.lengths}
    wait_for(
        "a run has segments 0 to 3",
        lambda: any(int(path.name.split("-")[1]) >= 4 for path in runs_of(node)),
    )
    node.stop()
    assert len(node.segments()[0]) >= 7 and MARK.search(
        Path(node.segments()[0][-1]).read_bytes()
    )
    return made


def runs_of(node):
    return list(Path(node.dir, "buckets/00000/segments/runs").glob("*.run"))


@pytest.fixture
def victim(store, start):
    """A copy of the store, not started."""
    node = start(CONFIG, wait=None)
    shutil.copytree(store.node.dir, node.dir, ignore=shutil.ignore_patterns("run"))
    return node


def overwrite(path, begin, end, filler=bytes):
    """Overwrites a range of the file, and returns the marks of the events that this may have harmed."""
    data = Path(path).read_bytes()
    end = min(end, len(data))
    Path(path).write_bytes(data[:begin] + filler(end - begin) + data[end:])
    return {
        int(found[1])
        for found in MARK.finditer(data)
        if begin - 2 * PAYLOAD_BYTES < found.start() < end + 200
    }


def harm(path, how):
    """Harms a segment, and returns the marks that may be affected.

    "corrupt" zeroes 3000 bytes amid its entries, "front" zeroes its header and first entries, "cut" truncates it to
    half, and "missing" removes it. The entries begin at byte 12288, after the header and two checkpoints."""
    size = Path(path).stat().st_size
    used = len(Path(path).read_bytes().rstrip(b"\0"))
    if how in ("corrupt", "front"):
        middle = (12288 + used) // 2
        return overwrite(
            path, *((middle, middle + 3000) if how == "corrupt" else (0, 20000))
        )
    harmed = overwrite(path, used // 2 if how == "cut" else 0, size)
    if how == "cut":
        Path(path).write_bytes(Path(path).read_bytes()[: used // 2])
    else:
        Path(path).unlink()
    return harmed


def forget(node, path, kept):
    """Removes the segment's index files unless `kept` has "index", and the bucket's runs unless it has "runs"."""
    if "index" not in kept:
        for derived in Path(path).parent.iterdir():
            if derived.name != "data.evts":
                derived.unlink()
    if "runs" not in kept:
        shutil.rmtree(Path(node.dir, "buckets/00000/segments/runs"), ignore_errors=True)


def rescue(node, start, folder, *options, config=ERASING):
    """Runs the manual's offline backup and restore. Returns the new node, not started, and the restore's warnings."""
    node.cli(
        "backup", str(folder), "-d", node.dir, "--offline", "--rate", "0", check=False
    )
    [made] = folder.glob("2*")
    rescued = start(config, wait=None)
    warnings = rescued.cli("restore", str(made), "-d", rescued.dir, *options).stderr
    is_clean, report = rescued.verify()
    assert is_clean or "--accept-loss" not in options, report
    return rescued, warnings


def compare(store, now, harmed):
    """Returns the places of the lost events. Asserts that only harmed ones are lost, and that the others are
    unchanged."""
    assert now.keys() == store.events.keys()
    lost = {
        place
        for place, event in now.items()
        if event["event_id"] != store.events[place]["event_id"]
    }
    for place, event in store.events.items():
        if place in lost:
            assert now[place]["event_name"] == b"$erased" and mark_of(
                event
            ) in harmed | {None}
        elif (
            event["event_name"] != b"$erased" and now[place]["event_name"] != b"$erased"
        ):
            renumbered = (
                {"metadata": None} if event["stream_id"] == b"$deletions" else {}
            )  # a restore into more buckets renumbers the metadata of deletions
            assert now[place] | renumbered == event | renumbered
        else:
            assert is_deleted(event)
    return lost


def assert_everything_works(store, node, folder):
    with node.client() as client:
        assert (
            client.ok("XADD", "fresh", "IDMP", "shop", 1, "*", "event_name", "Begun")
            == b"0-1"
        )
        for name in store.lengths:
            client.ok("XADD", name, "IDMP", "shop", 2, "*", "event_name", "More")
        positions = [event.position for event in read_all(client)]
        assert positions == sorted(set(positions))
        group = Group(client, JOBS)
        offered = {held.id for held in group.pending()} | set(group.drain())
        assert store.unacknowledged <= offered
        client.ok("XDEL", JOBS, "0-1")
    wait_gone(node)
    assert not json.loads(
        node.cli("backup", str(folder), "-d", node.dir, "--json", "--rate", "0").stdout
    ).get("incomplete")
    assert "nothing is wrong" in node.cli("cluster", "status", "-d", node.dir).stdout
    node.stop()
    is_clean, report = node.verify()
    assert is_clean, report


@pytest.mark.slow
@pytest.mark.parametrize("kept", ["index runs", "index", "runs", ""])
@pytest.mark.parametrize(
    ("segments", "how"),
    [
        ([2], "missing"),
        ([2], "cut"),
        ([2], "corrupt"),
        ([1, 2], "missing"),
        ([1, 2], "front"),
    ],
)
def test_all_that_is_intact_works_again(
    store, victim, start, tmp_path, segments, how, kept
):
    paths = [victim.segments()[0][number] for number in segments]
    harmed = set()
    for path in paths:
        harmed |= harm(path, how)
        forget(victim, path, kept)
    node, warnings = rescue(victim, start, tmp_path / "rescue", "--accept-loss", "0,1")
    now = events_of(node.start())
    lost = compare(store, now, harmed)
    assert f"Events lost: {len(lost)}" in warnings
    assert not lost or "a retry of one is stored again" in warnings
    if "runs" in kept:  # A run has only the newest events of a long stream.
        assert not [
            place
            for place in lost
            if store.events[place]["stream_id"].startswith((b"short", b"$"))
        ]
    else:
        assert lost
    # A "Got" has its "Paid" in bucket 1, and three "Part" are one transaction within a key.
    halved = {store.events[place]["transaction_id"] for place in lost} & {
        event["transaction_id"] for event in now.values()
    }
    assert set(re.findall(r"transaction (\S+) at position", warnings)) == halved
    if "index" in kept:
        assert all(
            now[place][field] == store.events[place][field]
            for place in lost
            for field in ("stream_id", "stream_version")
        )
    if kept:
        with node.client() as client:
            assert {
                name: client.ok("XLEN", name) for name in store.lengths
            } == store.lengths
    elif how == "missing":
        assert "reuses their versions" in warnings and any(
            now[place]["stream_id"].startswith(b"$lost-") for place in lost
        )
    assert_everything_works(store, node, tmp_path / "later")
    assert not kept or not on_disk(node.dir) & store.deleted


@pytest.mark.slow
@pytest.mark.parametrize("kept", ["index", ""])
def test_the_first_segment_may_be_lost(store, victim, start, tmp_path, kept):
    """The first segment has the group's creation, but the next segment's snapshot knows the group too."""
    path = victim.segments()[0][0]
    harmed = harm(path, "missing")
    forget(victim, path, kept)
    node, warnings = rescue(victim, start, tmp_path / "rescue", "--accept-loss", "0")
    assert (
        compare(store, events_of(node.start()), harmed)
        and "consumer groups" not in warnings
    )
    with node.client() as client:
        assert {
            held.id for held in Group(client, JOBS).pending()
        } == store.unacknowledged
    assert_everything_works(store, node, tmp_path / "later")


def test_a_corrupt_newest_segment_loses_only_its_corrupt_event(
    store, victim, start, tmp_path
):
    path = victim.segments()[0][-1]
    found = MARK.search(Path(path).read_bytes())
    flip(path, found.start(), 1)
    node, warnings = rescue(victim, start, tmp_path / "rescue", "--accept-loss", "0")
    assert len(compare(store, events_of(node.start()), {int(found[1])})) == 1
    assert "deliver later events again" in warnings
    assert_everything_works(store, node, tmp_path / "later")


@pytest.mark.slow
@pytest.mark.parametrize("how", ["missing", "cut", "front"])
def test_the_end_of_a_log_may_be_lost(store, victim, start, tmp_path, how):
    harmed = harm(victim.segments()[0][-1], how)
    if (
        how == "cut"
    ):  # The batch that is cut can't be told from a torn write, and goes as a whole.
        harmed |= set(range(min(harmed) - 12, min(harmed)))
    node, _ = rescue(victim, start, tmp_path / "rescue", "--accept-loss", "0")
    marks = {mark_of(event) for event in events_of(node.start()).values()}
    assert {
        mark_of(event)
        for event in store.events.values()
        if b"capped" not in event["stream_id"]
    } - marks <= harmed
    with node.client() as client:
        assert (
            client.ok(
                "XADD",
                stream("fresh", 0),
                "IDMP",
                "shop",
                1,
                "*",
                "event_name",
                "Begun",
            )
            == b"0-1"
        )


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_any_harm_leaves_an_intact_log(store, victim, start, tmp_path, seed):
    draw = random.Random(seed)
    harmed = set()
    for path in draw.sample(victim.segments()[0][:-1], draw.randint(1, 5)):
        for _ in range(draw.randint(1, 6)):
            begin = draw.randrange(Path(path).stat().st_size)
            harmed |= overwrite(
                path, begin, begin + draw.choice([1, 60, 4096, 30000]), draw.randbytes
            )
        if draw.random() < 0.3:
            harmed |= harm(path, draw.choice(["missing", "cut", "front"]))
        forget(
            victim, path, draw.choice(["index runs", "index runs", "runs", "index", ""])
        )
    node, _ = rescue(victim, start, tmp_path, "--accept-loss", "0")
    compare(store, events_of(node.start()), harmed)


@pytest.mark.slow
def test_a_refilled_log_can_be_divided_and_lose_events_again(
    store, victim, start, tmp_path
):
    path = victim.segments()[0][2]
    harmed = harm(path, "missing")
    forget(victim, path, "")
    config = CONFIG | {"bucket.count": 4}
    divided, _ = rescue(
        victim,
        start,
        tmp_path / "first",
        "--accept-loss",
        "0",
        "--buckets",
        "4",
        config=config,
    )
    harmed |= harm(divided.segments()[0][0], "missing")
    node, _ = rescue(
        divided, start, tmp_path / "second", "--accept-loss", "0", config=config
    )
    assert compare(store, events_of(node.start()), harmed)


@pytest.mark.slow
def test_a_store_without_positions_is_refilled(start, tmp_path):
    old = start_old(start)
    partitions = int(old.config.get("partition.count", 32))
    before = events_of(old, partitions)
    old.stop()
    path = old.segments()[0][0]
    overwrite(path, 14000, 15000)
    node, warnings = rescue(
        old, start, tmp_path, "--accept-loss", "0", config=old.config
    )
    now = events_of(node.start(), partitions)
    assert (
        now.keys() <= before.keys()
        and 0 < sum(now.get(place) != before[place] for place in before) < 30
    )
    assert "gone without a trace" in warnings


@pytest.mark.slow
@pytest.mark.parametrize("how", ["missing", "cut", "corrupt"])
@pytest.mark.parametrize("is_rescued", [False, True])
def test_the_index_of_lost_data_confines_the_loss(
    store, victim, start, tmp_path, how, is_rescued
):
    """Nobody has accepted this loss, so the retry of a lost event is refused."""
    path = victim.segments()[0][2]
    harm(path, how)
    forget(victim, path, "index")
    node = victim
    if is_rescued:
        node, warnings = rescue(victim, start, tmp_path, config=CONFIG)
        assert "restore with --accept-loss 0" in warnings
    node.start()
    wait_for(
        "the merges have met the loss",
        lambda: (
            "run.not_merged" in node.log_text()
            or any(int(run.name.split("-")[1]) > 2 for run in runs_of(node))
        ),
        every=0.05,
    )
    with node.client() as client:
        assert (
            client.ok(
                "XADD",
                stream("fresh", 0),
                "IDMP",
                "shop",
                1,
                "*",
                "event_name",
                "Begun",
            )
            == b"0-1"
        )
        assert (
            client.ok("XADD", stream("short0", 0), "*", "event_name", "More") == b"1-1"
        )
        found = [
            client.cmd("EGET", event["event_id"]) for event in store.events.values()
        ]
        assert None not in found and {
            reply.code for reply in found if isinstance(reply, Error)
        } == {"READERR"}
    if how == "missing":
        assert (
            "nothing is wrong"
            not in node.cli("cluster", "status", "-d", node.dir, check=False).stdout
        )


def test_the_option_names_buckets(victim, start, tmp_path):
    shutil.rmtree(Path(victim.dir, "buckets", "00001"))
    node, warnings = rescue(victim, start, tmp_path / "rescue", "--accept-loss", "0,1")
    assert (
        "bucket 1 is in none of the backups, and starts empty" in warnings
        and "bucket 0" not in warnings
    )
    [made] = (tmp_path / "rescue").glob("2*")
    for options, status, said in (
        (("--accept-loss", "2"), 1, "--accept-loss: there is no bucket 2"),
        (("--accept-loss", "all"), 2, "expected buckets after --accept-loss"),
        (("--accept-loss", "1", "--truncate", "1"), 1, "not both"),
    ):
        done = node.cli(
            "restore", str(made), "-d", str(tmp_path / "refused"), *options, check=False
        )
        assert done.returncode == status and said in done.stderr


@pytest.mark.slow
def test_a_refilled_log_is_replicated_from_its_first_entry(start, next_port, tmp_path):
    cluster = GrowingCluster(start, next_port)
    first = cluster.first
    first.stop()
    first.config |= {"segment.size_bytes": 128 << 10, "segment.compression": False}
    with first.start().client() as client:
        for number in range(300):
            client.ok(
                "EAPPEND", f"order-{number % 40}", "Placed", "PAYLOAD", bytes(3000)
            )
    first.stop()
    for paths in first.segments().values():
        shutil.rmtree(Path(paths[0]).parent)
    rescued, _ = rescue(
        first, start, tmp_path, "--accept-loss", "0,1", config=first.config
    )
    cluster.first = rescued.start()
    rescued.cli("cluster", "add", "-d", rescued.dir)
    others = [cluster.make(index).start() for index in (1, 2)]

    def is_in_sync():
        status = rescued.cli("cluster", "status", "-d", rescued.dir, check=False).stdout
        return "nothing is wrong" in status and all(
            len(node.segments()) == 2 for node in others
        )

    wait_for("all replicas are in sync", is_in_sync, every=0.1)
    for node in others:
        assert len(events_of(node, 32)) == 301
    for node in others:
        node.stop()
        assert node.verify()[0]
