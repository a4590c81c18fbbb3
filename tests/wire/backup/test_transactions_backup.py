"""Tests that backups and `restore --until` contain a transaction over several keys completely, or not at all.

A transaction's first event in the global order is its commit record. Its other events are logged as "prepares", which
lock ("hold") their keys, and get later positions when they are stored. So a cut, the position at which a backup or
restore ends, can fall inside a transaction. The restored node must then complete it from the prepares, even if an
erasure's compaction has "emptied" them.

A bucket is one log of the store, and `$all` reads all buckets in the global order. `restore` returns a new, unstarted
node and the output, and `dump_file` the lines of `sierradb dump`. `wait_gone` waits until compaction has removed all
erased content, and `on_disk` finds the numbers of `<mark N>` in files. The environment variable TEST_CUTS says how many
backups or positions the random tests try."""

import itertools
import json
import math
import os
import random
import re
import shutil
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest
from shared.backups import ERASABLE, backup, restore
from shared.data_files import dump_file, flip
from support.cluster import three_nodes
from support.groups import Group
from support.held import held_transfer
from support.ids import stream_in_partition
from support.marks import on_disk, wait_gone
from support.node import wait_for
from support.resp import as_dict
from support.timing import DEADLINE_S

CUTS = int(os.environ.get("TEST_CUTS", "100"))
CONFIG = ERASABLE | {"deletion.within_ms": 1000}
DIVIDED = 8
TRANSACTIONS_PER_BACKUP = 50
# A restored node waits a second before it settles its holds, so several run at a time.
AT_ONCE = 10
MARKS = itertools.count()


class Event(NamedTuple):
    position: int
    id: bytes
    stream: str
    version: int
    payload: bytes


def transact(client, streams, *more):
    """Appends one event to each stream in one transaction. Returns the events in the global order."""
    payloads = [f"<mark {next(MARKS)}>".ljust(300, ".").encode() for _ in streams]
    appends = [("EAPPEND", stream, "Moved", "PAYLOAD", text) for stream, text in zip(streams, payloads, strict=True)]
    reply = client.pipeline([("MULTI",), *appends, *more, ("EXEC",)])[-1]
    assert isinstance(reply, list), reply
    return sorted(
        Event(int(told["position"]), told["event_id"], stream, told["stream_version"], text)
        for told, stream, text in zip(map(as_dict, reply[: len(streams)]), streams, payloads, strict=True)
    )


def accounts(rng):
    """Returns the streams of a random transaction. A stream may occur twice, and there may be only one."""
    return [f"account-{rng.randrange(60)}" for _ in range(rng.choice((1, 2, 2, 3, 6, 12)))]


@contextmanager
def load(node, pause_s=0.005, allowed=lambda: math.inf):
    """Runs four writers during the block, and yields the list of their transactions.

    The writers pause while that list has `allowed()` entries."""
    stored, done = [], threading.Event()

    def write(seed):
        rng = random.Random(seed)
        with node.client() as client:
            while not done.wait(pause_s):
                if len(stored) < allowed():
                    stored.append(transact(client, accounts(rng)))

    with ThreadPoolExecutor(4) as pool:
        writers = [pool.submit(write, seed) for seed in range(4)]
        try:
            wait_for("the first transactions", lambda: stored or any(writer.done() for writer in writers))
            yield stored
        finally:
            done.set()
        for writer in writers:
            writer.result()


def wait_settled(client):
    def is_settled():
        holds = as_dict(client.ok("ETRANSACTIONS"))
        return holds["total"] == 0 and not holds["unreachable"]

    wait_for("no hold is left", is_settled, every=0.1)


def read_events(client):
    found, begin = [], "-"
    while True:
        page = as_dict(client.ok("ESCAN", "$all", begin, "+", "COUNT", 10_000))
        found += [
            Event(int(one["position"]), one["event_id"], one["stream_id"].decode(), one["stream_version"],
                  one["payload"])
            for one in map(as_dict, page["events"])
            if not one["stream_id"].startswith(b"$deletions")
        ]
        if not page["has_more"]:
            return found
        begin = page["next"]


def assert_whole(node, stored, until, erased):
    """Asserts that the node has exactly the transactions that begin at or below `until`.

    Only their events above `until` may have other positions than before. `erased` tells which may lack their
    payload."""
    wanted = sorted(event for events in stored if events[0].position <= until for event in events)
    with node.client() as client:
        wait_settled(client)
        found = read_events(client)
        assert [event[:4] for event in found if event.position <= until] == [
            event[:4] for event in wanted if event.position <= until
        ]
        assert sorted(event[1:4] for event in found) == sorted(event[1:4] for event in wanted)
        payloads = {event.id: event.payload for event in wanted}
        assert all(event.payload == payloads[event.id] or (erased(event) and not event.payload) for event in found)
        later = transact(client, [f"account-{number}" for number in range(60)])
        assert not found or later[0].position > found[-1].position
    node.stop()
    assert node.verify()[0]


