"""A pytest plugin for the scenarios of personal fields (clients/SCENARIOS.md), whose files override `store` by
`personal_store`.

That store's users have the permissions that the guide names, and no others. Each test runs as the service `shop`, and
in the full run also as the tenant `acme`. `app` is a client with a secret, in the library under test. `place` has new
names that this user may use, and reads and writes the store by plain commands, as its administrator."""

import contextlib
import json
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from databases import Database
from driver import Driver, RemoteClient
from driver_values import Draft, Marked, OpenedEvent
from sample_model import Model, Steps
from support import boxes
from support.node import first_port
from support.proxy import Proxy
from support.tenants import Store
from support.timing import DEADLINE_S

SECRET, OTHER_SECRET = bytes(range(100, 132)), bytes(range(200, 232))
VALUE = "7 Quince Yard, Zwolle"
IS_SEALED = {"sealed_version": 1}
COMMANDS = "+@all -@admin -@dangerous -dbsize -info"
CATEGORY = "t" + "[0-9a-f]" * 12  # fits the fixture `name`
SERVICE = f"~{CATEGORY}-* ~$ce-{CATEGORY} ~folded-{CATEGORY}-*"
TENANT = "~{acme}* ~$ce-{acme}* ~folded-{acme}*"
# Each user has variants: "keyless" may not touch keys, "unaware" lacks their category, and "global" reads the keys that
# span categories instead.
USERS = {
    f"{user}{variant}": f"{own} {added}"
    for user, own, keys in [("shop", SERVICE, "~sealkey-*"), ("acme", TENANT, "~sealkey-*{acme}")]
    for variant, added in [("", f"{keys} %R~$ce-sealkey"), ("-keyless", ""), ("-unaware", keys),
                           ("-global", f"{keys} %R~$all %R~$et-* %R~$tag-* %R~$deletions-*")]
}
DELETABLE = "sealkey-* t* folded-t* {acme}* folded-{acme}*"


class PersonalStore(Store):
    """`user` is the one in its URLs, unless a call names another."""

    user = "shop"

    def __init__(self, folder: Path, node_count: int, port: int, tls: bool, config: dict[str, Any]) -> None:
        super().__init__(folder, node_count, port, tls)
        lines = (f"user {user} on >password {patterns} {COMMANDS}\n" for user, patterns in USERS.items())
        self.config["network.users_file"].write_text("".join(lines))
        for settings in self.config, *(node.config for node in self.nodes):
            settings.update({"deletion.streams": DELETABLE} | config)

    def urls(self, user: str | None = None) -> list[str]:
        return super().urls(user or self.user)

    def url(self, host: str, port: int, user: str | None = None) -> str:
        return super().url(host, port, user or self.user)


class Place:
    """`stream` is in the category that `key` reads. `pattern` is the user's for its streams. `ann` and `bob` are
    subjects."""

    def __init__(self, store: PersonalStore, name: str) -> None:
        self.store, self.name, self._tenant = store, name, "{acme}" * (store.user == "acme")
        self.category = self._tenant + name
        self.stream, self.other_stream, self.key = f"{self.category}-1", f"{self.category}-2", f"$ce-{self.category}"
        self.pattern = "{acme}*" if self._tenant else f"{CATEGORY}-*"
        self.ann, self.bob = self.subject("ann"), self.subject("bob")

    def subject(self, word: object) -> str:
        return f"{self.name}.{word}{self._tenant}"

    def order(self, subject: str, value: Any = VALUE, stream: str | None = None, **options: Any) -> Draft:
        return Draft(stream or self.stream, "Placed", order_of(subject, value), **options)

    def stored(self, stream: str | None = None) -> list[dict[str, Any]]:
        """Returns a stream's events as the server has them."""
        page = self.store.admin("ESCAN", stream or self.stream, "-", "+", "COUNT", 1000)
        assert not page["has_more"]
        return page["events"]

    def payloads(self, stream: str | None = None) -> list[bytes]:
        return [event["payload"] for event in self.stored(stream)]

    def key_of(self, subject: str, secret: bytes = SECRET) -> bytes:
        return boxes.unwrap_key(secret, subject, self.payloads(f"sealkey-{subject}")[0])

    def store_raw(self, stream: str, payload: Any, metadata: Any = IS_SEALED, type_: str = "Placed") -> None:
        text = payload if isinstance(payload, str | bytes) else json.dumps(payload, separators=(",", ":"))
        words = ["metadata", json.dumps(metadata)] if metadata else []
        self.store.admin("XADD", stream, "*", "event_name", type_, "payload", text, *words)

    def store_key(self, subject: str, payload: str | None = None) -> bytes:
        """Stores a key event, by default with a new key, and returns that key."""
        key = os.urandom(64)
        self.store_raw(f"sealkey-{subject}", payload or boxes.wrap_key(SECRET, subject, key), None, "KeyMade")
        return key


