"""Tests how nodes start with an empty directory: at first, and after losing the one that they had. The tests cover each
kind of settings that a release has described, and `cluster.bootstrap: false`.

An *original member* is a node with which the cluster was bootstrapped. A *list* is the membership list in meta.json."""

import contextlib
import os
import shutil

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
from support.cluster import make_unlisted
from support.installation import install
from support.node import StartError, wait_for
from support.splits import meta_of

pytestmark = pytest.mark.slow
ONE_BUCKET = {"bucket.count": 1}


@pytest.fixture
def new(start, next_port):
    return Machines(start, next_port)


def find_by_multicast(nodes):
    for node in nodes:
        del node.config["network.peers"]
        node.config |= {"network.mdns": True, "node.count": len(nodes), "cluster.name": f"starts-{os.getpid()}"}


def count_of(node):
    return meta_of(node)["bucket"]["count"]


@pytest.mark.parametrize("peer", ["none", "own", "silent"])
def test_a_single_node_bootstraps_each_time_unless_that_is_forbidden(new, peer):
    node = new.single()
    if peer != "none":
        node.config |= {"network.peers": address_of(node if peer == "own" else new.single()), "node.index": 0}
    first = meta_of(node.start())
    assert first["bucket"]["count"] == 4
    assert ("event=node.no_peer" in node.log_text()) == (peer != "none")
    lose(node)
    fill(node.start())
    assert meta_of(node)["cluster_id"] != first["cluster_id"]
    node.stop()
    node.config |= FORBIDDEN
    assert_filled([node.start()])
    lose(node)
    assert "`--bootstrap false` and `--peers`" in assert_waits(node.start(wait=False))
    node.stop()


def test_a_sole_replica_is_not_begun_again_if_that_is_forbidden(new):
    """The peers have logs, but only of other buckets. The node waits on after it has heard both."""
    nodes = run_whole(new.originals(3, {"bucket.count": 4, "replication.factor": 1}))
    fill(nodes[0])
    lost = next(node for node in nodes if meta_of(node)["logs"])
    lose(lost)
    lost.config |= FORBIDDEN
    lost.start(wait=False)
    wait_for("all hear each other", lambda: has_store(lost) or all(
        sum(each["alive"] for each in report(node).get("nodes", [])) == 3 for node in nodes))
    with contextlib.suppress(TimeoutError):
        wait_for("a second store", lambda: has_store(lost), timeout=3)
    assert_waits(lost)


def test_a_peer_that_could_not_be_asked_is_not_taken_for_silent(new, tmp_path):
    """The netd fails. A store that began now would go on beside the peer's, once the program is repaired."""
    node = new.single()
    node.config |= {"network.peers": address_of(new.single()), "node.index": 0}
    node.build = str(install(tmp_path / "programs"))
    shutil.copy("/bin/false", tmp_path / "programs/netd/sierradb-netd")
    with pytest.raises(StartError, match="failed to ask who runs at network.peers"):
        node.start()
    assert not has_store(node)


def test_a_node_waits_until_its_archive_is_listed_and_later_for_a_restore(new, tmp_path):
    blocked = tmp_path / "storage"
    blocked.touch()
    node = new.single({"archive.url": blocked / "archive", "archive.interval_ms": 100})
    assert "until it can list its archive" in assert_waits(node.start(wait=False))
    blocked.unlink()
    (blocked / "archive").mkdir(parents=True, exist_ok=True)
    fill(node.wait_ready())
    wait_archived(node)
    lose(node)
    node.config |= FORBIDDEN
    assert_waits(node.start(wait=False))
    assert cli(node, "archive", "restore").returncode == 0
    assert_filled([node.wait_ready()])


@pytest.mark.parametrize(("order", "multicast"), [((0, 1, 2), False), ((2, 1, 0), False), ((1, 2, 0), True)])
def test_original_members_start_in_any_order_and_are_rebuilt(new, order, multicast):
    """Node 3 is started first, and joins once there is a cluster."""
    nodes = new.originals(3)
    nodes.append(new.pointing_at(nodes[0], 3))
    if multicast:
        find_by_multicast(nodes[:3])
        nodes[3].config["cluster.name"] = nodes[0].config["cluster.name"]
    nodes[3].start(wait=False)
    for index in order:
        nodes[index].start(wait=False)
        wait_for("its start", lambda index=index: "node.ready" in nodes[index].log_text())
    fill(run_whole(nodes)[0])
    assert [count_of(node) for node in nodes] == [4] * 4
    for index in order[0], 3:
        lose(nodes[index])
        assert_filled(run_whole(nodes))


