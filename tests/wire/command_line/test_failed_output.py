"""Tests that no command succeeds, or goes on, after a write of its output has failed."""

import fcntl
import json
import os
import re
import resource
import signal
import struct
import subprocess
import termios
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO, Any

import pytest
from shared.backups import backup, restore
from shared.group_commands import parked_group
from support.archive import wait_archived
from support.cluster import waited
from support.command_line import operate
from support.groups import Group
from support.node import ROOT, Node, Start, wait_for
from support.timing import DEADLINE_S

EXPORT = "tail --all --from start --no-follow --json"
EVENTS = [{"stream": f"s-{index % 7}", "name": "E", "payload": "x" * 100} for index in range(1500)]
FULL = "sierradb: standard output: No space left on device"
# Arguments with which each command prints something, in an order in which all of them work.
COMMANDS = {
    "status": "", "top": "", "metrics": "", "cluster status": "", "run": "XRANGE s-1 - +",
    "tail": "--all --from start", "streams": "", "events": "", "find": "x -n 1500", "append": "", "deletions": "",
    "groups list": "", "groups show": "s-1 g", "groups retry": "$ce-p g {parked[0]}",
    "groups skip": "$ce-p g {parked[1]}",
    "groups rewind": "s-1 g start", "groups delete": "s-1 g", "transactions": "", "config show": "",
    "backup": "{folder}/backups", "restore": "{backup}", "archive list": "", "archive remove": "initial", "verify": "",
    "dump": "{dir}/meta.json", "restart": "bucket 0", "reload": "", "cluster buckets": "4", "cluster add": "",
    "cluster autoreplace": "", "cluster rebalance": "", "cluster keep": "0", "cluster remove": "0",
    "archive restore": "{backup}", "stop": ""}


def run_into(output: IO[bytes] | int | None, node: Node, line: str, directory: object = None,
             before: Callable[[], object] | None = None) -> tuple[int, str]:
    done = subprocess.run([node.binary, "-d", str(directory or node.dir), *line.split()], env=node.environment(),
                          input='{"stream":"s-0","name":"E"}', text=True, stdout=output, stderr=subprocess.PIPE,
                          preexec_fn=before, timeout=DEADLINE_S, check=False)
    return done.returncode, done.stderr


def limit_files(size: int) -> Callable[[], None]:
    return lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (size, size))


@pytest.fixture
def full() -> Iterator[IO[bytes]]:
    with open("/dev/full", "wb") as file:
        yield file


@pytest.fixture(scope="module")
def filled(node: Node) -> Node:
    operate(node, "append", lines=EVENTS)
    return node


def test_the_table_has_all_commands() -> None:
    text = Path(ROOT, "supervisor/operator/commands.def").read_text()
    assert set(COMMANDS) == set(re.findall(r'^COMMAND\("([^"]+)"', text, re.MULTILINE))


@pytest.mark.slow
@pytest.mark.parametrize("form", ["", "--json"])
def test_every_command_fails_on_a_full_disk(start: Start, next_port: Callable[[], int], tmp_path: Path,
                                            full: IO[bytes], form: str) -> None:
    def settings() -> dict[str, Any]:
        return {"bucket.count": 2, "network.cluster_address": f"127.0.0.1:{next_port()}"}

    vault = tmp_path / "vault"
    archiving = {"archive.url": vault, "archive.interval_ms": 100}
    with start(settings() | archiving) as first, first.client() as client:
        operate(first, "append", lines=EVENTS)
        operate(first, "run", "DEL", "s-6")
        Group(client, "s-1").create()
        _, parked = parked_group(client, "p", 2)
        wait_archived(first)
        path = backup(first, tmp_path / "first")["path"]
    for file in vault.rglob("*"):  # Only an old generation can be removed.
        os.utime(file, (time.time() - 7200,) * 2)
    node, empty = restore(start, path, config=first.config)[0].start(), start(settings())
    wait_archived(node)
    facts = {"folder": tmp_path, "dir": node.dir, "backup": path, "parked": parked}
    for name, arguments in [("verify", "{folder}/vault/initial"), *COMMANDS.items()]:
        line = f"{name} {form} {arguments.format(**facts)}"
        waited(node)  # The command before may have restarted the buckets.
        code, said = run_into(full, empty if name == "archive restore" else node, line,
                              tmp_path / "restored" if name == "restore" else None)
        if name == "transactions":  # Without a held key, it has no output.
            assert code == 0 and not operate(node, *line.split()).stdout
        else:
            assert (code, said.count(FULL)) == (2 if name in ("verify", "dump") else 1, 1), (line, said)
        if name == "cluster buckets":  # The split goes on without its command.
            wait_for("the switch", lambda: json.loads(Path(node.dir, "meta.json").read_text())["bucket"]["count"] == 4)


