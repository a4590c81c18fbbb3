"""Tests what only the Python library has: its types, error messages, test helpers, forks and asyncio tasks.

Here `db` and `connect` give the blocking and the asyncio client in this process, on a shared store. `name` is a new
stream name, and `lossy` a proxy that loses chosen replies. test_library*.py have what all libraries share. The
scenarios are those of clients/SCENARIOS.md.

`db.decide(f)` calls f with a view, and appends its events unless what it has read has changed. `db.work` does so for
each event of a consumer group. Streams with `{school}` in their names share a partition key, which a Query searches.
`$et-TYPE` has the events of a type. `routes=False` keeps a client at the proxy. The libraries append by ECOMMIT, and
begin each connection with `ECONSISTENCY LINEARIZABLE`. An erasure removes events' content and tags."""

import asyncio
import contextlib
import enum
import inspect
import os
import signal
import subprocess
import sys
import threading
import time
import uuid
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from urllib.parse import urlsplit

import pytest
import shop
import sierradb
from driven import Driven
from sierradb import AsyncClient, Client, Codec, Event, Group, Hooks, NewEvent, Query, RefusedError, Snapshots
from sierradb.testing import given, temporary_node
from support.node import port_free, wait_for
from support.timing import DEADLINE_S, Goal


@pytest.fixture(params=[Client, pytest.param(Driven, marks=pytest.mark.slow)], ids=["blocking", "asyncio"])
def library(request):
    return request.param


def test_both_clients_have_the_same_methods():
    def methods(kind):
        return {name: list(inspect.signature(method).parameters) for name, method in vars(kind).items()
                if not name.startswith("_")}

    assert methods(Client) == methods(AsyncClient) and methods(sierradb.View) == methods(sierradb.AsyncView)


def test_a_position_may_be_a_string(db, name):
    db.append(NewEvent(name, name, 0))
    db.append(NewEvent(name, name, 1))
    first, second = db.read(f"$et-{name}")
    assert list(db.read(f"$et-{name}", str(first.position))) == [second]


def test_mistakes_are_named(db, connect, store, name):
    """Each wrong call raises an error that says what to do, and stores nothing. (Scenario 10, and others.)"""
    query = Query("school", tags=[name], match=[shop.SCHOOL])
    with pytest.raises(ValueError, match="append to 'NAME{school}'"):
        db.append(NewEvent(name, "E", tags=[name]), unless=query)
    with pytest.raises(ValueError, match="would never see"):
        db.decide(lambda view: view.read(query) or NewEvent(name, "E"), name, scope=name)
    db.append(NewEvent(name, "E"), unless=Query("school", tags=[name], match=[shop.SCHOOL], elsewhere=True))
    for mistake, kind, text in [
        (lambda: db.append([NewEvent(name, "E")]), TypeError, r"append\(\*events\)"),
        (lambda: db.decide(lambda view: None, 17), TypeError, "a string or a UUID"),
        (lambda: db.decide(lambda view: NewEvent(name, "E"), "id"), ValueError, "a scope .* pass both"),
        (lambda: db.decide(lambda view: None, scope=name), ValueError, "pass both"),
        (lambda: db.decide(lambda view: NewEvent(name, "E"), "id", scope="a"), RefusedError, "no EVENT can record"),
        (lambda: list(db.project("$all", "start")), ValueError, "full_checkpoint"),
        (lambda: db.work(Group(name, "g"), lambda view, event: None, batch=0), ValueError, "a batch of 1"),
        (lambda: connect(store.urls()), TypeError, r"Client\(\*urls\)"),
        (lambda: db.wait_until_gone(db.erase_tag(name)), TypeError, r"wait_until_gone\(\*erased\)"),
        (lambda: connect(ssl=True), ValueError, "no option `ssl`"),
        (lambda: db.append(), ValueError, "at least one event"),
        (lambda: db.append(NewEvent(name, "E", tags="ann")), TypeError, "a list of tags"),
        (lambda: db.append(NewEvent(name, "E", tags=["ann,admin"])), ValueError, "a comma"),
        (lambda: db.decide(lambda view: "done"), TypeError, "expected a NewEvent"),
        (lambda: db.decide(lambda view: view.read("$all")), ValueError, "conditional on"),
        (lambda: list(db.read("$ALL")), ValueError, "expected a stream"),
        (lambda: db.append(NewEvent("x" * 5000, "E")), RefusedError, "between 1 and 255"),
        (lambda: db.execute(["ECLUSTER"]), RefusedError, "NOPERM"),
        (lambda: connect(store.urls()[0].replace("password", "wrong")).ping(), RefusedError, "WRONGPASS"),
        (lambda: connect("localhost:9090"), ValueError, "redis://"),
    ]:
        with pytest.raises(kind, match=text):
            mistake()
    assert len(list(db.read(name))) == 1


