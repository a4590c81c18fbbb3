"""Helpers for tests of the command `sierradb groups`: they run it, and create consumer groups for it to show. A parked
event is one that a group has set aside as a dead letter."""

from typing import Any

from support.command_line import json_lines, sierradb
from support.groups import PARKED, Group
from support.node import Node
from support.resp import Client


def parked_group(client: Client, category: str, count: int, name: str = "g") -> tuple[Group, list[str]]:
    """Creates a group that has parked the first event of `count` streams, with a second one waiting behind each.
    Returns the group and the parked ids."""
    group = Group(client, f"$ce-{category}", name).create()
    client.pipeline([("EAPPEND", f"{category}-{i}", "Paid") for i in range(count)])
    ids = [id for id, _ in group.read_all("ann")]
    assert group.nack("FATAL", *ids) == count
    client.pipeline([("EAPPEND", f"{category}-{i}", "Sent") for i in range(count)])
    return group, [held.id for held in group.pending(PARKED)]


def job_queue(client: Client, key: str, count: int) -> Group:
    client.pipeline([("EAPPEND", key, "Job")] * count)
    return Group(client, key).create()


def show_group(node: Node, group: Group, *options: object) -> dict[str, Any]:
    [found] = json_lines(node, "groups", "show", group.key, group.name, *options)
    return found


def groups_error(node: Node, *args: object, status: int = 1) -> str:
    done = sierradb(node, "groups", *args)
    assert (done.returncode, done.stdout) == (status, ""), done
    return done.stderr
