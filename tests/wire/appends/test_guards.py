"""Tests that a transaction is never stored without a guard (WATCH or EUNLESS) that its client asked for.

After a failed WATCH, EXEC returns null if it was pipelined with that WATCH, or appends to one of its streams. After a
failed EXEC, the watches still guard a repeat of the same transaction. Any other transaction is free of them, because a
pooled connection may have passed to another client. The last tests bound the memory of watches, and check the warnings
for valid commands that guard nothing.

EUNLESS aborts EXEC if an event of a partition key (`{text}`) matches a query. The entry id `N-1` is a stream's version
N. Partition N lies in bucket N % bucket.count, and each bucket has its own process, which `paused` freezes."""

import contextlib
import os
import signal
import uuid

import pytest
from support import resp
from support.ids import stream_in_partition
from support.node import process_rss, wait_for

TOO_MANY = [f"filler-{number}" for number in range(10_000)]
# Further arguments that make a WATCH fail, for the user `some`. It takes up to 10,000 streams of 255 bytes each.
FAULTS = {"ordered key": ["$all"], "long name": ["x" * 300], "too many": TOO_MANY,
          "partition key": ["PARTITION_KEY", str(uuid.uuid4())], "permission": ["secret"]}
USERS = """user default on nopass ~* +@all
user some on >pw ~stream-* ~filler-* ~x* ~$all ~PARTITION_KEY ~*-*-*-*-* +@all
user no-watch on >pw ~* +@all -watch
user no-transactions on >pw ~* +@all -@transaction
"""


@pytest.fixture(scope="module")
def node(start, tmp_path_factory):
    users = tmp_path_factory.mktemp("users") / "users"
    users.touch(0o600)
    users.write_text(USERS)
    with start({"network.users_file": users, "network.request_timeout_ms": 120_000}) as made:
        yield made


@pytest.fixture(scope="module")
def hasty(start):
    """A node whose requests time out after one second."""
    with start({"bucket.count": 2, "network.request_timeout_ms": 1000}) as made:
        yield made


def add(stream, note="stale"):
    return "XADD", stream, "*", "by", note


def unit(*commands):
    """Returns the commands between MULTI and EXEC."""
    return [("MULTI",), *commands, ("EXEC",)]


def store(client, *commands):
    """Pipelines the commands as a transaction, and returns EXEC's reply."""
    return client.pipeline(unit(*commands))[-1]


def fails(reply):
    return isinstance(reply, resp.Error)


def settled(client, *commands):
    """Repeats the commands until the last reply is no error, and returns it. On a busy machine, `hasty` times out."""
    return wait_for("a success", lambda: not fails(reply := client.pipeline(commands)[-1]) and [reply])[0]


@contextlib.contextmanager
def paused(node, bucket):
    pid = node.kill_child(bucket, signal.SIGSTOP)
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


# --- A WATCH that fails ---


@pytest.mark.parametrize("fault", FAULTS)
def test_a_failed_watch(client, names, fault):
    watched, other = names(), names()
    watch = ("WATCH", watched, *FAULTS[fault])
    client.ok("AUTH", "some", "pw")
    replies = client.pipeline([watch, ("XLEN", watched), *unit(add(other)), *unit(add(other, "next"))])
    assert fails(replies[0]) and (replies[4], replies[7]) == (None, [b"0-1"]), "what is pipelined relies on it"
    assert fails(client.cmd(*watch)) and store(client, add(other), add(watched)) is None, "so does its stream's append"
    assert store(client, add(watched, "next")) == [b"0-1"], "but only the next transaction's"
    assert fails(client.cmd(*watch)) and store(client, add(other, "pooled")) == [b"1-1"], "no other one does"


@pytest.mark.parametrize("end", [[("UNWATCH",)], [("RESET",), ("HELLO", 3)], [("MULTI",), ("DISCARD",)], [("DISCARD",)],
                                 [("WATCH", "{}")]], ids=lambda end: " ".join(command[0] for command in end))
def test_the_end_of_a_failed_watch(client, name, end):
    assert fails(client.cmd("WATCH", name, "$all"))
    client.pipeline([str(word).format(name) for word in command] for command in end)
    assert store(client, add(name)) == [b"0-1"]


