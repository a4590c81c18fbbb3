"""Tests the users of network.users_file, which has Redis's ACL rules: logins, permissions, and changes at run time.

The tests compare permissions and errors with a real Redis, and try every command for a leak of another user's streams.
`users(text)` starts a node with that file, and with PASSWORD as network.password for the user `default`. Its `write`
replaces the file, and `change` also waits until the node has read it.

`Users.client` logs in, as `default` unless a user is given. `digest` writes a password as its SHA-256 rule, and
`is_refused` recognises an error by its code, NOPERM by default. `goal` checks a time in seconds against a limit. The
commands that begin with E are SierraDB's own. Keys that begin with `$` read across streams: a partition, its deletions,
all events, a category, a type or a tag. `{UUID}name` is a stream with an explicit partition key."""

import contextlib
import random
import re
import socket
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from shared.other_machine import Elsewhere
from shared.replies import is_refused
from shared.users import PASSWORD, Users, digest
from support.node import Node, wait_for
from support.redis_server import RedisServer
from support.resp import Client, Closed, Parser, as_dict, encode
from support.timing import DEADLINE_S


def status(node: Node) -> str:
    """Returns the output of `sierradb status` as one line."""
    printed = node.cli("status", "-d", node.dir, check=False)
    return " ".join(printed.stdout.split())


# --- the same rights as in Redis ---

WORDS = [
    "+@all", "-@all", "+@read", "-@read", "+@write", "-@write", "+@stream", "-@stream", "+@keyspace", "-@keyspace",
    "+@fast", "-@fast", "+@slow", "-@slow", "+@connection", "-@connection", "+@admin", "-@admin", "+@dangerous",
    "-@dangerous", "+@transaction", "-@transaction", "+@blocking", "-@blocking", "+@pubsub", "-@set", "+client",
    "-client", "+client|list", "-client|list", "-client|kill", "+client|id", "+config", "-config|get",
    "+config|get", "+xinfo", "-xinfo", "+xinfo|stream", "-xinfo|groups", "+xadd", "-xadd", "+xread", "-xread",
    "+xrange", "+info", "-info", "+acl", "-acl", "+acl|whoami", "-acl|list", "+object|encoding", "-memory",
    "+memory|usage", "+exists", "-type", "+watch", "+multi", "-exec", "+command", "-command|docs", "~a*", "~b?",
    "%R~c*", "%W~c*", "%R~d*", "%W~e*", "%RW~f*", "resetkeys", "~g[0-9]",
]

WITHOUT_KEYS = [line.split() for line in (
    "PING|ECHO x|SELECT 0|HELLO|AUTH x|QUIT|RESET|MULTI|EXEC|DISCARD|UNWATCH|SCAN 0|INFO|DBSIZE|TIME|COMMAND|"
    "COMMAND COUNT|COMMAND LIST|COMMAND INFO|COMMAND DOCS|CONFIG GET x|CLIENT ID|CLIENT INFO|CLIENT LIST|"
    "CLIENT GETNAME|CLIENT SETNAME x|CLIENT KILL x|CLIENT UNBLOCK 1|CLIENT NO-EVICT on|CLIENT REPLY on|ACL WHOAMI|"
    "ACL CAT|ACL USERS|ACL LIST|ACL DRYRUN u ping|ACL SETUSER u|ACL DELUSER u|ACL LOAD|ACL SAVE|ACL HELP|XINFO HELP|"
    "OBJECT HELP|MEMORY HELP").split("|")]
WITH_KEYS = [line.split() for line in (
    "XADD KEY * f v|XRANGE KEY - +|XREVRANGE KEY + -|XREAD STREAMS KEY 0|XREAD COUNT 1 STREAMS a1 KEY 0 0|XLEN KEY|"
    "XINFO STREAM KEY|XINFO GROUPS KEY|XINFO CONSUMERS KEY g|EXISTS KEY|EXISTS a1 KEY|TYPE KEY|TTL KEY|PTTL KEY|"
    "OBJECT ENCODING KEY|MEMORY USAGE KEY|WATCH KEY|WATCH b1 KEY|XTRIM KEY MAXLEN 1|XDEL KEY 0-1|DEL a1 KEY|"
    "UNLINK KEY").split("|")]
