"""Tests the fence of Python's read models without PostgreSQL, so that the quick run has it. Scenario M4 has whole
instances. Here two of them are reduced to their access to the model's row."""

import sqlite3

from sierradb import Client


def test_only_one_of_two_instances_gets_a_batch(store, name, tmp_path):
    with Client(*store.urls()) as db:
        definition = db.read_model(name, lambda: sqlite3.connect(tmp_path / "models.db"))._definition
        first, second = definition.table(), definition.table()
        assert db.run(first.read()) is None
        db.run(first.insert())
        seen = db.run(second.read())
        db.run(first.advance(db.run(first.claim(seen)), "0"))
        assert db.run(second.claim(seen)) is None
        assert db.run(second.claim(db.run(second.read())))
        for table in first, second:
            db.run(table.close())
