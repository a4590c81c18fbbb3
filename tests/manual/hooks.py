"""Defines the hooks with which MkDocs builds the manual's website.

The pages are written for a code host such as GitHub (a forge), and the hooks adapt what Python-Markdown reads
differently: lists, tabs, tables, and links that leave docs/. They warn of dead links, of markup that wasn't rendered,
and of anything that a page would load from another host."""

import logging
import posixpath
import re
import textwrap
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.pages import Page

LOG = logging.getLogger("mkdocs.hooks")
ROOT = Path(__file__).resolve().parents[2]
FENCE = re.compile(r"(^```.*?^```$)", re.MULTILINE | re.DOTALL)
TAB = re.compile(r"^<details(?: open)?><summary>(.*?)</summary>\n\n(.*?)^</details>$", re.MULTILINE | re.DOTALL)
ITEM = r"(?:[*-]|\d+\.) "
FOREIGN = re.compile(r"""<(?:script|img|source|link)\b[^>]*\b(?:src|srcset|href)=["']?(?:https?:)?//[^>]*>""")


def prose(text: str, folder: str, source_url: str) -> str:
    def link(match: re.Match[str]) -> str:
        target = posixpath.normpath(posixpath.join("docs", folder, match[2]))
        if target.startswith("docs/"):
            return match[0]
        path = target.partition("#")[0]
        if not (ROOT / path).exists():
            LOG.warning("%s leads nowhere", match[2])
        if source_url:
            return f"[{match[1]}]({source_url.rstrip('/')}/{target})"
        return f"`{path}`" if match[1].strip("`") == posixpath.basename(path) else f"{match[1]} (`{path}`)"

    text = re.sub(r"\[([^][]+)\]\((\.\./[^)\s]+)\)", link, text)
    # A list needs an empty line after a paragraph.
    return re.sub(rf"^((?!{ITEM})\S.*\n)(?={ITEM})", r"\1\n", text, flags=re.MULTILINE)


def on_page_markdown(markdown: str, page: Page, config: MkDocsConfig, **_: object) -> str:
    folder, parts = posixpath.dirname(page.file.src_uri), FENCE.split(markdown)
    parts[::2] = [prose(part, folder, config.extra["source_url"]) for part in parts[::2]]
    # What follows a block's language is for the tests.
    parts[1::2] = [re.sub(r"\A(```\w*).*", r"\1", part) for part in parts[1::2]]
    # A forge has no tabs, so the pages fold an example's languages instead.
    return TAB.sub(lambda tab: f'=== "{tab[1]}"\n\n{textwrap.indent(tab[2], "    ")}', "".join(parts))


def on_page_content(html: str, page: Page, **_: object) -> str:
    if re.search(r"```|\|---|<details", html):
        LOG.warning("%s has a block or a table that isn't rendered", page.file.src_uri)
    # In a table, a forge needs a backslash before each bar, also in code, where Python-Markdown keeps it.
    return re.sub(r"<td>.*?</td>", lambda cell: cell[0].replace("\\|", "|"), html)


def on_post_page(output: str, page: Page, **_: object) -> str:
    for tag in FOREIGN.findall(output):
        LOG.warning("%s loads from another host: %s", page.file.src_uri, tag)
    return output
