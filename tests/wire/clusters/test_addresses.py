"""Nodes come back at other addresses, and find each other by whichever address one of them knows.

The fixture `machines` is a running single node with one event, in the stream order-17, and `machines.make` configures a
further node. A seed is an address in network.peers. "The list" is the membership list in each node's meta.json, which
must come to have the new addresses. `cluster add` lets other nodes join. "ok" in `cluster status` means that nothing is
wrong."""

import json
import shutil
from pathlib import Path

import pytest
from support.node import Node, wait_for


def report(node):
    return json.loads(node.cli("cluster", "status", "--json", "-d", node.dir, check=False).stdout or "{}")


def meta_of(node):
    return json.loads(Path(node.dir, "meta.json").read_text(encoding="utf-8"))


def listed(node):
    return [entry["address"] for entry in meta_of(node).get("nodes", [])]


def address_of(node):
    return node.config["network.cluster_address"]


def wait_united(nodes):
    """Waits until each node has a direct connection to each other one: a detour through a third node isn't "ok"."""

    def is_united(node):
        assert node.process.poll() is None, node.log_tail()
        said = report(node)
        return said.get("state") == "ok" and sum(each["alive"] for each in said["nodes"]) == len(nodes)

    for node in nodes:
        wait_for("all nodes are there", lambda node=node: is_united(node), every=0.1)


def wait_listed(nodes, addresses):
    for node in nodes:
        wait_for(f"the list has {addresses}", lambda node=node: listed(node) == addresses, every=0.05)


def grow(machines, count, **settings):
    machines.first.cli("cluster", "add", "-d", machines.first.dir)
    for index in range(1, count):
        address = f"127.0.0.1:{machines.next_port()}"
        machines.make(index, network_cluster_address=address, **settings).start(wait=False)
    wait_united(machines.nodes)
    return machines.nodes


def move(nodes: list[Node], addresses, peers):
    """Stops all these nodes, and then starts each at its new address."""
    for node in nodes:
        node.kill()
    for node, address in zip(nodes, addresses, strict=True):
        node.config |= {"network.cluster_address": address, "network.peers": peers}
        if peers:
            node.config["node.index"] = meta_of(node)["node"]["index"]
        else:
            node.config.pop("node.index", None)  # It is in the data directory.
        node.start(wait=False)


def born(machines, hosts):
    """Starts three nodes that bootstrap a cluster with a list, and a fourth that knows only node 0."""
    machines.first.kill()
    ports = [machines.next_port() for _ in hosts]
    peers = [f"{host}:{port}" for host, port in zip(hosts, ports, strict=True)]
    secret = {"cluster_secret_file": "", "cluster_secret": "x" * 16, "bucket_count": 1}
    nodes = [machines.make(index, network_peers=",".join(peers), network_cluster_address=f"127.0.0.1:{port}", **secret)
             for index, port in enumerate(ports)]
    nodes.append(machines.make(3, network_peers=peers[0], network_cluster_address=f"127.0.0.1:{machines.next_port()}",
                               **secret))
    for node in nodes:
        node.start(wait=False)
    wait_united(nodes)
    return nodes


def test_two_nodes_find_each_other_by_one_seed(machines):
    nodes = grow(machines, 2)
    addresses = [f"127.0.0.{2 + index}:{machines.next_port()}" for index in range(2)]
    move(nodes, addresses, addresses[0])
    wait_listed(nodes, addresses)


