"""Fixtures of the conformance suite. A test that uses `connect` or `db` runs once for each library under test."""

import functools
import uuid

import pytest
from driver import TESTED, Driver, RemoteClient
from support.proxy import Proxy
from support.timing import DEADLINE_S

pytest_plugins = ["support.tenants"]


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
