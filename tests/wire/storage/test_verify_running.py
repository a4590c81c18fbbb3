"""Tests that `sierradb verify --json` says "running" if any bucket runs, whose latest writes it then hasn't checked.

A bucket's process holds a lock on its directory. The test takes that lock in a stopped node."""

import fcntl
import json
import os

import pytest


@pytest.mark.slow
def test_one_running_bucket_is_enough(start):
    node = start({"bucket.count": 2})
    node.stop()

    def is_running():
        return json.loads(node.cli("verify", "--json", node.dir).stdout)["running"]

    assert not is_running()
    for bucket in "00000", "00001":
        lock = os.open(os.path.join(node.dir, "buckets", bucket), os.O_RDONLY)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX)
            assert is_running(), bucket
        finally:
            os.close(lock)
