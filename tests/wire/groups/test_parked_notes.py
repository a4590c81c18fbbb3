"""Tests the notes of `sierradb status` and `cluster status` on consumer groups with parked events (dead letters).

`parked_group(client, category, n)` makes a group on that category with n parked events. A note is no problem: the
node's state stays healthy. The category X has the key `$ce-X`. Five groups get a note each, and further ones are only
counted."""

from collections.abc import Callable

import pytest
from shared.group_commands import parked_group
from support.cluster import Cluster
from support.groups import Group
from support.node import Node, wait_for

pytestmark = pytest.mark.slow


def lines(node: Node, *command: str) -> list[str]:
    return node.cli(*command, "-d", node.dir).stdout.splitlines()


def notes(node: Node, *command: str) -> list[str]:
    return [line for line in lines(node, *command) if "parked" in line]


def note(name: str, key: str, events: str, arguments: str) -> str:
    advice = f"see `sierradb groups show {arguments}`, then `groups retry` or `groups skip`"
    return f"note: the group {name} on {key} has {events}; {advice}"


def test_a_note_comes_and_goes(start: Callable[..., Node]) -> None:
    node = start()
    with node.client() as client:
        Group(client, "$all", "healthy").create()
        group, parked = parked_group(client, "order", 20, "bill\x1b ing")  # the 20 streams lie in all buckets
        expected = [note("bill\\x1b ing", "$ce-order", "20 parked events", "'$ce-order' $'bill\\x1b\\x20ing'")]
        wait_for("the note", lambda: notes(node, "status") == expected, every=0.1)
        assert lines(node, "cluster", "status")[-2:] == [*expected, "nothing is wrong"]
        status = node.status()
        assert status["parked_groups"] == [{"key": "$ce-order", "name": "bill%1B%20ing", "parked": 20}]
        assert (status["state"], status["problems"]) == ("up", [])
        group.ack(*parked)
        wait_for("its end", lambda: not notes(node, "status") + notes(node, "cluster", "status"), every=0.1)


def test_many_groups_are_counted(start: Callable[..., Node]) -> None:
    node = start({"bucket.count": 1})
    with node.client() as client:
        for number in range(7):
            parked_group(client, f"kind{number}", 1)
    rest = "note: 2 more groups have parked events; see `sierradb groups`"
    wait_for("the notes", lambda: notes(node, "status")[5:] == [rest], every=0.1)


def test_every_node_of_a_cluster_names_the_group(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster()
    cluster.start()
    with cluster.nodes[0].client() as client:
        wait_for("groups", lambda: client.cmd("XGROUP", "CREATE", "$all", "first", "$") == b"OK", every=0.1)
        parked_group(client, "order", 1)  # only one node leads the event's bucket
    expected = [note("g", "$ce-order", "1 parked event", "'$ce-order' g")]
    wait_for("the notes", lambda: all(notes(node, "cluster", "status") == expected for node in cluster.nodes))
    cluster.close()
