"""Tests the option CAUGHTUP of the subscriptions ESUB and EPSUB.

It requests exactly one push `caughtup`, the "notice". That must follow all events that were stored when the
subscription began, and later appends must not hold it up. WINDOW limits the events that may be pushed without an EACK,
but the notice takes no place in it. KINDS are the sources of a subscription; the last four are read in the global
order.

ESUB subscribes to streams or to a `$` key, and EPSUB to partitions. A pushed event is [message, subscription, cursor,
event], and EACK acknowledges up to a cursor. A push `position` says where to resume: a filtered subscription sends it
for skipped events, and one in the global order when it begins at LATEST. EPSEQ and EPOSITION return the last sequence
of a partition and the last position of the order. `{UUID}name` is a stream with an explicit partition key."""

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from shared.replies import is_refused
from shared.users import Users, digest
from support import ids
from support.cluster import three_nodes
from support.node import Node, Start, wait_for
from support.resp import Client, Error, as_dict

Words = tuple[object, ...]
KINDS = "stream", "partition", "all", "category", "type", "tag"
PARTITION = 7


class Source:
    """A new stream, and the subscriptions that get its events and no earlier ones."""

    def __init__(self, client: Client, name: str, partition: int = PARTITION) -> None:
        self.client, self.partition, self.name = client, partition, name.replace("-", "")
        self.stream = f"{{{ids.key_for_partition(partition)}}}{self.name}-1"
        last = client.ok("EPSEQ", partition)
        self.sequence = 0 if last is None else last + 1
        self.position = int(client.ok("EPOSITION")) + 1
        self.last: dict[str, Any] = {}

    def append(self, count: int, event_type: str = "") -> list[bytes]:
        """Appends events, and returns their ids."""
        command = "EAPPEND", self.stream, event_type or self.name, "TAGS", self.name
        replies = [as_dict(reply) for reply in self.client.pipeline([command] * count)]
        self.last = replies[-1] if replies else self.last
        return [reply["event_id"] for reply in replies]

    def words(self, kind: str) -> Words:
        if kind == "stream":
            return "ESUB", self.stream, "FROM", 0
        if kind == "partition":
            return "EPSUB", self.partition, "FROM", "MAP", f"{self.partition}={self.sequence}"
        prefix = {"category": "$ce-", "type": "$et-", "tag": "$tag-"}.get(kind)
        return "ESUB", prefix + self.name if prefix else "$all", "FROM", self.position


@pytest.fixture(scope="module")
def node(start: Start) -> Iterator[Node]:
    with start({"deletion.streams": "*"}) as made:
        yield made


@pytest.fixture(params=[2, 3], ids=["resp2", "resp3"])
def reader(node: Node, request: pytest.FixtureRequest) -> Iterator[Client]:
    with node.client(request.param) as client:
        yield client


@pytest.fixture
def source(client: Client, name: str) -> Source:
    return Source(client, name)


def subscribe(client: Client, *words: object) -> bytes:
    subscription: bytes = client.ok(*words)
    assert client.push()[:2] == [b"subscribe", subscription]
    return subscription


def until_caught_up(client: Client, subscription: bytes, ack: bool = False) -> list[Any]:
    """Returns the pushes that precede the notice."""
    pushes = []
    while (push := client.push())[0] != b"caughtup":
        pushes.append(push)
        if ack and push[0] == b"message":
            client.ok("EACK", subscription, push[2])
    assert push == [b"caughtup", subscription]
    return pushes


def event_ids(pushes: list[Any]) -> list[bytes]:
    return [as_dict(push[3])["event_id"] for push in pushes if push[0] == b"message"]


def next_events(client: Client, count: int) -> list[bytes]:
    """Returns the ids of the next events, and asserts that no notice comes before or directly after them."""
    pushes: list[Any] = []
    while len(event_ids(pushes)) < count:
        pushes.append(client.push())
    client.ok("EPOSITION")
    assert b"caughtup" not in [push[0] for push in pushes + client.pushes]
    return event_ids(pushes)


@pytest.mark.parametrize("count", [0, 30])
@pytest.mark.parametrize("kind", KINDS)
def test_one_notice_separates_stored_from_new_events(source: Source, reader: Client, kind: str, count: int) -> None:
    stored = source.append(count)
    subscription = subscribe(reader, *source.words(kind), "CAUGHTUP", "WINDOW", 7)
    new = source.append(3)
    assert event_ids(until_caught_up(reader, subscription, ack=True)) == stored
    assert next_events(reader, 3) == new
    new = source.append(3)
    assert next_events(reader, 3) == new


@pytest.mark.parametrize("kind", KINDS)
def test_no_notice_comes_without_the_word(source: Source, reader: Client, kind: str) -> None:
    stored = source.append(3)
    subscribe(reader, *source.words(kind))
    assert next_events(reader, 3) == stored
    new = source.append(1)
    assert next_events(reader, 1) == new


