"""Tests the restarts that nobody asks for, as at the switch of a split: they depend on no file that may be edited.

Such a restart keeps the programs, settings and secrets in force. The files that a new process must read anew, such as
the certificate, hold a split while they are broken."""

import os
import shutil
import signal
import subprocess
import urllib.request
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from support.certificate import Certificate, Secure
from support.cluster import waited
from support.installation import DAEMONS, install, replace, running_files, starts
from support.node import build_dir, wait_for
from support.resp import Error
from support.splits import meta_of, split_of
from support.timing import DEADLINE_S
from support.wrapper import place, wrapped_build

SMALL = "segment: {size_bytes: 1MiB}\n"
PASSWORD, SECRET = "a-password-in-force", "the-secret-that-is-in-force"
ONE = {"bucket.count": 1, "segment.size_bytes": "1MiB"}


@contextmanager
def splitting(node, count):
    words = [f"{build_dir()}/supervisor/sierradb", "cluster", "buckets", str(count), "-d", node.dir]
    with subprocess.Popen(words, env={}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as command:
        try:
            yield command
        finally:
            command.kill()


def finish(command):
    out = command.communicate(timeout=DEADLINE_S)[0]
    assert command.returncode == 0, out
    return out


def split(node, count):
    with splitting(node, count) as command:
        finish(command)


def append(node, password=None):
    with node.client(hello=None) as client:
        if password is not None:
            client.ok("AUTH", password)
        return client.cmd("EAPPEND", "s", "E")


def cluster(start, next_port, configs, **options):
    addresses = [f"127.0.0.1:{next_port()}" for _ in configs]
    shared = ONE | {"network.peers": ",".join(addresses)}
    nodes = [
        start(shared | config | {"node.index": i, "network.cluster_address": addresses[i]}, wait=False, **options)
        for i, config in enumerate(configs)
    ]
    for node in nodes:
        node.wait_ready().config = {}  # Commands need only the directory.
        waited(node)
    return nodes


def test_a_switch_reads_no_settings(start, tmp_path):
    settings, password = tmp_path / "node.yaml", tmp_path / "password"
    replace(password, f"# a comment\n{PASSWORD}\n")
    replace(settings, f"{SMALL}network: {{password_file: {password}}}\n")
    node = start({"bucket.count": 1}, args=["-c", str(settings)], password=PASSWORD)
    replace(settings, "groups: {lease: 30000}\n")
    password.unlink()
    split(node, 2)
    assert "NOAUTH" in append(node).text
    assert not isinstance(append(node, PASSWORD), Error)


@pytest.mark.slow
def test_all_nodes_keep_their_programs_and_settings_until_sigusr2(start, next_port, tmp_path):
    build, settings, secret = install(tmp_path / "build"), tmp_path / "nodes.yaml", tmp_path / "secret"
    replace(secret, SECRET)
    replace(settings, f"cluster: {{secret_file: {secret}}}\narchive: {{url: {tmp_path}/archive, interval_ms: 100}}\n")
    configs = [{"http.address": f"127.0.0.1:{next_port()}"} for _ in range(3)]
    nodes = cluster(start, next_port, configs, build=str(build), args=["-c", str(settings)])
    assert not isinstance(append(nodes[0]), Error)
    before = running_files(nodes[0])
    assert {name for name, _ in before} == {"sierradb", *(f"sierradb-{daemon}"[:15] for daemon in DAEMONS)}
    good = settings.read_text(encoding="utf-8")
    replace(settings, "groups: {lease: 30000}\n")
    secret.unlink()
    shutil.rmtree(build)
    split(nodes[0], 2)
    install(build)
    split(nodes[0], 4)
    for node in nodes:
        assert not isinstance(append(node), Error)
        wait_for("all five programs run", lambda node=node: running_files(node) == before)

    replace(secret, SECRET)
    replace(settings, good + "append: {strict_versioning: true}\n")
    count = starts(nodes[1])
    nodes[1].process.send_signal(signal.SIGUSR2)
    wait_for("the reload", lambda: starts(nodes[1]) > count)
    assert not running_files(nodes[1]) & before
    assert isinstance(append(nodes[1]), Error)
    assert not isinstance(append(nodes[0]), Error)


@pytest.mark.slow
def test_a_node_that_has_waited_for_its_archive_reads_no_settings(start, tmp_path):
    settings = tmp_path / "node.yaml"
    replace(settings, f"{SMALL}archive: {{url: {tmp_path}/disk/archive, interval_ms: 100}}\n")
    node = start({"bucket.count": 1}, args=["-c", str(settings)], wait=False)
    wait_for("the node waits", lambda: starts(node) == 1)
    settings.unlink()
    (tmp_path / "disk" / "archive").mkdir(parents=True)
    wait_for("the restart", lambda: starts(node) == 2 or node.process.poll() is not None)
    assert not isinstance(append(node.wait_ready()), Error)


@pytest.mark.slow
def test_unset_keys_stay_unset(start):
    """`cluster add` tells the operator to copy those settings that were given."""
    node = start(ONE | {"groups.lease_ms": 1234, "network.cluster_address": "127.0.0.1:0"})
    split(node, 2)
    split(node, 4)
    advice = node.cli("cluster", "add", "-d", node.dir).stdout
    assert "groups.lease_ms" in advice
    assert "groups.max_deliveries" not in advice


@pytest.mark.slow
def test_a_made_password_stays_in_force_and_reaches_only_netd(start, next_port, tmp_path):
    config = {"network.make_password": True, "http.address": f"127.0.0.1:{next_port()}"}
    node = start(ONE | config | {"archive.url": tmp_path / "archive", "archive.interval_ms": 100}, wait=False)
    wait_for("the start", lambda: starts(node) == 1)
    password = Path(node.dir, "password").read_text(encoding="utf-8").strip()
    assert not isinstance(append(node, password), Error)
    replace(Path(node.dir, "password"), "")
    split(node, 2)
    assert not isinstance(append(node, password), Error)
    wait_for("all processes", lambda: set(node.children()) == {"netd", "webd", "archived", 0, 1})
    for pid in node.pid, *node.children().values():
        paths = [Path(f"/proc/{pid}/environ"), Path(f"/proc/{pid}/cmdline")]
        for path in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(FileNotFoundError):
                paths += [path] * ("sierradb-config" in os.readlink(path))
        assert not [path for path in paths if password.encode() in path.read_bytes()]
    node.stop()
    files = [path for path in Path(node.dir).rglob("*") if path.is_file()]
    assert not [path for path in [*files, Path(node.log_path)] if password.encode() in path.read_bytes()]


def wait_until_held(node, command, path):
    def is_held():
        assert command.poll() is None, command.communicate()
        plan = split_of(node)
        return str(path) in plan.get("waits_for", "") and plan["percent"] == 100

    wait_for("the split names the file", is_held)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("server.crt", "-----BEGIN CERTIFICATE-----\nMIIB"),
        ("server.key", None),
        ("users", "user app on >secret +nothing\n"),
        ("users", None),
        ("archive.key", "short"),
        ("archive.old", None),
        ("archive.key", "b" * 31 + "0123456789abcdef"),
    ],
)
def test_a_broken_file_holds_the_switch(start, tmp_path, name, text):
    certificate, path = Certificate(tmp_path), tmp_path / name
    replace(tmp_path / "users", f"user default on >{PASSWORD} ~* +@all\n")
    replace(tmp_path / "archive.key", "a" * 31 + "0123456789abcdef")
    replace(tmp_path / "archive.old", "")
    files = {"network.users_file": tmp_path / "users", "archive.key_file": tmp_path / "archive.key"}
    archive = {"archive.url": tmp_path / "archive", "archive.interval_ms": 100}
    archive["archive.old_keys_file"] = tmp_path / "archive.old"
    config = ONE | certificate.config | (files | archive if name.startswith("archive") else files)
    node = start(config, password=PASSWORD)
    context, good = certificate.context(), path.read_text(encoding="utf-8")
    certificate.context = lambda: context
    assert not isinstance(append(node, PASSWORD), Error)
    if text is None:
        path.unlink()
    else:
        replace(path, text)
    with splitting(node, 2) as command:
        wait_until_held(node, command, path)
        with Secure(node, certificate) as client:
            client.ok("EAPPEND", "s", "E")
        assert meta_of(node)["bucket"]["count"] == 1
        assert "event=split.held" in node.log_text()
        replace(path, good)
        assert str(path) in finish(command)
    with Secure(node, certificate) as client:
        assert client.ok("ESVER", "s") == 1


