"""As blocking_connections.py, for asyncio. A connection belongs to the event loop that opened it."""

import asyncio
import contextlib
import math
import time
from collections.abc import Sequence
from typing import Any

import redis
import redis.asyncio

from .effects import Command, Node, NotSentError, Send


class Connections:
    """Those of a loop that has ended can't be closed any more, and are left to the garbage collector."""

    def __init__(self) -> None:
        self._idle: dict[asyncio.AbstractEventLoop, dict[Node, list[Any]]] = {}
        self._is_closed = False

    async def send(self, send: Send) -> list[Any]:
        """See Send."""
        idle, connection = self._of_loop().setdefault(send.node, []), None
        try:
            try:
                async with asyncio.timeout(send.until - time.monotonic() if send.until < math.inf else None):
                    connection = await reuse(idle) or await connect(send.node)
                    replies = await exchange(connection, send.commands)
                    replies = await exchange(connection, send.then(replies)) if send.then else replies
            except TimeoutError:
                raise redis.TimeoutError("no reply before the deadline") from None
        except BaseException as error:
            if connection:
                await connection.disconnect(nowait=True)
                while idle and isinstance(error, redis.TimeoutError):  # a firewall may have forgotten them too
                    await idle.pop().disconnect(nowait=True)
            elif isinstance(error, redis.RedisError):
                raise NotSentError from error
            raise
        idle.append(connection)
        if self._is_closed:
            await self.close()
        return replies

    async def close(self) -> None:
        """From now on, no connection stays open after its reply."""
        self._is_closed = True
        for idle in list(self._of_loop().values()):
            while idle:
                with contextlib.suppress(redis.TimeoutError):
                    await idle.pop().disconnect()

    def _of_loop(self) -> dict[Node, list[Any]]:
        loop = asyncio.get_running_loop()
        if loop not in self._idle:
            for ended in [other for other in list(self._idle) if other.is_closed()]:
                self._idle.pop(ended, None)
        return self._idle.setdefault(loop, {})


async def reuse(idle: list[Any]) -> Any:
    """An idle connection that the server hasn't closed, or None."""
    while idle:
        connection = idle.pop()
        can_read = getattr(connection, "can_read", None) or connection.can_read_destructive  # of older redis-py
        with contextlib.suppress(redis.RedisError, OSError):
            if not await can_read():
                return connection
        await connection.disconnect(nowait=True)
    return None


async def connect(node: Node) -> Any:
    """The node's options name the blocking class of a TLS connection."""

    async def greet(connection: Any) -> None:
        await connection.on_connect()
        await connection.send_command("ECONSISTENCY", "LINEARIZABLE")
        await connection.read_response()

    tls: dict[str, Any] = {"connection_class": redis.asyncio.SSLConnection}
    options = node.options | tls if "connection_class" in node.options else node.options
    factory = redis.asyncio.ConnectionPool(**options, redis_connect_func=greet)
    connection = factory.connection_class(**factory.connection_kwargs)
    try:
        await connection.connect()
    except BaseException:
        await connection.disconnect(nowait=True)
        raise
    return connection


async def exchange(connection: Any, commands: Sequence[Command]) -> list[Any]:
    """As in blocking_connections.py."""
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
