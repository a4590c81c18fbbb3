"""Tests that a node notices when its archive (the continuous backup) can't be restored, says so, and repairs it.

The node "scrubs" the archive by reading its objects back, and uploads again what is corrupt or missing. It does so for
objects in cold storage too, but by default only once a day. The tests harm the archive, and watch the status, the
metrics and the log. A "generation" is the folder of one history of the store; the first is `initial`.
tests/crash/breakages has more such cases.

The "recovery point" is the newest moment that a restore would reach, and the metric `archive_unrestorable` is 1 while
there is none. The archive's errors are only notes in the status, which still says "nothing is wrong", since the store
itself works. QUICK makes a node upload every 50 ms. `wait_archived` waits until a restore would have all that is stored
now. `objects(folder, N)` lists the objects of bucket N, one of the store's logs, oldest first."""

import re
from collections.abc import Callable, Iterator
from http import HTTPStatus
from pathlib import Path

import pytest
from support.archive import QUICK, gauge, objects, state_of, wait_archived
from support.folder_s3 import URL, Answer, FolderServer
from support.loopback import Ports, loopback_cluster
from support.node import Node, Start, wait_for
from support.ordered import append
from support.s3 import Proxy, refusal

pytestmark = pytest.mark.slow
EVENTS = [(f"order-{number}", "Placed") for number in range(40)]
SCRUBBING = QUICK | {"archive.scrub_interval_ms": 500, "archive.scrub_bytes_per_s": "4MiB"}


@pytest.fixture
def proxy(tmp_path: Path) -> Iterator[Proxy]:
    with FolderServer(tmp_path / "shop") as server, Proxy(server) as made:
        server.settings = Answer(HTTPStatus.OK, b"<VersioningConfiguration/>")
        yield made


def fill(node: Node, rounds: int = 2) -> None:
    with node.client() as client:
        for _ in range(rounds):
            append(client, EVENTS)
            wait_archived(node)


def wait_status(node: Node, pattern: str) -> None:
    wait_for(pattern, lambda: re.search(pattern, node.cli("status", "-d", node.dir, check=False).stdout), every=0.05)


def wait_repaired(node: Node) -> None:
    url = str(node.config["archive.url"])
    wait_for("verify passes", lambda: node.cli("verify", url, check=False).returncode == 0, every=0.1)
    wait_archived(node)


def test_a_corrupt_object_is_named_and_replaced(start: Start, tmp_path: Path) -> None:
    """`archive_damaged` stays 1 for an hour after the finding, although the object is replaced."""
    node = start(SCRUBBING | {"archive.url": tmp_path})
    fill(node)
    wait_status(node, r"recovery point is \d\.\ds old")
    assert gauge(node, "archive_damaged") == gauge(node, "archive_unrestorable") == 0
    oldest = objects(tmp_path, 1)[0]
    oldest.write_bytes(oldest.read_bytes()[:-1])
    wait_status(node, f"note: archive: .*initial/00001/{oldest.name} was corrupt")
    wait_repaired(node)
    wait_for("its deletion", lambda: not oldest.exists())
    assert gauge(node, "archive_damaged") == 1 and "archive.damaged" in node.log_text()
    assert "nothing is wrong" in node.cli("cluster", "status", "-d", node.dir).stdout


@pytest.mark.parametrize("restarts", [False, True])
def test_a_removed_generation_is_named_and_uploaded_again(start: Start, tmp_path: Path, restarts: bool) -> None:
    """The node's frequent probe of the storage finds the loss, long before the next scrub."""
    node = start(QUICK | {"archive.url": tmp_path / "archive", "archive.scrub_interval_ms": 86400000})
    fill(node)
    if restarts:
        node.kill()
    (tmp_path / "archive/initial").rename(tmp_path / "removed")
    wait_status(node.start() if restarts else node, "note: archive: .*the generation was removed")
    wait_repaired(node)


