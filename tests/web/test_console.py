"""The console in a real browser: docs/operate/monitoring.md. With SIERRADB_PICTURES=docs/images, the documents'
pictures are made anew."""

import os
import random
import signal
import subprocess
import threading
import time

import pytest
from browser import PICTURES, findings, go, picture
from sample_events import append
from support.node import build_dir, freeze, port_free, wait_for
from support.timing import DEADLINE_S
from support.wrapper import wrapped_build

SCREENS = ("overview", "cluster", "streams", "events", "live", "groups", "metrics")
STEPS = (("OrderPlaced", {"item": "green tea", "qty": 2, "to": "Lisbon", "status": "placed"}),
         ("OrderPriced", {"amount": 12.5, "currency": "EUR"}), ("OrderPaid", {"by": "card", "status": "paid"}),
         ("OrderShipped", {"carrier": "post", "parcel": "P6688369", "status": "shipped"}),
         ("OrderDelivered", {"status": "delivered"}))
# What each screen shows when it is ready.
READY = {"overview": ".flow", "cluster": "table", "streams": ".names .row", "streams/order-17": ".member",
         "events": "tbody .row", "events/OrderPaid": ".event", "live": ".event", "groups": ".empty",
         "metrics": ".past .stroke",
         "find/order-17": ".exact", "find/order?since=2024-01-02T03:04": ".hits", "find/tea": "mark"}


def shop(node, stop):
    """Orders that go their way, somebody who reads them, and somebody who follows."""
    chance, orders = random.Random(1), {}
    with node.client(2) as client, node.client(3) as follower:
        follower.ok("EPSUB", "*", "FROM", "LATEST", "WINDOW", 1000000)
        while not stop.wait(0.02):
            number = chance.randrange(12, 28)
            step = orders.get(number, 0)
            if step < len(STEPS):
                append(client, f"order-{number}", *STEPS[step], f"customer:{number + 25},shop:lisbon")
                orders[number] = step + 1
            else:
                append(client, f"customer-{number}", "AddressChanged", {"city": chance.choice(["Oslo", "Graz"])})
            client.ok("ESCAN", f"order-{number}", "-", "+")


@pytest.fixture(scope="module")
def busy(start):
    node, stop = start(wait=None), threading.Event()
    if PICTURES:
        node.port = 9090  # they show it
        assert port_free(node.port), "the pictures need the default port"
    node.start()
    customers = threading.Thread(target=shop, args=(node, stop))
    customers.start()
    with node.client() as client:  # the screen of a stream shows the events that it has when it is opened
        wait_for("order-17 is delivered", lambda: client.ok("XLEN", "order-17") == len(STEPS))
    yield node
    stop.set()
    customers.join()


# --- every screen ---

@pytest.mark.parametrize("scheme, width, rules", (
    ("light", 1280, None), ("dark", 1280, None), ("light", 390, ["scrollable-region-focusable"])))
def test_accessible(busy, open_page, scheme, width, rules):
    page = open_page(busy.url, width, color_scheme=scheme, reduced_motion="reduce")
    page.wait_for_selector("text=All is well.")
    if width == 1280 and PICTURES:
        page.wait_for_timeout(20_000)  # for charts that say something
        picture(page, f"now-{scheme}")
    for screen, ready in READY.items():
        go(page, screen)
        page.wait_for_selector(ready)
        if screen == "streams/order-17":
            page.locator("summary").nth(2).click()
            page.wait_for_selector("text=State at version 2")
        if width == 1280 and screen in ("streams/order-17", "find/tea"):
            picture(page, f"{screen.split('/')[0]}-{scheme}")
        assert findings(page, rules) == [], screen
        assert page.evaluate("document.documentElement.scrollWidth <= innerWidth"), f"{screen} is too wide"
    assert page.evaluate("(nav => nav.scrollWidth <= nav.clientWidth)(document.querySelector('nav'))")
    go(page, "streams")
    page.click("text=Append an event")
    assert findings(page, rules) == []


def test_keys_alone(busy, open_page):
    page = open_page(busy.url)
    for key, screen in enumerate(SCREENS, 1):
        page.keyboard.press(str(key))
        page.wait_for_selector(f"nav a[aria-current][href='#{screen}']")
    page.keyboard.press("/")
    page.keyboard.type("order-17")
    page.wait_for_selector(".exact .row")
    page.keyboard.press("ArrowDown")
    page.keyboard.press("Enter")
    page.wait_for_selector("h2:text('order-17')")
    page.locator(".event summary").first.focus()
    page.keyboard.press("j")
    page.keyboard.press("Enter")
    page.wait_for_selector(".inside")
    page.keyboard.press("?")
    page.wait_for_selector("dialog.help")
    page.keyboard.press("Escape")
    page.wait_for_selector("dialog", state="detached")


