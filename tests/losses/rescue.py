"""The rescue of docs/operate/backup.md, "Lost files", and what it may change.

A rescue may lose only the events whose bytes the mishap has touched. Each further effect must follow from such a loss,
and `restore` must name it. The operator then repeats what `restore` asks for, and oracle.py judges the store as any
other."""

import re
import uuid
from pathlib import Path

from support.node import Node
from support.resp import Error

from .facts import ERASED, SCHEDULED, Event, Facts, id_in_group, is_in_group, max_age_of
from .oracle import Fault, Oracle, Row, expect
from .story import GROUP
from .table import Cell, Way

RECORD_MARGIN = 200  # more than the bytes of a record around its id and its payload, with its batch's header
# How `restore` names each effect.
LISTED = {"lost events": r"Events lost: [1-9]|without a trace|end of its log is lost",
          "reused versions": r"reuses? (their|its|the) versions",
          "lost deletions": r"deletions|erasures",
          "lost settings": r"XCFGSET",
          "lost schedules": r"schedules? (are lost, and )?never fires?|Repeat .* schedules",
          "schedules that fire again": r"warning:.*schedules",
          "groups that deliver again": r"[Gg]roups.*deliver.*again",
          "lost groups": r"XGROUP"}
ALL_LOST = "is in none of the backups, and starts empty"


def touched_events(cell: Cell, damaged: Path) -> set[Event]:
    """Returns the events and deletion records that the logs in `damaged` no longer have as they were, with the others
    of their transactions in the same log."""
    top, facts = cell.store.copy("present"), cell.store.facts
    events = {uuid.UUID(event.id.decode()).bytes: event for event in (*facts.events, *facts.records())}
    touched = set()
    for log in top.glob("buckets/*/segments/*/data.evts"):
        if not (name := log.relative_to(top)).is_relative_to(cell.path):
            continue
        before, after = log.read_bytes(), (damaged / name).read_bytes() if (damaged / name).exists() else b""
        for raw, event in events.items():
            if (at := before.rfind(raw)) >= 0:
                span = slice(at - RECORD_MARGIN, at + len(event.payload) + RECORD_MARGIN)
                if before[span] != after[span]:
                    touched.add(event)
    entries = {(event.request, event.partition) for event in touched if event.request}
    return touched | {event for event in facts.events if (event.request, event.partition) in entries}


def rescue(cell: Cell, damaged: Node, rescued: Node) -> str:
    """Runs the manual's commands, and returns what `restore` printed."""
    backups = Path(damaged.dir).with_name("backups")
    backup = ("backup", str(backups), "-d", damaged.dir, "--offline", "--rate", "0")
    done = damaged.cli(*backup, check=False)
    if cell.kind.way is Way.RESCUE and not any(backups.glob("2*")) and "meta.json" in done.stderr:
        Path(damaged.dir, "meta.json").unlink()
        done = damaged.cli(*backup, check=False)
    made = [str(path) for path in backups.glob("2*")]
    expect(made, f"no way out: backup --offline says {done.stderr}")
    options = ["--accept-loss", str(int(cell.path.parts[1]))] if cell.kind.way is Way.ACCEPT_LOSS else []
    done = rescued.cli("restore", *made, "-d", rescued.dir, *options, check=False)
    expect(done.returncode == 0, f"no way out: restore says {done.stderr}")
    return done.stdout + done.stderr


