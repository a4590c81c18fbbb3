"""Finds a request its node, and a place among that node's connections. No stream or bucket can take all places.

A node has `max_connections` places, for which requests wait in order of arrival (see queues.py). A place is the right
to use one connection, and a bucket is a shard of the store. Half of the places are common: any request may have one.
A request that finds none must first get into the small share of each of its partition keys, and then into that of its
bucket. So a locked stream leaves places for its bucket's other streams, and a stopped bucket for the other buckets.

A Seat joins the fair semaphore of a key, and either holds a place or `waits`. A client that `routes` sends requests to
their bucket's leader, and so already knows the buckets."""

import math
import os
import time
from collections.abc import Callable, Hashable, Sequence

from .addresses import Node
from .effects import Operation
from .keys import hashed_part
from .nodes import Nodes
from .queues import Queues, Seat, Share

# A request whose tries have no deadline waits at least this long for a connection.
QUEUE_S_MIN = 5.0
# Requests without a single bucket have a bucket's share, too. So a stopped bucket and the requests that span it leave
# places free.
COMMON_SHARE, BUCKET_SHARE, KEY_SHARE = 0.5, 0.2, 0.05
# A client that doesn't route asks for the buckets once this many places of a node are taken.
BUSY_PLACES_MIN = 3

type Streams = Callable[[], Sequence[str]]


class Place:
    """Where one try is sent. Its owner must call `leave`."""

    __slots__ = "common", "is_refused", "node", "seats"

    def __init__(self, node: Node) -> None:
        self.node = node
        self.seats: list[Seat] = []
        self.common: set[object] | None = None  # the requests that count as common, if this is one
        self.is_refused = False  # the time ran out while it waited

    def join(self, queues: Queues, key: Hashable, count: float) -> Seat:
        """Joins a queue that has this many places."""
        self.seats.append(seat := Seat(queues, key, count))
        return seat

    def wait(self, deadline: float, until: float) -> Operation[None]:
        """Waits in the queue that was joined last."""
        yield from self.seats[-1].wait(deadline if until < math.inf else max(deadline, time.monotonic() + QUEUE_S_MIN))
        self.is_refused = self.seats[-1].waits()

    def leave(self) -> None:
        """Leaves all queues, which passes the places on to the next waiters."""
        if self.common:
            self.common.discard(self)
        while self.seats:
            self.seats.pop().leave()


class Places:
    """The places of one client. The client for asyncio replaces `connection_queues` by those of the running loop."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes, self._queues = nodes, Queues()
        self.connection_queues: Callable[[], Queues] | None = None

    def queues(self) -> Queues:
        """Returns this process's queues. A forked process has none of its parent's waiters and holders."""
        if self._queues.pid != os.getpid():
            self._queues = Queues()
        return self._queues

    def find(
        self, stream: str | None, streams: Streams | None, deadline: float, until: float, *, is_pooled: bool
    ) -> Operation[Place]:
        """Chooses a node and waits for a place there. A request that isn't pooled needs none.

        The wait ends at `deadline`. `until` is the end of a try, which is infinite if tries have no limit. If another
        node is the right one after a wait, the request queues there instead."""
        place = Place((yield from self._nodes.choose(stream, until)))
        try:
            while is_pooled:
                node, queues = place.node, (self.connection_queues or self.queues)()
                count, common = node.host.options["max_connections"] or math.inf, queues.common[node]
                has_waited = False
                if len(common) >= COMMON_SHARE * count:
                    for key, share in self._shares_of(node, streams() if streams else [stream] if stream else []):
                        if place.join(queues, key, share * count).waits():
                            has_waited = True
                            yield from place.wait(deadline, until)
                            if place.is_refused:
                                return place
                            if len(common) < COMMON_SHARE * count:
                                place.leave()  # or a busy key's waiters would pass only a few at a time
                                break
                if not place.seats:
                    place.common = common
                    common.add(place)
                if place.join(queues, node, count).waits():
                    has_waited = True
                    yield from place.wait(deadline, until)
                    if place.is_refused:
                        return place
                if not self._nodes.routes and queues.holders(node) > BUSY_PLACES_MIN:
                    yield from self._nodes.learn_layout(node, until)
                if has_waited:  # the calls before it may have found that the node is silent
                    place.node = yield from self._nodes.choose(stream, until)
                if place.node is node:
                    break
                place.leave()
        except BaseException:
            place.leave()
            raise
        return place

    def _shares_of(self, node: Node, streams: Sequence[str]) -> list[tuple[Hashable, float]]:
        """Returns the keys of a request's queues, each with its share. Their fixed order rules out a deadlock."""
        hash_tags = sorted({hashed_part(name) if "{" in name else name for name in streams})
        shares: list[tuple[Hashable, float]] = [((node, hash_tag), KEY_SHARE) for hash_tag in hash_tags]
        if self._nodes.buckets > 1:
            shares.append((Share(node, self._nodes.bucket_of(streams)), BUCKET_SHARE))
        return shares
