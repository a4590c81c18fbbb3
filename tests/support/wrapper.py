"""A build directory like the real one, but with shell scripts in place of its daemons."""

import os
import shutil

# A node asks its programs for their version before a switch, which is no start that a script means to catch.
VERSION = '[ "$*" = --version ] && exec "$REAL" --version\n'


def wrapped_build(build, directory, script, netd_script=None, others_script=None):
    """What bucketd is replaced by, and netd, which is a link unless told otherwise; $REAL is the real one. The
    supervisor is copied, since it looks for the others beside itself. others_script: for it and its two helpers."""
    copy = os.path.join(directory, "supervisor" if others_script is None else "real", "sierradb")
    os.makedirs(os.path.dirname(copy))
    shutil.copy(os.path.join(build, "supervisor", "sierradb"), copy)
    scripts = {"bucketd": script, "netd": netd_script}
    if others_script is None:
        os.symlink(os.path.join(build, "archived"), os.path.join(directory, "archived"))
    else:
        scripts |= {"archived": others_script, "webd": others_script}
        place(os.path.join(directory, "supervisor", "sierradb"), copy, others_script)
    for name, content in scripts.items():
        path, real = (os.path.join(at, name, f"sierradb-{name}") for at in (directory, build))
        place(path, real, content)
    return directory


def place(path, real, script):
    os.makedirs(os.path.dirname(path))
    if script is None:
        os.symlink(real, path)
        return
    with open(path, "w", encoding="utf-8") as file:
        file.write(f"#!/bin/sh\nREAL={real}\n{VERSION}{script}")
    os.chmod(path, 0o755)
