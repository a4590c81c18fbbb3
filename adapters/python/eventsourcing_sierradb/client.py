"""Connections to SierraDB: failover, retries, and its errors as the library's exceptions."""

import time
from collections.abc import Sequence
from typing import Any
from urllib.parse import urlsplit

import redis
from eventsourcing.persistence import (
    DatabaseError,
    DataError,
    IntegrityError,
    InterfaceError,
    NotSupportedError,
    OperationalError,
    PersistenceError,
    ProgrammingError,
)
from redis import exceptions
from redis.connection import parse_url

Command = Sequence[str | bytes | int]

# A URL overrides these.
DEFAULT_OPTIONS = {"port": 9090, "socket_connect_timeout": 2.0, "socket_timeout": 10.0, "max_connections": 10_000}
PAUSE_S_MIN, PAUSE_S_MAX = 0.01, 0.5

UNREACHABLE = (exceptions.ConnectionError, exceptions.TimeoutError)
# redis-py has classes for some of the server's codes, and leaves the others in the message.
TEMPORARY = (*UNREACHABLE, exceptions.ReadOnlyError, exceptions.TryAgainError, exceptions.ClusterDownError)
TEMPORARY_CODES = ("TIMEOUT", "WRITEERR", "READONLY", "TRYAGAIN", "CLUSTERDOWN")
PERMANENT_CODES = {"WRONGVER": IntegrityError, "MAXSIZE": DataError, "INVALIDARG": DataError}


class Client:
    """Sends commands to one of the given nodes, and moves to the next when that fails. Threads may share it."""

    def __init__(self, urls: Sequence[str], timeout_s: float) -> None:
        self._nodes = [Node(url) for url in urls]
        self._current = 0
        self._timeout_s = timeout_s
        self._has_connected = False

    def connect(self) -> None:
        """Tries each node once, so that a wrong address fails when the application starts, and without delay."""
        if self._has_connected:
            return
        failures = []
        for index, node in enumerate(self._nodes):
            try:
                node.execute([["PING"]])
            except exceptions.RedisError as error:
                if not is_temporary(error):
                    raise translate(error, node.address) from error
                failures.append(f"{node.address} ({error})")
            else:
                self._current, self._has_connected = index, True
                return
        raise OperationalError(f"Can't reach SierraDB at {' or '.join(failures)}. Start it, or correct SIERRADB_URL")

    def execute(self, *commands: Command) -> list[Any]:
        """Sends the commands in one pipeline, and returns their replies.

        After a temporary error they are all sent again, so each append needs an idempotency key.
        """
        deadline = time.monotonic() + self._timeout_s
        pause_s = PAUSE_S_MIN
        while True:
            index = self._current
            node = self._nodes[index]
            try:
                return node.execute(commands)
            except exceptions.RedisError as error:
                if not is_temporary(error):
                    raise translate(error, node.address) from error
                self._current = (index + 1) % len(self._nodes)
                if time.monotonic() >= deadline:
                    raise OperationalError(
                        f"SierraDB was unavailable for {self._timeout_s:g} s (SIERRADB_TIMEOUT). If this was a save, "
                        f"it may have been stored. The last error, from {node.address}: {error}"
                    ) from error
            time.sleep(pause_s)
            pause_s = min(2 * pause_s, PAUSE_S_MAX)

    def close(self) -> None:
        for node in self._nodes:
            node.close()


class Node:
    """A pool of connections to one address."""

    def __init__(self, url: str) -> None:
        fixed = {"protocol": 2, "decode_responses": False, "redis_connect_func": greet}
        try:
            parts = urlsplit(url)
            if not parts.hostname:
                raise ValueError("no host")
            self._pool = redis.ConnectionPool(**{**DEFAULT_OPTIONS, **parse_url(url), **fixed})
            self._pool.connection_class(**self._pool.connection_kwargs)  # rejects unknown options
        except (ValueError, TypeError, exceptions.RedisError):
            # Neither the URL nor the parser's message is shown: they can contain the password.
            raise OSError(
                "SIERRADB_URL must look like redis://user:password@host:9090, or rediss://... for TLS, with only "
                "redis-py's options in its query. Percent-encode special characters in the password"
            ) from None
        self.address = parts.netloc.rpartition("@")[2]
        self._is_closed = False

    def execute(self, commands: Sequence[Command]) -> list[Any]:
        """Raises the first error among the replies: in a transaction, that is the cause of the others."""
        connection = self._pool.get_connection()
        try:
            connection.send_packed_command(connection.pack_commands(commands))
            replies = [read_reply(connection) for _ in commands]
        except BaseException:
            connection.disconnect()  # its unread replies must not reach the next caller
            raise
        finally:
            self._pool.release(connection)
            if self._is_closed:
                self.close()
        for reply in replies:
            if isinstance(reply, exceptions.ResponseError):
                raise reply
        return replies

    def close(self) -> None:
        """A connection that another thread is using is closed after its reply."""
        self._is_closed = True
        self._pool.disconnect(inuse_connections=False)


def as_map(reply: list[Any]) -> dict[bytes, Any]:
    """RESP2 sends a map as a flat array."""
    return dict(zip(reply[::2], reply[1::2], strict=True))


def greet(connection: Any) -> None:
    """The library expects a read to see every earlier save, also one that went through another node."""
    connection.on_connect()
    connection.send_command("ECONSISTENCY", "LINEARIZABLE")
    connection.read_response()


def read_reply(connection: Any) -> Any:
    try:
        return connection.read_response()
    except exceptions.ResponseError as error:
        return error


def is_temporary(error: exceptions.RedisError) -> bool:
    if isinstance(error, exceptions.AuthenticationError):
        return False
    return isinstance(error, TEMPORARY) or str(error).startswith(TEMPORARY_CODES)


def translate(error: exceptions.RedisError, address: str) -> PersistenceError:
    message = str(error)
    if isinstance(error, exceptions.AuthenticationError):
        return OperationalError(f"{address} refused the login: {message}. Check the user and password in SIERRADB_URL")
    if isinstance(error, exceptions.NoPermissionError):
        return ProgrammingError(f"{message}. The README of eventsourcing-sierradb has the line for the users file")
    if isinstance(error, exceptions.InvalidResponse):
        return InterfaceError(f"{address} is not SierraDB's port for clients. Correct SIERRADB_URL")
    if message.startswith("unknown command"):
        return NotSupportedError(f"{address} must run SierraDB 0.3 or newer. It replied: {message}")
    return PERMANENT_CODES.get(message.partition(" ")[0], DatabaseError)(message)
