"""Chooses the node that gets a request: the leader of its stream's bucket if that is known, or else a listed node.

A bucket is a shard with its own leader, and the listed nodes are all addresses of the client's URLs. Any node answers
correctly, so the choice only saves time, and threads share this state without a lock. ELEADER's table, which is fetched
again after TABLE_S, names each bucket's leader and each node's boot id, which identifies one run of that node. A
leader's announced address may lead elsewhere from here, even to another store, so a node is used as a leader only after
it has told the expected boot id. The search skips a node that has failed, for a time that doubles.

The table has the number of `partitions`, the `leaders` by bucket, the `boots` by node index, and the replying `node`'s
index. A stream's bucket is its partition modulo the number of buckets. A name that begins with `$` has no single
bucket. The methods that ask a node are generators, whose driver carries out each Send."""

import math
import time
from collections.abc import Iterable, Sequence
from typing import Any
from urllib.parse import urlsplit

import redis
from redis.connection import parse_url

from .addresses import Host, Node
from .effects import NotSentError, Operation, Send
from .keys import partition_of

# A URL overrides these.
DEFAULT_OPTIONS = {"port": 9090, "socket_connect_timeout": 2.0, "socket_timeout": 5.0, "max_connections": 64}
FIXED_OPTIONS = {"protocol": 2, "decode_responses": False, "encoding_errors": "surrogateescape"}
# These act within redis-py's own connections, which the library doesn't use. To ignore them would be unsafe.
REFUSED_OPTIONS = "redis_connect_func", "ssl_validate_ocsp", "ssl_validate_ocsp_stapled"
LIBRARY, VERSION = "sierradb-python", "0.4.0"
TABLE_S = 5.0
# In a cluster, a call doesn't need the node that it asks for the table, and bears only this much of its silence.
ASK_S = 1.0
SHUN_S_MIN, SHUN_S_MAX = 5.0, 600.0


def as_map(reply: list[Any]) -> dict[bytes, Any]:
    """Turns a flat array, which is how RESP2 sends a map, into a dictionary."""
    return dict(zip(reply[::2], reply[1::2], strict=True))


def boot_of(table: dict[bytes, Any]) -> int:
    """Returns the boot id of the node that has sent this reply to ELEADER, or 0 for an empty table."""
    return int(table[b"boots"][table[b"node"]]) if table else 0


def parse_host(url: str, defaults: dict[str, Any]) -> Host:
    """Parses a node's URL. An error shows neither the URL nor the parser's message, which can contain the password."""
    if "ssl" in defaults:
        raise ValueError("there is no option `ssl`: for TLS, begin the URL with rediss://")
    try:
        parts = urlsplit(url)
        options = DEFAULT_OPTIONS | defaults | parse_url(url) | FIXED_OPTIONS
        if not options.keys() & {"lib_name", "lib_version", "driver_info"}:
            options["driver_info"] = redis.DriverInfo(name=LIBRARY, lib_version=VERSION)  # for CLIENT LIST
        host = Host(parts.netloc.rpartition("@")[2], options) if "host" in options else None
    except (ValueError, TypeError, redis.RedisError) as error:
        if unknown := [name for name in defaults if f"unexpected keyword argument '{name}'" in str(error)]:
            raise ValueError(f"there is no option `{unknown[0]}`, neither in this library nor in redis-py") from None
        host = None
    if not host:
        raise ValueError(
            "a URL must look like redis://user:password@host:9090, or rediss://... for TLS, with only redis-py's "
            "options in its query. Percent-encode special characters in the password"
        )
    if refused := [name for name in REFUSED_OPTIONS if options.get(name)]:
        raise ValueError(f"this library doesn't support redis-py's option `{refused[0]}`")
    return host


