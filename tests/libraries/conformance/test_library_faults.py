"""Tests each client library while nodes and its own processes are killed, frozen, split or restored.

Each command and each handled event must take effect exactly once, and each error must be true: UnavailableError means
that nothing was stored. `connect` drives the library in another process, `nodes` is a new store of one or three nodes,
and shop.py has the application. The scenarios are those of clients/SCENARIOS.md.

`db.decide(f)` appends what f returns, unless what it has read has changed. A transfer or an enrolment raises Refusal if
the balance or the course's PLACES don't suffice. `$ce-NAME` has the events of the streams `NAME-*`. A bucket is a Raft
group, and a client sends to its leader unless `routes` is false. `nodes.start` starts the nodes that are down."""

import contextlib
import os
import random
import select
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
import shop
from driver import environment
from sierradb import NewEvent, RestoredError, UnavailableError, UnknownOutcomeError
from support.command_line import sierradb
from support.node import wait_for
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow


@pytest.fixture(params=[1, 3])
def nodes(request, own_store):
    with own_store(request.param) as made:
        made.start()
        yield made


def test_a_node_stands_still_for_7_s(connect, nodes):
    """The node freezes before the commit, for longer than the socket's timeout of 5 s. The retried transfer takes
    effect once. (Scenario 4.)"""
    node, db = nodes.nodes[0], connect(*nodes.urls(), timeout=DEADLINE_S, routes=False)
    pids, calls = [node.pid, *node.children().values()], []
    going_on = threading.Timer(7, lambda: [os.kill(pid, signal.SIGCONT) for pid in pids])
    db.append(NewEvent("a", "Opened", 100))

    def decide(view):
        calls.append(shop.transfer("a", "b", 10)(view))
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        going_on.start()
        return calls[0]

    assert db.decide(decide).versions == [1, 0]
    going_on.join()
    assert (len(calls), shop.balance(db.read("a")), shop.balance(db.read("b"))) == (1, 90, 10)


def test_without_a_quorum_errors_are_true(connect, own_store):
    """An append that raised UnavailableError must not be stored later, and a repeat with its key stores each append
    once. Only a read that isn't linearizable works meanwhile. (Scenario 5.)"""
    with own_store(3) as store:
        store.start()
        db, told = connect(store.urls()[0], timeout=0.2, socket_timeout=1), {}
        patient = connect(store.urls()[0], timeout=DEADLINE_S, routes=False)
        patient.append(NewEvent("s-first", "E"))
        wait_for("its replica has it", lambda: store.nodes[0].total("stored_events") > 0)
        for node in store.nodes[1:]:
            node.kill()
        while list(told.values()).count(UnavailableError) < 5:
            with pytest.raises((UnavailableError, UnknownOutcomeError)) as raised:
                db.append(NewEvent(f"s-{len(told)}", "E"), key="once")
            told[f"s-{len(told)}"] = raised.type
        assert [event.version for event in patient.read("s-first", linearizable=False)] == [0]
        assert patient.execute(["ECONSISTENCY"]) == [b"linearizable"]
        with pytest.raises(UnavailableError):
            list(db.read("s-first"))
        store.start()
        db = connect(*store.urls(), timeout=DEADLINE_S)
        for stream, error in told.items():
            assert error is UnknownOutcomeError or not list(db.read(stream))
            assert db.append(NewEvent(stream, "E"), key="once") == [0]


