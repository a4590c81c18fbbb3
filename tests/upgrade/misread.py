"""Tests the upgrade of clusters, archives and logins whose files of secrets the release has misread.

The release took a comment above the cluster's secret for the secret, and the real one for the old secret. It made the
archive's key of a file's whole text, and took an indent or a comment beside a secret for a part of it. A *bare* file
has nothing but the secret.

`trial` runs three nodes under clients of its own. `finish` stops the nodes and checks that no acknowledged event is
lost, doubled or moved. Clients may have seen only errors that allow a retry (RETRIED)."""

import shutil
import tempfile
from pathlib import Path
from typing import Any

from archiving import expect_restored
from loaded import RETRIED, SMALL, trial_of
from nodes import ClusterNode, wait_for
from released import Release
from support.archive import ARCHIVE_KEY, archiving, name_of, objects, state_of, wait_archive_error, wait_archived
from support.node import Node
from support.report import Result
from trial import Trial

COMMENT = "# managed by the deployment of the shop, do not edit"
SECRET, OTHER = "5c0d9e7a31f84b62a9d3e1c7", "b7e24f90c6a1d358e0f7a2c4"
CLUSTER_FILES = {
    "above": f"{COMMENT}\n{SECRET}\n",
    "beside": f"  {SECRET} # new\r\n  {OTHER} # old\r\n",
}
KEY_FILES = {
    "above": f"{COMMENT}\n{ARCHIVE_KEY}\n".encode(),
    "beside": f"{ARCHIVE_KEY} # the shop\n".encode(),
    "utf-16": f"{COMMENT}\r\n\r\n  {ARCHIVE_KEY}\r\n# café\r\n".encode("utf-16"),
}


def write(path: Path, content: str | bytes) -> Path:
    path.touch(0o600)
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    return path


def status_of(node: Node, *command: str) -> str:
    """Returns the text of a status on one line."""
    return " ".join(node.cli(*command, "status", "-d", node.dir, check=False).stdout.split())


def key_ids(url: Path) -> set[int]:
    return {name_of(path).key_id for path in objects(url)}


def restart(trial: Trial, node: ClusterNode, build: str, why: str, config: dict[str, Any] | None = None) -> None:
    trial.fault(f"node {node.index} restarts: {why}")
    node.stop()
    node.build = build
    node.config |= config or {}
    node.start()
    trial.cluster.wait_settled()
    trial.wait_progress(f"after node {node.index}: {why}")


def end(trial: Trial) -> None:
    trial.healed()
    trial.finish()
    trial.result.expect(set(trial.refusals()) <= RETRIED, f"clients were told {trial.refusals()}")
    logs = "".join(node.log_text() for node in trial.cluster.nodes)
    trial.expect(not any(each in logs for each in (SECRET, OTHER, ARCHIVE_KEY)), "no log has a secret")


def cluster(form: str, release: Release, seed: int, build: str, port: int, result: Result) -> None:
    """Upgrades a cluster with the same commented files on all nodes, and then moves it to bare files."""
    with trial_of(port, seed, result, config=SMALL, build=release.build()) as trial:
        base, nodes = Path(trial.base), trial.cluster.nodes
        url, key = base / "archive", write(base / "key", KEY_FILES[form])
        for node in nodes:
            node.config |= {"cluster.secret": "", "cluster.secret_file": write(base / "secret", CLUSTER_FILES[form]),
                            "archive.url": url, "archive.interval_ms": 200, "archive.key_file": key}
        trial.begin()
        wait_for("the first upload", lambda: key_ids(url))
        misread = key_ids(url)
        restart(trial, nodes[0], build, "upgrade")
        trial.expect("cluster.secret_file" in status_of(nodes[0], "cluster"), "the status names the secret's file")
        restart(trial, nodes[1], build, "upgrade")
        restart(trial, nodes[0], release.build(), "downgrade")
        for node in nodes[0], nodes[2]:
            restart(trial, node, build, "upgrade")
        wait_archive_error(nodes[0], "the key without its comments restores nothing")
        trial.expect(key_ids(url) == misread, "the upgrade has kept the archive's key")
        bare = {"cluster.secret_file": write(base / "bare-secret", SECRET),
                "archive.key_file": write(base / "bare-key", ARCHIVE_KEY)}
        for node in nodes:
            restart(trial, node, build, "bare files", bare | {"archive.old_keys_file": key})
        wait_for("all objects have the bare key", lambda: not key_ids(url) & misread, every=0.2)
        wait_for("the notes end", lambda: "_file" not in status_of(nodes[0], "cluster"), every=0.2)
        end(trial)
        expect_restored(trial, str(url), build, {"archive.key_file": bare["archive.key_file"]})