KEYS = ["a1", "b1", "b12", "c1", "d1", "e1", "f1", "g1", "gx", "z"]


@pytest.mark.slow
def test_rights_are_those_of_redis(users: Callable[..., Users], tmp_path: Path, next_port: Callable[[], int]) -> None:
    """For 200 random users, ACL DRYRUN gives the same replies as redis-server."""
    seed = random.randrange(1 << 32)
    chance = random.Random(seed)
    rules = {f"u{i}": [chance.choice(WORDS) for _ in range(chance.randrange(1, 16))] for i in range(200)}
    for words in rules.values():
        if chance.random() < 0.5:
            words.insert(0, "+@all")
        if chance.random() < 0.2:
            words.append("~*")
    ours = users("".join(f"user {name} on nopass {' '.join(words)}\n" for name, words in rules.items()),
                 **{"deletion.streams": "*"})
    redis = RedisServer(tmp_path, next_port())
    lines = WITHOUT_KEYS + [[key if word == "KEY" else word for word in line] for line in WITH_KEYS for key in KEYS]
    compared = allowed = 0
    try:
        with ours.client() as here, redis.client() as there:
            for name, words in rules.items():
                there.ok("ACL", "SETUSER", name, "reset", "on", "nopass", *words)
                asked = [["ACL", "DRYRUN", name, *line] for line in lines]
                for line, mine, theirs in zip(lines, here.pipeline(asked), there.pipeline(asked)):
                    assert mine == theirs, f"seed {seed}: {' '.join(words)}: {' '.join(line)}"
                    compared += 1
                    allowed += mine == b"OK"
    finally:
        redis.stop()
    print(f"{compared} answers are the same, {allowed} of them OK")
    assert compared / 10 < allowed < compared * 0.9


# --- nothing of other streams ---

UUID = "7c9e6679-7425-40de-944b-e07fc1f90ae7"


