"""Tests ELEADER, which tells clients the node that leads each bucket (docs/guides/connecting.md), and that a command at
one node wakes a consumer that is blocked at another. `node` is a single node with 32 partitions in 4 buckets, and
`cluster` is three running nodes.

A bucket is one replicated log, and partition N lies in bucket N % 4. A stream's partition follows from the text in
braces in its name, or else from the whole name. A UUID in braces before the name sets it directly."""

from collections.abc import Callable
from pathlib import Path

import pytest
from shared.metrics import blocked_clients
from shared.users import Users
from support import ids
from support.cluster import BUCKETS, Cluster
from support.groups import Group, entries_of
from support.node import Node, wait_for
from support.resp import Client, Error, as_dict


@pytest.mark.parametrize("protocol", [2, 3])
def test_a_single_node_leads_all_buckets(node: Node, protocol: int) -> None:
    with Client(node.port, protocol) as client:
        table = as_dict(client.ok("ELEADER"))
        here = {"node": 0, "host": b"127.0.0.1", "port": node.port}
        assert table["partitions"] == 32 and table["node"] == 0 and len(table["boots"]) == 1
        assert list(map(as_dict, table["leaders"])) == [{"bucket": bucket, **here} for bucket in range(BUCKETS)]
        for key, partition in ((ids.stream_in_partition("order", 13), 13), ("$partition-6", 6),
                               ("invoice-{%s}" % ids.stream_in_partition("order", 7), 7),
                               ("{%s}order" % ids.key_for_partition(30), 30)):
            assert as_dict(client.ok("ELEADER", key)) == {"bucket": partition % BUCKETS, **here}


@pytest.mark.parametrize("words", [["$all"], ["$ce-order"], ["$partition-99"], [""], ["a", "b"], ["x" * 1000]])
def test_what_has_no_leader_is_refused(client: Client, words: list[str]) -> None:
    reply = client.cmd("ELEADER", *words)
    assert isinstance(reply, Error) and reply.code == "INVALIDARG", reply


@pytest.mark.slow
def test_ordinary_users_may_ask(start: Callable[..., Node], tmp_path: Path) -> None:
    users = Users(start, tmp_path, "user shop on >0123456789abcdefgh ~order-* +@all -@admin -@dangerous\n"
                                   "user reports on >0123456789abcdefgh %R~order-* +@read +@connection\n")
    for user in "shop", "reports":
        with users.client(user, "0123456789abcdefgh") as client:
            assert as_dict(client.ok("ELEADER", "order-1"))["port"] == users.node.port
            assert isinstance(client.cmd("ECLUSTER"), Error)


def ports_of_leaders(node: Node) -> list[int | None]:
    with node.client() as client:
        return [as_dict(leader)["port"] for leader in as_dict(client.ok("ELEADER"))["leaders"]]


@pytest.mark.slow
def test_every_node_names_the_leaders_and_follows_a_failover(cluster: Cluster) -> None:
    def agree(nodes: list[Node], asked: int) -> bool:
        leaders = cluster.leaders(asked)
        ports = [cluster.nodes[leaders[bucket]].port if leaders[bucket] is not None else 0 for bucket in range(BUCKETS)]
        return all(ports_of_leaders(node) == ports for node in nodes)

    wait_for("all nodes name the leaders", lambda: agree(cluster.nodes, 0))
    gone = cluster.nodes[cluster.leaders(0)[0]]
    others = [node for node in cluster.nodes if node is not gone]
    gone.stop()
    wait_for("the others name the new ones", lambda: all(
        port in {other.port for other in others} for node in others for port in ports_of_leaders(node)))
    gone.start(wait=False)
    cluster.wait_ok()


@pytest.mark.slow
@pytest.mark.parametrize("cause", ["append", "XNACK", "XACK", "SETID"])
def test_another_nodes_command_wakes_a_consumer(cluster: Cluster, name: str, cause: str) -> None:
    """The consumer's BLOCK ends before its node would poll the leader, so only a wake-up can deliver the event. The
    group on `$ce-NAME` reads the streams `NAME-...`, and holds an event back until the one before it in its stream is
    acknowledged."""
    with cluster.nodes[0].client() as here, cluster.nodes[1].client() as there:
        group = Group(here, f"$ce-{name}", name)
        wait_for("all nodes know groups",
                 lambda: not isinstance(here.cmd("XGROUP", "CREATE", group.key, name, 0), Error))
        here.ok("XADD", f"{name}-1", "*", "n", "first")
        [(held, _)] = group.read("busy")
        if cause == "XACK":
            here.ok("XADD", f"{name}-1", "*", "n", "second")
        there.send(*group.reading("idle", "BLOCK", 50000))
        wait_for("it is blocked", lambda: blocked_clients(cluster.nodes[1]) == 1)
        here.ok(*{"append": ("XADD", f"{name}-2", "*", "n", "second"),
                  "XNACK": ("XNACK", group.key, name, "FAIL", "IDS", 1, held),
                  "XACK": ("XACK", group.key, name, held),
                  "SETID": ("XGROUP", "SETID", group.key, name, 0)}[cause])
        [(_, fields)] = entries_of(there.reply())
        assert fields["n"] == (b"second" if cause in {"append", "XACK"} else b"first")
        assert group.pending("idle")[0].deliveries == (2 if cause == "XNACK" else 1)