@pytest.mark.slow
def test_a_node_without_new_buckets_holds_the_switch_too(start, next_port, tmp_path):
    certificate = Certificate(tmp_path)
    shared = {"cluster.secret": SECRET}
    nodes = cluster(start, next_port, [shared] * 6 + [shared | certificate.config])
    certificate.make(certificate.cert, tmp_path / "next.key", 10)
    with splitting(nodes[0], 2) as command:
        wait_until_held(nodes[0], command, certificate.key)
        assert "node 6" in split_of(nodes[0])["waits_for"]
        assert not [name for name in nodes[6].children() if name != "netd"]
        (tmp_path / "next.key").rename(certificate.key)
        finish(command)
    with Secure(nodes[6], certificate) as client:
        client.ok("EAPPEND", "s", "E")


@pytest.mark.slow
def test_files_that_break_during_the_restart_leave_the_last_ones_in_force(start, next_port, tmp_path):
    """The scripts delete the files just before the new netd and webd run."""
    certificate, users, armed, http = Certificate(tmp_path), tmp_path / "users", tmp_path / "armed", next_port()
    script = f'[ -e {armed} ] && rm -f {users} {certificate.key}\nexec "$REAL" "$@"\n'
    build = wrapped_build(build_dir(), str(tmp_path / "build"), None, script)
    place(f"{build}/webd/sierradb-webd", f"{build_dir()}/webd/sierradb-webd", script)
    replace(users, f"user default on >{PASSWORD} ~* +@all\nuser removed on >{PASSWORD} ~* +@all\n")
    config = {"network.users_file": users, "http.address": f"127.0.0.1:{http}"}
    node = start(ONE | certificate.config | config, build=build, password=PASSWORD)

    def check_console():
        url = f"https://localhost:{http}/healthz"
        with urllib.request.urlopen(url, timeout=DEADLINE_S, context=certificate.context()) as reply:
            assert reply.status == 200

    check_console()
    replace(users, f"user default on >{PASSWORD} ~* +@all\n")
    armed.touch()
    split(node, 2)
    check_console()
    with Secure(node, certificate) as client:
        client.ok("EAPPEND", "s", "E")
        assert "WRONGPASS" in client.cmd("AUTH", "removed", PASSWORD).text
    wait_for("both faults show", lambda: len(node.status()["problems"]) == 2)
    assert node.status()["ready"]
    replace(users, "user default on >another-password ~* +@all\n")
    wait_for("the new users", lambda: not isinstance(node.client(hello=None).cmd("AUTH", "another-password"), Error))


