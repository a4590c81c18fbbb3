"""Sends the blocking client's requests on redis-py's connections, and keeps the idle ones for reuse.

A Send is one try of a pipeline on one node, which must end by its time `until`. It has a connection to itself, and the
session limits how many run at a time. A failure to connect raises NotSentError, which tells the session that the
commands have had no effect. A Send's `then` makes a second pipeline from the first one's replies, for the same
connection. A timer closes the connections that have been idle for too long.

redis-py's own pool isn't used: it has no deadline, and older versions take a lock that a signal handler can't."""

import contextlib
import math
import os
import socket
import threading
import time
from collections.abc import Sequence
from typing import Any

import redis

from .effects import Command, Node, NotSentError, Send

SWEEPS_PER_IDLE_TIME = 4


class DeadlineSocket:
    """Gives a socket a deadline. Its own timeout holds for each call, so a slowly arriving reply could outlast that."""

    def __init__(self, inner: socket.socket, until: float) -> None:
        self._inner, self.until = inner, until
        self.fileno, self.gettimeout, self.settimeout = inner.fileno, inner.gettimeout, inner.settimeout

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    def recv(self, *arguments: Any) -> bytes:
        """Receives bytes before the deadline."""
        return self._limited().recv(*arguments)

    def recv_into(self, *arguments: Any) -> int:
        """Receives into a buffer before the deadline."""
        return self._limited().recv_into(*arguments)

    def sendall(self, *arguments: Any) -> None:
        """Sends all bytes before the deadline."""
        self._limited().sendall(*arguments)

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
            connection = reuse(idle, send.until) or connect(send.node, send.until)
        except redis.RedisError as error:
            raise NotSentError from error
        try:
            replies = exchange(connection, send.commands)
            replies = exchange(connection, send.then(replies)) if send.then else replies
        except BaseException as error:
            connection.disconnect()  # its unread replies and its watches must not reach the next caller
            if isinstance(error, redis.TimeoutError):
                send.node.addresses.on_failure(connection.address)
                close_all(idle)  # a firewall may have forgotten them too, and each would cost a timeout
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


def checked_idle_s(idle_s: float | None) -> float:
    """Validates the idle timeout. None becomes infinity, which keeps idle connections open."""
    if idle_s is not None and not idle_s > 0:
        raise ValueError(f"the idle_timeout must be a number of seconds above 0, or None, not {idle_s!r}")
    return idle_s or math.inf


def close_all(idle: list[Any]) -> None:
    """Closes the list's connections, while other threads may still take some."""
    with contextlib.suppress(IndexError):
        while True:
            idle.pop().disconnect()


def reuse(idle: list[Any], until: float) -> Any:
    """Returns an idle connection of this process that the server hasn't closed, or None."""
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
    """Tries the host's addresses in turn until one is reached, as for a localhost that is also ::1."""
    try:
        found = node.addresses.look_up(node.options["host"]).result(within(until, lookup_s_of(node)))
    except OSError as error:
        raise failure_of_lookup(node, error) from error
    *others, last = node.addresses.in_order(found)
    for address in others:
        reached: list[bool] = []
        try:
            return connect_to(node, address, until, reached)
        except redis.RedisError:
            if reached:
                raise
    return connect_to(node, last, until, [])


def lookup_s_of(node: Node) -> float | None:
    """Returns how long a try waits for a name lookup."""
    return node.options["socket_connect_timeout"] or node.options["socket_timeout"]  # type: ignore[no-any-return]


def failure_of_lookup(node: Node, error: OSError) -> redis.ConnectionError:
    """Returns the error for a failed name lookup. A timeout has no text of its own, so it gets one."""
    return redis.ConnectionError(str(error) or f"the lookup of {node.options['host']} takes too long")


def connect_to(node: Node, address: str, until: float, reached: list[bool]) -> Any:
    """Connects to one address and sets the connection up. `reached` gets an item once TCP is connected.

    Two private parts of redis-py are replaced: `_sock`, to enforce the deadline, and `_wrap_socket_with_ssl`, to check
    the certificate against the host's name."""

    def greet(connection: Any) -> None:
        reached.append(True)
        connection.limited = connection._sock = DeadlineSocket(connection._sock, until)
        connection.socket_timeout = node.options["socket_timeout"]
        connection.on_connect()
        # A read must see every earlier append, also one that went through another node.
        connection.send_command("ECONSISTENCY", "LINEARIZABLE")
        connection.read_response()

    def begin_tls(sock: socket.socket) -> Any:
        reached.append(True)
        connection.host = node.options["host"]  # the certificate must have the name, not the address
        return type(connection)._wrap_socket_with_ssl(connection, sock)

    options: dict[str, Any] = node.options | {"host": address}
    for name in "socket_connect_timeout", "socket_timeout":
        options[name] = within(until, options[name])
    factory = redis.ConnectionPool(**options, redis_connect_func=greet)
    connection: Any = factory.connection_class(**factory.connection_kwargs)
    connection.address, connection._wrap_socket_with_ssl = address, begin_tls
    try:
        connection.connect()
    except BaseException:
        node.addresses.on_failure(address)
        connection.disconnect()
        raise
    finally:
        del connection._wrap_socket_with_ssl  # a cycle would keep the socket of a dropped client open
    return connection


def exchange(connection: Any, commands: Sequence[Command]) -> list[Any]:
    """Sends a pipeline and reads all replies. After an error it sends UNWATCH, or the server would keep the watches."""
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
