"""Limits the memory of some processes with a cgroup of version 1 or 2, as a container does. Needs root."""

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path

from .node import wait_for

MOUNT = Path("/sys/fs/cgroup")


class MemoryGroup:
    def __init__(self, path: Path, is_version_1: bool) -> None:
        self.path, self.is_version_1 = path, is_version_1
        # A command line with this prefix runs in the group.
        self.prefix = ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(path / "cgroup.procs")]

    def number(self, file: str, key: str) -> int:
        found = re.search(rf"^{key} (\d+)", (self.path / file).read_text(), re.M)
        assert found, (file, key)
        return int(found[1])

    def kills(self) -> int:
        """Returns how many processes the kernel has killed for lack of memory."""
        return self.number("memory.oom_control" if self.is_version_1 else "memory.events", "oom_kill")

    def shared_bytes(self) -> int:
        return self.number("memory.stat", "shmem")

    def held_bytes(self) -> int:
        """Returns the group's memory without the page cache."""
        return self.number("memory.stat", "rss" if self.is_version_1 else "anon") + self.shared_bytes()


@contextlib.contextmanager
def memory_group(limit_bytes: int) -> Iterator[MemoryGroup]:
    """Yields a new cgroup, whose processes must end before the block does. Raises OSError if this user can't create
    one."""
    own = re.search(r"^\d+:memory:/(.*)", Path("/proc/self/cgroup").read_text(), re.M)
    path = (MOUNT / "memory" / own[1] if own else MOUNT) / f"sierradb-{os.urandom(4).hex()}"
    path.mkdir()
    try:
        (path / ("memory.limit_in_bytes" if own else "memory.max")).write_text(str(limit_bytes))
        yield MemoryGroup(path, own is not None)
    finally:
        wait_for("the last thread has left the cgroup", lambda: remove(path))


def remove(path: Path) -> bool:
    with contextlib.suppress(OSError):
        path.rmdir()
    return not path.exists()