def test_16_workers_keep_the_rules_through_kills(connect, nodes):
    """Money is kept, no course is overbooked, and no command fails. (Scenario 6.)"""
    db, until = connect(*nodes.urls(), timeout=DEADLINE_S), time.monotonic() + 60
    accounts = [f"account-{number}" for number in range(40)]
    db.append(*(NewEvent(account, "Opened", 100) for account in accounts))

    def work(seed):
        chance, done = random.Random(seed), Counter()
        while time.monotonic() < until:
            source, target = chance.sample(accounts, 2)
            with contextlib.suppress(shop.Refusal):
                command = {"command_id": str(chance.random()), "scope": source} if seed % 2 else {}
                db.decide(shop.transfer(source, target, 40), **command)
                done.update({source: -40, target: 40, "transfers": 1})
            with contextlib.suppress(shop.Refusal):
                course = f"course:{int(time.monotonic() * 10)}"
                db.decide(shop.enrol(f"student-{seed}", course))
                done[course] += 1
            time.sleep(0.05)
        return done

    with ThreadPoolExecutor(16) as threads:
        jobs, kills = [threads.submit(work, seed) for seed in range(16)], 0
        while time.monotonic() < until - 3:
            time.sleep(3)
            nodes.nodes[kills % len(nodes.nodes)].kill()
            nodes.start()
            kills += 1
        done = Counter()
        for job in jobs:
            done.update(job.result())
    assert {account: shop.balance(db.read(account)) for account in accounts} == \
        {account: 100 + done[account] for account in accounts}
    assert min(done[account] for account in accounts) >= -100 and done["transfers"] > kills > 0
    enrolled = Counter(event.tags[0] for event in db.read("$et-Enrolled"))
    assert enrolled == {key: count for key, count in done.items() if key.startswith("course:")}
    assert max(enrolled.values()) == shop.PLACES
    print(f"{done['transfers']} transfers, {enrolled.total()} enrolments, {kills} kills")


