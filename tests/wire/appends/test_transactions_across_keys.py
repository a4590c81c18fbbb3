"""Tests that MULTI and EXEC over several partition keys are atomic, and honour WATCH, idempotency keys and XACK.

Such a transaction is a two-phase commit. A "part" is its events of one key, a "hold" is its lock on a key, and a
"token" is the idempotency key after IDMP. The entry id `N-1` is a stream's version N. test_transactions_held.py pauses
such transactions halfway, and docs/guides/transactions.md has the contract.

`transaction` wraps commands in MULTI and EXEC, and returns EXEC's reply. `streams_in` names a new stream, with a key of
its own, in each given partition. `xadd(stream, at=ID)` fails with WRONGVER unless ID is the stream's next one. "Feeds"
are subscriptions and reads of `$all`, the global order."""

import concurrent.futures
import random

import pytest
import redis
from shared.replies import assert_refused, is_null
from shared.streams import lengths, streams_in, xadd
from shared.transactions import transaction
from support import ids
from support.groups import Group
from support.resp import as_dict, scan

# The partitions of three streams with different keys. Partition N lies in bucket N % 4.
LAYOUTS = {"one partition": (3, 3, 3), "one bucket": (3, 7, 11), "three buckets": (2, 0, 1)}


def fields(client, stream, *names):
    return as_dict(client.ok("ESCAN", stream, "-", "+", "FIELDS", len(names), *names))["events"]


def holds(client):
    return as_dict(client.ok("ETRANSACTIONS"))["total"]


@pytest.fixture(scope="module")
def node(start):
    with start({"deletion.streams": "*"}) as made:
        yield made


@pytest.fixture(params=[2, 3], ids=["RESP2", "RESP3"])
def either(node, request):
    with node.client(request.param) as connection:
        yield connection


@pytest.fixture(params=LAYOUTS.values(), ids=LAYOUTS.keys())
def streams(request):
    return streams_in(*request.param)


def test_replies_are_in_the_order_of_the_commands(either, streams):
    a, b, c = streams
    either.ok(*xadd(b))
    many = "EMAPPEND", ids.default_key(c), c, "E", c, "E"
    replies = transaction(either, ("XLEN", b), xadd(b), many, xadd(a, at="0-1"), ("PING",), ("EAPPEND", b, "E"), many,
                          ("XLEN", b))
    assert [replies[i] for i in (0, 1, 3, 4, 7)] == [1, b"1-1", b"0-1", b"PONG", 3]
    single, stored = as_dict(replies[5]), scan(either.ok("ESCAN", b, 2, 2))[1][0]
    assert single["event_id"].decode() == stored["event_id"]
    assert single["partition_key"].decode() == stored["partition_key"]
    for field in "partition_id", "partition_sequence", "stream_version":
        assert single[field] == stored[field]
    batches = [as_dict(replies[2]), as_dict(replies[6])]
    answered = [[batch["first_partition_sequence"] + i, as_dict(event)["stream_version"], as_dict(event)["position"]]
                for batch in batches for i, event in enumerate(batch["events"])]
    assert answered == fields(either, c, "partition_sequence", "stream_version", "position")


def test_all_parts_have_one_id_and_count_all_events(either, streams):
    transaction(either, *map(xadd, streams), xadd(streams[0]))
    found = [tuple(row) for stream in streams for row in fields(either, stream, "transaction_id", "transaction_events")]
    assert len(found) == 4 and set(found) == {(found[0][0], 4)}


@pytest.mark.parametrize("count", [1, 2, 126, 127, 128, 1000])
def test_transaction_events_of_one_key(client, name, count):
    client.ok("EMAPPEND", ids.default_key(name), *[name, "E"] * count)
    for _ in range(2):  # the second time from the cache
        newest = client.ok("ESCAN", name, "+", "-", "COUNT", 1, "FIELDS", 2, "transaction_events", "stream_version")
        assert as_dict(newest)["events"] == [[count, count - 1]]


