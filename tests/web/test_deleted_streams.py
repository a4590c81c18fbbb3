"""Tests in a browser what the console shows of erased events, and of deleted and trimmed streams.

Four streams begin with five events each. Then person-8 has two erased, sensor-3 is trimmed to two, and person-70 is
deleted. person-7, a prefix of that name, stays untouched.

An erased event loses its content, but still counts, whereas trimmed ones are gone. An entry's id is VERSION-1.
"default" is the user who has deleted. `findings` lists violations of accessibility."""

import pytest
from browser import findings, go


@pytest.fixture(scope="module")
def node(start):
    with start({"deletion.streams": "*"}) as made, made.client() as client:
        for stream in ("person-7", "person-70", "person-8", "sensor-3"):
            client.pipeline([("XADD", stream, "*", "event_name", "Changed")] * 5)
        client.ok("XDEL", "person-8", "1-1", "3-1")
        client.ok("XTRIM", "sensor-3", "MAXLEN", 2)
        client.ok("DEL", "person-70")
        yield made


def test_the_list_counts_what_is_left(node, open_page):
    page = open_page(node.url)
    go(page, "streams")
    page.wait_for_selector(".names .row:has-text('sensor-3') >> text=2 events left")
    page.wait_for_selector(".names .row:has-text('person-8') >> text=5 events ·")
    go(page, "find/sensor-3")
    page.wait_for_selector(".exact >> text=2 events left")


def test_a_deleted_stream_says_so(node, open_page):
    page = open_page(node.url)
    go(page, "streams/person-70")
    page.wait_for_selector("text=This stream was deleted by default")
    page.click("text=Its deletions")
    page.wait_for_selector("h1:text('Deletions in person-70')")
    page.wait_for_selector("text=Deleted: erased all before version 5")
    go(page, "deletions/person-7")
    page.wait_for_selector("text=There is no deletion that you may see.")


@pytest.mark.parametrize("width", [1280, 390])
def test_all_deletions(node, open_page, width):
    page = open_page(node.url, width, reduced_motion="reduce")
    go(page, "streams")
    page.click("text=Deleted and trimmed streams")
    page.wait_for_selector("tbody tr >> nth=2")
    rows = page.locator("tbody tr").all_inner_texts()
    assert sorted(row.replace("\n", "").split("\t")[:3] for row in rows) == [
        ["person-70", "Deleted: erased all before version 5", "default"],
        ["person-8", "Erased versions 1, 3", "default"],
        ["sensor-3", "Trimmed: starts at version 3", "default"],
    ]
    assert findings(page, None if width > 390 else ["scrollable-region-focusable"]) == []
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
