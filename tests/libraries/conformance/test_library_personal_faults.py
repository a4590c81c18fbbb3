"""Tests each client library's personal fields while nodes are killed, files are compacted, and the store is split,
copied or restored.

The fixtures are those of personal.py, but each test has a `store` of its own, of one or three nodes, which compacts
soon after an erasure. The scenarios are those of clients/SCENARIOS.md."""

import base64
import contextlib
import dataclasses
import itertools
import json
import os
import random
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path

import pytest
from driver import RemoteClient
from driver_values import Marked
from personal import SECRET, VALUE, values
from sierradb import ForgottenError, Group, NewEvent
from support import archive
from support.command_line import export, sierradb
from support.node import wait_for
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow
WRITERS, KILLS = 8, 6
CENTS = 739184625071  # no file has these digits by chance


@pytest.fixture
def config():
    return {}


@pytest.fixture(params=[(1, "shop"), (3, "acme")], ids=["node", "cluster"])
def store(request, own_personal_store, config):
    settings = {"deletion.within_ms": 100, "deletion.rules": "sealkey-*=1 *=30d"}
    return own_personal_store(*request.param, settings | config)


def operate(store, *words, **options):
    done = sierradb(store.nodes[0], *words, **options)
    assert done.returncode == 0, done.stdout + done.stderr
    return done


def catch_up(store):
    """The command line reads what the first node has. A linearizable read there waits until that is everything."""
    assert store.admin("ESCAN", "$all", "-", "+", "COUNT", 1000)["events"]


def back_up(store, folder):
    catch_up(store)
    folder.mkdir()
    operate(store, "backup", folder)
    return next(folder.glob("2*"))


def random_text():
    return base64.b64encode(os.urandom(36)).decode()


def contents(folder):
    """Returns all files below a folder, and the archive's objects also without their compression. If a file is renamed
    or removed meanwhile, the search starts over."""
    while True:
        with contextlib.suppress(FileNotFoundError):
            files = [path.read_bytes() for path in Path(folder).rglob("*") if path.is_file()]
            return files + [block for path in archive.objects(folder) for block in archive.blocks(path.read_bytes())]


