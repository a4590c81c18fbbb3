"""A directory archive served as an S3 bucket on loopback, for tests that count, delay or disturb the requests of a
restore. It checks no signature, and takes little CPU: s3.py has the real servers."""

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
    """A request. `kind` is GET, PUT, DELETE or LIST, and `key` is a path below the archive's folder."""

    kind: str
    key: str
    query: dict[str, str]
    token: str
    body: bytes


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
    GET that it answered with an object."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, folder: Path) -> None:
        super().__init__(("127.0.0.1", 0), Connection)
        self.folder, self.credentials = folder, folder.with_name(folder.name + "-credentials")
        self.behaviour: Callable[[Asked], Answer | None] = self.answer
        self.downloads: list[tuple[str, int]] = []
        self.set_token("")
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def config(self) -> dict[str, Any]:
        """Returns a node's settings for this server, except for archive.url."""
        endpoint = f"http://127.0.0.1:{self.server_address[1]}"
        return {"archive.endpoint": endpoint, "archive.credentials_file": self.credentials}

    def set_token(self, token: str) -> None:
        """Replaces the credentials file, as an agent that renews them does."""
        new = self.credentials.with_suffix(".new")
        session = f"aws_session_token = {token}\n" if token else ""
        new.write_text(f"[default]\naws_access_key_id = a\naws_secret_access_key = b\n{session}", encoding="ascii")
        new.rename(self.credentials)

    def answer(self, asked: Asked) -> Answer:
        """Answers as a healthy storage does."""
        path = self.folder / asked.key
        if asked.kind == "LIST":
            return self.listing(asked.query) if "list-type" in asked.query else refusal(501, "NotImplemented")
        if asked.kind == "PUT":
            path.parent.mkdir(parents=True, exist_ok=True)
            path.with_suffix(".part").write_bytes(asked.body)
            path.with_suffix(".part").rename(path)
        elif asked.kind == "DELETE":
            path.unlink(missing_ok=True)
        try:
            return Answer(200, path.read_bytes() if asked.kind == "GET" else b"")
        except FileNotFoundError:
            return refusal(404, "NoSuchKey")

    def listing(self, query: dict[str, str]) -> Answer:
        """Lists one page of one folder."""
        prefix, after = query["prefix"], query.get("continuation-token", "")
        folder = self.folder / prefix.partition("/")[2]
        names = sorted(path.name for path in folder.glob("*") if path.name > after and not path.suffix)
        rows = [f"<IsTruncated>{str(len(names) > PAGE_KEYS).lower()}</IsTruncated>"]
        for name in names[:PAGE_KEYS]:
            with contextlib.suppress(FileNotFoundError):
                rows.append(row_of(prefix, folder / name))
        if len(names) > PAGE_KEYS:
            rows.append(f"<NextContinuationToken>{names[PAGE_KEYS - 1]}</NextContinuationToken>")
        return Answer(200, f"<ListBucketResult>{''.join(rows)}</ListBucketResult>".encode())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


def row_of(prefix: str, path: Path) -> str:
    """Returns the XML for one file or folder in a listing."""
    if path.is_dir():
        return f"<CommonPrefixes><Prefix>{prefix}{path.name}/</Prefix></CommonPrefixes>"
    info = path.stat()
    modified = time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(info.st_mtime))
    fields = f"<Key>{prefix}{path.name}</Key><LastModified>{modified}</LastModified><Size>{info.st_size}</Size>"
    return f"<Contents>{fields}</Contents>"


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
        path, _, query = target.partition("?")
        length = int(headers.get("content-length", 0))
        body = self.rfile.read(length)
        fields = dict(urllib.parse.parse_qsl(query, keep_blank_values=True))
        token = headers.get("x-amz-security-token", "")
        asked = Asked("LIST" if query else method, path.removeprefix("/bucket/shop/"), fields, token, body)
        return asked if len(body) == length else None