class Aftermath:
    """Brings the facts into line with a rescued node, as far as the rescue may have changed them."""

    def __init__(self, oracle: Oracle, touched: set[Event], report: str) -> None:
        self.oracle, self.touched, self.report = oracle, touched, report
        self.facts: Facts = oracle.facts
        self.rows: dict[tuple[str, int], Row] = {
            (stream, row.version): row for stream, rows in oracle.read_streams(self.facts.last_versions).items()
            for row in rows}
        self.faults: list[str] = []

    def settle(self) -> None:
        lost = self.find_lost()
        self.check_transactions(lost)
        self.allow_schedules(lost)
        self.forget(lost)
        self.repeat_deletions()
        self.repeat_settings()
        self.repeat_groups(lost)
        if self.faults:
            raise Fault(*self.faults)

    def is_listed(self, effect: str) -> bool:
        return ALL_LOST in self.report or re.search(LISTED[effect], self.report) is not None

    def expect_listed(self, effect: str, example: object) -> None:
        if not self.is_listed(effect):
            self.faults.append(f"{effect} not listed: restore is silent on {example}")

    def find_lost(self) -> set[Event]:
        events = [event for event in self.facts.events if event in self.touched]
        lost = set()
        for event, reply in zip(events, self.oracle.ask([("EGET", event.id) for event in events]), strict=True):
            is_deleted = event in self.facts.erased or event in self.facts.trimmed
            if reply is None or not is_deleted and reply["event_name"] == ERASED:
                lost.add(event)
                self.expect_listed("lost events", event)
            elif not is_deleted:
                self.follow_move(event)
        return lost

    def follow_move(self, event: Event) -> None:
        """A node stores a lost event anew if it still has its prepare, and the transaction is committed."""
        row = self.rows.get((event.stream, event.version))
        if row is not None and int(row.position) > int(event.position):
            self.facts.events[self.facts.events.index(event)] = event._replace(sequence=row.sequence,
                                                                               position=row.position)

    def check_transactions(self, lost: set[Event]) -> None:
        for events in self.facts.transactions().values():
            for event in events if lost.intersection(events) else ():
                if event not in lost and f'"{event.stream}": version {event.version},' not in self.report:
                    self.faults.append(f"transaction in part not listed: restore is silent on {event}")

    def allow_schedules(self, lost: set[Event]) -> None:
        """A schedule may fire again if the event behind it is lost, be that its copy or its cancellation."""
        for events in self.facts.by_stream().values():
            schedule = events[0] if events else None
            if schedule is None or schedule.type != SCHEDULED or not lost.intersection(events):
                continue
            self.facts.maybe_stored.add(schedule.payload)
            row = self.rows.get((schedule.stream, 1))
            if schedule in lost and schedule in self.facts.due:
                self.expect_listed("lost schedules", schedule)
            elif schedule not in lost and (row is None or row.type != ERASED):
                self.expect_listed("schedules that fire again", schedule)

    def forget(self, lost: set[Event]) -> None:
        facts = self.facts
        broken = {event.request for event in lost if event.request}  # The manual forbids to retry these.
        facts.events = [event._replace(request=()) if event.request in broken else event for event in facts.events
                        if event not in lost]
        facts.due -= lost
        facts.trimmed = {event: change for event, change in facts.trimmed.items() if event not in lost}
        if self.is_listed("reused versions"):
            streams = facts.by_stream()
            for stream in {event.stream for event in lost}:
                facts.last_versions[stream] = max((event.version for event in streams[stream]), default=-1)

    def repeat_deletions(self) -> None:
        for deleted in (self.facts.erased, self.facts.trimmed):
            for event, change in deleted.items():
                row = self.rows.get((event.stream, event.version))
                is_back = row is not None and (row.type != ERASED or deleted is self.facts.trimmed)
                if is_back and change.record in self.touched:
                    self.expect_listed("lost deletions", change.command)
                    self.oracle.ask([change.command])

    def repeat_settings(self) -> None:
        ages = self.oracle.read_max_ages()
        for stream, change in list(self.facts.retention.items()):
            is_suspended = " ".join(map(str, change.command)) in self.report
            if ages.get(stream, 0) == max_age_of(change) or not (is_suspended or change.record in self.touched):
                continue
            self.expect_listed("lost settings", change.command)
            if stream in ages:
                self.oracle.ask([change.command])
            else:
                del self.facts.retention[stream]

    def repeat_groups(self, lost: set[Event]) -> None:
        if not self.touched:
            return
        for key, command in self.facts.groups.items():
            processed = {event for event in self.facts.processed if is_in_group(event, key)}
            if isinstance(owed := self.oracle.read_group(key, final=["NOGROUP"]), Error):
                self.expect_listed("lost groups", key)
                self.oracle.ask([(*command, "MKSTREAM") if key in self.facts.last_versions else command],
                                final=["BUSYGROUP"])
            else:
                self.finish_lost_work(key, owed, lost)
                if not any(id_in_group(event, key) in owed for event in processed - lost):
                    continue
                self.expect_listed("groups that deliver again", key)
            self.facts.processed -= processed
            self.facts.maybe_processed |= processed

    def finish_lost_work(self, key: str, pending: set[bytes], lost: set[Event]) -> None:
        """The consumer acknowledges the lost events that it was working on."""
        for event in lost:
            if is_in_group(event, key) and id_in_group(event, key) in pending:
                if key == event.stream and (key, event.version) not in self.rows:
                    self.faults.append(f"pending without an event: {event}, which the next append reuses")
                self.oracle.ask([("XACK", key, GROUP, id_in_group(event, key))])
