"""Tests how the archive (the continuous backup to S3) gets and renews credentials, uses a proxy, and meets deadlines.

All servers are mocks on loopback. `storage` is an S3 that checks each signature, and `server` is its HTTP front.
`provider` issues temporary credentials as STS, a container's agent or EC2's metadata service would, and lists them in
`issued`. Secrets contain "hush", so that a test can check that no output shows them.

`provider.expire()` makes the storage refuse all credentials issued so far, and `provider.token` is the identity that
the provider demands. QUICK makes a node upload every 50 ms, by its process `archived`. `fill_archive` appends events
and waits until they are archived."""

import contextlib
import subprocess
import threading
from pathlib import Path

import pytest
from support import cloud, s3
from support.archive import QUICK, fill_archive, state_of, wait_archive_error, wait_archived
from support.certificate import Certificate
from support.node import wait_for
from support.ordered import append, order_events

pytestmark = pytest.mark.slow
URL = "s3://backups/shop"


@pytest.fixture
def storage():
    made = cloud.Storage()
    yield made
    assert not made.wrongly_signed


@pytest.fixture
def server(storage):
    with s3.Proxy(storage) as made:
        yield made


@pytest.fixture
def provider(storage):
    with cloud.Provider(storage, "hush-identity-of-the-first-hour") as made:
        yield made


@pytest.fixture
def config(server):
    return QUICK | {"archive.url": URL, "archive.endpoint": f"http://127.0.0.1:{server.port}", "bucket.count": 2}


def mount(tmp_path, token):
    """Publishes a token as Kubernetes does, by replacing its whole directory. Returns the token's path."""
    (tmp_path / token).mkdir()
    (tmp_path / token / "token").write_text(token + "\n")
    (tmp_path / "next").symlink_to(token)
    (tmp_path / "next").rename(tmp_path / "mounted")
    return tmp_path / "mounted" / "token"


