"""Stops a transaction over two buckets in the middle of its two-phase commit, so that a test can meet its lock.

A bucket is a shard with its own process. The transaction is a transfer from SOURCE in bucket 0 to TARGET in bucket 1,
since partition p lies in bucket p modulo their number. Bucket 1 decides the outcome, and its process is paused, so
bucket 0 keeps its lock (a "hold") on SOURCE."""

import contextlib
import os
import signal

from .ids import stream_in_partition
from .node import wait_for

SOURCE, TARGET = stream_in_partition("account", 0), stream_in_partition("account", 1)
TRANSFER = [("MULTI",), ("XADD", SOURCE, "*", "event_name", "Debited"),
            ("XADD", TARGET, "*", "event_name", "Credited"), ("EXEC",)]


@contextlib.contextmanager
def held_transfer(node, *more):
    """Commits one transfer, and keeps a second one open, with the commands in `more` added to it. The end of the
    block resumes bucket 1 and waits for EXEC's reply."""
    commands = [*TRANSFER[:-1], *more, TRANSFER[-1]]
    with node.client() as client:
        # An entry's id is VERSION-1, and a stream's first version is 0.
        assert client.pipeline(TRANSFER)[-1] == [b"0-1", b"0-1"]
        paused = node.kill_child(1, signal.SIGSTOP)
        try:
            for command in commands:
                client.send(*command)
            wait_for("the hold", lambda: any(process.get("stats", {}).get("oldest_hold_ms")
                                             for process in node.status()["processes"]), every=0.1)
            yield
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.kill(paused, signal.SIGCONT)
        for _ in commands:
            client.reply()