def shared_comment(release: Release, seed: int, build: str, port: int, result: Result) -> None:
    """Upgrades a cluster whose nodes have different secrets, and were held together by their comment alone."""
    with trial_of(port, seed, result, config=SMALL, build=release.build()) as trial:
        nodes = trial.cluster.nodes
        for node in nodes:
            path = write(Path(trial.base, f"secret{node.index}"), f"{COMMENT}\n{SECRET}{node.index}\n")
            node.config |= {"cluster.secret": "", "cluster.secret_file": path}
        trial.begin()
        trial.fault("node 0 is upgraded, and refused")
        nodes[0].stop()
        nodes[0].build = build
        nodes[0].start()
        wait_for("the refusal", lambda: "peer.unproven" in nodes[0].log_text())
        wait_for("the way out", lambda: "give it as cluster.old_secret" in status_of(nodes[0], "cluster"), every=0.2)
        trial.expect(sum(each["alive"] for each in nodes[0].report()["nodes"]) == 1, "node 0 is alone")
        shared = write(Path(trial.base, "secret"), f"{COMMENT}\n{SECRET}\n")
        for node in nodes:
            restart(trial, node, build, "upgrade", {"cluster.secret_file": shared, "cluster.old_secret": COMMENT})
        restart(trial, nodes[0], build, "without the comment", {"cluster.old_secret": ""})
        end(trial)


def only_comment(release: Release, seed: int, build: str, port: int, result: Result) -> None:
    """Upgrades a cluster whose template has left the secret out, and then gives it a real one."""
    with trial_of(port, seed, result, config=SMALL, build=release.build()) as trial:
        nodes, path = trial.cluster.nodes, write(Path(trial.base, "secret"), f"{COMMENT}\n\n")
        for node in nodes:
            node.config |= {"cluster.secret": "", "cluster.secret_file": path}
        trial.begin()
        for node in nodes:
            restart(trial, node, build, "upgrade", {})
            trial.expect("comment as cluster.old_secret" in status_of(node), f"node {node.index} names the way out")
        for secret, old in (SECRET, COMMENT), (SECRET, ""):
            for node in nodes:
                keys = {"cluster.secret_file": "", "cluster.secret": secret, "cluster.old_secret": old}
                restart(trial, node, build, "rotation", keys)
        end(trial)


def restored_count(base: Path, url: Path, port: int, build: str, config: dict[str, Any]) -> int | str:
    """Returns the number of events that a restore has, or its error."""
    with Node(Path(tempfile.mkdtemp(dir=base), "data"), port, config, build=build, wait=None) as node:
        done = node.cli("restore", str(url), "-d", node.dir, check=False)
        if done.returncode != 0:
            return done.stderr
        with node.start().client() as client:
            return int(client.ok("XLEN", "order-17"))


def append_and_archive(node: Node) -> None:
    with node.client() as client:
        client.ok("XADD", "order-17", "*", "event_name", "OrderPlaced")
    wait_archived(node)


