"""Tests the newer Redis options for workers: CLAIM, ACKED, XACKDEL, XDELEX, and a group that starts at a time.

If Redis 8.8 or newer is on the PATH, every test also runs against it, which confirms the expected replies. XACKDEL and
XDELEX reply for each id with 1 (deleted), 2 (a group still needs it) or -1 (not found). `group.claim` reads with CLAIM,
and returns (id, idle ms, earlier deliveries). With ACKED, a command removes only events that every group has
acknowledged."""

import pytest
from support.groups import Group, entries_of
from support.redis_server import RedisServer, redis_version
from support.timing import now_ms, wait_until_ms

HOUR_MS = 3_600_000
SERVERS = ["sierradb", "redis"] if redis_version() >= (8, 8) else ["sierradb"]


@pytest.fixture(scope="module", params=SERVERS)
def server(request, start, tmp_path_factory, next_port):
    if request.param == "sierradb":
        with start({"deletion.streams": "*"}) as node:
            yield node
    else:
        redis = RedisServer(tmp_path_factory.mktemp("redis"), next_port())
        yield redis
        redis.stop()


@pytest.fixture
def client(server):
    with server.client() as connection:
        yield connection


def fill(client, key, count):
    return [client.ok("XADD", key, f"{n}-1", "n", n).decode() for n in range(count)]


def stored(client, key):
    """Returns the stream's ids without those of erased events, which Redis doesn't show."""
    return [id.decode() for id, fields in client.ok("XRANGE", key, "-", "+") if fields[0] == b"n"]


@pytest.mark.parametrize("hello", [2, 3])
def test_claim_gives_released_then_idle_then_new_events(server, name, hello):
    """As in Redis, FATAL sets the count of deliveries to the largest number, and SILENT takes one back. A released
    event counts as idle since 1970."""
    with server.client(hello) as client:
        ids, group = fill(client, name, 6), Group(client, name).create()
        assert group.ids("ann", "COUNT", 5) == ids[:5]
        wait_until_ms(now_ms() + 2)
        assert client.ok("XCLAIM", name, "g", "ann", 0, ids[0]) != []
        assert [group.nack(mode, ids[n]) for mode, n in (("FAIL", 3), ("FATAL", 1), ("SILENT", 4))] == [1, 1, 1]
        before = wait_until_ms(now_ms() + 2)
        got = group.claim("bob", 1)
        assert [(id, earlier) for id, _, earlier in got] == [
            (ids[3], 1), (ids[1], 2**63 - 1), (ids[4], 0), (ids[2], 1), (ids[0], 2), (ids[5], 0)]
        assert all(before <= idle <= now_ms() for _, idle, _ in got[:3])
        assert HOUR_MS > got[3][1] > got[4][1] >= 1 and got[5][1] == 0
        assert {held.consumer for held in group.pending()} == {"bob"}


def test_claim_obeys_count_and_noack_and_not_an_id(client, name):
    ids, group = fill(client, name, 4), Group(client, name).create()
    assert group.ids("ann", "COUNT", 2) == ids[:2]
    assert group.claim("bob", HOUR_MS, "COUNT", 1) == [(ids[2], 0, 0)]
    assert [id for id, _, _ in group.claim("eve", 0, "COUNT", 1)] == ids[:1]
    assert sorted(id for id, _, _ in group.claim("sam", 0, "NOACK")) == ids
    assert [(held.id, held.deliveries) for held in group.pending("sam")] == [(ids[0], 3), (ids[1], 2), (ids[2], 2)]
    assert entries_of(client.ok(*group.reading("ann", "CLAIM", 0, start="0"))) == []
    assert [id for id, _ in group.read("sam", "CLAIM", 0, start="0")] == ids[:3]


def test_a_blocked_claim_gets_an_event_that_becomes_idle(server, client, name):
    group = Group(client, name).create()
    with server.client() as plain, server.client() as patient:
        ids = fill(client, name, 1)
        before = now_ms()
        assert group.ids() == ids
        plain.send(*group.reading("plain", "BLOCK", 0))
        patient.send(*group.reading("patient", "BLOCK", 0, "CLAIM", HOUR_MS))
        [(id, idle, earlier)] = group.claim("bob", 150, "BLOCK", 0)
        assert (id, earlier) == (ids[0], 1) and idle >= 150 and now_ms() - before >= 150


