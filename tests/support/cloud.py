"""Fakes the parts of AWS that the archive talks to, all on loopback:

- Storage is an S3 bucket in memory. It refuses a request unless botocore, AWS's own library, computes the same
  signature. Only botocore's signer is used, with explicit credentials.
- Provider issues temporary credentials for that storage, by the three protocols that AWS has for roles.
- ForwardProxy is an HTTP proxy with a login."""

import contextlib
import hashlib
import http.client
import http.server
import json
import re
import select
import socket
import threading
import time
import urllib.parse
from base64 import b64decode, b64encode
from collections.abc import Callable
from typing import Self

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from .s3 import ACCESS_KEY, SECRET_KEY, Reply, Request, refusal

ROLE_ARN = "arn:aws:iam::123456789012:role/a+b"
ROLES = "/latest/meta-data/iam/security-credentials/"
PAGE_KEYS = 3


def tag(name: str, *content: object) -> str:
    """Returns an XML element."""
    return f"<{name}>{''.join(map(str, content))}</{name}>"


def stamp(seconds: float) -> str:
    """Formats a time as AWS does."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def query_of(request: Request) -> dict[str, str]:
    """Returns the request's decoded query."""
    return dict(urllib.parse.parse_qsl(request.target.partition("?")[2], keep_blank_values=True))


def authorization(request: Request, credentials: Credentials, region: str) -> str:
    """Returns the Authorization header that botocore would send. botocore encodes the query and hashes the body
    itself."""
    signer, headers = S3SigV4Auth(credentials, "s3", region), request.described_by
    url = f"http://{headers['host']}{request.target.partition('?')[0]}"
    again = AWSRequest(request.method, url, headers, request.body, query_of(request))
    again.context["timestamp"] = headers["x-amz-date"]
    signer._modify_request_before_signing(again)  # noqa: SLF001 - add_auth would take the time from the clock
    signature = signer.signature(signer.string_to_sign(again, signer.canonical_request(again)), again)
    names = signer.signed_headers(signer.headers_to_sign(again))
    return f"AWS4-HMAC-SHA256 Credential={signer.scope(again)}, SignedHeaders={names}, Signature={signature}"


class Storage:
    """One bucket with short pages, to be put behind an s3.Proxy."""

    def __init__(self, region: str = "us-east-1") -> None:
        self.region = region
        self.credentials = {ACCESS_KEY: Credentials(ACCESS_KEY, SECRET_KEY)}
        self.expired: set[str] = set()
        self.objects: dict[str, tuple[bytes, float]] = {}
        self.requests: list[Request] = []
        self.wrongly_signed: list[Request] = []

    def send(self, method: str, target: str, body: bytes, headers: dict[str, str]) -> Reply:
        """Checks the request's signature, and answers it. The proxy calls this as it would call a real s3.Server."""
        request = Request(method, target, body, headers)
        self.requests.append(request)
        key_id = re.findall("Credential=([^/]*)", headers["Authorization"])[0]
        if headers["Authorization"] != authorization(request, self.credentials[key_id], self.region):
            self.wrongly_signed.append(request)
            return refusal(403, "SignatureDoesNotMatch")
        if key_id in self.expired:
            return refusal(400, "ExpiredToken")
        is_virtual_hosted = ".localhost" in request.described_by["host"]
        key = "/".join(target.partition("?")[0].split("/")[1 if is_virtual_hosted else 2 :])
        return self.serve(request, key) if key else self.describe(query_of(request))

    def serve(self, request: Request, key: str) -> Reply:
        """Answers a request about an object."""
        if request.method == "PUT":
            md5 = hashlib.md5(request.body, usedforsecurity=False).digest()
            assert b64decode(request.described_by["content-md5"]) == md5
            self.objects[key] = request.body, time.time()
        elif request.method == "DELETE":
            self.objects.pop(key, None)
        elif found := self.objects.get(key):
            return Reply(200, found[0])
        else:
            return refusal(404, "NoSuchKey")
        return Reply(200, b"")

    def describe(self, query: dict[str, str]) -> Reply:
        """Answers a request about the bucket, which has no old versions. A listing's token has characters that need
        encoding."""
        if "versioning" in query:
            return Reply(200, tag("VersioningConfiguration").encode())
        if "versions" in query:
            return Reply(200, tag("ListVersionsResult").encode())
        prefix, after, rows = query["prefix"], b64decode(query.get("continuation-token", "")[4:]).decode(), {}
        for key, (body, seconds) in sorted(self.objects.copy().items()):
            head, slash, _ = key.removeprefix(prefix).partition("/")
            if key.startswith(prefix) and (name := prefix + head + slash) > after:
                fields = tag("Key", key), tag("Size", len(body)), tag("LastModified", stamp(seconds))
                rows[name] = tag("CommonPrefixes", tag("Prefix", name)) if slash else tag("Contents", *fields)
        page = list(rows)[:PAGE_KEYS]
        parts = [rows[name] for name in page]
        if len(page) < len(rows):
            token = "+/ ~" + b64encode(page[-1].encode()).decode()
            parts += tag("IsTruncated", "true"), tag("NextContinuationToken", token)
        return Reply(200, tag("ListBucketResult", *parts).encode())


