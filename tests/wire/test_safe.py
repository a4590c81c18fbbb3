"""Safe from the first start: who is served without a password, what strangers may cost, places for the operator."""

import os
import socket
import stat
import subprocess
import time

import pytest
import redis
from shared.other_machine import Elsewhere, second_address
from support import resp
from support.node import ROOT, build_dir, process_rss, wait_for
from support.timing import DEADLINE_S, quickest

DENIED = b"DENIED this node serves only its own machine until network.password is set"


@pytest.fixture(scope="module")
def open_node(start):
    return start({"bucket.count": 1})


@pytest.fixture(scope="module")
def locked(start):
    return start({"bucket.count": 1, "network.password": "right", "network.max_clients": 400}, password="right")


# --- Without a password ---

def test_other_machines_are_denied(open_node):
    with open_node.client() as client:
        names = [entry[0].decode() for entry in client.ok("COMMAND")]
    for name in set(names) - {"AUTH", "auth"}:
        with Elsewhere(open_node.port) as client:  # a stranger may send only so many commands
            for _ in range(2):  # not only the first command
                assert client.cmd(name, "0") == DENIED or name.upper() == "HELLO", name
    with Elsewhere(open_node.port) as client:
        assert client.cmd("HELLO", "3") == DENIED
        assert client.cmd("NONSENSE") == DENIED
        for login in (("AUTH", "x"), ("HELLO", "3", "AUTH", "default", "x")):
            assert b"until network.password is set" in client.cmd(*login), login
        assert client.cmd("EAPPEND", "s", "E", "EXPECTED_VERSION", "empty") == DENIED
    with open_node.client() as client:
        assert client.cmd("ESVER", "s") is None


@pytest.mark.parametrize("protocol", (2, 3))
def test_redis_py_is_told(open_node, protocol):
    class Connection(redis.Connection):
        def _connect(self):
            return socket.create_connection(("127.0.0.1", open_node.port), DEADLINE_S, (second_address(), 0))
    pool = redis.ConnectionPool(connection_class=Connection, protocol=protocol)
    db = redis.Redis(connection_pool=pool)
    for _ in range(2):
        with pytest.raises(redis.RedisError, match="serves only its own machine until network.password is set"):
            db.execute_command("ESVER", "s")


def test_own_machine_by_its_second_address(start):
    node = start({"bucket.count": 1}, wait=None)
    node.listen = "0.0.0.0"
    node.start()
    with resp.Client(node.port, host=second_address()) as client:
        assert client.cmd("PING") == b"PONG"
    node.stop()


def test_unprotected(start):
    node = start({"bucket.count": 1, "network.protected": False})
    with Elsewhere(node.port) as client:
        assert client.cmd("PING") == b"PONG"
    assert node.log_text().count("clients.unprotected") == 1
    node.stop()
    node.start()
    assert node.log_text().count("clients.unprotected") == 2, "each start warns"
    node.stop()


# --- A password that the node makes; modes ---

def test_made_password(start):
    node = start({"bucket.count": 1, "network.make_password": True}, wait=False)
    path = os.path.join(node.dir, "password")
    wait_for("a password", lambda: os.path.exists(path))
    assert stat.S_IMODE(os.stat(path).st_mode) == 0o600
    with open(path, encoding="ascii") as file:
        node.password = file.read().strip()
    node.wait_ready()
    assert len(node.password) >= 32 and node.password not in node.log_text() and path in node.log_text()
    with Elsewhere(node.port) as client:
        assert client.cmd("PING").code == "NOAUTH"
        assert client.cmd("AUTH", node.password) == b"OK"
        assert client.cmd("PING") == b"PONG"
    node.stop()
    node.start()  # with the same one
    node.stop()


def test_password_file(start, tmp_path):
    path = tmp_path / "password"
    path.write_text("from-a-file\n")
    path.chmod(0o600)
    node = start({"bucket.count": 1, "network.password_file": path, "network.make_password": True},
                 password="from-a-file")
    assert not os.path.exists(os.path.join(node.dir, "password"))
    node.stop()


def test_data_directory_is_closed(start):
    node = start({"bucket.count": 1}, wait=None)
    os.makedirs(node.dir)
    os.chmod(node.dir, 0o755)
    node.start()
    for name in (".", "run", "buckets", *[f"buckets/{name}" for name in os.listdir(os.path.join(node.dir, "buckets"))]):
        assert stat.S_IMODE(os.stat(os.path.join(node.dir, name)).st_mode) == 0o700, name
    node.stop()


