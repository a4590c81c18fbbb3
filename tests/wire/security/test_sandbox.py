"""Tests the sandbox of a node's processes, and that secrets reach only the processes that need them.

The library support/acts.c is preloaded into each process. On SIGUSR1 it tries a list of "acts", such as opening a
bucket's files or a TCP socket, and logs which succeeded. Only those in `acts.ALLOWED` may. `acts.LANDLOCKS` are the
acts that only Landlock denies, not seccomp. netd serves clients, webd the console, and archived the continuous
backup.

`try_all` signals netd, webd and the process of bucket 0, and returns the successful acts by program. ALLOWED gives netd
TCP and netlink sockets, webd TCP, and a bucket's process (bucketd) only the files of its own bucket.
`old_kernel.PREFIX` starts a node as on a kernel without Landlock."""

import glob
import hashlib
import os
import shutil
import signal
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from support import acts, old_kernel
from support.acts import try_all
from support.certificate import Certificate
from support.node import Node, build_dir, sanitized, wait_for

SECRET = "a secret that only netd needs to know"
PASSWORD = "a password that only netd compares"
PROGRAMS = (*acts.PROGRAMS, "sierradb-archived")


@pytest.fixture(scope="module")
def start_spied(tmp_path_factory: pytest.TempPathFactory,
                next_port: Callable[[], int]) -> Iterator:
    """Returns a function that starts a node with the library in its processes. All such nodes share one directory."""
    folder = tmp_path_factory.mktemp("spied")
    build, data = folder / "build", folder / "data"
    (build / "supervisor").mkdir(parents=True)
    shutil.copy(Path(build_dir()) / "supervisor" / "sierradb", build / "supervisor")
    real = {program: f"{build_dir()}/{program.removeprefix('sierradb-')}/{program}" for program in PROGRAMS}
    acts.place_programs(build / "supervisor", str(data), real, f"{build}/supervisor")
    nodes = []

    def start(more: dict[str, object] | None = None, **options: object) -> Node:
        config = {"bucket.count": 2, "http.address": f"127.0.0.1:{next_port()}", "cluster.secret": SECRET,
                  "network.password": PASSWORD} | (more or {})
        log_path = str(folder / f"{len(nodes)}.log")
        nodes.append(Node(data, next_port(), config, build=str(build), password=PASSWORD, log_path=log_path, **options))
        (data / "password").write_text(PASSWORD)
        return nodes[-1]

    yield start
    for node in nodes:
        node.kill()


def test_each_process_has_only_the_rights_that_it_needs(start_spied):
    node = start_spied()
    results = try_all(node)
    if "sandbox.partial" in node.log_text():
        pytest.skip("this kernel has no Landlock")
    count = acts.count(node.log_text())
    for program, done in results.items():
        print(f"{program}: {count - len(done)} of {count} acts are denied")
    assert results == acts.ALLOWED
    for name, pid in node.children().items():
        for status in glob.glob(f"/proc/{pid}/task/*/status"):
            text = Path(status).read_text()
            for wanted in ("NoNewPrivs:\t1", "Seccomp:\t2", f"CapPrm:\t{0:016}", f"CapEff:\t{0:016}"):
                assert f"\n{wanted}\n" in text, (name, status, wanted)
    node.stop()


@pytest.mark.slow
@pytest.mark.parametrize("is_s3", [False, True])
def test_archived_reads_the_logs_and_reaches_only_its_storage(start_spied, tmp_path, next_port, is_s3):
    first = start_spied()
    with first.client() as client:  # With an event, the next start doesn't wait for the storage.
        client.ok("AUTH", PASSWORD)
        client.ok("EAPPEND", "tea", "Brewed")
    first.stop()
    s3 = {"archive.url": "s3://shop", "archive.endpoint": f"http://127.0.0.1:{next_port()}"}
    variables = ["env", "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=key"]
    node = start_spied(s3 if is_s3 else {"archive.url": tmp_path}, prefix=variables)
    if "sandbox.partial" in node.log_text():
        pytest.skip("this kernel has no Landlock")
    pid = node.child("archived")
    wait_for("its sandbox", lambda: len(os.listdir(f"/proc/{pid}/task")) > 1)  # threads start after the sandbox
    os.kill(pid, signal.SIGUSR1)
    done = wait_for("it has tried", lambda: acts.done(node.log_text()))
    assert done == {"sierradb-archived": {"bucket_0", "bucket_1"} | ({"tcp", "netlink"} if is_s3 else set())}
    node.stop()


