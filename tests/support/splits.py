"""Holds a split (`sierradb cluster buckets`) open for a test, and reads what a node shows of it.

A split builds new buckets (children) from the old ones (parents) in *staged* replicas, and switches only when all of
those are ready. A Gate keeps one of them from starting.

gate = Gate(tmp_path / "gate", parents=4)
node = start(config, build=gate.build)
with splitting(node, 16) as command:    # the plan stays open: the replicas of child 1 can't start
    gate.open()"""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from .node import Node, build_dir, wait_for
from .wrapper import wrapped_build


class Gate:
    """A build in which the staged replica of child 1 waits for the test before it runs.

    A script wraps bucketd, and knows that replica by its index and by its socket, which is numbered after the
    parents'. bucketd is the process of one replica, and $REAL its true program. The script gives up when its parent,
    the node's supervisor, has exited."""

    def __init__(self, folder: Path, parents: int) -> None:
        folder.mkdir()
        self._closed, self._broken = folder / "closed", folder / "broken"
        self._closed.touch()
        script = f"""case "$*" in "--index=1 "*"/sup-b{parents + 1}."*)
    while [ -e "{self._closed}" ]; do kill -0 $PPID || exit; sleep 0.1; done
    [ -e "{self._broken}" ] && exit 1
esac
exec "$REAL" "$@"
"""
        self.build: str = wrapped_build(build_dir(), str(folder / "build"), script)
        (folder / "build" / "webd").symlink_to(Path(build_dir(), "webd"))

    def open(self, crashes: bool = False) -> None:
        """Lets the staged replica run. With `crashes`, it exits at each start instead."""
        if crashes:
            self._broken.touch()
        self._closed.unlink()


def meta_of(node: Node) -> dict[str, Any]:
    return json.loads(Path(node.dir, "meta.json").read_text(encoding="utf-8"))


def split_of(node: Node) -> dict[str, Any]:
    """Returns the newest plan in `cluster status --json`, or {} if there is none or the node doesn't answer."""
    done = node.cli("cluster", "status", "--json", "-d", node.dir, check=False)
    return json.loads(done.stdout or "{}").get("split", {})


def wait_until_held(node: Node, children: int, command: subprocess.Popen[str] | None = None) -> None:
    """Waits until all staged replicas of a single node, except the gate's, have begun their logs.

    It fails at once, with the command's output, if the command that asks for the split ends before that."""
    others = sorted(set(range(children)) - {1})

    def is_held() -> bool:
        has_ended = command is not None and command.poll() is not None
        if sorted(meta_of(node).get("split", {}).get("next", {}).get("logs", [])) == others:
            return True
        assert not (command and has_ended), f"the command ended with {command.returncode}: {command.communicate()}"
        return False

    wait_for("staged logs", is_held)


def wait_until_clean(node: Node) -> None:
    """Waits until the node has deleted the buckets that aren't in service, and has recorded that.

    `next` holds staged children, and `previous` replaced parents; `swapping` says that they are being renamed."""
    wait_for("no leftovers", lambda: not {"next", "previous", "swapping"} & set(meta_of(node)["split"]))
    assert not Path(node.dir, "next").exists()
    assert not Path(node.dir, "previous").exists()


@contextmanager
def splitting(node: Node, count: int, *args: str) -> Iterator[subprocess.Popen[str]]:
    """`cluster buckets` runs beside the block, which begins when the gate holds its plan.

    Killing the command at the end doesn't cancel the plan."""
    words = [node.binary, "cluster", "buckets", str(count), "-d", node.dir, *args]
    with subprocess.Popen(
        words, env=node.environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as command:
        try:
            wait_until_held(node, count, command)
            yield command
        finally:
            command.kill()
