"""Defines the fixtures for the tests of the adapter, which lets Python's `eventsourcing` library store in SierraDB.

All tests share one running `store` (support.tenants). Each is a new tenant of it: a restricted user with its own prefix
of stream names. A tenant is chosen so that its partition is still empty, and its notifications count from 1."""

import os
from urllib.parse import urlsplit

import pytest
from support.proxy import Proxy

pytest_plugins = ["support.tenants"]


def pytest_collection_modifyitems(items):
    """Runs the client library's tests last, because they leave no empty partition for the adapter's tenants."""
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
    """Selects the adapter's module for dynamic consistency boundaries (DCB), and returns the variables."""
    monkeypatch.setenv("PERSISTENCE_MODULE", "eventsourcing_sierradb.dcb")
    return {**env, "PERSISTENCE_MODULE": "eventsourcing_sierradb.dcb"}


@pytest.fixture
def proxy(env, monkeypatch):
    """Yields a proxy that records commands and can lose replies. Applications made from now on connect through it."""
    target = urlsplit(os.environ["SIERRADB_URL"].split()[0])
    with Proxy(target.port, target_host=target.hostname) as made:
        monkeypatch.setenv("SIERRADB_URL", f"redis://{target.username}:{target.password}@127.0.0.1:{made.port}")
        yield made
