"""Tests that an import which is interrupted and repeated gives the store that an uninterrupted one gives.

`sierradb append` pipelines its lines. Whatever stops one of them, no later line of its partition may be stored, or the
second run would put the missing line after it. The lines here have ids and no versions, so only that rule keeps their
order. A line's payload is its index in the input. netd is the node's process for clients."""

import contextlib
import json
import signal
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from shared.users import Users
from support import ids, resp
from support.cluster import Cluster
from support.command_line import run_remote, sierradb
from support.disks import Disk
from support.node import Node, Start, wait_for
from support.timing import DEADLINE_S

Line = dict[str, Any]
# Two streams share a partition, and the others lie in all four buckets.
PARTITIONS = (0, 0, 1, 2, 3, 4)
WRONG = 40


def make_lines(name: str, count: int) -> list[Line]:
    streams = [ids.stream_in_partition(f"{name}{index}", partition) for index, partition in enumerate(PARTITIONS)]
    return [{"stream": streams[index % len(streams)], "id": index, "name": "E", "payload": str(index)}
            for index in range(count)]


def stored_indexes(client: resp.Client, name: str) -> dict[int, list[int]]:
    """Returns the indexes of this test's lines, by partition and in the stored order."""
    found: dict[int, list[int]] = {partition: [] for partition in PARTITIONS}
    for partition, indexes in found.items():
        more, at = True, 0
        while more:
            more, page = resp.scan(client.ok("EPSCAN", partition, at, "+", "COUNT", 5000))
            at = page[-1]["partition_sequence"] + 1 if page else at
            indexes += [int(event["payload"]) for event in page if event["stream_id"].startswith(name.encode())]
    return found


def all_indexes(count: int) -> dict[int, list[int]]:
    return {partition: [index for index in range(count) if PARTITIONS[index % len(PARTITIONS)] == partition]
            for partition in PARTITIONS}


def check_stop(client: resp.Client, name: str, count: int, told: dict[str, Any]) -> set[int]:
    """Each partition has a prefix of its lines, and the report is exact. Returns the stored lines' indexes."""
    def indexes(key: str) -> set[int]:
        return {index for first, last in told[key] for index in range(first - 1, last)}

    found = stored_indexes(client, name)
    assert found == {partition: each[:len(found[partition])] for partition, each in all_indexes(count).items()}
    stored, perhaps = set().union(*found.values()), indexes("perhaps_stored_lines")
    assert stored - perhaps == indexes("stored_lines") and stored >= set(range(told["line"] - 1))
    assert stored | perhaps | indexes("refused_lines") == set(range(told["last_sent_line"]))
    return stored


def failed_import(node: Node, lines: list[Line]) -> dict[str, Any]:
    done = sierradb(node, "append", "--json", lines=lines)
    assert done.returncode == 1, done.stdout
    return json.loads(done.stdout)


def finish(node: Node, client: resp.Client, name: str, lines: list[Line]) -> None:
    done = sierradb(node, "append", lines=lines)
    assert done.stdout == f"{len(lines)} events stored\n", done.stderr
    assert stored_indexes(client, name) == all_indexes(len(lines))


@contextlib.contextmanager
def importing(node: Node, lines: list[Line], folder: Path) -> Iterator[subprocess.Popen[str]]:
    path = folder / "lines.ndjson"
    path.write_text("".join(json.dumps(line) + "\n" for line in lines))
    with path.open() as file, subprocess.Popen([node.binary, "-d", node.dir, "append", "--json"], stdin=file, text=True,
                                               stdout=subprocess.PIPE, env=node.environment()) as process:
        try:
            yield process
        finally:
            process.kill()


# What makes a line wrong, how its error begins, and whether the lines of other buckets stop too.
MISTAKES = {
    "parser": ({"colour": "red"}, "unknown", True),
    "seconds": ({"timestamp": 1704164646}, "INVALIDARG", True),
    "long type": ({"name": "E" * 256}, "INVALIDARG", True),
    "reserved name": ({"stream": "$all"}, "INVALIDARG", True),
    "version": ({"version": 999}, "WRONGVER", False),
    "used id": ({"id": WRONG - len(PARTITIONS)}, "EXISTS", False),
    "size": ({"metadata": "x" * (8 << 20)}, "MAXSIZE", True),
}


@pytest.mark.parametrize("mistake", [pytest.param(key, marks=[pytest.mark.slow] * (key not in ("seconds", "version")))
                                     for key in MISTAKES])
def test_a_corrected_line_keeps_its_place(node: Node, client: resp.Client, name: str, mistake: str) -> None:
    change, error, stops_all = MISTAKES[mistake]
    lines = make_lines(name, 100)
    told = failed_import(node, [*lines[:WRONG], lines[WRONG] | change, *lines[WRONG + 1:]])
    assert told["line"] == WRONG + 1 and told["error"].startswith(error) and not told["perhaps_stored_lines"]
    stored = check_stop(client, name, len(lines), told)
    assert WRONG not in stored and (len(stored) == WRONG or not stops_all)
    finish(node, client, name, lines)


