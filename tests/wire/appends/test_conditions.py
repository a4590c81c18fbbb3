"""Tests EUNLESS, which makes EXEC return null and store nothing if an event of a partition key matches a query.

With AFTER, only events above that position in the global order count. A bucket's leader searches a bounded amount of
data for a match. A condition that needs more is "far", and is decided by a separate read. A "token" is the idempotency
key after IDMP. The node has 4 buckets, and partition N lies in bucket N % 4.

docs/guides/tags.md has the contract. tests/cluster/scenarios_conditions.py tests conditions under faults.

A partition key is written `{text}`, and every stream with that text in braces has it. `transaction` wraps commands in
MULTI and EXEC, and returns EXEC's reply. The entry id `N-1` is a stream's version N. Over several keys, a transaction
has two phases: buckets first "prepare" and lock their keys, and the last one then stores the commit record."""

import concurrent.futures
import itertools
import os
import shutil
import signal
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from shared.metrics import metrics_of
from shared.replies import assert_refused, is_null
from shared.transactions import encode_multi, transaction
from support import ids
from support.cluster import three_nodes
from support.groups import Group
from support.node import Node, wait_for
from support.resp import Client, Error, as_dict

NUMBERS = itertools.count()
# The bucket that stores the commit record of the transaction that a test pauses.
DECIDING = 3
# The partitions of a condition's key, and of the key that is written.
LAYOUTS = {"one key": (1,), "one partition": (1, 1), "one bucket": (1, 5), "before": (0, 2), "behind": (2, 0)}
# No index helps a pattern, so a leader gives up on it where its key has many events.
FAR = ("MATCH", "*rare*")
Command = tuple[object, ...]


def new_key(partition: int = 1) -> str:
    """Returns an unused hash tag in braces, whose key lies in this partition. It also serves as a stream's name."""
    return f"{{{ids.stream_in_partition(f'unless{next(NUMBERS)}', partition)}}}"


def add(stream: str, tags: str = "", *options: object, name: str = "E", at: str = "*") -> Command:
    return "XADD", stream, *options, at, "event_name", name, "tags", tags


def unless(key: str, *query: object) -> Command:
    return "EUNLESS", key, *query


def position(client: Client, key: str) -> int:
    """Returns the position up to which a query has seen the key's events, for use with AFTER."""
    return int(as_dict(client.ok("EQUERY", key, "TAGS", "nobody"))["position"])


def fill(client: Client, key: str) -> None:
    """Appends 1.2 MB to the key, which is more than a leader searches for a condition."""
    client.ok("EMAPPEND", ids.default_key(key[1:-1]), *[f"filler{key}", "E", "PAYLOAD", "." * 8000] * 150)


def counted(node: Node) -> list[float]:
    """Returns how many conditions have held, failed, and needed a read."""
    now = metrics_of(node)
    return [*(now[f'conditions_total{{outcome="{it}"}}'] for it in ("held", "failed")), now["condition_reads_total"]]


@pytest.fixture(scope="module")
def node(start: Callable[..., Node]) -> Iterator[Node]:
    with start({"deletion.streams": "*"}) as made:
        yield made


@pytest.fixture(params=[2, 3], ids=["RESP2", "RESP3"])
def either(node: Node, request: pytest.FixtureRequest) -> Iterator[Client]:
    with node.client(request.param) as connection:
        yield connection


@pytest.fixture(params=LAYOUTS.values(), ids=LAYOUTS.keys())
def keys(request: pytest.FixtureRequest) -> tuple[str, str]:
    """The partition key of the condition, and the one that is written."""
    made = [new_key(partition) for partition in request.param]
    return made[0], made[-1]


def test_only_a_match_above_after_aborts(either: Client, keys: tuple[str, str]) -> None:
    key, target = keys
    either.ok(*add(key, "course:1"))
    decide = unless(key, "AFTER", position(either, key), "TAGS", "course:1"), add(f"result{target}")
    either.ok(*add(key, "course:2"))
    assert transaction(either, *decide) == [b"OK", b"0-1"]
    either.ok(*add(key, "course:1"))
    assert is_null(transaction(either, *decide))
    assert is_null(transaction(either, unless(key, "AFTER", position(either, key) - 1), decide[1]))
    assert transaction(either, decide[1], unless(key, "AFTER", position(either, key))) == [b"1-1", b"OK"]