def assert_cuts(start, stored, cuts, erased=lambda event: False):
    """Restores and checks each cut: a position, and the arguments for `restore`. Every third gets DIVIDED buckets."""
    for at in range(0, len(cuts), AT_ONCE):
        nodes = []
        for number, (until, args) in enumerate(cuts[at : at + AT_ONCE], at):
            count = DIVIDED if number % 3 == 2 else 4
            node, said = restore(start, *args, "--buckets", count, config=ERASABLE | {"bucket.count": count})
            assert "in part" not in said and "incomplete" not in said
            assert node.verify()[0]
            nodes.append((node.start(), until))
        for node, until in nodes:
            assert_whole(node, stored, until, erased)
            node.remove()


def critical(stored, path):
    """Returns cuts at a commit record, just before it, and among the transaction's other events."""
    rng = random.Random(len(stored))
    chosen = rng.choices([events for events in stored if len({event.stream for event in events}) > 1], k=CUTS)
    picks = (lambda events: events[0].position, lambda events: events[0].position - 1,
             lambda events: rng.choice(events).position, lambda events: events[-1].position - 1)
    positions = [pick(events) for events, pick in zip(chosen, itertools.cycle(picks))]
    return [(position, (path, "--until", position)) for position in positions]


def lines_of(node, folder):
    return [line for file in sorted(Path(folder).rglob("data.evts")) for line in dump_file(node, file)]


def prepares(lines):
    return [line for line in lines if line.get("kind") == "prepare"]


@pytest.mark.slow
def test_backups_under_load_have_whole_transactions(start, tmp_path):
    """The load has a limit for each backup: on a busy machine, a slow backup would make the next one larger."""
    node, made = start(CONFIG), []
    with load(node, 0.02, lambda: TRANSACTIONS_PER_BACKUP * (len(made) + 1)) as stored:
        for _ in range(CUTS):
            made.append(backup(node, tmp_path))
    assert_cuts(start, stored, [(int(one["position"]), (one["path"],)) for one in made])


@pytest.mark.slow
def test_a_backup_starts_again_if_compaction_empties_an_open_prepare(start, tmp_path):
    """The backup is paused when it has chosen its position. Under load, some prepare is usually open there."""
    node, stored, said = start(CONFIG), [], ""
    with node.client() as client:  # a sealed segment that no compaction touches, for the second attempt to link
        while all(len(paths) < 2 for paths in node.segments().values()):
            stored.append(transact(client, ["untouched"] * 20))
    people = [f"person-{number}" for number in range(20)]
    words = [node.binary, "backup", str(tmp_path), "-d", node.dir, "--json", "--rate", "512KiB"]
    for _ in range(20):
        with load(node, 0) as more:
            wait_for("some load", lambda more=more: len(more) > 100)
            process = subprocess.Popen(words, env=node.environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                       text=True)
            wait_for("it copies", lambda it=process: list(tmp_path.glob(".part-*")) or it.poll() is not None)
            process.send_signal(signal.SIGSTOP)
        try:
            with node.client() as client:
                stored += [*more, transact(client, people)]
                client.ok("DEL", *people)
            wait_gone(node)
        finally:
            process.send_signal(signal.SIGCONT)
        printed, said = process.communicate(timeout=DEADLINE_S)
        assert process.returncode == 0, said
        if "starting again" in said:
            break
        shutil.rmtree(json.loads(printed)["path"])  # so that links can only come from the first attempt
    assert "starting again" in said and not list(tmp_path.glob(".part-*"))
    made = json.loads(printed)
    assert made["linked_files"] > 0 and node.cli("verify", made["path"]).returncode == 0
    assert_cuts(start, stored, [(int(made["position"]), (made["path"],))], lambda event: event.stream in people)


@pytest.mark.slow
def test_until_gives_whole_transactions(start, tmp_path):
    node = start(CONFIG)
    with load(node, 0) as stored:
        wait_for("several segments", lambda: all(len(paths) > 1 for paths in node.segments().values()), every=0.1)
    assert_cuts(start, stored, critical(stored, backup(node, tmp_path)["path"]))


@pytest.mark.slow
def test_until_gives_whole_transactions_after_erasures(start, tmp_path):
    node = start(CONFIG)
    with load(node, 0) as stored:
        wait_for("several segments", lambda: all(len(paths) > 1 for paths in node.segments().values()), every=0.1)
    streams = {f"account-{number}" for number in range(0, 60, 3)}
    with node.client() as client:
        client.ok("DEL", *streams)
    wait_gone(node)
    path = backup(node, tmp_path)["path"]
    found = prepares(lines_of(node, path))
    assert found and all(line["emptied"] for line in found)
    events = [event for events in stored for event in events]
    assert on_disk(path) == {
        int(re.findall(rb"\d+", event.payload)[0]) for event in events if event.stream not in streams
    }
    assert_cuts(start, stored, critical(stored, path), lambda event: event.stream in streams)


