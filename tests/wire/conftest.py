"""Fixtures of the client tests: nodes from SIERRADB_BUILD (default ./build) on loopback ports."""

import itertools
import shutil

import pytest
from support.node import Node, first_port, port_free, sanitized

PORT_FIRST = first_port(9140)
PORT_COUNT = 100
_ports = itertools.cycle(range(PORT_FIRST, PORT_FIRST + PORT_COUNT))
_names = itertools.count()


@pytest.fixture(scope="session")
def memory_counts():
    """False where a sanitizer's own memory hides the server's."""
    return not sanitized()


@pytest.fixture(scope="session")
def slowness():
    """For bounds of CPU time, which a busy machine changes little: how many times slower than an optimised build this
    one may be."""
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


@pytest.fixture(scope="module", autouse=True)
def data_ends_with_its_file(request, tmp_path_factory):
    """All tests together write over 20 GB. What a file with a failure wrote is kept."""
    base, failed = tmp_path_factory.getbasetemp(), request.session.testsfailed
    before = set(base.iterdir())
    yield
    if request.session.testsfailed == failed:
        for path in set(base.iterdir()) - before:
            shutil.rmtree(path, ignore_errors=True)


@pytest.fixture(scope="module")
def started():
    """All that `start` has made and that may still run; they are killed at the end of their file."""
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


@pytest.fixture(scope="module")
def start(tmp_path_factory, next_port, started):
    """start(config, **options) gives a running node."""

    def make(config=None, **options):
        directory = tmp_path_factory.mktemp("node") / "data"
        node = Node(directory, next_port(), config, **options)
        started.append(node)
        return node

    return make


@pytest.fixture(scope="module")
def node(start):
    """The default configuration: 4 buckets, 32 partitions. One for each file, so the files' order doesn't matter."""
    with start() as made:
        yield made


@pytest.fixture(scope="module")
def lax(start):
    """Segments so small that rollovers are near."""
    with start({"segment.size_bytes": 131072, "segment.compression": True}) as made:
        yield made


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
