"""Sends the asyncio client's requests on redis-py's connections, and keeps the idle ones for reuse.

A Send is one try of a pipeline on one node. It either has a connection to itself, or goes on a lane: a pipelined
connection that many calls share. The caller limits the number of connections, and a lane keeps a Seat, its slot within
that limit, until it ends. A connection belongs to the event loop that opened it, so there is a pool for each loop and
node. A lane's key stands for the reads or the commits of one shard. A Send's `then` makes a second pipeline from the
first one's replies, for the same connection.

An unshared connection is closed if its exchange fails or is cancelled, so no unread reply reaches the next call. A
failure to connect raises NotSentError, which tells the session that the commands have had no effect."""

import asyncio
import contextlib
import functools
import math
import ssl
import time
from collections.abc import Hashable, Sequence
from typing import Any

import redis
import redis.asyncio

from .blocking_connections import SWEEPS_PER_IDLE_TIME, checked_idle_s, failure_of_lookup, lookup_s_of
from .effects import Command, Node, NotSentError, Send
from .lane import Lane
from .queues import Seat


class Pool:
    """The connections of one event loop to one node."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.idle: list[Any] = []
        self.lanes: dict[Hashable, tuple[Lane, Seat]] = {}
        self.calls = 0  # those that are under way

    def open_lane(self, key: Hashable, seat: Seat) -> Lane | None:
        """Returns a new lane, or None if the key has one or no call is under way.

        Lanes take at most half of the node's connections, so that the rest remain for other requests."""
        places = self.node.options["max_connections"] or math.inf
        if key in self.lanes or not self.calls or 2 * (len(self.lanes) + 1) > places:
            return None
        lane = Lane(unconnected(self.node), self._connect_lane, functools.partial(self._on_lane_end, key))
        self.lanes[key] = lane, seat
        return lane

    def close_unused(self, oldest: float = math.inf) -> None:
        """Closes the idle connections that were last used before this time."""
        for connection in [one for one in self.idle if one.idle_since < oldest]:
            self.idle.remove(connection)
            drop(connection)
        for lane, _ in list(self.lanes.values()):
            if lane.is_idle() and lane.heard_at < oldest:
                lane.end()

    def on_silence(self, connection: Any) -> None:
        """Closes the idle connections after a timeout.

        A firewall may have dropped them too, and each would cost another timeout."""
        self.node.addresses.on_failure(connection.address)
        self.close_unused()

    async def _connect_lane(self, own: Any) -> Any:
        return await reuse([own] if own else self.idle) or await connect(self.node)

    def _on_lane_end(self, key: Hashable, connection: Any, error: BaseException | None) -> None:
        self.lanes.pop(key)[1].leave()
        if connection:
            drop(connection)
            if isinstance(error, redis.TimeoutError):
                self.on_silence(connection)


class Connections:
    """All pools of a client. An ended loop's connections can't be closed, and are left to the garbage collector."""

    def __init__(self, idle_s: float | None) -> None:
        self._pools: dict[asyncio.AbstractEventLoop, dict[Node, Pool]] = {}
        self._swept: set[asyncio.AbstractEventLoop] = set()  # the loops with a pending timer
        self._idle_s = checked_idle_s(idle_s)
        self._is_closed = False

    def is_in_use(self, node: Node) -> bool:
        """Tells whether the node has a lane or a call under way."""
        pool = self._pool_of(node)
        return bool(pool.calls or pool.lanes)

    def count(self, node: Node) -> int:
        """Counts the node's lanes."""
        return len(self._pool_of(node).lanes)

    def find(self, node: Node, key: Hashable) -> Lane | None:
        """Returns the key's lane if it can take another call, and otherwise None."""
        lane, _ = self._pool_of(node).lanes.get(key, (None, None))
        return lane if lane and lane.admits() else None

    def open(self, node: Node, key: Hashable, seat: Seat) -> Lane | None:
        """Returns a new lane for the key, or None if there should be none."""
        return self._pool_of(node).open_lane(key, seat)

    async def send(self, send: Send) -> list[Any]:
        """Carries out one try, and returns its replies. Error replies are among them as values."""
        pool = self._pool_of(send.node)
        pool.calls += 1
        try:
            return await (send_shared(send) if send.lane else send_alone(send, pool))
        finally:
            pool.calls -= 1
            if self._is_closed:
                pool.close_unused()
            else:
                self._set_timer()

    async def close(self) -> None:
        """Closes this loop's idle connections. From now on, no connection stays open after its reply."""
        self._is_closed = True
        for pool in list(self._of_loop().values()):
            while pool.idle:
                with contextlib.suppress(redis.TimeoutError):
                    await pool.idle.pop().disconnect()
            pool.close_unused()
        await asyncio.sleep(0)  # a transport closes its socket in the loop's next turn

    def _set_timer(self) -> None:
        loop = asyncio.get_running_loop()
        if loop not in self._swept and self._idle_s < math.inf:
            self._swept.add(loop)
            loop.call_later(self._idle_s / SWEEPS_PER_IDLE_TIME, self._close_unused)

    def _close_unused(self) -> None:
        self._swept.discard(asyncio.get_running_loop())
        pools = list(self._of_loop().values())
        for pool in pools:
            pool.close_unused(time.monotonic() - self._idle_s)
        if any(pool.idle or pool.lanes for pool in pools):
            self._set_timer()

    def _pool_of(self, node: Node) -> Pool:
        pools = self._of_loop()
        return pools.get(node) or pools.setdefault(node, Pool(node))

    def _of_loop(self) -> dict[Node, Pool]:
        loop = asyncio.get_running_loop()
        if loop not in self._pools:
            for ended in [other for other in list(self._pools) if other.is_closed()]:
                self._swept.discard(ended)
                for pool in self._pools.pop(ended, {}).values():
                    for _, seat in pool.lanes.values():
                        seat.leave()
        return self._pools.setdefault(loop, {})


