"""XREAD BLOCK, and reading a whole partition by it."""

import random
import statistics
import threading
import time

import pytest
from shared.metrics import blocked_clients
from shared.replies import assert_refused as refused
from shared.replies import fields
from shared.replies import is_null as nothing
from support import ids, resp
from support.node import wait_for
from support.resp import Error


def wakes_of(pid):
    """How often a process has been woken."""
    with open(f"/proc/{pid}/status", encoding="ascii") as file:
        return next(int(line.split()[1]) for line in file if line.startswith("voluntary_ctxt_switches"))


@pytest.mark.parametrize("protocol", [2, 3])
def test_an_append_wakes_its_readers(node, names, protocol):
    first, second, other = names(), names(), names()
    with node.client(protocol) as reader, node.client(protocol) as behind, node.client() as writer:
        writer.ok("XADD", second, "*", "a", "old")
        for client in (reader, behind):
            client.send("XREAD", "BLOCK", 0, "STREAMS", first, second, second, 0, "$", 1)
        wait_for("both block", lambda: blocked_clients(node) == 2)
        writer.ok("XADD", other, "*", "a", "b")
        writer.ok("XADD", second, "*", "a", "new")
        entries = [[b"1-1", [b"a", b"new"]]]
        expected = [[second.encode(), entries]] * 2
        for client in (reader, behind):
            assert [list(pair) for pair in client.reply()] == expected
        assert blocked_clients(node) == 0


def test_a_transaction_comes_whole(node, name):
    with node.client() as reader, node.client() as writer:
        reader.send("XREAD", "BLOCK", 0, "STREAMS", name, "$")
        wait_for("it blocks", lambda: blocked_clients(node))
        writer.pipeline([("MULTI",), *[("XADD", name, "*", "n", i) for i in range(10)], ("EXEC",)])
        assert [entry[1][1] for entry in reader.reply()[0][1]] == [b"%d" % i for i in range(10)]


def test_time_out(client, name):
    for wait_ms in (1, 100):
        begin = time.monotonic()
        assert nothing(client.cmd("XREAD", "BLOCK", wait_ms, "STREAMS", name, 0))
        assert time.monotonic() - begin >= wait_ms / 1000


def test_what_is_behind_a_blocked_command_waits(node, name):
    with node.client() as reader, node.client() as writer:
        reader.send("XREAD", "BLOCK", 0, "STREAMS", name, "$")
        reader.send("XLEN", name)
        wait_for("it blocks", lambda: blocked_clients(node))
        assert reader.silent(0.05)
        writer.ok("XADD", name, "*", "a", "b")
        assert reader.reply()[0][0] == name.encode() and reader.reply() == 1


def test_a_blocked_command_ends_with_its_connection(node, name):
    reader = node.client()
    reader.send("XREAD", "BLOCK", 0, "STREAMS", name, "$")
    wait_for("it blocks", lambda: blocked_clients(node))
    reader.close()
    wait_for("nobody blocks", lambda: not blocked_clients(node))


@pytest.mark.parametrize("how", [(), ("TIMEOUT",), ("ERROR",)])
def test_a_wait_that_another_client_ends(node, name, how):
    with node.client() as reader, node.client() as other:
        number = reader.ok("CLIENT", "ID")
        assert other.ok("CLIENT", "UNBLOCK", number, *how) == 0
        reader.send("XREAD", "BLOCK", 0, "STREAMS", name, name + "x", "$", 0)
        reader.send("PING")
        wait_for("it blocks", lambda: blocked_clients(node))
        assert other.ok("CLIENT", "UNBLOCK", number, *how) == 1
        reply = reader.reply()
        assert reply.code == "UNBLOCKED" if how == ("ERROR",) else nothing(reply)
        assert reader.reply() == b"PONG" and blocked_clients(node) == 0


def test_an_append_is_seen_at_once(node, name):
    """The reader is woken by the append: it has its answer when the writer's next requests have theirs. If somebody
    looked from time to time, it would come hundreds of requests later."""
    requests = []
    with node.client() as reader, node.client() as writer:
        for _ in range(200):
            reader.send("XREAD", "BLOCK", 0, "STREAMS", name, "$")
            wait_for("it blocks", lambda: blocked_clients(node), every=0)
            writer.ok("XADD", name, "*", "a", "b")
            requests.append(resp.requests_until(reader, writer))
            assert len(reader.reply()[0][1]) == 1
    assert statistics.median(requests) <= 5, requests


def test_blocked_clients_cost_nothing(start):
    """While 800 clients wait, netd is woken no more often than without them, and so is the bucket."""
    node = start({"bucket.count": 1})
    children = list(node.children().values())

    def woken():
        before = sum(map(wakes_of, children))
        time.sleep(0.5)  # what is counted is what happens in this time
        return sum(map(wakes_of, children)) - before

    idle = woken()
    clients = [node.client(None) for _ in range(800)]
    for number, client in enumerate(clients):
        client.send("XREAD", "BLOCK", 0, "STREAMS", f"s-{number % 100}", "$")
    wait_for("all block", lambda: blocked_clients(node) == 800)
    before = node.processor_s()
    assert woken() < idle + 80
    assert node.processor_s() - before <= 0.02
    with node.client() as writer:
        writer.ok("XADD", "s-7", "*", "a", "b")
        for client in clients[7::100]:
            assert client.reply()[0][0] == b"s-7"
        wait_for("the others still block", lambda: blocked_clients(node) == 792)
    for client in clients:
        client.close()
    node.stop()


