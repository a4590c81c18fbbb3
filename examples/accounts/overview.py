"""All customers and accounts in tables of SQLite, for questions that no single stream answers: a projection.

It reads `$all`, where a customer comes before the accounts that were opened for them. So the foreign key holds, live
and in every rebuild. The checkpoint is one position, stored in the same transaction as the rows: each event counts
exactly once, whenever this program ends. For other tables, change `TABLES` and `apply`, and add one to `FORM`: the file
is then rebuilt from all events."""

from __future__ import annotations

import json
import sqlite3
from typing import Any

import redis
from store import event_of

FORM = 1
TABLES = f"""
    BEGIN;
    DROP TABLE IF EXISTS accounts;
    DROP TABLE IF EXISTS customers;
    DROP TABLE IF EXISTS checkpoint;
    CREATE TABLE checkpoint AS SELECT '0' AS id;
    CREATE TABLE customers (stream TEXT PRIMARY KEY, name TEXT);
    CREATE TABLE accounts (stream TEXT PRIMARY KEY, customer TEXT REFERENCES customers, owner TEXT,
                           cents INTEGER DEFAULT 0, open INTEGER, version INTEGER);
    PRAGMA user_version = {FORM};
    COMMIT;
"""


class Overview:
    def __init__(self, db: redis.Redis, path: str) -> None:
        self.db = db
        self.sql = sqlite3.connect(path)
        self.sql.executescript("PRAGMA secure_delete = ON; PRAGMA foreign_keys = ON")
        if self.sql.execute("PRAGMA user_version").fetchone() != (FORM,):
            self.sql.executescript(TABLES)

    def update(self, wait_ms: int | None = None) -> bool:
        """Takes in the next events, and says whether there were any. Without `wait_ms`, False means that the tables
        have every event that was acknowledged before the call."""
        (checkpoint,) = self.sql.execute("SELECT id FROM checkpoint").fetchone()
        news: Any = self.db.xread({"$all": checkpoint}, count=1000, block=wait_ms)
        with self.sql:
            for _, entries in news:
                for _, entry in entries:
                    self.take(entry)
                self.sql.execute("UPDATE checkpoint SET id = ?", (entries[-1][0],))
        return bool(news)

    def take(self, entry: dict[str, str]) -> None:
        stream = entry["stream_id"]
        if stream.startswith("$deletions") and entry["event_name"] in ("Deleted", "Erased"):
            for deleted in json.loads(entry["metadata"])["streams"]:
                self.forget(deleted["stream"])
        elif stream.startswith("customer-"):  # an erased event has no name, but accounts still refer to its customer
            self.sql.execute("INSERT INTO customers VALUES (?, ?) ON CONFLICT DO UPDATE SET name = excluded.name",
                             (stream, event_of(entry).data.get("name")))
        elif stream.startswith("account-"):
            self.apply(stream, entry)
            self.sql.execute("UPDATE accounts SET version = ? WHERE stream = ?", (entry["stream_version"], stream))

    def forget(self, stream: str) -> None:
        """Something of this stream was erased. An account's row is rebuilt from what is left of the events that it had
        taken in; later ones are still to come."""
        self.sql.execute("UPDATE customers SET name = NULL WHERE stream = ?", (stream,))
        for (version,) in self.sql.execute("SELECT version FROM accounts WHERE stream = ?", (stream,)).fetchall():
            self.sql.execute("DELETE FROM accounts WHERE stream = ?", (stream,))
            entries: Any = self.db.xrange(stream, max=str(version))
            for _, entry in entries:
                self.apply(stream, entry)
            self.sql.execute("UPDATE accounts SET version = ? WHERE stream = ?", (version, stream))

    def apply(self, stream: str, entry: dict[str, str]) -> None:
        event = event_of(entry)
        match event.name:
            case "Opened":
                self.sql.execute("INSERT INTO accounts (stream, customer, owner, open) VALUES (?, ?, ?, 1)"
                                 " ON CONFLICT DO UPDATE SET customer = excluded.customer, owner = excluded.owner,"
                                 " open = 1", (stream, event.data["customer"], event.data.get("owner")))
            case "Deposited" | "Withdrawn" | "TransferReceived" | "TransferSent":
                sign = 1 if event.name in ("Deposited", "TransferReceived") else -1
                self.sql.execute("UPDATE accounts SET cents = cents + ? WHERE stream = ?",
                                 (sign * event.data["cents"], stream))
            case "Closed":
                self.sql.execute("UPDATE accounts SET open = 0 WHERE stream = ?", (stream,))

    def richest(self, count: int = 10) -> list[tuple[str, str | None, int]]:
        """(stream, the owner's name, cents) of the open accounts with the most money."""
        return self.sql.execute("SELECT accounts.stream, coalesce(name, owner), cents FROM accounts"
                                " LEFT JOIN customers ON customers.stream = customer WHERE open"
                                " ORDER BY cents DESC, accounts.stream LIMIT ?", (count,)).fetchall()
