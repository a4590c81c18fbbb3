"""The cells of the table: each kind of file, in each place, with each mishap.

A cell is named STORE/KIND@PLACE/MISHAP. The places of a segment's files are the chapters of story.py, `next` for the
segment that is being prepared, and `decider` for the newest one of the bucket that decides the transactions.

    missing, empty
    cut-N, cut-within    the file ends after N blocks; in the middle of its last event, or of itself
    flip-N               one bit in block N is flipped. flip-end is in the last byte that isn't zero, and
                         flip-deletion-N in a record of the deletion log. A text has flip-byte-N
    older                it comes from a copy that was made a little earlier: for a segment, while that was active
    oldest               from a copy that was made before the first compaction
    newer                from a copy that was made after more events and another compaction
    foreign              from another store with the same settings
    peer                 from another replica
    broken-FILE          a copy in the order of names has broken off in the middle of this file

A mishap of the newest segment may end with +no-newest or +empty-newest: the bucket's file `newest` is lost too."""

import enum
import filecmp
import os
import random
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from .story import INTACT, Store, copy_tree

BLOCK = 4096
BLOCKS_MAX = 4  # of a derived file, unless all are asked for; a log is cut at every block
FLIPS_MAX = 8  # of a log, likewise
TEXTS, TEXT_FLIPS = ("meta.json", "boot"), 12  # These files have no checksum.
DELETION = b'"streams":['
NEWEST_FATES = ("no", "empty")
PLACES = ("first", "middle", "previous", "newest", "next")
BUCKET, SEGMENTS = "buckets/{bucket}", "buckets/{bucket}/segments"
SEGMENT = SEGMENTS + "/{segment}"


class Way(enum.Enum):
    """The way out for a single node, from the table in docs/operate/backup.md, "Lost files"."""

    START = "start the node"
    REMOVE = "remove the file, if `verify` says so"
    RESTORE = "restore a backup, because nothing is left to rescue"
    RESCUE = "a rescue"
    ACCEPT_LOSS = "a rescue with --accept-loss"


class Kind(NamedTuple):
    name: str  # That of a directory is in capitals.
    pattern: str
    way: Way


KINDS = (
    Kind("DIR", ".", Way.RESTORE),
    Kind("meta.json", "meta.json", Way.RESCUE),
    Kind("boot", "boot", Way.REMOVE),
    Kind("lock", "lock", Way.START),
    Kind("figures", "figures", Way.START),
    Kind("RUN", "run", Way.START),
    Kind("run-lock", "run/lock", Way.START),
    Kind("operator.key", "run/operator.key", Way.START),
    Kind("BUCKETS", "buckets", Way.RESTORE),
    Kind("BUCKET", BUCKET, Way.ACCEPT_LOSS),
    Kind("SEGMENTS", SEGMENTS, Way.ACCEPT_LOSS),
    Kind("newest", SEGMENTS + "/newest", Way.REMOVE),
    Kind("erased", SEGMENTS + "/erased", Way.START),
    Kind("erased.any", SEGMENTS + "/erased.any", Way.START),
    Kind("RUNS", SEGMENTS + "/runs", Way.START),
    Kind("run", SEGMENTS + "/runs/*.run", Way.START),
    Kind("ids.table", SEGMENTS + "/runs/ids-*.table", Way.START),
    Kind("terms.table", SEGMENTS + "/runs/terms-*.table", Way.START),
    Kind("SUMMARIES", SEGMENTS + "/summaries", Way.START),
    Kind("summary", SEGMENTS + "/summaries/*", Way.START),
    Kind("SEGMENT", SEGMENT, Way.ACCEPT_LOSS),
    Kind("data.evts", SEGMENT + "/data.evts", Way.ACCEPT_LOSS),
    *(Kind(name, f"{SEGMENT}/{name}", Way.START) for name in
      ("data.new", "index.eidx", "stream.sidx", "partition.pidx", "tag.tidx", "name.nidx", "groups", "holds")),
)

