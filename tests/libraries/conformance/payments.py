"""Three releases of a service, for Python's driver. clients/SCENARIOS.md describes them."""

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
        def decide(view):
            before[:] = [view.fold(stream, 0, self.codec.evolver(add), Snapshots(int, 5, "cents 1"))]
            return self.codec.encode(stream, Paid(cents, "tea") if self.release else Payment(cents // 100))

        before = []
        self.db.decide(decide)
        return before[0]

    def tally(self, key, prefix):
        events = [item for batch in self.db.project(key, follow=False, erasures=False) for item in batch.items
                  if prefix in item.stream]
        for event in events:
            self.codec.decode(event, Snapshot)
        return sum(add(0, paid) for event in events if (paid := self.codec.decode(event, Payment, Paid)))

    def store_incomplete(self, stream, how):
        event, metadata = (Wrapped(Gift(1, "", "ann")), None) if how == "field" else \
            (Snapshot(""), {"schema_version": 7})
        self.db.append(self.codec.encode(stream, event, metadata=metadata))