def test_an_old_kernel_denies_what_it_can(start_spied):
    node = start_spied(prefix=old_kernel.PREFIX)
    for program, done in try_all(node).items():
        assert done <= acts.ALLOWED[program] | acts.LANDLOCKS | ({"trace"} if sanitized() else set()), program
        assert "bucket_1" in done
    assert node.log_text().count('event=sandbox.partial missing="Landlock"') == 1
    node.stop()


def test_a_sandbox_that_fails_is_reported(start):
    node = start({"bucket.count": 1}, prefix=old_kernel.NO_MEMORY)
    if "sandbox.partial" in node.log_text():
        pytest.skip("this kernel has no Landlock")
    for part in "Landlock", "seccomp":
        line = f'event=sandbox.failed part={part} error="Cannot allocate memory"'
        assert node.log_text().count(line) == len(node.children())


def memory_has(pid: int, text: bytes) -> bool:
    with open(f"/proc/{pid}/maps", encoding="utf-8") as maps, open(f"/proc/{pid}/mem", "rb", buffering=0) as memory:
        for line in maps:
            begin, end = (int(part, 16) for part in line.split()[0].split("-"))
            # skips the shared read cache, and a sanitizer's huge mappings
            if "rw-p" not in line or end - begin > 1 << 30:
                continue
            memory.seek(begin)
            try:
                if text in memory.read(end - begin):
                    return True
            except OSError:
                continue
    return False


@pytest.mark.slow
def test_secrets_are_only_where_they_are_needed(start, next_port):
    old = "the secret of yesterday"
    node = start({"bucket.count": 2, "http.address": f"127.0.0.1:{next_port()}", "cluster.secret": SECRET,
                  "cluster.old_secret": old, "network.password": PASSWORD}, password=PASSWORD)
    for secret in (SECRET.encode(), old.encode(), PASSWORD.encode()):
        assert {name for name, pid in node.children().items() if memory_has(pid, secret)} == {"netd"}
        assert memory_has(node.pid, secret)
        assert secret not in node.log_text().encode()
    node.stop()


def shown(node: Node) -> dict[str, str]:
    """Returns all that a node shows about itself, by the place where it is shown."""
    texts = {f"sierradb {words}": (lambda done: done.stdout + done.stderr)(node.cli(*words.split(), check=False))
             for words in ("config show", "--check-config", "--help-config", f"status --json -d {node.dir}",
                           f"status -d {node.dir}", f"metrics -d {node.dir}", f"cluster status --json -d {node.dir}")}
    with node.client() as client:
        client.ok("AUTH", PASSWORD)
        client.cmd("NO-SUCH-COMMAND", PASSWORD)
        for words in ("INFO everything", "CONFIG GET *", "CLIENT LIST", "ACL LIST", "ACL USERS", "ECLUSTER", "HELLO 3"):
            texts[words] = repr(client.cmd(*words.split()))
    with node.client() as client:
        logins = ("AUTH", PASSWORD, "x"), ("HELLO", "3", "AUTH", PASSWORD, "x")
        texts["refused logins"] = repr([client.cmd(*login) for login in logins])
    for name, pid in {"supervisor": node.pid, **node.children()}.items():
        texts[f"ps of {name}"] = Path(f"/proc/{pid}/cmdline").read_text()
        if name != "supervisor":  # the supervisor gets some secrets through its environment
            texts[f"environment of {name}"] = Path(f"/proc/{pid}/environ").read_text()
    texts["the log"] = node.log_text()
    return texts


@pytest.mark.slow
def test_secrets_are_shown_nowhere(start: Callable[..., Node], next_port: Callable[[], int], tmp_path: Path) -> None:
    old, own = "the secret of yesterday", "the-password-of-one-user"
    certificate, users = Certificate(tmp_path / "tls"), tmp_path / "users"
    digest = hashlib.sha256(own.encode()).hexdigest()
    with open(os.open(users, os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
        file.write(f"user shop on #{digest} ~* +@all\nuser reports on >{own} ~* +@read\n")
    node = start({"bucket.count": 2, "http.address": f"127.0.0.1:{next_port()}", "log_level": "debug",
                  "cluster.secret": SECRET, "cluster.old_secret": old, "network.password": PASSWORD,
                  "network.users_file": users, **certificate.config}, password=PASSWORD)
    key = certificate.key.read_text().splitlines()[1]
    operator = (Path(node.dir) / "run" / "operator.key").read_bytes()
    secrets = {SECRET, old, PASSWORD, own, digest, key, operator.decode("latin-1").strip()}
    assert all(len(secret) > 15 for secret in secrets)
    texts = shown(node)
    found = {where: secret for where, text in texts.items() for secret in secrets if secret in text}
    print(f"{len(secrets)} secrets in {len(texts)} places: {len(found)} found")
    assert not found
    node.stop()
    assert not [secret for secret in secrets if secret in node.log_text()]
