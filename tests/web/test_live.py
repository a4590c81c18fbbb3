"""Tests the console's screen Live in a browser, which shows the newest 50 stored events and then follows new ones.

Filters by stream, type and tag must be applied by the node, and kept in the page's address. No event may be missed or
shown twice, also across a reconnect. Refusals and hanging buckets must be explained.

A bucket is a shard with its own process, and netd is the node's network process, whose death closes all connections. A
position is an event's number in the global order. `#shell code` is the command line that the page shows as its
equivalent."""

import json
import os
import signal
from collections.abc import Callable

import pytest
from browser import go
from conftest import Console
from support.node import freeze, wait_for
from support.ordered import start_old
from support.resp import Client

EVENTS = ("ItemAdded", "Paid", "Seen")


@pytest.fixture(scope="module")
def shop(start: Callable[..., Console]) -> Console:
    return start({"bucket.count": 2})


def append(client: Client, count: int = 60) -> None:
    for i in range(count):
        client.ok("EAPPEND", f"{('cart', 'order')[i % 2]}-{i % 8}", EVENTS[i % 3], "PAYLOAD", f"number {i}")


def subscribed(client: Client) -> None:
    wait_for("a subscription", lambda: b"subscriptions:1\r\n" in client.ok("INFO", "clients"))


def rows(page: object) -> list[str]:
    return page.locator(".event .payload").all_text_contents()


def test_the_node_chooses(shop: Console, open_page: Callable[..., object]) -> None:
    page = open_page(shop.url)
    go(page, "live")
    page.fill("[placeholder=Stream]", "cart-*")
    page.keyboard.press("Tab")
    # The next field has the focus, though the address has changed.
    page.keyboard.type("Paid, Seen")
    page.keyboard.press("Enter")
    page.wait_for_selector("text=Waiting for events of cart-*, of type Paid or Seen")
    assert page.evaluate("location.hash") == "#live/cart-*?events=Paid%2C+Seen"
    assert page.inner_text("#shell code").endswith(" tail 'cart-*' --event Paid --event Seen -n 50")
    with shop.client() as client:
        subscribed(client)
        append(client)
        wanted = [f"number {i}" for i in range(58, -1, -2) if i % 3]
        wait_for("all that is wanted", lambda: rows(page) == wanted)
        page.wait_for_selector(f"text={len(wanted)} shown of {len(wanted)} since")
        page.wait_for_selector("text=Others skipped up to")
        page.fill("[placeholder=Text]", "number 4")
        assert page.evaluate("location.hash").endswith("&text=number+4")
        page.reload()
        subscribed(client)
        assert [page.input_value(f"[placeholder='{name}']") for name in ("Stream", "Event types", "Text")] == [
            "cart-*", "Paid, Seen", "number 4"]
        append(client)
        wait_for("only what has the text, of both times", lambda: sorted(rows(page)) == sorted([
            "number 4", "number 40", "number 44", "number 46"] * 2))
    page.go_back()


@pytest.mark.parametrize("stream", ["", "lesson-1"])
def test_by_tags(start: Callable[..., Console], open_page: Callable[..., object], stream: str) -> None:
    def enrol(when: str) -> None:
        for lesson, tags in (1, "course:1,student:7"), (1, "course:1"), (2, "course:1,student:7"), (1, "student:8"):
            client.ok("EAPPEND", f"lesson-{lesson}", "Enrolled", "PAYLOAD", f"{when} {lesson} {tags}", "TAGS", tags)

    with start({"bucket.count": 2}) as node, node.client() as client:
        enrol("before")
        page = open_page(node.url)
        go(page, f"live/{stream}")
        page.fill("[placeholder=Tags]", "student:7, course:1")
        page.keyboard.press("Enter")
        lessons = [1] if stream else [2, 1]
        wanted = [f"{when} {lesson} course:1,student:7" for when in ("after", "before") for lesson in lessons]
        wait_for("the stored ones", lambda: rows(page) == wanted[len(lessons):])
        assert "--tag student:7,course:1 " in page.inner_text("#shell code")
        enrol("after")
        wait_for("the new ones too", lambda: rows(page) == wanted)


def test_the_fields_follow_the_history(shop: Console, open_page: Callable[..., object]) -> None:
    page = open_page(shop.url)
    go(page, "live")
    page.fill("[placeholder=Stream]", "cart-*")
    page.keyboard.press("Tab")
    for step, text in (page.go_back, ""), (page.go_forward, "cart-*"):
        step()
        wait_for("the field", lambda text=text: page.input_value("[placeholder=Stream]") == text)