@pytest.mark.parametrize("wrong", range(3))
def test_a_wrong_version_stores_nothing_and_names_its_stream(either, streams, wrong):
    bad = streams[wrong]
    reply = transaction(either, *map(xadd, streams), xadd(bad, at="7-1"))
    assert reply.text == f"WRONGVER The ID specified in XADD leaves a gap: the next one is 1-1, in stream '{bad}'"
    reply = transaction(either, *map(xadd, streams), ("EAPPEND", bad, "E", "EXPECTED_VERSION", 7), xadd(bad))
    assert reply.code == "WRONGVER" and "XADD" not in reply.text
    assert lengths(either, streams) == [0, 0, 0]
    assert transaction(either, *map(xadd, streams)) == [b"0-1"] * 3


def test_nomkstream(either, streams):
    reply = transaction(either, xadd(streams[0], "NOMKSTREAM"), xadd(streams[1]))
    assert reply.text == f"WRONGVER the stream doesn't exist (NOMKSTREAM), in stream '{streams[0]}'"


@pytest.mark.parametrize("watched", range(3))
def test_a_stream_that_is_only_watched(node, either, streams, watched):
    guard, written = streams[watched], streams[:watched] + streams[watched + 1:]
    with node.client() as other:
        for appends in [xadd(written[0])], [*map(xadd, written)]:
            either.ok("WATCH", guard)
            other.ok(*xadd(guard))
            assert is_null(transaction(either, *appends))
    assert lengths(either, written) == [0, 0]
    either.ok("WATCH", *streams)
    assert transaction(either, *map(xadd, written)) == [b"0-1", b"0-1"]


def test_a_snapshot_of_several_keys(node, either, streams):
    either.ok("WATCH", *streams)
    assert transaction(either) == []
    either.ok("WATCH", *streams)
    with node.client() as other:
        other.ok(*xadd(streams[1]))
    assert is_null(transaction(either, ("PING",)))


def test_a_unique_address(either):
    address, first, second = streams_in(1, 2, 0)
    assert transaction(either, xadd(address, at="0-1"), xadd(first)) == [b"0-1", b"0-1"]
    assert_refused(transaction(either, xadd(address, at="0-1"), xadd(second)),
                   "WRONGVER The ID specified in XADD is equal or")
    assert either.ok("EXISTS", second) == 0


def test_each_trim_goes_with_its_own_event(client, streams):
    """Each stream starts with 5 events. MAXLEN applies at its own XADD, so c's last append adds a fifth event to the 4
    that were kept."""
    a, b, c = streams
    client.pipeline(map(xadd, streams * 5))
    transaction(client, xadd(c), xadd(a), xadd(b), xadd(a, "MAXLEN", 2), xadd(c, "MAXLEN", 4), xadd(c))
    assert lengths(client, streams) == [2, 6, 5]


def test_a_deletion_changes_a_watched_stream(node, client, streams):
    a, b, _ = streams
    transaction(client, xadd(a), xadd(b))
    client.ok("WATCH", a)
    with node.client() as other:
        assert other.ok("DEL", a) == 1
    assert is_null(transaction(client, xadd(b)))
    assert transaction(client, xadd(a), xadd(b)) == [b"1-1", b"1-1"]
    assert lengths(client, [a, b]) == [1, 2]


def test_the_same_tokens_get_the_first_answer(node, either, streams):
    appends = [xadd(stream, "IDMP", "p", "t", at="0-1") for stream in streams[:2]]
    assert transaction(either, *appends) == [b"0-1", b"0-1"]
    either.ok("WATCH", streams[2])
    with node.client() as other:
        other.pipeline(map(xadd, streams))
    assert transaction(either, *appends) == [b"0-1", b"0-1"]
    assert lengths(either, streams) == [2, 2, 1] and holds(either) == 0


@pytest.mark.parametrize("new", range(3))
def test_only_some_tokens_are_known(either, streams, new):
    """A transaction is a retry only if all its idempotency keys are from one stored transaction. A mix gets EXISTS."""
    transaction(either, *(xadd(stream, "IDMP", "p", "t") for stream in streams))
    mixed = [xadd(stream, "IDMP", "p", "u" if i == new else "t") for i, stream in enumerate(streams)]
    assert_refused(transaction(either, *mixed), "EXISTS ")
    assert lengths(either, streams) == [1, 1, 1]