def test_so_do_the_options_that_only_print(filled: Node, full: IO[bytes], tmp_path: Path) -> None:
    for line in "--help", "tail --help", "--version", "--help-config", "--check-config", "--print man", "--print zsh":
        code, said = run_into(full, filled, line, tmp_path)
        assert code == 1 and FULL in said, line


def test_an_export_ends_at_its_first_failed_write(filled: Node, tmp_path: Path) -> None:
    whole = operate(filled, *EXPORT.split()).stdout
    for size in 0, 70000, len(whole) - 1:
        with (tmp_path / "export").open("wb") as file:
            code, said = run_into(file, filled, EXPORT, before=limit_files(size))
        assert (code, said.count("standard output: File too large")) == (1, 1)
        assert (tmp_path / "export").read_text() == whole[:size]


def test_a_closed_output_fails(filled: Node) -> None:
    """Otherwise the first socket or file that the command opens would get its output."""
    code, said = run_into(None, filled, EXPORT, before=lambda: os.close(1))
    assert code == 1 and "standard output: Bad file descriptor" in said


def test_a_closed_pipe_ends_a_command_silently(filled: Node) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "wb") as pipe:
        for line in EXPORT, "status":
            assert run_into(pipe, filled, line) == (-signal.SIGPIPE, "")


def test_a_full_pipe_that_does_not_block_is_waited_for(filled: Node) -> None:
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    size = fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 4096)
    with subprocess.Popen([filled.binary, "-d", filled.dir, *EXPORT.split()], stdout=writer,
                          env=filled.environment()) as process, open(reader) as pipe:
        os.close(writer)
        wait_for("a full pipe", lambda: struct.unpack("i", fcntl.ioctl(reader, termios.FIONREAD, bytes(4)))[0] == size)
        assert pipe.read() == operate(filled, *EXPORT.split()).stdout
    assert process.returncode == 0


def test_append_says_that_it_has_stored_all(filled: Node, full: IO[bytes]) -> None:
    code, said = run_into(full, filled, "append")
    assert code == 1 and said.endswith("All lines were stored.\n")


@pytest.mark.slow
def test_files_that_cannot_be_written_fail_their_command(start: Start, tmp_path: Path) -> None:
    node = start({"archive.url": tmp_path / "vault", "archive.interval_ms": 100, "segment.compression": False})
    operate(node, "append", lines=EVENTS)
    wait_archived(node)
    path = backup(node, tmp_path / "first")["path"]
    for line, directory in ((f"backup {tmp_path}/second", None), (f"restore {path}", tmp_path / "a"),
                            (f"restore {tmp_path}/vault", tmp_path / "b")):
        code, said = run_into(subprocess.DEVNULL, node, line, directory, limit_files(20000))
        assert code == 1 and re.search("File too large|disk full", said), (line, said)
    assert not [*tmp_path.glob("second/*/meta.json"), *tmp_path.glob("[ab]/meta.json")]


@pytest.mark.slow
@pytest.mark.parametrize("redirection", [">/dev/full 2>&1", "<&- >&- 2>&-"])
def test_a_node_runs_without_its_log(start: Start, redirection: str) -> None:
    node = start(prefix=["sh", "-c", f'exec "$0" "$@" {redirection}'])
    operate(node, "restart", "bucket", "0")
    assert operate(node, "append", lines=EVENTS).stdout == "1500 events stored\n"
    operate(node, "stop")
    assert node.process.wait(DEADLINE_S) == 0
