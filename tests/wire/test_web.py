"""The console's server, webd: who gets what over HTTP, and that nobody needs it."""

import concurrent.futures
import contextlib
import http.client
import json
import os
import select
import signal
import socket

import pytest
from shared.console import Web
from shared.other_machine import second_address
from support import resp
from support.node import freeze, process_alive, process_stat, wait_for
from support.timing import DEADLINE_S


@pytest.fixture(scope="module")
def make(start, next_port):
    def with_console(config=None, **options):
        port = next_port()
        node = start({"bucket.count": 1, "http.address": f"127.0.0.1:{port}", **(config or {})}, **options)
        return node, Web(port)

    return with_console


@pytest.fixture(scope="module")
def open_node(make):
    return make()


# --- who gets in ---

PATHS = ("/", "/app.js", "/api/watch", "/metrics", "/readyz")


def test_own_machine_without_password(open_node):
    _, web = open_node
    for host in ("localhost", "LOCALHOST:1", "127.0.0.1:80", "[::1]:9290", "10.1.2.3"):
        for path in PATHS:
            assert web.get(path, headers={"Host": host})[0] == 200, (host, path)


def test_nobody_else_without_password(open_node):
    _, web = open_node
    for host in ("evil.example", "localhost.evil.example", "127.0.0.1.evil.example:80", "[evil]", "", "1", "x" * 300):
        for path in PATHS:
            status, text = web.get(path, headers={"Host": host})
            assert status == 403 and "no password" in text, (host, path)
    for path in PATHS:
        assert web.get(path, source=second_address())[0] == 403, path
    assert web.post("/api/run", ["PING"], source=second_address())[0] == 403


def test_types(open_node):
    _, web = open_node
    for kind in ("text/plain", "application/x-www-form-urlencoded", "multipart/form-data"):
        assert web.post("/api/run", ["PING"], headers={"Content-Type": kind})[0] == 415
    for body in ("", "{", "[]", "[1]", '{"a": 1}', json.dumps(["x"] * 65), "[[]]", '[["PING"], 1]'):
        assert web.post("/api/run", body)[0] == 400, body
    assert web.get("/api/follow?run=" + '["EAPPEND","s","E"]')[0] == 400
    assert web.get("/nothing")[0] == web.get("/api/nothing")[0] == 404
    assert web.ask("DELETE", "/")[0] == 405
    with pytest.raises((ConnectionError, http.client.HTTPException)):
        web.post("/api/run", json.dumps(["PING", "x" * 70_000]))


def test_login(make):
    node, web = make({"network.password": "right"}, password="right")
    assert web.get("/")[0] == web.get("/metrics")[0] == web.get("/healthz")[0] == 200
    assert web.get("/api/watch")[0] == web.post("/api/run", ["PING"])[0] == 401
    for user, password in (("default", "wrong"), ("default", ""), ("root", "right")):
        assert web.post("/api/login", {"user": user, "password": password})[0] == 403
    assert web.post("/api/login", {"user": "default"})[0] == 400
    assert web.post("/api/login", {"user": "default", "password": "right"}, source=second_address())[0] == 200
    assert web.run("PING") == "PONG"
    assert web.get("/api/watch")[0] == 200
    stranger = Web(web.port)
    stranger.headers["Cookie"] = web.headers["Cookie"][:-1] + "x"
    assert stranger.get("/api/watch")[0] == 401
    assert web.post("/api/logout", {})[0] == 200
    assert web.get("/api/watch")[0] == 401
    assert "right" not in node.log_text()


# --- what it says ---

def test_replies(open_node):
    node, web = open_node
    with node.client() as client:
        for payload in (b"text", bytes(range(256)), ("é" * 20_000).encode(), b"\xff" * 20_000):
            client.ok("EAPPEND", "kinds", "E", "PAYLOAD", payload)
    events = web.run("ESCAN", "kinds", "-", "+")[3]
    text, binary, cut, large = (event[-1] for event in events)
    assert text == "text"
    assert binary == {"hex": bytes(range(256)).hex(), "bytes": 256}
    assert cut["bytes"] == 40_000 and set(cut["text"]) == {"é"} and len(cut["text"].encode()) in (16383, 16384)
    assert large["bytes"] == 20_000 and set(large["hex"]) == {"f"}
    assert web.run("ESVER", "nobody") is None
    assert web.run("NONSENSE")["error"].startswith("ERR unknown command")
    assert json.loads(web.post("/api/run", [["PING"], ["XLEN", "kinds"]])[1]) == ["PONG", 4]


def test_whole_texts(open_node):
    node, web = open_node
    long, binary = "é" * 20_000, bytes(range(256)) * 100
    with node.client(2) as client:
        ids = [client.ok("EAPPEND", "whole", "E", "PAYLOAD", payload, "METADATA", "m")[1].decode()
               for payload in (long, binary, b"")]
    assert web.get_bytes(f"/api/text?event={ids[0]}&of=payload") == (200, long.encode())
    assert web.get_bytes(f"/api/text?event={ids[1]}&of=payload") == (200, binary)
    assert web.get_bytes(f"/api/text?event={ids[2]}&of=payload") == (200, b"")
    assert web.get_bytes(f"/api/text?event={ids[2]}&of=metadata") == (200, b"m")
    for wrong in ("", "?event=x", "?of=payload", f"?event={ids[0]}&of=timestamp"):
        assert web.get("/api/text" + wrong)[0] == 400, wrong
    for nobody in ("x", "01a2a527-705f-7515-a5cb-101dbffcfddd", "%0d%0aFLUSHALL"):
        assert web.get(f"/api/text?event={nobody}&of=payload")[0] == 404, nobody


