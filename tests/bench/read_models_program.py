"""Python's side of tests/bench/read_models: `blocking|asyncio SIDE WORK NUMBER STORE-URL DATABASE-URL`.

SIDE is `library` for a read model, or `hand` for a loop around `project`. The tables exist, and are empty. The program
prints one number, and exits when its input ends. WORK is:

* rebuild: the seconds until the table has all events.
* latency: the median milliseconds from the start of an append until `wait_for` returns, or the loop has committed the
  row. NUMBER appends warm up, and as many are measured. A pause before each lets the reader become idle."""

import asyncio
import queue
import statistics
import sys
import threading
import time
from collections.abc import Awaitable, Callable
from typing import Any

import psycopg
from sierradb import AsyncClient, Client, Erasure, Event, NewEvent

INSERT = "INSERT INTO emails VALUES (%s, %s, %s)"
DELETE = "DELETE FROM emails WHERE stream = %s AND version = ANY(%s)"
MOVE = "UPDATE progress SET checkpoint = %s WHERE checkpoint = %s"
ADDED = NewEvent("person-0", "EmailAdded", {"address": "ann@example.org"})
PAUSE_S, PATIENCE_S = 0.02, 3600


def setup(sql: Any) -> Any:
    return sql.execute("TRUNCATE emails")


def apply(sql: Any, event: Event) -> Any:
    return sql.execute(INSERT, (event.stream, event.version, event.data["address"]))


def erase(sql: Any, erasure: Erasure) -> Any:
    return sql.execute(DELETE, (erasure.stream, list(erasure.versions)))


def median_ms(seconds: list[float]) -> float:
    return 1000 * statistics.median(seconds[len(seconds) // 2:])


class Blocking:
    def __init__(self, store_url: str, database_url: str) -> None:
        self.db, self.database_url = Client(store_url), database_url
        self.committed: queue.SimpleQueue[int] = queue.SimpleQueue()

    def loop_by_hand(self) -> None:
        with psycopg.connect(self.database_url) as connection, connection.cursor() as sql:
            for batch in self.db.project("$all", "0", name="emails"):
                if not sql.execute(MOVE, (batch.full_checkpoint, batch.after)).rowcount:
                    raise RuntimeError("another instance is ahead")
                for item in batch.items:
                    (erase if isinstance(item, Erasure) else apply)(sql, item)
                connection.commit()
                self.committed.put(batch.checkpoint)

    def start(self, side: str) -> Callable[[int], None]:
        """Starts a reader, and returns the function that waits for it."""
        def wait_by_hand(position: int) -> None:
            while self.committed.get() < position:
                pass

        if side == "hand":
            threading.Thread(target=self.loop_by_hand, daemon=True).start()
            return wait_by_hand
        model = self.db.read_model("emails-1", lambda: psycopg.connect(self.database_url), setup=setup, apply=apply,
                                   erase=erase)
        model.start()
        return lambda position: model.wait_for(position, timeout=PATIENCE_S)

    def measure(self, side: str, work: str, appends: int) -> float:
        [last], begun = self.db.execute(["EPOSITION"]), time.perf_counter()
        wait, seconds = self.start(side), []
        if work == "rebuild":
            wait(int(last))
            return time.perf_counter() - begun
        for _ in range(2 * appends):
            time.sleep(PAUSE_S)
            begun = time.perf_counter()
            wait(self.db.append(ADDED).position)
            seconds.append(time.perf_counter() - begun)
        return median_ms(seconds)


class Asyncio:
    """Does what Blocking does, with `await`."""

    def __init__(self, store_url: str, database_url: str) -> None:
        self.db, self.database_url = AsyncClient(store_url), database_url
        self.committed: asyncio.Queue[int] = asyncio.Queue()

    async def loop_by_hand(self) -> None:
        async with await psycopg.AsyncConnection.connect(self.database_url) as connection, connection.cursor() as sql:
            async for batch in self.db.project("$all", "0", name="emails"):
                if not (await sql.execute(MOVE, (batch.full_checkpoint, batch.after))).rowcount:
                    raise RuntimeError("another instance is ahead")
                for item in batch.items:
                    await (erase if isinstance(item, Erasure) else apply)(sql, item)
                await connection.commit()
                self.committed.put_nowait(batch.checkpoint)

    def start(self, side: str) -> Callable[[int], Awaitable[None]]:
        async def wait_by_hand(position: int) -> None:
            while await self.committed.get() < position:
                pass

        if side == "hand":
            self.task = asyncio.create_task(self.loop_by_hand())
            return wait_by_hand
        model = self.db.read_model("emails-1", lambda: psycopg.AsyncConnection.connect(self.database_url),
                                   setup=setup, apply=apply, erase=erase)
        self.task = model.start()
        return lambda position: model.wait_for(position, timeout=PATIENCE_S)

    async def measure(self, side: str, work: str, appends: int) -> float:
        [last], begun = await self.db.execute(["EPOSITION"]), time.perf_counter()
        wait, seconds = self.start(side), []
        if work == "rebuild":
            await wait(int(last))
            return time.perf_counter() - begun
        for _ in range(2 * appends):
            await asyncio.sleep(PAUSE_S)
            begun = time.perf_counter()
            await wait((await self.db.append(ADDED)).position)
            seconds.append(time.perf_counter() - begun)
        return median_ms(seconds)


if __name__ == "__main__":
    mode, side, work, number, *urls = sys.argv[1:]
    if mode == "blocking":
        print(Blocking(*urls).measure(side, work, int(number)), flush=True)
    else:
        print(asyncio.run(Asyncio(*urls).measure(side, work, int(number))), flush=True)
    sys.stdin.read()
