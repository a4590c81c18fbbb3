"""Checks a running worker's group again, since a restore or an operator can narrow its filter or shorten its lease.

The watch is the gate of each fetch. It reads both on the fetch's own connection: before the first fetch there, and
whenever the last check is CHECK_S old. So no fetch reaches a restored store unchecked, not even a retry.

A check needs all buckets (shards), but a group must go on while one is down. After a check without an answer, fetches
therefore pass unchecked for PAUSE_S, but only to the servers that were running at the last good check. ELEADER tells
them by their boot ids, which change at each start. A restore always starts a new server."""

import functools
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any
from weakref import WeakKeyDictionary

from redis import exceptions

from .effects import Question
from .groups import require_cover
from .model import Group
from .nodes import as_map

CHECK_S, PAUSE_S = 2.0, 20.0
# The server says this while a change of the filter is under way, and after one that has failed.
MIXED_FILTERS = "hasn't reached all buckets"


@dataclass(slots=True)
class Server:
    """The other end of one connection. `boots` has the ids of its whole cluster, unless ELEADER is refused."""

    boot: Any = None
    boots: list[Any] = field(default_factory=list)
    is_checked: bool = False


class FilterWatch:
    """The checks of one worker, which has one fetch at a time. `on_lease` gets each lease that is read, in seconds."""

    def __init__(self, group: Group, on_lease: Callable[[float], None]) -> None:
        self._group, self._on_lease = group, on_lease
        self._servers: WeakKeyDictionary[object, Server] = WeakKeyDictionary()
        self._checked_boots: list[Any] = []
        self._due_at = self._paused_until = 0.0

    def gate(self, connection: object) -> Question | None:
        """Returns what to ask on this connection next, or None if the fetch may be sent."""
        server, now = self._servers.get(connection), time.monotonic()
        if server is None:
            return Question(["ELEADER"], functools.partial(self._on_boots, connection))
        is_known = server.is_checked or (server.boot and server.boot in self._checked_boots)
        if (server.is_checked and now < self._due_at) or (is_known and now < self._paused_until):
            return None
        self._paused_until = now + PAUSE_S  # an answer ends the pause
        command = "XGROUP", "CONFIG", self._group.key, self._group.name
        return Question(command, functools.partial(self._on_settings, server))

    def _on_boots(self, connection: object, reply: Any) -> None:
        found = {} if isinstance(reply, Exception) else as_map(reply)
        boots = found.get(b"boots")
        self._servers[connection] = Server(boots[found[b"node"]], boots) if boots else Server()

    def _on_settings(self, server: Server, reply: Any) -> None:
        if isinstance(reply, Exception) and MIXED_FILTERS not in str(reply):
            raise reply
        self._due_at = self._paused_until = 0.0
        if isinstance(reply, Exception):
            raise exceptions.TryAgainError(str(reply))
        found = as_map(reply)
        require_cover(self._group, found[b"filter"])
        self._on_lease(found[b"lease"] / 1000)
        server.is_checked, self._checked_boots, self._due_at = True, server.boots, time.monotonic() + CHECK_S
