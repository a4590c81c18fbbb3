"""Tests XCFGSET, which gives one stream a retention by length or age, and the option ACKED of trims and erasures.

With ACKED, an event is removed only when every consumer group that may deliver it has acknowledged it. That includes
groups on virtual keys such as `$all`. XDELEX replies for each id with 1 (erased), 2 (a group still needs it) or -1 (no
such event). The id `N-1` is version N. Only streams named `stream*`, as `name` is, may be deleted in.

`retention` gives [MAXLEN, MAXAGE, ACKED], with 0 for what isn't set. The rule in `deletion.rules` keeps 3 events of its
stream. `group.drain()` reads and acknowledges all events, and returns their ids."""

import json

import pytest
from support.groups import Group, entries
from support.node import wait_for
from support.resp import as_dict
from support.timing import now_ms, wait_until_ms


@pytest.fixture(scope="module")
def node(start):
    with start({"deletion.streams": "stream*", "deletion.rules": "stream-ruled=3"}) as made:
        yield made


def add(client, stream, count=1, *options):
    return [client.ok("XADD", stream, *options, "*", "event_name", "E").decode() for _ in range(count)]


def stored(client, stream):
    return [id for id, _ in entries(client.ok("XRANGE", stream, "-", "+"))]


def retention(client, stream):
    info = as_dict(client.ok("XINFO", "STREAM", stream))
    return [info[field] for field in ("max-len", "max-age", "acked") if field in info]


def test_maxlen_trims_at_once_and_at_each_append(client, name):
    add(client, name, 5)
    assert retention(client, name) == [] and client.ok("XCFGSET", name, "MAXLEN", 2) == b"OK"
    assert stored(client, name) == ["3-1", "4-1"] and retention(client, name) == [2, 0, 0]
    key = as_dict(client.ok("EAPPEND", name, "E"))["partition_key"]
    assert stored(client, name) == ["4-1", "5-1"]
    client.ok("EMAPPEND", key, name, "E", name, "E", name, "E")
    assert stored(client, name) == ["7-1", "8-1"]
    client.pipeline([("MULTI",), *(("XADD", stream, "*", "a", 1) for stream in ("x", "y", "z", name)), ("EXEC",)])
    assert stored(client, name) == ["8-1", "9-1"]
    # With `delay`, this stores a schedule, and the node then appends a copy of it.
    client.ok("XADD", name, "*", "event_name", "Due", "delay", 0)
    wait_for("the copy has come", lambda: stored(client, name) == ["10-1", "11-1"])
    assert client.ok("XCFGSET", name, "PERSIST") == b"OK" and retention(client, name) == []
    assert add(client, name, 2) and len(stored(client, name)) == 4


def test_a_change_is_recorded_and_del_removes_the_setting(client, name):
    partition = as_dict(client.ok("EAPPEND", name, "E"))["partition_id"]
    client.ok("XCFGSET", name, "MAXAGE", 900, "ACKED", "MAXLEN", 1)
    [(_, record)] = entries(client.ok("XREVRANGE", f"$deletions-{partition}", "+", "-", "COUNT", 1))
    said = json.loads(record["metadata"])
    assert record["event_name"] == b"Configured" and said["streams"] == [{"stream": name, "first": 0}]
    assert (said["max_len"], said["max_age"], said["acked"]) == (1, 900, True)
    assert client.ok("XDELEX", name, "IDS", 1, "0-1") == [1] and retention(client, name) == [1, 900, 1]
    client.ok("DEL", name)
    assert add(client, name, 3) == stored(client, name) and retention(client, name) == []


def test_a_stream_without_events_takes_a_setting_if_it_has_a_group(client, name):
    assert client.cmd("XCFGSET", name, "MAXLEN", 1) == b"ERR no such key"
    group = Group(client, name).create()
    assert client.ok("XCFGSET", name, "MAXLEN", 1, "ACKED") == b"OK"
    assert add(client, name, 3) == stored(client, name) == group.drain()
    assert add(client, name) == stored(client, name)


@pytest.mark.parametrize(("words", "error"), [
    ("", "MAXLEN, MAXAGE or PERSIST"), ("ACKED", "MAXLEN, MAXAGE"), ("MAXLEN 0", "from 1"), ("MAXAGE 0", "from 1"),
    ("MAXAGE 9999999999", "to 3155760000"), ("MAXLEN", "none"), ("MAXLEN 1 MAXLEN 2", "twice"),
    ("MAXLEN 1 PERSIST", "PERSIST alone"), ("IDMP-DURATION 5", "never expires"),
])
def test_wrong_arguments_set_nothing(client, name, words, error):
    add(client, name, 2)
    reply = client.cmd("XCFGSET", name, *words.split())
    assert reply.code == "ERR" and error in reply.text and retention(client, name) == []


def test_the_stricter_of_setting_and_rule_wins(client):
    name = "stream-ruled"
    for length, kept in (9, 3), (2, 2):
        add(client, name)
        client.ok("XCFGSET", name, "MAXLEN", length)
        assert add(client, name, 5)[-kept:] == stored(client, name)


@pytest.mark.slow
def test_maxage_goes_by_the_time_of_storing(client, name):
    for _ in range(2):  # the second time, the stream has been empty
        before = now_ms()
        client.ok("XADD", name, "*", "event_name", "E", "timestamp", 10**12)
        if not retention(client, name):
            client.ok("XCFGSET", name, "MAXAGE", 1)
        wait_for("it is trimmed", lambda: client.ok("XLEN", name) == 0)
        assert now_ms() - before >= 1000 and retention(client, name) == [0, 1, 0]
        wait_until_ms(now_ms() + 1100)


