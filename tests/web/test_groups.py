"""Tests the console's screen Groups in a browser: what it shows of consumer groups that are stuck, and its buttons.

A parked event is one that its group has given up on, and it blocks the later events of its order. `findings` lists
violations of accessibility.

`$ce-order` has the events of the streams `order-*`, and `$all` all events. `park_orders` parks an event OrderPaid of
each given order, with minus its number as the amount, and appends OrderShipped behind it."""

import os
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from browser import findings, go, log_in, table_rows
from sample_events import park_orders
from support.groups import PARKED, Group
from support.node import Node, build_dir, wait_for
from support.resp import Client

BILLING = "groups/%24ce-order%20billing"


def fill(client: Client) -> list[str]:
    """Makes three groups, and returns the ids of the parked events.

    billing has 3 parked events, 3 behind them, and 1 pending. senders has read 10 of 1,200 mails. search-index has read
    none of all 1,207 events."""
    billing = Group(client, "$ce-order", "billing").create()
    Group(client, "$all", "search-index").create()
    parked = park_orders(billing, 17, 18, 19)
    client.ok("EAPPEND", "order-20", "OrderPlaced")
    billing.read("worker-2")
    client.pipeline([("XADD", "mails", "*", "to", "ann@example.org")] * 1200)
    mails = Group(client, "mails", "senders").create()
    mails.read("mailer", "COUNT", 10)
    assert billing.read("worker-1") == []
    return parked


@pytest.fixture(scope="module")
def shop(start: Callable[..., Node]) -> Iterator[Node]:
    with start({"groups.lease_ms": 3600000}) as node:
        with node.client() as client:
            fill(client)
        yield node


@pytest.mark.parametrize("scheme, width", [("light", 1280), ("dark", 1280), ("light", 390)])
def test_what_is_shown(shop: Node, open_page: Callable[..., Any], scheme: str, width: int) -> None:
    def check(name: str) -> None:
        assert findings(page, None if width > 390 else ["scrollable-region-focusable"]) == [], name
        assert page.evaluate("document.documentElement.scrollWidth <= innerWidth"), f"{name} is too wide"

    page = open_page(shop.url, width, color_scheme=scheme, reduced_motion="reduce")
    go(page, "groups")
    page.wait_for_selector("text=1 group has parked events")
    # The columns are the group, its key, its lag, its pending and its parked events, and last its consumers.
    assert [row[:5] + row[-1:] for row in table_rows(page)] == [
        ["billing", "$ce-order", "3", "1", "3", "2"],
        ["search-index", "$all", "1,207", "0", "0", "0"],
        ["senders", "mails", "1,190", "10", "0", "1"],
    ]
    check("groups")
    page.click("text=billing")
    page.wait_for_selector(".parked")
    assert sorted(page.locator(".parked .stream").all_inner_texts()) == ["order-17", "order-18", "order-19"]
    assert [row[:2] for row in table_rows(page)] == [["worker-2", "1"], ["worker-1", "0"]]
    page.click(".parked summary >> text=order-17")
    page.wait_for_selector(".inside >> text=-17")
    check("group")


def test_same_from_a_shell(shop: Node, open_page: Callable[..., Any]) -> None:
    """Each screen shows a command line that gives the same facts, which must work."""
    page = open_page(shop.url)
    page.wait_for_selector("text=The group billing on $ce-order has 3 parked events")
    path = os.path.join(build_dir(), "supervisor") + ":" + os.environ["PATH"]
    for screen, text in ("groups", "name=billing"), (BILLING, PARKED):
        go(page, screen)
        line = page.inner_text("#shell code")
        assert text in subprocess.run(["sh", "-c", line], env={"PATH": path}, capture_output=True, text=True).stdout


def test_parked_events_are_tried_again_or_skipped(start: Callable[..., Node], open_page: Callable[..., Any]) -> None:
    def still_parked(*wanted: str) -> None:
        wait_for("the page shows it", lambda: page.locator(".parked").count() == len(wanted))
        assert {held.id for held in group.pending(PARKED)} == set(wanted)

    with start() as node, node.client() as client:
        page = open_page(node.url)
        go(page, "groups")
        page.wait_for_selector("text=There are no groups yet")
        group = Group(client, "$ce-order", "billing").create()
        page.click("a >> text=billing")
        page.wait_for_selector("text=No consumer has been active")
        first, second, *others = park_orders(group, 1, 2, 3, 4)
        still_parked(first, second, *others)
        page.click(".parked summary >> text=order-3")

        page.click(f"[aria-label='Retry: {first}']")
        still_parked(second, *others)
        assert [fields["event_name"] for _, fields in group.read("c")] == [b"OrderPaid", b"OrderShipped"]
        assert page.is_visible(".inside >> text=-3"), "what was open stays open"

        for answer, left in ("dismiss", [second, *others]), ("accept", others):
            page.once("dialog", lambda dialog, answer=answer: getattr(dialog, answer)())
            page.click(f"[aria-label='Skip: {second}']")
            still_parked(*left)
        assert [fields["event_name"] for _, fields in group.read("c")] == [b"OrderShipped"]

        page.click("text=Retry all")
        still_parked()
        client.ok("XGROUP", "DESTROY", group.key, group.name)
        page.wait_for_selector("text=There is no such group.")