def test_same_from_a_shell(busy, open_page):
    page = open_page(busy.url)
    page.wait_for_selector("text=All is well.")
    wanted = {"overview": "bucketd-0", "cluster": "node", "streams": "customer-", "streams/order-17": "OrderPlaced",
              "events": "OrderPaid", "events/OrderPaid": "card", "find/green tea?event=OrderPlaced&since=1d": "Lisbon",
              "live": "AddressChanged", "live/order-17": "OrderPlaced", "metrics": "sierradb_ready 1"}
    path = os.path.join(build_dir(), "supervisor") + ":" + os.environ["PATH"]
    for screen, text in wanted.items():
        go(page, screen)
        line = page.inner_text("#shell code")
        goes_on = screen.startswith("live")  # until Ctrl-C
        line = f"timeout -s INT 2 {line}" if goes_on else line
        done = subprocess.run(["sh", "-c", line], env={"PATH": path}, capture_output=True, text=True,
                              timeout=DEADLINE_S, check=False)
        assert text in done.stdout and (done.returncode == 0 or goes_on), (line, done)


# --- what events hold ---

def test_payloads_are_text(start, open_page):
    node = start({"bucket.count": 1})
    with node.client() as client:
        append(client, "odd", "Markup", "<img src=x onerror=alert(1)>")
        append(client, "odd", "Large", "x" * (1 << 20))
        append(client, "odd", "Random", bytes(range(128, 256)))
        append(client, "odd", "<b>bold</b>", "")
    page = open_page(node.url)
    page.on("dialog", lambda dialog: pytest.fail(f"a payload ran: {dialog.message}"))
    go(page, "streams/odd")
    page.wait_for_selector(".event")
    rows = page.locator("summary").all_inner_texts()
    assert "<b>bold</b>" in rows[0] and "80 81 82" in rows[1] and "1.0 MiB" in rows[2] and "<img src=x" in rows[3]
    for row in page.locator("summary").all():
        row.click()
    page.wait_for_selector(".inside")
    inside = page.locator(".inside").all_inner_texts()
    assert "not text: in hex" in inside[1] and "truncated" in inside[2] and len(inside[2]) < 20_000
    assert page.locator("main img, main b").count() == 0


def test_deleted_events(start, open_page):
    node = start({"bucket.count": 1, "deletion.streams": "*"})
    with node.client() as client:
        for number in range(5):
            append(client, "short", "Noted", f"secret {number}")
        client.pipeline([("XTRIM", "short", "MAXLEN", 2), ("XDEL", "short", "4-1")])
    page = open_page(node.url)
    go(page, "streams/short")
    page.wait_for_selector("text=trimmed to 2 events")
    rows = page.locator("summary").all_inner_texts()
    assert len(rows) == 2 and "$erased" in rows[0] and "secret" not in rows[0] and "secret 3" in rows[1]


# --- following ---

def follow(page, stream):
    """Collects what the screen Live shows of one stream: versions, the newest first."""
    go(page, f"live/{stream}")
    return lambda: [int(text) for text in page.locator(".event .version").all_text_contents()]


def test_goes_on_without_gap(start, open_page):
    node = start({"bucket.count": 1, "network.password": "right"}, password="right")

    def log_in():
        page.fill("input[type=password]", "right")
        page.keyboard.press("Enter")
        page.wait_for_selector("dialog", state="detached")

    with node.client(None) as client:
        client.ok("AUTH", "right")
        page = open_page(node.url)
        page.fill("input[type=password]", "wrong")
        page.keyboard.press("Enter")
        page.wait_for_selector("text=Wrong user or password.")
        log_in()
        versions = follow(page, "told")
        page.wait_for_selector(".waiting")
        wait_for("a subscription", lambda: "subscriptions:1" in client.ok("INFO").decode().replace("_", ""))
        for number in range(5):
            append(client, "told", "Counted", str(number))
        wait_for("the first events", lambda: versions() == [4, 3, 2, 1, 0])
        old = node.kill_child("webd", signal.SIGKILL)
        for number in range(5, 10):
            append(client, "told", "Counted", str(number))
        node.wait_child_replaced("webd", old)
        page.wait_for_selector("dialog")
        log_in()
        wait_for("all events, each once", lambda: versions() == list(range(9, -1, -1)))
        page.click("text=Log out")
        page.wait_for_selector("dialog")


