"""Tests each client library's read models against what SQL databases add: search paths, and commits that fail.

The fixtures and helpers are those of test_library_models.py. A script `at(payload, steps…)` adds steps to that event's
handler. The scenarios are those of clients/SCENARIOS.md."""

import contextlib

import pytest
from databases import Schema
from sample_model import COMMIT, ROLLBACK, add, at
from support.node import wait_for
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow
ORPHAN = ["sql", "INSERT INTO children VALUES (1)"]


@pytest.fixture
def deferred(pg):
    """Returns a schema in which the step ORPHAN succeeds, and makes the commit fail."""
    pg.query("CREATE TABLE parents (id int PRIMARY KEY);"
             "CREATE TABLE children (parent int REFERENCES parents DEFERRABLE INITIALLY DEFERRED);"
             f"GRANT ALL ON parents, children TO {pg.user}")
    return pg


@pytest.fixture
def before(pg):
    """Returns a function that makes a schema whose user has `pg` later in the search path, and may use its tables."""
    def make():
        schema = stack.enter_context(contextlib.closing(Schema(pg.server, pg.proxy)))
        stack.callback(schema.terminate_sessions)
        pg.query(f"GRANT {pg.user} TO {schema.user}")
        pg.query(f"ALTER USER {schema.user} SET search_path = {schema.user}, {pg.user}")
        return schema

    with contextlib.ExitStack() as stack:
        yield make


def test_each_schema_has_its_own_row(define, pg, before, writer, name):
    """Two deployments have a common schema later in their paths, where another model has made the library's table.
    While one of them is down, the other must not move its checkpoint. (Scenario M15.)"""
    other = define(pg, model_name="other-1")
    other.start()
    other.wait_for(add(writer, f"{name}-a", 0))
    blue, green = define(before()), define(before())
    stopped, _ = blue.start(), green.start()
    blue.wait_for()
    stopped.stop()
    position = add(writer, f"{name}-a", 1)
    writer.erase(f"{name}-a", [0])
    assert green.assert_exact(name) == ["1"]
    assert blue.status_at_timeout(position).state == "behind"
    blue.start()
    assert blue.assert_exact(name) == ["1"]
    assert pg.query("SELECT name FROM sierradb_models") == [("other-1",)]


@pytest.mark.parametrize("has_table", [False, True], ids=["no table", "no row"])
def test_a_namesake_in_a_later_schema_is_refused(define, pg, before, writer, name, has_table):
    """The new model's `setup` would drop the tables of that one. (Scenario M15.)"""
    model, schema = define(pg), before()
    model.start()
    model.wait_for(add(writer, f"{name}-a", 0))
    if has_table:
        define(schema, model_name="other-1").status()
    namesake = define(schema)
    for call in lambda: namesake.start().ended.result(DEADLINE_S), namesake.status, namesake.wait_for, namesake.reset:
        with pytest.raises(Exception, match="search_path"):
            call()
    model.assert_exact(name)


def test_a_failing_commit_holds_back_only_later_items(define, deferred, writer, name):
    """The batch has an erasure and other events before the one at fault. (Scenario M5.)"""
    model, stream = define(deferred), f"{name}-a"
    first = model.start()
    model.wait_for(add(writer, stream, "erased"))
    first.stop()
    writer.erase(stream, [0])
    *_, earlier, bad, later = [add(writer, stream, payload) for payload in (0, 1, 2, 3, "bad", 5)]
    model.start(at("bad", ORPHAN))
    assert model.wait_until("failing").failed_at == bad
    assert model.column() == ["0", "1", "2", "3"]
    for other in earlier, later:
        with pytest.raises(ValueError):
            model.skip(other)
    model.skip(bad)
    model.assert_exact(name, (bad,))