def test_a_name_is_unique_and_its_own_events_do_not_count(either: Client) -> None:
    key = new_key()
    claim = add(key, "name:ann"), unless(key, "TAGS", "name:ann"), add(key, "name:ann")
    assert transaction(either, *claim) == [b"0-1", b"OK", b"1-1"]
    assert is_null(transaction(either, *claim))
    assert either.ok("XLEN", key) == 2


@pytest.mark.parametrize(
    ("query", "matches"),
    [
        ((), True),
        (("TAGS", "b,a"), True),
        (("TAGS", "a,c"), False),
        (("EVENT", 2, "Left", "Joined", "TAGS", "a"), True),
        (("EVENT", 1, "Left", "TAGS", "a"), False),
        (("TAGS", "c", "OR", "EVENT", 1, "Plain"), True),
        (("MATCH", "order*", "TAGS", "a"), True),
        (("MATCH", "cart*", "TAGS", "a"), False),
        (("EVENT", 1, "Foreign"), False),
        (("TAGS", "c"), False),
    ],
)
def test_what_matches(client: Client, query: Command, *, matches: bool) -> None:
    key = new_key()
    client.pipeline([add(f"order{key}", "a,b", name="Joined"), add(key, name="Plain")])
    client.ok(*add(new_key(), "c", name="Foreign"))  # in the same partition
    for spelled in key, str(ids.default_key(key[1:-1])):
        assert is_null(transaction(client, unless(spelled, *query), add(key))) == matches


def test_each_of_several_conditions_counts(either: Client) -> None:
    made = [new_key(partition) for partition in (0, 1, 1, 2)]
    conditions = [unless(key, "TAGS", tag) for key in made for tag in "ab"]
    assert transaction(either, *conditions, add(made[1])) == [b"OK"] * 8 + [b"0-1"]
    for key, tag in itertools.product(made, "ab"):
        entry = either.ok(*add(f"match{key}", tag))
        assert is_null(transaction(either, *conditions, add(made[1])))
        either.ok("XDEL", f"match{key}", entry)
    assert either.ok("XLEN", made[1]) == 1


def test_with_watch_and_an_expected_version(node: Node, either: Client, keys: tuple[str, str]) -> None:
    key, target = keys
    condition = unless(key, "TAGS", "a")
    either.ok("WATCH", target)
    with node.client() as other:
        other.ok(*add(target))
    assert is_null(transaction(either, condition, add(target)))
    assert_refused(transaction(either, condition, add(target, at="7-1")), "WRONGVER ")
    either.ok("WATCH", target)
    assert transaction(either, ("XLEN", target), condition, add(target, at="1-1")) == [1, b"OK", b"1-1"]


def test_with_an_acknowledgement(either: Client, keys: tuple[str, str]) -> None:
    key, target = keys
    source = f"source{key}"
    either.ok(*add(source, "a"))
    group = Group(either, source).create()
    [(entry, _)] = group.read("worker")
    work = add(f"result{target}"), ("XACK", source, group.name, entry)
    assert is_null(transaction(either, unless(key, "TAGS", "a"), *work))
    assert transaction(either, unless(key, "TAGS", "b"), *work) == [b"OK", b"0-1", 1]
    assert is_null(transaction(either, unless(key, "TAGS", "b"), *work))


def test_a_repeated_token_gets_its_first_answer(either: Client, keys: tuple[str, str]) -> None:
    key, target = keys
    claim = unless(key, "TAGS", "a"), add(f"result{target}", "a", "IDMP", "p", "first")
    assert transaction(either, *claim) == [b"OK", b"0-1"]
    either.ok(*add(key, "a"))
    assert transaction(either, *claim) == [b"OK", b"0-1"]
    assert is_null(transaction(either, claim[0], add(f"result{target}", "a", "IDMP", "p", "second")))


