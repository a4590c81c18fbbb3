"""Tests each client library's read models: their rows, batches, filters, versions, states and `wait_for`.

sample_model.py has the model and the oracle, and databases.py the fixtures `sql` and `pg`. `define` makes the model in
the library under test, on the streams `NAME-*`. `writer` is a Python client, and `add` appends one transaction with
these payloads. `assert_exact` waits for the model, and compares its rows with the store's events. The scenarios are
those of clients/SCENARIOS.md."""

import hashlib
import itertools
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from driver import TESTED, RemoteClient
from sample_model import THROW, add, at, holding, scans, stored_events, wait_for_scans
from sierradb import NewEvent, RefusedError, UnavailableError
from support.node import wait_for
from support.timing import DEADLINE_S, now_ms

slow = pytest.mark.slow
HOUR_MS, CLOCK_STEP_S = 3_600_000, 0.05
# In each filter, {} stands for the test's name.
FILTERS = {
    "category": {"key": "$ce-{}"},
    "types": {"key": "$ce-{}", "types": ["{}Paid", "{}Sent"]},
    "tags": {"key": "$ce-{}", "tags": ["{}red", "{}big"]},
    "patterns": {"key": "$all", "match": ["{}-a", "{}-[bc]*"]},
    "open pattern": {"key": "$all", "match": ["*{}-[ab]"]},
    "type's key": {"key": "$et-{}Paid"},
    "tag's key": {"key": "$tag-{}red", "types": ["{}Paid"], "match": ["{}-?"]},
}


def filter_of(kind, name):
    return {option: value.format(name) if option == "key" else [each.format(name) for each in value]
            for option, value in FILTERS[kind].items()}


def add_mixture(writer, name):
    """Appends each type with each set of tags to four streams, and returns those. The second has an explicit partition
    key, which is no part of the name that patterns match."""
    streams = [f"{name}-a", f"{{{uuid.uuid5(uuid.NAMESPACE_DNS, name)}}}{name}-b", f"{name}-c", f"{name}-d"]
    kinds = list(itertools.product(["Paid", "Sent", "Lost"], [["red", "big"], ["red"], []]))
    for stream in streams:
        writer.append(*(NewEvent(stream, name + type_, type_, tags=[name + tag for tag in tags])
                        for type_, tags in kinds))
    return streams


def test_a_model_has_each_event_once(define, sql, writer, name):
    """A second instance goes on where the first has stopped. (Scenario M12.)"""
    model, stream = define(sql), f"{name}-a"
    add(writer, stream, 0, 1)
    first = model.start()
    model.wait_for(add(writer, f"{name}-b", 2))
    assert model.column() == ["0", "1", "2"]
    first.stop()
    writer.erase(stream, [0])
    writer.erase(f"{name}-b")
    position, second = add(writer, stream, 3), model.start()
    assert model.assert_exact(name) == ["1", "3"]
    assert [call.handler for call in first.calls + second.calls].count("setup") == 1 and second.applied() == ["3"]
    status = vars(model.status())
    assert status.pop("position") >= position
    assert status == {"state": "current", "lag": 0, "failure": None, "failed_at": None, "skipped": []}


@slow
def test_batches_grow_and_end_between_transactions(define, embedded, connect, lossy, writer, name):
    """The first transaction of the store is larger than the first batch. A batch's rows have the same mark. After a
    failure the instance asks for at most half as much. (Scenario M2.)"""
    (proxy, url), stream = lossy, f"{name}-a"
    model = define(embedded, connect(url, routes=False))
    add(writer, stream, *range(150))
    for first in range(150, 1830, 70):
        add(writer, stream, *range(first, first + 70))
    instance = model.start()
    model.assert_exact(name)
    marks = model.column("mark")
    starts = [number for number in range(1, len(marks)) if marks[number] != marks[number - 1]]
    assert starts[0] == 150 and all((number - 150) % 70 == 0 for number in starts) and len(starts) >= 3

    def counts():
        return [int(request[request.index(b"COUNT") + 1]) for request in scans(proxy)]

    wait_for_scans(proxy, 1)
    assert [count for count, _ in itertools.groupby(counts())] == [100, 200, 400, 800, 1000]
    assert {request[request.index(b"READER") + 1] for request in scans(proxy)} == {model.name.encode()}
    instance.deploy(at("bad", THROW))
    add(writer, stream, "bad")
    wait_for("the third try", lambda: instance.applied().count("bad") >= 3)
    assert min(counts()[5:]) <= 500