@pytest.mark.slow
@pytest.mark.parametrize("emptied", [False, True])
@pytest.mark.parametrize("count", [4, DIVIDED])
def test_acknowledgements_are_restored_with_their_transaction(start, tmp_path, emptied, count):
    node = start(CONFIG)
    people = [f"person-{number}" for number in range(20)]
    with node.client() as client:
        for number in range(20):
            client.ok("XADD", f"job-{number}", "*", "event_name", "Queued")
        group = Group(client, "$ce-job").create()
        ids = [entry[0] for entry in group.read_all("ann")]
        transact(client, people)
        events = transact(client, ["result-1", "result-2"], ("XACK", "$ce-job", group.name, *ids))
        client.ok("DEL" if emptied else "EXISTS", *people)
    if emptied:
        wait_gone(node)
    path = backup(node, tmp_path)["path"]
    for until, pending in (events[0].position - 1, len(ids)), (events[0].position, 0):
        restored = restore(start, path, "--until", until, "--buckets", count, config={"bucket.count": count})[0]
        with restored.start().client() as client:
            wait_settled(client)
            assert len(Group(client, "$ce-job").pending()) == pending
            assert client.ok("EXISTS", "result-1", "result-2") == (0 if pending else 2)


@pytest.mark.slow
def test_backups_that_are_not_one_cut_are_named(start, tmp_path, next_port):
    cluster = three_nodes(tmp_path, next_port, "replication: {factor: 1}\n")
    stored, made = [], []
    with cluster:
        cluster.start()
        holders = {replica["node"] for bucket in cluster.report(0)["buckets"] for replica in bucket["replicas"]}
        for index in sorted(holders):
            with cluster.nodes[0].client() as client:
                stored.append(transact(client, [f"account-{number}" for number in range(20)]))
            made.append(backup(cluster.nodes[index], tmp_path / "backups"))
    paths, lowest = [one["path"] for one in made], int(made[0]["position"])
    said = restore(start, *paths)[1]
    assert "may be restored in part" in said and f"--until {lowest}." in said
    assert all(f"{one['path']}: up to position {one['position']}\n" in said for one in made)
    assert_cuts(start, stored, [(lowest, (*paths, "--until", lowest))])


@pytest.mark.slow
def test_dump_and_verify_know_prepares(start):
    """A commit record must lie above its prepares' positions, and at or below their deadline. It isn't prepared itself,
    so 19 of the 20 payloads occur twice."""
    node = start(ERASABLE)
    with node.client() as client:
        events = transact(client, [f"account-{number}" for number in range(20)])
    node.stop()
    lines = lines_of(node, node.dir)
    [transaction] = {line["transaction"] for line in prepares(lines)}
    assert all(int(line["position"]) < events[0].position <= int(line["deadline"]) for line in prepares(lines))
    assert {line["commit_event"] for line in prepares(lines)} == {events[0].id.decode()}
    assert [(line["transaction"], line["outcome"]) for line in lines if line.get("kind") == "settled"] == [
        (transaction, "commit")
    ] * len(prepares(lines))
    assert {line["id"] for line in lines if line["type"] == "prepared_event"} == {e.id.decode() for e in events[1:]}
    parts = [line for line in lines if line["type"] == "event" and "transaction_events" in line]
    assert [(line["transaction"], line["transaction_events"]) for line in parts] == [(transaction, 20)] * 20
    firsts = [paths[0] for paths in node.segments().values()]
    text = "".join(node.cli("dump", path).stdout for path in firsts)
    assert text.count(": prepare, ") == text.count(f"transaction {transaction}, commit\n") == len(prepares(lines))
    assert text.count("part of 20 events") == 20 and "<mark" not in text
    text = "".join(node.cli("dump", "--payload", path).stdout for path in firsts)
    assert text.count("<mark") == 20 + 19
    assert node.verify()[0]


@pytest.mark.slow
def test_dump_and_verify_know_the_file_of_holds(start):
    """A sealed segment's file `holds` lists the open prepares. `held_transfer` keeps one open in bucket 0, which also
    has partition 4."""
    node = start(ERASABLE)
    filled = stream_in_partition("filled", 4)
    with held_transfer(node), node.client() as client:
        while len(node.segments()[0]) < 3:
            client.ok("EAPPEND", filled, "Filled", "PAYLOAD", "." * 20_000)
        first = node.segments()[0][0]
        holds = Path(first).with_name("holds")
        wait_for("the file", holds.exists)
    node.stop()
    prepare = prepares(dump_file(node, first))[-1]
    head, hold = dump_file(node, holds)
    assert (head["type"], hold["type"], hold["segment"]) == ("holds", "hold", 0)
    assert all(hold[field] == prepare[field] for field in ("idx", "transaction", "commit_event", "deadline"))
    text = node.cli("dump", str(holds)).stdout
    assert f"entry {hold['idx']} in segment 0: transaction {hold['transaction']}, " in text
    assert node.verify()[0]
    flip(holds, 20, 1)
    assert "the file holds is corrupt" in node.cli("verify", node.dir, check=False).stdout
