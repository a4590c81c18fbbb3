"""Defines the fixtures of the conformance suite, which every client library must pass.

A test that uses `connect` or `db` runs once for each library under test. The library runs in a process of its own, its
driver, behind the interface of Python's blocking client. `store` comes from support.tenants: a running store that the
tests share, so each uses a random `name` for its streams."""

import functools
import uuid
from pathlib import Path

import pytest
from driver import TESTED, Driver, RemoteClient
from support.preload import build_preload
from support.proxy import Proxy
from support.timing import DEADLINE_S

pytest_plugins = ["support.tenants", "databases", "sample_model", "personal"]


@pytest.fixture(scope="session")
def drivers():
    started = {}
    yield lambda name: started.get(name) or started.setdefault(name, Driver(name))
    for driver in started.values():
        driver.end()


@pytest.fixture(params=[pytest.param(name, marks=[pytest.mark.slow] * (name == "asyncio")) for name in TESTED])
def library(request, drivers):
    """Returns the class that makes clients. test_python*.py override this fixture, to use Python's in-process."""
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
    """Returns a client. In a test with a proxy, that stays at the proxy's node, because a command's first read there
    may lack what was stored through another node. `routes=False` keeps it from sending requests straight to leaders."""
    return connect(store.urls()[0], routes=False) if "lossy" in request.fixturenames else connect()


@pytest.fixture
def with_names(library, tmp_path):
    """Yields a driver in which "silent.test" never resolves, and "several.test" is 127.0.0.21 and 127.0.0.1
    (names.c)."""
    build_preload(Path(__file__).with_name("names.c"), tmp_path / "names.so")
    driver = Driver(library.args[0].name, LD_PRELOAD=str(tmp_path / "names.so"))
    yield driver
    driver.end()


@pytest.fixture
def name():
    return "t" + uuid.uuid4().hex[:12]


@pytest.fixture
def lossy(store):
    """Yields a proxy to the first node, which can lose, delay or replace messages, and the URL that leads through
    it."""
    node = store.nodes[0]
    with Proxy(node.port, target_host=node.listen, certificate=store.certificate) as proxy:
        yield proxy, store.url("127.0.0.1", proxy.port)
