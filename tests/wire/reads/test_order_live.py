"""Tests following the global order live, by ESUB and by BLOCK in XREAD and ESCAN.

The keys are `$all`, a category (`$ce-NAME`) and an event type (`$et-NAME`). Every reader must get the same events in
the order of their positions, without a gap, even if it is slow or a bucket is down.

`append` returns the events as `Stored` tuples, which sort by position, and the readers' replies are converted to the
same. `shop(n)` gives n events of the categories order, cart and orders across all buckets, of which every fourth is
Paid. `of_key` selects those of a key.

`pushed` returns a subscription's next events, and `read_all` and `scan_all` read a whole key by XRANGE and ESCAN.
WINDOW limits the pushed events that EACK hasn't acknowledged, and EACK names a cursor, which counts them from 0. A push
`position` says where to resume. EPOSITION returns the order's last position, and also serves as a round trip before a
test asserts that nothing was pushed."""

import json
import os
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from shared.metrics import metrics_of
from support import ids
from support.node import Node, Start, wait_for
from support.ordered import Stored, append, id_of, of_event, of_key, of_xread, pushed, read_all, scan_all, shop
from support.resp import EVENT_KEYS, Client, Error, as_dict

KEYS = "$all", "$ce-order", "$et-Paid"


@pytest.fixture(params=[2, 3], ids=["resp2", "resp3"])
def reader(node: Node, request: pytest.FixtureRequest) -> Iterator[Client]:
    with node.client(request.param) as client:
        yield client


def wait_blocked(client: Client, count: int) -> None:
    wait_for(f"{count} blocked clients", lambda: b"blocked_clients:%d\r" % count in client.ok("INFO", "clients"))


def subscribe(client: Client, *words: object) -> bytes:
    """Subscribes, consumes the confirming push, and returns the subscription's id."""
    subscription: bytes = client.ok("ESUB", *words)
    assert client.push()[:2] == [b"subscribe", subscription]
    return subscription


def follow(client: Client, count: int) -> list[Stored]:
    """Reads `$all` from its start with blocking XREADs, until `count` events have come."""
    found: list[Stored] = []
    while len(found) < count:
        found += of_xread(client.ok("XREAD", "BLOCK", 0, "STREAMS", "$all", found[-1].id if found else 0))
    return found


@pytest.mark.slow
@pytest.mark.parametrize("buckets", [1, 4, 64])
def test_no_order_comes_before_its_customer(start: Start, buckets: int) -> None:
    """Each writer awaits the reply for a customer before it appends the order, usually to another bucket (log)."""
    node, writers, each = start({"bucket.count": buckets, "partition.count": 64}), 4, 100
    count = 2 * writers * each

    def write(writer: int) -> list[Stored]:
        with node.client() as client:
            events = ((f"{kind}-{writer}.{n}", "Made") for n in range(each) for kind in ("customer", "order"))
            return [append(client, [event])[0] for event in events]

    with node.client() as live, node.client() as blocking, node.client() as late, ThreadPoolExecutor(8) as pool:
        subscribe(live, "$all")
        readers = [pool.submit(pushed, live, count), pool.submit(follow, blocking, count)]
        stored = sorted(one for part in pool.map(write, range(writers)) for one in part)
        subscribe(late, "$all", "FROM", 0)
        for found in *(one.result() for one in readers), pushed(late, count), read_all(late), scan_all(late, "$all"):
            assert found == stored
    place = {one.stream: index for index, one in enumerate(stored)}
    assert [name for name in place if place[name] < place[name.replace("order", "customer")]] == []