def every_way(secret: str, event: str) -> dict[str, list[str]]:
    """Returns, for each command, the arguments that could show or change the stream `secret`.

    In the table, S is its name, K its partition key, and E an event's id. The caller replaces P with its partition."""
    ways = {
        "EAPPEND": ["S x", "S x PARTITION_KEY K", "{K}S x"],
        "XADD": ["S * a b", "S 5-1 a b", "{K}S * a b", "S NOMKSTREAM * event_name x"],
        "EMAPPEND": ["K S x", "K order-1 x S y", "K {K}S x"],
        "ECOMMIT": ["REQUEST r EVENT S x p", "REQUEST r EVENT order-1 x p", "REQUEST r EXPECT S empty",
                    "REQUEST r COMMAND S c", "REQUEST r UNLESS 1 K", "REQUEST r ACK S g 0-1@1"],
        "EERASE": ["S THROUGH 0", "{K}S VERSIONS 0", "order-1 THROUGH 0"],
        "ESCHEDULES": [""],
        "EGET": ["E"],
        "ESCAN": ["S - +", "S - + PARTITION_KEY K", "{K}S - +", "S + - COUNT 5", "S - + FIELDS 1 payload"],
        "EPSCAN": ["P - +", "K - +", "P + -", "P - + MATCH order-*", "P - + MATCH order-* MATCH S",
                   "P - + EVENT 1 HiddenEvent"],
        "XRANGE": ["S - +", "{K}S - +", "$partition-P - +", "$partition-0P - +", "$deletions-P - +"],
        "XREVRANGE": ["S + -", "{K}S + -", "$partition-P + -"],
        "XREAD": ["STREAMS S 0", "STREAMS order-1 S 0 0", "COUNT 5 BLOCK 1 STREAMS {K}S 0", "STREAMS $partition-P 0",
                  "STREAMS order-1 $partition-0P 0 0", "STREAMS S +"],
        "XLEN": ["S", "{K}S", "$partition-P"],
        "XINFO": ["STREAM S", "STREAM {K}S", "STREAM $partition-P", "GROUPS S", "CONSUMERS S g", "HELP"],
        "XGROUP": ["CREATE S other 0", "CREATE $all other 0", "SETID S g 0", "DESTROY S g", "HELP"],
        "XREADGROUP": ["GROUP g c STREAMS S >", "GROUP g c STREAMS $all >", "GROUP g c STREAMS order-1 $all 0 0"],
        "XACK": ["S g 0-1", "$all g P-1"],
        "XNACK": ["S g FAIL IDS 1 0-1"],
        "XPENDING": ["S g", "$all g - + 10"],
        "XCLAIM": ["S g c 0 0-1", "$all g c 0 P-1"],
        "XAUTOCLAIM": ["S g c 0 0", "$all g c 0 0"],
        "ESVER": ["S", "S PARTITION_KEY K", "{K}S"],
        "EPSEQ": ["P", "K"],
        "EACK": ["E 1"],
        "ESUB": ["S FROM 0", "order-1 S FROM 0", "S PARTITION_KEY K FROM 0", "{K}S FROM MAP S=0",
                 "order-1 PARTITION_KEY K S FROM 0"],
        "EPSUB": ["* FROM 0", "P FROM 0", "0-P FROM 0", "K FROM 0", "* FROM 0 MATCH order-*", "* FROM 0 MATCH *"],
        "EUNSUB": ["E"],
        "SCAN": ["0 COUNT 1000", "0 MATCH S", "0 MATCH *e*", "0 MATCH {K}S", "0 TYPE stream"],
        "EFIND": ["0", "0 MATCH S", "0 TEXT hidden", "0 EVENT 1 HiddenEvent"],
        "ESTREAMS": ["0", "0 MATCH S", "0 TEXT hidden"],
        "ENAMES": ["0", "0 MATCH S"],
        "EXISTS": ["S", "order-1 S", "{K}S"],
        "TYPE": ["S", "{K}S"],
        "TTL": ["S"],
        "PTTL": ["{K}S"],
        "OBJECT": ["ENCODING S", "HELP"],
        "MEMORY": ["USAGE S", "HELP"],
        "WATCH": ["S", "order-1 S", "{K}S"],
        "EQUERY": ["K", "{S}", "K MATCH S", "K MATCH *", "K MATCH order-* TAGS a", "K BEFORE + EVENT 1 HiddenEvent"],
        "EUNLESS": ["K", "{S} TAGS a", "K MATCH S"],
        "ETRANSACTIONS": [""],
        "ESTATUS": ["NODE", "CLUSTER"],
        "XDEL": ["S 0-1", "{K}S 0-1", "order-1 0-1"],
        "DEL": ["S", "order-1 S", "{K}S", "order-1"],
        "UNLINK": ["S"],
        "XTRIM": ["S MAXLEN 0", "order-1 MINID 1"],
        "XDELEX": ["S IDS 1 0-1", "order-1 ACKED IDS 1 0-1"],
        "XACKDEL": ["S g IDS 1 0-1"],
        "XCFGSET": ["S MAXLEN 1", "order-1 MAXAGE 1"],
        "ELEADER": ["S"],
        "EERASED": ["S"],
    }
    plain = [
        "PING", "ECHO", "HELLO", "AUTH", "SELECT", "MULTI", "DISCARD", "UNWATCH", "EXEC", "CLIENT", "COMMAND",
        "HELP", "INFO", "ECLUSTER", "DBSIZE", "TIME", "CONFIG", "ACL", "RESET", "QUIT", "EPOSITION",
        "SENTINEL", "ROLE", "SUBSCRIBE", "UNSUBSCRIBE", "PSUBSCRIBE", "PUNSUBSCRIBE", "ECONSISTENCY",
    ]
    ways.update({name: [""] for name in plain})
    ways.update({"CLIENT": ["LIST", "INFO"], "CONFIG": ["GET *"], "ACL": ["LIST", "USERS", "WHOAMI", "CAT"],
                 "ECLUSTER": ["", "NODES", "PARTITIONS"], "INFO": ["", "everything"]})
    for key in "$all", "$ce-secret", "$et-HiddenEvent", "$tag-a":
        ways["XRANGE"].append(f"{key} - +")
        ways["XREVRANGE"].append(f"{key} + -")
        ways["XREAD"].append(f"STREAMS {key} 0")
        ways["ESCAN"] += f"{key} - +", f"{key} - + AFTER 0 DELETIONS"
        ways["ESUB"].append(f"{key} FROM 0")
    values = {"S": secret, "K": UUID, "E": event}
    return {name: [re.sub(r"(?<![A-Z_a-z-])[SKE](?![A-Z_a-z])|(?<=})S\b", lambda m: values[m[0]], way) for way in list_]
            for name, list_ in ways.items()}


