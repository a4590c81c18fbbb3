"""Tells projections of erasures, as notifications from the server's deletion log.

That log is the stream `$deletions`. A record of type `Deleted` means that all of a stream's events were erased, and
`Erased` that some were. The record's type travels in the notification's state, from which the mapper reads it.

To erase events is to remove their content for good. A record's metadata lists the affected `streams`, of which only the
first is looked at. An aggregate's stream is called `aggregate-ID{APPLICATION}`."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any
from uuid import UUID

from eventsourcing.persistence import Mapper, Notification, StoredEvent

from .datastore import Datastore

ERASED_TOPIC = "eventsourcing_sierradb:Erased"


@dataclass(frozen=True)
class Erased:
    """Events of this aggregate were erased: all so far, or only some. A projection gets it only if its topics say so.

    An id that has the form of a UUID is given as a UUID, even if the aggregate had it as a string."""

    originator_id: UUID | str
    is_whole: bool
    originator_version: int = 0


def notification_of(datastore: Datastore, sequence: int, record: Sequence[bytes]) -> Notification | None:
    """Turns a record of the deletion log, given as its type and metadata, into a notification.

    `sequence` counts the events of the application's partition from 0, and notification ids count them from 1. Returns
    None unless the record erases events of one of this application's aggregates."""
    if record[0] not in (b"Erased", b"Deleted"):
        return None
    done = json.loads(record[1])["streams"][0]
    stream = done["stream"]
    if not stream.startswith("aggregate-") or stream != datastore.stream("aggregate", datastore.name_in(stream)):
        return None
    name = datastore.name_in(stream)
    try:
        originator_id: UUID | str = UUID(name) if str(UUID(name)) == name else name
    except ValueError:
        originator_id = name
    return Notification(originator_id, 0, ERASED_TOPIC, record[0], sequence + 1)


def with_erasures(mapper: Mapper[Any]) -> Mapper[Any]:
    """Makes the mapper decode erasures too. Unlike its own events, they are neither compressed nor encrypted."""
    usual = mapper.to_domain_event

    def to_domain_event(stored_event: StoredEvent) -> Any:
        if stored_event.topic != ERASED_TOPIC:
            return usual(stored_event)
        return Erased(stored_event.originator_id, is_whole=stored_event.state == b"Deleted")

    mapper.to_domain_event = to_domain_event  # type: ignore[method-assign]
    return mapper
