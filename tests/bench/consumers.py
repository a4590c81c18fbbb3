"""Measures how fast the consumers of a group read and acknowledge events, by running bench-consume against a store.
tests/bench/run and tests/bench/groups print these ROWS, each with its number of consumers and their COUNT."""

from tests.bench.stores import SierraDB, probe
from tests.support.groups import Group

KEY = "$ce-a"  # the streams that the benchmarks append to
MANY = "group: read and acknowledge, COUNT 100, 4 consumers"
SINGLY = "group: read and acknowledge, COUNT 1, 50 consumers"
ROWS = {MANY: (4, 100), SINGLY: (50, 1)}


def consume(store: SierraDB, key: str, consumers: int, count: int, seconds: int) -> dict[str, float]:
    """Consumes in a new group from the first event on, for so long or until none is left. Returns {"done": events,
    "rate": events per second}."""
    with store.node.client() as client:
        group = Group(client, key).create()
        [result] = probe(store.build, "bench-consume", store.port, key, group.name, consumers, count, seconds)
        client.ok("XGROUP", "DESTROY", key, group.name)
    return result
