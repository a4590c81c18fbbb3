"""Kills the first start of today's program on a recorded store at each of its steps. The next must open it whole.

A step is a call that changes a file, and tests/crash/fault.c kills a process instead of its n-th. The steps of the
supervisors and of the buckets are tried in turn. As soon as one process has died, all others are killed too. A sweep
ends with the first n that lets all nodes reach today's format and become ready."""

import os
import tempfile

from directories import FORMAT, Directory
from nodes import unsettled
from support.node import wait_for
from support.report import Result
from support.wrapper import wrapped_build

RUN = 'exec "$REAL" "$@"\n'


def sweep(archive: str, build: str, port: int, result: Result) -> None:
    for process in "supervisor", "bucketd":
        steps = 0
        while is_killed_at(steps + 1, process, archive, build, port, result):
            steps += 1
        result.expect(steps > 0, f"the first start of the {process} has steps")
        print(f"    {process}: killed at each of {steps} steps", flush=True)


def is_killed_at(step: int, process: str, archive: str, build: str, port: int, result: Result) -> bool:
    """Returns whether the first start has reached this step. If so, it checks the next start."""
    with tempfile.TemporaryDirectory() as folder, Directory(archive, [build], port, result) as directory:
        directory.restore()
        nodes, faulty = directory.cluster.nodes, faulty_build(build, os.path.join(folder, "build"), process, step)
        for node in nodes:
            node.build = faulty
            node.start()

        def has_died() -> bool:
            return any(node.process.poll() is not None or "event=process.ended" in node.log_text() for node in nodes)

        def has_started() -> bool:
            indexes = {node.index for node in nodes}
            return all(node.data_format() == FORMAT and not unsettled(node.report(), indexes) for node in nodes)

        wait_for("the end of the first start", lambda: has_died() or has_started())
        if not has_died():
            return False
        for node in nodes:
            node.kill()
            node.build = build
        directory.start()
        directory.check_unchanged()
        directory.go_on()
        directory.stop(f"after a kill at step {step} of the {process}")
        return True


def faulty_build(build: str, folder: str, process: str, step: int) -> str:
    """Returns a build whose programs of this kind die at the step. The supervisor's children inherit its variables."""
    arm = f"export LD_PRELOAD={build}/tests/crash/fault.so FAULT_KILL_AT={step}\n"
    disarm = "unset LD_PRELOAD FAULT_KILL_AT\n"
    if process == "bucketd":
        return wrapped_build(build, folder, arm + RUN)
    # The command line is the same program, and its commands come before -d.
    return wrapped_build(build, folder, disarm + RUN, disarm + RUN, f'[ "$1" != -d ] || {arm}{RUN}')