def test_a_new_url_is_no_loss_and_has_no_backup_at_first(start: Start, tmp_path: Path) -> None:
    """The first upload has 4 MB to send at 64 KiB/s, which takes about a minute."""
    node = start(QUICK | {"archive.url": tmp_path / "old", "bucket.count": 1})
    with node.client() as client:
        append(client, EVENTS * 10, "x" * 10000)
    wait_archived(node)
    node.stop()
    node.config |= {"archive.url": tmp_path / "new", "archive.bytes_per_s": "64KiB"}
    wait_status(node.start(), r"no backup yet, for \S+; the upload needs about (\d\d\.\ds|1m\d\ds) more")
    assert gauge(node, "archive_unrestorable") == 1 and gauge(node, "last_backup_timestamp_seconds") == 0
    assert state_of(node)["errors"] == []


def test_cold_objects_are_uploaded_again_only_once(start: Start, proxy: Proxy) -> None:
    """The second time, the objects stay cold, and the archive can't be restored."""
    node = start(SCRUBBING | proxy.server.config(proxy.port) | {"archive.url": URL, "bucket.count": 1})
    root = proxy.server.folder
    fill(node)
    proxy.server.cold |= set(objects(root))
    wait_status(node, "note: archive: .* was in cold storage")
    wait_for("new objects", lambda: not proxy.server.cold & set(objects(root)))
    wait_archived(node)
    proxy.server.cold |= set(objects(root))
    wait_status(node, "no backup, for ")
    targets = []  # Only a scrub lists the objects of the store's own generation.
    with proxy.behaving(lambda request: targets.append(request.target) or proxy.forward(request)):
        wait_for("two more scrubs", lambda: sum("?" in each and "initial" in each for each in targets) >= 2)
    assert gauge(node, "archive_unrestorable") == 1


def test_the_recovery_point_stands_still_while_nothing_can_be_read(start: Start, proxy: Proxy) -> None:
    node = start(SCRUBBING | proxy.server.config(proxy.port) | {"archive.url": URL})
    fill(node)
    puts, denied = proxy.requests["PUT"], refusal(HTTPStatus.FORBIDDEN, "AccessDenied")
    with proxy.behaving(lambda request: denied if request.kind == "GET" else proxy.forward(request)):
        wait_for("its age", lambda: gauge(node, "archive_recovery_point_age_seconds") > 2, every=0.2)
        wait_status(node, "note: archive: GET .* 403")
        assert gauge(node, "archive_failing") == 1
    wait_for("no error", lambda: state_of(node)["errors"] == [], every=0.1)
    assert gauge(node, "archive_damaged") == 0 and proxy.requests["PUT"] == puts


def test_an_erasure_that_needs_an_operator_shows_in_a_metric(start: Start, tmp_path: Path) -> None:
    """An erasure (here DEL) is complete only when its content has left the archive too. The node can't erase in another
    generation, so any object there, even an empty file, blocks it."""
    node = start(QUICK | {"archive.url": tmp_path, "deletion.streams": "*", "deletion.within_ms": 200})
    fill(node, 1)
    assert gauge(node, "archive_erasures_stuck") == 0
    other = tmp_path / "20260101-000000-abcdef/00000" / objects(tmp_path, 0)[0].name
    other.parent.mkdir(parents=True)
    other.touch()
    with node.client() as client:
        client.ok("DEL", "order-1")
    wait_for("the metric", lambda: gauge(node, "archive_erasures_stuck") > 0, every=0.1)
    other.unlink()
    wait_for("its end", lambda: gauge(node, "archive_erasures_stuck") == 0, every=0.1)


@pytest.mark.parametrize(("key", "named"), [("key_file", "under another key"), ("url", "in this node's storage")])
def test_nodes_notice_that_they_differ(tmp_path: Path, next_port: Callable[[], int], key: str, named: str) -> None:
    ports = Ports.take(next_port)
    config = QUICK | {"archive.url": tmp_path / "shop", "bucket.count": 8}
    with loopback_cluster(tmp_path, ports, config=config) as cluster:
        for number, node in enumerate(cluster.nodes):
            node.config[f"archive.{key}"] = path = tmp_path / f"own-{number}"
            if key == "key_file":
                path.write_text(str(number) * 64)
        cluster.start()
        wait_for("a note", lambda: named in str(state_of(cluster.nodes[0])["errors"]), every=0.2)
        for node in cluster.nodes:
            wait_for("no backup", lambda node=node: gauge(node, "archive_unrestorable") == 1, every=0.2)
            assert gauge(node, "last_backup_timestamp_seconds") == 0
        cluster.start()  # on a running cluster, this only waits until its status says that nothing is wrong
