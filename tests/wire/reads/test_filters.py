"""Tests the filters MATCH (stream patterns) and EVENT (event types) of EPSCAN, EPSUB and ESUB.

A filtered reader must be able to resume after the events that were skipped. So a scan returns `next`, and a
subscription pushes its "position", at most once a second. Here that is the next sequence of the partition, or the next
version of the stream. The tests write to partition 7, which lies in bucket 3.

EPSCAN reads a partition, EPSUB subscribes to partitions, and ESUB to streams. EPSEQ returns a partition's last
sequence. A pushed event is [message, subscription, cursor, event], where the cursor counts the pushed events from 0.
WINDOW limits those that EACK hasn't acknowledged yet. A bucket is one log of the store, with its own process."""

import random
import threading
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from shared.users import Users, digest
from support import ids
from support.node import Node, wait_for
from support.resp import Client, Error, as_dict, event
from support.timing import DEADLINE_S


class Partition:
    """Appends to partition 7, and remembers each (stream, event type). `begin` and `end` bound their sequences."""

    key = str(ids.key_for_partition(7))

    def __init__(self, client: Client) -> None:
        last = client.cmd("EPSEQ", 7)
        self.begin = self.end = 0 if last is None else last + 1
        self.events: list[tuple[str, str]] = []

    def append(self, client: Client, *events: tuple[str, str]) -> None:
        commands = [("EAPPEND", stream, name, "PARTITION_KEY", self.key) for stream, name in events]
        for reply in client.pipeline(commands):
            assert not isinstance(reply, Error), reply
            assert as_dict(reply)["partition_sequence"] == self.end
            self.end += 1
        self.events += events

    def wanted(self, *names: str, prefix: str = "") -> list[int]:
        return [self.begin + i for i, (stream, name) in enumerate(self.events)
                if stream.startswith(prefix) and (not names or name in names)]


def scan(client: Client, *args: object) -> tuple[bool, int | None, list[int]]:
    """Scans partition 7. Returns has_more, next, and the events' sequences."""
    reply = as_dict(client.ok("EPSCAN", 7, *args))
    assert list(reply) == ["has_more", "next", "events"]
    return bool(reply["has_more"]), reply["next"], [as_dict(event)["partition_sequence"] for event in reply["events"]]


@pytest.fixture
def partition(client: Client) -> Partition:
    return Partition(client)


@pytest.fixture
def shop(client: Client, partition: Partition) -> Partition:
    """300 events of carts and orders."""
    names = ["ItemAdded", "Paid", "ItemRemoved", "Seen", "Paid"]
    partition.append(client, *[(f"{'cart' if i % 3 else 'order'}-{i % 7}", names[i % 5]) for i in range(300)])
    return partition


@pytest.mark.parametrize("protocol", [2, 3])
def test_a_scan_answers_what_passes(node: Node, shop: Partition, protocol: int) -> None:
    begin, end = shop.begin, shop.end
    with node.client(protocol) as client:
        assert scan(client, begin, "+", "COUNT", 1000, "MATCH", "cart-*") == (False, end, shop.wanted(prefix="cart"))
        assert scan(client, begin, "+", "COUNT", 1000, "EVENT", 1, "Paid") == (False, end, shop.wanted("Paid"))
        assert scan(client, begin, "+", "COUNT", 1000, "EVENT", 2, "Paid", "ItemAdded", "MATCH", "cart-*") == (
            False, end, shop.wanted("Paid", "ItemAdded", prefix="cart"))
        assert scan(client, begin, "+", "MATCH", "cart-[1-2]", "MATCH", "order-*", "COUNT", 1000)[2] == [
            begin + i for i, (stream, _) in enumerate(shop.events) if stream[:5] == "order" or stream[5:] in ("1", "2")]
        assert scan(client, begin, "+", "MATCH", "nothing") == (False, end, [])
        assert scan(client, begin, begin + 9, "EVENT", 1, "Nothing") == (False, begin + 10, [])
        assert scan(client, begin + 5, begin + 4, "MATCH", "cart-*") == (False, begin + 5, [])
        assert scan(client, end + 5, "+", "MATCH", "cart-*") == (False, end + 5, [])


def test_fields_and_filters(client: Client, shop: Partition) -> None:
    """MATCH works even if FIELDS leaves out the stream's name. Every third event of `shop` is an order's, so events 0
    and 3 pass."""
    reply = as_dict(client.ok("EPSCAN", 7, shop.begin, "+", "MATCH", "order-*", "COUNT", 2, "FIELDS", 1, "event_name"))
    assert reply["events"] == [[b"ItemAdded"], [b"Seen"]]
    assert reply["next"] == shop.begin + 4 and reply["has_more"]


