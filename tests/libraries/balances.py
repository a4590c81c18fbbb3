"""Keeps account balances in SQLite, as the projection of test_bank.py: `balances.py PATH URL...`.

Each batch is stored in one transaction with its checkpoint, so the process may be killed at any time. The table has no
key, on purpose: an event that is applied twice changes the sums.

`$ce-account` has the events of all streams `account-*`. The checkpoint is a string from which the projection
resumes."""

import sqlite3
import sys

from sierradb import Client


def project(db, path, follow):
    sql = sqlite3.connect(path)
    sql.executescript("PRAGMA synchronous = OFF; CREATE TABLE IF NOT EXISTS movements (account, amount);"
                      "CREATE TABLE IF NOT EXISTS checkpoint AS SELECT '0' AS position")
    for batch in db.project("$ce-account", *sql.execute("SELECT position FROM checkpoint").fetchone(), follow=follow):
        with sql:
            sql.executemany("INSERT INTO movements VALUES (?, ?)", [(one.stream, change(one)) for one in batch.items])
            sql.execute("UPDATE checkpoint SET position = ?", (batch.full_checkpoint,))
    return dict(sql.execute("SELECT account, SUM(amount) FROM movements GROUP BY account"))


def change(event):
    return event.data["amount"] * {"Debited": -1, "Credited": 1}[event.type]


if __name__ == "__main__":
    project(Client(*sys.argv[2:]), sys.argv[1], follow=True)