def test_the_caller_s_own_exception_is_no_tls_error(connect, lossy, name):
    """Python makes the caller's exception the context of each error that is raised while it is handled."""
    proxy, url = lossy
    for version, word in enumerate(["ECONSISTENCY", "ECOMMIT"]):
        proxy.lose_reply_to = word
        try:
            raise FileNotFoundError
        except FileNotFoundError:
            assert connect(url, routes=False).append(NewEvent(name, "E")) == [version]


def test_an_erasure_that_may_leave_snapshots_warns(db, connect, store, name, caplog):
    """The user "plain" may not use the snapshots' streams."""
    name = f"order-{name[1:]}"
    db.append(*[NewEvent(name, "E", tags=[name])] * 2)
    assert db.erase(name, [0]).count == 1 and not caplog.messages
    assert connect(*store.urls("plain")).erase_tag(name) == [name]
    assert [name in message and "~folded-NAME" in message for message in caplog.messages] == [True]


def test_a_uuid_counts_as_its_text(db, name):
    one = uuid.uuid4()
    assert [db.append(NewEvent(name, "E"), key=key) for key in (one, str(one))] == [[0], [0]]
    assert [db.decide(lambda view: NewEvent(name, "E"), key, scope=name).is_repeat
            for key in (one, str(one))] == [False, True]


def test_cancelled_tasks_leave_no_replies_behind(store, name):
    """A command is cancelled at ever later moments. The next request must get its own reply. (Scenario 9.)"""
    async def main():
        async with AsyncClient(*store.urls()) as db:
            await db.append(NewEvent(name, "Opened", 1000))

            async def pay(view):
                await view.read(f"{name}-rules")
                return [NewEvent(name, "Debited", -1), NewEvent(f"{name}-to", "Credited", 1)]

            for turns in range(60):
                task = asyncio.create_task(db.decide(pay))
                for _ in range(turns):
                    await asyncio.sleep(0.0001 * (turns % 2))
                task.cancel()
                await asyncio.gather(task, return_exceptions=True)
                assert await db.execute(["ECHO", turns], ["ECONSISTENCY"]) == [b"%d" % turns, b"linearizable"]
                await db.append(NewEvent(f"{name}-rules", "Changed"), NewEvent(f"{name}-rules", "Changed"))

    asyncio.run(main())


def test_a_fork_in_a_command_gets_its_own_connections(store, name):
    """Parent and child each get their own replies, and the child's `close` leaves the parent's connections open.
    (Scenario 9.)"""
    db, children = Client(*store.urls()), []

    def echoes(text):
        return all(db.execute(["ECHO", f"{text} {n}"]) == [f"{text} {n}".encode()] for n in range(100))

    def decide(view):
        view.read(name)
        children.append(os.fork())
        if children == [0]:
            try:
                is_right = echoes("child")
                db.close()
                os._exit(not is_right)
            finally:
                os._exit(2)
        assert echoes("parent")
        return NewEvent(name, "E")

    assert db.decide(decide).versions == [0]
    assert os.waitpid(children[0], 0)[1] == 0 and echoes("later")


def test_cancelled_waiters_take_no_connection_with_them(store, name):
    async def main():
        async with AsyncClient(*store.urls(), timeout=DEADLINE_S, routes=False, max_connections=1) as db:
            tasks = [asyncio.create_task(db.append(NewEvent(name, "E"))) for _ in range(10)]
            await tasks[0]
            for task in tasks[1::2]:
                task.cancel()
            versions = await asyncio.gather(*tasks[::2])
            assert versions == sorted(versions)

    asyncio.run(main())


