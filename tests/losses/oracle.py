"""Compares a running node with the facts, through every kind of read, by retries, and by new appends.

A wrong reply is always a fault. An error is one too, unless the node's status names a problem: "until you accept the
loss of events, the node never takes them for absent" (docs/operate/backup.md). Other errors are retried."""

import functools
import itertools
import json
import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple

from support.node import Node
from support.resp import Error

from .facts import CONSUMER, ERASED, PARTITIONS, SCHEDULED, Command, Event, Facts, id_in_group, is_in_group, max_age_of
from .story import FIELDS, GROUP

PAGE = ("COUNT", 1000)
VIEW_FIELDS = ("FIELDS", 3, "event_id", "event_name", "partition_sequence")
PROBE = b"Probe"  # the type of the events that the oracle appends
RETRY_S = 0.02
UNEXPLAINED = "unexplained error"
LARGE_BYTES = 20000  # Only a few of the events above this size are retried, and read by their ids.


class Fault(Exception):
    """The product broke its promises. Each argument begins with a word for the kind of fault, and a colon."""


def expect(is_right: object, text: str) -> None:
    if not is_right:
        raise Fault(text)


def check_all(*checks: Callable[[], object]) -> None:
    """Runs all checks, so that no fault hides another, and raises the first fault of each kind."""
    faults: dict[str, str] = {}
    for check in checks:
        try:
            check()
        except Fault as fault:
            for text in fault.args:
                faults.setdefault(text.partition(":")[0], text)
            if UNEXPLAINED in faults:  # Each further check would wait as long.
                break
    if faults:
        raise Fault(*faults.values())


def eventually(patience_s: float, complaint: Callable[[], object]) -> None:
    """Waits until the function returns no complaint."""
    deadline = time.monotonic() + patience_s
    while text := complaint():
        expect(time.monotonic() < deadline, str(text))
        time.sleep(RETRY_S)


def problems_of(node: Node) -> list[str]:
    return json.loads(node.cli("status", "--json", "-d", node.dir, check=False).stdout or "{}").get("problems", [])


class Row(NamedTuple):
    """An event as a node returns it with FIELDS."""

    version: int
    id: bytes
    type: bytes
    payload: bytes
    partition: int
    sequence: int
    position: bytes

    def __str__(self) -> str:
        return f"{self.type.decode()} {self.payload[21:60].rstrip(b'.').decode(errors='replace')!r}"

    def shows(self, event: Event) -> bool:
        return self == (event.version, event.id, event.type, event.payload, event.partition, event.sequence,
                        event.position)