def test_a_person_chooses_among_the_events_of_a_failing_commit(define, deferred, writer, name):
    """The database doesn't tell which event of the store's transaction is at fault. (Scenario M5.)"""
    model, stream = define(deferred), f"{name}-a"
    earlier, _, later = add(writer, stream, 0), add(writer, stream, 1, "bad", 3), add(writer, stream, 4)
    [bad] = [event.position for event in writer.read(stream) if event.text == "bad"]
    model.start(at("bad", ORPHAN))
    assert model.wait_until("failing").failed_at is None and model.column() == ["0"]
    for other in earlier, later:
        with pytest.raises(ValueError, match=str(bad)):
            model.skip(other)
    model.skip(bad)
    assert model.assert_exact(name, (bad,)) == ["0", "1", "3", "4"]


def test_an_erasure_whose_commit_fails_is_not_skipped(define, deferred, writer, name):
    """(Scenario M5.)"""
    model, stream = define(deferred), f"{name}-a"
    add(writer, stream, 0, 1)
    writer.erase(stream, [0])
    later = add(writer, stream, 2)
    instance = model.start(lambda call: call.steps + [ORPHAN] * (call.handler == "erase"))
    assert model.wait_until("failing").failed_at is None and model.column() == ["1"]
    for position in next(call.item.position for call in instance.calls if call.handler == "erase"), later:
        with pytest.raises(ValueError):
            model.skip(position)
    instance.deploy()
    model.assert_exact(name)


def test_a_connection_that_is_lost_at_each_commit_blames_no_event(define, pg, writer, name):
    """A deferred trigger ends the session. (Scenario M1.)"""
    pg.query("CREATE TABLE children (parent int); CREATE FUNCTION quit() RETURNS trigger LANGUAGE plpgsql AS "
             "'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()); PERFORM pg_sleep(60); END';"
             "CREATE CONSTRAINT TRIGGER quit AFTER INSERT ON children INITIALLY DEFERRED FOR EACH ROW "
             f"EXECUTE FUNCTION quit(); GRANT ALL ON children TO {pg.user}")
    model, position = define(pg), add(writer, f"{name}-a", 0)
    instance = model.start(at(0, ORPHAN))
    wait_for("the third try", lambda: len(instance.applied()) >= 3)
    assert (model.status().failure, model.status().failed_at) == (None, None)
    with pytest.raises(ValueError):
        model.skip(position)
    instance.deploy()
    model.assert_exact(name)


def test_a_commit_after_a_rollback_doubles_nothing(define, sql, writer, name):
    """The rollback has taken the mark away, so the commit wouldn't show, and each retry would add the row again.
    (Scenario M3.)"""
    model = define(sql)
    add(writer, f"{name}-a", 0)
    instance = model.start(lambda call: [ROLLBACK, *call.steps, COMMIT] if call.is_at(0) else call.steps)
    model.wait_until("failing")
    assert model.column() == []
    instance.deploy()
    model.assert_exact(name)


def test_a_rollback_after_a_commit_tears_the_model(define, sql, writer, name):
    """The mark is committed, so the rollback takes only the row of the event between the two. (Scenario M3.)"""
    model = define(sql)
    model.start(lambda call: at(0, COMMIT)(call) + [ROLLBACK] * call.is_at(2))
    model.wait_for(add(writer, f"{name}x-a", "unread"))
    position = add(writer, f"{name}-a", 0, 1, 2)
    model.wait_until("torn")
    assert model.status_at_timeout(position, 0.5).state == "torn"


def test_a_statement_that_rolls_back_fails_on_pg(define, pg, writer, name):
    """The next transaction begins at once, so only the missing mark tells. (Scenario M3.)"""
    model = define(pg)
    add(writer, f"{name}-a", 0, 1, 2)
    instance = model.start(at(1, ["sql", "ROLLBACK AND CHAIN"]))
    model.wait_until("failing")
    assert model.column() == []
    instance.deploy()
    model.assert_exact(name)


@pytest.mark.parametrize("key", ["$ce-", "$et-", "$tag-"])
def test_a_key_without_a_name_is_refused(define, embedded, key):
    """(Scenario M12.)"""
    with pytest.raises(ValueError, match="(?i)name"):
        define(embedded, key=key).status()