def test_each_command_has_its_ways(node: Node) -> None:
    with node.client() as client:
        assert set(every_way("", "")) == {name.decode().upper() for name in client.ok("COMMAND", "LIST")}


def take(client: Client, replies: int) -> bytes:
    """Returns the raw bytes of this many replies, and of whatever follows within 50 ms."""
    got, parser = b"", Parser()
    client.sock.settimeout(DEADLINE_S)
    try:
        while data := client.sock.recv(1 << 20):
            got += data
            parser.feed(data)
            while parser.next()[0]:
                replies -= 1
            if replies <= 0:
                client.sock.settimeout(0.05)
    except (TimeoutError, OSError):
        pass
    return got


@pytest.mark.slow
@pytest.mark.parametrize("hello", [2, 3])
def test_a_user_sees_only_own_streams(users: Callable[..., Users], hello: int) -> None:
    """A reader of `order-*` tries every command in every way, and must get no event or name of another stream."""
    ours = users("user reader on nopass %R~order-* +@all\n", **{"deletion.streams": "*"})
    with ours.client() as admin:
        secret = "secret-1"
        admin.ok("EAPPEND", "order-1", "OrderPlaced", "PAYLOAD", "mine")
        stored = as_dict(admin.ok("EAPPEND", secret, "HiddenEvent", "PAYLOAD", "hidden-payload", "PARTITION_KEY", UUID))
        admin.ok("EAPPEND", secret, "HiddenEvent", "PAYLOAD", "hidden-payload")  # under its own key, too
        admin.ok("EAPPEND", "unknown-name-1", "HiddenEvent", "PAYLOAD", "hidden-payload", "TAGS", "a")
        admin.ok("EAPPEND", "unknown-name-2", "HiddenEvent", "PARTITION_KEY", UUID)
        admin.ok("DEL", f"{{{UUID}}}unknown-name-2")
        event, partition = stored["event_id"].decode(), str(stored["partition_id"])
        for key in secret, "$all":  # groups with events to read, and with events to claim
            admin.ok("XGROUP", "CREATE", key, "g", 0)
            admin.ok("XREADGROUP", "GROUP", "g", "c", "COUNT", 1, "STREAMS", key, ">")
        ways = every_way(secret, event)
        before = admin.ok("INFO", "keyspace"), [admin.ok("EPSEQ", p) for p in range(32)]
        tried = shown = 0
        for name, list_ in ways.items():
            for way in list_:
                words = [name, *re.sub(r"(?<![A-Za-z])P\b", partition, way).split()]
                for lines in ([words], [["MULTI"], words, ["EXEC"]]):
                    with ours.client("reader", "any", hello) as client:
                        client.send_raw(b"".join(encode(*line) for line in lines))
                        got = take(client, len(lines))
                    tried += 1
                    assert got, words
                    for hidden in (b"HiddenEvent", b"hidden-payload", b"unknown-name"):
                        assert hidden not in got, f"{lines}: {got[:300]!r}"
                    if name not in ("ECHO", "XINFO", "OBJECT", "MEMORY"):
                        assert secret.encode() not in got, f"{lines}: {got[:300]!r}"
                    # The same command shows the secret to the user `default`, so the search above could have found it.
                    with ours.client(hello=hello) as client:
                        if name in ("EGET", "ESCAN", "XRANGE", "EPSCAN", "ESUB", "EPSUB", "XREAD") and len(lines) == 1:
                            client.send_raw(encode(*words))
                            shown += b"hidden-payload" in take(client, 1)
        assert [admin.ok("EPSEQ", p) for p in range(32)] == before[1], "something was stored"
        print(f"{tried} tries: 0 events, 0 names; {shown} of them show events to the user default")
        assert shown > 15
        with ours.client("reader", "any") as client:
            assert len(client.ok("XRANGE", "order-1", "-", "+")) == 1
            assert client.ok("SCAN", 0, "COUNT", 1000) == [b"0", [b"order-1"]]
            assert is_refused(client.cmd("XADD", "order-1", "*", "a", "b"))