@pytest.mark.parametrize("key", KEYS)
def test_a_subscription_goes_from_stored_to_live_events(client: Client, reader: Client, key: str) -> None:
    before = of_key(append(client, shop(40)), key)
    subscription = subscribe(reader, key, "FROM", before[2].position)
    wanted = before[2:] + of_key(append(client, shop(40)), key)
    messages = reader.messages(len(wanted))
    assert [of_event(event) for _, _, event in messages] == wanted
    assert [message[:2] for message in messages] == [(subscription.decode(), n) for n in range(len(wanted))]
    assert [name.encode() for name in messages[0][2]] == [*EVENT_KEYS, b"position"]
    assert isinstance(messages[0][2]["position"], bytes)
    live = of_key(append(client, shop(12)), key)
    assert pushed(reader, len(live)) == live
    reader.ok("EUNSUB", subscription)
    append(client, shop(12))
    reader.ok("EPOSITION")
    assert [push for push in reader.pushes if push[0] == b"message"] == []


def test_where_a_subscription_begins(node: Node, client: Client) -> None:
    """The two subscriptions that begin at the end are first told their position."""
    last = append(client, shop(8))[-1]
    after = last.position + 1
    forms = (), ("FROM", "LATEST"), ("from", after), ("FROM", id_of(after)), ("FROM", "MAP", f"$all={after}")
    readers = [node.client() for _ in forms]
    for reader, form in zip(readers, forms, strict=True):
        subscribe(reader, "$all", *form)
    for reader in readers[:2]:
        assert reader.push()[2:] == [b"$all", b"%d" % after]
    stored = append(client, shop(8))
    for reader in readers:
        with reader:
            assert pushed(reader, 8) == stored


def test_a_checkpoint_in_the_future_is_waited_for(client: Client, reader: Client) -> None:
    """Positions are about nanoseconds, so the subscription begins 30 ms ahead."""
    first = append(client, shop(1))[0].position + 30_000_000
    subscribe(reader, "$all", "FROM", first)
    while (stored := append(client, shop(1)))[0].position < first:
        pass
    assert pushed(reader, 1) == stored


def test_filters_and_the_position_push(client: Client, reader: Client) -> None:
    stored = append(client, [*shop(48), ("other-1", "Skipped")])
    options = "FROM", stored[0].position, "MATCH", "cart-*", "MATCH", "order-*", "EVENT", 1, "Paid"
    subscription = subscribe(reader, "$all", *options)
    found, following = [], 0
    while following <= stored[-1].position:
        kind, name, *rest = reader.push()
        assert name == subscription
        if kind == b"message":
            found.append(of_event(as_dict(rest[1])))
            assert found[-1].position >= following
        else:
            assert (kind, rest[0], type(rest[1])) == (b"position", b"$all", bytes)
            following = int(rest[1])
    assert following == stored[-1].position + 1
    assert found == [one for one in of_key(stored, "$et-Paid") if not one.stream.startswith("orders")]


def test_a_category_tells_its_position_under_its_key(client: Client, reader: Client) -> None:
    [skipped] = append(client, [("other-1", "Skipped")])
    subscription = subscribe(reader, "$ce-rare", "FROM", skipped.position)
    while (push := reader.push())[3] != b"%d" % (skipped.position + 1):
        assert push[0] == b"position"
    assert push[:3] == [b"position", subscription, b"$ce-rare"]


def test_a_window_holds_events_back(client: Client, reader: Client) -> None:
    subscription = subscribe(reader, "$all", "WINDOW", 3)
    stored = append(client, shop(10))
    assert pushed(reader, 3) == stored[:3]
    reader.ok("EPOSITION")
    assert reader.pushes == []
    reader.ok("EACK", subscription, 1)
    assert pushed(reader, 2) == stored[3:5]
    reader.ok("EACK", subscription, 4)
    assert pushed(reader, 5, ack=1) == stored[5:]


