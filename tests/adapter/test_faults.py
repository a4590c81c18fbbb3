"""Tests that applications of the `eventsourcing` library, stored through the adapter, go on and lose or repeat nothing
while their processes and the store's nodes are killed. A follower is a process that runs Receipts (bank.py), which
notes each of Bank's deposits in a ledger. Each deposit's amount is the account's version, so the ledger must count
up."""

import os
import random
import select
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest
from bank import Account, Bank, Ledger, Receipts
from eventsourcing.persistence import OperationalError
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow


def test_an_application_and_its_subscription_outlive_a_restart(own_store):
    with own_store(1) as store, ThreadPoolExecutor(2) as threads:
        store.start()
        env = store.environment()
        bank, impatient, account = Bank(env), Bank({**env, "SIERRADB_TIMEOUT": "0.1"}), Account()
        with bank.recorder.subscribe() as subscription:
            received = threads.submit(next, subscription)
            store.nodes[0].kill()
            saved = threads.submit(bank.save, account)
            with pytest.raises(OperationalError, match="unavailable for 0.1 s.*may have been stored"):
                impatient.save(Account())
            store.start()
            assert received.result(DEADLINE_S) == saved.result(DEADLINE_S)[0].notification
        assert impatient.repository.get(account.id) == account


def start_follower(env):
    """Starts a follower, and returns it once it has processed a notification."""
    follower = subprocess.Popen([sys.executable, "-c", "import bank; bank.follow()"], env={**os.environ, **env},
                                cwd=os.path.dirname(__file__), stdout=subprocess.PIPE)
    if not (select.select([follower.stdout], [], [], DEADLINE_S)[0] and follower.stdout.readline()):
        kill(follower)
        raise TimeoutError("the follower has processed nothing")
    return follower


def kill(process):
    process.kill()
    process.communicate()


def kill_leader(store, application):
    """Kills the node that leads the partition in which the application tracks its progress through Bank's
    notifications."""
    stream = application.recorder.datastore.stream("tracking", "Bank")
    partition = store.admin("ESCAN", stream, "+", "-", "COUNT", 1)["events"][0]["partition_id"]
    leader = next(bucket["leader"] for bucket in store.admin("ECLUSTER", "PARTITIONS")
                  if partition in bucket["partitions"])
    store.nodes[leader].kill()


def test_each_event_takes_effect_once_while_followers_and_leaders_are_killed(own_store):
    with own_store(3) as store, ThreadPoolExecutor(1) as thread:
        store.start()
        env = store.environment()
        bank, receipts, account, done = Bank(env), Receipts(env), Account(), Event()

        def deposit():
            while not done.wait(0.03):
                account.deposit(account.version)
                bank.save(account)

        depositing = thread.submit(deposit)
        try:
            for round_ in range(50):
                follower = start_follower(env)
                try:
                    if round_ % 10 == 1:
                        kill_leader(store, receipts)
                    time.sleep(random.uniform(0, 0.05))  # so that the kill meets any step of a save
                finally:
                    kill(follower)
                if round_ % 10 == 6:
                    store.start()
        finally:
            done.set()
        depositing.result(DEADLINE_S)

        account.deposit(account.version)
        last = bank.save(account)[0].notification.id
        follower = start_follower(env)
        try:
            # The slower the machine, the longer the backlog. So the deadline is for each notification.
            while (tracked := receipts.recorder.max_tracking_id("Bank")) < last:
                receipts.recorder.wait("Bank", tracked + 1, timeout=DEADLINE_S)
        finally:
            kill(follower)
        # An aggregate's creation is its version 1, so the ledger has one event more than it has amounts.
        assert receipts.repository.get(Ledger.ID).amounts == list(range(1, account.version))
        assert len(receipts.recorder.select_events(Ledger.ID)) == account.version
