"""Writes files of transactions for the load generator bench-load, and runs them. A transfer appends to two streams in
different buckets, which takes a two-phase commit. Its baseline is the same appends under one partition key."""

import itertools
import random
from collections.abc import Iterable, Iterator

from tests.bench.stores import SierraDB, as_time, bench_load
from tests.support.ids import default_key, partition_of

BUCKETS = 4
ACCOUNTS = 100_000
COMMANDS = 4  # of a transfer: MULTI, two appends, EXEC
ROWS = {"transfer between two buckets, 1 client": 1, "transfer between two buckets, 64 clients": 64}


def bucket_of(stream: str) -> int:
    return partition_of(default_key(stream)) % BUCKETS


def names(prefix: str, *buckets: int) -> Iterator[str]:
    """Yields the names of streams in these buckets, without end."""
    return (name for number in itertools.count() if bucket_of(name := f"{prefix}-{number}") in buckets)


def append(store: SierraDB, stream: str) -> str:
    return f"XADD {stream} * event_name Ev payload {store.commands.payload}"


def transaction(store: SierraDB, streams: Iterable[str]) -> list[str]:
    return ["MULTI", *(append(store, stream) for stream in streams), "EXEC"]


def write(store: SierraDB, name: str, transactions: Iterable[Iterable[str]]) -> str:
    return store.commands.write(name, (line for streams in transactions for line in transaction(store, streams)))


def files(store: SierraDB, accounts: int = ACCOUNTS) -> tuple[str, str]:
    """Returns two files: transfers between random accounts of different buckets, and the same with the source's key for
    both streams."""
    streams, rng = [f"account-{number}" for number in range(accounts)], random.Random(1)
    buckets = {stream: bucket_of(stream) for stream in streams}
    pairs = [pair for _ in streams if buckets[(pair := rng.sample(streams, 2))[0]] != buckets[pair[1]]]
    one_key = ((source, f"{target}-{{{source}}}") for source, target in pairs)
    return write(store, "across", pairs), write(store, "within", one_key)


def run(store: SierraDB, path: str, clients: int, seconds: float) -> dict[str, float]:
    return bench_load(store.build, "batches", store.port, path, clients, COMMANDS, as_time(seconds))