@pytest.mark.parametrize("kind", KINDS)
def test_from_latest_is_caught_up_at_once(source: Source, reader: Client, kind: str) -> None:
    source.append(3)
    subscription = subscribe(reader, *source.words(kind)[:3], "LATEST", "caughtup")
    new = source.append(2)
    before = until_caught_up(reader, subscription)
    assert [push[0] for push in before] == ([] if kind in {"stream", "partition"} else [b"position"])
    assert next_events(reader, 2) == new


@pytest.mark.parametrize("kind", ["stream", "partition", "all"])
def test_a_start_beyond_the_end_is_caught_up_at_once(source: Source, reader: Client, kind: str) -> None:
    source.append(3)
    start = source.position + 10**15 if kind == "all" else 10**9
    assert until_caught_up(reader, subscribe(reader, *source.words(kind)[:3], start, "CAUGHTUP")) == []


@pytest.mark.parametrize("kind", KINDS)
def test_the_notice_waits_for_events_but_not_for_the_window(source: Source, reader: Client, kind: str) -> None:
    stored = source.append(5)
    subscription = subscribe(reader, *source.words(kind), "WINDOW", 4, "CAUGHTUP")
    source.append(3)
    assert next_events(reader, 4) == stored[:4]
    reader.ok("EACK", subscription, 0)
    assert event_ids(until_caught_up(reader, subscription)) == stored[4:]


@pytest.mark.parametrize("kind", ["stream", "partition", "all", "category"])
def test_a_filter_tells_its_position_first_even_with_a_full_window(source: Source, reader: Client, kind: str) -> None:
    stored = source.append(2, "Wanted")
    source.append(50, "Skipped")
    field = {"stream": "stream_version", "partition": "partition_sequence"}.get(kind, "position")
    end = int(source.last[field]) + 1
    subscription = subscribe(reader, *source.words(kind), "CAUGHTUP", "WINDOW", 2, "EVENT", 1, "Wanted")
    new = source.append(1, "Wanted")
    pushes = until_caught_up(reader, subscription)
    assert event_ids(pushes) == stored
    assert (pushes[-1][0], int(pushes[-1][3])) == (b"position", end)
    reader.ok("EACK", subscription, 1)
    assert next_events(reader, 1) == new


def test_several_streams_get_one_notice(client: Client, reader: Client, names: Callable[[], str]) -> None:
    sources = [Source(client, names(), partition) for partition in range(9)]
    stored = [event for count, one in enumerate(sources) for event in one.append(count)]
    streams = [one.stream for one in sources]
    subscription = subscribe(reader, "ESUB", *streams, "FROM", 0, "CAUGHTUP", "WINDOW", 3)
    assert sorted(event_ids(until_caught_up(reader, subscription, ack=True))) == sorted(stored)
    new = sources[0].append(1)
    assert next_events(reader, 1) == new


@pytest.mark.parametrize("starts", ["{0}=0 {1}=2", "{1}=2 {0}=0", "{1}=2 DEFAULT 0", "{1}=2 {2}=0"])
def test_a_map_tells_streams_of_one_name_apart(client: Client, reader: Client, name: str, starts: str) -> None:
    keys = [ids.key_for_partition(partition) for partition in (1, 2)]
    for key in keys:
        client.pipeline([("EAPPEND", name, "E", "PARTITION_KEY", str(key))] * 3)
    streams = [f"{{{key}}}{name}" for key in keys]
    reader.ok("ESUB", *streams, "FROM", "MAP", *starts.format(*streams, name).split())
    for key in keys:
        client.ok("EAPPEND", name, "E", "PARTITION_KEY", str(key))
    got = sorted((event["partition_id"], event["stream_version"]) for _, _, event in reader.messages(6))
    assert got == [(1, 0), (1, 1), (1, 2), (1, 3), (2, 2), (2, 3)]


def test_a_map_may_leave_streams_at_their_end(client: Client, reader: Client, names: Callable[[], str]) -> None:
    named, other = Source(client, names()), Source(client, names())
    stored = named.append(4)
    other.append(4)
    subscription = subscribe(reader, "ESUB", named.stream, other.stream, "FROM", "MAP", f"{named.stream}=2", "CAUGHTUP")
    assert event_ids(until_caught_up(reader, subscription)) == stored[2:]


@pytest.mark.parametrize("kept", [0, 2])
def test_trimmed_events_are_not_waited_for(source: Source, reader: Client, kept: int) -> None:
    stored = source.append(5)
    source.client.ok("XTRIM", source.stream, "MAXLEN", kept)
    subscription = subscribe(reader, *source.words("stream"), "CAUGHTUP", "WINDOW", 2)
    assert event_ids(until_caught_up(reader, subscription)) == stored[5 - kept :]


