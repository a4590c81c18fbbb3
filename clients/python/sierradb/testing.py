"""Helps an application's tests: runs decisions without a server, and starts a node for one test.

A decision is a function that reads through a view and returns new events. `given` serves its reads from a list.

The library's logic is written as an Operation: a generator that yields effects, which a client's `run` carries out and
answers. The only effect here is Call, which calls the function with a view. A client connects only when it must send
something, so `given` causes no network traffic."""

import contextlib
import os
import shutil
import socket
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any
from urllib.parse import quote

from .asynchronous import AsyncClient
from .blocking import Client
from .decision import Decision, Read, as_list
from .effects import Call, Operation
from .errors import UnavailableError
from .keys import bare_name, key_of
from .model import Event, NewEvent, Query
from .nodes import Nodes
from .session import Session

START_S_MAX = 120.0
# This script runs the node. When its standard input closes, it stops the node and removes the folder. That also happens
# if the test's process is killed.
KEEPER = """
exec 3<&0
"$1" --dir "$2/data" --client-address "$3" 2>"$2/log" & node=$!
(read -r _ <&3; kill $node) 2>/dev/null &
wait $node; touch "$2/ended"; wait; rm -r "$2"
"""


class Decided(list[NewEvent]):
    """What a function has returned."""

    def then(self, *events: NewEvent) -> None:
        """Asserts that the function has returned exactly these events."""
        if self != list(events):
            raise AssertionError(f"expected {list(events)}, but got {self}")


class Given:
    """A store in memory. Versions count from 0 in each stream, and positions in the global order from 1."""

    def __init__(self, events: tuple[NewEvent, ...]) -> None:
        self.events: list[Event] = []
        lengths: Counter[str] = Counter()
        for position, event in enumerate(events, 1):
            self.events.append(Event.of(event, lengths[event.stream], position))
            lengths[event.stream] += 1

    def when(self, function: Callable[..., Any], *arguments: Any) -> Decided:
        """Calls the function with a view, as `decide` does. For a handler, pass its event too."""
        return Client().run(self._decide(function, arguments))

    async def when_async(self, function: Callable[..., Any], *arguments: Any) -> Decided:
        """Does the same as `when`, with an AsyncView."""
        return await AsyncClient().run(self._decide(function, arguments))

    def _decide(self, function: Callable[..., Any], arguments: tuple[Any, ...]) -> Operation[Decided]:
        """`commit_of` stores nothing. As in `decide`, it raises if a query's partition key is that of no new event."""
        decision = GivenDecision(self.events)
        return Decided(decision.commit_of(as_list((yield Call(function, decision, arguments)))).events)


class GivenDecision(Decision):
    """A decision that reads from a list, and sends nothing."""

    uses_snapshots = False

    def __init__(self, events: list[Event]) -> None:
        super().__init__(Session(Nodes(["redis://localhost"], {}, routes=False), 0))
        self._events = events

    def _read_in_turn(self, source: str | Query, after: int | None) -> Operation[Read]:
        """Replaces the one method that would read from the server. The Read has only its events: the point up to which
        it has read, the stream's bounds and the token against erasures serve a real commit or a trimmed stream."""
        yield from ()
        if isinstance(source, Query):
            found = [one for one in self._events if matches(source, one) and one.position > (after or 0)]
        else:
            found = [one for one in self._events if one.stream == source and (after is None or one.version > after)]
        return Read(found, None, {}, None)


def matches(query: Query, event: Event) -> bool:
    """Tells whether the server would match the event with this query.

    A query sees the streams of one partition key, which `key_of` derives from a name. `others` are its alternatives.
    Its patterns are matched against the `bare_name`, which lacks a leading `{UUID}`, the explicit partition key."""
    name = bare_name(event.stream)
    return (
        key_of(event.stream) == key_of(query.key)
        and any(fnmatchcase(name, pattern.replace("[^", "[!")) for pattern in query.match or ["*"])
        and any(
            (not item.types or event.type in item.types) and set(item.tags) <= set(event.tags)
            for item in (query, *query.others)
        )
    )


def given(*events: NewEvent) -> Given:
    """`given(…).when(function).then(…)` tests a decision."""
    return Given(events)


@contextlib.contextmanager
def temporary_node(program: str = "sierradb", **settings: object) -> Iterator[str]:
    """Runs an empty node with one bucket (shard), which allows erasure, and yields its URL.

    `settings` are configuration keys: `deletion_within_ms=1000` sets `deletion.within_ms`. Pass your real node's
    `deletion_streams` to test with its limits on erasure: "", a real node's default, allows none."""
    if not shutil.which(program):
        raise FileNotFoundError(f"{program} isn't on the PATH: pass the path of the server's program")
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    variables = {name: value for name, value in os.environ.items() if not name.startswith("SIERRADB_")}
    variables |= variables_of(settings)
    folder = Path(tempfile.mkdtemp(prefix="sierradb-"))
    command = ["/bin/sh", "-c", KEEPER, "keeper", program, str(folder), address]
    with subprocess.Popen(command, stdin=subprocess.PIPE, env=variables, start_new_session=True):
        await_node(f"redis://{address}", (folder / "ended").exists, (folder / "log").read_bytes)
        yield f"redis://{address}"


@contextlib.contextmanager
def container_node(image: str = "sierradb", **settings: object) -> Iterator[str]:
    """Runs a node as `temporary_node` does, but from an image. It needs the package `testcontainers`, and Docker."""
    from testcontainers.core.container import DockerContainer  # type: ignore[import-not-found, unused-ignore]

    settings = {"network_password": os.urandom(12).hex()} | settings
    with DockerContainer(image, env=variables_of(settings), ports=[9090]) as container:
        address = f"{container.get_container_host_ip()}:{container.get_exposed_port(9090)}"
        url = f"redis://:{quote(str(settings['network_password']), safe='')}@{address}"

        def has_ended() -> bool:
            container.reload()
            return bool(container.status == "exited")

        await_node(url, has_ended, lambda: b"".join(container.get_logs()))
        yield url


def variables_of(settings: dict[str, object]) -> dict[str, str]:
    """Returns the environment of a node for tests."""
    defaults = {"bucket_count": 1, "deletion_streams": "*", "segment_size_bytes": 8 << 20, "http_address": ""}
    return {f"SIERRADB_{key.upper()}": str(value) for key, value in (defaults | settings).items()}


def await_node(url: str, has_ended: Callable[[], bool], log: Callable[[], bytes]) -> None:
    """Raises with the node's log if it doesn't start."""
    until = time.monotonic() + START_S_MAX
    with Client(url) as db:
        while time.monotonic() < until and not has_ended():
            with contextlib.suppress(UnavailableError):
                db.ping()
                return
            time.sleep(0.01)
    raise UnavailableError(f"The node didn't start: {log().decode(errors='replace')}")
