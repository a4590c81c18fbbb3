"""Tests that a split ends while the store does each kind of its ordinary work without a pause.

The store has 3 MB in small segments, and rates that make a pass of compaction last longer than the time between two.
Each kind of work is a function that does its step number `i`."""

import os
import subprocess

import pytest
from support.archive import archiving
from support.node import wait_for
from support.resp import Closed
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow
PEOPLE = 1500
CONFIG = {
    "bucket.count": 1,
    "segment.size_bytes": "128KiB",
    "deletion.streams": "*",
    "deletion.within_ms": 400,
    "deletion.bytes_per_s": "2MiB",
}


def person(i):
    return f"person-{i * 787 % PEOPLE}"


def add(stream, *more):
    return "XADD", stream, *more, "*", "event_name", "Named", "payload", os.urandom(1000).hex(), "tags", stream


def erase(client, i):
    client.ok("EERASE", person(i), "VERSIONS", 0)


def trim(client, i):
    client.ok(*add(person(i), "MAXLEN", 1))


def retain(client, i):
    client.ok("XCFGSET", person(i), "MAXAGE", 1)


def schedule(client, i):
    client.ok("ECOMMIT", "REQUEST", f"request-{i}", "EVENT", f"timer-{i}", "Due", "", "DELAY", 50)


def transact(client, i):
    client.pipeline([("MULTI",), add(person(i)), add(person(i + 1)), ("EXEC",)])


def consume(client, i):
    client.ok(*add("jobs"))
    client.ok("XREADGROUP", "GROUP", "workers", f"worker-{i % 3}", "COUNT", 1, "STREAMS", "jobs", ">")
    client.ok("XACKDEL", "jobs", "workers", "IDS", 1, f"{i}-1")


ALL = (erase, trim, retain, schedule, transact, consume)
WORK = {
    "erasures": ((erase,), {}),
    "retention": ((trim, retain), {}),
    "schedules": ((schedule,), {}),
    "transactions": ((transact,), {"bucket.count": 2}),
    "groups": ((consume,), {}),
    "appends that outrun the merges": ((transact,) * 4, {"runs.bytes_per_s": "1MiB", "deletion.within_ms": 3_600_000}),
    "scrubbing": ((trim,), {"segment.scrub_bytes_per_s": "64KiB"}),
    "backups": ((trim,), {}),
    "everything, and an archive": (ALL, {"bucket.count": 2}),
}


@pytest.mark.parametrize("kind", WORK)
def test_the_split_ends(start, tmp_path, kind):
    steps, config = WORK[kind]
    node = start(CONFIG | config | (archiving(tmp_path / "archive") if "archive" in kind else {}))
    with node.client() as client:
        client.pipeline([add(person(i)) for i in range(PEOPLE)])
        client.ok("XGROUP", "CREATE", "jobs", "workers", "0", "MKSTREAM")
        words = [node.binary, "cluster", "buckets", "4", "-d", node.dir]
        with subprocess.Popen(words, env=node.environment(), stdout=subprocess.PIPE, text=True) as command:
            numbers = iter(range(10**9))

            def has_switched():
                """The switch closes the connection, and fails a running backup."""
                i = next(numbers)
                if kind == "backups":
                    node.cli("backup", str(tmp_path / "backups"), "-d", node.dir, check=False)
                try:
                    for step in steps:
                        step(client, i)
                except (OSError, Closed):
                    return True
                return False

            try:
                wait_for("the switch", has_switched, every=0.02)
                assert command.wait(DEADLINE_S) == 0
            finally:
                command.kill()


def test_a_split_without_a_rate_limit_ends(start):
    """Each new bucket's copy takes several steps."""
    node = start({"bucket.count": 1, "segment.compression": False, "cluster.copy_bytes_per_s": 0})
    with node.client() as client:
        client.pipeline([add(person(i)) for i in range(4 * PEOPLE)])
    node.cli("cluster", "buckets", "4", "-d", node.dir, timeout=DEADLINE_S)
    with node.client() as client:
        assert client.ok("XLEN", person(1)) == 4
