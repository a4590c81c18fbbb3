"""Tests that the settings and data of the original SierraDB either work here, or get a message on what to change.

The original is the earlier, separate implementation whose commands this one supports. It has TOML files, variables
named SIERRA_*, and its own data format, which must be refused and left untouched. In the tests' names, "it" and "their"
refer to the original."""

import subprocess
from pathlib import Path

import pytest
from support.node import build_dir, wait_for
from support.timing import DEADLINE_S

TOML = {
    "table": "[bucket]\ncount = 8\n",
    "key": 'dir = "db"\n\n[bucket]\ncount = 8\n',
    "comments": "# Settings: all of them\n\n  # [x]\n[ network ]  # clients\nmdns = true\n",
    "nodes": '[[nodes]]\ndir = "db-0"\n',
    "dotted": 'network.client_address="127.0.0.1:9090"\n',
    "quoted": '"dir" = "a: b"\n',
    "Windows": "\ufeff[bucket]\r\ncount = 8\r\n",
}


def run(folder, *words, **environment):
    """Runs `sierradb` with the folder as its working directory and home. Returns the exit status and stderr."""
    done = subprocess.run([Path(build_dir(), "supervisor", "sierradb"), *words], cwd=folder, text=True, check=False,
                          env={"HOME": str(folder), **environment}, capture_output=True, timeout=DEADLINE_S)
    return done.returncode, done.stderr


def make_data(folder, magic=b"EVTS", with_meta=True):
    """Fakes a data directory of the original. Its versions before 0.3 wrote no meta.json."""
    segment = folder / "buckets" / "00002" / "segments" / "0000000000"
    segment.mkdir(parents=True)
    if magic is not None:
        (segment / "data.evts").write_bytes(magic + bytes(4092))
    if with_meta:
        (folder / "meta.json").write_text('{"version":1,"created_at":1,"total_buckets":4,"segment_size_bytes":131072}')


def state(folder):
    return {path: (path.stat().st_mode, path.is_file() and path.read_bytes()) for path in [folder, *folder.rglob("*")]}


def test_the_log_has_the_words_that_their_tests_wait_for(node):
    wait_for("node.ready", lambda: "node.ready" in node.log_text())
    assert f"ready to receive connections on 127.0.0.1:{node.port}" in node.log_text()


@pytest.mark.parametrize("text", TOML.values(), ids=TOML)
def test_toml_is_recognised_under_any_name(tmp_path, text):
    (tmp_path / "settings.yaml").write_text(text, encoding="utf-8")
    status, said = run(tmp_path, "--check-config", "-c", "settings.yaml")
    assert status == 1 and "settings.yaml: expected YAML or JSON, got TOML" in said


@pytest.mark.parametrize("text", ["dir: a = b\n", "# a = b\ndir: db\n", '{"dir": "[a]"}', "---\ndir: '[a]'\n"])
def test_yaml_is_not_taken_for_toml(tmp_path, text):
    (tmp_path / "settings.toml").write_text(text)
    assert run(tmp_path, "--check-config", "-c", "settings.toml") == (0, "")


def test_each_of_its_keys_is_accepted(tmp_path):
    (tmp_path / "sierra.yaml").write_text("""
        dir: db
        append: {strict_versioning: true}
        bucket: {count: 2, ids: [0, 1]}
        cache: {capacity_bytes: 268435456}
        heartbeat: {interval_ms: 1000, timeout_ms: 6000}
        network: {cluster_enabled: false, client_address: "127.0.0.1:9090", mdns: false}
        node: {count: 1, index: 0}
        partition: {count: 2, ids: [0, 1]}
        replication: {buffer_size: 1000, buffer_timeout_ms: 8000, catchup_timeout_ms: 2000, factor: 1}
        segment: {size_bytes: 268435456, compression: true}
        sync: {interval_ms: 5, idle_interval_ms: 50, max_batch_size: 50, min_bytes: 4096}
        threads: {read: 8, write: 4}
        nodes: [{dir: db-0}]
    """)
    assert run(tmp_path, "--check-config", "-c", "sierra.yaml", "-l", "INFO", "-n", "1", "-i", "0") == (0, "")


@pytest.mark.parametrize(("words", "advice"), [
    ("--cluster-address /ip4/0.0.0.0/tcp/0", "expected IP:PORT, as in"),
    ("--log sierradb=DEBUG,INFO", "expected debug, info, warn or error"),
    ("--node-index 0 --node-count 3", "network.peers"),
    ("--node-index 0 --node-count 3 --mdns true", "give cluster.secret_file"),
])
def test_flags_that_differ_say_what_is_expected(tmp_path, words, advice):
    status, said = run(tmp_path, "--check-config", *words.split())
    assert status == 1 and advice in said


def test_its_variables_are_not_ignored_in_silence(tmp_path):
    status, said = run(tmp_path, "--check-config", SIERRA_DIR="db", SIERRA_NEVADA="1", **{"SIERRA_bucket.count": "8"})
    assert status == 0 and len(said.splitlines()) == 2
    assert "SIERRA_DIR is ignored" in said and "Set SIERRADB_DIR\n" in said and "Set SIERRADB_BUCKET_COUNT\n" in said


def test_a_start_warns_too(start):
    assert "SIERRA_DIR is ignored" in start({"bucket.count": 1}, prefix=["env", "SIERRA_DIR=db"]).log_text()


@pytest.mark.parametrize(("path", "environment"), [
    ("sierra.toml", {}),
    ("sierra.yaml", {}),
    (".config/sierradb/sierra.toml", {}),
    ("settings/sierradb/sierra.json", {"XDG_CONFIG_HOME": "settings"}),
])
def test_files_that_it_finds_by_itself_are_not_ignored_in_silence(tmp_path, path, environment):
    environment = {name: str(tmp_path / folder) for name, folder in environment.items()}
    (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / path).touch()
    status, said = run(tmp_path, "--check-config", **environment)
    assert status == 0 and f"/{path} is ignored" in said and "--config" in said
    (tmp_path / "ours.yaml").write_text("dir: db\n")
    assert run(tmp_path, "--check-config", "-c", "ours.yaml", **environment) == (0, "")


def test_data_in_its_default_directory_is_mentioned(tmp_path):
    make_data(tmp_path / ".local" / "share" / "sierradb" / "db")
    status, said = run(tmp_path, "--check-config")
    assert status == 0 and "/.local/share/sierradb/db is ignored" in said
    assert run(tmp_path, "--check-config", "-d", "chosen") == (0, "")


@pytest.mark.parametrize(("magic", "with_meta"), [(b"EVTS", True), (b"EVTS", False), (b"STVE", False),
                                                  (bytes(4), True), (None, True)])
def test_its_data_is_refused_and_left_alone(tmp_path, next_port, magic, with_meta):
    make_data(tmp_path / "db", magic, with_meta)
    before = state(tmp_path / "db")
    single = ["--client-address", f"127.0.0.1:{next_port()}"]
    joining = [*single, "--peers", f"127.0.0.1:{next_port()}", "-i", "1"]
    tools = [["verify"], ["backup", "--offline", "copy"], ["backup", "copy"], ["status"], ["streams"], ["stop"]]
    for words in single, joining, ["--check-config"], *tools:
        status, said = run(tmp_path, *words, "-d", "db", SIERRADB_CLUSTER_SECRET="93d1b7e04a6c52f8")
        assert status != 0 and "data directory of the original SierraDB" in said, (words, said)
        assert state(tmp_path / "db") == before
    status, said = run(tmp_path, "restore", "db", "-d", "new")
    assert status != 0 and "data directory of the original SierraDB" in said, said
