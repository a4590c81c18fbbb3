"""A stand-in for an S3 server behind s3.Proxy, whose objects are files that a test can damage. It starts at once."""

import datetime
import threading
import urllib.parse
from http import HTTPStatus
from pathlib import Path
from typing import Any

from .s3 import ACCESS_KEY, SECRET_KEY, Reply, refusal


class FolderServer:
    """A request's path is that of a file below `root`. `cold` has the files whose storage class is GLACIER."""

    def __init__(self, root: Path) -> None:
        self.root, self.cold, self.lock = root, set[Path](), threading.Lock()
        self.credentials = root / "credentials"
        root.mkdir(parents=True, exist_ok=True)
        self.credentials.write_text(
            f"[default]\naws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {SECRET_KEY}\n", encoding="ascii"
        )

    def config(self, prefix: str, port: int) -> dict[str, Any]:
        """Returns a node's settings for the proxy at `port`. The node's objects are then in root/bucket/PREFIX."""
        return {
            "archive.url": f"s3://bucket/{prefix}",
            "archive.endpoint": f"http://127.0.0.1:{port}",
            "archive.credentials_file": self.credentials,
        }

    def path_of(self, target: str) -> Path:
        """Returns the file that a request's target names."""
        return self.root / urllib.parse.unquote(target.partition("?")[0]).lstrip("/")

    def send(self, method: str, target: str, body: bytes, _: dict[str, str]) -> Reply:
        """Answers a request that the proxy passes on. Tests that change files hold `lock`."""
        path, query = self.path_of(target), urllib.parse.parse_qs(target.partition("?")[2], keep_blank_values=True)
        with self.lock:
            if "list-type" in query:
                return Reply(HTTPStatus.OK, self.listing(path, query.get("prefix", [""])[0]).encode())
            if query:
                return Reply(HTTPStatus.OK, b"<VersioningConfiguration/>")
            if method == "PUT":
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(body)
            elif method == "DELETE":
                path.unlink(missing_ok=True)
            elif not path.exists():
                return refusal(HTTPStatus.NOT_FOUND, "NoSuchKey")
            elif path in self.cold:
                return refusal(HTTPStatus.FORBIDDEN, "InvalidObjectState")
            return Reply(HTTPStatus.OK, path.read_bytes() if method == "GET" else b"")

    def listing(self, bucket: Path, prefix: str) -> str:
        """Lists one folder, in one page."""
        items = []
        for path in sorted((bucket / prefix).glob("*")):
            if path.is_dir():
                items.append(f"<CommonPrefixes><Prefix>{prefix}{path.name}/</Prefix></CommonPrefixes>")
                continue
            info = path.stat()
            modified = datetime.datetime.fromtimestamp(info.st_mtime, datetime.UTC)
            items.append(
                f"<Contents><Key>{prefix}{path.name}</Key><Size>{info.st_size}</Size>"
                f"<LastModified>{modified:%Y-%m-%dT%H:%M:%S}.000Z</LastModified>"
                f"<StorageClass>{'GLACIER' if path in self.cold else 'STANDARD'}</StorageClass></Contents>"
            )
        return f"<ListBucketResult><IsTruncated>false</IsTruncated>{''.join(items)}</ListBucketResult>"
