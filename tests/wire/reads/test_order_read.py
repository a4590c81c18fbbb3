"""Tests reading the global order with EPOSITION, XRANGE, XREVRANGE, XREAD and ESCAN.

The keys are `$all`, a category (`$ce-NAME`) and an event type (`$et-NAME`). An event's position is milliseconds *
PER_MS plus a counter, at least FLOOR, and Redis's commands write it as the id `MS-COUNTER`. Events of version 0.2.0
(`start_old`) get lower, computed positions. A read fails rather than leave out an unavailable bucket's events.

`append` returns the events as `Stored` tuples, which sort by position, and the replies are converted to the same.
`shop(n)` gives n events of the categories order, cart and orders across all buckets. `of_key` selects those of a
key.

`read_all` and `scan_all` read a whole key by XRANGE and by pages of ESCAN. `error_of` asserts that a command fails, and
returns the error's text. EPOSITION returns the order's last position, or FLOOR - 1 if no event has a stored one. A
bucket is one log of the store (4 by default), with its own process. netd is the process for clients."""

import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from shared.replies import error_of
from shared.users import Users
from support import ids
from support.node import Node, Start, build_dir, wait_for
from support.ordered import (
    FLOOR,
    PER_MS,
    Stored,
    append,
    id_of,
    of_entries,
    of_event,
    of_key,
    of_xread,
    read_all,
    scan_all,
    shop,
    start_old,
    stored_of,
)
from support.resp import EVENT_KEYS, Client, Error, as_dict, encode
from support.wrapper import wrapped_build

KEYS = "$all", "$ce-order", "$et-Paid"


@pytest.fixture(scope="module")
def filled(start: Start) -> tuple[Node, list[Stored]]:
    """A node with sealed segments, and its 600 events. No test appends to it."""
    node = start({"segment.size_bytes": 131072, "segment.compression": False})
    with node.client() as client:
        return node, append(client, shop(600), "x" * 1000)


@pytest.fixture
def stored(filled: tuple[Node, list[Stored]]) -> list[Stored]:
    return filled[1]


@pytest.fixture(params=[2, 3], ids=["resp2", "resp3"])
def reader(filled: tuple[Node, list[Stored]], request: pytest.FixtureRequest) -> Iterator[Client]:
    with filled[0].client(request.param) as client:
        yield client


def in_bucket(bucket: int) -> tuple[str, str]:
    return ids.stream_in_partition("order-", bucket), "Placed"


def test_a_pipeline_keeps_its_order_and_eposition_is_the_newest(reader: Client, stored: list[Stored]) -> None:
    assert stored == sorted(stored) and len({one.position for one in stored}) == len(stored)
    assert reader.ok("EPOSITION") == reader.ok("eposition") == b"%d" % stored[-1].position
    assert "expected end of input" in error_of(reader, "EPOSITION", "$all")


@pytest.mark.parametrize("key", KEYS)
def test_whole_ranges(reader: Client, stored: list[Stored], key: str) -> None:
    wanted = of_key(stored, key)
    assert read_all(reader, key) == wanted
    assert of_entries(reader.ok("XREVRANGE", key, "+", "-")) == wanted[::-1]
    assert of_xread(reader.ok("XREAD", "STREAMS", key, "0"), key) == wanted
    assert of_xread(reader.ok("XREAD", "STREAMS", key, "+"), key) == wanted[-1:]
    assert of_xread(reader.ok("XREAD", "STREAMS", key, "$"), key) == []
    assert of_xread(reader.ok("XREAD", "STREAMS", key, wanted[-1].id), key) == []


@pytest.mark.parametrize("key", KEYS)
def test_paging_both_ways(reader: Client, stored: list[Stored], key: str) -> None:
    wanted = of_key(stored, key)
    for command, first, last, expected in ("XRANGE", "-", "+", wanted), ("XREVRANGE", "+", "-", wanted[::-1]):
        at = first
        for offset in range(0, len(wanted) + 47, 47):
            page = of_entries(reader.ok(command, key, at, last, "COUNT", 47))
            assert page == expected[offset : offset + 47]
            at = "(" + page[-1].id if page else at
    found: list[Stored] = []
    while page := of_xread(reader.ok("XREAD", "COUNT", 47, "STREAMS", key, found[-1].id if found else "0-0"), key):
        assert len(page) <= 47
        found += page
    assert found == wanted
    assert scan_all(reader, key, "COUNT", 47) == wanted
    assert scan_all(reader, key, "COUNT", 47, reverse=True) == wanted[::-1]