def test_a_watch_of_other_streams_does_not_end_it(client, names):
    first, second = names(), names()
    assert fails(client.cmd("WATCH", first, second, "$all"))
    client.ok("WATCH", first)
    assert store(client, add(first), add(second)) is None


@pytest.mark.parametrize("guard", [
    [("WATCH",)], [("AUTH", "no-watch", "pw"), ("WATCH", "a")], [("WATCH", "a", bytes(9_000_000))],
    [("EUNLESS", "{a}", "TAGS", "t")]], ids=["no key", "denied", "unreadable", "EUNLESS before MULTI"])
def test_other_refusals_of_a_pipelined_guard(client, name, guard):
    replies = client.pipeline([*guard, *unit(add(name))])
    assert fails(replies[-4]) and replies[-1] is None
    assert store(client, add(name)) == [b"0-1"]


def test_a_watch_inside_multi(client, names):
    watched, other = names(), names()
    assert store(client, ("WATCH", watched), add(other)) is None
    for appended, reply in (watched, None), (other, [b"0-1"]):
        client.ok("MULTI")
        assert fails(client.cmd("WATCH", watched))
        client.ok(*add(appended))
        assert client.cmd("EXEC") == reply


@pytest.mark.slow
def test_a_watch_that_times_out(hasty, name):
    account, limit = stream_in_partition(name, 0), stream_in_partition(name, 1)
    with hasty.client() as waiting, hasty.client() as pipelining:
        with paused(hasty, 1):
            waiting.send("WATCH", account, limit)
            replies = pipelining.pipeline([("WATCH", limit), *unit(add(account))])
            assert fails(waiting.reply()) and fails(replies[0]) and replies[-1] is None
        assert settled(waiting, *unit(add(account))) is None
        assert settled(waiting, ("XLEN", account)) == 0


def test_a_denied_multi(client, name):
    client.ok("AUTH", "no-transactions", "pw")
    replies = client.pipeline([*unit(("EUNLESS", "{a}", "TAGS", "t"), add(name)), ("XLEN", name)])
    assert (replies[0].code, replies[3].code, replies[4]) == ("NOPERM", "NOPERM", 0)
    assert client.cmd("MULTI").code == "NOPERM" and client.ok(*add(name)) == b"0-1", "who has read the refusal goes on"


# --- An EXEC that fails ---


@pytest.fixture
def failed(node, client, names):
    """Lets an EXEC fail, and then changes its watched stream. Returns its command, which would now succeed
    unguarded."""
    watched, written = names(), names()
    # The id 1-1 is refused as long as `written` has no version 0.
    second = ("XADD", written, "1-1", "by", "stale")
    client.ok("WATCH", watched)
    assert store(client, second).code == "WRONGVER"
    with node.client() as other:
        other.pipeline([add(written, "other"), add(watched, "other")])
    return second


def test_a_repeat_has_the_watches(client, failed):
    assert store(client, failed) is None
    assert store(client, failed) == [b"1-1"], "null has ended them, as in Redis"


def test_another_transaction_has_not(client, failed):
    assert store(client, (*failed[:-1], "pooled")) == [b"1-1"]


@pytest.mark.parametrize("end", [[("UNWATCH",)], [("RESET",), ("HELLO", 3)], [("MULTI",), ("DISCARD",)],
                                 [("WATCH", "another")]], ids=lambda end: end[-1][0])
def test_the_end_of_kept_watches(client, failed, end):
    client.pipeline(end)
    assert store(client, failed) == [b"1-1"]


@pytest.mark.slow
@pytest.mark.parametrize("appends", [True, False])
def test_repeats_after_timeouts(hasty, name, appends):
    account, limit = stream_in_partition(name, 0), stream_in_partition(name, 1)
    commands = unit(add(account) if appends else ("XLEN", account))
    with hasty.client() as client, hasty.client() as other:
        settled(client, ("WATCH", limit))
        settled(other, ("XADD", limit, "IDMP", "p", "k", "*", "by", "other"))
        # the restart drops the bucket's read cache, which could answer while it is paused
        hasty.wait_child_replaced(1, hasty.kill_child(1))
        with paused(hasty, 1):
            replies = client.pipeline(commands * 2)
            assert fails(replies[2]) and fails(replies[5])
        assert settled(client, *commands) is None
        assert settled(other, ("XLEN", account)) == 0


