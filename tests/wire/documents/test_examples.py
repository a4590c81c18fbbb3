"""Runs the example application examples/accounts and the programs in the guides against a real node.

For the application, the tests run its own test suite, and every command of its README. `doc_tables.snippets` returns a
page's code blocks, and `page.console` runs one and compares its output with the page's."""

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import doc_tables
import pytest
from support.node import ROOT, Node, wait_for
from support.page import Page

ACCOUNTS = Path(ROOT, "examples", "accounts")


@pytest.mark.slow
def test_accounts(start: Callable[..., Node]) -> None:
    node = start({"deletion.streams": "account-* customer-* folded-*"})  # the overview reads everything
    done = subprocess.run([sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"], cwd=ACCOUNTS, check=False,
                          env={**os.environ, "ACCOUNTS_URL": f"redis://127.0.0.1:{node.port}"}, capture_output=True,
                          text=True)
    assert done.returncode == 0 and "skipped" not in done.stdout, done.stdout + done.stderr
    node.stop()


@pytest.mark.slow
def test_the_page_of_accounts(tmp_path: Path) -> None:
    page = Page(tmp_path)
    page.tool(tmp_path / "tools" / "python3", sys.executable)
    for program in ACCOUNTS.glob("*.py"):
        (tmp_path / program.name).symlink_to(program)
    node = Node(tmp_path / "data", page.ports)
    page.environment["ACCOUNTS_URL"] = f"redis://127.0.0.1:{node.port}"
    try:
        snippets = doc_tables.snippets("examples/accounts/README.md")
        assert snippets
        for snippet in snippets:
            page.console(snippet)
    finally:
        page.end()
        node.kill()
    assert not list(doc_tables.check_links("examples/accounts/README.md"))


@pytest.mark.slow
def test_programs_run_with_the_recommended_permissions(start: Callable[..., Node], tmp_path: Path) -> None:
    users = tmp_path / "users"
    users.write_text("user default on nopass ~* +@all -@admin -@dangerous\n")
    users.chmod(0o600)
    node = start({"network.users_file": str(users), "deletion.streams": "person-*"})
    programs = [snippet.body.replace(":9090", f":{node.port}")
                for snippet in doc_tables.snippets("docs/guides/projections.md") if snippet.language == "python"]
    assert len(programs) == 1
    for words in *(["-c", program] for program in programs), \
            [str(ACCOUNTS / "bank.py"), "--url", f"redis://127.0.0.1:{node.port}", "richest"]:
        done = subprocess.run([sys.executable, "-B", *words], cwd=tmp_path, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr


@pytest.mark.slow
def test_the_process_manager_with_any_partition_key(start: Callable[..., Node]) -> None:
    """The guide's worker appends an invoice for each paid order. Text in braces in a name selects its partition key, so
    these orders have keys of each kind."""
    node, key = start(), "{0f5e9f2c-94a1-4b0e-a1d7-3f1f0a6a7c11}"
    invoices = {"order-17": "invoice-order-17", "order-{cart-9}": "invoice-order-{cart-9}",
                "{acme}order-18": "invoice-{acme}order-18", f"{key}order-19": f"invoice-{key}order-19"}
    [program] = [snippet.body.replace(", follow=False", "") for snippet in doc_tables.snippets("docs/guides/groups.md")
                 if "InvoiceSent" in snippet.body and snippet.language == "python"]
    with node.client() as client, \
            subprocess.Popen([sys.executable, "-c", program.replace(":9090", f":{node.port}")]) as worker:
        try:
            for order in invoices:
                client.ok("XADD", order, "*", "event_name", "OrderPaid", "payload", "12.50")
            wait_for("all invoices", lambda: worker.poll() is not None or client.ok("EXISTS", *invoices.values()) == 4)
            assert worker.poll() is None
        finally:
            worker.kill()
