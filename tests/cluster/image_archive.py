"""Checks disaster recovery with the shipped compose files, in Docker.

Each case stores 2,000 events, kills the containers and deletes their volumes. After a new start, one command, `sierradb
archive restore`, must bring back the same events from the archive or a backup, without an edit of any file.

The archive is the continuous backup, here in a folder of the host. Its `position` is the number of the last event, in
the order of all events, up to which it is complete. An empty node that finds an archive waits, and its status names the
command. `cluster status` says "nothing is wrong" if the cluster is healthy."""

import json
import os
import re
import secrets
import tempfile
from pathlib import Path

import image_files
from image_cluster import compose_tool, run
from support import resp
from support.node import ROOT, wait_for
from support.ordered import Stored, append, read_all
from support.report import Result

PASSWORD = "password-of-the-test"


class Project:
    """One compose file, with what a user puts into deploy/.env."""

    def __init__(self, name: str, file: str, port: int, variables: dict[str, str]) -> None:
        self.command = *compose_tool(), "-p", name, "-f", os.path.join(ROOT, "deploy", file)
        self.port, self.service = port, "sierradb" if "single" in file else "node0"
        self.variables = variables | {"SIERRADB_NETWORK_PASSWORD": PASSWORD}
        for number, suffix in enumerate(("", "0", "1", "2")):
            self.variables[f"SIERRADB_PORT{suffix}"] = f"127.0.0.1:{port + max(number - 1, 0)}"
            self.variables[f"SIERRADB_HTTP_PORT{suffix}"] = "127.0.0.1:"

    def compose(self, *words: str) -> str:
        """Runs a compose command, which must succeed, and returns its output."""
        return str(run(*self.command, *words, env=self.variables))

    def says(self, *words: str) -> str:
        """Runs `sierradb WORDS` in the first node's container, and returns its output."""
        done = run(*self.command, "exec", "-T", self.service, "sierradb", *words, env=self.variables, check=False)
        return str(done.stdout)

    def wait_says(self, text: str, *words: str) -> None:
        """Waits until `sierradb WORDS` has this text in its output."""
        wait_for(f"{words} says {text}", lambda: text in self.says(*words), every=0.5)

    def client(self) -> resp.Client:
        """Connects to the first node, and logs in."""
        client = resp.Client(self.port)
        client.ok("AUTH", PASSWORD)
        return client

    def fill(self) -> list[Stored]:
        """Starts a new store, and returns the events that it is filled with."""
        self.compose("up", "-d")
        self.wait_says("nothing is wrong", "cluster", "status")
        with self.client() as client:
            return sorted(append(client, ((f"order-{number % 50}", "Placed") for number in range(2000))))

    def lose_and_restore(self, *source: str) -> list[Stored]:
        """Deletes all volumes, restores from `source` or the archive, and returns the store's events."""
        self.compose("kill")
        self.compose("down", "-v")
        self.compose("up", "-d")
        self.wait_says("nothing is wrong" if source else "sierradb archive restore", "cluster", "status")
        print(self.says("archive", "restore", *source).splitlines()[0], flush=True)
        self.wait_says("nothing is wrong", "cluster", "status")
        with self.client() as client:
            return read_all(client)


def from_the_archive(project: Project, result: Result) -> None:
    """Restores from an encrypted archive. A second restore, over the events, must be refused."""
    stored = project.fill()

    def is_archived() -> bool:
        cut = json.loads(project.says("cluster", "status", "--json"))["archive"]["position"]
        return int(cut or 0) >= stored[-1].position

    wait_for("the archive has all", is_archived, every=0.5)
    result.expect(project.lose_and_restore() == stored, "the events after `archive restore`")
    result.expect("encrypted" in project.says("archive", "list"), "the archive isn't encrypted")
    result.expect("Nothing was restored" in project.says("archive", "restore"), "a store with events is restored")


def from_a_backup(project: Project, result: Result) -> None:
    """Restores from a backup, on nodes without an archive."""
    stored = project.fill()
    made = re.search(r"/backups/[^:]+", project.says("backup", "/backups"))
    assert made is not None
    result.expect(project.lose_and_restore(made[0]) == stored, "the events after `archive restore BACKUP`")


def check(result: Result, name: str, port: int) -> None:
    """Runs all cases. This needs root, to give folders to the image's user."""
    archiving = {"SIERRADB_ARCHIVE_URL": "/backups/archive", "SIERRADB_ARCHIVE_KEY_FILE": "/keys/archive"}
    for file, case, variables in (
        ("docker-compose.yml", from_the_archive, archiving),
        ("docker-compose.yml", from_a_backup, {}),
        ("docker-compose.single.yml", from_the_archive, archiving),
    ):
        with tempfile.TemporaryDirectory(prefix="sierradb-image-") as base:
            backups, keys = Path(base, "backups"), Path(base, "keys")
            backups.mkdir()
            keys.mkdir()
            (keys / "archive").write_text(secrets.token_hex(32), encoding="ascii")
            os.chown(backups, image_files.Facts().user, -1)
            folders = {"SIERRADB_BACKUPS": str(backups), "SIERRADB_KEYS": str(keys)}
            project = Project(name, file, port, variables | folders)
            try:
                case(project, result)
            finally:
                project.compose("down", "-v")