# The cells that no evidence can reveal, as regular expressions. The manual states each of these exceptions, and
# one more, which story.py steps around: after a crash, corruption of the very last writes looks like a torn write.
EXCEPTIONS = {
    r"single-.*/DIR/(missing|empty|foreign)": "all of it is a new store, or another one",
    r".*/(DIR|BUCKETS|BUCKET|SEGMENTS)/(older|oldest)": "a whole log from an earlier day is what it was on that day",
    r".*/(SEGMENT|data.evts)@(newest|decider)/(older|oldest)\+.*": "only `newest` tells that the segment went on",
}


class Cell(NamedTuple):
    store: Store
    kind: Kind
    place: str  # empty if the kind has only one
    path: Path  # within the data directory
    mishap: str
    offset: int = 0  # of a cut or a flip
    donor: Path | None = None  # what is copied to `path`
    newest_fate: str = ""  # one of NEWEST_FATES, if the bucket's file `newest` is lost too

    @property
    def name(self) -> str:
        mishaps = self.mishap + (f"+{self.newest_fate}-newest" if self.newest_fate else "")
        return f"{self.store.shape.name}/{self.kind.name}{'@' * bool(self.place)}{self.place}/{mishaps}"

    @property
    def exception(self) -> str | None:
        return next((why for cells, why in EXCEPTIONS.items() if re.fullmatch(cells, self.name)), None)

    def strike(self, top: Path) -> None:
        """Lets the mishap happen to the data directory `top`."""
        path = top / self.path
        if self.newest_fate:
            newest = top.joinpath(*self.path.parts[:3], "newest")
            newest.unlink()
            if self.newest_fate == "empty":
                newest.touch()
        if self.mishap.startswith("broken"):
            break_off(path, path / self.mishap.removeprefix("broken-").replace(":", "/"))
        elif self.mishap.startswith("cut"):
            os.truncate(path, self.offset)
        elif self.mishap.startswith("flip"):
            content = bytearray(path.read_bytes())
            content[self.offset] ^= 1 << self.offset % (3 if path.name in TEXTS else 8)
            path.write_bytes(content)
        elif self.mishap == "empty" and path.is_file():
            os.truncate(path, 0)
        else:
            remove(path)
            if self.mishap == "empty":
                path.mkdir()
            elif self.donor is not None:
                path.parent.mkdir(exist_ok=True)
                (copy_tree if self.donor.is_dir() else shutil.copy)(self.donor, path)


