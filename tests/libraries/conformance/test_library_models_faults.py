"""Tests each client library's read models while processes are killed, and the store is split or restored.

The fixtures and helpers are those of test_library_models.py, but each test has a `store` of its own, of one or three
nodes. The scenarios are those of clients/SCENARIOS.md."""

import contextlib
import itertools
import random
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from driver import RemoteClient
from sample_model import add, holding
from sierradb import RestoredError
from support.command_line import sierradb
from support.node import wait_for
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow
KILLS = 6


@pytest.fixture(params=[1, 3], ids=["node", "cluster"])
def store(request, own_store):
    with own_store(request.param) as made:
        made.start()
        yield made


class Users:
    """Two threads append and erase. One waits for the model after each write, and must then find its effect."""

    def __init__(self, waiting, writer, name):
        self.waiting, self.writer, self.name = waiting, writer, name
        self.waits, self.is_over = 0, threading.Event()

    def wait_for_more(self, count=3):
        def has_more():
            for job in (job for job in self.jobs if job.done()):
                job.result()
            return self.waits >= wanted

        wanted = self.waits + count
        wait_for("users read their writes", has_more, every=0.05)

    def write_blindly(self):
        chance = random.Random(1)
        while not self.is_over.wait(0.15):
            stream = f"{self.name}-{chance.randrange(8)}"
            add(self.writer, stream, *range(chance.randint(1, 5)))
            if chance.random() < 0.1:
                self.writer.erase(stream, chance.choice([None, [0]]))

    def read_own_writes(self):
        for number in itertools.takewhile(lambda _: not self.is_over.wait(0.1), itertools.count()):
            stream, is_erased = f"{self.name}-own{number}", number % 5 == 4
            position = add(self.writer, stream, number)
            if is_erased:
                self.writer.erase(stream)
            self.waiting.wait_for(None if is_erased else position)
            found = self.waiting.sql.query(f"SELECT payload FROM {self.waiting.table} WHERE stream = '{stream}'")
            assert found == [(str(number),)] * (not is_erased)
            self.waits += 1

    @contextlib.contextmanager
    def at_work(self):
        with ThreadPoolExecutor() as threads:
            self.jobs = [threads.submit(job) for job in (self.write_blindly, self.read_own_writes)]
            try:
                yield self
            finally:
                self.is_over.set()
            for job in self.jobs:
                job.result()


def test_instances_are_killed_again_and_again(define, sql, spawn, drivers, store, writer, name):
    """Two instances run in processes of their own. Each second kill hits one inside a batch, and the others come at any
    moment. A node is killed too. On PostgreSQL, connections are terminated, commits and their answers get lost, and the
    users wait through Python's library. (Scenario M14.)"""
    is_pg, models = sql.kind == "postgresql", [define(sql, spawn()) for _ in range(2)]
    language = "blocking" if is_pg else models[0].db.driver.name
    waiting = define(sql, RemoteClient(drivers(language), *store.urls(), timeout=DEADLINE_S))
    instances, terminated = [model.start() for model in models], 0
    with contextlib.closing(waiting.db), Users(waiting, writer, name).at_work() as users:
        for kill in range(KILLS):
            users.wait_for_more()
            if is_pg:
                for instance in instances:
                    instance.wait_until_started()
                sql.proxy.faults.extend(["commit", "answer"] * 2)
                wait_for("the connections break", lambda: not sql.proxy.faults, every=0.05)
                terminated += sql.terminate_sessions()
            if kill == KILLS // 2:
                store.nodes[0].kill()
                store.start()
            victim = kill // 2 % 2
            if kill % 2:
                for instance in instances:
                    instance.deploy(holding(f"kill {kill}"))
                add(writer, f"{name}-held", "before", f"kill {kill}", "after")
                victim = instances.index(wait_for("a handler is held", lambda: next(
                    (instance for instance in instances if instance.is_held()), None)))
                instances[1 - victim].deploy()
            for instance in instances:
                instance.check()
            models[victim].db.driver.end()
            models[victim] = define(sql, spawn())
            instances[victim] = models[victim].start()
        users.wait_for_more()
    for instance in instances:
        instance.wait_until_started()
    events = len(models[0].assert_exact(name))
    print(f"{events} rows, {KILLS} kills, {terminated} terminated connections, {users.waits} calls of wait_for")


def test_buckets_are_split_under_a_model(define, pg, store, writer, name):
    """While 2 buckets become 4 and 16, users read their writes. (Scenario M14.)"""
    model = define(pg, key="$all", match=[f"{name}-*"])
    instance = model.start()
    with Users(model, writer, name).at_work() as users:
        for count in 4, 16:
            users.wait_for_more()
            done = sierradb(store.nodes[0], "cluster", "buckets", count)
            assert done.returncode == 0, done.stdout + done.stderr
        users.wait_for_more(10)
    model.assert_exact(name)
    instance.check()
    assert len(store.admin("ELEADER")["leaders"]) == 16


@pytest.mark.parametrize("is_restored", [True, False], ids=["from a backup", "empty"])
def test_a_restore_deletes_no_rows(define, sql, store, writer, name, tmp_path, is_restored):
    """The model has the last trace of a lost event. Its checkpoint is beyond the kept event's position, but `wait_for`
    must not take that for good news. (Scenario M8.)"""
    model, stream, backups = define(sql), f"{name}-a", tmp_path / "backups"
    instance = model.start()
    kept = add(writer, stream, "kept")
    backups.mkdir()
    assert sierradb(store.nodes[0], "backup", backups).returncode == 0
    model.wait_for(add(writer, stream, "lost"))
    for node in store.nodes:
        node.kill()
        shutil.rmtree(node.dir)
    if is_restored:
        store.restore(next(backups.glob("2*")))
    else:
        store.start()
    new = add(writer, stream, "new")
    model.wait_until("restored")
    with pytest.raises(RestoredError):
        model.wait_for(kept)
    started_later = model.start()
    with contextlib.suppress(RestoredError):
        assert model.status_at_timeout(new, 2).state == "restored"
    assert model.column() == ["kept", "lost"] and not started_later.calls
    started_later.stop()
    model.reset()
    assert model.assert_exact(name) == ["kept"] * is_restored + ["new"]
    instance.check()
