"""Tests that `archive restore` starts no second store beside running members, and restores a cluster that has grown.

The archive, the cluster's continuous backup, keeps a list of the members and their addresses in GENERATION/members. A
generation is one history of the store: the first is `initial`, and each restore begins another. A restore contacts the
listed members. It refuses if one still runs with its data, or if one is silent and isn't named with `--lost`.

A node with an empty directory and a non-empty archive waits for that command. `cluster add` lets further nodes join.
`wait_archived` waits until a restore would have all that is stored now. The "secret" is what a cluster's nodes prove to
each other."""

import json
import os
import shutil
import threading
from pathlib import Path

import pytest
from support.archive import ARCHIVE_KEY, wait_archived
from support.node import StartError, wait_for
from support.splits import meta_of

SECRET = "5c1e0b7a93d24f68"


def report(node):
    return json.loads(node.cli("cluster", "status", "--json", "-d", node.dir, check=False).stdout or "{}")


def restore(node, *args):
    return node.cli("archive", "restore", *map(str, args), "-d", node.dir, check=False)


def refusal(node, *args):
    done = restore(node, *args)
    assert done.returncode == 1 and "restored" not in done.stdout, done
    return done.stderr


def wait_voters(nodes):
    """Waits until every node reports a healthy cluster in which exactly this many nodes are alive."""

    def is_whole(node):
        done = node.cli("cluster", "status", "--wait", "--timeout", "0", "-d", node.dir, check=False)
        return done.returncode == 0 and sum(each["alive"] for each in report(node)["nodes"]) == len(nodes)

    for node in nodes:
        wait_for(f"a whole cluster:\n{node.log_tail(5)}", lambda node=node: is_whole(node), every=0.1)


def lists_in(url):
    return sorted(path for path in Path(url).glob("*/members/*") if path.suffix != ".part")


def wait_recorded(url, node):
    """Waits until the archive has a single list of members, with the node's address. The list must be unencrypted."""
    address = node.config["network.cluster_address"].encode()

    def is_recorded():
        try:
            return [address in path.read_bytes() for path in lists_in(url)] == [True]
        except FileNotFoundError:
            return False

    wait_for(f"the archive has {address}", is_recorded, every=0.05)


def start_empty(*nodes):
    """Restarts the nodes without their data and logs, and waits until each waits for a restore or to join."""
    for node in nodes:
        node.kill()
        shutil.rmtree(node.dir)
        Path(node.log_path).write_text("")
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        wait_for("it waits", lambda node=node: "node.waiting" in (log := node.log_text()) or "join_waits" in log)


def length(node):
    with node.client() as client:
        return client.ok("XLEN", "order-17")


@pytest.fixture
def url(tmp_path):
    return tmp_path / "archive"


@pytest.fixture
def make(start, next_port, url):
    """Returns a function that configures a node, without starting it."""

    def make_node(more=None):
        config = {"archive.url": url, "archive.interval_ms": 100, "bucket.count": 2, "cluster.secret": SECRET}
        return start(config | {"network.cluster_address": f"127.0.0.1:{next_port()}"} | (more or {}), wait=None)

    return make_node


def grow(make, nodes, count, more=None):
    """Appends one event, and adds nodes until there are `count`. The new nodes know only the last of the present
    ones."""
    seed = nodes[-1]
    with seed.wait_ready().client() as client:
        client.ok("XADD", "order-17", "*", "event_name", "Placed")
    wait_for("cluster add", lambda: seed.cli("cluster", "add", "-d", seed.dir, check=False).returncode == 0, every=0.1)
    for index in range(len(nodes), count):
        joins = {"node.index": index, "network.peers": seed.config["network.cluster_address"]}
        nodes.append(make(joins | (more or {})).start(wait=False))
    wait_voters(nodes)
    if seed.config["archive.url"]:
        wait_archived(seed)
    return nodes


@pytest.fixture
def three(make, url):
    """An idle cluster of three nodes that has grown from one. The stream order-17 has one event."""
    nodes = grow(make, [make().start()], 3)
    wait_recorded(url, nodes[2])
    return nodes


def bootstrap(make):
    nodes = [make({"node.index": index}) for index in range(3)]
    for node in nodes:
        node.config["network.peers"] = ",".join(each.config["network.cluster_address"] for each in nodes)
    for node in nodes:
        node.start(wait=False)
    wait_voters(nodes)
    return nodes


def test_lost_takes_indexes(node):
    done = restore(node, "--lost", "1,db2")
    assert done.returncode == 2 and "expected indexes of nodes after --lost" in done.stderr


