"""Tracks the events that a consumer group's worker holds, and chooses which of them may begin.

Events with the same ordering key, such as their stream, run one at a time in order of delivery. Once one fails, the
later ones of its key must not run. The backlog does no I/O, and the worker locks it.

The server delivers an event only if the earlier ones of its ordering key are acknowledged, or in the same reply. So the
backlog has to keep the order only among the events that it holds."""

import math
from collections.abc import Hashable, Iterable
from dataclasses import dataclass

from .groups import Delivery


@dataclass(slots=True, eq=False)
class Held:
    """One delivery. Events with the same key run one after the other.

    `delivery` has the event. Until `leased_until`, the server gives it to no other worker. Times are monotonic seconds.
    """

    delivery: Delivery
    key: Hashable
    leased_until: float
    begun_at: float = math.inf
    is_lost: bool = False  # the server has given it to another worker
    is_interrupted: bool = False  # its thread or task has ended in the handler


class Backlog:
    """An event waits, then runs, and is then removed."""

    def __init__(self) -> None:
        self.waiting: list[Held] = []
        self.running: dict[Hashable, Held] = {}
        self.moved_at = 0.0  # when an event last began

    def all(self) -> list[Held]:
        """Returns the running events and the waiting ones."""
        return [*self.running.values(), *self.waiting]

    def begin(self, now: float) -> Held | None:
        """Begins the oldest event whose key has no running one."""
        held = next((one for one in self.waiting if one.key not in self.running), None)
        if held:
            self.waiting.remove(held)
            self.running[held.key] = held
            held.begun_at = self.moved_at = now
        return held

    def is_running(self, held: Held) -> bool:
        """Returns False once the event has been removed, as after its handler's time limit."""
        return self.running.get(held.key) is held

    def remove(self, held: Held, *, is_acknowledged: bool) -> list[Held]:
        """Removes a running event. Unless it is acknowledged, also removes and returns the later events of its key."""
        del self.running[held.key]
        return [] if is_acknowledged else self.take_waiting(one for one in self.waiting if one.key == held.key)

    def take_waiting(self, chosen: Iterable[Held]) -> list[Held]:
        """Removes those of the chosen events that are waiting, and returns them."""
        unwanted = set(chosen)
        taken = [one for one in self.waiting if one in unwanted]
        self.waiting = [one for one in self.waiting if one not in unwanted]
        return taken