@slow
def test_an_idle_model_writes_nothing_and_holds_no_transaction(define, pg, lossy, connect, writer, name):
    """A row's xmin changes with each update. In the end the store doesn't answer the instance. (Scenario M2.)"""
    proxy, url = lossy
    model = define(pg, connect(url, routes=False))
    model.start()
    model.wait_for(add(writer, f"{name}-a", 0))
    model.wait_for()
    wait_for_scans(proxy, 1)
    written = model.stored("xmin::text")
    wait_for_scans(proxy, 2)
    assert model.stored("xmin::text") == written
    proxy.forgotten = 10**6
    wait_for_scans(proxy, 1)
    assert pg.count_sessions("state LIKE 'idle in transaction%'") == 0


@slow
@pytest.mark.parametrize("kind", FILTERS)
def test_erasures_pass_every_filter(define, embedded, writer, name, kind):
    """Some events are erased before the model has seen them, and others after. (Scenario M6.)"""
    model, (a, b, c, _) = define(embedded, **filter_of(kind, name)), add_mixture(writer, name)
    writer.erase(a, [0, 4])
    instance = model.start()
    before = model.assert_exact(name)
    writer.erase(b)
    writer.erase(a, [3, 8])
    assert len(model.assert_exact(name)) < len(before)
    add_mixture(writer, name)
    writer.erase(c)
    model.assert_exact(name)
    assert "$erased" not in {call.item.type for call in instance.calls if call.handler == "apply"}


@slow
@pytest.mark.parametrize("kind", ["category", "patterns"])
def test_erasures_of_other_streams_are_dropped(define, embedded, writer, name, kind):
    """(Scenario M6.)"""
    model, streams = define(embedded, **filter_of(kind, name)), [f"{name}x-a", f"{name}-a"]
    writer.append(*(NewEvent(stream, "Added", "0") for stream in streams))
    writer.execute(["DEL", *streams])
    instance = model.start()
    model.wait_for()
    assert {call.item.stream for call in instance.calls if call.handler == "erase"} == {streams[1]}


@pytest.mark.parametrize("kind", [pytest.param(kind, marks=[slow] * (kind != "tag's key")) for kind in FILTERS])
def test_project_and_read_take_the_filters(db, store, writer, name, kind):
    """(Scenario M13.)"""
    filters, (a, *_) = filter_of(kind, name), add_mixture(writer, name)
    writer.erase(a, [0])
    wanted, key = [event[0] for event in stored_events(store, name, filters)], filters.pop("key")

    def positions(items):
        return [item.position for item in items if getattr(item, "type", "$erased") != "$erased"]

    items = [item for batch in db.project(key, "0", follow=False, **filters) for item in batch.items]
    assert positions(items) == positions(db.read(key, **filters)) == wanted and len(wanted) > 3
    assert [list(item.versions) for item in items if item.stream == a and hasattr(item, "versions")] == [[0]]
    assert positions(db.read(key, wanted[1], **filters)) == wanted[2:]


