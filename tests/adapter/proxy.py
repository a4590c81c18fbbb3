"""Stands between the adapter and a node: it records the requests, and can lose or replace a reply."""

import contextlib
import socket
import threading
from urllib.parse import urlsplit

from support.resp import Parser, encode


class Proxy:
    """`url` replaces the given one. `commands` has the name of each command that was sent."""

    def __init__(self, urls):
        target = urlsplit(urls.split()[0])
        self.target = target.hostname, target.port
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"redis://{target.username}:{target.password}@127.0.0.1:{self.listener.getsockname()[1]}"
        self.commands = []
        self.lose_reply_to = None  # a command's name. Once: it is executed, and then the connection breaks
        self.before_break = lambda: None
        self.renamed = {}  # to play a server that lacks a command
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, near):
        with near, socket.create_connection(self.target) as far, contextlib.suppress(OSError, EOFError):
            requests, replies = Parser(), Parser()
            while True:
                (name, *arguments), _ = receive(near, requests)
                name = name.decode()
                self.commands.append(name)
                far.sendall(encode(self.renamed.get(name, name), *arguments))
                _, reply = receive(far, replies)
                if name == self.lose_reply_to:
                    self.lose_reply_to = None
                    self.before_break()
                    return
                near.sendall(reply)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


def receive(sock, parser):
    """The next frame, and the bytes that arrived meanwhile."""
    arrived = b""
    while True:
        is_complete, frame = parser.next()
        if is_complete:
            return frame, arrived
        if not (data := sock.recv(1 << 20)):
            raise EOFError
        parser.feed(data)
        arrived += data
