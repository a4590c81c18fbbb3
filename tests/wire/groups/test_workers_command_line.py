"""Tests how the command line shows a consumer group's settings and delays, scheduled events, and a stream's retention.

A scheduled event is stored with the type `$scheduled` until it is due. A parked event is a group's dead letter.
`job_queue(client, stream, n)` makes the group `g` on a stream with n unread events, and `show_group` returns the JSON
of `sierradb groups show`. A position in the global order is milliseconds * 10**6 plus a counter.

`$ce-X` is the key of the streams `X-...`. `export` returns all of a node's events as lines for `sierradb append`."""

import datetime
import json
from collections.abc import Callable
from time import time_ns

import pytest
from shared.group_commands import groups_error, job_queue, show_group
from support.command_line import export, json_lines, sierradb
from support.groups import PARKED, Group
from support.node import Node, wait_for
from support.resp import Client

DUE = 2_000_000_000_000  # 2033-05-18T03:33:20Z
SETTINGS = "LEASE", 90000, "MAXDELIVERIES", 3, "BACKOFF", 600500, 3600000


def test_settings_and_delayed_events(node: Node, client: Client) -> None:
    client.ok("XGROUP", "CREATE", "$all", "set", "$", *SETTINGS, "ORDER", "STREAM", "MATCH", "set-*")
    group = Group(client, "$all", "set")
    client.ok("EAPPEND", "set-1", "Paid")
    [(id, _)] = group.read_all("ann")
    group.nack("FAIL", id)
    found = show_group(node, group)
    keys = "lease_ms", "max_deliveries", "backoff_first_ms", "backoff_max_ms", "order", "filter", "pending", "delayed"
    assert [found[key] for key in keys] == [90000, 3, 600500, 3600000, "stream", "MATCH set-*", 1, 1]
    assert (found["pending_events"], found["delayed_events"]) == ([], [{"id": id, "deliveries": 1}])
    assert sierradb(node, "groups", "show", "$all", "set").stdout.splitlines()[:6] == [
        "set on $all: lag 0, 1 pending, 1 of them delayed, 0 parked",
        "order           per stream",
        "lease           90 s",
        "max deliveries  3",
        "backoff         600500 ms, doubling up to 3600 s",
        "filter          MATCH set-*",
    ]
    rows = [line.split() for line in sierradb(node, "groups").stdout.splitlines()]
    assert ["$all", "set", "1", "0", "1", "1", "0"] in [row[:-1] for row in rows]


def test_parked_events_of_a_stream_group(node: Node, client: Client) -> None:
    group = job_queue(client, "parking", 2)
    client.ok("XGROUP", "CONFIG", "parking", "g", "MAXDELIVERIES", 1)
    group.nack("FAIL", *(id for id, _ in group.read("ann")))
    event = {"id": "1-1", "deliveries": 1, "stream": "parking", "version": 1, "name": "Job"}
    assert show_group(node, group)["parked_events"][1] == event
    assert json_lines(node, "groups", "skip", "parking", "g", "0-1")[0]["skipped"] == ["0-1"]
    assert json_lines(node, "groups", "retry", "parking", "g")[0]["retried"] == ["1-1"]
    assert group.pending(PARKED) == [] and group.drain() == ["1-1"]


