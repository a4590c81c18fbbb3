"""Builds a released version from the history, for tests that need the program itself."""

import fcntl
import io
import os
import subprocess
import tarfile

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
VERSION = "0.1.0"
# The commit that is this version.
RELEASED = "1933a93c03bb3ad6e63017cb4474828d9bcea3ae"


def why_not() -> str:
    """Why it can't be built here; empty: it can."""
    done = subprocess.run(["git", "cat-file", "-e", RELEASED + "^{commit}"], cwd=ROOT, capture_output=True, check=False)
    return "" if done.returncode == 0 else "the git history isn't here"


def build(optimised: bool = False) -> str:
    """The build folder; what is there already isn't built again. Optimised, it takes three times as long: that is for
    who measures it."""
    kind = "release" if optimised else "plain"
    folder = os.path.join(ROOT, "build", "released", f"{RELEASED[:7]}-{kind}")
    source, target, done = (os.path.join(folder, name) for name in ("source", "build", "done"))
    os.makedirs(folder, exist_ok=True)
    with open(os.path.join(folder, "lock"), "w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.exists(done):
            archive = subprocess.run(["git", "archive", RELEASED], cwd=ROOT, check=True, capture_output=True).stdout
            with tarfile.open(fileobj=io.BytesIO(archive)) as file:
                file.extractall(source)
            # Its warnings aren't ours: a newer compiler may have more of them.
            options = [f"--buildtype={kind}", "-Dtests=disabled", "-Dwerror=false"]
            is_set_up = os.path.exists(os.path.join(target, "build.ninja"))
            setup = [] if is_set_up else [["meson", "setup", target, source, *options]]
            for command in [*setup, ["ninja", "-C", target]]:
                subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
            open(done, "w", encoding="utf-8").close()
    return target
