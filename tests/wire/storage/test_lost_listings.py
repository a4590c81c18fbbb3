"""Tests that a single node with a damaged log gives no list, search, query or lag that would pass for complete."""

import os
import shutil
import struct
from pathlib import Path

import pytest
from support import ids
from support.groups import Group
from support.node import Start, wait_for
from support.resp import Error

pytestmark = pytest.mark.slow
BUSY, IDLE = (str(ids.key_for_partition(partition, 2)) for partition in (0, 1))
LISTINGS = [("SCAN", 0, "COUNT", 1000), ("ESTREAMS", 0), ("ENAMES", 0), ("EFIND", 0, "TEXT", "only here")]


def fill(node, client, segments):
    while len(node.segments()[0]) < segments:
        client.ok("EAPPEND", "filler", "Noted", "PAYLOAD", os.urandom(9000), "PARTITION_KEY", BUSY)


@pytest.mark.parametrize("lost", [1, 4], ids=["middle", "newest"])
def test_what_is_lost_is_not_taken_for_absent(start: Start, lost: int) -> None:
    node = start({"bucket.count": 1, "partition.count": 1, "segment.size_bytes": 128 << 10})
    with node.client() as client:
        queue = Group(client, "queue").create()
        client.ok("XADD", "queue", "*", "job", "unread")
        fill(node, client, lost + 1)
        client.ok("EAPPEND", "person", "Joined", "PAYLOAD", "only here")
        fill(node, client, 5)
        assert queue.figures()["lag"] == 1
    node.stop()
    shutil.rmtree(Path(node.segments()[0][lost]).parent)
    node.start(wait=False)
    wait_for("the loss is named", lambda: "has lost" in node.cli("status", "-d", node.dir, check=False).stdout)
    with node.client() as client:
        assert lost == 4 or Group(client, "queue").figures()["lag"] >= 1
        for command in LISTINGS:
            reply = client.cmd(*command)
            assert isinstance(reply, Error) and reply.code == "READERR", (command, reply)


@pytest.mark.parametrize("wrong", [2, 1 << 40], ids=["next", "beyond"])
def test_a_wrong_sequence_in_a_checkpoint_hides_no_event(start: Start, wrong: int) -> None:
    """A search by position skips the segments in which a partition is idle, by its sequence in their checkpoints."""
    node = start({"bucket.count": 1, "partition.count": 2, "segment.size_bytes": 128 << 10,
                  "segment.scrub_bytes_per_s": 0})
    with node.client() as client:
        client.ok("EAPPEND", "seat", "Offered", "PARTITION_KEY", IDLE)
        fill(node, client, 3)
        client.ok("EAPPEND", "filler", "Noted", "PARTITION_KEY", BUSY)
        position = client.ok("EPOSITION")
        for segments, name in (5, "Taken"), (7, "Paid"):
            fill(node, client, segments)
            client.ok("EAPPEND", "seat", name, "PARTITION_KEY", IDLE)
    node.stop()
    with open(node.segments()[0][2], "r+b") as file:  # The partition's state ends the checkpoint's first copy.
        file.seek(file.read(8192).rindex(struct.pack("<IIQ", 1, 0, 1)) + 8)
        file.write(struct.pack("<Q", wrong))
    with node.start().client() as client:
        found = client.ok("EQUERY", IDLE, "AFTER", position)["events"]
        assert [event["event_name"] for event in found] == [b"Taken", b"Paid"]
        commands = [("MULTI",), ("EUNLESS", IDLE, "AFTER", position, "EVENT", 1, "Taken"),
                    ("EAPPEND", "seat", "Taken", "PARTITION_KEY", IDLE), ("EXEC",)]
        client.pipeline(commands)
        assert client.ok("ESVER", "seat", "PARTITION_KEY", IDLE) == 2
