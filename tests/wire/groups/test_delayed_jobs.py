"""Tests delayed jobs in queues: how scheduled events interact with trims, erasures, retention and restores.

An XADD with `delay` stores a "schedule", an event of the type `$scheduled`. When it is due, the node appends a "copy"
with the real type, and only that goes to consumer groups. Any later append to the stream cancels or replaces a waiting
schedule. ACKED must keep a schedule that waits, and an erasure must take a schedule and its copy together.

The id `N-1` is version N. XDELEX replies for each id with 1 (erased) or 2 (still needed). Every job is tagged, so that
`readable` finds it even after a trim.

With ACKED, a command removes only events that no group needs. XDELEX and XACKDEL also erase the cancelled or replaced
schedules directly before an event, and then move the stream's start past its leading erased events. XDEL does neither.
Groups on `$` keys read a category (`$ce-`), a type, a tag or all events."""

import json
import re

import pytest
from support.clocks import Clocks
from support.command_line import export, sierradb
from support.groups import Group, entries
from support.held import SOURCE, held_transfer
from support.node import wait_for
from support.timing import now_ms

HOUR_MS = 3_600_000
GROUPS = ["{stream}", "$ce-{category}", "$ce-{category} ORDER STREAM", "$all", "$et-Job", "$tag-{category}", None]


@pytest.fixture(scope="module")
def node(start):
    with start({"deletion.streams": "*"}) as made:
        yield made


@pytest.fixture
def stream(name):
    """An unused stream in a category of its own."""
    return name.replace("-", "") + "-1"


@pytest.fixture(params=GROUPS)
def skip(request, client, stream):
    """Creates a group of each kind, or none. Returns a function that makes it acknowledge all events so far."""
    if request.param is None:
        yield lambda: None
        return
    key, *options = request.param.format(stream=stream, category=stream[:-2]).split()
    group = Group(client, key, stream).create("$", *options)
    yield group.drain
    client.ok("XGROUP", "DESTROY", key, stream)


def job(stream, payload="", *options, delay=None):
    fields = () if delay is None else ("delay", delay)
    return "XADD", stream, *options, "*", "event_name", "Job", "payload", payload, "tags", stream[:-2], *fields


def fire(client, stream, payload, *options):
    """Schedules a job without delay, and waits until it fires. Returns the ids of the schedule and its copy."""
    id = client.ok(*job(stream, payload, *options, delay=0)).decode()
    client.ok("XREAD", "BLOCK", 0, "STREAMS", stream, id)
    return id, f"{int(id[:-2]) + 1}-1"


def types(client, stream):
    return [fields["event_name"].decode() for _, fields in entries(client.ok("XRANGE", stream, "-", "+"))]


def readable(client, stream):
    """Returns the payloads that aren't erased, including those of trimmed events."""
    return [fields["payload"].decode() for _, fields in entries(client.ok("XRANGE", f"$tag-{stream[:-2]}", "-", "+"))]


def waiting(client):
    return int(re.search(rb"waiting=(\d+)", client.ok("INFO", "groups") + b"waiting=0")[1])


def test_acked_keeps_a_schedule_that_waits(client, stream, skip):
    before = waiting(client)
    client.pipeline([job(stream), job(stream, delay=HOUR_MS), job(stream, delay=HOUR_MS)])
    skip()
    assert client.ok("XDELEX", stream, "ACKED", "IDS", 1, "2-1") == [2]
    assert client.ok("XTRIM", stream, "MAXLEN", 0, "ACKED") == 2
    assert client.ok("XTRIM", stream, "MINID", 9, "ACKED") == 0
    assert (types(client, stream), waiting(client)) == (["$scheduled"], before + 1)
    for options in ("MAXLEN", 0, "ACKED"), ("MINID", 9, "ACKED"):
        skip()
        client.ok(*job(stream, "", *options, delay=HOUR_MS))
        assert (types(client, stream), waiting(client)) == (["$scheduled"], before + 1)
    client.ok(*job(stream))
    skip()
    assert client.ok("XTRIM", stream, "MAXLEN", 0, "ACKED") == 2


