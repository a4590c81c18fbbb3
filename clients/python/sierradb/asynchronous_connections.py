"""Sends the asyncio client's requests on redis-py's connections, and keeps the idle ones for reuse.

A Send is one try of a pipeline on one node. It has a connection to itself, because replies come in order: on a shared
one, a call that waits for a locked stream would hold up all behind it. A connection belongs to the event loop that
opened it, so each loop has its own pool, and its own queues for `max_connections`. A loop that isn't running thus takes
nothing from the others.

A connection is closed if its exchange fails or is cancelled, so no unread reply reaches the next call. A failure to
connect raises NotSentError, which tells the session that the commands have had no effect.

After the login, redis-py's timeout is off, since it limits a whole transfer instead of its silence. This file uses its
private names `_reader`, `_writer` and `_connection_arguments`, for which pyproject.toml bounds its version."""

import asyncio
import math
import os
import time
from collections import defaultdict
from collections.abc import Sequence
from typing import Any

import redis
import redis.asyncio

from .addresses import Node
from .effects import Command, NotSentError, Send
from .queues import Queues
from .transfers import (
    GREETING,
    PIECE_BYTES,
    TIMEOUTS,
    checked_idle_s,
    limit_unsent,
    lookup_timeout_of,
    pack,
    pieces_of,
    timeout_of,
)


class Connection:
    """One of redis-py's connections, which a timer closes when it is silent or idle for too long, or at a deadline.

    A timer for each request would cost more than the request's own work. So a pending timer is kept if it isn't too
    late, and it sets the next one if it turns out to be early."""

    def __init__(self, node: Node, inner: Any) -> None:
        self._node, self._inner, self._transport = node, inner, inner._writer.transport
        self._opened_at = self._heard_at = time.monotonic()
        self._silence_s = self._until = self._timer_at = math.inf
        self._timer: asyncio.TimerHandle | None = None
        self._has_timed_out = False
        self._feed, inner._reader.feed_data = inner._reader.feed_data, self._on_data
        inner.socket_timeout = None
        self._transport.set_write_buffer_limits(PIECE_BYTES)
        limit_unsent(self._transport.get_extra_info("socket"))

    async def is_usable(self) -> bool:
        """Tells whether this idle connection is open at both ends, and needn't be renewed."""
        try:
            return self._opened_at >= self._node.renewed_at and not (
                await self._inner.can_read() or self._transport.is_closing()
            )
        except (redis.RedisError, OSError):
            return False

    def limit(self, silence_s: float, until: float = math.inf) -> None:
        """From now on, closes the connection after this much silence, or at the time `until`."""
        self._heard_at, self._silence_s, self._until = time.monotonic(), silence_s, until
        if until < self._timer_at or self._heard_at + silence_s < self._timer_at:
            self._watch()

    async def exchange(self, commands: Sequence[Command]) -> list[Any]:
        """Sends a pipeline and reads all replies. After an error it sends UNWATCH, or the server would keep watches."""
        inner = self._inner
        data = pack(commands, inner)
        if inner.health_check_interval:
            await inner.check_health()
        if len(data) <= PIECE_BYTES:
            self._write(data)
        else:
            await self._upload(data)
        replies, has_failed = [], False
        for _ in commands:
            try:
                replies.append(await inner.read_response(disconnect_on_error=False))
            except redis.ResponseError as error:
                replies.append(error)
                has_failed = True
        if has_failed and len(commands) > 1:
            await self.exchange([["UNWATCH"]])
        return replies

    def fail(self, error: BaseException) -> None:
        """Closes the connection after an error. Raises redis.TimeoutError if the timer has caused that error."""
        self.close()
        if self._has_timed_out and isinstance(error, redis.ConnectionError):
            self._node.renew_connections()
            raise redis.TimeoutError(f"no reply in time from {self._node.ip}") from None

    def close(self) -> None:
        """Closes the connection without waiting, and drops what is still unsent. A call that uses it fails."""
        if self._timer:
            self._timer.cancel()
        if not self._transport.is_closing():
            self._transport.abort()
        self._inner._writer = None  # redis-py would warn of a connection that it hasn't closed itself

    def _on_data(self, data: bytes) -> None:
        self._heard_at = time.monotonic()
        self._feed(data)

    def _write(self, data: bytes | memoryview) -> None:
        """Writes past redis-py, which would reopen a closed connection without the greeting."""
        if self._transport.is_closing():
            raise redis.ConnectionError("the connection was closed")
        self._transport.write(data)

    async def _upload(self, data: bytes) -> None:
        writer = self._inner._writer
        for piece in pieces_of(data):
            self._write(piece)
            try:
                await writer.drain()
            except OSError as error:
                raise redis.ConnectionError(f"the connection has failed during the request: {error}") from error
            self._heard_at = time.monotonic()

    def _watch(self) -> None:
        if self._timer:
            self._timer.cancel()
        self._timer_at = min(self._heard_at + self._silence_s, self._until)
        if self._timer_at < math.inf:
            self._timer = asyncio.get_running_loop().call_later(self._timer_at - time.monotonic(), self._on_timer)

    def _on_timer(self) -> None:
        if time.monotonic() < min(self._heard_at + self._silence_s, self._until):
            self._watch()
        else:
            self._has_timed_out = True
            self.close()


