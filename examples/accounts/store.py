"""Customers and accounts in SierraDB: each is a stream of events. An account is made of them whenever a command needs
it."""

from __future__ import annotations

import json
import uuid
from collections.abc import Callable, Sequence
from dataclasses import asdict
from typing import Any

import redis
from account import EVENT_FORM, STATE_FORM, Account, Event, Refused, apply, as_today

SNAPSHOT_EVERY = 100
# SierraDB makes the partition key of a stream from its name with this; an event's id has 16 bits of the key.
STREAMS = uuid.UUID("219bd637-e279-53e9-9e2b-eabe5d9120cc")
KEY_BITS = 0xFFFF << 46


def connect(url: str) -> redis.Redis:
    """Payloads of other programs may be no text: they don't end this one."""
    return redis.Redis.from_url(url, protocol=2, decode_responses=True, encoding_errors="surrogateescape")


def event_id(stream: str, cause: str) -> str:
    """The same cause always gives the same id."""
    key = uuid.uuid5(STREAMS, stream)
    return str(uuid.UUID(int=uuid.uuid5(key, cause).int & ~KEY_BITS | key.int & KEY_BITS))


def append_once(db: redis.Redis, stream: str, name: str, data: dict[str, Any]) -> None:
    """The library may send it again after a lost reply."""
    db.execute_command("EAPPEND", stream, name, "PAYLOAD", json.dumps(data), "IDEMPOTENCY_KEY", uuid.uuid4().hex)


def version_of(entry_id: str) -> int:
    return int(entry_id.partition("-")[0])


def event_of(entry: dict[str, str]) -> Event:
    """An event as Redis's commands for streams return it."""
    form = json.loads(entry["metadata"] or "{}").get("form", 1)
    return as_today(entry["event_name"], json.loads(entry["payload"] or "{}"), form)


class Customers:
    """Personal data has streams of its own, so that it can be erased while the accounts stay."""

    def __init__(self, db: redis.Redis) -> None:
        self.db = db

    def register(self, stream: str, name: str) -> None:
        append_once(self.db, stream, "Registered", {"name": name})

    def find(self, owner: str) -> str | None:
        """The stream of this customer, or None for a mere name. What is appended through this node afterwards comes
        after the customer in `$all`."""
        stream = f"customer-{owner}"
        if self.db.exists(stream):
            return stream
        if owner.isdecimal():
            raise Refused(f"there is no {stream}")
        return None


class Accounts:
    def __init__(self, db: redis.Redis) -> None:
        self.db = db

    def load(self, stream: str) -> tuple[Account, int]:
        """The account, and the version of its next event; 0 if it has no events. Versions go on after DEL, so they are
        taken from the ids, not counted."""
        account, version = self.snapshot(stream)
        entries: Any = self.db.xrange(stream, min=str(max(version - 1, 0)))
        if entries and version_of(entries[0][0]) == version - 1:
            del entries[0]
        else:  # no snapshot, or its last event is gone: it is of an account that was deleted
            account, version = Account(), 0
        for entry_id, entry in entries:
            account, version = apply(account, event_of(entry)), version_of(entry_id) + 1
        if len(entries) >= SNAPSHOT_EVERY:
            state = {"form": STATE_FORM, "version": version, "account": asdict(account)}
            append_once(self.db, f"snapshot-{stream}", "Snapshot", state)
        return account, version

    def snapshot(self, stream: str) -> tuple[Account, int]:
        """A snapshot only saves time: without one, all events are read."""
        newest: Any = self.db.xrevrange(f"snapshot-{stream}", count=1)
        if newest:
            state = json.loads(newest[0][1]["payload"])
            if state["form"] == STATE_FORM:
                return Account(**state["account"]), state["version"]
        return Account(), 0

    def handle(self, stream: str, cause: str, command: Callable[[Account], Event]) -> None:
        """Carries out a command once, however often it is called with the same cause: the number of a payment, the id
        of a message. So whoever doesn't know whether it was done, after a lost connection for example, calls again."""
        self.handle_all([stream], cause, lambda account: [command(account)])

    def handle_all(self, streams: Sequence[str], cause: str, command: Callable[..., Sequence[Event]]) -> None:
        """The same for a command that takes several accounts, and returns one event for each. All are stored or none,
        and only if no account has changed since it was loaded."""
        if len(set(streams)) < len(streams):
            raise Refused("the accounts must differ")
        while True:
            accounts, versions = zip(*map(self.load, streams), strict=True)
            # Asked after `load`: if the events are stored only now, the appends below find them by their ids.
            if self.db.execute_command("EGET", event_id(streams[0], cause)):
                return
            appends = self.db.pipeline()  # MULTI ... EXEC
            for stream, version, event in zip(streams, versions, command(*accounts), strict=True):
                appends.execute_command(
                    "EAPPEND", stream, event.name, "EVENT_ID", event_id(stream, cause),
                    "PAYLOAD", json.dumps(event.data), "METADATA", json.dumps({"form": EVENT_FORM}),
                    "EXPECTED_VERSION", version - 1 if version else "empty")
            try:
                appends.execute()
                return
            except redis.ResponseError as error:
                if not str(error).startswith("WRONGVER"):
                    raise
                # Somebody else was faster: decide again.