def test_acked_keeps_a_schedule_of_a_transaction_over_several_keys(client, stream, name):
    replies = client.pipeline([("MULTI",), job(stream, "", "MAXLEN", 0, "ACKED", delay=HOUR_MS),
                               job(name, "", "MAXLEN", 0, "ACKED", delay=HOUR_MS), ("EXEC",)])
    assert replies[-1] == [b"0-1"] * 2 and types(client, stream) == types(client, name) == ["$scheduled"]


@pytest.mark.slow
@pytest.mark.parametrize("retention", ["MAXAGE 1", "MAXLEN 1 MAXAGE 1"])
def test_a_retention_with_acked_lets_a_delayed_job_come(client, stream, retention):
    group = Group(client, stream).create()
    client.ok("XCFGSET", stream, *retention.split(), "ACKED")
    client.ok(*job(stream, delay=2500))
    assert group.ids("ann", "BLOCK", 20_000) == ["1-1"] and group.ack("1-1") == 1
    wait_for("both are trimmed", lambda: client.ok("XLEN", stream) == 0)


@pytest.mark.parametrize("which", ["schedule", "copy", "both"])
@pytest.mark.parametrize("command", ["XDEL", "XDELEX"])
def test_a_schedule_and_its_copy_are_erased_together(client, stream, command, which):
    client.ok(*job(stream, "earlier"))
    schedule, copy = fire(client, stream, "secret")
    client.ok(*job(stream, "secret"))
    ids = {"schedule": [schedule], "copy": [copy], "both": [copy, schedule]}[which]
    if command == "XDEL":
        assert client.ok("XDEL", stream, *ids) == len(ids)
    else:
        assert client.ok("XDELEX", stream, "IDS", len(ids), *ids) == [1] * len(ids)
    assert types(client, stream) == ["Job", "$erased", "$erased", "Job"]
    assert readable(client, stream) == ["earlier", "secret"]


def test_acked_keeps_a_schedule_whose_copy_is_needed(client, stream):
    group = Group(client, stream).create()
    schedule, copy = fire(client, stream, "secret")
    assert group.ids() == [copy] and client.ok("XDELEX", stream, "ACKED", "IDS", 1, schedule) == [2]
    assert client.ok("XDELEX", stream, "IDS", 1, schedule) == [1]
    assert (group.pending(), client.ok("XLEN", stream)) == ([], 0)


@pytest.mark.parametrize("command", ["XDEL", "XDELEX", "XACKDEL"])
@pytest.mark.parametrize("kept", [0, 1])
def test_the_copy_takes_a_schedule_that_is_trimmed(client, stream, command, kept):
    """If the trim removes the copy too, it is no longer pending, so XACKDEL erases nothing."""
    group = Group(client, stream).create()
    _, copy = fire(client, stream, "secret")
    group.ids()
    client.ok("XTRIM", stream, "MAXLEN", kept)
    client.ok(command, stream, *{"XDEL": (), "XDELEX": ("IDS", 1), "XACKDEL": ("g", "IDS", 1)}[command], copy)
    assert readable(client, stream) == (["secret"] * 2 if (command, kept) == ("XACKDEL", 0) else [])


def test_xdel_takes_no_schedule_that_was_cancelled_or_replaced(client, stream):
    client.pipeline([job(stream, "same", delay=HOUR_MS), job(stream, "same"), job(stream, "replaced", delay=HOUR_MS)])
    _, copy = fire(client, stream, "secret")
    assert client.ok("XDEL", stream, "1-1", copy) == 2 and readable(client, stream) == ["same", "replaced"]
    client.pipeline([job(stream, "cancelled", delay=HOUR_MS), job(stream, "kept")])
    assert client.ok("XDEL", stream, "5-1") == 1 and readable(client, stream)[-1] == "kept"


