"""Runs fault scenarios of tests/cluster on a cluster in which some random nodes, but not all, run a released version.
This tests what the two versions tell each other when something fails.

Each scenario injects its faults and has its own checks. It ends with `trial.finish`, which compares all that the
clients saw with what the replicas hold. USUAL are those that run unless others are named."""

import random

from loaded import trial_of
from released import Release
from scenarios import SCENARIOS
from support.report import Result

# A clock that can be set comes with a build folder of its own. Nodes that join would be of today's version, and
# only today's can split buckets or place them evenly. A single node can't be of two versions.
NAMES = [
    name
    for name, s in SCENARIOS.items()
    if s.network == "loopback"
    and not s.options.get("clocks")
    and s.options.get("nodes") != 1
    and not name.startswith(("grow", "split", "even"))
]
USUAL = ["node-killed", "groups-killed", "erased"]


def run(name: str, release: Release, seed: int, build: str, port: int, result: Result) -> None:
    scenario, chance = SCENARIOS[name], random.Random(f"{seed} {name}")
    with trial_of(port, seed, result, build=build, level="quick", **scenario.options) as trial:
        nodes = trial.cluster.nodes
        chosen = chance.sample(nodes, chance.randrange(1, len(nodes)))
        for node in chosen:
            node.build = release.build()
        print(f"--- {name}; nodes of {release.version}: {sorted(node.index for node in chosen)}", flush=True)
        scenario.run(trial.begin())
