"""Scenarios of tests/cluster on nodes of both versions: what they tell each other when something fails."""

import random
import shutil
import tempfile

import released
from network import Loopback
from scenarios import SCENARIOS
from support.report import Result
from trial import Trial

# A clock that can be set comes with a build folder of its own. No cluster grows while it has an old node.
NAMES = [
    name
    for name, s in SCENARIOS.items()
    if s.network == "loopback" and not s.options.get("clocks") and not name.startswith("grow")
]


def run(names: list[str], build: str, port: int, result: Result) -> None:
    old = released.build()
    for name in names:
        scenario, base = SCENARIOS[name], tempfile.mkdtemp(prefix=f"sierradb-mixed-{name}-")
        options = dict(scenario.options)
        network, failed = Loopback(options.pop("nodes", 3), port), result.failed
        with Trial(base, network, random.randrange(2**31), result, build=build, level="quick", **options) as trial:
            chosen = random.sample(trial.cluster.nodes, random.randrange(1, network.count))
            for node in chosen:
                node.build = old
            print(f"--- {name}; of the released version: {sorted(node.index for node in chosen)}", flush=True)
            result.run(trial.begin)
            result.run(lambda trial=trial, scenario=scenario: scenario.run(trial))
        if result.failed == failed:
            shutil.rmtree(base)
        else:
            print(f"    kept: {base}", flush=True)