@pytest.mark.parametrize("address", ("0.0.0.0", "[::]", "[::1]"))
def test_any_client_address(make, address):
    if address != "0.0.0.0" and not os.path.exists("/proc/net/if_inet6"):
        pytest.skip("this machine has no IPv6")
    node, web = make(wait=None)
    node.listen = address
    node.start(wait=False)

    def is_healthy():
        with contextlib.suppress(ConnectionError):
            return web.get("/healthz") == (200, "ok\n")

    wait_for("an answer", is_healthy, every=0.1)


@pytest.mark.parametrize("protocol, password", ((3, ""), (3, "right"), (2, "")))
def test_any_default_protocol(make, protocol, password):
    node, web = make({"network.default_protocol": protocol, "network.password": password}, password=password or None)
    assert web.get("/healthz") == (200, "ok\n")
    if password:
        assert web.post("/api/login", {"user": "default", "password": "wrong"})[0] == 403
        assert web.post("/api/login", {"user": "default", "password": password})[0] == 200
        assert web.run("PING") == "PONG"
    assert web.run("HGETALL", "nothing")["error"] and web.run("ESCAN", "s", "-", "+") == ["has_more", 0, "events", []]


def test_watch_is_what_the_operator_sees(open_node):
    node, web = open_node
    seen = json.loads(web.get("/api/watch")[1])
    told = node.status()
    assert [p["name"] for p in seen["status"]["processes"]] == [p["name"] for p in told["processes"]]
    assert told["processes"][-1]["name"] == "webd" and seen["cluster"]["state"] == "ok"


def test_health(make):
    node, web = make()
    assert web.get("/healthz") == (200, "ok\n") and web.get("/readyz") == (200, "ready\n")
    netd = node.child("netd")
    freeze(netd)
    assert web.get("/healthz")[0] == 503
    status, text = web.get("/metrics")
    assert status == 200 and 'sierradb_process_up{process="netd"} 0' in text
    assert 'sierradb_process_up{process="webd"} 1' in text
    assert process_stat(netd)[0] == "T", "they came when it was replaced"
    os.kill(netd, signal.SIGCONT)
    wait_for("health", lambda: web.get("/healthz")[0] == 200)


# --- nobody needs it ---

@pytest.mark.slow
def test_nobody_waits_for_it(make):
    node, web = make()
    with node.client() as client:
        for number in (signal.SIGSTOP, signal.SIGKILL):
            pid = node.kill_child("webd", number)
            for _ in range(200):
                client.ok("EAPPEND", "s", "E")
            assert number == signal.SIGKILL or process_stat(pid)[0] == "T"
            assert node.status()["ready"]
        node.wait_child_replaced("webd", pid)
    assert web.get("/healthz")[0] == 200
    webd = node.child("webd")
    node.process.kill()
    wait_for("its end with the supervisor", lambda: not process_alive(webd))
    node.kill()


def test_the_console_gives_way_to_events_and_health_checks_do_not(make):
    node, web = make()
    webd = node.child("webd")
    wait_for("the console", lambda: web.get("/healthz")[0] == 200)

    def policy_of_thread_for(path):
        threads = set(os.listdir(f"/proc/{webd}/task"))
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", web.port, timeout=DEADLINE_S)) as connection:
            connection.request("GET", path)
            connection.getresponse().read()
            [thread] = set(os.listdir(f"/proc/{webd}/task")) - threads
            return os.sched_getscheduler(int(thread))

    for check in ("/healthz", "/readyz", "/writez"):
        assert policy_of_thread_for(check) == os.sched_getscheduler(node.child("netd"))
    assert policy_of_thread_for("/") == os.SCHED_BATCH


@pytest.mark.slow
def test_silent_connections_leave_places(make):
    _, web = make()
    wait_for("the console", lambda: web.get("/metrics")[0] == 200)
    with contextlib.ExitStack() as held:
        silent = [held.enter_context(socket.create_connection(("127.0.0.1", web.port), DEADLINE_S, ("127.0.0.2", 0)))
                  for _ in range(80)]
        # Those above the limit of one address are closed at once, the others when they have said nothing for a while.
        wait_for("the first end", lambda: select.select(silent, [], [], 0)[0])
        for path in ("/metrics", "/healthz", "/"):
            assert web.get(path)[0] == 200, path
        wait_for("the end of all", lambda: len(select.select(silent, [], [], 0)[0]) == len(silent))
        assert web.get("/metrics", source="127.0.0.2")[0] == 200


@pytest.mark.slow
def test_many_ask_at_once(make):
    node, web = make()
    webd = node.child("webd")
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(lambda _: web.get("/metrics")[0], range(400)))
    assert set(answers) == {200} and node.child("webd") == webd


def test_taken_port(make):
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        node, _ = make({"http.address": f"127.0.0.1:{taken.getsockname()[1]}"})
        assert "webd" not in node.children() and node.log_text().count("web.no_port") == 1
        with resp.Client(node.port) as client:
            assert client.cmd("PING") == b"PONG"
        node.stop()


def test_wrong_address(make):
    node, _ = make(wait=None)
    node.config["http.address"] = "here"
    done = node.cli("--check-config", check=False)
    assert done.returncode != 0 and "http.address: expected IP:PORT or nothing, got here" in done.stderr
