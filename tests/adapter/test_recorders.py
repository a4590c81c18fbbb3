"""Tests the adapter's recorders, through which the `eventsourcing` library stores in SierraDB, where the library's own
cases end: ranges, erasure, odd names, lost replies and mistakes in the settings.

Each test is a new tenant of a shared store, with a user who may touch only its applications' streams. The user with the
suffix "-told" may also read of erasures. The store keeps one event in streams named snapshot-trimmed*. `store.admin`
runs a command with all permissions, and `proxy` records commands and can lose replies.

An aggregate is one stream. Its entries have the ids VERSION-1, whose versions count from 0 whatever the aggregate's own
are. XDEL erases an event's content. The adapter reads by ESCAN, and saves by EMAPPEND. Bank and Receipts (bank.py) are
applications with snapshots, and Receipts also tracks how far it has followed Bank."""

import itertools
import os
import random
import re
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from uuid import uuid4

import pytest
from bank import Account, Bank, Receipts
from eventsourcing.application import AggregateNotFoundError, Application
from eventsourcing.cipher import AESCipher
from eventsourcing.persistence import (
    DataError,
    InfrastructureFactoryError,
    IntegrityError,
    NotSupportedError,
    OperationalError,
    ProgrammingError,
    StoredEvent,
    Tracking,
)
from eventsourcing.popo import POPOAggregateRecorder, POPOTrackingRecorder
from eventsourcing.projection import ApplicationSubscription
from eventsourcing_sierradb import ERASED_TOPIC, Erased
from support.tenants import FRAMEWORKS, README
from support.timing import DEADLINE_S

pytestmark = pytest.mark.usefixtures("env")


def stored(name, *versions, topic="topic", state=b"state"):
    return [StoredEvent(name, version, topic, state) for version in versions]


def versions(events):
    return [event.originator_version for event in events]


@pytest.mark.slow
@pytest.mark.parametrize("document", [README, FRAMEWORKS], ids=["README.md", "clients.md"])
def test_the_examples_of_the_documents_run(tmp_path, document, env, monkeypatch):
    monkeypatch.setenv("SIERRADB_URL", env["SIERRADB_URL"].replace(":password@", "-told:password@"))
    program, examples = tmp_path / "program.py", re.findall(r"^```python.*?\n(.*?)^```", document, re.M | re.S)
    assert examples
    program.write_text("".join(examples))
    subprocess.run([sys.executable, program], check=True, timeout=DEADLINE_S)


@pytest.mark.parametrize("samples", [25, pytest.param(500, marks=pytest.mark.slow)])
@pytest.mark.parametrize("numbers, erased", [(range(1, 13), []), ([0, 1, 4, 5, 6, 9, 11, 12], [0, 3, 4, 7])])
def test_ranges_equal_those_of_the_memory_store(store, numbers, erased, samples):
    """`numbers` are the aggregate's versions, and `erased` the indexes of the events that are erased."""
    recorder, model = Bank().recorder, POPOAggregateRecorder()
    events = stored("a", *numbers)
    recorder.insert_events(events)
    model.insert_events([event for index, event in enumerate(events) if index not in erased])
    for version in erased:
        store.admin("XDEL", recorder.datastore.stream("aggregate", "a"), f"{version}-1")
    bounds = [None, None, None, *range(-1, 14)]
    cases = list(itertools.product(bounds, bounds, [False, True], [None, 1, 3]))
    for gt, lte, desc, limit in random.Random(1).sample(cases, samples):
        options = {"gt": gt, "lte": lte, "desc": desc, "limit": limit}
        assert recorder.select_events("a", **options) == model.select_events("a", **options), options


@pytest.mark.parametrize("count", [300, pytest.param(100_000, marks=pytest.mark.slow)])
def test_a_long_aggregate_with_a_snapshot_loads_with_three_requests(env, proxy, count):
    writer, account = Bank(env), Account()
    for version in range(2, count + 1):
        account.deposit(1)
        if version == count - 250:
            writer.save(account)
            writer.snapshots.put([Account.Snapshot.take(account)])
        elif version % 10_000 == 0:
            writer.save(account)
    writer.save(account)
    reader = Bank()
    proxy.commands.clear()
    assert reader.repository.get(account.id).balance == count - 1
    assert proxy.commands == ["ESCAN"] * 3
    assert versions(writer.recorder.select_events(account.id)) == list(range(1, count + 1))