@pytest.mark.parametrize("key", ["$ce-timed", "timed-1"])
def test_rewind_to_a_time_includes_that_time(node: Node, client: Client, key: str) -> None:
    def append() -> int:
        return int(client.ok("EAPPEND", "timed-1", "Tick")["position"])

    group = Group(client, key).create("$")
    first = append()
    ms = wait_for("a later millisecond", lambda: (now := append() // 10**6) > first // 10**6 and now)
    group.drain()
    time = datetime.datetime.fromtimestamp(ms // 1000, datetime.UTC).strftime(f"%FT%T.{ms % 1000:03}Z")
    done = sierradb(node, "groups", "rewind", key, "g", time)
    assert done.stdout == f"g on {key} continues at {time}; its lag is 1\n", done.stderr
    assert len(group.drain()) == 1
    assert "future" in groups_error(node, "rewind", key, "g", "2090-01-01")


def test_rewind_to_a_position_or_an_id_of_the_global_order(node: Node, client: Client) -> None:
    group = Group(client, "$ce-placed").create("$")
    positions = [int(client.ok("EAPPEND", f"placed-{i}", "Made")["position"]) for i in range(3)]
    own, *_ = group.drain()
    for to, lag in (positions[0], 2), ("{}-{}".format(*divmod(positions[1], 10**6)), 1):
        assert json_lines(node, "groups", "rewind", group.key, "g", to)[0]["lag"] == lag == len(group.drain())
    # The group's own ids name a partition and a sequence, and so no point in the global order.
    assert "ERR" in groups_error(node, "rewind", group.key, "g", own)


def test_tail_shows_what_is_due(node: Node, client: Client) -> None:
    client.ok("XADD", "deadline", "*", "event_name", "Over\x1bdue", "payload", "tea-17", "due", DUE)
    stored = time_ns()  # named streams are merged by their timestamps
    wait_for("a later millisecond", lambda: time_ns() // 10**6 > stored // 10**6)
    client.ok("XADD", "undated", "*", "event_name", "Made")
    command = "tail", "deadline", "--no-follow", "--from", "start"
    text = sierradb(node, *command).stdout.split(" ", 1)[1]
    assert text == "deadline 0 $scheduled due=2033-05-18T03:33:20.000Z due_name=Over\\x1bdue tea-17\n"
    [line] = json_lines(node, *command)
    assert (line["name"], line["due"], line["due_name"]) == ("$scheduled", DUE, "Over\x1bdue")
    assert json_lines(node, "tail", "deadline", "undated", "--no-follow", "-n", 2)[0] == line
    assert not {"due", "due_name"} & set(json_lines(node, "tail", "undated", "--no-follow", "-n", 1)[0])
    waits = "1 scheduled event waits; the next is due at 2033-05-18 03:33:20.\n"
    assert sierradb(node, "groups").stderr.endswith(waits)


def test_find_shows_what_is_due(node: Node, client: Client) -> None:
    client.ok("XADD", "sought", "*", "event_name", "Overdue", "payload", "tea-18", "due", DUE)
    [line] = json_lines(node, "find", "tea-18")
    assert (line["name"], line["due"], line["due_name"]) == ("$scheduled", DUE, "Overdue")
    client.ok("XADD", "sought", "*", "event_name", "Cancelled")


@pytest.mark.slow
def test_an_import_has_no_timers_and_counts_those_that_waited(start: Callable[..., Node]) -> None:
    """A schedule waits only while it is its stream's last event: here in `waits` and `replaced`."""
    source, target = start({"bucket.count": 1}), start({"bucket.count": 1})
    with source.client() as client:
        for stream in "waits", "replaced", "replaced", "cancelled":
            client.ok("XADD", stream, "*", "event_name", "Overdue", "payload", "tea", "due", DUE)
        client.ok("XADD", "cancelled", "*", "event_name", "Paid")
        client.ok("XADD", "fired", "*", "event_name", "Overdue", "delay", 1)
        wait_for("it fires", lambda: client.ok("XLEN", "fired") == 2)
    lines = export(source)
    done = sierradb(target, "append", lines=lines)
    assert (done.returncode, done.stdout) == (0, "7 events stored\n")
    assert done.stderr.startswith("sierradb: warning: 2 scheduled events were still waiting, and won't fire")
    assert json.loads(sierradb(target, "append", "--json", lines=lines).stdout) == {"stored": 7, "lost_timers": 2}
    assert export(target) == [{key: line[key] for key in line if not key.startswith("due")} for line in lines]
    assert "scheduled" not in sierradb(target, "groups").stderr
    done = sierradb(target, "append", lines=[line for line in lines if line["stream"] in ("fired", "cancelled")])
    assert (done.returncode, done.stderr) == (0, "")


def test_append_does_not_pretend_to_schedule(node: Node, client: Client) -> None:
    done = sierradb(node, "append", "reminder", lines=[{"name": "Remind", "due": DUE}])
    assert done.returncode == 1 and "To schedule an event, use XADD" in done.stderr
    assert client.ok("XLEN", "reminder") == 0
    assert sierradb(node, "append", "reminder", lines=[{"name": "Remind", "due": None}]).returncode == 0


@pytest.mark.slow
def test_deletions_by_workers_and_retention(start: Callable[..., Node]) -> None:
    """An erasure is listed as commands that repeat it. XACKDEL and XDELEX also move the stream's start past its leading
    erased events, which is listed as BELOW."""
    node = start({"bucket.count": 1, "deletion.streams": "*"})
    with node.client() as client:
        job_queue(client, "q", 6).read("ann")
        client.ok("XACKDEL", "q", "g", "IDS", 1, "0-1")
        client.ok("XDELEX", "q", "IDS", 2, "1-1", "3-1")
        client.ok("XCFGSET", "q", "MAXLEN", 100, "MAXAGE", 3600, "ACKED")
        client.ok("XCFGSET", "q", "PERSIST")
    commands = [line.rsplit("  ", 1)[1] for line in sierradb(node, "deletions").stdout.splitlines()[1:]]
    assert commands == [
        "XDELEX q IDS BELOW 1",
        "XDELEX q IDS BELOW 2; XDEL q 3-1",
        "XCFGSET q MAXLEN 100 MAXAGE 3600 ACKED",
        "XCFGSET q PERSIST",
    ]
    row = json_lines(node, "deletions")[2]
    assert [row[key] for key in ("command", "max_len", "max_age", "acked")] == ["XCFGSET", 100, 3600, True]
