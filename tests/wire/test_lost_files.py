"""Files of a single node's log that are missing at a start: the node says which, serves what is left, and takes nothing
for new."""

import json
import os
import re
import shutil

import pytest

from support import ids, resp
from support.node import wait_for
from support.resp import Error

PARTITIONS = 4
OLD, GROWING, OTHER = (str(ids.key_for_partition(p, PARTITIONS, salt=7)) for p in (0, 2, 1))  # buckets 0, 0, 1


@pytest.fixture(scope="module")
def stored(start, tmp_path_factory):
    """A stopped node whose bucket 0 has six segments, its copy, and [(segment, version, id)] of one stream."""
    node = start({"segment.size_bytes": 131072, "bucket.count": 2, "partition.count": PARTITIONS})
    with node.client() as client:
        client.ok("EAPPEND", "old", "E", "EXPECTED_VERSION", "empty", "PARTITION_KEY", OLD)
        client.ok("EAPPEND", "other", "E", "EXPECTED_VERSION", "empty", "PARTITION_KEY", OTHER)
        version = 0
        while len(node.segments()[0]) < 6:
            client.ok("EAPPEND", "s", "E", "EXPECTED_VERSION", version - 1 if version else "empty", "PARTITION_KEY",
                      GROWING, "PAYLOAD", os.urandom(9000))
            version += 1
    node.stop()
    events = []
    for number, path in enumerate(node.segments()[0]):
        shown = re.findall(r'event ([0-9a-f-]{36}): .*version (\d+), .* stream "s"', node.cli("dump", path).stdout)
        events += [(number, int(version), event_id) for event_id, version in shown]
    assert [event[1] for event in events] == list(range(version)) and events[-1][0] == 5
    copy = tmp_path_factory.mktemp("copy") / "data"
    shutil.copytree(node.dir, copy, ignore=shutil.ignore_patterns("run"))
    return node, copy, events


def bucket(*names):
    return os.path.join("buckets", "00000", *names)


@pytest.mark.parametrize("path,lost", [
    (bucket("segments", "0000000005", "data.evts"), {5}),
    (bucket("segments", "0000000005"), {5}),
    (bucket("segments"), {0, 1, 2, 3, 4, 5}),
    (bucket(), {0, 1, 2, 3, 4, 5}),
    (bucket("segments", "0000000002"), {2}),
    (bucket("segments", "0000000000", "data.evts"), {0}),
], ids=["newest data", "newest", "all segments", "bucket", "middle", "first"])
def test_missing_files(stored, path, lost):
    node, copy, events = stored
    shutil.rmtree(node.dir)
    shutil.copytree(copy, node.dir)
    path = os.path.join(node.dir, path)
    shutil.rmtree(path) if os.path.isdir(path) else os.unlink(path)
    log_before = len(node.log_text())
    node.start(wait=False)
    try:
        wait_for("a ready node", lambda: is_ready(node), every=0.05)
        check_what_is_said(node, node.log_text()[log_before:], lost)
        with node.client() as client:
            check_other_bucket(client)
            check_reads(client, events, lost)
            check_appends(client, events, lost, has_index=lost == {0})
    finally:
        node.stop()


def is_ready(node):
    done = node.cli("status", "--json", "-d", node.dir, check=False)
    return done.returncode == 0 and json.loads(done.stdout)["ready"]


def check_what_is_said(node, log, lost):
    missing = re.findall(r"event=wal.segment_missing .*segments/(\d+)/data.evts", log)
    assert {int(number) for number in missing} >= ({0} if len(lost) > 1 else lost), log
    assert "help=\"put it back" in log
    wait_for("status tells of it", lambda: re.search(
        r"(?m)^! bucketd-0 has lost (the end|a part) of its log", node.cli("status", "-d", node.dir).stdout), every=0.1)


def check_other_bucket(client):
    assert client.ok("ESVER", "other", "PARTITION_KEY", OTHER) >= 0
    last = client.ok("EPSEQ", 1)
    assert client.ok("EAPPEND", "other", "E", "EXPECTED_VERSION", last, "PARTITION_KEY", OTHER)["stream_version"] > last


def refused(reply):
    return isinstance(reply, Error) and reply.code == "READERR" and "corrupt" in reply.text


def check_reads(client, events, lost):
    """What is there is given, by id, stream and partition; what isn't is an error, never nothing."""
    for segment, version, event_id in events:
        by_id = client.cmd("EGET", event_id)
        by_stream = client.cmd("ESCAN", "s", version, "+", "COUNT", 1, "PARTITION_KEY", GROWING)
        by_partition = client.cmd("EPSCAN", 2, version, "+", "COUNT", 1)
        if segment in lost:
            assert refused(by_id) and refused(by_stream) and refused(by_partition), (segment, by_id, by_stream)
        else:
            assert not isinstance(by_id, Error) and by_id["stream_version"] == version, (segment, by_id)
            for reply in (by_stream, by_partition):
                assert resp.scan(reply)[1][0]["event_id"] == event_id, (segment, version, reply)
    whole = [version for segment, version, _ in events if segment not in lost]
    if whole and whole[0] == 0:
        got = []
        while len(got) < len(whole):
            reply = client.cmd("ESCAN", "s", len(got), "+", "PARTITION_KEY", GROWING)
            if isinstance(reply, Error):
                break
            got += [event["stream_version"] for event in resp.scan(reply)[1]]
        assert got == [version for version in whole if version < min(
            version for segment, version, _ in events if segment in lost)]
    newest = client.cmd("ESVER", "s", "PARTITION_KEY", GROWING)
    assert refused(newest) if 5 in lost else newest == events[-1][1]


def check_appends(client, events, lost, has_index):
    """Nothing that was stored is taken for new; a stream that may lie in what is missing isn't either."""
    reply = client.cmd("EAPPEND", "old", "E", "EXPECTED_VERSION", "empty", "PARTITION_KEY", OLD)
    assert isinstance(reply, Error) and (reply.code == "WRONGVER" or refused(reply)), reply
    reply = client.cmd("EAPPEND", "unknown", "E", "EXPECTED_VERSION", "empty", "PARTITION_KEY", OLD)
    assert reply["stream_version"] == 0 if has_index else refused(reply), reply
    if 5 in lost:
        for expected in ("empty", events[-1][1]):
            reply = client.cmd("EAPPEND", "s", "E", "EXPECTED_VERSION", expected, "PARTITION_KEY", GROWING)
            assert refused(reply), reply
