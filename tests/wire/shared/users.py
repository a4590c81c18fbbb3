"""Starts nodes with a users file (network.users_file), and changes that file while they run."""

import hashlib
from collections.abc import Callable
from pathlib import Path

from support.node import Node, wait_for
from support.resp import Client

PASSWORD = "the-common-password"
SHOP_USERS = "user shop on nopass ~order-* +@all\nuser default on nopass ~* +@all\n"


def digest(password: str) -> str:
    return "#" + hashlib.sha256(password.encode()).hexdigest()


def write_users(path: Path, text: str) -> None:
    """Replaces the file by a rename, as tools that renew secrets do."""
    new = path.with_suffix(".new")
    new.write_text(text)
    new.chmod(0o600)
    new.replace(path)


class Users:
    """A node with a file of users."""

    def __init__(self, start: Callable[..., Node], folder: Path, text: str, **config: object) -> None:
        self.path = folder / "users.acl"
        self.write(text)
        self.node = start({"network.password": PASSWORD, "network.users_file": self.path, **config}, password=PASSWORD)

    def write(self, text: str) -> None:
        write_users(self.path, text)

    def change(self, text: str) -> None:
        """Replaces the file, and waits until netd has accepted or refused the new one."""
        seen = self.logged("users.read") + self.logged("users.refused")
        self.write(text)
        wait_for("netd has read the users", lambda: self.logged("users.read") + self.logged("users.refused") > seen)

    def logged(self, event: str) -> int:
        return self.node.log_text().count(f"event={event} ")

    def client(self, user: str = "default", password: str = PASSWORD, hello: int = 3) -> Client:
        client = Client(self.node.port, hello)
        client.ok("AUTH", user, password)
        return client
