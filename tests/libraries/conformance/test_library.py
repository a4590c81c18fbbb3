"""Tests the basics of each client library: reads, guarded appends, retries, projections, workers, erasure and TLS.

Each test runs for each library, which `db` and `connect` drive in another process through the interface of Python's
blocking client. `name` is a new stream name. `db.decide(f)` calls f with a view, and appends its events unless what it
has read has changed. `lossy` is a proxy that loses the reply to a chosen command. The scenarios are those of
clients/SCENARIOS.md.

`routes=False` keeps a client from going straight to leaders, and so past the proxy. `timeout=0` allows one try. The
default user, "shop", may use only the tests' streams, and "wide" all keys. A stream's partition key comes from the part
of its name in braces, or else from all of it. A Query searches one such key, and for "shop" must be limited to its
streams by `match`. `$all` has all events in the order of their positions, and `$ce-`, `$et-` and `$tag-` those of a
category (the name up to its first dash), a type or a tag. The libraries read by ESCAN and EQUERY, and append by
ECOMMIT. An erasure removes events' content, but their versions stay used."""

import contextlib
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
import shop
from sierradb import (
    ConflictError,
    Erasure,
    Group,
    NewEvent,
    Query,
    RefusedError,
    UnavailableError,
    UnknownOutcomeError,
    keys,
)
from support import archive, marks
from support.certificate import Certificate
from support.node import wait_for
from support.proxy import Proxy
from support.timing import DEADLINE_S


def test_reads_page_in_both_directions(db, name):
    stream, count = f"{name}-1{{school}}", 1100
    events = [NewEvent(stream, name, {"n": n}, metadata=b"\xff", tags=[name, "b"]) for n in range(count)]
    assert db.append(*events) == list(range(count))
    query = Query("school", tags=[name], match=[shop.SCHOOL])
    for source in stream, f"$ce-{name}", f"$et-{name}", f"$tag-{name}", query:
        found = list(db.read(source))
        assert [(one.stream, one.version, one.data["n"]) for one in found] == [(stream, n, n) for n in range(count)]
        assert (found[0].type, found[0].metadata, found[0].tags) == (name, b"\xff", [name, "b"])
        place = found[5].version if source == stream else found[5].position
        assert [one.version for one in db.read(source, place, limit=3)] == [6, 7, 8]
        assert [one.version for one in db.read(source, place, backwards=True)] == [4, 3, 2, 1, 0]
        assert [one.version for one in db.read(source, backwards=True, limit=1002)] == [*range(count)][:-1003:-1]
    assert list(db.read(name)) == list(db.read(f"$ce-no{name}", backwards=True)) == []


def test_partition_keys_are_the_server_s(db, store, name):
    """`keys.key_of` must derive the server's key from odd names, and `keys.beside` name another stream with that key. A
    name that begins with a UUID in braces states its key."""
    explicit = "{0f5e9f2c-94a1-4b0e-a1d7-3f1f0a6a7c11}"
    streams = name, f"a{{{name}}}b{{c}}", f"{{}}{name}{{x}}", f"{name}}}{{", f"{name}ä", f"{explicit}own{name}"
    for number, stream in enumerate(streams):
        neighbour = keys.beside(stream, f"next{number}{name}")  # a partition has each name under one key only
        db.append(NewEvent(stream, name), NewEvent(neighbour, "Next"))
        for each in stream, neighbour:
            [[key]] = store.admin("ESCAN", each, "+", "-", "COUNT", 1, "FIELDS", 1, "partition_key")["events"]
            assert key.decode() == str(keys.key_of(stream))
        assert [event.stream for event in db.read(f"$et-{name}", backwards=True, limit=1)] == [stream]


def test_appends_with_guards(db, name):
    event, other = NewEvent(name, "E"), f"{name}-other"
    assert db.append(event, event, expected={name: None, other: None}, key="first") == [0, 1]
    assert db.append(event, event, expected={name: None, other: None}, key="first") == [0, 1]
    for wrong in {name: None}, {name: 0}, {name: 2}, {other: 0}:
        with pytest.raises(ConflictError):
            db.append(event, expected=wrong)
    # An erased stream counts as empty, and goes on with its next version.
    db.erase(name)
    assert db.append(event, expected={name: None}) == [2]
    claim, taken = NewEvent(name + "{school}", "E", tags=[name]), Query("school", tags=[name], match=[shop.SCHOOL])
    db.append(claim, unless=taken)
    with pytest.raises(ConflictError):
        db.append(claim, unless=Query("school", types=["None"], match=[shop.SCHOOL]) | taken)


