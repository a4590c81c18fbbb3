"""Implements three releases of a payment service, with which Python's driver tests changes of an event's schema.

Release 0 knows only `Payment`, in euros. Release 1 renames that to `Paid`, in cents, and reads both, but still writes
the old form, so that it can run beside release 0. Release 2 writes the new form. The other libraries' drivers have the
same service (clients/SCENARIOS.md)."""

from dataclasses import dataclass

from sierradb import Codec, Snapshots


@dataclass
class Payment:
    euros: int = 0


@dataclass
class Paid:
    cents: int = 0
    note: str = ""


@dataclass
class Snapshot:
    """A type of the application's own, with the name of the library's."""

    photo: str


@dataclass
class Gift(Paid):
    giver: str = ""


@dataclass
class Wrapped:
    amount: Paid


def codec_of(release):
    """Returns the release's codec, which stores these classes as JSON. An upcaster converts a schema version to the
    next one, `alias` reads an older type's name, and `writes` chooses the version that is stored. A strict codec
    refuses an event with a field that looks renamed."""
    if release == 0:
        return Codec(Payment, Snapshot, Wrapped, strict=True)
    codec = Codec(Paid, Snapshot, Wrapped, strict=True)
    codec.upcaster(Paid, 1)(lambda old: {"cents": 100 * old["euros"], "note": old.get("note", "")})
    codec.alias(Paid, "Payment")
    if release == 1:
        codec.writes(Paid, 1, lambda new: {"euros": new["cents"] // 100, "note": new["note"]}, name="Payment")
    else:
        codec.writes(Paid, 2)
    return codec


def add(total, event):
    return total + (100 * event.euros if isinstance(event, Payment) else event.cents)


class Payments:
    def __init__(self, db, release):
        self.db, self.release, self.codec = db, release, codec_of(release)

    def pay(self, stream, cents):
        """Appends a payment, and returns the stream's total in cents before it."""
        def decide(view):
            # The fold keeps a snapshot each 5 events, with the schema "cents 1".
            before[:] = [view.fold(stream, 0, self.codec.evolver(add), Snapshots(int, 5, "cents 1"))]
            return self.codec.encode(stream, Paid(cents, "tea") if self.release else Payment(cents // 100))

        before = []
        self.db.decide(decide)
        return before[0]

    def tally(self, key, prefix):
        """Returns the cents paid in those streams of `key` whose names contain `prefix`."""
        events = [item for batch in self.db.project(key, follow=False, erasures=False) for item in batch.items
                  if prefix in item.stream]
        for event in events:
            self.codec.decode(event, Snapshot)
        return sum(add(0, paid) for event in events if (paid := self.codec.decode(event, Payment, Paid)))

    def store_incomplete(self, stream, how):
        """Tries to append an event that wouldn't read back as it was given, which the codec must refuse."""
        event, metadata = (Wrapped(Gift(1, "", "ann")), None) if how == "field" else \
            (Snapshot(""), {"schema_version": 7})
        self.db.append(self.codec.encode(stream, event, metadata=metadata))
