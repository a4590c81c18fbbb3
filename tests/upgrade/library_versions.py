"""Checks that a library that has changed since the last release has a higher version, and that all places state the
same one. With an unchanged version, a package manager would keep the older code without a word.

The release's folder records each library's version, and a hash of what it ships (libraries.txt). So the check needs
neither git nor the history."""

import hashlib
import re
from pathlib import Path
from typing import NamedTuple

import released
from support.report import Result

RECORD = "libraries.txt"
NUMBER = r"(\d+\.\d+\.\d+)"


class Library(NamedTuple):
    """`shipped` has patterns of paths in `folder`. Each of `places` is a pattern of paths from the project's root, and
    an expression that finds the version in them. The first place is the package's manifest."""

    folder: str
    shipped: list[str]
    places: list[tuple[str, str]]


LIBRARIES = {
    "python": Library("clients/python", ["pyproject.toml", "sierradb/**/*.py"], [
        ("clients/python/pyproject.toml", rf'^version = "{NUMBER}"'),
        ("clients/python/sierradb/*.py", rf'\bVERSION\b.*= .*"{NUMBER}"'),
    ]),
    "adapter": Library("adapters/python", ["pyproject.toml", "eventsourcing_sierradb/**/*.py"], [
        ("adapters/python/pyproject.toml", rf'^version = "{NUMBER}"'),
    ]),
    "typescript": Library("clients/typescript", ["package.json", "tsconfig.json", "src/**/*.*ts"], [
        ("clients/typescript/package.json", rf'^  "version": "{NUMBER}"'),
        ("clients/typescript/package-lock.json", rf'"name": "sierradb",\s+"version": "{NUMBER}"'),
        ("clients/typescript/src/*.ts", rf'\bVERSION = "{NUMBER}"'),
        ("clients/typescript/README.md", rf"sierradb-{NUMBER}\.tgz"),
        ("examples/school/typescript/package.json", rf"sierradb-{NUMBER}\.tgz"),
    ]),
    "java": Library("clients/java", ["pom.xml", "src/main/**/*.java"], [
        ("clients/java/pom.xml", rf"<artifactId>sierradb</artifactId>\s+<version>{NUMBER}<"),
        ("clients/java/src/main/java/io/sierradb/*.java", rf'\bVERSION = "{NUMBER}"'),
        ("clients/java/README.md", rf"<artifactId>sierradb</artifactId>\s+<version>{NUMBER}<"),
        ("examples/school/java/pom.xml", rf"<artifactId>sierradb</artifactId>\s+<version>{NUMBER}<"),
        ("docs/**/*.md", rf"io\.sierradb:sierradb:{NUMBER}"),
    ]),
}


def check(result: Result, root: Path = released.ROOT) -> None:
    lines = (released.FOLDER / RECORD).read_text(encoding="utf-8").splitlines()
    recorded = {name: (version, digest) for name, version, digest in map(str.split, lines)}
    for name, library in LIBRARIES.items():
        version = version_of(library, root)
        for place in library.places:
            stated = versions_in(root, *place)
            result.expect(set(stated) == {version}, f"{place[0]} must state the version {version}, but has {stated}")
        old_version, old_digest = recorded.get(name, ("0.0.0", ""))
        result.expect(
            digest_of(library, root) == old_digest or numbers_of(version) > numbers_of(old_version),
            f"{library.folder} has changed since {released.VERSION}: raise its version above {old_version}",
        )


def record(source: str, folder: str) -> None:
    root = Path(source)
    lines = (f"{name} {version_of(one, root)} {digest_of(one, root)}\n" for name, one in LIBRARIES.items())
    Path(folder, RECORD).write_text("".join(lines), encoding="utf-8")


def version_of(library: Library, root: Path) -> str:
    (version,) = versions_in(root, *library.places[0])
    return version


def versions_in(root: Path, paths: str, expression: str) -> list[str]:
    texts = (path.read_text(encoding="utf-8") for path in root.glob(paths))
    return [version for text in texts for version in re.findall(expression, text, re.M)]


def digest_of(library: Library, root: Path) -> str:
    """Hashes the names and the texts of the shipped files, whatever their line ends are."""
    folder, digest = root / library.folder, hashlib.sha256()
    for path in sorted(path for pattern in library.shipped for path in folder.glob(pattern)):
        digest.update(f"{path.relative_to(folder).as_posix()}\0{path.read_text(encoding='utf-8')}\0".encode())
    return digest.hexdigest()


def numbers_of(version: str) -> list[int]:
    return [int(number) for number in version.split(".")]