def test_a_forked_process_does_not_wait_for_its_parent_s_calls(lossy, name):
    """The fork happens while the parent's append, already stored as version 0, has the pool's one connection.
    (Scenario 9.)"""
    proxy, url = lossy
    db, statuses = Client(url, timeout=DEADLINE_S, routes=False, max_connections=1, socket_timeout=None), []

    def fork():
        if not (child := os.fork()):
            try:
                os._exit(db.append(NewEvent(name, "E")) != [1])
            finally:
                os._exit(2)
        statuses.append(os.waitpid(child, 0)[1])

    proxy.lose_reply_to, proxy.before_break = "ECOMMIT", fork
    assert (db.append(NewEvent(name, "E")), statuses) == ([0], [0])


@pytest.mark.parametrize("prefix", ["", "$et-"])
@pytest.mark.parametrize("how", ["cancelled", "interrupted"])
def test_a_worker_that_is_interrupted_gives_its_events_back(store, monkeypatch, name, prefix, how):
    """Only the interrupted event stays pending, with one delivery and no consumer. The lease lasts an hour, so the next
    worker gets all five only if they were given back. (Scenario 17.)"""
    monkeypatch.setattr("sierradb.working.GIVE_BACK_S", DEADLINE_S)
    key, other = prefix + name, Client(*store.urls(), timeout=DEADLINE_S)
    other.append(*(NewEvent(name, name, number) for number in range(5)))
    group, done = Group(key, "g", lease=timedelta(hours=1), backoff=timedelta(milliseconds=1)), []

    def interrupt(view, event):
        raise KeyboardInterrupt

    async def cancel(view, event):
        asyncio.current_task().cancel()
        await asyncio.Event().wait()

    async def work():
        async with AsyncClient(*store.urls()) as db:
            await db.work(group, cancel)

    with pytest.raises(asyncio.CancelledError if how == "cancelled" else KeyboardInterrupt):
        asyncio.run(work()) if how == "cancelled" else other.work(group, interrupt)
    assert [row[1::2] for row in other.execute(["XPENDING", key, "g", "-", "+", 9])[0]] == [[b"", 1]]
    wait_for("all are handled", lambda: other.work(group, lambda view, event: done.append(event.data), follow=False)
             or sorted(done) == list(range(5)))
    other.close()


def test_cancelled_calls_leave_no_reply_on_a_shared_connection(store, name):
    """Every second of 20 pipelined reads is cancelled, and the others must get their own streams' events.
    (Scenario 9.)"""
    async def main():
        async with AsyncClient(*store.urls(), timeout=DEADLINE_S) as db:
            async def read(number):
                return [event.data async for event in db.read(f"{name}-{number}")]

            await db.append(*(NewEvent(f"{name}-{number}", "E", number) for number in range(20)))
            for turns in range(20):
                tasks = [asyncio.create_task(read(number)) for number in range(20)]
                for _ in range(turns % 5):
                    await asyncio.sleep(0)
                for task in tasks[1::2]:
                    task.cancel()
                assert await asyncio.gather(*tasks[::2]) == [[number] for number in range(0, 20, 2)]

    asyncio.run(main())


def test_a_started_worker_outlives_exits_and_cancellations(store, name):
    """Handlers of even versions raise SystemExit or CancelledError. That fails only their events, so the two others get
    results. (Scenario 36.)"""
    group = Group(name, "g", max_deliveries=1)

    def exits(view, event):
        return NewEvent(f"{name}-out", "Done") if event.version % 2 else sys.exit()

    async def awaits_a_cancelled_task(view, event):
        (task := asyncio.create_task(asyncio.sleep(0))).cancel()
        return NewEvent(f"{name}-out", "Done") if event.version % 2 else await task

    async def main():
        async with AsyncClient(*store.urls(), timeout=DEADLINE_S) as db:
            await db.append(*[NewEvent(name, "Job")] * 2)
            await db.start_worker(group, awaits_a_cancelled_task, follow=False)

    with Client(*store.urls(), timeout=DEADLINE_S) as db:
        db.append(*[NewEvent(name, "Job")] * 2)
        db.start_worker(group, exits, follow=False).result()
        asyncio.run(main())
        assert len(list(db.read(f"{name}-out"))) == 2


