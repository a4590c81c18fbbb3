"""Sends the blocking client's requests, and keeps the idle connections for reuse.

A Send is one try of a pipeline on one node, which must end by its time `until`. It has a connection to itself, and the
session limits how many run at a time. A failure to connect raises NotSentError, which tells the session that the
commands have had no effect. A timer closes the connections that have been idle for too long.

redis-py's own connections aren't used: they have no deadline, and can't check a certificate against a host's name while
they connect to a chosen one of its addresses."""

import contextlib
import math
import os
import selectors
import socket
import ssl
import threading
import time
from collections.abc import Sequence
from typing import Any

import redis

from .addresses import Node
from .effects import Command, NotSentError, Send
from .transfers import (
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

SWEEPS_PER_IDLE_TIME = 4
RECEIVE_BYTES = 64 << 10  # more than a record of TLS, so that none stays decrypted but unread
WOULD_BLOCK = BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError
# The default selector would take a second file descriptor for each connection.
Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)


class Connection:
    """A socket whose calls wait for at most `silence_s` each, and all together until the time `until`.

    It doesn't block, since a socket with a timeout also polls before each send, which nearly always has room."""

    def __init__(self, sock: socket.socket, send: Send) -> None:
        self._socket, self._node, self._replies, self._selector = sock, send.node, Replies(), Selector()
        self.silence_s, self.until = timeout_of(send), send.until
        self.pid, self.idle_since = os.getpid(), time.monotonic()
        self._opened_at = self.idle_since
        sock.setblocking(False)
        self._selector.register(sock, selectors.EVENT_READ)

    def is_usable(self) -> bool:
        """Tells whether this idle connection belongs to this process, is open at both ends, and needn't be renewed."""
        is_current = self.pid == os.getpid() and self._opened_at >= self._node.renewed_at
        return is_current and not self._replies.has_data() and not self._selector.select(0)

    def exchange(self, commands: Sequence[Command]) -> list[Any]:
        """Sends a pipeline, and reads all replies."""
        data, replies = pack(commands, self._node.host.settings), list[Any]()
        try:
            for piece in pieces_of(data):
                self._write(piece)
            while not self._replies.fill(replies, len(commands)):
                self._receive()
        except OSError as error:
            raise redis.ConnectionError(f"the connection to {self._node.ip} has failed: {error}") from error
        if may_leave_watches(replies):
            self.exchange([["UNWATCH"]])
        return replies

    def close(self) -> None:
        """Closes the socket. Its own process also ends the connection, of which a fork may have a copy."""
        if self.pid == os.getpid():
            with contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()

    def __del__(self) -> None:
        self._socket.close()

    def _write(self, piece: memoryview) -> None:
        while piece:
            try:
                piece = piece[self._socket.send(piece) :]
            except WOULD_BLOCK:
                self._selector.modify(self._socket, selectors.EVENT_WRITE)
                self._wait()
                self._selector.modify(self._socket, selectors.EVENT_READ)

    def _receive(self) -> None:
        self._wait()
        try:
            data = self._socket.recv(RECEIVE_BYTES)
        except WOULD_BLOCK:  # a record of TLS is incomplete
            return
        if not data:
            raise redis.ConnectionError(f"{self._node.ip} has closed the connection")
        self._replies.feed(data)

    def _wait(self) -> None:
        if not self._selector.select(within(self.until, self.silence_s)):
            raise redis.TimeoutError(f"no reply in time from {self._node.ip}")


def within(until: float, timeout: float) -> float | None:
    """Returns the timeout, shortened to end by `until`, or None for no limit. Raises if that time has passed."""
    left = min(until - time.monotonic(), timeout)
    if left <= 0:
        raise redis.TimeoutError("no reply before the deadline")
    return left if left < math.inf else None


class Connections:
    """The idle connections of one client. No lock is needed, because a list's `append` and `pop` are atomic."""

    def __init__(self, idle_s: float | None) -> None:
        self._idle: dict[Node, list[Connection]] = {}  # the connection that was used last is at the end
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
                question.on_reply(*connection.exchange([question.command]))
            replies = connection.exchange(send.commands)
        except BaseException as error:
            connection.close()  # its unread replies and its watches must not reach the next caller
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
                    connection.close()
        self._timer_pid = 0
        if any(list(self._idle.values())):
            self._set_timer()


def close_all(idle: list[Connection]) -> None:
    """Closes the list's connections, while other threads may still take some."""
    with contextlib.suppress(IndexError):
        while True:
            idle.pop().close()


def reuse(idle: list[Connection], send: Send) -> Connection | None:
    """Returns a usable idle connection, with the Send's time limits, or None."""
    while True:
        try:
            connection = idle.pop()
        except IndexError:
            return None
        if connection.is_usable():
            connection.silence_s, connection.until = timeout_of(send), send.until
            return connection
        connection.close()


def connect(send: Send) -> Connection:
    """Connects to the node's address, and logs in. A certificate is checked against the host's name."""
    node, host, until, seconds = send.node, send.node.host, send.until, connect_timeout_of(send)
    try:
        host.look_up().result(within(until, seconds))
    except OSError as error:
        raise host.failure_of_lookup(error) from error
    node.check_address()
    with connecting(node) as sock:
        sock.settimeout(within(until, seconds))
        sock.connect((node.ip, host.settings.port))
        if tls := tls_of(host):
            sock.settimeout(within(until, seconds))
            sock = tls.wrap_socket(sock, server_hostname=host.name)
    connection, credentials = Connection(sock, send), credentials_of(host)
    try:
        for commands in [("AUTH", *credentials.get_credentials())] if credentials else [], greeting_of(host):
            check_login(commands, connection.exchange(commands))
    except BaseException:
        connection.close()
        raise
    return connection