def has(folder, text):
    """Tells whether a file has any quarter of the text. LZ4 leaves random text as it is, but may cut it by chance."""
    size = max(len(text) // 4, 6)
    parts = [text[at:at + size].encode() for at in range(0, len(text) - size + 1, size)]
    return any(part in content for content in contents(folder) for part in parts)


class TestWithAnArchive:
    @pytest.fixture
    def config(self, tmp_path):
        (tmp_path / "archive").mkdir()
        return {"archive.url": tmp_path / "archive", "archive.interval_ms": 50, "archive.undo_ms": 0}

    def test_nothing_is_left_of_a_forgotten_subject(self, logged, orders, embedded, store, place, tmp_path):
        """Ann's address goes through a command, a fold, a schedule, a failing handler and a read model. The search
        finds her key before, and Bob's key and a plain text afterwards. (Scenario P15.)"""
        def ship(view, event):
            if event.version == 0:
                raise ConnectionError(f"can't ship to {values([event])}")
            return dataclasses.replace(order, stream=place.other_stream)

        address, plain = random_text(), random_text()
        order = dataclasses.replace(place.order(place.ann), data={"cents": CENTS, "to": Marked(place.ann, address)})
        db = RemoteClient(logged.driver, *store.urls(), secrets=[SECRET], tracing=True, timeout=DEADLINE_S)
        model = orders(db, embedded)
        model.start()
        db.append(order, order, place.order(place.bob), NewEvent(f"{place.category}-plain", "Noted", plain * 9),
                  dataclasses.replace(order, stream=f"{place.category}-due", due=timedelta(milliseconds=1)))
        db.decide(lambda view: view.fold(place.stream, 3) and order, "form 1", scope=place.stream)
        db.work(Group(place.stream, "g", max_deliveries=1), ship, follow=False)
        wait_for("the schedule has fired", lambda: len(place.stored(f"{place.category}-due")) == 2)
        model.wait_for()
        assert address in model.addresses()
        key = place.key_of(place.ann)
        wrapped, kept = (json.loads(place.payloads(f"sealkey-{each}")[0])["key"] for each in (place.ann, place.bob))
        folders = [tmp_path / "archive", *(node.dir for node in store.nodes)]
        for folder, text in itertools.product(folders, [wrapped, kept, plain, str(CENTS)]):
            wait_for(f"{folder} has {text}", lambda at=folder, it=text: has(at, it), every=0.05)
        assert not any(has(folder, address) for folder in folders)

        assert db.wait_until_gone(db.forget(place.ann), timeout=DEADLINE_S)
        model.wait_for()
        for folder in *folders, back_up(store, tmp_path / "backups"):
            assert [has(folder, text) for text in (wrapped, address, kept, plain, str(CENTS))] == \
                [False, False, True, True, True], folder
            assert not any(half in content for content in contents(folder) for half in (key[:32], key[32:], SECRET))
        assert set(model.rows()) == {(place.ann, CENTS, None), (place.bob, 1250, VALUE)}
        told = f"{logged.text()} {db.spans()} {[node.log_text() for node in store.nodes]}"
        assert address not in told and wrapped not in told


class Race:
    """Writers store orders of a few current subjects, which another thread forgets one by one.

    `begun` has the subjects whose `forget` was called, and `done` those for which it has returned. Each order has a
    number as its amount, and an address that follows from it."""

    def __init__(self, db, place):
        self.db, self.place, self.is_over = db, place, threading.Event()
        self.numbers, self.begun, self.done, self.stored, self.refused = itertools.count(), set(), set(), {}, set()

    def write(self, writer):
        chance, stream = random.Random(writer), f"{self.place.category}-{writer}"
        while not self.is_over.wait(0.01):
            number, subject = next(self.numbers), self.place.subject(max(0, len(self.done) + chance.randint(-1, 3)))
            order = dataclasses.replace(self.place.order(subject, stream=stream),
                                        data={"cents": number, "to": Marked(subject, f"street {number}")})
            was_done = subject in self.done
            try:
                if writer % 2:
                    self.db.append(order)
                else:
                    self.db.decide(lambda view, own=order: own, str(number), scope=stream)
            except ForgottenError:
                assert subject in self.begun
                self.refused.add(number)
                continue
            assert not was_done
            self.stored[number] = subject
            self.judge(stream, backwards=True, limit=3)

    def forget(self):
        while not self.is_over.wait(0.1):
            self.begun.add(subject := self.place.subject(len(self.done)))
            self.db.forget(subject)
            self.done.add(subject)

    def judge(self, source, **options):
        """Reads orders, and returns their numbers and subjects."""
        done = set(self.done)
        found = [(event.data["cents"], event.data["to"]) for event in self.db.read(source, **options)]
        for number, field in found:
            assert field.subject in self.begun if field.value is None else \
                field.value == f"street {number}" and field.subject not in done
        return [(number, field.subject) for number, field in found]


def test_writers_race_with_forget_through_kills(connect, orders, embedded, store, place):
    """A read model runs meanwhile. (Scenario P16.)"""
    def wait_for_progress():
        wanted = len(race.stored) + 100, len(race.done) + 2
        wait_for("writers and forget go on", lambda: [job.result() for job in jobs if job.done()] or
                 (len(race.stored) >= wanted[0] and len(race.done) >= wanted[1]), every=0.05)

    race = Race(connect(secrets=[SECRET]), place)
    model = orders(race.db, embedded)
    model.start()
    with ThreadPoolExecutor(WRITERS + 1) as threads:
        jobs = [threads.submit(race.forget), *(threads.submit(race.write, writer) for writer in range(WRITERS))]
        try:
            for kill in range(KILLS):
                wait_for_progress()
                store.nodes[kill % len(store.nodes)].kill()
                store.start()
            wait_for_progress()
        finally:
            race.is_over.set()
        for job in jobs:
            job.result()
    assert sorted(race.judge(place.key)) == sorted(race.stored.items()) and race.refused
    model.wait_for()
    assert sorted(model.rows()) == sorted((subject, number, None if subject in race.done else f"street {number}")
                                          for number, subject in race.stored.items())
    print(f"{len(race.stored)} events, {len(race.refused)} refusals, {len(race.done)} subjects forgotten")


def replace_store(store):
    for node in store.nodes:
        node.kill()
        shutil.rmtree(node.dir)


@pytest.mark.parametrize("is_compacted", [False, True], ids=["at once", "compacted"])
@pytest.mark.parametrize("change", ["split", "copy", "restore"])
def test_the_same_subjects_stay_forgotten(connect, orders, embedded, store, place, tmp_path, change, is_compacted):
    """One of them has never had a key. Afterwards a new model is built, and another subject is forgotten.
    (Scenario P17.)"""
    db, subjects = connect(secrets=[SECRET]), [place.subject(number) for number in range(12)]
    db.append(*(place.order(subject) for subject in subjects))
    erased = [db.forget(subject) for subject in (*subjects[::3], place.ann)]
    assert not is_compacted or db.wait_until_gone(*erased, timeout=DEADLINE_S)
    if change == "split":
        operate(store, "cluster", "buckets", 8)
    elif change == "copy":
        catch_up(store)
        lines = export(store.nodes[0])
        replace_store(store)
        store.start()
        operate(store, "append", lines=lines)
    else:
        backup = back_up(store, tmp_path / "backups")
        replace_store(store)
        store.restore(backup)
    db, wanted = connect(secrets=[SECRET]), [None, VALUE, VALUE] * 4
    assert values(db.read(place.stream)) == wanted
    for subject in subjects[0], place.ann:
        with pytest.raises(ForgottenError):
            db.append(place.order(subject))
    model = orders(db, embedded)
    model.start()
    model.wait_for(db.append(place.order(subjects[2])).position)
    assert model.addresses() == [*wanted, VALUE]
    for subject in subjects[:2]:
        assert db.wait_until_gone(db.forget(subject), timeout=DEADLINE_S)
    model.wait_for()
    assert model.addresses() == values(db.read(place.stream)) == [None, None, *wanted[2:], VALUE]


def test_an_older_backup_has_the_key_until_forget_is_repeated(connect, store, place, tmp_path):
    """(Scenario P17.)"""
    db = connect(secrets=[SECRET])
    db.append(place.order(place.ann))
    backup = back_up(store, tmp_path / "backups")
    db.forget(place.ann)
    replace_store(store)
    store.restore(backup)
    assert values(db.read(place.stream)) == [VALUE]
    db.forget(place.ann)
    assert values(db.read(place.stream)) == [None]
