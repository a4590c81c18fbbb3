"""Tests how an operator sees and aborts a stuck transaction, with `sierradb transactions` and `status`.

A "hold" is the lock that a prepared transaction has on its partition keys. `held_transfer` first commits one transfer
from SOURCE (bucket 0) to TARGET (bucket 1). It then pauses bucket 1, which decides the outcome, and begins a second
transfer. So bucket 0 holds SOURCE until the block ends. Its end resumes bucket 1, and waits for the second transfer's
reply. A bucket is a shard with its own log and process."""

import json
import os
import signal
import uuid

import pytest
from support.held import SOURCE, TARGET, held_transfer
from support.node import wait_for


def test_nothing_is_held(start):
    node = start({"bucket.count": 2})
    done = node.cli("transactions", "-d", node.dir)
    assert (done.stdout, done.stderr) == ("", "No transaction holds keys.\n")
    done = node.cli("transactions", "--json", "-d", node.dir)
    assert (done.stdout, done.stderr) == ("", "")
    done = node.cli("transactions", "settle", str(uuid.uuid4()), "abort", "-d", node.dir, check=False)
    assert done.returncode == 1 and "NOTFOUND" in done.stderr
    for words in ["list"], ["settle", "x"], ["settle", "x", "maybe"]:
        done = node.cli("transactions", *words, "-d", node.dir, check=False)
        assert done.returncode == 2 and "settle ID commit|abort" in done.stderr


@pytest.mark.slow
def test_a_silent_bucket_may_hold_keys(start):
    node = start({"bucket.count": 2})
    pid = node.kill_child(1, signal.SIGSTOP)
    try:
        done = node.cli("transactions", "-d", node.dir, check=False)
    finally:
        os.kill(pid, signal.SIGCONT)
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr == "sierradb: bucket 1 didn't reply, so its holds aren't listed\n"


@pytest.mark.slow
def test_a_hold_is_listed_and_reported_until_its_bucket_is_back(start):
    node = start({"bucket.count": 2})

    def is_reported(*command):
        return "bucket 0: a transaction has held keys" in node.cli(*command, "-d", node.dir, check=False).stdout

    with held_transfer(node):
        done = node.cli("transactions", "--json", "-d", node.dir)
        hold = json.loads(done.stdout)
        assert (hold["bucket"], hold["deciding_bucket"], hold["keys"], hold["streams"]) == (0, 1, 1, [SOURCE])
        assert "bucket 1 didn't reply" in done.stderr
        titles, row = node.cli("transactions", "-d", node.dir).stdout.splitlines()
        assert titles.split()[:2] == ["TRANSACTION", "AGE"]
        # The further columns are the bucket, the deciding bucket, the number of keys, and the streams.
        assert row.startswith(hold["transaction_id"]) and row.split()[2:] == ["0", "1", "1", SOURCE]
        wait_for("the problem", lambda: is_reported("status"), every=0.2)
        assert is_reported("cluster", "status")
    wait_for("its end", lambda: not is_reported("status"), every=0.2)
    with node.client() as client:
        assert client.ok("XLEN", SOURCE) == client.ok("XLEN", TARGET) == 2


@pytest.mark.slow
def test_the_operator_aborts(start):
    node = start({"bucket.count": 2})
    with held_transfer(node), node.client() as client:
        held = json.loads(node.cli("transactions", "--json", "-d", node.dir).stdout)["transaction_id"]
        done = node.cli("transactions", "settle", held, "abort", "-d", node.dir)
        assert done.stdout == f"{held} is aborted in 1 bucket\n"
        assert client.ok("XADD", SOURCE, "*", "event_name", "Next") == b"1-1"


@pytest.mark.slow
def test_settling_is_incomplete_while_a_second_bucket_is_silent(start):
    node = start({"bucket.count": 4})
    with held_transfer(node), node.client() as client:
        held = json.loads(node.cli("transactions", "--json", "-d", node.dir).stdout)["transaction_id"]
        pid = node.kill_child(3, signal.SIGSTOP)
        try:
            done = node.cli("transactions", "settle", held, "abort", "-d", node.dir, check=False)
        finally:
            os.kill(pid, signal.SIGCONT)
        assert done.returncode == 1 and "bucket 3: " in done.stderr and "repeat this" in done.stderr
        assert client.ok("XADD", SOURCE, "*", "event_name", "Next") == b"1-1"
