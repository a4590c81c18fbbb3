"""Tests that each browser session of the web console has the permissions of its user, and no others.

The console's process, webd, runs a browser's commands as a client of netd, the node's server process. A request from
`second_address()` counts as another machine's.

`log_in` returns a browser session, whose `run` sends a command. `/api/watch` is the node's status as the page polls it.
It needs the permission for ECLUSTER, and otherwise only names what is missing."""

import json
import os
import signal
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest
from shared.console import JSON, Web, console_is_ready, log_in
from shared.other_machine import second_address
from shared.users import write_users
from support.node import Node, wait_for
from support.resp import Client, as_dict

Console = tuple[Node, int, Path]


@pytest.fixture
def console(start: Callable[..., Node], next_port: Callable[[], int], tmp_path: Path) -> Callable[[str], Console]:
    def make(text: str) -> Console:
        port, path = next_port(), tmp_path / "users.acl"
        write_users(path, text)
        node = start({"bucket.count": 1, "http.address": f"127.0.0.1:{port}", "network.users_file": path,
                      "network.password": "right"}, password="right" if "default" not in text else None,
                     wait="default" not in text)
        wait_for("the console answers", lambda: console_is_ready(port))
        return node, port, path

    return make


def test_each_browser_has_its_users_rights(console: Callable[[str], Console]) -> None:
    reader = "user reader on >one %R~order-* +@read +@connection\n"
    _, port, path = console(reader)
    admin = log_in(port, "default", "right", source=second_address())
    admin.run("XADD", "order-1", "*", "a", "b")
    admin.run("XADD", "secret-1", "*", "a", "b")
    assert json.loads(admin.get("/api/watch")[1])["status"]["version"]
    assert Web(port).get("/api/watch")[0] == 401
    web = log_in(port, "reader", "one")
    assert web.run("SCAN", "0") == ["0", ["order-1"]]
    assert web.run("XLEN", "secret-1")["error"].startswith("NOPERM")
    watched = json.loads(web.get("/api/watch")[1])
    assert watched == {"login": True, "user": "reader", "missing": "+ecluster"}
    # The user's password changes, so the page must ask for it again.
    write_users(path, reader.replace(">one", ">two"))
    wait_for("the session ends", lambda: web.post("/api/run", ["XLEN", "order-1"])[0] == 401)
    assert web.get("/api/watch")[0] == 401
    assert web.post("/api/login", {"user": "reader", "password": "one"})[0] == 403


def test_the_status_is_only_for_those_who_may_read_all(console: Callable[[str], Console]) -> None:
    """The status names the streams of all groups. The cluster's state and the figures name none."""
    _, port, path = console("user watch on >one ~order-* +ecluster\nuser audit on >two %R~$all +ecluster\n")
    admin = log_in(port, "default", "right", source=second_address())
    admin.run("XADD", "patient-1", "*", "a", "b")
    admin.run("XGROUP", "CREATE", "patient-1", "billing", "0")
    watch, audit = log_in(port, "watch", "one"), log_in(port, "audit", "two")
    wait_for("the status names the stream", lambda: "patient-1" in audit.get("/api/watch")[1])
    watched, figures = watch.get("/api/watch")[1], watch.get("/api/figures?period=hour")[1]
    assert "patient-1" not in watched + figures and "missing" not in json.loads(figures)
    assert "%R~$all" in json.loads(watched)["status"]["error"] and json.loads(watched)["cluster"]["node_count"] == 1
    write_users(path, "user audit on >two ~order-* +ecluster\n")
    wait_for("the permission has ended", lambda: "%R~$all" in audit.get("/api/watch")[1])


@pytest.mark.slow
def test_a_silent_netd_lets_no_stranger_in_as_default(console: Callable[[str], Console]) -> None:
    """webd first asks netd whether `default` has a password, and then logs in. netd stays paused for longer than webd
    waits for the first answer, but not for both."""
    node, port, _ = console("user default on nopass ~* +@all\n")
    pid = node.kill_child("netd", signal.SIGSTOP)
    with ThreadPoolExecutor(1) as pool:
        login = pool.submit(Web(port).post, "/api/login", {"user": "default", "password": "x"}, source=second_address())
        wait([login], timeout=7)
        os.kill(pid, signal.SIGCONT)
        assert login.result()[0] in (403, 503)


@pytest.mark.slow
def test_a_text_that_can_not_be_read_is_not_called_missing(console: Callable[[str], Console]) -> None:
    node, port, _ = console("user reader on >one ~* +@all\n")
    web = log_in(port, "reader", "one")
    with Client(node.port) as client:
        client.ok("AUTH", "reader", "one")
        path = f"/api/text?event={as_dict(client.ok('EAPPEND', 'order-1', 'E'))['event_id'].decode()}&of=payload"
    assert web.get(path)[0] == 200
    pid = node.kill_child(0, signal.SIGSTOP)
    status = web.get(path)[0]
    os.kill(pid, signal.SIGCONT)
    assert status == 503


def test_another_machine_is_logged_out_when_default_loses_its_password(console: Callable[[str], Console]) -> None:
    node, port, path = console("user other\n")
    far = second_address()
    watching, running, near = (log_in(port, "default", "right", source=source) for source in (far, far, "127.0.0.1"))
    assert running.post("/api/run", ["PING"], source=far)[0] == 200
    write_users(path, "user default on nopass ~* +@all\n")
    wait_for("the change", lambda: "event=user.changed" in node.log_text())
    assert watching.get("/api/watch", source=far)[0] == running.post("/api/run", ["PING"], source=far)[0] == 401
    assert near.run("PING") == "PONG"


def test_default_without_password_is_for_this_machine(console: Callable[[str], Console]) -> None:
    """netd sees every browser as local, because webd is. So webd itself must refuse remote logins without a
    password."""
    _, port, _ = console("user default on nopass ~* +@all\nuser reader on >one ~order-* +@all\n")
    body = {"user": "default", "password": "x"}
    assert Web(port).post("/api/login", body)[0] == 200
    renamed = {**JSON, "Host": "evil.example"}
    for options in ({"source": second_address()}, {"headers": renamed}):
        status, text = Web(port).post("/api/login", body, **options)
        assert status == 403 and "own machine" in text
    # Nor can a logged-in user become `default` by a command.
    web = log_in(port, "reader", "one", source=second_address())
    for commands in (["RESET"], ["auth", "default", "x"], [["PING"], ["Hello", "2", "AUTH", "default", "x"]]):
        assert web.post("/api/run", commands)[0] == 400, commands
    assert web.run("XLEN", "secret-1")["error"].startswith("NOPERM")