@pytest.mark.slow
def test_maxage_with_acked_waits_for_the_groups(client, name):
    ids, group = add(client, name, 3), Group(client, name).create()
    assert group.ids("ann", "COUNT", 2) == ids[:2] and group.ack(ids[0]) == 1
    client.ok("XCFGSET", name, "MAXAGE", 1, "ACKED")
    assert wait_for("one is trimmed", lambda: (left := stored(client, name)) != ids and left) == ids[1:]
    assert group.ack(ids[1]) == 1 and group.drain() == ids[2:]
    wait_for("all are trimmed", lambda: client.ok("XLEN", name) == 0)


@pytest.mark.parametrize(("key", "options", "holds"), [
    ("$ce-@", "", True), ("$ce-@", "ORDER STREAM", True), ("$ce-other", "", False), ("$et-Other", "", True),
    ("$all", "MATCH @-*", True), ("$all", "MATCH other-*", False), ("$tag-other", "", True),
])
def test_groups_on_virtual_keys_hold_events_back(client, name, key, options, holds):
    """`$ce-X` has the streams `X-...`. A group on a type (`$et-`) or a tag needs every event that it hasn't passed,
    even one that doesn't match. `got[0]` is the event of `beside`, and `got[N + 1]` version N."""
    category = name.replace("-", "")
    stream, beside = f"{category}-1{{k}}", f"{category}-2{{k}}"
    group = Group(client, key.replace("@", category), name).create("$", *options.replace("@", category).split())
    try:
        add(client, beside), add(client, stream, 4)
        assert client.ok("XDELEX", stream, "ACKED", "IDS", 2, "0-1", "9-1") == ([2, 2] if holds else [1, -1])
        assert client.ok("XTRIM", stream, "MAXLEN", 0, "ACKED") == (0 if holds else 3)
        got = [id for id, _ in group.read_all("ann")]
        if got:
            assert group.ack(*got[1:3], got[4]) == 3
            assert client.ok("XDELEX", stream, "ACKED", "IDS", 2, "2-1", "3-1") == [2, 1]
            assert client.ok("XTRIM", stream, "MAXLEN", 0, "ACKED") == 2 and group.ack(got[3]) == 1
        assert add(client, stream, 1, "MAXLEN", "~", 0, "ACKED")[:holds] == stored(client, stream)
    finally:
        client.ok("XGROUP", "DESTROY", group.key, name)


def test_a_protected_stream_refuses_and_acknowledges_nothing(client):
    ids, group = add(client, "ledger"), Group(client, "ledger").create()
    assert group.ids() == ids
    for words in ("XACKDEL", "ledger", "g", "IDS", 1, *ids), ("XDELEX", "ledger", "IDS", 1, *ids), (
            "XCFGSET", "ledger", "MAXLEN", 1):
        assert client.cmd(*words).code == "NOPERM"
    assert [held.id for held in group.pending()] == ids == stored(client, "ledger")


def test_they_are_refused_in_a_transaction_and_beyond_their_limit(client, name):
    assert client.cmd("XDELEX", name, "IDS", 10001, *["0-1"] * 10001).code == "MAXSIZE"
    assert client.cmd("XDELEX", "$all", "IDS", 1, "0-1").code == "ERR"
    for words in f"XDELEX {name} IDS 1 0-1", f"XACKDEL {name} g IDS 1 0-1", f"XCFGSET {name} PERSIST":
        assert client.pipeline([("MULTI",), words.split(), ("EXEC",)])[-1].code == "EXECABORT"


@pytest.mark.slow
def test_a_drained_queue_is_empty_in_whatever_order_it_was_done(client, name):
    """XACKDEL leaves placeholders, and moves the stream's start only past those at its beginning."""
    ids = [id.decode() for id in client.pipeline([("XADD", name, "*", "n", n) for n in range(6000)])]
    group = Group(client, name).create()
    assert len(group.read_all("ann")) == 6000
    assert client.ok("XACKDEL", name, "g", "IDS", 5999, *ids[:0:-1]) == [1] * 5999 and client.ok("XLEN", name) == 6000
    assert client.ok("XACKDEL", name, "g", "ACKED", "IDS", 1, ids[0]) == [1]
    assert client.ok("XLEN", name) == 0 and group.pending() == []


@pytest.mark.slow
def test_they_need_the_rights_of_xdel_and_xtrim(start, tmp_path):
    users = tmp_path / "users.acl"
    users.write_text("user worker on >the-password-of-worker ~* +@all -xdel -xtrim\n")
    users.chmod(0o600)
    config = {"network.password": "the-password-of-default", "network.users_file": users, "deletion.streams": "*"}
    with start(config, password=config["network.password"]) as node, node.client(None) as client:
        client.ok("AUTH", "worker", "the-password-of-worker")
        add(client, "jobs")
        for words, right in (("XDELEX jobs IDS 1 0-1", "'xdel'"), ("XACKDEL jobs g IDS 1 0-1", "'xdel'"),
                             ("XCFGSET jobs MAXLEN 1", "'xtrim'")):
            reply = client.cmd(*words.split())
            assert reply.code == "NOPERM" and right in reply.text
