"""Tests `deletion.in_subscriptions: false`, which hides the records of deletions from clients that can't parse them.

Each deletion is recorded as an event of the stream `$deletions`, here of the type Trimmed. With this setting, a
subscription without a filter skips those events. A skipped event must take no place in the WINDOW, the number of pushes
that may be unacknowledged. "The original" is the earlier SierraDB in Rust, whose client library works with this server.
EPSUB subscribes to partitions, and `ESUB $all` to all events. EACK acknowledges the pushes up to a cursor."""

import pytest
from support.node import wait_for
from support.resp import as_dict, is_push

WINDOW = 2
CONFIG = {"deletion.streams": "person-*", "bucket.count": 1, "partition.count": 1}


@pytest.fixture(scope="module")
def node(start):
    return start({**CONFIG, "deletion.in_subscriptions": False})


def write(client, name):
    """Appends two events of the type `name`, with more deletions between them than a window holds."""
    for _ in range(WINDOW + 1):
        client.ok("EAPPEND", f"person-{name}", "Registered")
    client.ok("EAPPEND", name, name)
    for kept in range(WINDOW, -1, -1):
        assert client.ok("XTRIM", f"person-{name}", "MAXLEN", kept) == 1
    client.ok("EAPPEND", name, name)


def types_until(subscriber, name, count):
    """Returns the pushed event types until `count` are `name`.

    Only full windows are acknowledged, so a skipped event that took a place in one would stall the subscription."""
    types = []
    while types.count(name.encode()) < count:
        frame = subscriber.read()
        if not is_push(frame) or frame[0] == b"subscribe":
            continue
        kind, subscription, cursor, fields = frame
        assert (kind, cursor) == (b"message", len(types)), "the original's client knows no other pushes"
        types.append(fields[0] if len(fields) == 1 else as_dict(fields)["event_name"])
        if len(types) % WINDOW == 0:
            subscriber.send("EACK", subscription, cursor)
    return types


@pytest.mark.parametrize("options", ["", "FIELDS 1 event_name"])
@pytest.mark.parametrize("command", ["EPSUB *", "EPSUB 0", "ESUB $all"])
def test_history_and_live_events_come_without_deletions(node, client, name, command, options):
    write(client, name)
    with node.client() as subscriber:
        subscriber.send(*command.split(), "FROM", 0, "WINDOW", WINDOW, *options.split())
        assert b"Trimmed" not in types_until(subscriber, name, 2)
    with node.client() as subscriber:
        subscriber.ok(*command.split(), "WINDOW", WINDOW, *options.split())
        assert subscriber.push()[0] == b"subscribe"
        assert command != "ESUB $all" or subscriber.push()[0] == b"position"
        write(client, name)
        assert b"Trimmed" not in types_until(subscriber, name, 2)


@pytest.mark.parametrize("command", ["EPSUB * MATCH *", "EPSUB * MATCH $deletions", "ESUB $all MATCH $deletions"])
def test_who_asks_for_them_still_gets_them(node, client, name, command):
    with node.client() as subscriber:
        subscriber.ok(*command.split())
        write(client, name)
        wait_for("a deletion", lambda: subscriber.messages(1)[0][2]["stream_id"] == b"$deletions")
    assert any(b"Trimmed" in fields for _, fields in client.ok("XRANGE", "$partition-0", "-", "+"))


def test_by_default_they_are_delivered(start, name):
    with start(CONFIG).client() as client:
        write(client, name)
        client.send("EPSUB", "*", "FROM", 0, "WINDOW", WINDOW)
        assert types_until(client, name, 2).count(b"Trimmed") == WINDOW + 1
