"""A proxy between clients and PostgreSQL, which breaks a connection at the COMMIT of a read model's batch.

Drivers send COMMIT in different ways, some as a prepared statement. So the proxy goes by the server's replies: once a
transaction has inserted a row and then updated one, which is the model's checkpoint, the next request is its COMMIT.

| fault | what becomes of that request |
|---|---|
| `commit` | it is lost |
| `answer` | the server executes it, and its answer is lost |
| `late` | it waits for `deliver_late`, and the server keeps the transaction open |
"""

import contextlib
import re
import select
import socket
import threading
import time
from collections import deque
from typing import Self

from .timing import DEADLINE_S

# The message that completes a statement has a type, a length, and a tag that begins with the statement's name.
COMPLETED = re.compile(rb"C\0\0\0.(INSERT|UPDATE|COMMIT|ROLLBACK)", re.DOTALL)


class CommitProxy:
    def __init__(self, target_port: int) -> None:
        self._target = "127.0.0.1", target_port
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._late: list[tuple[socket.socket, bytes]] = []
        self.port = self._listener.getsockname()[1]
        self.faults: deque[str] = deque()  # one for each of the next commits
        self.done: list[str] = []  # the faults that have happened
        self.is_refusing = False  # new connections are closed at once
        self.refused_at: list[float] = []
        threading.Thread(target=self._accept, daemon=True).start()

    def deliver_late(self) -> None:
        far, request = self._late.pop()
        with far:
            commit(far, request)

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                near = self._listener.accept()[0]
                if self.is_refusing:
                    self.refused_at.append(time.monotonic())
                    near.close()
                else:
                    threading.Thread(target=self._serve, args=(near,), daemon=True).start()

    def _serve(self, near: socket.socket) -> None:
        with contextlib.suppress(OSError), near, socket.create_connection(self._target) as far:
            for sock in near, far:
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            completed: deque[bytes] = deque(maxlen=2)
            while data := (sender := select.select([far, near], [], [])[0][0]).recv(1 << 16):
                if sender is far:
                    completed.extend(COMPLETED.findall(data))
                elif list(completed) == [b"INSERT", b"UPDATE"]:
                    with contextlib.suppress(IndexError):  # no fault is due
                        return self._inflict(self.faults.popleft(), far, data)
                (near if sender is far else far).sendall(data)

    def _inflict(self, fault: str, far: socket.socket, request: bytes) -> None:
        if fault == "answer":
            commit(far, request)
        elif fault == "late":
            self._late.append((far.dup(), request))
        self.done.append(fault)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        for far, _request in self._late:
            far.close()


def commit(far: socket.socket, request: bytes) -> None:
    """Sends the request, and waits until the server has executed it or has closed the connection."""
    far.settimeout(DEADLINE_S)
    far.sendall(request)
    while (reply := far.recv(1 << 16)) and not COMPLETED.search(reply):
        pass
