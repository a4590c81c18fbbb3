"""Tests that SIGUSR2 and `sierradb reload` try the new settings and programs first, and take them only if they pass."""

import configparser
import json
import os
import shlex
import shutil
import signal
import socket
from pathlib import Path

import pytest
from support.installation import install, real_build, replace, running_files, starts
from support.node import ROOT, build_dir, freeze, wait_for
from support.resp import Error
from support.timing import DEADLINE_S
from upgrade import released

BASE = "bucket: {count: 1}\nsegment: {size_bytes: 1MiB}\n"
STRICT = "append: {strict_versioning: true}\n"


@pytest.fixture
def settings(tmp_path):
    replace(tmp_path / "node.yaml", BASE)
    return tmp_path / "node.yaml"


@pytest.fixture
def begin(start, settings):
    def started(**options):
        node = start(args=["-c", str(settings)], wait=False, **options)
        wait_for("the start", lambda: starts(node) == 1)
        return node

    return started


def reload(node):
    """Runs the command of the tested build, because the node's own may be broken."""
    build, node.build = node.build, build_dir()
    try:
        return node.cli("reload", "-d", node.dir, check=False)
    finally:
        node.build = build


def check_refused(node, words):
    with node.client() as client:
        pids = node.children()
        done = reload(node)
        assert (done.returncode, done.stdout) == (1, ""), done.stderr
        assert words in done.stderr
        client.ok("EAPPEND", "s", "E")
        assert node.children() == pids


def is_strict(node):
    with node.client() as client:
        return isinstance(client.cmd("EAPPEND", "s", "E"), Error)


def test_a_misspelt_key_is_refused_and_shown_until_the_next_reload(begin, settings):
    node = begin()
    replace(settings, BASE + "groups: {lease: 30000}\n")
    with node.client() as client:
        node.process.send_signal(signal.SIGUSR2)
        wait_for("the refusal", lambda: "event=node.reload_refused" in node.log_text())
        client.ok("EAPPEND", "s", "E")
    assert "node.yaml:3" in node.log_tail()
    for command in ["status"], ["cluster", "status"]:
        out = node.cli(*command, "-d", node.dir).stdout
        assert "refused to reload" in out
        assert "groups.lease" in out
    assert node.status()["ready"]
    replace(settings, BASE + STRICT)
    assert reload(node).stdout.startswith("reloaded, version ")
    assert is_strict(node)
    assert "refused to reload" not in node.cli("status", "-d", node.dir).stdout


@pytest.mark.slow
def test_settings_with_which_a_start_fails_are_refused(begin, settings, next_port, tmp_path):
    node = begin()
    with node.client() as client:
        client.ok("EAPPEND", "s", "E")
    replace(tmp_path / "broken", "no such thing")
    replace(Path(node.dir, "password"), "")
    free = next_port()
    with socket.create_server(("127.0.0.1", next_port())) as taken:
        for text, words in [
            (BASE + f"network: {{sentinel_address: '127.0.0.1:{taken.getsockname()[1]}'}}", "is taken"),
            (BASE + f"network: {{sentinel_address: '192.0.2.1:{free}'}}", "can't listen"),
            (BASE + f"network: {{users_file: {tmp_path}/broken}}", "network.users_file"),
            (BASE + f"network: {{tls_cert_file: {tmp_path}/broken, tls_key_file: {tmp_path}/broken}}", "PEM"),
            (BASE + f"network: {{password_file: {tmp_path}/missing}}", "network.password_file"),
            (BASE + "network: {make_password: true}", "network.password_file"),
            (BASE + f"run_dir: {tmp_path}/broken/run", "run_dir"),
            (BASE + "partition: {count: 64}", "partition.count"),
        ]:
            replace(settings, text)
            check_refused(node, words)
    settings.unlink()
    check_refused(node, "No such file")


@pytest.mark.slow
def test_a_node_that_waits_to_join_takes_corrected_peers(start, settings, next_port):
    """The node's own cluster port doesn't count as taken."""
    wrong, right = next_port(), next_port()
    config = {"node.index": 1, "cluster.secret": "5c1e0b7a93d24f68"}
    text = f"network: {{cluster_address: '127.0.0.1:{next_port()}', peers: ['127.0.0.1:%d']}}"
    replace(settings, text % wrong)
    node = start(config, args=["-c", str(settings)], wait=False)
    node.config = {}  # Commands need only the directory.
    wait_for("the node waits", lambda: "netd" in node.cli("status", "-d", node.dir, check=False).stdout)
    replace(settings, text % right)
    with socket.create_server(("127.0.0.1", right)) as peer:
        peer.settimeout(DEADLINE_S)
        done = reload(node)
        assert done.returncode == 0, done.stderr
        peer.accept()[0].close()


