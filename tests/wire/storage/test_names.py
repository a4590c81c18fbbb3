"""Tests the "names file" name.nidx, which indexes a sealed segment by event type.

The file is derived from the segment. If it is lost, truncated or corrupt, a filtered scan must still be right, and the
node must rebuild the file. `sierradb verify` reports the two corrupt files, but not the missing one.

A segment is one file of the log, and is sealed when it is full. `wait_names_files` waits until each sealed one has its
names file. EPSCAN reads the partition of a key, here only the events of the type Rare."""

import os
from collections.abc import Callable

from shared.data_files import names_files, wait_names_files
from support import ids
from support.node import Node, wait_for
from support.resp import Client, as_dict

CONFIG = {"segment.size_bytes": 131072, "bucket.count": 1}


def found(client: Client, key: str) -> list[object]:
    reply = as_dict(client.ok("EPSCAN", key, "-", "+", "COUNT", 1000, "EVENT", 1, "Rare"))
    assert not reply["has_more"]
    return [as_dict(event)["stream_version"] for event in reply["events"]]


def test_files_with_names_are_made_again(start: Callable[..., Node], name: str) -> None:
    node = start(CONFIG)
    key = str(ids.key_for_partition(7))
    with node.client() as client:
        for i in range(400):
            event_name = "Rare" if i == 200 else "Usual"
            client.ok("EAPPEND", name, event_name, "PARTITION_KEY", key, "PAYLOAD", os.urandom(900))
        wait_names_files(node)
        assert found(client, key) == [200]
    node.stop()
    clean, output = node.verify()
    assert clean, output

    lost, cut, damaged = names_files(node)[:3]
    dump = node.cli("dump", damaged).stdout
    assert 'name "Usual" events=' in dump
    os.unlink(lost)
    os.truncate(cut, 5000)
    with open(damaged, "r+b") as file:
        file.seek(4200)
        file.write(b"\xff")
    clean, output = node.verify()
    assert not clean and output.count("name.nidx is corrupt") == 2, output

    node.start()
    with node.client() as client:
        assert found(client, key) == [200]
        wait_for("the lost file", lambda: os.path.exists(lost))
        wait_for("the cut one", lambda: os.path.getsize(cut) > 5000)
        wait_for("the damaged one", lambda: node.cli("dump", damaged, check=False).stdout == dump)
        assert found(client, key) == [200]
    node.stop()
    clean, output = node.verify()
    assert clean, output
