"""Tests the archive, a node's continuous backup, on real local S3 servers, behind a proxy that injects faults.

The tests cover paged listings, outages, credentials, TLS, corruption and erasure. The proxy also counts requests by
kind, and its behaviour `page` cuts listings into pages of three keys. `fill_archive(node, rounds, count)` appends
events, waits until they are archived, and returns them. Tests of erasure search the objects for numbered "marks" in the
payloads. An erasure is "gone" once no object, and no old version of one, has its content.

QUICK makes a node upload every 50 ms, by its process `archived`. `under_load` runs two writers, and collects their
events. `erase_some` starts a node, archives 500 marks, and erases some: `marks.kept()` has the others.
`wait_erasure_blocked` waits until only the archive holds the erasures up, for the given reason. A `clean` marker is an
object by which the node records a listing without erased content."""

import queue
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from shared.archive_erasure import erase_some, wait_erasure_blocked
from shared.backups import SMALL_SEGMENTS, refused_restore, restored_events
from support import s3
from support.archive import (
    ARCHIVE_KEY,
    QUICK,
    bucket_of,
    fill_archive,
    gauge,
    marks_of,
    name_of,
    state_of,
    wait_archive_error,
    wait_archived,
)
from support.certificate import Certificate
from support.node import Node, Start, process_peak, sanitized, wait_for
from support.ordered import append, order_events, under_load
from support.s3 import Proxy, Reply, Request, Server, refusal

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module", params=list(s3.PROGRAMS))
def server(request: Any, tmp_path_factory: pytest.TempPathFactory, next_port: Callable[[], int]) -> Iterator[Server]:
    if not s3.program_of(request.param):
        pytest.skip(f"{s3.PROGRAMS[request.param]} isn't installed: see tests/install")
    with Server(request.param, tmp_path_factory.mktemp("s3"), next_port) as made:
        yield made


@pytest.fixture
def proxy(server: Server) -> Iterator[Proxy]:
    with Proxy(server) as made:
        yield made


@pytest.fixture
def config(server: Server, proxy: Proxy) -> dict[str, Any]:
    return QUICK | server.config(server.make_bucket(), proxy.port)


def restored(start: Start, config: dict[str, Any]) -> list[Any]:
    reach = {key: value for key, value in config.items() if key != "archive.url"}
    return restored_events(start, config["archive.url"], config=SMALL_SEGMENTS | reach)


def wait_recovered(node: Node) -> float:
    """Waits until the archive has no error, and all that was stored before this call. Returns the lag in seconds."""
    begin = time.monotonic()

    def recovered() -> dict[str, Any] | None:
        waited_ms = 1000 * (time.monotonic() - begin)
        state = state_of(node)
        return state if state["errors"] == [] and state["lag_ms"] < waited_ms else None

    return wait_for("the archive has recovered", recovered, every=0.1)["lag_ms"] / 1000


def test_a_restore_by_pages_of_three_keys(start: Start, proxy: Proxy, config: dict[str, Any], tmp_path: Path) -> None:
    config["archive.key_file"] = tmp_path / "key"
    config["archive.key_file"].write_text(ARCHIVE_KEY)
    config["archive.scrub_bytes_per_s"] = 0
    with proxy.behaving(proxy.page):
        node = start(config)
        stored = fill_archive(node, 5, 100)
        node.stop()
        stored += fill_archive(node.start(), 1, 100)
        node.kill()
        # With scrubbing off, a node reads no object, even after a restart: their names tell it enough.
        assert proxy.requests["GET"] == 0
        assert "All is well" in node.cli("verify", config["archive.url"]).stdout
        assert restored(start, config) == stored


