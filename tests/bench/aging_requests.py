"""The requests of the benchmark tests/bench/aging, and the measurement of what each kind costs in a large store.

The store was filled with the streams `order-N`, which have ten events each, and a few long ones, `ledger-N`. A Kind is
a template of commands. Workload fills it in for random streams, writes the requests to a file, and lets the load
generator bench-load send them. The cost is the rate and the latency, with the server's CPU time and reads meanwhile.

A load reads all events of a stream. IDMP and IDEMPOTENCY_KEY make the server look for a duplicate, as an EVENT_ID does.
A marker is the extra event by which a client records a command's id. A name in braces gives a stream another one's
partition key, which EQUERY and the condition EUNLESS search. `settle` waits until the background work has ended."""

import collections
import os
import random
import statistics
from collections.abc import Callable, Iterable
from typing import NamedTuple

from tests.bench import consumers, report
from tests.bench.aging_model import LONG_STREAMS, Age, Model, usage
from tests.bench.stores import STREAM_EVENTS, SierraDB, as_time, bench_load, orders, settle
from tests.support import ids

CLIENTS = 16


class Kind(NamedTuple):
    """The commands of a request, with the blanks that Workload.blanks fills."""

    commands: str
    clients: int = CLIENTS
    appends: bool = True  # the request appends to {order}
    events: int = 0  # each reply must have so many
    may_be_null: bool = False


class Cost(NamedTuple):
    """All but the rate are per request. The client of groups measures no p99."""

    rate: float
    cpu_us: float
    reads: float
    disk_kib: float
    p99_ms: float


Costs = dict[str, Cost]

ENTRY = "* event_name ItemAdded payload {payload}"
GUARDED = "EAPPEND {order} ItemAdded EXPECTED_VERSION {version} IDEMPOTENCY_KEY {key}-0 PAYLOAD {payload}"
FIRST = "Placed EXPECTED_VERSION empty IDEMPOTENCY_KEY {key}-1 PAYLOAD {payload}"
GET, APPEND, KEYED, GROUP, ERASE = "EGET", "append", "append with IDMP", "XREADGROUP and XACK", "XDEL"
QUERY, LOAD, RECENT_LOAD = "EQUERY for 10 events", "load", "load of a recent stream"

READS = {
    GET: Kind("EGET {stored_id}", clients=1, appends=False, events=1),
    LOAD: Kind("XRANGE {order} - +", appends=False),
    "load with ESCAN": Kind("ESCAN {order} - + COUNT 1000 FIELDS 2 event_name payload", appends=False),
    "version of a new stream": Kind("ESVER new-{key}", appends=False, may_be_null=True),
    "10 events of $all": Kind("ESCAN $all {position} + COUNT 10", appends=False),
}
WITH_IDS = {
    KEYED: Kind("XADD {order} IDMP {key} 0 " + ENTRY),
    "append with IDMP, to a new stream": Kind("XADD new-{key} IDMP {key} 0 " + ENTRY, appends=False),
    "append with IDMP, to a long stream": Kind("XADD {ledger} IDMP {key} 0 " + ENTRY, appends=False),
    "append with EVENT_ID": Kind("EAPPEND {order} ItemAdded EVENT_ID {new_id} PAYLOAD {payload}"),
    "append with a key and a version": Kind(GUARDED),
}
APPENDS = {APPEND: Kind("XADD {order} " + ENTRY)} | WITH_IDS
# The client library also sends these.
OTHERS = {
    "command with a marker": Kind(f"MULTI\n{GUARDED}\nEAPPEND command-{{key}}{{{{{{order}}}}}} {FIRST}\nEXEC"),
    "transaction over two keys": Kind(f"MULTI\n{GUARDED}\nEAPPEND new-{{key}} {FIRST}\nEXEC"),
    "schedule": Kind("XADD due-{key} IDMP {key} 0 " + ENTRY + " delay 86400000", appends=False),
    GROUP: Kind("", appends=False),
    ERASE: Kind("XDEL {order} {old_version}-1", appends=False),
}
WITH_TAGS = {
    QUERY: Kind("EQUERY {{{order}}} TAGS order:{number}", appends=False, events=STREAM_EVENTS),
    "EUNLESS on a new tag": Kind(
        "MULTI\nEAPPEND {order} Named IDEMPOTENCY_KEY {key} TAGS name:{key} PAYLOAD {payload}\n"
        "EUNLESS {{{order}}} AFTER 0 TAGS name:{key}\nEXEC"
    ),
}
KINDS = READS | APPENDS | OTHERS | WITH_TAGS | {RECENT_LOAD: Kind("XRANGE steady-{number} - +", appends=False)}