def test_tokens_of_different_transactions(client, streams):
    a, b, _ = streams
    for token in "tu":
        transaction(client, xadd(a, "IDMP", "p", token), xadd(b, "IDMP", "p", token))
    assert_refused(transaction(client, xadd(a, "IDMP", "p", "t"), xadd(b, "IDMP", "p", "u")), "EXISTS ")


def test_a_retry_needs_no_watch(client, streams):
    a, b, _ = streams
    client.ok("WATCH", b)
    assert transaction(client, xadd(a, "IDMP", "p", "t")) == [b"0-1"]
    assert transaction(client, xadd(a, "IDMP", "p", "t")) == [b"0-1"]


def test_an_event_id_twice(client):
    """An event id embeds 16 bits of its partition key. These two keys agree in them, so one id fits both."""
    keys = [ids.key_for_partition(3, salt=salt) for salt in (0, 2048)]
    same = ids.event_id(keys[0], 77)
    appends = [("EMAPPEND", key, f"twice-{key}", "E", "EVENT_ID", same) for key in keys]
    assert transaction(client, *appends).text == f"ERR event id {same} is given twice"


@pytest.mark.parametrize("key", ["{}", "$all"])
def test_a_process_manager_acknowledges_with_its_appends(either, streams, key):
    source, a, b = streams
    group = Group(either, key.format(source), source).create("$") if key == "$all" else None
    either.pipeline([xadd(source)] * 2)
    group = group or Group(either, source, source).create()
    for (entry, _), appends in zip(group.read("worker"), ([xadd(a)], [xadd(a), xadd(b)]), strict=True):
        work = *appends, ("XACK", group.key, group.name, entry)
        assert transaction(either, *work)[-1] == 1
        assert is_null(transaction(either, *work)), "it takes effect once"
    assert lengths(either, [a, b]) == [2, 1] and group.pending() == []


def test_an_acknowledgement_can_be_the_first_to_need_two_phases(start):
    """Only the bucket can tell that the event has another key."""
    source, target = streams_in(3, 3)
    with start().client() as client:
        client.ok(*xadd(source))
        group = Group(client, source).create()
        (entry, _), = group.read("worker")
        work = xadd(target, "IDMP", "p", "t"), ("XACK", source, "g", entry)
        assert transaction(client, *work) == [b"0-1", 1]
        assert transaction(client, *work) == [b"0-1", 1], "its first answer"
        assert group.pending() == []


def test_an_unknown_group_stores_nothing(client, streams):
    source, a, b = streams
    client.ok("XGROUP", "CREATE", source, "g", "0", "MKSTREAM")
    assert_refused(transaction(client, xadd(a), xadd(b), ("XACK", source, "other", "0-1")), "NOGROUP ")
    assert lengths(client, [a, b]) == [0, 0]


def test_feeds_show_each_part_once_and_nothing_of_a_failed_transaction(node, client, streams):
    begin = as_dict(client.ok("EAPPEND", streams[0], "Begin"))["position"]
    with node.client() as live:
        live.ok("ESUB", streams[1], "FROM", 0)
        for wrong in streams:
            assert_refused(transaction(client, *(("EAPPEND", s, "Failed") for s in streams), xadd(wrong, at="9-1")),
                           "WRONGVER")
        transaction(client, *(("EAPPEND", stream, "Stored") for stream in streams))
        client.ok("EAPPEND", streams[1], "End")
        assert [event["event_name"] for _, _, event in live.messages(2)] == [b"Stored", b"End"]
    page = as_dict(client.ok("ESCAN", "$all", begin, "+", "FIELDS", 3, "event_name", "stream_id", "transaction_events"))
    assert sorted(page["events"][1:-1]) == sorted([b"Stored", stream.encode(), 3] for stream in streams)


def test_a_connection_reads_what_it_has_written(client, streams):
    for count in range(1, 6):
        replies = client.pipeline([("MULTI",), *map(xadd, streams), ("EXEC",),
                                   *(("XREVRANGE", stream, "+", "-") for stream in streams)])
        assert [len(reply) for reply in replies[-3:]] == [count] * 3


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_pys_default_pipeline(node, names, protocol):
    many = [names() for _ in range(200)]
    with redis.Redis(port=node.port, protocol=protocol) as db:
        pipe = db.pipeline()
        for stream in many + many:
            pipe.xadd(stream, {"a": "b"})
        assert pipe.execute() == [b"0-1"] * 200 + [b"1-1"] * 200


