"""The operator's commands that speak with a node as a client does: run, top, tail, append; config show; the man page
and the completions."""

import json
import os
import re
import shutil
import subprocess
import threading

import pytest
from shared.other_machine import Elsewhere
from shared.streams import all_events as content
from shared.terminal import in_terminal
from support import ids, resp
from support.command_line import BINARY, ENV, WITH_SIERRADB, following, operate, run
from support.node import ROOT, process_argv, process_children, wait_for
from support.shell import Shell
from support.timing import DEADLINE_S

PASSWORD = "not-to-be-seen-anywhere"


def show(*args):
    """What `sierradb ARGS` prints without a node."""
    done = run(BINARY, *args)
    assert (done.returncode, done.stderr) == (0, ""), args
    return done.stdout


@pytest.fixture(scope="module")
def locked(start):
    """A node with a password, which the operator doesn't know."""
    return start({"network.password": PASSWORD, "network.max_clients": 64}, password=PASSWORD)


@pytest.fixture(scope="module")
def other(start):
    """A second node, with other partitions and buckets."""
    return start({"bucket.count": 2, "partition.count": 8})


@pytest.fixture
def owner(locked):
    with locked.client(None) as connection:
        connection.ok("HELLO", 3, "AUTH", "default", PASSWORD)
        yield connection


# --- The operator's key ---

def test_the_key_is_the_operators_alone(locked):
    path = os.path.join(locked.dir, "run", "operator.key")
    assert os.stat(path).st_mode & 0o777 == 0o600
    with open(path, encoding="ascii") as file:
        key = file.read()
    with locked.client(None) as client:
        assert client.cmd("AUTH", "operator", key[:-1] + ("0" if key[-1] != "0" else "1")).code == "WRONGPASS"
        assert client.cmd("AUTH", key).code == "WRONGPASS"
        assert client.cmd("AUTH", "operator", "").code == "WRONGPASS"
        assert client.cmd("AUTH", "operator", key) == b"OK"
        assert b" user=operator " in client.ok("CLIENT", "INFO")


@pytest.mark.slow
def test_the_key_is_of_no_use_elsewhere_and_new_at_each_start(start):
    node = start({"bucket.count": 1, "network.password": PASSWORD}, password=PASSWORD)
    path = os.path.join(node.dir, "run", "operator.key")
    with open(path, encoding="ascii") as file:
        key = file.read()
    with Elsewhere(node.port) as client:
        assert client.cmd("AUTH", "operator", key).code == "WRONGPASS"
        assert client.cmd("AUTH", PASSWORD) == b"OK"
    node.stop()
    node.start()
    with open(path, encoding="ascii") as file:
        assert file.read() != key
    with node.client(None) as client:
        assert client.cmd("AUTH", "operator", key).code == "WRONGPASS"
    node.wait_child_replaced("netd", node.kill_child("netd"))
    assert operate(node, "run", "PING").stdout == "PONG\n", "a new netd knows the key, too"
    node.stop()


def test_no_secret_is_shown(locked, owner, name):
    """In the log, in INFO, in `ps`, in `config show`, in any output of the operator's commands."""
    with open(os.path.join(locked.dir, "run", "operator.key"), encoding="ascii") as file:
        secrets = (PASSWORD, file.read())
    shown = [locked.log_text(), owner.ok("INFO").decode(), str(owner.ok("CONFIG", "GET", "*")),
             owner.ok("CLIENT", "LIST").decode(),
             str([process_argv(pid) for pid in [locked.pid, *locked.children().values()]]),
             locked.cli("config", "show", "-d", locked.dir).stdout,
             locked.cli("--check-config", "-d", locked.dir).stdout]
    with following(locked, "tail", name):
        shown += [str(process_argv(pid)) for pid in process_children(os.getpid())]
    for command in (("status", "--json"), ("run", "CONFIG", "GET", "*"), ("run", "CLIENT", "LIST")):
        shown.append(operate(locked, *command).stdout)
    for secret in secrets:
        assert not [text for text in shown if secret in text]
    assert re.search(r"^network\.password +\*\*\* ", locked.cli("config", "show", "-d", locked.dir).stdout, re.M)