class Oracle:
    """One connection to a node. The appends that it makes become facts."""

    numbers = itertools.count()

    def __init__(self, node: Node, facts: Facts, patience_s: float, excuse: Callable[[], object] = lambda: False):
        """`excuse` tells whether the node may refuse requests now."""
        self.facts, self.patience_s, self.excuse = facts, patience_s, excuse
        self.client = node.client(timeout=max(patience_s, 60))
        self.refusals: list[str] = []

    def __enter__(self) -> "Oracle":
        return self

    def __exit__(self, *_: object) -> None:
        self.client.close()

    def judge(self) -> None:
        check_all(self.check_streams, self.check_views, self.check_ids, self.check_retries, self.check_retention,
                  lambda: self.check_appends(self.facts.last_versions), self.check_groups, self.check_schedules)

    def ask(self, commands: Sequence[Command], final: Sequence[str] = ()) -> list[Any]:
        """Returns the replies. Those that are errors have a code in `final`, or an excuse."""
        replies: list[Any] = [None] * len(commands)
        left = list(range(len(commands)))

        def complaint() -> object:
            for at, reply in zip(left, self.client.pipeline(commands[at] for at in left), strict=True):
                replies[at] = reply
            left[:] = [at for at in left if isinstance(replies[at], Error) and replies[at].code not in final]
            if not left:
                return None
            text = f"{' '.join(map(str, commands[left[0]][:3]))} gets {replies[left[0]].text}"
            if not self.refusals and not self.excuse():
                return f"{UNEXPLAINED}: {text}"
            self.refusals.append(text)
            return None

        eventually(self.patience_s, complaint)
        return replies

    def read_streams(self, streams: Iterable[str]) -> dict[str, list[Row]]:
        """Leaves out the streams that the node refuses to read to their end."""
        rows: dict[str, list[Row]] = {stream: [] for stream in streams}
        left = list(rows)
        while left:
            replies = self.ask([("ESCAN", stream, rows[stream][-1].version + 1 if rows[stream] else "-", "+", *PAGE,
                                 *FIELDS) for stream in left])
            for stream, reply in zip(left, replies, strict=True):
                if isinstance(reply, Error):
                    del rows[stream]
                else:
                    rows[stream] += (Row(*each) for each in reply["events"])
            left = [stream for stream, reply in zip(left, replies, strict=True) if stream in rows and reply["has_more"]]
        return rows

    def check_streams(self) -> None:
        streams = self.facts.by_stream()
        for stream, rows in self.read_streams(streams).items():
            left = {row.version: row for row in rows}
            expect(len(left) == len(rows), f"doubled: {stream} has a version twice")
            for event in streams[stream]:
                self.check_event(event, left.pop(event.version, None))
            self.check_others(stream, streams[stream], list(left.values()))

    def check_event(self, event: Event, row: Row | None) -> None:
        if event in self.facts.erased:
            expect(row is None or row.type == ERASED and not row.payload, f"leaked: the erased {event} is {row}")
        if event in self.facts.trimmed:
            expect(row is None, f"untrimmed: the trimmed {event} is back")
        elif event in self.facts.erased:
            expect(row is not None and row.id == event.id, f"lost: the placeholder of the erased {event} is {row}")
        else:
            expect(row is not None and row.shows(event), f"lost: {event} is {row or 'absent'}, without an error")

    def check_others(self, stream: str, events: list[Event], rows: list[Row]) -> None:
        """Checks the rows of a stream that no client was told of."""
        allowed = Counter(event.payload for event in events if event in self.facts.due)
        for row in rows:
            if row.type != ERASED or row.payload:
                allowed[row.payload] -= 1
                expect(allowed[row.payload] + (row.payload in self.facts.maybe_stored) >= 0,
                       f"invented: version {row.version} of {stream} is {row}")
            if row.type == PROBE:  # Its append got an error, but a reader has seen it now.
                self.facts.add(Event(stream, *row))

    def check_views(self) -> None:
        """Checks the reads across streams, each of which has an index or an order of its own."""
        views: list[tuple[Command, Callable[[Event], bool]]] = [
            (("ESCAN", "$all"), lambda _: True),
            (("ESCAN", "$tag-customer:1"), lambda event: event.tag == "customer:1"),
            (("ESCAN", "$et-Person"), lambda event: event.type == b"Person"),
            (("ESCAN", "$ce-jobs"), lambda event: is_in_group(event, "$ce-jobs")),
            *((("EPSCAN", each), lambda event, each=each: event.partition == each) for each in range(PARTITIONS))]
        for view, selects in views:
            if (rows := self.read_view(view)) is None:
                continue
            name, types = f"{view[0]} {view[1]}", {event_id: kind for event_id, kind, _ in rows}
            expect(len(types) == len(rows), f"doubled: {name} has an event twice")
            for event in filter(selects, self.facts.readable()):
                expect(types.get(event.id) == event.type, f"lost: {name} lacks {event}, without an error")
            for event in self.facts.erased:
                expect(types.get(event.id, ERASED) == ERASED, f"leaked: {name} has the erased {event}")
            if view[0] == "EPSCAN":
                expect([row[2] for row in rows] == list(range(len(rows))), f"lost: the sequences of {name} have a gap")

    def read_view(self, view: Command) -> list[list[Any]] | None:
        rows: list[list[Any]] = []
        start: object = "-"
        while True:
            [reply] = self.ask([(*view, start, "+", *PAGE, *VIEW_FIELDS)])
            if isinstance(reply, Error):
                return None
            rows += reply["events"]
            if not reply["has_more"]:
                return rows
            start = reply.get("next") or rows[-1][2] + 1

    def sample(self) -> list[Event]:
        return [event for event in self.facts.events if len(event.payload) < LARGE_BYTES or event.version % 8 == 0]

    def check_ids(self) -> None:
        events = self.sample()
        for event, reply in zip(events, self.ask([("EGET", event.id) for event in events]), strict=True):
            if isinstance(reply, Error):
                continue
            expect(reply is not None, f"lost: EGET doesn't find {event}")
            if event in self.facts.erased:
                expect(not reply["payload"], f"leaked: EGET returns the erased {event}")
            elif event not in self.facts.trimmed:
                expect(reply["payload"] == event.payload, f"lost: EGET of {event} is {reply['event_name']!r}")

    def check_retries(self) -> None:
        sample = set(self.sample())
        requests = {request: events for request, events in self.facts.transactions().items() if events[0] in sample}
        for events, reply in zip(requests.values(), self.ask(list(requests)), strict=True):
            if not isinstance(reply, Error):
                expect(reply["versions"] == [event.version for event in events],
                       f"doubled: a retry of {events[0]} gets the versions {reply['versions']}")

    def read_max_ages(self) -> dict[str, int]:
        """Leaves out the streams that the node refuses to describe, and those that it doesn't know."""
        replies = self.ask([("XINFO", "STREAM", stream) for stream in self.facts.retention], final=["ERR"])
        return {stream: reply.get("max-age", 0) for stream, reply in zip(self.facts.retention, replies, strict=True)
                if not isinstance(reply, Error)}

    def check_retention(self) -> None:
        for stream, seconds in self.read_max_ages().items():
            expected = max_age_of(self.facts.retention[stream])
            expect(seconds == expected, f"retention: {stream} has MAXAGE {seconds}, not {expected}")

    def check_appends(self, streams: Iterable[str]) -> None:
        """Appends to these streams, except where that would cancel a schedule."""
        scheduling = {event.stream for event in self.facts.events if event.type == SCHEDULED}
        drafts = {stream: f"probe {next(self.numbers)};".encode() for stream in streams if stream not in scheduling}
        self.facts.maybe_stored |= set(drafts.values())
        requests = [("ECOMMIT", "REQUEST", payload, "EVENT", stream, PROBE, payload)
                    for stream, payload in drafts.items()]
        stored = {}
        for stream, reply in zip(drafts, self.ask(requests), strict=True):
            if not isinstance(reply, Error):
                [version] = stored[stream] = reply["versions"]
                expect(version > self.facts.last_versions[stream], f"reused: {stream} gives version {version} twice")
        replies = self.ask([("ESCAN", stream, version, version, *FIELDS) for stream, [version] in stored.items()])
        for stream, reply in zip(stored, replies, strict=True):
            if not isinstance(reply, Error):
                expect([Row(*row).payload for row in reply["events"]] == [drafts[stream]],
                       f"lost: a new event of {stream} can't be read")
                self.facts.add(Event(stream, *reply["events"][0]))
                self.facts.maybe_stored.remove(drafts[stream])

    def read_group(self, key: str, final: Sequence[str] = ()) -> set[bytes] | Error:
        """Takes all that the group delivers, and returns the ids that are pending then. It acknowledges none, so it can
        be repeated."""
        read = ("XREADGROUP", "GROUP", GROUP, CONSUMER, *PAGE, "FIELDS", 1, "event_id", "STREAMS", key)
        while reply := self.ask([(*read, ">")], final)[0]:
            if isinstance(reply, Error):
                return reply
        [reply] = self.ask([("XPENDING", key, GROUP, "-", "+", PAGE[1])], final)
        return reply if isinstance(reply, Error) else {row[0] for row in reply}

    def check_groups(self) -> None:
        check_all(*(functools.partial(self.check_group, key) for key in self.facts.groups))

    def check_group(self, key: str) -> None:
        if isinstance(owed := self.read_group(key), Error):
            return
        kind = "keyed group" if key.startswith("$") else "group"
        blocked = set()  # A keyed group holds back the events behind a pending one of their stream.
        for event in (event for event in self.facts.readable() if is_in_group(event, key)):
            is_owed = id_in_group(event, key) in owed
            if event in self.facts.processed:
                expect(not is_owed, f"redelivered by a {kind}: {event}, which it has processed")
            elif event not in self.facts.maybe_processed:
                expect(is_owed or event.stream in blocked, f"skipped by a {kind}: {event}")
            if is_owed and event.stream != key:
                blocked.add(event.stream)

    def check_schedules(self) -> None:
        """Waits until those that are due have fired. The others were due earlier, and must not have."""
        def complaint() -> object:
            rows = self.read_streams(event.stream for event in self.facts.due)
            late = [event for event in self.facts.due
                    if event.stream in rows and all(row.version <= event.version for row in rows[event.stream])]
            if late and (self.refusals or self.excuse()):
                self.refusals.append(f"{late[0]} doesn't fire")
            return late and not self.refusals and f"never fired: the schedule {late[0]}"

        eventually(self.patience_s, complaint)
        self.check_streams()

    def await_compaction(self, event: Event) -> None:
        """Erases an event, and waits until the node calls this erasure gone, with all earlier ones of its bucket."""
        receipt = self.ask([("EERASE", event.stream, "VERSIONS", event.version)])[0]["receipt"]
        eventually(self.patience_s, lambda: self.ask([("EERASED", event.stream)])[0]["entry"] < receipt
                   and "never gone: an erasure stays pending")
