"""Runs tests of Redis's own suite against a node, through proxy.py. See `run`.

    suite.py FOLDER [PORT]    FOLDER holds the suite; PORT: of a server that runs already, instead of a node
"""

import os
import re
import subprocess
import sys
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.dirname(HERE))

import proxy  # noqa: E402
from support.node import Node, first_port  # noqa: E402
from support.timing import RUN_DEADLINE_S  # noqa: E402

# All others expect deleted events to vanish, choose ids freely, use other types, or need the server's files.
TESTS = {
    "unit/type/stream": [
        "XADD wrong number of args",
        "XADD can add entries into a stream that XRANGE can fetch",
        "XADD IDs are incremental",
        "XADD IDs are incremental when ms is the same as well",
        "XADD 0-* should succeed",
        "XADD with NOMKSTREAM option",
        "XADD mass insertion and XLEN",
        "XADD with ID 0-0",
        "XRANGE COUNT works as expected",
        "XREVRANGE COUNT works as expected",
        "XRANGE can be used to iterate the whole stream",
        "XREVRANGE returns the reverse of XRANGE",
        "XREAD with non empty stream",
        "Non blocking XREAD with empty streams",
        "XREAD with non empty second stream",
        "Blocking XREAD waiting new data",
        "Blocking XREAD waiting old data",
        "XREAD with same stream name multiple times should work",
        "XREAD + multiple XADD inside transaction",
        "XRANGE fuzzing",
        "XINFO HELP should not have unexpected options",
    ],
    "unit/type/stream-cgroups": [
        "XGROUP CREATE: creation and duplicate group name detection",
        "XGROUP CREATE: automatic stream creation fails without MKSTREAM",
        "XGROUP CREATE: automatic stream creation works with MKSTREAM",
        "XREADGROUP will return only new elements",
        "XREADGROUP can read the history of the elements we own",
        "XPENDING is able to return pending items",
        "XPENDING can return single consumer items",
        "XPENDING only group",
        "XPENDING with IDLE",
        "XPENDING with exclusive range intervals works as expected",
        "XACK is able to remove items from the consumer/group PEL",
        "XACK can't remove the same item multiple times",
        "XACK is able to accept multiple arguments",
        "XACK should fail if got at least one invalid ID",
        "PEL NACK reassignment after XGROUP SETID event",
        "XREADGROUP will not report data on empty history. Bug #5577",
        "XCLAIM without JUSTID increments delivery count",
        "XCLAIM same consumer",
        "XAUTOCLAIM as an iterator",
        "XAUTOCLAIM COUNT must be > 0",
        "XAUTOCLAIM with out of range count",
        "XGROUP CREATECONSUMER: create consumer if does not exist",
        "XGROUP CREATECONSUMER: group must exist",
    ],
    "unit/multi": [
        "Nested MULTI are not allowed",
        "WATCH inside MULTI is not allowed",
        "EXEC works on WATCHed key not modified",
        "UNWATCH when there is nothing watched works as expected",
    ],
}


def run_suite(folder, port):
    """What the suite printed, without colours."""
    command = ["./runtest", "--host", "127.0.0.1", "--port", str(port), "--singledb", "--durable", "--clients", "1",
               "--baseport", str(port + 33)]  # its own processes talk at one of the 32 ports before that
    for unit, names in TESTS.items():
        command += ["--single", unit]
        for name in names:
            command += ["--only", name]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=RUN_DEADLINE_S, check=False)
    return re.sub(r"\x1b\[[\d;]*m", "", done.stdout + done.stderr)


def why_failed(name, printed):
    """The suite has deadlines of its own, of a few seconds. A test that didn't run has failed for the first reason."""
    reason = re.search(rf"(?m)^\[err\]: {re.escape(name)}.*\n(.*)", printed)
    reason = reason or re.search(r"(?m)^\[(?:exception|TIMEOUT)\]: (.*)", printed)
    return reason[1] if reason else "it didn't run"


def main(folder, server=None):
    port = first_port(9260)
    with tempfile.TemporaryDirectory() as data:
        with Node(os.path.join(data, "node"), port, wait=None if server else True) as node:
            proxy.start(port + 1, int(server) if server else node.port)
            printed = run_suite(folder, port + 1)
    passed = set(re.findall(r"(?m)^\[ok\]: (.*?)(?: \(\d+ ms\))?$", printed))
    wanted = [name for names in TESTS.values() for name in names]
    failed = [name for name in wanted if name not in passed]
    if failed:
        print(re.sub(r"(?m)^\[(skip|ignore)\].*\n", "", printed))
    for name in wanted:
        print(f"FAILED {name} - {why_failed(name, printed)}" if name in failed else f"PASSED {name}")
    print(f"{len(wanted) - len(failed)} passed, {len(failed)} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
