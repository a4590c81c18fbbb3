"""Runs the documents' programs for Redis clients in JavaScript, Java and Go, as printed, with the pinned versions. A
program that uses ECOMMIT runs once more through a proxy that loses its reply.

Programs that are marked no-run belong to failover.py and go_page.py.

A snippet is a fenced block of a document. `page.run` runs one, and asserts that it prints the output that the document
shows. ECOMMIT is the idempotent append, so a second copy must lead to that same output."""

import contextlib
import re
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import doc_tables
import installed
from support.node import Node
from support.page import OWN_NODES, Page
from support.proxy import Proxy

PLAIN_CLIENT = re.compile(r'"(io)?redis"|redis\.clients|io\.lettuce|go-redis')


@contextlib.contextmanager
def page_for(language: str) -> Iterator[Page]:
    installed.need(language)
    with tempfile.TemporaryDirectory() as folder:
        page = Page(Path(folder))
        page.environment |= installed.ENVIRONMENTS[language]
        page.environment["PATH"] = f"{page.folder / 'tools'}:{page.environment['PATH']}"
        try:
            yield page
        finally:
            page.end()


def run(document: str, earlier: list[doc_tables.Snippet], example: doc_tables.Snippet) -> None:
    """The page's earlier commands create its nodes, users and certificates."""
    has_own_nodes = OWN_NODES in doc_tables.read(document)
    with page_for(example.language) as page, \
            contextlib.nullcontext() if has_own_nodes else Node(page.folder / "data", page.ports):
        for snippet in earlier:
            if snippet.language == "console":
                page.console(snippet)
            elif snippet.language == "sh":
                page.run(snippet)
        page.run(example)


def lose_the_reply(example: doc_tables.Snippet) -> None:
    """Either the library retries, or the program fails and is run again."""
    with page_for(example.language) as page, Node(page.folder / "data", page.node_ports) as node, \
            Proxy(node.port, page.ports) as proxy:
        proxy.lose_reply_to = "ECOMMIT"
        if not page.run(example, may_fail=True):
            page.run(example)
        assert proxy.commands.count("ECOMMIT") == 2, proxy.commands


def trials() -> Iterator[tuple[str, Callable[[], None]]]:
    for document in doc_tables.DOCUMENTS:
        snippets = [snippet for snippet in doc_tables.snippets(document) if not snippet.why_not]
        for index, snippet in enumerate(snippets):
            if snippet.language in installed.ENVIRONMENTS and PLAIN_CLIENT.search(snippet.body):
                name = f"{snippet.language} of {snippet.place}"
                yield name, partial(run, document, snippets[:index], snippet)
                if "ECOMMIT" in snippet.body:
                    yield f"{name}, lost reply", partial(lose_the_reply, snippet)
