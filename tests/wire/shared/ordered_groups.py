"""A shorthand for tests of consumer groups that deliver the events of each stream in order. Tests name events by stream
and version, and pass and get them as one string: "a0 a1 b0". Orders translates those names to the group's ids."""

from support import ids
from support.groups import Group
from support.resp import Client, as_dict

from shared.transactions import exec_or_none

PARTITION = 5


class Orders:
    """Streams of one partition, and a group that follows them. Each event's payload is its name."""

    def __init__(self, client: Client, name: str, key: str = "$ce-{}") -> None:
        self.client, self.name = client, name
        self.group = Group(client, key.format(name), name).create("$")
        self.ids: dict[str, str] = {}

    def stream(self, event: str) -> str:
        return ids.stream_in_partition(f"{self.name}-{event[:-1]}", PARTITION)

    def add(self, events: str) -> None:
        replies = self.client.pipeline(("EAPPEND", self.stream(e), self.name, "PAYLOAD", e) for e in events.split())
        many = not self.group.key.startswith("$partition-")
        for event, reply in zip(events.split(), replies):
            sequence = as_dict(reply)["partition_sequence"]
            self.ids[event] = f"{PARTITION}-{sequence + 1}" if many else f"{sequence}-1"

    def read(self, consumer: str = "c", *options: object, start: str = ">") -> str:
        return " ".join(fields["payload"].decode() for _, fields in self.group.read(consumer, *options, start=start))

    def of(self, events: str) -> list[str]:
        return [self.ids[event] for event in events.split()]

    def named(self, found: list[bytes]) -> str:
        names = {id.encode(): event for event, id in self.ids.items()}
        return " ".join(names[id] for id in found)

    def ack(self, events: str) -> int:
        return self.group.ack(*self.of(events))

    def nack(self, mode: str, events: str) -> int:
        return self.group.nack(mode, *self.of(events))

    def claim(self, consumer: str, events: str, *options: str) -> str:
        found = self.client.ok("XCLAIM", self.group.key, self.name, consumer, 0, *self.of(events), *options)
        return self.named(found if options else [id for id, _ in found])

    def claim_all(self, consumer: str) -> str:
        return self.named(self.client.ok("XAUTOCLAIM", self.group.key, self.name, consumer, 0, 0, "JUSTID")[1])

    def pending(self, *consumer: str) -> list[tuple[str, str, int]]:
        return [(self.named([id.encode()]), *rest) for id, *rest in self.group.pending(*consumer)]

    def acknowledgement(self, events: str) -> tuple[str, ...]:
        return "XACK", self.group.key, self.name, *self.of(events)

    def result(self, event: str, *token: str) -> tuple[str, ...]:
        """Returns the append by which a worker records that it has handled the event."""
        return "XADD", f"invoice-{{{self.stream(event)}}}", *token, "*", "for", event

    def results(self, event: str) -> str:
        found = self.client.ok("XRANGE", self.result(event)[1], "-", "+")
        return " ".join(fields[1].decode() for _, fields in found)


def finish_orders(orders: Orders, events: str) -> object:
    """Appends the events' results and acknowledges them in one transaction. Returns None if that was aborted."""
    return exec_or_none(orders.client, *map(orders.result, events.split()), orders.acknowledgement(events))
