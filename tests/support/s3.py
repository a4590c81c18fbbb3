"""Real S3 servers for the tests of the archive. Server starts MinIO or SeaweedFS on loopback, and is also a client that
signs its own requests. Proxy stands between a node and a server: it counts the requests, refuses those with unsigned
headers as AWS would, and lets a test replace its `behaviour` to inject errors, hangs and lost replies."""

import contextlib
import datetime
import hashlib
import hmac
import html
import http.client
import http.server
import os
import re
import shutil
import ssl
import subprocess
import threading
import urllib.parse
from base64 import b64encode
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple, Self

from .node import ROOT, wait_for
from .timing import DEADLINE_S

ACCESS_KEY, SECRET_KEY = "tests", "secret-of-the-tests"
PROGRAMS = {"minio": "minio", "seaweedfs": "weed"}
UNSIGNED = {"authorization", "content-length", "user-agent"}
WEED_PORTS = "master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port.grpc"


def program_of(kind: str) -> str | None:
    """Returns the server's program, or None. `tests/install --s3` puts both beside the builds."""
    return shutil.which(PROGRAMS[kind], path=f"{os.environ['PATH']}:{ROOT}/build/s3/bin")


def signed(method: str, host: str, target: str, body: bytes) -> dict[str, str]:
    """Returns the headers for a request whose target is encoded already."""
    now = datetime.datetime.now(datetime.UTC).strftime("%Y%m%dT%H%M%SZ")
    md5 = b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()
    headers = {"content-md5": md5, "host": host, "x-amz-content-sha256": hashlib.sha256(body).hexdigest()}
    headers["x-amz-date"] = now
    return headers | {"authorization": authorization(method, target, headers)}


def authorization(method: str, target: str, headers: dict[str, str]) -> str:
    """Returns the header with AWS's signature version 4 over all these headers, which must be sorted."""
    path, _, query = target.partition("?")
    now = headers["x-amz-date"]
    names, scope = ";".join(headers), f"{now[:8]}/us-east-1/s3/aws4_request"
    lines = [method, path, "&".join(sorted(query.split("&"))), *(f"{name}:{value}" for name, value in headers.items())]
    request = "\n".join([*lines, "", names, headers["x-amz-content-sha256"]])
    key = f"AWS4{SECRET_KEY}".encode()
    for part in *scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}":
        key = hmac.digest(key, part.encode(), "sha256")
    return f"AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/{scope}, SignedHeaders={names}, Signature={key.hex()}"


class Reply(NamedTuple):
    status: int
    body: bytes


def refusal(status: int, code: str) -> Reply:
    """Returns an error in the form of S3."""
    return Reply(status, f"<Error><Code>{code}</Code><Message>said by the proxy</Message></Error>".encode())


class Server:
    """A running server, where `kind` is a key of PROGRAMS. The server makes no connection to any other address."""

    def __init__(self, kind: str, folder: Path, next_port: Callable[[], int]) -> None:
        self.kind, self.port = kind, next_port()
        self.buckets = 0
        (folder / "data").mkdir(parents=True)
        self.credentials = folder / "credentials"
        self.credentials.write_text(
            f"[default]\naws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {SECRET_KEY}\n", encoding="ascii"
        )
        if kind == "minio":
            words = ["server", "--quiet", "--address", f"127.0.0.1:{self.port}", "data"]
            variables = {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY}
            variables |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
        else:
            words = ["server", "-s3", "-dir=data", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", f"-s3.port={self.port}"]
            words += ["-s3.port.iceberg=0", "-volume.max=500", "-master.volumeSizeLimitMB=1024"]
            words += ["-master.telemetry=false", *(f"-{name}={next_port()}" for name in WEED_PORTS.split())]
            variables = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
        with (folder / "log").open("wb") as log:
            self.process = subprocess.Popen(
                [str(program_of(kind)), *words],
                cwd=folder,
                env=variables | {"HOME": str(folder), "PATH": os.environ["PATH"]},
                stdout=log,
                stderr=log,
            )
        wait_for(f"{kind} stores an object", self.is_ready, every=0.2)

    def is_ready(self) -> bool:
        """SeaweedFS answers before it has a volume."""
        assert self.process.poll() is None, f"{self.kind} has ended"
        with contextlib.suppress(OSError):
            self.ask("PUT", "/first")
            return self.ask("PUT", "/first/object", b"x" * 10000).status == http.client.OK
        return False

    def send(self, method: str, target: str, body: bytes, headers: dict[str, str]) -> Reply:
        """Sends a request with exactly these headers."""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=DEADLINE_S)) as connection:
            connection.request(method, target, body, headers)
            response = connection.getresponse()
            return Reply(response.status, response.read())

    def ask(self, method: str, target: str, body: bytes = b"") -> Reply:
        """Signs a request, and sends it."""
        return self.send(method, target, body, signed(method, f"127.0.0.1:{self.port}", target, body))

    def ok(self, method: str, target: str, body: bytes = b"") -> bytes:
        """Signs and sends a request that must succeed, and returns the reply's body."""
        reply = self.ask(method, target, body)
        assert reply.status < http.client.MULTIPLE_CHOICES, reply
        return reply.body

    def make_bucket(self) -> str:
        """Creates a bucket, and returns its name."""
        self.buckets += 1
        self.ok("PUT", f"/backups-{self.buckets}")
        return f"backups-{self.buckets}"

    def keys(self, bucket: str) -> list[str]:
        """Returns the keys of all objects in the bucket."""
        found: list[str] = []
        while True:
            after = f"&start-after={urllib.parse.quote(found[-1], safe='')}" if found else ""
            page = self.ok("GET", f"/{bucket}?list-type=2{after}").decode()
            found += map(html.unescape, re.findall("<Key>(.*?)</Key>", page))
            if "<IsTruncated>true" not in page:
                return found

    def config(self, bucket: str, port: int | None = None) -> dict[str, Any]:
        """Returns a node's settings for archiving into this bucket, through the proxy at `port` if that is given."""
        return {
            "archive.url": f"s3://{bucket}/shop/production",
            "archive.endpoint": f"http://127.0.0.1:{port or self.port}",
            "archive.credentials_file": self.credentials,
        }

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()


