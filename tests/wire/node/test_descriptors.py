"""Tests that a node stays within its limit of open files, and never mistakes a lack of descriptors for corruption.

With SMALL_SEGMENTS, about four events fill a segment, and no cache keeps reads from opening the files. A segment is a
file of a bucket's log, and each bucket has its own process, which the node restarts. `$tag-t` and `$all` read the
events with that tag and all events."""

import contextlib
import re
import resource
import subprocess
from collections.abc import Callable

import pytest
from support.node import Node, wait_for
from support.timing import DEADLINE_S

SMALL_SEGMENTS = {
    "bucket.count": 1,
    "segment.size_bytes": "128KiB",
    "segment.compression": False,
    "cache.capacity_bytes": 0,
}
PAYLOAD = b"x" * 30_000


def limit(files: int) -> list[str]:
    return ["prlimit", f"--nofile={files}"]


def fill(node: Node, streams: range) -> None:
    with node.client() as client:
        for number in streams:
            client.ok("XADD", f"s{number}", "*", "event_name", "E", "payload", PAYLOAD, "tags", "t")


def read_all(node: Node, streams: int, readers: int) -> None:
    """Reads every stream. The readers are in different segments at any time, so many files are needed at once."""
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(node.client()) for _ in range(readers)]
        each = streams // readers
        for step in range(each):
            for number, client in enumerate(clients):
                client.send("XRANGE", f"s{number * each + step}", "-", "+")
            for client in clients:
                ((_, fields),) = client.reply()
                assert PAYLOAD in fields


@pytest.mark.slow
@pytest.mark.parametrize(("files", "streams"), [(256, 1000), (64, 200)])
def test_more_segments_than_files(start: Callable[..., Node], files: int, streams: int) -> None:
    node = start(SMALL_SEGMENTS, prefix=limit(files))
    fill(node, range(streams))
    read_all(node, streams, 10)
    node.stop()
    node.start()
    read_all(node, streams, 10)
    fill(node, range(streams, streams + 20))
    with node.client() as client:
        assert len(client.ok("XRANGE", "$tag-t", "-", "+")) == streams + 20
    node.stop()
    assert "many open files" not in node.log_text()
    assert "event=process.ended" not in node.log_text()


@pytest.mark.slow
def test_a_bucket_without_descriptors_starts_again_and_blames_no_file(start: Callable[..., Node]) -> None:
    node = start(SMALL_SEGMENTS)
    fill(node, range(40))
    node.stop()
    node.start()
    bucket = node.child(0)
    subprocess.run([*limit(3), f"--pid={bucket}"], check=True)
    read_all(node, 40, 4)
    wait_for("the bucket's end", lambda: "no file is at fault" in node.log_text())
    node.wait_child_replaced(0, bucket)
    node.stop()
    assert not re.search(r"event=\S*(damage|rebuil|assert)|damaged=[^0]", node.log_text())


@pytest.mark.parametrize("child", ["netd", 0])
def test_a_supervisor_without_descriptors_restarts_a_child_later(start: Callable[..., Node], child: str | int) -> None:
    node = start(SMALL_SEGMENTS)
    fill(node, range(4))
    soft, hard = resource.prlimit(node.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (3, hard))
    node.kill_child(child)
    wait_for("a failed start", lambda: re.search(r"event=(process.spawn_failed|assert)", node.log_text()))
    assert "event=assert" not in node.log_text()
    resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (soft, hard))
    node.wait_ready()
    read_all(node, 4, 1)
    node.stop()


def test_a_limit_that_is_too_low_is_named_at_the_start(start: Callable[..., Node]) -> None:
    node = start(prefix=limit(32), wait=False)
    assert node.process.wait(DEADLINE_S) == 1
    assert "the limit of open files is 32: expected at least 59" in node.log_text()


@pytest.mark.slow
def test_the_read_cache_gives_way_to_the_links_of_many_buckets(start: Callable[..., Node]) -> None:
    """The read cache (a "shelf" in the log) needs descriptors for each bucket, so the node runs without it."""
    node = start({"bucket.count": 32}, prefix=limit(96))
    with node.client() as client:
        for number in range(64):
            client.ok("XADD", f"s{number}", "*", "event_name", "E")
        assert len(client.ok("XRANGE", "$all", "-", "+")) == 64
    node.stop()
    assert "event=shelves.none" in node.log_text()
    assert "many open files" not in node.log_text()


def test_verify_without_descriptors_finds_no_corruption(start: Callable[..., Node]) -> None:
    node = start(SMALL_SEGMENTS)
    fill(node, range(10))
    node.stop()
    done = subprocess.run([*limit(4), node.binary, "verify", node.dir], capture_output=True, text=True, check=False)
    # Status 2 means that the check couldn't run, and 1 would mean corruption.
    assert (done.returncode, "corrupt" in done.stdout) == (2, False)
