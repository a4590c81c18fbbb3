"""A consumer group as tests and benchmarks use it: its commands, and their answers in one shape for both protocols."""

from typing import Any, NamedTuple
from urllib.parse import unquote_to_bytes

from .resp import Client, NullArray, as_dict

# The pseudo-consumer that holds a group's dead letters.
PARKED = "$parked"
Entry = tuple[str, dict[str, bytes]]  # its id, and its fields


class Held(NamedTuple):
    """A line of XPENDING, without the time."""

    id: str
    consumer: str
    deliveries: int


def entries(frames: list[Any]) -> list[Entry]:
    return [(id.decode(), as_dict(fields)) for id, fields in frames]


def entries_of(reply: Any) -> list[Entry]:
    """Returns the entries of all keys in a reply of XREADGROUP."""
    if reply is None or isinstance(reply, NullArray):
        return []
    return [entry for _, frames in reply for entry in entries(frames)]


def overview(client: Client) -> dict[tuple[bytes, bytes], dict[str, int]]:
    """Returns the numbers in `INFO groups`, by each group's key and name."""
    found = {}
    for line in client.ok("INFO", "groups").split(b"\r\n"):
        label, _, text = line.partition(b":")
        if label.removeprefix(b"group").isdigit():
            fields = dict(field.split(b"=") for field in text.split(b","))
            place = unquote_to_bytes(fields.pop(b"key")), unquote_to_bytes(fields.pop(b"name"))
            found[place] = {name.decode(): int(value) for name, value in fields.items() if value.isdigit()}
    return found


class Group:
    def __init__(self, client: Client, key: str, name: str = "g") -> None:
        self.client, self.key, self.name = client, key, name

    def create(self, start: object = "0", *options: object) -> "Group":
        self.client.ok("XGROUP", "CREATE", self.key, self.name, start, "MKSTREAM", *options)
        return self

    def config(self, *settings: object) -> dict[str, Any]:
        return as_dict(self.client.ok("XGROUP", "CONFIG", self.key, self.name, *settings))

    def figures(self) -> dict[str, int]:
        """Returns the numbers in the group's line of `INFO groups`."""
        return overview(self.client)[self.key.encode(), self.name.encode()]

    def ids(self, consumer: str = "ann", *options: object) -> list[str]:
        """Reads once, and returns the entries' ids."""
        return [id for id, _ in self.read(consumer, *options)]

    def claim(self, consumer: str, idle_ms: int, *options: object) -> list[tuple[str, int, int]]:
        """Reads once with CLAIM, and returns each entry's id, idle time and earlier deliveries."""
        reply = self.client.ok(*self.reading(consumer, "CLAIM", idle_ms, *options))
        keys = [] if reply is None or isinstance(reply, NullArray) else reply
        return [(id.decode(), idle, deliveries) for _, frames in keys for id, _, idle, deliveries in frames]

    def delay(self, ms: int, id: str, mode: str = "FAIL") -> int:
        """Gives a pending event back, to be delivered again after `ms`. `mode` is as for `nack`."""
        return self.client.ok("XNACK", self.key, self.name, mode, "IDS", 1, id, "DELAY", ms)

    def reading(self, consumer: str, *options: object, start: str = ">") -> tuple[object, ...]:
        """Returns the XREADGROUP command without sending it."""
        return "XREADGROUP", "GROUP", self.name, consumer, *options, "STREAMS", self.key, start

    def read(self, consumer: str, *options: object, start: str = ">") -> list[Entry]:
        return entries_of(self.client.ok(*self.reading(consumer, *options, start=start)))

    def read_all(self, consumer: str) -> list[Entry]:
        """Reads until a reply is empty, because one reply has only the events of one bucket (a shard)."""
        found: list[Entry] = []
        while more := self.read(consumer):
            found += more
        return found

    def drain(self) -> list[str]:
        """Reads and acknowledges until nothing more comes, and returns the ids."""
        found: list[str] = []
        while more := [id for id, _ in self.read("drain")]:
            self.ack(*more)
            found += more
        return found

    def ack(self, *ids: str) -> int:
        return self.client.ok("XACK", self.key, self.name, *ids)

    def nack(self, mode: str, *ids: str) -> int:
        """Gives pending events back. The mode FAIL counts the failed delivery, SILENT doesn't, and FATAL parks the
        events as dead letters."""
        return self.client.ok("XNACK", self.key, self.name, mode, "IDS", len(ids), *ids)

    def pending(self, *consumer: str) -> list[Held]:
        lines = self.client.ok("XPENDING", self.key, self.name, "-", "+", 100000, *consumer)
        return [Held(id.decode(), holder.decode(), deliveries) for id, holder, _, deliveries in lines]

    def info(self) -> dict[str, Any]:
        """Returns the group's line of XINFO GROUPS."""
        lines = map(as_dict, self.client.ok("XINFO", "GROUPS", self.key))
        return next(line for line in lines if line["name"] == self.name.encode())

    def consumers(self) -> dict[str, int]:
        """Returns the number of pending events of each consumer, by its name."""
        lines = map(as_dict, self.client.ok("XINFO", "CONSUMERS", self.key, self.name))
        return {line["name"].decode(): line["pending"] for line in lines}