class Request(NamedTuple):
    """A request as the proxy got it."""

    method: str
    target: str
    body: bytes
    headers: dict[str, str]

    @property
    def kind(self) -> str:
        """Returns the kind by which S3 bills the request."""
        return "LIST" if "?" in self.target else self.method

    @property
    def described_by(self) -> dict[str, str]:
        """Returns the headers that the signature must cover, sorted."""
        headers = {name.lower(): value for name, value in self.headers.items()}
        return {name: headers[name] for name in sorted(headers.keys() - UNSIGNED)}

    @property
    def unsigned(self) -> set[str]:
        """Returns the headers that the signature fails to cover. AWS and Ceph refuse such a request, but MinIO
        doesn't."""
        names = re.search("SignedHeaders=([^,]*)", self.headers.get("Authorization", ""))
        return self.described_by.keys() - set(names[1].split(";") if names else [])


Behaviour = Callable[[Request], Reply | None]


class Proxy:
    """`behaviour` answers each fully signed request, or returns None to break the connection. With `certificate`, the
    paths of a certificate and its key, the proxy speaks TLS."""

    def __init__(self, server: Server, certificate: tuple[str, str] | None = None) -> None:
        self.server, self.behaviour = server, self.forward
        self.requests, self.sent_bytes = Counter[str](), 0
        self.is_released = threading.Event()
        self.listener = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.listener.proxy = self  # type: ignore[attr-defined]
        self.port = self.listener.server_address[1]
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*certificate)
            self.listener.socket = context.wrap_socket(self.listener.socket, server_side=True)
        threading.Thread(target=self.listener.serve_forever, args=(0.05,), daemon=True).start()

    def forward(self, request: Request) -> Reply | None:
        """Passes the request on with its own signature."""
        return self.server.send(*request)

    def hang(self, _: Request) -> None:
        """Holds the request until the block of `behaving` ends, and then breaks the connection."""
        self.is_released.wait()

    def lose_reply(self, request: Request) -> None:
        """Lets the request take effect, and then breaks the connection."""
        self.forward(request)

    def page(self, request: Request) -> Reply | None:
        """Forwards requests, but limits listings to three keys a page."""
        if "list-type" not in request.target and not request.target.endswith("versions="):
            return self.forward(request)
        return self.server.ask("GET", request.target + "&max-keys=3")

    @contextlib.contextmanager
    def behaving(self, behaviour: Behaviour) -> Iterator[None]:
        """Uses this behaviour during the block, and forwards again afterwards."""
        self.is_released.clear()
        self.behaviour = behaviour  # type: ignore[assignment]
        try:
            yield
        finally:
            self.behaviour = self.forward
            self.is_released.set()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.listener.shutdown()
        self.listener.server_close()


class Handler(http.server.BaseHTTPRequestHandler):
    """One connection of the proxy."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        """A node may be killed at any time."""
        with contextlib.suppress(OSError, http.client.HTTPException):
            super().handle()

    def answer(self) -> None:
        """Answers a request of any method."""
        proxy: Proxy = self.server.proxy  # type: ignore[attr-defined]
        length = int(self.headers.get("Content-Length", 0))
        request = Request(self.command, self.path, self.rfile.read(length), dict(self.headers))
        proxy.requests[request.kind] += 1
        proxy.sent_bytes += length
        if len(request.body) < length:
            reply = None
        else:
            reply = refusal(http.client.FORBIDDEN, "AccessDenied") if request.unsigned else proxy.behaviour(request)
        if reply is None:
            self.close_connection = True
            return
        self.send_response(reply.status)
        self.send_header("Content-Length", str(len(reply.body)))
        self.end_headers()
        self.wfile.write(reply.body)

    do_GET = do_PUT = do_DELETE = answer  # noqa: N815

    def log_message(self, *_: object) -> None:
        """Nothing is printed."""
