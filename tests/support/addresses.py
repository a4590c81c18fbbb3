"""Addresses of this machine."""

import socket


def beside_loopback() -> str | None:
    """One that isn't loopback: who connects to 127.0.0.1 from it looks like another machine. None: there is none."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(("203.0.113.1", 9))  # sends nothing
        except OSError:
            return None
        return probe.getsockname()[0]
