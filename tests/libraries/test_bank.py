"""Tests that the three client libraries work together, and that each transfer takes effect exactly once. One bank in
three languages: Java's commands debit, TypeScript's worker credits, and Python keeps the balances. The nodes and the
three programs are killed and frozen in turn.

The Java program reads lines of "ID SOURCE TARGET AMOUNT", and prints each one's outcome with its id: "done" if this try
has stored the debit, and "refused" if the balance is too low. Each credit names its debit as `causation_id`, and has
its trace. `$ce-account` has the events of all accounts, and `$ce-folded` the snapshots that the commands keep."""

import contextlib
import itertools
import queue
import random
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import balances
from driver import CLIENTS, JAVA
from sierradb import Client, NewEvent
from support.node import first_port, wait_for
from support.tenants import Store
from support.timing import DEADLINE_S

ACCOUNTS, OPENING = [f"account-{number}" for number in range(40)], 500
SECONDS, IN_FLIGHT = 60, 32
TRANSFERS_MIN = 600  # with these, some account has the 20 events that make a snapshot
# A program is frozen for longer than the worker's lease, and a node for longer than a socket's timeout.
PROGRAM_FREEZE_S, NODE_FREEZE_S = 2, 6


class Program:
    """A child process. `lines` gets what it prints, and "start" at each start."""

    def __init__(self, *command):
        self.command, self.lines = command, queue.SimpleQueue()
        self.start()

    def start(self):
        process = self.process = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.lines.put("start")
        threading.Thread(target=lambda: [self.lines.put(line.decode()) for line in process.stdout], daemon=True).start()

    def tell(self, line):
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.raw.write(line.encode())

    def kill(self):
        self.process.kill()
        assert self.process.wait() == -signal.SIGKILL, f"{self.command[0]} has ended by itself"

    @contextlib.contextmanager
    def frozen(self):
        self.process.send_signal(signal.SIGSTOP)
        yield
        self.process.send_signal(signal.SIGCONT)


def disturb(store, programs):
    """Kills and freezes nodes and programs, and returns the number of faults. Each program meets both kinds at least
    once, however slow the machine is."""
    until = time.monotonic() + SECONDS
    for number in itertools.count():
        if number >= 2 * len(programs) and time.monotonic() >= until:
            return 2 * number
        for victim, freeze_s in (store.nodes[number % 3], NODE_FREEZE_S), (programs[number % 3], PROGRAM_FREEZE_S):
            time.sleep(2)
            if number % 2:
                with victim.frozen():
                    time.sleep(freeze_s)
            else:
                victim.kill()
                (victim if victim in programs else store).start()


def submit(commands, faults):
    """Feeds transfers to the Java program until the faults end, and returns each transfer's answers. A new process gets
    all unanswered ones again."""
    chance, unanswered, answers = random.Random(1), {}, {}

    def goes_on():
        return not faults.done() or len(answers) < TRANSFERS_MIN

    while unanswered or goes_on():
        answer, *rest = commands.lines.get(timeout=2 * DEADLINE_S).split()
        assert answer != "error", rest
        if answer == "start":
            commands.tell("".join(unanswered.values()))
        else:
            unanswered.pop(rest[0], None)
            answers[rest[0]].append(answer)
        while len(unanswered) < IN_FLIGHT and goes_on():
            id = str(len(answers))
            answers[id], unanswered[id] = [], f"{id} {' '.join(chance.sample(ACCOUNTS, 2))} {chance.randint(1, 99)}\n"
            commands.tell(unanswered[id] * chance.choice([1, 1, 2]))  # a double click
    return answers


def test_the_money_is_kept_and_each_event_takes_effect_once(tmp_path_factory):
    folder = tmp_path_factory.mktemp("bank")
    with Store(folder, 3, first_port(9140), tls=True) as store, Client(*store.urls(), timeout=DEADLINE_S) as db:
        store.start()
        opened = db.append(*(NewEvent(one, "Credited", {"transfer": "", "amount": OPENING}) for one in ACCOUNTS))
        with contextlib.ExitStack() as stack, ThreadPoolExecutor() as threads:
            programs = []
            for command in ([*JAVA, "io.sierradb.suite.Bank"], ["node", CLIENTS / "typescript/dist/test/bank.js"],
                            [sys.executable, balances.__file__, folder / "balances.db"]):
                programs.append(Program(*command, *store.urls()))
                stack.callback(programs[-1].kill)
            faults = threads.submit(disturb, store, programs)
            answers = submit(programs[0], faults)
            programs[0].kill()

            def settled():
                events = list(db.read("$ce-account"))
                return sum(map(balances.change, events)) >= OPENING * len(ACCOUNTS) and events

            events = wait_for("each debit is credited", settled, every=1)
        debits = [event for event in events if event.type == "Debited"]
        credits = [event for event in events if event.type == "Credited" and event.position > opened.position]
        stored = Counter(event.data["transfer"] for event in debits)
        print(f"{len(debits)} transfers, {faults.result()} faults:", dict(Counter(itertools.chain(*answers.values()))))
        assert set(stored.values()) == {1} and max(told.count("done") for told in answers.values()) == 1
        assert {id for id, told in answers.items() if set(told) != {"refused"}} <= stored.keys()
        assert sorted((one.id, one.meta["traceparent"], one.data["target"], one.data["amount"]) for one in debits) == \
            sorted((one.meta["causation_id"], one.meta["traceparent"], one.stream, one.data["amount"])
                   for one in credits)
        money = Counter()
        for event in events:
            money[event.stream] += balances.change(event)
            assert money[event.stream] >= 0, event
        assert balances.project(db, folder / "balances.db", follow=False) == money
        assert money.total() == OPENING * len(ACCOUNTS) and list(db.read("$ce-folded", limit=1))