def test_pages_go_on_from_next(client: Client, shop: Partition) -> None:
    found, at, more = [], shop.begin, True
    while more:
        more, at, page = scan(client, at, "+", "COUNT", 7, "EVENT", 1, "Paid")
        assert len(page) == 7 or not more
        found += page
    assert found == shop.wanted("Paid") and at == shop.end
    found, at, more = [], "+", True
    while more:
        more, at, page = scan(client, at, "-", "COUNT", 7, "EVENT", 1, "Paid")
        found += page
    assert found[:len(shop.wanted("Paid"))] == shop.wanted("Paid")[::-1] and at is None


def test_backwards(client: Client, shop: Partition) -> None:
    more, at, page = scan(client, "+", "-", "COUNT", 5, "MATCH", "cart-*")
    carts = shop.wanted(prefix="cart")
    assert page == carts[:-6:-1] and more and at == page[-1] - 1
    assert scan(client, at, "-", "COUNT", 3, "MATCH", "cart-*")[2] == carts[-6:-9:-1]


def test_count_0_asks_whether_one_passes(client: Client, shop: Partition) -> None:
    more, at, page = scan(client, shop.begin, "+", "COUNT", 0, "EVENT", 1, "Seen")
    assert more and page == [] and scan(client, at, "+", "COUNT", 1, "EVENT", 1, "Seen")[2] == [shop.begin + 3]
    assert scan(client, shop.begin, "+", "COUNT", 0, "EVENT", 1, "Nothing") == (False, shop.end, [])


def test_a_blocked_scan_waits_for_one_that_passes(node: Node, client: Client, partition: Partition) -> None:
    with node.client() as reader:
        begin = partition.begin
        reader.send("EPSCAN", 7, begin, "+", "BLOCK", 0, "MATCH", "cart-*")
        partition.append(client, *[("order-1", "Paid")] * 5)
        assert reader.silent(0.2)
        partition.append(client, ("cart-1", "ItemAdded"))
        reply = as_dict(reader.reply())
        assert [as_dict(event)["partition_sequence"] for event in reply["events"]] == [begin + 5]
        assert reply["next"] == begin + 6 and not reply["has_more"]

        def position_at_the_end_of_the_wait() -> bool:
            """Returns False if the appends may have come too late for this try."""
            started = time.monotonic()
            reader.send("EPSCAN", 7, partition.end, "+", "BLOCK", 500, "EVENT", 1, "ItemAdded")
            partition.append(client, *[("order-1", "Paid")] * 5)
            in_time = time.monotonic() - started < 0.25
            reply = as_dict(reader.reply())
            assert reply["events"] == [] and (reply["next"] == partition.end or not in_time)
            return reply["next"] == partition.end

        wait_for("a position that has moved on without an event", position_at_the_end_of_the_wait)
        # A range that is already full of other events can't get a match any more, so the scan doesn't block.
        assert scan(reader, begin, begin + 4, "BLOCK", 0, "MATCH", "cart-*") == (False, begin + 5, [])


def test_in_a_transaction(client: Client, shop: Partition) -> None:
    client.ok("MULTI")
    client.ok("EPSCAN", 7, shop.begin, "+", "COUNT", 2, "BLOCK", 0, "EVENT", 1, "Paid")
    client.ok("EPSCAN", 7, shop.begin, "+", "BLOCK", 0, "EVENT", 1, "Nothing")
    first, second = client.ok("EXEC")
    assert [as_dict(event)["partition_sequence"] for event in as_dict(first)["events"]] == shop.wanted("Paid")[:2]
    assert as_dict(second)["events"] == [] and as_dict(second)["next"] == shop.end


ERRORS = [
    (("MATCH",), "unexpected end of input: expected a pattern for names of streams, such as cart-*"),
    (("MATCH", ""), "MATCH pattern must be between 1 and 256 bytes in length, but got 0"),
    (("MATCH", "x" * 257), "MATCH pattern must be between 1 and 256 bytes in length, but got 257"),
    (("MATCH", "a*") * 101, "MATCH is given too often: expected at most 100 patterns"),
    (("EVENT",), "unexpected end of input: expected number of event names"),
    (("EVENT", "Paid"), "unexpected string 'Paid': expected number of event names"),
    (("EVENT", 0), "EVENT 0: expected 1 to 100 names"),
    (("EVENT", 101, *["Paid"] * 101), "EVENT 101: expected 1 to 100 names"),
    (("EVENT", 2, "Paid"), "unexpected end of input: expected event name"),
    (("EVENT", 1, "x" * 256), "event name must be at most 255 bytes in length, but got 256"),
    (("EVENT", 1, "Paid", "EVENT", 1, "Seen"), "event names already specified"),
]


