"""Addresses of this machine."""

import socket


def beside_loopback() -> str | None:
    """Returns an address of this machine other than loopback, or None if there is none.

    A client that connects to 127.0.0.1 from that address looks like one on another machine."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(("203.0.113.1", 9))  # sends nothing
        except OSError:
            return None
        return probe.getsockname()[0]
