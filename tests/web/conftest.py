"""Fixtures of the console's tests: nodes with a console, and Debian's Chromium, which playwright drives."""

import shutil

import pytest
from support.node import Node, first_port, port_free
from support.timing import DEADLINE_S

_ports = iter(range(first_port(9180), 65536))


def next_port():
    return next(port for port in _ports if port_free(port))


class Console(Node):
    """A node with a console at `url`."""

    def __init__(self, directory, config=None, **options):
        port = next_port()
        self.url = f"http://localhost:{port}/"
        super().__init__(directory, next_port(), {"http.address": f"127.0.0.1:{port}", **(config or {})}, **options)


@pytest.fixture(scope="module")
def start(tmp_path_factory):
    nodes = []

    def make(config=None, **options):
        nodes.append(Console(tmp_path_factory.mktemp("node") / "data", config, **options))
        return nodes[-1]

    yield make
    for node in nodes:
        node.kill()


@pytest.fixture(scope="session")
def chromium():
    """A browser; without one, the tests that need it are skipped."""
    # The shell is the same browser without the code of its windows: a new page costs half.
    program = shutil.which("chromium-headless-shell") or shutil.which("chromium")
    if program is None:
        pytest.skip("there is no chromium: apt install chromium-headless-shell")
    playwright = pytest.importorskip("playwright.sync_api", reason="playwright isn't in .venv")
    with playwright.sync_playwright() as driver:
        browser = driver.chromium.launch(executable_path=program, args=["--no-sandbox"])
        yield browser
        browser.close()


def is_part_of_page(request):
    """Without it the console doesn't start. A request that the page has given up itself doesn't count."""
    return request.resource_type in ("script", "stylesheet") and request.failure != "net::ERR_ABORTED"


@pytest.fixture
def open_page(chromium):
    """open_page(url, **options): a page whose errors fail the test, as do requests that leave this machine."""
    pages, wrong = [], []

    def make(url, width=1280, height=760, **options):
        page = chromium.new_page(viewport={"width": width, "height": height}, **options)
        page.set_default_timeout(DEADLINE_S * 1000)
        page.on("pageerror", lambda error: wrong.append(str(error)))
        page.on("requestfailed", lambda request: is_part_of_page(request) and wrong.append(
            f"the page lacks {request.url}: {request.failure}"))
        page.on("request", lambda request: request.url.startswith(url) or request.url.startswith("data:")
                or wrong.append(f"asked elsewhere: {request.url}"))
        # pytest shows what is printed if the test fails. Some tests make requests fail on purpose.
        page.on("requestfailed", lambda request: print(f"request failed: {request.url}: {request.failure}"))
        page.on("console", lambda message: message.type == "error" and print(f"the browser says: {message.text}"))
        pages.append(page)
        page.goto(url)
        return page

    yield make
    for page in pages:
        page.close()
    assert not wrong
