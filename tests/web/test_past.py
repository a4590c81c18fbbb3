"""Tests in a browser the console's views of stored history: the search, the latest streams, a stream's merged state at
each version, event types, and the metrics of past days. It also tests saving a payload and appending an event."""

import datetime
import json
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from browser import CLIPBOARD_ACCESS, findings, go, open_event
from conftest import Console
from sample_events import append
from support import ids, past
from support.node import wait_for

Page = Any
HOUR_MS = 3600_000
DAY_MS = 24 * HOUR_MS


@pytest.fixture(scope="module")
def shop(start: Callable[..., Console]) -> Console:
    """Order N was placed 120 - N hours ago; each tenth is of tea. Then order-1 was paid."""
    node, now = start({"bucket.count": 2}), int(time.time() * 1000) + HOUR_MS // 2
    with node.client() as client:
        client.pipeline([("EAPPEND", f"order-{i}", "OrderPlaced", "TIMESTAMP", now - (120 - i) * HOUR_MS, "PAYLOAD",
                          json.dumps({"item": "milk" if i % 10 else "Green Tea"})) for i in range(120)])
        client.ok("EAPPEND", "order-1", "OrderPaid", "PAYLOAD", "{}", "METADATA", "no tea")
    return node


@pytest.fixture(scope="module")
def node(start: Callable[..., Console]) -> Console:
    return start({"bucket.count": 1})


def shows(page: Page, selector: str, texts: list[str]) -> None:
    wait_for(f"{selector}: {texts}", lambda: page.locator(selector).all_text_contents() == texts, every=0.05)


def orders(*numbers: int) -> list[str]:
    return [f"order-{number}" for number in numbers]


# --- Find ---


def test_one_field_finds_everything(shop: Console, open_page: Callable[..., Page]) -> None:
    page = open_page(shop.url)
    page.fill("#find", "order-11")
    shows(page, ".hits .row span", orders(11, *range(119, 109, -1)))
    assert page.locator(".exact .row").count() == 1 and page.evaluate("document.activeElement.id") == "find"
    page.fill("#find", "PAID")
    shows(page, ".hits .row span", ["OrderPaid"])
    page.fill("#find", "tea")
    shows(page, ".event .stream", orders(1, *range(110, -1, -10)))
    assert page.locator("mark").all_text_contents() == ["tea", *["Tea"] * 12]
    page.fill("[placeholder='Any type']", "OrderPlaced")
    page.select_option("select", "1d")
    shows(page, ".event .stream", orders(110, 100))
    page.select_option("select", "range")
    for label, hours in ("From", 65), ("To", 35):
        moment = datetime.datetime.now() - datetime.timedelta(hours=hours)
        page.get_by_label(label, exact=True).fill(moment.strftime("%Y-%m-%dT%H:%M"))
    shows(page, ".event .stream", orders(80, 70, 60))
    page.reload()
    shows(page, ".event .stream", orders(80, 70, 60))
    with shop.client() as client:
        event_id = client.ok("ESCAN", "order-7", 0, 0)["events"][0]["event_id"].decode()
    go(page, "overview")
    page.fill("#find", event_id)
    page.wait_for_selector(f".inside >> text={event_id}")
    shows(page, ".event .stream", orders(7))
    page.fill("#find", "<img src=x>")
    page.wait_for_selector("text=Nothing was found")
    assert page.locator("main img").count() == 0
    page.go_back()
    page.wait_for_selector("main.overview")


def test_a_search_shows_how_far_it_is_and_stops(shop: Console, open_page: Callable[..., Page]) -> None:
    """The node answers with few events here, and each page waits until the test lets it go."""
    page, held = open_page(shop.url, reduced_motion="reduce"), []

    def hold(route: Any) -> None:
        command = route.request.post_data_json
        if command[0] == "EFIND" and "TEXT" in command:
            held.append(lambda: route.continue_(post_data=json.dumps([*command[:-1], "3"])))
        else:
            route.continue_()

    def let_go() -> None:
        wait_for("a question", lambda: page.evaluate("0") == 0 and held)
        held.pop()()

    page.route("**/api/run", hold)
    go(page, "find/tea")
    let_go()
    shows(page, ".event .stream", orders(1, 110, 100))
    page.wait_for_selector("text=/Searching … \\d+ %/")
    assert findings(page, None) == []
    page.click("text=Stop")
    let_go()
    page.wait_for_selector("text=/Stopped at \\d+ %/")
    shows(page, ".event .stream", orders(1, *range(110, 69, -10)))
    assert page.evaluate("0") == 0 and not held
    page.unroute("**/api/run")
    page.click("text=Resume")
    shows(page, ".event .stream", orders(1, *range(110, -1, -10)))
    page.wait_for_selector("progress", state="detached")


