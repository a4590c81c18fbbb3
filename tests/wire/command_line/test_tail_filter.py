"""Tests the filters of `sierradb tail`, as in `tail 'cart-*' --event Paid`: stream patterns and event types.

The server applies the filters, so a filtered subscription also pushes its position. That lets `tail` resume after a
lost connection without a gap. The last test uses a scripted server for those pushes.

`operate` runs a command to its end, and `following` yields a function that reads a running one's next line. Killing
netd, the node's process for clients, breaks the connection. EPSUB subscribes to partitions (32 by default), and EPSEQ
returns one's last sequence number. ESUB and ESVER do the same for streams. `{UUID}name` is a stream with an explicit
partition key."""

import json
import os
import signal
import socket
import subprocess
import threading
from collections.abc import Callable, Iterator
from fnmatch import fnmatchcase
from pathlib import Path

import pytest
from shared.terminal import Terminal
from shared.users import Users, digest
from support import ids
from support.command_line import BINARY, ENV, following, operate, run
from support.node import Node, wait_for
from support.resp import Client, Parser
from support.timing import DEADLINE_S

EVENTS = ("ItemAdded", "Paid", "Seen")


@pytest.fixture(scope="module")
def shop(start: Callable[..., Node]) -> Node:
    """A node of its own with 600 events, so that all matches of a pattern are known. Event N has the payload N."""
    node = start()
    with node.client() as client:
        for i in range(600):
            client.send("EAPPEND", f"{('cart', 'order')[i % 2]}-{i % 14}", EVENTS[i % 3], "PAYLOAD", i, "TIMESTAMP",
                        1_000_000 + i)
        for _ in range(600):
            client.reply()
    return node


def stored(pattern: str, *events: str) -> list[int]:
    """Returns the numbers of the events in `shop` that match the pattern and, if any are given, the event types."""
    return [i for i in range(600) if fnmatchcase(f"{('cart', 'order')[i % 2]}-{i % 14}", pattern)
            and (not events or EVENTS[i % 3] in events)]


def numbers(node: Node, *args: str) -> list[int]:
    """Runs `tail`, and returns the payloads that it prints."""
    return [json.loads(line)["payload"] for line in operate(node, "tail", *args, "--json").stdout.splitlines()]


@pytest.mark.parametrize(("args", "wanted"), [
    (("cart-*",), stored("cart-*")), (("cart-*", "--event", "Paid"), stored("cart-*", "Paid")),
    (("order-1[13]", "--event", "Paid", "--event", "Seen"), stored("order-1[13]", "Paid", "Seen")),
    (("cart-?", "order-13"), sorted(stored("cart-?") + stored("order-13"))),
    (("cart-2", "--event", "Seen"), stored("cart-2", "Seen")),
    (("cart-2", "order-13", "--event", "Seen"), sorted(stored("cart-2", "Seen") + stored("order-13", "Seen"))),
    (("--all", "--event", "ItemAdded"), stored("*", "ItemAdded")), (("nothing-*",), []),
    (("cart-2", "--event", "Nothing"), [])])
def test_only_what_is_wanted(shop: Node, args: tuple[str, ...], wanted: list[int]) -> None:
    assert sorted(int(number) for number in numbers(shop, *args, "--from", "start", "--no-follow")) == wanted
    for last in (1, 7, 1000):
        assert [int(number) for number in numbers(shop, *args, "-n", str(last), "--no-follow")] == wanted[-last:]


# Pairs of (the argument, the streams that it selects). It must select none of the other streams in this list.
NAMES = [("t-sensor\\[3]", {"t-sensor[3]"}), ("t-sensor[3]", {"t-sensor3"}), ("t-a\\*b", {"t-a*b"}),
         ("t-a*b", {"t-a*b", "t-aXb"}), ("t-DOMAIN\\ann", {"t-DOMAIN\\ann"}), ("t-Zür*", {"t-Zürich \U0001f600"}),
         ("t-it's \"*\"", {'t-it\'s "quoted"'}), ("t-two\nlines*", {"t-two\nlines", "t-two\nlines\\"}),
         ("t-two\nlines", {"t-two\nlines"}), ("t-\\**", {"t-*"}), ("t-two\nlines\\\\*", {"t-two\nlines\\"})]


@pytest.mark.slow
def test_names_with_all_kinds_of_characters(node: Node, client: Client) -> None:
    """A backslash makes a pattern's special character an ordinary one."""
    streams = sorted(set().union(*(wanted for _, wanted in NAMES)))
    for stream in streams:
        client.ok("EAPPEND", stream, "Odd Name \U0001f600\n'")
    for typed, wanted in NAMES:
        for start in ("--from", "start"), ("-n", "50"):
            done = operate(node, "tail", typed, "--event", "Odd Name \U0001f600\n'", *start, "--no-follow", "--json")
            assert {json.loads(line)["stream"] for line in done.stdout.splitlines()} == wanted, typed
    # A name stays a literal name when another argument is a pattern.
    done = operate(node, "tail", "t-sensor\\[3]", "t-DOMAIN\\ann", "t-Z*", "--from", "start", "--no-follow", "--json")
    assert {json.loads(line)["stream"] for line in done.stdout.splitlines()} == {
        "t-sensor[3]", "t-DOMAIN\\ann", "t-Zürich \U0001f600"}