# --- partitions ---

def test_a_partition_is_read_like_a_stream(client, name):
    partition = ids.partition_of(ids.default_key(name))
    key = f"$partition-{partition}"
    last = client.ok("EPSEQ", partition)
    next_one = 0 if last is None else last + 1
    client.ok("XADD", name, "*", "event_name", "A")
    client.ok("XADD", name, "*", "own", "b")
    entries = client.ok("XRANGE", key, next_one, "+")
    assert [entry[0] for entry in entries] == [b"%d-1" % next_one, b"%d-1" % (next_one + 1)]
    assert entries[0][1][0::2] == [b"event_name", b"payload", b"metadata", b"event_id", b"timestamp", b"stream_id",
                                   b"stream_version"]
    assert entries[1][1] == [b"own", b"b", b"stream_id", name.encode(), b"stream_version", b"1"]
    assert client.ok("XLEN", key) == next_one + 2
    assert client.ok("XREAD", "STREAMS", key, entries[0][0])[0][1] == entries[1:]
    about = client.ok("XINFO", "STREAM", key)
    assert about["length"] == next_one + 2 and about["last-entry"] == entries[1]
    for command in (("XLEN", "$partition-32"), ("XRANGE", "$nothing", "-", "+")):
        refused(client.cmd(*command), "ERR ")


@pytest.mark.parametrize("key", ["$all", "$ce-order", "$et-OrderPaid"])
def test_what_ordered_keys_do_not_take(client, key):
    for command in (("XREAD", "STREAMS", key, "order-1", "0", "0"), ("XLEN", key), ("XINFO", "STREAM", key)):
        assert client.cmd(*command) == Error(
            f"ERR {key} is read by groups, by XRANGE, XREVRANGE, ESCAN and ESUB, and as the only key of XREAD".encode())


@pytest.mark.slow
def test_a_projection_that_keeps_its_ids(start):
    """It reads every partition, is cut off at random, and goes on from the IDs that it kept with its own data: so it
    sees each event once, in the order of its partition."""
    node = start({"bucket.count": 2})
    count, streams, dice = 1000, 50, random.Random(7)
    at = {f"$partition-{partition}".encode(): b"0" for partition in range(32)}
    seen = []

    def write():
        sent = 0
        while sent < count:
            try:
                with node.client() as client:
                    while sent < count:
                        client.ok("XADD", f"s-{sent % streams}", "IDMP", "", sent, "*", "event_name", "E",
                                  "payload", sent)
                        sent += 1
            except (OSError, resp.Closed):
                node.wait_ready()

    def read_some():
        with node.client() as client:
            for _ in range(dice.randrange(1, 20)):
                client.send("XREAD", "COUNT", dice.choice([1, 7, 100]), "BLOCK", 100, "STREAMS", *at, *at.values())
                if dice.random() < 0.1:
                    return  # its reply is lost
                reply = client.reply()
                for key, entries in [] if nothing(reply) else reply:
                    seen.extend((key, entry) for entry in entries)
                    at[key] = entries[-1][0]

    writer = threading.Thread(target=write)
    writer.start()
    killed = 0
    while writer.is_alive() or len(seen) < count:
        if len(seen) > (killed + 1) * count // 3:
            node.wait_child_replaced("netd", node.kill_child("netd"))
            killed += 1
        try:
            read_some()
        except (OSError, resp.Closed):
            node.wait_ready()
    assert killed == 2
    assert sorted(int(fields(entry)["payload"]) for _, entry in seen) == list(range(count))
    versions, places = {}, {}
    for key, entry in seen:
        event = fields(entry)
        versions.setdefault(event["stream_id"], []).append(int(event["stream_version"]))
        places.setdefault(key, []).append(int(entry[0].split(b"-")[0]))
    assert all(numbers == list(range(len(numbers))) for numbers in [*versions.values(), *places.values()])
    node.stop()


def test_a_refused_blocked_read_holds_up_nothing(client, name):
    for refused in (("BLOCK", 0, "STREAMS", name), ("BLOCK", 0, "STREAMS", name, "no id"), ("BLOCK", 0, "NONSENSE", 0)):
        assert isinstance(client.cmd("XREAD", *refused), Error)
        assert client.ok("XLEN", name) == 0


@pytest.mark.slow
def test_keys_of_one_command_are_bounded(client):
    assert client.cmd("EXISTS", *["a"] * 10001).code == "MAXSIZE"
    assert client.cmd("XREAD", "STREAMS", *["a"] * 10001, *["0"] * 10001).code == "MAXSIZE"
    replies = client.pipeline([("EXISTS", *["a"] * 10000)] * 20)  # as many as may wait, the others after them
    assert replies == [0] * 20
