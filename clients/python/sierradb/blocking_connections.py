"""Carries out a Send on one of redis-py's connections, and keeps the idle ones. The session limits their number.

redis-py's own pool isn't used: it has no deadline, and older versions take a lock that a signal handler can't.
"""

import contextlib
import math
import os
import socket
import time
from collections.abc import Sequence
from typing import Any

import redis

from .effects import Command, Node, NotSentError, Send


class DeadlineSocket:
    """A socket's timeout holds for each call, so a reply that arrives slowly would outlast any deadline."""

    def __init__(self, inner: socket.socket, until: float) -> None:
        self._inner, self.until = inner, until
        self.fileno, self.gettimeout, self.settimeout = inner.fileno, inner.gettimeout, inner.settimeout

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    def recv(self, *arguments: Any) -> bytes:
        """As the socket's."""
        return self._limited().recv(*arguments)

    def recv_into(self, *arguments: Any) -> int:
        """As the socket's."""
        return self._limited().recv_into(*arguments)

    def sendall(self, *arguments: Any) -> None:
        """As the socket's."""
        self._limited().sendall(*arguments)

    def _limited(self) -> socket.socket:
        timeout = self.gettimeout()
        if (shorter := within(self.until, timeout)) != timeout:
            self.settimeout(shorter)
        return self._inner


def within(until: float, timeout: float | None) -> float | None:
    """A socket's timeout, shortened so that it ends by then."""
    left = until - time.monotonic()
    if left <= 0:
        raise redis.TimeoutError("no reply before the deadline")
    return left if left < (math.inf if timeout is None else timeout) else timeout


class Connections:
    """It takes no lock: a list's `append` and `pop` are atomic."""

    def __init__(self) -> None:
        self._idle: dict[Node, list[Any]] = {}
        self._is_closed = False

    def send(self, send: Send) -> list[Any]:
        """See Send."""
        idle = self._idle.setdefault(send.node, [])
        try:
            connection = reuse(idle, send.until) or connect(send.node, send.until)
        except redis.RedisError as error:
            raise NotSentError from error
        try:
            replies = exchange(connection, send.commands)
            replies = exchange(connection, send.then(replies)) if send.then else replies
        except BaseException as error:
            connection.disconnect()  # its unread replies and its watches must not reach the next caller
            if isinstance(error, redis.TimeoutError):
                close_all(idle)  # a firewall may have forgotten them too, and each would cost a timeout
            raise
        idle.append(connection)
        if self._is_closed:
            self.close()
        return replies

    def close(self) -> None:
        """From now on, no connection stays open after its reply."""
        self._is_closed = True
        for idle in list(self._idle.values()):
            close_all(idle)


def close_all(idle: list[Any]) -> None:
    """Other threads may take some meanwhile."""
    with contextlib.suppress(IndexError):
        while True:
            idle.pop().disconnect()


def reuse(idle: list[Any], until: float) -> Any:
    """An idle connection of this process that the server hasn't closed, or None."""
    while True:
        try:
            connection = idle.pop()
        except IndexError:
            return None
        try:
            connection.limited.until = math.inf
            if connection.pid == os.getpid() and not connection.can_read():
                if connection.limited.gettimeout() != connection.socket_timeout:
                    connection.limited.settimeout(connection.socket_timeout)
                connection.limited.until = until
                return connection
        except (redis.RedisError, OSError):
            pass
        connection.disconnect()


def connect(node: Node, until: float) -> Any:
    """A read must see every earlier append, also one that went through another node."""

    def greet(connection: Any) -> None:
        connection.limited = connection._sock = DeadlineSocket(connection._sock, until)
        connection.socket_timeout = node.options["socket_timeout"]
        connection.on_connect()
        connection.send_command("ECONSISTENCY", "LINEARIZABLE")
        connection.read_response()

    options = dict(node.options)
    for name in "socket_connect_timeout", "socket_timeout":
        options[name] = within(until, options[name])
    factory = redis.ConnectionPool(**options, redis_connect_func=greet)
    connection = factory.connection_class(**factory.connection_kwargs)
    try:
        connection.connect()
    except BaseException:
        connection.disconnect()
        raise
    return connection


def exchange(connection: Any, commands: Sequence[Command]) -> list[Any]:
    """After an error, the server keeps a transaction's watches for the next one."""
    connection.send_packed_command(connection.pack_commands(commands))
    replies, has_failed = [], False
    for _ in commands:
        try:
            replies.append(connection.read_response())
        except redis.ResponseError as error:
            replies.append(error)
            has_failed = True
    if has_failed and len(commands) > 1:
        exchange(connection, [["UNWATCH"]])
    return replies