@pytest.mark.parametrize("deletion", [("XDEL", "0-1"), ("DEL",), ("XTRIM", "MAXLEN", 0)], ids=lambda it: it[0])
def test_a_deletion_frees_a_name(client: Client, deletion: Command) -> None:
    key = new_key()
    client.ok(*add(f"ann{key}", "name:ann"))
    assert client.ok(deletion[0], f"ann{key}", *deletion[1:]) == 1
    assert transaction(client, unless(key, "TAGS", "name:ann"), add(key, "name:ann")) == [b"OK", b"0-1"]


def test_one_of_many_claims_wins(node: Node, keys: tuple[str, str]) -> None:
    key, target = keys

    def claim(_: int) -> Any:
        with node.client() as client:
            return transaction(client, unless(key, "TAGS", "name:ann"), add(key, "name:ann"), add(f"result{target}"))

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        assert [reply for reply in pool.map(claim, range(16)) if reply] == [[b"OK", b"0-1", b"0-1"]]


# --- mistakes ---


def test_in_a_pipeline_it_says_that_it_guards_nothing(either: Client) -> None:
    key = new_key()
    refusal, stored = either.pipeline([unless(key), add(key)])
    assert refusal.text.endswith("Other appends are stored without this condition")
    assert stored == b"0-1"


def test_it_needs_multi_and_an_append(either: Client) -> None:
    key = new_key()
    assert_refused(either.cmd(*unless(key)), "ERR EUNLESS without MULTI")
    assert_refused(transaction(either, unless(key), ("XLEN", key)), "ERR EUNLESS without an append")
    assert transaction(either, add(key)) == [b"0-1"]


@pytest.mark.parametrize(
    "words",
    [
        (),
        ("bare",),
        (str(uuid.UUID(int=0)),),
        *(("{k}", *rest) for rest in (("AFTER",), ("AFTER", "x"), ("TAGS", ""), ("COUNT", 1), ("OR",))),
    ],
)
def test_wrong_arguments_discard_the_transaction(either: Client, words: Command) -> None:
    key = new_key()
    replies = either.pipeline([("MULTI",), ("EUNLESS", *words), add(key), ("EXEC",), ("XLEN", key)])
    assert [replies[1].code, replies[3].code, replies[4]] == ["INVALIDARG", "EXECABORT", 0]


def test_the_two_keys_that_a_uuid_can_spell_are_not_confused(either: Client) -> None:
    """`{UUID}name` has the key UUID, and `name{UUID}` the key `{UUID}`. On the other one, a condition always holds."""
    bare = str(uuid.uuid4())
    braced = f"{{{bare}}}"
    keyed = f"{braced}users-{bare}"  # on this node, the name `users` alone may have another key already
    cases = (bare, braced, keyed), (braced, bare, f"users{braced}"), (braced, bare, bare)
    for right, wrong, stream in cases:
        claim = add(stream, stream)
        assert transaction(either, unless(right, "TAGS", stream), claim) == [b"OK", b"0-1"]
        assert is_null(transaction(either, unless(right, "TAGS", stream), claim))
        reply = transaction(either, unless(wrong, "TAGS", stream), claim)
        assert_refused(reply,
                       f"INVALIDARG EUNLESS {wrong} is not the partition key of the appended events: write {right}")
    both = add(bare), add(keyed)
    assert transaction(either, unless(bare, "TAGS", "a"), unless(braced, "TAGS", "a"), *both)[2:] == [b"1-1"] * 2


def test_an_after_from_elsewhere_is_an_error(either: Client, keys: tuple[str, str]) -> None:
    key, target = keys
    either.ok(*add(key, "a"))
    # Positions are about the nanoseconds since 1970, so this is an hour ahead. The lowest stored one is 2**57.
    future = position(either, key) + 3600 * 10**9
    reply = transaction(either, unless(key, "TAGS", "a"), unless(key, "AFTER", future), add(f"result{target}"))
    assert_refused(reply, f"INVALIDARG AFTER {future} is above all positions")
    assert transaction(either, unless(key, "AFTER", 2**57, "TAGS", "b"), add(f"result{target}")) == [b"OK", b"0-1"]


