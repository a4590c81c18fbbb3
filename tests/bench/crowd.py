"""The clients of tests/bench/overload: thousands of connections in one thread. Each sends a request, waits for its
reply, and sends the next one, which may depend on that reply. Unlike those of bench-load, the clients count errors
instead of exiting, and reconnect after a timeout, as an overloaded application does."""

import collections
import re
import selectors
import socket
import time
from collections.abc import Callable
from dataclasses import dataclass, field

# An ECHO ends each request, so the end of its replies is found without parsing them.
END, ENDED = b"ECHO finished\r\n", b"finished\r\n"
ERROR = re.compile(rb"(?:^|\r\n)-([A-Z]+ [^\r]{1,80})")
# Only replies below this size are searched for an error.
ERROR_BYTES_MAX = 400

# Given a client's number and its last reply, such a function returns the next request, and the units of work that a
# reply without errors completes.
Requests = Callable[[int, bytes], tuple[bytes, int]]


@dataclass
class Member:
    number: int
    sock: socket.socket
    sent: float = 0.0
    work: int = 0
    reply: bytearray = field(default_factory=bytearray)


@dataclass
class Tally:
    work: int = 0
    latencies: list[float] = field(default_factory=list)
    errors: collections.Counter[str] = field(default_factory=collections.Counter)


def is_answered(sock: socket.socket) -> bool:
    """Tells whether a half-closed client has got its reply. That may be a refusal, but not one because of the
    half-close."""
    with sock, sock.makefile("rb") as file:
        reply = file.read()
    return reply.endswith(ENDED) and b"connection was closed" not in reply


class Crowd:
    """A client that has waited for `patience_s` closes its connection, and tries again on a new one."""

    def __init__(self, address: tuple[str, int], requests: Requests, patience_s: float) -> None:
        self.address, self.requests, self.patience_s = address, requests, patience_s
        self.selector = selectors.DefaultSelector()
        self.members: dict[int, Member] = {}

    def grow(self, count: int) -> None:
        for number in range(len(self.members), count):
            self.connect(number)

    def connect(self, number: int) -> None:
        member = self.members[number] = Member(number, socket.create_connection(self.address))
        member.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.selector.register(member.sock, selectors.EVENT_READ, member)
        self.send(member)

    def send(self, member: Member) -> None:
        request, member.work = self.requests(member.number, bytes(member.reply))
        member.reply.clear()
        member.sent = time.monotonic()
        member.sock.sendall(request + END)

    def disconnect(self, member: Member) -> None:
        self.selector.unregister(member.sock)
        member.sock.close()

    def half_close(self) -> socket.socket:
        """Connects one more client, which sends a request and shuts down its sending side."""
        sock = socket.create_connection(self.address)
        sock.sendall(self.requests(len(self.members), b"")[0] + END)
        sock.shutdown(socket.SHUT_WR)
        return sock

    def leave(self) -> None:
        while self.members:
            self.disconnect(self.members.popitem()[1])

    def run(self, seconds: float, meanwhile: Callable[[], None]) -> Tally:
        """Lets the clients work for so long, and returns what they completed. `meanwhile` is called each 0.1 s."""
        tally, look = Tally(), time.monotonic()
        end = look + seconds
        while (now := time.monotonic()) < end:
            for key, _ in self.selector.select(0.05):
                self.receive(key.data, tally)
            if now < look:
                continue
            look = now + 0.1
            meanwhile()
            for member in [member for member in self.members.values() if now > member.sent + self.patience_s]:
                self.start_over(member, tally, "the client gave up")
        return tally

    def start_over(self, member: Member, tally: Tally, why: str) -> None:
        tally.errors[why] += 1
        self.disconnect(member)
        self.connect(member.number)

    def receive(self, member: Member, tally: Tally) -> None:
        data = member.sock.recv(1 << 18)
        if not data:
            self.start_over(member, tally, "CLOSED by the server")
            return
        member.reply += data
        if not member.reply.endswith(ENDED):
            return
        if len(member.reply) < ERROR_BYTES_MAX and (error := ERROR.search(member.reply)):
            tally.errors[re.sub(r"\d+", "N", error[1].decode())] += 1
        else:
            tally.work += member.work
            tally.latencies.append(time.monotonic() - member.sent)
        self.send(member)
