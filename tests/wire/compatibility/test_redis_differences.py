"""Pins the replies that differ from those of Redis, as docs/reference/redis.md lists them. Programs may rely on them.

`queue` is a consumer group on a stream with three unread events, whose ids are 0-1, 1-1 and 2-1. ACKED removes only
events that no group still needs, and XCFGSET sets a stream's retention."""

import pytest
from support.groups import Group
from support.resp import as_dict

pytestmark = pytest.mark.slow
# The fields of XINFO STREAM in Redis. go-redis up to 9.18 fails on any field that it doesn't know.
OF_REDIS = {"length", "radix-tree-keys", "radix-tree-nodes", "last-generated-id", "max-deleted-entry-id",
            "entries-added", "recorded-first-entry-id", "groups", "first-entry", "last-entry"}


@pytest.fixture(scope="module")
def node(start):
    with start({"bucket.count": 1, "deletion.streams": "*"}) as made:
        yield made


@pytest.fixture
def queue(client, name):
    client.pipeline([("XADD", name, "*", "job", number) for number in range(3)])
    return Group(client, name).create()


def test_a_drained_queue_does_not_exist(client, queue):
    """An empty stream counts as missing, but its versions go on, and its group stays."""
    queue.drain()
    assert client.ok("XTRIM", queue.key, "MAXLEN", 0, "ACKED") == 3
    assert client.ok("XADD", queue.key, "NOMKSTREAM", "*", "job", 3) is None
    assert client.ok("XADD", queue.key, "*", "job", 3) == b"3-1" and queue.ids() == ["3-1"]


def test_no_group_needs_an_erased_event(client, queue):
    """XDELEX replies -1 for an event that is erased already, and 2 for one that a group needs."""
    queue.read("ann")
    client.ok("XDEL", queue.key, "1-1")
    assert client.ok("XDELEX", queue.key, "ACKED", "IDS", 2, "1-1", "2-1") == [-1, 2]


def test_only_a_retention_adds_fields_to_xinfo_stream(client, queue):
    def fields():
        return set(as_dict(client.ok("XINFO", "STREAM", queue.key)))

    assert fields() == OF_REDIS
    client.ok("XCFGSET", queue.key, "MAXLEN", 9)
    assert fields() == OF_REDIS | {"max-len", "max-age", "acked"}


def test_a_connector_that_acknowledges_later_gets_one_reply_per_partition_key(client, name):
    """A group on a `$` key keeps each partition key (or stream) in order, so it waits for earlier acknowledgements.
    Both streams share the key in braces, and `$et-NAME` reads the events of that type. So four reads of two get a whole
    stream from its own group, one reply for the key, or one for each stream."""
    streams = [f"{name}-{number}{{{name}}}" for number in range(2)]
    client.pipeline([("XADD", stream, "*", "event_name", name) for stream in streams for _ in range(4)])

    def unacknowledged(group):
        return sum(len(group.read("connector", "COUNT", 2)) for _ in range(4))

    assert unacknowledged(Group(client, streams[0]).create()) == 4
    assert unacknowledged(Group(client, f"$et-{name}").create()) == 2
    assert unacknowledged(Group(client, f"$et-{name}", "by-stream").create(0, "ORDER", "STREAM")) == 4
