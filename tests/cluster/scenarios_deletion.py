"""Tests that erased events leave all disks of a cluster within deletion.within_ms (docs/guides/deletion.md).

Each event has a mark, a numbered string in its content, for which the nodes' files are searched. Mark n is version n //
100 of stream n % 100. No mark that `sierradb deletions` calls gone may be on any disk, and all marks that weren't
erased must stay.

An erasure is an XDEL, whose content a later compaction removes from the files. `sierradb deletions` has a row for each,
with the erased versions and the nodes that it waits for. `trial.goal` compares a time with its limit. `trial.finish`
checks the history of the trial's own clients, which write meanwhile."""

import json
import random
import time

from nodes import PARTITIONS, ClusterNode, wait_for
from scenario import scenario
from support import ids
from support.marks import Marks, on_disk
from trial import Trial
from workload import ACTIVE

WITHIN_S = 6.0
CONFIG = {"deletion.streams": "person-*", "deletion.within_ms": int(WITHIN_S * 1000), "segment.size_bytes": 1 << 20}
# Other partitions than those of the trial's own clients, which go on meanwhile.
PEOPLE = [ids.stream_in_partition(f"person-{n}", ACTIVE + n % (PARTITIONS - ACTIVE)) for n in range(100)]


class Erasing:
    def __init__(self, trial: Trial) -> None:
        self.trial, self.nodes = trial, trial.cluster.nodes
        self.marks = Marks(PEOPLE, trial.rounds(100_000, 100_000, quick=5000))
        self.chance = random.Random(trial.seed)
        with self.nodes[0].client() as client:
            self.marks.store(client)
        trial.cluster.wait_settled()

    def erase(self) -> None:
        """Erases one event in a hundred."""
        with self.nodes[0].client() as client:
            self.marks.erase(client, self.chance.sample(sorted(self.marks.kept()), self.marks.count // 100))

    def rows(self) -> list[dict]:
        done = self.nodes[0].cli("deletions", "--json", "-d", self.nodes[0].dir, check=False)
        return [json.loads(line) for line in done.stdout.splitlines()] if done.returncode == 0 else []

    def is_gone(self) -> bool:
        """Tells whether all erasures are called gone. Those that are must be on no disk, not even of a node that is
        away."""
        gone = {
            version * len(PEOPLE) + PEOPLE.index(row["stream"])
            for row in self.rows()
            if row["on_disk"] == "gone"
            for version in row["erased"]
        }
        for node in self.nodes:
            if left := gone & on_disk(node.dir):
                self.trial.expect(False, f"node {node.index} has marks that are called gone: {sorted(left)[:10]}")
        return gone == self.marks.erased

    def wait_gone(self, label: str) -> None:
        begin = time.monotonic()
        wait_for(f"{label}: all erasures are gone", self.is_gone, every=0.2)
        seconds = time.monotonic() - begin
        self.trial.say(f"{label}: {len(self.marks.erased)} of {self.marks.count} marks gone after {seconds:.1f} s")
        self.trial.goal(f"{label}: all erasures are gone", seconds, WITHIN_S)
        for node in self.nodes:
            self.expect_others(node, label)

    def expect_others(self, node: ClusterNode, label: str) -> None:
        kept = self.marks.kept()
        self.trial.expect(on_disk(node.dir) == kept, f"{label}: the files of node {node.index} have all other marks")
        with node.client() as client:
            self.trial.expect(self.marks.shown(client) == kept, f"{label}: node {node.index} shows all other marks")


@scenario(quick=True, config=CONFIG, writers=4, readers=1, subscribers=1, probers=0)
def erased(trial: Trial) -> None:
    """Erased events leave all disks under load: also that of a node that is away, or that is fed anew"""
    erasing, away = Erasing(trial), trial.cluster.nodes[2]
    erasing.erase()
    erasing.wait_gone("three nodes")

    trial.fault("node 2 killed")
    away.kill()
    erasing.erase()
    waits = [{"node": 2, "away": True}]
    wait_for(
        "only node 2 is missing",
        lambda: not erasing.is_gone() and {str(row["waits_for"]) for row in erasing.rows()} >= {str(waits)}
        and not erasing.marks.erased & (on_disk(erasing.nodes[0].dir) | on_disk(erasing.nodes[1].dir)),
        every=0.2,
    )
    trial.expect(erasing.marks.erased & on_disk(away.dir), "the node that is away still has the content")
    away.start(wait=True)
    trial.cluster.wait_settled()
    erasing.wait_gone("a node was away")

    trial.fault("node 2 loses its disk")
    away.kill()
    away.wipe()
    erasing.erase()
    away.start(wait=True)
    trial.cluster.wait_settled()
    erasing.wait_gone("a node lost its disk")
    trial.healed()
    trial.finish()