def remove(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def break_off(folder: Path, last: Path) -> None:
    """Leaves what a copy of `folder` has that ends at a block's boundary within the data of `last`."""
    for path in sorted(folder.rglob("*")):
        if path > last:
            remove(path)
    os.truncate(last, len(last.read_bytes().rstrip(b"\0")) * 3 // 4 // BLOCK * BLOCK)


def unknown_files(store: Store) -> list[str]:
    """Returns the files in any copy of the store that are of no kind in the table."""
    patterns = [kind.pattern.format(bucket="[0-9]*", segment="[0-9]*") for kind in KINDS]
    unknown: set[str] = set()
    for top in (meta.parent for meta in store.folder.glob("*/meta.json")):
        known = {path for pattern in patterns for path in matches(top, pattern)}
        unknown |= {str(path.relative_to(top)) for path in top.rglob("*") if path not in known}
    return sorted(unknown)


def matches(top: Path, pattern: str) -> list[Path]:
    return [top] if pattern == "." else sorted(top.glob(pattern))


def cells_of(store: Store, seed: int, is_thorough: bool) -> Iterator[Cell]:
    for cell in single_mishaps(store, seed, is_thorough):
        yield cell
        if cell.kind.way is Way.ACCEPT_LOSS and cell.place in ("newest", "decider"):
            yield from (cell._replace(newest_fate=fate) for fate in NEWEST_FATES)
    yield from broken_copies(store)


def broken_copies(store: Store) -> Iterator[Cell]:
    kind = next(kind for kind in KINDS if kind.pattern == SEGMENTS)
    folder = Path(SEGMENTS.format(bucket="00000"))
    top = store.copy("present") / folder
    for path in sorted(top.rglob("*")):
        if path.is_file():
            yield Cell(store, kind, "", folder, "broken-" + ":".join(path.relative_to(top).parts))


def single_mishaps(store: Store, seed: int, is_thorough: bool) -> Iterator[Cell]:
    for kind in KINDS:
        for place, pattern in places_of(store, kind):
            found = matches(store.copy("present"), pattern)
            ends = {place: found[0]} if len(found) == 1 else {"first": found[0], "last": found[-1]} if found else {}
            for name, path in ends.items():
                cell = Cell(store, kind, name, path.relative_to(store.copy("present")), "missing")
                yield from (cell, cell._replace(mishap="empty"))
                if path.is_file() and path.stat().st_size > 0:
                    chance = random.Random(f"{seed} {cell.name}")
                    for mishap, offset in wounds(path, chance, is_thorough):
                        yield cell._replace(mishap=mishap, offset=offset)
            yield from copies(store, kind, place, pattern)


def places_of(store: Store, kind: Kind) -> Iterator[tuple[str, str]]:
    """Yields each place, with the pattern of the kind's paths there."""
    if "{segment}" not in kind.pattern:
        yield "", kind.pattern.format(bucket="00000")
        return
    segments = store.segments | {"next": store.segments["newest"] + 1}
    for place in PLACES:
        yield place, kind.pattern.format(bucket="00000", segment=f"{segments[place]:010}")
    if kind.way is Way.ACCEPT_LOSS:
        newest = max(store.copy("present").glob("buckets/00001/segments/*/data.evts")).parent.name
        yield "decider", kind.pattern.format(bucket="00001", segment=newest)


def wounds(path: Path, chance: random.Random, is_thorough: bool) -> Iterator[tuple[str, int]]:
    """Yields the cuts and flips of a file, each with its offset."""
    content = path.read_bytes()
    used = len(content.rstrip(b"\0")) or len(content)
    is_log = path.name == "data.evts"
    blocks = list(range(-(-len(content) // BLOCK)))
    if not is_thorough:  # One block of zeros at the end is like any other.
        blocks = sorted({*blocks[:used // BLOCK + 2], *blocks[-1:]})

    def some(count: int) -> list[int]:
        if is_thorough or len(blocks) <= count:
            return blocks
        return [*blocks[:2], *sorted(chance.sample(blocks[2:], count - 2))]

    for block in blocks[1:] if is_log else some(BLOCKS_MAX)[1:]:
        yield f"cut-{block}", block * BLOCK
    yield "cut-within", used - 500 if is_log else used // 2
    if path.name in TEXTS:
        offsets = [at for at, byte in enumerate(content) if byte not in b" \n"]
        digits = [at for at in offsets if content[at:at + 1].isdigit()]  # Their flips may leave the file well-formed.
        for at in offsets if is_thorough else sorted(chance.sample(digits, TEXT_FLIPS)):
            yield f"flip-byte-{at}", at
    for block in some(FLIPS_MAX if is_log else BLOCKS_MAX):
        start = block * BLOCK
        # Most of a short block is padding, so the bit is among the bytes before that.
        filled = len(content[start:start + BLOCK].rstrip(b"\0")) or min(BLOCK, len(content) - start)
        yield f"flip-{block}", start + chance.randrange(filled)
    yield "flip-end", used - 1
    for number, match in enumerate(re.finditer(re.escape(DELETION), content) if is_log else ()):
        yield f"flip-deletion-{number}", match.end()


def copies(store: Store, kind: Kind, place: str, pattern: str) -> Iterator[Cell]:
    """Yields a cell for each copy that has another such file. Its name may be one that the present store lacks."""
    donors = {"older": place if place in ("middle", "previous") else "newest", "oldest": "before", "newer": "later",
              "foreign": "foreign", "peer": f"node{INTACT}"}
    for mishap, name in donors.items():
        top = store.copy(name)
        for donor in matches(top, pattern) if top.exists() else ():
            path = donor.relative_to(top)
            if differ(donor, store.copy("present") / path):
                yield Cell(store, kind, place, path, mishap, donor=donor)
                break


def differ(one: Path, other: Path) -> bool:
    if one.is_file() and other.is_file():
        return not filecmp.cmp(one, other, shallow=False)
    if one.is_dir() and other.is_dir():
        return any(differ(one / name, other / name) for name in {*os.listdir(one), *os.listdir(other)})
    return True