@pytest.mark.parametrize("has_id", [False, True])
def test_each_reply_is_lost_in_turn(db, connect, lossy, name, has_id):
    """Whichever reply is lost, a command takes effect once, and its function is called once. `shop.commands` returns
    five kinds of decisions, each with a stream and the number of events that it appends there. (Scenario 1.)"""
    proxy, url = lossy
    client, lost = connect(url, routes=False), set()
    for word in "ESCAN", "EQUERY", "ECOMMIT":
        db.append(NewEvent(name + word, "Opened", 100))
        for function, stream, count in shop.commands(name + word):
            before, calls = len(list(db.read(stream))), []
            proxy.lose_reply_to = word
            outcome = client.decide(lambda view, f=function, calls=calls: calls.append(1) or f(view),
                                    **{"command_id": uuid.uuid4().hex, "scope": stream} if has_id else {})
            assert (len(calls), outcome.is_repeat, len(list(db.read(stream)))) == (1, False, before + count)
            lost |= {word} if proxy.lose_reply_to is None else set()
    assert len(lost) == 3


def test_a_command_s_id_counts_once(db, name):
    """Of eight submissions with one id, one takes effect and the others are repeats, even if the function would now
    refuse or write elsewhere. The id is unique within the stream `scope`. A transfer raises Refusal if the balance is
    too low. (Scenario 3.)"""
    db.append(NewEvent(name, "Opened", 10))

    def open_order(view):
        return NewEvent(f"order-{uuid.uuid4()}{{{name}}}", name)

    for function in shop.transfer(name, f"{name}-to", 10), open_order:
        with ThreadPoolExecutor(4) as threads:
            outcomes = list(threads.map(lambda _, f=function: db.decide(f, f.__name__, scope=name), range(8)))
        assert sorted(outcome.is_repeat for outcome in outcomes) == [False] + [True] * 7
    assert shop.balance(db.read(name)) == 0 and len(list(db.read(f"$et-{name}"))) == 1
    with pytest.raises(shop.Refusal):
        db.decide(shop.transfer(name, f"{name}-to", 10), "another", scope=name)


def test_errors_say_what_is_true(db, connect, lossy, name):
    """A lost reply to a write leaves its outcome unknown. If a read fails or no node is reached, nothing was stored.
    (Scenario 5.)"""
    proxy, url = lossy
    client = connect(url, timeout=0, routes=False)
    proxy.lose_reply_to = "ECOMMIT"
    with pytest.raises(UnknownOutcomeError):
        client.append(NewEvent(name, "E"), key="once")
    assert client.append(NewEvent(name, "E"), key="once") == [0]
    proxy.lose_reply_to = "ESCAN"
    with pytest.raises(UnavailableError):
        client.decide(shop.transfer(name, name, 0))
    with Proxy(1) as closed:
        pass
    with pytest.raises(UnavailableError):
        connect(f"redis://127.0.0.1:{closed.port}", timeout=0.05).append(NewEvent(name, "E"))
    assert connect(f"redis://127.0.0.1:{closed.port}", url).append(NewEvent(name, "E")) == [1]


def test_a_refusal_after_a_lost_reply_leaves_the_outcome_unknown(db, connect, lossy, name):
    """The proxy turns the retry into ECLUSTER, which this user may not run. That refusal says nothing about the first
    try, which was stored: a repeat with the error's key gets its version. (Scenario 5.)"""
    proxy, url = lossy
    proxy.lose_reply_to, proxy.before_break = "ECOMMIT", lambda: proxy.renamed.update(ECOMMIT="ECLUSTER")
    with pytest.raises(UnknownOutcomeError) as raised:
        connect(url, routes=False).append(NewEvent(name, "E"))
    assert db.append(NewEvent(name, "E"), key=raised.value.key) == [0]


def test_a_failed_pipeline_leaves_no_watch(connect, name):
    """EXEC without MULTI fails, and leaves the WATCH. That must not abort a later transaction. An id is VERSION-1.
    (Scenario 9.)"""
    db, other = connect(routes=False), connect()
    with pytest.raises(RefusedError):
        db.execute(["WATCH", name], ["EXEC"])
    other.append(NewEvent(name, "E"))
    assert db.execute(["MULTI"], ["XADD", name, "IDMP", "", "k", "*", "event_name", "E"], ["EXEC"])[-1] == [b"1-1"]


def test_the_first_of_two_reads_is_the_guard(db, name):
    def count(view):
        if not (events := view.read(name)):
            db.append(NewEvent(name, "Counted", 0))
        view.read(name)
        return NewEvent(name, "Counted", len(events))

    db.decide(count)
    assert [event.data for event in db.read(name)] == [0, 1]


