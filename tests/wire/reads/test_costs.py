"""Tests that readers cost nothing for events that they don't want, miss none that they do, and use bounded memory.

The tests of cost compare the node's CPU time (`cpu_us_of`) with and without the unrelated readers or events.
"Bystanders" are readers that wait for events which never come. tests/bench/order has the measurements.

KINDS are the kinds of such readers, and `append` appends events that none of them wants. `$all` reads all events in the
order of their positions, `$ce-X` the streams `X-...`, `$et-X` a type and `$tag-X` a tag. netd is the process for
clients. A bucket (one log of the store) remembers ranges in which a filter has no match, so that a repeated poll
needn't scan them again. `memory_counts` is false under a sanitizer."""

import contextlib
from collections.abc import Callable
from functools import partial

import pytest
from support.bystanders import KINDS, append, bystanders, cpu_us_of, send_all
from support.node import Node, process_peak, process_rss, wait_for
from support.ordered import position_of
from support.resp import Client, Error, encode

KEY = "00000000-0000-4000-8000-000000000000"  # of partition 0
READERS = 2000
# Reads that each match the event of `append_rare`, but exclude the first such event, which is their checkpoint.
POLLS = {
    "XREAD $ce-": "XREAD STREAMS $ce-rare {id}",
    "XREAD BLOCK": "XREAD BLOCK 1 STREAMS $ce-rare {id}",
    "XREAD $et-": "XREAD STREAMS $et-Rare {id}",
    "XREAD $tag-": "XREAD STREAMS $tag-rare {id}",
    "XRANGE": "XRANGE $ce-rare ({id} +",
    "XREVRANGE": "XREVRANGE $ce-rare + ({id}",
    "ESCAN $all": "ESCAN $all {next} + MATCH *-rare",
    "ESCAN, two filters": "ESCAN $tag-both {next} + EVENT 1 Rare",
    "EPSCAN": "EPSCAN 0 {sequence} + MATCH rare-*",
    "EPSCAN in reverse": "EPSCAN 0 + {sequence} MATCH rare-*",
    "EQUERY": f"EQUERY {KEY} MATCH rare-* AFTER {{position}}",
}


def least_us(node: Node, work: Callable[[], object]) -> float:
    return min(cpu_us_of(node, work) for _ in range(5))


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_an_append_costs_little_for_other_readers(start: Callable[..., Node], kind: str) -> None:
    node = start()
    with node.client() as client:
        work = partial(append, client, 1000)
        alone = least_us(node, work)
        with bystanders(node, KINDS[kind], READERS):
            assert least_us(node, work) < 3 * alone


def append_rare(client: Client) -> dict[str, object]:
    """Appends the rare event, and returns the checkpoints after it in each form that POLLS needs."""
    stream = f"{{{KEY}}}rare-rare"
    client.ok("XADD", stream, "*", "event_name", "Rare", "tags", "rare,both")
    entry_id = client.ok("XREVRANGE", "$all", "+", "-", "COUNT", 1)[0][0]
    position = position_of(entry_id)
    return {"id": entry_id.decode(), "position": position, "next": position + 1, "sequence": client.ok("EPSEQ", 0) + 1}


