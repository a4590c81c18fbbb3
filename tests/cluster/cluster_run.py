"""Scenarios on real clusters; see tests/cluster/run."""

import argparse
import contextlib
import os
import random
import shutil
import sys
import tempfile
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

import soak  # noqa: E402
from checker_self_test import self_test  # noqa: E402
from network import Loopback, Namespaces  # noqa: E402
from scenarios import SCENARIOS  # noqa: E402
from support.node import build_dir, first_port  # noqa: E402
from support.report import Result  # noqa: E402
from support.shard import shard  # noqa: E402
from support.timing import GOAL_FACTOR  # noqa: E402
from trial import Trial  # noqa: E402


def main():
    parser = argparse.ArgumentParser(prog="tests/cluster/run", description="scenarios on real clusters")
    parser.add_argument("names", nargs="*", metavar="SCENARIO", help="only these (see --list)")
    parser.add_argument("--without", action="append", default=[], metavar="SCENARIO", help="not this; may be repeated")
    parser.add_argument("--quick", action="store_true", help="fewer rounds, and by default only the quick scenarios")
    parser.add_argument("--long", action="store_true", help="more rounds of each, and a missed goal fails")
    parser.add_argument("--soak", type=float, metavar="MINUTES", help="a random mixture of faults for so long")
    parser.add_argument("--shard", type=shard, default=(1, 1), metavar="I/N", help="the I-th of N equal parts")
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--seed", type=int, default=None)
    parser.add_argument("--build", default=build_dir())
    parser.add_argument("--port", type=int, default=first_port(22000))
    parser.add_argument("--dir", default=None, help="where the nodes' directories are; kept when something fails")
    options = parser.parse_args()
    if options.list:
        for name, scenario in SCENARIOS.items():
            print(f"{name:18} {scenario.network:11} {'quick ' if scenario.quick else '      '} {scenario.text}")
        return 0
    unknown = [name for name in options.names + options.without if name not in SCENARIOS]
    if unknown:
        parser.error(f"no scenario {' '.join(unknown)}; see --list")
    if options.long:
        os.environ.setdefault(GOAL_FACTOR, "1")
    seed = random.SystemRandom().randrange(2**31) if options.seed is None else options.seed
    print(f"seed {seed}", flush=True)
    runner = Runner(options, seed)
    if options.soak:
        chosen = list(soak.parts(options.soak, seed))
    else:
        chosen = [SCENARIOS[name] for name in options.names or SCENARIOS
                  if options.names or SCENARIOS[name].quick or not options.quick]
    part, parts = options.shard
    if not options.names and part == 1:
        runner.result.case("checker-self-test", runner.self_test)
    for scenario in chosen[part - 1::parts]:
        if scenario.name not in options.without:
            runner.run(scenario)
    return runner.result.finish()


class Runner:
    def __init__(self, options, seed):
        self.options, self.seed = options, seed
        self.result = Result()
        self.level = "long" if options.long else "quick" if options.quick else "normal"

    def self_test(self):
        passed, failed, messages, kinds = self_test(2)
        self.result.expect(failed == 0, "; ".join(messages))
        print(f"the checker: {kinds} mutations, {passed} checks", flush=True)

    def run(self, scenario):
        """One scenario on a cluster of its own; nothing that goes wrong in it keeps the next one from running."""
        print(f"--- {scenario.name}: {scenario.text}", flush=True)
        if why := scenario.why_not():
            self.result.skip(scenario.name, why)
            return
        begin = time.monotonic()
        base = tempfile.mkdtemp(prefix=f"sierradb-{scenario.name}-", dir=self.options.dir)
        if self.result.case(scenario.name, self.play, scenario, base):
            shutil.rmtree(base)
        else:
            print(f"    kept: {base}")
        print(f"    {scenario.name}: {time.monotonic() - begin:.0f} s", flush=True)

    def play(self, scenario, base):
        options = dict(scenario.options)
        kind = Namespaces if scenario.network == "namespaces" else Loopback
        with contextlib.closing(kind(options.pop("nodes", 3), self.options.port)) as network, \
                Trial(base, network, self.seed, self.result, build=os.path.abspath(self.options.build),
                      level=self.level, **options) as trial:
            try:
                trial.begin()
                scenario.run(trial)
            except Exception:
                print(trial.cluster.logs_tail(), flush=True)
                raise


if __name__ == "__main__":
    sys.exit(main())
