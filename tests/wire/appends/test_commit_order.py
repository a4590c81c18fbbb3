"""Tests that an ECOMMIT takes effect before the commands pipelined after it, however many steps it takes.

A commit over several partition keys has two phases: the other buckets prepare and lock their keys, and then the
deciding bucket stores the commit record. `request` builds an ECOMMIT, and `outcome` gives a reply's new versions. The
node has 4 buckets, and partition N lies in bucket N % 4. `held_transfer` keeps the stream SOURCE, in bucket 0, locked
for the length of its block.

Buckets prepare in ascending order, and the last one with events decides. A name with text in braces has that text's
partition key. `deliver(...)[0][0]` is a ticket, which names one delivery by the consumer group `g`. The group's key
`$ce-NAME` selects the streams `NAME-...`."""

import os
import signal

import pytest
from support.commits import commit, deliver, event, in_each_bucket, outcome, request
from support.held import SOURCE, held_transfer
from support.ids import stream_in_partition
from support.node import wait_for

CONFIG = {"deletion.streams": "*"}


@pytest.fixture(scope="module")
def node(start):
    with start(CONFIG) as made:
        yield made


@pytest.fixture
def pair(client, name):
    """Two streams in different buckets. The second one has the commit record of a transaction over both."""
    return in_each_bucket(client, name)[:2]


def xadd(stream):
    return "XADD", stream, "*", "event_name", "Plain"


@pytest.mark.parametrize("which", [0, 1], ids=["prepared", "deciding"])
@pytest.mark.parametrize(("command", "wanted"), [
    (("DEL",), 1), (("UNLINK",), 1), (("XDEL", "0-1"), 1), (("XDELEX", "IDS", 1, "0-1"), [1]),
    (("XTRIM", "MAXLEN", 0), 1), (("XCFGSET", "MAXLEN", 5), b"OK"), (("XADD", "*", "a", "b"), b"1-1"),
    (("XLEN",), 1), (("XGROUP", "CREATE"), b"OK")], ids=lambda value: value[0] if isinstance(value, tuple) else "")
def test_a_later_command_sees_the_commit(client, pair, which, command, wanted):
    words = (*command, pair[which], "g", 0) if command[0] == "XGROUP" else (command[0], pair[which], *command[1:])
    committed, reply = client.pipeline([request(*map(event, pair)), words])
    assert (outcome(committed), reply) == ([0, 0], wanted)


def test_later_commands_of_the_event_store_see_the_commit(client, pair):
    a, b = pair
    both = [request(event(a), event(b)) for _ in range(3)]
    replies = client.pipeline([both[0], ("EERASE", a, "THROUGH", 0), both[1], ("EAPPEND", b, "E"), both[2],
                               ("EMAPPEND", f"{{{b}}}", f"x{{{b}}}", "E"), ("EAPPEND", a, "E")])
    assert (replies[1]["erased"], replies[3]["stream_version"], replies[6]["stream_version"]) == (1, 2, 3)
    assert replies[5]["first_partition_sequence"] > client.ok("ESCAN", b, 3, 3)["events"][0]["partition_sequence"]


def test_a_guard_on_another_key_is_checked_before_a_later_write(client, pair):
    for guarded, written in pair, [f"x{{{stream}}}" for stream in reversed(pair)]:
        replies = client.pipeline([request(("EXPECT", guarded, "empty"), event(written)), xadd(guarded),
                                   request(("EXPECT", guarded, 0), event(written)), ("DEL", written)])
        assert [outcome(replies[0]), outcome(replies[2]), client.ok("XLEN", written)] == [[0], [1], 0]


def test_commits_that_share_a_key_keep_their_order(client, pair):
    a, b = pair
    rounds = [[event(a), event(b)], [event(b)], [event(a)], [event(b), event(a)], [event(a), event(b)]]
    replies = client.pipeline([*(request(*events) for events in rounds), request(("EXPECT", b, 3))])
    assert list(map(outcome, replies)) == [[0, 0], [1], [1], [2, 2], [3, 3], []]


def test_an_acknowledgement_comes_before_a_later_deletion(client, name):
    """A commit without events sends its ACK only after the checks. An XDEL that overtook it would acknowledge the event
    first."""
    commit(client, event(name))
    client.ok("XGROUP", "CREATE", name, "g", 0)
    ack = "ACK", name, "g", deliver(client, name)[0][0]
    replies = client.pipeline([request(("COMMAND", name, "c"), ("EXPECT", name, 0), ack), ("XDEL", name, "0-1")])
    assert (outcome(replies[0]), replies[1]) == ([], 1)


