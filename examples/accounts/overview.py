"""All accounts in a table of SQLite, for questions that no single stream answers: a projection.

The place that was reached in the events is stored in the same transaction as what was made of them. So each event
counts exactly once, whenever this program ends. For other tables, change `TABLES` and `take`, and delete the file: it
is made anew from all events."""

from __future__ import annotations

import sqlite3
from typing import Any

import redis
from store import event_of

TABLES = """
    CREATE TABLE IF NOT EXISTS accounts (stream TEXT PRIMARY KEY, owner TEXT, cents INTEGER DEFAULT 0, open INTEGER);
    CREATE TABLE IF NOT EXISTS positions (partition TEXT PRIMARY KEY, last TEXT);
"""


class Overview:
    def __init__(self, db: redis.Redis, path: str) -> None:
        self.db = db
        self.sql = sqlite3.connect(path)
        self.sql.executescript(TABLES)
        partitions = int(db.config_get("partition.count")["partition.count"])
        self.positions = {f"$partition-{number}": "0" for number in range(partitions)}
        self.positions.update(self.sql.execute("SELECT partition, last FROM positions"))

    def update(self, wait_ms: int = 100) -> bool:
        """Takes in the next events, waits for them if there are none yet, and says whether some came."""
        news: Any = self.db.xread(self.positions, count=1000, block=wait_ms)
        reached = {partition: events[-1][0] for partition, events in news}
        with self.sql:
            for _, events in news:
                for _, entry in events:
                    self.take(entry)
            self.sql.executemany("REPLACE INTO positions VALUES (?, ?)", reached.items())
        self.positions.update(reached)
        return bool(news)

    def take(self, entry: dict[str, str]) -> None:
        stream = entry["stream_id"]
        if not stream.startswith("account-"):
            return
        event = event_of(entry)
        match event.name:
            case "Opened":
                self.sql.execute("INSERT INTO accounts (stream, owner, open) VALUES (?, ?, 1)"
                                 " ON CONFLICT DO UPDATE SET owner = excluded.owner, open = 1",
                                 (stream, event.data["owner"]))
            case "Deposited" | "Withdrawn":
                sign = 1 if event.name == "Deposited" else -1
                self.sql.execute("UPDATE accounts SET cents = cents + ? WHERE stream = ?",
                                 (sign * event.data["cents"], stream))
            case "Closed":
                self.sql.execute("UPDATE accounts SET open = 0 WHERE stream = ?", (stream,))

    def richest(self, count: int = 10) -> list[tuple[str, str, int]]:
        """(stream, owner, cents) of the open accounts with the most money."""
        return self.sql.execute("SELECT stream, owner, cents FROM accounts WHERE open"
                                " ORDER BY cents DESC, stream LIMIT ?", (count,)).fetchall()
