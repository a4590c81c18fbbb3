"""Appends to every machine that answers, through all mishaps, and remembers what was acknowledged. A second store would
acknowledge a version that the first one has given to another event, so that one of the two is missing in the end."""

import contextlib
import threading
import time
from collections import Counter
from typing import NamedTuple

from machines import Site, address_of
from support.node import wait_for
from support.resp import Client, Closed, Error

STREAMS = [f"order-{number}" for number in range(24)]
PORT = 9090
# A node that doesn't answer within this time is left for the next one.
PATIENCE_S = 2


class Receipt(NamedTuple):
    stream: str
    entry_id: bytes
    payload: bytes
    at: float  # when the reply came, in seconds since 1970


class Ledger:
    """`excused` is the span of time whose acknowledged events a restore may lack."""

    def __init__(self, site: Site, password: str) -> None:
        self.site, self.password, self.receipts, self.excused = site, password, [], (0.0, 0.0)
        self.stops = threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)

    def __enter__(self) -> "Ledger":
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stops.set()
        self.thread.join()

    def connect(self, name: str, **options: float) -> Client:
        client = Client(PORT, hello=None, host=address_of(name), **options)
        client.cmd("AUTH", self.password)
        return client

    def write(self) -> None:
        while not self.stops.wait(0.1):
            for name in list(self.site.machines):
                with contextlib.suppress(OSError, Closed), self.connect(name, timeout=PATIENCE_S) as client:
                    self.append_round(client)

    def append_round(self, client: Client) -> None:
        """Appends to each stream. An event that isn't acknowledged is the first of the next round."""
        for _ in STREAMS:
            number = len(self.receipts)
            stream, payload = STREAMS[number % len(STREAMS)], b"%d" % number
            reply = client.cmd("XADD", stream, "IDMP", "life", payload, "*", "event_name", "Paid", "payload", payload)
            if isinstance(reply, Error):
                return
            self.receipts.append(Receipt(stream, reply, payload, time.time()))

    def wait_progress(self) -> None:
        wanted = len(self.receipts) + 2 * len(STREAMS)
        wait_for("each stream gets further events", lambda: len(self.receipts) >= wanted, every=0.1)

    def compare(self, name: str) -> tuple[list[Receipt], list[Receipt], list[bytes]]:
        """Reads all streams there. Returns the events that are missing, those that are missing with an excuse, and the
        payloads that are stored twice."""
        receipts, stored = list(self.receipts), {}
        with self.connect(name) as client:
            client.ok("ECONSISTENCY", "linearizable")
            for stream in STREAMS:
                for entry_id, fields in client.ok("XRANGE", stream, "-", "+"):
                    stored[stream, entry_id] = fields[fields.index(b"payload") + 1]
        absent = [each for each in receipts if stored.get((each.stream, each.entry_id)) != each.payload]
        excused = [each for each in absent if self.excused[0] < each.at < self.excused[1]]
        doubled = [payload for payload, count in Counter(stored.values()).items() if count > 1]
        return [each for each in absent if each not in excused], excused, doubled