@pytest.mark.parametrize("later", [xadd, lambda stream: request(event(stream))], ids=["XADD", "ECOMMIT"])
def test_a_commit_that_turns_out_to_need_two_phases_keeps_its_place(client, category, later):
    """Only the bucket knows that the acknowledged event has another key in the same partition."""
    job, result = stream_in_partition(category, 5), stream_in_partition(f"result{category}", 5)
    commit(client, event(job))
    client.ok("XGROUP", "CREATE", f"$ce-{category}", "g", 0)
    ack = "ACK", f"$ce-{category}", "g", deliver(client, f"$ce-{category}")[0][0]
    assert outcome(client.pipeline([request(ack, event(result)), later(result)])[0]) == [0]


def test_a_commit_whose_condition_needs_a_read_keeps_its_place(client, name):
    """1.2 MB is more than a bucket searches for UNLESS, so the node reads the key's events, and then sends the commit
    again. Version 150 shows that the XADD hasn't overtaken it."""
    commit(client, *[event(name, payload="." * 8000)] * 150)
    unless = "UNLESS", 3, f"{{{name}}}", "MATCH", "*rare*"
    assert outcome(client.pipeline([request(unless, event(name)), xadd(name)])[0]) == [150]


@pytest.mark.slow
@pytest.mark.parametrize("kinds", [("XADD", "one key"), ("one key", "XADD"), ("XADD", "two keys")],
                         ids=" before ".join)
def test_nothing_passes_a_write_that_waits_for_a_lock(start, kinds):
    """`free` isn't locked, but shares the partition of SOURCE, so their sequences show the order of the two writes. The
    watcher's append gives the second write time to overtake."""
    node, free = start(CONFIG), stream_in_partition("free", 0)
    write = {"XADD": xadd, "one key": lambda stream: request(event(stream)),
             "two keys": lambda stream: request(event(stream), event(stream_in_partition("other", 4)))}
    with node.client() as client, node.client() as watcher:
        with held_transfer(node):
            client.send(*write[kinds[0]](SOURCE))
            client.send(*write[kinds[1]](free))
            wait_for("the first write waits", lambda: any(process.get("stats", {}).get("hold_waiters")
                                                          for process in node.status()["processes"]))
            watcher.ok(*xadd(stream_in_partition("witness", 0)))
        client.reply(), client.reply()
        sequences = [client.ok("ESCAN", stream, "-", "+")["events"][-1]["partition_sequence"]
                     for stream in (SOURCE, free)]
        assert sequences == sorted(sequences)


@pytest.mark.slow
@pytest.mark.parametrize("before", [0, 1])
def test_a_commit_that_waits_for_a_lock_holds_up_only_its_own_key(start, before):
    """`free` shares the bucket of SOURCE. The commits of SOURCE keep their order, and the XADD stays behind them."""
    node, free = start(CONFIG), stream_in_partition("free", 0)
    with node.client() as client, node.client() as watcher:
        with held_transfer(node):
            commits = [request(event(stream)) for stream in [free] * before + [SOURCE, SOURCE, free]]
            for words in *commits, xadd(free):
                client.send(*words)
            wait_for("the last commit is stored", lambda: watcher.ok("XLEN", free) > before)
            watcher.ok(*xadd(stream_in_partition("witness", 0)))
            assert watcher.ok("XLEN", free) == before + 1
        first, second, last = [outcome(client.reply()) for _ in commits][before:]
        assert (second, last) == ([first[0] + 1], [before])


@pytest.mark.slow
def test_commits_on_other_keys_do_not_wait(start):
    """Bucket 1 is paused, so the first commit of each pipeline can't end. Commits without a common partition key may
    pass each other."""
    node = start(CONFIG)
    stuck, *others = (stream_in_partition(f"s{n}", partition) for n, partition in enumerate([1, 0, 2, 3, 2, 2]))
    pipelines = [[request(event(stuck), event(others[0])), request(event(others[1]), event(others[2]))],
                 [request(event(stuck)), request(event(others[3])), xadd(others[4])]]
    with node.client() as first, node.client() as second, node.client() as watcher:
        commit(watcher, event("warm-1"), event("warm-2"))
        paused = node.kill_child(1, signal.SIGSTOP)
        try:
            for client, commands in zip((first, second), pipelines, strict=True):
                for words in commands:
                    client.send(*words)
            wait_for("the later ones are stored", lambda: all(watcher.ok("XLEN", stream) for stream in others[1:]))
        finally:
            os.kill(paused, signal.SIGCONT)
        assert [len(outcome(first.reply())), len(outcome(second.reply()))] == [2, 1]