@pytest.mark.parametrize(("options", "text"), ERRORS)
@pytest.mark.parametrize("command", [("EPSCAN", 7, "-", "+"), ("EPSUB", "*"), ("ESUB", "cart-1")])
def test_wrong_filters(client: Client, command: tuple[object, ...], options: tuple[object, ...], text: str) -> None:
    reply = client.cmd(*command, *options)
    assert isinstance(reply, Error) and reply.text == "INVALIDARG " + text


def test_the_largest_filter(client: Client, shop: Partition) -> None:
    patterns = [word for i in range(100) for word in ("MATCH", f"{i:0254d}-*")]
    names = [f"{i:0255d}" for i in range(99)]
    assert scan(client, shop.begin, "+", *patterns, "EVENT", 100, *names, "Paid") == (False, shop.end, [])


@pytest.mark.slow
def test_much_is_passed_over(start: Callable[..., Node]) -> None:
    """The scan skips more events than one request to the bucket may examine."""
    node = start({"segment.size_bytes": 1 << 20})
    with node.client() as client:
        partition = Partition(client)
        partition.append(client, *[("order-1", "Paid")] * 20000, ("cart-1", "ItemAdded"))
        assert scan(client, 0, "+", "MATCH", "cart-*") == (False, 20001, [20000])
        assert scan(client, "+", "-", "EVENT", 1, "Nothing") == (False, None, [])


class Follower:
    """A subscriber of partition 7. `at` is the sequence from which it would resume, and `got` has those received."""

    def __init__(self, client: Client, partition: Partition, *options: object, at: int | None = None) -> None:
        self.client, self.at = client, partition.begin if at is None else at
        self.got: list[int] = []
        self.positions = 0
        self.id = client.ok("EPSUB", 7, "FROM", self.at, *options).decode()

    def read(self, timeout: float = DEADLINE_S) -> None:
        push = self.client.push(timeout)
        if push[0] == b"position":
            assert push[1].decode() == self.id and push[2] == 7 and push[3] > self.at, (push, self.at)
            self.at = push[3]
            self.positions += 1
        elif push[0] == b"message":
            sequence = event(push[3])["partition_sequence"]
            assert sequence >= self.at and push[2] == len(self.got)
            self.at = sequence + 1
            self.got.append(sequence)
            self.client.send("EACK", self.id, push[2])
            assert self.client.reply() == b"OK"

    def read_to(self, end: int) -> None:
        while self.at < end:
            self.read()


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [2, 3])
def test_a_subscriber_gets_what_passes_and_its_position(node: Node, shop: Partition, protocol: int) -> None:
    """The subscriber gets stored events first, and then live ones."""
    with node.client(protocol) as reader, node.client() as writer:
        started = time.monotonic()
        follower = Follower(reader, shop, "MATCH", "cart-*", "EVENT", 2, "Paid", "ItemAdded", "WINDOW", 10)
        follower.read_to(shop.end)
        shop.append(writer, *[("order-1", "Paid"), ("cart-1", "Paid"), ("cart-1", "Seen")] * 100)
        follower.read_to(shop.end)
        assert follower.got == shop.wanted("Paid", "ItemAdded", prefix="cart")
        assert 1 <= follower.positions <= 1 + time.monotonic() - started
        assert reader.silent(1.2)  # without new events, no position is pushed


def test_without_a_filter_there_are_no_positions(client: Client, shop: Partition) -> None:
    follower = Follower(client, shop)
    follower.read_to(shop.end)
    assert follower.positions == 0 and len(follower.got) == 300 and client.silent(1.2)


def test_positions_of_streams(client: Client, name: str) -> None:
    """A stream's position is a version, as FROM MAP takes it."""
    for event_name in ["Placed", "Paid", "Seen", "Seen"]:
        client.ok("EAPPEND", name, event_name)
    subscription = client.ok("ESUB", name, "FROM", 0, "EVENT", 1, "Paid").decode()
    assert client.messages(1)[0][2]["stream_version"] == 1
    assert client.push() == [b"position", subscription.encode(), name.encode(), 4]
    client.ok("EUNSUB", subscription)
    subscription = client.ok("ESUB", name, "FROM", "MAP", f"{name}=4", "EVENT", 1, "Paid").decode()
    client.ok("EAPPEND", name, "Seen")
    client.ok("EAPPEND", name, "Paid")
    assert client.messages(1)[0][2]["stream_version"] == 5


