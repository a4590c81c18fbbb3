"""Tests transactions over several partition keys, which are two-phase commits.

A bank (bank_load.py) transfers money while processes fail, and bank_checker.py judges its history and restores of its
backups. A hold is the lock that a prepared transaction has on its keys; holds must end soon after a fault. The deciding
bucket is the one that stores a transaction's commit record. While that has no quorum, the hold must be visible to
clients and operators, and its return must settle the transaction atomically.

A bucket is a Raft group, and partition p lies in bucket p % BUCKETS. A position is an event's number in the order of
all events. `shake` kills and pauses processes, and calls the bank's `wait_progress` after each fault. The checker
proves the transfers atomic and serializable, and each restore a prefix of them. `trial.finish` checks the history of
the trial's own clients, and `trial.goal` compares a time with its limit."""

import json
import os
import random
import re
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import bank_load
from bank_checker import Checker, History, Restored
from bank_load import BankLoad, holds, scan
from nodes import BUCKETS, PARTITIONS, ClusterNode, wait_for
from ordered_load import RESTLESS, shake
from scenario import scenario
from support import ids
from support.node import Node
from support.resp import Client, Closed, Error
from trial import Trial

HOLD_S_MAX = 5.0  # from when all buckets have leaders
RETURN_S_MAX = 3.0  # from when the deciding bucket's processes go on
ALERT_S = 10  # of TransactionHeld
# A Trial's own clients, which run beside the bank.
LIGHT = {"writers": 2, "readers": 1, "subscribers": 1, "probers": 0}
BANK = {"clocks": True, "config": RESTLESS | bank_load.CONFIG | {"segment.size_bytes": 262144}, **LIGHT}
DECIDING = BUCKETS - 1


class InspectedBank(BankLoad):
    """A bank that is backed up, or has its holds timed, right after some faults, while their holds are open."""

    def __init__(self, trial: Trial) -> None:
        super().__init__(trial.cluster.nodes, trial.seed)
        self.folder = os.path.join(trial.base, "backups")
        self.chance, self.faults = random.Random(trial.seed), 0
        self.backups: list[dict[str, Any]] = []
        self.holds_s: list[float] = []

    def wait_progress(self, when: str) -> None:
        """Runs after each fault. Most faults follow each other without a wait for holds, so that they hit the
        recovery."""
        self.faults += 1
        if self.faults % 5 == 1:
            self.time_holds()
        # These numbers are arbitrary. The higher ones are reached only in a long run.
        elif self.faults in (2, 9, 15, 100, 303, 500):
            self.backups.append(wait_for("a backup", self.back_up, every=0.2))
        super().wait_progress(when)

    def time_holds(self) -> None:
        """Times the end of the holds that exist when all buckets have leaders."""
        node = self.chance.choice(self.nodes)

        def listed() -> list[set[bytes]]:
            try:
                with node.client() as client:
                    return [] if (found := holds(client)) is None else [found]
            except (OSError, Closed):
                return []

        [first] = wait_for("all buckets have leaders", listed, every=0.05)
        begun = time.monotonic()
        wait_for(f"the end of the holds {first}", lambda: any(not first & now for now in listed()), every=0.05)
        self.holds_s.append(time.monotonic() - begun)

    def back_up(self) -> dict[str, Any] | None:
        """Makes a backup at a random node. Returns None while that isn't ready for it."""
        node = self.chance.choice(self.nodes)
        done = node.cli("backup", self.folder, "-d", node.dir, "--json", "--rate", "0", check=False)
        made = json.loads(done.stdout) if done.returncode == 0 else {}
        return made if made.get("position") else None


def restore_all(trial: Trial, backups: list[dict[str, Any]], history: History) -> Iterator[Restored]:
    """Restores each backup as it is, and the last one up to just before and at the commit of a transfer."""
    last = backups[-1]
    transfers = [one for one in history.events if one.transaction_events > 1 and one.position <= int(last["position"])]
    name = random.Random(trial.seed).choice(transfers).name
    commit = next(one.position for one in transfers if one.name == name)
    cuts = [(int(made["position"]), [made["path"]]) for made in backups]
    cuts += [(until, [last["path"], "--until", str(until)]) for until in (commit - 1, commit)]
    for number, (until, words) in enumerate(cuts):
        folder = os.path.join(trial.base, f"restored-{number}")
        with Node(folder, trial.cluster.nodes[0].port, build=trial.cluster.build, wait=None) as node:
            node.cli("restore", *words, "-d", node.dir)
            with node.start().client() as client:
                wait_for("the restored holds are settled", lambda it=client: holds(it) == set(), every=0.1)
                yield Restored(until, list(scan(client, "$all")))


def run_bank(trial: Trial) -> None:
    """Runs the bank under faults, and judges it and its backups."""
    with InspectedBank(trial) as bank:
        trial.say(shake(trial.cluster, bank, trial.rounds(6, 200), trial.seed))
        bank.time_holds()
        history = bank.finish()
    trial.say(bank.summary())
    trial.goal(f"holds end after all buckets have leaders, {len(bank.holds_s)} times", max(bank.holds_s), HOLD_S_MAX)
    trial.healed()
    trial.finish()
    history.restored = list(restore_all(trial, bank.backups, history))
    violations = list(Checker(history).violations())
    trial.expect(not violations, f"{len(violations)} violations: {violations[:5]}")


@scenario(**BANK)
def bank_faults(trial: Trial) -> None:
    """Transfers are atomic and serializable, while each kind of process is killed or paused and clocks jump"""
    run_bank(trial)


