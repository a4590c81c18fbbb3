"""Has what the blocking and the asyncio connections share: their sockets, time limits, login and protocol.

hiredis packs the commands and parses the replies. redis-py gives the options, the context for TLS, and the classes of
the errors.

Silence is the time since a byte last arrived, or since the network last took a piece of the request. The kernel would
take megabytes at once, and their slow way to the node would look like silence. So it is told to keep only one piece."""

import contextlib
import math
import socket
import ssl
import sys
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import hiredis
import redis
from redis.asyncio.connection import RedisSSLContext
from redis.connection import DefaultParser

from .addresses import Host, Node
from .effects import Command, Send

PACK_COMMAND: Callable[[Any], bytes] = hiredis.pack_command  # its own annotation allows only one word
PLAIN_TYPES = frozenset((str, bytes, int))
PIECE_BYTES = 32 << 10
# A Python built for older kernels, such as conda-forge's, lacks the name of this option.
NOTSENT_LOWAT: int | None = 25 if sys.platform == "linux" else getattr(socket, "TCP_NOTSENT_LOWAT", None)
# A read must see every earlier append, also one that went through another node.
GREETING = "ECONSISTENCY", "LINEARIZABLE"
INCOMPLETE = object()


class Replies:
    """Parses what one connection receives."""

    def __init__(self) -> None:
        self._reader = hiredis.Reader(redis.InvalidResponse, DefaultParser.parse_error, notEnoughData=INCOMPLETE)
        self.feed, self.has_data = self._reader.feed, self._reader.has_data

    def fill(self, replies: list[Any], count: int) -> bool:
        """Adds the complete replies to the list, and tells whether it has `count` of them.

        An error is added as a value, unless it is about the connection, as a refused login is."""
        while len(replies) < count and (reply := self._reader.gets()) is not INCOMPLETE:
            if isinstance(reply, redis.ConnectionError):
                raise reply
            replies.append(reply)
        return len(replies) == count


def may_leave_watches(replies: list[Any]) -> bool:
    """Tells whether a pipeline has failed, so that the server may keep its watches until an UNWATCH."""
    return len(replies) > 1 and any(isinstance(reply, redis.RedisError) for reply in replies)


@contextlib.contextmanager
def connecting(node: Node) -> Iterator[socket.socket]:
    """Yields a new socket for the node. If the block fails, it closes that, and turns an OSError into a RedisError."""
    settings, sock = node.host.settings, None
    try:
        sock = socket.socket(socket.AF_INET6 if ":" in node.ip else socket.AF_INET)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if settings.socket_keepalive:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for option, value in settings.socket_keepalive_options.items():
                sock.setsockopt(socket.IPPROTO_TCP, option, value)
        limit_unsent(sock)
        yield sock
    except BaseException as error:
        if sock:
            sock.close()
        if isinstance(error, OSError):
            raise redis.ConnectionError(f"can't connect to {node.ip}: {str(error) or 'timed out'}") from error
        raise


def limit_unsent(sock: socket.socket) -> None:
    """Limits the bytes that wait in the kernel, where the system can. Those under way aren't limited."""
    if NOTSENT_LOWAT is not None:
        with contextlib.suppress(OSError):
            sock.setsockopt(socket.IPPROTO_TCP, NOTSENT_LOWAT, PIECE_BYTES)


def tls_of(host: Host) -> ssl.SSLContext | None:
    """Returns the context for a host with TLS. Unless its options say otherwise, certificate and name are checked."""
    if not isinstance(host.settings, redis.SSLConnection):
        return None
    given = {name[4:]: value for name, value in host.options.items() if name[:4] == "ssl_" and "ocsp" not in name}
    checks: dict[str, Any] = {"cert_reqs": "required", "check_hostname": True}
    try:
        return RedisSSLContext(**checks | given).get()
    except ssl.SSLError as error:  # unlike a failed handshake, this isn't worth another try
        raise ssl.SSLCertVerificationError(f"a file has no usable certificate or key: {error}") from error


def credentials_of(host: Host) -> redis.CredentialProvider | None:
    """Returns what gives the arguments of AUTH, or None if the host needs no login."""
    settings = host.settings
    if not settings.credential_provider and (settings.username or settings.password):
        return redis.UsernamePasswordCredentialProvider(settings.username, settings.password)
    return settings.credential_provider  # type: ignore[no-any-return]


def greeting_of(host: Host) -> list[Command]:
    """Returns the commands that follow the login."""
    settings, driver = host.settings, host.settings.driver_info
    optional = [
        ("CLIENT", "SETNAME", settings.client_name),
        ("CLIENT", "SETINFO", "LIB-NAME", driver and driver.formatted_name),
        ("CLIENT", "SETINFO", "LIB-VER", driver and driver.lib_version),
        ("SELECT", settings.db),
    ]
    return [*(command for command in optional if command[-1]), GREETING]


def check_login(commands: Sequence[Command], replies: list[Any]) -> None:
    """Raises the first error. SETINFO only labels the connection, so a user needs no permission for it."""
    for command, reply in zip(commands, replies, strict=True):
        if isinstance(reply, redis.RedisError) and tuple(command[:2]) != ("CLIENT", "SETINFO"):
            raise reply


def pack(commands: Sequence[Command], settings: Any) -> bytes:
    """Returns the bytes that redis-py would send with a host's `settings`.

    It converts each word in Python, which takes a quarter of a short request's CPU time. So a command that needs no
    conversion goes straight to hiredis."""
    if len(commands) > 1:
        return b"".join([pack([command], settings) for command in commands])
    if commands and settings.encoder.encoding == "utf-8":
        words = tuple(commands[0])
        name = words[0]
        if PLAIN_TYPES.issuperset(map(type, words)) and isinstance(name, str) and name.isalpha():
            try:
                return PACK_COMMAND(words)
            except UnicodeError:  # a name has bytes that aren't UTF-8
                pass
    return b"".join(settings.pack_commands(commands))


def pieces_of(data: bytes) -> Iterator[memoryview]:
    """Cuts a request into pieces, without copying it."""
    view = memoryview(data)
    return (view[start : start + PIECE_BYTES] for start in range(0, len(view), PIECE_BYTES))


def timeout_of(send: Send, option: str = "socket_timeout") -> float:
    """Returns one of the node's timeouts, as the Send shortens it. Infinity means no limit."""
    return min(send.node.host.options[option] or math.inf, send.silence_s)


def connect_timeout_of(send: Send) -> float:
    """Returns how long a try waits for each step of connecting: the name lookup, TCP and TLS."""
    own = "socket_connect_timeout"
    return timeout_of(send, own) if send.node.host.options[own] else timeout_of(send)


def checked_idle_s(idle_s: float | None) -> float:
    """Validates the idle timeout. None becomes infinity, which keeps idle connections open."""
    if idle_s is not None and not idle_s > 0:
        raise ValueError(f"the idle_timeout must be a number of seconds above 0, or None, not {idle_s!r}")
    return idle_s or math.inf