def test_readable_configuration_warns(tmp_path):
    path = tmp_path / "sierradb.yaml"

    def check(text, mode):
        path.write_text(text)
        path.chmod(mode)
        done = subprocess.run([os.path.join(build_dir(), "supervisor", "sierradb"), "--check-config", "-c", path],
                              capture_output=True, text=True, timeout=DEADLINE_S, check=True,
                              env={"PATH": "/usr/bin:/bin"})
        return "every user of this machine can read the password" in done.stderr
    secret = "network:\n  password: right\n"
    assert check(secret, 0o644)
    assert check("nodes:\n  - network: {password: right}\n", 0o604)
    assert not check(secret, 0o640)
    assert not check("bucket:\n  count: 2\n", 0o644)


def test_installed_configuration_is_closed():
    """As the service's file tells people to install it."""
    with open(os.path.join(ROOT, "deploy", "sierradb.service"), encoding="utf-8") as file:
        line = next(line for line in file if "sierradb.example.yaml" in line)
    assert " -m 640 " in line or " -m 600 " in line


# --- Strangers: clients that haven't logged in ---

def connect(node, count):
    return [socket.create_connection(("127.0.0.1", node.port), DEADLINE_S) for _ in range(count)]


def open_ones(sockets):
    """Those that the node hasn't closed."""
    left = []
    for sock in sockets:
        sock.setblocking(False)
        try:
            if sock.recv(1 << 16):
                left.append(sock)
        except BlockingIOError:
            left.append(sock)
        except ConnectionError:
            pass
    return left


@pytest.mark.slow
def test_strangers_have_to_go(locked, goal):
    """Half of all places at once, a tenth after a second (here 40), nobody after ten."""
    silent = connect(locked, 300)
    begin = time.monotonic()
    with locked.client() as client:
        assert client.cmd("AUTH", "right") == b"OK"
        wait_for("no more than half stays", lambda: len(open_ones(silent)) <= 200)
        wait_for("no more than a tenth stays", lambda: len(open_ones(silent)) <= 40)
        goal("no more than a tenth stays", time.monotonic() - begin, 5.0)
        assert len(open_ones(silent)) == 40 or time.monotonic() - begin > 9.0
        wait_for("all are gone", lambda: not open_ones(silent))
        assert time.monotonic() - begin > 9.5
        assert client.cmd("PING") == b"PONG", "who has logged in stays"
    for sock in silent:
        sock.close()


def test_strangers_of_one_address(start):
    node = start({"bucket.count": 1, "network.password": "right", "network.max_clients": 2000}, password="right")
    silent = connect(node, 100)
    wait_for("64 stay", lambda: len(open_ones(silent)) <= 64)
    assert len(open_ones(silent)) == 64
    for sock in silent:
        sock.close()
    node.stop()


def test_storm_of_logins(locked):
    """Whoever logs in soon isn't sent away, however many come from one address."""
    clients = []
    for _ in range(300):
        client = locked.client()
        client.send("AUTH", "right")
        clients.append(client)
    for client in clients:
        assert client.reply() == b"OK"
    time.sleep(1.5)  # longer than the second after which strangers have to go
    for client in clients:
        assert client.cmd("PING") == b"PONG"
        client.close()


def test_limits_before_login(locked):
    with locked.client(None) as client:  # commands
        client.send_raw(resp.encode("PING") * 200)
        replies = []
        with pytest.raises((resp.Closed, OSError)):
            while True:
                replies.append(client.reply())
        assert len(replies) == 101 and {reply.code for reply in replies} == {"NOAUTH"}
    with locked.client() as client:  # input
        client.send_raw(b"\r\n" * 20000)
        assert client.closed()
    with locked.client() as client:  # what follows the login doesn't count
        client.send_raw(resp.encode("AUTH", "right") + resp.encode("PING", "x" * 100000) * 3)
        assert client.reply() == b"OK"
        for _ in range(3):
            assert client.reply() == b"x" * 100000


