"""Tests each client library's read models with handlers that fail, end their transaction, or take long, with two
instances at once, and with a database that fails.

None of these may lose or double an event without a word. The fixtures and helpers are those of
test_library_models.py. A script `at(payload, steps…)` adds steps to that event's handler, and `holding(payload)` makes
it wait inside its transaction until `release`. The scenarios are those of clients/SCENARIOS.md."""

import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from sample_model import COMMIT, ROLLBACK, SECRET, THROW, add, at, holding, scans, wait_for_scans
from support.node import freeze, wait_for
from support.timing import DEADLINE_S

slow = pytest.mark.slow
BAD_SQL = f"INSERT INTO sample_1 (no_such_column) VALUES ('{SECRET}')"
# A shutdown returns at most so long after its timeout.
GIVE_BACK_S = 2


def test_a_failing_event_waits_for_a_person(define, sql, writer, name):
    """The event is the middle one of a transaction. Those of earlier transactions are committed, and all later items
    wait, also an erasure. (Scenario M5.)"""
    model, stream = define(sql), f"{name}-a"
    earlier = [add(writer, stream, payload) for payload in (0, 1)]
    later = [add(writer, stream, 2, "bad", 4), add(writer, stream, 5)]
    [bad] = [event.position for event in writer.read(stream) if event.text == "bad"]
    writer.erase(stream, [5])
    instance = model.start(at("bad", THROW))
    model.wait_for(earlier[1])
    status = model.wait_until("failing")
    assert (status.failure, status.failed_at, status.skipped) == ("SampleError", bad, [])
    tries = instance.applied().count("bad")
    wait_for("it is tried again", lambda: instance.applied().count("bad") > tries)
    assert model.column() == ["0", "1"] and earlier[1] <= status.position < bad
    assert model.status_at_timeout(later[0], 0.05).failed_at == bad
    assert SECRET not in str(sql.query("SELECT * FROM sierradb_models"))
    for other in earlier[1], later[0]:
        with pytest.raises(ValueError):
            model.skip(other)
    model.skip(bad)
    assert model.assert_exact(name, (bad,)) == ["0", "1", "2", "4"]
    status = model.status()
    assert (status.state, status.failure, status.failed_at, status.skipped) == ("current", None, None, [bad])
    with pytest.raises(ValueError):
        model.skip(bad)


@slow
@pytest.mark.parametrize("step", [["decode"], ["strange"], ["sql", BAD_SQL]], ids=lambda step: step[0])
def test_a_fix_ends_a_failure(define, sql, writer, name, step):
    """The payload is no JSON. The erasure of an earlier event waits behind it. (Scenario M5.)"""
    model, stream = define(sql), f"{name}-a"
    instance = model.start(at("{bad", step))
    model.wait_for(add(writer, stream, 0))
    bad = add(writer, stream, "{bad")
    writer.erase(stream, [0])
    status = model.wait_until("failing")
    assert status.failed_at == bad and status.failure and ("Decoding" in status.failure) == (step == ["decode"])
    assert model.column() == ["0"] and SECRET not in str(sql.query("SELECT * FROM sierradb_models"))
    instance.deploy()
    assert model.assert_exact(name) == ["{bad"]
    assert (model.status().state, model.status().skipped) == ("current", [])


@slow
def test_an_undecodable_event_is_skipped_until_a_reset(define, sql, writer, name):
    """(Scenario M5.)"""
    model, skipped = define(sql), []
    model.start(lambda call: [["decode"]] * (call.handler == "apply") + call.steps)
    for _ in range(2):
        skipped.append(add(writer, f"{name}-a", "{bad"))
        add(writer, f"{name}-a", 1)
        assert model.wait_until("failing").failed_at == skipped[-1]
        model.skip(skipped[-1])
        model.assert_exact(name, tuple(skipped))
    assert model.status().skipped == skipped
    model.reset()
    status = model.wait_until("failing")
    assert (status.failed_at, status.skipped) == (skipped[0], [])


@slow
@pytest.mark.parametrize("handler", ["setup", "erase"])
def test_only_an_event_can_be_skipped(define, sql, writer, name, handler):
    """(Scenario M5.)"""
    model = define(sql)
    instance = model.start(lambda call: [THROW] if call.handler == handler else call.steps)
    position = add(writer, f"{name}-a", 0, 1)
    writer.erase(f"{name}-a", [0])
    status = model.wait_until("failing")
    assert status.failure == "SampleError"
    with pytest.raises(ValueError):
        model.skip(instance.calls[-1].item.position if handler == "erase" else position)
    instance.deploy()
    assert model.assert_exact(name) == ["1"]