@pytest.mark.parametrize("key", ["$ce-order", "order-1"])
def test_a_group_is_rewound_and_deleted(start: Callable[..., Node], open_page: Callable[..., Any], key: str) -> None:
    def rewind(to: str, moment: str | None = None, answer: str = "accept") -> None:
        page.select_option(".changes select", to)
        if moment:
            page.fill(".changes input", moment)
        page.once("dialog", lambda dialog: getattr(dialog, answer)())
        page.click("button:text-is('Rewind')")

    def delivered(where: str) -> list[bytes]:
        page.wait_for_selector(f"text=The group continues at {where}.")
        events = group.read("c")
        for id, _ in events:
            client.ok("XACK", key, "billing", id)
        return [fields["event_name"] for _, fields in events]

    with start() as node, node.client() as client:
        second = client.ok("EAPPEND", "order-1", "Placed")["timestamp"] // 1000 + 1
        wait_for("the next second", lambda: time.time() > second)
        client.ok("EAPPEND", "order-1", "Paid")
        client.ok("XGROUP", "CREATE", key, "billing", "$")
        group = Group(client, key, "billing")
        page = open_page(node.url, timezone_id="UTC")
        go(page, "groups")
        page.click("a >> text=billing")
        rewind("first", answer="dismiss")
        assert group.read("c") == []
        rewind("first")
        assert delivered("the first event") == [b"Placed", b"Paid"]
        moment = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(second)).removesuffix(":00")
        rewind("time", moment)
        assert delivered(moment.replace("T", " ")) == [b"Paid"]
        rewind("time", "1970-01-01T00:00:05")
        assert delivered("1970-01-01 00:00:05") == [b"Placed", b"Paid"]
        client.ok("EAPPEND", "order-1", "Shipped")
        rewind("end")
        assert delivered("new events only") == []

        page.once("dialog", lambda dialog: dialog.accept())
        page.click("text=Delete group")
        page.wait_for_selector("text=There are no groups yet")
        assert client.ok("XLEN", "order-1") == 3


def test_names_stay_text(start: Callable[..., Node], open_page: Callable[..., Any]) -> None:
    name, consumer = "<img src=x onerror=alert(1)> a/b,c=%41\n#é" + "w" * 200, "<b>\u202eann</b>"
    with start() as node, node.client() as client:
        group = Group(client, f"$partition-{client.ok('EAPPEND', 's', 'Made')['partition_id']}", name).create()
        group.nack("FATAL", group.read(consumer)[0][0])
        client.ok("XGROUP", "CREATE", "s", b"\xff", 0)
        page = open_page(node.url, 390)
        go(page, "groups")
        page.click("text=<img src=x")
        page.wait_for_selector(".parked >> text=Made")
        assert page.inner_text("h1") == name.replace("\n", "\\n") and table_rows(page)[0][0] == "<b>\\u202eann</b>"
        assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
        page.click("button:text-is('Retry')")
        wait_for("it is tried again", lambda: group.read("c"))

        client.pipeline(("XGROUP", "CREATE", "s", f"{number:0200}", 0) for number in range(600))
        go(page, "groups")
        page.wait_for_selector("text=These are the first 500 of 602.")
        page.click("text=Show more")
        page.wait_for_selector(f"text={599:0200}")
        assert page.locator("tbody tr").count() == 602


def test_a_user_who_may_only_look(start: Callable[..., Node], open_page: Callable[..., Any], tmp_path: Any) -> None:
    users = tmp_path / "users.acl"
    users.write_text("user reader on >one %R~$ce-order +@all\n")
    users.chmod(0o600)
    with start({"network.password": "right", "network.users_file": users}, password="right") as node:
        with node.client(None) as client:
            client.ok("AUTH", "right")
            client.ok("HELLO", 3)
            first, *_ = fill(client)
        page = open_page(node.url)
        log_in(page, "reader", "one")
        page.wait_for_selector("dialog", state="detached")
        go(page, "groups")
        page.wait_for_selector("text=billing")
        assert len(table_rows(page)) == 1
        page.click("text=billing")
        page.click(f"[aria-label='Retry: {first}']")
        page.wait_for_selector("text=It requires +xnack and %W~$ce-order")
        page.once("dialog", lambda dialog: dialog.accept())
        page.click("text=Delete group")
        page.wait_for_selector("text=It requires +xgroup and %W~$ce-order")
        assert "OrderPaid" not in page.inner_text("main"), "the event itself takes the right to its partition"
        go(page, "groups/mails%20senders")
        page.wait_for_selector("text=%R~mails")


def test_a_group_at_its_limit(start: Callable[..., Node], open_page: Callable[..., Any]) -> None:
    with start({"bucket.count": 1, "groups.max_pending": 2}) as node, node.client() as client:
        billing = Group(client, "$ce-order", "billing").create()
        client.pipeline([("EAPPEND", "order-1", "OrderPaid")] * 3)
        given = [id for id, _ in billing.read_all("hung")]
        page = open_page(node.url)
        page.wait_for_selector("li:has-text('the group billing on $ce-order delivers no new events')")
        go(page, "groups")
        page.wait_for_selector("text=billing delivers no new events, because too many are pending.")
        billing.ack(*given)
        page.wait_for_selector("tbody .sign.good")