def test_a_repeated_xdel_takes_no_schedule_that_was_overdue_when_it_was_cancelled(client, stream):
    client.pipeline([("MULTI",), job(stream, "cancelled", delay=0), job(stream, "secret"), ("EXEC",)])
    assert [client.ok("XDEL", stream, "1-1") for _ in range(2)] == [1, 0]
    assert readable(client, stream) == ["cancelled"]


@pytest.mark.parametrize("order", [1, -1])
def test_a_queue_with_delayed_jobs_drains(client, stream, order):
    group = Group(client, stream).create()
    client.pipeline([job(stream, "first"), *[job(stream, "replaced", delay=HOUR_MS)] * 3])
    fire(client, stream, "fired")
    client.pipeline([job(stream, "cancelled", delay=HOUR_MS), job(stream, "last"), job(stream, "waits", delay=HOUR_MS)])
    parts = dict(zip(group.ids(), (["first"], ["replaced"] * 3 + ["fired"] * 2, ["cancelled", "last"]), strict=True))
    for id in list(parts)[::order]:
        assert client.ok("XACKDEL", stream, "g", "ACKED", "IDS", 1, id) == [1]
        del parts[id]
        assert readable(client, stream) == [payload for part in parts.values() for payload in part] + ["waits"]
    assert types(client, stream) == ["$scheduled"]


def test_the_start_moves_past_a_schedule_whose_job_was_erased_otherwise(client, stream):
    client.pipeline([job(stream, "cancelled", delay=HOUR_MS), job(stream), job(stream)])
    assert client.ok("XDEL", stream, "1-1") == 1 and client.ok("XDELEX", stream, "IDS", 1, "2-1") == [1]
    assert (client.ok("XLEN", stream), readable(client, stream)) == (0, [])


@pytest.mark.slow
def test_more_replaced_schedules_than_a_deletion_lists_go_with_the_start(client, stream):
    """One deletion takes at most 10,000 such schedules, so 50 schedules and the first job stay readable at first."""
    client.pipeline([job(stream, "first"), *[job(stream, "replaced", delay=HOUR_MS)] * 10_050, job(stream)])
    assert client.ok("XDELEX", stream, "IDS", 1, "10051-1") == [1] and len(readable(client, stream)) == 51
    assert client.ok("XDELEX", stream, "IDS", 1, "0-1") == [1] and client.ok("XLEN", stream) == 0


@pytest.mark.slow
@pytest.mark.parametrize("second", ["delayed", "plain", "in one transaction", "over several keys"])
def test_the_log_warns_once_when_a_queue_loses_a_delayed_job(start, second):
    with start({"bucket.count": 1}) as node, node.client() as client:
        Group(client, "queue-1").create(), Group(client, "$ce-deadline").create()
        fire(client, "queue-1", "")
        client.pipeline([job("queue-1"), job("deadline-1", delay=HOUR_MS), job("deadline-1")])
        assert "level=warn" not in node.log_text()
        delayed = job("queue-1", delay=HOUR_MS)
        commands = {"delayed": [delayed, delayed], "plain": [delayed, job("queue-1")],
                    "in one transaction": [("MULTI",), delayed, delayed, ("EXEC",)],
                    "over several keys": [delayed, ("MULTI",), job("other-1"), delayed, ("EXEC",)]}[second]
        for _ in range(2):
            client.pipeline(commands)
            assert node.log_text().count('event=schedule.cancelled stream="queue-1"') == 1


@pytest.mark.slow
def test_status_names_a_schedule_that_waits_for_its_key(start):
    """A stuck transaction must lock the schedule's partition key before it is due. A slow machine needs a longer
    delay."""
    assert any(waits_for_its_key(start, delay_ms) for delay_ms in (2500, 15_000, 60_000))


def waits_for_its_key(start, delay_ms):
    """Returns False if the lock came too late. `held_transfer` locks the partition key of SOURCE, which `beside`
    shares."""
    with start() as node, node.client() as client:
        beside = f"deadline{{{SOURCE}}}"
        client.ok("XADD", beside, "*", "event_name", "Due", "due", due := now_ms() + delay_ms)
        with held_transfer(node):
            if now_ms() >= due:
                return False
            for command in ("status",), ("cluster", "status"):
                wait_for("the note", lambda command=command: f'note: bucketd-0: the schedule of "{beside}" has waited'
                         in sierradb(node, *command).stdout, every=0.3)
        wait_for("it fires", lambda: client.ok("XLEN", beside) == 2)
        wait_for("the note ends", lambda: "has waited" not in sierradb(node, "status").stdout, every=0.3)
    return True