class Orders(Model):
    """A read model with a row for each order, whose `forget` clears the address."""

    def steps_of(self, handler: str, item: Any) -> Steps:
        if handler == "setup":
            columns = "place bigint, subject varchar(200), cents bigint, address varchar(200)"
            texts = [f"DROP TABLE IF EXISTS {self.table}", f"CREATE TABLE {self.table} ({columns})"]
        elif handler == "forget":
            texts = [f"UPDATE {self.table} SET address = NULL WHERE subject = '{item}'"]
        elif handler == "apply" and isinstance(item, OpenedEvent):
            if "data_error" in item.line:
                return [["throw", "undecodable"]]
            field = item.data["to"]
            address = "NULL" if field.value is None else f"'{field.value}'"
            row = f"{item.position}, '{field.subject}', {item.data['cents']}, {address}"
            texts = [f"INSERT INTO {self.table} VALUES ({row})"]
        else:
            texts = []
        return [["sql", text] for text in texts]

    def rows(self) -> list[tuple[str, int, str | None]]:
        found = self.sql.query(f"SELECT subject, cents, address FROM {self.table} ORDER BY place")
        return [(subject, int(cents), address) for subject, cents, address in found]

    def addresses(self) -> list[str | None]:
        return [address for *_, address in self.rows()]


class Logged:
    """A driver in a process of its own, and what its library has logged."""

    def __init__(self, library: str, path: Path) -> None:
        with path.open("wb") as log:
            self.driver, self._path = Driver(library, log), path

    def text(self) -> str:
        return self._path.read_text(errors="replace")


def names_a_key(request: list[Any]) -> bool:
    return any(word.startswith(b"sealkey-") for word in request[1:2])


def requests_of(proxy: Proxy) -> list[list[Any]]:
    return [request for session in list(proxy.sessions) for request in list(session)]


def order_of(subject: str, value: Any = VALUE) -> dict[str, Any]:
    return {"cents": 1250, "to": Marked(subject, value)}


def values(events: Any) -> list[Any]:
    """Returns the personal value of each order."""
    fields = [event.data["to"] for event in events]
    assert not any(field.is_sealed for field in fields)
    return [field.value for field in fields]


@pytest.fixture(scope="session")
def shared_personal_store(request: pytest.FixtureRequest, tmp_path_factory: Any) -> Iterator[PersonalStore]:
    option = request.config.option
    with PersonalStore(tmp_path_factory.mktemp("store"), option.nodes, first_port(9140) + 30, option.tls, {}) as made:
        made.start()
        yield made


@pytest.fixture(params=["shop", pytest.param("acme", marks=pytest.mark.slow)])
def personal_store(request: pytest.FixtureRequest, shared_personal_store: PersonalStore) -> PersonalStore:
    shared_personal_store.user = request.param
    return shared_personal_store


@pytest.fixture
def own_personal_store(request: pytest.FixtureRequest, tmp_path_factory: Any) -> Iterator[Callable[..., PersonalStore]]:
    """Returns a function that starts a store for this test alone."""
    def start(node_count: int, user: str, config: dict[str, Any]) -> PersonalStore:
        folder, port = tmp_path_factory.mktemp("store"), first_port(9140) + 50
        made = stack.enter_context(PersonalStore(folder, node_count, port, request.config.option.tls, config))
        made.user = user
        made.start()
        return made

    with contextlib.ExitStack() as stack:
        yield start


@pytest.fixture
def place(store: PersonalStore, name: str) -> Place:
    return Place(store, name)


@pytest.fixture
def app(connect: Callable[..., RemoteClient]) -> RemoteClient:
    return connect(secrets=[SECRET])


@pytest.fixture
def watched(connect: Callable[..., RemoteClient], lossy: tuple[Proxy, str]) -> RemoteClient:
    """Returns a client with a secret, whose requests all go through the proxy."""
    return connect(lossy[1], routes=False, secrets=[SECRET])


@pytest.fixture
def hasty(connect: Callable[..., RemoteClient], lossy: tuple[Proxy, str]) -> RemoteClient:
    """Returns a client like `watched` that makes one try of each request."""
    return connect(lossy[1], routes=False, secrets=[SECRET], timeout=0, socket_timeout=DEADLINE_S)


@pytest.fixture
def logged(library: Any, tmp_path: Path) -> Iterator[Logged]:
    made = Logged(library.args[0].name, tmp_path / "driver.log")
    yield made
    made.driver.end()


@pytest.fixture
def orders(place: Place) -> Iterator[Callable[..., Orders]]:
    """Returns a function that defines the model in a client, by default with `forget` and on the place's category."""
    def make(db: RemoteClient, sql: Database, **options: Any) -> Orders:
        given = {name: value for name, value in ({"key": place.key, "forgets": True} | options).items()
                 if (name, value) != ("forgets", False)}
        made.append(Orders(db, sql, place.store, "orders-1", given))
        return made[-1]

    made: list[Orders] = []
    yield make
    for model in made:
        for instance in model.instances:
            instance.abort()
