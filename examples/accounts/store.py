"""Stores the example bank's customers and accounts in SierraDB, each as a stream of events.

A command runs inside `decide`. Its accounts are folded from their events, starting at a snapshot if there is one. The
new events are stored only if those accounts haven't changed meanwhile; otherwise the command runs again. Each event's
metadata has its form, the schema version by which `as_today` converts it when it is read."""

from collections.abc import Callable, Sequence

import sierradb
from account import EVENT_FORM, STATE_FORM, Account, Event, Refused, apply, as_today
from sierradb import NewEvent

SNAPSHOT_EVERY = 100
SNAPSHOTS = sierradb.Snapshots(Account, every=SNAPSHOT_EVERY, schema=STATE_FORM)


def event_of(stored: sierradb.Event) -> Event:
    return as_today(stored.type, stored.data or {}, stored.meta.get("form", 1))


class Customers:
    """Personal data has streams of its own, so that it can be erased while the accounts stay."""

    def __init__(self, db: sierradb.Client) -> None:
        self.db = db

    def register(self, stream: str, name: str) -> None:
        self.db.append(NewEvent(stream, "Registered", {"name": name}))

    def find(self, owner: str) -> str | None:
        """Returns this customer's stream, or None for a mere name. Refuses a number that no customer has."""
        stream = f"customer-{owner}"
        if list(self.db.read(stream, limit=1)):
            return stream
        if owner.isdecimal():
            raise Refused(f"there is no {stream}")
        return None


class Accounts:
    def __init__(self, db: sierradb.Client) -> None:
        self.db = db

    def get(self, stream: str) -> Account:
        """Returns the account's state. `decide` may call the function several times, and the last result counts."""
        found: list[Account] = []
        self.db.decide(lambda view: found.append(self.load(view, stream)))
        return found[-1]

    def load(self, view: sierradb.View, stream: str) -> Account:
        return view.fold(stream, Account(), lambda account, stored: apply(account, event_of(stored)), SNAPSHOTS)

    def handle(self, stream: str, cause: str, command: Callable[[Account], Event]) -> None:
        """Carries out a command once, however often it is called with the same cause: the number of a payment, the id
        of a message. So whoever doesn't know whether it was done, after a crash for example, calls again."""
        self.handle_all([stream], cause, lambda account: [command(account)])

    def handle_all(self, streams: Sequence[str], cause: str, command: Callable[..., Sequence[Event]]) -> None:
        """Carries out a command once for its cause. It takes several accounts, and returns one event for each. All are
        stored or none, and only if no account has changed since it was loaded."""
        if len(set(streams)) < len(streams):
            raise Refused("the accounts must differ")

        def decide(view: sierradb.View) -> list[NewEvent]:
            events = command(*(self.load(view, stream) for stream in streams))
            return [NewEvent(stream, event.name, event.data, metadata={"form": EVENT_FORM})
                    for stream, event in zip(streams, events, strict=True)]

        # The server records the id in the stream `scope`, and stores nothing for a second command with it.
        self.db.decide(decide, command_id=cause, scope=streams[0])