@pytest.mark.slow
def test_readiness_outlasts_a_switch_but_no_other_start(start, next_port, tmp_path):
    """The script holds the first new bucket, once it is no longer staged, while `held` exists."""
    held, http = tmp_path / "held", next_port()
    script = f"""case "$*" in "--index=1 "*"/sup-b1."*)
    while [ -e {held} ]; do kill -0 $PPID || exit; sleep 0.02; done
esac
exec "$REAL" "$@"
"""
    build = wrapped_build(build_dir(), str(tmp_path / "build"), script)
    os.symlink(f"{build_dir()}/webd", f"{build}/webd")
    node = start(ONE | {"http.address": f"127.0.0.1:{http}"}, build=build)

    def starting():
        done = node.cli("status", "--json", "-d", node.dir, check=False)
        return '1 is starting"' in done.stdout

    held.touch()
    with splitting(node, 2) as command:
        wait_for("the switch", lambda: "event=node.starting_again" in node.log_text() and starting())
        assert node.status()["ready"]
        with urllib.request.urlopen(f"http://127.0.0.1:{http}/readyz", timeout=DEADLINE_S) as reply:
            assert reply.status == 200
        held.unlink()
        finish(command)
    wait_for("all is up", lambda: not any(process.get("waits_for") for process in node.status()["processes"]))
    held.touch()
    node.kill_child(1)
    wait_for("the bucket starts again", starting)
    assert not node.status()["ready"]
    held.unlink()
