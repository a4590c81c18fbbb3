"""Looks up the IP addresses of a URL's host name, each of which counts as a node.

A lookup can't be given a time limit, so it runs in a thread, and callers wait on a future that they share. Only a
caller that opens a connection looks the name up, so a failing resolver doesn't disturb the open ones."""

import ipaddress
import math
import os
import socket
import threading
import time
from concurrent.futures import Future
from dataclasses import dataclass
from typing import Any

import redis

# A lookup's result is kept for this long, so that it serves the retry of a call that has stopped waiting for it.
RESULT_S = 1.0
# A node's connections are renewed at most this often, so that calls which keep failing don't slow the others.
RENEWAL_S = 0.5


@dataclass(slots=True, eq=False)
class Node:
    """One IP address of a host. Until its first lookup, a host has one node, whose `ip` is empty."""

    host: Host
    ip: str = ""
    failed_at: float = -math.inf
    renewed_at: float = -math.inf  # no connection that was opened before this time is used again

    @property
    def address(self) -> str:
        """The host and port, as the URL has them."""
        return self.host.address

    def renew_connections(self) -> None:
        """Has later calls use new connections.

        A firewall may have forgotten the present ones, or a load balancer may have led them to a failing server."""
        if (now := time.monotonic()) >= self.renewed_at + RENEWAL_S:
            self.renewed_at = now

    def check_address(self) -> None:
        """Fails if the latest lookup lacks this node's address, which may belong to another store by now."""
        if self not in self.host.nodes:
            raise redis.ConnectionError(f"{self.host.name} no longer has the address {self.ip}")


class Host:
    """A URL's host and port, redis-py's options for it, and the nodes that its latest lookup has found.

    `settings` is a connection of redis-py that is never opened. It checks the options, and has their defaults."""

    def __init__(self, address: str, options: dict[str, Any]) -> None:
        self.address, self.options = address, options
        pool = redis.ConnectionPool(**options)
        self.settings: Any = pool.connection_class(**pool.connection_kwargs)
        self.name: str = options["host"]
        self.nodes = [Node(self)]
        self._known: dict[str, Node] = {}  # an address that comes back is the same node, which a request has tried
        self._lookup: Future[None] = Future()
        self._pid, self._expires_at = 0, 0.0

    def look_up(self) -> Future[None]:
        """Returns a future that is done once `nodes` is current.

        Concurrent callers share one lookup, but not across a fork. An IP address needs no thread."""
        if self._pid == os.getpid() and (not self._lookup.done() or time.monotonic() < self._expires_at):
            return self._lookup
        lookup: Future[None] = Future()
        lookup.set_running_or_notify_cancel()
        self._lookup, self._pid = lookup, os.getpid()
        try:
            self.nodes[0].ip = str(ipaddress.ip_address(self.name))
            lookup.set_result(None)
        except ValueError:
            threading.Thread(target=self._run, args=(lookup,), name="sierradb-lookup", daemon=True).start()
        return lookup

    def failure_of_lookup(self, error: OSError) -> redis.ConnectionError:
        """Returns the error for a failed lookup. A timeout has no text of its own, so it gets one."""
        return redis.ConnectionError(str(error) or f"the lookup of {self.name} takes too long")

    def _run(self, lookup: Future[None]) -> None:
        try:
            rows = socket.getaddrinfo(self.name, None, type=socket.SOCK_STREAM)
            found = list(dict.fromkeys(str(row[4][0]) for row in rows))
            self.nodes[0].ip = self.nodes[0].ip or found[0]
        except (OSError, UnicodeError, IndexError) as error:
            lookup.set_exception(OSError(f"can't look up {self.name}: {error}"))
        else:
            self._known |= {node.ip: node for node in self.nodes}
            self.nodes = [self._known.get(ip) or Node(self, ip) for ip in found]
            self._expires_at = time.monotonic() + RESULT_S
            lookup.set_result(None)