@pytest.mark.parametrize(("words", "error"), [
    ("XREADGROUP GROUP g c CLAIM x STREAMS @ >", "min-idle-time is not an integer or out of range"),
    ("XREADGROUP GROUP g c CLAIM -1 STREAMS @ >", "min-idle-time must be a positive integer"),
    ("XREAD CLAIM 1 STREAMS @ 0", "The CLAIM option is only supported by XREADGROUP. You called XREAD instead."),
    ("XACKDEL @ g IDS 0 0-1", "Number of IDs must be a positive integer"),
    ("XACKDEL @ g IDS x 0-1", "Number of IDs must be a positive integer"),
    ("XACKDEL @ g IDS 2 0-1", "The `numids` parameter must match the number of arguments"),
    ("XACKDEL @ g IDS 1 0-1 1-1", "syntax error"),
    ("XACKDEL @ g ACKED DELREF IDS 1 0-1", "syntax error"),
    ("XACKDEL @ g IDS 2 0-1 x", "Invalid stream ID specified as stream command argument"),
    ("XACKDEL @ g IDS 1", "wrong number of arguments for 'xackdel' command"),
    ("XDELEX @ IDS 1", "wrong number of arguments for 'xdelex' command"),
    ("XDELEX @ ACKED IDS 1", "The `numids` parameter must match the number of arguments"),
    ("XDELEX @ SOON IDS 1 0-1", "syntax error"),
    ("XTRIM @ MAXLEN 0 ACKED DELREF", "syntax error"),
    ("XTRIM @ KEEPREF ACKED MAXLEN 0", "syntax error"),
])
def test_wrong_arguments_change_nothing(client, name, words, error):
    ids, group = fill(client, name, 2), Group(client, name).create()
    assert group.ids() == ids
    assert client.cmd(*words.replace("@", name).split()) == f"ERR {error}".encode()
    assert stored(client, name) == [held.id for held in group.pending()] == ids


def test_xackdel_erases_when_the_last_group_is_done(client, name):
    ids = fill(client, name, 3)
    one, other = Group(client, name, "one").create(), Group(client, name, "other").create()
    assert one.ids() == ids and other.ids("ann", "COUNT", 1) == ids[:1]
    assert client.ok("XACKDEL", name, "one", "ACKED", "IDS", 4, *ids[:2], ids[0], "9-1") == [2, 2, -1, -1]
    assert [held.id for held in one.pending()] == ids[2:] and client.ok("XLEN", name) == 3
    assert client.ok("XACKDEL", name, "other", "IDS", 2, *ids[:2], "ACKED") == [1, -1]
    assert client.ok("XLEN", name) == 2 and other.ids() == ids[1:]
    assert client.ok("XACKDEL", name, "nobody", "IDS", 1, ids[1]) == [-1]
    assert client.ok("XACKDEL", name, "other", "DELREF", "IDS", 1, ids[2]) == [1]
    assert stored(client, name) == [ids[1]] and one.pending() == []
    assert client.ok("XACKDEL", name, "other", "ACKED", "IDS", 1, ids[1]) == [1]
    assert client.ok("XLEN", name) == 0 and other.pending() == []
    assert client.ok("XACKDEL", f"{name}-none", "one", "IDS", 2, *ids[:2]) == [-1, -1]


def test_xdelex_acked_keeps_what_a_group_needs(client, name):
    ids = fill(client, name, 4)
    assert client.ok("XDELEX", name, "ACKED", "IDS", 3, ids[0], ids[0], "9-1") == [1, -1, -1]
    group = Group(client, name).create()
    assert group.ids("ann", "COUNT", 2) == ids[1:3] and group.ack(ids[1]) == 1
    # An id beyond the stream's end counts as needed, because the group hasn't reached it.
    assert client.ok("XDELEX", name, "ACKED", "IDS", 4, *ids[1:], "9-1") == [1, 2, 2, 2]
    assert stored(client, name) == ids[2:] and client.ok("XLEN", name) == 2
    assert client.ok("XDELEX", name, "IDS", 2, ids[3], ids[1]) == [1, -1]


def test_the_slower_group_decides_what_acked_trims(client, name):
    ids = fill(client, name, 6)
    assert client.ok("XTRIM", name, "ACKED", "MAXLEN", 5) == 1
    fast, slow = Group(client, name, "fast").create(), Group(client, name, "slow").create()
    assert fast.drain() == ids[1:] and slow.ids("ann", "COUNT", 2) == ids[1:3] and slow.ack(ids[1]) == 1
    assert client.ok("XTRIM", name, "MAXLEN", 0, "ACKED") == 1 and stored(client, name) == ids[2:]
    assert slow.ack(ids[2]) == 1
    assert client.ok("XADD", name, "MAXLEN", 0, "ACKED", "6-1", "n", 6) == b"6-1"
    assert stored(client, name) == [*ids[3:], "6-1"]
    assert slow.drain() == [*ids[3:], "6-1"]
    assert client.ok("XTRIM", name, "MINID", "5-1", "ACKED") == 2
    assert client.ok("XADD", name, "ACKED", "MAXLEN", 0, "7-1", "n", 7) == b"7-1"
    assert stored(client, name) == ["6-1", "7-1"]


def test_a_stream_group_begins_at_a_time(client, name):
    ids, times = [], []
    for n in range(5):
        ids.append(client.ok("XADD", name, "*", "n", n).decode())
        times.append(wait_until_ms(now_ms() + 1))
    group = Group(client, name).create(times[2])
    assert group.drain() == ids[3:]
    for at in 0, 4, 3:
        client.ok("XGROUP", "SETID", name, "g", f"{times[at]}-0")
        assert group.drain() == ids[at + 1:]
    client.ok("XGROUP", "SETID", name, "g", times[0] - HOUR_MS)
    assert group.drain() == ids