@pytest.mark.slow
def test_a_node_moves_before_any_other_has_joined(machines):
    first, = grow(machines, 1)
    machines.address = f"127.0.0.2:{machines.next_port()}"
    move([first], [machines.address], "")
    assert f"--peers {machines.address} " in first.wait_ready().cli("cluster", "add", "-d", first.dir).stdout
    nodes = grow(machines, 2)
    wait_listed(nodes, list(map(address_of, nodes)))


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 2])
def test_all_addresses_change_and_only_one_seed_answers(machines, seed):
    nodes = grow(machines, 4)
    addresses = [f"127.0.0.{2 + index}:{machines.next_port()}" for index in range(4)]
    nodes[0].config["cluster.secret_file"] = nodes[1].config["cluster.secret_file"]
    move(nodes, addresses, f"{address_of(nodes[1])},{addresses[seed]}")
    wait_united(nodes)
    wait_listed(nodes, addresses)
    with nodes[3].client() as client:
        assert client.ok("XADD", "order-17", "*", "event_name", "OrderPaid") == b"1-1"
    # `to_node` is the refusal of a connection that was meant for another node. The stale seed must cause none.
    assert not any("event=peer.refused" in node.log_text() and "reason=to_node" in node.log_text() for node in nodes)

    move(nodes, addresses, "")  # The list alone is enough from now on.
    wait_united(nodes)


@pytest.mark.slow
def test_nodes_swap_their_addresses(machines):
    nodes = grow(machines, 3)
    first, second, third = map(address_of, nodes)
    for addresses in [second, third, first], [second, first, third]:
        move(nodes, addresses, "")
        wait_united(nodes)
        wait_listed(nodes, addresses)


@pytest.mark.slow
def test_a_host_name_stays_in_the_list(machines):
    """Node 0 listens on every IP, so the list has the name by which node 1 has reached it."""
    port = machines.address.rpartition(":")[2]
    machines.first.stop()
    machines.first.config["network.cluster_address"] = f"0.0.0.0:{port}"
    machines.first.start()
    nodes = grow(machines, 3, network_peers=f"localhost:{port}")
    addresses = [f"127.0.0.1:{machines.next_port()}" for _ in nodes]
    move(nodes, addresses, addresses[0].replace("127.0.0.1", "localhost"))
    wait_united(nodes)
    wait_listed(nodes, [f"localhost:{port}", *addresses[1:]])


@pytest.mark.slow
def test_bootstrapped_nodes_announce_their_new_names(machines):
    nodes = born(machines, ["localhost"] * 3)
    ports = [machines.next_port() for _ in range(3)]
    names = [f"localhost:{port}" for port in ports]
    move(nodes[:3], [f"127.0.0.1:{port}" for port in ports], ",".join(names))
    wait_united(nodes)
    wait_listed(nodes, [*names, address_of(nodes[3])])


@pytest.mark.slow
def test_bootstrapped_nodes_move_and_keep_their_settings(machines):
    nodes = born(machines, ["127.0.0.1"] * 3)
    addresses = [f"127.0.0.{2 + index}:{machines.next_port()}" for index in range(3)]
    move(nodes[1:], addresses, nodes[1].config["network.peers"])
    wait_united(nodes)
    wait_listed(nodes, [address_of(nodes[0]), *addresses])


@pytest.mark.slow
def test_the_seed_has_joined_while_a_node_was_away(machines):
    nodes = grow(machines, 3)
    nodes[1].kill()
    machines.make(3).start(wait=False)
    wait_for("node 3 is listed", lambda: all(len(listed(node)) == 4 for node in (nodes[0], nodes[2]))
             and report(nodes[3]).get("nodes"), every=0.05)
    addresses = [f"127.0.0.{2 + index}:{machines.next_port()}" for index in range(4)]
    move(nodes, addresses, addresses[3])
    wait_united(nodes)
    wait_listed(nodes, addresses)


@pytest.mark.slow
def test_a_replacement_whose_seed_was_retired_says_what_to_do(machines):
    nodes = grow(machines, 4)
    nodes[1].cli("cluster", "remove", "0", "-d", nodes[1].dir)
    nodes[0].stop()
    nodes[2].kill()
    shutil.rmtree(nodes[2].dir)
    nodes[2].start(wait=False)
    wait_for("the advice", lambda: "the --peers that `sierradb cluster add` prints" in nodes[2].log_text())
    nodes[2].kill()
    advised = json.loads(nodes[1].cli("cluster", "add", "--json", "-d", nodes[1].dir).stdout)["peers"]
    nodes[2].config["network.peers"] = advised
    nodes[2].start(wait=False)
    wait_united(nodes[1:])