class Handler(http.server.BaseHTTPRequestHandler):
    """One request to a Listener."""

    def answer(self) -> None:
        """Answers a request of any method."""
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = Request(self.command, self.path, body, dict(self.headers))
        with contextlib.suppress(OSError):
            if reply := self.server.respond(request, self.connection):  # type: ignore[attr-defined]
                self.send_response(reply.status)
                self.send_header("Content-Length", str(len(reply.body)))
                self.end_headers()
                self.wfile.write(reply.body)

    do_GET = do_PUT = do_POST = do_DELETE = do_CONNECT = answer  # noqa: N815

    def log_message(self, *_: object) -> None:
        """Nothing is printed."""


class Listener(http.server.ThreadingHTTPServer):
    """`respond` answers each request, or uses its connection and returns None."""

    def __init__(self, respond: Callable[[Request, socket.socket], Reply | None]) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.respond, self.port = respond, self.server_address[1]
        self.url = f"http://127.0.0.1:{self.port}"
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class Provider(Listener):
    """Plays STS, a container's agent and IMDS. A client that shows `token` gets new credentials for the storage."""

    def __init__(self, storage: Storage, token: str) -> None:
        self.storage, self.token = storage, token
        self.lasts_s, self.is_down = 3600, False
        self.issued: list[Credentials] = []
        super().__init__(self.provide)

    def expire(self) -> None:
        """Lets the storage refuse all credentials issued so far, whatever expiry they were issued with."""
        self.storage.expired |= {credentials.access_key for credentials in self.issued}

    def provide(self, request: Request, _: socket.socket) -> Reply:
        """Answers one request. A refusal quotes the token, so tests can check that a node doesn't log it."""
        asked, headers = (request.method, request.target), request.headers
        form = dict(urllib.parse.parse_qsl(request.body.decode()))
        shown = form.pop("WebIdentityToken", headers.get("Authorization", headers.get("x-aws-ec2-metadata-token")))
        if self.is_down:
            return Reply(503, b"")
        if asked == ("PUT", "/latest/api/token") and "x-aws-ec2-metadata-token-ttl-seconds" in headers:
            return Reply(200, self.token.encode())
        if shown != self.token:
            error = tag("Error", tag("Code", "InvalidIdentityToken"), tag("Message", f"{shown} is wrong"))
            return Reply(400, tag("ErrorResponse", error).encode())
        if asked == ("GET", ROLES):
            return Reply(200, b"shop")
        if asked in {("GET", f"{ROLES}shop"), ("GET", "/v2/credentials/task")}:
            return Reply(200, json.dumps(self.issue("Token")).encode())
        action = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleSessionName": "sierradb"}
        assert asked == ("POST", "/") and form == action | {"RoleArn": ROLE_ARN}
        fields = tag("Credentials", *(tag(*field) for field in self.issue("SessionToken").items()))
        result = tag("AssumeRoleWithWebIdentityResult", fields)
        return Reply(200, tag("AssumeRoleWithWebIdentityResponse", result).encode())

    def issue(self, token_name: str) -> dict[str, str]:
        """Returns new credentials, whose session token is over 9,000 characters long."""
        number = len(self.issued)
        new = Credentials(f"ROLE{number}", f"hush-secret/{number}", f"hush-session+{number}" + "=" * 9000)
        self.storage.credentials[new.access_key] = new
        self.issued.append(new)
        ends = {"Expiration": stamp(time.time() + self.lasts_s)}
        return {"AccessKeyId": new.access_key, "SecretAccessKey": new.secret_key, token_name: new.token} | ends


class ForwardProxy(Listener):
    """The proxy resolves no name: whatever the host, it connects to that port on loopback, if it is one of `ports`."""

    def __init__(self, login: str, ports: set[int]) -> None:
        self.login, self.ports = f"Basic {b64encode(login.encode()).decode()}", ports
        self.asked: set[str] = set()
        super().__init__(self.relay)

    def relay(self, request: Request, connection: socket.socket) -> Reply | None:
        """Forwards a request, or runs a tunnel for CONNECT."""
        is_tunnel = request.method == "CONNECT"
        url = urllib.parse.urlsplit(f"//{request.target}" if is_tunnel else request.target)
        if request.headers.get("Proxy-Authorization") != self.login or url.port not in self.ports:
            return Reply(407, b"")
        self.asked.add(url.netloc)
        if is_tunnel:
            with socket.create_connection(("127.0.0.1", url.port)) as server:
                connection.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
                while data := (source := select.select([connection, server], [], [])[0][0]).recv(1 << 16):
                    (server if source is connection else connection).sendall(data)
            return None
        headers = {name: value for name, value in request.headers.items() if not name.startswith("Proxy-")}
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", url.port)) as client:
            client.putrequest(request.method, request.target.partition(url.netloc)[2], True, True)  # noqa: FBT003
            for header in headers.items():
                client.putheader(*header)
            client.endheaders(request.body)
            response = client.getresponse()
            return Reply(response.status, response.read())
