"""A transfer that holds its first key, because the process of its deciding bucket is paused."""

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
    """Each stream has one event before. Bucket 0 has the hold, and bucket 1 decides. Leaving waits for EXEC's reply.
    more: further commands of the transaction."""
    commands = [*TRANSFER[:-1], *more, TRANSFER[-1]]
    with node.client() as client:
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
