"""Looks up the IP addresses of a node's host name, without blocking a caller beyond its deadline.

A lookup can't be given a time limit, so it runs in a thread, and callers wait on a future that they share. Addresses to
which a connection has failed are tried last."""

import ipaddress
import os
import socket
import threading
import time
from concurrent.futures import Future

# A lookup's result is kept for this long, so that it serves the retry of a call that has stopped waiting for it.
RESULT_S = 1.0


class Addresses:
    """The lookups of one node's host name, and the time at which each of its addresses last failed."""

    def __init__(self) -> None:
        self._lookup: Future[list[str]] = Future()
        self._pid, self._expires_at = 0, 0.0
        self._failed_at: dict[str, float] = {}

    def look_up(self, host: str) -> Future[list[str]]:
        """Returns a future of the host's addresses. Concurrent callers share one lookup, but not across a fork. An IP
        address is returned as it is, without a thread."""
        if self._pid == os.getpid() and (not self._lookup.done() or time.monotonic() < self._expires_at):
            return self._lookup
        self._lookup, self._pid = Future(), os.getpid()
        self._lookup.set_running_or_notify_cancel()
        try:
            self._lookup.set_result([str(ipaddress.ip_address(host))])
        except ValueError:
            threading.Thread(target=self._run, args=(host, self._lookup), name="sierradb-lookup", daemon=True).start()
        return self._lookup

    def in_order(self, found: list[str]) -> list[str]:
        """Puts the address that has failed last at the end."""
        self._failed_at = {address: self._failed_at.get(address, 0.0) for address in found}
        return sorted(found, key=lambda address: self._failed_at.get(address, 0.0))

    def on_failure(self, address: str) -> None:
        """Records a failure, so that the next connection tries the other addresses first."""
        self._failed_at[address] = time.monotonic()

    def _run(self, host: str, lookup: Future[list[str]]) -> None:
        try:
            rows = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            lookup.set_exception(OSError(f"can't look up {host}: {error}"))
        else:
            self._expires_at = time.monotonic() + RESULT_S
            lookup.set_result(list(dict.fromkeys(str(row[4][0]) for row in rows)))