def test_a_projection_and_a_worker_are_killed_again_and_again(connect, nodes, tmp_path):
    """Each process is killed soon after it has printed its first progress. The worker must send one letter [stream,
    version, running number] for each event. The SQLite read model must have each event once, and lose an erased
    address. (Scenario 7.)"""
    db, path, count = connect(*nodes.urls(), timeout=DEADLINE_S), tmp_path / "mail.db", 0
    for round_ in range(12):
        with contextlib.ExitStack() as stack:
            for role in "project", "work":
                words = [sys.executable, shop.__file__, db.driver.name, role, path, *nodes.urls()]
                process = stack.enter_context(subprocess.Popen(words, stdout=subprocess.PIPE, process_group=0,
                                                               env=environment()))
                stack.callback(os.killpg, process.pid, signal.SIGKILL)
                while not select.select([process.stdout], [], [], 0.02)[0]:
                    db.append(NewEvent(f"person-{count % 5}", "Moved", f"street {count % 5}"))
                    count += 1
                assert process.stdout.readline(), f"the {role} process has ended"
            if round_ % 4 == 1:
                nodes.nodes[0].kill()
                nodes.start()
    wait_for("all letters", lambda: db.work(shop.WELCOME, shop.welcomer(), follow=False)
             or len(list(db.read("s-letters"))) >= count, every=0.1)
    wanted = sorted([f"person-{number % 5}", number // 5] for number in range(count))
    letters = [event.data for event in db.read("s-letters")]
    assert sorted(letter[:2] for letter in letters) == wanted and [each[2] for each in letters] == list(range(count))
    shop.project(db, path, follow=False).close()
    assert b"street 3" in path.read_bytes()
    db.erase("person-3")
    assert sorted(map(list, shop.project(db, path, follow=False).execute("SELECT stream, version FROM mail"))) == wanted
    assert b"street 3" not in path.read_bytes() and b"street 4" in path.read_bytes()


def test_buckets_are_split_under_an_application(connect, nodes):
    """While 2 buckets become 4 and 16, no call fails, and the projection and the worker get each event once.
    (Scenario 44.)"""
    db, reader = (connect(*nodes.urls(), timeout=DEADLINE_S) for _ in range(2))
    accounts, stop = [f"account-{number}" for number in range(8)], threading.Event()
    db.append(*(NewEvent(account, "Opened", 100) for account in accounts))
    moves, seen, handled = [0] * len(accounts), [], set()

    def serve(number):
        source, target = accounts[number], accounts[number - 1]
        while not stop.wait(0.1):
            with contextlib.suppress(shop.Refusal):
                db.decide(shop.transfer(source, target, 10), command_id=str(moves[number]), scope=source)
            if sum(moves) < len(handled) + 20:  # so a slow worker can catch up
                assert db.append(NewEvent(f"person-{number}", "Moved", "street")) == [moves[number]]
                moves[number] += 1

    def welcome(view, event):
        handled.add((event.stream, event.version))
        return NewEvent("s-letters", "Sent", [event.stream, event.version])

    def project():
        for batch in reader.project("$ce-person", "0"):
            seen.extend([event.stream, event.version] for event in batch.items)

    def wait_handled(count):
        def are_handled():
            for job in (job for job in jobs if job.done()):
                job.result()
            return min(len(seen), len(list(db.read("s-letters")))) >= count

        wait_for(f"{count} events are projected and handled", are_handled, every=0.2)

    with ThreadPoolExecutor(len(accounts) + 2) as threads:
        loops = [threads.submit(project), threads.submit(reader.work, shop.WELCOME, welcome)]
        writers = [threads.submit(serve, number) for number in range(len(accounts))]
        jobs = loops + writers
        try:
            for count in 4, 16:
                wait_handled(sum(moves) + 20)
                done = sierradb(nodes.nodes[0], "cluster", "buckets", count)
                assert done.returncode == 0, done.stdout + done.stderr
            wait_handled(sum(moves) + 20)
            stop.set()
            wait(writers)
            wait_handled(sum(moves))
        finally:
            stop.set()
            while reader.loops:
                reader.abort_last_loop()
    wanted = [[f"person-{number}", version] for number, count in enumerate(moves) for version in range(count)]
    assert sorted(seen) == sorted(event.data for event in db.read("s-letters")) == wanted
    assert sum(shop.balance(db.read(account)) for account in accounts) == 100 * len(accounts)
    assert len(nodes.admin("ELEADER")["leaders"]) == 16


@pytest.mark.parametrize("announced", ["right", "nowhere", "another store"])
def test_appends_go_to_the_leader_only_at_its_true_address(connect, own_store, store, announced):
    """Nodes 1 and 2 announce their own address, a closed port, or the address of another store. With a wrong one, the
    client must stay with node 0, which its URL names. `used` are the nodes that have got appends. (Scenario 11.)"""
    with own_store(3) as own:
        stranger = store.nodes[0]
        for node in own.nodes[1:] if announced != "right" else []:
            port = stranger.port if announced == "another store" else node.ports.http + 10
            node.config["network.announced_address"] = f"{stranger.listen}:{port}"
        own.start()
        own.cluster.wait_for_leaders()
        leaders = {leader["node"] for leader in own.admin("ELEADER")["leaders"]}
        assert leaders != {0}
        db, streams = connect(own.urls()[0]), [f"routed-{number}" for number in range(40)]
        before = [node.total("append_seconds_count") for node in own.nodes]
        for stream in streams:
            db.append(NewEvent(stream, "E"))
        assert own.admin("EXISTS", *streams) == 40 and store.admin("EXISTS", *streams) == 0
        used = {index for index, node in enumerate(own.nodes) if node.total("append_seconds_count") > before[index]}
        assert used >= leaders if announced == "right" else used == {0}


@pytest.mark.parametrize("is_restored", [True, False])
def test_all_disks_are_lost_under_a_projection(connect, nodes, tmp_path, is_restored):
    """The store comes back from a backup or empty. A projection that has seen lost events, running or resumed, must
    raise RestoredError with the position to rebuild from: the backup's last, or 0. (Scenario 26.)"""
    db, first = connect(*nodes.urls()), nodes.nodes[0]
    batches = (batch for batch in db.project("$ce-account", "0", name="balances") if batch.items)
    db.append(NewEvent("account-1", "Deposited", 100))
    kept = next(batches)
    assert sierradb(first, "backup", tmp_path).returncode == 0
    db.append(NewEvent("account-1", "Deposited", 900))
    lost = next(batches)
    wait_for("each node shows it", lambda: all(node.status()["readers"] for node in nodes.nodes), every=0.2)
    for node in nodes.nodes:
        node.kill()
        shutil.rmtree(node.dir)
    if is_restored:
        nodes.restore(next(tmp_path.glob("2*")))
    else:
        nodes.start()
    db.append(NewEvent("account-1", "Deposited", 5))
    for projection in batches, db.project("$ce-account", lost.full_checkpoint):
        with pytest.raises(RestoredError) as raised:
            next(projection)
        assert raised.value.position == kept.checkpoint * is_restored
    rebuilt = db.project("$ce-account", kept.full_checkpoint if is_restored else "0", follow=False)
    assert [item.data for batch in rebuilt for item in batch.items] == [5]
