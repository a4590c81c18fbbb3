"""The released versions. One is built from the git history where a test needs the program itself."""

import fcntl
import io
import os
import subprocess
import tarfile
from typing import NamedTuple

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))


class Release(NamedTuple):
    version: str
    commit: str

    def why_not(self) -> str:
        """Returns why the release can't be built here, or "" if it can."""
        words = ["git", "cat-file", "-e", self.commit + "^{commit}"]
        done = subprocess.run(words, cwd=ROOT, capture_output=True, check=False)
        return "" if done.returncode == 0 else f"the git history doesn't reach {self.version}: git fetch --unshallow"

    def build(self, optimised: bool = False) -> str:
        """Builds the release unless that is done, and returns the build folder. An optimised build takes three times as
        long, and is meant for benchmarks."""
        kind = "release" if optimised else "plain"
        folder = os.path.join(ROOT, "build", "released", f"{self.commit[:7]}-{kind}")
        source, target, done = (os.path.join(folder, name) for name in ("source", "build", "done"))
        os.makedirs(folder, exist_ok=True)
        with open(os.path.join(folder, "lock"), "w", encoding="utf-8") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not os.path.exists(done):
                archive = subprocess.run(["git", "archive", self.commit], cwd=ROOT, check=True, capture_output=True)
                with tarfile.open(fileobj=io.BytesIO(archive.stdout)) as file:
                    file.extractall(source)
                # Its warnings aren't ours: a newer compiler may have more of them.
                options = [f"--buildtype={kind}", "-Dtests=disabled", "-Dwerror=false"]
                is_set_up = os.path.exists(os.path.join(target, "build.ninja"))
                setup = [] if is_set_up else [["meson", "setup", target, source, *options]]
                for command in [*setup, ["ninja", "-C", target, "-j", os.environ.get("JOBS", str(os.cpu_count()))]]:
                    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
                open(done, "w", encoding="utf-8").close()
        return target


# Oldest first. What each offered and stored is in the folder of its version.
RELEASES = [
    Release("0.1.0", "1933a93c03bb3ad6e63017cb4474828d9bcea3ae"),
    Release("0.2.0", "df75f5ae7b56a4fd6986f26d9d011b8aa056c2c4"),
    Release("0.3.0", "74b2e0e04362807d747caa19c6f4b0ae6f87f65e"),
    Release("0.4.0", "fa94b0fbdc92186dfd9820f72cf4fefb56af7fe6"),
    Release("0.5.0", "a746e0ef54ac756769346691a73c397ed3252b0c"),
    Release("0.6.0", "916460df9a58b3ebd721283f5514486a67668fcb"),
    Release("0.7.0", "b8e3ffa1fefb9a335c7bc9fff106801c88579453"),
]
FIRST, NEWEST = RELEASES[0], RELEASES[-1]
BY_VERSION = {release.version: release for release in RELEASES}
# Data formats as the commit that brought each wrote them, before any release. Their folders have directories only.
UNRELEASED = [
    Release("format-9", "35da98193d2f025d1e50612eee3ca0cab05d434a"),
    Release("format-10", "2f7de4fd6e0c1e86eaeab4b4512cd502327b7db0"),
    Release("format-11", "7f3162e3ff25173a07f1f0c01ed589822c6252dc"),
    Release("format-12", "87bcb6800e3a79b06d2f3ec4f808f990396fc6e2"),
    Release("format-13", "496096d22dcc379ebad2c22aeec4c3b2ef1437f6"),
    Release("format-14", "617d34053674fc4b9c3cae1db83945d8c54c81c9"),
    Release("format-15", "ef62c819a1fd421ac18eb3e491716fe0f64bf2f6"),
    Release("format-16", "7817b275fe7473ba1b30b29fcc5b6ee55425c17d"),
    Release("format-17", "5039ebc4d3412e8e8a4594a4edd0a0f1b67f44f8"),
    Release("format-18", "c5ecc2506ee3fd64d7a52cc3057977982d7493e1"),
]