@pytest.mark.slow
def test_persist_works_in_a_stream_that_has_left_deletion_streams(start):
    node = start({"deletion.streams": "jobs-*"})
    with node.client() as client:
        client.ok(*job("jobs-1")), client.ok("XCFGSET", "jobs-1", "MAXLEN", 1)
    node.stop()
    node.config.clear()
    with node.start().client() as client:
        client.ok(*job("jobs-1"))
        assert client.ok("XLEN", "jobs-1") == 1 and client.cmd("XCFGSET", "jobs-1", "MAXLEN", 5).code == "NOPERM"
        client.ok("XCFGSET", "jobs-1", "PERSIST"), client.ok(*job("jobs-1"))
        assert client.ok("XLEN", "jobs-1") == 2


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--buckets", 8)])
def test_a_restore_names_what_maxage_will_trim_and_leaves_time_to_keep_it(start, tmp_path, options):
    """The time since the backup doesn't count as age, so nothing is trimmed at the start. The command lists the 10
    shortest ages. `clocks.advance` lets time pass for the nodes."""
    clocks, config = Clocks(tmp_path / "clocks"), {"deletion.streams": "*"}
    with start(config, build=clocks.build) as node, node.client() as client:
        for days in range(12, 0, -1):
            client.ok(*job(f"aging-{days}")), client.ok("XCFGSET", f"aging-{days}", "MAXAGE", days * 86400)
        client.ok(*job("short-1")), client.ok("XCFGSET", "short-1", "MAXLEN", 1)
        path = json.loads(node.cli("backup", str(tmp_path), "-d", node.dir, "--json", "--rate", "0").stdout)["path"]
    clocks.advance(30 * 86400)
    counted = sierradb(start(config, build=clocks.build, wait=None), "restore", path, "--json")
    assert json.loads(counted.stdout)["streams_with_max_age"] == 12
    restored = start(config | ({"bucket.count": 8} if options else {}), build=clocks.build, wait=None)
    said = sierradb(restored, "restore", path, *options).stdout
    assert "Streams with MAXAGE: 12." in said and "and 2 more" in said
    assert re.findall(r'"aging-(\d+)": MAXAGE \d+\n', said) == list(map(str, range(1, 11)))
    with restored.start().client() as client:
        wait_for("a trim is held back", lambda: "deletion.age_delayed" in restored.log_text())
        assert all(client.ok("XLEN", f"aging-{n}") for n in range(1, 13))
        client.ok("XCFGSET", "aging-1", "PERSIST")
        clocks.advance(12 * 86400 + 1)
        wait_for("the others are trimmed", lambda: not any(client.ok("XLEN", f"aging-{n}") for n in range(2, 13)))
        assert client.ok("XLEN", "aging-1") == 1


@pytest.mark.slow
def test_a_copy_counts_the_streams_that_lose_their_retention(start):
    source, target = start({"bucket.count": 1, "deletion.streams": "*"}), start({"bucket.count": 1})
    with source.client() as client:
        for stream in "long-1", "old-1", "persists-1", "deleted-1":
            client.ok(*job(stream)), client.ok("XCFGSET", stream, "MAXLEN", 5)
        client.ok("XCFGSET", "old-1", "MAXAGE", 3600), client.ok("XCFGSET", "persists-1", "PERSIST")
        client.ok("DEL", "deleted-1")
    lines = export(source)
    done = sierradb(target, "append", lines=lines)
    assert done.returncode == 0 and "2 streams had a retention by XCFGSET, which isn't imported" in done.stderr
    assert json.loads(sierradb(target, "append", "--json", lines=lines).stdout)["lost_retentions"] == 2
