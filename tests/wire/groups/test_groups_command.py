"""Tests `sierradb groups`, which lists, shows, rewinds and deletes consumer groups, and retries or skips parked events.

A parked event is a dead letter. `parked_group(client, category, n)` makes the group `g` on a category of n streams,
each with a parked event Paid and an event Sent that waits behind it. It returns the group and the parked ids.
`job_queue(client, stream, n)` makes the group `g` on a stream with n unread events.

The category X has the key `$ce-X`. The entry id `N-1` is a stream's version N. `show_group` returns the JSON of `groups
show`, and `groups_error` the stderr of a command that must fail. `group.drain()` reads and acknowledges all events, and
returns their ids. A group on `$all` has a part in each bucket, one of the store's logs."""

import json
import signal
import subprocess
from collections.abc import Callable
from typing import Any

import pytest
from shared.group_commands import groups_error, job_queue, parked_group, show_group
from support.command_line import json_lines, sierradb
from support.groups import PARKED, Group
from support.node import Node
from support.resp import Client


@pytest.mark.slow
def test_no_groups(start: Callable[..., Node]) -> None:
    node = start({"bucket.count": 1})
    done = sierradb(node, "groups")
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "There are no consumer groups.\n")
    done = sierradb(node, "groups", "--json")
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


@pytest.mark.slow
def test_an_incomplete_list_is_an_error(start: Callable[..., Node]) -> None:
    node = start({"bucket.count": 2})
    with node.client() as client:
        Group(client, "$all").create()
    node.kill_child(1, signal.SIGSTOP)
    done = sierradb(node, "groups")
    assert done.returncode == 1 and "$all" in done.stdout and "1 bucket didn't reply" in done.stderr


def test_list(node: Node, client: Client) -> None:
    parked_group(client, "listed", 2)
    job_queue(client, "listed_jobs", 3).read("bob", "COUNT", 1)
    titles, *rows = (line.split() for line in sierradb(node, "groups").stdout.splitlines())
    assert titles == ["KEY", "GROUP", "CONSUMERS", "LAG", "PENDING", "DELAYED", "PARKED", "OLDEST"]
    assert [row[:-1] for row in rows if "listed" in row[0]] == [
        ["$ce-listed", "g", "1", "2", "0", "0", "2"],
        ["listed_jobs", "g", "1", "2", "1", "0", "0"],
    ]
    ordered, plain = (line for line in json_lines(node, "groups", "list") if "listed" in line["key"])
    assert ordered.pop("oldest_ms") >= 0
    assert ordered == {
        "key": "$ce-listed", "name": "g", "consumers": 1, "lag": 2, "pending": 0, "delayed": 0, "parked": 2,
        "lease_ms": 0, "max_deliveries": 0, "backoff_first_ms": 0, "backoff_max_ms": 0, "full": False, "filter": "",
        "order": "key",
    }  # fmt: skip
    assert (plain["pending"], plain["order"]) == (1, None)


def test_show(node: Node, client: Client) -> None:
    group, parked = parked_group(client, "shown", 2)
    client.pipeline([("EAPPEND", f"shown-{i}", "Made") for i in ("a", "b")])
    held, released = (id for id, _ in group.read_all("bob"))
    group.nack("FAIL", released)
    found = show_group(node, group)
    assert [(one["name"], one["pending"]) for one in found["consumer_list"]] == [("ann", 0), ("bob", 1)]
    assert [(one["id"], one["consumer"], one["deliveries"]) for one in found["pending_events"]] == [(held, "bob", 1)]
    assert found["delayed_events"] == [{"id": released, "deliveries": 1}]
    assert [one["id"] for one in found["parked_events"]] == parked
    events = sorted((one["stream"], one["version"], one["name"]) for one in found["parked_events"])
    assert events == [("shown-0", 0, "Paid"), ("shown-1", 0, "Paid")]
    assert not found["truncated"] and show_group(node, group, "-n", 1)["truncated"]
    text = sierradb(node, "groups", "show", group.key, "g", "-n", 1).stdout
    head, consumers, holds, waits, stuck = text.split("\n\n")
    assert head.startswith("g on $ce-shown: lag 2, 2 pending, 0 of them delayed, 2 parked\n")
    assert "default (groups.lease_ms)" in head and "ann" in consumers and held in holds and released in waits
    title, _, row = stuck.splitlines()
    assert title == "Parked events (the first 1 of 2; -n shows more):"
    assert row.split() == [parked[0], "1", found["parked_events"][0]["stream"], "0", "Paid"]


