"""Tests that `restore --until` keeps a change of a consumer group in all buckets, or else warns about that group.

A group on a category has state in every bucket. Its changes are logged in each, but have no position in the global
order. So a bucket without a later event can't tell whether a change precedes the cut, the position given to `--until`.
The restore must match such a change with the same one in a bucket that can tell.

Each test starts with the group `g` on KEY, and 200 unread events in all buckets. A bucket is one log of the store, and
KEY selects the streams `order-...`. `group.drain()` reads and acknowledges all events, and `group.read_all` only reads
them. The node also uploads to an archive, its continuous backup."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from support.archive import QUICK, wait_archived
from support.groups import Group
from support.node import Node, Start
from support.ordered import append
from support.resp import Client, as_dict

pytestmark = pytest.mark.slow
KEY, EVENTS = "$ce-order", 200


def xgroup(group: Group, command: str, *more: object) -> None:
    group.client.ok("XGROUP", command, group.key, group.name, *more)


def configure_back_and_forth(group: Group) -> None:
    group.drain()
    for deliveries in 5, 7, 7, 5:
        group.config("MAXDELIVERIES", deliveries)


def replay(group: Group) -> None:
    group.drain()
    # later events date the acknowledgements in all buckets
    append(group.client, ((f"other-{number}", "Noted") for number in range(40)))
    xgroup(group, "SETID", 0)


def skip_the_rest(group: Group) -> None:
    group.ack(*group.ids("ann", "COUNT", 1))
    group.read_all("ann")
    xgroup(group, "SETID", "$")


def drop_a_consumer(group: Group) -> None:
    group.read_all("ann")
    xgroup(group, "DELCONSUMER", "ann")


def create_again(group: Group) -> None:
    group.drain()
    xgroup(group, "DESTROY")
    group.create("$", "MAXDELIVERIES", 3)


# Changes of the group. Each is followed by an event that only one bucket gets, and whose position is the cut.
BEFORE: dict[str, Callable[[Group], object]] = {
    "configured": configure_back_and_forth,
    "replayed": replay,
    "skipped-at-once": lambda group: xgroup(group, "SETID", "$"),
    "skipped-later": skip_the_rest,
    "with-a-consumer": lambda group: xgroup(group, "CREATECONSUMER", "bob"),
    "without-a-consumer": drop_a_consumer,
    "created-again": create_again,
}


def state_of(client: Client) -> Any:
    """Returns the group's settings, consumers, pending events and number of unread events, which it reads to count."""
    group = Group(client, KEY)
    return group.config(), group.consumers(), group.pending(), len(group.read_all("last"))


def mark(client: Client) -> int:
    """Appends an event outside the group's key, and returns its position."""
    return int(as_dict(client.ok("EAPPEND", "other", "Good"))["position"])


def restored(start: Start, node: Node, source: str, until: int) -> tuple[Node, str]:
    """Appends one more event, and restores a backup or the archive up to `until`. Returns the node and stderr."""
    with node.client() as client:
        client.ok("EAPPEND", "other", "Mistake")
    if source == "archive":
        wait_archived(node)
        path = str(node.config["archive.url"])
    else:
        path = json.loads(node.cli("backup", node.dir + "-backups", "-d", node.dir, "--json").stdout)["path"]
    made = start({}, wait=None)
    return made, made.cli("restore", path, "--until", str(until), "-d", made.dir).stderr


@pytest.fixture
def node(start: Start, tmp_path: Path) -> Node:
    made = start(QUICK | {"archive.url": tmp_path / "archive"})
    with made.client() as client:
        Group(client, KEY).create()
        append(client, ((f"order-{number}", "Placed") for number in range(EVENTS)))
    return made


@pytest.mark.parametrize(("change", "source"), [("configured", "archive"), *((name, "backup") for name in BEFORE)])
def test_a_change_before_the_cut_is_in_all_buckets(start: Start, node: Node, change: str, source: str) -> None:
    with node.client() as client:
        BEFORE[change](Group(client, KEY))
        until = mark(client)
        expected = state_of(client)
    made, said = restored(start, node, source, until)
    assert "warning" not in said
    with made.start().client() as client:
        assert state_of(client) == expected


def test_the_same_change_after_the_cut_is_undone_and_named(start: Start, node: Node) -> None:
    with node.client() as client:
        group = Group(client, KEY)
        group.config("MAXDELIVERIES", 5)
        group.config("MAXDELIVERIES", 7)
        replay(group)
        until, settings = mark(client), group.config()
        group.config("MAXDELIVERIES", 5)
        group.drain()
        xgroup(group, "SETID", "$")
    made, said = restored(start, node, "backup", until)
    assert said.count(f'XGROUP CONFIG "{KEY}" "g"') == said.count(f'XGROUP SETID "{KEY}" "g"') == 1
    with made.start().client() as client:
        # The settings are those at the cut, and all events are unread, as `replay` left them.
        assert state_of(client)[::3] == (settings, EVENTS)


def test_a_doubtful_match_keeps_no_later_acknowledgement(start: Start, node: Node) -> None:
    """The first DELCONSUMER finds the consumer in one bucket only, so the other buckets log only the second one."""
    with node.client() as client:
        group = Group(client, KEY)
        first = group.read("ann", "COUNT", 1)[0][1]
        xgroup(group, "DELCONSUMER", "ann")
        until = append(client, [(first["stream_id"].decode(), "Paid")])[0].position
        group.ack(*(entry_id for entry_id, _ in group.read_all("ann")))
        xgroup(group, "DELCONSUMER", "ann")
    made, said = restored(start, node, "backup", until)
    assert "XGROUP DELCONSUMER" in said
    with made.start().client() as client:
        assert len(Group(client, KEY).drain()) == EVENTS + 1


def test_an_undated_change_of_a_streams_group_is_named(start: Start, node: Node) -> None:
    """A stream's group lives in one bucket, so there is no other to match. It survives only in the bucket of `mark`."""
    with node.client() as client:
        groups = [Group(client, f"order-{number}").create() for number in range(16)]
        until = mark(client)
    made, said = restored(start, node, "backup", until)
    with made.start().client() as client:
        lost = [group.key for group in groups if not client.ok("XINFO", "GROUPS", group.key)]
    assert lost and lost == [group.key for group in groups if f'XGROUP CREATE "{group.key}" "g"' in said]
