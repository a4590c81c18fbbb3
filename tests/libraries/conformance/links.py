"""Has two stand-ins for trouble between a client and a node: a Link, which relays bytes, and a FailingNode."""

import contextlib
import socket
import threading
import time

from support.proxy import receive
from support.resp import Parser

GREETINGS = b"AUTH", b"CLIENT", b"ECONSISTENCY"


class Listener:
    """Calls `serve` in a thread for each connection, and closes all of them in the end."""

    def __init__(self, host="127.0.0.1", port=0):
        self.listener, self.sockets = socket.create_server((host, port)), []
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32 << 10)  # so that it hides little of an upload
        self.place = self.listener.getsockname()
        self.url = f"redis://shop:password@{host}:{self.place[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                self.sockets.append(sock := self.listener.accept()[0])
                threading.Thread(target=self.serve, args=(sock,), daemon=True).start()

    def refuse_connections(self):
        shut(self.listener)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        shut(self.listener, *self.sockets)
        for sock in self.listener, *self.sockets:
            sock.close()


class Link(Listener):
    """Relays each new connection to `target`, at a steady rate if it has `bytes_per_s`.

    Once a connection has sent the bytes of `locked`, it gets no reply until `unlock`. Its further requests still reach
    the node, as they do behind a command that waits for a lock."""

    def __init__(self, target, place=()):
        self.target, self.bytes_per_s = target, None
        self.locked, self.waiting, self.unlocked = None, set(), threading.Event()
        super().__init__(*place)

    def unlock(self):
        self.unlocked.set()

    def serve(self, near):
        with contextlib.suppress(OSError):
            self.sockets.append(far := socket.create_connection(self.target))
            threading.Thread(target=self.carry, args=(far, near), daemon=True).start()
            self.carry(near, far)

    def carry(self, source, target):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(8192):
                if self.locked and self.locked in data:
                    self.waiting.add(source)
                if target in self.waiting:
                    self.unlocked.wait()
                target.sendall(data)
                if self.bytes_per_s:
                    time.sleep(len(data) / self.bytes_per_s)
        shut(source, target)


class FailingNode(Listener):
    """Answers greetings, and all other commands with `error`, noting their names in `refused`.

    Without an error, it stops reading after the greetings."""

    def __init__(self, error, *place):
        self.error, self.refused = error, []
        super().__init__(*place)

    def serve(self, sock):
        parser = Parser()
        with contextlib.suppress(OSError, EOFError):
            while self.error or b"ECOMMIT" not in sock.recv(100, socket.MSG_PEEK):
                for command, *_ in receive(sock, parser)[1]:
                    if command in GREETINGS:
                        sock.sendall(b"+OK\r\n")
                    else:
                        self.refused.append(command)
                        sock.sendall(f"-{self.error}\r\n".encode())


def shut(*sockets):
    for sock in sockets:
        with contextlib.suppress(OSError):
            sock.shutdown(socket.SHUT_RDWR)
