"""Fixtures of the adapter's tests. Each test is a new tenant of one store."""

import os
from urllib.parse import urlsplit

import pytest
from support.proxy import Proxy

pytest_plugins = ["support.tenants"]


def pytest_collection_modifyitems(items):
    """The library's tests come last, because they leave no empty partition for the adapter's."""
    items.sort(key=lambda item: item.path.parent.name != "adapter")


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
