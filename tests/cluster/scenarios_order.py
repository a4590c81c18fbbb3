"""Tests the order of all events while processes fail, clocks are wrong, or a bucket has no leader.

An event's position is its number in that order, and about the time of its append in nanoseconds. The first scenario
uses the clients and checks of ordered_load.py. The nodes take their time from the majority of their clocks.

That scenario's `shake` injects the faults, and `load.finish` checks that all nodes and readers have one order, which
agrees with the acknowledgements. A bucket is a Raft group. An ordered read merges all buckets, so it can return an
event only when no bucket can store an earlier one. ESUB on `$ce-probe`, the streams `probe-*`, is such a read, but
EPSUB, which follows each partition by itself, is not. `trial.finish` checks the history of the trial's own clients."""

import itertools
import random
import re
import time

from nodes import BUCKETS, ClusterNode, wait_for
from ordered_load import RESTLESS, OrderedLoad, shake
from scenario import scenario
from support import ids
from support.ordered import id_of, of_entries, pushed
from support.resp import Client, Error
from trial import Trial

# A Trial's own clients, which run beside the ordered load.
LIGHT = {"writers": 4, "readers": 1, "subscribers": 1, "probers": 0}


def append_to(client: Client, bucket: int, name: str = "Probed") -> int:
    """Returns the event's position. The partition is one that a Trial's workload leaves alone."""
    key = ids.key_for_partition(32 - BUCKETS + bucket)
    return int(client.ok("EAPPEND", f"probe-{bucket}", name, "PARTITION_KEY", key)["position"])


def metric(node: ClusterNode, name: str) -> float:
    """Returns the value of a metric that has no labels."""
    return float(re.findall(rf"^sierradb_{name} (\S+)$", node.cli("metrics", "-d", node.dir).stdout, re.MULTILINE)[0])


@scenario(clocks=True, config=RESTLESS, **LIGHT)
def order_faults(trial: Trial) -> None:
    """One order for all readers, while each kind of process is killed or paused and clocks jump by a year"""
    with OrderedLoad(trial.cluster.nodes, trial.seed) as load:
        trial.say(shake(trial.cluster, load, trial.rounds(6, 200), trial.seed))
        trial.say(load.finish(trial.result))
    trial.healed()
    trial.finish()


def set_wrong_clocks(trial: Trial) -> None:
    """Sets the clocks before the nodes start."""
    for node, offset in zip(trial.cluster.nodes, ("+0", "+1y", "-3"), strict=True):
        node.clock.set(offset)


@scenario(clocks=True, prepare=set_wrong_clocks, **LIGHT)
def order_clocks(trial: Trial) -> None:
    """Clocks at 0, +1 year and -3 s: positions tell the true time, and causes come first across nodes"""
    nodes, chance, count = trial.cluster.nodes, random.Random(trial.seed), trial.rounds(600, 5000)
    clients = [node.client() for node in nodes]
    positions, off_s = [], 0.0
    for client in itertools.islice(itertools.cycle(clients), count):
        begun = time.time()
        positions.append(append_to(client, chance.randrange(BUCKETS)))
        off_s = max(off_s, begun - positions[-1] / 1e9, positions[-1] / 1e9 - time.time())
    for client in clients:
        client.close()
    # Each append was acknowledged before the next was sent to another node, which orders them only as well as the nodes
    # agree on the time.
    behind = sum(cause > effect for cause, effect in itertools.pairwise(positions))
    trial.say(f"positions are at most {off_s * 1000:.1f} ms off; {behind} of {count} causes are behind their effects")
    trial.expect(off_s < 1, "positions are within 1 s of the true time")
    trial.expect(behind < count / 100, "under 1 % of the causes are behind their effects")
    for node in nodes:
        text = node.cli("cluster", "status", "-d", node.dir).stdout
        notes = re.findall(r"^note: the clock of node (\d) is \S+ (ahead|behind)", text, re.MULTILINE)
        trial.expect(notes == [("1", "ahead"), ("2", "behind")] and "nothing is wrong" in text, text)
        trial.expect(metric(node, "position_ahead_seconds") < 1, "positions aren't ahead")
    nodes[2].clock.set("+1y")
    with nodes[0].client() as client:
        wait_for("a majority moves the time", lambda: append_to(client, 0) / 1e9 > time.time() + 300 * 86400)
    nodes[2].clock.set("+0")
    wait_for("the alert's metric", lambda: metric(nodes[0], "position_ahead_seconds") > 300 * 86400, every=0.2)
    trial.healed()
    trial.finish()


@scenario(config={"network.request_timeout_ms": 3000}, **LIGHT)
def order_leaderless(trial: Trial) -> None:
    """A bucket without a leader: appends to others go on, and ordered readers wait or fail, but never end short"""
    here, *others = trial.cluster.nodes
    with here.client() as client, here.client() as live, here.client() as unordered:
        early = [append_to(client, bucket) for bucket in range(BUCKETS)]
        client.ok("EPOSITION")
        live.ok("ESUB", "$ce-probe", "FROM", 0)
        trial.expect([one.position for one in pushed(live, BUCKETS)] == early, "the subscriber has all so far")
        unordered.ok("EPSUB", "*", "EVENT", 1, "Late")
        trial.fault("two replicas of bucket 0 stand still")
        resumes = [node.pause(which) for node in others for which in (0, "supervisor")]  # it would replace them
        # Beyond what bucket 0 may have stored or promised.
        stuck_ns = time.time_ns() + 10**9
        wait_for("a late position", lambda: append_to(client, 1) > stuck_ns, every=0.05)
        late = append_to(client, 1, "Late")
        trial.expect(unordered.messages(1)[0][2]["event_name"] == b"Late", "EPSUB goes on")
        # As for any read, the replica first waits a while for a leader.
        page = ("XRANGE", "$ce-probe", "-", "+", "COUNT", BUCKETS)
        known = of_entries(wait_for("a page", lambda: not isinstance(got := client.cmd(*page), Error) and got))
        trial.expect([one.position for one in known] == early, f"a page that can be filled: {known}")
        for words in ("XRANGE", "$ce-probe", id_of(late), "+"), ("EPOSITION",):
            reply = client.cmd(*words)
            trial.expect(isinstance(reply, Error) and "bucket 0" in reply.text, f"{words}: {reply!r}")
        wait_for("the alert's metric", lambda: metric(here, "order_lag_seconds") > 1, every=0.2)
        for resume in resumes:
            resume()
        trial.cluster.wait_settled()
        rest = [one.position for one in of_entries(client.ok("XRANGE", "$ce-probe", "(" + id_of(early[-1]), "+"))]
        trial.expect(rest[-1] == late, "the end can be read again")
        trial.expect([one.position for one in pushed(live, len(rest))] == rest, "the subscriber has missed nothing")
    trial.healed()
    trial.finish()
