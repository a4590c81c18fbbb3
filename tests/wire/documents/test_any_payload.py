"""Tests that the manual's Python programs which read all events go on after a payload that isn't UTF-8.

The test takes a page's first program that contains `word`, and runs it against a node with such an event and a later
one. `says` is output that the program prints only once it is past the binary event."""

import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from support.node import Node, wait_for

DOCS = Path(__file__).resolve().parents[3] / "docs"


@pytest.mark.parametrize(("page", "word", "says"), [("reference/read-models", "$all", "\nbob@example.org"),
                                                    ("reference/subscriptions", "state.json", "cart-2 1")])
def test_a_binary_payload(start: Callable[..., Node], tmp_path: Path, page: str, word: str, says: str) -> None:
    node = start({"deletion.streams": "person-*"})
    programs = [text.split("```")[0] for text in (DOCS / f"{page}.md").read_text().split("```python\n")[1:]]
    program = next(text for text in programs if word in text).replace("9090", str(node.port))
    with node.client() as client:
        client.ok("XADD", "cart-1", "*", "event_name", "Stored", "payload", b"\x08\x96\x01\xff\xfe")
        client.ok("XADD", "cart-2", "*", "event_name", "Opened")
    output = tmp_path / "output"
    with output.open("w") as file:
        process = subprocess.Popen([sys.executable, "-u", "-c", program], cwd=tmp_path, stdout=file, stderr=file)
    try:
        wait_for("what it prints", lambda: says in output.read_text() or process.poll() is not None)
        assert says in output.read_text() and process.poll() in (None, 0), output.read_text()
    finally:
        process.kill()
        process.wait()