def test_errors_are_those_of_redis(users: Callable[..., Users], tmp_path: Path, next_port: Callable[[], int]) -> None:
    rules = "on >pw ~a* +@all -client|list -info"
    ours = users(f"user u {rules}\n")
    redis = RedisServer(tmp_path, next_port())
    try:
        with redis.client() as there:
            there.ok("ACL", "SETUSER", "u", *rules.split())
            with ours.client("u", "pw", 2) as here:
                there.ok("AUTH", "u", "pw")
                for line in ("CLIENT LIST", "client list", "INFO", "XADD b * a b", "XREAD STREAMS a b 0 0",
                             "XRANGE b - +",
                             "EXISTS a b", "ACL WHOAMI", "MULTI", "XLEN b", "EXEC", "AUTH u wrong", "AUTH nobody pw",
                             "ACL FOO", "ACL DRYRUN u FOO", "ACL DRYRUN no PING", "ACL CAT nix"):
                    assert here.cmd(*line.split()) == there.cmd(*line.split()), line
    finally:
        redis.stop()


# --- changes ---

@pytest.mark.slow
def test_only_those_end_who_lose_a_right(users: Callable[..., Users], goal: Callable[..., None]) -> None:
    reader = f"user reader on {digest('one')} %R~order-* +@all"
    shop = f"user shop on {digest('two')} ~order-* +@all"
    ours = users(f"{reader}\n{shop}\n")
    with ours.client("reader", "one") as follower, ours.client("reader", "one") as waiting, \
            ours.client("shop", "two") as writer, ours.client() as admin:
        follower.ok("ESUB", "order-1", "FROM", 0)
        waiting.send("XREAD", "BLOCK", 0, "STREAMS", "order-1", "$")
        # The file gains a second password, a further permission and another user. No connection ends.
        ours.change(f"{reader} {digest('new')} %R~more-*\n{shop}\nuser third on nopass\n")
        writer.ok("XADD", "order-1", "*", "a", "b")
        assert waiting.reply() is not None
        assert len(follower.messages(1)) == 1
        assert waiting.ok("XLEN", "more-1") == 0  # the new right is there
        waiting.send("XREAD", "BLOCK", 0, "STREAMS", "order-1", "$")
        # The first password is removed, which ends the connections that logged in with it.
        since = time.monotonic()
        with ours.client("reader", "new") as moved:
            ours.write(f"user reader on {digest('new')} %R~order-* %R~more-* +@all\n{shop}\n")
            assert follower.closed() and waiting.closed()
            goal("connections of a removed password end", time.monotonic() - since, 2.0)
            assert moved.ok("PING") == b"PONG"
            moved.ok("ESUB", "order-1")
            ours.write(f"user reader on {digest('new')} %R~more-* +@all\n{shop}\n")
            assert moved.closed()
        assert writer.ok("PING") == b"PONG" and admin.ok("PING") == b"PONG"
        ours.write(f"{reader}\n")
        assert writer.closed()
        with Client(ours.node.port) as late:
            assert is_refused(late.cmd("AUTH", "shop", "two"), "WRONGPASS")
        assert admin.ok("PING") == b"PONG"