@pytest.mark.parametrize("wait", ["result", "exception"])
def test_a_signal_that_reaches_another_thread_stops_a_started_worker(store, name, wait):
    """A thread that is just starting may take a signal that was sent to the process. Python runs the signal's handler
    only in the main thread, and doesn't wake it for that. (Scenario 37.)"""
    def send(view, event):
        wait_for("the main thread waits", lambda: sys._current_frames()[main].f_code.co_name == "wait")
        signal.pthread_kill(threading.get_ident(), signal.SIGUSR1)
        wait_for("the stop", view.is_stopping)

    main, db = threading.get_ident(), Client(*store.urls(), timeout=DEADLINE_S)
    db.append(NewEvent(name, "Job"))
    previous = signal.signal(signal.SIGUSR1, lambda *_: db.close())
    try:
        assert getattr(db.start_worker(Group(name, "g"), send), wait)(DEADLINE_S) is None
    finally:
        signal.signal(signal.SIGUSR1, previous)


def test_a_shutdown_waits_for_a_projection_s_batch(store, name):
    """The loop's body blocks until the shutdown begins, and must be finished when that returns. (Scenario 37.)"""
    db, begun, steps = Client(*store.urls(), timeout=DEADLINE_S), threading.Event(), []

    def project():
        for _ in db.project(f"$ce-{name}"):
            begun.set()
            with contextlib.suppress(ValueError):  # if the shutdown has begun
                list(db.follow(name))
            steps.append("applied")

    threading.Thread(target=project).start()
    assert begun.wait(DEADLINE_S) and db.shutdown(DEADLINE_S) and steps == ["applied"]


def test_one_client_serves_several_event_loops(store, name):
    db = AsyncClient(*store.urls(), timeout=DEADLINE_S)
    assert [asyncio.run(db.append(NewEvent(name, "E"))) for _ in range(3)] == [[0], [1], [2]]
    asyncio.run(db.close())


class Currency(enum.Enum):
    EURO = "EUR"


@dataclass
class Money:
    amount: Decimal
    currency: Currency


@dataclass
class Paid:
    parts: list[Money]
    at: datetime | None = None
    by: dict[int, tuple[uuid.UUID, ...]] | None = None


def test_a_codec_keeps_types_and_upcasts(db, name):
    codec, money = Codec(Paid), [Money(Decimal("0.10"), Currency.EURO)]
    codec.upcaster(Paid, 1)(lambda old: {"parts": [{"amount": old["euros"], "currency": "EUR"}], "unknown": 1})
    paid = Paid(money, datetime.now(UTC), {7: (uuid.uuid4(),)})
    db.append(NewEvent(name, "Paid", {"euros": "0.10"}), codec.encode(name, paid), NewEvent(name, "Other", "text"),
              codec.encode(name, paid))
    db.erase(name, [3])
    assert list(map(codec.decode, db.read(name))) == [Paid(money), paid, None, None]
    with pytest.raises(ValueError, match="upgrade this reader"):
        Codec(Paid).decode(Event.of(codec.encode(name, paid)))
    with pytest.raises(TypeError, match="none of the codec's classes"):
        codec.encode(name, money[0])


def test_given_when_then_decides_as_a_node_does(db, name):
    """`given` runs a decision on a list of events, without a server. The events of a real `decide` are the expected
    ones."""
    history = [NewEvent(name, "Opened", 5), NewEvent(f"{name}-x", "Enrolled", tags=[name]),
               *(NewEvent(f"{name}-{n}{{school}}", "AB"[n % 2], tags=[name, f"{name}{n}"]) for n in range(3))]
    own = Query("school", types=["B"], tags=[name], match=[shop.SCHOOL])

    def report(view):
        found = view.read(own | Query("school", tags=[f"{name}2"], match=[shop.SCHOOL])) + view.read(name, 0)
        total = view.fold(name, 0, lambda total, event: total + event.data, Snapshots(int, 1))
        return NewEvent(name + "{school}", "Seen", [total, *(event.stream for event in found)])

    async def count(view):
        return NewEvent(name, "Counted", len(await view.read(name)))

    db.append(*history)
    given(*history).when(report).then(*db.decide(report).events)
    asyncio.run(given(*history).when_async(count)).then(NewEvent(name, "Counted", 1))
    with pytest.raises(shop.Refusal):
        given(*history).when(shop.enrol(name, name))
    with pytest.raises(AssertionError, match="expected"):
        given(*history).when(report).then()
    assert list(db.read(name)) == list(db.read(name)) != [Event.of(history[0])]


