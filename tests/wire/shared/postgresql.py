"""A PostgreSQL server for one test."""

from collections.abc import Iterator

import pytest
from support.postgresql import MISSING, PROGRAMS, PostgreSQL


@pytest.fixture
def postgresql() -> Iterator[list[str]]:
    """Starts a server that listens only on a socket in its folder, and yields the command line of psql for it."""
    if not PROGRAMS:
        pytest.skip(MISSING)
    with PostgreSQL() as server:
        yield server.psql
