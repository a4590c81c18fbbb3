"""Tests `archive restore` beside a single node that can't be asked, and onto machines that have replaced lost ones.

A *replacement* has the settings of "Lost nodes" in docs/operate/cluster.md: one peer, and no right to bootstrap."""

import json
import re
import shutil
from pathlib import Path

import pytest
from shared.starts import (
    FORBIDDEN,
    Machines,
    address_of,
    assert_filled,
    assert_waits,
    cli,
    fill,
    has_store,
    lose,
    report,
    run_whole,
    split,
)
from support.archive import wait_archived
from support.node import wait_for

pytestmark = pytest.mark.slow
UNKNOWN = "it is unknown whether the source's store still runs"
RIVAL = "a restored store uses this archive too"


@pytest.fixture
def new(start, next_port):
    return Machines(start, next_port)


@pytest.fixture
def archive(tmp_path):
    return {"archive.url": tmp_path / "archive", "archive.interval_ms": 100, "bucket.count": 1}


def status(node):
    return " ".join(cli(node, "cluster", "status").stdout.split())


def restore(node, *words):
    done = cli(node, "archive", "restore", *words)
    assert done.returncode == 0, done
    return done.stderr


def start_empty(nodes):
    lose(*nodes)
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        wait_for("it waits", lambda node=node: re.search("node.ready|cluster.join_waits", node.log_text()))


def replace(new, nodes, index, settings):
    lose(nodes[index])
    nodes[index] = new.pointing_at(nodes[index - 1], index, settings | FORBIDDEN)
    run_whole(nodes)
    assert [each["name"] for each in report(nodes[index])["nodes"]] == [address_of(node) for node in nodes]


def wait_recorded(nodes, archive):
    def is_recorded():
        try:
            lists = b"".join(path.read_bytes() for path in archive["archive.url"].glob("*/members/*"))
        except FileNotFoundError:
            return False
        return all(address_of(node).encode() in lists for node in nodes)

    wait_for("the archive has all addresses", is_recorded, every=0.05)
    wait_archived(nodes[0])


def test_an_idle_node_reports_its_successor_and_goes_on(new, archive):
    old = new.single(archive).start()
    fill(old)
    wait_archived(old)
    successor = new.single(archive).start(wait=False)
    assert_waits(successor)
    assert restore(successor).count(UNKNOWN) == 1
    wait_for("the problem", lambda: RIVAL in status(old), every=0.1)
    assert "nothing is wrong" not in status(old) and "archive.second_store" in old.log_text()
    assert RIVAL in " ".join(cli(old, "status").stdout.split())
    health = cli(old, "status", "--json")
    assert health.returncode == 0 and json.loads(health.stdout)["ready"], health
    assert_filled(run_whole([successor]))
    with old.client() as client:
        client.ok("XADD", "later", "*", "event_name", "Placed")
    wait_archived(old)

    old.stop()
    old.start()
    wait_for("the problem after a restart", lambda: RIVAL in status(old), every=0.1)
    successor.stop()
    later = archive["archive.url"] / re.search(r"archive remove ([\w-]+)", status(old))[1]
    drill = later.rename(later.with_name("20200101-000000-000001"))
    wait_for("an old drill is a note", lambda: f"note: {RIVAL}" in status(old), every=0.1)
    assert "nothing is wrong" in status(old) and f"note: {RIVAL}" in " ".join(cli(old, "status").stdout.split())
    shutil.rmtree(drill)
    wait_for("the note goes", lambda: RIVAL not in status(old), every=0.1)


def test_a_node_follows_a_restore_although_its_own_was_about_to_end(new, archive):
    """A command that is killed just before it tells its node leaves the restored store in `.restored`."""
    nodes = run_whole(new.originals(3, archive))
    fill(nodes[0])
    wait_recorded(nodes, archive)
    start_empty(nodes)
    own = new.single({"bucket.count": 1})
    own.cli("restore", str(archive["archive.url"]), "-d", own.dir)
    Path(own.dir).rename(Path(nodes[0].dir, ".restored"))
    restore(nodes[1])
    wait_for("node 0 has a store", lambda: has_store(nodes[0]))
    assert len({json.loads(Path(node.dir, "meta.json").read_text())["generation"] for node in nodes[:2]}) == 1
    assert_filled(run_whole(nodes))


def test_the_generation_of_a_split_is_no_successor(new, archive):
    node = new.single(archive).start()
    fill(node)
    wait_archived(node)
    split(node, 2)
    wait_for("a listing", lambda: "the archive keeps a generation" in status(node), every=0.1)
    assert "nothing is wrong" in status(node) and "archive.second_store" not in node.log_text()


def test_a_backup_of_a_single_node_warns_and_needs_no_archive(new, tmp_path):
    old = new.single().start()
    fill(old)
    assert cli(old, "backup", tmp_path / "backups").returncode == 0
    successor = new.single(FORBIDDEN).start(wait=False)
    assert_waits(successor)
    said = restore(successor, next((tmp_path / "backups").glob("2*")))
    assert said.count(UNKNOWN) == 1 and "can't list" not in said and "writes to" not in said
    assert_filled(run_whole([successor]))


@pytest.mark.parametrize("replaced", [[0], [1], [2], [0, 1, 2]], ids=str)
@pytest.mark.parametrize("originals", [3, 1], ids=["began whole", "grew"])
def test_a_cluster_with_replacements_comes_back(new, archive, originals, replaced):
    nodes = run_whole(new.originals(3, archive)) if originals == 3 else [new.single(archive).start()]
    nodes = nodes if originals == 3 else new.grow(nodes, 3, archive)
    fill(nodes[0])
    for index in replaced:
        replace(new, nodes, index, archive)
    wait_recorded(nodes, archive)
    start_empty(nodes)
    if originals == 3:
        peers = ",".join(map(address_of, nodes))
        for index in {0, *replaced}:
            done = cli(nodes[index], "archive", "restore")
            assert done.returncode == 1 and "network.peers" in done.stderr, done
            assert index != 0 or 0 not in replaced or f"--peers {peers}\n" in done.stderr, done
        for node in nodes:
            node.config["network.peers"] = peers
        start_empty(nodes)
    assert UNKNOWN not in restore(nodes[0])
    assert_filled(run_whole(nodes))
    assert f"--peers {address_of(nodes[0])} " in cli(nodes[0], "cluster", "add").stdout


def test_a_replacement_that_is_restored_alone_gives_its_own_address(new, archive):
    nodes = run_whole(new.originals(3, archive))
    fill(nodes[0])
    replace(new, nodes, 0, archive)
    wait_recorded(nodes, archive)
    lose(*nodes[1:])
    start_empty(nodes[:1])
    restore(nodes[0], "--lost", "1,2")
    assert_filled(run_whole(nodes[:1]))
    assert f"--peers {address_of(nodes[0])} " in cli(nodes[0], "cluster", "add").stdout
    assert_filled(new.grow(nodes[:1], 2, archive))