def append_others(client: Client, count: int) -> None:
    event = ["XADD", f"{{{KEY}}}busy-1", "*", "event_name", "Busy", "tags", "both"]
    for _ in range(count // 1000):
        client.pipeline([["MULTI"], *[event] * 1000, ["EXEC"]])


def poll(node: Node, words: list[str]) -> int:
    """Runs a read on a new connection, and returns the number of rare events in its reply."""
    with node.client() as client:
        return repr(client.ok(*words)).count("'Rare'")


@pytest.mark.slow
def test_an_empty_poll_costs_the_same_however_old_its_checkpoint(node: Node) -> None:
    with node.client() as client:
        old = append_rare(client)
        polls = {name: text.format(**old).split() for name, text in POLLS.items()}
        at_the_end = {name: least_us(node, partial(poll, node, words)) for name, words in polls.items()}
        append_others(client, 100_000)
        for name, words in polls.items():
            assert poll(node, words) == 0, name
            assert least_us(node, partial(poll, node, words)) < 4 * at_the_end[name], name
        for count in 1, 2:
            append_rare(client)
            append_others(client, 1000)
            for name, words in polls.items():
                assert [poll(node, words), poll(node, words)] == [count, count], name


@pytest.mark.slow
def test_quiet_groups_skip_the_events_of_others(node: Node) -> None:
    keys = [f"$ce-calm{number}" for number in range(20)]
    reads = [["XREADGROUP", "GROUP", "g", "c", "STREAMS", key, ">"] for key in keys]
    with node.client() as client:
        send_all(client, [["XGROUP", "CREATE", key, "g", "$"] for key in keys])
        work = partial(send_all, client, reads + [["XINFO", "GROUPS", key] for key in keys])
        at_the_end = max(cpu_us_of(node, work) for _ in range(5))
        append_others(client, 100_000)
        assert cpu_us_of(node, work) < 10 * at_the_end
        client.ok("XADD", f"{{{KEY}}}calm7-1", "*", "event_name", "Calm")
        assert [client.ok("XINFO", "GROUPS", key)[0]["lag"] for key in keys] == [int(key == keys[7]) for key in keys]
        assert [client.ok(*read) is not None for read in reads] == [key == keys[7] for key in keys]


def test_an_erasure_fills_a_gap_of_erased_events(start: Callable[..., Node]) -> None:
    """An erasure changes an event's type to `$erased`, so a range that had no such event may get one."""
    node = start({"bucket.count": 1, "deletion.streams": "*"})
    with node.client() as client:
        append(client, 300)
        assert client.ok("XRANGE", "$et-$erased", "-", "+") == []
        assert client.ok("XDEL", "busy-7", "0-1") == 1
        assert len(client.ok("XRANGE", "$et-$erased", "-", "+")) == 1


def test_a_blocked_scan_ends_when_other_events_pass_its_end(node: Node) -> None:
    with node.client() as reader, node.client() as writer:
        append(writer, 1)
        begin = int(writer.ok("EPOSITION")) + 1
        reader.send("ESCAN", "$ce-none", begin, begin, "BLOCK", 0)
        wait_for("it is blocked", lambda: b"blocked_clients:1\r" in writer.ok("INFO", "clients"))
        append(writer, 1)
        assert reader.reply()["events"] == []


@pytest.mark.slow
def test_requests_behind_blocked_reads_have_a_total_bound(start: Callable[..., Node], memory_counts: bool) -> None:
    node = start({"bucket.count": 1, "network.output_buffer_bytes": "4MiB"})
    netd, count = node.child("netd"), 50
    before = process_rss(netd)
    with contextlib.ExitStack() as stack, node.client() as control:
        clients = [stack.enter_context(node.client()) for _ in range(count)]
        for client in clients:
            client.send_raw(encode("XREAD", "BLOCK", 0, "STREAMS", "s", "$") + b"PING\r\n" * 4000)
        wait_for("all are blocked", lambda: b"blocked_clients:%d\r" % count in control.ok("INFO", "clients"))
        assert not memory_counts or process_rss(netd) - before < 48 << 20
        for client in clients[1:]:
            client.close()
        wait_for("they have gone", lambda: b"blocked_clients:1\r" in control.ok("INFO", "clients"))
        control.ok("XADD", "s", "*", "event_name", "E")
        assert [clients[0].reply() for _ in range(4001)][1:] == [b"PONG"] * 4000


KEYS = [f"k{number}" for number in range(10_000)]
WIDE = {"EXISTS": [("EXISTS", *KEYS)], "WATCH": [("WATCH", *KEYS), ("UNWATCH",)],
        "XREAD": [("XREAD", "STREAMS", *KEYS, *["0"] * len(KEYS))], "EXEC": [("MULTI",), ("EXISTS", *KEYS), ("EXEC",)]}


@pytest.mark.slow
@pytest.mark.parametrize("kind", WIDE)
def test_commands_with_many_keys_have_a_total_bound(start: Callable[..., Node], memory_counts: bool, kind: str) -> None:
    node = start({"bucket.count": 1})
    request = b"".join(encode(*command) for command in WIDE[kind])
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(node.client()) for _ in range(30)]
        for client in clients:
            client.send_raw(request)
        clients.pop().close()
        assert not any(isinstance(client.reply(), Error) for client in clients for _ in WIDE[kind])
    assert not memory_counts or process_peak(node.child("netd")) < 160 << 20