# --- Rights ---

PASSWORD = "a password"
USERS = f"""
user shop on {digest(PASSWORD)} ~cart-* %R~order-* %W~log-* +@all
user all on {digest(PASSWORD)} ~* +@all
user seventh on {digest(PASSWORD)} ~$partition-7 +@all
"""
FILTERS = [
    ("shop", ("MATCH", "cart-*"), True),
    ("shop", ("MATCH", "cart-*", "MATCH", "order-*", "EVENT", 1, "Paid"), True),
    ("shop", (), False),
    ("shop", ("EVENT", 1, "Paid"), False),
    # a pattern must be literally one of the user's own; a narrower one isn't recognised
    ("shop", ("MATCH", "cart-1*"), False),
    ("shop", ("MATCH", "cart-*", "MATCH", "*"), False),
    ("shop", ("MATCH", "log-*"), False),
    ("all", ("MATCH", "anything"), True),
    ("seventh", ("MATCH", "log-*"), True),
    ("seventh", (), True),
]


@pytest.mark.slow
def test_rights_to_streams_are_enough(start: Callable[..., Node], tmp_path: Path) -> None:
    """A user may read a partition with MATCH, if each pattern is one that the user may read. Without MATCH, it needs
    the key `$partition-7`. Each row of FILTERS ends with whether the read is permitted."""
    users = Users(start, tmp_path, USERS)
    streams = ["cart-1", "order-1", "log-1", "secret"]
    with users.client() as writer:
        partition = Partition(writer)
        partition.append(writer, *[(stream, "Paid") for stream in streams])
    for user, options, permitted in FILTERS:
        for command in ("EPSCAN", 7, "-", "+"), ("EPSUB", 7, "FROM", 0):
            with users.client(user, PASSWORD) as client:
                reply = client.cmd(*command, *options)
                assert isinstance(reply, Error) != permitted, (user, command, options, reply)
                assert permitted or reply.code == "NOPERM"
                if user == "shop" and permitted:
                    wanted = [stream.encode() for stream in streams if f"{stream[:-1]}*" in options]
                    events = (as_dict(reply)["events"] if command[0] == "EPSCAN"
                              else [push[3] for push in (client.push() for _ in range(1 + len(wanted)))
                                    if push[0] == b"message"])
                    assert [event(each)["stream_id"] for each in events] == wanted
    with users.client("shop", PASSWORD) as client:
        assert client.cmd("ACL", "DRYRUN", "shop", "EPSCAN", 7, "-", "+", "MATCH", "cart-*") == b"OK"
        wrong = client.cmd("EPSCAN", 7, "-", "+", "MATCH", "cart-*", "NONSENSE")
        assert isinstance(wrong, Error) and wrong.code == "INVALIDARG"


# --- Failures ---


@pytest.mark.slow
def test_positions_outlive_lost_processes(start: Callable[..., Node]) -> None:
    """The bucket's process is killed repeatedly, and the reader reconnects and resumes from its position."""
    node = start({"segment.size_bytes": 131072})
    chance, enough = random.Random(5), threading.Event()
    with node.client() as writer:
        partition = Partition(writer)

        def write() -> None:
            while not enough.is_set():
                partition.append(writer, *[(f"{chance.choice(['cart', 'order'])}-1", chance.choice(["Paid", "Seen"]))
                                           for _ in range(20)])

        thread = threading.Thread(target=write)
        thread.start()
        options = ("MATCH", "cart-*", "EVENT", 1, "Paid")
        got: list[int] = []
        at = 0
        for _ in range(6):
            with node.client() as client:
                follower = Follower(client, partition, *options, at=at)
                follower.read_to(at + 500)
                node.kill_child(3)
                follower.read_to(follower.at + 500)
                got, at = got + follower.got, follower.at
        enough.set()
        thread.join()
        # The filter skips the last event, so only a position push gets the reader to the end.
        partition.append(writer, ("order-1", "Paid"))
        with node.client() as client:
            follower = Follower(client, partition, *options, at=at)
            follower.read_to(partition.end)
            got, at = got + follower.got, follower.at
        assert follower.positions > 0
        node.kill_child(3)
        partition.append(writer, ("order-1", "Paid"), ("cart-1", "Paid"))
        with node.client() as client:
            follower = Follower(client, partition, *options, at=at)
            follower.read_to(partition.end)
    assert got + follower.got == partition.wanted("Paid", prefix="cart")
