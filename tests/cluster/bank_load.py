"""The clients of a bank: tellers, an auditor, a process manager and readers of `$all`. bank_checker.py judges them.

Tellers move money between accounts in different buckets, guarded either by WATCH or by expected versions with
idempotency tokens. The auditor reads all accounts, the process manager reacts to each debit through a group, and two
readers follow `$all`. Each operation enters the history before it is sent, with an unknown outcome until a reply
settles it. `finish` adds the stored events, and returns the history for the checker.

A bucket is a shard, and `$all` has all events in the order of their positions. An entry's id is VERSION-1, and XADD
with such an id expects that version. From the base class, `roam` repeats a step at random nodes until it returns True,
and moves on after a lost connection or a RefusedError. A Visit is its connection, whose `ask` raises RefusedError for
errors that allow a retry (RETRIED). `enough` ends the tellers and the auditor, and `over` all clients. G7 is the
guarantee that a retry gets its first reply."""

import itertools
import random
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any

from bank_checker import DEBITED, OPENING_BALANCE, Append, Event, History, Operation
from nodes import BUCKETS, PARTITIONS, ClusterNode, wait_for
from ordered_load import PAGE, RETRIED, Load, RefusedError, Visit
from support import ids
from support.groups import entries_of
from support.resp import Client, Error, as_dict
from support.timing import DEADLINE_S

TELLERS, WORKERS = 3, 2
# The pause between two operations of one client. Without it, a snapshot would never be current.
REST_S = 0.04
# With this configuration, a worker's events soon go to another one, and none is ever parked as a dead letter.
CONFIG = {"groups.lease_ms": 1000, "groups.max_deliveries": 1000}
# The key `$et-TYPE` has all events of a type.
GROUP = (f"$et-{DEBITED}", "receipts")
NAMES = ("position", "stream_id", "stream_version", "event_name", "payload", "transaction_id", "transaction_events")
FIELDS = ("FIELDS", len(NAMES), *NAMES)


def streams_named(prefix: str, count: int) -> list[str]:
    """Returns names of streams that lie in each bucket in turn, in the last partitions, which a Trial's own workload
    leaves alone."""
    return [ids.stream_in_partition(f"bank-{prefix}", PARTITIONS - count + number) for number in range(count)]


ACCOUNTS, RECEIPTS, FEES = streams_named("account", 12), streams_named("receipt", 4), streams_named("fee", 4)
BUCKET_OF = {stream: ids.partition_of(ids.default_key(stream)) % BUCKETS for stream in ACCOUNTS + RECEIPTS + FEES}
Command = tuple[object, ...]