def test_a_late_refusal_does_not_ask_for_the_password_again(start, open_page):
    node = start({"bucket.count": 1, "network.password": "right"}, password="right")
    page, held = open_page(node.url), []
    page.wait_for_selector("dialog")
    page.route("**/api/run", lambda route: held.append((route, route.fetch())), times=1)
    page.evaluate("import('./node.js').then(({run}) => { run('EPSEQ', 0).then(reply => (window.reply = reply)); })")
    wait_for("the refusal", lambda: page.evaluate("true") and held)
    route, refusal = held[0]
    assert refusal.status == 401
    page.fill("input[type=password]", "right")
    page.keyboard.press("Enter")
    page.wait_for_selector("dialog", state="detached")
    route.fulfill(response=refusal)
    wait_for("a reply or the form", lambda: page.evaluate("'reply' in window") or page.locator("dialog").count())
    assert page.locator("dialog").count() == 0
    assert page.evaluate("window.reply") is None  # the partition is empty


def test_many_events_stay_usable(start, open_page):
    """They come until the page has paused and gone on: if they kept it busy, it would never do so."""
    node, sent, used = start(), 0, threading.Event()

    def flood():
        """10,000 events or more, 5,000 a second if the machine can."""
        nonlocal sent
        began = time.monotonic()
        with node.client(2) as client:
            while sent < 10000 or not used.is_set():
                time.sleep(max(0.0, began + sent / 5000 - time.monotonic()))
                client.pipeline([("EAPPEND", f"fast-{sent // 100 % 50}", "Tick", "PAYLOAD", "{}")] * 100)
                sent += 100

    page = open_page(node.url)
    go(page, "live")
    page.wait_for_selector(".waiting")
    with node.client() as client:
        wait_for("a subscription", lambda: b"subscriptions:0" not in client.ok("INFO"))
    flooding = threading.Thread(target=flood)
    flooding.start()
    try:
        page.wait_for_selector(".event")
        page.click("text=Pause")
        page.wait_for_selector("text=Paused.")
        page.click("text=Resume")
        page.wait_for_selector("text=shown of")
    finally:
        used.set()
        flooding.join()
    page.wait_for_selector(f"text=shown of {sent:,} since")  # none was left out
    assert page.locator(".event").count() <= 500


# --- what is wrong ---

def test_says_what_is_wrong(start, open_page):
    """Of a process that hangs, until the node replaces it."""
    node = start()
    page = open_page(node.url)
    for which, text in ((2, "1 of 4 buckets can't accept appends."), ("netd", "Clients can't reach this node.")):
        page.wait_for_selector("text=All is well.")
        freeze(node.child(which))
        page.wait_for_selector(f"text={text}")
    page.wait_for_selector("text=All is well.")
    node.stop()
    page.wait_for_selector("text=This node isn't responding.")
    node.start()
    page.wait_for_selector("text=All is well.")


def test_each_screen_says_that_a_bucket_is_down(start, open_page, tmp_path):
    real, broken = os.path.abspath(build_dir()), tmp_path / "broken"
    build = wrapped_build(real, tmp_path / "build", f'[ -e {broken} ] && exit 1\nexec "$REAL" "$@"\n')
    (build / "webd").symlink_to(os.path.join(real, "webd"))
    node = start({"bucket.count": 1, "supervisor.crash_limit": 1}, build=str(build))
    node.cli("run", "-d", node.dir, "XGROUP", "CREATE", "$all", "billing", "0")
    broken.touch()
    node.kill_child(0)
    page = open_page(node.url)
    said = {"overview": "events in 0 of 1 bucket", "streams/order-17": "its bucket isn't responding",
            "live": "New events can't be shown", "groups": "groups may be missing"}
    for screen, text in said.items():
        go(page, screen)
        page.wait_for_selector(f"text={text}")
    node.kill()


def test_first_event(start, open_page):
    page = open_page(start().url)
    page.wait_for_selector("text=Append your first event")
    page.click("text=Run it")
    page.wait_for_selector("text=Append your first event", state="detached")
