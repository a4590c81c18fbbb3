"""The read model that the scenarios run in a library, and the oracle that judges its rows.

The model copies each event into a row, and deletes the rows of erased events. Its table has no unique key, so an event
that is applied twice shows. Its handlers live here: the driver announces each call, and takes the steps that it is
sent (clients/SCENARIOS.md). An instance is one started model. A test gives it a script, which sees each call and may
change its steps, or hold it: the handler then waits, inside its transaction, until the test releases it.

The oracle reads the store by plain commands and filters by itself, so it shares no code with a library."""

import contextlib
import queue
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from fnmatch import fnmatchcase
from types import SimpleNamespace
from typing import Any, NamedTuple

import pytest
from databases import Database
from driver import Driver, RemoteClient
from driver_values import decode_error
from sierradb import Client, NewEvent
from support import resp
from support.loopback import PASSWORD
from support.node import wait_for
from support.proxy import Proxy
from support.tenants import Store
from support.timing import DEADLINE_S

Steps = list[list[str]]
SECRET = "ann@example.org"  # the message of a handler's error
THROW, COMMIT, ROLLBACK = ["throw", SECRET], ["commit"], ["rollback"]


class Call(NamedTuple):
    handler: str
    item: Any  # an event, an erasure, or None for `setup`
    steps: Steps  # what the sample model does

    def is_at(self, payload: object) -> bool:
        return self.handler == "apply" and self.item.text == str(payload)


# A script returns the steps of a call, or None to hold it.
Script = Callable[[Call], Steps | None]


def as_usual(call: Call) -> Steps:
    return call.steps


def at(payload: object, *further: list[str]) -> Script:
    """Returns a script that takes further steps after it has inserted the event with this payload."""
    return lambda call: call.steps + list(further) * call.is_at(payload)


def holding(payload: object) -> Script:
    """Returns a script that holds the first call for the event with this payload."""
    turns = iter([None])
    return lambda call: next(turns, call.steps) if call.is_at(payload) else call.steps


class Instance:
    """`calls` has each call of a handler. `ended` gets the model's end, or its error."""

    def __init__(self, model: "Model", script: Script) -> None:
        self._script, self.calls, self.ended, self._has_started = script, [], Future(), False
        self._model, self._driver, self._held = model, model.db.driver, queue.SimpleQueue()
        self._id = model.db.begin("model_run", [model.handle], {})
        threading.Thread(target=self._serve, daemon=True).start()

    def applied(self) -> list[str]:
        """Returns the payload of each call of `apply`, whether that was committed or not."""
        return [call.item.text for call in self.calls if call.handler == "apply"]

    def wait_until_started(self) -> None:
        """Before this returns, a fault of the database may end the instance. Afterwards, none may."""
        wait_for("the instance has started", lambda: self.check() or self._has_started)

    def is_held(self) -> bool:
        return not self._held.empty()

    def wait_until_held(self) -> None:
        wait_for("a handler is held", lambda: self.is_held() or self.check())

    def release(self) -> None:
        while self.is_held():
            self._answer(*self._held.get())

    def deploy(self, script: Script = as_usual) -> None:
        """Replaces the script, as a new release of the handlers would."""
        self._script = script
        self.release()

    def check(self) -> None:
        assert not self.ended.done(), f"the model has ended: {self.ended.exception()!r}"

    def stop(self) -> None:
        self.abort()
        self.ended.result(DEADLINE_S)

    def abort(self) -> None:
        """Stops the model, and holds no more calls. A failing handler goes on failing, as a retry may be under way."""
        script = self._script
        if not self.ended.done():
            with contextlib.suppress(BrokenPipeError):  # the driver has been killed
                self._driver.say(self._id, abort=True)
        self.deploy(lambda call: call.steps if (steps := script(call)) is None else steps)

    def _serve(self) -> None:
        while "call" in (line := self._driver.inboxes[self._id].get()):
            handler, item = [*line["args"], None][:2]
            if handler == "started":
                self._has_started = True
                self._answer(line["call"], [])
                continue
            self.calls.append(call := Call(handler, item, self._model.steps_of(handler, item)))
            if (steps := self._script(call)) is None:
                self._held.put((line["call"], call.steps))
            else:
                self._answer(line["call"], steps)
        if "error" in line:
            self.ended.set_exception(decode_error(line))
        else:
            self.ended.set_result(None)

    def _answer(self, id: str, steps: Steps) -> None:
        with contextlib.suppress(BrokenPipeError):
            self._driver.say(id, steps=steps)


