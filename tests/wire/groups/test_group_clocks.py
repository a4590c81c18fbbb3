"""Tests that a consumer group's delays and leases are durations, which a jump of the wall clock doesn't change.

A delivered event waits for redelivery in three ways: the backoff after XNACK, an explicit DELAY, or its lease. `begin`
makes six groups, for each way on a stream and on a category. `clocks.advance` lets time pass for the node, and
`clocks.jump` moves only its wall clock. docs/guides/groups.md has the contract.

`$ce-job` is the key of the category, which has all streams `job-...`. `group.ids` reads once, and returns the ids."""

import os
import signal

import pytest
from support.clocks import Clocks
from support.groups import Group

pytestmark = pytest.mark.slow
HOUR_S = 3600
WAIT_S = 1000
# Small segments, so that a start finds the delays in a snapshot.
CONFIG = {"bucket.count": 1, "segment.size_bytes": "128KiB"}


def wait(client, way, key):
    """Creates a group whose only event will be delivered again in WAIT_S, and returns the group."""
    ms = WAIT_S * 1000
    group = Group(client, key, way).create(0, "BACKOFF", ms, ms, "LEASE", ms if way == "lease" else 100 * ms)
    [id] = group.ids()
    if way != "lease":
        assert (group.nack("FAIL", id) if way == "backoff" else group.delay(ms, id, "SILENT")) == 1
    return group


def begin(client):
    client.ok("XADD", "job-1", "*", "a", "b")
    return [wait(client, way, key) for way in ("backoff", "delay", "lease") for key in ("job-1", "$ce-job")]


def delivered(groups, client):
    return [len(Group(client, group.key, group.name).ids("bob")) for group in groups]


@pytest.mark.parametrize("jump_s", [-2 * HOUR_S, 2 * HOUR_S])
def test_a_jump_of_the_clock_changes_no_wait(start, tmp_path, jump_s):
    clocks = Clocks(tmp_path / "clocks")
    with start(CONFIG, build=clocks.build) as node:
        with node.client() as client:
            groups = begin(client)
        clocks.jump(jump_s)
        for seconds, count in (WAIT_S / 2, 0), (WAIT_S / 2, 1):
            clocks.advance(seconds)
            with node.client() as client:
                assert delivered(groups, client) == [count] * 6


@pytest.mark.parametrize("fills_segment", [False, True])
@pytest.mark.parametrize(("jump_s", "left_s"), [(0, WAIT_S / 2), (-2 * HOUR_S, WAIT_S)])
def test_after_a_restart_no_delay_outlasts_its_length(start, tmp_path, jump_s, left_s, fills_segment):
    """The log has each delay's end and its length. A restarted node waits until that end by its wall clock, but no
    longer than the length. Leases begin anew at a start, so only the first four groups are checked."""
    clocks = Clocks(tmp_path / "clocks")
    with start(CONFIG, build=clocks.build) as node:
        with node.client() as client:
            delays = begin(client)[:4]
            for _ in range(40 * fills_segment):
                client.ok("XADD", "filler", "*", "a", "b" * 10_000)
        node.stop()
        clocks.advance(WAIT_S / 2)
        clocks.jump(jump_s)
        node.start()
        for seconds, count in (0, 0), (left_s * 0.6, 0), (left_s * 0.41, 1):
            clocks.advance(seconds)
            with node.client() as client:
                assert delivered(delays, client) == [count] * 4


def test_a_new_netd_takes_a_stored_position_that_is_ahead_of_its_clock(start, tmp_path):
    """A position in the global order is derived from the time, and a group can't start in the future. netd, the process
    for clients, knows no stored position after its restart, but must not refuse this one by its clock."""
    clocks = Clocks(tmp_path / "clocks")
    node = start(CONFIG, build=clocks.build)
    with node.client() as client:
        position = client.ok("EAPPEND", "job-1", "Sent")["position"]
    clocks.jump(-HOUR_S)
    bucket = node.kill_child(0, signal.SIGSTOP)
    node.wait_child_replaced("netd", node.kill_child("netd"))
    with node.client() as client, node.client() as other:
        client.send("XGROUP", "CREATE", "$all", "late", position)
        other.ok("PING")  # by now, netd has also read the XGROUP
        os.kill(bucket, signal.SIGCONT)
        assert client.reply() == b"OK"
