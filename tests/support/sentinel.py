"""Scripts of the commands that Redis client libraries send in Sentinel mode, and a way to replay them. Tests thus check
a node's emulation of Sentinel without installing the libraries. The scripts come from their source and recordings.

A script has a command on each line. After "refused: " it gets an error that the library ignores, as from a Redis
without that feature."""

from typing import NamedTuple

from support.resp import Client, Error

NODE_REDIS_PATTERNS = "switch-master [-+]sdown +slave +sentinel [-+]odown +slave-reconf-done"
MAINTENANCE = "refused: CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type internal-ip"
GET_MASTER = "SENTINEL", "get-master-addr-by-name", "sierradb"


class Library(NamedTuple):
    """One library's scripts. A node plays both roles, sentinel and master, and the master's name is `sierradb`."""

    asks: list[str]  # sent to a sentinel, to find the master
    listens: list[str]  # sent to a sentinel: the first command subscribes, and the last one unsubscribes
    greets: list[str]  # sent to the master
    handshake: list[str]  # sent on each connection, after the login
    logs_in_by_hello: bool = True  # in RESP3


def names(library: str) -> list[str]:
    return [f"CLIENT SETINFO LIB-NAME {library}", "CLIENT SETINFO LIB-VER 1.2.3", "CLIENT SETNAME shop"]


ADDRESS = "SENTINEL GET-MASTER-ADDR-BY-NAME sierradb"
MASTER, MASTERS = "SENTINEL MASTER sierradb", "SENTINEL MASTERS"
SENTINELS, REPLICAS, SLAVES = (f"SENTINEL {word} sierradb" for word in ("SENTINELS", "REPLICAS", "SLAVES"))
STACK_EXCHANGE_MASTER = [
    *names("SE.Redis"), "CLIENT ID", "CONFIG GET timeout", "CONFIG GET slave-read-only", "CONFIG GET replica-read-only",
    "CONFIG GET databases", f"refused: {MASTERS}", "INFO replication", "INFO server", "refused: CLUSTER NODES",
    "refused: GET __Booksleeve_TieBreak", "refused: SUBSCRIBE __Booksleeve_MasterChanged", "ECHO 0123", "ROLE", "PING",
    "SELECT 0",
]  # fmt: skip

LIBRARIES = {
    "node-redis": Library(
        asks=[SENTINELS, MASTER, REPLICAS],
        listens=[f"psubscribe {NODE_REDIS_PATTERNS}", "PING", f"punsubscribe {NODE_REDIS_PATTERNS}"],
        greets=["PING"],
        handshake=[*names("node-redis"), MAINTENANCE],
    ),
    "Lettuce": Library(
        asks=[ADDRESS, MASTER, REPLICAS, SLAVES],
        listens=["PSUBSCRIBE *", "PING", "PUNSUBSCRIBE *"],
        greets=["CLIENT SETNAME lettuce#MasterReplicaTopologyRefresh", "PING NODES"],
        handshake=["PING", *names("Lettuce"), MAINTENANCE],
    ),
    "Jedis": Library(
        asks=[ADDRESS],
        listens=["SUBSCRIBE +switch-master", "UNSUBSCRIBE"],
        greets=["PING"],
        handshake=names("jedis"),
        logs_in_by_hello=False,
    ),
    "go-redis": Library(
        asks=[ADDRESS.lower(), SENTINELS.lower(), REPLICAS.lower()],
        listens=["subscribe +switch-master +replica-reconf-done", "ping", "unsubscribe"],
        greets=[MAINTENANCE],
        handshake=names("go-redis(,go1.26.3)"),
    ),
    "StackExchange.Redis": Library(
        asks=[MASTERS, "INFO replication", "INFO server", "PING", ADDRESS, REPLICAS, SLAVES, SENTINELS],
        listens=["SUBSCRIBE +switch-master +sentinel __Booksleeve_MasterChanged", "PING", "UNSUBSCRIBE +sentinel"],
        greets=STACK_EXCHANGE_MASTER,
        handshake=[],
        logs_in_by_hello=False,
    ),
    "ioredis": Library(
        asks=[ADDRESS.lower(), SENTINELS.lower(), SLAVES.lower()],
        listens=["subscribe +switch-master", "unsubscribe"],
        greets=["info"],
        handshake=names("ioredis"),
    ),
    "redis-py": Library(asks=[MASTERS, SLAVES], listens=[], greets=[], handshake=[MAINTENANCE, *names("redis-py")]),
}


def log_in(client: Client, library: Library, proto: int, login: tuple[str, ...]) -> None:
    """Opens a session as the library does. `login` is empty, a password, or a user and a password."""
    by_hello = bool(login) and proto == 3 and library.logs_in_by_hello
    if login and not by_hello:
        client.ok("AUTH", *login)
    if proto == 3:
        client.ok("HELLO", 3, *(("AUTH", *("default", *login)[-2:]) if by_hello else ()))
    replay(client, library.handshake)


def replay(client: Client, script: list[str]) -> dict[str, object]:
    """Sends a script, and returns the replies by their commands in upper case. A subscription has a confirmation for
    each channel, of which the last is kept."""
    replies = {}
    for line in script:
        words = line.removeprefix("refused: ").split()
        client.send(*words)
        reply = client.read()
        assert isinstance(reply, Error) == line.startswith("refused: "), (line, reply)
        if words[0].lower().endswith("subscribe") and not isinstance(reply, Error):
            frames = [reply, *(client.read() for _ in words[2:])]
            while len(words) == 1 and frames[-1][2] > 0:
                frames.append(client.read())
            assert {frame[0] for frame in frames} == {words[0].lower().encode()}, (line, frames)
            assert len(words) == 1 or [frame[1].decode() for frame in frames] == words[1:], (line, frames)
            reply = frames[-1]
        replies[" ".join(words).upper()] = reply
    return replies


def others(client: Client, name: str = "sierradb") -> dict[tuple[str, int], str]:
    """Returns the flags of the other sentinels, by their addresses. The client must use RESP3."""
    found = [dict(entry) for entry in client.ok("SENTINEL", "SENTINELS", name)]
    return {(entry[b"ip"].decode(), int(entry[b"port"])): entry[b"flags"].decode() for entry in found}


def address_reply(host, port):
    return [host.encode(), str(port).encode()]
