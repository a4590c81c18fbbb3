"""What a node knows of its own data directory: logs that were there, were set aside, or are gone."""

import json
import os
import re
import shutil

import pytest

from support.node import process_argv, wait_for
from support.resp import Error


def logs_of(node):
    """The buckets of which meta.json says that they have a log."""
    with open(os.path.join(node.dir, "meta.json"), encoding="utf-8") as file:
        return sorted(json.load(file)["logs"])


def told(node, bucket):
    """Whether the bucket's process was told that there had been a log."""
    return [arg for arg in process_argv(node.child(bucket)) if arg.startswith("--had-log=")] == ["--had-log=1"]


def test_a_bucket_is_told_that_it_had_a_log(start):
    node = start({"bucket.count": 2})
    wait_for("both logs are known", lambda: logs_of(node) == [0, 1])
    assert not told(node, 0)
    node.wait_child_replaced(0, node.kill_child(0))
    assert told(node, 0) and not told(node, 1)
    node.stop()
    node.start()
    assert told(node, 0) and told(node, 1)
    node.stop()


def bucket_dir(node, bucket, *path):
    return os.path.join(node.dir, "buckets", f"{bucket:05d}", *path)


@pytest.mark.slow
def test_status_tells_of_logs_that_were_set_aside(start):
    node = start({"bucket.count": 2})
    assert "quarantined" not in node.cli("status", "-d", node.dir).stdout
    for number in (4, 5):
        os.makedirs(bucket_dir(node, 1, f"damaged-{number}", "0000000000"))
        with open(bucket_dir(node, 1, f"damaged-{number}", "0000000000", "data.evts"), "wb") as file:
            file.write(os.urandom(1 << 20))
    rows = {row["index"]: row for row in node.status()["processes"] if row["kind"] == "bucket"}
    assert "set_aside" not in rows[0]
    aside = rows[1]["set_aside"]
    assert aside["count"] == 2 and 2 << 20 <= aside["bytes"] < 3 << 20 and aside["dir"] == bucket_dir(node, 1)
    assert re.search(r"^! bucketd-1 has quarantined 2 corrupt logs \(2\.0 MiB\): remove damaged-\* in .*/buckets/00001 "
                     r"after inspecting them$", node.cli("status", "-d", node.dir).stdout, re.M)
    node.stop()
    clean, output = node.verify()
    assert clean and "bucket 1: 2 corrupt logs were quarantined" in output, output
    assert json.loads(node.cli("verify", "--json", node.dir).stdout)["buckets"][1]["set_aside"] == 2


@pytest.fixture(scope="module")
def stopped(start, tmp_path_factory):
    """copy() gives a node with one bucket of several segments, stopped."""
    node = start({"segment.size_bytes": 131072, "bucket.count": 1})
    with node.client() as client:
        for number in range(60):
            client.pipeline([("EAPPEND", f"s-{number % 7}", "Name", "PAYLOAD", os.urandom(900))] * 10)
    node.stop()
    whole = node.dir

    def copy():
        node.dir = str(tmp_path_factory.mktemp("copy") / "data")
        shutil.copytree(whole, node.dir, ignore=shutil.ignore_patterns("run"))
        return node
    yield copy
    node.dir = whole


def segments(node):
    return [os.path.dirname(path) for path in node.segments()[0]]


@pytest.mark.slow
def test_verify_misses_segments(stopped):
    """The first one, one in the middle, the data of one, all of them: none is taken for a log that begins later."""
    for number, remove in ((0, shutil.rmtree), (2, shutil.rmtree),
                           (2, lambda path: os.unlink(os.path.join(path, "data.evts")))):
        node = stopped()
        assert len(segments(node)) > 4 and node.verify()[0]
        remove(segments(node)[number])
        clean, output = node.verify()
        assert not clean and f"000000000{number}/data.evts, offset 0: the file is missing\n" in output, output
        assert len(re.findall(", offset ", output)) == 1, "what follows from a hole isn't damage of its own"
        assert "After a start, bucket 0: intact data can be read, the rest gives errors.\n" in output
    node = stopped()
    newest = segments(node)[-1]
    shutil.rmtree(newest)
    clean, output = node.verify()
    assert not clean and f"{newest}/data.evts, offset 0: the file is missing\n" in output, output
    assert "the rest gives errors, and it takes no appends.\n" in output
    shutil.rmtree(bucket_dir(node, 0))
    clean, output = node.verify()
    assert not clean and "0000000000/data.evts, offset 0: the file is missing\n" in output, output
    assert "and it takes no appends" in output


@pytest.mark.slow
def test_a_node_alone_says_what_it_has_lost(stopped):
    """It serves the rest; without its newest segment, or with none at all, it takes no appends."""
    for remove, problem, state in (
            (lambda node: shutil.rmtree(segments(node)[2]), "has lost a part of its log: reads of it fail", "degraded"),
            (lambda node: shutil.rmtree(segments(node)[-1]), "has lost the end of its log: it takes no appends",
             "unavailable"),
            (lambda node: shutil.rmtree(bucket_dir(node, 0)), "has lost the end of its log: it takes no appends",
             "unavailable")):
        node = stopped()
        remove(node)
        node.start(wait=False)
        wait_for("status says it", lambda node=node: node.cli("status", "-d", node.dir, check=False).returncode == 0 and
                 node.status()["problems"] == [f"bucketd-0 {problem}"])
        status = node.status()
        assert status["state"] == "degraded" and status["ready"] == (state == "degraded")  # it has no other bucket
        assert f"\n! bucketd-0 {problem}\n" in node.cli("status", "-d", node.dir).stdout
        report = json.loads(node.cli("cluster", "status", "--json", "-d", node.dir).stdout)
        assert report["state"] == state
        assert "bucket 0: a part of its log is lost, reads of it fail" in report["problems"]
        with node.client() as client:
            reply = client.cmd("EAPPEND", "s-0", "Name")
            assert isinstance(reply, Error) == (state == "unavailable"), reply
        node.stop()


def flip(path, *offsets):
    with open(path, "r+b") as file:
        for offset in offsets:
            file.seek(offset)
            byte = file.read(1)[0]
            file.seek(offset)
            file.write(bytes([byte ^ 64]))


def test_verify_and_a_start_agree_on_damaged_fronts(stopped):
    """What a start makes good is called harmless, and then is: both copies of the newest checkpoint, a header."""
    node = stopped()
    flip(os.path.join(segments(node)[-1], "data.evts"), 4096 + 50, 8192 + 50)
    clean, output = node.verify()
    assert not clean and "offset 4096: checkpoint\n" in output, output
    assert "After a start, bucket 0: no event is lost.\n" in output, output
    node.start()
    with node.client() as client:
        assert b"\r\nevents:600\r\n" in client.cmd("INFO", "buckets")
        assert client.ok("EAPPEND", "s-0", "Name")["stream_version"] == 90
    node.stop()
    assert node.verify()[0]


def test_verify_finds_what_a_start_refuses(stopped):
    node = stopped()
    with open(os.path.join(node.dir, "boot"), "r+b") as file:
        file.write(b"x")
    clean, output = node.verify()
    assert not clean and "/boot: expected a number of 20 digits" in output and "No node starts on" in output, output
    os.unlink(os.path.join(node.dir, "boot"))
    assert node.verify()[0]
    with open(os.path.join(node.dir, "meta.json"), "r+b") as file:
        file.write(b"x")
    done = node.cli("verify", node.dir, check=False)
    assert done.returncode == 2 and "/meta.json:1: " in done.stderr
