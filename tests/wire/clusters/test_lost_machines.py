"""Tests the one thing that an operator does for any lost machine (docs/operate/cluster.md, "Lost nodes"): start a new
one with the old index, the secret, `--bootstrap false`, and one running node in `--peers`.

Each replacement has a new address, and the directory that the package's first start leaves."""

import re

import pytest
from shared.backups import restore
from shared.starts import (
    FORBIDDEN,
    Machines,
    address_of,
    assert_filled,
    assert_waits,
    cli,
    fill,
    lose,
    report,
    run_whole,
    split,
)
from support.archive import wait_archived
from support.node import wait_for

pytestmark = pytest.mark.slow
REMEDY = "`--bootstrap false` and `--peers` with the address of one running node"


@pytest.fixture
def new(start, next_port):
    return Machines(start, next_port)


def start_replacement(new, peer, index, more=None):
    """Uses the manual's command line, or a configuration if there are more settings, which commands then read too."""
    node = new.single().start()
    node.stop()
    if more:
        node.config |= more | FORBIDDEN | {"network.peers": address_of(peer), "node.index": index}
    else:
        node.args = ["--peers", address_of(peer), "-i", str(index), "--bootstrap", "false"]
    return node.start(wait=False)


def replace(new, nodes, index, more=None):
    lose(nodes[index])
    nodes[index] = start_replacement(new, nodes[index - 1], index, more)
    assert_filled(run_whole(nodes))
    assert [node["node"] for node in report(nodes[index])["nodes"]] == list(range(len(nodes)))


@pytest.mark.parametrize("is_split", [False, True], ids=["unsplit", "split"])
@pytest.mark.parametrize("originals", [3, 1], ids=["began whole", "grew"])
def test_any_machine_is_replaced_in_the_same_way(new, originals, is_split):
    """Every node is lost in turn, and node 0 twice, so no byte of the first machines remains."""
    small = {"bucket.count": 1}
    nodes = run_whole(new.originals(3, small)) if originals == 3 else [new.single(small).start()]
    fill(nodes[0])
    nodes = new.grow(nodes, 4)
    if is_split:
        split(nodes[0], 2)
        run_whole(nodes)
    for index in 0, 1, 3, 2, 0:
        replace(new, nodes, index)
    for node in nodes:
        node.stop()
    assert_filled(run_whole(nodes))


@pytest.mark.parametrize("given", [{"node.count": 3}, {"replication.factor": 3}], ids=lambda given: next(iter(given)))
def test_a_replacement_may_keep_the_numbers_of_the_bootstrap(new, given):
    settings = given | {"bucket.count": 1, "partition.count": 64, "cluster.name": "shop", "node.zone": "a"}
    nodes = run_whole(new.originals(3, settings))
    fill(nodes[0])
    for index in 0, 1:
        replace(new, nodes, index, settings)


def test_node_0_of_a_grown_cluster_names_the_remedy_with_its_old_settings(new, tmp_path):
    archive = {"archive.url": tmp_path / "archive", "archive.interval_ms": 100, "bucket.count": 1}
    nodes = new.grow([new.single(archive).start()], 3, archive)
    fill(nodes[0])
    wait_archived(nodes[0])
    lose(nodes[0])
    nodes[0].start(wait=False)
    wait_for("it has read the members", lambda: "node.has_members" in nodes[0].log_text())
    assert REMEDY in assert_waits(nodes[0])
    assert REMEDY in cli(nodes[0], "archive", "restore").stderr
    replace(new, nodes, 0, archive)


def test_a_node_whose_index_was_taken_by_mistake_can_be_rescued(new, start, tmp_path):
    """Only nodes 1 and 2 have the events. Node 2 is lost, and its replacement gets the index 1 while node 1 is down."""
    small = {"bucket.count": 1}
    lagging, intact, lost = run_whole(new.originals(3, small))
    lagging.stop()
    fill(intact)
    lose(lost)
    intact.stop()
    mistaken = new.pointing_at(lagging.start(wait=False), 1, FORBIDDEN).start(wait=False)
    wait_for("it has joined", lambda: "peer.up" in mistaken.log_text())
    lose(mistaken)
    intact.start(wait=False)
    advice = f"Keep its own until all buckets take appends, as a rescue may need it. .*{REMEDY}"
    wait_for("the advice", lambda: re.search(advice, " ".join(report(lagging).get("problems", ()))), every=0.1)
    for node in lagging, intact:
        node.stop()
        cli(node, "backup", tmp_path / "rescue", "--offline")
    assert_filled([restore(start, *(tmp_path / "rescue").glob("2*"), config=small)[0].start()])


def test_node_0_waits_for_its_peer_and_then_joins(new):
    nodes = new.grow([new.single({"bucket.count": 1}).start()], 3)
    fill(nodes[0])
    lose(run_whole(nodes)[0])
    nodes[2].stop()
    nodes[0] = start_replacement(new, nodes[2], 0)
    assert_waits(nodes[0])
    assert_filled(run_whole(nodes))


def test_machines_of_a_restored_cluster_are_replaced_in_the_same_way(new, tmp_path):
    """The store began on a single node, so its id isn't that of a new cluster."""
    archive = {"archive.url": tmp_path / "archive", "archive.interval_ms": 100, "bucket.count": 1}
    single = new.single(archive).start()
    fill(single)
    wait_archived(single)
    lose(single)
    nodes = [node.start(wait=False) for node in new.originals(3, archive)]
    for node in nodes:
        wait_for("it waits", lambda node=node: "node.waiting" in node.log_text())
    done = cli(nodes[0], "archive", "restore")
    assert done.returncode == 0, done
    run_whole(nodes)
    for index in 0, 2:
        replace(new, nodes, index, archive)
