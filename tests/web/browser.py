"""Has the helpers with which the tests drive the web console in a Playwright page, and check what it shows.

A screen is addressed by the URL's fragment. axe is a checker of accessibility. LOOKS runs a test in a wide light
window, and in a dark one of a phone's width."""

import os
from pathlib import Path
from typing import Any

import pytest

CLIPBOARD_ACCESS = ["clipboard-read", "clipboard-write"]
PICTURES = os.environ.get("SIERRADB_PICTURES")
LOOKS = pytest.mark.parametrize("scheme, width", [("light", 1280), ("dark", 390)])


def go(page, screen):
    page.evaluate("hash => location.hash = hash", screen)
    page.wait_for_selector(f"main.{screen.split('/')[0]}")


def log_in(page, user, password):
    page.wait_for_selector("dialog")
    page.fill("input[name=user]", user)
    page.fill("input[type=password]", password)
    page.keyboard.press("Enter")


def open_event(page, stream, row=0):
    """Opens a row of a stream's events, and returns it."""
    go(page, f"streams/{stream}")
    page.wait_for_selector(f"h2:text-is('{stream}')")
    event = page.locator("details.event").nth(row)
    event.locator("summary").click()
    event.locator(".inside").wait_for()
    return event


def table_rows(page: Any) -> list[list[str]]:
    return [row.split() for row in page.locator("tbody tr:not(section *)").all_inner_texts()]


def findings(page, rules):
    """Returns the violations that axe finds of these rules, or of all rules."""
    axe = pytest.importorskip("axe_playwright_python.sync_playwright", reason="axe-playwright-python isn't in .venv")
    found = axe.Axe().run(page, options={"runOnly": rules} if rules else {}).response["violations"]
    return [(violation["id"], [node["html"][:120] for node in violation["nodes"]]) for violation in found]


def picture(page: Any, name: str) -> None:
    """Saves a screenshot for the documents, if SIERRADB_PICTURES names their folder."""
    if PICTURES:
        page.screenshot(path=Path(PICTURES, f"console-{name}.png"))


def check_screen(page: Any, picture: Path) -> None:
    """Saves a screenshot, and checks that the screen is accessible and needs no horizontal scrolling."""
    page.screenshot(path=picture)
    assert findings(page, None if page.viewport_size["width"] > 390 else ["scrollable-region-focusable"]) == []
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