@pytest.mark.parametrize("then", [["QUIT"], ["AUTH", "other", "x"]], ids=lambda words: words[0])
def test_a_blocked_read_keeps_no_removed_user_connected(users: Callable[..., Users], then: list[str]) -> None:
    """The command runs at once, but its reply waits behind the read."""
    other = "user other on nopass +ping\n"
    ours = users(f"user reader on nopass %R~order-* +@all\n{other}")
    with ours.client("reader", "x") as client, ours.client() as admin:
        client.ok("ESUB", "order-1", "FROM", 0)
        client.sock.sendall(encode("XREAD", "BLOCK", 0, "STREAMS", "order-2", "$") + encode(*then))
        wait_for("the read blocks", lambda: b"blocked_clients:1\r" in admin.ok("INFO", "clients"))
        ours.change(other)
        assert client.closed()


@pytest.mark.slow
@pytest.mark.parametrize("then", [["PING"], ["AUTH", "other", "x"]], ids=lambda words: words[0])
def test_a_queued_read_shows_a_removed_user_no_later_event(users: Callable[..., Users], then: list[str]) -> None:
    """The client takes no replies, so the last read waits behind the others, which fill all buffers."""
    other = "user other on nopass +ping\n"
    ours = users(f"user reader on nopass ~* +@all\n{other}")
    with ours.client("reader", "x") as client, ours.client() as admin:
        admin.pipeline([("EAPPEND", "order-1", "Placed", "PAYLOAD", "x" * (1 << 20))] * 60)
        client.sock.sendall(encode("XRANGE", "$all", "-", "+") * 2 + encode("XREVRANGE", "$all", "+", "-", "COUNT", 1)
                            + encode(*then))
        client.sock.recv(1)
        ours.change(other)
        admin.ok("EAPPEND", "order-1", "Secret")
        client.sock.shutdown(socket.SHUT_WR)
        with contextlib.suppress(ConnectionResetError):
            assert b"Secret" not in b"".join(iter(lambda: client.sock.recv(1 << 20), b""))


def test_subscriptions_end_with_the_login_that_began_them(users: Callable[..., Users]) -> None:
    """Otherwise a subscription would keep its user's permissions on a connection that now is another user's."""
    ours = users("user reader on nopass %R~order-* +@all\nuser other on nopass +ping\n")
    with ours.client("reader", "x") as client, ours.client() as admin:
        client.ok("ESUB", "order-1", "FROM", 0)
        assert client.ok("AUTH", "reader", "x") == b"OK"
        admin.ok("XADD", "order-1", "*", "a", "b")
        assert len(client.messages(1)) == 1
        assert client.ok("AUTH", "other", "x") == b"OK"
        admin.ok("XADD", "order-1", "*", "a", "b")
        client.pushes.clear()
        assert client.silent(0.2)


@pytest.mark.slow
def test_a_wrong_line_changes_nothing(users: Callable[..., Users]) -> None:
    ours = users("user reader on nopass %R~order-* +@read\n")
    with ours.client("reader", "any") as client:
        for line, why in (("user reader on nopass +@reed", "rule 3: no such category: +@reed"),
                          ("user reader on nopass\nuser reader off", "two lines for the user reader"),
                          ("user operator on nopass", "operator is the node's own"),
                          ("user x (~a +@all)", "selectors"),
                          ("user x " + " ".join(f"~{i}" for i in range(65)), "more than 64 patterns"),
                          ("user x on secretpassword", "rule 2: a word that isn't"),
                          ("usr x", "line 2: expected `user`")):
            ours.change(f"# A remark.\n{line}\n")
            last = [text for text in ours.node.log_text().splitlines() if "users.refused" in text][-1]
            assert why in last and "the users stay as they were" in last
            assert "secretpassword" not in last
            assert client.ok("XLEN", "order-1") == 0
        wait_for("status says it, too", lambda: "expected `user`" in status(ours.node))
        ours.path.chmod(0o644)
        wait_for("the mode is refused", lambda: "chmod 600" in ours.node.log_text())