@pytest.mark.parametrize("what", [pytest.param("items", marks=pytest.mark.slow), "tags", "event names"])
def test_the_limits_count_all_conditions_together(either: Client, what: str) -> None:
    """The conditions of one transaction may have 1,000 items (alternatives), 1,000 tags and 1,000 event types."""
    key = new_key()
    words = [f"w{number}" for number in range(500)]
    half = {
        "items": [unless(key, "MATCH", "nobody")] * 500,
        "tags": [unless(key, "TAGS", ",".join(words))],
        "event names": [unless(key, "EVENT", 500, *words)],
    }[what]
    assert transaction(either, *half, *half, add(key))[-1] == b"0-1"
    reply = transaction(either, *half, *half, unless(key, "EVENT", 1, "N", "TAGS", "a"), add(key))
    assert_refused(reply, f"INVALIDARG too many {what}")


@pytest.mark.slow
def test_it_needs_the_right_to_read_what_may_match(users: Callable[..., Any]) -> None:
    with users("user shop on >secret ~*{acme} +@all -@admin\n").client("shop", "secret") as shop:
        replies = shop.pipeline([("MULTI",), unless("{acme}", "TAGS", "a"), add("x{acme}"), ("EXEC",)])
        assert [replies[1].code, replies[3].code] == ["NOPERM", "EXECABORT"]
        assert transaction(shop, unless("{acme}", "MATCH", "*{acme}", "TAGS", "a"), add("x{acme}")) == [b"OK", b"0-1"]


# --- conditions that need a read ---


def test_a_far_condition_is_read_and_keeps_its_place(node: Node, either: Client, keys: tuple[str, str]) -> None:
    key, target = keys
    result = f"result{target}"
    fill(either, key)
    before = counted(node)
    either.send_raw(encode_multi(unless(key, *FAR), add(result)))
    assert either.pipeline([add(result)] * 5)[3:] == [[b"OK", b"0-1"], b"1-1"]
    assert [either.reply() for _ in range(4)] == [b"2-1", b"3-1", b"4-1", b"5-1"]
    either.ok(*add(f"rare{key}"))
    fill(either, key)
    assert is_null(transaction(either, unless(key, "TAGS", "a"), unless(key, *FAR), add(result)))
    # One transaction was stored and one aborted. The first needed one read, and the second one for each condition.
    assert [now - then for now, then in zip(counted(node), before, strict=True)] == [1, 1, 3]
    either.ok("DEL", f"rare{key}")
    assert transaction(either, unless(key, *FAR), add(result)) == [b"OK", b"6-1"]


@pytest.mark.slow
def test_a_far_condition_with_a_repeated_token(client: Client, keys: tuple[str, str]) -> None:
    key, target = keys
    fill(client, key)
    claim = unless(key, *FAR), add(f"rare{target}", "", "IDMP", "p", "t")
    assert transaction(client, *claim) == [b"OK", b"0-1"]
    client.ok(*add(f"rare-too{key}"))
    fill(client, key)
    assert transaction(client, *claim) == [b"OK", b"0-1"]


def test_a_recent_after_needs_no_read(node: Node, client: Client) -> None:
    key = new_key()
    fill(client, key)
    before = counted(node)
    assert transaction(client, unless(key, "AFTER", position(client, key), *FAR), add(key)) == [b"OK", b"0-1"]
    assert counted(node) == [before[0] + 1, *before[1:]]


@pytest.mark.slow
@pytest.mark.parametrize("partition", [1, 2], ids=["one key", "two keys"])
def test_a_read_that_takes_too_long_gives_advice(start: Callable[..., Node], partition: int) -> None:
    """A thousand conditions that each read 20 MB. On a busy machine, other steps time out now and then, too."""
    key = new_key()
    target = key if partition == 1 else new_key(partition)
    filler = *add(f"filler{key}"), "payload", os.urandom(100000)
    with start({"network.request_timeout_ms": 100}).client() as client:
        for _ in range(200):
            wait_for("a further event", lambda: not isinstance(client.cmd(*filler), Error))
        commands = *[unless(key, *FAR)] * 1000, add(target)
        advice = b"TRYAGAIN a condition needed a read that didn't end within network.request_timeout_ms"
        wait_for("the advice", lambda: transaction(client, *commands).startswith(advice))
        wait_for("nothing is stored", lambda: client.cmd("XLEN", target) == 0)


