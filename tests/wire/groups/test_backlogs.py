"""Tests that a trim or an erasure doesn't get slower with the pending events of other streams.

A consumer group has 3000 unacknowledged events in streams of the partition key `busy`. The same 1000 commands run on a
stream of another key, and then on one of that key. The second run must take less than five times the CPU time. A name's
text in braces selects its partition key. The group's key `$ce-X` has all streams `X-...`, and ACKED trims only what no
group needs. `cpu_us_of` measures the node's CPU time during a call."""

import pytest
from support.bystanders import cpu_us_of
from support.groups import Group

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def node(start):
    with start({"deletion.streams": "*", "bucket.count": 1, "groups.lease_ms": 3_600_000}) as made:
        yield made


@pytest.mark.parametrize("command", [
    lambda stream, _: ("XADD", stream, "MAXLEN", "~", 0, "ACKED", "*", "a", "b"),
    lambda stream, version: ("XDEL", stream, f"{version}-1"),
    lambda stream, version: ("XTRIM", stream, "MINID", version + 1),
], ids=["acked", "xdel", "xtrim"])  # fmt: skip
def test_pending_events_of_other_streams(node, client, name, command):
    category, costs = name.replace("-", ""), []
    group = Group(client, f"$ce-{category}").create()
    client.pipeline(("XADD", f"{category}-{i}{{busy}}", "*", "a", "b") for i in range(3000))
    group.read_all("ann")
    for key in "calm", "busy":
        stream = f"{category}-own{{{key}}}"
        client.pipeline([("XADD", stream, "*", "a", "b")] * 1000)
        commands = [command(stream, version) for version in range(1000)]
        costs.append(cpu_us_of(node, lambda commands=commands: client.pipeline(commands)))
    assert costs[1] < 5 * costs[0]