def test_a_stream_with_a_key_of_its_own(node: Console, open_page: Callable[..., Page]) -> None:
    key = ids.key_for_partition(3)
    with node.client() as client:
        client.ok("EAPPEND", "keyed", "Keyed", "PARTITION_KEY", str(key), "PAYLOAD", "under a key")
    page = open_page(node.url)
    go(page, "find/under a key")
    page.click(".event summary")
    page.click(f".inside a[href*='{key}']")
    page.wait_for_selector(".story >> text=under a key")


# --- Streams and Events ---


def test_streams_begin_with_the_latest(shop: Console, open_page: Callable[..., Page]) -> None:
    page = open_page(shop.url)
    go(page, "streams")
    shows(page, ".names .row span", orders(1, *range(119, 20, -1)))
    assert page.locator(".names small").all_text_contents()[2] == "1 event · 1 hour ago"
    page.click("text=More")
    shows(page, ".names .row span", orders(1, *range(119, 1, -1), 0))


def test_the_state_at_any_version(node: Console, open_page: Callable[..., Page]) -> None:
    """The state is a shallow merge of the JSON payloads up to a version, whose text must be kept exactly. The key
    "\\u0031" equals "1", and replaces it. A plain Redis entry has the type `$entry`, and its fields are merged."""
    payloads = ('{"id":12345678901234567890,"2":1,"1":{"a":[1,{}],"b":"}"},"price":12.50}', "no JSON",
                '{"price":1e400,"\\u0031":null}', json.dumps({"long": "x" * 20_000}))
    with node.client() as client:
        for i, payload in enumerate(payloads):
            client.ok("EAPPEND", "told", f"E{i}", "TIMESTAMP", 1700000000000 + i * HOUR_MS, "PAYLOAD", payload)
        client.ok("XADD", "fields", "*", "a", "1", "b", "2")
        client.ok("XADD", "fields", "*", "a", "3")
    page = open_page(node.url, permissions=CLIPBOARD_ACCESS)

    def state(version: int, after: str) -> str:
        page.wait_for_selector(f"text=State at version {version:,}")
        page.wait_for_selector(f".merged >> text=after {after}")
        page.evaluate("navigator.clipboard.writeText('')")
        page.click(".merged .head button")
        return wait_for("a copy", lambda: page.evaluate("navigator.clipboard.readText()"))

    go(page, "streams/told")
    second = '{"id":12345678901234567890,"2":1,"\\u0031":null,"price":1e400'
    assert state(3, "E3") == f'{second},"long":"{"x" * 20_000}"}}'
    assert "A plain merge" in page.inner_text(".merged") and "Left out: 1 payload" in page.inner_text(".merged")
    page.locator(".merged input").press("ArrowLeft")
    assert state(2, "E2") == second + "}" and page.locator(".member.set").count() == 2
    page.locator(".strip i").last.click()
    assert state(0, "E0") == payloads[0] and page.inner_text(".event.chosen .version") == "0"
    go(page, "streams/fields")
    assert state(1, "$entry") == '{"a":"3","b":"2"}'
    with node.client() as client:
        client.pipeline([("EAPPEND", "long", f"E{i}", "PAYLOAD", f'{{"k{i % 2}":{i}}}') for i in range(2100)], 60.0)
    go(page, "streams/long")
    page.click("text=Merge them")
    assert state(2099, "E2099") == '{"k0":2098,"k1":2099}'
    page.locator(".merged input").fill("1000")
    assert state(1000, "E1000") == '{"k0":1000,"k1":999}'


def test_names_of_events(shop: Console, open_page: Callable[..., Page]) -> None:
    page = open_page(shop.url)
    go(page, "events")
    page.wait_for_selector("text=121 events of 2 types")
    name, events, _, size, _, _, latest = page.locator("tbody tr").first.locator("> *").all_text_contents()
    assert (name, events, size[-3:]) == ("OrderPlaced", "120", "KiB") and latest.endswith(" minutes ago")
    page.click("text=OrderPlaced")
    shows(page, ".event .stream", orders(*range(119, 69, -1)))
    page.click("text=Older events")
    shows(page, ".event .stream", orders(*range(119, 19, -1)))


# --- one event ---


def test_payloads_are_saved_whole(node: Console, open_page: Callable[..., Page]) -> None:
    payloads = {"json": b'{"n": 1.10,\r\n"n":2}', "bin": bytes(range(256)) * 2000}
    page = open_page(node.url)
    for kind, payload in payloads.items():
        with node.client() as client:
            append(client, kind, "Saved", payload)
        with page.expect_download() as download:
            open_event(page, kind).locator("button:text-is('Save')").click()
        assert download.value.suggested_filename == f"{kind}-0-payload.{kind}"
        assert Path(download.value.path()).read_bytes() == payload