def test_mistakes_in_esub(reader: Client) -> None:
    for words in [
        ("$all", "order-1"),
        ("order-1", "$all"),
        ("$ce-order", "$et-Paid"),
        ("$all", "PARTITION_KEY", ids.default_key("order-1")),
        ("$all", "FROM", "soon"),
        ("$all", "FROM", -1),
        ("$all", "FROM", 1 << 64),
        ("$all", "FROM", "MAP", "order-1=0"),
        ("$all", "WINDOW", 0),
        ("$all", "EVENT", 2, "Paid"),
        ("$all", "FROM", "MAP"),
        # an id as a consumer group has it, which is no position
        ("$all", "FROM", "20-1"),
    ]:
        assert isinstance(reader.cmd("ESUB", *words), Error), words
    assert isinstance(reader.pipeline([("MULTI",), ("ESUB", "$all"), ("DISCARD",)])[1], Error)


@pytest.mark.parametrize("key", KEYS)
def test_block_waits_for_an_event_of_the_key(client: Client, reader: Client, key: str) -> None:
    others = [] if key == "$all" else [("cart-1", "Sent")]
    reader.send("XREAD", "BLOCK", 0, "STREAMS", key, "$")
    wait_blocked(client, 1)
    last = append(client, [*others, ("order-1", "Paid")])[-1]
    assert of_xread(reader.reply(), key) == [last]
    assert of_xread(reader.ok("XREAD", "BLOCK", 0, "STREAMS", key, "+"), key) == [last]
    reader.send("ESCAN", key, last.position + 1, "+", "BLOCK", 0, "MATCH", "*-2", "FIELDS", 1, "position")
    wait_blocked(client, 1)
    last = append(client, [("order-1", "Paid"), ("order-2", "Paid")])[-1]
    page = as_dict(reader.reply())
    assert page["events"] == [[b"%d" % last.position]] and int(page["next"]) == last.position + 1


def test_block_ends_in_time(client: Client, reader: Client) -> None:
    [last] = append(client, shop(1))
    null = reader.ok("XREAD", "BLOCK", 1, "STREAMS", "order-0", "$")
    for key, after in ("$all", "$"), ("$all", last.id), ("$ce-none", 0), ("$et-None", "+"):
        assert reader.ok("XREAD", "BLOCK", 5, "STREAMS", key, after) is null
    page = as_dict(reader.ok("ESCAN", "$et-None", 0, "+", "BLOCK", 5))
    assert (page["events"], int(page["next"])) == ([], last.position + 1)


def test_blocked_readers_share_an_event_and_may_leave(node: Node, client: Client) -> None:
    after = id_of(int(client.ok("EPOSITION")))
    readers = [node.client() for _ in range(20)]
    for reader in readers:
        reader.send("XREAD", "COUNT", 1, "BLOCK", 0, "STREAMS", "$all", after)
        reader.send("PING")
    wait_blocked(client, 20)
    for reader in readers[::2]:
        reader.close()
    wait_blocked(client, 10)
    stored = append(client, shop(4))
    for reader in readers[1::2]:
        with reader:
            assert of_xread(reader.reply()) == stored[:1] and reader.reply() == b"PONG"


@pytest.mark.slow
def test_slow_subscribers_miss_nothing_and_hold_nobody_back(start: Start) -> None:
    """The test stores more than the node buffers of live events."""
    node = start()
    with node.client() as client, node.client() as deaf, node.client() as narrow, node.client() as quick:
        subscribe(deaf, "$all", "WINDOW", 100000)
        subscribe(narrow, "$all", "WINDOW", 10)
        subscribe(quick, "$et-Paid")
        with node.client() as leaving:
            subscribe(leaving, "$all")
            stored = append(client, shop(400), "x" * 50000)
        stored += append(client, shop(400), "x" * 50000)
        assert pushed(quick, 200) == of_key(stored, "$et-Paid")
        assert pushed(deaf, 800) == pushed(narrow, 800, ack=5) == stored
        live = append(client, shop(4))
        assert pushed(deaf, 4) == pushed(narrow, 4, ack=5) == live


