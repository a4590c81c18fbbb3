"""Runs the manual's examples that append through a proxy which loses the first reply to each append.

The examples must leave the same events as without losses, which shows that their retries are idempotent. A program must
also print its documented output, if need be in a later run. A command that a person types may show its error.
`doc_tables.snippets` returns a page's code blocks, and `Page` runs ("plays") them with port 9090 mapped to the proxy. A
snippet's `why_not` is the page's reason for not running it, and `place` is its file and line. `page.run` compares a
program's output with the page's. The proxy loses the replies of the next `appends_to_lose` appends, but never that of a
repeat, and lists those requests in `lost`."""

import copy
import json
import re
import subprocess
import sys
from pathlib import Path

import doc_tables
import pytest
from support import resp
from support.node import ROOT, Node
from support.page import Page
from support.proxy import Proxy
from support.timing import DEADLINE_S

APPEND = re.compile(r"xadd|em?append|ecommit", re.IGNORECASE)
BOX = re.compile(rb'(?<="\$sealed":")[^"]*')  # A personal field has other bytes in each run.
LOSSES_MAX = 12  # in each example: some append hundreds of times
# Examples in these languages retry by themselves. A program in another language stops at the error.
RETRYING = {"python"}
ACCOUNTS = "examples/accounts/README.md"
QUICK = {"docs/guides/transactions.md"}  # the pages that aren't marked as slow


def is_played(snippet):
    """Whether the test runs this snippet. It skips those that start a node, because it has its own."""
    return not snippet.why_not and not re.search(r" &$", snippet.body, re.MULTILINE) and "psycopg" not in snippet.body


def appends(snippet):
    """Whether the snippet appends through port 9090. `sierradb -d DIR` bypasses the proxy, and is tested below."""
    lines = [line for line in snippet.body.splitlines() if "sierradb " not in line]
    uses_library = "guides/" in snippet.place and "NewEvent(" in snippet.body and ":9090" in snippet.body
    return is_played(snippet) and (uses_library or any(APPEND.search(line) or "bank.py" in line for line in lines))


def events_of(node):
    with node.client() as client:
        pages = client.pipeline(("EPSCAN", partition, "-", "+", "COUNT", 10000) for partition in range(32))
    return sorted((event["stream_id"], event["stream_version"], event["event_name"], BOX.sub(b"", event["payload"]),
                   event.get("tags")) for page in pages for event in resp.scan(page)[1]
                  if not event["stream_id"].startswith(b"$deletions"))


def play(document, folder, losses):
    """Runs the page up to its last example that appends, and returns the stored events."""
    folder.mkdir()
    page, snippets = Page(folder), doc_tables.snippets(document)
    page.tool(folder / "tools" / "python3", sys.executable)
    for program in Path(ROOT, ACCOUNTS).parent.glob("*.py"):
        (folder / program.name).symlink_to(program)
    page.environment["ACCOUNTS_URL"] = f"redis://127.0.0.1:{page.ports}"
    config = {"network.announced_address": f"127.0.0.1:{page.ports}", "deletion.streams": "*"}
    last = max(index for index, snippet in enumerate(snippets) if appends(snippet))
    with Node(folder / "data", page.node_ports, config) as node, Proxy(node.port, page.ports) as proxy:
        try:
            for snippet in snippets[:last + 1]:
                if not is_played(snippet) or page.lacks_library(snippet.language):
                    continue
                proxy.appends_to_lose = losses
                proxy.lost.clear()
                play_one(page, snippet)
                assert proxy.lost or not losses or not appends(snippet), f"{snippet.place} has lost no reply"
            return events_of(node)
        finally:
            page.end()


def play_one(page, snippet):
    if snippet.language == "console":
        page.console(snippet, compare=False)
    elif snippet.language == "sh":
        tolerant = copy.copy(snippet)
        tolerant.body, tolerant.output = "set +e\n" + snippet.body + "true\n", None
        page.run(tolerant)
    else:
        runs = 1 if snippet.language in RETRYING else LOSSES_MAX + 1
        assert any(page.run(snippet, may_fail=left > 1) for left in range(runs, 0, -1))


@pytest.mark.parametrize("document", [pytest.param(document, marks=[] if document in QUICK else [pytest.mark.slow])
                                      for document in [*doc_tables.DOCUMENTS, ACCOUNTS]
                                      if any(map(appends, doc_tables.snippets(document)))])
def test_examples(document, tmp_path):
    whole = play(document, tmp_path / "whole", 0)
    assert whole and play(document, tmp_path / "lossy", LOSSES_MAX) == whole


def test_loops_in_a_shell_have_idempotency_keys():
    """Those loops use nodes of their own, some with TLS. So only their text is checked."""
    loops = [(snippet.place, line) for document in doc_tables.DOCUMENTS for snippet in doc_tables.snippets(document)
             for line in re.findall(r"(?:until|while) .*; do", snippet.body) if APPEND.search(line)]
    assert loops and not [loop for loop in loops if not re.search("IDMP|IDEMPOTENCY_KEY", loop[1])]


@pytest.mark.parametrize("words, lines, succeeds", [
    (["run", "XADD", "{}", "*", "event_name", "Placed"], "", False),
    (["append", "{}"], json.dumps({"name": "Placed"}) + "\n", True)], ids=["run", "append"])
def test_the_command_line(node, client, name, words, lines, succeeds):
    """`run` doesn't retry, so it fails although its event is stored. `append` retries idempotently."""
    with Proxy(node.port) as proxy:
        proxy.appends_to_lose = 1
        done = subprocess.run([node.binary, "--connect", f"127.0.0.1:{proxy.port}",
                               *(word.format(name) for word in words)], input=lines, env=node.environment(),
                              capture_output=True, text=True, timeout=DEADLINE_S, check=False)
    assert len(proxy.lost) == 1 and (done.returncode == 0) == succeeds, done.stderr
    assert client.ok("XLEN", name) == 1
