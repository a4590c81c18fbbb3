"""Tests placement by availability zones, under load. Node i is in zone i % 3.

Once all nodes have a zone, and no sooner, each bucket must get one replica in each zone. Leaders must move to
cluster.leader_zone, remote reads must stay in the reader's zone, and appends must go on when any one zone fails.

A bucket is a Raft group with three replicas. There are 4 unless a scenario says otherwise, and partition p lies in
bucket p modulo their number. The trial's clients write to the first ACTIVE partitions. `trial.finish` checks that no
acknowledged event is lost, doubled or moved, and RETRIED are the errors that allow a retry. `trial.goal` compares a
time with its limit."""

import os
import time
from collections import Counter

from nodes import PARTITIONS, Cluster, ClusterNode, replicas_of, wait_for
from scenario import scenario, wait_leaders
from scenarios_grow import RETRIED, Joiner, Report, command, wait_placed
from support import ids
from support.timing import DEADLINE_S
from trial import Direct, Trial
from workload import ACTIVE

ZONES = ["eu-1a", "eu-1b", "eu-1c"]
SPREAD_S, BALANCE_S, FAILOVER_S = 60.0, 90.0, 5.0
LOAD = {"writers": 8, "readers": 2, "subscribers": 2, "probers": 4}
READ_EVENTS, READ_EVENT_BYTES, READ_ROUNDS = 16, 65536, 20
NEAR_SHARE_MIN = 0.9


def zone_of(index: int) -> str:
    return ZONES[index % len(ZONES)]


def key_of(partition: int) -> str:
    return str(ids.key_for_partition(partition, PARTITIONS))


def report_of(node: ClusterNode) -> Report:
    return wait_for(f"a report of node {node.index}", node.report)


def holdings(report: Report) -> set[tuple[int, int]]:
    """(bucket, node) of all replicas."""
    return {(replica["bucket"], replica["node"]) for replica in replicas_of(report)}


def wait_zones(cluster: Cluster, count: int) -> None:
    """Waits until all nodes know the zones of the first `count` nodes, and of no others."""
    wanted = [zone_of(node.index) if node.index < count else "" for node in cluster.nodes]

    def known() -> bool:
        return all([each["zone"] for each in report_of(node)["nodes"]] == wanted for node in cluster.nodes)

    wait_for(f"the zones of {count} nodes are known", known, every=0.1)


def wait_spread(trial: Trial) -> Report:
    """Waits for the placement, and checks that each bucket has a voter in each zone, and no other replica."""
    cluster = trial.cluster
    wait_zones(cluster, len(cluster.nodes))
    wait_placed(cluster, *range(len(cluster.nodes)))
    report = report_of(cluster.nodes[0])
    spread = [sorted(zone_of(replica["node"]) for replica in bucket["replicas"]) for bucket in report["buckets"]]
    trial.expect(all(zones == ZONES for zones in spread), f"each bucket is in three zones: {spread}")
    trial.expect(not any("zone" in note for note in report["notes"]), f"no note on zones is left: {report['notes']}")
    return report


def timed(trial: Trial, what: str, begin: float, seconds_max: float) -> None:
    trial.goal(what, time.monotonic() - begin, seconds_max)


def restart(trial: Trial, node: ClusterNode, keys: dict[str, str]) -> None:
    trial.fault(f"node {node.index} restarted with {keys}")
    node.stop()
    node.config |= keys
    node.start(wait=True)
    trial.cluster.wait_settled()


def count_moves(cluster: Cluster) -> int:
    """Returns how often a node has logged that it gets a new replica."""
    return sum(node.log_text().count("event=copy.comes") for node in cluster.nodes)


@scenario(nodes=7, **LOAD)
def zones_rolling(trial: Trial) -> None:
    """Seven nodes get zones one by one: nothing moves before the last, and then the leaders' zone leads"""
    cluster, nodes = trial.cluster, trial.cluster.nodes
    born, moves = holdings(report_of(nodes[0])), count_moves(cluster)
    for node in nodes:
        trial.expect(holdings(report_of(nodes[0])) == born, f"no replica is to move before node {node.index}")
        trial.expect(count_moves(cluster) == moves, f"no replica has moved before node {node.index}")
        if node is nodes[-1]:
            text = nodes[0].cli("cluster", "status", "-d", nodes[0].dir).stdout
            trial.expect("note: node 6 has no zone" in text, f"the status names the last one: {text}")
        begin = time.monotonic()
        restart(trial, node, {"node.zone": zone_of(node.index), "cluster.leader_zone": ZONES[1]})
        wait_zones(cluster, node.index + 1)
    spread = holdings(wait_spread(trial))
    timed(trial, f"{len(spread - born)} replicas have moved", begin, SPREAD_S)
    leads = wait_leaders(cluster)
    timed(trial, f"nodes lead {dict(leads)}", begin, BALANCE_S)
    trial.expect(leads == {1: 2, 4: 2}, f"the two nodes of {ZONES[1]} lead 2 buckets each: {leads}")

    moves = count_moves(cluster)
    restart(trial, nodes[1], {"node.zone": "", "cluster.leader_zone": ""})
    trial.wait_progress("after a restart without the keys")
    trial.expect(holdings(wait_spread(trial)) == spread and count_moves(cluster) == moves, "it moves nothing")
    trial.expect(wait_leaders(cluster) == leads, "and the same nodes lead")
    trial.healed()
    trial.finish()
    trial.expect(set(trial.refusals()) <= RETRIED, f"clients were told {trial.refusals()}")


