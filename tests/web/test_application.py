"""Tests in a browser what the console shows of an application: its projections' lag, its schedules, the reasons of
failed events, a category's events, and the traffic of other nodes.

A projection is a reader that names itself by READER. In `bank`, "balances" has read to the store's end, and the one
named MARKUP began at 0. A schedule is an event with a delay. XNACK with FATAL parks an event as a dead letter.
`$ce-account` has the 60 events of the streams `account-*`. LOOKS runs a test in a wide and a narrow window, and
`check_screen` checks accessibility and width."""

import contextlib
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest
from browser import LOOKS, check_screen, go
from conftest import next_port
from support.loopback import PASSWORD, Ports, loopback_cluster
from support.node import wait_for

MARKUP = "<img src=x onerror=alert(1)>"


@pytest.fixture(scope="module")
def bank(start):
    with start() as node, node.client() as client:
        for number in range(60):
            client.ok("EAPPEND", f"account-{number % 7}", "Deposited", "PAYLOAD", f'{{"amount":{number}}}')
        client.ok("EAPPEND", "mail-1", "MailOrdered")
        for hours in 5, 2, 9:
            client.ok("XADD", f"deadline-{hours}", "*", "event_name", "Overdue", "delay", hours * 3_600_000)
        client.ok("XGROUP", "CREATE", "mail-1", "senders", 0, "MAXDELIVERIES", 3)
        client.ok("XREADGROUP", "GROUP", "senders", "worker", "STREAMS", "mail-1", ">")
        client.ok("XNACK", "mail-1", "senders", "FATAL", "IDS", 1, "0-1", "REASON", f"KeyError: {MARKUP}")
        client.ok("ESCAN", "$ce-account", "-", "+", "AFTER", 0, "READER", MARKUP)
        with following(client, "balances"):
            yield node


@contextlib.contextmanager
def following(client, name):
    """Keeps a reader at the store's end asking, because a silent one counts as lagging."""
    words, is_over = ("ESCAN", "$ce-account", "-", "+", "AFTER", client.ok("EPOSITION"), "READER", name), Event()

    def follow():
        while not is_over.is_set():
            client.ok(*words, "BLOCK", 500)

    client.ok(*words)
    with ThreadPoolExecutor() as threads:
        ended = threads.submit(follow)
        try:
            yield
        finally:
            is_over.set()
        ended.result()


def column(page, section, number):
    page.wait_for_selector(f".{section} tbody tr >> nth=1")
    return page.locator(f".{section} tbody tr > :nth-child({number})").all_inner_texts()


@LOOKS
def test_projections_schedules_and_reasons(bank, open_page, tmp_path, scheme, width):
    page = open_page(bank.url, width, 1000, color_scheme=scheme, reduced_motion="reduce")
    page.click("dt:text('Projection lag') + dd a")
    lags = dict(zip(column(page, "projections", 1), column(page, "projections", 2)))
    assert lags["balances"] == "none" != lags[MARKUP]
    assert column(page, "schedules", 1) == ["deadline-2", "deadline-5", "deadline-9"]
    check_screen(page, tmp_path / "projections.png")
    page.click("a:text('senders')")
    assert page.inner_text(".reason") == f"KeyError: {MARKUP}"
    check_screen(page, tmp_path / "reason.png")


@LOOKS
def test_a_category_and_all(bank, open_page, tmp_path, scheme, width):
    page = open_page(bank.url, width, color_scheme=scheme, reduced_motion="reduce")
    go(page, "streams")
    page.click("a:text('$ce-account')")
    assert '59' in page.inner_text("summary .payload >> nth=0")
    check_screen(page, tmp_path / "category.png")
    page.click("text=Older events")
    page.wait_for_selector("summary >> nth=59")
    assert page.locator("summary .stream").all_inner_texts() == [f"account-{n % 7}" for n in reversed(range(60))]
    go(page, "streams/$all")
    page.wait_for_selector("summary:has-text('deadline-9')")
    go(page, "streams/$ce-nothing")
    page.wait_for_selector("text=There are no such events.")


@pytest.mark.slow
def test_the_traffic_of_other_nodes(open_page, tmp_path_factory, tmp_path):
    with loopback_cluster(tmp_path_factory.mktemp("c"), Ports.take(next_port)) as cluster:
        cluster.start()
        page = open_page(f"http://{cluster.nodes[0].listen}:{cluster.nodes[0].ports.http}/", reduced_motion="reduce")
        page.fill("input[name=password]", PASSWORD)
        page.click("button:text('Log in')")
        client = cluster.nodes[2].client()

        def is_shown():
            client.ok("EAPPEND", "account-1", "Deposited")
            client.ok("ESCAN", "$all", "-", "+", "AFTER", 0, "COUNT", 3, "READER", "balances")
            rates = page.locator(".station:not(.store) .big").all_inner_texts()[:2]
            return rates and not {"0", "–"} & set(rates) and all(
                page.locator(f"dt:has-text('{name}')").count() for name in ("Commit latency", "Projection lag"))

        wait_for("the first node shows what the third does", is_shown)
        check_screen(page, tmp_path / "cluster.png")