@slow
def test_a_changed_filter_is_refused(define, sql, writer, name):
    """The order of a list is no change. All libraries store the same `source`. (Scenario M7.)"""
    filters = {"key": f"$ce-{name}", "types": ["Added", "\uff21", "\U0001f600"], "match": [f"{name}-*"]}
    model = define(sql, **filters)
    add(writer, f"{name}-a", 0)
    instance = model.start()
    model.assert_exact(name)
    instance.stop()
    source = f"$ce-{name}\n\nAdded\n\uff21\n\U0001f600\n\n\n\n{name}-*"
    assert model.stored("source") == hashlib.sha256(source.encode()).hexdigest()
    add(writer, f"{name}-a", 1)
    for change in {"key": "$all"}, {"types": ["Added"]}, {"tags": ["red"]}, {"match": [f"{name}-a"]}:
        changed = define(sql, **filters | change)
        for refused in changed.status, changed.status_at_timeout:
            with pytest.raises(ValueError, match="sample-1"):
                refused()
        instance = changed.start()
        assert isinstance(instance.ended.exception(DEADLINE_S), ValueError) and not instance.calls
    same = define(sql, **filters | {"types": filters["types"][::-1]})
    same.start()
    assert same.assert_exact(name) == ["0", "1"]


@slow
def test_a_second_version_and_a_reset(define, sql, writer, name):
    """The first version goes on while the second is built, and while that is rebuilt in place. (Scenario M7.)"""
    first, second = define(sql), define(sql, model_name="sample-2")
    old = first.start()
    add(writer, f"{name}-a", *range(5))
    first.wait_for()
    writer.erase(f"{name}-a", [1])
    new = second.start()
    add(writer, f"{name}-b", 5)
    assert second.assert_exact(name) == first.assert_exact(name)
    sql.query("UPDATE sample_2 SET payload = 'wrong'")
    second.reset()
    assert second.assert_exact(name) == first.assert_exact(name)
    assert [[call.handler for call in each.calls].count("setup") for each in (old, new)] == [1, 2]


@slow
def test_a_reset_during_a_batch(define, pg, writer, name):
    """The batch's checkpoint must not undo the reset. (Scenario M7.)"""
    model = define(pg)
    instance = model.start(holding(1))
    model.wait_for(add(writer, f"{name}-a", 0))
    pg.query("UPDATE sample_1 SET payload = 'wrong'")
    add(writer, f"{name}-a", 1, 2)
    instance.wait_until_held()
    with ThreadPoolExecutor() as threads:
        resetting = threads.submit(model.reset)
        pg.wait_until_blocked()
        instance.release()
        resetting.result()
    model.assert_exact(name)


def test_wait_for_never_returns_early(define, sql, db, writer, name):
    """The waiting model has no handlers. It waits while no instance has ever run, and while one is inside the batch.
    The last write is one that the filter doesn't match. (Scenario M9.)"""
    model, waiting, stream = define(sql), define(sql, handlers=False), f"{name}-a"
    first = add(writer, stream, 0)
    assert waiting.status_at_timeout(first, 0.05).state == "behind"
    instance = model.start(holding(1))
    waiting.wait_for(first)
    assert model.column() == ["0"]
    outcomes = [db.decide(lambda view: NewEvent(stream, "Added", "1"), "once", scope=stream) for _ in range(2)]
    instance.wait_until_held()
    assert outcomes[1].is_repeat
    for position in *(outcome.position for outcome in outcomes), None:
        status = waiting.status_at_timeout(position, 0.05)
        assert status.state == "behind" and first <= status.position < outcomes[0].position
    waiting.wait_for(first, timeout=5)
    instance.release()
    waiting.wait_for(outcomes[1].position)
    assert model.column() == ["0", "1"]
    waiting.wait_for(db.decide(lambda view: None).position)
    waiting.wait_for(add(writer, f"{name}x-a", "unread"), timeout=DEADLINE_S / 4)


@slow
def test_wait_for_covers_an_erasure(define, sql, writer, name):
    """(Scenario M9.)"""
    model = define(sql)
    instance = model.start(lambda call: None if call.handler == "erase" else call.steps)
    model.wait_for(add(writer, f"{name}-a", 0, 1))
    writer.erase(f"{name}-a", [0])
    assert model.status_at_timeout().state == "behind"
    instance.wait_until_held()
    instance.deploy()
    assert model.assert_exact(name) == ["1"]


