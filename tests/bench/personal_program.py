"""Python's side of tests/bench/personal: `blocking|asyncio URL SECRET`, with the secret in hexadecimal.

For each line `TYPE KEY` of its input, it reads and decodes all events of the key, whose type is Plain or Sealed. It
prints the seconds that this took, and the sum of the cents and of the streets' lengths."""

import asyncio
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass

from sierradb import AsyncClient, Client, Codec, Event, Personal


@dataclass
class Address:
    name: str
    street: str
    city: str


@dataclass
class Plain:
    cents: int
    to: Address


@dataclass
class Sealed:
    cents: int
    to: Personal[Address]


CODEC = Codec(Plain, Sealed)


def sum_plain(event: Event) -> int:
    order = CODEC.decode(event)
    return order.cents + len(order.to.street)


def sum_sealed(event: Event) -> int:
    order = CODEC.decode(event)
    return order.cents + len(order.to.value.street)


async def replay(db: AsyncClient, key: str, summand: Callable[[Event], int]) -> int:
    total = 0
    async for event in db.read(key):
        total += summand(event)
    return total


def main(mode: str, url: str, secret: str) -> None:
    make = Client if mode == "blocking" else AsyncClient
    sides = {"Plain": (make(url), sum_plain), "Sealed": (make(url, secrets=[bytes.fromhex(secret)]), sum_sealed)}
    with asyncio.Runner() as runner:
        for type_, key in map(str.split, sys.stdin):
            (db, summand), begun = sides[type_], time.perf_counter()
            total = sum(map(summand, db.read(key))) if mode == "blocking" else runner.run(replay(db, key, summand))
            print(time.perf_counter() - begun, total, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
