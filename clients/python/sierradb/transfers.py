"""Has what the blocking and the asyncio connections share: their time limits, and how they send a request.

Silence is the time since a byte last arrived, or since the network last took a piece of the request. The kernel would
take megabytes at once, and their slow way to the node would look like silence. So it is told to keep only one piece."""

import contextlib
import importlib
import math
import socket
import sys
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from .effects import Command, Send

try:
    PACK_COMMAND: Callable[[tuple[Any, ...]], bytes] | None = importlib.import_module("hiredis").pack_command
except (ImportError, AttributeError):
    PACK_COMMAND = None

PLAIN_TYPES = frozenset((str, bytes, int))
PIECE_BYTES = 32 << 10
# A Python built for older kernels, such as conda-forge's, lacks the name of this option.
NOTSENT_LOWAT: int | None = 25 if sys.platform == "linux" else getattr(socket, "TCP_NOTSENT_LOWAT", None)
TIMEOUTS = "socket_connect_timeout", "socket_timeout"
# A read must see every earlier append, also one that went through another node.
GREETING = "ECONSISTENCY", "LINEARIZABLE"


def limit_unsent(sock: Any) -> None:
    """Limits the bytes that wait in the kernel, where the system can. Those under way aren't limited."""
    if sock is not None and NOTSENT_LOWAT is not None:
        with contextlib.suppress(OSError):
            sock.setsockopt(socket.IPPROTO_TCP, NOTSENT_LOWAT, PIECE_BYTES)


def pack(commands: Sequence[Command], connection: Any) -> bytes:
    """Returns the bytes that redis-py's connection would send.

    It converts each word in Python, which takes a quarter of a short request's CPU time. So a command that needs no
    conversion goes straight to hiredis, if that is installed."""
    if len(commands) > 1:
        return b"".join([pack([command], connection) for command in commands])
    if PACK_COMMAND and commands and connection.encoder.encoding == "utf-8":
        words = tuple(commands[0])
        name = words[0]
        if PLAIN_TYPES.issuperset(map(type, words)) and isinstance(name, str) and name.isalpha():
            try:
                return PACK_COMMAND(words)
            except UnicodeError:  # a name has bytes that aren't UTF-8
                pass
    return b"".join(connection.pack_commands(commands))


def pieces_of(data: bytes) -> Iterator[memoryview]:
    """Cuts a request into pieces, without copying it."""
    view = memoryview(data)
    return (view[start : start + PIECE_BYTES] for start in range(0, len(view), PIECE_BYTES))


def timeout_of(send: Send, option: str) -> float | None:
    """Returns one of the node's TIMEOUTS, as the Send shortens it. None means no limit."""
    seconds: float | None = send.node.host.options[option]
    return send.silence_s if send.silence_s < (seconds or math.inf) else seconds


def lookup_timeout_of(send: Send) -> float | None:
    """Returns how long a try waits for a name lookup."""
    return timeout_of(send, "socket_connect_timeout") or timeout_of(send, "socket_timeout")


def checked_idle_s(idle_s: float | None) -> float:
    """Validates the idle timeout. None becomes infinity, which keeps idle connections open."""
    if idle_s is not None and not idle_s > 0:
        raise ValueError(f"the idle_timeout must be a number of seconds above 0, or None, not {idle_s!r}")
    return idle_s or math.inf
