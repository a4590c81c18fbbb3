"""Tests in a browser that the console shows, copies and finds what users store exactly as they stored it. That includes
JSON with large numbers or repeated keys, long and binary payloads, plain Redis entries, invisible characters, and
stream names that look like markup or patterns."""

import re
from urllib.parse import unquote

import pytest
from browser import CLIPBOARD_ACCESS, go, open_event
from sample_events import append
from support import boxes
from support.node import freeze, wait_for

ODD_NAMES = ("App\\Order-17", "[EU] order-17", "really?", "100%", "a/b#c?d&e", "<b>bold</b>", "it's", "שלום",
             "a\u202egpj.exe", "two\nlines", "esc\x1b[31m", "s" * 64)


def copied(page, event):
    event.locator("text=Copy").first.click()
    event.locator("text=Copied").wait_for()
    return page.evaluate("navigator.clipboard.readText()")


@pytest.fixture(scope="module")
def node(start):
    return start({"bucket.count": 2})


# --- events ---

def test_json_is_shown_as_stored(node, open_page):
    stored = ('{"id":1234567890123456789,"price":12.50,"mass":1e400,"2024":"later","2023":"earlier","twice":"one",'
              '"twice":"two","empty":[{},[],""],"quote":"\\"}\\\\","bell":"\\u0007"}')
    with node.client() as client:
        append(client, "json", "Stored", stored)
    page = open_page(node.url, permissions=CLIPBOARD_ACCESS)
    event = open_event(page, "json")
    lines = event.locator("pre").inner_text()
    assert "".join(line.strip() for line in lines.replace('": ', '":').split("\n")) == stored
    assert lines.startswith('{\n  "id": 1234567890123456789,\n  "price": 12.50,') and "[\n    {},\n    [],\n" in lines
    assert copied(page, event) == stored


def test_a_personal_field_is_shown_as_stored(node, open_page):
    """The console has no secret, and opens no box."""
    box = boxes.seal(bytes(64), "c42{acme}", b"r", 0, b'"7 Quince Yard"')
    stored = '{"cents":1250,"to":{"$sealed":"c42{acme}:' + box + '"}}'
    with node.client() as client:
        client.ok("XADD", "sealed", "*", "event_name", "Placed", "payload", stored, "metadata", '{"sealed_version":1}')
    page = open_page(node.url, permissions=CLIPBOARD_ACCESS)
    event = open_event(page, "sealed")
    assert f'"$sealed": "c42{{acme}}:{box}"' in event.inner_text() and "sealed_version" in event.inner_text()
    assert copied(page, event) == stored


def test_long_ones_can_be_opened_and_copied(node, open_page):
    lines = "\n".join(f"line {number} 😀" for number in range(60_000))
    texts = {"short": "é" * 20_000, "long": lines, "list": f"[{'1.10,' * 99_999}2]"}
    random = bytes(range(256)) * 2000
    with node.client() as client:
        for name, text in texts.items():
            append(client, name, "Long", text)
        append(client, "random", "Long", random)
    page = open_page(node.url, permissions=CLIPBOARD_ACCESS)
    event = open_event(page, "short")
    wait_for("all of it", lambda: event.locator("pre").inner_text() == texts["short"])
    for name in ("long", "list"):
        event = open_event(page, name)
        assert "truncated" in event.inner_text()
        assert copied(page, event) == texts[name]
        event.locator("text=Show all").click()
        event.locator("text=truncated").wait_for(state="detached")
        shown = event.locator("pre").evaluate("pre => [...pre.children].map(block => block.textContent).join('\\n')")
        assert re.sub(r"\s", "", shown) == re.sub(r"\s", "", texts[name])
    event = open_event(page, "random")
    assert copied(page, event) == random.hex()


