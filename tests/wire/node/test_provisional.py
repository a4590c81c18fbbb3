"""Tests the *provisional* store, which a single node begins if its settings point to no other one. The package starts
such a node at installation. While the store is unused, other settings clear it. Once it has acknowledged anything, or
if that can't be told, nothing does."""

import os
import shutil
from pathlib import Path

import pytest
from shared.starts import FORBIDDEN, assert_filled, assert_waits, cli, fill, lose
from support.archive import wait_archived
from support.node import StartError, wait_for
from support.ordered import start_old
from support.splits import meta_of

SMALL = {"bucket.count": 1, "segment.size_bytes": 131072}


def start_anew(node, config):
    node.stop()
    Path(node.log_path).write_text("", encoding="utf-8")
    node.config = config
    return node.start(wait=False)


def wait_begun(node):
    wait_for("all logs", lambda: len((meta := meta_of(node))["logs"]) == meta["bucket"]["count"])
    return node


def assert_kept(node, config):
    """Starts the stopped node with settings that would clear an unused store."""
    before = meta_of(node)["cluster_id"]
    start_anew(node, config)
    wait_for("its start", lambda: "node.ready" in node.log_text())
    assert meta_of(node)["cluster_id"] == before
    assert "is cleared" not in node.log_text()


@pytest.mark.slow
def test_the_unused_node_of_the_package_gets_an_old_archive_and_is_restored(start, tmp_path):
    old = {"archive.url": tmp_path / "archive", "archive.interval_ms": 100}
    node = start(old)
    fill(node)
    wait_archived(node)
    lose(node)
    node.config = {}
    assert meta_of(node.start())["provisional"]
    assert "`sierradb archive restore`" in assert_waits(start_anew(node, old))
    assert cli(node, "archive", "restore").returncode == 0
    assert_filled([node.wait_ready()])


def test_an_unused_node_takes_another_count_and_keeps_it_when_the_key_is_left_out(start):
    node = start()
    first = meta_of(node)
    assert first["bucket"]["count"] == 4
    node.stop()
    node.config = {"bucket.count": 1}
    node.cli("--check-config", "-d", node.dir)
    assert meta_of(node)["cluster_id"] == first["cluster_id"]
    fill(node.start())
    assert meta_of(node)["bucket"]["count"] == 1
    assert_filled([start_anew(node, {}).wait_ready()])
    node.stop()
    node.config = {"bucket.count": 4}
    with pytest.raises(StartError, match=r"ended with 1(?s:.*)this data directory was created with 1"):
        node.start()


@pytest.mark.slow
def test_an_unused_node_that_may_not_bootstrap_waits(start):
    node = start()
    assert "cluster.bootstrap" in assert_waits(start_anew(node, FORBIDDEN))


@pytest.mark.slow
def test_an_unused_node_that_was_backed_up_is_cleared_too(start, tmp_path):
    node = start()
    node.cli("backup", str(tmp_path / "backups"), "-d", node.dir)
    assert "cluster.bootstrap" in assert_waits(start_anew(node, FORBIDDEN))


@pytest.mark.slow
@pytest.mark.parametrize("at_first", ["archive", "none"])
def test_a_node_without_events_restarts_with_its_own_archive(start, tmp_path, at_first):
    own = {"archive.url": tmp_path / "archive", "archive.interval_ms": 100}
    node = start(own if at_first == "archive" else {})
    start_anew(node, own).wait_ready()
    wait_for("the archive has objects", lambda: any(path.is_file() for path in own["archive.url"].rglob("*")))
    node.stop()
    assert_kept(node, own)
    fill(node)


@pytest.mark.slow
@pytest.mark.parametrize(
    "commands",
    [
        ["EAPPEND order-1 Placed"],
        ["XGROUP CREATE order-1 mail $ MKSTREAM"],
        ["XGROUP CREATE order-1 mail $ MKSTREAM", "XGROUP DESTROY order-1 mail"],
        ["XADD order-1 * event_name Due delay 3600000"],
        ["XGROUP CREATE order-1 mail $ MKSTREAM", "XCFGSET order-1 MAXLEN 5"],
        ["EAPPEND order-1 Placed", "DEL order-1"],
        ["MULTI", "EAPPEND order-1 Placed", "EAPPEND order-2 Placed", "EXEC"],
    ],
    ids=lambda commands: "+".join(command.split()[0] for command in commands),
)
def test_whatever_was_acknowledged_is_kept(start, commands):
    allowed = {"deletion.streams": "order-*"}
    node = start(allowed)
    with node.client() as client:
        for command in commands:
            client.ok(*command.split())
    node.kill()
    assert_kept(node, allowed | FORBIDDEN)
    wait_for("the mark is gone", lambda: "provisional" not in meta_of(node))


def cut_before_the_event(log, _early):
    os.truncate(log, log.read_bytes().index(b"order-1") // 4096 * 4096)


def replace_by_an_early_copy(log, early):
    log.write_bytes(early)


def remove_the_log(log, _early):
    log.unlink()


def remove_all_buckets(log, _early):
    shutil.rmtree(log.parents[3])


@pytest.mark.slow
@pytest.mark.parametrize("events", [1, 300])
@pytest.mark.parametrize("mishap", [cut_before_the_event, replace_by_an_early_copy, remove_the_log, remove_all_buckets])
def test_a_log_that_may_have_had_events_is_kept(start, mishap, events):
    """With 300 events, the log has further segments."""
    node = wait_begun(start(SMALL))
    node.stop()
    log = Path(node.segments()[0][0])
    early = log.read_bytes()
    with node.start().client() as client:
        for _ in range(events):
            client.ok("EAPPEND", "order-1", "Placed", "PAYLOAD", os.urandom(1000))
    node.stop()
    mishap(log, early)
    assert_kept(node, SMALL | FORBIDDEN)


@pytest.mark.slow
@pytest.mark.parametrize("change", ["listed", "split", "restored"])
def test_a_store_that_an_operator_has_changed_is_kept(start, next_port, tmp_path, change):
    config = {"network.cluster_address": f"127.0.0.1:{next_port()}"}
    node = wait_begun(start(config | {"bucket.count": 1}))
    if change == "restored":
        node.cli("backup", str(tmp_path / "backups"), "-d", node.dir)
        lose(node)
        node.cli("restore", str(next((tmp_path / "backups").glob("*-node0"))), "-d", node.dir)
    else:
        node.cli("cluster", *(["add"] if change == "listed" else ["buckets", "2"]), "-d", node.dir)
    node.stop()
    assert_kept(node, config | FORBIDDEN)


@pytest.mark.slow
def test_the_store_of_an_old_release_is_never_marked(start):
    node = start_old(start)
    node.stop()
    assert "provisional" not in meta_of(node)
    assert_kept(node, node.config | FORBIDDEN)