def time_left(send: Send) -> asyncio.Timeout:
    """Returns the time limit of one try."""
    return asyncio.timeout(send.until - time.monotonic() if send.until < math.inf else None)


async def send_shared(send: Send) -> list[Any]:
    """Sends the command on its lane."""
    try:
        async with time_left(send):
            return [await send.lane.send(send.commands[0])]
    except TimeoutError:
        raise redis.TimeoutError("no reply before the deadline") from None


async def send_alone(send: Send, pool: Pool) -> list[Any]:
    """Sends the commands on a connection that serves no other call meanwhile."""
    connection = None
    try:
        try:
            async with time_left(send):
                connection = await reuse(pool.idle) or await connect(send.node)
                replies = await exchange(connection, send.commands)
                replies = await exchange(connection, send.then(replies)) if send.then else replies
        except TimeoutError:
            raise redis.TimeoutError("no reply before the deadline") from None
    except BaseException as error:
        if connection:
            await connection.disconnect(nowait=True)
            if isinstance(error, redis.TimeoutError):
                pool.on_silence(connection)
        elif isinstance(error, redis.RedisError):
            raise NotSentError from error
        raise
    connection.idle_since = time.monotonic()
    pool.idle.append(connection)
    return replies


def drop(connection: Any) -> None:
    """Closes a connection without waiting, as a timer must. redis-py has only private means for that."""
    connection._close()
    connection._reader = None


async def reuse(idle: list[Any]) -> Any:
    """Returns an idle connection that the server hasn't closed, or None."""
    while idle:
        connection = idle.pop()
        can_read = getattr(connection, "can_read", None) or connection.can_read_destructive  # of older redis-py
        with contextlib.suppress(redis.RedisError, OSError):
            if not await can_read():
                return connection
        await connection.disconnect(nowait=True)
    return None


def unconnected(node: Node, **more: Any) -> Any:
    """Makes a connection object. For TLS, the node's options name redis-py's blocking class, which is replaced."""
    tls: dict[str, Any] = {"connection_class": redis.asyncio.SSLConnection}
    options = node.options | tls if "connection_class" in node.options else node.options
    factory = redis.asyncio.ConnectionPool(**options, **more)
    return factory.connection_class(**factory.connection_kwargs)


async def connect(node: Node) -> Any:
    """Tries the host's addresses in turn. An error after one is reached, such as a failed login, ends the search."""
    try:
        async with asyncio.timeout(lookup_s_of(node)):
            found = await asyncio.wrap_future(node.addresses.look_up(node.options["host"]))
    except OSError as error:
        raise failure_of_lookup(node, error) from error
    *others, last = node.addresses.in_order(found)
    for address in others:
        reached: list[bool] = []
        try:
            return await connect_to(node, address, reached)
        except redis.RedisError as error:
            if reached or isinstance(error.__context__, ssl.SSLError):
                raise
    return await connect_to(node, last, [])


async def connect_to(node: Node, address: str, reached: list[bool]) -> Any:
    """Connects to one address and selects linearizable reads. `reached` gets an item once the socket is connected.

    redis-py's private `_connection_arguments` is overridden meanwhile, so that it connects to this address but checks
    the certificate against the host's name."""

    async def greet(connection: Any) -> None:
        reached.append(True)
        await connection.on_connect()
        await connection.send_command("ECONSISTENCY", "LINEARIZABLE")
        await connection.read_response()

    def arguments() -> dict[str, Any]:
        own = {**type(connection)._connection_arguments(connection), "host": address}
        return own | {"server_hostname": node.options["host"]} if "ssl" in own else own

    connection = unconnected(node, redis_connect_func=greet)
    connection.address, connection._connection_arguments = address, arguments
    try:
        await connection.connect()
    except BaseException:
        node.addresses.on_failure(address)
        await connection.disconnect(nowait=True)
        raise
    finally:
        del connection._connection_arguments
    return connection


async def exchange(connection: Any, commands: Sequence[Command]) -> list[Any]:
    """Sends a pipeline and reads all replies. After an error it sends UNWATCH, or the server would keep the watches."""
    await connection.send_packed_command(connection.pack_commands(commands))
    replies, has_failed = [], False
    for _ in commands:
        try:
            replies.append(await connection.read_response())
        except redis.ResponseError as error:
            replies.append(error)
            has_failed = True
    if has_failed and len(commands) > 1:
        await exchange(connection, [["UNWATCH"]])
    return replies
