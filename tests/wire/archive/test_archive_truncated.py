"""Tests that `restore ARCHIVE --truncate` is the same rescue as that of a data directory.

Bucket 0 of the archive has three periods, each in objects of its own. The second ends a retention setting and cancels
a schedule, and each test harms it. The third erases an event of the first."""

import os
import shutil
from pathlib import Path

import pytest
from shared.rescues import CONFIG, add, listed, stream
from support.archive import name_of, objects, wait_archived
from support.node import wait_for

pytestmark = pytest.mark.slow
QUEUE, PERSON, TIMER = map(stream, ("queue", "person", "timer"))


def write_before(client):
    for name in PERSON, PERSON, *[QUEUE] * 5:
        add(client, name, "private")
    client.ok("XCFGSET", QUEUE, "MAXLEN", 5)
    add(client, TIMER, "p", "delay", 86400000)


def write_lost(client):
    client.ok("XCFGSET", QUEUE, "PERSIST")
    add(client, TIMER, "cancelled")


def write_after(client):
    add(client, PERSON)
    client.ok("EERASE", PERSON, "VERSIONS", 0, 2)


@pytest.fixture(scope="module", params=[1, 2], ids=["one-bucket", "two-buckets"])
def archive(start, tmp_path_factory, request):
    """Returns the store's settings, its archive, and the names of each period's objects. A stop uploads a period."""
    folder, config = tmp_path_factory.mktemp("archive"), CONFIG | {"bucket.count": request.param}
    node, periods = start(config | {"archive.url": folder, "archive.interval_ms": 1000}, wait=None), []
    for write in write_before, write_lost, write_after:
        end = max((name_of(path).last for path in objects(folder, 0)), default=0)
        with node.start().client() as client:
            write(client)
        wait_archived(node)
        node.stop()
        periods.append([path.relative_to(folder) for path in objects(folder, 0) if name_of(path).last > end])
    return config, folder, periods


def harmed(archive, tmp_path, how, period=1):
    _, folder, periods = archive
    copy = shutil.copytree(folder, tmp_path / "archive")
    for name in periods[period]:
        if how == "missing":
            (copy / name).unlink()
        else:
            os.truncate(copy / name, 100)
    return copy


def assert_is_rescued(node, said):
    assert listed(said, "these retention settings are removed") == {f"XCFGSET {QUEUE} MAXLEN 5"}
    assert [TIMER in line for line in listed(said, "may have fired")] == [True]
    # Version 2 is gone, and a new event reuses it.
    assert f"stream {PERSON}: versions 0" in {line.replace('"', "") for line in listed(said, "are undone")}
    assert "bucket 0 may lack deletions since 2" in said and "reuse their versions" in said
    with node.client() as client:
        assert "max-len" not in client.ok("XINFO", "STREAM", QUEUE)
        assert (client.ok("XLEN", QUEUE), client.ok("XLEN", PERSON)) == (5, 2)


@pytest.mark.parametrize(
    ("how", "options"), [("cut", ()), ("missing", ()), ("cut", ("--all",)), ("missing", ("--buckets", "4"))]
)
def test_a_truncated_archive_is_rescued(archive, start, tmp_path, how, options):
    node = start(archive[0] | ({"bucket.count": 4} if "--buckets" in options else {}), wait=None)
    command = "restore", str(harmed(archive, tmp_path, how)), "-d", node.dir, *options
    for refused in (), ("--accept-loss", "0"):
        assert "add --truncate 0" in node.cli(*command, *refused, check=False).stderr
    done = node.cli(*command, "--truncate", "0", "--json")
    assert '"undone_erasures":1' in done.stdout and node.verify()[0]
    assert_is_rescued(node.start(), done.stderr)


def test_a_running_node_gets_the_same(archive, start, tmp_path):
    node = start(archive[0] | {"archive.url": harmed(archive, tmp_path, "cut")}, wait=None).start(wait=False)
    wait_for("it waits", lambda: "node.waiting" in node.log_text())
    done = node.cli("archive", "restore", "-d", node.dir, "--truncate", "0")
    assert_is_rescued(node.wait_ready(), done.stderr)


def test_a_store_without_events_is_well(archive, start, tmp_path):
    node = start(archive[0], wait=None)
    node.cli("restore", str(harmed(archive, tmp_path, "cut", period=0)), "-d", node.dir, "--truncate", "0")
    assert not Path(node.dir, "buckets/00000").exists()
    is_clean, report = node.verify()
    assert is_clean, report
    with node.start().client() as client:
        assert client.ok("XLEN", QUEUE) == 0 and add(client, QUEUE) == "0-1"