@pytest.mark.slow
def test_wrong_passwords_wait(start, goal):
    """Five in a minute are refused at once, further ones after a second each; the right one never waits."""
    def refused(reply):
        assert reply.code == "WRONGPASS"

    node = start({"bucket.count": 1, "network.password": "right"}, password="right")
    with node.client() as client, node.client() as other:
        goal("one of the first refusals", quickest(lambda: refused(client.cmd("AUTH", "wrong")), 5), 0.9)
        begin = time.monotonic()
        client.send_raw(resp.encode("AUTH", "wrong") * 2 + resp.encode("HELLO", "3", "AUTH", "default", "wrong"))
        goal("the right password meanwhile", quickest(lambda: other.ok("AUTH", "right")), 0.9)
        for _ in range(3):
            assert client.reply().code == "WRONGPASS"
        assert time.monotonic() - begin > 2.7
        assert client.cmd("AUTH", "right") == b"OK"
        other.send("AUTH", "wrong")  # it leaves while it waits
    with node.client() as client:
        assert client.cmd("AUTH", "right") == b"OK"
    node.stop()


@pytest.mark.slow
def test_strangers_cost_little(start, memory_counts):
    node = start({"bucket.count": 1, "network.password": "right"}, password="right")
    with node.client() as client:  # first: select() takes small descriptors only
        assert client.cmd("AUTH", "right") == b"OK"
        before = process_rss(node.child("netd"))
        strangers = []
        try:
            for _ in range(5000):
                strangers += connect(node, 1)
                strangers[-1].send(b"*3\r\n$4\r\nAUTH\r\n$9000\r\n" + b"x" * 3000)
            assert client.cmd("PING") == b"PONG"
            assert process_rss(node.child("netd")) - before < 32 << 20 or not memory_counts
            wait_for("they are gone", lambda: client.ok("CLIENT", "LIST").count(b"id=") == 1)
        finally:
            for sock in strangers:
                sock.close()
    node.stop()


# --- Connections ---

def test_keepalive(open_node):
    """The kernel asks a client that is silent for 60 s whether it is still there."""
    with open_node.client() as client:
        client.cmd("PING")
        ends = f":{open_node.port:04X} 0100007F:{client.sock.getsockname()[1]:04X} 01 "

        def seconds():
            with open("/proc/net/tcp", encoding="ascii") as file:
                kind, when = next(line for line in file if ends in line).split()[5].split(":")
            return int(when, 16) / os.sysconf("SC_CLK_TCK") if kind == "02" else None
        assert 50 < wait_for("the timer of keepalive, once all is acknowledged", seconds) <= 60


@pytest.mark.parametrize("password", [None, "right"])
@pytest.mark.parametrize("speaks", [False, True])
def test_the_operator_finds_a_place_among_many(start, password, speaks):
    """Programs on the node's machine hold all places and ask for more, as pools of connections do."""
    node = start({"bucket.count": 1, "network.max_clients": 10, "network.password": password or ""}, password=password)
    login = [("AUTH", password)] if password else []
    held = []
    for _ in range(10 + 16):
        held.append(node.client(None))
        assert held[-1].pipeline([*login, ("PING",)])[-1] == b"PONG"
    for _ in range(50):
        held.append(node.client(None))
        if speaks:
            assert held[-1].cmd(*(login or [("PING",)])[0]).text == "ERR max number of clients reached"
    for _ in range(3):
        assert node.cli("-d", node.dir, "run", "PING").stdout == "PONG\n"
    assert [client.cmd("PING") for client in held[:26]] == [b"PONG"] * 26
    for client in held:
        client.close()
    node.stop()


def test_the_oldest_connection_gives_up_its_place_for_the_operator(start):
    """With so many places, the limit for strangers doesn't close it first."""
    node = start({"bucket.count": 1, "network.max_clients": 400})
    held = connect(node, 400 + 16 + 16)
    with node.client(None) as client:
        assert client.cmd("PING").text == "ERR max number of clients reached"
    left = open_ones(held)
    assert left[:416] == held[:416] and held[416] not in left
    assert node.log_text().count("event=clients.full limit=400 ") == 1
    for sock in held:
        sock.close()
    node.stop()


def test_places_for_this_machine(start):
    node = start({"bucket.count": 1, "network.max_clients": 20, "network.protected": False})

    def enter():
        client = Elsewhere(node.port)
        return client if client.cmd("PING") == b"PONG" else client.close()
    others = [wait_for("a place", enter) for _ in range(20)]  # where others were, the node may still be tidying up
    with Elsewhere(node.port) as client:
        assert b"max number of clients" in client.reply()
    own = [node.client() for _ in range(16)]
    for client in own:
        assert client.cmd("PING") == b"PONG"
    with node.client(None) as client:
        assert b"max number of clients" in client.cmd("PING") and client.closed()
    for client in others + own:
        client.close()
    node.stop()