@pytest.mark.slow
def test_a_name_that_is_a_pattern_of_others(node: Node, client: Client, name: str) -> None:
    """A shell's completion offers such a name without a backslash, so `tail` says how to write it."""
    client.ok("EAPPEND", f"{name}[3]", "E")
    done = operate(node, "tail", f"{name}[3]", "--from", "start", "--no-follow")
    assert done.stdout == ""
    assert done.stderr == ("sierradb: this is a pattern, which the stream of exactly this name doesn't match; to "
                           f"follow that, write '{name}\\[3]'\n")
    done = operate(node, "tail", f"{name}\\[3]", "--from", "start", "--no-follow")
    assert (done.stdout.count("\n"), done.stderr) == (1, "")
    assert operate(node, "tail", f"{name}[4]", "-n", "1", "--no-follow").stderr == ""


def test_streams_that_share_a_name(node: Node, client: Client, name: str) -> None:
    """The two streams differ only in their partition keys."""
    other = (ids.partition_of(ids.default_key(name)) + 1) % 32  # within one partition, a name has one key
    streams = [name, f"{{{ids.key_for_partition(other)}}}{name}"]
    for stream in streams:
        for event in EVENTS:
            client.ok("EAPPEND", stream, event)
    for start in ("--from", "start"), ("-n", "9"):
        done = operate(node, "tail", *streams, "--event", "Paid", *start, "--no-follow", "--json")
        assert sorted(json.loads(line)["stream"] for line in done.stdout.splitlines()) == sorted(streams)


@pytest.mark.parametrize("by_pattern", [True, pytest.param(False, marks=pytest.mark.slow)])
@pytest.mark.slow
def test_what_comes(node: Node, client: Client, name: str, by_pattern: bool) -> None:
    """Each matching live event is printed once, also after a lost connection."""
    streams = [f"{name}-{i}" for i in range(4)]

    def append(first: int, client: Client) -> None:
        for i in range(first, first + 300):
            client.ok("EAPPEND", streams[i % 4], EVENTS[i % 3], "PAYLOAD", i)
            client.ok("EAPPEND", f"other-{name}", "Paid", "PAYLOAD", -1)

    append(0, client)
    with following(node, "tail", *([f"{name}-*"] if by_pattern else streams), "--event", "Paid", "-n", "10") as line:
        found = [int(line().split()[-1]) for _ in range(10)]
        assert sorted(found) == list(range(271, 300, 3))
        append(300, client)
        found = [int(line().split()[-1]) for _ in range(100)]
        node.wait_child_replaced("netd", node.kill_child("netd", signal.SIGKILL))
        node.wait_ready()
        with node.client() as again:
            append(600, again)
        found += [int(line().split()[-1]) for _ in range(100)]
        assert sorted(found) == list(range(301, 900, 3))


def test_who_sees_nothing_is_told_what_comes(node: Node) -> None:
    terminal = Terminal(node, "tail", "nothing-*", "order\\*", "--event", "Pa\x1bid", "--event", "Seen")
    wanted = "Waiting for new events of nothing-*, order\\*, named Pa\\x1bid or Seen; Ctrl-C stops."
    wait_for("the message", lambda: wanted in terminal.read())
    os.write(terminal.fd, b"\x03")
    assert terminal.wait() == -signal.SIGINT
    terminal.close()


def test_from_latest_a_subscriber_learns_where_it_began(client: Client, name: str) -> None:
    """The position comes before any event. Otherwise a client that reconnects would miss what was stored meanwhile."""
    for _ in range(3):
        client.ok("EAPPEND", name, "Paid")
    ends = {partition: 0 if (last := client.cmd("EPSEQ", partition)) is None else last + 1 for partition in range(32)}
    subscription = client.ok("EPSUB", "*", "MATCH", "nothing-*").decode()
    assert client.push()[0] == b"subscribe"
    told = [client.push() for _ in ends]
    assert {push[2]: push[3] for push in told} == ends
    assert {(push[0], push[1].decode()) for push in told} == {(b"position", subscription)}
    client.ok("EUNSUB", subscription)
    subscription = client.ok("ESUB", name, "EVENT", 1, "Seen").decode()
    assert client.push()[0] == b"subscribe"
    assert client.push() == [b"position", subscription.encode(), name.encode(), 3]


