"""Makes netd, a node's network process, believe in another number of CPUs, by preloading processors.c. With 3 or more,
netd sends its replies from separate threads.

python -m tests.support.processors N COMMAND... runs tests with such nodes."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from .node import build_dir
from .preload import build_preload
from .wrapper import wrapped_build


def build_for(processors, folder, build=None):
    """Creates a build directory with such a netd in this new folder, and returns its path."""
    build = os.path.abspath(build or build_dir())
    library = os.path.join(folder, "processors.so")
    # A build that is wrapped twice has the outer number.
    wrapped_build(build, folder, None, f"""export PROCESSORS=${{PROCESSORS:-{processors}}}
export LD_PRELOAD="{library} $LD_PRELOAD"
export ASAN_OPTIONS="$ASAN_OPTIONS:verify_asan_link_order=0"
exec "$REAL" "$@"
""")
    build_preload(Path(__file__).with_suffix(".c"), library)
    for name in set(os.listdir(build)) - set(os.listdir(folder)):
        os.symlink(os.path.join(build, name), os.path.join(folder, name))
    return folder


def main():
    with tempfile.TemporaryDirectory(prefix="sierradb-processors-") as folder:
        os.chmod(folder, 0o755)  # a test starts a node as another user
        build = build_for(int(sys.argv[1]), os.path.join(folder, "build"))
        environment = {**os.environ, "SIERRADB_BUILD": build, "SIERRADB_REAL_BUILD": os.path.abspath(build_dir())}
        sys.exit(subprocess.run(sys.argv[2:], env=environment, check=False).returncode)


if __name__ == "__main__":
    main()
