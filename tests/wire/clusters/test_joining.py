"""Tests that a node which has already run alone, as it does after installing the package, can still become part of a
cluster. That works if its store was never written to. A store with any data, even lost or corrupt data, is refused and
stays untouched."""

import json
import os
from pathlib import Path

import pytest
from support.certificate import Certificate, Secure
from support.node import StartError, wait_for
from support.resp import Error

SECRET = {"cluster.secret": "x" * 16}


def files(node):
    return {path: path.read_bytes() for path in Path(node.dir).rglob("*") if path.name in ("data.evts", "meta.json")}


def as_member(next_port, index, peers):
    return SECRET | {"node.index": index, "network.peers": peers, "network.cluster_address": f"127.0.0.1:{next_port()}"}


@pytest.mark.slow
def test_it_joins_with_the_users_and_the_certificate(start, next_port, tmp_path):
    """`cluster add` lists the settings that aren't replicated, which the new node must be given too. The file
    `figures`, the console's history of metrics, doesn't count as data."""
    users, certificate, address = tmp_path / "users", Certificate(tmp_path / "tls"), f"127.0.0.1:{next_port()}"
    users.write_text("user shop on >secret ~order-* +@all\nuser default off\n")
    users.chmod(0o600)
    shared = certificate.config | {"network.users_file": str(users), "deletion.streams": "order-*", "node.zone": "a"}
    first = start(shared | SECRET | {"network.cluster_address": address, "bucket.count": 2}, wait=False)
    wait_for("it is ready", lambda: "node.ready" in first.log_text())
    first.cli("run", "-d", first.dir, "EAPPEND", "order-17", "Placed")
    printed = first.cli("cluster", "add", "-d", first.dir).stdout
    assert all(f"\n  {key}\n" in printed for key in shared), printed
    assert sorted(json.loads(first.cli("cluster", "add", "--json", "-d", first.dir).stdout)["shared_settings"]) == \
        sorted(shared)

    new = start({"http.address": f"127.0.0.1:{next_port()}"})
    wait_for("the console keeps its metrics", lambda: os.path.exists(os.path.join(new.dir, "figures")))
    new.stop()
    new.config = shared | as_member(next_port, 1, address)
    before = files(new)
    new.cli("--check-config", "-d", new.dir)  # as the service does
    assert files(new) == before
    new.start(wait=False)
    wait_for("it has joined", lambda: new.log_text().count("node.ready") == 2)
    with Secure(new, certificate) as client:
        assert client.cmd("XLEN", "order-17").text.startswith("NOAUTH")
        client.ok("AUTH", "shop", "secret")
        assert client.ok("XLEN", "order-17") == 1
        assert isinstance(client.cmd("XLEN", "customer-7"), Error)


@pytest.mark.slow
def test_such_nodes_bootstrap_a_cluster_also_after_an_interruption(start, next_port):
    nodes, addresses = [start(), start()], [f"127.0.0.1:{next_port()}" for _ in range(2)]
    for index, node in enumerate(nodes):
        node.stop()
        node.config = SECRET | {"node.index": index, "network.peers": ",".join(addresses),
                                "network.cluster_address": addresses[index]}
    # Node 1 looks as if it had crashed while it cleared its directory: no log is recorded, and one is gone.
    meta = Path(nodes[1].dir, "meta.json")
    meta.write_text(json.dumps(json.loads(meta.read_text()) | {"logs": []}))
    os.remove(nodes[1].segments()[2][0])
    for node in nodes:
        node.start(wait=False)
    wait_for("a cluster", lambda: "nothing is wrong" in
             nodes[0].cli("cluster", "status", "-d", nodes[0].dir, check=False).stdout, every=0.1)


@pytest.mark.parametrize("command", [["EAPPEND", "order-17", "Placed"],
                                     ["XGROUP", "CREATE", "order-17", "mail", "$", "MKSTREAM"], "lost", "corrupt"])
def test_data_is_never_cleared(start, next_port, command):
    node = start({"bucket.count": 1})
    with node.client() as client:
        client.ok(*(command if isinstance(command, list) else ["EAPPEND", "order-17", "Placed"]))
    node.stop()
    [log] = node.segments()[0]
    if command == "lost":
        os.remove(log)
    elif command == "corrupt":
        Path(log).write_bytes(Path(log).read_bytes().replace(b"order-17", b"order-18"))
    before = files(node)
    for peers in "127.0.0.1:1", "127.0.0.1:1,127.0.0.1:2":  # it would join, or be one of the first two
        node.config = as_member(next_port, 1, peers)
        assert "has the data of a single node" in node.cli("--check-config", "-d", node.dir, check=False).stderr
        with pytest.raises(StartError, match="To give it up, empty the directory"):
            node.start()
    assert files(node) == before