class Model:
    """The sample model in one client. `options` are those of `model_define`."""

    def __init__(self, db: RemoteClient, sql: Database, store: Store, name: str, options: dict[str, Any]) -> None:
        self.db, self.sql, self.store, self.name, self.options = db, sql, store, name, options
        self.handle, self.table, self.instances = next(db.driver.numbers), name.replace("-", "_"), []
        db.model_define(self.handle, name, [sql.kind, sql.address(db.driver.name)], **options)

    def start(self, script: Script = as_usual) -> Instance:
        self.instances.append(Instance(self, script))
        return self.instances[-1]

    def wait_for(self, position: int | None = None, timeout: float = DEADLINE_S) -> None:
        status = self.status_at_timeout(position, timeout)
        assert status is None, f"wait_for has timed out: {status}"

    def status_at_timeout(self, position: int | None = None, timeout: float = 0.2) -> SimpleNamespace | None:
        """Calls `wait_for`, and returns None if that has returned.

        A library gives itself a second to learn the status. On a busy machine that may not do, so it is asked again."""
        until = time.monotonic() + DEADLINE_S
        while True:
            try:
                status = self.db.model_wait_for(self.handle, position, timeout=timeout)
                return status and SimpleNamespace(**status)
            except RuntimeError as error:
                if "ModelTimeout" not in str(error) or time.monotonic() > until:
                    raise

    def status(self) -> SimpleNamespace:
        return SimpleNamespace(**self.db.model_status(self.handle))

    def wait_until(self, *states: str) -> SimpleNamespace:
        """Waits for one of the states, and returns the status. A model that is current first has overlooked a fault."""
        seen = {*states, "current"}
        status = wait_for(f"the model is {states}", lambda: (now := self.status()).state in seen and now, every=0.05)
        assert status.state in states, status
        return status

    def skip(self, position: int) -> None:
        self.db.model_skip(self.handle, position)

    def reset(self) -> None:
        self.db.model_reset(self.handle)

    def steps_of(self, handler: str, item: Any) -> Steps:
        """Each row also gets the checkpoint as the handler sees it, which tells the transactions apart."""
        if handler == "setup":
            columns = "stream varchar(200), version bigint, place bigint, payload varchar(200), mark varchar(128)"
            texts = [f"DROP TABLE IF EXISTS {self.table}",
                     f"CREATE TABLE {self.table} (serial {self.sql.serial}, {columns})"]
        elif handler == "apply":
            texts = [f"INSERT INTO {self.table} (stream, version, place, payload, mark) VALUES ('{item.stream}', "
                     f"{item.version}, {item.position}, '{item.text}', ({self._select('checkpoint')}))"]
        else:
            versions = ", ".join(map(str, item.versions))
            texts = [f"DELETE FROM {self.table} WHERE stream = '{item.stream}' AND version IN ({versions})"]
        return [["sql", text] for text in texts]

    def stored(self, column: str) -> Any:
        """Returns a column of the model's row in sierradb_models."""
        [[value]] = self.sql.query(self._select(column))
        return value

    def store_column(self, assignment: str) -> None:
        self.sql.query(f"UPDATE sierradb_models SET {assignment} WHERE name = '{self.name}'")

    def column(self, name: str = "payload") -> list[str]:
        return [str(value) for [value] in self.sql.query(f"SELECT {name} FROM {self.table} ORDER BY serial")]

    def assert_exact(self, category: str, skipped: tuple[int, ...] = ()) -> list[str]:
        """Waits for the model. Its rows must then be the store's events, in their order. Returns their payloads."""
        self.wait_for()
        rows = self.sql.query(f"SELECT place, version, payload FROM {self.table} ORDER BY serial")
        wanted = [event for event in stored_events(self.store, category, self.options) if event[0] not in skipped]
        assert [(int(position), int(version), payload) for position, version, payload in rows] == wanted
        assert wanted, "the scenario has stored nothing that the model reads"
        return [payload for *_, payload in wanted]

    def _select(self, column: str) -> str:
        return f"SELECT {column} FROM sierradb_models WHERE name = '{self.name}'"


