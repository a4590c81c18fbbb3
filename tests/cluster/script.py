"""One careful client for the fault tests: pipelined appends with own ids, each retried until it is acknowledged."""

import random
import time
from collections.abc import Iterable

from checker import Checker
from history import acknowledged, crc, event_name, final_lines, now, refused
from support import ids, resp
from support.node import Node
from support.resp import Error
from support.timing import DEADLINE_S


def scan_all(node: Node, partitions: Iterable[int]) -> dict[int, list[resp.Map]]:
    """Returns all events of these partitions, as EPSCAN returns them."""
    found: dict[int, list[resp.Map]] = {p: [] for p in partitions}
    with node.client() as client:
        for p, events in found.items():
            more = True
            while more:
                reply = client.ok("EPSCAN", p, len(events), "+", "COUNT", 5000)
                events += reply["events"]
                more = reply["has_more"]
    return found


def problems(scripts: list["Script"], events: dict[int, list[resp.Map]]) -> list[tuple[str, str]]:
    """Returns the checker's verdict on what the scripts were told, and the events that `scan_all` has returned."""
    return Checker().check([line for script in scripts for line in script.lines] + final_lines("scan", events))


class Script:
    """Appends to a few streams of one partition. `lines` is its history (history.py), and `payloads` has the payload
    of each event that it has made, by its id."""

    def __init__(self, node, partition=0, partitions=32, seed=0, payload_max=1200):
        self.node, self.partition = node, partition
        self.key = ids.key_for_partition(partition, partitions, salt=77)
        self.rng = random.Random(seed)
        self.payload_max = payload_max
        self.versions = {}
        self.counter = 0
        self.lines = []
        self.payloads = {}
        self.refusals = []  # texts of WRITEERR and the like, where those are allowed

    def make(self):
        """Returns a new append: what the lines of all its tries have in common, and its request."""
        streams = self.rng.choice([["a"], ["b"], ["a", "b"], ["a", "c", "a"]])
        group, events, parts = f"p{self.partition}-{self.counter}", [], []
        for index, stream in enumerate(streams):
            self.counter += 1
            version = self.versions.get(stream, -1)
            self.versions[stream] = version + 1
            name, expected = event_name(group, index), "empty" if version < 0 else version
            event_id = str(ids.event_id(self.key, self.counter))
            payload = self.payloads[event_id] = self.rng.randbytes(self.rng.randrange(self.payload_max))
            events.append([stream, expected, event_id, crc(stream.encode(), name.encode(), payload)])
            parts += [stream, name, "EVENT_ID", event_id, "EXPECTED_VERSION", expected, "PAYLOAD", payload]
        request = resp.encode("EAPPEND", *parts, "PARTITION_KEY", self.key) if len(streams) == 1 else \
            resp.encode("EMAPPEND", self.key, *parts)
        return {"op": "append", "group": group, "p": self.partition, "key": str(self.key), "events": events}, request

    def acked(self):
        return [line for line in self.lines if line["result"] == "ok"]

    def run(self, client, count, chunk=8, allow=(), deadline_s=DEADLINE_S, once_sent=None):
        """`count` appends, all acknowledged in the end. An error is raised unless its code is in `allow`; then that
        append and those behind it are sent again. once_sent is called when the first ones are on their way. Returns
        the seconds of the longest wait for one chunk."""
        worst = 0.0
        for at in range(0, count, chunk):
            batch = [self.make() for _ in range(min(chunk, count - at))]
            begin = time.monotonic()
            while batch:
                batch = self.attempt(client, batch, allow, once_sent)
                once_sent = None
                if batch and time.monotonic() - begin > deadline_s:
                    raise TimeoutError(f"refused for {deadline_s} s: {self.refusals[-1]}")
                if batch:
                    time.sleep(0.01)  # between attempts
            worst = max(worst, time.monotonic() - begin)
        return worst

    def attempt(self, client, batch, allow, once_sent=None):
        """Sends the batch; returns what was refused."""
        call = now()
        client.send_raw(b"".join(request for _, request in batch))
        if once_sent is not None:
            once_sent()
        left = []
        for append, request in batch:
            reply = client.reply()
            self.lines.append(dict(append, conn=self.partition, n=len(self.lines), node=0, call=call, ret=now(),
                                   **(refused(reply.text) if isinstance(reply, Error) else acknowledged(reply))))
            if not isinstance(reply, Error):
                continue
            if reply.code in allow:
                self.refusals.append(reply.text)
            elif not (left and reply.code == "WRONGVER"):  # built upon one that was refused
                raise AssertionError(f"an error at the client: {reply.text}")
            left.append((append, request))
        return left
