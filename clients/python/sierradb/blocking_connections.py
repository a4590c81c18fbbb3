"""Sends the blocking client's requests on redis-py's connections, and keeps the idle ones for reuse.

A Send is one try of a pipeline on one node, which must end by its time `until`. It has a connection to itself, and the
session limits how many run at a time. A failure to connect raises NotSentError, which tells the session that the
commands have had no effect. A timer closes the connections that have been idle for too long.

redis-py's own pool isn't used: it has no deadline, and older versions take a lock that a signal handler can't. Two
of its private names are, `_sock` and `_wrap_socket_with_ssl`, for which pyproject.toml bounds its version."""

import contextlib
import math
import os
import socket
import threading
import time
from collections.abc import Sequence
from typing import Any

import redis

from .addresses import Node
from .effects import Command, NotSentError, Send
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

SWEEPS_PER_IDLE_TIME = 4


class DeadlineSocket:
    """Gives a socket a deadline. Its own timeout holds for each call, so a slowly arriving reply could outlast that."""

    def __init__(self, inner: socket.socket, until: float) -> None:
        self._inner, self.until = inner, until
        self._is_plain_file = os.name == "posix" and type(inner) is socket.socket
        self.fileno, self.gettimeout, self.settimeout = inner.fileno, inner.gettimeout, inner.settimeout

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    def recv(self, *arguments: Any) -> bytes:
        """Receives bytes before the deadline."""
        return self._limited().recv(*arguments)

    def recv_into(self, *arguments: Any) -> int:
        """Receives into a buffer before the deadline."""
        return self._limited().recv_into(*arguments)

    def sendall(self, data: bytes) -> None:
        """Sends all bytes before the deadline. The socket's timeout holds for each piece.

        A socket with a timeout polls before each send, and each system call passes the interpreter to another thread.
        The kernel nearly always has room for a request, so a plain write is tried first."""
        inner, sent = self._limited(), 0
        if self._is_plain_file and len(data) <= PIECE_BYTES:
            try:
                sent = os.write(inner.fileno(), data)
            except BlockingIOError:
                sent = 0
        if sent < len(data):
            for piece in pieces_of(data[sent:]):
                self._limited().sendall(piece)

    def _limited(self) -> socket.socket:
        timeout = self.gettimeout()
        if (shorter := within(self.until, timeout)) != timeout:
            self.settimeout(shorter)
        return self._inner


def within(until: float, timeout: float | None) -> float | None:
    """Returns the timeout, shortened to end by `until`. Raises redis.TimeoutError if that time has passed."""
    left = until - time.monotonic()
    if left <= 0:
        raise redis.TimeoutError("no reply before the deadline")
    return left if left < (math.inf if timeout is None else timeout) else timeout


class Connections:
    """The idle connections of one client. No lock is needed, because a list's `append` and `pop` are atomic."""

    def __init__(self, idle_s: float | None) -> None:
        self._idle: dict[Node, list[Any]] = {}  # the connection that was used last is at the end
        self._is_closed = False
        self._idle_s = checked_idle_s(idle_s)
        self._timer: threading.Timer | None = None
        self._timer_pid = 0  # the process in which a timer is pending

    def send(self, send: Send) -> list[Any]:
        """Carries out one try, and returns its replies. Error replies are among them as values."""
        idle = self._idle.setdefault(send.node, [])
        try:
            connection = reuse(idle, send) or connect(send)
        except redis.RedisError as error:
            raise NotSentError from error
        try:
            while send.gate and (question := send.gate(connection)):
                question.on_reply(*exchange(connection, [question.command]))
            replies = exchange(connection, send.commands)
        except BaseException as error:
            connection.disconnect()  # its unread replies and its watches must not reach the next caller
            if isinstance(error, redis.TimeoutError):
                send.node.renew_connections()
            raise
        connection.idle_since = time.monotonic()
        idle.append(connection)
        if self._is_closed:
            self.close()
        # No timer is pending in this process. A connection's `pid` is that of the process that made it.
        elif self._timer_pid != connection.pid:
            self._set_timer()
        return replies

    def close(self) -> None:
        """Closes the idle connections. From now on, no connection stays open after its reply."""
        self._is_closed = True
        if self._timer and self._timer_pid == os.getpid():
            self._timer.cancel()
        for idle in list(self._idle.values()):
            close_all(idle)

    def _set_timer(self) -> None:
        self._timer_pid = os.getpid()
        if self._idle_s < threading.TIMEOUT_MAX:
            timer = threading.Timer(self._idle_s / SWEEPS_PER_IDLE_TIME, self._close_unused)
            timer.name, timer.daemon, self._timer = "sierradb-idle", True, timer
            with contextlib.suppress(RuntimeError):  # the interpreter is shutting down
                timer.start()

    def _close_unused(self) -> None:
        oldest = time.monotonic() - self._idle_s
        for idle in list(self._idle.values()):
            for connection in [one for one in list(idle) if one.idle_since < oldest]:
                with contextlib.suppress(ValueError):  # another thread has taken it
                    idle.remove(connection)
                    connection.disconnect()
        self._timer_pid = 0
        if any(list(self._idle.values())):
            self._set_timer()


def close_all(idle: list[Any]) -> None:
    """Closes the list's connections, while other threads may still take some."""
    with contextlib.suppress(IndexError):
        while True:
            idle.pop().disconnect()


def reuse(idle: list[Any], send: Send) -> Any:
    """Returns an idle connection of this process that the server hasn't closed, and that needn't be renewed."""
    while True:
        try:
            connection = idle.pop()
        except IndexError:
            return None
        try:
            limited = connection.limited
            limited.until = math.inf
            is_current = connection.pid == os.getpid() and connection.opened_at >= send.node.renewed_at
            if is_current and not connection.can_read():
                if limited.gettimeout() != (timeout := timeout_of(send, "socket_timeout")):
                    limited.settimeout(timeout)
                limited.until = send.until
                return connection
        except (redis.RedisError, OSError):
            pass
        connection.disconnect()


def connect(send: Send) -> Any:
    """Connects to the node's address, and logs in. A certificate is checked against the host's name."""
    node, host, until = send.node, send.node.host, send.until

    def greet(connection: Any) -> None:
        limit_unsent(connection._sock)
        connection.limited = connection._sock = DeadlineSocket(connection._sock, until)
        connection.socket_timeout = host.options["socket_timeout"]
        connection.on_connect()
        connection.send_command(*GREETING)
        connection.read_response()

    def begin_tls(sock: socket.socket) -> Any:
        connection.host = host.name
        return type(connection)._wrap_socket_with_ssl(connection, sock)

    try:
        host.look_up().result(within(until, lookup_timeout_of(send)))
    except OSError as error:
        raise host.failure_of_lookup(error) from error
    node.check_address()
    timeouts = {name: within(until, timeout_of(send, name)) for name in TIMEOUTS}
    options: dict[str, Any] = host.options | timeouts | {"host": node.ip}
    factory = redis.ConnectionPool(**options, redis_connect_func=greet)
    connection: Any = factory.connection_class(**factory.connection_kwargs)
    connection.opened_at, connection._wrap_socket_with_ssl = time.monotonic(), begin_tls
    try:
        connection.connect()
    except BaseException:
        connection.disconnect()
        raise
    finally:
        del connection._wrap_socket_with_ssl  # a cycle would keep the socket of a dropped client open
    return connection


def exchange(connection: Any, commands: Sequence[Command]) -> list[Any]:
    """Sends a pipeline and reads all replies. After an error it sends UNWATCH, or the server would keep the watches."""
    connection.send_packed_command([pack(commands, connection)])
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
