"""A directory archive served as an S3 bucket on loopback, for tests that damage its objects, or count, delay or disturb
requests. It starts at once, checks no signature, and takes little CPU. s3.py has the real servers, and a proxy that can
stand before this one too."""

import contextlib
import socketserver
import threading
import time
import urllib.parse
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple, Self

URL = "s3://bucket/shop"
PAGE_KEYS = 1000


class Asked(NamedTuple):
    """A request. `kind` is GET, PUT, DELETE or LIST, and `key` is a path below the archive's folder.
    `archive` is the first part of the path in the bucket, such as the last word of URL."""

    kind: str
    archive: str
    key: str
    query: dict[str, str]
    token: str
    body: bytes


def asked_of(method: str, target: str, body: bytes, token: str = "") -> Asked:
    """Parses a request's target."""
    path, _, query = target.partition("?")
    fields = dict(urllib.parse.parse_qsl(query, keep_blank_values=True))
    in_bucket = fields.get("prefix", "") if query else urllib.parse.unquote(path).removeprefix("/bucket").lstrip("/")
    archive, _, key = in_bucket.partition("/")
    return Asked("LIST" if query else method, archive, key, fields, token, body)


class Answer(NamedTuple):
    """A reply. If `sent` is given, the connection breaks after so many bytes of the body."""

    status: int
    body: bytes = b""
    sent: int | None = None


def refusal(status: int, code: str) -> Answer:
    """Returns an error in the form of S3."""
    return Answer(status, f"<Error><Code>{code}</Code></Error>".encode())


class FolderServer(socketserver.ThreadingTCPServer):
    """`behaviour` answers each request, and None breaks the connection. `downloads` has the key and the bytes of each
    GET that it answered with an object. `cold` has the files whose storage class is GLACIER, and `settings` is the
    answer to a question about the bucket itself."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, folder: Path) -> None:
        super().__init__(("127.0.0.1", 0), Connection)
        self.folder, self.credentials = folder, folder.with_name(folder.name + "-credentials")
        self.behaviour: Callable[[Asked], Answer | None] = self.answer
        self.downloads: list[tuple[str, int]] = []
        self.cold: set[Path] = set()
        self.settings = refusal(501, "NotImplemented")
        self.set_token("")
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def config(self, port: int | None = None) -> dict[str, Any]:
        """Returns a node's settings for this server, or for a proxy at `port`, except for archive.url."""
        endpoint = f"http://127.0.0.1:{port or self.server_address[1]}"
        return {"archive.endpoint": endpoint, "archive.credentials_file": self.credentials}

    def set_token(self, token: str) -> None:
        """Replaces the credentials file, as an agent that renews them does."""
        new = self.credentials.with_suffix(".new")
        session = f"aws_session_token = {token}\n" if token else ""
        new.write_text(f"[default]\naws_access_key_id = a\naws_secret_access_key = b\n{session}", encoding="ascii")
        new.rename(self.credentials)

    def path_of(self, asked: Asked) -> Path:
        """Returns the file or folder that a request names. Another archive than that of URL has a folder beside it."""
        beside = self.folder.with_name(f"{self.folder.name}-{asked.archive}")
        return (self.folder if asked.archive == Path(URL).name else beside) / asked.key

    def send(self, method: str, target: str, body: bytes, _: dict[str, str]) -> Answer:
        """Answers a request that s3.Proxy passes on."""
        return self.answer(asked_of(method, target, body))

    def answer(self, asked: Asked) -> Answer:
        """Answers as a healthy storage does."""
        path = self.path_of(asked)
        if asked.kind == "LIST":
            return self.listing(path, asked.query) if "list-type" in asked.query else self.settings
        if asked.kind == "PUT":
            path.parent.mkdir(parents=True, exist_ok=True)
            path.with_suffix(".part").write_bytes(asked.body)
            path.with_suffix(".part").rename(path)
        elif asked.kind == "DELETE":
            path.unlink(missing_ok=True)
        elif path in self.cold and path.exists():
            return refusal(403, "InvalidObjectState")
        try:
            return Answer(200, path.read_bytes() if asked.kind == "GET" else b"")
        except FileNotFoundError:
            return refusal(404, "NoSuchKey")

    def listing(self, folder: Path, query: dict[str, str]) -> Answer:
        """Lists one page of one folder."""
        prefix, after = query["prefix"], query.get("continuation-token", "")
        names = sorted(path.name for path in folder.glob("*") if path.name > after and not path.suffix)
        rows = [f"<IsTruncated>{str(len(names) > PAGE_KEYS).lower()}</IsTruncated>"]
        for name in names[:PAGE_KEYS]:
            with contextlib.suppress(FileNotFoundError):
                rows.append(row_of(prefix, folder / name, folder / name in self.cold))
        if len(names) > PAGE_KEYS:
            rows.append(f"<NextContinuationToken>{names[PAGE_KEYS - 1]}</NextContinuationToken>")
        return Answer(200, f"<ListBucketResult>{''.join(rows)}</ListBucketResult>".encode())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


def row_of(prefix: str, path: Path, is_cold: bool) -> str:
    """Returns the XML for one file or folder in a listing."""
    if path.is_dir():
        return f"<CommonPrefixes><Prefix>{prefix}{path.name}/</Prefix></CommonPrefixes>"
    info = path.stat()
    modified = time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(info.st_mtime))
    fields = f"<Key>{prefix}{path.name}</Key><LastModified>{modified}</LastModified><Size>{info.st_size}</Size>"
    return f"<Contents>{fields}<StorageClass>{'GLACIER' if is_cold else 'STANDARD'}</StorageClass></Contents>"


class Connection(socketserver.StreamRequestHandler):
    """Serves one connection, with just as much of HTTP as libcurl needs."""

    server: FolderServer
    disable_nagle_algorithm = True

    def handle(self) -> None:
        """The client may be killed at any time."""
        with contextlib.suppress(OSError):
            while (asked := self.read_request()) and (answer := self.server.behaviour(asked)):
                body = answer.body[: answer.sent]
                if asked.kind == "GET" and answer.status == 200:
                    self.server.downloads.append((asked.key, len(body)))
                self.wfile.write(b"HTTP/1.1 %d -\r\nContent-Length: %d\r\n\r\n" % (answer.status, len(answer.body)))
                self.wfile.write(body)
                if answer.sent is not None:
                    return

    def read_request(self) -> Asked | None:
        """Returns the next request, or None if the connection has ended."""
        lines = []
        while line := self.rfile.readline().decode().strip():
            lines.append(line)
        if not lines:
            return None
        method, target, _ = lines[0].split()
        headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines[1:])}
        length = int(headers.get("content-length", 0))
        body = self.rfile.read(length)
        token = headers.get("x-amz-security-token", "")
        return asked_of(method, target, body, token) if len(body) == length else None
