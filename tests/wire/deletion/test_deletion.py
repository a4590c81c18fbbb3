"""Tests XDEL, DEL, XTRIM, XADD's MAXLEN and `deletion.rules`: who may delete, and what readers see afterwards.

XDEL erases an event's content, but keeps its header as an event of the type `$erased`. A trim removes a stream's oldest
events. DEL erases all of them. Versions are never reused. Each deletion command is recorded as an event in its
partition's log `$deletions-N`. An erasure "waits" until compaction has removed it from all disks, and is then "gone".

`filled_stream` makes a stream `open-N` with six events by default. Version V has the id `V-1`, the type Made, and the
payload `secret-V`. `versions` lists those that XRANGE returns. netd is the node's process for clients."""

import json
import select
import subprocess
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import redis
from shared.replies import error_of, is_null
from shared.streams import STREAM_NUMBERS, entry_versions, filled_stream, versions
from support.cluster import three_nodes
from support.command_line import json_lines, output_of
from support.groups import Group
from support.node import Node, wait_for
from support.resp import Client, as_dict, event, scan
from support.timing import DEADLINE_S

USERS = """user default on nopass ~* +@all
user writer on nopass ~* +@all -xtrim
user reader on nopass %R~* +@all
user officer on nopass %R~$deletions-1 %R~$deletions +@all
"""
ERASED = b"$erased"