class Nodes:
    """The nodes that one client knows, and which of them lead the buckets."""

    def __init__(self, urls: Sequence[str], defaults: dict[str, Any], *, routes: bool) -> None:
        if wrong := [url for url in urls if not isinstance(url, str)]:
            raise TypeError(f"expected a URL, not a {type(wrong[0]).__name__}: pass several as Client(*urls)")
        self.hosts = [parse_host(url, defaults) for text in urls for url in text.split()]
        if not self.hosts:
            raise ValueError("expected the URL of at least one node, such as redis://localhost:9090")
        self.current = self.listed[0]
        self.routes = routes
        self._table: dict[bytes, Any] = {}
        self._table_until = 0.0
        self.partitions = self.buckets = 0  # their numbers, once a node has told them
        self._announced: dict[tuple[str, int], Host] = {}
        self._by_boot: dict[int, Node] = {}
        self._shunned: dict[Node, tuple[float, float]] = {}  # until when, and for how long

    @property
    def listed(self) -> list[Node]:
        """The nodes of the client's URLs, as far as lookups have found them."""
        return [node for host in self.hosts for node in host.nodes]

    def choose(self, stream: str | None, until: float) -> Operation[Node]:
        """Returns the node for a request about this stream. Questions to nodes end by `until`."""
        if stream is None or not self.routes or stream.startswith("$"):
            return self.current
        if time.monotonic() >= self._table_until:
            self._table = yield from self._refresh(self.current, until)
        table = self._table
        # A single node, or a missing table, leaves no choice.
        if len(table.get(b"boots", ())) < 2:
            return self.current
        leaders = table[b"leaders"]
        # A leader is a flat map of bucket, node, host and port. Its node is None while no leader is known.
        _, _, _, index, _, host, _, port = leaders[partition_of(stream, table[b"partitions"]) % len(leaders)][:8]
        if index is None:
            return self.current
        boot = table[b"boots"][index]
        if boot not in self._by_boot:
            yield from self._search(boot, host, port, until)
        return self._by_boot.get(boot, self.current)

    def learn_layout(self, node: Node, until: float) -> Operation[None]:
        """Asks for the numbers of partitions and buckets now and then. With `routes`, `choose` does that."""
        if time.monotonic() >= self._table_until:
            yield from self._refresh(node, until)

    def bucket_of(self, streams: Iterable[str]) -> int | None:
        """Returns None unless all of these streams are known to be in one bucket."""
        if not self.buckets:
            return None
        bucket = None
        for stream in set(streams):
            own = None if stream[:1] == "$" else partition_of(stream, self.partitions) % self.buckets
            if own is None or bucket not in (None, own):
                return None
            bucket = own
        return bucket

    def on_failure(self, node: Node) -> None:
        """Notes that a node has failed. The next request goes to the listed node whose last failure is the oldest."""
        node.failed_at = time.monotonic()
        if node is self.current:
            self.current = min(self.listed, key=lambda listed: listed.failed_at)
        self._by_boot = {boot: known for boot, known in list(self._by_boot.items()) if known is not node}
        self._shun(node)

    def _shun(self, node: Node) -> None:
        until, seconds = self._shunned.get(node, (0.0, 0.0))
        if time.monotonic() >= until:
            seconds = min(max(2 * seconds, SHUN_S_MIN), SHUN_S_MAX)
            self._shunned[node] = time.monotonic() + seconds, seconds

    def _refresh(self, node: Node, until: float) -> Operation[dict[bytes, Any]]:
        """Asks for the table. If the node fails while another is still untried, the next call asks again."""
        self._table_until = time.monotonic() + TABLE_S
        table = yield from self._ask(node, until)
        if not table and node is not self.current and self.current.failed_at == -math.inf:
            self._table_until = 0.0
        return table

    def _search(self, boot: int, name: bytes | None, port: int | None, until: float) -> Operation[None]:
        """Looks for the node with this boot id. Listed nodes are asked before the announced address."""
        hosts, place = list(self.hosts), (name.decode(), port) if name is not None and port is not None else None
        if place:
            options = hosts[0].options | {"host": place[0], "port": port}
            hosts.append(self._announced.setdefault(place, Host(f"{place[0]}:{port}", options)))
        is_live = set(self._table.get(b"boots", ())).__contains__
        self._by_boot = {known: node for known, node in list(self._by_boot.items()) if is_live(known)}
        asked: set[Node] = set()
        while node := self._next_candidate(hosts, place, asked):
            asked.add(node)
            self._shun(node)  # beforehand, so that other threads don't wait for it as well
            own = boot_of((yield from self._ask(node, until)))
            if own and is_live(own):
                self._shunned.pop(node, None)
            if own == boot:
                return

    def _next_candidate(self, hosts: list[Host], place: tuple[str, int] | None, asked: set[Node]) -> Node | None:
        """Returns the node to ask next, of which each lookup may find more. A listed one at `place` comes first."""
        nodes = [node for host in hosts for node in host.nodes]
        likely = [
            node
            for node in self.listed
            if place in ((node.ip, node.host.options["port"]), (node.host.name, node.host.options["port"]))
        ]
        known, now = {*asked, *self._by_boot.values()}, time.monotonic()
        free = (node for node in likely + nodes if node not in known and now >= self._shunned.get(node, (0.0, 0.0))[0])
        return next(free, None)

    def _ask(self, node: Node, until: float) -> Operation[dict[bytes, Any]]:
        """Returns a node's reply to ELEADER. The map is empty if the node fails, or denies permission."""
        silence_s = ASK_S if len(self._table.get(b"boots", ())) > 1 else math.inf
        until = (time.monotonic() + until) / 2  # a silent node must leave time for the request itself
        try:
            [reply] = yield Send(node, [["ELEADER"]], until=until, silence_s=silence_s)
        except (NotSentError, redis.RedisError):
            self.on_failure(node)
            return {}
        table = as_map(reply) if isinstance(reply, list) else {}
        if (boot := boot_of(table)) and (node.host in self.hosts or boot in self._table.get(b"boots", ())):
            self._by_boot[boot] = node
            self.partitions, self.buckets = table[b"partitions"], len(table[b"leaders"])
        return table
