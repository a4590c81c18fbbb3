"""A RESP proxy between clients and a node, which records the requests, and can lose or delay them or their replies.

Each client connection gets a thread and its own connection to the node. The thread parses both directions, to count the
replies that are due. A test asks for a fault by setting one of the attributes of Proxy."""

import contextlib
import select
import socket
import threading

from .resp import Parser, encode, is_push

# The commands that store events.
APPENDS = {"XADD", "EAPPEND", "EMAPPEND", "ECOMMIT"}
PIPELINE_GAP_S = 0.05


class Proxy:
    """`commands` has the name of each command that was sent. To lose a reply, it lets the node execute the request, and
    then breaks the connection."""

    def __init__(self, target_port, port=0, target_host="127.0.0.1", certificate=None):
        self.tls = certificate and certificate.server_context()  # towards the clients
        self.target = target_host, target_port
        self.listener = socket.create_server(("127.0.0.1", port))
        self.port = self.listener.getsockname()[1]
        self.commands = []
        self.lose_reply_to = None  # the next command of this name loses its reply
        self.hold_back = None  # the next command of this name reaches the node only by `deliver_late`
        self.held = []
        self.replies = {}  # by a command's name, the replies that the proxy sends instead of forwarding it
        self.sessions = []  # the requests of each connection
        self.forgotten = 0  # so many of the first connections stay open, but their requests are dropped
        self.appends_to_lose = 0  # so many more appends or transactions lose their reply, unless they are repeats
        self.lost = []  # those requests
        # A test may set this function, which is called right before the proxy breaks a connection on purpose.
        self.before_break = lambda: None
        # This function sees each request before the node does. It may raise EOFError, which breaks the connection.
        self.before_request = lambda request: None
        self.renamed = {}  # to play a server that lacks a command
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, near):
        with contextlib.suppress(OSError, EOFError), \
                (self.tls.wrap_socket(near, server_side=True) if self.tls else near) as near, \
                socket.create_connection(self.target) as far:
            for sock in near, far:
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            requests, replies, unanswered, transaction = Parser(), Parser(), 0, []
            self.sessions.append(session := [])
            number = next(at for at, known in enumerate(self.sessions) if known is session)
            while True:
                # A pipelined transaction is to lose all its replies, so its further requests are read first.
                goes_on = transaction and self.appends_to_lose and select.select([near], [], [], PIPELINE_GAP_S)[0]
                if not goes_on and far in select.select([near, far], [], [])[0]:
                    data, frames = receive(far, replies)
                    unanswered -= sum(not is_push(frame) for frame in frames)
                    near.sendall(data)
                    continue
                for name, *arguments in receive(near, requests)[1]:
                    name = name.decode()
                    self.commands.append(name)
                    session.append([name, *arguments])
                    self.before_request(session[-1])
                    if number < self.forgotten:
                        continue
                    if name == self.hold_back:
                        self.hold_back = None
                        self.held.append((far.dup(), session[-1]))
                        self.before_break()
                        return
                    if self.replies.get(name):
                        near.sendall(self.replies[name].pop(0))
                        continue
                    far.sendall(encode(self.renamed.get(name, name), *arguments))
                    unanswered += 1
                    if self.loses([name.upper(), *arguments], transaction):
                        while unanswered > 0:
                            unanswered -= sum(not is_push(frame) for frame in receive(far, replies)[1])
                        self.before_break()
                        return

    def deliver_late(self):
        """The node gets the oldest request that was held back, on its own connection. Returns the reply."""
        far, request = self.held.pop(0)
        parser, frames = Parser(), []
        with far:
            far.sendall(encode(*request))
            while not frames:
                frames = receive(far, parser)[1]
        return frames[0]

    def loses(self, request, transaction):
        """Tells whether this request's reply is to be lost. `transaction` collects the connection's requests since
        MULTI."""
        if request[0] == self.lose_reply_to:
            self.lose_reply_to = None
            return True
        if request[0] not in ("EXEC", "DISCARD") and (transaction or request[0] == "MULTI"):
            transaction.append(request)
            return False
        unit = [*transaction, request] if request[0] != "DISCARD" else []
        transaction.clear()
        if self.appends_to_lose == 0 or unit in self.lost or not any(name in APPENDS for name, *_ in unit):
            return False
        self.appends_to_lose -= 1
        self.lost.append(unit)
        return True

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


def receive(sock, parser):
    """Returns the bytes that have arrived, and the frames that they complete."""
    if not (data := sock.recv(1 << 20)):
        raise EOFError
    parser.feed(data)
    frames = []
    while (parsed := parser.next())[0]:
        frames.append(parsed[1])
    return data, frames