def stored_events(store: Store, category: str, filters: dict[str, Any]) -> list[tuple[int, int, str]]:
    """Returns the position, version and payload of the category's events that pass the filters and aren't erased."""
    found, page = [], {"checkpoint": "0", "has_more": True}
    with resp.Client(store.nodes[0].port, None, host=store.nodes[0].listen) as client:
        client.ok("AUTH", PASSWORD)
        client.ok("ECONSISTENCY", "LINEARIZABLE")
        while page["has_more"]:
            words = "ESCAN", f"$ce-{category}", "-", "+", "AFTER", page["checkpoint"], "COUNT", 1000
            page = resp.as_dict(client.ok(*words))
            found += (event for event in map(resp.as_dict, page["events"]) if passes(event, **filters))
    return [(int(event["position"]), event["stream_version"], event["payload"].decode()) for event in found]


def passes(event: dict[str, Any], key: str = "$all", types: list[str] = (), tags: list[str] = (),
           match: list[str] = ("*",), **_: object) -> bool:
    type_, has_tags = event["event_name"].decode(), set(event.get("tags", b"").decode().split(","))
    return (type_ != "$erased" and type_ in (types or [type_]) and has_tags >= set(tags)
            and (not key.startswith("$et-") or key == f"$et-{type_}")
            and (not key.startswith("$tag-") or key.removeprefix("$tag-") in has_tags)
            and any(fnmatchcase(event["stream_id"].decode(), pattern) for pattern in match))


def add(writer: Client, stream: str, *payloads: object) -> int:
    """Appends one transaction, and returns its position."""
    return writer.append(*(NewEvent(stream, "Added", str(payload)) for payload in payloads)).position


def scans(proxy: Proxy) -> list[list[Any]]:
    """Returns the requests by which instances have fetched batches."""
    return [request for session in proxy.sessions for request in list(session) if b"READER" in request]


def wait_for_scans(proxy: Proxy, count: int) -> None:
    before = len(scans(proxy))
    wait_for("the instance asks the store", lambda: len(scans(proxy)) >= before + count)


@pytest.fixture
def writer(store: Store) -> Iterator[Client]:
    with Client(*store.urls(), timeout=DEADLINE_S) as client:
        yield client


@pytest.fixture
def define(db: RemoteClient, store: Store, name: str) -> Iterator[Callable[..., Model]]:
    """Returns a function that defines the sample model, by default in `db` and on the streams `NAME-*`."""
    def make(sql: Database, db: RemoteClient = db, model_name: str = "sample-1", **options: Any) -> Model:
        made.append(Model(db, sql, store, model_name, {"key": f"$ce-{name}"} | options))
        return made[-1]

    made: list[Model] = []
    yield make
    for model in made:
        for instance in model.instances:
            instance.abort()


@pytest.fixture
def spawn(db: RemoteClient, store: Store) -> Iterator[Callable[[], RemoteClient]]:
    """Returns a function that makes a client of the same library in a new process."""
    def make() -> RemoteClient:
        started.append(Driver(db.driver.name))
        return RemoteClient(started[-1], *store.urls(), timeout=DEADLINE_S)

    started: list[Driver] = []
    yield make
    for driver in started:
        driver.end()