def test_hooks_see_requests_and_handlers(connect, lossy, name, caplog):
    """Hooks add no metadata to an append with the caller's own key, so the second event's handler finds no trace."""
    class Tracing(Hooks):
        span = "outer"

        def metadata(self):
            return {"traceparent": self.span}

        @contextlib.contextmanager
        def handling(self, event):
            self.span = event.meta.get("traceparent", "") + " inner"
            yield

        def on_request(self, command, address, seconds, error):
            tries.append((command, error))

    (proxy, url), tries = lossy, []
    db, proxy.lose_reply_to = connect(url, routes=False, hooks=Tracing()), "ECOMMIT"
    db.append(NewEvent(name, "E"))
    assert tries == [("ECOMMIT", "CONNECTION"), ("ECOMMIT", None)]
    db.append(NewEvent(name, "E"), key="own")
    for lease in 30, 20:
        db.work(Group(name, "g", lease=timedelta(seconds=lease)), lambda view, event: NewEvent(f"{name}-out", "E"),
                follow=False)
    assert [event.meta["traceparent"] for event in db.read(f"{name}-out")] == ["outer inner", " inner"]
    assert caplog.messages == [f"g on {name} changes lease from 30000 to 20000"]


def test_a_failing_hook_does_not_hide_a_stored_append(connect, lossy, name, caplog):
    class Failing(Hooks):
        def on_request(self, command, address, seconds, error):
            raise OSError("the collector of metrics is down")

    _, url = lossy
    assert connect(url, routes=False, hooks=Failing()).append(NewEvent(name, "E")) == [0]
    assert "the hook on_request has failed" in caplog.messages


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_an_unknown_option_is_named(kind):
    with pytest.raises(ValueError, match="there is no option `timeot`"):
        kind("redis://localhost:9090", timeot=3)


def test_a_wide_query_is_guarded_by_its_key(db, monkeypatch, name):
    """Above GUARDED_STREAMS_MAX streams, one guard covers the erasures of the whole partition key. It must notice this
    erasure, so that the function runs again and finds nothing."""
    monkeypatch.setattr("sierradb.decision.GUARDED_STREAMS_MAX", 0)
    db.append(NewEvent(name + "{school}", "E", tags=[name]))

    def count(view):
        found = view.read(Query("school", tags=[name], match=[shop.SCHOOL]))
        db.erase_tag(name)
        return NewEvent(name + "{school}", "Counted", len(found))

    assert db.decide(count).events[0].payload == 0


@pytest.mark.slow
def test_a_temporary_node_leaves_nothing(store, tmp_path_factory):
    tmp_path = tmp_path_factory.mktemp("n")  # short, for the paths of sockets
    program, began = store.nodes[0].binary, time.monotonic()
    with temporary_node(program) as url, Client(url, timeout=DEADLINE_S) as db:
        assert db.append(NewEvent("a", "E")) == [0]
        print(goal := Goal("the first append", time.monotonic() - began, 1))
    assert not goal.fails
    with pytest.raises(sierradb.UnavailableError, match="bucket.count|BUCKET_COUNT"):
        temporary_node(program, bucket_count=3).__enter__()
    code = f"import sierradb.testing as t\nwith t.temporary_node({program!r}) as url: input(url + '\\n')"
    with subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                          env=os.environ | {"TMPDIR": str(tmp_path)}) as test:
        port = urlsplit(test.stdout.readline()).port
        assert list(tmp_path.iterdir())
        test.kill()
    wait_for("it is gone", lambda: not list(tmp_path.iterdir()) and port_free(port))