@pytest.mark.slow
def test_members_that_run_refuse_a_restore(three, url, tmp_path):
    first, second, _ = three
    first.cli("backup", str(tmp_path / "backups"), "-d", first.dir)
    (backup,) = (tmp_path / "backups").glob("2*")
    start_empty(first)
    wait_for("the log", lambda: "node.has_members" in first.log_text())
    assert second.config["network.cluster_address"] in first.log_text()
    advice = first.cli("status", "-d", first.dir, check=False).stdout
    assert "further members (1,2)" in advice and "sierradb archive restore" not in advice
    copy = shutil.copytree(url, tmp_path / "copy")
    for args in [], ["--lost", "1,2"], ["initial"], [url / "initial"], [copy], [backup]:
        said = refusal(first, *args)
        assert all(f"{node.config['network.cluster_address']}, the address of node" in said for node in three[1:])
        assert "still runs with its data" in said

    for secret in "", SECRET[::-1]:
        first.config["cluster.secret"] = secret
        start_empty(first)
        assert "doesn't have this node's cluster.secret" in refusal(first, "--lost", "1,2")

    # Without an archive, the node is an empty store of its own.
    first.kill()
    first.config |= {"cluster.secret": SECRET, "archive.url": ""}
    assert "still runs with its data" in refusal(first.start(), backup)

    # A node with another secret is no member. It may restore the backup, and is told that it is a separate store.
    first.kill()
    first.config["cluster.secret"] = SECRET[::-1]
    assert "a separate store from the cluster of the nodes 0,1,2" in restore(first.start(), backup).stdout
    assert len(report(first.wait_ready())["nodes"]) == 1
    assert "a separate store" in first.cli("restore", str(backup), "-d", str(tmp_path / "drill")).stdout


@pytest.mark.slow
def test_a_grown_cluster_comes_back_by_one_command(three, url):
    start_empty(*three)
    assert "restored 1 events" in restore(three[0]).stdout
    wait_voters(three)
    assert [length(node) for node in three] == [1, 1, 1]
    assert [meta_of(node).get("even") for node in three] == [True] * 3

    # The restored generation has a list of its own, which also counts for a restore of the earlier one.
    wait_archived(three[0])
    wait_for("the second list", lambda: len({path.parent for path in lists_in(url)}) == 2)
    shutil.rmtree(url / "initial" / "members")
    start_empty(three[0])
    assert "still runs with its data" in refusal(three[0], "initial", "--lost", "1,2")


@pytest.mark.slow
def test_the_generation_of_a_drill_does_not_hide_the_running_members(three, make, url, tmp_path):
    """The drill is a single node, which has run with the archive of the cluster."""
    first, drill = three[0], make()
    first.cli("restore", str(url), "-d", drill.dir)
    wait_archived(drill.start())
    drill.stop()
    start_empty(first)
    assert "still runs with its data" in refusal(first, meta_of(drill)["generation"])


@pytest.mark.slow
def test_node_0_with_one_peer_begins_no_second_store(make):
    """With any other index, these settings would join. A peer that is the node itself is no obstacle."""
    first = make({"archive.url": ""})
    first.config["network.peers"] = first.config["network.cluster_address"]
    second = make({"archive.url": "", "node.index": 1, "network.peers": first.config["network.peers"]})
    with first.start().client() as client:
        client.ok("XADD", "order-17", "*", "event_name", "Placed")
    first.cli("cluster", "add", "-d", first.dir)
    wait_voters([first, second.start()])
    first.kill()
    shutil.rmtree(first.dir)
    first.config["network.peers"] = second.config["network.cluster_address"]
    with pytest.raises(StartError, match="would begin a second store"):
        first.start()
    first.kill()
    Path(first.dir, "secret").touch(0o600)
    Path(first.dir, "secret").write_text(first.config.pop("cluster.secret"))
    with pytest.raises(StartError, match="would begin a second store"):
        first.start()
    assert first.log_text().count("would begin") == 2 and not Path(first.dir, "meta.json").exists()


def test_node_0_starts_beside_a_waiting_peer_but_not_beside_an_empty_member(make):
    """That a member has no events says nothing about the other members."""
    first = make({"archive.url": ""})
    second = make({"archive.url": "", "node.index": 1, "network.peers": first.config["network.cluster_address"]})
    first.config["network.peers"] = second.config["network.cluster_address"]
    second.start(wait=False)
    wait_for("the waiting node", lambda: "cluster.join_waits" in second.log_text())
    first.start().cli("cluster", "add", "-d", first.dir)
    wait_voters([first, second.wait_ready()])
    first.kill()
    shutil.rmtree(first.dir)
    with pytest.raises(StartError, match="would begin a second store"):
        first.start()


