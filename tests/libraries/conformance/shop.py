"""Provides the application that the conformance suite runs on each client library: transfers, enrolments, a read model
and a worker. A decision is a function that reads through a view, and returns the events to append or raises Refusal.

`shop.py LIBRARY ROLE PATH URL...` runs the read model or the worker, and prints a line whenever it has done
something."""

import sqlite3
import sys
from datetime import timedelta

from driver import Driver, RemoteClient
from sierradb import Erasure, Group, NewEvent, Query

PLACES = 3
# Streams whose names end in `{school}` share the partition key "school", within which a Query searches. The tests' user
# may read only some streams, so its queries must name this pattern.
SCHOOL = "*{school}"
# The settings of a consumer group that redelivers soon, and practically never gives an event up.
QUICK = {"lease": timedelta(seconds=0.6), "backoff": timedelta(seconds=0.05), "max_deliveries": 1000}


class Refusal(Exception):
    pass


def balance(events):
    return sum(event.data for event in events)


def transfer(source, target, amount):
    def decide(view):
        if balance(view.read(source)) < amount:
            raise Refusal
        return [NewEvent(source, "Debited", -amount), NewEvent(target, "Credited", amount)]

    return decide


def enrol(student, course):
    def decide(view):
        if len(view.read(Query("school", tags=[course], match=[SCHOOL]))) >= PLACES:
            raise Refusal
        return NewEvent(student + "{school}", "Enrolled", tags=[course])

    return decide


def commands(name):
    """Returns one decision of each kind, with a stream that it appends to and the number of events there."""
    def guarded(view):
        view.read(f"{name}-rules")
        return NewEvent(name, "Noted", 0)

    def deadline(view):
        view.read(f"{name}-due")
        return NewEvent(f"{name}-due", "Due", due=timedelta(hours=1))

    return [(transfer(name, name, 1), name, 2), (transfer(name, f"{name}-to", 1), f"{name}-to", 1),
            (guarded, name, 1), (deadline, f"{name}-due", 1), (enrol(name, name), name + "{school}", 1)]


def project(db, path, follow):
    """Keeps the read model of the streams `person-*` in SQLite. An Erasure tells that a stream's content was deleted.
    Applying an event twice fails on the primary key."""
    sql = sqlite3.connect(path)
    sql.executescript("PRAGMA synchronous = OFF; PRAGMA secure_delete = ON;"
                      "CREATE TABLE IF NOT EXISTS mail (stream, version, address, PRIMARY KEY (stream, version));"
                      "CREATE TABLE IF NOT EXISTS checkpoint AS SELECT 0 AS position")
    for batch in db.project("$ce-person", *sql.execute("SELECT position FROM checkpoint").fetchone(), follow=follow):
        with sql:
            for item in batch.items:
                if isinstance(item, Erasure):
                    sql.execute("UPDATE mail SET address = '' WHERE stream = ?", (item.stream,))
                else:
                    sql.execute("INSERT INTO mail VALUES (?, ?, ?)", (item.stream, item.version, item.payload.decode()))
            sql.execute("UPDATE checkpoint SET position = ?", (batch.checkpoint,))
        print(flush=True)
    return sql


def welcomer():
    """Returns a handler that sends numbered letters. To count them, it reads only those that it hasn't seen."""
    count = 0

    def welcome(view, event):
        nonlocal count
        print(flush=True)
        count += len(view.read("s-letters", count - 1 if count else None))
        return NewEvent("s-letters", "Sent", [event.stream, event.version, count])

    return welcome


# `$et-Moved` has all events of that type.
WELCOME = Group("$et-Moved", "welcome", **QUICK)

if __name__ == "__main__":
    client = RemoteClient(Driver(sys.argv[1]), *sys.argv[4:], timeout=120)
    project(client, sys.argv[3], True) if sys.argv[2] == "project" else client.work(WELCOME, welcomer())
