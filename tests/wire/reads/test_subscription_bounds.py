"""Tests the limits of subscriptions: a start beyond a partition's end, many filters at once, and their total memory.

In EPSUB, `FROM MAP PARTITION=SEQUENCE` is a subscriber's checkpoint, so one beyond the end is an error. Any other start
beyond the end just waits. Subscriptions and blocked reads share 256 MiB, and LARGE_FILTER has 50 KB of text.

EPSUB subscribes to partitions, and EPSCAN reads one. A sequence numbers a partition's events from 0, and FROM names the
first one that is wanted. MATCH and EVENT filter by stream pattern and event type."""

from contextlib import ExitStack

import pytest
from shared.metrics import blocked_clients
from support import ids
from support.command_line import following
from support.node import wait_for
from support.resp import Error, as_dict

LARGE_FILTER = [*[word for i in range(100) for word in ("MATCH", f"{i:x<250}")],
                "EVENT", 100, *[f"{i:n<250}" for i in range(100)]]


def append(client, name, partition):
    return as_dict(client.ok("EAPPEND", ids.stream_in_partition(name, partition), "Made"))["partition_sequence"]


def next_message(client):
    while (push := client.push())[0] != b"message":
        pass
    return push[1], as_dict(push[3])


def test_a_checkpoint_beyond_the_end_is_refused(client, name):
    """A checkpoint for a partition that isn't subscribed to, here 4, is ignored."""
    last = append(client, name, 3)
    for words in (), ("MATCH", "x*"), ("DEFAULT", 0):
        reply = client.cmd("EPSUB", "2-4", "FROM", "MAP", "2=0", f"3={last + 2}", *words)
        assert isinstance(reply, Error) and reply.code == "INVALIDARG", reply
        assert f"3={last + 2} is beyond the end of partition 3, whose last sequence is {last}:" in reply.text
    subscription = client.ok("EPSUB", 3, "FROM", "MAP", f"3={last + 1}", "4=999999")
    append(client, name, 3)
    found, event = next_message(client)
    assert (found, event["partition_sequence"]) == (subscription, last + 1)


@pytest.mark.parametrize("words", [(), ("MAP", "DEFAULT")])
def test_other_positions_beyond_the_end_wait(client, name, words):
    last = append(client, name, 3)
    client.ok("EPSUB", 3, "FROM", *words, last + 2)
    assert [append(client, name, 3) for _ in range(2)][1] == next_message(client)[1]["partition_sequence"]


def test_tail_starts_beyond_the_end_of_some_partitions(start):
    with start() as node, node.client() as client:
        for _ in range(3):
            append(client, "order", 3)
        with following(node, "tail", "--all", "--from", "2", "--json") as next_line:
            assert '"order' in next_line()


def test_each_of_many_filters_gets_its_live_events(client, name):
    forms = [("MATCH", "{name}-{i}-*"), ("MATCH", "*-{i}-{name}"), ("EVENT", "1", "{name}-{i}-")]
    wanted = {client.ok("EPSUB", "*", *(word.format(name=name, i=i) for word in forms[i % 3])): i for i in range(30)}
    client.pipeline([("EAPPEND", f"{name}-{i}-{name}", f"{name}-{i}-", "PAYLOAD", i) for i in range(30)])
    got = [next_message(client) for _ in range(30)]
    assert {subscription: int(event["payload"]) for subscription, event in got} == wanted


@pytest.mark.slow
def test_subscriptions_and_blocked_reads_share_a_bound(start):
    with start() as node, ExitStack() as stack:
        clients = [stack.enter_context(node.client()) for _ in range(6)]
        replies = [client.cmd("EPSUB", 0, *LARGE_FILTER) for client in clients[1:] for _ in range(1000)]
        assert not isinstance(replies[3000], Error)
        assert replies[-1].code == "MAXSIZE" and "256 MiB" in replies[-1].text
        while not isinstance(clients[0].cmd("EPSUB", "*"), Error):
            pass
        keys = [f"s{i}" for i in range(1000)]
        assert clients[0].cmd("XREAD", "BLOCK", 0, "STREAMS", *keys, *["0"] * len(keys)).code == "MAXSIZE"
        assert clients[0].cmd("EPSCAN", 0, 0, "+", "BLOCK", 0, *LARGE_FILTER).code == "MAXSIZE"
        clients[0].send("XREAD", "BLOCK", 0, "STREAMS", "s", 0)
        wait_for("a small read blocks all the same", lambda: blocked_clients(node))
        clients[1].close()
        wait_for("there is room again", lambda: not isinstance(clients[5].cmd("EPSUB", 0, *LARGE_FILTER), Error))
