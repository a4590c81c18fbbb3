"""Tests scheduled events, which XADD stores when it has the field `delay` or `due`.

The "schedule" is stored at once, as an event of the type `$scheduled`. When it is due, the node appends a "copy" with
the real type and the same content, but only if the schedule is still its stream's last event. Consumer groups get only
the copy. The id `N-1` is version N.

`$ce-X` is the key of the streams `X-...`, and `$all` that of all events. Names with the same text in braces share a
partition key. A position in the global order is about the nanoseconds since 1970."""

import json

import pytest
from support.groups import Group, entries, entries_of
from support.held import SOURCE, held_transfer
from support.node import wait_for
from support.resp import Error, as_dict, scan
from support.timing import now_ms, wait_until_ms

HOUR_MS = 3_600_000
YEAR_MS = 366 * 24 * HOUR_MS


@pytest.fixture(scope="module")
def node(start):
    with start({"deletion.streams": "*"}) as made:
        yield made


def schedule(stream, delay, type="Due", *options, id="*"):
    return "XADD", stream, *options, id, "event_name", type, "delay", delay


def types(client, stream):
    return [fields.get("event_name", b"").decode() for _, fields in entries(client.ok("XRANGE", stream, "-", "+"))]


def after(client, stream, id):
    """Waits for the stream's next event after this id, and returns its fields."""
    return entries_of(client.ok("XREAD", "BLOCK", 0, "STREAMS", stream, id))[0][1]


@pytest.mark.parametrize("hello", [2, 3])
def test_the_copy_has_the_content_and_never_comes_early(node, name, hello):
    with node.client(hello) as client:
        content = {"payload": b"\0p" * 300, "metadata": b"m", "tags": b"a,b"}
        before = now_ms()
        client.ok(*schedule(name, 150), *(word for pair in content.items() for word in pair))
        copy = after(client, name, "0-1")
        assert now_ms() - before >= 150
        [(_, stored), _] = entries(client.ok("XRANGE", name, "-", "+"))
        assert stored | content | {"event_name": b"$scheduled", "due_name": b"Due"} == stored
        assert copy | content | {"event_name": b"Due"} == copy and "due" not in copy
        assert before + 150 <= int(stored["due"]) <= int(copy["timestamp"])
        event = as_dict(client.ok("EGET", stored["event_id"]))
        assert (event["due"], event["due_name"], event["tags"]) == (int(stored["due"]), b"Due", b"a,b")
        page = as_dict(client.ok("ESCAN", name, "-", "+", "FIELDS", 3, "due", "due_name", "position"))["events"]
        assert [row[:2] for row in page] == [[event["due"], b"Due"], [None, None]]
        assert int(page[1][2]) // 10**6 >= event["due"]


def test_due_takes_a_time_and_a_past_one_fires_at_once(client, names):
    for due in now_ms() + 100, 10**12:
        name = names()
        client.ok("XADD", name, "*", "due", due, "event_name", "Due")
        assert after(client, name, "0-1")["event_name"] == b"Due" and now_ms() >= due


@pytest.mark.parametrize(("fields", "error"), [
    ("delay -1", "10 years"), ("delay soon", "milliseconds"), (f"delay {11 * YEAR_MS}", "10 years"),
    ("due 1798595240", "at least 1000000000000"), (f"due {10**18}", "10 years"), (f"due {2**64}", "Unix time"),
    (f"delay 1 due {10**12}", "one of them"), ("delay 1 delay 2", "each once"),
])
def test_a_wrong_time_names_its_limit_and_stores_nothing(client, name, fields, error):
    reply = client.cmd("XADD", name, "*", "event_name", "Due", *fields.split())
    assert reply.code == "ERR" and error in reply.text and client.ok("XLEN", name) == 0


def test_in_a_plain_entry_they_are_data(client, name):
    """An XADD without event_name may have any fields."""
    client.ok("XADD", name, "*", "delay", "soon", "due", 5)
    assert client.ok("XRANGE", name, "-", "+") == [[b"0-1", [b"delay", b"soon", b"due", b"5"]]]