@pytest.mark.slow
def test_with_a_wrong_file_at_the_start_only_the_operator_gets_in(start: Callable[..., Node], tmp_path: Path) -> None:
    """The operator is the user as which the command line logs in, with a key from the data directory."""
    path = tmp_path / "users.acl"
    path.write_text("user reader on nopas\n")
    path.chmod(0o600)
    node = start({"network.password": PASSWORD, "network.users_file": path}, wait=False)
    wait_for("the users are refused", lambda: "until it is right, only the operator" in node.log_text())
    with Client(node.port, None) as client:
        assert is_refused(client.cmd("AUTH", PASSWORD), "WRONGPASS")
        assert is_refused(client.cmd("AUTH", "reader", "x"), "WRONGPASS")
    assert node.cli("-d", node.dir, "run", "PING").stdout.strip() == "PONG"
    wait_for("status says why", lambda: "rule 2" in status(node))
    path.write_text("user reader on nopass\n")

    def gets_in() -> bool:
        with Client(node.port, None) as client:
            return client.cmd("AUTH", PASSWORD) == b"OK"
    wait_for("the file counts", gets_in)


# --- who gets in ---

@pytest.mark.slow
def test_default(users: Callable[..., Users]) -> None:
    """Without a line in the file, `default` has network.password and all permissions. A line replaces both."""
    ours = users("user reader on nopass\n")
    with Client(ours.node.port, None) as client:
        assert is_refused(client.cmd("XLEN", "a"), "NOAUTH")
        assert client.ok("AUTH", PASSWORD) == b"OK"
        assert client.ok("ACL", "WHOAMI") == b"default"
        client.ok("XADD", "a", "*", "a", "b")
    ours.change(f"user default on {digest('other')} ~a +@read\n")
    with Client(ours.node.port, None) as client:
        assert is_refused(client.cmd("AUTH", PASSWORD), "WRONGPASS")
        assert client.ok("AUTH", "other") == b"OK"
        assert client.ok("XLEN", "a") == 1
        assert is_refused(client.cmd("XADD", "a", "*", "a", "b"))
        assert client.ok("RESET") == b"RESET"
        assert is_refused(client.cmd("XLEN", "a"), "NOAUTH")
    ours.change("user default on nopass ~a +@read\n")
    with Client(ours.node.port, None) as client:  # on this machine
        assert client.ok("XLEN", "a") == 1
        assert is_refused(client.cmd("XLEN", "b"))
        assert is_refused(client.cmd("HELLO", 3, "AUTH", "reader", "x"), "WRONGPASS")
    with Elsewhere(ours.node.port) as client:  # from another machine, unless network.protected is false
        assert is_refused(client.cmd("XLEN", "a"), "NOAUTH")
        assert is_refused(client.cmd("AUTH", "default", "x"), "WRONGPASS")
    ours.change("user default off\n")
    with Client(ours.node.port, None) as client:
        assert is_refused(client.cmd("XLEN", "a"), "NOAUTH")
        assert is_refused(client.cmd("AUTH", PASSWORD), "WRONGPASS")


def test_another_machine_loses_the_user_default_with_its_password(users: Callable[..., Users]) -> None:
    ours = users(f"user default on {digest(PASSWORD)} ~* +@all\n")
    with Elsewhere(ours.node.port) as far:
        far.ok("AUTH", PASSWORD)
        far.ok("ESUB", "order-1", "FROM", 0)
        ours.change("user default on nopass ~* +@all\n")
        assert far.closed()
    with ours.client() as near:
        ours.change("user default on nopass ~* +@all\nuser other\n")
        assert near.ok("PING") == b"PONG"