def test_there_is_always_a_place_for_the_operator(locked):
    """With max_clients reached."""
    clients = []
    try:
        while True:
            client = locked.client(None)
            clients.append(client)
            reply = client.cmd("AUTH", PASSWORD)
            if reply != b"OK":
                assert reply.text == "ERR max number of clients reached"
                break
            if len(clients) == 64:
                break
        assert len(clients) == 64, "as many as are allowed"
        assert operate(locked, "run", "PING").stdout == "PONG\n"
        done = run(os.path.join(ROOT, "deploy", "sierradb-health"), "live",
                   env={**WITH_SIERRADB, "SIERRADB_DIR": locked.dir})
        assert (done.returncode, done.stdout) == (0, "live\n"), done
    finally:
        for client in clients:
            client.close()


# --- run ---

COMMANDS = ["PING", "ESCAN {0} - +", "ESCAN nothing - +", "ESCAN {0} - + FIELDS 2 event_name payload", "XRANGE {0} - +",
            "XREAD STREAMS {0} 0", "ESVER nothing", "EXISTS {0}", "NONSENSE x", "EGET", "COMMAND INFO get eget",
            "ECLUSTER PARTITIONS", "ECLUSTER", "CONFIG GET bucket*", "COMMAND DOCS eget", "ECHO -1"]


@pytest.mark.slow
def test_run_prints_as_redis_cli_does(node, client, name):
    """On a terminal and in a pipe."""
    client.ok("EAPPEND", name, "A", "PAYLOAD", b'tea \xc3\xbc "x"\\\r\n\t\a\b\x01\x00')
    for _ in range(11):
        client.ok("EAPPEND", name, "B")
    redis = ["redis-cli", "-3", "-p", str(node.port)]
    ours = [BINARY, "-d", node.dir, "run"]
    for command in COMMANDS:
        words = command.format(name).split()
        expected, actual = in_terminal([*redis, *words])[0], in_terminal([*ours, *words])
        assert actual[0] == expected, command
        assert (actual[1] == 0) == (not expected.startswith("(error)")), command
        assert run(*ours, *words, text=False).stdout == run(*redis, *words, text=False).stdout, command
    assert in_terminal([*ours, "INFO", "clients"])[0].startswith("# Clients")


@pytest.mark.slow
def test_run_says_what_is_wrong(node, tmp_path):
    assert operate(node, "run", check=False).returncode == 2
    done = run(BINARY, "run", "-d", str(tmp_path), "PING")
    assert done.returncode == 1 and "no node runs on" in done.stderr


# --- tail ---

def test_tail_follows(node, client, name):
    """New events as they come; across a restart of netd none is missing and none comes twice."""
    other_name = name + "-b"
    for i in range(3):
        client.ok("EAPPEND", name, "Old", "PAYLOAD", i)
    with following(node, "tail", name, other_name, name, "--from", "1") as line:
        first = line()
        assert re.fullmatch(rf"\d\d:\d\d:\d\d\.\d{{3}} {name} 1 Old 1\n", first), first
        assert line().endswith(f"{name} 2 Old 2\n")
        node.wait_child_replaced("netd", node.kill_child("netd"))
        node.wait_ready()
        with node.client() as again:
            for i in range(51):
                again.ok("EAPPEND", (other_name, name)[i % 2], "New", "PAYLOAD", i)
        lines = [line().split() for _ in range(50)]  # not version 0 of the other stream
        for stream, version in ((name, 3), (other_name, 1)):
            assert [words[2] for words in lines if words[1] == stream] == [str(version + i) for i in range(25)]
        assert sorted(int(words[4]) for words in lines) == list(range(1, 51))


def test_tail_begins_with_what_comes(node, client, name):
    client.ok("EAPPEND", name, "Old")
    with following(node, "tail", name, "--json") as line:
        wait_for("a subscription", lambda: b"subscriptions:1\r\n" in client.ok("INFO", "clients"))
        client.ok("EAPPEND", name, "New")
        assert json.loads(line())["name"] == "New"


def test_tail_on_a_terminal(node, client, name):
    """Colours there only; nothing in an event gives orders to the terminal."""
    client.ok("EAPPEND", name, "E\u0085\x1b[2J", "PAYLOAD", "\x1b]0;title\x07" + "x" * 5000, "TIMESTAMP", 1000)
    command = [BINARY, "-d", node.dir, "tail", name, "--from", "start", "--no-follow"]
    colourful, _ = in_terminal(command, {"TZ": "UTC"})
    assert "\x1b[36m" + name in colourful and "(5010 bytes)" in colourful and len(colourful) < 2500
    plain, _ = in_terminal(command, {"TZ": "UTC", "NO_COLOR": "1"})
    assert plain.startswith(f"1970-01-01 00:00:01.000 {name} 0 E\\xc2\\x85\\x1b[2J \\x1b]0;title\\x07xxx")
    assert "\x1b" not in plain
    piped = operate(node, *command[3:]).stdout
    assert "\x1b" not in piped and "x" * 5000 + "\n" in piped


