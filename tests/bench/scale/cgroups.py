"""CPU quotas for processes, by cgroups of version 1 or 2 that are removed again."""

import os
from pathlib import Path

from tests.support.node import wait_for

PERIOD_US = 1000


def find_root() -> Path | None:
    """Returns the folder in which cgroups with a CPU quota can be created, or None."""
    for root in Path("/sys/fs/cgroup/cpu"), Path("/sys/fs/cgroup"):
        if not (root / "cgroup.procs").exists():
            continue
        trial = root / f"sierradb-scale-{os.getpid()}"
        try:
            trial.mkdir()
        except OSError:
            continue
        has_quota = (trial / "cpu.cfs_quota_us").exists() or (trial / "cpu.max").exists()
        trial.rmdir()
        if has_quota:
            return root
    return None


class Group:
    """A cgroup. Without a limit, its processes still get as much CPU time as any one other group."""

    def __init__(self, root: Path, name: str) -> None:
        self.path = root / f"sierradb-scale-{os.getpid()}-{name}"
        self.path.mkdir()

    def enter(self, pid: int = 0) -> None:
        """Moves a process, by default the calling one, into the group. Its future children will be there too."""
        (self.path / "cgroup.procs").write_text(str(pid))

    def limit(self, part: int | None) -> None:
        """Limits the group to 1/part of a CPU, or lifts the limit."""
        if (self.path / "cpu.max").exists():
            (self.path / "cpu.max").write_text(f"{PERIOD_US} {PERIOD_US * part}" if part else "max")
            return
        if part:
            (self.path / "cpu.cfs_period_us").write_text(str(PERIOD_US * part))
        (self.path / "cpu.cfs_quota_us").write_text(str(PERIOD_US if part else -1))

    def remove(self) -> None:
        """Removes the group once its processes, which the caller has killed, are gone."""
        def is_removed() -> bool:
            try:
                self.path.rmdir()
            except OSError:
                return False
            return True

        self.limit(None)
        wait_for(f"{self.path} is empty", is_removed)
