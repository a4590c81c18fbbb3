"""Tests what keeps a split from its switch: a restart that would fail holds it, and a broken new log cancels it.

A broken users file *holds* a split whose copy is complete, so that a test can do its damage at that point."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from support.cluster import SECRET, waited
from support.installation import DAEMONS, install, replace
from support.node import build_dir, freeze, wait_for
from support.splits import meta_of, split_of, wait_until_clean
from support.timing import DEADLINE_S

SMALL = {"bucket.count": 1, "segment.size_bytes": "1MiB", "segment.compression": False}
USERS = "user default on nopass ~* +@all\n"
EVENTS = 160


@contextmanager
def running(node, *words) -> Iterator[subprocess.Popen[str]]:
    """Runs a command of the tested build, because the node's own may be broken."""
    args = [f"{build_dir()}/supervisor/sierradb", *map(str, words), "-d", node.dir]
    with subprocess.Popen(args, env={}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as command:
        try:
            yield command
        finally:
            command.kill()


def end_of(command, status=0):
    out = command.communicate(timeout=DEADLINE_S)[0]
    assert command.returncode == status, out
    return out


def wait_until_named(node, command, name):
    def is_held():
        assert command.poll() is None, command.communicate()
        plan = split_of(node)
        return str(name) in plan.get("waits_for", "") and plan["percent"] == 100

    node.build = build_dir()
    wait_for(f"the split names {name}", is_held)
    assert meta_of(node)["bucket"]["count"] == 1
    with node.client() as client:
        client.ok("EAPPEND", "held", "E")


@pytest.fixture
def users(tmp_path):
    replace(tmp_path / "users", USERS)
    return tmp_path / "users"


@contextmanager
def held(node, users):
    replace(users, "broken")
    with running(node, "cluster", "buckets", 2) as command:
        wait_until_named(node, command, users)
        yield command


def cluster(start, next_port, count, config):
    if count == 1:
        return [start(SMALL | config)]
    addresses = [f"127.0.0.1:{next_port()}" for _ in range(count)]
    shared = SMALL | config | {"network.peers": ",".join(addresses), "cluster.secret": SECRET}
    nodes = [
        start(shared | {"node.index": i, "network.cluster_address": addresses[i]}, wait=False) for i in range(count)
    ]
    for node in nodes:
        waited(node.wait_ready())
    return nodes


@pytest.mark.slow
@pytest.mark.parametrize("name", ["supervisor/sierradb", *(f"{daemon}/sierradb-{daemon}" for daemon in DAEMONS)])
def test_a_program_without_its_execute_bit_holds_the_switch(start, next_port, tmp_path, users, name):
    build = install(tmp_path / "build")
    config = {"network.users_file": users, "http.address": f"127.0.0.1:{next_port()}"}
    node = start(SMALL | config | {"archive.url": tmp_path / "archive", "archive.interval_ms": 100}, build=str(build))
    with held(node, users) as command:
        (build / name).chmod(0o644)
        replace(users, USERS)
        wait_until_named(node, command, f"{build / name} doesn't run")
        (build / name).chmod(0o755)
        end_of(command)


@pytest.mark.slow
def test_a_broken_shared_library_holds_the_switch(start, tmp_path):
    listing = subprocess.run(["ldd", f"{build_dir()}/supervisor/sierradb"], capture_output=True, text=True, check=True)
    name, source = re.findall(r"(libjansson\S*) => (\S+)", listing.stdout)[0]
    library = Path(shutil.copy(source, tmp_path / name))
    node = start(SMALL, prefix=["env", f"LD_LIBRARY_PATH={tmp_path}"])
    replace(library, "half of an upgrade")
    with running(node, "cluster", "buckets", 2) as command:
        wait_until_named(node, command, name)
        library.unlink()
        end_of(command)


@pytest.mark.slow
@pytest.mark.parametrize("is_blocked", [False, True], ids=["deleted", "blocked"])
def test_a_lost_run_dir_is_named_and_a_reload_brings_it_back(start, next_port, tmp_path, users, is_blocked):
    config = {"network.users_file": users, "archive.url": tmp_path / "archive", "archive.interval_ms": 100}
    first, second, _ = cluster(start, next_port, 3, config)
    run_dir = Path(second.dir, "run")
    with held(first, users) as command:
        wait_for("all nodes hold", lambda: "event=split.held" in second.log_text())
        shutil.rmtree(run_dir)
        if is_blocked:
            run_dir.touch()
        replace(users, USERS)
        wait_until_named(first, command, run_dir)
        if is_blocked:
            second.process.send_signal(signal.SIGUSR2)
            wait_for("the refusal", lambda: f'refused reason="{run_dir}: expected a directory' in second.log_text())
            run_dir.unlink()
        second.process.send_signal(signal.SIGUSR2)
        end_of(command)


def cut(segment):
    os.truncate(segment / "data.evts", (segment / "data.evts").stat().st_size - 1)


def lose_all(segment):
    shutil.move(segment.parents[3], segment.parents[4].with_suffix(".lost"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("count", "damage", "is_stopped"),
    [
        (1, shutil.rmtree, False),
        (1, cut, False),
        (1, cut, True),
        (1, lose_all, False),
        (3, shutil.rmtree, False),
        (3, lose_all, False),
        (3, lose_all, True),
    ],
)
def test_a_broken_new_log_cancels_the_split(start, next_port, users, count, damage, is_stopped):
    nodes = cluster(start, next_port, count, {"network.users_file": users})
    with nodes[0].client() as client:
        for number in range(EVENTS):
            client.ok("EAPPEND", f"s-{number}", "E", "PAYLOAD", os.urandom(16000).hex())
    segments = [Path(node.dir, "next/buckets/00001/segments/0000000000") for node in nodes]
    with held(nodes[0], users):
        for node, segment in zip(nodes, segments, strict=True):
            wait_for("a sealed segment", (segment.with_name("0000000001") / "data.evts").exists)
            wait_for("the record of the logs", lambda node=node: len(meta_of(node)["split"]["next"]["logs"]) == 2)
        for node in nodes * is_stopped:
            node.kill()
        damage(segments[0])
        for segment in segments[1:]:
            with contextlib.suppress(FileNotFoundError):  # The first damage may have cancelled the plan already.
                damage(segment)
        replace(users, USERS)
        for node in nodes * is_stopped:
            node.start(wait=False)
        wait_for("the plan's end", lambda: split_of(nodes[0]).get("phase", "open") != "open")
    plan = split_of(nodes[0])
    assert plan["phase"] == "cancelled"
    assert "were removed, replaced or cut" in plan["reason"]
    for node in nodes:
        wait_until_clean(node)
        waited(node)
    with running(nodes[0], "cluster", "buckets", 2) as command:
        end_of(command)
    with nodes[0].client() as client:
        assert [len(client.ok("XRANGE", f"s-{number}", "-", "+")) for number in range(EVENTS)] == [1] * EVENTS


@pytest.mark.slow
def test_a_reload_that_meets_a_restart_is_carried_out(start):
    """The node is frozen with the command's connection in its backlog, and then ends without an answer."""
    node = start(SMALL)
    freeze(node.pid)
    with running(node, "reload") as command:
        wchan = Path(f"/proc/{command.pid}/wchan")
        wait_for("the command waits for its answer", lambda: "poll" in wchan.read_text(encoding="utf-8"))
        node.kill()
        node.start()
        assert end_of(command).startswith("reloaded")
        # The reload may come before the start has logged that it is ready.
        assert node.log_text().count("event=node.starting_again") == 1