@slow
@pytest.mark.parametrize("how", ["fails", "is killed"])
def test_a_handler_that_commits_tears_the_model(define, sql, spawn, writer, name, how):
    """Half a batch is in the tables, so no instance may go on before a reset. The events come after `setup`, in which
    H2 commits too. (Scenario M3.)"""
    model = define(sql)
    if how == "fails":
        instance = model.start(at(1, COMMIT, THROW))
    else:
        killed = define(sql, spawn())
        killed.start(lambda call: None if call.is_at(2) else at(1, COMMIT)(call))
    model.wait_for(add(writer, f"{name}x-a", "unread"))
    position = add(writer, f"{name}-a", 0, 1, 2)
    model.wait_until("torn")
    if how == "fails":
        instance.deploy()
    else:
        killed.db.driver.end()
    model.start()
    assert model.status_at_timeout(position, 0.5).state == "torn" and model.column() == ["0", "1"]
    model.reset()
    model.assert_exact(name)


@slow
@pytest.mark.parametrize("payload", [1, 2], ids=["in the middle", "at the end"])
def test_a_handler_that_rolls_back_fails(define, sql, writer, name, payload):
    """What later handlers of the batch write must not be committed either. (Scenario M3.)"""
    model = define(sql)
    add(writer, f"{name}-a", 0, 1, 2)
    instance = model.start(at(payload, ROLLBACK))
    model.wait_until("failing")
    assert model.column() == []
    instance.deploy()
    model.assert_exact(name)


@slow
@pytest.mark.parametrize("payload", [0, 1])
def test_a_handler_that_swallows_an_error(define, sql, writer, name, payload):
    """PostgreSQL has aborted the transaction, and would answer COMMIT by a rollback. The other databases have undone
    only that statement. An operator may skip the event that the status blames. (Scenario M3.)"""
    model = define(sql)
    add(writer, f"{name}-a", 0, 1)
    positions = [event.position for event in writer.read(f"{name}-a")]
    instance = model.start(at(payload, ["swallow", BAD_SQL]))
    if sql.kind == "postgresql":
        assert model.wait_until("failing").failed_at in (None, positions[payload])
        assert model.column() == []
        instance.deploy()
    model.assert_exact(name)


@slow
def test_the_instance_that_comes_second_stands_by(define, pg, connect, lossy, writer, name):
    """Both have fetched the same batch. The second waits for the row's lock, and must then apply nothing, and leave the
    store alone for a second. It takes over when the first has stopped. (Scenario M4.)"""
    (proxy, url), model = lossy, define(pg)
    add(writer, f"{name}-a", 0, 1)
    first = model.start(holding(1))
    first.wait_until_held()
    second = define(pg, connect(url, routes=False)).start()
    pg.wait_until_blocked()
    fetched, released = len(scans(proxy)), time.monotonic()
    first.release()
    model.assert_exact(name)
    wait_for("the second fetches again", lambda: len(scans(proxy)) > fetched)
    assert time.monotonic() - released >= 0.9 and not second.calls
    first.stop()
    add(writer, f"{name}-a", 2)
    model.assert_exact(name)
    assert second.applied() == ["2"]


@slow
def test_first_starts_at_once(define, pg, writer, name):
    """Each finds neither the table nor the row. (Scenario M4.)"""
    models = [define(pg) for _ in range(4)]
    add(writer, f"{name}-a", 0, 1)
    instances = [model.start() for model in models]
    models[0].assert_exact(name)
    for instance in instances:
        instance.stop()
    assert sorted(call.handler for instance in instances for call in instance.calls) == ["apply", "apply", "setup"]


@slow
def test_a_frozen_instance_is_replaced(define, pg, spawn, writer, name):
    """Its process stands still inside a batch. When it wakes, it has lost its connection, which is no event's failure.
    (Scenario M4.)"""
    model, sleeper = define(pg), define(pg, spawn(), stall=2)
    add(writer, f"{name}-a", 0, 1, 2)
    frozen = sleeper.start(holding(1))
    frozen.wait_until_held()
    freeze(sleeper.db.driver.process.pid)
    other = model.start()
    model.wait_for(timeout=DEADLINE_S / 4)
    other.stop()
    os.kill(sleeper.db.driver.process.pid, signal.SIGCONT)
    frozen.deploy(holding(3))
    add(writer, f"{name}-a", 3)
    frozen.wait_until_held()
    assert model.status().state == "behind"
    frozen.release()
    assert model.assert_exact(name) == ["0", "1", "2", "3"]


@slow
@pytest.mark.parametrize("fault", ["commit", "answer", "late"])
def test_a_commit_is_in_doubt(define, pg, writer, name, fault):
    """The connection breaks at the COMMIT, which is lost, unanswered, or arrives when the instance has begun the batch
    again. Only the row can tell. (Scenario M1.)"""
    model = define(pg)
    instance = model.start()
    model.wait_for(add(writer, f"{name}-a", 0))
    pg.proxy.faults.append(fault)
    add(writer, f"{name}-a", 1, 2)
    if fault == "late":
        pg.wait_until_blocked()
        pg.proxy.deliver_late()
    wait_for("the connection breaks", lambda: pg.proxy.done)
    model.wait_for(add(writer, f"{name}-a", 3), timeout=DEADLINE_S / 4)
    model.assert_exact(name)
    assert instance.applied().count("1") == 1 + (fault == "commit")