@slow
def test_libraries_share_a_model(define, pg, db, drivers, store, writer, name):
    """Another language waits for the model, reads its state, skips its failing event, and takes it over.
    (Scenario M9.)"""
    others = {*TESTED, "blocking"} - {db.driver.name} or {"asyncio"}
    models = [define(pg, RemoteClient(drivers(other), *store.urls(), timeout=DEADLINE_S)) for other in sorted(others)]
    own, skipped = define(pg), []
    for running, waiting in [pair for other in models for pair in ((own, other), (other, own))]:
        instance = running.start(at("bad", THROW))
        waiting.wait_for(position := add(writer, f"{name}-a", "good"))
        assert own.column("place")[-1] == str(position)
        skipped.append(add(writer, f"{name}-a", "bad"))
        status = waiting.wait_until("failing")
        assert (status.failure, status.failed_at) == ("SampleError", skipped[-1])
        waiting.skip(skipped[-1])
        waiting.assert_exact(name, tuple(skipped))
        assert waiting.status().skipped == running.status().skipped == skipped
        instance.stop()
    for model in models:
        model.db.close()


@slow
def test_the_lag_needs_no_instance(define, sql, writer, name):
    """A stall needs both an item that has waited, and a row that has rested. The test moves the row's time by an hour,
    and `hasty` has a shorter `stall`. Neither events that the filter doesn't match, nor a timestamp that the writer has
    chosen, are lag. (Scenario M11.)"""
    model, hasty = (define(sql, types=["Added"], stall=stall) for stall in (600, 0.5))
    instance = model.start()
    model.wait_for(add(writer, f"{name}-a", 0))
    instance.stop()
    model.store_column(f"moved_ms = moved_ms - {HOUR_MS}")
    writer.append(*[NewEvent(f"{name}-a", "Other")] * 3)
    assert (hasty.status().state, hasty.status().lag) == ("current", 0)
    earliest = time.time()
    writer.execute(["EAPPEND", f"{name}-b", "Added", "EXPECTED_VERSION", "empty", "TIMESTAMP", now_ms() - HOUR_MS])
    latest = time.time()
    assert model.status().state == "behind"
    assert hasty.wait_until("stalled").lag >= 0.5
    add(writer, f"{name}-a", 1)
    before, lag, after = time.time(), model.status().lag, time.time()
    assert before - latest - CLOCK_STEP_S <= lag <= after - earliest + CLOCK_STEP_S
    assert hasty.status_at_timeout().state == "stalled"
    model.store_column(f"moved_ms = {now_ms() + HOUR_MS}")
    assert hasty.status().state == "behind"


@slow
def test_no_status_without_both_databases(define, pg, connect, lossy, writer, name):
    """(Scenario M11.)"""
    (proxy, url), model = lossy, define(pg)
    instance = model.start()
    model.wait_for(add(writer, f"{name}-a", 0))
    instance.stop()
    asking = define(pg, connect(url, routes=False, timeout=0.5))
    proxy.forgotten = 10**6
    with pytest.raises(UnavailableError):
        asking.status()
    pg.proxy.is_refusing = True
    pg.terminate_sessions()
    wait_for("no connection is left", lambda: not pg.count_sessions("true"))
    with pytest.raises((RuntimeError, UnavailableError)):
        model.status()


@slow
def test_a_model_that_can_t_work_says_so(define, embedded, connect, store, name):
    """The user `plain` may not read the deletion log, which a type's key needs. (Scenario M12.)"""
    assert isinstance(define(embedded, handlers=False).start().ended.exception(DEADLINE_S), ValueError)
    for bad in "", "it's", "a b", "x" * 65, "sample\n":
        with pytest.raises(ValueError):
            define(embedded, model_name=bad).status()
    model = define(embedded, connect(*store.urls("plain")), key=f"$et-{name}")
    error = model.start().ended.exception(DEADLINE_S)
    assert isinstance(error, RefusedError) and "$deletions" in str(error)
