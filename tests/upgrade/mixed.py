"""Runs fault scenarios of tests/cluster on a cluster in which some random nodes, but not all, run the last release.
This tests what the two versions tell each other when something fails.

Each scenario injects its faults and has its own checks. It ends with `trial.finish`, which compares all that the
clients saw with what the replicas hold. USUAL are those that run unless others are named."""

import random

import released
from loaded import trial_of
from scenarios import SCENARIOS
from support.report import Result

# A clock that can be set comes with a build folder of its own, and a single node can't be of two versions.
NAMES = [
    name
    for name, s in SCENARIOS.items()
    if s.network == "loopback" and not s.options.get("clocks") and s.options.get("nodes") != 1
]
USUAL = ["node-killed", "groups-killed", "erased"]


def run(name: str, seed: int, build: str, port: int, result: Result) -> None:
    scenario, chance = SCENARIOS[name], random.Random(f"{seed} {name}")
    with trial_of(port, seed, result, build=build, level="quick", **scenario.options) as trial:
        nodes = trial.cluster.nodes
        chosen = chance.sample(nodes, chance.randrange(1, len(nodes)))
        for node in chosen:
            node.build = released.build()
        print(f"--- {name}; nodes of {released.VERSION}: {sorted(node.index for node in chosen)}", flush=True)
        scenario.run(trial.begin())