@pytest.mark.slow
def test_users_see_what_they_may(start: Callable[..., Node], tmp_path: Path) -> None:
    """A user who may read only some streams can follow them by a pattern, also after a lost connection."""
    shop = Users(start, tmp_path, f"user shop on {digest('secret')} %R~cart-* +@all\n")
    (tmp_path / "password").write_text("secret")
    (tmp_path / "password").chmod(0o600)
    login = ["--connect", f"localhost:{shop.node.port}", "--user", "shop", "--password-file",
             str(tmp_path / "password")]
    with shop.client() as client:
        for i in range(20):
            client.ok("EAPPEND", f"{('cart', 'order')[i % 2]}-{i}", EVENTS[i % 3], "PAYLOAD", i)
    done = subprocess.run([BINARY, "tail", *login, "order-*"], env=ENV, capture_output=True, text=True,
                          timeout=DEADLINE_S, check=False)
    assert done.returncode == 1
    assert "NOPERM" in done.stderr
    with following(shop.node, "tail", *login, "cart-*", "--event", "Paid", "-n", "2") as line:
        assert [int(line().split()[-1]) for _ in range(2)] == [10, 16]
        shop.node.wait_child_replaced("netd", shop.node.kill_child("netd", signal.SIGKILL))
        with shop.client() as client:
            for i in range(20, 40):
                client.ok("EAPPEND", f"{('cart', 'order')[i % 2]}-{i}", EVENTS[i % 3], "PAYLOAD", i)
        assert sorted(int(line().split()[-1]) for _ in range(3)) == [22, 28, 34]


@pytest.mark.slow
def test_a_refusal_for_a_named_stream_is_shown(start: Callable[..., Node], tmp_path: Path) -> None:
    """This user may subscribe to partitions, but that can't tell `tail` where a stream ends."""
    shop = Users(start, tmp_path, f"user shop on {digest('secret')} ~* +@all -esver\n")
    (tmp_path / "password").write_text("secret")
    (tmp_path / "password").chmod(0o600)
    done = run(BINARY, "tail", "--connect", f"localhost:{shop.node.port}", "--user", "shop", "--password-file",
               tmp_path / "password", "cart-1", "--event", "Paid")
    assert done.returncode == 1
    assert "NOPERM" in done.stderr


# --- Servers that say what a test wants ---

HELLO = b"%1\r\n$14\r\nnum_partitions\r\n:2\r\n"
SUBSCRIBED = b"$4\r\nsome\r\n>3\r\n$9\r\nsubscribe\r\n$4\r\nsome\r\n:1\r\n"


class Server:
    """A mock node that records its commands, and answers each by its name.

    A name has a list of replies that are used in turn, and the last one repeats. A reply is a list of byte strings, in
    which None closes the connection."""

    def __init__(self, port: int, answers: dict[bytes, list[bytes | None]]) -> None:
        self.answers, self.commands = answers, []
        self.socket = socket.create_server(("127.0.0.1", port))
        self.thread = threading.Thread(target=self.serve, daemon=True)
        self.thread.start()

    def serve(self) -> None:
        while True:
            try:
                connection, _ = self.socket.accept()
            except OSError:
                return
            with connection:
                self.talk(connection)

    def talk(self, connection: socket.socket) -> None:
        parser = Parser()
        while data := connection.recv(65536):
            parser.feed(data)
            while (command := parser.next())[0]:
                self.commands.append(command[1])
                answers = self.answers[command[1][0]]
                for part in answers.pop(0) if len(answers) > 1 else answers[0]:
                    if part is None:
                        return
                    connection.sendall(part)


@pytest.fixture
def server(next_port: Callable[[], int]) -> Iterator[Callable[..., tuple[Server, list[str]]]]:
    made = []

    def make(answers: dict[bytes, list[list[bytes | None]]]) -> tuple[Server, list[str]]:
        port = next_port()
        made.append(Server(port, answers))
        return made[-1], ["--connect", f"127.0.0.1:{port}"]

    yield make
    for one in made:
        one.socket.shutdown(socket.SHUT_RDWR)
        one.socket.close()


def test_it_goes_on_behind_what_was_passed_over(server: Callable[..., tuple[Server, list[str]]]) -> None:
    """When a filter lets nothing through, the server pushes its position, and `tail` resumes from there. Of the mock's
    two partitions, 0 ends at sequence 9 and 1 is empty. The push then moves partition 1 to 70000. The user may not read
    `$all`, and so subscribes to the partitions."""
    position = b">4\r\n$8\r\nposition\r\n$4\r\nsome\r\n:1\r\n:70000\r\n"
    mock, address = server({b"HELLO": [[HELLO]], b"ESCAN": [[b"-NOPERM not $all\r\n"]],
                            b"EPSEQ": [[b":9\r\n"], [b"_\r\n"]],
                            b"EPSUB": [[SUBSCRIBED, position, None], [b"-ERR enough\r\n"]]})
    done = subprocess.run([BINARY, "tail", *address, "cart-*"], env=ENV, capture_output=True, text=True,
                          timeout=DEADLINE_S, check=False)
    assert done.stderr == "sierradb: ERR enough\n"
    first, second = (command for command in mock.commands if command[0] == b"EPSUB")
    assert first[1:6] == [b"*", b"FROM", b"MAP", b"0=10", b"1=0"]
    assert second[1:6] == [b"*", b"FROM", b"MAP", b"0=10", b"1=70000"]
    assert second[-2:] == [b"MATCH", b"cart-*"]
