"""The last release. A cluster is upgraded from it node by node, so tests build it from the git history.

Of earlier releases the tests need only the recorded data, which is in the folder of each version."""

import fcntl
import io
import os
import subprocess
import tarfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
VERSION, COMMIT = "0.7.0", "b8e3ffa1fefb9a335c7bc9fff106801c88579453"
FOLDER = ROOT / "tests/upgrade" / VERSION


def why_not() -> str:
    """Returns why the release can't be built here, or "" if it can."""
    done = subprocess.run(["git", "cat-file", "-e", COMMIT + "^{commit}"], cwd=ROOT, capture_output=True, check=False)
    return "" if done.returncode == 0 else f"the git history doesn't reach {VERSION}: git fetch --unshallow"


def build(optimised: bool = False) -> str:
    """Builds the release unless that is done, and returns the build folder. An optimised build takes three times as
    long, and is meant for benchmarks."""
    kind = "release" if optimised else "plain"
    folder = ROOT / "build/released" / f"{COMMIT[:7]}-{kind}"
    source, target, done = folder / "source", folder / "build", folder / "done"
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not done.exists():
            archive = subprocess.run(["git", "archive", COMMIT], cwd=ROOT, check=True, capture_output=True)
            with tarfile.open(fileobj=io.BytesIO(archive.stdout)) as file:
                file.extractall(source)
            # Its warnings aren't ours: a newer compiler may have more of them.
            options = [f"--buildtype={kind}", "-Dtests=disabled", "-Dwerror=false"]
            setup = [] if (target / "build.ninja").exists() else [["meson", "setup", target, source, *options]]
            for command in [*setup, ["ninja", "-C", target, "-j", os.environ.get("JOBS", str(os.cpu_count()))]]:
                subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
            done.touch()
    return str(target)
