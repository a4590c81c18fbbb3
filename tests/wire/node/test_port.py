"""Tests that no client is refused while netd, the process that serves clients, restarts.

The supervisor owns the listening socket, so new connections wait in its backlog until the next netd accepts them."""

import socket
import threading
from collections.abc import Callable

import pytest
from support.node import Node
from support.resp import Client, Closed
from support.timing import DEADLINE_S


@pytest.mark.slow
def test_nobody_is_refused_while_netd_starts_again(start: Callable[..., Node]) -> None:
    node = start()
    over = threading.Event()
    refused: list[OSError] = []
    served = []

    def connect() -> None:
        while not over.is_set():
            try:
                with Client(node.port) as client:
                    served.append(client.cmd("PING"))
            except ConnectionRefusedError as error:
                refused.append(error)
            except (OSError, Closed):
                pass  # it was connected when netd ended

    threads = [threading.Thread(target=connect) for _ in range(4)]
    for thread in threads:
        thread.start()
    for _ in range(3):
        node.wait_child_replaced("netd", node.kill_child("netd"))
        node.cli("restart", "netd", "-d", node.dir)
        node.wait_ready()
    over.set()
    for thread in threads:
        thread.join()
    assert not refused and len(served) > 10


def test_a_stopped_node_refuses(start: Callable[..., Node]) -> None:
    node = start()
    node.stop()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", node.port), DEADLINE_S)