def archive(content: bytes, retired: bytes, release: Release, build: str, port: int, result: Result) -> None:
    """Continues an archive with the key file that the release has written it with, and then rotates its key.
    `retired` stands for that file in the list of old keys."""
    with tempfile.TemporaryDirectory(prefix="sierradb-upgrade-") as folder:
        base = Path(folder)
        url, same = base / "archive", {"archive.key_file": write(base / "key", content)}
        bare = {"archive.key_file": write(base / "bare", ARCHIVE_KEY)}
        listed = bare | {"archive.old_keys_file": write(base / "old", retired)}
        config = archiving(url) | same
        with Node(base / "data", port, config, build=release.build()) as node:
            append_and_archive(node)
            node.stop()
            node.build = build
            append_and_archive(node.start())
            wait_archive_error(node, "archive.key_file")
            result.expect("comments" in status_of(node), "the node's status names the problem")
            result.expect("with its comments" in node.cli("archive", "list", "-d", node.dir).stdout, "the list too")
            node.stop()
            for program, keys in (build, same), (release.build(), same), (build, listed):
                count = restored_count(base, url, port, program, keys)
                result.expect(count == 2, f"a restore with {list(keys)} gave {count}")
            refusal = restored_count(base, url, port, build, bare)
            result.expect("had comments" in str(refusal), f"a restore with the bare key gave {refusal}")
            misread = key_ids(url)
            node.config |= listed
            append_and_archive(node.start())
            wait_for("the rotation", lambda: not key_ids(url) & misread and not state_of(node)["errors"], every=0.1)
            node.stop()
        for program in build, release.build():
            result.expect(restored_count(base, url, port, program, bare) == 3, "the bare key restores all")


def generations(release: Release, build: str, port: int, result: Result) -> None:
    """Restores a lost node from an archive with a misread key, and adds buckets. Each begins a generation."""
    with tempfile.TemporaryDirectory(prefix="sierradb-upgrade-") as folder:
        url, key = Path(folder, "archive"), write(Path(folder, "key"), KEY_FILES["above"])
        with Node(Path(folder, "data"), port, archiving(url, key_file=key), build=release.build()) as node:
            append_and_archive(node)
            node.stop()
            misread = key_ids(url)
            shutil.rmtree(node.dir)
            node.build = build
            node.start(wait=False)
            wait_for("the empty node waits", lambda: "archive restore" in status_of(node), every=0.1)
            for count, command in enumerate((["archive", "restore"], ["cluster", "buckets", "8"]), 2):
                node.cli(*command, "-d", node.dir)
                node.wait_ready()
                append_and_archive(node)
                wait_archive_error(node, "the key without its comments restores nothing")
                with node.client() as client:
                    result.expect(client.ok("XLEN", "order-17") == count, f"all events are there after {command}")
            node.stop()
        result.expect(len(list(url.iterdir())) == 3 and key_ids(url) == misread, "all generations have the same key")


def password(release: Release, build: str, port: int, result: Result) -> None:
    """Logs in with the same file as the node has, in each pairing of the versions."""
    with tempfile.TemporaryDirectory(prefix="sierradb-upgrade-") as folder:
        base = Path(folder)

        def logs_in(program: str, content: str) -> bool:
            client = Node(base / "none", port, build=program, wait=None)
            path = str(write(base / "client", content))
            said = client.cli("run", "--connect", f"127.0.0.1:{port}", "--password-file", path, "PING", check=False)
            return said.stdout == "PONG\n"

        for number, line in enumerate((f"  {SECRET}", f"{SECRET} # the shop", f"#{SECRET}", "short # one", COMMENT)):
            config = {"bucket.count": 1, "network.password_file": write(base / "password", line + "\n")}
            for server in release.build(), build:
                with Node(base / f"data{number}", port, config, build=server, password=line) as node:
                    for program in release.build(), build:
                        result.expect(logs_in(program, line + "\n"), f"form {number} logs in")
                    if server == build:
                        result.expect(logs_in(release.build(), SECRET) == (number < 2), f"bare, form {number}")
                        result.expect("network.password_file: line 1" in status_of(node), f"a note, form {number}")
                    node.stop()


def archive_cases() -> dict[str, tuple[bytes, bytes]]:
    """Returns the first two arguments of `archive`, by the name of the case."""
    return {name: (content, content) for name, content in KEY_FILES.items()} | {
        "only-comment": (COMMENT.encode(), COMMENT.replace(" ", "").encode())}
