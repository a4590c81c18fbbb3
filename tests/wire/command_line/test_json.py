"""Tests the --json output of metrics, append, restart, stop, backup, restore and dump.

Each line must be valid JSON without raw control characters, even for a stream named ODD. docs/reference/command-line.md
describes the fields under "For scripts". A node has one process for clients, netd, and one for each bucket. A bucket's
log is a series of segment files, data.evts. A full one is sealed, and gets indexes and a snapshot of the consumer
groups."""

import json
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from support.node import Node, wait_for

ODD = 'é "x" a=b \\ \x1b\x9b'


def run(node: Node, *args: object, lines: str = "", status: int = 0) -> list[Any]:
    command = [node.binary, "-d", node.dir, "--json", *map(str, args)]
    done = subprocess.run(command, env=node.environment(), input=lines, capture_output=True, text=True, check=False)
    assert done.returncode == status, done.stderr
    assert not set(done.stdout) & set("\x1b\x9b")
    return [json.loads(line) for line in done.stdout.splitlines()]


def of_type(lines: list[Any], name: str) -> list[Any]:
    return [line for line in lines if line["type"] == name]


@pytest.fixture(scope="module")
def shop(start: Callable[..., Node]) -> Iterator[Node]:
    """A node whose first segment is sealed. That segment has an event of the stream ODD, and its delivery to a
    group."""
    with start({"bucket.count": 1, "segment.size_bytes": 131072, "segment.compression": False}) as node:
        with node.client() as client:
            client.ok("EAPPEND", ODD, "Made", "PAYLOAD", b"\xff\x00", "METADATA", "a\0b")
            client.ok("XGROUP", "CREATE", ODD, 'the "first"', 0)
            client.ok("XREADGROUP", "GROUP", 'the "first"', "ann", "STREAMS", ODD, ">")
            for _ in range(7):
                client.ok("EAPPEND", "large", "Filled", "PAYLOAD", "x" * 30000)
        yield node


def test_metrics(shop: Node) -> None:
    wait_for("the group has figures", lambda: any("group" in line["labels"] for line in run(shop, "metrics")))
    values = run(shop, "metrics")
    text = shop.cli("metrics", "-d", shop.dir).stdout.splitlines()
    assert {line["name"] for line in values} == {line.split("{")[0].split()[0] for line in text if line[0] != "#"}
    assert {"name": "sierradb_process_up", "type": "gauge", "labels": {"process": "netd"}, "value": 1} in values
    assert any(line["labels"] == {"bucket": "0", "le": "+Inf"} for line in of_type(values, "histogram"))
    group = next(line["labels"]["group"] for line in values if "group" in line["labels"])
    assert "{group=" + json.dumps(group, ensure_ascii=False) + "}" in "".join(text)


@pytest.mark.slow
def test_append(node: Node, name: str) -> None:
    """Line 3 demands version 9, and is refused. Line 4 is in the same pipeline, but isn't stored."""
    good = '{"name":"Made"}\n'
    assert run(node, "append", name, lines=good * 2) == [{"stored": 2}]
    [told] = run(node, "append", name, lines=good * 2 + '{"name":"Lost","version":9}\n' + good, status=1)
    assert told.pop("error").startswith("WRONGVER")
    assert told == {
        "stored": 2,
        "line": 3,
        "stored_lines": [[1, 2]],
        "refused_lines": [[3, 3]],
        "perhaps_stored_lines": [],
        "last_sent_line": 3,
    }
    [told] = run(node, "append", name, lines="no JSON\n", status=1)
    assert (told["stored"], told["line"], told["stored_lines"], told["last_sent_line"]) == (0, 1, [], 0)


@pytest.mark.slow
def test_restart_backup_stop_and_restore(start: Callable[..., Node], tmp_path: Path) -> None:
    node = start({"bucket.count": 1})
    with node.client() as client:
        partitions = [client.ok("EAPPEND", stream, "Made")["partition_id"] for stream in ("order-17", "order-17", "b")]
    assert run(node, "restart", "bucket", 0) == [{"name": "bucketd-0", "pid": node.child(0)}]
    [made] = run(node, "backup", tmp_path / 'my "backups"')
    assert (made["buckets"], made["events"], made["linked_files"]) == (1, 3, 0) and made["copied_bytes"] > 0
    assert run(node, "stop") == [{"stopped": True}]
    assert run(node, "stop", status=1) == []
    again = start({"bucket.count": 1}, wait=None)
    # Each partition numbers its events from 0.
    last = {str(partitions[0]): 1, str(partitions[2]): 0}
    assert run(again, "restore", made["path"]) == [
        {"dir": again.dir, "events": 3, "bucket_count": 1, "partition_count": 32, "last_sequences": last,
         "shared_position": made["position"]}
    ]


def test_dump_of_a_segment(shop: Node, tmp_path: Path) -> None:
    path = Path(shop.dir, "buckets/00000/segments/0000000000/data.evts")
    lines = run(shop, "dump", "--payload", path)
    assert [line["type"] for line in lines[:3] + lines[-2:]] == ["segment", "checkpoint", "batch", "footer", "end"]
    events = of_type(lines, "event")
    assert (events[0]["stream"], events[0]["payload"], events[0]["metadata"]) == (ODD, {"hex": "ff00"}, "a\0b")
    assert (len(events), len(of_type(lines, "entry"))) == (lines[-1]["events"], lines[-1]["entries"])
    assert {"created", "consumer_comes", "given"} <= {line["kind"] for line in of_type(lines, "change")}
    assert "payload" not in of_type(run(shop, "dump", path), "event")[0]

    damaged = bytearray(path.read_bytes())
    damaged[events[1]["offset"] + 100] ^= 1
    (tmp_path / "copy").write_bytes(damaged)
    assert of_type(run(shop, "dump", tmp_path / "copy", status=1), "damaged")


def test_dump_of_other_files(shop: Node) -> None:
    folder = Path(shop.dir, "buckets/00000/segments/0000000000")
    names = ("index.eidx", "stream.sidx", "partition.pidx", "name.nidx", "groups")
    wait_for("the segment has its files", lambda: all((folder / name).exists() for name in names))
    files = {name: run(shop, "dump", folder / name) for name in names}
    assert [lines[0]["type"] for lines in files.values()] == list(names)
    assert {line["name"]: line["versions"] for line in of_type(files["stream.sidx"], "stream")}[ODD] == [0, 0]
    assert {line["name"]: line["events"] for line in of_type(files["name.nidx"], "name")}["Made"] == 1
    assert all(isinstance(line["tag"], str) for line in of_type(files["index.eidx"], "event"))
    assert (files["groups"][1]["key"], files["groups"][1]["name"]) == (ODD, 'the "first"')
    assert json.loads(shop.cli("dump", "--json", f"{shop.dir}/meta.json").stdout)["bucket"]["count"] == 1
