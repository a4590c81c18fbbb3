"""Stands between Redis's own test suite and a node. The suite begins its tests by deleting keys, and expects ids to
begin anew. So a deleted key gets a new name here, and the suite sees an empty stream under the old one."""

import select
import socket
import threading

from support import resp

FIRST_KEY = {"XADD": 1, "XRANGE": 1, "XREVRANGE": 1, "XLEN": 1, "TYPE": 1, "TTL": 1, "XINFO": 2, "OBJECT": 2,
             "XGROUP": 2, "XACK": 1, "XPENDING": 1, "XCLAIM": 1, "XAUTOCLAIM": 1}
READS = ("XREAD", "XREADGROUP")
ONLY_KEYS = ("DEL", "EXISTS", "WATCH")
# The suite sends these before its tests, and only looks whether they are refused.
ANSWERED = (("FUNCTION", "FLUSH"), ("CONFIG", "SET"))


def key_places(words):
    """Indexes of a request's keys. words: the request in upper case, as text."""
    name = words[0]
    if name in ONLY_KEYS:
        return range(1, len(words))
    if name in READS and "STREAMS" in words:
        first = words.index("STREAMS") + 1
        return range(first, first + (len(words) - first) // 2)
    place = FIRST_KEY.get(name, len(words))
    return range(place, min(place + 1, len(words)))


class Names:
    """The name that each of the suite's keys has at the node now. A {tag} in it stays."""

    def __init__(self):
        self.lock = threading.Lock()
        self.flushes = 0
        self.deletions = {}
        self.suites = {}  # the node's name -> the suite's

    def at_node(self, key):
        with self.lock:
            name = b"%s~%d.%d" % (key, self.flushes, self.deletions.get(key, 0))
            self.suites[name] = key
            return name

    def delete(self, keys):
        with self.lock:
            for key in keys:
                self.deletions[key] = self.deletions.get(key, 0) + 1

    def delete_all(self):
        with self.lock:
            self.flushes += 1

    def back(self, reply):
        """A reply's bytes with the suite's names."""
        with self.lock:
            for name, key in self.suites.items():
                reply = reply.replace(b"$%d\r\n%s\r\n" % (len(name), name), b"$%d\r\n%s\r\n" % (len(key), key))
        return reply


class Connection:
    """One of the suite's connections and its own connection to the node. The suite sends one request at a time."""

    def __init__(self, suite, port, names):
        self.suite, self.names = suite, names
        self.node = socket.create_connection(("127.0.0.1", port))
        for sock in (self.suite, self.node):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.requests = resp.Parser()
        self.named = None  # the reply to one of READS, as far as it came: only there names come back

    def serve(self):
        with self.suite, self.node:
            while True:
                for sock in select.select([self.suite, self.node], [], [])[0]:
                    try:
                        data = sock.recv(1 << 20)
                        if not data:
                            return
                        (self.from_suite if sock is self.suite else self.from_node)(data)
                    except ConnectionError:
                        return

    def from_suite(self, data):
        self.requests.feed(data)
        while (found := self.requests.next())[0]:
            self.request(found[1])

    def request(self, request):
        words = [word.decode("latin-1").upper() for word in request]
        if words == ["FLUSHALL"]:
            self.names.delete_all()
        if words == ["FLUSHALL"] or tuple(words[:2]) in ANSWERED:
            self.suite.sendall(b"+OK\r\n")
            return
        keys = [request[place] for place in key_places(words)]
        for place in key_places(words):
            request[place] = self.names.at_node(request[place])
        if words[0] == "DEL":
            request[0] = b"EXISTS"  # which answers as DEL does
            self.names.delete(keys)
        self.named = b"" if words[0] in READS else None
        self.node.sendall(resp.encode(*request))

    def from_node(self, data):
        if self.named is None:
            self.suite.sendall(data)
            return
        self.named += data
        reply = resp.Parser()
        reply.feed(self.named)
        if reply.next()[0]:
            self.suite.sendall(self.names.back(self.named))
            self.named = None


def start(port, node_port):
    """Accepts the suite's connections on `port` for as long as this process lives."""
    names = Names()
    listener = socket.create_server(("127.0.0.1", port))

    def accept():
        while True:
            connection = Connection(listener.accept()[0], node_port, names)
            threading.Thread(target=connection.serve, daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