def test_an_event_is_written(node: Console, open_page: Callable[..., Page]) -> None:
    page, payload = open_page(node.url), '{"amount": 12.50, "id": 12345678901234567890}'
    go(page, "streams")
    page.click("text=Append an event")
    for name, text in ("stream", "written"), ("event", "First"), ("payload", payload), ("metadata", "by hand"):
        page.fill(f"dialog [name={name}]", text)
    page.click("dialog button:text-is('Append')")
    page.click("header >> text=Append an event")
    assert page.input_value("[name=expected]") == "0"
    with node.client() as client:
        [event] = client.ok("ESCAN", "written", "-", "+")["events"]
        assert (event["event_name"], event["payload"], event["metadata"]) == (b"First", payload.encode(), b"by hand")
        append(client, "written", "Faster", "")
        page.keyboard.type("Second\n")
        page.wait_for_selector("text=Nothing was stored: the stream's current version is 1.")
        page.fill("[name=payload]", "x" * 70_000)
        page.click("dialog button:text-is('Append')")
        page.wait_for_selector("text=too large for the console")
        page.fill("[name=payload]", "")
        page.fill("[name=expected]", "1")
        page.click("dialog button:text-is('Append')")
        shows(page, ".event .name", ["Second", "Faster", "First"])


def test_an_event_whose_reply_was_lost_is_written_once(node: Console, open_page: Callable[..., Page]) -> None:
    def lose_reply(route):
        if "EAPPEND" not in (route.request.post_data or ""):
            return route.fallback()
        route.fetch()
        return route.abort()

    page = open_page(node.url)
    go(page, "streams")
    page.click("text=Append an event")
    page.fill("dialog [name=stream]", "unanswered")
    page.fill("dialog [name=event]", "Paid")
    page.route("**/api/**", lose_reply)
    page.click("dialog button:text-is('Append')")
    page.wait_for_selector("dialog .wrong:not(:empty)")
    page.unroute("**/api/**")
    page.fill("[name=expected]", "any")
    page.click("dialog button:text-is('Append')")
    page.wait_for_selector("dialog", state="detached")
    with node.client() as client:
        assert client.ok("XLEN", "unanswered") == 1


# --- Figures ---


def test_figures_of_a_day_and_a_week(start: Callable[..., Console], open_page: Callable[..., Page]) -> None:
    """The node had 40 appends a second until yesterday, then 80; each day its disk lost a tenth of what is left.

    `past.write` makes up the file with that history. Of 100 append latencies, 98 lie in the histogram's fifth range and
    2 in its sixth, from which the page interpolates the median and the p99."""
    node, now = start({"bucket.count": 1}), int(time.time() * 1000)
    node.stop()
    free = shutil.disk_usage(node.dir).free
    past.write(node.dir, now - 8 * DAY_MS, now, lambda at: past.Figures(
        appended=40 if at < now - DAY_MS else 80, read=7, disk_free=free + free * (now - at) // (10 * DAY_MS),
        append_times=(0, 0, 0, 0, 98, 2)), {now - 7 * DAY_MS // 2: "bucketd-0 was restarted"})
    node.start()
    page = open_page(node.url)
    go(page, "metrics")
    page.wait_for_selector(".tabs [aria-current] >> text=Last day")
    appends, times, disk = (page.locator(".past section").nth(i) for i in (0, 2, 4))
    assert appends.locator(".scale span").all_text_contents() == ["80", "40", "0"]
    assert appends.locator(".times span").count() >= 3
    end = datetime.datetime.strptime(disk.locator(".wrong").inner_text(), "full on %b %d, %Y at this rate")
    assert 5 <= (end - datetime.datetime.now()).days <= 14  # other programs use this disk, too
    page.click("text=Last week")
    page.wait_for_selector(".happened >> text=bucketd-0 was restarted")
    page.mouse.move(**{name: appends.locator(".mark").last.bounding_box()[name] + 1 for name in "xy"})
    appends.locator(".when >> text=bucketd-0 was restarted").wait_for()
    assert [card.locator(".big").inner_text() for card in (appends, times)] == ["40", "755 µs"]
    assert "p99 1.8 ms" in times.inner_text() and findings(page, None) == []
    page.mouse.move(0, 0)
    for _ in range(4):
        appends.locator(".field").press("ArrowLeft")
    assert appends.locator(".big").inner_text() == "80" and appends.locator(".point").count() == 1