# --- What watches cost ---


def test_a_stream_is_watched_once(node, client, name):
    client.ok("WATCH", name)
    with node.client() as other:
        other.ok(*add(name))
    assert client.pipeline([("WATCH", *[name] * 6000)] * 2) == [b"OK"] * 2
    assert store(client, add(name)) is None, "its first state counts"


@pytest.mark.slow
def test_all_watches_share_a_bound(start, memory_counts):
    """A node allows 96 MiB for watches, at about 110 bytes each plus the name: these 3.6 MB fit about 27 times. Beyond
    that, each connection may still watch 4 KiB. netd is the node's process for clients."""
    node = start({"bucket.count": 1})
    watch = ("WATCH", *(f"{number:0>250}" for number in range(10_000)))
    before = process_rss(node.child("netd"))
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(node.client()) for _ in range(60)]
        replies = [client.cmd(*watch) for client in clients]
        assert replies[:20] == [b"OK"] * 20 and all(reply.code == "MAXSIZE" for reply in replies[30:])
        assert process_rss(node.child("netd")) - before < 128 << 20 or not memory_counts
        with node.client() as small:
            small.ok("WATCH", "account")
            assert store(small, ("XADD", "account", "*", "large", bytes(4 << 20))) == [b"0-1"]
        clients[0].close()
        wait_for("its memory is free", lambda: clients[-1].cmd(*watch) == b"OK")


# --- Valid, but no guard ---

KEY = str(uuid.uuid4())
# Each key is a part of a warning in the log. Its value has the mistake, and a similar request that is correct.
MISTAKES = {
    "that condition can't see": (
        unit(("EUNLESS", "{course}", "TAGS", "a"), ("EAPPEND", "student", "E", "TAGS", "a")),
        unit(("EUNLESS", "{course}", "TAGS", "a"), ("EAPPEND", "student", "E", "TAGS", "b"))),
    "add event_name": (
        unit(("EUNLESS", "{e}", "TAGS", "t"), ("XADD", "e", "*", "type", "E", "tags", "t")),
        [("XADD", "e", "*", "type", "E", "tags", "t")]),
    "watches another stream": (
        [("WATCH", "w"), *unit(("EAPPEND", "w", "E", "PARTITION_KEY", KEY))],
        [("WATCH", f"{{{KEY}}}w"), *unit(("EAPPEND", "w", "E", "PARTITION_KEY", KEY))]),
    "appends outside MULTI": (
        [("WATCH", "o"), add("o"), ("UNWATCH",)], [("WATCH", "o"), add("p"), ("UNWATCH",)]),
    "EMAPPEND takes no tags": (
        [("EMAPPEND", KEY, "m", "E", "TAGS", "a")], [("EMAPPEND", KEY, "TAGS", "E", "m", "E")]),
    "looks like an option": (
        [("EMAPPEND", KEY, "m", "E", "expected-version", 7)], [("EMAPPEND", KEY, "m", "E", "v", "E")]),
    "CAUGHTUP is the name of a stream": ([("ESUB", "quiet", "CAUGHTUP")], [("ESUB", "quiet", "FROM", 0, "CAUGHTUP")]),
    "TAGS is the name of a stream": ([("ESUB", "quiet", "TAGS", "a")], [("ESUB", "TAGS", "a")]),
}


def test_likely_mistakes_are_logged_once(start):
    node = start({"bucket.count": 1})
    with node.client() as client:
        for _, right in MISTAKES.values():
            assert not any(map(fails, client.pipeline(right)))
        for wrong, _ in [*MISTAKES.values()][:1] * 2:
            client.pipeline(wrong)
        wait_for("the first warning", lambda: "doubtful" in node.log_text())
        assert node.log_text().count("doubtful") == 1
        for wrong, _ in [*MISTAKES.values()] * 2:
            replies = client.pipeline(wrong)
            assert not any(map(fails, replies)) and None not in replies, replies
    node.stop()
    assert [node.log_text().count(words) for words in MISTAKES] == [1] * len(MISTAKES)
