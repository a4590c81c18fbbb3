"""Sends the asyncio client's requests, and keeps the idle connections for reuse.

A Send is one try of a pipeline on one node. It has a connection to itself, because replies come in order: on a shared
one, a call that waits for a locked stream would hold up all behind it. A connection belongs to the event loop that
opened it, so each loop has its own pool, and its own queues for `max_connections`. A loop that isn't running thus takes
nothing from the others.

A connection is closed if its exchange fails or is cancelled, so no unread reply reaches the next call. A failure to
connect raises NotSentError, which tells the session that the commands have had no effect."""

import asyncio
import math
import os
import time
from collections import defaultdict
from collections.abc import Sequence
from typing import Any, override

import redis

from .addresses import Node
from .effects import Command, NotSentError, Send
from .queues import Queues
from .transfers import (
    PIECE_BYTES,
    Replies,
    check_login,
    checked_idle_s,
    connect_timeout_of,
    connecting,
    credentials_of,
    greeting_of,
    may_leave_watches,
    pack,
    pieces_of,
    timeout_of,
    tls_of,
)


class Connection(asyncio.Protocol):
    """A connection, which a timer closes when it is silent or idle for too long, or at a deadline.

    A timer for each request would cost more than the request's own work. So a pending timer is kept if it isn't too
    late, and it sets the next one if it turns out to be early."""

    _transport: asyncio.Transport

    def __init__(self, node: Node) -> None:
        self._node, self._replies = node, Replies()
        self._opened_at = self._heard_at = time.monotonic()
        self._silence_s = self._until = self._timer_at = math.inf
        self._timer: asyncio.TimerHandle | None = None
        self._changed: asyncio.Future[None] | None = None  # what an exchange waits for
        self._failure: redis.RedisError | None = None  # why the connection is closed
        self._is_full = False

    def is_usable(self) -> bool:
        """Tells whether this idle connection is open at both ends, and needn't be renewed."""
        is_current = self._opened_at >= self._node.renewed_at
        return is_current and not self._replies.has_data() and not self._transport.is_closing()

    def limit(self, silence_s: float, until: float = math.inf) -> None:
        """From now on, closes the connection after this much silence, or at the time `until`."""
        self._heard_at, self._silence_s, self._until = time.monotonic(), silence_s, until
        if until < self._timer_at or self._heard_at + silence_s < self._timer_at:
            self._watch()

    async def exchange(self, commands: Sequence[Command]) -> list[Any]:
        """Sends a pipeline, and reads all replies."""
        replies: list[Any] = []
        for piece in pieces_of(pack(commands, self._node.host.settings)):
            while self._is_full or self._transport.is_closing():
                await self._change()
            self._transport.write(piece)
        while not self._replies.fill(replies, len(commands)):
            await self._change()
        if may_leave_watches(replies):
            await self.exchange([["UNWATCH"]])
        return replies

    def close(self) -> None:
        """Closes the connection without waiting, and drops what is still unsent. A call that uses it fails."""
        if self._timer:
            self._timer.cancel()
        if not self._transport.is_closing():
            self._transport.abort()

    @override
    def connection_made(self, transport: Any) -> None:
        self._transport = transport
        transport.set_write_buffer_limits(PIECE_BYTES)

    @override
    def data_received(self, data: bytes) -> None:
        self._replies.feed(data)
        self._wake()

    @override
    def pause_writing(self) -> None:
        self._is_full = True

    @override
    def resume_writing(self) -> None:
        self._is_full = False
        self._wake()

    @override
    def connection_lost(self, exc: Exception | None) -> None:
        why = f"has failed: {exc}" if exc else "was closed"
        self._failure = self._failure or redis.ConnectionError(f"the connection to {self._node.ip} {why}")
        self._wake()

    async def _change(self) -> None:
        if self._failure:
            raise self._failure
        self._changed = asyncio.get_running_loop().create_future()
        await self._changed

    def _wake(self) -> None:
        self._heard_at = time.monotonic()
        if self._changed and not self._changed.done():
            self._changed.set_result(None)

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
            self._failure = redis.TimeoutError(f"no reply in time from {self._node.ip}")
            self.close()
            self._wake()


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
        connection = reuse(idle) or await connect(send)
        connection.limit(timeout_of(send), send.until)
        try:
            while send.gate and (question := send.gate(connection)):
                question.on_reply(*await connection.exchange([question.command]))
            replies = await connection.exchange(send.commands)
        except BaseException as error:
            connection.close()
            if isinstance(error, redis.TimeoutError):
                send.node.renew_connections()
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


def time_limit(seconds: float, until: float) -> asyncio.Timeout:
    """Returns a limit that ends after these seconds, or at the time `until` if that is earlier."""
    seconds = min(seconds, until - time.monotonic())
    return asyncio.timeout(seconds if seconds < math.inf else None)


def reuse(idle: list[Connection]) -> Connection | None:
    """Returns a usable idle connection, or None."""
    while idle:
        connection = idle.pop()
        if connection.is_usable():
            return connection
        connection.close()
    return None


async def connect(send: Send) -> Connection:
    """Returns a new connection to the Send's node, or raises NotSentError."""
    host = send.node.host
    try:
        try:
            async with time_limit(connect_timeout_of(send), send.until):
                await asyncio.wrap_future(host.look_up())
        except OSError as error:
            raise host.failure_of_lookup(error) from error
        send.node.check_address()
        return await log_in(await open_connection(send), send)
    except redis.RedisError as error:
        raise NotSentError from error


async def open_connection(send: Send) -> Connection:
    """Connects to the node's address. A certificate is checked against the host's name."""
    node, host, loop = send.node, send.node.host, asyncio.get_running_loop()
    with connecting(node) as sock:
        sock.setblocking(False)
        async with time_limit(connect_timeout_of(send), send.until):
            await loop.sock_connect(sock, (node.ip, host.settings.port))
            tls = tls_of(host)
            name = host.name if tls else None
            return (await loop.create_connection(lambda: Connection(node), sock=sock, ssl=tls, server_hostname=name))[1]


async def log_in(connection: Connection, send: Send) -> Connection:
    """Returns the connection once it is ready for requests. After a failure, it is closed."""
    host, credentials = send.node.host, credentials_of(send.node.host)
    try:
        async with time_limit(math.inf, send.until):
            login: list[Command] = [("AUTH", *await credentials.get_credentials_async())] if credentials else []
            connection.limit(timeout_of(send))
            for commands in login, greeting_of(host):
                check_login(commands, await connection.exchange(commands))
    except BaseException as error:
        connection.close()
        if isinstance(error, TimeoutError):
            raise redis.TimeoutError("no reply before the deadline") from None
        raise
    return connection
