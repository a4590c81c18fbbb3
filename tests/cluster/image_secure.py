"""Checks the shipped compose cluster with TLS, users and Sentinel mode, set up as docs/start/install.md says.

A redis-py client on the host must append before and after its node is killed. The command line must work from another
container, and say so when a permission or TLS is missing."""

import hashlib
import os
import tempfile
import textwrap
from pathlib import Path

import image_files
import redis
from doc_tables import snippets
from image_archive import Project
from image_cluster import COUNT, IMAGE, inspect, run
from support.certificate import Certificate
from support.node import wait_for
from support.report import Result

PASSWORD = "password-of-the-shop"


def make_keys(folder: Path) -> None:
    """Writes a certificate for localhost, and a users file whose one user may touch only `order-*`."""
    Certificate(folder)
    digest = hashlib.sha256(PASSWORD.encode()).hexdigest()
    (folder / "users").write_text(f"user shop on #{digest} ~order-* +@all -@admin -@dangerous +estatus\n", "ascii")
    for file in folder.iterdir():
        file.chmod(0o600)
        os.chown(file, image_files.Facts().user, -1)


def write_override(file: Path) -> None:
    """Writes a compose override that puts the manual's lines into each node's `environment`."""
    [lines] = (block.body for block in snippets("docs/start/install.md") if "compose file" in block.note)
    nodes = (f"  node{index}:\n    environment:\n{textwrap.indent(lines, ' ' * 6)}" for index in range(COUNT))
    file.write_text("services:\n" + "".join(nodes), "ascii")


def use(project: Project, keys: Path, result: Result) -> None:
    """Starts the cluster, and uses it as an application on the host would."""
    project.compose("up", "-d")
    project.wait_says("nothing is wrong", "cluster", "status")
    container = project.compose("ps", "-q", "node0")
    wait_for("the health check", lambda: inspect(container, ".State.Health.Status") == "healthy", every=0.5)
    options = {"username": "shop", "password": PASSWORD, "ssl": True, "ssl_ca_certs": str(keys / "server.crt"),
               "socket_timeout": 2, "socket_connect_timeout": 2, "retry": None}
    nodes = [("localhost", project.port + index) for index in range(COUNT)]
    sentinel = redis.Sentinel(nodes, sentinel_kwargs=options)
    db = sentinel.master_for("sierradb", **options)

    def appends(number: int) -> bool:
        try:
            return bool(db.execute_command("EAPPEND", "order-1", "Placed", "IDEMPOTENCY_KEY", number))
        except redis.RedisError:
            return False

    wait_for("an append", lambda: appends(1), every=0.2)
    result.expect(sentinel.discover_master("sierradb") == nodes[0], "the announced address")
    project.compose("kill", "node0")
    wait_for("an append at another node", lambda: appends(2), every=0.2)
    result.expect(db.xlen("order-1") == 2, "the events after a failover")

    def from_outside(*words: str) -> str:
        return str(run("docker", "run", "--rm", "--network", "host", "-v", f"{keys}:/keys:ro", "-e", "REDISCLI_AUTH",
                       IMAGE, *words[:2], "--connect", f"localhost:{project.port + 1}", "--user", "shop", *words[2:],
                       env={"REDISCLI_AUTH": PASSWORD}, check=False).stdout)

    trust = "--cacert", "/keys/server.crt"
    wait_for("the status", lambda: "unreachable" in from_outside("cluster", "status", *trust), every=0.5)
    result.expect("NOPERM" in from_outside("tail", "cart-1", "--no-follow", *trust), "another user's stream is read")
    result.expect("TLS" in from_outside("cluster", "status"), "a client without TLS isn't told")


def check(result: Result, name: str, port: int) -> None:
    """Runs the check. This needs root, to give files to the image's user."""
    with tempfile.TemporaryDirectory(prefix="sierradb-image-") as base:
        keys, override = Path(base, "keys"), Path(base, "override.yml")
        make_keys(keys)
        write_override(override)
        announced = {f"SIERRADB_ANNOUNCED{index}": f"localhost:{port + index}" for index in range(COUNT)}
        project = Project(name, "docker-compose.yml", port, announced | {"SIERRADB_KEYS": str(keys)})
        project.command = *project.command, "-f", str(override)
        try:
            use(project, keys, result)
        finally:
            project.compose("down", "-v")