class BankLoad(Load):
    """Runs from its creation until `finish`."""

    def __init__(self, nodes: Sequence[ClusterNode], seed: int) -> None:
        super().__init__(nodes, seed)
        self.history = History(ACCOUNTS)
        self.numbers = itertools.count()
        self.replies = Counter[str]()
        self.open_accounts()
        self.tellers = [self.spawn(self.tell, number) for number in range(TELLERS)]
        self.workers = [self.spawn(self.roam, f"worker {number}", self.react) for number in range(WORKERS)]
        self.spawn(self.roam, "auditor", self.audit)
        for way in self.by_escan, self.by_esub:
            self.history.feeds[way.__name__] = []
            self.spawn(self.roam, way.__name__, way, 1 if way == self.by_esub else 10)

    def open_accounts(self) -> None:
        """Opens all accounts in one transaction, and creates the process manager's group."""
        opening = self.begin("opening", [Append(account, "Opened", OPENING_BALANCE) for account in ACCOUNTS])

        def send(visit: Visit) -> bool:
            self.execute(visit, opening, commands_of(opening, opening.name))
            return True

        self.roam("opening", send)
        with self.nodes[0].client() as client:
            client.ok("XGROUP", "CREATE", *GROUP, 0)

    def begin(self, kind: str, appends: Sequence[Append] = ()) -> Operation:
        """Returns a new operation, which is in the history from now on."""
        operation = Operation(f"{kind}-{next(self.numbers)}", time.monotonic(), list(appends))
        self.history.operations.append(operation)
        return operation

    def execute(self, visit: Visit, operation: Operation, commands: list[Command], *, once: bool = False) -> None:
        """Sends a transaction and records its outcome, or raises RefusedError if it has none yet.

        With `once`, the transaction is never sent again, so each error but -TIMEOUT is its refusal."""
        operation.tries += 1
        reply = visit.client.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]
        code = reply.code if isinstance(reply, Error) else "null" if reply is None else "stored"
        self.replies[code] += bool(commands)
        assert code in RETRIED or code in ("stored", "null", "WRONGVER"), f"{operation}: {reply!r}"
        if code == "TIMEOUT" or (code in RETRIED and not once):
            raise RefusedError(reply.text)
        outcome = "done" if code == "stored" else "refused"
        assert operation.outcome in ("unknown", outcome), f"G7: {operation} is now answered {reply!r}"
        operation.done = min(operation.done, time.monotonic())
        operation.outcome = outcome
        if outcome == "done":
            operation.answers.append([int(entry.split(b"-")[0]) for entry in reply[: len(operation.appends)]])
            for append in operation.appends:
                self.acked[BUCKET_OF[append.stream]] += 1

    def tell(self, number: int) -> None:
        """Runs one teller. A transaction with tokens is sent until it has an outcome, and some again later, at other
        nodes."""
        chance = random.Random(f"{self.seed} {number}")
        amounts: dict[str, list[int]] = {account: [] for account in ACCOUNTS}
        with_tokens: list[Operation] = []

        def step(visit: Visit) -> bool:
            if with_tokens and with_tokens[-1].outcome == "unknown":
                self.send_with_tokens(visit, with_tokens[-1])
                return False
            if self.enough.wait(REST_S):
                return True
            choice = chance.random()
            if choice < 0.4:
                self.transfer_watching(visit, chance, amounts)
            elif choice < 0.85 or not with_tokens:
                with_tokens.append(self.plan_transfer(visit, chance.sample(ACCOUNTS, chance.choice((2, 3))), amounts))
                self.send_with_tokens(visit, with_tokens[-1])
            elif choice < 0.9:
                with_tokens.append(self.begin("note", [Append(chance.choice(ACCOUNTS), "Noted", 0)]))
                self.send_with_tokens(visit, with_tokens[-1])
            elif (earlier := chance.choice(with_tokens)).outcome == "done":
                self.send_with_tokens(visit, earlier)
                self.send_with_a_new_token(visit, earlier)
            return False

        self.roam(f"teller {number}", step)

    def plan_transfer(self, visit: Visit, accounts: list[str], amounts: dict[str, list[int]]) -> Operation:
        """Most of the first account's balance goes to the others, so that a stale balance would overdraw it."""
        source, *targets = accounts
        known = amounts[source]
        new = visit.ask("XRANGE", source, f"{len(known)}-0", "+")
        known += [int(as_dict(fields)["payload"].split()[1]) for _, fields in new]
        share = sum(known) * 3 // 4 // len(targets)
        credits_ = [Append(target, "Credited", share) for target in targets]
        operation = self.begin("transfer", [Append(source, DEBITED, -share * len(targets)), *credits_])
        operation.lengths[source] = len(known)
        return operation

    def transfer_watching(self, visit: Visit, chance: random.Random, amounts: dict[str, list[int]]) -> None:
        """Transfers under WATCH, without tokens. The transfer also relies on an account that it doesn't write."""
        witness, *accounts = chance.sample(ACCOUNTS, chance.choice((3, 4)))
        visit.ask("WATCH", witness, accounts[0])
        length = visit.ask("XLEN", witness)
        operation = self.plan_transfer(visit, accounts, amounts)
        operation.lengths[witness] = length
        self.execute(visit, operation, commands_of(operation), once=True)

    def send_with_tokens(self, visit: Visit, operation: Operation) -> None:
        """Sends the transaction. After its first success, another connection to the same node reads its streams."""
        self.execute(visit, operation, commands_of(operation, operation.name))
        if operation.outcome == "done" and not operation.later_lengths:
            neighbour = Visit(visit.node)
            with neighbour.client:
                operation.later_lengths = [neighbour.ask("XLEN", append.stream) for append in operation.appends]

    def send_with_a_new_token(self, visit: Visit, stored: Operation) -> None:
        """Repeats a stored transaction with one more append that has a new token, which must be refused."""
        other = self.begin("mixed", [Append(FEES[stored.tries % len(FEES)], "Noted", 0)])
        other.outcome = "refused"
        commands = [*commands_of(stored, stored.name), *commands_of(other, other.name)]
        reply = visit.client.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]
        assert isinstance(reply, Error), f"G7: {stored} with one more token: {reply!r}"
        assert reply.code in {"EXISTS", *RETRIED}, f"G7: {stored} with one more token: {reply!r}"
        self.replies[reply.code] += 1

    def audit(self, visit: Visit) -> bool:
        """Takes a snapshot of all accounts at the default consistency, and then reads each one linearizably."""
        snapshot = self.begin("snapshot")
        watched, *lengths = visit.client.pipeline([("WATCH", *ACCOUNTS), *(("XLEN", name) for name in ACCOUNTS)])
        if any(isinstance(reply, Error) for reply in (watched, *lengths)):
            raise RefusedError
        snapshot.lengths = dict(zip(ACCOUNTS, lengths, strict=True))
        self.execute(visit, snapshot, [], once=True)
        if len(self.nodes) > 1:
            visit.ask("ECONSISTENCY", "LINEARIZABLE")
        for account in random.Random(snapshot.name).sample(ACCOUNTS, len(ACCOUNTS)):
            read = self.begin("read")
            read.lengths[account] = visit.ask("XLEN", account)
            read.outcome, read.done = "done", time.monotonic()
        visit.ask("ECONSISTENCY", "NODE")
        return self.enough.wait(2 * REST_S)

    def react(self, visit: Visit) -> None:
        """The process manager: a receipt and a fee for each debit. Only its XACK keeps it from doing so twice, because
        a transaction fails if its XACK finds the event no longer pending."""
        key, group = GROUP
        reply = visit.ask("XREADGROUP", "GROUP", group, visit.netd, "COUNT", 4, "BLOCK", 200, "STREAMS", key, ">")
        for entry, fields in entries_of(reply):
            chance = random.Random(entry)
            appends = [Append(chance.choice(RECEIPTS), "Sent", 0), Append(chance.choice(FEES), "Charged", 0)]
            for _ in range(chance.choice((1, 1, 1, 2))):  # as after a redelivery
                reaction = self.begin("reaction", appends)
                reaction.cause = fields["payload"].split()[0].decode()
                self.execute(visit, reaction, [*commands_of(reaction), ("XACK", key, group, entry)], once=True)

    def by_escan(self, visit: Visit) -> None:
        """Reads `$all` by ESCAN, from behind the last event of the bank that this reader has."""
        got = self.history.feeds["by_escan"]
        page, before = {"next": after(got), "has_more": True}, len(got)
        while page["has_more"] and len(got) == before:  # A whole page may hold only other clients' events.
            page = visit.ask("ESCAN", "$all", page["next"], "+", "COUNT", 10 * PAGE, *FIELDS)
            got += events_of(page["events"])
        self.over.wait(2 * REST_S)

    def by_esub(self, visit: Visit) -> None:
        """Reads `$all` by a subscription, from behind the last event of the bank that this reader has."""
        got = self.history.feeds["by_esub"]
        visit.ask("ESUB", "$all", "FROM", after(got), *FIELDS)
        goal = len(got) + PAGE
        while len(got) < goal and not self.over.is_set():
            push = visit.client.push()
            got += events_of([push[3]] if push[0] == b"message" else [])

    def finish(self) -> History:
        """Ends the load. All nodes must run."""
        self.enough.set()
        for teller in self.tellers:
            teller.join(DEADLINE_S)
            assert not teller.is_alive(), "a transaction with tokens has no outcome"
        history = self.history
        with self.nodes[0].client() as client:
            client.ok("ECONSISTENCY", "LINEARIZABLE")
            wait_for("all debits are handled", lambda: self.failures or is_at_rest(client), every=0.1)
            history.events = sorted(event for stream in BUCKET_OF for event in scan(client, stream))
        last = history.events[-1].position
        wait_for(
            "all feeds are at the end",
            lambda: self.failures or all(after(got) > last for got in history.feeds.values()),
        )
        self.__exit__()
        assert not self.failures, self.failures
        for node in self.nodes:
            with node.client() as client:
                history.feeds[f"$all of node {node.index}"] = list(scan(client, "$all"))
        return history

    def summary(self) -> str:
        """Returns a line of statistics for the test's output."""
        operations = self.history.operations
        done = Counter(one.name.partition("-")[0] for one in operations if one.outcome == "done")
        stored = {event.name for event in self.history.events}
        unknown = Counter(one.name in stored for one in operations if one.appends and one.outcome == "unknown")
        return (
            f"done: {dict(done)}; {sum(one.tries > 1 for one in operations)} sent again; without an answer: "
            f"{unknown[True]} stored, {unknown[False]} not; replies of EXEC: {dict(+self.replies)}"
        )


