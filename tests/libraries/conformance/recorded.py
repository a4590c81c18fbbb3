"""Records what a release's library has stored for an application, which every later library must take over
(test_library_upgrade.py): a store with sealed fields and their keys, and a read model's tables as SQL statements.

Ann, Bob and Cy have each placed an order, and Bob is forgotten. The model has seen all that. It has yet to see a second
order of Ann's, and that Cy is forgotten. `tests/upgrade/run --record` runs this file with the release's folder."""

import contextlib
import json
import sqlite3
import sys
import tarfile
import tempfile
from pathlib import Path

from databases import SQLite
from driver import Driver, RemoteClient
from personal import SECRET, Orders, PersonalStore, Place
from support.node import first_port
from support.timing import DEADLINE_S

FILE_NAME = "application.tar.xz"
NAME, MODEL = "t0123456789ab", "orders-1"
ADDRESSES = {"ann": "7 Quince Yard, Zwolle", "bob": "2 Mill Lane", "cy": "9 Harbour Row"}
NEW_ADDRESS = "Königstraße 1"


def record(folder: Path) -> None:
    with tempfile.TemporaryDirectory() as name, PersonalStore(Path(name), 1, first_port(9140), False, {}) as store:
        base, driver = Path(name), Driver("blocking")
        store.start()
        db, place = RemoteClient(driver, *store.urls(), secrets=[SECRET], timeout=DEADLINE_S), Place(store, NAME)
        sql = SQLite(base / "models.db")
        model = Orders(db, sql, store, MODEL, {"key": place.key, "forgets": True})
        instance = model.start()
        db.append(*(place.order(place.subject(who), address) for who, address in ADDRESSES.items()))
        model.wait_for()
        db.forget(place.bob)
        model.wait_for()
        instance.stop()
        db.append(place.order(place.ann, NEW_ADDRESS))
        db.forget(place.subject("cy"))
        driver.end()
        store.nodes[0].stop()
        with contextlib.closing(sqlite3.connect(sql.path)) as connection:
            statements = [line.replace('INTO "', "INTO ").replace('" VALUES', " VALUES")
                          for line in connection.iterdump() if line.startswith(("CREATE", "INSERT"))]
        (base / "tables.json").write_text(json.dumps(statements), encoding="utf-8")
        with tarfile.open(folder / FILE_NAME, "w:xz") as file:
            for entry in "data", "tables.json":
                file.add(base / entry, entry, filter=lambda each: None if each.name == "data/run" else each)


if __name__ == "__main__":
    record(Path(sys.argv[1]))