def test_begins_with_the_newest_of_all_streams(start: Callable[..., Console], open_page: Callable[..., object]) -> None:
    """Events go on coming while the page begins: none is missed, and none is shown twice."""
    node = start()
    with node.client() as client:
        client.pipeline(
            [("EAPPEND", f"s-{i}", "Old", "TIMESTAMP", i + 1, "PAYLOAD", f"number {i}") for i in range(200)]
        )
        page = open_page(node.url)
        go(page, "live")
        wait_for("the newest 50", lambda: rows(page) == [f"number {i}" for i in range(199, 149, -1)])
        page.reload(wait_until="commit")
        end = 200
        while end < 240 or page.locator(".event").count() == 0:
            client.ok("EAPPEND", "s-0", "New", "PAYLOAD", f"number {end}")
            page.evaluate("0")
            end += 1
        wait_for("the last one", lambda: len(rows(page)) >= 50 and rows(page)[0] == f"number {end - 1}")
    shown = rows(page)
    assert shown == [f"number {end - 1 - i}" for i in range(len(shown))]


def test_in_the_global_order(start: Callable[..., Console], open_page: Callable[..., object]) -> None:
    """The timestamps run against the order. What is stored while the page has no connection must not be missed."""
    def store(numbers: range) -> None:
        with node.client() as client:
            client.pipeline([("EAPPEND", f"s-{i}", "E", "TIMESTAMP", 1000 - i, "PAYLOAD", i) for i in numbers])
        wait_for("the newest first", lambda: rows(page) == [str(i) for i in range(numbers[-1], 9, -1)])

    node = start()
    with node.client() as client:
        replies = client.pipeline([("EAPPEND", f"s-{i}", "E", "TIMESTAMP", 1000 - i, "PAYLOAD", i) for i in range(60)])
    page = open_page(node.url)
    go(page, "live")
    wait_for("the stored ones", lambda: rows(page) == [str(i) for i in range(59, 9, -1)])
    page.click(".event summary")
    page.wait_for_selector(f"dd:text-is('{replies[-1][b'position'].decode()}')")
    store(range(60, 100))
    node.wait_child_replaced("netd", node.kill_child("netd"))
    node.wait_ready()
    store(range(100, 140))


def test_a_store_whose_events_have_no_positions(start: Callable[..., Console],
                                                open_page: Callable[..., object]) -> None:
    """`start_old` opens a store of version 0.2.0. Its events come before the new ones in the global order."""
    node = start_old(start)
    page = open_page(node.url)
    go(page, "streams/$all")
    page.wait_for_selector(".event")
    go(page, "live/cart-*?events=Paid")
    page.wait_for_selector("text=Waiting for events of cart-*")
    with node.client() as client:
        append(client)
        page.wait_for_selector("text=10 shown of 10 since")


def test_events_of_one_stream(shop: Console, open_page: Callable[..., object]) -> None:
    """Stored events are shown too. An event type with a * in it is matched by the page, not by the node."""
    with shop.client() as client:
        for i in range(9):
            client.ok("EAPPEND", "told/one?", EVENTS[i % 3], "PAYLOAD", f"number {i}")
        page = open_page(shop.url)
        go(page, "live/told%2Fone%3F?events=Seen")
        wait_for("the stored ones", lambda: rows(page) == ["number 8", "number 5", "number 2"])
        assert page.inner_text("#shell code").endswith(" tail 'told/one\\?' --event Seen -n 50")
        page.fill("[placeholder='Event types']", "*a*, see*")
        page.keyboard.press("Enter")
        wait_for("all that fit", lambda: len(rows(page)) == 9)


def test_what_is_typed_is_text(shop: Console, open_page: Callable[..., object]) -> None:
    page = open_page(shop.url)
    page.on("dialog", lambda dialog: pytest.fail(f"a name ran: {dialog.message}"))
    go(page, "live/%3Cimg src=x onerror=alert(1)%3E*?events=%3Cb%3E")
    page.wait_for_selector("text=Waiting for events of <img src=x onerror=alert(1)>*, of type <b>")
    assert page.locator("main img, main b").count() == 0


def test_why_the_node_refuses(shop: Console, open_page: Callable[..., object]) -> None:
    """The page shows a refusal that passes, which is faked here, and that of a bad pattern."""
    page = open_page(shop.url)
    answer = {"error": "TRYAGAIN no reply"}
    page.route("**/api/run", lambda route: route.fulfill(content_type="application/json", body=json.dumps(answer)))
    go(page, "live/cart-*")
    page.wait_for_selector("text=Not yet: no reply. Trying again …")
    page.unroute("**/api/run")
    page.wait_for_selector("text=Not yet", state="detached")
    page.fill("[placeholder=Stream]", "x" * 300 + "*")
    page.keyboard.press("Enter")
    page.wait_for_selector("text=MATCH pattern must be between 1 and 256 bytes")


def test_a_bucket_that_hangs_is_named(start: Callable[..., Console], open_page: Callable[..., object]) -> None:
    """One walk goes through all buckets, so the list of streams waits for each."""
    node = start({"bucket.count": 2})
    with node.client() as client:
        append(client, 8)
    page = open_page(node.url)
    page.wait_for_selector("text=All is well.")
    pid = node.child(1)
    freeze(pid)
    try:
        go(page, "streams")
        page.wait_for_selector("text=Not all streams can be listed: bucket 1 isn't responding. Trying again …")
    finally:
        os.kill(pid, signal.SIGCONT)
    page.wait_for_selector(".names .row")
