"""A private copy of the five programs, which a test may replace or delete, and a node's settings in a file."""

import os
import shutil
from pathlib import Path

from .node import Node, build_dir

DAEMONS = ("netd", "bucketd", "webd", "archived")


def real_build() -> Path:
    """Returns the build under test, without the script that processors.py puts in netd's place."""
    return Path(os.environ.get("SIERRADB_REAL_BUILD") or build_dir())


def install(folder: Path, build: str | None = None) -> Path:
    """Copies the programs of a build into `folder`, which a node then takes as its `build`."""
    for name in "supervisor/sierradb", *(f"{daemon}/sierradb-{daemon}" for daemon in DAEMONS):
        (folder / name).parent.mkdir(parents=True)
        shutil.copy(Path(build or real_build(), name), folder / name)
    return folder


def replace(path: Path, text: str, mode: int = 0o600) -> None:
    """Puts a new file in its place, as a package manager does."""
    new = path.with_name(path.name + ".new")
    new.write_text(text, encoding="utf-8")
    new.chmod(mode)
    new.rename(path)


def running_files(node: Node) -> set[tuple[str, int]]:
    """The name that `ps` shows, and the program's inode, of each process of the node."""
    return {
        (Path(f"/proc/{pid}/comm").read_text(encoding="utf-8").strip(), os.stat(f"/proc/{pid}/exe").st_ino)
        for pid in (node.pid, *node.children().values())
    }


def starts(node: Node) -> int:
    return node.log_text().count("event=node.ready")
