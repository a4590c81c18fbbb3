"""Tests that `restore` lists the transactions over several buckets of which it can restore only some events.

In such a transaction, one bucket stores the commit record. Each other bucket first logs its events in a "prepare", and
stores them after the commit. The tests corrupt or remove a log, and restore with `--truncate`, which drops that log
from the loss on. The list must equal the incomplete transactions that clients then find. A bucket is one log of the
store. `in_each_bucket` names a stream in each of the four, and the last of a transaction's buckets has its commit
record. The key `$et-Moved` reads all events of that type."""

import collections
import json
import re
import shutil
from pathlib import Path

import pytest
from shared.backups import backup, restore
from support.commits import commit, in_each_bucket
from support.node import wait_for

pytestmark = pytest.mark.slow
CONFIG = {"segment.compression": False, "segment.size_bytes": 131072}
HEAD = re.compile(r"  transaction (\S+) at position \d+ has (\d) of its (\d) events.*:")
EVENT = re.compile(r'    stream "(.*)": version (\d+), type "(\w+)"')


def transfer(client, streams, number):
    events = [("EVENT", stream, "Moved", f"part {number} of {stream};" + "x" * 3000) for stream in streams]
    assert isinstance(commit(client, *events), list)


def corrupt(node, bucket, text, occurrence):
    """Corrupts one occurrence of the text in the bucket's log. A prepared payload occurs twice, first in the
    prepare."""
    found = [(path, match.start()) for path in sorted(Path(node.dir).glob(f"buckets/{bucket:05}/segments/*/data.evts"))
             for match in re.finditer(text.encode(), path.read_bytes())]
    path, offset = found[occurrence]
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(b"corrupt")


def listed(said):
    """Parses the restore's warnings. Returns the (stream, version) of each listed transaction's events, by its id."""
    found, events = {}, None
    for line in said.splitlines():
        if head := HEAD.fullmatch(line):
            events = found[head[1]] = set()
        elif one := EVENT.fullmatch(line):
            events.add((one[1], int(one[2])))
    return found


def partial(node, size):
    """Returns the transactions with fewer than `size` events as `listed` does, but as the running node shows them."""
    found = collections.defaultdict(set)
    with node.client() as client:
        wait_for("all prepares are settled", lambda: client.ok("ETRANSACTIONS")["total"] == 0, every=0.05)
        fields = "FIELDS", 3, "transaction_id", "stream_name", "stream_version"
        for id, stream, version in client.ok("ESCAN", "$et-Moved", "-", "+", "COUNT", 1000, *fields)["events"]:
            found[id.decode()].add((stream.decode(), version))
    return {id: events for id, events in found.items() if len(events) < size}


@pytest.mark.parametrize(("bucket", "occurrence", "options", "count"), [
    (0, 0, (), 10),  # The log is cut at the prepare of transfer 20, of 30.
    (0, 1, (), 9),  # That prepare is left, so the node completes its transaction.
    (3, 0, (), 10),  # The log is cut at the commit record.
    (1, 1, ("--buckets", 8), 9),
])
def test_a_truncated_bucket(start, tmp_path, bucket, occurrence, options, count):
    node = start(CONFIG)
    with node.client() as client:
        streams = in_each_bucket(client, "account")
        for number in range(30):
            transfer(client, streams, number)
    node.stop()
    corrupt(node, bucket, f"part 20 of {streams[bucket]};", occurrence)
    node.cli("backup", str(tmp_path), "-d", node.dir, "--offline", check=False)
    rescued, said = restore(start, next(tmp_path.glob("2*")), "--truncate", bucket, "--json", *options,
                            config=CONFIG | {"bucket.count": 8 if options else 4})
    assert listed(said) == partial(rescued.start(), 4) and len(listed(said)) == count
    assert json.loads(said.splitlines()[0])["partial_transactions"] == count and "Don't let clients retry" in said


def test_the_events_of_an_open_prepare_are_counted(start, tmp_path):
    node = start(CONFIG)
    with node.client() as client:
        streams = in_each_bucket(client, "account")
        for number in range(2):
            transfer(client, streams, number)
        for stream in streams:  # Corruption in a log's last write would pass for a torn write.
            client.ok("EAPPEND", stream, "Noted")
    node.stop()
    corrupt(node, 0, f"part 1 of {streams[0]};", 1)
    corrupt(node, 1, f"part 1 of {streams[1]};", 0)
    node.cli("backup", str(tmp_path), "-d", node.dir, "--offline", check=False)
    rescued, said = restore(start, next(tmp_path.glob("2*")), "--truncate", "0,1", config=CONFIG)
    [(id, events)] = listed(said).items()
    assert "has 2 of its 4 events, and gets 1 more when the node starts" in said
    assert partial(rescued.start(), 4) == {id: events | {(streams[0], 1)}}


def test_a_bucket_that_starts_empty_and_a_backup_that_is_whole(start, tmp_path):
    node = start(CONFIG)
    with node.client() as client:
        streams = in_each_bucket(client, "account")
        for number, pair in enumerate([streams[:2], streams[1:3], streams[2:], streams[:2]]):
            transfer(client, pair, number)
    assert "in part" not in restore(start, backup(node, tmp_path / "whole")["path"], config=CONFIG)[1]
    node.stop()
    shutil.rmtree(Path(node.dir, "buckets", "00001"))
    node.cli("backup", str(tmp_path), "-d", node.dir, "--offline", check=False)
    rescued, said = restore(start, next(tmp_path.glob("2*")), "--truncate", 1, config=CONFIG)
    # Three of the four transfers had an event in the removed bucket 1.
    assert listed(said) == partial(rescued.start(), 2) and len(listed(said)) == 3
