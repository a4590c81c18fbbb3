"""Fixtures of the adapter's and the library's tests: one store for the whole run, used by restricted users."""

import functools
import os
import uuid
from urllib.parse import urlsplit

import pytest
from driver import TESTED, Driver, RemoteClient
from store import Store
from support.node import first_port
from support.proxy import Proxy
from support.timing import DEADLINE_S


def pytest_addoption(parser):
    parser.addoption("--nodes", type=int, default=1, help="how many nodes the shared store has")
    parser.addoption("--tls", action="store_true", help="the conformance suite uses TLS")


def pytest_collection_modifyitems(items):
    """The library's tests come last: they leave no empty partition for the adapter's."""
    items.sort(key=lambda item: item.path.name.startswith(("test_library", "test_python")))


@pytest.fixture(scope="session")
def store(request, tmp_path_factory):
    option = request.config.option
    with Store(tmp_path_factory.mktemp("store"), option.nodes, first_port(9140), option.tls) as made:
        made.start()
        yield made


@pytest.fixture
def own_store(request, tmp_path_factory):
    """own_store(node_count), for a test that kills nodes."""
    return lambda node_count, tls=request.config.option.tls: \
        Store(tmp_path_factory.mktemp("store"), node_count, first_port(9140) + 50, tls)


@pytest.fixture
def env(store, monkeypatch):
    """Sets a new tenant's variables, as a user would, and returns them."""
    variables = store.environment()
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    return variables


@pytest.fixture
def dcb_env(env, monkeypatch):
    monkeypatch.setenv("PERSISTENCE_MODULE", "eventsourcing_sierradb.dcb")
    return {**env, "PERSISTENCE_MODULE": "eventsourcing_sierradb.dcb"}


@pytest.fixture
def proxy(env, monkeypatch):
    target = urlsplit(os.environ["SIERRADB_URL"].split()[0])
    with Proxy(target.port, target_host=target.hostname) as made:
        monkeypatch.setenv("SIERRADB_URL", f"redis://{target.username}:{target.password}@127.0.0.1:{made.port}")
        yield made


@pytest.fixture(scope="session")
def drivers():
    started = {}
    yield lambda name: started.get(name) or started.setdefault(name, Driver(name))
    for driver in started.values():
        driver.end()


@pytest.fixture(params=[pytest.param(name, marks=[pytest.mark.slow] * (name == "asyncio")) for name in TESTED])
def library(request, drivers):
    """Makes a client. test_python*.py replace it by Python's clients in their own process."""
    return functools.partial(RemoteClient, drivers(request.param))


@pytest.fixture
def connect(library, store):
    made = []

    def make(*urls, **options):
        made.append(library(*(urls or store.urls()), **{"timeout": DEADLINE_S} | options))
        return made[-1]

    yield make
    for client in made:
        client.close()


@pytest.fixture
def db(connect, store, request):
    """Beside a proxy, it uses the proxy's node: a command's first read may lack what was stored through another."""
    return connect(store.urls()[0], routes=False) if "lossy" in request.fixturenames else connect()


@pytest.fixture
def name():
    return "t" + uuid.uuid4().hex[:12]


@pytest.fixture
def lossy(store):
    """A proxy, and the URL that leads through it."""
    node = store.nodes[0]
    with Proxy(node.port, target_host=node.listen, certificate=store.certificate) as proxy:
        yield proxy, store.url("127.0.0.1", proxy.port)
