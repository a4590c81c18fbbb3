"""A node whose disk a test fills, slows down, or stops in the middle of its work. None of that needs root.

    disk = Disk(tmp_path / "disk")
    node = start(config, build=disk.build, prefix=disk.prefix)
    disk.fill(0.5)            # for half a second, no file can grow
    disk.stop_after(20)       # the change after the next 20 never returns
    disk.delay_syncs(1, 3)    # each sync takes 1 to 3 ms longer, also beside others

The supervisor, which is a node's main process, and the buckets' processes, which write the logs, use this disk. The
command line and the archive don't."""

import ctypes
import mmap
import time
from pathlib import Path

from .node import build_dir
from .preload import build_preload
from .wrapper import wrapped_build

FULL_UNTIL_NS, CHANGES_LEFT, SYNC_US_MIN, SYNC_US_MAX = FIELDS = range(4)  # struct disk of disks.c


class Disk:
    def __init__(self, folder: Path | str, build: str | None = None) -> None:
        """Creates the folder. `self.build` and `self.prefix` preload disks.c into the buckets and the supervisor."""
        folder = Path(folder).absolute()
        folder.mkdir(parents=True)
        library, path = folder / "disks.so", folder / "state"
        build_preload(Path(__file__).with_suffix(".c"), library)
        path.write_bytes(bytes(8 * len(FIELDS)))
        with path.open("r+b") as file:
            self._state = (ctypes.c_int64 * len(FIELDS)).from_buffer(mmap.mmap(file.fileno(), 0))
        script = (f'export ASAN_OPTIONS="$ASAN_OPTIONS:verify_asan_link_order=0"\n'
                  f'DISK="{path}" LD_PRELOAD="{library} $LD_PRELOAD" exec "$REAL" "$@"\n')
        self.build: str = wrapped_build(build or build_dir(), str(folder / "build"), script)
        self.prefix: list[str] = ["sh", "-c", f"REAL=$0\n{script}"]

    def fill(self, seconds: float) -> None:
        """The seconds are those of the machine's clock. With 0, there is space again."""
        self._state[FULL_UNTIL_NS] = time.monotonic_ns() + round(seconds * 1e9)

    def delay_syncs(self, least_ms: float, most_ms: float) -> None:
        self._state[SYNC_US_MIN], self._state[SYNC_US_MAX] = round(least_ms * 1000), round(most_ms * 1000)

    def stop_after(self, changes: int | None) -> None:
        """Lets so many more writes and syncs pass. With None, the disk works again for processes that start from now
        on."""
        self._state[CHANGES_LEFT] = 0 if changes is None else changes + 1

    @property
    def has_stopped(self) -> bool:
        return self._state[CHANGES_LEFT] == 1