@pytest.mark.slow
def test_what_cannot_be_read_is_an_error(start: Callable[..., Node]) -> None:
    """The second segment of the log is removed. Only a search that AFTER keeps out of it can be decided."""
    node = start({"segment.size_bytes": 131072, "bucket.count": 1})
    key = new_key()
    with node.client() as client:
        client.ok(*add(key))
        while len(node.segments()[0]) < 4:
            client.ok(*add(key, "a"), "payload", os.urandom(20000))
        after = position(client, key)
    node.stop()
    shutil.rmtree(Path(node.segments()[0][1]).parent)
    with node.start().client() as client:
        for query in ("TAGS", "b"), FAR:
            assert_refused(transaction(client, unless(key, *query), add(key)), "READERR ")
        assert transaction(client, unless(key, "AFTER", after, "TAGS", "a"), add(key))[0] == b"OK"


# --- held keys, and replicas ---


@pytest.mark.parametrize("writes", [False, True], ids=["a condition", "a part"])
def test_a_prepare_holds_its_key(node: Node, client: Client, *, writes: bool) -> None:
    """A later claim waits for the prepared transaction's lock, and fails only if that transaction stores the tag."""
    key, free, last = new_key(0), new_key(0), new_key(DECIDING)
    secret = f"secret-{next(NUMBERS)}"
    first = [unless(key, "TAGS", "a", "OR", "TAGS", secret), add(last), *([add(key, "a")] if writes else [])]
    transaction(client, add(free), add(last, "a"))
    paused = node.kill_child(DECIDING, signal.SIGSTOP)
    with node.client() as holder, node.client() as waiter:
        try:
            for sender, commands in (holder, first), (waiter, [unless(key, "TAGS", "a"), add(key, "a")]):
                sender.send_raw(encode_multi(*commands))
                assert [sender.reply() for _ in commands] + [sender.reply()] == [b"OK"] + [b"QUEUED"] * len(commands)
                client.pipeline([add(free)])
                # this append follows the request in the bucket's log, so the request has arrived
                client.pipeline([add(free)])
            assert waiter.silent(0.001)
        finally:
            os.kill(paused, signal.SIGCONT)
        assert holder.reply()[:2] == [b"OK", b"1-1"]
        assert waiter.reply() == (None if writes else [b"OK", b"0-1"])
    # A prepare logs its key, but not the condition.
    assert not any(secret.encode() in Path(path).read_bytes() for path in node.segments()[0])


@pytest.mark.slow
def test_after_null_each_replica_shows_the_match(tmp_path: Path, next_port: Callable[[], int]) -> None:
    with three_nodes(tmp_path, next_port) as cluster:
        cluster.start()
        clients = [node.client() for node in cluster.nodes]
        wait_for("all nodes know tags", lambda: all(it.cmd(*add(new_key(), "a")) == b"0-1" for it in clients))
        for number, layout in itertools.product(range(3), LAYOUTS.values()):
            writer, decider = clients[number - 1], clients[number]
            made = [new_key(partition) for partition in layout]
            key, target = made[0], made[-1]
            writer.ok(*add(key))
            decider.ok("XRANGE", key, "-", "+")  # puts the stream into this node's read cache
            writer.ok(*add(key, "a"))
            replies = decider.pipeline([("MULTI",), unless(key, "TAGS", "a"), add(target), ("EXEC",), ("XLEN", key)])
            assert replies[-2:] == [None, 2]
            fill(writer, key)
            assert transaction(decider, unless(key, *FAR), add(f"result{target}")) == [b"OK", b"0-1"]
