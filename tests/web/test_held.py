"""Tests in a browser that the console lists a transaction over several keys while it is undecided and locks its keys.

`held_transfer` keeps a transfer open that locks SOURCE in bucket 0, and is decided by bucket 1. Afterwards the row must
go, and the stored event must show its transaction's size."""

from browser import findings, go
from support.command_line import json_lines
from support.held import SOURCE, held_transfer


def test_a_held_transaction(start, open_page, tmp_path):
    with start({"bucket.count": 2}) as node:
        page = open_page(node.url)
        with held_transfer(node):
            row = page.locator(".holds tbody tr")
            row.wait_for()
            assert row.inner_text().split()[-3:] == ["0", "1", SOURCE]
            [hold] = json_lines(node, "transactions")
            assert row.inner_text().split()[0] == hold["transaction_id"]
            page.wait_for_selector(".holds >> text=Bucket 1 didn't reply, so its holds aren't listed.")
            page.screenshot(path=tmp_path / "held.png")
            assert findings(page, None) == []
        row.wait_for(state="detached")
        go(page, f"streams/{SOURCE}")
        page.locator("details.event summary").first.click()
        page.wait_for_selector("dd:has-text(', 2 events')")


def test_a_list_that_is_unknown_does_not_look_empty(start, open_page):
    """The replies are replaced, because the supervisor soon restarts a bucket that really is silent."""
    lists = [{"error": "TRYAGAIN no reply"}]

    def add_problem(route):
        reply = route.fetch().json()
        reply["cluster"]["problems"] = ["bucket 1 doesn't answer"]
        route.fulfill(json=reply)

    def replace_list(route):
        if route.request.post_data_json[0] == "ETRANSACTIONS":
            route.fulfill(json=lists[-1])
        else:
            route.fallback()

    with start({"bucket.count": 2}) as node:
        page = open_page(node.url)
        page.route("**/api/run", replace_list)
        page.route("**/api/watch", add_problem)
        page.wait_for_selector(".holds >> text=They can't be listed now: TRYAGAIN no reply")
        lists.append(["transactions", [], "total", 0, "unreachable", [1]])
        page.wait_for_selector(".holds >> text=Bucket 1 didn't reply, so its holds aren't listed.")
        assert page.locator(".holds table").count() == 0
        assert findings(page, None) == []
        page.unroute_all(behavior="wait")
        page.locator(".holds").wait_for(state="detached")