@pytest.mark.parametrize("secret", [True, False])
def test_node_0_with_one_running_member_exits_and_names_the_remedy(new, secret):
    first, second = new.grow([new.single(ONE_BUCKET).start()], 2)
    for is_lost in False, True:
        if is_lost:
            lose(first)
        node = new.pointing_at(second, 0)
        if not secret:
            del node.config["cluster.secret"]
        with pytest.raises(StartError, match=r"ended with 1(?s:.*)a second store(?s:.*)`--bootstrap false`"):
            node.start()
        assert not has_store(node)


def test_a_node_0_that_may_not_bootstrap_does_not_displace_the_running_one(new):
    _, second = new.grow([new.single(ONE_BUCKET).start()], 2)
    with pytest.raises(StartError, match=r"ended with 1(?s:.*)node 0 runs at"):
        new.pointing_at(second, 0, FORBIDDEN).start()


@pytest.mark.parametrize("multicast", [False, True])
@pytest.mark.parametrize("lost", [1, 2])
def test_empty_nodes_replace_members_of_a_cluster_without_a_list(new, lost, multicast):
    """The cluster has five replicas of each bucket, so that it survives two losses. The new nodes are given no
    count."""
    nodes = new.originals(5 if lost == 2 else 3, {"bucket.count": 2, "replication.factor": 5 if lost == 2 else 3})
    if multicast:
        find_by_multicast(nodes)
    make_unlisted(nodes)
    fill(run_whole(nodes)[0])
    lose(*nodes[:lost])
    for node in nodes[:lost]:
        del node.config["bucket.count"]
    assert_filled(run_whole(nodes))
    assert [(count_of(node), "nodes" in meta_of(node)) for node in nodes] == [(2, False)] * len(nodes)


@pytest.mark.parametrize("history", ["as bootstrapped", "other count", "split"])
def test_all_original_members_return_empty_beside_later_ones(new, history):
    """The later members hold all replicas. Without `cluster.bootstrap: false`, the start races with Raft's bootstrap,
    which the simulator draws."""
    nodes = new.originals(2, ONE_BUCKET)
    fill(run_whole(nodes)[0])
    nodes = new.grow(nodes, 5)
    originals, later = nodes[:2], nodes[2:]
    if history == "split":
        split(later[0], 2)
    for index in range(2):
        assert cli(later[0], "cluster", "remove", index).returncode == 0
    lose(*originals)
    for index, node in enumerate(originals):
        assert cli(later[0], "cluster", "keep", index).returncode == 0
        node.config |= FORBIDDEN
        if history == "other count":
            del node.config["bucket.count"]
    assert_filled(run_whole(nodes))
    assert not any("founded_anew" in node.log_text() for node in nodes)


def test_empty_members_that_may_not_bootstrap_acknowledge_nothing(new):
    nodes = [node.start(wait=False) for node in new.originals(3, FORBIDDEN)]
    for node in nodes:
        wait_for("it has met the others", lambda node=node: node.log_text().count("event=peer.up") >= 2)
        assert "waits for a node with data" in assert_waits(node)


def test_empty_members_with_different_counts_refuse_each_other(new):
    nodes = new.originals(2)
    nodes[0].config |= ONE_BUCKET
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        wait_for("a refusal", lambda node=node: "refuse each other" in node.log_text())
    assert [count_of(node) for node in nodes] == [1, 4]


@pytest.mark.parametrize("given", [True, False])
def test_a_disk_that_is_replaced_after_a_split_begins_no_log(new, given):
    nodes = run_whole(new.originals(3, ONE_BUCKET))
    fill(nodes[0])
    split(nodes[0], 8)
    lose(run_whole(nodes)[2])
    if not given:
        del nodes[2].config["bucket.count"]
    assert_filled(run_whole(nodes))
    assert count_of(nodes[2]) == 8
    assert nodes[2].status()["problems"] == []


def test_a_member_with_another_given_count_stays_out(new):
    nodes = run_whole(new.originals(3, {"bucket.count": 2}))
    lose(nodes[2])
    nodes[2].config |= ONE_BUCKET
    nodes[2].start(wait=False)
    wait_for("a refusal", lambda: "bucket.count is 1 here and 2 there" in nodes[2].log_text())
    assert count_of(nodes[2]) == 1


def test_node_0_of_a_grown_cluster_has_a_note_until_it_may_not_bootstrap(new):
    def has_note(node):
        return any("cluster.bootstrap" in note for note in report(node).get("notes", []))

    first = new.single(ONE_BUCKET).start()
    assert not has_note(first)
    assert "cluster.bootstrap" in first.cli("cluster", "add", "-d", first.dir).stdout
    nodes = new.grow([first], 2)
    assert [has_note(node) for node in nodes] == [True, False]
    assert "nothing is wrong" in cli(first, "cluster", "status").stdout
    first.stop()
    first.config |= FORBIDDEN
    assert not has_note(run_whole(nodes)[0])
