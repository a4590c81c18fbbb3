"""Generates the test data of make_directories.py: entries of all kinds that an event store has to keep.

Each item is a unit: the list of commands that are stored together. A token is an event id or an idempotency key.

The commands are `EAPPEND stream type OPTIONS`, and `EMAPPEND key` with several such events under one partition key.
That key chooses a stream's partition. By default it is derived from the stream's name, or from the part in braces. An
event's id must have its key's partition bits, which `ids.event_id` sees to."""

import hashlib
import itertools
import json
from collections.abc import Iterator

from support import ids

Command = list[str | bytes]
TOKENS = ("EVENT_ID", "IDEMPOTENCY_KEY", "IDMP")


def noise(name: str, size: int) -> bytes:
    """Bytes that can't be compressed, always the same."""
    return hashlib.shake_128(name.encode()).digest(size)


def is_repeatable(unit: list[Command]) -> bool:
    """Tells whether the unit is stored only once if it is sent again."""
    return all(any(token in command for token in TOKENS) for command in unit if len(command) > 1)


def entries() -> Iterator[list[Command]]:
    """Yields all units, each a single command or the commands of a transaction."""
    yield from (*events(), *tokens(), *redis_entries(), *transactions())


def events() -> Iterator[list[Command]]:
    order = json.dumps({"item": "tea", "qty": 2, "price": 12.50, "id": 9007199254740993})
    yield [["EAPPEND", "order-17", "OrderPlaced", "EXPECTED_VERSION", "empty", "PAYLOAD", order, "METADATA", "by: ann"]]
    yield [["EAPPEND", "order-17", "OrderPaid", "EXPECTED_VERSION", "0"]]
    yield [["EAPPEND", "order-17", "", "METADATA", "only metadata, and an event without a name"]]
    yield [["EAPPEND", "bytes", "Every", "PAYLOAD", bytes(range(256)), "METADATA", bytes(range(255, -1, -1))]]
    yield [["EAPPEND", "bytes", "Lines", "PAYLOAD", "\r\n\0\r\n$-1\r\n"]]
    yield [["EAPPEND", "n" * 64, "N" * 255, "PAYLOAD", "the longest names"]]
    yield [["EAPPEND", "größe-名前-🔑", "Überweisung-支払い", "PAYLOAD", "naïve café"]]
    yield [["EAPPEND", "a b'c\"d$(e)\\f\n[g]*", "$(name) `of` 'event'", "PAYLOAD", "names are text"]]
    # Timestamps are Unix milliseconds. The last one is the highest whose nanoseconds fit 64 bits.
    for time in "0", "1", "1356998400000", "4102444800000", "18446744073709":
        yield [["EAPPEND", "times", "At", "TIMESTAMP", time, "PAYLOAD", time]]
    yield [["EAPPEND", "large", "Compressed", "PAYLOAD", order * 2000, "METADATA", "metadata " * 500]]
    yield [["EAPPEND", "large", "Incompressible", "PAYLOAD", noise("payload", 1000)]]
    yield [["EAPPEND", "large", "OnlyMetadata", "METADATA", order * 100]]
    for partition in 0, 7, 31:
        key = str(ids.key_for_partition(partition, salt=3))
        for name in "First", "Second":
            yield [["EAPPEND", "same-name", name, "PARTITION_KEY", key, "PAYLOAD", f"of partition {partition}"]]
    yield [["EAPPEND", "invoice-{order-17}", "InvoiceSent", "PAYLOAD", "the key of what stands in braces"]]


def tokens() -> Iterator[list[Command]]:
    """Appends that are recognised when they are sent again."""
    key = str(ids.default_key("account-5"))
    yield [
        [
            "EAPPEND",
            "account-5",
            "Opened",
            "EVENT_ID",
            str(ids.event_id(key, 0x1234567890ABCDEF)),
            "EXPECTED_VERSION",
            "empty",
        ]
    ]
    yield [
        ["EAPPEND", "account-5", "Paid", "IDEMPOTENCY_KEY", "payment 4711", "EXPECTED_VERSION", "0", "PAYLOAD", "12.50"]
    ]
    yield [
        [
            "EAPPEND",
            "account-5",
            "Paid",
            "IDEMPOTENCY_KEY",
            b"\0\xff" * 127,
            "TIMESTAMP",
            "1356998400000",
            "PAYLOAD",
            "0.01",
        ]
    ]
    yield [["XADD", "account-5", "IDMP", "shop", "payment 4712", "*", "event_name", "Paid", "payload", "13.50"]]
    yield [["XADD", "account-5", "IDMP", "shop", "note 1", "4-1", "own", "field"]]
    own = str(ids.key_for_partition(12, salt=9))
    yield [
        [
            "EMAPPEND",
            own,
            "from",
            "Sent",
            "IDEMPOTENCY_KEY",
            "transfer 1",
            "PAYLOAD",
            "5",
            "to",
            "Received",
            "IDEMPOTENCY_KEY",
            "transfer 1",
            "PAYLOAD",
            "5",
            "EXPECTED_VERSION",
            "empty",
            "to",
            "Booked",
            "EVENT_ID",
            str(ids.event_id(own, 77, 2)),
        ]
    ]


def redis_entries() -> Iterator[list[Command]]:
    yield [["XADD", "sensor-1", "*", "temperature", "21.5", "humidity", "40"]]
    yield [["XADD", "sensor-1", "1-1", "twice", "1", "twice", "2", "", "", b"\0\xff", b"\r\n\x80"]]
    yield [["XADD", "sensor-1", "NOMKSTREAM", "*", "large", "x" * 5000]]
    yield [
        [
            "XADD",
            "order-18",
            "0-1",
            "event_name",
            "OrderPlaced",
            "payload",
            "tea",
            "metadata",
            "m",
            "timestamp",
            "1356998400001",
        ]
    ]


def transactions() -> Iterator[list[Command]]:
    own = str(ids.key_for_partition(5, salt=4))
    yield [
        [
            "EMAPPEND",
            own,
            "stock",
            "Taken",
            "EXPECTED_VERSION",
            "empty",
            "PAYLOAD",
            "1",
            "cart",
            "Filled",
            "METADATA",
            "of one transaction",
            "stock",
            "Taken",
            "PAYLOAD",
            "2",
            "TIMESTAMP",
            "5",
        ]
    ]
    yield [
        ["MULTI"],
        ["XADD", "cart-9", "*", "event_name", "CheckedOut"],
        ["XADD", "order-{cart-9}", "0-1", "own", "fields"],
        ["EAPPEND", "cart-9", "Closed", "PAYLOAD", noise("transaction", 200)],
        ["EXEC"],
    ]
    many: Command = ["EMAPPEND", own]
    for number in range(100):
        many += [f"many-{number % 7}", f"Event{number}", "PAYLOAD", str(number)]
    yield [many]


def filling(partition_key: str, size: int) -> Iterator[list[Command]]:
    """Yields without end events that fill uncompressed segments, with small ones between them."""
    for number in itertools.count():
        yield [
            [
                "EAPPEND",
                f"log-{number % 5}",
                f"Filled{number % 3}",
                "PARTITION_KEY",
                partition_key,
                "PAYLOAD",
                f"{number:06}" + "." * size,
            ]
        ]
        yield [["EAPPEND", f"once-{number}", "Began", "IDEMPOTENCY_KEY", f"token {number}", "PAYLOAD", str(number)]]
