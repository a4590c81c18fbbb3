"""Tests in a browser the links from an event to its cause, to its correlated events, and to its transaction.

`node` has an order, a payment that it has caused, and a transfer: one transaction with events in three streams, two of
which share a partition key. Other events lie before and after it."""

import json

import pytest
from browser import log_in, open_event
from support.commits import commit, event
from support.node import wait_for
from support.resp import as_dict

ODD = 'a/b?c=%2C <img src=x> "d"'
TRANSFER = "from-{a}", "to", "fee-{a}", "to"


def fill(client):
    order = as_dict(client.ok("EAPPEND", "order-1", "Placed", "METADATA", json.dumps({"correlation_id": ODD})))
    metadata = {"causation_id": order["event_id"].decode(), "correlation_id": ODD}
    client.ok("EAPPEND", "payment-1", "Paid", "METADATA", json.dumps(metadata))
    client.ok("EAPPEND", "plain", "Noted", "METADATA", '{"causation_id": {"nested": 1}, "correlation_id": null}')
    for events in [event("to"), event("fee-{a}")], list(map(event, TRANSFER)), [event("to")], [event("fee-{a}")]:
        commit(client, *events)


@pytest.fixture(scope="module")
def node(start):
    made = start({})
    with made.client() as client:
        fill(client)
    return made


def shows(page, streams):
    wait_for("the events", lambda: sorted(page.locator(".event .stream").all_text_contents()) == sorted(streams))


def follow(page, stream, label):
    open_event(page, stream).locator(f"dt:text-is('{label}') + dd a").click()


def test_ids_in_metadata_are_links(node, open_page):
    page = open_page(node.url)
    follow(page, "payment-1", "Caused by")
    page.wait_for_selector("h2:text-is('The event with this id') + div .stream:text-is('order-1')")
    link = open_event(page, "order-1").locator("dt:text-is('Correlation') + dd a")
    assert link.inner_text() == ODD
    link.click()
    shows(page, ["order-1", "payment-1"])
    assert not {"Caused by", "Correlation"} & set(open_event(page, "plain").locator("dt").all_text_contents())


def test_a_transaction_has_its_events_of_all_keys(node, open_page):
    page = open_page(node.url)
    follow(page, "from-{a}", "Transaction")
    page.wait_for_selector("p.lead:has-text('stored 4 events')")
    shows(page, TRANSFER)
    assert page.locator(".wrong").count() == 0
    page.evaluate("location.hash = 'transaction/00000000-0000-4000-8000-000000000000'")
    page.wait_for_selector("text=No event has this id")


def test_a_user_sees_only_own_events_of_a_transaction(start, open_page, tmp_path):
    users = tmp_path / "users.acl"
    users.write_text("user reader on >one %R~from-* +@read +@connection\n")
    users.chmod(0o600)
    node = start({"network.password": "right", "network.users_file": users}, password="right")
    with node.client(None) as client:
        client.ok("HELLO", 3, "AUTH", "default", "right")
        commit(client, *map(event, TRANSFER))
    page = open_page(node.url)
    log_in(page, "reader", "one")
    page.wait_for_selector("dialog", state="detached")
    follow(page, "from-{a}", "Transaction")
    page.wait_for_selector("text=Not found: 3 of them. This user has no permission")
    shows(page, ["from-{a}"])