def test_a_stream_may_be_named_with_its_partition_key(node: Node, client: Client) -> None:
    group = job_queue(client, "keyed", 1)
    [[key]] = dict(client.ok("ESCAN", "keyed", 0, 0, "FIELDS", 1, "partition_key"))[b"events"]
    assert show_group(node, Group(client, f"{{{key.decode()}}}keyed"))["lag"] == show_group(node, group)["lag"] == 1


def test_rewind(node: Node, client: Client) -> None:
    group = job_queue(client, "rewound", 3)
    for to, text, ids in [
        ("end", "with new events; its lag is 0", []),
        ("0-1", "after 0-1; its lag is 2", ["1-1", "2-1"]),
        ("start", "at the first event; its lag is 3", ["0-1", "1-1", "2-1"]),
        ("1999-01-01", "at the first event; its lag is 3", ["0-1", "1-1", "2-1"]),
    ]:
        assert sierradb(node, "groups", "rewind", "rewound", "g", to).stdout == f"g on rewound continues {text}\n"
        assert group.drain() == ids
    moved = json_lines(node, "groups", "rewind", "rewound", "g", "1-1")
    assert moved == [{"key": "rewound", "name": "g", "after": "1-1", "lag": 1}]
    for to in "yesterday", "2026", "2026-12", "1797511338", "1-", "1-1-1", "":
        assert "expected start, end, an id" in groups_error(node, "rewind", "rewound", "g", to, status=2)
    assert group.drain() == ["2-1"]


def test_delete(node: Node, client: Client) -> None:
    group = job_queue(client, "deleted", 1)
    assert sierradb(node, "groups", "delete", "deleted", "g").stdout == "g on deleted is deleted\n"
    assert client.ok("XINFO", "GROUPS", "deleted") == [] and client.ok("XLEN", "deleted") == 1
    group.create()
    assert json_lines(node, "groups", "delete", "deleted", "g") == [{"key": "deleted", "name": "g", "deleted": True}]


@pytest.mark.parametrize("words", [["show"], ["rewind", "start"], ["delete"], ["retry"], ["skip", "0-1"]])
def test_a_missing_group_is_an_error(node: Node, client: Client, words: list[str]) -> None:
    client.ok("EAPPEND", "groupless", "Made")
    for key in "groupless", "no_such_stream", "$all":
        said = groups_error(node, words[0], key, "nobody", *words[1:])
        assert said == f"sierradb: there is no group nobody on {key}; `sierradb groups` lists all\n"


def test_wrong_arguments(node: Node) -> None:
    assert "`sierradb groups show KEY GROUP`" in groups_error(node, "show", "g", status=2)
    assert "`sierradb groups rewind KEY GROUP TO`" in groups_error(node, "rewind", "k", "g", status=2)
    assert "`sierradb groups delete KEY GROUP`" in groups_error(node, "delete", "k", "g", "h", status=2)
    assert "`sierradb groups skip KEY GROUP [ID ...]`" in groups_error(node, "skip", status=2)
    assert "unexpected argument 'g'" in groups_error(node, "list", "g", status=2)
    assert "expected `sierradb groups list`" in groups_error(node, "destroy", "k", "g", status=2)


def test_retry(node: Node, client: Client) -> None:
    group, (first, *others) = parked_group(client, "retried", 3)
    done = sierradb(node, "groups", "retry", group.key, "g", first, first)
    assert (done.returncode, done.stdout) == (0, f"g on $ce-retried retries 1 event: {first}\n")
    assert group.drain()[0] == first and [held.id for held in group.pending(PARKED)] == others
    assert json_lines(node, "groups", "retry", group.key, "g") == [{"key": group.key, "name": "g", "retried": others}]
    assert len(group.drain()) == 4
    assert groups_error(node, "retry", group.key, "g") == "sierradb: this group has no parked events\n"


