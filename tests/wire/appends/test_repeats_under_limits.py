"""Tests that the repeat of a stored append gets its first reply, although the node would refuse it as a new one.

Each test stores some requests, changes a setting, the clock or the disk, and sends them again. A *way* is one form of
an append with an id or idempotency key: a function from a stream and an event's options to a list of commands. The same
request for another stream must be refused as it always was, and store nothing."""

from collections.abc import Callable
from pathlib import Path

import pytest
from support import ids, resp
from support.clocks import Clocks
from support.disks import Disk
from support.node import Node, Start, wait_for
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow

Commands = list[tuple[object, ...]]
Way = Callable[[str, bytes], Commands]
YEAR_S = 365 * 24 * 3600


def eappend(stream: str, payload: bytes) -> tuple[object, ...]:
    return "EAPPEND", stream, "E", "IDEMPOTENCY_KEY", "k", "PAYLOAD", payload


def xadd(stream: str, *fields: object, options: tuple[object, ...] = ()) -> tuple[object, ...]:
    return "XADD", stream, "IDMP", "p", "k", *options, "*", *fields


def multi(*commands: tuple[object, ...]) -> Commands:
    return [("MULTI",), *commands, ("EXEC",)]


def spread(stream: str) -> list[str]:
    """Returns a stream in each bucket."""
    return [ids.stream_in_partition(stream, partition) for partition in range(4)]


WAYS: dict[str, Way] = {
    "eappend": lambda stream, data: [eappend(stream, data)],
    "eappend id": lambda stream, data: [
        ("EAPPEND", stream, "E", "EVENT_ID", ids.event_id(ids.default_key(stream), 7), "METADATA", data)],
    "emappend": lambda stream, data: [
        ("EMAPPEND", f"{{{stream}}}", *eappend(stream, b"")[1:], *eappend(f"b{{{stream}}}", data)[1:])],
    "multi eappend": lambda stream, data: multi(eappend(stream, data)),
    "multi eappend keys": lambda stream, data: multi(*(eappend(each, data) for each in spread(stream))),
    "xadd": lambda stream, data: [xadd(stream, "field", data)],
    "multi xadd keys": lambda stream, data: multi(*(xadd(each, "field", data) for each in spread(stream))),
    "ecommit": lambda stream, data: [
        ("ECOMMIT", "REQUEST", "r", "EXPECT", stream, "empty", "EVENT", stream, "E", data)],
    "ecommit command": lambda stream, data: [
        ("ECOMMIT", "REQUEST", "r", "COMMAND", stream, "c", "EVENT", stream, "E", data)],
    "ecommit keys": lambda stream, data: [
        ("ECOMMIT", "REQUEST", "r", "COMMAND", spread(stream)[2], "c",
         *(word for each in spread(stream) for word in ("EVENT", each, "E", data)))],
}


def check_repeats(node: Node, requests: Callable[[str], dict[str, Commands]], change: Callable[[], object],
                  refusal: str) -> None:
    """`requests` takes a prefix for its streams."""
    with node.client() as client:
        first = {way: client.pipeline(commands) for way, commands in requests("old").items()}
    assert not any(isinstance(reply, resp.Error) for replies in first.values() for reply in replies), first
    change()
    with node.client() as client:
        assert {way: client.pipeline(commands) for way, commands in requests("old").items()} == first
        ends = client.pipeline(("EPSEQ", partition) for partition in range(32))
        for way, commands in requests("new").items():
            reply = client.pipeline(commands)[-1]
            assert isinstance(reply, resp.Error) and refusal in reply.text, (way, reply)
        assert client.pipeline(("EPSEQ", partition) for partition in range(32)) == ends


def restart(node: Node, config: dict[str, object]) -> None:
    node.stop()
    node.config |= config
    node.start()


def all_ways(payload: bytes, only: str = "") -> Callable[[str], dict[str, Commands]]:
    return lambda prefix: {way: make(f"{prefix}-{way}", payload) for way, make in WAYS.items() if only in way}


@pytest.mark.parametrize(("config", "refusal"), [
    ({"append.max_event_bytes": 4096}, "(append.max_event_bytes)"),
    ({"append.max_event_bytes": 4096, "append.max_transaction_bytes": 4096}, "(append.max_event_bytes)"),
    ({"segment.size_bytes": "128KiB"}, "(append.max_event_bytes)"),
])
def test_lower_limits(start: Start, config: dict[str, object], refusal: str) -> None:
    node = start()
    check_repeats(node, all_ways(b"x" * 200_000), lambda: restart(node, config), refusal)