def test_tail_says_what_is_wrong(node):
    for args, text in ((("tail",), "--all"), (("tail", "--all", "x"), "--all"),
                       (("tail", "x", "--from", "-"), "start"), (("tail", "x", "--from", "1-"), "start"),
                       (("status", "--from", "1"), "--from means nothing")):
        done = operate(node, *args, check=False)
        assert done.returncode == 2 and text in done.stderr, args


# --- append ---

PAYLOADS = [b"", b"plain", b'{"amount": 12.50, "n": [1,  2]}', b'{"a":1}\n', b"{no json}", b"[", b'"quoted"', b"12",
            b"null", b'{"a":"\\u0000\\ud83d\\ude00"}', b"\x00\xff\x80", "Zürich \u2028 😀".encode(), b'{"a":1,"a":2}',
            b"a\x00b\x1b\r\n", b'[{"payload":"}"},"]\\"",{}]', b'{"big":123456789012345678901234567890}']


@pytest.mark.slow
def test_copy_to_another_node(start, other, names):
    """`tail --all --from start --json` piped into `append` elsewhere, twice: the same streams, versions and ids, and
    nothing doubled."""
    source = start()
    with source.client() as client:
        for i in range(3000):
            payload = PAYLOADS[i % len(PAYLOADS)]
            stream = f"copy-{i % 70}" if i % 5 else "{8b62c311-ce91-54c0-8d8d-1f88b4d14704}copy-of-a-key"
            client.send("EAPPEND", stream, f"Event{i % 7}", "PAYLOAD", payload, "METADATA", PAYLOADS[i % 3],
                        "TIMESTAMP", 1_000_000 + i)
        assert not [reply for reply in (client.reply() for _ in range(3000)) if isinstance(reply, resp.Error)]
        client.ok("XADD", "copy-of-fields", "*", "temperature", "12.5", "place", "Zürich")
    expected = content(source)
    assert len(expected) == 3001
    for _ in range(2):
        tail = subprocess.Popen([BINARY, "-d", source.dir, "tail", "--all", "--from", "start", "--no-follow", "--json"],
                                stdout=subprocess.PIPE, env=ENV)
        done = run(BINARY, "-d", other.dir, "append", stdin=tail.stdout)
        tail.stdout.close()
        assert (tail.wait(DEADLINE_S), done.returncode, done.stdout) == (0, 0, "3001 events stored\n"), done
        assert content(other) == expected
    source.stop()


def test_append(node, client, name):
    done = operate(node, "append", name, lines=[
        {"name": "A", "payload": {"x": [1.50, None]}}, "\n", '  {"name":"B","payload": 12.50 , "metadata":"m"}  \n',
        {"name": "C", "stream": name + "-c", "payload_hex": "00fF", "timestamp": 7}, {"name": "D", "version": 2}])
    assert done.stdout == "4 events stored\n"
    _, events = resp.scan(client.ok("ESCAN", name, "-", "+"))
    assert [(event["event_name"], event["payload"], event["metadata"]) for event in events] == \
        [(b"A", b'{"x": [1.5, null]}', b""), (b"B", b"12.50", b"m"), (b"D", b"", b"")]
    _, (event,) = resp.scan(client.ok("ESCAN", name + "-c", "-", "+"))
    assert (event["payload"], event["timestamp"]) == (b"\x00\xff", 7)


WRONG = [('{"name":"A"', "this isn't JSON"), ("[1]", "expected an object"), ('{"name":"A","paylaod":1}', "'paylaod'"),
         ("{}", "name is missing"), ('{"name":1}', "name: expected a text"),
         ('{"name":"A","version":-1}', "version: expected"),
         ('{"name":"A","payload_hex":"0"}', "payload_hex: expected"),
         ('{"name":"A","payload":"a","payload_hex":"00"}', "once"),
         ('{"name":"A","id":""}', "id: expected"), ('{"name":"A","version":7}', "WRONGVER"), ("\0", "isn't UTF-8")]


@pytest.mark.parametrize("line,text", WRONG, ids=lambda value: repr(value)[:30])
def test_append_stops_at_a_wrong_line(node, client, name, line, text):
    done = operate(node, "append", name, lines=[{"name": "First"}, "\n", {"name": "Second"}, line + "\n"], check=False)
    assert done.returncode == 1 and done.stderr.startswith("sierradb: line 4: ") and text in done.stderr
    assert "\n  stored: lines 1, 3\n" in done.stderr or "\n  stored: lines 1 to 3\n" in done.stderr, done.stderr
    assert client.ok("ESVER", name) == 1


