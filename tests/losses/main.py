"""Crosses each kind of file with each mishap, and judges each cell by one oracle. table.py explains the cells' names.

Each store also has the cell DIR/none, without a mishap, and the case `kinds`, which fails if the store has a file that
the table doesn't know."""

import argparse
import fnmatch
import multiprocessing
import os
import random
import shutil
import sys
import tempfile
import traceback
from pathlib import Path

from support.node import build_dir, first_port
from support.report import Result
from support.timing import DEADLINE_S

from .story import PORTS, SHAPES, Shape, Store, build_store
from .table import KINDS, Cell, cells_of, unknown_files
from .trials import Trial

# --quick tries these cells, in which a release has lost or leaked data, and draws some more from their store.
QUICK = ("single-killed/data.evts@newest/cut-8", "single-killed/erased/newer", "single-killed/SEGMENT@middle/missing")
QUICK_DRAWN = 10
MEMORY = "/dev/shm"


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/losses/run", description=__doc__)
    parser.add_argument("patterns", nargs="*", metavar="PATTERN", help="cells to try, with * and ?; default: all")
    parser.add_argument("--quick", action="store_true", help="a few fixed cells, and some that the seed draws")
    parser.add_argument("--sample", type=int, metavar="N", help="the seed draws so many of each store's cells")
    parser.add_argument("--thorough", action="store_true", help="cut and flip every block of every file")
    parser.add_argument("--list", action="store_true", help="build the stores, and print their cells")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    parser.add_argument("--build", type=os.path.abspath, default=build_dir())
    parser.add_argument("--port", type=int, default=first_port(18000), help=f"the first of {PORTS} * (jobs + 1)")
    parser.add_argument("--jobs", type=int, default=6, help="cells at a time, which mostly wait")
    parser.add_argument("--patience", type=float, default=DEADLINE_S, metavar="SECONDS", help="for a node to recover")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="where the files of failed cells are kept")
    return parser.parse_args()


def select(store: Store, options: argparse.Namespace) -> list[Cell]:
    cells = [Cell(store, KINDS[0], "", Path(), "none"), *cells_of(store, options.seed, options.thorough)]
    chosen = [cell for cell in cells if any(fnmatch.fnmatchcase(cell.name, each) for each in options.patterns)]
    if options.quick:
        cells, count = [cell for cell in cells if cell not in chosen], QUICK_DRAWN
    elif options.sample is not None:
        cells, chosen, count = chosen, [], options.sample
    else:
        return chosen
    cells = [cell for cell in cells if not cell.exception]
    return chosen + random.Random(f"{options.seed} {store.shape.name}").sample(cells, min(count, len(cells)))


def is_wanted(shape: Shape, patterns: list[str]) -> bool:
    return any(fnmatch.fnmatchcase(shape.name, each.partition("/")[0]) or each.startswith("*") for each in patterns)


class Worker:
    """Tries cells in a process of its own, which has its own ports."""

    current: "Worker"

    def __init__(self, cells: list[Cell], folder: Path, options: argparse.Namespace, slots) -> None:
        slot = slots.get()
        self.cells, self.options = cells, options
        self.folder, self.port = folder / f"cell{slot}", options.port + PORTS * slot
        Worker.current = self

    @staticmethod
    def attempt(number: int) -> tuple[int, list[str]]:
        self = Worker.current
        cell, options = self.cells[number], self.options
        try:
            faults = Trial(cell, self.folder, self.port, options.build, options.seed, options.patience).run()
        except Exception as error:
            faults = [f"{type(error).__name__}: {error}\n{traceback.format_exc()}"]
        if faults and options.keep:
            shutil.rmtree(options.keep / cell.name, ignore_errors=True)
            shutil.copytree(self.folder, options.keep / cell.name, ignore=shutil.ignore_patterns("*.sock", "*.ipc"))
        shutil.rmtree(self.folder)
        return number, faults


def try_cells(cells: list[Cell], folder: Path, options: argparse.Namespace, result: Result) -> None:
    context = multiprocessing.get_context("fork")
    slots = context.SimpleQueue()
    # The first ports stay unused: the nodes remember them from the build, and must not meet another cell's there.
    for slot in range(1, options.jobs + 1):
        slots.put(slot)
    with context.Pool(options.jobs, Worker, (cells, folder, options, slots)) as pool:
        for number, faults in pool.imap_unordered(Worker.attempt, range(len(cells))):
            if not result.case(cells[number].name, result.expect, not faults, "\nwrong: ".join(faults)):
                print(f"to repeat it: tests/losses/run --seed {options.seed} --keep DIR '{cells[number].name}'")
        pool.close()
        pool.join()


def main() -> None:
    options, result = parse_options(), Result()
    options.patterns = options.patterns or (list(QUICK) if options.quick else ["*"])
    unmatched = set(options.patterns)
    print(f"seed {options.seed}", flush=True)
    for shape in (shape for shape in SHAPES if is_wanted(shape, options.patterns)):
        with tempfile.TemporaryDirectory(prefix="losses-", dir=MEMORY if has_room(MEMORY) else None) as name:
            store = build_store(shape, Path(name, "store"), options.port, options.build)
            cells = select(store, options)
            unmatched -= {each for each in unmatched if fnmatch.filter((cell.name for cell in cells), each)}
            for cell in cells:
                if options.list or cell.exception:
                    print(cell.name + (f" - an exception: {cell.exception}" if cell.exception else ""), flush=True)
            if not options.list:
                unknown = unknown_files(store)
                result.case(f"{shape.name}/kinds", result.expect, not unknown, f"table.py has no kind for {unknown}")
                try_cells([cell for cell in cells if not cell.exception], Path(name), options, result)
    if unmatched and options.sample is None:
        sys.exit(f"no cell matches {', '.join(sorted(unmatched))}: --list names the cells")
    if not options.list:
        result.finish()


def has_room(folder: str) -> bool:
    """A container's /dev/shm may be small, or forbid to run the programs that move the clocks."""
    if not os.access(folder, os.W_OK):
        return False
    info = os.statvfs(folder)
    return info.f_bavail * info.f_frsize >= 2**31 and not info.f_flag & os.ST_NOEXEC


if __name__ == "__main__":
    main()