def balance(db, account):
    return sum(int(values[b"payload"]) for _, values in db.xrange(account))


def test_transfers_overdraw_no_account_and_snapshots_have_the_sum(node):
    accounts = streams_in(0, 1, 2, 6)

    def transfer(pipe):
        source, target = random.sample(accounts, 2)
        amount = min(30, balance(pipe, source))
        pipe.multi()
        pipe.xadd(source, {"event_name": "Debited", "payload": -amount})
        pipe.xadd(target, {"event_name": "Credited", "payload": amount})

    def look(pipe):
        balances = [balance(pipe, account) for account in accounts]
        pipe.multi()
        return balances

    def work(db):
        for _ in range(8):
            db.transaction(transfer, *accounts)
            balances = db.transaction(look, *accounts, value_from_callable=True)
            assert sum(balances) == 160 and min(balances) >= 0

    with redis.Redis(port=node.port) as db, concurrent.futures.ThreadPoolExecutor(3) as pool:
        for account in accounts:
            db.xadd(account, {"event_name": "Opened", "payload": 40})
        list(pool.map(work, [db] * 3))
        # Four accounts were opened, and three workers made eight transfers of two events each.
        assert sum(db.xlen(account) for account in accounts) == 4 + 2 * 3 * 8


@pytest.mark.slow
def test_the_most_keys(client):
    many = [f"many{number}" for number in range(10001)]
    for first in range(0, 10000, 2000):
        client.ok("WATCH", *many[first:first + 2000])
    assert_refused(transaction(client, xadd(many[-1])),
                   "MAXSIZE the transaction writes or watches 10001 partition keys: expected at most 10000. "
                   "Nothing was")
    client.ok("WATCH", *many[2:])
    assert transaction(client, xadd(many[1])) == [b"0-1"]


def test_the_limit_of_bytes_is_for_all_parts(start):
    with start({"append.max_transaction_bytes": 65536, "append.max_event_bytes": 40000}).client() as client:
        targets = streams_in(0, 1)
        replies = client.pipeline([("MULTI",), *(("XADD", s, "*", "a", "x" * 35000) for s in targets), ("EXEC",)])
        assert_refused(replies[2], "MAXSIZE the transaction exceeds 65536 bytes (append.max_transaction_bytes)")
        assert_refused(replies[3], "EXECABORT")
        assert lengths(client, targets) == [0, 0]


@pytest.mark.slow
def test_a_user_needs_the_right_to_each_stream(users):
    with users("user shop on >secret ~order-* +@all -@admin\n").client("shop", "secret") as shop:
        replies = shop.pipeline([("MULTI",), xadd("order-1"), xadd("salary-1"), ("EXEC",)])
        assert [reply.code for reply in replies[2:]] == ["NOPERM", "EXECABORT"]
        assert transaction(shop, xadd("order-1"), xadd("order-2")) == [b"0-1", b"0-1"]
        assert_refused(shop.cmd("ETRANSACTIONS"), "NOPERM ")


def test_etransactions_without_holds(either):
    for words in (), ("LIST",), ("list", "COUNT", 5), ("COUNT", 1000):
        assert as_dict(either.ok("ETRANSACTIONS", *words)) == {"total": 0, "unreachable": [], "transactions": []}
    some = ids.default_key("some")
    assert_refused(either.cmd("ETRANSACTIONS", "SETTLE", some, "ABORT"), "NOTFOUND this transaction holds nothing")
    for words, expected in [(("foo",), "expected LIST, COUNT or SETTLE"), (("LIST", 1), "expected COUNT or end of"),
                            (("COUNT", 0), "COUNT 0: expected 1 to 1000"), (("COUNT", 1, 1), "expected end of input"),
                            (("SETTLE", "x", "ABORT"), "transaction id"),
                            (("SETTLE", some), "expected COMMIT or ABORT"),
                            (("SETTLE", some, "COMMIT", "now"), "expected end of input")]:
        reply = either.cmd("ETRANSACTIONS", *words)
        assert reply.code == "INVALIDARG" and expected in reply.text, reply