def test_append_says_exactly_what_is_stored(node, client, name):
    """After a refusal in the middle of a batch, and after it was mended and all was sent again."""
    lines = [{"name": f"E{i}", "id": str(ids.event_id(ids.default_key(name), i)), "version": i} for i in range(2500)]
    wrong = [dict(line) for line in lines]
    wrong[1200]["version"] = 5
    done = operate(node, "append", name, lines=wrong, check=False)
    assert done.returncode == 1 and done.stderr.startswith("sierradb: line 1201: WRONGVER ")
    stored = re.search(r"^  stored: lines 1 to 1200$", done.stderr, re.M)
    refused = re.search(r"^  refused: lines? 1201(?: to (\d+))?$", done.stderr, re.M)
    assert stored and refused and "perhaps" not in done.stderr, done.stderr
    assert f"  not sent: everything after line {refused[1] or 1201}\n" in done.stderr
    assert client.ok("ESVER", name) == 1199
    assert operate(node, "append", name, lines=lines).stdout == "2500 events stored\n"
    assert client.ok("ESVER", name) == 2499


@pytest.mark.slow
def test_append_survives_a_lost_connection(node, name):
    """Lines without ids, too, are stored once while netd is killed again and again."""
    writer = subprocess.Popen([BINARY, "-d", node.dir, "append", name], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                              stderr=subprocess.PIPE, text=True, env=ENV)
    ended = threading.Event()

    def kill():
        for _ in range(4):
            if ended.wait(0.15):
                return
            node.wait_child_replaced("netd", node.kill_child("netd"))
    killer = threading.Thread(target=kill)
    killer.start()
    try:
        for i in range(40000):
            writer.stdin.write(f'{{"name":"E","payload":{i}}}\n')
            if i % 10000 == 9999:
                writer.stdin.flush()
        out, err = writer.communicate(timeout=DEADLINE_S)
    finally:
        ended.set()
        killer.join()
    assert (writer.returncode, out) == (0, "40000 events stored\n"), err
    node.wait_ready()
    stored = operate(node, "tail", name, "--from", "start", "--no-follow", "--json").stdout.splitlines()
    assert sorted(json.loads(line)["payload"] for line in stored) == sorted(str(i) for i in range(40000))


# --- top, config show ---

def test_top(node, client, name):
    """Anew each second, with the time that writes have taken since."""
    def bucket(status):
        return next(process for process in status["processes"] if process["name"] == "bucketd-3")
    with following(node, "top", "--json") as line:
        first = json.loads(line())
        assert first["ready"] and len(first["processes"]) >= 6
        stream, count = ids.stream_in_partition(name, 3), 0
        while True:
            client.ok("EAPPEND", stream, "E")
            status = json.loads(line())
            assert bucket(status)["uptime_ms"] > bucket(first)["uptime_ms"]
            count += 1
            if 0 < bucket(status)["commit_p99_us"] < 10_000_000 and bucket(status)["fsync_p99_us"] > 0:
                break
            assert count < 10, status


def test_config_show(tmp_path):
    path = tmp_path / "sierradb.yaml"
    path.write_text("network:\n  password: hidden-one\nsegment:\n  size_bytes: 1048576\nbucket:\n  count: 2\n")

    def rows(*args):
        done = run(BINARY, "config", "show", "-c", str(path), "-d", str(tmp_path / "data"), *args,
                   env={**ENV, "SIERRADB_BUCKET_COUNT": "8"})
        assert "hidden-one" not in done.stdout
        return {line.split()[0]: re.split(r"  +", line)[1:] for line in done.stdout.splitlines()[1:]}
    changed = {"dir": [str(tmp_path / "data"), "data", "--dir"], "segment.size_bytes": ["1MiB", "256MiB", f"{path}:4"],
               "network.password": ["***", '""', f"{path}:2"],
               "bucket.count": ["8", "4", "environment variable SIERRADB_BUCKET_COUNT"]}
    assert rows("--changed") == changed
    everything = rows()
    assert len(everything) > 40 and everything["cache.capacity_bytes"][1:] == ["256MiB", "-"]
    assert changed.items() <= everything.items()


# --- Help, man page, completions ---

