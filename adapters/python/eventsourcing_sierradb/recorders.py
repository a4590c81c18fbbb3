"""The library's recorders for aggregates, snapshots, notifications and tracking.

A recorder is the eventsourcing library's interface to a database. Each aggregate has a stream for its events and one
for its snapshots. A notification is an event in the application's total order. All streams of an application are in one
partition, so that order is the partition's sequence, which EPSCAN reads. The sequence counts all events of the
partition from 0, so the ids of notifications can have gaps. Tracking records which notifications of another application
have been processed.

`streams.append` is atomic, and raises IntegrityError unless the numbers of each stream's events ascend. A number is an
aggregate's version or a notification's id, so that one check refuses both concurrent saves and repeated processing."""

from collections import deque
from collections.abc import Sequence
from typing import Any, NamedTuple
from uuid import UUID

from eventsourcing.persistence import (
    AggregateRecorder,
    ApplicationRecorder,
    IntegrityError,
    Notification,
    ProcessRecorder,
    StoredEvent,
    Subscription,
    Tracking,
    TrackingRecorder,
)

from . import streams
from ._sierradb.effects import Command
from ._sierradb.nodes import as_map
from .datastore import BLOCK_MS, ERASED, PAGE_EVENTS, Datastore
from .erasures import ERASED_TOPIC, notification_of
from .streams import NewEvent

# The most event types that the server accepts in a filter.
FILTER_TOPICS_MAX = 100


class SierraDBRecorder:
    def __init__(self, datastore: Datastore) -> None:
        datastore.connect()
        self.datastore = datastore


class SierraDBAggregateRecorder(SierraDBRecorder, AggregateRecorder):
    """Stores each aggregate in its own stream."""

    kind = "aggregate"

    def insert_events(self, stored_events: Sequence[StoredEvent], **kwargs: Any) -> Sequence[int] | None:
        streams.append(self.datastore, self._new_events(stored_events, **kwargs))
        return None

    def select_events(
        self,
        originator_id: UUID | str,
        *,
        gt: int | None = None,
        lte: int | None = None,
        desc: bool = False,
        limit: int | None = None,
    ) -> Sequence[StoredEvent]:
        reader = streams.Reader(self.datastore, self.datastore.stream(self.kind, originator_id))
        return [
            StoredEvent(originator_id, event.number, event.name, event.payload)
            for event in reader.select(gt, lte, desc, limit)
        ]

    def erase(self, originator_id: UUID | str) -> None:
        """Erases an aggregate's events and snapshots. The snapshots go first, as one alone would still be loaded."""
        snapshots, events = (self.datastore.stream(kind, originator_id) for kind in ("snapshot", "aggregate"))
        for stream in snapshots, events, snapshots:  # a save may have taken another meanwhile
            self.datastore.erase(stream)

    def _new_events(self, stored_events: Sequence[StoredEvent], **kwargs: Any) -> list[NewEvent]:
        return [
            NewEvent(
                stream=self.datastore.stream(self.kind, event.originator_id),
                number=event.originator_version,
                name=event.topic,
                payload=event.state,
                text_id=isinstance(event.originator_id, str),
            )
            for event in stored_events
        ]


class SierraDBSnapshotRecorder(SierraDBAggregateRecorder):
    """Drops a snapshot unless it is the newest. Two writers' snapshots can arrive in either order, and a save whose
    events are stored must not fail for that."""

    kind = "snapshot"

    def insert_events(self, stored_events: Sequence[StoredEvent], **kwargs: Any) -> None:
        """An aggregate may be erased after its snapshot was taken. The second check covers an erasure that ends while
        the snapshot is on its way."""
        for stored, snapshot in zip(stored_events, self._new_events(stored_events), strict=True):
            aggregate = self.datastore.stream("aggregate", stored.originator_id)
            if self.datastore.is_erased(aggregate):
                continue
            while not self._try_insert(snapshot):
                pass
            if self.datastore.is_erased(aggregate):
                self.datastore.erase(snapshot.stream)

    def _try_insert(self, snapshot: NewEvent) -> bool:
        """Returns False if the append must be repeated, because an older snapshot was stored meanwhile."""
        try:
            streams.append(self.datastore, [snapshot])
        except IntegrityError:
            newest = streams.find_ends(self.datastore, [snapshot.stream])[snapshot.stream].number
            return newest is not None and newest >= snapshot.number
        return True


class Page(NamedTuple):
    notifications: list[Notification]
    next: int  # the partition sequence at which to continue
    has_more: bool


