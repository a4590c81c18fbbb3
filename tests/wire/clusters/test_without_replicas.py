"""A node of a large cluster may hold no replica. Every command, route and check works there as on the others."""

import json
import urllib.request
from pathlib import Path

import pytest
from support.archive import archiving, wait_archived
from support.loopback import Ports, loopback_cluster
from support.node import wait_for

pytestmark = pytest.mark.slow


def run(node, *words, check=True):
    return node.cli("-d", node.dir, *map(str, words), check=check)


def holds_replicas(node):
    return any(process["kind"] == "bucket" for process in node.status()["processes"])


@pytest.fixture(scope="module", params=["bootstrapped", "listed"])
def nodes(request, tmp_path_factory, next_port):
    """Yields a node without a replica and one with, of a cluster that has one bucket, one event and an archive. The
    cluster has no membership list ("bootstrapped") or has one ("listed"): with two replicas, it begins none by
    itself."""
    folder, factor = tmp_path_factory.mktemp("cluster"), 2 if request.param == "bootstrapped" else 3
    config = archiving(folder / "archive") | {"bucket.count": 1, "replication.factor": factor}
    with loopback_cluster(folder, Ports.take(next_port), factor + 1, config) as cluster:
        cluster.start()
        if request.param == "listed":
            run(cluster.nodes[0], "cluster", "autoreplace")
        run(cluster.nodes[0], "run", "XADD", "order-17", "*", "event_name", "OrderPlaced")
        run(cluster.nodes[0], "cluster", "status", "--wait")
        wait_for("one node holds nothing", lambda: sum(map(holds_replicas, cluster.nodes)) == factor, every=0.05)
        empty, full, *_ = sorted(cluster.nodes, key=holds_replicas)
        wait_archived(empty)
        yield empty, full


def test_commands_and_routes(nodes):
    empty, _ = nodes
    assert empty.status()["ready"]
    assert "nothing is wrong" in run(empty, "cluster", "status", "--wait").stdout
    assert "OrderPlaced" in run(empty, "tail", "--all", "--from", "start", "--no-follow").stdout
    assert "order-17" in run(empty, "streams").stdout
    assert json.loads(run(empty, "archive", "list", "--json").stdout)["own"]
    assert "All is well" in run(empty, "verify").stdout
    assert "sierradb_ready 1\n" in run(empty, "metrics").stdout
    assert "this node runs no such process" in run(empty, "restart", "bucket", 0, check=False).stderr
    for route in "healthz", "readyz", "writez":
        with urllib.request.urlopen(f"http://{empty.config['http.address']}/{route}") as reply:
            assert reply.status == 200


def test_its_backup_is_restored_beside_the_others(nodes, start, tmp_path):
    empty, full = nodes
    assert "0 buckets, 0 events" in (done := run(empty, "backup", tmp_path, "--keep", 1)).stdout
    assert "this node holds no replica" in done.stdout and done.stderr == ""
    made = json.loads(run(empty, "backup", tmp_path, "--keep", 1, "--json").stdout)
    assert made["buckets"] == 0 and list(tmp_path.glob("2*")) == [Path(made["path"])]
    assert "All is well" in empty.cli("verify", made["path"]).stdout
    position = run(full, "run", "EPOSITION").stdout.strip()
    other = json.loads(run(full, "backup", tmp_path, "--json").stdout)["path"]
    # This file has the time for the alert NoBackup, which an empty backup must not silence.
    assert [Path(node.dir, "last-backup").exists() for node in nodes] == [False, True]

    for buckets, words in (1, [made["path"], other]), (2, [other, made["path"], "--buckets", 2, "--until", position]):
        restored = start({"bucket.count": buckets}, wait=None)
        assert "bucket 0 is in none of these backups" in run(restored, "restore", made["path"], check=False).stderr
        assert "incomplete" not in run(restored, "restore", *words).stderr
        with restored.start(), restored.client() as client:
            assert client.ok("XLEN", "order-17") == 1


def test_stopped(nodes, tmp_path):
    empty, full = nodes
    run(empty, "stop")
    empty.stop()
    assert "archive.incomplete" not in empty.log_text()
    assert empty.verify()[0]
    made = json.loads(run(empty, "backup", tmp_path / "backups", "--offline", "--json").stdout)
    assert made["buckets"] == 0 and "incomplete" not in made
    empty.start(wait=False)

    # A node that should hold a replica makes no empty backup, which would displace its older ones.
    waiting = tmp_path / "waiting"
    waiting.mkdir()
    meta = json.loads(Path(full.dir, "meta.json").read_text(encoding="utf-8"))
    (waiting / "meta.json").write_text(json.dumps(meta | {"logs": []}), encoding="utf-8")
    done = full.cli("-d", str(waiting), "backup", str(tmp_path / "none"), "--offline", check=False)
    assert done.returncode == 1 and "holds no bucket's log" in done.stderr
    assert not list(tmp_path.glob("none/2*"))