def table():
    """(names of the commands, {option: the commands that it belongs to}) of the table."""
    with open(os.path.join(ROOT, "supervisor", "operator", "commands.def"), encoding="utf-8") as file:
        text = re.sub(r'"\n\s+"', "", file.read())  # a text in several lines is one
    commands = dict(re.findall(r'^COMMAND\("([^"]+)", \w+,\s+"([^"]*)"', text, re.M))
    options = {name: [command for command, arguments in commands.items() if f"--{name}" in arguments]
               for name in re.findall(r'^OPTION\("([^"]+)"', text, re.M)}
    assert len(commands) > 10 and len(options) > 20
    return list(commands), options


def test_man_page(tmp_path):
    """mandoc finds nothing to complain about, and every command and option is in it."""
    assert shutil.which("mandoc"), "deploy/packages.txt has it"
    page = tmp_path / "sierradb.1"
    page.write_text(show("--print", "man"))
    done = run("mandoc", "-Tlint", str(page))
    assert (done.returncode, done.stdout + done.stderr) == (0, "")
    text = re.sub(r".\x08", "", run("mandoc", "-Tascii", str(page)).stdout)
    commands, options = table()
    for word in [*commands, *(f"--{name}" for name in options), "segment.size_bytes"]:
        assert word in text, word


@pytest.mark.slow
def test_help():
    commands, options = table()
    text = show("--help")
    assert max(map(len, text.splitlines())) <= 100
    for command in commands:
        assert f"  sierradb {command} " in text
        own = show(*command.split(), "--help")
        assert re.match(rf"Usage: sierradb {command}\s", own) and max(map(len, own.splitlines())) <= 100
        for name, owners in options.items():
            assert command not in owners or f" --{name} " in own


def offered_by_bash(*words):
    script = show("--print", "bash")
    script += 'COMP_WORDS=("$@") COMP_CWORD=$(($# - 1)); _sierradb; printf "%s\\n" "${COMPREPLY[@]}"'
    done = run("bash", "-c", script, "bash", "sierradb", *words,
               env=WITH_SIERRADB)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.split()


# Prints what zsh is offered, and offers nothing.
COMPADD = ('compadd() { if [[ ${@[1,(i)(-|--)]} == *-(O|A|D)\\ * ]]; then builtin compadd "$@"; return; fi; '
           'typeset -a found; builtin compadd -A found "$@"; print -rl -- "OFFERED "$^found; }')


def offered_by_zsh(lines, tmp_path):
    """What is offered behind each of these beginnings of a command line."""
    shell = Shell("zsh", tmp_path, WITH_SIERRADB)
    try:
        shell.enter(COMPADD)
        return {line: re.findall(r"OFFERED (\S+)", shell.enter(f"sierradb {line}\t")) for line in lines}
    finally:
        shell.close()


def second_words(commands, first):
    return [command.split()[1] for command in commands if command.startswith(first + " ")]


@pytest.mark.slow
def test_bash_completes(node, client, name):
    commands, options = table()
    assert {command.split()[0] for command in commands} | {f"--{name}" for name, own in options.items() if not own} <= \
        set(offered_by_bash(""))
    for command in commands:
        offered = offered_by_bash(*command.split(), "--")
        assert {f"--{name}" for name, own in options.items() if command in own} <= set(offered), command
        if " " in command:
            assert offered_by_bash(command.split()[0], "") == second_words(commands, command.split()[0])
    assert offered_by_bash("restart", "")[:2] == ["bucket", "netd"]
    client.ok("EAPPEND", name + "-completed", "E")
    assert offered_by_bash("-d", node.dir, "tail", name + "-c") == [name + "-completed"]
    assert offered_by_bash("-d", node.dir, "run", "ESCA") == ["ESCAN"]


@pytest.mark.slow
def test_zsh_completes(node, client, name, tmp_path):
    commands, options = table()
    firsts = [command.split()[0] for command in commands]
    client.ok("EAPPEND", name + "-completed", "E")
    streams, redis = f"-d {node.dir} tail {name}-c", f"-d {node.dir} run ESCA"
    with_seconds = sorted({command.split()[0] + " " for command in commands if " " in command})
    offered = offered_by_zsh(["", "--", *(f"{first} --" for first in firsts), *with_seconds, streams, redis], tmp_path)
    assert set(firsts) <= set(offered[""])
    assert {f"--{name}" for name, own in options.items() if not own} <= set(offered["--"])
    for command, first in zip(commands, firsts):
        assert {f"--{name}" for name, own in options.items() if command in own} <= set(offered[f"{first} --"]), command
        assert " " not in command or sorted(offered[first + " "]) == sorted(second_words(commands, first))
    assert offered[streams] == [name + "-completed"] and offered[redis] == ["ESCAN"]
