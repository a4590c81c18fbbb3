"""Tests that Python's library recognises stored markers, and writes none.

A marker is the event by which the library's version 0.3.0 recorded a command without a scope. `store_with_marker` sends
the request that this version sent. `decide(f)` calls f with a view, and appends its events unless what it has read has
changed. The user "wide" may use all streams, and "shop" no marker without a test's `name` in it. `lossy` is a proxy
that records commands, and can reply in the node's place. VECTORS is the test data that all libraries share."""

import uuid

import pytest
import shop
from driven import Driven
from sierradb import Client, NewEvent, Query
from vectors import VECTORS


@pytest.fixture(params=[Client, pytest.param(Driven, marks=pytest.mark.slow)], ids=["blocking", "asyncio"])
def library(request):
    return request.param


@pytest.fixture
def wide(connect, store):
    return connect(*store.urls("wide"))


def store_with_marker(db: Client, stream: str, marker: str) -> int:
    """Stores a command's event together with its marker, and returns the position of the last of them."""
    [reply] = db.execute(["ECOMMIT", "REQUEST", uuid.uuid4().hex[:24], "EXPECT", marker, "empty",
                          "EVENT", stream, "Paid", "", "EVENT", marker, "CommandHandled", ""])
    return int(reply[5])


@pytest.mark.parametrize("id, marker", VECTORS["python_markers"].items())
@pytest.mark.parametrize("first", ["the scope", "another key", "a query", "nothing"])
def test_a_stored_marker_makes_a_repeat(wide, name, first, id, marker):
    """The marker has the partition key of the first read. A repeat has the first reply's position, also if the function
    would now refuse."""
    source, tag = {"the scope": (name, f"{{{name}}}"), "another key": (f"{name}-rules", f"{{{name}-rules}}"),
                   "a query": (Query(f"{name}-q", elsewhere=True), f"{{{name}-q}}"), "nothing": (None, "")}[first]
    if not tag:
        id, marker = name, f"command-{name}"
    position = store_with_marker(wide, name, marker + tag)
    wide.append(NewEvent(name, "Later"))

    def pay(view):
        if source:
            view.read(source)
        return NewEvent(name, "Paid")

    def refuse(view):
        pay(view)
        raise shop.Refusal

    for function in pay, refuse:
        repeat = wide.decide(function, id, scope=name)
        assert (repeat.is_repeat, repeat.position) == (True, position)
    assert not wide.decide(pay, f"another {name}", scope=name).is_repeat
    assert [event.type for event in wide.read(name)] == ["Paid", "Later", "Paid"]


def test_the_scope_s_marker_counts_whatever_is_read_first(wide, name):
    store_with_marker(wide, name, f"command-form{{{name}}}")
    assert wide.decide(lambda view: view.read(f"{name}-rules") or NewEvent(name, "Paid"), "form", scope=name).is_repeat


def test_no_marker_is_written(wide, name):
    begin = wide.append(NewEvent(name, "Opened")).position
    wide.decide(lambda view: view.read(name) and NewEvent(name, "Paid"), "first", scope=name)
    wide.decide(lambda view: NewEvent(name, "Paid"), "second", scope=name)
    assert [event.stream for event in wide.read("$all", begin) if "command-" in event.stream] == []


def test_a_user_without_permission_for_markers_asks_only_once(connect, lossy, name):
    (proxy, url), order = lossy, f"order-{name[1:]}"
    client = connect(url, routes=False)
    for id in "first", "second":
        assert not client.decide(lambda view: NewEvent(order, "Paid"), id, scope=order).is_repeat
    assert [command for command in proxy.commands if command in ("ESVER", "ECOMMIT")] == ["ESVER", *["ECOMMIT"] * 3]


def test_a_refused_marker_turns_off_no_check_in_another_category(connect, lossy, name):
    """The proxy refuses the cart's first commit, as for a user whose pattern has only the orders' markers."""
    proxy, url = lossy
    client, order, cart = connect(url.replace("shop:", "wide:"), routes=False), f"order-{name}", f"cart-{name}"
    store_with_marker(client, order, f"command-form{{{order}}}")
    proxy.replies = {"ECOMMIT": [b"-NOPERM by the proxy\r\n"]}
    client.decide(lambda view: view.read(cart) or NewEvent(cart, "Filled"), "other", scope=cart)
    assert client.decide(lambda view: view.read(order) and NewEvent(order, "Paid"), "form", scope=order).is_repeat