@pytest.mark.slow
def test_the_path_may_be_relative(start: Callable[..., Node], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "users.acl"
    path.write_text("user reader on nopass ~* +@all\n")
    path.chmod(0o600)
    monkeypatch.chdir(tmp_path)
    node = start({"network.password": PASSWORD, "network.users_file": "users.acl"}, password=PASSWORD)
    with Client(node.port, None) as client:
        assert client.ok("AUTH", "reader", "x") == b"OK"
        assert str(path) in client.cmd("ACL", "SAVE").text


def test_default_without_any_password_is_off(start: Callable[..., Node], tmp_path: Path) -> None:
    path = tmp_path / "users.acl"
    path.write_text("user reader on nopass ~* +@all\n")
    path.chmod(0o600)
    node = start({"network.users_file": path}, wait=False)
    wait_for("it listens", lambda: node.log_text().count("users.read"))
    with Client(node.port, None) as client:
        assert is_refused(client.cmd("PING"), "NOAUTH")
        assert is_refused(client.cmd("AUTH", "default", ""), "WRONGPASS")
        assert client.ok("AUTH", "reader", "x") == b"OK"


@pytest.mark.slow
def test_what_is_shown_and_logged(users: Callable[..., Users]) -> None:
    ours = users(f"user reader on >typed-password {digest('hashed-password')} %R~order-* ~x -@all +@READ -info\n")
    with ours.client() as admin, ours.client("reader", "typed-password") as reader:
        assert admin.ok("ACL", "USERS") == [b"default", b"reader"]
        assert admin.ok("ACL", "LIST") == [b"user default on #*** ~* +@all",
                                           b"user reader on #*** #*** %R~order-* ~x -@all +@read -info"]
        for command in ("SETUSER", "DELUSER", "LOAD", "SAVE"):
            reply = admin.cmd("ACL", command, "x")
            assert reply.text == (f"ERR users are kept in {ours.path} on each node; "
                                  "a change there takes effect within a second")
        for _ in range(100):
            assert is_refused(reader.cmd("INFO"))
        for name in ("reader", "a-password-typed-as-a-name"):
            with Client(ours.node.port, None) as client:
                assert is_refused(client.cmd("AUTH", name, "wrong-password"), "WRONGPASS")
        settings = admin.ok("CONFIG", "GET", "*")
    log = ours.node.log_text()
    assert log.count("event=command.refused user=reader address=127.0.0.1 command=INFO count=1") == 1
    assert log.count("event=login.refused user=reader address=127.0.0.1 count=1") == 1
    assert log.count("event=login.refused user=? address=127.0.0.1 count=1") == 1
    ours.change("user third on nopass\n")
    log = ours.node.log_text()
    assert "event=user.changed user=reader change=removed" in log
    assert "event=user.changed user=third change=added" in log
    for secret in ("typed-password", "hashed-password", "wrong-password", "a-password-typed", PASSWORD,
                   digest("hashed-password")[1:], digest("typed-password")[1:], digest(PASSWORD)[1:]):
        assert secret not in log and secret.encode() not in str(settings).encode()


@pytest.mark.slow
def test_an_answer_under_way_still_comes(users: Callable[..., Users]) -> None:
    """If a user loses its permissions during an append, the reply is still sent before the connection ends."""
    with_rights, without = "user shop on nopass ~* +@all\n", "user shop off\n"
    ours = users(with_rights)
    for _ in range(3):
        with ours.client("shop", "x") as shop, ours.client() as admin:
            before, sent, answered = admin.ok("XLEN", "busy"), 0, 0
            ours.write(without)
            deadline = time.monotonic() + DEADLINE_S
            try:
                while time.monotonic() < deadline:
                    sent += 1
                    assert shop.ok("XADD", "busy", "*", "a", "b")
                    answered += 1
            except (Closed, OSError):
                pass
            assert answered > 0 and sent == answered + 1
            assert admin.ok("XLEN", "busy") == before + answered
            ours.change(with_rights)