def give_zones(trial: Trial) -> None:
    for node in trial.cluster.nodes:
        node.config["node.zone"] = zone_of(node.index)


def append(direct: Direct, partition: int, payload: bytes = b"") -> None:
    """Appends until the event is stored. The partition is not one of the load's."""
    words = "EAPPEND", f"zones-{partition}", "Tried", "PARTITION_KEY", key_of(partition), "PAYLOAD", payload
    wait_for(f"an append to partition {partition}", lambda: isinstance(direct.cmd(*words), dict))


def read_remotely(trial: Trial, report: Report) -> None:
    """Node 0 reads the buckets that it doesn't hold. Node 3, the other one of its zone, has them."""
    reader, held = trial.cluster.nodes[0], holdings(report)
    partitions = [ACTIVE + bucket["bucket"] for bucket in report["buckets"] if (bucket["bucket"], 0) not in held]
    with Direct(reader) as direct:

        def received() -> Counter[str]:
            by_zone: Counter[str] = Counter()
            for node in direct.cmd("ECLUSTER", "NODES"):
                by_zone[node[b"zone"].decode()] += 0 if node[b"self"] else node[b"bytes_in"]
            return by_zone

        for partition in partitions * READ_EVENTS:
            append(direct, partition, os.urandom(READ_EVENT_BYTES))
        before = received()
        for partition in partitions * READ_ROUNDS:
            events = direct.cmd("EPSCAN", str(partition), "-", "+")[b"events"]
            trial.expect(len(events) >= READ_EVENTS, f"partition {partition} has {len(events)} events")
        came = received() - before
    share = came[ZONES[0]] / came.total()
    trial.say(f"remote reads: {share:.1%} of {came.total() >> 20} MiB came from the reader's zone")
    trial.expect(share > NEAR_SHARE_MIN, f"reads stay in the zone: {came}")


def lose_zone(trial: Trial, zone: str) -> None:
    cluster = trial.cluster
    lost = [node for node in cluster.nodes if zone_of(node.index) == zone]
    with Direct(next(node for node in cluster.nodes if node not in lost)) as direct:
        trial.fault(f"zone {zone} killed")
        begin = time.monotonic()
        for node in lost:
            node.kill()
        for partition in range(ACTIVE, PARTITIONS):
            append(direct, partition)
        trial.wait_partitions()
    timed(trial, f"without {zone}, all {PARTITIONS} partitions took appends", begin, FAILOVER_S)
    for node in lost:
        node.start()
    cluster.wait_settled()


def add_seventh(trial: Trial, before: Report) -> None:
    cluster, node = trial.cluster, Joiner(trial.cluster, 6)
    try:
        trial.expect(node.start().process.wait(DEADLINE_S) == 1, "a node without a zone is refused")
    finally:
        node.kill()
    trial.expect("set node.zone" in node.log_tail(3), f"and is told why: {node.log_tail(3)}")
    trial.expect("-i 6" in command(cluster.nodes[0], "add").stdout, "its index is still free")
    node.config["node.zone"] = zone_of(node.index)
    moves = count_moves(cluster)
    cluster.nodes.append(node.start())
    moved, moves = holdings(wait_spread(trial)) - holdings(before), count_moves(cluster) - moves
    trial.say(f"a seventh node moved {moves} replicas")
    trial.expect(0 < len(moved) == moves <= 3, f"a seventh node moves 3 replicas at most: {moved}, {moves} moves")


@scenario(nodes=6, prepare=give_zones, config={"bucket.count": 8}, **LOAD)
def zones_lost(trial: Trial) -> None:
    """Six nodes born with zones are even, read in their zone, survive the loss of each zone, and take a seventh"""
    begin = time.monotonic() - report_of(trial.cluster.nodes[0])["nodes"][0]["since_ms"] / 1000
    report = wait_spread(trial)
    holds, leads = Counter(node for _, node in holdings(report)), wait_leaders(trial.cluster)
    timed(trial, f"nodes hold {sorted(holds.values())} and lead {sorted(leads.values())}", begin, BALANCE_S)
    trial.expect(all(holds[node] == 4 and leads[node] in (1, 2) for node in range(6)), "4 each, and 1 or 2")
    read_remotely(trial, report)
    for zone in ZONES:
        lose_zone(trial, zone)
    add_seventh(trial, report)
    trial.healed()
    trial.finish()