def start_with_role(start, config, provider, kind, tmp_path, **options):
    """Returns a node that uses this kind of provider, and a function that runs commands in the same environment."""
    path = mount(tmp_path, provider.token)
    variables = {
        "web_identity": [f"AWS_ROLE_ARN={cloud.ROLE_ARN}", f"AWS_WEB_IDENTITY_TOKEN_FILE={path}"],
        "container": [
            f"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE={path}",
            "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/v2/credentials/task",
        ],
        "instance": [],
    }[kind]
    role = {"archive.credentials_provider": kind, "archive.credentials_url": provider.url + "/"}
    node = start(config | role, prefix=["env", *variables], **options)

    def run(*words):
        command = ["env", *variables, node.binary, *map(str, words)]
        done = subprocess.run(command, env=node.environment(), capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    return node, run


def append_some(node):
    with node.client() as client:
        append(client, order_events(10))


def write_credentials(path, credentials):
    names = "access_key_id", "secret_access_key", "session_token"
    lines = zip(names, credentials.get_frozen_credentials(), strict=False)
    path.with_suffix(".new").write_text("".join(f"aws_{name}={value or ''}\n" for name, value in lines))
    return path.with_suffix(".new").rename(path)


@pytest.mark.parametrize("kind", ["web_identity", "container", "instance"])
def test_a_role_is_renewed_at_once_when_it_has_expired(start, config, server, provider, kind, tmp_path):
    node, run = start_with_role(start, config, provider, kind, tmp_path)
    fill_archive(node, 1, 10)
    count = len(provider.issued)
    fill_archive(node, 1, 10)
    provider.token = "hush-identity-of-the-second-hour"
    mount(tmp_path, provider.token)
    provider.expire()
    fill_archive(node, 1, 10)
    assert len(provider.issued) == count + 1 and "archive.failed" not in node.log_text()
    node.stop()
    once = threading.Lock()

    def expire_at_a_download(request):
        if request.kind == "GET" and once.acquire(blocking=False):
            provider.expire()
        return server.forward(request)

    with server.behaving(expire_at_a_download):
        assert "All is well" in run("verify", URL)
    # The node renewed once. `verify` got credentials of its own, and renewed them once.
    assert len(provider.issued) == count + 3


def test_old_credentials_serve_while_the_provider_fails(start, config, storage, provider, tmp_path):
    provider.lasts_s = 4
    node, run = start_with_role(start, config, provider, "web_identity", tmp_path)
    fill_archive(node, 1, 10)
    token = provider.token

    def is_warned():
        """The warning is shown only until the credentials expire, so a slow machine may need another try."""
        provider.token, count = token, len(provider.issued)
        wait_for("a renewal without a refusal", lambda: append_some(node) or len(provider.issued) > count, every=0.2)
        provider.token = "hush-identity-that-the-node-lacks"
        with contextlib.suppress(TimeoutError):
            return wait_for("a warning", lambda: append_some(node) or "expire soon" in str(state_of(node)), 6, 0.2)

    wait_for("a warning", is_warned)
    count = len(storage.objects)
    wait_for("an upload", lambda: append_some(node) or len(storage.objects) > count, every=0.2)
    provider.expire()
    append_some(node)
    wait_archive_error(node, f"refuses the credentials, and the credentials provider {provider.url} refuses: "
                             "400 InvalidIdent")
    said = run("verify", URL)
    assert "InvalidIdentityToken" in said
    assert "hush" not in said + run("status", "-d", node.dir) + run("config", "show") + node.log_text()
    mount(tmp_path, provider.token)
    wait_archived(node)


def test_a_node_waits_for_its_provider(start, config, storage, provider, tmp_path):
    provider.is_down = True
    node, _ = start_with_role(start, config, provider, "instance", tmp_path, wait=False)
    wait_for("the log", lambda: f"{provider.url} refuses: 503" in node.log_text())
    assert not storage.requests
    provider.is_down = False
    node.wait_ready()
    fill_archive(node, 1, 10)


def test_a_command_reads_a_replaced_file(start, config, storage, server, provider, tmp_path):
    provider.issue("Token")
    path = write_credentials(tmp_path / "credentials", provider.issued[0])
    node = start(config | {"archive.credentials_file": path})
    fill_archive(node, 2, 10)
    node.stop()
    once = threading.Lock()

    def replace_at_a_download(request):
        if request.kind == "GET" and once.acquire(blocking=False):
            write_credentials(path, storage.credentials[s3.ACCESS_KEY])
            provider.expire()
        return server.forward(request)

    with server.behaving(replace_at_a_download):
        node.cli("restore", URL, "-d", str(tmp_path / "restored"))


@pytest.mark.parametrize("kind", ["web_identity", "container", "instance"])
def test_only_sts_and_the_storage_are_behind_the_proxy(start, config, storage, provider, kind, tmp_path):
    certificate = Certificate(tmp_path / "tls")
    with (
        s3.Proxy(storage, (str(certificate.cert), str(certificate.key))) as server,
        cloud.ForwardProxy("me:hush-proxy", {server.port, provider.port}) as proxy,
    ):
        config["archive.endpoint"] = f"https://localhost:{server.port}"
        config["archive.ca_file"] = certificate.cert
        config["archive.proxy"] = f"http://me:hush-proxy@127.0.0.1:{proxy.port}"
        node, run = start_with_role(start, config, provider, kind, tmp_path)
        fill_archive(node, 1, 10)
        behind = {f"127.0.0.1:{provider.port}"} if kind == "web_identity" else set()
        assert proxy.asked == behind | {f"localhost:{server.port}"}
        for name, pid in node.children().items():
            assert name == "archived" or b"AWS_" not in Path(f"/proc/{pid}/environ").read_bytes()
        proxy.login = "another"
        said = run("archive", "list")
        assert "407" in said and "hush" not in said + run("config", "show")


def test_a_reply_that_crawls_misses_its_deadline(start, config, storage, tmp_path):
    is_over = threading.Event()

    def crawl(_, connection):
        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n")
        while not is_over.wait(0.05):
            connection.sendall(b" ")

    def redirect(_, connection):
        connection.sendall(b"HTTP/1.1 301 Moved\r\nx-amz-bucket-region: eu-west-3\r\nContent-Length: 0\r\n\r\n")

    with cloud.Listener(crawl) as server:
        config["archive.credentials_file"] = write_credentials(tmp_path / "file", storage.credentials[s3.ACCESS_KEY])
        node = start(config | {"archive.endpoint": server.url, "archive.timeout_ms": 200}, wait=False)
        wait_for("the log", lambda: "missed its deadline; see archive.timeout_ms" in node.log_text())
        server.respond = redirect
        is_over.set()
        assert "archive.region; the bucket is in eu-west-3" in node.cli("archive", "list", check=False).stderr