@pytest.mark.slow
def test_another_data_directory_is_refused(start, tmp_path):
    """The prefix drops --dir from the command line."""
    settings = tmp_path / "node.yaml"
    prefix = ["sh", "-c", f'exec "$0" -c {settings} "$3" "$4"']
    node = start({"bucket.count": 1, "run_dir": tmp_path / "run"}, prefix=prefix, wait=None)
    replace(settings, f"dir: {node.dir}")
    node.start()
    (tmp_path / "second").mkdir()
    replace(settings, f"dir: {tmp_path}/second")
    check_refused(node, "dir and run_dir")
    assert not os.listdir(tmp_path / "second")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text", "words"),
    [
        ("supervisor/sierradb", "", "failed without a message"),
        ("supervisor/sierradb", "#!/bin/sh\nkill -SEGV $$\n", "failed without a message"),
        ("netd/sierradb-netd", None, "sierradb-netd is missing"),
        ("bucketd/sierradb-bucketd", "\x7fELF", "sierradb-bucketd doesn't run"),
        ("bucketd/sierradb-bucketd", "#!/bin/sh\necho 0.0.1\n", "isn't of version"),
    ],
)
def test_an_incomplete_installation_is_refused(begin, tmp_path, name, text, words):
    build = install(tmp_path / "build")
    node = begin(build=str(build))
    if text is None:
        (build / name).unlink()
    else:
        replace(build / name, text, 0o755)
    check_refused(node, words)


@pytest.mark.slow
def test_a_switched_link_starts_the_new_programs(begin, tmp_path):
    current = tmp_path / "current"
    current.symlink_to(install(tmp_path / "old"))
    node = begin(build=str(current))
    node.cli("cluster", "buckets", "2", "-d", node.dir)
    current.unlink()
    current.symlink_to(install(tmp_path / "new"))
    assert reload(node).returncode == 0
    assert {inode for _, inode in running_files(node)} <= {path.stat().st_ino for path in current.glob("*/*")}


@pytest.mark.slow
def test_no_reload_begins_a_store_in_a_directory_that_was_swapped(start, tmp_path):
    """The bucket is frozen, so it can't notice the swap first."""
    node = start({"bucket.count": 1, "run_dir": tmp_path / "run"})
    freeze(node.child(0))
    os.rename(node.dir, tmp_path / "moved")
    os.mkdir(node.dir, 0o700)
    done = reload(node)
    assert done.returncode == 1 and "was moved or replaced" in done.stderr, done
    assert not Path(node.dir, "meta.json").exists()


@pytest.mark.slow
def test_sigusr2_goes_from_the_last_release_to_this_one(begin, tmp_path):
    if why := released.why_not():
        pytest.skip(why)
    build = tmp_path / "build"

    def put(source):
        for path in source.glob("*/sierradb*"):
            if path.is_file():
                (build / path.parent.name).mkdir(parents=True, exist_ok=True)
                os.replace(shutil.copy(path, tmp_path / "copy"), build / path.parent.name / path.name)

    put(Path(released.build()))
    node = begin(build=str(build))
    with node.client() as client:
        client.ok("EAPPEND", "tea", "Brewed", "EXPECTED_VERSION", "empty")
    put(real_build())
    os.kill(node.pid, signal.SIGUSR2)
    wait_for("the next start", lambda: starts(node) == 2)
    assert {inode for _, inode in running_files(node)} <= {path.stat().st_ino for path in build.glob("*/*")}
    with node.client() as client:
        client.ok("EAPPEND", "tea", "Brewed", "EXPECTED_VERSION", 0)


@pytest.mark.slow
@pytest.mark.parametrize("interrupted", [False, True], ids=["by-a-signal", "by-a-switch"])
def test_a_request_is_not_lost_during_a_trial(begin, settings, tmp_path, interrupted):
    """The script holds the first trial after that has read the settings."""
    build, held, reached = install(tmp_path / "build"), tmp_path / "held", tmp_path / "reached"
    node = begin(build=str(build))
    script = f"""#!/bin/sh
[ "$1" = --check-config ] && [ ! -e {reached} ] || exec {build_dir()}/supervisor/sierradb "$@"
{build_dir()}/supervisor/sierradb "$@"; status=$?
: >{reached}
while [ -e {held} ]; do sleep 0.01; done
exit $status
"""
    held.touch()
    replace(build / "supervisor/sierradb", script, 0o755)
    replace(settings, "groups: {lease: 30000}\n")
    node.process.send_signal(signal.SIGUSR2)
    wait_for("the first trial", reached.exists)
    replace(settings, BASE + STRICT)
    assert not is_strict(node)
    if interrupted:
        node.cli("cluster", "buckets", "2", "-d", node.dir, check=False)
    else:
        node.process.send_signal(signal.SIGUSR2)
        node.status()  # The supervisor has now handled the signal.
        held.unlink()
    wait_for("the reload", lambda: "reason=\"SIGUSR2\"" in node.log_text())
    wait_for("the start", lambda: "event=node.ready" in node.log_text().rpartition("reason=\"SIGUSR2\"")[2])
    assert is_strict(node)
    assert "event=node.reload_refused" not in node.log_text()


@pytest.mark.slow
def test_the_unit_reloads_with_a_command_that_fails_visibly(begin, settings):
    unit = configparser.ConfigParser(interpolation=None)
    unit.read(os.path.join(ROOT, "deploy", "sierradb.service"), encoding="utf-8")
    node = begin()
    paths = {"/etc/sierradb/sierradb.yaml": str(settings), "/var/lib/sierradb": node.dir}
    program, *words = (paths.get(word, word) for word in shlex.split(unit["Service"]["ExecReload"]))
    assert program == unit["Service"]["ExecStart"].split()[0]
    replace(settings, BASE + "groups: {lease: 30000}\n")
    done = node.cli(*words, check=False)
    assert (done.returncode, "groups.lease" in done.stderr) == (1, True)
    replace(settings, BASE + STRICT)
    assert json.loads(node.cli(*words, "--json").stdout) == {"version": node.status()["version"]}
    assert is_strict(node)