@pytest.mark.slow
def test_node_0_does_not_start_beside_a_member_without_replicas(make):
    one_bucket = {"archive.url": "", "bucket.count": 1}
    first, *others = grow(make, [make(one_bucket).start()], 5, one_bucket)
    (bucket,) = report(first)["buckets"]
    holders = {replica["node"] for replica in bucket["replicas"]}
    peer = next(node for node in others if node.config["node.index"] not in holders)
    assert length(peer) == 1
    first.kill()
    shutil.rmtree(first.dir)
    first.config["network.peers"] = peer.config["network.cluster_address"]
    with pytest.raises(StartError, match="would begin a second store"):
        first.start()


@pytest.mark.slow
def test_members_without_events_do_not_hinder_a_restore(three, url):
    """After the loss of all data, the cluster was first set up again, empty and without its archive."""
    first, *others = three
    for node in three:
        node.kill()
        shutil.rmtree(node.dir)
        node.config["archive.url"] = ""
    first.start().cli("cluster", "add", "-d", first.dir)
    for node in others:
        node.start(wait=False)
    wait_voters(three)

    for node in three:
        node.config["archive.url"] = url
    start_empty(first)
    assert "restored 1 events" in restore(first).stdout
    for node in others:
        node.kill()
        shutil.rmtree(node.dir)
        node.start(wait=False)
    wait_voters(three)
    assert [length(node) for node in three] == [1, 1, 1]


@pytest.mark.slow
def test_silent_members_must_be_named_and_are_then_missed(three):
    first, second, third = three
    third.kill()
    first.config["cluster.secret"] = ""
    second.kill()
    start_empty(first)
    assert "the secret of the cluster's other nodes" in refusal(first, "--lost", "1,2")
    Path(first.dir, "secret").touch(0o600)
    Path(first.dir, "secret").write_text(SECRET)
    assert "add --lost 2." in refusal(first, "--lost", "1")
    assert "These members rejoin" in restore(first, "--lost", "1,2").stdout
    wait_for("the event", lambda: report(first).get("nodes") and length(first) == 1, every=0.1)
    status = first.cli("cluster", "status", "-d", first.dir, check=False).stdout
    assert "nothing is wrong" not in status and len(report(first)["nodes"]) == 3

    # A member with its old data is refused, but empty nodes rejoin.
    third.start(wait=False)
    wait_for("the refusal", lambda: "one of them was restored" in third.log_text(), every=0.1)
    for node in second, third:
        node.kill()
        shutil.rmtree(node.dir)
        node.start(wait=False)
    wait_voters(three)
    assert length(third) == 1


@pytest.mark.slow
def test_an_older_archive_has_its_members_in_the_logs(three, url):
    """Without a list, the restore finds the members' indexes in the logs, but can't contact them."""
    first = three[0]
    for node in three:
        node.kill()
    shutil.rmtree(url / "initial" / "members")
    start_empty(first)
    for args in [], ["--buckets", "2"]:
        said = refusal(first, *args)
        assert "the source has no addresses" in said and "add --lost 1,2." in said
    start_empty(*three[1:])
    assert restore(first, "--lost", "1,2").returncode == 0
    wait_voters(three)


@pytest.mark.slow
def test_a_member_that_joined_after_the_last_list_is_kept(make, url, tmp_path):
    """The list is uploaded beside the logs, so a cluster can be lost with a voter that only the logs know."""
    nodes = grow(make, [make().start()], 2)
    wait_recorded(url, nodes[1])
    outdated = shutil.copytree(url / "initial" / "members", tmp_path / "outdated")
    grow(make, nodes, 3)
    for node in nodes:
        node.kill()
    shutil.rmtree(url / "initial" / "members")
    shutil.copytree(outdated, url / "initial" / "members")
    start_empty(*nodes[:2])
    assert "add --lost 2." in refusal(nodes[0])
    assert restore(nodes[0], "--lost", "2").returncode == 0
    assert len(wait_for("a report", lambda: report(nodes[0].wait_ready()).get("nodes"))) == 3
    shutil.rmtree(nodes[2].dir)
    nodes[2].start(wait=False)
    wait_voters(nodes)
    assert [length(node) for node in nodes] == [2, 2, 2]


@pytest.mark.slow
def test_a_refused_node_rejoins_as_advised_and_drops_its_download(three, url):
    """The copy of the archive has no list, so the restore learns of the other members only after its download, which is
    in `.incoming`."""
    first, second, _ = three
    first.kill()
    older = shutil.copytree(url, url.with_name("older"), ignore=shutil.ignore_patterns("members", "*.part"))
    first.config["archive.url"] = older
    start_empty(first)
    said = refusal(first)
    assert "`--bootstrap false` and `--peers`" in said and "The download is kept" in said
    first.kill()
    peer = second.config["network.cluster_address"]
    first.config |= {"archive.url": url, "cluster.bootstrap": False, "network.peers": peer}
    first.start(wait=False)
    wait_for("it has joined", lambda: "cluster.joined" in first.log_text())
    wait_voters(three)
    assert not Path(first.dir, ".incoming").exists()
    assert length(first) == 1