@slow
def test_postgresql_loses_asynchronous_commits(define, pg, writer, name):
    """Each crash takes rows and their checkpoint back together, so the instance must apply them again.
    (Scenario M1.)"""
    pg.query(f"ALTER USER {pg.user} SET synchronous_commit = off")
    model = define(pg)
    instance = model.start()
    model.wait_for(add(writer, f"{name}-a", "first"))
    for crash in range(3):
        pg.query("CHECKPOINT")
        pg.server.freeze_writers()
        try:
            model.wait_for(add(writer, f"{name}-a", f"lost {crash}", "lost too"))
        finally:
            pg.close()
            pg.server.crash()
            pg.server.start()
        model.assert_exact(name)
        assert instance.applied().count(f"lost {crash}") == 2


@slow
def test_the_row_is_the_only_state(define, sql, connect, lossy, writer, name):
    """The database goes back to an earlier state under an idle instance, whose connection stays. (Scenario M1.)"""
    proxy, url = lossy
    model = define(sql, connect(url, routes=False))
    model.start()
    model.wait_for(add(writer, f"{name}-a", 0))
    checkpoint = model.stored("checkpoint")
    model.wait_for(position := add(writer, f"{name}-a", 1))
    model.wait_for()
    wait_for_scans(proxy, 1)
    sql.query("DELETE FROM sample_1 WHERE payload = '1'")
    model.store_column(f"checkpoint = '{checkpoint}'")
    model.wait_for(position, timeout=DEADLINE_S / 4)
    assert model.column() == ["0", "1"]


@slow
@pytest.mark.parametrize("fault", ["refused", "terminated"])
def test_a_start_loses_its_connection(define, pg, writer, name, fault):
    """The connection is refused, or terminated while the start reads the model's row. The start either fails, so that
    its owner can repeat it, or connects again. It never leaves an instance that does nothing. (Scenario M1.)"""
    import psycopg

    model = define(pg)
    instance, language = model.start(), model.db.driver.name
    model.wait_for(add(writer, f"{name}-a", 0))
    instance.stop()
    if fault == "refused":
        pg.proxy.is_refusing = True
        instance = model.start()
        wait_for("a connection is refused", lambda: pg.proxy.refused_at)
    else:
        with psycopg.connect(pg.server.url()) as locker:
            locker.execute(f"LOCK {pg.user}.sierradb_models")
            instance = model.start()
            pg.wait_until_blocked()
            pg.terminate_sessions()
    must_fail = language == "java" or (fault == "refused" and language != "typescript")
    assert not must_fail or instance.ended.exception(DEADLINE_S)
    pg.proxy.is_refusing = False
    if must_fail:
        instance = model.start()
    add(writer, f"{name}-a", 1)
    assert model.assert_exact(name) == ["0", "1"]
    instance.wait_until_started()


@slow
def test_a_model_outlasts_an_outage_of_its_database(define, pg, writer, name, goal):
    """The pauses grow to their limit. (Scenario M1.)"""
    model, tries = define(pg), pg.proxy.refused_at
    instance = model.start()
    model.wait_for(add(writer, f"{name}-a", 0))
    pg.proxy.is_refusing = True
    pg.terminate_sessions()
    add(writer, f"{name}-a", 1)
    wait_for("it has tried for 15 s", lambda: instance.check() or tries and tries[-1] > tries[0] + 15, every=0.1)
    pg.proxy.is_refusing = False
    goal("the longest pause", max(after - before for before, after in zip(tries, tries[1:])), 5.5)
    assert len(tries) < 100
    model.assert_exact(name)


@slow
@pytest.mark.parametrize("is_in_time", [True, False], ids=["in time", "too slow"])
def test_a_shutdown_finishes_or_rolls_back_the_batch(define, sql, connect, writer, name, goal, is_in_time):
    """The end of a subscription shows that the shutdown has begun. A batch that is too slow gets no further handler,
    and leaves nothing behind. (Scenario M10.)"""
    db, model, stream = connect(), define(sql), f"{name}-a"
    add(writer, stream, 0, 1, 2)
    instance, followed = define(sql, db).start(holding(1)), db.follow(stream, 1)
    instance.wait_until_held()
    next(followed)
    with ThreadPoolExecutor() as threads:
        began, shutdown = time.monotonic(), threads.submit(db.shutdown, timeout=DEADLINE_S if is_in_time else 0.5)
        assert list(followed) == []
        if is_in_time:
            instance.release()
        assert shutdown.result() is is_in_time
    if not is_in_time:
        goal("the shutdown", time.monotonic() - began, 0.5 + GIVE_BACK_S)
    assert model.column() == ["0", "1", "2"] * is_in_time
    instance.release()
    instance.ended.result(DEADLINE_S)
    assert model.column() == ["0", "1", "2"] * is_in_time and ("2" in instance.applied()) is is_in_time
    assert model.status().failure is None
    model.start()
    model.assert_exact(name)
