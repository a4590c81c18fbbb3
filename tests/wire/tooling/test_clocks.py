"""Tests support/clocks.py, by which other tests move a node's wall clock and monotonic clock independently.

A jump of the wall clock fires a scheduled event, but ends no BLOCK timeout. A step of the monotonic clock ends that
timeout. The offsets survive a restart of the node.

`jump` moves only the wall clock, in seconds, and `set` here only the monotonic one. BLOCK and `delay` are in
milliseconds, so the read waits one day and the schedule two. An append with `delay` stores the schedule, and a second
event when it is due."""

import pytest
from support.clocks import Clocks
from support.node import wait_for

DAY = 86400


@pytest.mark.slow
def test_both_clocks_move_apart_and_outlast_a_restart(start, tmp_path):
    clocks = Clocks(tmp_path / "clocks")
    node = start(build=clocks.build)
    children = node.children()
    with node.client() as client, node.client() as blocked:
        blocked.send("XREAD", "BLOCK", 1000 * DAY, "STREAMS", "nothing", "$")
        client.cmd("XADD", "timer", "*", "event_name", "Due", "delay", 2000 * DAY)
        clocks.jump(3 * DAY)
        wait_for("the bucket sees the wall clock", lambda: client.cmd("XLEN", "timer") == 2)
        assert abs(int(client.cmd("TIME")[0]) - clocks.now_ms() / 1000) < 3600
        assert b"blocked_clients:1" in client.cmd("INFO")
        clocks.set(monotonic_s=2 * DAY)
        assert client.cmd("PING") == b"PONG"
        assert blocked.read() is None
    assert node.children() == children
    node.stop()
    node.start()
    with node.client() as client:
        client.cmd("XADD", "later", "*", "event_name", "Seen")
        assert abs(int(client.cmd("TIME")[0]) - clocks.now_ms() / 1000) < 3600
    node.stop()
