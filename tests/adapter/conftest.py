"""Fixtures of the adapter's tests: one store for the whole run, and in it a restricted tenant for each test."""

import os
from urllib.parse import urlsplit

import pytest
from store import Store
from support.node import first_port
from support.proxy import Proxy


def pytest_addoption(parser):
    parser.addoption("--nodes", type=int, default=1, help="how many nodes the shared store has")


@pytest.fixture(scope="session")
def store(request, tmp_path_factory):
    with Store(tmp_path_factory.mktemp("store"), request.config.getoption("nodes"), first_port(9140)) as made:
        made.start()
        yield made


@pytest.fixture
def own_store(tmp_path_factory):
    """own_store(node_count), for a test that kills nodes."""
    return lambda node_count: Store(tmp_path_factory.mktemp("store"), node_count, first_port(9140) + 50)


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
