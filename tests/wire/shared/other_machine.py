"""Clients that a node takes for those of another machine."""

import pytest
from support import resp
from support.addresses import beside_loopback


def second_address():
    """Who connects to 127.0.0.1 from it looks like another machine."""
    return beside_loopback() or pytest.skip("this machine has no address but loopback")


class Elsewhere(resp.Client):
    """A client whose address isn't this machine's, as the node sees it."""

    def __init__(self, port):
        super().__init__(port, None, source=second_address())