@scenario(nodes=1, **BANK)
def bank_single(trial: Trial) -> None:
    """The same bank on a single node"""
    run_bank(trial)


def transfer(*streams: str) -> list[tuple[str, ...]]:
    """Returns the commands of a transaction that appends to these streams."""
    return [("MULTI",), *(("XADD", stream, "*", "event_name", "Moved") for stream in streams), ("EXEC",)]


def oldest_hold_s(node: ClusterNode) -> float:
    """Returns bucket 0's value of the metric behind the alert TransactionHeld."""
    text = node.cli("metrics", "-d", node.dir).stdout
    return float(re.findall(r'^sierradb_oldest_hold_seconds\{bucket="0"\} (\S+)$', text, re.MULTILINE)[0])


@contextmanager
def without_quorum(trial: Trial, nodes: list[ClusterNode]) -> Iterator[None]:
    """The deciding bucket stands still on these nodes. So do their supervisors, which would restart it."""
    trial.fault(f"two replicas of bucket {DECIDING} stand still")
    with ExitStack() as stack:
        for node in nodes:
            stack.callback(node.pause("supervisor"))
        for node in nodes:
            stack.callback(node.pause(DECIDING))
        yield


def check_held(trial: Trial, here: ClusterNode, client: Client, streams: list[str]) -> None:
    """Checks what clients and operators see while a transfer from the first stream to the last is undecided."""
    source, free, target = streams
    [hold] = map(json.loads, here.cli("transactions", "--json", "-d", here.dir).stdout.splitlines())
    listed = hold["bucket"], hold["deciding_bucket"], hold["streams"]
    trial.expect(listed == (0, DECIDING, [source]), f"the list has the hold: {hold}")
    for commands in [("XADD", source, "*", "event_name", "Waited")], [("XLEN", source)], transfer(source, free):
        reply = client.pipeline(commands)[-1]
        text = reply.text if isinstance(reply, Error) else repr(reply)
        named = text.startswith("TRYAGAIN ") and hold["transaction_id"] in text and f"bucket {DECIDING}" in text
        trial.expect(named, f"{commands} is told the transaction and its bucket: {text}")
    reply = client.pipeline(transfer(free, target))[-1]
    trial.expect(isinstance(reply, Error) and reply.code != "TIMEOUT", f"a later transfer is refused: {reply!r}")
    # An id is VERSION-1. The first transfer has stored version 0, so this must be version 1.
    reply = client.cmd("XADD", free, "*", "event_name", "Passed")
    trial.expect(reply == b"1-1", f"that one has stored nothing and holds nothing: {reply!r}")
    wait_for("the alert's metric", lambda: oldest_hold_s(here) > ALERT_S, every=0.2)
    status = here.cli("cluster", "status", "-d", here.dir, check=False).stdout
    trial.expect("bucket 0: a transaction has held keys" in status, f"the status reports it:\n{status}")


def lose_quorum(trial: Trial, here: ClusterNode, prefix: str) -> bool:
    """Takes the deciding bucket's quorum away during a transfer, and checks the hold and its end.

    Returns False if the node had noticed the loss before it sent the commit, so that nothing was held."""
    # The first two streams lie in bucket 0, and the third in the last bucket, which decides.
    streams = [ids.stream_in_partition(prefix, PARTITIONS - back) for back in (BUCKETS, 2 * BUCKETS, 1)]
    source, _, target = streams
    others = [node for node in trial.cluster.nodes if node is not here]
    with here.client() as client:
        wait_for("a first transfer", lambda: isinstance(client.pipeline(transfer(*streams))[-1], list), every=0.1)
        with without_quorum(trial, others):
            reply = client.pipeline(transfer(source, target))[-1]
            assert isinstance(reply, Error), reply
            if reply.code != "TIMEOUT":
                return False
            for node in others:
                node.kill_child(DECIDING)
            check_held(trial, here, client, streams)
        begun = time.monotonic()
        wait_for("no hold is left", lambda: holds(client) == set(), every=0.02)
        took_s = time.monotonic() - begun
        client.ok("ECONSISTENCY", "LINEARIZABLE")
        lengths = [client.ok("XLEN", stream) for stream in (source, target)]
        trial.say(f"settled {took_s:.2f} s after the return, as {'committed' if lengths[0] > 1 else 'aborted'}")
        trial.goal("all is settled after the return", took_s, RETURN_S_MAX)
        trial.expect(lengths in ([1, 1], [2, 2]), f"all or nothing: {lengths}")
        trial.expect(isinstance(client.pipeline(transfer(source, target))[-1], list), "the keys are free again")
    wait_for("the alert's metric falls", lambda: oldest_hold_s(here) == 0, every=0.2)
    return True


@scenario(config={"network.request_timeout_ms": 3000}, **LIGHT)
def deciding_bucket_lost(trial: Trial) -> None:
    """A deciding bucket without a quorum: errors, the list and the alert name the hold; its return settles it"""
    for away in 0, 1:  # its leader is the replica that is left, or one of the others
        for attempt in range(10):
            trial.cluster.wait_settled()
            here = trial.cluster.nodes[(trial.cluster.leader(DECIDING) + away) % trial.cluster.count]
            if lose_quorum(trial, here, f"held-{away}-{attempt}"):
                break
        else:
            trial.expect(False, "no transfer was under way when the quorum was lost")  # noqa: FBT003
    trial.healed()
    trial.finish()