def test_ends_of_ranges(reader: Client, stored: list[Stored]) -> None:
    low, high = stored[100], stored[110]
    first_ms, last_ms = low.position // PER_MS, high.position // PER_MS
    for start, end, wanted in [
        (low.id, high.id, stored[100:111]),
        (f"({low.id}", f"({high.id}", stored[101:110]),
        (id_of(low.position + 1), id_of(high.position - 1), stored[101:110]),
        (low.id, low.id, [low]),
        (f"({low.id}", low.id, []),
        (high.id, low.id, []),
        ("+", "-", []),
        ("0", stored[2].id, stored[:3]),
        ("0-1", stored[2].id, stored[:3]),
        ("-", "0", []),
        (first_ms, last_ms, [one for one in stored if first_ms <= one.position // PER_MS <= last_ms]),
        (f"{last_ms}-{PER_MS}", "+", [one for one in stored if one.position // PER_MS > last_ms]),
        ("-", f"{first_ms}-{(1 << 64) - 1}", [one for one in stored if one.position // PER_MS <= first_ms]),
        (stored[-2].id, f"{(1 << 64) - 1}-{(1 << 64) - 1}", stored[-2:]),
        (stored[-1].position // PER_MS + 10**9, "+", []),
    ]:
        assert of_entries(reader.ok("XRANGE", "$all", start, end)) == wanted, (start, end)
        assert of_entries(reader.ok("XREVRANGE", "$all", end, start)) == wanted[::-1], (start, end)
    assert of_xread(reader.ok("XREAD", "STREAMS", "$all", last_ms)) == [
        one for one in stored if one.position > last_ms * PER_MS
    ]
    assert reader.ok("XRANGE", "$all", "-", "+", "COUNT", 0) == reader.ok("XRANGE", "order-0", "-", "+", "COUNT", 0)


def test_keys_without_events(reader: Client) -> None:
    for key in "$ce-ord", "$ce-Order", "$et-Pai", "$et-*", "$ce-*":
        assert read_all(reader, key) == scan_all(reader, key) == []
        assert of_xread(reader.ok("XREAD", "STREAMS", key, "+"), key) == []


def test_entries_have_the_fields_of_a_partition(reader: Client, stored: list[Stored]) -> None:
    partition = ids.partition_of(ids.default_key(stored[0].stream))
    [[_, fields]] = reader.ok("XRANGE", f"$partition-{partition}", "-", "+", "COUNT", 1)
    assert reader.ok("XRANGE", "$all", "-", "+", "COUNT", 1) == [[stored[0].id.encode(), fields]]


def test_escan(reader: Client, stored: list[Stored]) -> None:
    page = as_dict(reader.ok("ESCAN", "$all", "-", "+"))
    assert page["has_more"] and len(page["events"]) == 100
    assert stored[99].position < int(page["next"]) <= stored[100].position and isinstance(page["next"], bytes)
    event = as_dict(page["events"][0])
    assert [name.encode() for name in event] == [*EVENT_KEYS, b"position"]
    assert event["position"] == b"%d" % stored[0].position
    page = as_dict(reader.ok("ESCAN", "$all", stored[7].position, stored[9].position))
    assert [of_event(as_dict(event)) for event in page["events"]] == stored[7:10] and not page["has_more"]
    page = as_dict(reader.ok("ESCAN", "$all", stored[1].position, "-", "FIELDS", 2, "position", "stream_id"))
    assert page["events"] == [[b"%d" % one.position, one.stream.encode()] for one in stored[1::-1]]
    page = as_dict(reader.ok("ESCAN", "$et-Nothing", 0, "+"))
    assert (page["events"], bool(page["has_more"]), int(page["next"])) == ([], False, stored[-1].position + 1)
    page = as_dict(reader.ok("ESCAN", "$all", stored[-1].position + 5, "+", "BLOCK", 1))
    assert (page["events"], int(page["next"])) == ([], stored[-1].position + 5)


def test_filters_narrow_a_key(reader: Client, stored: list[Stored]) -> None:
    carts, paid = of_key(stored, "$ce-cart"), of_key(stored, "$et-Paid")
    orders = of_key(stored, "$ce-order")
    assert scan_all(reader, "$all", "MATCH", "cart-*", "match", "order-*") == sorted(carts + orders)
    assert scan_all(reader, "$all", "EVENT", 2, "Paid", "Sent") == sorted(paid + of_key(stored, "$et-Sent"))
    both = of_key(carts, "$et-Paid")
    assert scan_all(reader, "$ce-cart", "EVENT", 1, "Paid", "COUNT", 7) == both
    assert scan_all(reader, "$et-Paid", "MATCH", "cart-*", "COUNT", 7, reverse=True) == both[::-1]
    assert scan_all(reader, "$ce-cart", "MATCH", "*-7") == [one for one in carts if one.stream == "cart-7"]
    assert scan_all(reader, "$et-Paid", "EVENT", 2, "Paid", "Sent") == paid
    assert scan_all(reader, "$ce-cart", "MATCH", "order-*") == scan_all(reader, "$et-Paid", "EVENT", 1, "Sent") == []


def test_other_reads_tell_positions_on_request(reader: Client, stored: list[Stored]) -> None:
    first = stored[0]
    partition = ids.partition_of(ids.default_key(first.stream))
    for read in ("ESCAN", first.stream), ("EPSCAN", partition):
        assert "position" not in as_dict(as_dict(reader.ok(*read, "-", "+"))["events"][0])
        page = as_dict(reader.ok(*read, "-", "+", "COUNT", 1, "FIELDS", 1, "position"))
        assert page["events"] == [[b"%d" % first.position]]


@pytest.mark.parametrize("key", KEYS)
def test_mistakes(reader: Client, stored: list[Stored], key: str) -> None:
    """Consumer groups of these keys have ids of the form PARTITION-NUMBER, which a read must not take for times."""
    for group_id in "1-0", "65535-7", "(20-1":
        assert "group" in error_of(reader, "XRANGE", key, group_id, "+")
        assert "group" in error_of(reader, "XREVRANGE", key, group_id, "-")
    assert "group" in error_of(reader, "XREAD", "STREAMS", key, "20-1")
    for wrong in "", "x", "-1", "1797501025919-", "1797501025919-1-2", "1797501025919.5", " 0", "(-", "(+", "$", ">":
        assert error_of(reader, "XRANGE", key, wrong, "+") == error_of(reader, "XRANGE", "order-0", wrong, "+")
    for others in (key, "order-0"), ("order-0", key), (key, "$all"), ("$partition-0", key):
        assert "the only key" in error_of(reader, "XREAD", "STREAMS", *others, "0", "0")
    for wrong in "x", "-1", 1 << 64:
        error_of(reader, "ESCAN", key, wrong, "+")
    error_of(reader, "ESCAN", key, "-", "+", "PARTITION_KEY", ids.default_key("order-0"))
    error_of(reader, "ESCAN", key, "-", "+", "EVENT", 2, "Paid")
    error_of(reader, "ESCAN", "order-0", "-", "+", "MATCH", "order-*")
    error_of(reader, "XADD", key, "*", "event_name", "Paid")
    assert reader.ok("EPOSITION") == b"%d" % stored[-1].position


def test_a_position_for_an_id_never_reads_as_nothing(reader: Client, stored: list[Stored]) -> None:
    """Taken as milliseconds, a position lies far in the future, and a reader with it would wait for ever."""
    assert f"its ID is {stored[0].id}" in error_of(reader, "XREAD", "STREAMS", "$all", stored[0].position)
    assert "position" in error_of(reader, "XRANGE", "$all", stored[0].position, "+")


def test_keys_without_a_name_are_refused(reader: Client) -> None:
    for key in "$ce-", "$et-", "$ALL", "$all-1":
        error_of(reader, "XRANGE", key, "-", "+")


@pytest.mark.parametrize("key", KEYS)
def test_these_keys_are_refused_in_multi(reader: Client, key: str) -> None:
    reads = ("XRANGE", key, "-", "+"), ("XREVRANGE", key, "+", "-"), ("ESCAN", key, 0, "+")
    for read in *reads, ("XREAD", "STREAMS", key, "0"):
        _, queued, done = reader.pipeline([("MULTI",), read, ("EXEC",)])
        error = queued if isinstance(queued, Error) else done[0]
        assert isinstance(error, Error) and "MULTI" in error.text, read


@pytest.mark.slow
def test_reads_in_a_pipeline_see_the_appends_before_them(client: Client) -> None:
    commands = [
        command
        for stream, name in shop(30)
        for command in (("EAPPEND", stream, name), ("XREVRANGE", "$all", "+", "-", "COUNT", 1), ("EPOSITION",))
    ]
    replies = client.pipeline(commands)
    for told, newest, position in zip(replies[0::3], replies[1::3], replies[2::3], strict=True):
        assert told["position"] == position == b"%d" % of_entries(newest)[0].position


def test_a_pool_of_connections_has_one_order(node: Node) -> None:
    pool = [node.client() for _ in range(4)]
    stored: list[Stored] = []
    for number, event in enumerate(shop(40)):
        stored += append(pool[number % 4], [event])
        assert of_entries(pool[(number + 1) % 4].ok("XRANGE", "$all", stored[0].id, "+")) == stored
    for client in pool:
        client.close()


def test_a_transaction_has_consecutive_positions(client: Client) -> None:
    told = client.ok("EMAPPEND", ids.default_key("t"), *["order-{t}", "Placed"] * 20)
    positions = [int(event["position"]) for event in told["events"]]
    assert positions == list(range(positions[0], positions[0] + 20))
    page = of_entries(client.ok("XRANGE", "$all", id_of(positions[5]), "+", "COUNT", 3))
    assert [one.position for one in page] == positions[5:8]


def test_a_clients_number_moves_no_position(client: Client) -> None:
    [before] = append(client, shop(1))
    future = before.position + 10**18
    client.ok("XRANGE", "$all", "-", id_of(future), "COUNT", 1)
    client.ok("XREAD", "BLOCK", 1, "STREAMS", "$all", id_of(future))
    client.ok("ESCAN", "$all", future, "+")
    assert all(one.position < future for one in append(client, shop(20)))


@pytest.mark.slow
@pytest.mark.parametrize("buckets", [1, 4, 64])
def test_any_number_of_buckets(start: Start, buckets: int) -> None:
    with start({"bucket.count": buckets, "partition.count": 64}).client() as client:
        assert int(client.ok("EPOSITION")) == FLOOR - 1
        assert read_all(client) == scan_all(client, "$all") == []
        assert client.ok("XREAD", "STREAMS", "$all", "+") is None
        stored = append(client, shop(1000))
        for key in KEYS:
            assert read_all(client, key) == of_key(stored, key)
            assert scan_all(client, key, reverse=True) == of_key(stored, key)[::-1]


@pytest.mark.slow
def test_replies_above_the_limit_and_clients_that_leave(start: Start) -> None:
    node = start({"network.reply_bytes": 65536})
    with node.client() as client:
        stored = append(client, shop(3000), os.urandom(3000))
        stored += append(client, shop(2), os.urandom(200000))
        netd = node.child("netd")
        for taken in 0, 1, 100000:
            for read in ("XRANGE", "$all", "-", "+"), ("XREVRANGE", "$ce-order", "+", "-"), ("EPOSITION",):
                with node.client(rcvbuf=4096) as leaving:
                    leaving.send_raw(encode(*read) * 3)
                    leaving.read_bytes(min(taken, 20) if len(read) == 1 else taken)
        for key in KEYS:
            assert read_all(client, key) == of_key(stored, key)
        assert of_entries(client.ok("XREVRANGE", "$all", "+", "-", "COUNT", 2000)) == stored[:-2001:-1]
        found: list[Stored] = []
        while page := of_xread(client.ok("XREAD", "STREAMS", "$all", found[-1].id if found else 0)):
            found += page
        assert found == stored
        page = client.ok("ESCAN", "$all", "-", "+", "COUNT", 1000)
        assert page["has_more"] and 0 < len(page["events"]) < 30
        assert scan_all(client, "$all", "COUNT", 1000) == stored
        assert node.child("netd") == netd


@pytest.mark.slow
def test_old_events_come_first_and_keep_their_positions(start: Start) -> None:
    node = start_old(start)
    with node.client() as client:
        old = []
        for partition in range(32):
            page = client.ok("EPSCAN", partition, "-", "+", "COUNT", 10**6, "FIELDS", 2, "stream_id", "event_name")
            assert not page["has_more"]
            for sequence, (stream, name) in enumerate(page["events"]):
                old.append(stored_of((1 << 40) + (sequence << 16) + partition, stream, name))
        old.sort()
        assert read_all(client) == old
        assert int(client.ok("EPOSITION")) == FLOOR - 1
        assert of_xread(client.ok("XREAD", "STREAMS", "$all", "+")) == old[-1:]
        stored = old + append(client, shop(50))
    node.stop()
    with node.start().client() as client:
        for key in KEYS:
            assert scan_all(client, key, "COUNT", 33) == of_key(stored, key)
            assert scan_all(client, key, "COUNT", 33, reverse=True) == of_key(stored, key)[::-1]
        assert of_entries(client.ok("XRANGE", "$all", "(" + old[-3].id, "+", "COUNT", 4)) == stored[-52:-48]
        client.ok("ESUB", "$all", "FROM", old[-3].position)
        assert [of_event(event) for _, _, event in client.messages(53)] == stored[-53:]


@pytest.mark.slow
def test_deleted_events_keep_their_positions(start: Start) -> None:
    """An erased event stays in its place with the type `$erased`. Each deletion adds a record of the type Erased or
    Deleted to `$all`, which a plain read by type doesn't show."""
    node = start({"deletion.streams": "*", "deletion.within_ms": 2000})
    with node.client() as client:
        stored = append(client, [("order-1", "Paid")] * 4 + [("order-2", "Paid")] * 2, "the secret")
        client.ok("XDEL", "order-1", "2-1")
        client.ok("DEL", "order-2")
        erased = [one._replace(name="$erased") if index in {2, 4, 5} else one for index, one in enumerate(stored)]

        def check() -> None:
            found = read_all(client)
            assert found[:6] == erased and [one.name for one in found[6:8]] == ["Erased", "Deleted"]
            assert all(one.stream.startswith("$deletions-") for one in found[6:])
            assert [one.stream for one in scan_all(client, "$all")[6:8]] == ["$deletions"] * 2
            assert read_all(client, "$ce-order") == erased
            assert read_all(client, "$et-Paid") == of_key(erased, "$et-Paid")
            assert read_all(client, "$et-Erased") == scan_all(client, "$all", "EVENT", 1, "Erased") == []

        check()
        client.ok("XTRIM", "order-1", "MAXLEN", 3)
        assert read_all(client)[0].position == stored[0].position
        wait_for("compaction", lambda: "waits" not in node.cli("deletions", "-d", node.dir).stdout, every=0.1)
        erased[0] = read_all(client)[0]  # compaction may take a trimmed event's content
        assert erased[0] in {stored[0], stored[0]._replace(name="$erased")}
        check()


@pytest.mark.slow
def test_permissions_count_for_the_key(start: Start, tmp_path: Path) -> None:
    """Only `*` and patterns that begin with `$` grant such a key. So `*l`, `*r` and `*d` don't, although they match the
    ends of KEYS."""
    rules = {"all": "%R~$all", "orders": "%R~$ce-order", "types": "%R~$et-*", "streams": "~order-* ~*l ~*r ~*d"}
    text = "".join(f"user {user} on >p {keys} +@all -@admin\n" for user, keys in rules.items())
    users = Users(start, tmp_path, text + "user writer on >p ~* +@write +@connection\n", **{"deletion.streams": "*"})
    with users.client() as client:
        stored = append(client, [*shop(24), ("gone-1", "Lost")])
        client.ok("DEL", "gone-1")
    for user, allowed in zip(rules, (*KEYS, None), strict=True):
        with users.client(user, "p") as client:
            client.ok("EPOSITION")
            for key in KEYS:
                reads = ("XRANGE", key, "-", "+"), ("XREVRANGE", key, "+", "-"), ("ESCAN", key, 0, "+")
                for read in *reads, ("XREAD", "STREAMS", key, 0), ("ESUB", key):
                    reply = client.cmd(*read)
                    assert (isinstance(reply, Error) and reply.code == "NOPERM") == (key != allowed), (user, read)
    with users.client("orders", "p") as client:
        for patterns in ("*",), ("cart-*", "order-*", "$deletions"), ("$*", "or*"):
            words = [word for pattern in patterns for word in ("MATCH", pattern)]
            assert scan_all(client, "$ce-order", *words) == of_key(stored, "$ce-order")
    with users.client("types", "p") as client:
        assert read_all(client, "$et-Deleted") == scan_all(client, "$et-Deleted", "MATCH", "$deletions") == []
    with users.client("writer", "p") as client:
        assert error_of(client, "EPOSITION").startswith("NOPERM")


@pytest.mark.slow
def test_a_bucket_that_stands_still_is_named_and_nothing_is_answered_short(start: Start) -> None:
    node = start({"network.request_timeout_ms": 500})
    with node.client() as client:
        stored = append(client, shop(100))
        pid = node.kill_child(2, signal.SIGSTOP)
        stored += append(client, [in_bucket(1)])
        for read in ("XRANGE", "$all", "-", "+"), ("XREVRANGE", "$et-Paid", "+", "-"), ("EPOSITION",):
            assert "bucket 2" in error_of(client, *read)
        os.kill(pid, signal.SIGKILL)
        node.wait_child_replaced(2, pid)
        node.wait_ready()
        assert read_all(client) == stored


@pytest.mark.slow
def test_reads_go_on_over_killed_buckets(start: Start) -> None:
    node = start()
    with node.client() as client:
        stored = append(client, shop(2000))
        for bucket in range(4):
            pid = node.child(bucket)
            client.send("XRANGE", "$all", "-", "+")
            os.kill(pid, signal.SIGKILL)
            assert of_entries(client.reply()) == stored
            stored += append(client, [in_bucket(bucket)]) + append(client, [in_bucket(3 - bucket)])
            assert read_all(client) == stored


@pytest.mark.slow
def test_a_full_disk(start: Start, tmp_path: Path) -> None:
    """A read needs each bucket's logged promise ("bound") to store nothing earlier, which a full disk prevents."""
    build = wrapped_build(build_dir(), str(tmp_path / "build"), 'trap "" XFSZ\nulimit -S -f 4096\nexec "$REAL" "$@"\n')
    node = start({"bucket.count": 2, "segment.size_bytes": 4 << 20}, build=build)
    with node.client() as client:
        for _ in range(100):
            # After a refusal, the log may still find a smaller piece of space, so each round fills it again.
            for size in 60000, 1000, 0:
                while not isinstance(client.cmd("EAPPEND", *in_bucket(0), "PAYLOAD", os.urandom(size)), Error):
                    pass
            [last] = append(client, [in_bucket(1)])
            reply = client.cmd("XREVRANGE", "$all", "+", "-", "COUNT", 1)
            if isinstance(reply, Error):
                break
            assert of_entries(reply) == [last]
            client.ok("XREAD", "BLOCK", 300, "STREAMS", "order-0", "$")  # waits until bucket 0's last bound has passed
        assert isinstance(reply, Error) and "bucket 0" in reply.text
        assert len(client.ok("XRANGE", "$all", "-", "+", "COUNT", 5)) == 5
        subprocess.run(["prlimit", f"--pid={node.child(0)}", "--fsize=unlimited:"], check=True)
        wait_for("room", lambda: not isinstance(client.cmd("EPOSITION"), Error))
        assert read_all(client)[-1] == last


def test_the_next_page_shows_no_event_that_was_erased_since_the_last_one(start: Start) -> None:
    """The node keeps events that it has read ahead for the next page, so an erasure must invalidate them."""
    with start({"deletion.streams": "*"}).client() as client:
        stored = append(client, [(f"order-{number}", "Placed") for number in range(600)], "secret")
        start_at = "-"
        for _ in range(3):
            start_at = client.ok("ESCAN", "$all", start_at, "+", "COUNT", 50)["next"]
        client.ok("DEL", *(one.stream for one in stored[150:160]))
        page = client.ok("ESCAN", "$all", start_at, "+", "COUNT", 50)["events"]
        shown = {event["stream_id"].decode() for event in page if event["payload"] == b"secret"}
        assert shown >= {one.stream for one in stored[160:200]}
        assert not shown & {one.stream for one in stored[150:160]}


def test_pages_that_overlap_or_differ_get_their_own_events(reader: Client, stored: list[Stored]) -> None:
    for first, key in (0, "$all"), (40, "$all"), (79, "$all"), (119, "$ce-order"), (119, "$all"), (160, "$all"):
        entries = reader.ok("XRANGE", key, id_of(stored[first].position), "+", "COUNT", 40)
        assert of_entries(entries) == of_key(stored[first:], key)[:40]
