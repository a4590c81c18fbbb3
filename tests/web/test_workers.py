"""Tests in a browser what the console shows of a group's settings and delays, of scheduled events, and of retention.

In `shop`, the group billing has three pending events, two of which wait after a failure. The group senders has got six
mails: two are acknowledged and deleted, one is parked, and three are pending. Two schedules wait, for 2.5 and 5 hours.
`check_screen` checks a screen's accessibility and width."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from browser import LOOKS, check_screen, go, table_rows
from support.groups import Group
from support.node import Node


@pytest.fixture(scope="module")
def shop(start: Callable[..., Node]) -> Iterator[Node]:
    with start({"deletion.streams": "*"}) as node:
        with node.client() as client:
            settings = "LEASE", 3600000, "MAXDELIVERIES", 3, "BACKOFF", 600000, 7200000, "ORDER", "STREAM"
            client.ok("XGROUP", "CREATE", "$all", "billing", 0, *settings, "MATCH", "order-*", "MATCH", "<b>refund-*")
            client.pipeline([("EAPPEND", f"order-{number}", "OrderPaid") for number in range(3)])
            billing = Group(client, "$all", "billing")
            billing.nack("FAIL", *[id for id, _ in billing.read_all("worker-1")][1:])
            client.pipeline([("EAPPEND", "mails", "MailOrdered", "PAYLOAD", "to ann")] * 6)
            client.ok("XGROUP", "CREATE", "mails", "senders", 0, "MAXDELIVERIES", 1)
            senders = Group(client, "mails", "senders")
            senders.read("mailer")
            senders.nack("FAIL", "5-1")
            client.ok("XACKDEL", "mails", "senders", "IDS", 2, "0-1", "2-1")
            client.ok("XCFGSET", "mails", "MAXLEN", 1000, "MAXAGE", 86400, "ACKED")
            client.ok("XCFGSET", "order-1", "MAXLEN", 1)
            client.ok("XCFGSET", "order-1", "PERSIST")
            for order, hours in (17, 2.5), (18, 5):
                event = "event_name", "PaymentOverdue", "payload", '{"amount":12.5}', "delay", int(hours * 3600000)
                client.ok("XADD", f"deadline-{order}", "*", *event)
        yield node


def settings_of(page: Any) -> list[str]:
    """Returns a group's order, lease, limit of deliveries, backoff and filter, as the page shows them."""
    page.wait_for_selector(".settings")
    return page.locator(".settings dd").all_inner_texts()


@LOOKS
def test_groups(shop: Node, open_page: Callable[..., Any], tmp_path: Path, scheme: str, width: int) -> None:
    page = open_page(shop.url, width, 1000, color_scheme=scheme, reduced_motion="reduce")
    go(page, "groups")
    page.wait_for_selector("th:text('Delayed')")
    # The columns are the group, its key, its lag, and its pending, delayed and parked events.
    assert [row[:6] for row in table_rows(page)] == [
        ["senders", "mails", "0", "3", "0", "1"],
        ["billing", "$all", "0", "3", "2", "0"],
    ]
    check_screen(page, tmp_path / "groups.png")
    page.click("a >> text=billing")
    backoff, words = "10 minutes, doubling up to 2 hours", "MATCH order-* MATCH <b>refund-*"
    assert settings_of(page) == ["per stream", "1 hour", "3", backoff, words]
    with shop.client() as client:
        delayed = [held.id for held in Group(client, "$all", "billing").pending() if not held.consumer]
    assert len(delayed) == 2
    assert [(id, stream[:6], *rest) for id, stream, *rest in table_rows(page)[:-1]] == [
        (id, "order-", "OrderPaid", "1") for id in delayed
    ]
    check_screen(page, tmp_path / "billing.png")
    go(page, "groups/mails%20senders")
    page.wait_for_selector(".parked summary:has-text('MailOrdered') .version:text-is('5')")
    assert settings_of(page) == ["none", "none", "1", "none", "none"]
    assert "They block no other event" in page.inner_text("main") and "Delayed" not in page.inner_text("main")
    check_screen(page, tmp_path / "senders.png")


@LOOKS
def test_schedules(shop: Node, open_page: Callable[..., Any], tmp_path: Path, scheme: str, width: int) -> None:
    page = open_page(shop.url, width, 1000, color_scheme=scheme, reduced_motion="reduce")
    page.wait_for_selector("text=2 waiting")
    check_screen(page, tmp_path / "overview.png")
    page.click("text=2 waiting")
    page.wait_for_selector("text=2 events wait. The next is due in 2 hours")
    go(page, "streams/deadline-17")
    page.click("summary:has-text('PaymentOverdue due')")
    page.wait_for_selector("dd:has-text('PaymentOverdue, if this is then the last event')")
    check_screen(page, tmp_path / "scheduled.png")


def test_the_link_to_the_schedules(shop: Node, open_page: Callable[..., Any], tmp_path: Path) -> None:
    page = open_page(shop.url, reduced_motion="reduce")
    go(page, "groups")
    page.click("text=The latest schedules")
    page.wait_for_selector("summary:has-text('deadline-18'):has-text('PaymentOverdue due')")
    check_screen(page, tmp_path / "schedules.png")


def test_deletions(shop: Node, open_page: Callable[..., Any], tmp_path: Path) -> None:
    page = open_page(shop.url, reduced_motion="reduce")
    go(page, "deletions")
    page.wait_for_selector("tbody tr >> nth=3")
    assert sorted(row.replace("\n", "").split("\t")[:2] for row in page.locator("tbody tr").all_inner_texts()) == [
        ["mails", "Erased all before version 1, and version 2"],
        ["mails", "Retention set: at most 1,000 events and 86,400 seconds, and all that groups need"],
        ["order-1", "Retention removed"],
        ["order-1", "Retention set: at most 1 event"],
    ]
    check_screen(page, tmp_path / "deletions.png")