def commands_of(operation: Operation, token: str = "") -> list[Command]:
    """Returns the operation's appends. With a token, its conditions are expected versions, which outlast a
    connection."""
    commands: list[Command] = []
    for stream, kind, amount in operation.appends:
        entry = f"{operation.lengths[stream]}-1" if token and stream in operation.lengths else "*"
        options = ("IDMP", "bank", token) if token else ()
        commands.append(("XADD", stream, *options, entry, "event_name", kind, "payload", f"{operation.name} {amount}"))
    return commands


def events_of(rows: list[list[Any]]) -> Iterator[Event]:
    """Yields the bank's events among rows that were read with FIELDS."""
    for position, stream, version, kind, payload, *transaction in rows:
        if stream.startswith(b"bank-"):
            name, amount = payload.decode().split()
            yield Event(int(position), stream.decode(), version, kind.decode(), name, int(amount), *transaction)


def after(events: list[Event]) -> int:
    """The position at which a reader goes on."""
    return events[-1].position + 1 if events else 0


def scan(client: Client, key: str) -> Iterator[Event]:
    """The bank's events in a stream, or in `$all`."""
    begin: object = "-"
    while True:
        page = client.ok("ESCAN", key, begin, "+", "COUNT", 5000, *FIELDS)
        yield from events_of(page["events"])
        if not page["has_more"]:
            return
        begin = page["next"]


def holds(client: Client) -> set[bytes] | None:
    """Returns the ids of the transactions that lock keys, or None while a bucket has no leader."""
    listed = client.ok("ETRANSACTIONS")
    return None if listed["unreachable"] else {hold["transaction_id"] for hold in listed["transactions"]}


def is_at_rest(client: Client) -> bool:
    """Tells whether no debit is under way or waits for the process manager, and then no reaction is under way."""
    if holds(client) != set():
        return False
    [group] = client.ok("XINFO", "GROUPS", GROUP[0])
    return group["pending"] == group["lag"] == 0 and holds(client) == set()
