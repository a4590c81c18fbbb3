"""Sets up a Trial, the cluster under checked load of tests/cluster, for the tests that have nodes of two versions."""

import contextlib
import shutil
import tempfile
from collections.abc import Iterator
from typing import Any

from network import Loopback
from support.report import Result
from trial import Trial

# The errors that a client may get, after which it sends the same again.
RETRIED = {"TRYAGAIN", "CLUSTERDOWN", "READONLY", "LOADING", "TIMEOUT", "no answer"}
SMALL = {"segment.size_bytes": 256 << 10}


@contextlib.contextmanager
def trial_of(port: int, seed: int, result: Result, nodes: int = 3, **options: Any) -> Iterator[Trial]:
    """Yields a Trial that hasn't begun yet. Its directories are kept if it fails."""
    base, is_good = tempfile.mkdtemp(prefix="sierradb-upgrade-"), False
    with Trial(base, Loopback(nodes, port), seed, result, **options) as trial:
        try:
            yield trial
            is_good = not result.problems
        finally:
            if not is_good:
                print(trial.cluster.logs_tail(), f"kept: {base}", sep="\n", flush=True)
    if is_good:
        shutil.rmtree(base)
