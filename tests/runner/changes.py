"""Implements `tests/run --changed`, which runs only the steps that a change touches.

Git lists the changed paths, and the table TOUCHES maps each to names of steps. A path that it doesn't know selects all
steps, so a gap in the table skips nothing. The wire tests can be narrowed to single files."""

import fnmatch
import glob
import os
import re
import subprocess

from .step import ROOT, Step

ALWAYS = ["lint", "tidy", "docs", "collisions-uses"]
BUCKETD = "unit tsan sim fuzz crash losses collisions wire promises upgrade instructions symbols"
NETD = "unit tsan sim fuzz collisions wire promises clients adapter redis-suite example instructions symbols"

# The first pattern that matches a path counts; `*` also matches `/`. A path that none matches touches every step.
# `wire:TEXT` stands for the files of wire tests that contain this text.
TOUCHES = [
    ("tests/model/*", "model"),
    ("examples/school/*", "libraries"),
    ("clients/typescript/*", "libraries upgrade"),
    ("clients/java/*", "libraries upgrade"),
    ("tests/libraries/conformance/*", "adapter libraries"),
    ("tests/libraries/*", "libraries"),
    ("docs/reference/libraries.md", "adapter libraries manual wire:doc_tables"),
    ("docs/guides/go.md", "clients manual wire:doc_tables"),
    ("examples/*", "example wire:examples"),
    ("adapters/*", "adapter upgrade"),
    ("clients/python/*", "adapter libraries promises upgrade wire:examples wire:doc_tables"),
    ("clients/*", "adapter libraries upgrade wire:examples wire:doc_tables"),
    ("README.md", "adapter wire:doc_tables"),
    ("docs/start/tour.md", "clients manual wire:doc_tables"),
    ("docs/guides/clients.md", "clients manual wire:doc_tables"),
    ("docs/reference/failover.md", "clients manual wire:doc_tables"),
    ("docs/operate/security.md", "clients manual wire:doc_tables"),
    ("docs/guides/*", "libraries manual wire:doc_tables"),
    ("docs/*.md", "manual wire:doc_tables"),
    ("*.md", "wire:doc_tables"),
    ("docs/*", "manual"),
    ("mkdocs.yml", "manual"),
    ("tests/manual/*", "manual"),
    ("web/*", "web wire:http.address"),
    ("webd/*", "web wire:http.address"),
    ("bucketd/core/raft/*", f"{BUCKETD} cluster model"),
    ("bucketd/core/repair/*", f"{BUCKETD} cluster"),
    ("bucketd/readonly/*", "unit wire promises crash losses upgrade symbols"),
    ("bucketd/*", BUCKETD),
    ("netd/peers/*", f"{NETD} cluster upgrade"),
    ("netd/cluster/*", f"{NETD} cluster upgrade"),
    ("netd/discovery/*", f"{NETD} cluster"),
    ("netd/routing/*", f"{NETD} cluster crash"),
    ("netd/*", NETD),
    ("supervisor/*", "unit wire promises crash losses upgrade symbols"),
    ("archived/*", "unit sim fuzz wire:archive crash promises upgrade cluster symbols"),
    ("deploy/common.sh", None),
    ("deploy/packages.txt", None),
    ("deploy/example-flights", "example"),
    ("deploy/*", "platforms image wire:deploy"),
    ("tests/unit/*", "unit tsan fuzz instructions"),
    ("tests/sim/*", "sim collisions"),
    ("tests/collisions/*", "collisions unit"),
    ("tests/losses/*", "losses"),
    ("tests/fuzz/*", "fuzz"),
    ("tests/crash/*", "crash"),
    ("tests/cluster/image*", "image"),
    ("tests/cluster/*", "cluster crash upgrade image wire:Script"),
    ("tests/upgrade/leftovers/*", "upgrade wire:shared.leftovers"),
    ("tests/upgrade/*", "upgrade"),
    ("tests/promises/*", "promises collisions"),
    ("tests/web/*", "web"),
    ("tests/wire/*", "wire"),
    ("tests/clients/*", "clients"),
    ("tests/adapter/*", "adapter"),
    ("tests/redis/*", "redis-suite"),
    ("tests/platforms/*", "platforms"),
    ("tests/bench/*", "instructions"),
    ("tests/example", "example"),
    ("tests/mutations/*", "wire:mutations"),
    (".github/*", "wire:workflows"),
]


class NoRevision(Exception):
    """git doesn't know the revision."""


def changed_since(revision: str) -> list[str]:
    """Returns the paths that differ from the revision, committed or not, with both names of a file that has moved."""
    paths = set()
    differing = ["diff", "--name-only", "--no-renames", revision, "--"]
    for words in differing, ["ls-files", "--others", "--exclude-standard"]:
        done = subprocess.run(["git", "-c", "core.quotePath=off", *words], cwd=ROOT, capture_output=True, text=True,
                              check=False)
        if done.returncode != 0:
            raise NoRevision(done.stderr.strip())
        paths.update(done.stdout.splitlines())
    return sorted(paths)


def touched_by(path: str) -> list[str] | None:
    """Returns the names of the steps and the files of wire tests that a path touches, or None for all steps."""
    if re.fullmatch(r"tests/wire/(\w+/)?test_\w+\.py", path):
        return [path] if os.path.exists(os.path.join(ROOT, path)) else []
    names = next((names for pattern, names in TOUCHES if fnmatch.fnmatch(path, pattern)), None)
    if names is None:
        return None
    return [each for name in names.split()
            for each in (wire_files(name.removeprefix("wire:")) if name.startswith("wire:") else [name])]


def wire_files(text: str) -> list[str]:
    found = []
    for path in sorted(glob.glob("tests/wire/**/test_*.py", root_dir=ROOT, recursive=True)):
        with open(os.path.join(ROOT, path), encoding="utf-8") as file:
            if text in file.read():
                found.append(path)
    return found


def narrow(steps: list[Step], paths: list[str]) -> list[Step]:
    """The steps that these paths touch. Those that can run a part of their tests get that part as their selection."""
    touched = [touched_by(path) for path in paths]
    if None in touched:
        return steps
    names = {name for each in touched for name in each} | set(ALWAYS)
    files = sorted(name for name in names if name.startswith("tests/wire/"))
    chosen = []
    for step in steps:
        if step.name == "lint":
            step.selection = ["--only-new", *paths]
        if any(step.is_named(name) for name in names):
            chosen.append(step)
        elif step.is_named("wire") and files:
            # Few files take little time, and their slow tests are what the change may break.
            step.selection = ["-m", "", *files]
            chosen.append(step)
    return chosen
