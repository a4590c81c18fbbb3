"""Tests the console in a browser for users with few permissions. Each screen must work or name the missing permission,
and must show nothing of other streams. A changed password must lead to a new login."""

import pytest
from browser import log_in
from support.node import wait_for

# The permission that each screen must name as missing for the user "reader".
SCREENS = {
    "overview": "+ecluster",
    "cluster": "+ecluster",
    "metrics": "+ecluster",
    "live": "%R~$partition-*",
}


@pytest.fixture
def users(tmp_path):
    path = tmp_path / "users.acl"
    path.write_text("user reader on >one %R~order-* +@read +@connection\nuser writer on >two ~order-* +xadd\n")
    path.chmod(0o600)
    return path


def test_a_screen_says_which_right_is_missing(start, open_page, users):
    node = start({"bucket.count": 1, "network.password": "right", "network.users_file": users}, password="right")
    with node.client(None) as client:
        client.ok("AUTH", "right")
        client.ok("XADD", "order-1", "*", "event_name", "OrderPlaced")
        client.ok("XADD", "secret-1", "*", "event_name", "Hidden")
    page = open_page(node.url)
    page.wait_for_selector("dialog")
    assert page.input_value("input[name=user]") == "default"
    log_in(page, "reader", "wrong")
    page.wait_for_selector("text=Wrong user or password.")
    log_in(page, "reader", "one")
    page.wait_for_selector("dialog", state="detached")
    for screen, right in SCREENS.items():
        page.evaluate("screen => { location.hash = screen }", screen)
        page.wait_for_selector(f"main >> text={right}")
    for screen, text in ("live", "order-1"), ("events", "1 event of 1 type"), ("find/-1", "order-1"):
        page.evaluate("screen => { location.hash = screen }", screen)
        page.wait_for_selector(f"main.{screen.split('/')[0]} >> text={text}")
        assert "secret" not in page.inner_text("main") and "Hidden" not in page.inner_text("main")
    page.evaluate("location.hash = 'streams'")
    page.click("main.streams >> text=order-1")
    page.click("header >> text=Append an event")
    page.keyboard.type("Changed\n")
    page.wait_for_selector("text=This user has no permission to store this. It requires +eappend")
    page.keyboard.press("Escape")
    page.wait_for_selector("text=OrderPlaced")
    assert "secret" not in page.inner_text("main")
    page.evaluate("location.hash = 'streams/secret-1'")
    page.wait_for_selector("main >> text=%R~secret-1")
    page.evaluate("location.hash = 'live/order-1'")
    page.wait_for_selector("text=OrderPlaced")
    page.click("text=Log out")
    log_in(page, "writer", "two")
    page.wait_for_selector("dialog", state="detached")
    page.evaluate("location.hash = 'streams'")
    page.wait_for_selector("main >> text=+scan")
    # The user's password changes: the page asks for it again.
    users.write_text("user writer on >three ~order-* +xadd +scan\n")
    page.wait_for_selector("dialog")
    log_in(page, "writer", "three")
    page.evaluate("location.hash = 'overview'")
    page.wait_for_selector("text=You are logged in as writer.")
    page.evaluate("location.hash = 'streams'")
    wait_for("the right is there", lambda: "order-1" in page.inner_text("main"))