def test_appends_go_on_whatever_the_storage_does(start: Start, proxy: Proxy, config: dict[str, Any]) -> None:
    late: queue.Queue[Request] = queue.Queue()

    def delay(request: Request) -> Reply | None:
        return late.put(request) if request.method == "PUT" else proxy.forward(request)

    # Each pair is a behaviour of the proxy, and a text that the status must then show. None breaks the connection.
    troubles = [
        (lambda _: None, "127.0.0.1"),
        (lambda _: refusal(503, "SlowDown"), "503 SlowDown"),
        (lambda _: refusal(403, "AccessDenied"), "403 AccessDenied: said by the proxy; check the credentials"),
        (lambda _: refusal(301, "PermanentRedirect"), "check archive.endpoint and archive.region"),
        (lambda _: Reply(500, b"<html>\x1b[2J\xff"), " 500 "),
        (proxy.lose_reply, "127.0.0.1"),
        (delay, "127.0.0.1"),
        (proxy.hang, None),
    ]
    node = start(config)
    with under_load(node, 0.005, 1000) as stored:
        for behaviour, named in troubles:
            lag_s = wait_recovered(node)
            with proxy.behaving(behaviour):
                count = len(stored)
                wait_for("the alert's metric", lambda s=lag_s: gauge(node, "archive_lag_seconds") > s + 1, every=0.1)
                if named:
                    wait_archive_error(node, named)
                assert len(stored) > count
                # Errors of the archive are only notes in the status.
                assert "nothing is wrong" in node.cli("cluster", "status", "-d", node.dir).stdout
        while not late.empty():
            proxy.forward(late.get())
    wait_archived(node)
    assert sanitized() or process_peak(node.child("archived")) <= 128 << 20
    assert "archive.failed" in node.log_text() and "process=archived how" not in node.log_text()
    node.kill()
    assert "All is well" in node.cli("verify", config["archive.url"]).stdout
    assert restored(start, config) == stored


def test_a_storage_that_hangs_delays_no_stop(start: Start, proxy: Proxy, config: dict[str, Any]) -> None:
    node = start(config)
    stored = fill_archive(node, 1, 10)
    with proxy.behaving(proxy.hang):
        for _ in range(2):
            with node.client() as client:
                stored += append(client, order_events(10))
            node.stop()
            node.start()
    wait_archived(node)
    assert restored(start, config) == sorted(stored)


def test_new_credentials_need_no_restart(start: Start, server: Server, config: dict[str, Any], tmp_path: Path) -> None:
    path = config["archive.credentials_file"] = tmp_path / "credentials"
    right = server.credentials.read_text()
    path.write_text(right)
    node = start(config)
    stored = fill_archive(node, 1, 10)
    pid = node.child("archived")
    path.write_text(right.replace(s3.SECRET_KEY, "expired"))
    with node.client() as client:
        wait_for("a refusal", lambda: stored.extend(append(client, order_events(4))) or state_of(node)["errors"],
                 every=0.05)
    wait_archive_error(node, "SignatureDoesNotMatch")
    (tmp_path / "new").write_bytes(b"\xef\xbb\xbf# renewed\r\n" + right.replace("\n", "\r\n").encode())
    (tmp_path / "new").rename(path)
    wait_archived(node)
    assert node.child("archived") == pid and s3.SECRET_KEY not in node.log_text()
    assert restored(start, config) == sorted(stored)


def test_credentials_from_variables_reach_only_archived(start: Start, config: dict[str, Any]) -> None:
    del config["archive.credentials_file"]
    variables = ["env", f"AWS_ACCESS_KEY_ID={s3.ACCESS_KEY}", f"AWS_SECRET_ACCESS_KEY={s3.SECRET_KEY}"]
    node = start(config, prefix=variables)
    fill_archive(node, 1, 10)
    having = {name for name, pid in node.children().items() if b"AWS_" in Path(f"/proc/{pid}/environ").read_bytes()}
    assert having == {"archived"}
    assert "needs credentials" in node.cli("verify", config["archive.url"], check=False).stderr
    subprocess.run([*variables, node.binary, "verify", config["archive.url"]], env=node.environment(), check=True)


def test_certificates_are_verified(start: Start, server: Server, config: dict[str, Any], tmp_path: Path) -> None:
    certificate = Certificate(tmp_path / "tls")
    with Proxy(server, (str(certificate.cert), str(certificate.key))) as proxy:
        config["archive.endpoint"] = f"https://localhost:{proxy.port}"
        node = start(config, wait=False)
        wait_for("the log", lambda: "see archive.ca_file" in node.log_text())
        assert not proxy.requests
        node.stop()
        config["archive.ca_file"] = node.config["archive.ca_file"] = certificate.cert
        stored = fill_archive(node.start(), 1, 10)
        assert restored(start, config) == stored


def test_a_missing_bucket_is_named(start: Start, config: dict[str, Any], tmp_path: Path) -> None:
    node = start(config | {"archive.url": "s3://missing/shop"}, wait=False)
    wait_for("the log", lambda: "create the bucket first" in node.log_text())
    assert "create the bucket first" in refused_restore(node, tmp_path, "s3://missing/shop")[1]
    assert "has no archive" in refused_restore(node, tmp_path, config["archive.url"])[1]


