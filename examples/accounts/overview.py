"""A projection of the example bank: all customers and accounts in SQLite, for questions that no one stream answers.

It reads `$all`, the events of all streams in one order, where a customer comes before the accounts that were opened for
them. So the foreign key holds, live and in every rebuild. The checkpoint is one string, stored in the same transaction
as the rows: each event counts exactly once, whenever this program ends. For other tables, change `TABLES` and `apply`,
and add one to `FORM`: the file is then rebuilt from all events.

A batch has the checkpoints before it (`after`) and behind it (`full_checkpoint`). Beside events it has erasures, which
say that events of a stream have lost their content for good. `event_of` converts a stored event to its current schema.
"""

from __future__ import annotations

import sqlite3

import sierradb
from account import Event
from store import event_of

FORM = 3
TABLES = f"""
    BEGIN;
    DROP TABLE IF EXISTS accounts;
    DROP TABLE IF EXISTS customers;
    DROP TABLE IF EXISTS checkpoint;
    CREATE TABLE checkpoint AS SELECT '0' AS position;
    CREATE TABLE customers (stream TEXT PRIMARY KEY, name TEXT);
    CREATE TABLE accounts (stream TEXT PRIMARY KEY, customer TEXT REFERENCES customers, owner TEXT,
                           cents INTEGER DEFAULT 0, open INTEGER, version INTEGER);
    PRAGMA user_version = {FORM};
    COMMIT;
"""


class Overview:
    def __init__(self, db: sierradb.Client, path: str) -> None:
        self.db = db
        self.sql = sqlite3.connect(path)
        self.sql.executescript("PRAGMA secure_delete = ON; PRAGMA foreign_keys = ON")
        if self.sql.execute("PRAGMA user_version").fetchone() != (FORM,):
            self.sql.executescript(TABLES)

    def update(self) -> None:
        """Catches up, so that the tables have every event that was acknowledged before the call."""
        while True:
            try:
                if self.catch_up():
                    return
            except sierradb.RestoredError:  # the tables have events that the store has lost
                self.sql.executescript(TABLES)

    def catch_up(self) -> bool:
        """Applies the new batches. Returns False if another process has moved the checkpoint meanwhile.

        The next batch would then count twice."""
        (checkpoint,) = self.sql.execute("SELECT position FROM checkpoint").fetchone()
        for batch in self.db.project("$all", checkpoint, follow=False, name="overview"):
            with self.sql:
                move = "UPDATE checkpoint SET position = ? WHERE position = ?"
                if not self.sql.execute(move, (batch.full_checkpoint, batch.after)).rowcount:
                    return False
                for item in batch.items:
                    self.take(item)
        return True

    def take(self, item: sierradb.Event | sierradb.Erasure) -> None:
        stream = item.stream
        if isinstance(item, sierradb.Erasure):
            self.forget(stream)
        elif stream.startswith("customer-"):  # an erased event has no name, but accounts still refer to its customer
            self.sql.execute("INSERT INTO customers VALUES (?, ?) ON CONFLICT DO UPDATE SET name = excluded.name",
                             (stream, event_of(item).data.get("name")))
        elif stream.startswith("account-"):
            self.apply(stream, event_of(item))
            self.sql.execute("UPDATE accounts SET version = ? WHERE stream = ?", (item.version, stream))

    def forget(self, stream: str) -> None:
        """Drops what came from a stream's erased events. An account's row is rebuilt from what is left of the events
        that it had applied; later ones are still to come."""
        self.sql.execute("UPDATE customers SET name = NULL WHERE stream = ?", (stream,))
        for (version,) in self.sql.execute("SELECT version FROM accounts WHERE stream = ?", (stream,)).fetchall():
            self.sql.execute("DELETE FROM accounts WHERE stream = ?", (stream,))
            for stored in self.db.read(stream):
                if stored.version <= version:
                    self.apply(stream, event_of(stored))
            self.sql.execute("UPDATE accounts SET version = ? WHERE stream = ?", (version, stream))

    def apply(self, stream: str, event: Event) -> None:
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
        """Returns (stream, the owner's name, cents) of the open accounts with the most money."""
        return self.sql.execute("SELECT accounts.stream, coalesce(name, owner), cents FROM accounts"
                                " LEFT JOIN customers ON customers.stream = customer WHERE open"
                                " ORDER BY cents DESC, accounts.stream LIMIT ?", (count,)).fetchall()
