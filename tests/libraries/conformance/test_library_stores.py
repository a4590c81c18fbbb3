"""Tests each client library in the scenarios that need a node of their own: snapshots in a store that was copied event
by event, and a full disk, which must be reported as "not stored".

`connect` drives the library in another process. A snapshot caches a fold's state in a second stream. The scenarios are
those of clients/SCENARIOS.md."""

import os
import subprocess

import pytest
from sierradb import NewEvent, UnavailableError
from support.node import Node, build_dir, first_port
from support.timing import DEADLINE_S
from support.wrapper import wrapped_build
from vectors import VECTORS

pytestmark = pytest.mark.slow
DELETES = {"bucket.count": 2, "deletion.streams": "*"}


@pytest.fixture
def start(tmp_path_factory):
    """Returns a function that starts a new node. All have the same port, so only one may run at a time."""
    port = first_port(9140) + 50
    return lambda config, **options: Node(tmp_path_factory.mktemp("node") / "data", port, config, **options)


def fold(db, stream):
    """Joins the stream's payloads, with a snapshot each 3 events. Returns the state, and how many events were read for
    it."""
    found = []
    db.decide(lambda view: found.append(view.fold(stream, 3)))
    return "".join(found[-1][0]), found[-1][1]


@pytest.mark.parametrize("partitions", [32, 256])
def test_snapshots_in_a_copy_of_the_store(connect, start, partitions):
    """A copied snapshot must not be used, so the first fold of each stream reads all 3 events. XDEL erases the first
    event's content. The copy doesn't know that an erasure has outdated the second snapshot. (Scenario 24.)"""
    with start(DELETES | {"partition.count": 32}) as node:
        db = connect(f"redis://127.0.0.1:{node.port}")
        for stream in "meter-1", "meter-2":
            db.append(*(NewEvent(stream, "E", letter) for letter in "abc"))
            fold(db, stream)
        db.execute(["XDEL", "meter-2", "0-1"])
        events = node.cli("tail", "--all", "--from", "start", "--no-follow", "--json", "-d", node.dir).stdout
        assert events.count('"Snapshot"') == 2
        db.close()
    with start(DELETES | {"partition.count": partitions}) as node:
        subprocess.run([node.binary, "append", "-d", node.dir], input=events, text=True, env=node.environment(),
                       check=True, timeout=DEADLINE_S)
        db = connect(f"redis://127.0.0.1:{node.port}")
        assert [fold(db, "meter-1"), fold(db, "meter-1")] == [("abc", 3), ("abc", 0)]
        assert fold(db, "meter-2") == ("bc", 3)


@pytest.mark.parametrize("streams", ["a", "abcd"])
def test_a_full_disk(connect, start, tmp_path, streams):
    """A limit on the size of files stands in for the full disk. The error must say that nothing was stored, and be
    right. A bucket is a shard with its own process and log. Several streams make a transaction over both buckets.
    (Scenario 25.)"""
    build = wrapped_build(build_dir(), str(tmp_path / "build"), 'trap "" XFSZ\nulimit -S -f 1024\nexec "$REAL" "$@"\n')
    with start({"bucket.count": 2, "segment.size_bytes": 2 << 20}, build=build) as node:
        url = f"redis://127.0.0.1:{node.port}"
        db, stored = connect(url, timeout=0, socket_timeout=DEADLINE_S), 0
        with pytest.raises(UnavailableError, match=VECTORS["unstored_errors"][0].removeprefix("WRITEERR ")):
            while stored < 1000:
                db.append(*(NewEvent(stream, "E", os.urandom(20_000)) for stream in streams))
                stored += 1
        assert stored > 0
        assert connect(url).execute(*(["XLEN", stream] for stream in streams)) == [stored] * len(streams)