@pytest.mark.slow
def test_a_missing_permission(users: Callable[..., Users], name: str, tmp_path: Path) -> None:
    """The user may run nothing but EAPPEND."""
    lines = make_lines(name, 100)
    made = users(f"user importer on >secret ~{name}* +eappend\nuser all on >secret ~* +@all\n")
    wrong = [*lines[:WRONG], lines[WRONG] | {"stream": "other"}, *lines[WRONG + 1:]]
    done = run_remote(tmp_path, "append", "--json", "--connect", f"127.0.0.1:{made.node.port}", "--user", "importer",
                      input="".join(json.dumps(line) + "\n" for line in wrong), env={"REDISCLI_AUTH": "secret"})
    told = json.loads(done.stdout)
    assert told["error"].startswith("NOPERM")
    with made.client("all", "secret") as client:
        assert len(check_stop(client, name, len(lines), told)) == WRONG
        finish(made.node, client, name, lines)


@pytest.mark.slow
def test_a_repeat_under_a_lower_limit(start: Start, name: str) -> None:
    """The node only looks the large lines up, which ends their chain. The import goes on after each."""
    lines = [line | {"metadata": "x" * 5000 * (line["id"] < 500 and line["id"] % 7 == 0)}
             for line in make_lines(name, 3000)]
    node = start()
    assert sierradb(node, "append", lines=lines[:500]).returncode == 0
    node.stop()
    node.config["append.max_event_bytes"] = 4096
    with node.start().client() as client:
        finish(node, client, name, lines)
    assert node.total("commands_total") < 2 * len(lines)


@pytest.mark.slow
def test_a_full_disk(start: Start, name: str, tmp_path: Path) -> None:
    """A small line still fits where a large one is refused."""
    disk = Disk(tmp_path / "disk")
    node = start({"segment.size_bytes": "1MiB", "segment.compression": False}, build=disk.build, prefix=disk.prefix)
    lines = [line | {"metadata": "x" * 200_000 * (line["id"] % 25 == 0)} for line in make_lines(name, 3000)]
    disk.fill(DEADLINE_S)
    told = failed_import(node, lines)
    assert "disk full" in told["error"]
    disk.fill(0)
    with node.client() as client:
        check_stop(client, name, len(lines), told)
        wait_for("the import has space", lambda: sierradb(node, "append", lines=lines).returncode == 0, every=0.2)
        finish(node, client, name, lines)


@pytest.mark.slow
@pytest.mark.parametrize("victim", ["netd", 0, "import"])
def test_killed_processes(start: Start, name: str, tmp_path: Path, victim: str | int) -> None:
    """The import outlasts a process of the node. Slow syncs keep it running until the kill."""
    disk = Disk(tmp_path / "disk")
    node = start({}, build=disk.build, prefix=disk.prefix)
    lines = make_lines(name, 20_000)
    disk.delay_syncs(50, 50)
    with importing(node, lines, tmp_path) as process:
        with node.client() as client:
            wait_for("the import has begun", lambda: client.ok("XLEN", lines[0]["stream"]) > 300)
        if victim == "import":
            process.kill()
        else:
            node.kill_child(victim)
        assert process.wait(DEADLINE_S) == (-signal.SIGKILL if victim == "import" else 0)
    with node.client() as client:
        assert victim == "import" or stored_indexes(client, name) == all_indexes(len(lines))
        finish(node, client, name, lines)


@pytest.mark.slow
def test_a_bucket_that_stands_still(start: Start, name: str) -> None:
    """Its lines time out, and may be stored when it goes on."""
    node = start({"network.request_timeout_ms": 1000})
    lines = make_lines(name, 600)
    assert sierradb(node, "append", lines=lines[:60]).returncode == 0
    node.kill_child(1, signal.SIGSTOP)
    told = failed_import(node, lines)
    assert told["error"].startswith(("TIMEOUT", "CLUSTERDOWN")) and told["perhaps_stored_lines"]
    node.kill_child(1, signal.SIGCONT)
    with node.client() as client:
        check_stop(client, name, len(lines), told)
        finish(node, client, name, lines)


@pytest.mark.slow
def test_a_killed_leader(make_cluster: Callable[..., Cluster], name: str, tmp_path: Path) -> None:
    """The new leader doesn't know which lines the old one has stored, so the import sends the rest again."""
    lines = make_lines(name, 60_000)
    with make_cluster() as cluster:
        cluster.start()
        leader = cluster.leaders(0)[0]
        node = cluster.nodes[(leader + 1) % 3]
        with importing(node, lines, tmp_path) as process, node.client() as client:
            wait_for("the import has begun", lambda: client.ok("XLEN", lines[0]["stream"]) > 300)
            process.send_signal(signal.SIGSTOP)
            cluster.nodes[leader].kill_child(0, signal.SIGSTOP)
            process.send_signal(signal.SIGCONT)
            cluster.nodes[leader].kill()
            assert process.wait(DEADLINE_S) == 0
            assert stored_indexes(client, name) == all_indexes(len(lines))


def test_chains_on_the_wire(client: resp.Client, name: str) -> None:
    def link(chain: int, number: int, *more: object) -> tuple[object, ...]:
        return "EAPPEND", name, "E", "CHAIN", chain, number, *more

    replies = client.pipeline([
        link(1, 0), link(1, 1, "EXPECTED_VERSION", 7), link(1, 2),
        link(2, 0, "TIMESTAMP", "x"), link(2, 1), link(3, 0), link(3, 0), link(3, 2), link(3, 1),
        ("MULTI",), link(4, 0), ("DISCARD",)])
    assert [reply.code if isinstance(reply, resp.Error) else "ok" for reply in replies] == [
        "ok", "WRONGVER", "SKIPPED", "INVALIDARG", "SKIPPED", "ok", "SKIPPED", "SKIPPED", "ok",
        "ok", "INVALIDARG", "ok"]
    assert client.ok("XLEN", name) == 3
