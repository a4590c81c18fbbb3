"""Tests in a browser how the console shows tags, lists and finds events by them, and appends events with them.

`node` has 120 order events. Event n has the payload n, the tags shop:oslo and customer:(n % 3), and the type Paid if n
is odd. Each tag in ODD is on one event of its own, and all are on the event of the stream "odd"."""

import os
import subprocess

import pytest
from browser import findings, go, log_in, open_event
from support.node import build_dir, wait_for
from support.timing import DEADLINE_S

ODD = ("a/b", "#1", "100%", "%2C", "<img src=x onerror=alert(1)>", 'say "hi"', "{acme}", "a+b&event=c?", "it's  $x",
       "*", "שלום", "a\u202egpj.exe", "-n", "w" * 255)


@pytest.fixture(scope="module")
def node(start):
    made = start({"bucket.count": 2})
    with made.client() as client:
        client.pipeline([("EAPPEND", f"order-{number % 9}", "Paid" if number % 2 else "Placed", "PAYLOAD", number,
                          "TIMESTAMP", 1_700_000_000_000 + number, "TAGS", f"shop:oslo,customer:{number % 3}")
                         for number in range(120)])
        client.ok("EAPPEND", "note", "Noted", "PAYLOAD", "about customer:1")
        client.ok("EAPPEND", "odd", "All", "TAGS", ",".join(ODD))
        client.pipeline([("EAPPEND", "each", "One", "PAYLOAD", number, "TAGS", tag) for number, tag in enumerate(ODD)])
    return made


def shows(page, payloads):
    wait_for("the events", lambda: page.locator(".event .payload").all_text_contents() == [str(p) for p in payloads])


def test_a_click_lists_the_events_of_a_tag(node, open_page):
    page = open_page(node.url)
    assert open_event(page, "note").locator(".tags").count() == 0
    event = open_event(page, "order-2")
    assert event.locator(".tags a").all_inner_texts() == ["shop:oslo", "customer:2"]
    event.locator("text=shop:oslo").click()
    page.wait_for_selector("h1:text-is('Tagged “shop:oslo”')")
    older = page.locator("button:text-is('Older events'):visible")
    older.wait_for()
    assert 50 <= page.locator(".event").count() < 100
    wait_for("all pages", lambda: older.evaluate_all("all => all[0]?.click()") or page.locator(".event").count() == 120)
    shows(page, range(119, -1, -1))
    page.get_by_label("Tags", exact=True).fill("shop:oslo , customer:1")
    page.get_by_label("Event type").fill("Paid")
    page.keyboard.press("Enter")
    page.get_by_label("Time").focus()
    shows(page, range(115, 0, -6))
    path = os.path.join(build_dir(), "supervisor") + ":" + os.environ["PATH"]
    done = subprocess.run(["sh", "-c", page.inner_text("#shell code")], env={"PATH": path}, capture_output=True,
                          text=True, timeout=DEADLINE_S, check=True)
    assert len(done.stdout.splitlines()) == 20


def test_what_is_typed_outlasts_the_search_that_the_field_before_began(node, open_page):
    page = open_page(node.url)
    go(page, "find/")
    tags, kind = page.get_by_label("Tags", exact=True), page.get_by_label("Event type")
    tags.evaluate("""(tags, kind) => {
        tags.value = "customer:1";
        tags.dispatchEvent(new Event("change", {bubbles: true}));
        kind.value = "Pa";
    }""", kind.element_handle())
    page.wait_for_selector("h1:text-is('Tagged “customer:1”')")
    assert kind.input_value() == "Pa"
    page.go_back()
    wait_for("the fields follow the address", lambda: tags.input_value() == kind.input_value() == "")
    page.go_forward()
    wait_for("also one that the form wrote", lambda: tags.input_value() == "customer:1")