def test_entries_show_their_fields(node, open_page):
    with node.client() as client:
        client.ok("XADD", "entries", "*", "type", "OrderPlaced", "customer", "ann", "total", "12.50", "", "two words")
        client.ok("XADD", "entries", "*", "2", "b", "1", "a", "picture", b"\x89PNG")
        client.ok("XADD", "entries", "*", "tag", "a", "tag", "b")
        client.ok("XADD", "entries", "*", "data", '{"id":1234567890123456789}', "rest", "x" * 300_000)
    page = open_page(node.url, permissions=CLIPBOARD_ACCESS)
    go(page, "streams/entries")
    page.wait_for_selector(".event")
    rows = page.locator("summary").all_inner_texts()
    assert 'type OrderPlaced customer ann total 12.50 "" "two words"' in rows[3] and "$entry" not in "".join(rows)
    wanted = ('{"type":"OrderPlaced","customer":"ann","total":"12.50","":"two words"}',
              '{"2":"b","1":"a","picture":{"hex":"89504e47"}}', '["tag","a","tag","b"]')
    for row, fields in enumerate(reversed(wanted), 1):
        assert copied(page, open_event(page, "entries", row)) == fields
        go(page, "streams")
    cut = open_event(page, "entries")
    assert cut.locator("dt").all_inner_texts()[:2] == ["data", "rest"] and "1234567890123456789" in cut.inner_text()
    go(page, "live")
    page.wait_for_selector(".event")
    page.fill("input[placeholder=Text]", "customer ann total")
    wait_for("the stored one", lambda: page.locator(".event").count() == 1)
    page.fill("input[placeholder=Text]", "customer bob")
    page.wait_for_selector(".waiting")
    with node.client() as client:
        wait_for("a subscription", lambda: "subscriptions:1" in client.ok("INFO").decode().replace("_", ""))
        client.ok("XADD", "entries", "*", "customer", "ann")
        client.ok("XADD", "entries", "*", "customer", "bob")
    page.wait_for_selector(".event")
    assert page.locator(".event .fields").all_inner_texts() == ["customer bob"]


def test_unseen_characters_are_seen(node, open_page):
    with node.client() as client:
        append(client, "unseen", "Paid\u202e\x07", '{"amount":"100\u202e001"}')
        append(client, "unseen", "", "\x1b[2J")
        append(client, "unseen", "N" * 255, "👩‍👧 فارسی‌ها")
    page = open_page(node.url)
    go(page, "streams/unseen")
    page.wait_for_selector(".event")
    rows = page.locator("summary").all_inner_texts()
    assert "👩‍👧 فارسی‌ها" in rows[0] and "without a name" in rows[1] and "\\x1b[2J" in rows[1]
    assert "Paid\\u202e\\x07" in rows[2] and "100\\u202e001" in rows[2]
    assert "N" * 255 in open_event(page, "unseen").inner_text()


def test_live_begins_with_what_is_stored(node, open_page):
    def versions():
        return [int(text) for text in page.locator(".event .version").all_text_contents()]

    with node.client() as client:
        client.pipeline([("EAPPEND", "followed", "Stored") for _ in range(60)])
        page = open_page(node.url)
        go(page, "live/followed")
        page.wait_for_selector("text=These were stored earlier.")
        wait_for("the last ones", lambda: versions() == list(range(59, 9, -1)))
        append(client, "followed", "New", "{}")
        page.wait_for_selector("text=1 shown of 1 since")
        assert versions() == list(range(60, 9, -1))


# --- streams ---

def test_names_are_found_as_typed(node, open_page):
    with node.client() as client:
        for name in ODD_NAMES:
            append(client, name, "Named", "{}")
        client.pipeline([("EAPPEND", f"cart-{number}", "Opened") for number in range(3000)])
    page = open_page(node.url)
    go(page, "streams")
    for name in ODD_NAMES:
        typed = name.replace("\n", "*")  # a field has one line
        page.fill(".finder input", typed)
        wait_for(name, lambda name=name: [unquote(href) for href in page.eval_on_selector_all(
            ".names .row", "rows => rows.map(row => row.hash)")] == [f"#streams/{name}"])
        page.click(".names .row")
        page.wait_for_selector(".event .name:text-is('Named')")
    for typed, count in (("cart-2999", 1), ("rt-299", 11), ("cart-*99", 30), ("cart-?", 0), ("cart" * 99, 0)):
        page.fill(".finder input", typed)
        wait_for(typed, lambda wanted=count: page.locator(".names .row").count() == wanted)
        assert count or page.wait_for_selector("text=No stream has such a name.")
    page.fill(".finder input", "cart")
    wait_for("a hundred", lambda: page.locator(".names .row").count() == 100)
    page.click("text=More")
    wait_for("two hundred", lambda: page.locator(".names .row").count() == 200)


def test_shell_line_has_no_orders_for_terminals(node, open_page):
    page = open_page(node.url)
    go(page, "streams/" + "it's%0a%1b%5b31m%e2%80%ae")
    wait_for("the line", lambda: "ESCAN" in page.inner_text("#shell code"))
    assert "$'it\\'s\\n\\x1b[31m\\u202e'" in page.inner_text("#shell code")


def test_says_that_a_bucket_does_not_answer(start, open_page):
    node = start({"bucket.count": 2})
    with node.client() as client:
        for number in range(20):
            append(client, f"order-{number}", "Placed", "{}")
    page = open_page(node.url)
    freeze(node.child(1))
    go(page, "streams")
    page.wait_for_selector("text=Searching …")
    page.wait_for_selector("text=Not all streams can be listed")
    # The node replaces the bucket, and the list is whole without being asked for again.
    wait_for("all", lambda: page.locator(".names .row").count() == 20)
    assert page.locator("text=Not all streams").count() == 0
