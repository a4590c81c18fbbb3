"""Tests partial failures under load: a disk that hangs or is slow, one link of many that fails, and narrow links.

The cluster must serve all buckets again within RECOVERY_S, by moving leadership away from the disk or by a detour
through a third node, and its status must name the cause. On narrow links, a large event must cause no election and no
needless copies. `trial.expect` checks a result, and `trial.goal` compares a time with its limit.

A bucket is a Raft group with three replicas, KEYS[b] a partition key in bucket b, and `$all` the key with the events of
all buckets. The trial's clients write throughout, and `trial.finish` checks that no acknowledged event is lost, doubled
or moved. `trial.mine` and `trial.took` enter a scenario's own append and its reply into that history. `trial.gap` is a
bucket's longest time without an acknowledged append."""

import itertools
import os
import time

import hiredis
from checker import SECOND
from history import now
from nodes import BUCKETS, Cluster, wait_for
from scenario import busiest, led_by, scenario, wait_leaders
from scenarios_network import terms_of
from trial import Direct, Trial
from workload import KEYS

RECOVERY_S = 5.0
RATE_SHARE_MIN = 0.7
MEASURED_S = 6.0


def status_lines(trial: Trial, index: int) -> list[str]:
    report = trial.cluster.nodes[index].report()
    return report["problems"] + report["notes"]


def acked_in(trial: Trial, seconds: float) -> int:
    before = sum(trial.acked())
    trial.run_for(seconds)
    return sum(trial.acked()) - before


def lose_disk_speed(trial: Trial, label: str, sync_ms: int) -> None:
    cluster = trial.cluster
    wait_leaders(cluster)  # or they would be balanced meanwhile
    index = busiest(cluster)
    other = (index + 1) % cluster.count
    before, first_terms = acked_in(trial, MEASURED_S), terms_of(cluster)
    start = trial.fault(f"syncs of node {index} take {sync_ms} ms")
    cluster.nodes[index].disk.slow(sync_ms)
    trial.run_for(RECOVERY_S)
    wait_for("the handover", lambda: index not in cluster.leaders(other).values())
    terms, after = terms_of(cluster), acked_in(trial, MEASURED_S)
    named = [line for line in status_lines(trial, other) if f"node {index}" in line and "disk" in line]
    trial.expect(named, f"node {other} names the disk: {status_lines(trial, other)}")
    trial.expect(terms_of(cluster) == terms, f"leadership stays: {first_terms}, {terms}, {terms_of(cluster)}")
    end = trial.fault("fast again")
    cluster.nodes[index].disk.slow(0)
    cluster.wait_settled()
    trial.healed()
    trial.finish()
    gap = max(trial.gap(bucket, start, end) for bucket in range(BUCKETS))
    trial.say(f"{label}: longest write gap {gap:.2f} s, then {after / before:.2f} of the rate; status: {named}")
    trial.goal(f"{label}: appends to all buckets go on", gap, RECOVERY_S)
    # Goals are times, so the rates are compared as the seconds that 1,000 appends take.
    trial.goal(f"{label}: 1,000 appends at {RATE_SHARE_MIN} of their rate", 1000 * MEASURED_S / max(after, 1),
               1000 * MEASURED_S / before / RATE_SHARE_MIN)


@scenario(power=True)
def hung_disk(trial: Trial) -> None:
    """No sync ends for 15 s on the node that leads most: others lead, appends keep their rate, status names it"""
    lose_disk_speed(trial, "hung disk", 15000)


@scenario(power=True)
def crawling_disk(trial: Trial) -> None:
    """The same while each sync there takes 2 s"""
    lose_disk_speed(trial, "crawling disk", 2000)