class Pool:
    """The idle connections of one event loop, and its queues for them."""

    def __init__(self) -> None:
        self.idle: dict[Node, list[Connection]] = defaultdict(list)  # the one that was used last is at the end
        self.queues = Queues()


class Connections:
    """All pools of a client. An ended loop's connections can't be closed, and are left to the garbage collector."""

    def __init__(self, idle_s: float | None) -> None:
        self._pools: dict[asyncio.AbstractEventLoop, Pool] = {}
        self._idle_s = checked_idle_s(idle_s)
        self._is_closed = False

    def queues(self) -> Queues:
        """Returns the queues in which this loop's calls wait for a connection. A forked process gets a new pool."""
        pool = self._pool()
        if pool.queues.pid != os.getpid():
            pool = self._pools[asyncio.get_running_loop()] = Pool()
        return pool.queues

    async def send(self, send: Send) -> list[Any]:
        """Carries out one try, and returns its replies. Error replies are among them as values."""
        idle = self._pool().idle[send.node]
        connection = await reuse(idle) or await connect(send)
        connection.limit(timeout_of(send, "socket_timeout") or math.inf, send.until)
        try:
            while send.gate and (question := send.gate(connection)):
                question.on_reply(*await connection.exchange([question.command]))
            replies = await connection.exchange(send.commands)
        except BaseException as error:
            connection.fail(error)
            raise
        if self._is_closed:
            connection.close()
        else:
            connection.limit(self._idle_s)
            idle.append(connection)
        return replies

    async def close(self) -> None:
        """Closes this loop's idle connections. From now on, no connection stays open after its reply."""
        self._is_closed = True
        for idle in self._pool().idle.values():
            while idle:
                idle.pop().close()
        await asyncio.sleep(0)  # a transport closes its socket in the loop's next turn

    def _pool(self) -> Pool:
        loop = asyncio.get_running_loop()
        if loop not in self._pools:
            for ended in [other for other in list(self._pools) if other.is_closed()]:
                self._pools.pop(ended, None)
            self._pools[loop] = Pool()
        return self._pools[loop]


def time_limit(seconds: float | None, until: float) -> asyncio.Timeout:
    """Returns a limit that ends after these seconds, or at the time `until` if that is earlier."""
    seconds = min(seconds or math.inf, until - time.monotonic())
    return asyncio.timeout(seconds if seconds < math.inf else None)


async def reuse(idle: list[Connection]) -> Connection | None:
    """Returns a usable idle connection, or None."""
    while idle:
        connection = idle.pop()
        if await connection.is_usable():
            return connection
        connection.close()
    return None


async def connect(send: Send) -> Connection:
    """Returns a new connection to the Send's node, or raises NotSentError."""
    host = send.node.host
    try:
        try:
            async with time_limit(lookup_timeout_of(send), send.until):
                await asyncio.wrap_future(host.look_up())
        except OSError as error:
            raise host.failure_of_lookup(error) from error
        send.node.check_address()
        return Connection(send.node, await log_in(send))
    except redis.RedisError as error:
        raise NotSentError from error


async def log_in(send: Send) -> Any:
    """Returns redis-py's connection to the node's address. A certificate is checked against the host's name."""

    def arguments() -> dict[str, Any]:
        own = {**type(inner)._connection_arguments(inner), "host": node.ip}
        return own | {"server_hostname": node.host.name} if "ssl" in own else own

    node = send.node
    options: dict[str, Any] = node.host.options | {name: timeout_of(send, name) for name in TIMEOUTS}
    if "connection_class" in options:  # redis-py's blocking class for TLS
        options["connection_class"] = redis.asyncio.SSLConnection
    factory = redis.asyncio.ConnectionPool(**options)
    inner: Any = factory.connection_class(**factory.connection_kwargs)
    inner._connection_arguments = arguments
    try:
        async with time_limit(None, send.until):
            await inner.connect()
            await inner.send_command(*GREETING)
            await inner.read_response()
    except BaseException as error:
        await inner.disconnect(nowait=True)
        if isinstance(error, TimeoutError):
            raise redis.TimeoutError("no reply before the deadline") from None
        raise
    finally:
        del inner._connection_arguments
    return inner
