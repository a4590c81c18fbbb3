"""The client for threads. It carries out the effects of operations with redis-py's connections."""

import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Self

import redis

from . import deciding, erasing
from .effects import Call, Command, Node, NotSentError, Operation, Repeat, Send, Sleep, T
from .model import Batch, Event, Group, NewEvent, Outcome, Query
from .nodes import Nodes
from .reading import Cursor, Projection
from .session import Session
from .working import Worker

Decided = NewEvent | Iterable[NewEvent] | None


class View:
    """What a decision reads through. Its events are appended only if none of that has changed."""

    def __init__(self, client: "Client", decision: deciding.Decision) -> None:
        self._client, self._decision = client, decision

    def read(self, source: str | Query, after: int | None = None) -> list[Event]:
        """All events of a stream or a query, or those after a snapshot's version or position.

        Raises LookupError if the stream doesn't have that version any more.
        """
        return self._client.run(self._decision.read(source, after))


class Client:
    """Connects when it is first used. Threads may share it, and so may forked processes.

    Each request is retried on the next node for `timeout` seconds. With `routes`, it goes to its bucket's leader if
    that can be reached. `options` are redis-py's, for all URLs.
    """

    def __init__(self, *urls: str, timeout: float = 30, routes: bool = True, **options: Any) -> None:
        self._session = Session(Nodes(urls or ["redis://localhost:9090"], options, routes=routes), timeout)
        self._pools: dict[Node, redis.ConnectionPool] = {}

    def read(
        self, source: str | Query, after: int | None = None, *, backwards: bool = False, limit: int | None = None
    ) -> Iterator[Event]:
        """The events of a stream, `$all`, `$ce-NAME`, `$et-TYPE`, `$tag-TAG` or a query, page by page.

        `after` is a version for a stream, and otherwise a position. It is exclusive in either direction.
        """
        cursor = Cursor(source, after, backwards=backwards, limit=limit)
        while cursor.has_more:
            yield from self.run(cursor.page(self._session))

    def append(
        self,
        *events: NewEvent,
        expected: Mapping[str, int | None] | None = None,
        unless: Query | None = None,
        key: str | None = None,
    ) -> list[int]:
        """Stores all events or none, and returns their versions.

        `expected` has the last version of streams; None for an empty one. `unless` must match no stored event. With the
        same `key`, the same append is stored once, whoever repeats it.
        """
        conditions = [(unless, 0)] if unless else []
        return self.run(deciding.append(self._session, events, expected or {}, conditions, key=key))

    def decide(self, function: Callable[[View], Decided], command_id: str | None = None) -> Outcome:
        """Appends what the function returns. After a conflict it is called again, but never after a lost reply.

        A command with an id takes effect once, however often and from wherever it is submitted.
        """
        return self.run(deciding.decide(self._session, function, command_id))

    def project(self, key: str, after: int = 0, *, follow: bool = True, erasures: bool = True) -> Iterator[Batch]:
        """The events of `$all` or a key like it after a checkpoint. Without `follow`, it ends once it has caught up."""
        projection = Projection(key, after, follows=follow, erasures=erasures)
        while batch := self.run(projection.next_batch(self._session)):
            yield batch

    def work(self, group: Group, handler: Callable[[View, Event], Decided], *, follow: bool = True) -> None:
        """Calls the handler for the group's events, as `decide` does. If it raises, the event is retried later.

        It returns when the client is closed. Without `follow`, also when no event is ready.
        """
        self.run(Worker(self._session, group, handler).run(follows=follow))

    def cancel(self, stream: str) -> bool:
        """Cancels the stream's schedule. False if there is none, as when its event has already come."""
        return self.run(deciding.cancel(self._session, stream))

    def erase(self, stream: str, versions: Iterable[int] | None = None) -> None:
        """Erases the whole stream, or the content of these events."""
        self.run(erasing.erase(self._session, stream, versions))

    def erase_tag(self, tag: str) -> list[str]:
        """Erases all events with this tag, and returns their streams."""
        return self.run(erasing.erase_tag(self._session, tag))

    def wait_until_gone(self, *streams: str, timeout: float | None = None) -> bool:
        """Waits until what was erased in these streams is on no disk and in no archive. That may take days."""
        return self.run(erasing.wait_until_gone(self._session, streams, timeout))

    def execute(self, *commands: Command, stream: str | None = None, writes: bool = True) -> list[Any]:
        """Sends any commands as one pipeline, and returns their RESP2 replies. They must be safe to send again."""
        return self.run(self._session.request(commands, stream, writes=writes))

    def ping(self) -> None:
        """Tries each listed node once, so that a program with a wrong address fails at its start, and without delay."""
        self.run(self._session.ping())

    def close(self) -> None:
        """Also ends `project` and `work`, from any thread. A connection that is in use is closed after its reply."""
        self._session.is_closed = True
        for pool in list(self._pools.values()):
            pool.disconnect(inuse_connections=False)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def run(self, operation: Operation[T]) -> T:
        """For this package's own use: see effects.py."""
        resume: Callable[[Any], Any] = operation.send
        value = None
        try:
            while True:
                effect = resume(value)
                try:
                    resume, value = operation.send, self._carry_out(effect)
                except Exception as error:
                    resume, value = operation.throw, error
        except StopIteration as end:
            return end.value  # type: ignore[no-any-return]
        finally:
            operation.close()

    def _carry_out(self, effect: Send | Sleep | Call | Repeat) -> Any:
        if isinstance(effect, Send):
            return self._send(effect)
        if isinstance(effect, Call):
            return effect.function(View(self, effect.decision), *effect.arguments)
        if isinstance(effect, Sleep):
            return time.sleep(effect.seconds)
        is_over = threading.Event()

        def repeat() -> None:
            while not is_over.wait(effect.seconds):
                self.run(effect.operation())

        threading.Thread(target=repeat, name="sierradb-leases", daemon=True).start()
        return is_over.set

    def _send(self, send: Send) -> list[Any]:
        pool = self._pools.get(send.node) or self._pools.setdefault(
            send.node, redis.ConnectionPool(**send.node.options, redis_connect_func=greet)
        )
        try:
            connection = pool.get_connection()
        except redis.RedisError as error:
            raise NotSentError from error
        try:
            replies = exchange(connection, send.commands)
            return exchange(connection, send.then(replies)) if send.then else replies
        except BaseException:
            connection.disconnect()  # its unread replies and its watches must not reach the next caller
            raise
        finally:
            pool.release(connection)
            if self._session.is_closed:
                pool.disconnect(inuse_connections=False)


def greet(connection: Any) -> None:
    """A read must see every earlier append, also one that went through another node."""
    try:
        connection.on_connect()
        connection.send_command("ECONSISTENCY", "LINEARIZABLE")
        connection.read_response()
    except BaseException:
        connection.disconnect()  # if it is interrupted, it must not count as open
        raise


def exchange(connection: Any, commands: Sequence[Command]) -> list[Any]:
    """After an error, the server keeps a transaction's watches for the next one."""
    connection.send_packed_command(connection.pack_commands(commands))
    replies, has_failed = [], False
    for _ in commands:
        try:
            replies.append(connection.read_response())
        except redis.ResponseError as error:
            replies.append(error)
            has_failed = True
    if has_failed and len(commands) > 1:
        exchange(connection, [["UNWATCH"]])
    return replies
