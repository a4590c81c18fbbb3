"""Tests that a request's cost grows with its sizes, and not with their product.

The tests of cost compare the node's CPU time for a wide request with that for a narrow one. Their bounds leave room for
noise: each is at least twice the usual ratio, and a product exceeds it several times."""

import random
from collections.abc import Callable
from functools import partial

import pytest
from support.bystanders import cpu_us_of, send_all
from support.node import Node
from support.resp import Client, as_dict

STUDENTS, DAYS = range(1000), 20
# Each query is a list of items, and matches all events.
QUERIES: dict[str, list[list[object]]] = {
    "a tag for each item": [["EVENT", 1, f"T{number}", "TAGS", f"student:{number}"] for number in STUDENTS],
    "a shared tag": [["EVENT", 1, f"T{number}", "TAGS", "all"] for number in STUDENTS],
    "tags that no event has": [["TAGS", f"absent:{number}"] for number in STUDENTS[1:]] + [["TAGS", "all"]],
}


def least_us(node: Node, work: Callable[[], object]) -> float:
    return min(cpu_us_of(node, work) for _ in range(5))


def read_all(client: Client, items: list[list[object]]) -> None:
    words = [word for item in items for word in ("OR", *item)][1:]
    page, found = {"position": 0, "has_more": True}, 0
    while page["has_more"]:
        page = client.ok("EQUERY", "{school}", "AFTER", page["position"], "COUNT", 1000, *words)
        found += len(page["events"])
    assert found == DAYS * len(STUDENTS)


@pytest.mark.slow
def test_a_query_does_not_pay_for_each_item_at_each_event(node: Node) -> None:
    events = [("EVENT", "school", f"T{number}", "", "TAGS", f"student:{number},all") for number in STUDENTS]
    with node.client() as client:
        for day in range(DAYS):
            client.ok("ECOMMIT", "REQUEST", day, *(word for event in events for word in event))
        narrow = least_us(node, partial(read_all, client, [["TAGS", "all"]]))
        ratios = {name: least_us(node, partial(read_all, client, items)) / narrow for name, items in QUERIES.items()}
    assert max(ratios.values()) < 12, ratios


def test_the_leader_decides_many_cheap_conditions_without_a_read_by_netd(node: Node, client: Client, name: str) -> None:
    """Together, the conditions exceed the budget of one search. Each read by netd would take a round trip."""
    first = client.ok("ECOMMIT", "REQUEST", "first", "EVENT", name, "E", "", "TAGS", "other")["position"]
    client.ok("ECOMMIT", "REQUEST", "more", *["EVENT", name, "E", "", "TAGS", "other"] * 20)
    conditions = [("UNLESS", 5, f"{{{name}}}", "AFTER", first, "TAGS", f"student:{number}") for number in STUDENTS]
    reads = node.total("condition_reads_total")
    client.ok("ECOMMIT", "REQUEST", "last", "EVENT", name, "E", "", *(word for each in conditions for word in each))
    assert node.total("condition_reads_total") == reads


def deliver(client: Client, stream: str, consumers: list[str]) -> None:
    """Creates the stream and its group `g`, and delivers one event to each of these consumers in turn."""
    client.ok("ECOMMIT", "REQUEST", stream, *["EVENT", stream, "E", ""] * len(consumers))
    client.ok("XGROUP", "CREATE", stream, "g", 0)
    send_all(client, [["XREADGROUP", "GROUP", "g", name, "COUNT", 1, "STREAMS", stream, ">"] for name in consumers])


@pytest.mark.slow
def test_a_stream_in_full_does_not_pay_for_each_event_at_each_consumer(node: Node) -> None:
    with node.client() as client:
        deliver(client, "many", [f"c{number}" for number in range(3000)])
        consumers = least_us(node, partial(client.ok, "XINFO", "CONSUMERS", "many", "g"))
        assert least_us(node, partial(client.ok, "XINFO", "STREAM", "many", "FULL")) < 15 * consumers


@pytest.mark.parametrize("consumers", [5, 40])
def test_a_stream_in_full_lists_what_xpending_does(client: Client, name: str, consumers: int) -> None:
    """With many consumers, netd sorts the group's list, which lacks the parked events and has the released ones."""
    chance = random.Random(consumers)
    deliver(client, name, [f"c{chance.randrange(consumers)}" for _ in range(120)])
    client.ok("XNACK", name, "g", "FAIL", "IDS", 2, "3-1", "50-1")
    client.ok("XNACK", name, "g", "FATAL", "IDS", 2, "4-1", "60-1")
    client.ok("XGROUP", "CREATECONSUMER", name, "g", "c1-idle")
    for count in 2, 200:
        group = as_dict(as_dict(client.ok("XINFO", "STREAM", name, "FULL", "COUNT", count))["groups"][0])
        listed = client.ok("XPENDING", name, "g", "-", "+", count)
        assert [row[:2] for row in group["pending"]] == [row[:2] for row in listed]
        assert len(group["consumers"]) == len(client.ok("XINFO", "CONSUMERS", name, "g"))
        for consumer in map(as_dict, group["consumers"]):
            listed = client.ok("XPENDING", name, "g", "-", "+", count, consumer["name"])
            assert [(row[0], row[2]) for row in consumer["pending"]] == [(row[0], row[3]) for row in listed]
            assert len(listed) == min(count, consumer["pel-count"])