def test_loops_that_begin_after_close_run_or_raise(db, name):
    seen = []
    db.append(NewEvent(name, name))
    db.close()
    assert [item.stream for batch in db.project(f"$et-{name}", follow=False, erasures=False)
            for item in batch.items] == [name]
    db.work(Group(name, "g"), lambda view, event: seen.append(event.stream), follow=False)
    assert seen == [name]
    for endless in lambda: list(db.project(f"$et-{name}")), lambda: db.work(Group(name, "g"), lambda view, event: None):
        with pytest.raises(ValueError):
            endless()


@pytest.mark.parametrize("key", ["$all", "$ce-"])
def test_a_projection_resumes_and_reports_erasures(connect, store, name, key):
    """A projection yields batches of events and Erasures, each with a checkpoint to resume from. The checkpoint must
    also advance past other streams' events."""
    db = connect(*store.urls("wide" if key == "$all" else "shop"))
    key, first, second = key + name * (key != "$all"), f"{name}-1", f"{name}-2"

    def own(after, **options):
        batches = list(db.project(key, after, follow=False, **options))
        assert [batch.is_caught_up for batch in batches] == [False] * (len(batches) - 1) + [True]
        assert [batch.after for batch in batches] == [after, *(checkpoint for _, checkpoint, _ in batches[:-1])]
        items = [item for batch in batches for item in batch.items if item.stream.startswith(name)]
        return [(item.stream, list(item.versions) if isinstance(item, Erasure) else item.type) for item in items], \
            batches[-1].checkpoint

    begin = db.append(NewEvent(f"quiet{name}", "E"))
    db.append(NewEvent(first, "A"), NewEvent(first, "B"))
    items, checkpoint = own(begin.position)
    assert items == [(first, "A"), (first, "B")]
    db.erase(first, [1])
    db.append(NewEvent(second, "C"))
    db.erase(first)
    assert own(checkpoint, erasures=False)[0] == [(second, "C")]
    items, checkpoint = own(checkpoint)
    assert items == [(first, [1]), (second, "C"), (first, [0, 1])]
    db.append(NewEvent(f"quiet{name}", "E"))
    assert own(checkpoint)[0] == [] and own(checkpoint)[1] > checkpoint


@pytest.mark.slow
def test_a_live_projection_ends_with_its_client(db, name):
    with contextlib.closing(db):
        batches = db.project(f"$ce-{name}")
        assert next(batch for batch in batches if batch.is_caught_up).items == []
        db.append(NewEvent(f"{name}-1", "A"))
        assert [event.type for event in next(batch for batch in batches if batch.items).items] == ["A"]
    assert list(batches) == []


@pytest.mark.slow
@pytest.mark.parametrize("key", ["$et-{}", "{}"])
def test_workers_renew_leases_and_retry(connect, db, name, key):
    """Event 0 takes longer than its lease, and must be delivered once. Event 1 fails twice, and is retried. A group on
    `$et-` keeps each stream's order, but one on a stream is a queue. QUICK has a short backoff, and 1,000 deliveries.
    (Scenario 8.)"""
    group, seen, workers = Group(key.format(name), "g", **shop.QUICK | {"lease": timedelta(seconds=1.5)}), [], []
    db.append(*(NewEvent(name, name, number) for number in range(3)))

    def handle(view, event):
        seen.append(event.data)
        if event.data == 0:
            time.sleep(4)
        if seen.count(1) < 3 and event.data == 1:
            raise ConnectionError("the provider is down")
        return NewEvent(f"{name}-out", "Done", [event.stream, event.version, len(view.read(f"{name}-out"))])

    with ThreadPoolExecutor(2) as threads:
        workers = [connect(), connect()]
        jobs = [threads.submit(worker.work, group, handle) for worker in workers]
        try:
            wait_for("all are done", lambda: len(list(db.read(f"{name}-out"))) == 3, every=0.1)
        finally:
            for worker in workers:
                worker.close()
        assert [job.result() for job in jobs] == [None, None]
    done = [event.data for event in db.read(f"{name}-out")]
    assert sorted(version for _, version, _ in done) == [0, 1, 2] and [count for *_, count in done] == [0, 1, 2]
    assert (seen.count(0), seen.count(1)) == (1, 3)
    assert key == "{}" or done == [[name, number, number] for number in range(3)]