class Workload:
    """Requests for one store. Each goes to a random stream, and no stored id is asked for twice."""

    def __init__(self, model: Model, store: SierraDB, age: Age) -> None:
        self.model, self.store, self.age = model, store, age
        self.appended: collections.Counter[int] = collections.Counter()
        self.stored_ids = collections.deque(age.ids)
        self.turns: collections.Counter[str] = collections.Counter()
        with orders(model.build, 1000, 1000) as printer:
            self.payloads = [line.split()[3] for line in printer.stdout]

    def blanks(self, number: int, stored_id: str) -> dict[str, object]:
        order = f"order-{number}"
        return {
            "number": number,
            "order": order,
            "ledger": f"ledger-{number % LONG_STREAMS}",
            "version": STREAM_EVENTS - 1 + self.appended[number],
            "old_version": random.randrange(STREAM_EVENTS),
            "key": os.urandom(12).hex(),
            "payload": random.choice(self.payloads),
            "stored_id": stored_id,
            "new_id": ids.event_id(ids.default_key(order), random.getrandbits(64), random.getrandbits(46)),
            "position": random.choice(self.age.positions),
        }

    def measure(self, name: str, count: int = 0, think_us: int = 0) -> Cost:
        """Measures one round: --requests of this kind, or as many as fit into --seconds. A `count` is sent however long
        that takes. The nodes of a cluster take turns, so it doesn't matter where the leaders are."""
        self.turns[name] += 1
        port = self.store.nodes[self.turns[name] % self.store.machines].port
        send = self.consume if name == GROUP else self.prepare(KINDS[name], port, count, think_us)
        before = usage(self.store)
        result = send()
        used = [(now - was) / result["done"] for was, now in zip(before, usage(self.store))]
        if name not in READS and name != QUERY:
            settle(self.store)
        return Cost(result["rate"], *used, result.get("p99_ms", 0))

    def consume(self) -> dict[str, float]:
        return consumers.consume(self.store, "$ce-order", CLIENTS, 1, 1)

    def prepare(self, kind: Kind, port: int, count: int, think_us: int) -> Callable[[], dict[str, float]]:
        options, gets = self.model.options, "{stored_id}" in kind.commands
        most = len(self.age.ids) // options.rounds if gets else self.age.streams
        numbers = random.sample(range(self.age.streams), min(most, count or options.requests))
        requests = (
            kind.commands.format(**self.blanks(number, self.stored_ids.pop() if gets else "")) for number in numbers
        )
        path = self.model.commands.write("requests", requests)
        commands = kind.commands.count("\n") + 1
        limits = as_time(3600 if count else options.seconds), *([think_us] if think_us else [])

        def send() -> dict[str, float]:
            result = bench_load(self.model.build, "once", port, path, kind.clients, commands, *limits)
            assert kind.may_be_null or not result["nulls"], (kind, result)
            assert not kind.events or result["events"] == kind.events * result["done"], (kind, result)
            self.appended.update(numbers[: result["done"]] if kind.appends else ())
            return result

        return send


def measure(model: Model, names: Iterable[str], workloads: dict[str, Workload]) -> list[Costs]:
    """Prints and returns the median costs for each workload, which take turns. Each round has all kinds, so that none
    of them alone pays for filling the caches."""
    only = model.options.only
    names = [name for name in names if not only or name == APPEND or any(word in name for word in only)]
    rounds: dict[tuple[str, str], list[Cost]] = {(name, label): [] for name in names for label in workloads}
    for number in range(model.rounds):
        for name in names:
            for label in reversed(workloads) if number % 2 else workloads:
                rounds[name, label].append(workloads[label].measure(name))
    medians = {key: Cost(*map(statistics.median, zip(*costs))) for key, costs in rounds.items()}
    model.costs += [{"request": name, "store": label, **cost._asdict()} for (name, label), cost in medians.items()]
    head = ["", "", "requests/s", "CPU µs", "read calls", "KiB from the disk", "p99 ms"]
    report.print_table([head, *([*key, *map(report.number, cost)] for key, cost in medians.items())])
    return [{name: medians[name, label] for name in names} for label in workloads]