def test_skip(node: Node, client: Client) -> None:
    group, (first, *others) = parked_group(client, "skipped", 3)
    done = sierradb(node, "groups", "skip", group.key, "g", first)
    assert (done.returncode, done.stdout) == (0, f"g on $ce-skipped has skipped 1 event: {first}\n")
    assert json_lines(node, "groups", "skip", group.key, "g") == [{"key": group.key, "name": "g", "skipped": others}]
    assert [fields["event_name"] for _, fields in group.read_all("bob")] == [b"Sent"] * 3


@pytest.mark.parametrize("action", ["retry", "skip"])
def test_an_id_that_is_not_parked_changes_nothing(node: Node, client: Client, action: str) -> None:
    group, [parked] = parked_group(client, f"un{action}", 1)
    client.ok("EAPPEND", f"un{action}-other", "Made")
    [(held, _)] = group.read_all("bob")
    for wrong in held, parked.split("-")[0], "+":
        said = groups_error(node, action, group.key, "g", parked, wrong)
        assert f"no parked event has the id '{wrong}'\nNothing was changed" in said
    assert group.pending() == [(held, "bob", 1)] and len(group.pending(PARKED)) == 1


@pytest.mark.slow
def test_more_parked_events_than_one_request_takes(node: Node, client: Client) -> None:
    group, parked = parked_group(client, "many", 2100)
    assert [one["id"] for one in show_group(node, group, "-n", 5000)["parked_events"]] == parked
    assert json_lines(node, "groups", "skip", group.key, "g")[0]["skipped"] == parked
    assert group.pending(PARKED) == []


def test_names_cannot_garble_a_terminal(node: Node, client: Client) -> None:
    name = "-a\x1b[2J\n\u009b'b, c=%41"
    group, _ = parked_group(client, "garbled\x07", 1, name)
    client.ok("XGROUP", "CREATECONSUMER", group.key, name, b"\xff\x1b")
    for words in ["list"], ["show", "--", group.key, name], ["show", "--", "x\x1b", name]:
        for form in [], ["--json"]:
            done = sierradb(node, *form, "groups", *words)
            text = done.stdout + done.stderr
            assert "[2J" in text and not set(text) & set("\x07\x1b\u009b")
    [found] = json.loads("[" + sierradb(node, "--json", "groups", "show", "--", group.key, name).stdout + "]")
    assert found["name"] == name and found["consumer_list"][1]["name"] == {"hex": "ff1b"}
    hint = groups_error(node, "retry", "--", group.key, name, "0-0").split("`")[1]
    command = hint.replace("sierradb", f"{node.binary} -d {node.dir}", 1)
    done = subprocess.run(["bash", "-c", command], env=node.environment(), capture_output=True, text=True, check=False)
    assert "1 parked" in done.stdout, done.stderr


@pytest.mark.slow
def test_on_another_machine_and_with_few_permissions(start: Callable[..., Node], tmp_path: Any) -> None:
    users = tmp_path / "users.acl"
    users.write_text("user default on nopass ~* +@all\nuser viewer on >secret-of-the-viewer %R~$ce-far +@all\n")
    users.chmod(0o600)
    node = start({"bucket.count": 1, "network.users_file": users})
    with node.client() as client:
        group, parked = parked_group(client, "far", 1)

        def as_viewer(*words: str) -> subprocess.CompletedProcess[str]:
            login = "--connect", f"127.0.0.1:{node.port}", "--user", "viewer", "--json"
            return sierradb(node, "groups", *words, *login, env={"REDISCLI_AUTH": "secret-of-the-viewer"}, here=False)

        assert json.loads(as_viewer().stdout)["parked"] == 1
        # The viewer may not read the event itself, so its stream, version and type are left out.
        assert json.loads(as_viewer("show", group.key, "g").stdout)["parked_events"] == [
            {"id": parked[0], "deliveries": 1}
        ]
        for words in ["skip", group.key, "g"], ["delete", group.key, "g"], ["rewind", group.key, "g", "end"]:
            done = as_viewer(*words)
            assert (done.returncode, done.stdout) == (1, "") and "NOPERM" in done.stderr
        assert len(group.pending(PARKED)) == 1
