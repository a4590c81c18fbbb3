"""The lines of docs/reference/failover.md, as printed but for the addresses, against three nodes. The node that a
client uses is killed, frozen or cut off; the client must go on, and each of its events must be stored once.

The lines go into a program of appenders/, in place of CONNECT. It reads "STREAM TOKEN" lines, appends an event for each
until that succeeds, and prints the event's id.

A token is an idempotency key, and also the event's type. An id is VERSION-1. Most libraries find a node by Sentinel,
which each node emulates. A Goal compares the time of a failover with its limit, and fails only in runs that enforce
goals."""

import contextlib
import os
import re
import select
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

from installed import BUILT, ENVIRONMENTS, OLDER_JS, need
from support.cluster import Cluster
from support.loopback import Member, Ports, loopback_cluster
from support.node import wait_for
from support.resp import Client, Closed
from support.timing import DEADLINE_S, Goal, seconds_for

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
BALANCER = "127.0.0.10"
EVENTS = 20
# Until a silent node is noticed, heartbeat.timeout_ms may pass, and some of the client's timeouts.
SECONDS_MAX = 15


class Library(NamedTuple):
    heading: str  # in the page
    command: list[str]  # {} is the program's file
    environment: dict[str, str] = {}  # noqa: RUF012
    appender: str = ""  # its file in appenders/, if that isn't named after the language


LIBRARIES = {
    "redis-py of Debian": Library("redis-py", ["/usr/bin/python3", "{}"]),
    "redis-py 5": Library("redis-py", ["/usr/bin/python3", "{}"], {"PYTHONPATH": str(BUILT / "redis-5")}),
    "redis-py, newest": Library("redis-py", [sys.executable, "{}"]),
    "ruby-redis": Library("redis-rb", ["ruby", "{}"]),
    "ioredis 5": Library("ioredis", ["node", "{}"], OLDER_JS),
    "ioredis": Library("ioredis", ["node", "{}"], ENVIRONMENTS["js"]),
    "go-redis": Library("go-redis", ["go", "run", "{}"], ENVIRONMENTS["go"]),
    "Jedis": Library("Jedis", ["java", "{}"], ENVIRONMENTS["java"]),
    "node-redis": Library("node-redis", ["node", "{}"], ENVIRONMENTS["js"], appender="node-redis"),
    "Lettuce": Library("Lettuce", ["java", "{}"], ENVIRONMENTS["java"], appender="lettuce"),
    "HAProxy": Library("HAProxy", [sys.executable, "{}"]),
}
CARGO = ["cargo", "run", "--quiet", "--manifest-path", str(HERE / "rust" / "Cargo.toml"), "--example", "failover"]
RUST = {"redis-rs": Library("redis-rs", CARGO, {"CARGO_TARGET_DIR": str(BUILT / "rust")})}

Fault = Callable[[Cluster, Member], contextlib.AbstractContextManager[object]]


@contextlib.contextmanager
def killed(_: Cluster, node: Member) -> Iterator[None]:
    node.kill()
    yield


def frozen(_: Cluster, node: Member) -> contextlib.AbstractContextManager[None]:
    return node.frozen()


@contextlib.contextmanager
def cut_off(cluster: Cluster, node: Member) -> Iterator[None]:
    """Its clients still reach it, but the other nodes have gone on with a secret that it doesn't know."""
    others = [other for other in cluster.nodes if other is not node]
    for other in others:
        other.kill()
    secret = os.urandom(16).hex()
    for other in others:
        other.config["cluster.secret"] = secret
        other.start(wait=False)
    for other in others:
        wait_for("the others have elected leaders", partial(other.sees, len(others)), every=0.1)
    try:
        yield
    finally:
        node.kill()
        node.config["cluster.secret"] = secret


FAULTS: dict[str, Fault] = {"killed": killed, "frozen": frozen, "cut off": cut_off}


def printed_lines(heading: str, cluster: Cluster) -> tuple[str, str]:
    """The language and the code below a heading of the page."""
    page = (ROOT / "docs" / "reference" / "failover.md").read_text(encoding="utf-8")
    section = page.partition(f"\n### {heading}\n")[2]
    fence = r"^```(?!yaml)(\w+) no-run[^\n]*\n(.*?)^```$"
    language, code = re.search(fence, section, re.MULTILINE | re.DOTALL).groups()
    words = {f"db{number}": node.listen for number, node in enumerate(cluster.nodes, 1)}
    ports = cluster.nodes[0].ports
    words |= {"9090": ports.client, "26379": ports.sentinel, "9290": ports.http}
    code = code.replace("bind :", f"bind {BALANCER}:")
    return language, re.sub(r"\w+", lambda word: str(words.get(word[0], word[0])), code)


@contextlib.contextmanager
def running(command: list[str], log: Path, **options: object) -> Iterator[subprocess.Popen[str]]:
    """With its children, in a process group of its own. A failure meanwhile shows its log."""
    with log.open("w") as errors:
        process = subprocess.Popen(command, stderr=errors, text=True, start_new_session=True, **options)
    with process:
        try:
            yield process
        except (AssertionError, OSError) as error:
            raise AssertionError(f"{error}\n{log.read_text()[-2000:]}") from error
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, 9)


def balancer_reads(cluster: Cluster, stream: str) -> object:
    with contextlib.suppress(OSError, Closed), Client(cluster.nodes[0].port, None, host=BALANCER) as client:
        client.ok("AUTH", cluster.nodes[0].config["network.password"])
        return client.cmd("XLEN", stream)
    return None


@contextlib.contextmanager
def balancer(cluster: Cluster, folder: Path) -> Iterator[None]:
    path = folder / "haproxy.cfg"
    path.write_text(printed_lines("HAProxy", cluster)[1])
    with running(["/usr/sbin/haproxy", "-db", "-f", str(path)], folder / "haproxy.log"):
        wait_for("HAProxy serves", lambda: balancer_reads(cluster, "none") == 0, every=0.1)
        yield


