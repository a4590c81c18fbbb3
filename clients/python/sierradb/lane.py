"""Implements a lane: a pipelined asyncio connection, which the reads or the commits of one bucket (shard) share.

Each call queues its command and a future. One task reads replies while any are outstanding, and resolves the futures in
order. A cancelled call's future stays in the queue, so that later replies still reach the right calls."""

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any

import redis

from .effects import Command, NotSentError

CALLS_MAX = 256
# Replies come in order. If the next one takes this long, new calls use other connections.
STALL_S = 0.25


class Lane:
    """One shared connection. An error of the connection fails all outstanding calls, and ends the lane."""

    def __init__(
        self, packer: Any, connect: Callable[[Any], Awaitable[Any]], on_end: Callable[[Any, BaseException | None], None]
    ) -> None:
        """`packer` encodes commands. `connect` gets the lane's idle connection or None, and returns a working one.

        `on_end` is called once, with the lane's last connection and the error that has ended it."""
        self._packer, self._connect, self._on_end = packer, connect, on_end
        self._connection: Any = None
        self._replies: deque[asyncio.Future[Any]] = deque()
        self._unsent: list[bytes] = []
        self._reader: asyncio.Task[None] | None = None
        self._is_ready = self._has_ended = False
        self.heard_at = time.monotonic()

    def is_idle(self) -> bool:
        """Tells whether no reply is outstanding."""
        return self._reader is None

    def admits(self) -> bool:
        """Tells whether a new call can expect a prompt reply."""
        return self.is_idle() or (len(self._replies) < CALLS_MAX and time.monotonic() - self.heard_at < STALL_S)

    async def send(self, command: Command) -> Any:
        """Returns the reply, which may be an error."""
        loop = asyncio.get_running_loop()
        self._unsent.append(b"".join(self._packer.pack_command(*command)))  # a wrong argument fails only its own call
        self._replies.append(reply := loop.create_future())
        if self._reader is None:
            self._reader, self.heard_at = loop.create_task(self._read()), time.monotonic()
        elif len(self._unsent) == 1:
            loop.call_soon(self._write)  # one write for all calls of this turn of the loop
        try:
            return await reply
        except asyncio.CancelledError:
            if all(one.done() for one in self._replies) and not self.admits():
                self.end()  # without a socket's timeout, nothing else would end a silent lane
            raise

    def end(self, error: BaseException | None = None) -> None:
        """Fails the outstanding calls, and gives the connection up."""
        if self._has_ended:
            return
        self._has_ended, was_sent, self._is_ready = True, self._is_ready, False
        for reply in self._replies:
            if not reply.done():
                reply.set_exception(failure_of(error, was_sent=was_sent))
        if self._reader and self._reader is not asyncio.current_task(self._reader.get_loop()):
            self._reader.cancel()
        self._on_end(self._connection, error)

    def _write(self) -> None:
        if self._is_ready and self._unsent:
            data, self._unsent = b"".join(self._unsent), []
            try:
                self._connection._writer.write(data)
            except Exception as error:
                self.end(error)

    async def _read(self) -> None:
        """Connects, writes the queued commands, and reads replies until none is outstanding."""
        try:
            idle, self._connection = self._connection, None
            self._connection, self._is_ready = await self._connect(idle), True
            self._write()
            while self._replies and not self._has_ended:
                try:
                    result = await self._connection.read_response(disconnect_on_error=False)
                except (redis.ResponseError, redis.BusyLoadingError) as error:
                    result = error
                self.heard_at = time.monotonic()
                if not (reply := self._replies.popleft()).done():
                    reply.set_result(result)
            self._reader, self._is_ready = None, False
        except BaseException as error:
            self.end(error)
            if not isinstance(error, Exception):
                raise


def failure_of(error: BaseException | None, *, was_sent: bool) -> Exception:
    """Returns a new error for one call of a failed lane: NotSentError if the lane had no connection ready.

    Otherwise it is a connection error, because an error reply to one call says nothing about the others' outcome."""
    broken = redis.ConnectionError(str(error or "") or "the connection was closed")
    if was_sent:
        return broken
    unsent = NotSentError()
    unsent.__cause__ = error if isinstance(error, redis.RedisError) else broken
    return unsent