def test_the_search_field_finds_a_tag_beside_the_text(node, open_page):
    page = open_page(node.url)
    page.fill("#find", "customer:1")
    shows(page, [*range(118, 0, -3), "about customer:1"])
    assert page.locator("main h2").all_inner_texts() == [
        "Events with this tag, newest first", "Events with this text, newest first"]
    for text in "customer:7", "no tag, this,":
        page.fill("#find", text)
        page.wait_for_selector(f"h1:has-text('{text}')")
        page.wait_for_selector("text=Nothing was found")
        assert page.locator("[role=alert]").count() == 0
    go(page, "find/?tag=a,,b")
    page.wait_for_selector("[role=alert]:has-text('tag 2 is empty')")


def test_tags_are_text(node, open_page):
    page = open_page(node.url)
    page.on("dialog", lambda dialog: pytest.fail(f"a tag ran: {dialog.message}"))
    for number, tag in enumerate(ODD):
        shown = tag.replace("\u202e", "\\u202e")
        link = open_event(page, "odd").locator(".tags a").nth(number)
        assert link.inner_text() == shown
        link.click()
        page.wait_for_selector("main.find")
        wait_for(tag, lambda number=number: sorted(page.locator(".event .payload").all_text_contents()) == [
            "", str(number)])
        assert page.text_content("h1") == f"Tagged “{shown}”" and page.locator("main img").count() == 0


def test_a_thousand_long_tags_are_all_shown(node, open_page):
    tags = [f"{number}:{'é' * 20}" for number in range(1000)]
    with node.client() as client:
        client.ok("EAPPEND", "many", "Tagged", "TAGS", ",".join(tags))
    links = open_event(open_page(node.url), "many").locator(".tags a")
    wait_for("all of them", lambda: links.all_text_contents() == tags)


def test_the_form_takes_tags(node, open_page):
    page = open_page(node.url)
    go(page, "streams/written")
    page.click("header >> text=Append an event")
    page.fill("dialog [name=event]", "Written")
    for tags, error in ("a,,b", "tag 2 is empty"), ("x" * 256, "tag 1 is longer than 255 bytes"):
        page.fill("dialog [name=tags]", tags)
        page.keyboard.press("Enter")
        page.wait_for_selector(f"dialog [role=alert]:has-text('Nothing was stored: {error}')")
    page.fill("dialog [name=tags]", " by:hand, <b>two words</b> ")
    page.keyboard.press("Enter")
    page.click(".event summary")
    page.wait_for_selector(".tags")
    assert page.locator(".tags a").all_inner_texts() == ["by:hand", "<b>two words</b>"]


def test_a_user_sees_a_tag_in_its_own_streams(start, open_page, tmp_path):
    users = tmp_path / "users.acl"
    users.touch(0o600)
    users.write_text("user reader on >one %R~order-* +@read +@connection\n")
    node = start({"bucket.count": 1, "network.password": "right", "network.users_file": users}, password="right")
    with node.client(None) as client:
        client.ok("AUTH", "right")
        for stream in "order-1", "secret-1":
            client.ok("EAPPEND", stream, "Stored", "PAYLOAD", stream, "TAGS", "customer:42")
    page = open_page(node.url)
    log_in(page, "reader", "one")
    page.wait_for_selector("dialog", state="detached")
    go(page, "find/?tag=customer:42")
    shows(page, ["order-1"])


@pytest.mark.parametrize("scheme, width", [("light", 1280), ("dark", 1280), ("light", 390)])
def test_accessible(node, open_page, scheme, width):
    page = open_page(node.url, width, color_scheme=scheme, reduced_motion="reduce")
    for screen in "streams/odd", "find/?tag=" + ODD[-1], "find/a%2Fb":
        go(page, screen)
        page.wait_for_selector(".event:not([open]) .name:text-is('All')").click()
        page.wait_for_selector(".tags")
        assert findings(page, None) == [], screen
        assert page.evaluate("document.documentElement.scrollWidth <= innerWidth"), f"{screen} is too wide"