@pytest.mark.slow
def test_a_store_that_still_writes_refuses_a_restore(make):
    live, is_over = make().start(), threading.Event()

    def write():
        with live.client() as client:
            while not is_over.wait(0.02):
                client.ok("XADD", "order-17", "*", "event_name", "Placed")

    writer = threading.Thread(target=write)
    writer.start()
    try:
        wait_archived(live)
        second = make({"archive.interval_ms": 10_000}).start(wait=False)
        wait_for("it waits", lambda: "node.waiting" in second.log_text())
        assert "a store still writes to" in refusal(second)
    finally:
        is_over.set()
        writer.join()


@pytest.mark.slow
def test_five_nodes_that_were_three(make, url, next_port):
    nodes = grow(make, bootstrap(make), 5)
    wait_recorded(url, nodes[4])

    # The list follows a node that moves.
    nodes[3].stop()
    nodes[3].config["network.cluster_address"] = f"127.0.0.1:{next_port()}"
    nodes[3].start(wait=False)
    wait_recorded(url, nodes[3])
    wait_voters(nodes)
    wait_archived(nodes[0])

    for node in nodes:
        node.kill()
    start_empty(*nodes[:4])
    assert "add --lost 4." in refusal(nodes[0])
    start_empty(nodes[4])
    assert restore(nodes[1]).returncode == 0
    wait_voters(nodes)
    assert [length(node) for node in nodes] == [1] * 5


@pytest.mark.slow
def test_a_removed_member_is_not_awaited(make, url):
    nodes = grow(make, bootstrap(make), 4)
    wait_recorded(url, nodes[3])
    before = lists_in(url)
    nodes[0].cli("cluster", "remove", "3", "-d", nodes[0].dir)
    removed = nodes.pop()
    removed.stop()
    wait_for("a new list", lambda: not set(lists_in(url)) & set(before))
    with nodes[0].client() as client:
        client.ok("XADD", "order-17", "*", "event_name", "Shipped")
    wait_archived(nodes[0])
    nodes[2].kill()
    start_empty(*nodes[:2])
    # The address of the removed node serves another cluster by now.
    other = {"network.cluster_address": removed.config["network.cluster_address"], "cluster.secret": SECRET[::-1]}
    stranger = make(other | {"archive.url": ""}).start()
    stranger.cli("cluster", "add", "-d", stranger.dir)
    assert restore(nodes[0], "--lost", "2").returncode == 0
    nodes[2].kill()
    shutil.rmtree(nodes[2].dir)
    nodes[2].start(wait=False)
    wait_voters(nodes)
    assert length(nodes[2]) == 2


@pytest.mark.slow
def test_the_list_is_encrypted_rotated_verified_and_removed(make, url, tmp_path):
    key, old_keys = tmp_path / "key", tmp_path / "old_keys"
    key.write_text(ARCHIVE_KEY)
    old_keys.write_text("")
    keys = {"archive.key_file": key, "archive.old_keys_file": old_keys}
    first, second = nodes = grow(make, [make(keys).start()], 2, keys)
    wait_for("a list", lambda: lists_in(url))
    for node in nodes:
        node.stop()
    # A list is named NUMBER-KEYID-RANDOM, and the key id 0 means unencrypted.
    old_id = lists_in(url)[0].name.split("-")[1]
    assert old_id != "00000000" and not any(b"127.0.0.1" in path.read_bytes() for path in lists_in(url))

    key.write_text(ARCHIVE_KEY[::-1])
    old_keys.write_text(ARCHIVE_KEY)
    first.start()
    wait_for("the old key is unused", lambda: old_id not in first.cli("archive", "list").stdout, every=0.1)
    first.stop()
    old_keys.write_text("")
    (path,) = lists_in(url)
    assert "All is well" in first.cli("verify", str(url)).stdout

    path.write_bytes(path.read_bytes()[:-1] + bytes([path.read_bytes()[-1] ^ 1]))
    done = first.cli("verify", str(url), check=False)
    assert done.returncode == 1 and f"{path.name}: it is corrupt" in done.stdout
    first.start()
    wait_for("the repair", lambda: first.cli("verify", str(url), check=False).returncode == 0, every=0.1)

    start_empty(first, second)
    assert restore(first).returncode == 0
    wait_archived(first.wait_ready())
    # `archive remove` takes only a generation that has had no upload for an hour.
    for old in (url / "initial").rglob("*"):
        os.utime(old, (0, 0))
    first.cli("archive", "remove", "initial", "-d", first.dir)
    assert not (url / "initial").exists()
