"""Runs the DuckDB query of docs/reference/command-line.md#sql-over-events on the export that the page shows.

`doc_tables.snippets` returns the page's code blocks. `page.run` runs one, and compares its output with the page's.
`page.console(snippets[0])` runs the page's first example, which stores order-17 with its payment. The query sums the
payments of each stream."""

import fcntl
import subprocess
import sys
from pathlib import Path

import doc_tables
import pytest
from support.node import ROOT, Node
from support.page import Page
from support.timing import RUN_DEADLINE_S

DUCKDB_VERSION = "2.0.1"


def install_duckdb() -> Path:
    """Installs DuckDB into a folder of its own, because tests/requirements.txt would make the quick run download it."""
    folder = Path(ROOT, "build", f"duckdb-{DUCKDB_VERSION}-{sys.implementation.cache_tag}")
    folder.mkdir(parents=True, exist_ok=True)
    with open(folder / ".lock", "wb") as lock:  # the steps of a full run overlap
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / ".done").exists():
            subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check",
                            "--upgrade", "--only-binary=:all:", "--target", folder, f"duckdb=={DUCKDB_VERSION}"],
                           check=True, timeout=RUN_DEADLINE_S)
            (folder / ".done").touch()
    return folder


@pytest.mark.slow
def test_sql_over_an_export(tmp_path: Path) -> None:
    snippets = doc_tables.snippets("docs/reference/command-line.md")
    [export] = [snippet for snippet in snippets if "> events.ndjson" in snippet.body]
    [query] = [snippet for snippet in snippets if "import duckdb" in snippet.body]
    export.body = export.body.splitlines()[0]  # without the import that follows it
    page = Page(tmp_path)
    page.environment["PYTHONPATH"] = str(install_duckdb())
    with Node(tmp_path / "data", page.ports, {"deletion.streams": "order-*"}) as node, node.client() as client:
        try:
            page.console(snippets[0])
            page.run(export)
            assert query.output
            page.run(query)

            # The export has JSON with line breaks as a string, and these bytes as `payload_hex`.
            for name, payload in (("OrderPaid", '{"amount":1}'), ("OrderPaid", '{\n"amount": 2\n}'),
                                  ("Refunded", '{"amount":4}'), ("Scanned", b"\xff")):
                client.ok("XADD", "order-18", "*", "event_name", name, "payload", payload)
            client.ok("XADD", "jobs", "*", "task", "resize")
            assert client.ok("DEL", "order-17") == 1
            page.run(query)  # the old copy still has the erased payment

            page.run(export)
            query.output = "[('order-18', 3.0)]"
            page.run(query)
        finally:
            page.end()
