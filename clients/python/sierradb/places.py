"""Finds a request its node, and a place among that node's connections. No bucket's requests can take all places.

A node has `max_connections` places, for which requests wait in order of arrival (see queues.py). A place is the right
to use one connection, and a bucket is a shard of the store. When the node is busy, a request must first get a place in
its bucket's smaller share, so a stopped bucket leaves places for the others. With asyncio, a request may instead join a
lane, a pipelined connection that takes one place.

A Seat joins the fair semaphore of a key, and either holds a place or `waits`. A client that `routes` sends requests to
their bucket's leader, and so already knows the buckets."""

import math
import os
import time
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

from .effects import Command, Node, Operation
from .nodes import Nodes
from .queues import Queues, Seat, Share

# A request whose tries have no deadline waits at least this long for a connection.
QUEUE_S_MIN = 5.0
# Once this share of the places beside the lanes is taken, further requests count against their bucket's share. Requests
# without a single bucket have such a share, too. So a stopped bucket and the requests that span it leave places free.
BUSY_SHARE, BUCKET_SHARE = 0.5, 0.2
# A client that doesn't route asks for the buckets once this many places of a node are taken.
BUSY_PLACES_MIN = 3
# A larger command gets a connection of its own, because its upload would hold up the others.
SHARED_BYTES_MAX = 64 << 10


class Traffic(NamedTuple):
    """Describes a command that may share a lane: whether it reads or commits, and which streams it involves."""

    kind: str
    streams: Callable[[], Sequence[str]]
    command: Command


class Lanes(Protocol):
    """Connections that many calls share. A node has at most one for each key."""

    def is_in_use(self, node: Node) -> bool:
        """Tells whether the node has a lane or a call. Calls that come one at a time need no lane."""

    def count(self, node: Node) -> int:
        """Returns how many of the node's places are lanes."""

    def find(self, node: Node, key: Hashable) -> Any:
        """Returns the key's lane if it can take another call, and otherwise None."""

    def open(self, node: Node, key: Hashable, seat: Seat) -> Any:
        """Returns a new lane, which keeps the seat until it is closed. Returns None if there should be none."""


@dataclass(slots=True)
class Place:
    """Where one try is sent. Its owner must call `leave`."""

    node: Node
    seats: list[Seat] = field(default_factory=list)
    lane: Any = None
    is_refused: bool = False  # the time ran out while it waited

    def leave(self) -> None:
        """Leaves all queues, which passes the places on to the next waiters."""
        while self.seats:
            self.seats.pop().leave()


class Places:
    """The places of one client. Only the client for asyncio has `lanes`."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes, self._queues = nodes, Queues()
        self.lanes: Lanes | None = None

    def queues(self) -> Queues:
        """Returns this process's queues. A forked process has none of its parent's waiters and holders."""
        if self._queues.pid != os.getpid():
            self._queues = Queues()
        return self._queues

    def find(
        self, stream: str | None, traffic: Traffic | None, deadline: float, until: float, *, is_pooled: bool
    ) -> Operation[Place]:
        """Chooses a node and waits for a place or a lane there. A request that isn't pooled needs neither.

        The wait ends at `deadline`. `until` is the end of a try, which is infinite if tries have no limit. If another
        node is the right one after a wait, the request queues there instead."""
        place = Place((yield from self._nodes.choose(stream, until)))
        try:
            while is_pooled and not self._join_lane(place, traffic):
                node, has_waited = place.node, False
                taken = self.queues().holders(node)
                for key, count in self._limits_of(node, taken, stream, traffic):
                    place.seats.append(seat := Seat(self._queues, key, count))
                    if seat.waits():
                        has_waited = True
                        end = deadline if until < math.inf else max(deadline, time.monotonic() + QUEUE_S_MIN)
                        yield from seat.wait(end)
                        if seat.waits():
                            place.is_refused = True
                            return place
                if taken >= BUSY_PLACES_MIN and not self._nodes.routes:
                    yield from self._nodes.learn_layout(node, until)
                if has_waited:  # the calls before it may have found that the node is silent
                    place.node = yield from self._nodes.choose(stream, until)
                if place.node is node:
                    self._join_lane(place, traffic)
                    break
                place.leave()
        except BaseException:
            place.leave()
            raise
        return place

    def _limits_of(
        self, node: Node, taken: int, stream: str | None, traffic: Traffic | None
    ) -> list[tuple[Hashable, float]]:
        """Returns the keys of the queues that a request must pass, each with its number of places."""
        count, lanes = node.options["max_connections"] or math.inf, self.lanes.count(node) if self.lanes else 0
        if self._nodes.buckets < 2 or taken - lanes < BUSY_SHARE * (count - lanes):
            return [(node, count)]
        bucket = self._nodes.bucket_of(traffic.streams() if traffic else [stream] if stream else [])
        return [(Share(node, bucket), math.ceil(BUCKET_SHARE * (count - lanes))), (node, count)]

    def _join_lane(self, place: Place, traffic: Traffic | None) -> bool:
        """Tells whether the request has joined a lane. A request that has a seat may turn it into a new lane."""
        if not (self.lanes and traffic and self.lanes.is_in_use(place.node)):
            return False
        if (bucket := self._nodes.bucket_of(traffic.streams())) is None:
            return False
        if sum(len(word) for word in traffic.command if isinstance(word, bytes)) > SHARED_BYTES_MAX:
            return False
        place.lane = self.lanes.find(place.node, (bucket, traffic.kind))
        if not place.lane and place.seats:
            place.lane = self.lanes.open(place.node, (bucket, traffic.kind), place.seats[-1])
            if place.lane:
                place.seats.pop()
        if place.lane:
            place.leave()
        return bool(place.lane)