def test_a_lower_limit_for_transactions(start: Start) -> None:
    """Each event fits, and each bucket's share too."""
    node = start()
    config: dict[str, object] = {"append.max_event_bytes": 4096, "append.max_transaction_bytes": 4096}
    check_repeats(node, all_ways(b"x" * 2000, "keys"), lambda: restart(node, config), "(append.max_transaction_bytes)")


def test_queued_commands_count_with_their_overhead(start: Start) -> None:
    node = start()
    config: dict[str, object] = {"append.max_event_bytes": 1024, "append.max_transaction_bytes": 1024}
    check_repeats(node, lambda stream: {"pings": multi(eappend(stream, b""), *[("PING",)] * 50)},
                  lambda: restart(node, config), "MAXSIZE the transaction exceeds 1024 bytes")


def test_strict_versioning(start: Start) -> None:
    node = start()
    check_repeats(node, all_ways(b"x", "append"), lambda: restart(node, {"append.strict_versioning": True}),
                  "INVALIDARG EXPECTED_VERSION is missing")


def test_a_stream_that_may_no_longer_be_trimmed(start: Start) -> None:
    def requests(prefix: str) -> dict[str, Commands]:
        alone, *several = (xadd(stream, "a", "b", options=("MAXLEN", 1)) for stream in spread(prefix))
        return {"alone": [alone], "keys": multi(*several)}

    node = start({"deletion.streams": "*"})
    check_repeats(node, requests, lambda: restart(node, {"deletion.streams": "other"}), "none of deletion.streams")


def test_a_clock_that_goes_back(start: Start, tmp_path: Path) -> None:
    clocks = Clocks(tmp_path / "clocks")
    node = start(build=clocks.build)
    due = clocks.now_ms() + 10 * YEAR_S * 1000

    def requests(prefix: str) -> dict[str, Commands]:
        return {"xadd": [xadd(f"{prefix}-1", "event_name", "E", "due", due)],
                "ecommit": [("ECOMMIT", "REQUEST", "r", "EVENT", f"{prefix}-2", "E", "", "DUE", due)]}

    def go_back() -> None:
        node.stop()
        clocks.jump(-YEAR_S)
        node.start()

    check_repeats(node, requests, go_back, "at most 10 years ahead")


def test_a_full_disk(start: Start, tmp_path: Path) -> None:
    """A bucket in which a transaction only has a guard finds no duplicate, and can't store its lock."""
    disk = Disk(tmp_path / "disk")
    node = start({"segment.size_bytes": "128KiB", "segment.compression": False}, build=disk.build, prefix=disk.prefix)

    def requests(prefix: str) -> dict[str, Commands]:
        streams = spread(f"{prefix}-guarded")
        return all_ways(b"x" * 500)(prefix) | {
            f"guard {guarded}": [("ECOMMIT", "REQUEST", f"r{guarded}", "EXPECT", guarded, "empty",
                                  "EVENT", f"{prefix}-{index}", "E", b"x" * 500)]
            for index, guarded in enumerate(streams)}

    def fill() -> None:
        disk.fill(DEADLINE_S)
        with node.client() as client:
            for stream in spread("filler"):
                for size in 20_000, 1000, 0:
                    wait_for("the bucket is full", lambda append=("EAPPEND", stream, "E", "PAYLOAD", b"x" * size):
                             isinstance(client.cmd(*append), resp.Error), every=0)

    check_repeats(node, requests, fill, "WRITEERR")


def test_a_refusal_without_an_id_comes_at_once(start: Start) -> None:
    with start({"append.max_event_bytes": 1024}).client() as client:
        _, queued, end = client.pipeline(multi(("XADD", "a", "*", "field", b"x" * 2000)))
        assert (queued.code, end.code) == ("MAXSIZE", "EXECABORT")
        refusal = client.cmd("ECOMMIT", "REQUEST", "r", "EVENT", "a", "E", "", "EVENT", "a", "E", b"x" * 2000)
        assert refusal.text.startswith("MAXSIZE EVENT 1: metadata and payload of 2000 bytes")
