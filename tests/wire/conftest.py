"""Fixtures of the client tests: nodes from SIERRADB_BUILD (default ./build) on loopback ports."""

import itertools
import os
import signal
import sys

import pytest

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from support.node import Node, first_port, port_free, sanitized  # noqa: E402

PORT_FIRST = first_port(9140)
PORT_COUNT = 100
TEST_S_MAX = 600
_ports = itertools.cycle(range(PORT_FIRST, PORT_FIRST + PORT_COUNT))
_names = itertools.count()


def pytest_configure(config):
    config.addinivalue_line("markers", "builds_differ: it asks more of a build without sanitizers")
    config.addinivalue_line("markers", "optimised_is_enough: it takes long; only tests/run --full adds the sanitizers")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """Marks the tests that can tell the builds apart, by a fixture or by `sanitized`: tests/run gives them both."""
    for item in items:
        if {"memory_counts", "slowness"} & set(item.fixturenames) or hasattr(item.module, "sanitized"):
            item.add_marker("builds_differ")
        if item.get_closest_marker("optimised_is_enough"):
            item.add_marker("builds_differ")


@pytest.fixture(autouse=True)
def ends_in_time():
    """A test that waits for ever fails, and shows where; the others still run."""
    signal.signal(signal.SIGALRM, lambda *_: pytest.fail(f"the test has not ended within {TEST_S_MAX} s"))
    signal.alarm(TEST_S_MAX)
    yield
    signal.alarm(0)


@pytest.fixture(scope="session")
def memory_counts():
    """False where a sanitizer's own memory hides the server's."""
    return not sanitized()


@pytest.fixture(scope="session")
def slowness():
    """How many times slower than an optimised build this one may be."""
    return 5.0 if sanitized() else 1.0


@pytest.fixture(scope="session")
def next_port():
    def free_port():
        for _ in range(PORT_COUNT):
            port = next(_ports)
            if port_free(port):
                return port
        raise RuntimeError(f"no free port among {PORT_FIRST} to {PORT_FIRST + PORT_COUNT - 1}")

    return free_port


@pytest.fixture(scope="session")
def started():
    """All that `start` has made and that may still run; they are killed at the end."""
    nodes = []
    yield nodes
    for node in nodes:
        node.kill()


@pytest.fixture(autouse=True)
def nodes_end_with_their_test(started):
    """They would keep their ports, and cost processor time. Fixtures of wider scopes have made theirs before."""
    before = len(started)
    yield
    while len(started) > before:
        started.pop().kill()


@pytest.fixture(scope="session")
def start(tmp_path_factory, next_port, started):
    """start(config, **options) gives a running node."""

    def make(config=None, **options):
        directory = tmp_path_factory.mktemp("node") / "data"
        node = Node(directory, next_port(), config, **options)
        started.append(node)
        return node

    return make


@pytest.fixture(scope="session")
def node(start):
    """The default configuration: 4 buckets, 32 partitions."""
    return start()


@pytest.fixture(scope="session")
def lax(start):
    """Segments so small that rollovers are near."""
    return start({"segment.size_bytes": 131072, "segment.compression": True})


@pytest.fixture
def client(node):
    with node.client() as connection:
        yield connection


@pytest.fixture
def free(lax):
    """A connection to the node with small segments."""
    with lax.client() as connection:
        yield connection


@pytest.fixture
def name():
    """A stream name nobody else uses."""
    return f"stream-{next(_names)}"


@pytest.fixture
def names():
    return lambda: f"stream-{next(_names)}"