def test_a_damaged_object_is_named(start: Start, server: Server, config: dict[str, Any], tmp_path: Path) -> None:
    node = start(config)
    fill_archive(node, 2, 100)
    node.stop()
    key = next(key for key in server.keys(bucket_of(config)) if name_of(key).size > 1000)
    target = f"/{bucket_of(config)}/{key}"
    server.ok("PUT", target, server.ok("GET", target)[:-1])
    assert Path(key).name in refused_restore(node, tmp_path, config["archive.url"])[1]
    server.ok("DELETE", target)
    assert "no object has the entries" in refused_restore(node, tmp_path, config["archive.url"])[1]


def versions_of(server: Server, bucket: str) -> dict[str, bool]:
    """Maps the request target of each object version to whether it is the latest. The `clean` markers are left out."""
    versions = re.findall("<Version>(.*?)</Version>", server.ok("GET", f"/{bucket}?versions=").decode())
    fields = [dict(re.findall("<(Key|VersionId|IsLatest)>(.*?)<", version)) for version in versions]
    return {
        f"/{bucket}/{one['Key']}?versionId={one['VersionId']}": one["IsLatest"] == "true"
        for one in fields
        if "clean" not in one["Key"]
    }


def is_gone(node: Node) -> bool:
    return "waits" not in node.cli("deletions", "-d", node.dir).stdout


@pytest.mark.parametrize("hides_versions", [False, True])
def test_erasure(start: Start, server: Server, proxy: Proxy, config: dict[str, Any], hides_versions: bool) -> None:
    """If the storage hides its old versions, an erasure waits until `archive.storage_keeps_ms` says how long they
    last."""
    def hide(request: Request) -> Reply | None:
        return refusal(403, "AccessDenied") if request.target.endswith("versions=") else proxy.forward(request)

    with proxy.behaving(hide):
        node, marks = erase_some(start, server, config, keeps_versions=hides_versions)
        if hides_versions:
            wait_erasure_blocked(node, "set archive.storage_keeps_ms")
            node.stop()
            node.config["archive.storage_keeps_ms"] = 1000
            node.start()
        wait_for("gone", lambda: is_gone(node), every=0.1)
    node.stop()
    bucket = bucket_of(config)
    keys = [key for key in server.keys(bucket) if "clean" not in key]
    assert {mark for key in keys for mark in marks_of(server.ok("GET", f"/{bucket}/{key}"))} == marks.kept()


def test_a_gateway_s_page_does_not_say_that_versioning_is_off(
    start: Start, server: Server, proxy: Proxy, config: dict[str, Any]
) -> None:
    def gateway(request: Request) -> Reply | None:
        return refusal(200, "InternalError") if request.target.endswith("versioning=") else proxy.forward(request)

    with proxy.behaving(gateway):
        node, _ = erase_some(start, server, config, keeps_versions=True)
        wait_erasure_blocked(node, "a lifecycle rule must expire them")


@pytest.mark.parametrize("keeps_ms", [0, 100])
def test_gone_waits_for_old_versions(
    start: Start, server: Server, proxy: Proxy, config: dict[str, Any], keeps_ms: int
) -> None:
    """The test plays the lifecycle rule, but at first spares one version with erased content."""
    def versions_now() -> dict[str, set[int]]:
        return {target: marks_of(server.ok("GET", target)) for target in versions_of(server, bucket_of(config))}

    def is_gone_after_expiry() -> bool:
        for target, is_latest in versions_of(server, bucket_of(config)).items():
            if not is_latest and target != spared:
                server.ok("DELETE", target)
        return is_gone(node)

    with proxy.behaving(proxy.page):
        node, marks = erase_some(start, server, config | {"archive.storage_keeps_ms": keeps_ms}, keeps_versions=True)
        wait_erasure_blocked(node, "a lifecycle rule must expire them")
        spared = max(target for target, found in versions_now().items() if found - marks.kept())
        count = proxy.requests["LIST"]
        wait_for("further scans", lambda: is_gone_after_expiry() or proxy.requests["LIST"] > count + 12, every=0.2)
        assert not is_gone(node)
        spared = ""
        wait_for("gone", is_gone_after_expiry, every=0.2)
    node.stop()
    assert set().union(*versions_now().values()) == marks.kept()
