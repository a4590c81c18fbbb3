"""The program behind tests/promises/run, the model-based test of the whole product.

Hypothesis runs the state machine `Product` on real nodes, in batches of examples with consecutive seeds, until the time
or the steps are used up or an example fails. A failed example's journal of requests and its nodes' logs are kept. A
last check makes sure that each command of the server is sent by some rule, or is exempt."""

import argparse
import functools
import os
import random
import shutil
import signal
import tempfile
import time
from collections import Counter
from pathlib import Path
from unittest import mock

import hypothesis
from hypothesis.configuration import set_hypothesis_home_dir
from hypothesis.stateful import run_state_machine_as_test
from support.certificate import Certificate
from support.clocks import Clocks
from support.disks import Disk
from support.node import first_port
from support.report import Result
from support.timing import DEADLINE_S

from . import commands, users
from .broken import Broken
from .machine import Product
from .model import DAY_S
from .store import MACHINES, Site

# In a batch of ten or more, Hypothesis would begin with small examples.
BATCH_EXAMPLES = 9
# After so many steps, each command with a rule must have been sent.
STEPS_FOR_ALL_COMMANDS = 5000


class Run:
    def __init__(self, options: argparse.Namespace, folder: Path) -> None:
        self.options, self.began = options, time.monotonic()
        machines = options.nodes if "change_members" in options.without else MACHINES
        disks = [Disk(folder / f"disk{index}") for index in range(machines)]
        clocks = [Clocks(folder / f"clocks{index}", disk.build) for index, disk in enumerate(disks)]
        self.site = Site(folder, options.port, options.nodes, clocks, disks, options.patience, set(options.without),
                         *make_certificates(folder))
        self.site.settings_file.write_text("log_level: info\n")
        users.write_file(self.site.users_file, has_password=options.nodes > 1)
        self.failures: Counter[str] = Counter()
        self.is_failing = False

    def is_over(self) -> bool:
        return time.monotonic() - self.began >= self.options.seconds or self.site.steps >= self.options.steps

    def machine(self) -> Product:
        """Returns the machine for the next example. Once the run is over, the batch's other examples are drawn but not
        run."""
        self.product = Product(self.site, self.on_failure)
        self.product.has_ended = self.is_over() and not self.is_failing
        return self.product

    def on_failure(self, error: Exception) -> None:
        if isinstance(error, Broken) and error.is_known:
            print(f"known: {error}", flush=True)
            return
        kind = error.fault.name if isinstance(error, Broken) else type(error).__name__
        self.failures[kind] += 1
        kept = self.site.folder / (f"{kind}-{self.failures[kind]}" if self.options.keep_going else "failed")
        store = self.product.world.store
        store.journal.flush()
        shutil.rmtree(kept, ignore_errors=True)
        kept.mkdir()
        for path in (store.folder / "journal", *store.folder.glob("*.log")):
            shutil.copy(path, kept)
        if not self.options.keep_going:
            self.is_failing = True
            raise error
        print(f"{kept.name} after {time.monotonic() - self.began:.0f} s: {error}"[:600], flush=True)

    def batch(self, result: Result, seed: int) -> None:
        phases = [hypothesis.Phase.generate] + [hypothesis.Phase.shrink] * self.options.shrink
        settings = hypothesis.settings(
            max_examples=BATCH_EXAMPLES, stateful_step_count=self.options.length, phases=phases, database=None,
            deadline=None, derandomize=False, suppress_health_check=list(hypothesis.HealthCheck),
            report_multiple_bugs=False, print_blob=False)
        failures = self.failures.total()
        run_state_machine_as_test(hypothesis.seed(seed)(functools.partial(self.machine)), settings=settings)
        result.expect(self.failures.total() == failures, "an example has failed")


def make_certificates(folder: Path) -> list[Certificate]:
    """Returns two certificates that are valid whatever the examples do to the clocks."""
    clocks = folder / "past"
    Clocks(clocks).set(wall_s=-100 * DAY_S)
    with mock.patch.dict(os.environ, CLOCKS=str(clocks / "offsets"), LD_PRELOAD=str(clocks / "clocks.so")):
        certificates = [Certificate(folder / name) for name in ("tls", "next-tls")]
        for certificate in certificates:
            certificate.renew(days=36500)
    return certificates


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/promises/run", formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(2**31), help="of the first batch")
    parser.add_argument("--seconds", type=float, default=30, help="no example begins after this time")
    parser.add_argument("--steps", type=int, default=10**9, help="nor after so many steps")
    parser.add_argument("--length", type=int, default=120, help="steps of an example")
    parser.add_argument("--nodes", type=int, choices=(1, 3), default=1, help="that the store begins with")
    parser.add_argument("--port", type=int, default=first_port(9700), help="the first of five")
    parser.add_argument("--patience", type=float, default=DEADLINE_S, help="seconds after which a wait has hung")
    parser.add_argument("--without", nargs="+", default=[], metavar="STEP",
                        help="leave out these rules of machine.py, or these values of their argument `what`")
    parser.add_argument("--shrink", action="store_true", help="look for the smallest example that fails")
    parser.add_argument("--keep-going", action="store_true", help="list all failures, and count their kinds")
    return parser.parse_args()


def check_commands(result: Result, site: Site) -> None:
    result.expect(not (problems := commands.problems()), "; ".join(problems))
    if site.steps >= STEPS_FOR_ALL_COMMANDS and site.without <= {"change_members"}:
        unsent = {name.partition("|")[0] for name in commands.with_rules()} - set(site.sent)
        result.expect(not unsent, f"no rule has sent {sorted(unsent)}")


def main() -> None:
    options, result, folder = parse(), Result(), Path(tempfile.mkdtemp(prefix="sdb-"))
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Hypothesis would take SystemExit for a failure
    set_hypothesis_home_dir(folder / "hypothesis")
    run, seed = Run(options, folder), options.seed
    while result.case(f"seed {seed}", run.batch, result, seed) or options.keep_going:
        seed += 1
        if run.is_over():
            break
    result.case("each command has a rule or an exemption", check_commands, result, run.site)
    print(f"{run.site.steps} steps and {run.site.sent.total()} requests in {time.monotonic() - run.began:.0f} s")
    print(", ".join(f"{count} {what}" for what, count in sorted(run.site.happened.items())))
    if result.failed:
        logs = os.environ.get("SIERRADB_TEST_LOGS")
        for kept in folder.glob("*/journal") if logs else []:
            shutil.copy(kept, Path(logs, f"{kept.parent.name}.journal"))
        print(f"{dict(run.failures)}; the requests and the nodes' logs are in {folder}")
    else:
        shutil.rmtree(folder)
    result.finish()


if __name__ == "__main__":
    main()
