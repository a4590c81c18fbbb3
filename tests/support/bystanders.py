"""Readers that wait for events which never come, of every kind, and appends beside them.

Tests compare the node's CPU time for the same appends with and without such readers, to see what idle readers cost.

ESUB and EPSUB subscribe to a key or to partitions, of which a node has 32 by default. The key `$all` has all events,
and `$tag-`, `$ce-` and `$et-` those of a tag, a category (a stream's name up to its first dash) or an event type. A
subscriber with `WINDOW 1` gets one event, and no more because it never acknowledges."""

import contextlib
import resource
import threading
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

from .node import Node, wait_for
from .resp import Client, Error

SUBSCRIPTIONS_EACH = 500  # on one connection
PIPELINE = 100
NEVER = str(2**62)


class Kind(NamedTuple):
    """What the n-th reader sends, with {n}, {partition} and {now} filled in."""

    command: str
    group_key: str = ""  # the reader needs a group on this key

    @property
    def subscribes(self) -> bool:
        return "SUB " in self.command

    def words(self, number: int) -> list[str]:
        return self.command.format(n=number, partition=number % 32, now=time.time_ns()).split()


def of_group(key: str) -> Kind:
    return Kind(f"XREADGROUP GROUP g{{n}} c BLOCK 0 STREAMS {key} >", key)


# The appends below are all in the category `busy`, and have the type `Busy` and the tag `busy`.
KINDS = {
    "ESUB stream": Kind("ESUB quiet-{n}"),
    "ESUB $tag-": Kind("ESUB $tag-quiet:{n}"),
    "ESUB $ce-": Kind("ESUB $ce-quiet{n}"),
    "ESUB $et-": Kind("ESUB $et-Quiet{n}"),
    "ESUB $all MATCH": Kind("ESUB $all MATCH busy-*-quiet{n}"),
    "ESUB $all EVENT": Kind("ESUB $all EVENT 1 Quiet{n}"),
    "ESUB $all TAGS": Kind("ESUB $all TAGS busy,quiet:{n}"),
    "ESUB $ce- EVENT": Kind("ESUB $ce-busy EVENT 1 Quiet"),
    "ESUB $all, window full": Kind("ESUB $all FROM 0 WINDOW 1"),
    "EPSUB MATCH": Kind("EPSUB * MATCH quiet{n}-*"),
    "EPSUB EVENT": Kind("EPSUB * MATCH busy-* EVENT 1 Quiet{n}"),
    "EPSUB TAGS": Kind("EPSUB {partition} TAGS quiet:{n}"),
    "EPSUB, window full": Kind("EPSUB * FROM 0 WINDOW 1"),
    "XREAD stream": Kind("XREAD BLOCK 0 STREAMS quiet-{n} $"),
    "XREAD $tag-": Kind("XREAD BLOCK 0 STREAMS $tag-quiet:{n} $"),
    "XREAD $ce-": Kind("XREAD BLOCK 0 STREAMS $ce-quiet{n} $"),
    "XREAD $et-": Kind("XREAD BLOCK 0 STREAMS $et-Quiet{n} $"),
    "ESCAN with an end": Kind(f"ESCAN $ce-quiet{{n}} {{now}} {NEVER} BLOCK 0"),
    "EPSCAN MATCH": Kind("EPSCAN {partition} - + MATCH quiet{n}-* BLOCK 0"),
    "EQUERY": Kind("EQUERY {{tenant{n}}} EVENT 1 Busy BLOCK 0"),
    "XREADGROUP stream": of_group("quiet-{n}"),
    "XREADGROUP $tag-": of_group("$tag-quiet:{n}"),
    "XREADGROUP $ce-": of_group("$ce-quiet{n}"),
    "XREADGROUP $et-": of_group("$et-Quiet{n}"),
    "groups without consumers": Kind("", "$ce-quiet{n}"),
}


def send_all(client: Client, commands: list[list[str]]) -> None:
    for first in range(0, len(commands), PIPELINE):
        for reply in client.pipeline(commands[first : first + PIPELINE]):
            assert not isinstance(reply, Error), reply


def append(client: Client, count: int, pipeline: int = PIPELINE) -> None:
    commands = [["XADD", f"busy-{n % 1000}", "*", "event_name", "Busy", "tags", "busy"] for n in range(count)]
    for first in range(0, count, pipeline):
        send_all(client, commands[first : first + pipeline])


def cpu_us(node: Node) -> float:
    return 1e6 * node.processor_s()


def cpu_us_of(node: Node, work: Callable[[], object]) -> float:
    before = cpu_us(node)
    work()
    return cpu_us(node) - before


def discard(client: Client, over: threading.Event) -> None:
    client.sock.settimeout(0.1)
    while not over.is_set():
        with contextlib.suppress(TimeoutError):
            client.sock.recv(1 << 20)


@contextlib.contextmanager
def bystanders(node: Node, kind: Kind, count: int) -> Iterator[None]:
    """Keeps `count` readers of one kind waiting while the block runs. Subscribers discard what they are pushed."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with contextlib.ExitStack() as stack, node.client() as control:
        keys = [kind.group_key.format(n=n) for n in range(count if kind.group_key else 0)]
        send_all(control, [["XGROUP", "CREATE", key, f"g{n}", "$", "MKSTREAM"] for n, key in enumerate(keys)])
        over, threads = threading.Event(), []
        for first in range(0, count if kind.subscribes else 0, SUBSCRIPTIONS_EACH):
            client = stack.enter_context(node.client())
            send_all(client, [kind.words(n) for n in range(first, min(first + SUBSCRIPTIONS_EACH, count))])
            threads.append(threading.Thread(target=discard, args=(client, over)))
        blocked = count if kind.command and not kind.subscribes else 0
        for number in range(blocked):
            stack.enter_context(node.client(None)).send(*kind.words(number))
            if number % PIPELINE == PIPELINE - 1 or number == blocked - 1:
                line = b"blocked_clients:%d\r" % (number + 1)
                wait_for("they are blocked", lambda line=line: line in control.ok("INFO", "clients"))
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            over.set()
            for thread in threads:
                thread.join()
        send_all(control, [["XGROUP", "DESTROY", key, f"g{n}"] for n, key in enumerate(keys)])