def serve_all(trial: Trial, index: int) -> None:
    """Checks that the node names itself as the master, appends to each bucket and reads it, and reads $all."""
    with Direct(trial.cluster.nodes[index]) as direct:
        for bucket in range(BUCKETS):
            stream = f"cut{trial.own}"
            trial.took(direct.cmd("EAPPEND", stream, trial.mine(bucket, stream), "EXPECTED_VERSION", "empty",
                                  "PARTITION_KEY", KEYS[bucket]))
            version = direct.cmd("ESVER", stream, "PARTITION_KEY", KEYS[bucket])
            trial.expect(version == 0, f"node {index} reads bucket {bucket}: {version}")
        for command in ("XREVRANGE", "$all", "+", "-", "COUNT", 1), ("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "sierradb"):
            reply = direct.cmd(*command)
            trial.expect(reply and not isinstance(reply, hiredis.HiredisError), f"node {index}, {command}: {reply}")


def cut_links(trial: Trial, links: list[tuple[int, int]]) -> None:
    cluster, network, took = trial.cluster, trial.cluster.network, []
    for (a, b), cut in zip(links, itertools.cycle((network.cut, network.cut_both))):
        start = trial.fault(f"{cut.__name__} from {a} to {b}")
        cut(a, b)
        for index in range(cluster.count):
            serve_all(trial, index)
        took.append((now() - start) / SECOND)
        text = f"the link between node {min(a, b)} and node {max(a, b)} is down"
        for index in range(cluster.count):
            wait_for(f"node {index} names the link", lambda i=index, text=text: text in str(status_lines(trial, i)))
            serve_all(trial, index)
        trial.wait_progress("through a third node")
        network.heal()
        cluster.wait_settled()
    trial.healed()
    trial.finish()
    trial.say(f"{cluster.count} nodes: all served everything {', '.join(f'{s:.1f}' for s in took)} s after a cut")
    trial.goal("all serve everything after a cut", max(took), RECOVERY_S)


@scenario(network="namespaces")
def cut_link(trial: Trial) -> None:
    """Each link of three nodes fails in turn, one way or both: every node serves every bucket and $all"""
    cut_links(trial, [(0, 1), (1, 2), (2, 0)])


@scenario(network="namespaces", nodes=5)
def cut_link_of_five(trial: Trial) -> None:
    """The same among five nodes, between the leaders of two buckets and between others"""
    most = busiest(trial.cluster)
    others = sorted(set(range(5)) - {most}, key=lambda index: -len(led_by(trial.cluster, index)))
    cut_links(trial, [(most, others[0]), (others[3], most), (others[1], others[2]), (others[0], others[3])])


def bytes_by_link(cluster: Cluster) -> dict[tuple[int, int], int]:
    return {(node.index, to): peer["bytes_out"] for node in cluster.nodes
            for to, peer in enumerate(node.report()["nodes"]) if not peer["self"]}


def copies_since(cluster: Cluster, before: dict[tuple[int, int], int], size: int) -> list[tuple[int, int]]:
    """Returns (sender, receiver) for each copy of `size` bytes. Rounding leaves out the other clients' appends."""
    return [link for link, sent in bytes_by_link(cluster).items() for _ in range(round((sent - before[link]) / size))]


@scenario(network="namespaces", nodes=4, writers=1, readers=0, subscribers=0, probers=BUCKETS)
def large_event(trial: Trial) -> None:
    """An event of 8 MiB crosses links of 10 Mbit/s: it is appended and read on a node that has no replica"""
    cluster, bucket = trial.cluster, 0
    holders = {replica["node"] for replica in cluster.report()["buckets"][bucket]["replicas"]}
    [far] = [node for node in cluster.nodes if node.index not in holders]
    payload = os.urandom((8 << 20) - 1000)
    wait_leaders(cluster)  # or they would be balanced meanwhile
    cluster.network.narrow_between(10)
    terms, sent = terms_of(cluster), bytes_by_link(cluster)
    with Direct(far) as direct:
        begin = time.monotonic()
        reply = direct.cmd("EAPPEND", "large", trial.mine(bucket, "large", payload), "EXPECTED_VERSION", "empty",
                           "PARTITION_KEY", KEYS[bucket], "PAYLOAD", payload)
        trial.took(reply)
        stored = time.monotonic()
        event = direct.cmd("EGET", reply[b"event_id"])
        read = time.monotonic()
    trial.expect(isinstance(event, dict) and event[b"payload"] == payload, f"it is read: {str(event)[:200]}")
    cluster.wait_settled()
    trial.say(f"large event: appended in {stored - begin:.1f} s, read in {read - stored:.1f} s")
    copies = copies_since(cluster, sent, len(payload))
    replies = sum(to == far.index for _, to in copies)
    trial.expect(len(copies) - replies == 3, f"once to the leader and to each follower: {copies}")
    # The leader still feeds a follower. If its reply can't begin beside that, the read goes to another replica too.
    trial.expect(replies in (1, 2), f"to the reader at most twice: {copies}")
    sent = bytes_by_link(cluster)
    with Direct(far) as direct:
        direct.cmd("EGET", reply[b"event_id"])
    copies = copies_since(cluster, sent, len(payload))
    trial.expect(len(copies) == 1, f"once to the reader, when the links are free: {copies}")
    trial.expect(terms_of(cluster) == terms, "no election")
    cluster.network.heal()
    trial.healed()
    trial.finish()