def test_a_save_whose_reply_is_lost_is_stored_once(proxy):
    recorder = Receipts().recorder
    proxy.lose_reply_to = "EMAPPEND"
    ids = recorder.insert_events(stored("a", 1, 2) + stored("b", 1), tracking=Tracking("Bank", 7))
    assert proxy.commands.count("EMAPPEND") == 2
    assert [each.id for each in recorder.select_notifications(None, 10)] == ids
    assert len(ids) == 3
    assert recorder.max_tracking_id("Bank") == 7


def test_a_lost_reply_is_no_conflict_when_others_have_saved_since(env, proxy):
    recorder, other = Receipts().recorder, Receipts(env).recorder
    proxy.lose_reply_to = "EMAPPEND"
    proxy.before_break = lambda: other.insert_events(stored("a", 2), tracking=Tracking("Bank", 8))
    recorder.insert_events(stored("a", 1), tracking=Tracking("Bank", 7))
    assert versions(recorder.select_events("a")) == [1, 2]


def test_threads_share_an_application_and_lose_no_update():
    bank, account = Bank(), Account()
    bank.save(account)

    def deposit(amount):
        while True:
            mine = bank.repository.get(account.id)
            mine.deposit(amount)
            try:
                return bank.save(mine)
            except IntegrityError:
                continue

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(deposit, range(12)))
    assert bank.repository.get(account.id).balance == sum(range(12))


@pytest.mark.parametrize("deposits", [0, 2])
def test_a_deleted_aggregate_is_gone_and_its_id_is_free(store, deposits):
    bank, account = Bank(), Account()
    for amount in range(deposits):
        account.deposit(amount)
    first = bank.save(Account())[0].notification
    events = account.collect_events()
    bank.events.put(events)
    store.admin("DEL", bank.recorder.datastore.stream("aggregate", account.id))
    with pytest.raises(AggregateNotFoundError):
        bank.repository.get(account.id)
    assert bank.recorder.select_notifications(None, 10) == [first]
    assert bank.recorder.max_notification_id() == first.id
    bank.events.put(events)
    assert bank.repository.get(account.id) == account


def test_a_save_begins_several_streams_that_were_emptied(store, proxy):
    recorder = Bank().recorder
    recorder.insert_events([*stored("a", 1), *stored("b", 1, 2, 3)])
    store.admin("DEL", recorder.datastore.stream("aggregate", "a"))
    store.admin("XTRIM", recorder.datastore.stream("aggregate", "b"), "MAXLEN", 0)
    again = [event for name in "abc" for event in stored(name, 1, 2, 3)]
    proxy.commands.clear()
    recorder.insert_events(again)
    assert proxy.commands.count("EMAPPEND") == 1
    assert [versions(recorder.select_events(name)) for name in "abc"] == [[1, 2, 3]] * 3
    with pytest.raises(IntegrityError):
        recorder.insert_events(again)


def test_a_save_follows_an_erased_event(store):
    recorder = Bank().recorder
    recorder.insert_events(stored("a", 1, 2))
    store.admin("XDEL", recorder.datastore.stream("aggregate", "a"), "1-1")
    with pytest.raises(IntegrityError):
        recorder.insert_events(stored("a", 1))
    recorder.insert_events(stored("a", 2, 3))
    assert versions(recorder.select_events("a", gt=1)) == [2, 3]


@pytest.mark.parametrize("name, kept", [("a", [10, 30]), ("trimmed", [30])])
def test_an_older_snapshot_is_dropped(name, kept):
    """A snapshot is stored only if it is newer than the last one, so 20 and the second 30 are dropped without an
    error."""
    recorder = Bank().snapshots.recorder
    for version in 10, 30, 20, 30:
        recorder.insert_events(stored(name, version))
    assert versions(recorder.select_events(name)) == kept
    assert versions(recorder.select_events(name, lte=29, desc=True, limit=1)) == kept[:-1]


