"""Tests the migration program of docs/reference/other-stores.md, which copies applications of the `eventsourcing`
library from SQLite to SierraDB. Receipts, which follows Bank's deposits, must miss none and repeat none.

The program's `move` copies one application's events, and `resume` lets a follower go on after the copied notifications.
Without the SQLite settings, an application uses SierraDB, by the variables of the fixture `env`."""

import re
from pathlib import Path

from bank import Account, Bank, Ledger, Receipts
from eventsourcing.system import SingleThreadedRunner, System
from support.node import ROOT

SYSTEM = System(pipes=[[Bank, Receipts]])


def deposit(runner, *amounts):
    for amount in amounts:
        account = Account()
        account.deposit(amount)
        runner.get(Bank).save(account)


def test_the_program_of_the_manual_moves_an_application_in(env, tmp_path):
    page, program = Path(ROOT, "docs", "reference", "other-stores.md").read_text(encoding="utf-8"), {}
    exec(re.search(r"^```python.*?\n(.*?)^```", page, re.M | re.S)[1], program)  # noqa: S102
    sqlite = {"PERSISTENCE_MODULE": "eventsourcing.sqlite", "BANK_SQLITE_DBNAME": str(tmp_path / "bank"),
              "RECEIPTS_SQLITE_DBNAME": str(tmp_path / "receipts")}
    with SingleThreadedRunner(SYSTEM, sqlite) as old:
        deposit(old, 1, 2, 3)
    with SingleThreadedRunner(SYSTEM) as new:
        for application in Bank, Receipts:
            program["move"](application(sqlite), new.get(application))
        program["resume"](new.get(Receipts), new.get(Bank))
        deposit(new, 4)
        assert new.get(Receipts).repository.get(Ledger.ID).amounts == [1, 2, 3, 4]
