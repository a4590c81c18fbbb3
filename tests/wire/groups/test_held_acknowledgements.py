"""Tests that an XACK in a two-phase commit takes effect, whatever happens to its event between prepare and commit.

`held_transfer` commits one transfer from the stream SOURCE. It then keeps a second one, with the XACK added, prepared
in bucket 0 until its block ends. Meanwhile the test returns, parks or claims the event.

Bucket 0 is the log that has partition 0, with JOBS and its groups. To "park" is to make an event a dead letter. SOURCE
has two events if the second transfer has committed."""

import pytest
from support.groups import Group
from support.held import SOURCE, held_transfer
from support.ids import stream_in_partition

JOBS = stream_in_partition("job", 0)
MEANWHILE = {
    "silent": [("XNACK", "SILENT", "IDS", 1, "{id}")],
    "failed": [("XNACK", "FAIL", "IDS", 1, "{id}")],
    "parked and released": [("XNACK", "FATAL", "IDS", 1, "{id}"), ("XNACK", "SILENT", "IDS", 1, "{id}")],
    "claimed": [("XCLAIM", "other", 0, "{id}")],
}


@pytest.mark.parametrize("key", ["$partition-0", pytest.param(JOBS, marks=pytest.mark.slow)])
@pytest.mark.parametrize("meanwhile", [
    name if name == "silent" else pytest.param(name, marks=pytest.mark.slow) for name in MEANWHILE])
def test_an_event_that_is_given_back_meanwhile_takes_effect_once(start, key, meanwhile):
    with start() as node, node.client() as client:
        client.ok("XADD", JOBS, "*", "event_name", "Job")
        group = Group(client, key).create("0", "MAXDELIVERIES", 5)
        id, = group.ids()
        with held_transfer(node, ("XACK", key, "g", id)):
            for command, *words in MEANWHILE[meanwhile]:
                client.ok(command, key, "g", *(id if word == "{id}" else word for word in words))
        assert client.ok("XLEN", SOURCE) == 2
        assert group.pending() == [] and id not in group.ids()
