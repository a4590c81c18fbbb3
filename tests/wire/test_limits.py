"""What one connection may cost: time in proportion to its input, and bounded memory."""

import select
import uuid

import pytest

from support import ids
from support.node import process_rss
from support.resp import Error, encode


def seconds_of(node, client, *args):
    """The reply, and how much processor time it cost the node."""
    before = node.processor_s()
    return client.cmd(*args), node.processor_s() - before


def many_streams(count):
    return ["ESUB", *(f"stream-{i}" for i in range(count)), "FROM", "MAP",
            *(f"stream-{i}=1" for i in reversed(range(count)))]


def one_stream_of_many_keys(count):
    args = ["ESUB"]
    for i in range(count):
        args += ["s", "PARTITION_KEY", uuid.UUID(int=i).hex]
    return [*args, "FROM", "MAP", *["s=1"] * count]


@pytest.mark.parametrize("args", [
    many_streams(250_000), one_stream_of_many_keys(200_000), ["COMMAND", "DOCS", *["EAPPEND"] * 1_000_000],
    ["COMMAND", "INFO", *["EAPPEND"] * 1_000_000], ["CONFIG", "GET", *["*a*e*i*o*u*x*"] * 1_000_000],
], ids=lambda args: " ".join(args[:2]))
@pytest.mark.slow
def test_large_commands_are_refused_soon(node, slowness, args):
    with node.client() as client:
        reply, seconds = seconds_of(node, client, *args)
        assert isinstance(reply, Error) and reply.code == "MAXSIZE", reply
        assert seconds < 1.0 * slowness
        assert client.ok("PING") == b"PONG"


@pytest.mark.slow
def test_event_ids_that_a_simple_hash_takes_for_one(node, name, slowness):
    """Ids whose halves differ by the same bits: a table of them could become one long list."""
    key = ids.default_key(name)
    args = ["EMAPPEND", str(key)]
    for i in range(50_000):
        low = int(ids.event_id(key, 0, i)) & (1 << 64) - 1
        args += [name, "E", "EVENT_ID", uuid.UUID(int=(low ^ 0x0123456789ABCDEF) << 64 | low).hex]
    with node.client() as client:
        reply, seconds = seconds_of(node, client, *args)
        assert not isinstance(reply, Error), reply
        assert reply["last_partition_sequence"] - reply["first_partition_sequence"] == 49_999
        assert seconds < 0.7 * slowness
        reply, _ = seconds_of(node, client, *args, name, "E", "EVENT_ID", args[5])
        assert reply.text == f"INVALIDARG event id {uuid.UUID(args[5])} is given twice"


def test_subscriptions_of_a_connection_are_bounded(node, memory_counts):
    netd = node.child("netd")
    with node.client() as client, node.client() as other:
        before = process_rss(netd)
        replies = client.pipeline([("EPSUB", "*")] * 20_000)
        assert sum(not isinstance(reply, Error) for reply in replies) == 1000
        assert all(reply.code == "MAXSIZE" for reply in replies[1000:])
        if memory_counts:
            assert process_rss(netd) - before < 40 << 20
        client.ok("EUNSUB", replies[0])
        assert not isinstance(client.ok("EPSUB", "*"), Error), "one has ended, another may begin"
        other.ok("EPSUB", "*")


@pytest.mark.parametrize("reads", [False, True])
@pytest.mark.slow
def test_unread_replies_are_bounded(start, memory_counts, reads):
    """One pipeline whose answers are some hundred times its size, of which little or nothing is read."""
    node = start({"bucket.count": 1})
    netd = node.child("netd")
    command = encode("COMMAND", "DOCS")
    data = command * ((4 << 20) // len(command))
    with node.client() as client:
        before = most = process_rss(netd)
        client.sock.setblocking(False)
        sent = got = 0
        while got < 100 << 20:
            readable, writable, _ = select.select([client.sock] if reads else [],
                                                  [client.sock] if sent < len(data) else [], [], 0.5)
            most = max(most, process_rss(netd))
            if writable:
                sent += client.sock.send(data[sent:sent + 65536])
            elif not readable:
                break  # it reads no more, as it should
            if readable:
                got += len(client.sock.recv(20000))
        if memory_counts:
            assert most - before < (64 + 16) << 20, f"{(most - before) >> 20} MiB"
    with node.client() as client:
        assert client.ok("PING") == b"PONG"
    node.stop()
