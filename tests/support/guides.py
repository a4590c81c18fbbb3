"""Provides the pages whose examples the tests run: today's, and the guides of the last release.

A program that follows the released guides must keep working. So `tests/upgrade/run --record` packs those pages into the
release's folder, and the tests run their examples against today's server and libraries. UPGRADE_STEPS makes the changes
that the changelog asks of users, and updates the printed version. A released page is left out if today's has the
same examples."""

import io
import tarfile
from pathlib import Path
from typing import NamedTuple

import doc_tables
from upgrade import released

FILE_NAME = "guides.tar.xz"
RECORDED = "README.md", "docs/start/*.md", "docs/guides/*.md"
# Each step is a text in the released examples, and what replaces it.
UPGRADE_STEPS = [("sierradb 0.7.0, node", "sierradb 0.8.0, node")]


class Guide(NamedTuple):
    name: str
    text: str

    def snippets(self) -> list[doc_tables.Snippet]:
        return doc_tables.snippets_in(self.name, self.text)

    def examples(self) -> list[tuple[str, str, str, str | None]]:
        return [(one.language, one.note, one.body, one.output) for one in self.snippets()]


def guides() -> list[Guide]:
    today = [Guide(document, doc_tables.read(document)) for document in doc_tables.DOCUMENTS]
    examples = [guide.examples() for guide in today]
    return today + [guide for guide in recorded() if guide.examples() not in examples]


def recorded() -> list[Guide]:
    with tarfile.open(released.FOLDER / FILE_NAME) as file:
        pages = {entry.name: file.extractfile(entry).read().decode() for entry in file}
    for old, new in UPGRADE_STEPS:
        assert any(old in text for text in pages.values()), f"no guide of {released.VERSION} has {old!r}"
        pages = {name: text.replace(old, new) for name, text in pages.items()}
    return [Guide(f"{released.VERSION}/{name}", text) for name, text in pages.items()]


def record(source: str, folder: str) -> None:
    with tarfile.open(Path(folder, FILE_NAME), "w:xz") as file:
        for path in sorted(path for pattern in RECORDED for path in Path(source).glob(pattern)):
            entry, text = tarfile.TarInfo(str(path.relative_to(source))), path.read_bytes()
            entry.size = len(text)
            file.addfile(entry, io.BytesIO(text))