@pytest.mark.slow
def test_a_worker_loses_each_reply_in_turn(connect, db, lossy, name):
    """Whichever reply is lost, each event gets one result, and none stays pending. QUICK has a short lease and backoff.
    (Scenario 1.)"""
    proxy, url = lossy
    group, client = Group(f"$et-{name}", "g", **shop.QUICK), connect(url, routes=False)

    def handle(view, event):
        return NewEvent(f"{name}-out", "Done")

    for number, word in enumerate(["XGROUP", "XREADGROUP", "ECOMMIT"], 1):
        db.append(NewEvent(name, name))
        proxy.lose_reply_to = word
        wait_for("it is handled", lambda n=number: client.work(group, handle, follow=False)
                 or len(list(db.read(f"{name}-out"))) == n)
        assert proxy.lose_reply_to is None
    assert [db.execute(["XPENDING", group.key, "g"])[0][0], len(list(db.read(f"{name}-out")))] == [0, 3]


def test_a_schedule_comes_or_is_cancelled(db, name):
    """An event with `due` is stored as `$scheduled`, and appended when it is due. A cancellation races with that, and
    exactly one of the two must happen. The last one is due in an hour, so its cancellation wins. (Scenario 12.)"""
    for number in range(10):
        stream = f"{name}-{number}"
        db.append(NewEvent(stream, "Due", "late", due=timedelta(milliseconds=number if number < 9 else 3600000)))
        wanted = "ScheduleCancelled" if db.cancel(stream) else "Due"
        assert [event.type for event in db.read(stream)] == ["$scheduled", wanted] and not db.cancel(stream)
    assert wanted == "ScheduleCancelled"


@pytest.mark.slow
def test_erased_content_is_gone_when_the_wait_ends(connect, own_store, request, tmp_path):
    """No file of a node or of the archive, the continuous backup, may then have an erased payload. The search
    finds the numbers of the strings `<mark N>`, and mark 9 must stay. (Scenario 13.)"""
    def found():
        """Returns the marks of the archive, whose objects are compressed, and those of each node."""
        return [archive.marks_in(tmp_path) | marks.on_disk(tmp_path), *(marks.on_disk(n.dir) for n in store.nodes)]

    with own_store(request.config.getoption("nodes")) as store:
        for node in store.nodes:
            node.config |= {"deletion.within_ms": 2000, "archive.url": tmp_path, "archive.interval_ms": 50,
                            "archive.undo_ms": 0}
        store.start()
        db = connect(*store.urls())
        streams = ["person-1", "{0f5e9f2c-94a1-4b0e-a1d7-3f1f0a6a7c11}order-2", "order-3"]
        db.append(*(NewEvent(stream, "E", f"<mark {n}>", tags=["ann"] * (n < 2)) for n, stream in enumerate(streams)))
        db.append(NewEvent("s-kept", "E", "<mark 9>"))
        wait_for("all marks are everywhere", lambda: all(each == {0, 1, 2, 9} for each in found()))
        assert db.wait_until_gone(*streams, timeout=0)
        assert db.erase_tag("ann") == sorted(streams[:2])
        # This fold stores a snapshot with the stream's payload, which the erasure must remove too.
        db.decide(lambda view: view.fold("order-3", 1) and None)
        assert db.wait_until_gone(*streams[:2], db.erase("order-3"), timeout=DEADLINE_S)
        assert set().union(*found()) <= {9}
        wait_for("mark 9 is everywhere", lambda: all(each == {9} for each in found()))
        assert [event.is_erased for event in db.read("person-1")] == [True]


@pytest.mark.slow
def test_tls(connect, own_store, tmp_path):
    certificate = Certificate(tmp_path)
    with own_store(1, tls=False) as store:
        store.nodes[0].config |= certificate.config
        store.nodes[0].start(wait=False)
        url = store.urls()[0].replace("redis://", "rediss://").replace("127.0.0.1", "localhost")
        assert connect(f"{url}?ssl_ca_certs={certificate.cert}").append(NewEvent("a", "E")) == [0]
        trusted = f"{url}?ssl_ca_certs={certificate.cert}"
        (notes := tmp_path / "notes.txt").write_text("no certificate")
        files = f"{trusted}.missing", f"{url}?ssl_ca_certs={notes}"
        for wrong in url, trusted.replace("localhost", "127.0.0.1"), *files:
            for call in lambda db: db.ping(), lambda db: db.append(NewEvent("a", "E")):
                with pytest.raises(RefusedError, match="^TLS "):
                    call(connect(wrong))
        assert connect(url, trusted, routes=False).append(NewEvent("a", "E")) == [1]