def test_a_checkpoint_beyond_the_end_is_still_refused(reader: Client) -> None:
    assert "beyond the end of partition 3" in reader.cmd("EPSUB", 3, "FROM", "MAP", "3=999999", "CAUGHTUP").text


def test_before_from_the_word_is_a_stream_or_an_error(client: Client, reader: Client, name: str) -> None:
    subscribe(reader, "ESUB", name, "CAUGHTUP", "FROM", "LATEST")
    new = as_dict(client.ok("EAPPEND", "CAUGHTUP", "Made"))["event_id"]
    assert next_events(reader, 1) == [new]
    for words in ("EPSUB", "*"), ("ESUB", "$all"), ("ESUB", name, "WINDOW", 1):
        assert reader.cmd(*words, "CAUGHTUP", "FROM", 0).text == "INVALIDARG CAUGHTUP must come after FROM"
        assert "unexpected string 'CAUGHTUP'" in reader.cmd(*words, "FROM", 0, "CAUGHTUP", "CAUGHTUP").text


@pytest.mark.slow
@pytest.mark.parametrize("words", [("EPSUB", "*"), ("ESUB", "$all")], ids=["partitions", "all"])
def test_writers_do_not_delay_the_notice(start: Start, words: Words) -> None:
    """The writer is much faster than the subscriber, which therefore never reaches the live events."""
    node, done = start(), threading.Event()

    def write() -> None:
        with node.client() as writer:
            while not done.is_set():
                writer.pipeline(("EAPPEND", f"new-{number}", "New") for number in range(100))

    with node.client() as client, ThreadPoolExecutor(1) as pool:
        assert until_caught_up(client, empty := subscribe(client, *words, "FROM", 0, "CAUGHTUP")) == []
        client.ok("EUNSUB", empty)
        stored = {client.ok("EAPPEND", f"old-{number % 3}", "Old")["event_id"] for number in range(200)}
        subscription = subscribe(client, *words, "FROM", 0, "CAUGHTUP", "WINDOW", 1)
        writing = pool.submit(write)
        try:
            found = event_ids(until_caught_up(client, subscription, ack=True))
        finally:
            done.set()
        writing.result()
    assert stored <= set(found)
    assert len(found) <= 2 * len(stored)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["stream", "partition", "all"])
def test_the_notice_waits_for_room_in_the_output(node: Node, source: Source, kind: str) -> None:
    for _ in range(40):
        source.client.ok("EAPPEND", source.stream, "Large", "PAYLOAD", bytes(500_000))
    with Client(node.port, rcvbuf=4096) as slow:
        assert len(until_caught_up(slow, subscribe(slow, *source.words(kind), "CAUGHTUP"))) == 40


@pytest.mark.slow
def test_the_word_needs_no_permission_unless_it_is_a_stream(start: Start, tmp_path: Path) -> None:
    users = Users(start, tmp_path, f"user shop on {digest('the-password-of-shop')} ~order-* +@all\n")
    with users.client("shop", "the-password-of-shop") as client:
        for words in ("FROM", 0), ("FROM", "MAP", "order-1=0"):
            assert until_caught_up(client, subscribe(client, "ESUB", "order-1", *words, "CAUGHTUP")) == []
        until_caught_up(client, subscribe(client, "EPSUB", "*", "FROM", 0, "CAUGHTUP", "MATCH", "order-*"))
        assert is_refused(client.cmd("ESUB", "order-1", "CAUGHTUP", "FROM", 0))
        for words in ("ESUB", "cart-1"), ("ESUB", "$all"), ("EPSUB", "*"):
            assert is_refused(client.cmd(*words, "FROM", 0, "CAUGHTUP"))


@pytest.mark.slow
def test_a_follower_waits_for_what_was_acknowledged(tmp_path: Path, next_port: Callable[[], int]) -> None:
    """A follower learns of a commit later than the client does, but the notice must still cover that commit."""
    with three_nodes(tmp_path, next_port) as cluster:
        cluster.start()
        leader = cluster.leaders(0)[1]
        follower = cluster.nodes[(leader + 1) % 3]
        with cluster.nodes[leader].client() as remote, follower.client() as local:
            wait_for("positions are on", lambda: not isinstance(remote.cmd("EPOSITION"), Error))
            for number, kind in enumerate(KINDS * 6):
                writer, level = (local, "NODE") if number // len(KINDS) % 2 else (remote, "LINEARIZABLE")
                with follower.client() as reader:
                    reader.ok("ECONSISTENCY", level)
                    source = Source(writer, f"fresh{number}", 1)
                    stored = source.append(2) + source.append(1)
                    subscription = subscribe(reader, *source.words(kind), "CAUGHTUP")
                    new = source.append(1)
                    assert event_ids(until_caught_up(reader, subscription)) == stored, (kind, level)
                    assert next_events(reader, 1) == new
