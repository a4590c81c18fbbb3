"""All accounts in a table of SQLite, for questions that no single stream answers: a projection.

The place that was reached in the events is stored in the same transaction as what was made of them. So each event
counts exactly once, whenever this program ends. For other tables, change `TABLES` and `apply`, and delete the file: it
is made anew from all events."""

from __future__ import annotations

import json
import sqlite3
from typing import Any

import redis
from store import event_of, version_of

TABLES = """
    PRAGMA secure_delete = ON;
    CREATE TABLE IF NOT EXISTS replayed (stream TEXT PRIMARY KEY, last INTEGER);
    CREATE TABLE IF NOT EXISTS accounts (stream TEXT PRIMARY KEY, owner TEXT, cents INTEGER DEFAULT 0, open INTEGER);
    CREATE TABLE IF NOT EXISTS positions (partition TEXT PRIMARY KEY, last TEXT);
"""


class Overview:
    def __init__(self, db: redis.Redis, path: str) -> None:
        self.db = db
        self.sql = sqlite3.connect(path)
        self.sql.executescript(TABLES)
        hello: Any = db.execute_command("HELLO")  # unlike CONFIG GET, every user may send it
        partitions = hello[hello.index("num_partitions") + 1]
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
        if stream.startswith("$deletions") and entry["event_name"] in ("Deleted", "Erased"):
            for deleted in json.loads(entry["metadata"])["streams"]:
                if deleted["stream"].startswith("account-"):
                    self.replay(deleted["stream"])
        elif stream.startswith("account-"):
            is_replayed = self.sql.execute("SELECT 1 FROM replayed WHERE stream = ? AND last >= ?",
                                           (stream, int(entry["stream_version"]))).fetchone()
            if not is_replayed:
                self.apply(stream, entry)

    def replay(self, stream: str) -> None:
        """Forgets what was erased: makes the row anew from the events that are left. These may be ahead of the
        checkpoint, so `take` skips them when it gets there."""
        self.sql.execute("DELETE FROM accounts WHERE stream = ?", (stream,))
        entries: Any = self.db.xrange(stream)
        for _, entry in entries:
            self.apply(stream, entry)
        if entries:
            self.sql.execute("REPLACE INTO replayed VALUES (?, ?)", (stream, version_of(entries[-1][0])))

    def apply(self, stream: str, entry: dict[str, str]) -> None:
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
