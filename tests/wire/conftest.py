"""Fixtures of the client tests: nodes from SIERRADB_BUILD (default ./build) on loopback ports."""

import itertools
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from shared.postgresql import postgresql  # noqa: F401
from shared.users import Users
from support.cluster import three_nodes
from support.growth import GrowingCluster
from support.node import Node, Start, build_dir, first_port, port_free, sanitized
from support.resp import Client
from support.wrapper import wrapped_build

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


@pytest.fixture
def category(name: str) -> str:
    """A category nobody else uses."""
    return name.replace("-", "")


@pytest.fixture(params=[2, 3], ids=["resp2", "resp3"])
def either(node: Node, request: pytest.FixtureRequest) -> Iterator[Client]:
    """A connection in each protocol."""
    with node.client(request.param) as client:
        yield client


@pytest.fixture
def users(start: Callable[..., Node], tmp_path: Path) -> Iterator[Callable[..., Users]]:
    made = []

    def make(text: str, **config: object) -> Users:
        made.append(Users(start, tmp_path, text, **config))
        return made[-1]

    yield make
    for one in made:
        one.node.kill()


@pytest.fixture(scope="module")
def make_cluster(tmp_path_factory, next_port):
    made = []

    def make(settings=""):
        made.append(three_nodes(tmp_path_factory.mktemp("cluster"), next_port, settings))
        return made[-1]

    yield make
    for cluster in made:
        cluster.close()


@pytest.fixture(scope="module")
def cluster(make_cluster, tmp_path_factory):
    # With this timeout, a busy machine causes no election.
    cluster = make_cluster("replication: {election_timeout_ms: 2000}\n")
    folder = tmp_path_factory.mktemp("slow")
    cluster.slow = folder / "slow"  # while this file exists, a bucket's process takes 4 s to begin its work
    script = f'if [ -e {cluster.slow} ]; then sleep 4; fi\nexec "$REAL" "$@"\n'
    build = wrapped_build(build_dir(), str(folder / "build"), script)
    for node in cluster.nodes:
        node.build = build
    cluster.start()
    return cluster


@pytest.fixture
def machines(start: Start, next_port: Callable[[], int]) -> Iterator[GrowingCluster]:
    made = GrowingCluster(start, next_port)
    yield made
    for node in made.nodes:
        node.kill()
