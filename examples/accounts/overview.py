"""A read model of the example bank: all customers and accounts in SQLite, for questions that no one stream answers.

It reads the events of all customers and accounts in one order, where a customer comes before the accounts that were
opened for them. `read_model` stores its checkpoint in the same transaction as the rows, so each event counts exactly
once, whenever this program ends. For other tables, change `setup` and `apply`, and call `rebuild`.

An erasure says that events of a stream have lost their content for good. `event_of` converts a stored event to its
current schema."""

import sqlite3
from contextlib import closing

import sierradb
from account import Event
from store import event_of


class Overview:
    """Keeps the file up to date in the background, until the client is closed."""

    def __init__(self, db: sierradb.Client, path: str) -> None:
        self.db, self.path = db, path
        self.model = db.read_model("overview", self.connect, match=["customer-*", "account-*"],
                                   setup=self.setup, apply=self.apply, erase=self.forget)
        self.model.start()

    def connect(self) -> sqlite3.Connection:
        connection = sqlite3.connect(self.path)
        connection.executescript("PRAGMA secure_delete = ON; PRAGMA foreign_keys = ON")
        return connection

    def update(self) -> None:
        """Waits until the tables have every event that was acknowledged before the call, even through a rebuild."""
        while True:
            try:
                return self.model.wait_for()
            except sierradb.ModelTimeoutError as error:
                if not error.status or error.status.state != "behind":
                    raise

    def rebuild(self) -> None:
        """Empties the tables, and fills them from all events. That is also needed after a restore."""
        if self.model.status().position != 0:  # at 0, nothing is applied yet
            self.model.reset()

    def setup(self, sql: sqlite3.Cursor) -> None:
        sql.execute("DROP TABLE IF EXISTS accounts")
        sql.execute("DROP TABLE IF EXISTS customers")
        sql.execute("CREATE TABLE customers (stream TEXT PRIMARY KEY, name TEXT)")
        sql.execute("CREATE TABLE accounts (stream TEXT PRIMARY KEY, customer TEXT REFERENCES customers, owner TEXT,"
                    " cents INTEGER DEFAULT 0, open INTEGER, version INTEGER)")

    def apply(self, sql: sqlite3.Cursor, stored: sierradb.Event) -> None:
        if stored.stream.startswith("customer-"):
            sql.execute("INSERT INTO customers VALUES (?, ?) ON CONFLICT DO UPDATE SET name = excluded.name",
                        (stored.stream, event_of(stored).data.get("name")))
        else:
            change_account(sql, stored.stream, event_of(stored))
            sql.execute("UPDATE accounts SET version = ? WHERE stream = ?", (stored.version, stored.stream))

    def forget(self, sql: sqlite3.Cursor, erasure: sierradb.Erasure) -> None:
        """Drops what came from a stream's erased events. An account's row is rebuilt from what is left of the events
        that it had applied; later ones are still to come."""
        stream = erasure.stream
        sql.execute("UPDATE customers SET name = NULL WHERE stream = ?", (stream,))
        for (version,) in sql.execute("SELECT version FROM accounts WHERE stream = ?", (stream,)).fetchall():
            sql.execute("DELETE FROM accounts WHERE stream = ?", (stream,))
            for stored in self.db.read(stream):
                if stored.version <= version:
                    change_account(sql, stream, event_of(stored))
            sql.execute("UPDATE accounts SET version = ? WHERE stream = ?", (version, stream))

    def richest(self, count: int = 10) -> list[tuple[str, str | None, int]]:
        """Returns (stream, the owner's name, cents) of the open accounts with the most money."""
        with closing(self.connect()) as sql:
            return sql.execute("SELECT accounts.stream, coalesce(name, owner), cents FROM accounts"
                               " LEFT JOIN customers ON customers.stream = customer WHERE open"
                               " ORDER BY cents DESC, accounts.stream LIMIT ?", (count,)).fetchall()


def change_account(sql: sqlite3.Cursor, stream: str, event: Event) -> None:
    match event.name:
        case "Opened":
            customer = event.data["customer"]
            if customer:  # a rebuild doesn't get an erased customer's events, but the account still refers to them
                sql.execute("INSERT OR IGNORE INTO customers (stream) VALUES (?)", (customer,))
            sql.execute("INSERT INTO accounts (stream, customer, owner, open) VALUES (?, ?, ?, 1)"
                        " ON CONFLICT DO UPDATE SET customer = excluded.customer, owner = excluded.owner, open = 1",
                        (stream, customer, event.data.get("owner")))
        case "Deposited" | "Withdrawn" | "TransferReceived" | "TransferSent":
            sign = 1 if event.name in ("Deposited", "TransferReceived") else -1
            sql.execute("UPDATE accounts SET cents = cents + ? WHERE stream = ?", (sign * event.data["cents"], stream))
        case "Closed":
            sql.execute("UPDATE accounts SET open = 0 WHERE stream = ?", (stream,))