def test_ids_keep_their_type_and_their_characters():
    recorder = Bank().recorder
    names = [uuid4(), str(uuid4()), "", "{other}", "a b*?[%41]\\-", "Zoë/例"]
    recorder.insert_events([event for name in names for event in stored(name, 1)])
    assert [each.originator_id for each in recorder.select_notifications(None, 10)] == names
    assert all(recorder.select_events(name) == stored(name, 1) for name in names)


def test_notifications_skip_other_streams_and_take_many_topics():
    receipts = Receipts()
    for number in range(1, 5):
        receipts.recorder.insert_events(stored("a", number, topic=f"t{number}"), tracking=Tracking("Bank", number))
        receipts.snapshots.recorder.insert_events(stored("a", number))
    everything = receipts.recorder.select_notifications(None, 10)
    assert versions(everything) == [1, 2, 3, 4]
    assert receipts.recorder.max_notification_id() == everything[-1].id
    topics = [f"t{number}" for number in range(3, 200)]
    assert receipts.recorder.select_notifications(None, 1, topics=topics) == everything[2:3]


def test_stop_ends_a_subscription_that_waits():
    recorder = Bank().recorder
    with recorder.subscribe() as subscription, ThreadPoolExecutor(1) as thread:
        first = thread.submit(next, subscription)
        recorder.insert_events(stored("a", 1))
        assert first.result(DEADLINE_S).originator_id == "a"
        rest = thread.submit(list, subscription)
        subscription.stop()
        assert rest.result(DEADLINE_S) == []


def test_states_can_be_compressed_and_encrypted(store):
    bank = Bank({"CIPHER_KEY": AESCipher.create_key(32), "COMPRESSOR_TOPIC": "zlib"})
    account = Account("secret " * 1000)
    bank.save(account)
    assert bank.repository.get(account.id) == account
    event = store.admin("ESCAN", bank.recorder.datastore.stream("aggregate", account.id), "-", "+")["events"][0]
    assert b"secret" not in event["payload"] and len(event["payload"]) < 1000


@pytest.mark.slow
def test_large_binary_states_span_several_replies():
    recorder = Bank().recorder
    events = [StoredEvent("a", version, "topic", os.urandom(5 << 20)) for version in range(1, 5)]
    recorder.insert_events(events)
    assert recorder.select_events("a") == events
    assert recorder.select_events("a", gt=1) == events[1:]
    assert [each.state for each in recorder.select_notifications(None, 10)] == [each.state for each in events]
    # The server's default limit for an event is 8 MiB.
    with pytest.raises(DataError, match="MAXSIZE"):
        recorder.insert_events(stored("a", 5, state=bytes(9 << 20)))
    assert versions(recorder.select_events("a", desc=True, limit=1)) == [4]


def test_a_foreign_event_is_named(store):
    recorder = Bank().recorder
    store.admin("XADD", recorder.datastore.stream("aggregate", "a"), "*", "event_name", "Foreign")
    with pytest.raises(DataError, match="Version 0 of aggregate-a.* was not written by"):
        recorder.select_events("a")


@pytest.mark.parametrize("name, value, message", [
    ("SIERRADB_URL", "", "Set BANK_SIERRADB_URL or SIERRADB_URL"),
    ("SIERRADB_URL", "localhost:9090", "must look like"),
    ("SIERRADB_URL", "http://bank:secret@localhost", "must look like"),
    ("SIERRADB_URL", "redis://bank:secret/x@localhost", "must look like"),
    ("SIERRADB_URL", "redis://localhost?colour=red", "must look like"),
    ("SIERRADB_TIMEOUT", "soon", "number of seconds"),
])
def test_a_wrong_setting_is_explained(name, value, message):
    with pytest.raises(OSError, match=message) as raised:
        Bank({name: value})
    assert "secret" not in str(raised.value)