@pytest.fixture(scope="module")
def store(start: Callable[..., Node], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """A node on which clients may delete in `person-*` and `open-*`. Its erasures wait half a day for compaction."""
    users = tmp_path_factory.mktemp("users") / "users.acl"
    users.write_text(USERS)
    users.chmod(0o600)
    node = start({"deletion.streams": "person-* open-*", "deletion.rules": "last-*=3 session-*=30d",
                  "network.users_file": users, "network.output_buffer_bytes": "1MiB", "bucket.count": 2,
                  "partition.count": 4})
    yield node
    node.kill()


@pytest.fixture(params=[2, 3])
def db(store: Node, request: pytest.FixtureRequest) -> Iterator[Client]:
    with store.client(request.param) as connection:
        yield connection


def names(client: Client, stream: str) -> list[bytes]:
    return [as_dict(fields)["event_name"] for _, fields in client.ok("XRANGE", stream, "-", "+")]


def first_event(client: Client, stream: str) -> dict[str, Any]:
    return scan(client.ok("ESCAN", stream, "-", "+", "COUNT", 1))[1][0]


def as_user(node: Node, user: str) -> Client:
    client = node.client()
    client.ok("AUTH", user, "any")
    return client


def wait_blocked(client: Client, count: int) -> None:
    wait_for("reads wait", lambda: b"blocked_clients:%d\r" % count in client.ok("INFO", "clients"))


# --- the commands ---

def test_xdel_leaves_the_head(db: Client) -> None:
    """Only full ids of existing events count, each once: here 5-1 and 3-1."""
    stream = filled_stream(db)
    before = scan(db.ok("ESCAN", stream, 3, 3))[1][0]
    assert db.ok("XDEL", stream, "5-1", "3-1", "3-1", "9-1", "2-0", "2") == 2
    assert db.ok("XDEL", stream, "3-1") == db.ok("XDEL", stream, "1-2") == db.ok("XDEL", "open-none", "0-1") == 0
    assert db.ok("XRANGE", stream, 3, 3) == [[b"3-1", [
        b"event_name", ERASED, b"payload", b"", b"metadata", b"", b"event_id", before["event_id"].encode(),
        b"timestamp", b"%d" % before["timestamp"]]]]
    assert names(db, stream) == [b"Made"] * 3 + [ERASED, b"Made", ERASED]
    assert db.ok("XLEN", stream) == 6 and db.ok("ESVER", stream) == 5
    head = before | {"event_name": ERASED, "payload": b"", "metadata": b""}
    partition, sequence = before["partition_id"], before["partition_sequence"]
    assert event(db.ok("EGET", before["event_id"])) == head
    assert scan(db.ok("EPSCAN", partition, sequence, sequence))[1] == [head]
    assert as_dict(db.ok("XRANGE", f"$partition-{partition}", sequence, sequence)[0][1])["event_name"] == ERASED
    assert b"secret-3" not in repr(db.ok("EFIND", 0, "MATCH", stream)).encode()
    assert db.ok("XADD", stream, "6-1", "a", "b") == b"6-1"
    db.ok("EPSUB", partition, "FROM", sequence)
    assert db.messages(1)[0][2] == head


@pytest.mark.parametrize("command", ["DEL", "UNLINK"])
def test_a_deleted_stream_is_no_stream(db: Client, command: str) -> None:
    stream, other = filled_stream(db), filled_stream(db, 1)
    first, size = first_event(db, stream), db.ok("DBSIZE")
    assert db.ok(command, stream, "open-none", other, stream) == 2
    assert db.ok(command, stream) == 0
    assert db.pipeline([("EXISTS", stream), ("TYPE", stream), ("TTL", stream), ("ESVER", stream), ("XLEN", stream),
                        ("XRANGE", stream, "-", "+"), ("XREVRANGE", stream, "+", "-"), ("DBSIZE",)]
                       ) == [0, b"none", -2, None, 0, [], [], size]
    assert scan(db.ok("ESCAN", stream, "-", "+")) == (False, [])
    assert error_of(db, "XINFO", "STREAM", stream) == "ERR no such key"
    assert db.ok("SCAN", 0, "MATCH", stream) == [b"0", []]
    listed = db.ok("SCAN", 0, "COUNT", 10000)[1]
    assert stream.encode() not in listed and not any(b"$deletions" in name for name in listed)
    assert event(db.ok("EGET", first["event_id"]))["event_name"] == ERASED


def test_versions_go_on(db: Client) -> None:
    stream = filled_stream(db)
    db.ok("DEL", stream)
    assert error_of(db, "XADD", stream, "0-1", "a", "b") == (
        "WRONGVER The ID specified in XADD is equal or smaller than the target stream top item: the next one is 6-1")
    assert db.ok("XADD", stream, "NOMKSTREAM", "*", "a", "b") is None
    for wrong in "exists", 4, 6:
        assert error_of(db, "EAPPEND", stream, "Again", "EXPECTED_VERSION", wrong).startswith("WRONGVER")
    for version, expected in (6, "empty"), (7, 6), (8, "any"):
        assert as_dict(db.ok("EAPPEND", stream, "Again", "EXPECTED_VERSION", expected))["stream_version"] == version
        assert versions(db, stream) == [version] and db.ok("DEL", stream) == 1
    assert db.ok("XADD", stream, "9-1", "a", "b") == b"9-1"
    assert error_of(db, "EAPPEND", stream, "Again", "EXPECTED_VERSION", "empty").startswith("WRONGVER")


def test_xtrim_is_exact(db: Client) -> None:
    stream = filled_stream(db, 12)
    for words, went, first in [("MAXLEN 20", 0, 0), ("MINID 2", 2, 2), ("MINID = 3-1", 1, 3), ("minid 3-2", 1, 4),
                               ("MINID 1", 0, 4), ("MAXLEN = 7", 1, 5), ("MAXLEN ~ 5 LIMIT 1", 2, 7),
                               ("LIMIT 0 MINID ~ 9-0", 2, 9), ("MINID 500", 3, 12), ("MAXLEN 0", 0, 12)]:
        assert db.ok("XTRIM", stream, *words.split()) == went, words
        assert versions(db, stream) == list(range(first, 12)) and db.ok("XLEN", stream) == 12 - first, words
    assert db.ok("EXISTS", stream) == db.ok("XTRIM", "open-none", "MAXLEN", 0) == 0
    assert db.ok("XADD", stream, "*", "a", "b") == b"12-1" and versions(db, stream) == [12]


def test_xadd_trims(db: Client) -> None:
    """A time as MINID with `~` trims nothing. `open-{S}` has the partition key of the stream S."""
    stream = filled_stream(db)
    for version, (words, first) in enumerate([("MAXLEN 100", 0), ("MAXLEN 6", 2), ("MAXLEN ~ 5 LIMIT 1", 4),
                                              ("NOMKSTREAM MINID = 7", 7), ("MINID ~ 1700000000000-0", 7),
                                              ("MAXLEN 1", 11), ("MAXLEN 0", 13)], 6):
        assert db.ok("XADD", stream, *words.split(), "*", "a", "b") == b"%d-1" % version
        assert versions(db, stream) == list(range(first, version + 1)), words
    tagged = f"open-{{{stream}}}"
    replies = db.pipeline([("MULTI",), *[("XADD", tagged, "*", "a", "b")] * 3,
                           ("XADD", stream, "MAXLEN", 5, "*", "a", "b"), ("XADD", tagged, "MAXLEN", 2, "*", "a", "b"),
                           ("XLEN", tagged), ("EXEC",)])
    assert replies[-1] == [b"0-1", b"1-1", b"2-1", b"13-1", b"3-1", 2] and versions(db, stream) == [13]
    assert error_of(db, "XADD", tagged, "MAXLEN", 0, "9-1", "a", "b").startswith("WRONGVER")
    assert versions(db, tagged) == [2, 3]


def test_a_rule_keeps_the_newest_events(db: Client) -> None:
    stream = f"last-{next(STREAM_NUMBERS)}"
    wait_for("the rule counts", lambda: db.ok("EAPPEND", stream, "Made") and versions(db, stream)[0] > 0)
    last = int(db.ok("XADD", stream, "*", "a", "b").partition(b"-")[0])
    assert versions(db, stream) == [last - 2, last - 1, last]
    assert error_of(db, "XTRIM", stream, "MAXLEN", 1).startswith("NOPERM")


def test_commands_keep_their_order(db: Client) -> None:
    streams = [f"open-{next(STREAM_NUMBERS)}" for _ in range(100)]
    add = [("XADD", stream, "*", "a", "b") for stream in streams]
    replies = db.pipeline([*add, ("DEL", *streams), *reversed(add), ("EXISTS", *streams), ("XLEN", streams[-1])])
    assert replies == [b"0-1"] * 100 + [100] + [b"1-1"] * 100 + [100, 1]


def test_a_deletion_goes_on_without_its_client(store: Node, db: Client) -> None:
    streams = [filled_stream(db, 1) for _ in range(3)]
    with store.client() as leaving:
        leaving.send("DEL", *streams)
    wait_for("the streams are deleted", lambda: db.ok("EXISTS", *streams) == 0)


def test_wrong_arguments(db: Client) -> None:
    stream = filled_stream(db)
    for command, text in [
        ("XDEL S", "ERR wrong number of arguments for 'xdel' command"),
        ("XDEL S 0-1 x", "ERR Invalid stream ID specified as stream command argument"),
        ("XDEL S" + " 0-1" * 10001, "MAXSIZE 10001 ids: expected at most 10000"),
        ("DEL" + " S" * 10001, "MAXSIZE 10001 keys: expected at most 10000"),
        ("XTRIM S MAXLEN -1", "ERR The MAXLEN argument must be >= 0."),
        ("XTRIM S MAXLEN 1 LIMIT 1", "ERR syntax error, LIMIT cannot be used without the special ~ option"),
        ("XTRIM S MINID ~ 1700000000000", "ERR 1700000000000 is a time"),
        ("XADD S MINID 1700000000000 * a b", "ERR 1700000000000 is a time"),
        ("DEL S $all", "ERR names that begin with $"), ("XTRIM $partition-0 MAXLEN 0", "ERR names that begin with $"),
        ("XDEL $deletions-0 0-1", "ERR names that begin with $"), ("XADD $deletions-0 * a b", "ERR names that begin"),
        ("XRANGE $deletions-4 - +", "ERR no such virtual stream"), ("EXPIRE S 1", "ERR unknown command"),
    ]:
        words = [stream if word == "S" else word for word in command.split()]
        assert error_of(db, *words).startswith(text), command[:40]
    for words in ("XDEL", stream, "0-1"), ("DEL", stream), ("UNLINK", stream), ("XTRIM", stream, "MAXLEN", 0):
        _, refusal, outcome = db.pipeline([("MULTI",), words, ("EXEC",)])
        assert refusal.text.startswith("ERR Command not allowed inside a transaction: send ")
        assert refusal.text.endswith(" before MULTI or after EXEC") and outcome.code == "EXECABORT"
    assert names(db, stream) == [b"Made"] * 6


def test_a_late_retry_brings_nothing_back(db: Client) -> None:
    stream = f"open-{next(STREAM_NUMBERS)}"
    add = "XADD", stream, "IDMP", "shop", "payment 1", "*", "event_name", "Paid", "payload", "secret"
    assert db.pipeline([add, ("XDEL", stream, "0-1"), add]) == [b"0-1", 1, b"0-1"] and names(db, stream) == [ERASED]
    assert db.pipeline([("DEL", stream), add, ("EXISTS", stream)]) == [1, b"0-1", 0]


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py(store: Node, protocol: int) -> None:
    stream = f"open-{next(STREAM_NUMBERS)}"
    with redis.Redis(port=store.port, protocol=protocol, decode_responses=True) as r:
        ids = [r.xadd(stream, {"a": "b"}, maxlen=8) for _ in range(10)]
        assert r.xlen(stream) == 8 and r.xdel(stream, ids[0], ids[9]) == 1
        assert r.xtrim(stream, maxlen=6, limit=10) == 2 and r.xtrim(stream, minid=ids[5], approximate=False) == 1
        r.xadd(stream, {"a": "b"}, minid=ids[7])
        assert r.xinfo_stream(stream)["first-entry"] == ("7-1", {"a": "b"})
        assert r.delete(stream) == 1 and r.unlink(stream) == 0


# --- who may: an XADD whose `~` trim isn't allowed still appends, and the command line may delete anywhere ---

def test_other_streams_are_protected(store: Node, db: Client) -> None:
    stream, other = filled_stream(db, prefix="invoice"), filled_stream(db)
    for words in [("XDEL", stream, "0-1"), ("DEL", other, stream), ("UNLINK", stream), ("XTRIM", stream, "MAXLEN", 5),
                  ("XTRIM", stream, "MAXLEN", "~", 5), ("XADD", stream, "MAXLEN", 1, "*", "a", "b"),
                  ("XADD", stream, "MINID", "=", 1, "*", "a", "b")]:
        assert error_of(db, *words) == f"NOPERM {stream} matches none of deletion.streams"
    replies = db.pipeline([("MULTI",), ("XADD", stream, "MAXLEN", 1, "*", "a", "b"), ("EXEC",)])
    assert [reply.code for reply in replies[1:]] == ["NOPERM", "EXECABORT"]
    assert db.ok("XADD", stream, "MAXLEN", "~", 1, "*", "a", "b") == b"6-1"
    assert versions(db, stream) == list(range(7)) and db.ok("XLEN", other) == 6
    assert output_of(store, "run", "XTRIM", stream, "MAXLEN", "2") == "5\n" and versions(db, stream) == [5, 6]


def test_users_need_rights(store: Node) -> None:
    with as_user(store, "writer") as writer, as_user(store, "reader") as reader:
        stream = filled_stream(writer)
        for words in ("XDEL", stream, "0-1"), ("DEL", stream), ("UNLINK", stream), ("XTRIM", stream, "MAXLEN", 0):
            assert error_of(reader, *words).startswith("NOPERM this user has no permissions to access")
        for words in ("XTRIM", stream, "MAXLEN", 0), ("XADD", stream, "MAXLEN", 1, "*", "a", "b"):
            assert error_of(writer, *words).startswith("NOPERM this user has no permissions to run the 'xtrim' command")
        assert writer.ok("XADD", stream, "MAXLEN", "~", 1, "*", "a", "b") == b"6-1"
        assert writer.ok("XLEN", stream) == 7 and writer.ok("XDEL", stream, "0-1") == 1
    with as_user(store, "officer") as officer:
        officer.ok("XRANGE", "$deletions-01", "-", "+")
        officer.ok("EPSCAN", 2, "-", "+", "MATCH", "$deletions")
        for key in "$deletions-2", "$partition-1", stream:
            assert error_of(officer, "XRANGE", key, "-", "+").startswith("NOPERM")


# --- readers ---

def test_reads_begin_at_the_first_event_that_is_left(db: Client) -> None:
    stream = filled_stream(db)
    db.ok("XTRIM", stream, "MINID", 4)
    assert entry_versions(db.ok("XRANGE", stream, 1, "+", "COUNT", 1)) == [4] and db.ok("XRANGE", stream, 0, 3) == []
    assert entry_versions(db.ok("XREVRANGE", stream, "+", "-")) == [5, 4] and db.ok("XREVRANGE", stream, 3, "-") == []
    assert entry_versions(db.ok("XREAD", "STREAMS", stream, "0-1")[0][1]) == [4, 5]
    for words, more, wanted in [("1 +", False, [4, 5]), ("0 + COUNT 1", True, [4]), ("+ - COUNT 2", False, [5, 4]),
                                ("0 3 BLOCK 0", False, [])]:
        has_more, events = scan(db.ok("ESCAN", stream, *words.split()))
        assert (has_more, [found["stream_version"] for found in events]) == (more, wanted), words
    info = as_dict(db.ok("XINFO", "STREAM", stream))
    assert entry_versions([info["first-entry"], info["last-entry"]]) == [4, 5]
    assert [info[name] for name in ("length", "entries-added", "max-deleted-entry-id", "recorded-first-entry-id",
                                    "last-generated-id")] == [2, 6, b"3-1", b"4-1", b"5-1"]
    db.ok("ESUB", stream, "FROM", 1)
    db.ok("XADD", stream, "*", "a", "b")
    assert [found["stream_version"] for _, _, found in db.messages(3)] == [4, 5, 6]


def test_who_waits_at_a_deleted_stream_gets_its_next_event(store: Node, db: Client) -> None:
    stream = filled_stream(db)
    db.ok("DEL", stream)
    reads = [store.client() for _ in range(3)]
    for client, start in zip(reads, ["0", "$", "+"]):
        client.send("XREAD", "BLOCK", 0, "STREAMS", stream, start)
    with store.client() as subscriber:
        for start in 2, "LATEST":
            subscriber.ok("ESUB", stream, "FROM", start)
        wait_blocked(db, 3)
        db.ok("XADD", stream, "MAXLEN", 1, "*", "a", "b")
        assert [found["stream_version"] for _, _, found in subscriber.messages(2)] == [6, 6]
    for client in reads:
        with client:
            assert entry_versions(client.reply()[0][1]) == [6]


@pytest.mark.parametrize(("deletion", "wanted"), [("XTRIM S MINID 4", [4, 5, 6]), ("DEL S", [6])])
def test_a_subscriber_is_overtaken(store: Node, deletion: str, wanted: list[int]) -> None:
    with store.client() as db, store.client() as subscriber:
        stream = filled_stream(db)
        subscription = subscriber.ok("ESUB", stream, "FROM", 0, "WINDOW", 1)
        assert subscriber.messages(1)[0][2]["stream_version"] == 0
        db.ok(*deletion.replace("S", stream).split())
        subscriber.ok("EACK", subscription, 0)
        db.ok("XADD", stream, "*", "a", "b")
        assert [found["stream_version"] for _, _, found in subscriber.messages(len(wanted), ack=1)] == wanted


def test_a_stream_of_one_event_is_never_empty(store: Node) -> None:
    with store.client() as writer, store.client() as reader, store.client() as subscriber:
        stream, count, seen = filled_stream(writer, 1), 200, [0]
        subscriber.ok("ESUB", stream, "FROM", 1, "WINDOW", 2)
        writing = threading.Thread(target=lambda: [writer.ok("XADD", stream, "MAXLEN", 1, "*", "a", "b")
                                                   for _ in range(count)])
        writing.start()
        while seen[-1] < count:
            length, entries = reader.pipeline([("XLEN", stream), ("XRANGE", stream, "-", "+")])
            assert length == len(entries) == 1
            seen += entry_versions(reader.ok("XREAD", "BLOCK", 0, "STREAMS", stream, f"{seen[-1]}-1")[0][1])
        writing.join()
        pushed = [0]
        while pushed[-1] < count:
            pushed.append(subscriber.messages(1, ack=1)[0][2]["stream_version"])
        assert seen == sorted(set(seen)) and pushed == sorted(set(pushed))


@pytest.mark.slow
def test_long_replies_keep_their_length(store: Node) -> None:
    """The replies exceed what netd and the sockets buffer, so most of their events are read after the second trim."""
    stream, count, first = f"open-{next(STREAM_NUMBERS)}", 6000, 5900
    reads = [("XRANGE", stream, "-", "+"), ("XREVRANGE", stream, "+", 1), ("XREAD", "STREAMS", stream, 0)]
    clients = [store.client(rcvbuf=4096) for _ in reads]
    with store.client() as db:
        for _ in range(count // 1000):
            db.pipeline([("XADD", stream, "*", "event_name", "Made", "payload", "x" * 2500)] * 1000)
        db.ok("XTRIM", stream, "MINID", 10)
        for client, read in zip(clients, reads):
            client.send(*read)
            assert select.select([client.sock], [], [], DEADLINE_S)[0]
        db.ok("XTRIM", stream, "MINID", first)
    for client, read in zip(clients, reads):
        with client:
            reply = client.reply()
            entries = reply[0][1] if read[0] == "XREAD" else reply[::-1] if read[0] == "XREVRANGE" else reply
            assert entry_versions(entries) == list(range(10, count)) and client.ok("PING") == b"PONG"
            found = [fields[1] for _, fields in entries]
            assert found.count(ERASED) > 2000 and found[first - 10:] == [b"Made"] * (count - first)


@pytest.mark.parametrize("appends", [True, False])
def test_watch(store: Node, db: Client, appends: bool) -> None:
    """If the transaction has an append, the bucket checks the watch. Otherwise netd does. Only an append, or the loss
    of the last event, changes a watched stream."""
    def is_changed_by(stream: str, *commands: str) -> bool:
        db.ok("WATCH", stream)
        for command in commands:
            other.ok(*command.replace(" S", " " + stream).split())
        inside = ("XADD", f"{{{stream}}}-log", "*", "a", "b") if appends else ("PING",)
        return is_null(db.pipeline([("MULTI",), inside, ("EXEC",)])[-1])

    with store.client() as other:
        stream = filled_stream(db)
        assert not is_changed_by(stream, "XDEL S 5-1", "XTRIM S MAXLEN 2")
        assert is_changed_by(stream, "XADD S MAXLEN 2 * a b")
        assert is_changed_by(stream, "XTRIM S MAXLEN 0")
        assert not is_changed_by(stream, "DEL S")
        assert is_changed_by(stream, "XADD S * a b", "DEL S")
        assert is_changed_by(filled_stream(db), "DEL S")


def test_deletions_are_events(db: Client) -> None:
    """A trim that removes nothing isn't recorded, nor is a trim at an append."""
    stream = filled_stream(db)
    partition = first_event(db, stream)["partition_id"]
    key, before = f"$deletions-{partition}", db.ok("XLEN", f"$deletions-{partition}")
    db.ok("EPSUB", "*", "MATCH", "$deletions")
    db.pipeline([("XDEL", stream, "3-1", "5-1"), ("XTRIM", stream, "MAXLEN", 4), ("XTRIM", stream, "MAXLEN", 4),
                 ("XADD", stream, "MAXLEN", 4, "*", "a", "b"), ("UNLINK", stream)])
    assert db.ok("XLEN", key) == before + 3
    entries = db.ok("XRANGE", key, before, "+")
    assert db.ok("XREVRANGE", key, "+", before)[::-1] == entries
    assert [list(pair) for pair in db.ok("XREAD", "STREAMS", key, before)] == [[key.encode(), entries]]
    events = [as_dict(fields) for _, fields in entries]
    assert [found["event_name"] for found in events] == [b"Erased", b"Trimmed", b"Deleted"]
    address = "127.0.0.1:%d" % db.sock.getsockname()[1]
    assert [json.loads(found["payload"]) for found in events] == [
        {"command": command, "user": "default", "address": address} for command in ("XDEL", "XTRIM", "UNLINK")]
    assert [json.loads(found["metadata"])["streams"] for found in events] == [
        [{"stream": stream, "erased": [3, 5]}], [{"stream": stream, "first": 2}],
        [{"stream": stream, "first": 7, "erased_below": 7}]]
    assert [(pushed["stream_id"], pushed["metadata"]) for _, _, pushed in db.messages(3)] == [
        (b"$deletions", found["metadata"]) for found in events]
    [[_, newest]] = db.ok("XREVRANGE", f"$partition-{partition}", "+", "-", "COUNT", 1)
    assert as_dict(newest)["stream_id"] == key.encode()
    assert db.ok("SCAN", 0, "MATCH", key) == [b"0", []]
    assert as_dict(db.ok("ESTREAMS", 0, "MATCH", "$deletions"))["streams"] == []


# --- groups ---

def test_deleted_events_count_as_acknowledged(db: Client) -> None:
    stream = filled_stream(db, 8)
    group = Group(db, stream).create()
    assert len(group.read("ann", "COUNT", 4)) == 4
    db.pipeline([("XDEL", stream, "2-1", "5-1"), ("XTRIM", stream, "MINID", 1)])
    assert [id for id, _ in group.read("ann", start="0")] == ["1-1", "3-1"]
    assert [id for id, _ in group.read_all("bob")] == ["4-1", "6-1", "7-1"]
    assert [held.id for held in group.pending()] == ["1-1", "3-1", "4-1", "6-1", "7-1"]
    db.ok("DEL", stream)
    assert group.read("ann") == group.read("ann", start="0") == [] and group.pending() == []
    info = as_dict(db.ok("XINFO", "STREAM", stream))
    assert (info["length"], info["groups"], info["entries-added"], info["first-entry"]) == (0, 1, 8, None)
    db.ok("XADD", stream, "*", "a", "b")
    assert [id for id, _ in group.read("ann")] == ["8-1"]


def test_an_ordered_group_goes_on_behind_an_erased_event(db: Client) -> None:
    """A group on `$all` holds an event back until the one before it is acknowledged. An erasure counts as that."""
    group = Group(db, "$all", f"g{next(STREAM_NUMBERS)}").create("$")
    stream = filled_stream(db, 2)
    assert [fields["payload"] for _, fields in group.read("ann", "COUNT", 1)] == [b"secret-0"]
    db.ok("XDEL", stream, "0-1")
    found: list[bytes] = []

    def has_both() -> bool:
        found.extend(fields["event_name"] for _, fields in group.read("bob"))
        return len(found) >= 2

    wait_for("the next event, and the deletion", has_both)
    assert sorted(found) == [b"Erased", b"Made"] and group.pending("ann") == []
    db.ok("XGROUP", "DESTROY", "$all", group.name)


# --- the operator ---

def test_the_operator_sees_what_waits(store: Node) -> None:
    with store.client() as db:
        stream, spaced = filled_stream(db, prefix="person"), "person-ann [b]"
        db.pipeline([("XDEL", stream, "3-1", "5-1"), ("XTRIM", stream, "MAXLEN", 4), ("XADD", spaced, "*", "a", "b")])
        address = "127.0.0.1:%d" % db.sock.getsockname()[1]
    output_of(store, "run", "DEL", spaced)
    assert [line.split()[2:] for line in output_of(store, "deletions", "--stream", stream).splitlines()] == [
        ["ADDRESS", "ON", "DISK", "COMMAND"], ["default", address, "waits:", "node", "0", "XDEL", stream, "3-1", "5-1"],
        ["default", address, "-", "XTRIM", stream, "MINID", "2"]]
    assert output_of(store, "deletions", "--stream", spaced).endswith(f'  DEL "{spaced}"\n')
    rows = json_lines(store, "deletions", "--stream", "person-*")
    waits = [{"node": 0, "away": False}]
    assert sorted(tuple(map(row.get, ("command", "user", "stream", "on_disk", "waits_for"))) for row in rows) == [
        ("DEL", "operator", spaced, "waits", waits), ("XDEL", "default", stream, "waits", waits),
        ("XTRIM", "default", stream, None, None)]
    assert store.cli("-d", store.dir, "deletions", "--stream", "none").stderr.startswith("Nothing was deleted")
    wait_for("status tells of them", lambda: " since 20" in output_of(store, "status"), every=0.1)
    assert "erasures pending in " in output_of(store, "cluster", "status")
    figures = dict(line.rsplit(" ", 1) for line in output_of(store, "metrics").splitlines() if line[0] != "#")
    [erasure] = [row for row in rows if row["command"] == "XDEL"]
    bucket = '{bucket="%d"}' % (erasure["partition"] % 2)
    assert int(figures["sierradb_erasures_waiting" + bucket]) >= 2 and figures["sierradb_erasing_late" + bucket] == "0"
    since_s = float(figures["sierradb_erasing_since_timestamp_seconds" + bucket])
    assert -3600 < since_s - erasure["timestamp"] / 1000 < 60


def test_tail_streams_and_append(store: Node) -> None:
    """Beside `$deletions`, `tail` reads whole partitions, which have trimmed events until compaction. So all six events
    are copied."""
    with store.client() as db:
        stream, gone = filled_stream(db, prefix="open-copied"), filled_stream(db, prefix="open-copied")
        db.pipeline([("XDEL", stream, "4-1"), ("XTRIM", stream, "MINID", 3), ("DEL", gone)])
    for start in ("--from", "start"), ("-n", "5"):
        lines = json_lines(store, "tail", stream, gone, *start, "--no-follow")
        assert [(line["version"], line["name"]) for line in lines] == [(3, "Made"), (4, "$erased"), (5, "Made")]
    for order in [], ["--latest"]:
        listed = json_lines(store, "streams", "open-copied-*", *order)
        assert [(line["stream"], line["events"]) for line in listed] == [(stream, 3)]
    lines = json_lines(store, "tail", "$deletions", stream, "--from", "start", "--no-follow")
    assert sum(line["stream"].startswith("$deletions-") and stream in str(line["metadata"]) for line in lines) >= 2
    copied = [line | {"stream": line["stream"].replace("open-", "copy-"), "id": f"copy-{at}"}
              for at, line in enumerate(lines)]
    done = subprocess.run([store.binary, "append", "-d", store.dir], env=store.environment(), text=True,
                          timeout=DEADLINE_S,
                          input="".join(json.dumps(line) + "\n" for line in copied), capture_output=True, check=False)
    assert done.stdout == "6 events stored\n" and "lines of $deletions left out" in done.stderr, done.stderr


def test_tail_ends_when_its_stream_is_deleted(store: Node) -> None:
    """`tail` blocks once its pipe is full, so it is far from the stream's end when the DEL comes."""
    with store.client() as db:
        stream = f"open-{next(STREAM_NUMBERS)}"
        db.pipeline([("XADD", stream, "*", "a", "x" * 200)] * 3000)
        with subprocess.Popen([store.binary, "tail", "-d", store.dir, stream, "--from", "start", "--no-follow"],
                              env=store.environment(), stdout=subprocess.PIPE) as tail:
            try:
                assert tail.stdout.readline()
                db.ok("DEL", stream)
                assert tail.communicate(timeout=DEADLINE_S)[0].count(b"\n") < 2999 and tail.returncode == 0
            finally:
                tail.kill()


@pytest.mark.slow
def test_gone_means_all_disks(tmp_path: Path, next_port: Callable[[], int]) -> None:
    cluster = three_nodes(tmp_path, next_port, "bucket: {count: 1}\nsegment: {size_bytes: 1MiB}\n"
                          "deletion: {streams: 'person-*', within_ms: 100}\n")
    here, _, away = cluster.nodes

    def disk_of(stream: str) -> str:
        return " ".join(output_of(here, "deletions", "--stream", stream).partition("\n")[2].split()[4:-2])

    def holders(stream: str) -> list[int]:
        files = [[Path(path) for path in node.segments()[0]] for node in cluster.nodes]
        return [i for i in range(3) if any(f"secret of {stream}".encode() in path.read_bytes() for path in files[i])]

    with cluster:
        cluster.start()
        with here.client() as db:
            db.pipeline(("XADD", f"person-{i}", "*", "name", f"secret of person-{i}") for i in (1, 2))
            wait_for("all nodes have the events", lambda: holders("person-2") == [0, 1, 2])
            assert db.ok("DEL", "person-1") == 1
            wait_for("the first erasure is gone", lambda: disk_of("person-1") == "gone", every=0.05)
            assert holders("person-1") == []
            away.stop()
            assert db.ok("DEL", "person-2") == 1
        wait_for("only one node is missing", lambda: disk_of("person-2") == "waits: node 2 is unreachable", every=0.05)
        assert holders("person-2") == [2]
        away.config["deletion.rules"] = "last-*=1"
        away.start(wait=False)
        wait_for("the second erasure is gone", lambda: disk_of("person-2") == "gone", every=0.05)
        assert holders("person-2") == []
        cluster.wait_ok()
        [problem] = cluster.report(0)["problems"]
        assert problem.startswith("node 2 ") and "has other deletion.rules than node" in problem
