"""Nodes whose wall clock and monotonic clock a test moves, each by its own offset, while they run or are stopped.

    clocks = Clocks(tmp_path / "clocks")
    node = start(config, build=clocks.build)
    clocks.advance(3600)      # an hour passes
    clocks.jump(-86400)       # somebody sets the clock back by a day

All processes of all nodes with this build see a change at once, and so does the command line. A process that sleeps
isn't woken by it, but by its next timer or request. Timeouts expire as after a pause of the whole machine, so advance
while no request is in flight. The times of files stay the kernel's."""

import ctypes
import mmap
import os
import time
from pathlib import Path

from .node import build_dir
from .preload import build_preload
from .wrapper import wrapped_build

WALL, MONOTONIC = 0, 1  # struct offsets of clocks.c


class Clocks:
    def __init__(self, folder: Path | str, build: str | None = None) -> None:
        """Creates the folder. `build` has the real programs, and `self.build` has scripts that run them with
        clocks.c."""
        folder = Path(folder).absolute()
        folder.mkdir(parents=True)
        library, path = folder / "clocks.so", folder / "offsets"
        build_preload(Path(__file__).with_suffix(".c"), library)
        path.write_bytes(bytes(16))
        with path.open("r+b") as file:
            self._offsets_ns = (ctypes.c_int64 * 2).from_buffer(mmap.mmap(file.fileno(), 0))
        # wrapped_build runs this in place of each program, with the real one's path in $REAL.
        script = (f'export ASAN_OPTIONS="$ASAN_OPTIONS:verify_asan_link_order=0"\n'
                  f'CLOCKS="{path}" LD_PRELOAD="{library} $LD_PRELOAD" exec "$REAL" "$@"\n')
        self.build: str = wrapped_build(os.path.abspath(build or build_dir()), str(folder / "build"), script, script,
                                        script)

    def set(self, wall_s: float | None = None, monotonic_s: float | None = None) -> None:
        """Sets the offsets from the machine's clocks. The monotonic one may go back only while the nodes are
        stopped."""
        for which, seconds in ((WALL, wall_s), (MONOTONIC, monotonic_s)):
            if seconds is not None:
                self._offsets_ns[which] = round(seconds * 1e9)

    def advance(self, seconds: float) -> None:
        """Time passes, on both clocks."""
        assert seconds >= 0
        wall, monotonic = (offset + round(seconds * 1e9) for offset in self._offsets_ns)
        self._offsets_ns[:] = (wall, monotonic)

    def jump(self, seconds: float) -> None:
        """The wall clock alone is set forward or back."""
        self._offsets_ns[WALL] += round(seconds * 1e9)

    def now_ms(self) -> int:
        """Returns what the nodes' wall clock shows."""
        return int(time.time_ns() + self._offsets_ns[WALL]) // 1_000_000