def test_groups_get_only_the_copy(client, name):
    category = name.replace("-", "")
    stream = f"{category}-1"
    groups = [Group(client, stream).create(), Group(client, f"$ce-{category}").create(),
              Group(client, "$all", name).create("$", "TAGS", category)]
    # A client's own event of that type is no schedule, and is delivered.
    client.ok("XADD", stream, "*", "event_name", "$scheduled", "tags", category)
    assert [len(group.drain()) for group in groups] == [1, 1, 1]
    client.pipeline([(*schedule(stream, HOUR_MS), "tags", category)] * 300)
    assert [group.read_all("ann") for group in groups] == [[], [], []]
    assert [group.info()["lag"] for group in groups] == [0, 0, 0]
    client.ok(*schedule(stream, 30), "tags", category)
    for group in groups:
        assert [fields["event_name"] for _, fields in group.read("ann", "BLOCK", 0)] == [b"Due"]
    assert len(scan(client.ok("ESCAN", f"$ce-{category}", "-", "+", "COUNT", 1000))[1]) == 303


def test_only_the_last_event_of_a_stream_counts(client, name):
    """All streams share a partition key, so the last schedule fires after all others would have."""
    cancelled, replaced, erased, deleted, trimmed, empty, retried, refused, last = (
        f"{kind}{{{name}}}" for kind in "cancelled replaced erased deleted trimmed empty retried refused last".split())
    for stream, end in ((cancelled, ("XADD", cancelled, "1-1", "event_name", "Paid")),
                        (replaced, schedule(replaced, 250, "Later")), (erased, ("XDEL", erased, "0-1")),
                        (deleted, ("DEL", deleted)), (trimmed, ("XTRIM", trimmed, "MAXLEN", 0))):
        assert not any(isinstance(reply, Error) for reply in client.pipeline([schedule(stream, 200), end]))
    client.ok(*schedule(empty, 0, "Due", "MAXLEN", 0))
    # A retry with the same idempotency key (IDMP) keeps the first due time.
    assert [client.ok(*schedule(retried, delay, "Due", "IDMP", "p", "t")) for delay in (200, 0)] == [b"0-1"] * 2
    assert client.cmd(*schedule(retried, 0, "Other", "IDMP", "p", "t")).code == "EXISTS"
    replies = client.pipeline([("MULTI",), schedule(refused, 0), ("XADD", last, "5-1", "event_name", "E"), ("EXEC",)])
    assert isinstance(replies[-1], Error)
    client.ok(*schedule(last, 300))
    after(client, last, "0-1")
    assert client.ok(*schedule(retried, 0, "Due", "IDMP", "p", "t")) == b"0-1"
    assert client.cmd("XADD", last, "1-1", "event_name", "Paid").code == "WRONGVER"
    assert [types(client, stream) for stream in (cancelled, replaced, erased, retried)] == [
        ["$scheduled", "Paid"], ["$scheduled", "$scheduled", "Later"], ["$erased"], ["$scheduled", "Due"]]
    assert [types(client, stream) for stream in (deleted, trimmed, empty, refused)] == [[]] * 4
    assert "due" not in entries(client.ok("XRANGE", erased, "-", "+"))[0][1]


def test_a_transaction_over_several_keys_schedules(client, names):
    streams = [names() for _ in range(6)]
    assert client.pipeline([("MULTI",), *(schedule(stream, 20) for stream in streams), ("EXEC",)])[-1] == [b"0-1"] * 6
    assert [after(client, stream, "0-1")["event_name"] for stream in streams] == [b"Due"] * 6


def test_operators_see_what_waits(node, client, name):
    client.ok("XADD", name, "*", "event_name", "Due", "due", due := now_ms() + HOUR_MS // 2, "payload", "p")
    wait_for("it is the next", lambda: f"next_due_ms={due}".encode() in client.ok("INFO", "groups"))
    wait_for("the metric shows it", lambda: node.total("timers") > 0)
    # Other tests' schedules may fire meanwhile, and dump calls a batch that is being written torn.
    lines = [json.loads(line) for paths in node.segments().values() for path in paths
             for line in node.cli("dump", "--json", path, check=False).stdout.splitlines()]
    assert "damaged" not in {line["type"] for line in lines}
    assert [(line["due"], line["due_name"]) for line in lines if line.get("stream") == name] == [(due, "Due")]


@pytest.mark.slow
def test_a_schedule_waits_for_a_held_key(start):
    """During `held_transfer`, a stuck transaction locks the partition key of SOURCE."""
    with start() as node, node.client() as client:
        beside = f"deadline{{{SOURCE}}}"
        client.ok("XADD", beside, "*", "event_name", "Due", "due", due := now_ms() + 2500)
        with held_transfer(node):
            held_ms = now_ms()
            wait_until_ms(due + 100)
            released_ms = now_ms()
        copy = after(client, beside, "0-1")
        assert held_ms >= due or int(copy["timestamp"]) >= released_ms
