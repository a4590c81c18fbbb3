"""Tests that the archive's error messages name the real cause when S3 or a provider of credentials refuses or is slow.

The archive is a node's continuous backup. All servers are mocks on loopback. `server` acts as S3 for a local folder,
and a test replaces its `behaviour` to change the replies. IMDS is EC2's instance metadata service.

QUICK makes a node upload every 50 ms. `fill_archive` appends events and waits until they are archived, and
`wait_archive_error` waits until the status has an error with the given text. The "bucket" in messages is S3's."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import cloud, s3
from support.archive import QUICK, fill_archive, objects, wait_archive_error, wait_archived
from support.folder_s3 import URL, Answer, FolderServer, refusal

SECRET_PATH = "/v2/credentials/5f0c3d1e-hush-4b7a-9c1d-2e3f4a5b6c7d"


@pytest.fixture
def server(tmp_path):
    with FolderServer(tmp_path / "shop") as made:
        yield made


@pytest.fixture
def list_with(start, server):
    """Returns a function that runs `archive list` with further `archive.*` settings, and returns its stderr."""

    def run(**settings):
        config = server.config() | {"archive.url": URL} | {f"archive.{key}": value for key, value in settings.items()}
        if "credentials_provider" in settings:
            del config["archive.credentials_file"]
        return start(config, wait=None).cli("archive", "list", check=False).stderr

    return run


# --- The storage ---


@pytest.mark.parametrize("answer, said", [
    (refusal(404, "NoSuchKey"), "404 NoSuchKey; archive.endpoint seems to contain the bucket"),
    (refusal(404, "NoSuchBucket"), "404 NoSuchBucket; create the bucket first\n"),
    (Answer(403, b"this network is blocked\n"), "403: this network is blocked; check the credentials"),
    (Answer(403, b"<html><title>Blocked by policy</title>"), "403: Blocked by policy; check the credentials"),
    (Answer(400, b"<html>\xff"), "400 without a reason\n"),
], ids=["NoSuchKey", "NoSuchBucket", "text", "page", "nothing"])
def test_a_refused_listing_names_its_cause(server, list_with, answer, said):
    server.behaviour = lambda _: answer
    assert said in list_with()


def test_a_refusal_by_a_host_that_is_named_after_the_bucket_blames_the_endpoint(server, list_with):
    """Without the permission to list all keys, such a host says AccessDenied for the key that it has understood."""
    server.behaviour = lambda _: refusal(403, "AccessDenied")
    endpoint = f"http://shop.localhost:{server.server_address[1]}"
    assert "seems to contain the bucket" in list_with(endpoint=endpoint, url="s3://shop/shop")
    assert "seems to contain the bucket" not in list_with(endpoint=endpoint, url="s3://sho/shop")


@pytest.mark.slow
def test_a_node_tells_a_missing_object_from_a_refused_one(start, server):
    """Ceph answers 403 for a missing object too. The node reads its objects back by itself, and must blame the
    credentials while the object exists, but report a loss once it is gone."""
    def as_ceph(asked):
        answer = server.answer(asked)
        return refusal(403, "AccessDenied") if answer.status == 404 else answer

    server.behaviour = as_ceph
    node = start(QUICK | server.config() | {"archive.url": URL, "bucket.count": 1})
    fill_archive(node, 1, 10)
    server.behaviour = lambda asked: refusal(403, "AccessDenied") if asked.kind == "GET" else server.answer(asked)
    wait_archive_error(node, "403 AccessDenied; check the credentials")

    def lose(asked):
        if asked.kind == "GET":
            (server.folder / asked.key).unlink(missing_ok=True)
        return as_ceph(asked)

    server.behaviour = lose
    wait_archive_error(node, "was missing")
    server.behaviour = as_ceph
    fill_archive(node, 1, 10)
    wait_archived(node)
    assert objects(server.folder)


# --- Providers of credentials ---


@pytest.mark.slow
@pytest.mark.parametrize("reply, said", [
    (s3.Reply(404, b"this pod has no role association\n"), "refuses: 404: this pod has no role association\n"),
    (s3.Reply(400, b'{"code": "InvalidIdInRequest", "message": "not found"}'), "400 InvalidIdInRequest: not found\n"),
    (s3.Reply(404, f"no route to {SECRET_PATH}".encode()), "refuses: 404\n"),
    (s3.Reply(200, b'{"AccessKeyId": "a", "SecretAccessKey": "hush'), "has sent no usable credentials: 200\n"),
], ids=["text", "ECS", "secret path", "torn credentials"])
def test_an_agent_s_reason_is_shown_without_secrets(list_with, reply, said):
    with cloud.Listener(lambda *_: reply) as agent:
        printed = list_with(credentials_provider="container", credentials_url=agent.url + SECRET_PATH)
    assert said in printed and "hush" not in printed


@pytest.mark.slow
def test_an_instance_without_a_role_is_named(list_with):
    replies = {"PUT": s3.Reply(200, b"session"), "GET": s3.Reply(404, b"")}
    with cloud.Listener(lambda asked, _: replies[asked.method]) as imds:
        assert "404; attach an IAM role" in list_with(credentials_provider="instance", credentials_url=imds.url)


@pytest.mark.slow
def test_a_silent_imds_blames_the_hop_limit(list_with):
    is_over = threading.Event()

    def stay_silent(*_):
        is_over.wait()

    with cloud.Listener(stay_silent) as imds:
        printed = list_with(credentials_provider="instance", credentials_url=imds.url, timeout_ms=100)
        is_over.set()
    assert "hop limit" in printed and "archive.timeout_ms" not in printed


# --- Deadlines ---


@pytest.mark.slow
def test_a_slow_server_has_as_long_as_the_setting_says(start, server, list_with):
    """The delays lie beyond the limits that hold with a small archive.timeout_ms."""
    storage, is_over = cloud.Storage(), threading.Event()

    def slowly(respond, seconds):
        return lambda *asked: is_over.wait(seconds) or respond(*asked)

    server.behaviour = slowly(server.answer, 38)
    node = start(server.config() | {"archive.url": URL, "archive.timeout_ms": 600_000, "bucket.count": 1}, wait=False)
    with cloud.Provider(storage, "token") as provider, s3.Proxy(storage) as quick, ThreadPoolExecutor() as pool:
        provider.respond = slowly(lambda asked, connection: provider.provide(
            asked._replace(headers={"Authorization": "token"}), connection), 12)
        by_role = pool.submit(list_with, timeout_ms=600_000, credentials_provider="container", url="s3://backups/shop",
                              credentials_url=provider.url + "/v2/credentials/task",
                              endpoint=f"http://127.0.0.1:{quick.port}")
        assert list_with(timeout_ms=600_000) == f"{URL} has no archive.\n"
        assert by_role.result() == "s3://backups/shop has no archive.\n"
    node.wait_ready()
    assert f"still waiting for the listing of {URL}" in node.log_text() and "process.killed" not in node.log_text()
    server.behaviour = server.answer