def test_an_address_without_a_server_fails_at_the_start_unless_another_works(env):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        url = f"redis://bank:secret@127.0.0.1:{unused.getsockname()[1]}"
        with pytest.raises(OperationalError, match="Can't reach SierraDB at 127.0.0.1:") as raised:
            Bank({"SIERRADB_URL": url})
        assert "secret" not in str(raised.value)
        assert Bank({"SIERRADB_URL": f"{url} {env['SIERRADB_URL']}"}).save(Account())


@pytest.mark.parametrize("login", ["t0:wrong@", ""])
def test_a_wrong_login_is_not_retried(env, login):
    with pytest.raises(OperationalError, match="refused the login"):
        Bank({"SIERRADB_URL": re.sub(r"\w+:password@", login, env["SIERRADB_URL"])})


def test_the_user_is_kept_to_its_applications():
    class Other(Application):
        pass

    with pytest.raises(ProgrammingError, match="users file"):
        Other().save(Account())
    with pytest.raises(ProgrammingError, match="users file"):
        Other().recorder.select_notifications(None, 1)


def test_another_kind_of_server_is_named(proxy):
    """The proxy makes the server seem to lack ECONSISTENCY, as Redis does."""
    proxy.renamed["ECONSISTENCY"] = "EUNKNOWN"
    with pytest.raises(NotSupportedError, match="is not SierraDB 0.7 or newer"):
        Bank()


@pytest.mark.parametrize("erases_in", ["insert_events", "_try_insert"])
def test_no_snapshot_brings_an_erased_aggregate_back(monkeypatch, erases_in):
    """The erasure comes after the aggregate was loaded: before the recorder has begun, or just before it appends."""
    bank, account = Bank(), Account()
    bank.save(account)
    insert = getattr(bank.snapshots.recorder, erases_in)
    monkeypatch.setattr(bank.snapshots.recorder, erases_in, lambda it: bank.recorder.erase(account.id) or insert(it))
    bank.take_snapshot(account.id)
    with pytest.raises(AggregateNotFoundError):
        bank.repository.get(account.id)


def test_a_late_copy_of_an_erasure_takes_no_newer_event(proxy):
    recorder, id = Bank().recorder, uuid4()
    recorder.insert_events([StoredEvent(id, 1, "topic", b"old")])
    proxy.hold_back = "EERASE"
    recorder.erase(id)
    recorder.insert_events([again := StoredEvent(id, 1, "topic", b"new")])
    proxy.deliver_late()
    assert recorder.select_events(id) == [again] and "DEL" not in proxy.commands


def test_a_view_of_another_database_is_explained():
    with pytest.raises(InfrastructureFactoryError, match="BANK_PERSISTENCE_MODULE"):
        Bank().factory.tracking_recorder(POPOTrackingRecorder)


@pytest.mark.parametrize("secret", [{}, {"COMPRESSOR_TOPIC": "zlib"}])
def test_projections_are_told_of_erasures_if_they_ask(store, env, secret):
    bank, account, other = Bank(secret), Account(), Account()
    bank.save(account, other)
    bank.take_snapshot(account.id)
    bank.recorder.erase(account.id)
    store.admin("XDEL", bank.recorder.datastore.stream("aggregate", other.id), "0-1")
    assert bank.snapshots.recorder.select_events(account.id) == bank.recorder.select_events(account.id) == []
    assert bank.recorder.select_notifications(None, 10) == []
    with pytest.raises(ProgrammingError, match="users file"):
        bank.recorder.select_notifications(None, 10, topics=[ERASED_TOPIC])
    told = Bank(secret | {"SIERRADB_URL": env["SIERRADB_URL"].replace(":password@", "-told:password@")})
    with ApplicationSubscription(told, topics=[ERASED_TOPIC]) as subscription:
        (first, tracking), (second, later) = next(subscription), next(subscription)
    assert [first, second] == [Erased(account.id, is_whole=True), Erased(other.id, is_whole=False)]
    assert tracking.notification_id < later.notification_id
