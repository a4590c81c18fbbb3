"""Lets callers wait in order of arrival: for a connection to a node, or for their turn on a contended stream.

Each key has a fair semaphore. A caller joins it by making a Seat, which either holds a place or waits on a future. A
holder that leaves hands its place straight to the first waiter. One lock guards all queues of a client. `Seat.wait` is
a generator: its driver carries out the Wait, in a thread or in an event loop."""

import os
import threading
import time
from collections import OrderedDict, defaultdict
from collections.abc import Hashable
from concurrent.futures import Future
from typing import NamedTuple

from .addresses import Node
from .effects import Operation, Wait


class Share(NamedTuple):
    """The key of the queue for one bucket's (shard's) share of a node's connections.

    The bucket is None for requests without a single known bucket."""

    node: Node
    bucket: int | None


# Queues with these types of key are few, and are kept while they are empty. All others are dropped then.
LASTING = Node, Share


class Queue:
    """A fair semaphore. It has waiters only while all its places are held."""

    __slots__ = "admitted", "holders", "waiters"

    def __init__(self) -> None:
        self.holders: set[Seat] = set()
        self.waiters: OrderedDict[Seat, Future[None]] = OrderedDict()
        self.admitted = 0  # counts the waiters that have got a place


class Queues:
    """A client's queues in one process, for threads and event loops alike."""

    def __init__(self) -> None:
        self.pid = os.getpid()
        self.lock = threading.RLock()  # a signal handler may use the client
        self.by_key: dict[Hashable, Queue] = {}
        self.common: dict[Node, set[object]] = defaultdict(set)  # the requests that have passed no share

    def holders(self, key: Hashable) -> int:
        """Counts the places of this queue that are taken."""
        queue = self.by_key.get(key)
        return len(queue.holders) if queue else 0


class Seat:
    """Joins a queue. Its owner must call `leave`, whether it got a place or not."""

    __slots__ = "_key", "_queues", "queue"

    def __init__(self, queues: Queues, key: Hashable, places: float = 1) -> None:
        self._queues, self._key = queues, key
        with queues.lock:
            self.queue = queues.by_key.get(key) or queues.by_key.setdefault(key, Queue())
            if len(self.queue.holders) < places:
                self.queue.holders.add(self)
            else:
                self.queue.waiters[self] = Future()

    def waits(self) -> bool:
        """Tells whether this seat has no place yet, and hasn't left."""
        return self in self.queue.waiters

    def wait(self, until: float) -> Operation[None]:
        """Waits for a place until the given time. The caller must ask `waits` whether it has got one."""
        if admission := self.queue.waiters.get(self):
            yield Wait(admission, min(max(until - time.monotonic(), 0), threading.TIMEOUT_MAX))

    def leave(self) -> None:
        """Leaves the queue. A held place goes straight to the first waiter, so no later caller overtakes that one."""
        if self._queues.pid != os.getpid():
            return  # after a fork, the lock may belong to a thread that is gone
        queue = self.queue
        with self._queues.lock:
            ended = queue.waiters.pop(self, None)
            if self in queue.holders:
                queue.holders.remove(self)
                if queue.waiters:
                    successor, ended = queue.waiters.popitem(last=False)
                    queue.holders.add(successor)
                    queue.admitted += 1
                elif not queue.holders and not isinstance(self._key, LASTING):
                    self._queues.by_key.pop(self._key, None)
        if ended:
            ended.set_result(None)