@contextlib.contextmanager
def appender(library: Library, cluster: Cluster, folder: Path) -> Iterator[subprocess.Popen[str]]:
    with contextlib.ExitStack() as stack:
        language, lines = printed_lines(library.heading, cluster)
        need(language)
        if language == "haproxy":
            stack.enter_context(balancer(cluster, folder))
            language = "python"
            lines = (f"import redis\ndb = redis.Redis('{BALANCER}', {cluster.nodes[0].port}, password='secret', "
                     "socket_timeout=2, retry=None, retry_on_error=[redis.ReadOnlyError])")
        program = folder / f"append.{language}"
        template = (HERE / "appenders" / f"{library.appender or language}.in").read_text(encoding="utf-8")
        program.write_text(re.sub(r"(#|//) CONNECT", lambda _: lines, template))
        yield stack.enter_context(
            running([word.format(program) for word in library.command], folder / "append.log",
                    env={**os.environ, **library.environment, "PROGRAM": str(program)},
                    stdin=subprocess.PIPE, stdout=subprocess.PIPE))


def appends_at(node: Member) -> int:
    with node.client() as client:
        return int(re.search(rb"\nappends:(\d+)", client.ok("INFO", "stats"))[1])


def go_on(name: str, library: Library, fault: str, cluster: Cluster, folder: Path) -> None:
    stream = re.sub(r"\W+", "-", f"{name} {fault}")
    cluster.start()
    with appender(library, cluster, folder) as process:

        def append(version: int) -> None:
            print(stream, f"Token{version}", file=process.stdin, flush=True)
            # The first one waits for the compiler, too.
            patience_s = DEADLINE_S * (5 if version == 0 else 1)
            assert select.select([process.stdout], [], [], patience_s)[0], f"no reply to append {version}"
            assert (reply := process.stdout.readline()) == f"{version}-1\n", f"append {version}: {reply!r}"

        for version in range(EVENTS - 1):
            append(version)
        before = {node: appends_at(node) for node in cluster.nodes}
        append(EVENTS - 1)
        lost = max(cluster.nodes, key=lambda node: appends_at(node) - before[node])
        with FAULTS[fault](cluster, lost):
            goal = Goal(f"{name} goes on after its node is {fault}", seconds_for(partial(append, EVENTS)), SECONDS_MAX)
            print(goal, flush=True)
            assert not goal.fails, goal
            # The tokens from before the fault get their first answers from the new node.
            for version in range(2 * EVENTS):
                append(version)
            with next(node for node in cluster.nodes if node is not lost).client() as client:
                wait_for("the last event is here", lambda: client.ok("XLEN", stream) >= 2 * EVENTS)
                stored = [fields[1].decode() for _, fields in client.ok("XRANGE", stream, "-", "+")]
            assert stored == [f"Token{version}" for version in range(2 * EVENTS)], stored


def keep_the_guard(name: str, library: Library, cluster: Cluster, folder: Path) -> None:
    """The watched stream changes, and the node freezes before it has read MULTI. On a new connection, the transaction
    would have no watch."""
    stream = re.sub(r"\W+", "-", f"{name} watched")
    cluster.start()
    with appender(library._replace(appender="ioredis-watch"), cluster, folder) as process:

        def tell(line: str) -> str:
            print(line, file=process.stdin, flush=True)
            assert select.select([process.stdout], [], [], DEADLINE_S)[0], f"no reply to {line}"
            return process.stdout.readline().strip()

        def has_the_watch(node: Member) -> bool:
            with node.client() as client:
                return b"cmd=watch" in client.ok("CLIENT", "LIST").lower()

        assert tell(stream) == "OK"
        lost = next(filter(has_the_watch, cluster.nodes))
        with next(node for node in cluster.nodes if node is not lost).client() as client:
            client.ok("XADD", stream, "*", "event_name", "Changed")
            with lost.frozen():
                assert (outcome := tell("append")) == "failed", outcome
                process.stdin.close()
                process.wait(DEADLINE_S)
            client.ok("ECONSISTENCY", "LINEARIZABLE")
            assert wait_for("a length", lambda: isinstance(it := client.cmd("XLEN", stream), int) and it) == 1


def read_without_majority(cluster: Cluster, folder: Path) -> None:
    cluster.start()
    with cluster.nodes[0].client() as client:
        client.ok("XADD", "kept", "*", "event_name", "Placed")
        wait_for("the first node has the event", lambda: client.ok("XLEN", "kept") == 1)
    with balancer(cluster, folder):
        for node in cluster.nodes[1:]:
            node.kill()
        wait_for("no writer is left", lambda: "backend 'writers' has no server" in (folder / "haproxy.log").read_text())
        wait_for("a read", lambda: balancer_reads(cluster, "kept") == 1, every=0.1)


def trials(libraries: dict[str, Library], port: int) -> Iterator[tuple[str, Callable[[], None]]]:
    """Each with its name. They need four ports from this one on."""
    config = {"network.password": "secret"}
    with tempfile.TemporaryDirectory() as path, \
            loopback_cluster(Path(path), Ports(*range(port, port + 4)), config=config) as cluster:
        for name, library in libraries.items():
            for fault in FAULTS:
                yield f"{name}, node {fault}", partial(go_on, name, library, fault, cluster, Path(path))
            if library.heading == "ioredis":
                yield f"{name} resends no transaction", partial(keep_the_guard, name, library, cluster, Path(path))
        if "HAProxy" in libraries:
            yield "HAProxy, reads without a majority", partial(read_without_majority, cluster, Path(path))
