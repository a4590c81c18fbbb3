#!/usr/bin/env python3
"""Measures how many comments leave out their subject: the share that opens with a pronoun or a preposition.

  tests/comments.py            prints the share for each checked folder, and for all newer C files of the product
  tests/comments.py PATH...    lists such comments in these files or folders

A comment such as "Of them, it has so many" makes sense only to a reader who knows the code already. The first word is a
crude sign of that, but a machine can check it. tests/tidy.py fails if a checked folder or a whole program reaches the
limit. Files of the first release don't count, because they keep their authors' comments."""

import re
import sys
from pathlib import Path
from typing import NamedTuple

from lint_files import ROOT, new_files

SHARE_MAX = 0.03
CHECKED = (
    "bucketd/core/consumers", "bucketd/core/deletion", "bucketd/core/events", "bucketd/core/groups",
    "bucketd/core/holds", "bucketd/core/pager", "bucketd/core/repair", "bucketd/core/scan", "bucketd/core/search",
    "bucketd/core/tables", "bucketd/core/transactions", "bucketd/core/write",
    "netd/clients", "netd/cluster", "netd/commands", "netd/order", "netd/peers", "netd/routing", "netd/subscriptions",
    "netd/transactions",
    "supervisor/backup", "supervisor/client",
)
PRODUCT = ("archived", "bucketd", "common", "netd", "proto", "supervisor", "webd")

PRONOUNS = "it its they their theirs them this that these those who whose whom what which"
# "So" is neither, but a comment that opens with it has lost its first half as well.
PREPOSITIONS = ("about above after among as at before behind below beside between beyond by during for from in inside"
                " into of on over since so than through to towards under until up with within without")
OPENERS = frozenset(f"{PRONOUNS} {PREPOSITIONS}".split())
# Strings and characters come first, so that what looks like a comment inside one is passed over.
TOKEN = re.compile(r'"(?:\\.|[^"\\\n])*"|\'(?:\\.|[^\'\\\n])+\'|/\*(.*?)\*/', re.DOTALL)
MARGIN = re.compile(r"\n *\*")


class Comment(NamedTuple):
    path: str
    line: int
    text: str

    @property
    def lacks_subject(self) -> bool:
        first = re.match(r"[A-Za-z]+(?![\w.(-])", self.text)
        return first is not None and first[0].lower() in OPENERS


def comments_of(path: str) -> list[Comment]:
    """Headings such as `--- reads ---` aren't comments on anything, and are left out."""
    source = (ROOT / path).read_text()
    found = [Comment(path, source.count("\n", 0, token.start()) + 1, " ".join(MARGIN.sub(" ", token[1]).split()))
             for token in TOKEN.finditer(source) if token[1] is not None]
    return [comment for comment in found if not comment.text.startswith("---")]


def comments_below(*places: str) -> list[Comment]:
    """The comments of the newer C files in these files or folders. There are none without the git history."""
    return [comment for path in new_files() or []
            if path.endswith((".c", ".h")) and any(Path(path).is_relative_to(place) for place in places)
            and (ROOT / path).exists() for comment in comments_of(path)]


def share_of(comments: list[Comment]) -> float:
    return sum(comment.lacks_subject for comment in comments) / max(len(comments), 1)


def problems() -> list[tuple[str, str]]:
    """The checked folders that have reached the limit, each with what to do."""
    shares = {folder: share_of(comments_below(folder)) for folder in CHECKED + PRODUCT}
    return [(folder, f"{share:.1%} of the comments open with a pronoun or a preposition, and the limit is "
                     f"{SHARE_MAX:.0%}. Name their subjects; `tests/comments.py {folder}` lists them")
            for folder, share in shares.items() if share >= SHARE_MAX]


def main() -> None:
    if sys.argv[1:]:
        for comment in comments_below(*sys.argv[1:]):
            if comment.lacks_subject:
                print(f"{comment.path}:{comment.line}: {comment.text}")
        return
    rows = {**{folder: [folder] for folder in CHECKED}, "these folders": CHECKED, "the whole product": PRODUCT}
    for name, places in rows.items():
        comments = comments_below(*places)
        print(f"{share_of(comments):6.1%} of {len(comments):5} comments in {name}")


if __name__ == "__main__":
    main()
