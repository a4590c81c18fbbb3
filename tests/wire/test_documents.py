"""The programs in the documents, as they are printed there but for the ports: each document against a node of its own,
from its first line to its last. What a program prints must be what the document says."""

import json
import random
import signal
import subprocess
import sys

import pytest

import doc_tables
from support.groups import Group
from support.guides import guides
from support.node import Node, wait_for
from support.page import OWN_NODES, RUNNERS, Page


def test_every_snippet_has_a_runner():
    for document in doc_tables.DOCUMENTS:
        for snippet in doc_tables.snippets(document):
            assert snippet.why_not or snippet.language in (*RUNNERS, "console"), snippet.place


def needs_postgresql(guide):
    return any("psycopg" in snippet.body for snippet in guide.snippets())


def is_slow(document):
    """A change of a document runs all of them: tests/run --changed."""
    return document.rpartition("/")[2] not in ("README.md", "commands.md", "tags.md")


@pytest.mark.parametrize("guide", [
    pytest.param(guide, id=guide.name, marks=[pytest.mark.slow] if is_slow(guide.name) else [])
    for guide in guides() if any(not snippet.why_not for snippet in guide.snippets())])
def test_snippets(guide, tmp_path, request):
    page = Page(tmp_path)
    if needs_postgresql(guide):
        page.use_postgresql(request.getfixturevalue("postgresql"))
    own_nodes = OWN_NODES in guide.text
    node = Node(tmp_path / "data", page.ports, {"http.address": f"127.0.0.1:{page.http_port}"},
                wait=None if own_nodes else True)
    try:
        for snippet in guide.snippets():
            why_not = snippet.why_not or page.lacks_library(snippet.language)
            if why_not:
                print(f"{snippet.place}: not run: {why_not}")
            elif snippet.language == "console":
                page.console(snippet)
            else:
                page.run(snippet)
    finally:
        page.end()
        node.kill()


@pytest.mark.slow
def test_the_projection_counts_once(tmp_path, postgresql):
    """The first program of docs/guides/groups.md. Its workers are killed, or so slow that others get their events,
    too."""
    page, chance = Page(tmp_path), random.Random(1)
    page.use_postgresql(postgresql)
    program = page.text(next(s.body for s in doc_tables.snippets("docs/guides/groups.md") if "psycopg" in s.body))
    workers, rounds = [], []

    def has_printed(output):
        """Another worker may take all that waits, so more is added until this one gets some. The backlog is
        bounded, or it would grow with the time that a worker takes to start."""
        with node.client() as client:
            lag = Group(client, "$ce-order", "sales").info()["lag"] if len(workers) > 1 else 100 * len(rounds)
            if lag < 1000:
                rounds.append(client.pipeline(
                    ("XADD", f"order-{chance.randrange(20)}", "*", "event_name", "ItemAdded",
                     "payload", json.dumps({"item": item, "qty": 1})) for item in ["tea", "rice"] * 50))
        return output.stat().st_size > 0

    def begin():
        """Returns when it has handled an event."""
        output = tmp_path / f"worker-{len(workers)}"
        with open(output, "wb") as file:
            workers.append(subprocess.Popen([sys.executable, "-u", "-c", program], env=page.environment, stdout=file))
        wait_for("the worker has handled an event", lambda: has_printed(output), every=0.25)
        return workers[-1]

    with Node(tmp_path / "data", page.ports, {"groups.lease_ms": 100}) as node, node.client() as client:
        try:
            begin().kill()
            slow = begin()
            slow.send_signal(signal.SIGSTOP)
            Group(client, "$ce-order", "sales").read("dead")
            client.ok("XGROUP", "SETID", "$ce-order", "sales", 0)  # as if no acknowledgement had arrived
            slow.send_signal(signal.SIGCONT)
            begin()
            group = Group(client, "$ce-order", "sales")
            wait_for("all is counted", lambda: group.info()["lag"] == group.info()["pending"] == 0)
        finally:
            for worker in workers:
                worker.kill()
                worker.wait()
    sold = subprocess.run([*postgresql, "-c", "SELECT * FROM sales ORDER BY item"], capture_output=True, check=True)
    assert sold.stdout.decode() == f"rice|{50 * len(rounds)}\ntea|{50 * len(rounds)}\n"