@pytest.mark.slow
def test_readers_wait_for_a_bucket_and_go_on(start: Start) -> None:
    """While one of the 4 buckets is paused, no event of another is pushed, because the paused one might still store an
    earlier position. The paused process is then continued, or killed and restarted by the node."""
    node = start()
    with node.client() as client, node.client() as live, node.client() as blocking, ThreadPoolExecutor(1) as pool:
        subscribe(live, "$all", "FROM", 0)
        followed = pool.submit(follow, blocking, 4 * 51)
        stored: list[Stored] = []
        for bucket, how in enumerate((signal.SIGCONT, signal.SIGKILL, signal.SIGKILL, signal.SIGCONT)):
            pid = node.kill_child(bucket, signal.SIGSTOP)
            stored += append(client, [(ids.stream_in_partition("order-", bucket + 1), "Placed")])
            assert live.silent(0.05), (bucket, live.pushes)
            os.kill(pid, how)
            stored += append(client, shop(50))
            assert pushed(live, 51) == sorted(stored)[-51:]
        assert followed.result() == sorted(stored)


@pytest.mark.slow
def test_what_was_erased_while_readers_waited_is_not_pushed(start: Start) -> None:
    """The other buckets' events wait in netd while one is paused. The deletion must not hide that lag."""
    node = start({"deletion.streams": "*", "deletion.within_ms": 200})
    stream = ids.stream_in_partition("person-", 1)
    with node.client() as client, node.client() as live:
        subscribe(live, "$all", "FROM", 0)
        assert append(client, [(stream, "Joined")]) == pushed(live, 1)
        pid = node.kill_child(0, signal.SIGSTOP)
        append(client, [(stream, "Secret")])
        client.ok("XDEL", stream, "1-1")
        assert live.silent(2), live.pushes
        assert metrics_of(node)["order_lag_seconds"] > 1.5
        os.kill(pid, signal.SIGCONT)
        assert [event[2] for event in pushed(live, 2)] == ["$erased", "Erased"]


@pytest.mark.slow
def test_deletions_are_pushed_in_order(start: Start) -> None:
    """A deletion is recorded as an event of the stream `$deletions`, which isn't in the category."""
    node = start({"deletion.streams": "*"})
    with node.client() as client, node.client() as everything, node.client() as orders:
        subscribe(everything, "$all")
        subscribe(orders, "$ce-order")
        first = append(client, [("order-1", "Placed")])
        assert pushed(everything, 1) == pushed(orders, 1) == first
        client.ok("DEL", "order-1")
        second = append(client, [("order-2", "Placed")])
        deletion, after = pushed(everything, 2)
        assert deletion[1:] == ("$deletions", "Deleted") and [after] == pushed(orders, 1) == second


@pytest.mark.slow
def test_an_idle_store_writes_nothing(start: Start) -> None:
    node = start()

    def dump(path: str) -> str:
        """The empty batch that follows the last append looks torn while it is written."""
        done = node.cli("dump", "--json", path, check=False)
        if done.returncode != 0:
            assert '"type":"torn"' in done.stdout, done
            done = node.cli("dump", "--json", path)
        return done.stdout

    def entries() -> list[str]:
        texts = (dump(path) for paths in node.segments().values() for path in paths)
        lines = (json.loads(line) for text in texts for line in text.splitlines())
        return [line["kind"] for line in lines if line["type"] == "entry"]

    with node.client() as client, node.client() as live:
        client.ok("EPOSITION")
        # A "bound" is a log entry by which a bucket promises readers to store no further event up to a position.
        at_first = entries().count("bound")
        append(client, shop(100))
        assert entries().count("bound") == at_first  # nobody has read in the global order since
        client.ok("EPOSITION")
        before = entries()
        subscribe(live, "$all")
        for _ in range(4):
            assert len(read_all(client)) == 100
            client.ok("EPOSITION")
            assert client.ok("XREAD", "BLOCK", 300, "STREAMS", "$all", "$") is None
        assert entries() == before
