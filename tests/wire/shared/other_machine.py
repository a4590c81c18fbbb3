"""Clients that connect from an address other than loopback, so that a node treats them as remote."""

import pytest
from support import resp
from support.addresses import beside_loopback


def second_address():
    """Returns an address of this machine other than loopback, or skips the test if there is none."""
    return beside_loopback() or pytest.skip("this machine has no address but loopback")


class Elsewhere(resp.Client):
    """A client whose address isn't this machine's, as the node sees it."""

    def __init__(self, port):
        super().__init__(port, None, source=second_address())