class SierraDBApplicationRecorder(SierraDBAggregateRecorder, ApplicationRecorder):
    """A notification's id is its event's partition sequence plus 1."""

    def insert_events(self, stored_events: Sequence[StoredEvent], **kwargs: Any) -> Sequence[int]:
        sequences = streams.append(self.datastore, self._new_events(stored_events, **kwargs))
        return [sequence + 1 for sequence in sequences[: len(stored_events)]]

    def select_notifications(
        self,
        start: int | None,
        limit: int,
        stop: int | None = None,
        topics: Sequence[str] = (),
        *,
        inclusive_of_start: bool = True,
    ) -> Sequence[Notification]:
        sequence = max(0, (start or 0) - 1 if inclusive_of_start else start or 0)
        found: list[Notification] = []
        has_more = True
        while has_more and len(found) < limit and (stop is None or sequence < stop):
            end = "+" if stop is None else stop - 1
            notifications, sequence, has_more = self._scan(sequence, end, limit - len(found), topics)
            found += notifications
        return found

    def max_notification_id(self) -> int | None:
        page = self._scan("+", "-", count=1)
        while page.has_more and not page.notifications:
            page = self._scan(page.next, "-", count=100)
        return page.notifications[0].id if page.notifications else None

    def subscribe(self, gt: int | None = None, topics: Sequence[str] = ()) -> Subscription[ApplicationRecorder]:
        return SierraDBSubscription(self, gt, topics)

    def _scan(
        self, start: int | str, end: int | str, count: int, topics: Sequence[str] = (), options: Command = ()
    ) -> Page:
        """Reads one page of the partition, backwards if `start` is "+". Erased events, whose content is gone, are left
        out.

        MATCH selects the aggregates' streams. If the topics ask for erasures, it adds `$deletions`, the server's log of
        them, whose types are Erased and Deleted. EVENT filters by type, and the result is filtered again here."""
        command = ["EPSCAN", self.datastore.partition_key, start, end, "COUNT", count, *options]
        command += ["MATCH", self.datastore.pattern(self.kind)]
        command += ["FIELDS", 6, "partition_sequence", "stream_id", "stream_version", "event_name"]
        command += ["metadata", "payload"]
        names = [*topics, "Erased", "Deleted"] if ERASED_TOPIC in topics else topics
        if ERASED_TOPIC in topics:
            command += ["MATCH", "$deletions"]
        if 0 < len(names) <= FILTER_TOPICS_MAX:
            command += ["EVENT", len(names), *names]
        reply = as_map(self.datastore.execute(command)[0])
        notifications = [self._notification(*row) for row in reply[b"events"] if row[3] != ERASED]
        wanted = [each for each in notifications if each and (not topics or each.topic in topics)]
        return Page(wanted, reply.get(b"next", 0), bool(reply[b"has_more"]))

    def _notification(self, sequence: int, stream: bytes, *fields: Any) -> Notification | None:
        if stream == b"$deletions":
            return notification_of(self.datastore, sequence, fields[1:])
        event = streams.parse(stream.decode(), *fields)
        name = self.datastore.name_in(stream.decode())
        originator_id = name if event.text_id else UUID(name)
        return Notification(originator_id, event.number, event.name, event.payload, sequence + 1)


class SierraDBSubscription(Subscription[SierraDBApplicationRecorder]):
    """Polls by blocking reads in the caller's thread. They leave no state on the server, so any node can serve them."""

    def __init__(self, recorder: SierraDBApplicationRecorder, gt: int | None, topics: Sequence[str]) -> None:
        super().__init__(recorder, gt, topics)
        self._sequence = max(0, gt or 0)
        self._received: deque[Notification] = deque()

    def __next__(self) -> Notification:
        while not self._has_been_stopped:
            if self._received:
                return self._received.popleft()
            page = self._recorder._scan(self._sequence, "+", PAGE_EVENTS, self._topics, ["BLOCK", BLOCK_MS])
            self._received.extend(page.notifications)
            self._sequence = max(self._sequence, page.next)
        raise StopIteration


class SierraDBTrackingRecorder(SierraDBRecorder, TrackingRecorder):
    """Keeps one stream for each upstream application, with an event for each processed notification."""

    def insert_tracking(self, tracking: Tracking) -> None:
        streams.append(self.datastore, [self._tracking_event(tracking)])

    def max_tracking_id(self, application_name: str) -> int | None:
        stream = self.datastore.stream("tracking", application_name)
        return streams.find_ends(self.datastore, [stream])[stream].number

    def _tracking_event(self, tracking: Tracking) -> NewEvent:
        stream = self.datastore.stream("tracking", tracking.application_name)
        return NewEvent(stream, tracking.notification_id, "NotificationProcessed")


class SierraDBProcessRecorder(SierraDBTrackingRecorder, SierraDBApplicationRecorder, ProcessRecorder):
    """Stores new events in one atomic append with the id of the notification that caused them."""

    def _new_events(self, stored_events: Sequence[StoredEvent], **kwargs: Any) -> list[NewEvent]:
        events = super()._new_events(stored_events)
        tracking: Tracking | None = kwargs.get("tracking")
        return events if tracking is None else [*events, self._tracking_event(tracking)]
