"""Tests `backup` and `restore` with a stray: a segment that is intact, but doesn't fit the segments beside it."""

import hashlib
import shutil
from pathlib import Path

import pytest
from shared.backups import backup, refused_restore, restore
from shared.rescues import CONFIG, add, copy_of, rescue, roll, stream
from support.node import wait_for

pytestmark = pytest.mark.slow
NOTES = stream("notes")
STRAY = "doesn't fit the segments beside it"
LAST = 5


def log_of(root, segment):
    return Path(root, f"buckets/00000/segments/{segment:010}/data.evts")


def go_on(node, label):
    """Gives each segment up to LAST one note, which names the segment."""
    with node.client() as client:
        while (segment := len(node.segments()[0]) - 1) < LAST:
            add(client, NOTES, f"{label}-{segment}")
            roll(node, client)
        add(client, NOTES, f"{label}-{LAST}")


def notes(node):
    with node.start(), node.client() as client:
        add(client, stream("new"))
        events = [dict(zip(fields[::2], fields[1::2])) for _, fields in client.ok("XRANGE", NOTES, "-", "+")]
    return [event[b"payload"].decode() for event in events if event.get(b"payload")]


@pytest.fixture(scope="module")
def stores(start, tmp_path_factory):
    """Returns a stopped node, its backup that ends within segment 1, and a store that went on from that backup."""
    node = start(CONFIG)
    with node.client() as client:
        add(client, NOTES, "own-0")
        roll(node, client)
    early = backup(node, tmp_path_factory.mktemp("early"))["path"]
    go_on(node, "own")
    node.stop()
    with restore(start, early, config=CONFIG)[0].start() as other:
        go_on(other, "other")
    return node, early, other


def back_up_stray(node, folder, *options):
    done = node.cli("backup", str(folder), "-d", node.dir, "--rate", "0", *options, check=False)
    assert done.returncode == 1 and STRAY in done.stderr and "is incomplete" in done.stderr, done.stderr


def test_an_earlier_copy_of_a_segment_displaces_no_backup(stores, start, tmp_path):
    node = copy_of(stores[0], start)
    intact = Path(backup(node, tmp_path, "--offline")["path"])
    shutil.copy(log_of(stores[1], 1), log_of(node.dir, 1))
    back_up_stray(node, tmp_path, "--keep", "1", "--offline")
    with node.start():
        back_up_stray(node, tmp_path, "--keep", "1")
    assert [made for made in tmp_path.glob("2*") if "incomplete" not in made.name] == [intact]
    chosen, said = restore(start, *sorted(tmp_path.glob("2*"))[:2], config=CONFIG)
    assert chosen.verify()[0] and "warning" not in said, said


@pytest.mark.parametrize("option", ["--accept-loss", "--truncate"])
@pytest.mark.parametrize(
    ("source", "copied", "lost"),
    [("early", [1], [1]), ("other", [3], [3]), ("other", [2, 3, 4], [2, 3, 4]), ("other", [LAST], [LAST])],
)
def test_a_rescue_gives_up_only_the_strays(stores, start, tmp_path, source, copied, lost, option):
    node = copy_of(stores[0], start)
    for segment in copied:
        shutil.copy(log_of(stores[1] if source == "early" else stores[2].dir, segment), log_of(node.dir, segment))
    back_up_stray(node, tmp_path, "--offline")
    rescued, said = rescue(node, start, tmp_path, option, 0)
    assert "warning" in said
    kept = range(lost[0] if option == "--truncate" else LAST + 1)
    assert notes(rescued) == [f"own-{segment}" for segment in kept if segment not in lost]


def test_a_segment_from_before_a_split_is_a_stray(stores, start, tmp_path):
    node = copy_of(stores[0], start)
    with node.start():
        node.cli("cluster", "buckets", "4", "-d", node.dir)
        wait_for("the new buckets", lambda: len(node.segments()) == 4)
        with node.client() as client:
            while len(node.segments()[0]) < 3:
                add(client, stream("padding"), "." * 20000)
            add(client, NOTES, "split")
    assert "incomplete" not in backup(node, tmp_path / "intact", "--offline")
    shutil.copy(log_of(stores[0].dir, 1), log_of(node.dir, 1))
    back_up_stray(node, tmp_path, "--offline")
    rescued, _ = rescue(node, start, tmp_path, "--accept-loss", 0, config=CONFIG | {"bucket.count": 4})
    assert notes(rescued) == [f"own-{segment}" for segment in range(LAST + 1)] + ["split"]


def test_a_segment_that_fits_may_come_from_before_a_restore(stores, start, tmp_path):
    node = copy_of(stores[2], start)
    shutil.copy(log_of(stores[1], 0), log_of(node.dir, 0))
    assert "incomplete" not in backup(node, tmp_path, "--offline")


def test_a_backup_that_has_a_stray_is_refused_until_it_is_rescued(stores, start, tmp_path):
    """Older versions made such backups, with the right checksums."""
    node, early, _ = stores
    made = Path(backup(node, tmp_path / "old", "--offline")["path"])
    before, after = (hashlib.sha256(log_of(root, 1).read_bytes()).hexdigest() for root in (made, early))
    shutil.copy(log_of(early, 1), log_of(made, 1))
    sums = made / "SHA256SUMS"
    sums.write_text(sums.read_text().replace(before, after))
    for options in [], ["--accept-loss", 0], ["--buckets", 4]:
        status, said = refused_restore(node, tmp_path, made, *options)
        assert status == 1 and f"{log_of(made, 1)} {STRAY}" in said and f"--offline -d {made}" in said, said
    node.cli("backup", str(tmp_path / "new"), "--offline", "-d", str(made), check=False)
    rescued, _ = rescue(node, start, tmp_path / "new", "--accept-loss", 0)
    assert notes(rescued) == ["own-0", "own-2", "own-3", "own-4", "own-5"]
