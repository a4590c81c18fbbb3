"""Tests the Python library's older path, on which it commits by WATCH, MULTI, EAPPEND and XADD instead of ECOMMIT.

Here the user "older", who may not run ECOMMIT, forces that path; tests/upgrade runs it against older servers. A command
or an idempotency key must count once across both paths and across library versions. A marker is an event in a stream of
its own that records a command's id. A probe is a request by which the older path asks whether a key is stored. `lossy`
is a proxy that loses, delays or replaces chosen messages, and `name` a new stream name.

`decide(f)` calls f with a view, and appends its events unless what it has read has changed. The user "wide" may run
ECOMMIT, "writer" may only write, and "plain" may not use the snapshots' streams `folded-*`. The proxy calls
`before_break` before it breaks a connection, and with `hold_back` the node never gets the request. `routes=False` keeps
a client at the proxy. VECTORS is the test data that all libraries share."""

import contextlib
import itertools
import uuid

import pytest
import shop
from driven import Driven
from sierradb import Client, ConflictError, Group, NewEvent, RefusedError, UnknownOutcomeError
from sierradb import older as older_path
from sierradb.keys import keyed_id
from vectors import VECTORS


@pytest.fixture(params=[Client, pytest.param(Driven, marks=pytest.mark.slow)], ids=["blocking", "asyncio"])
def library(request):
    return request.param


@pytest.fixture
def lossy(lossy):
    return lossy[0], lossy[1].replace("shop:", "older:")


@pytest.mark.parametrize("has_id", [False, True])
def test_each_reply_is_lost_in_turn(db, connect, lossy, name, has_id):
    """Whichever reply is lost, a command takes effect once, and its function is called once. `shop.commands` returns
    five kinds of decisions, each with a stream and the number of events that it appends there."""
    proxy, url = lossy
    client, lost = connect(url, routes=False), set()
    for word in "ESCAN", "EQUERY", "WATCH", "ESVER", "EAPPEND", "XADD", "EXEC":
        db.append(NewEvent(name + word, "Opened", 100))
        for function, stream, count in shop.commands(name + word):
            before, calls = len(list(db.read(stream))), []
            proxy.lose_reply_to = word
            outcome = client.decide(lambda view, f=function, calls=calls: calls.append(1) or f(view),
                                    uuid.uuid4().hex if has_id else None)
            assert (len(calls), outcome.is_repeat, len(list(db.read(stream)))) == (1, False, before + count)
            lost |= {word} if proxy.lose_reply_to is None else set()
    assert len(lost) == 7


@pytest.mark.parametrize("reads_own", [False, True])
def test_a_stream_that_was_read_changes_after_a_lost_reply(db, connect, lossy, name, reads_own):
    proxy, url = lossy
    rules, seen = f"{name}-rules", []

    def decide(view):
        seen.append(len(view.read(rules)))
        if seen == [0]:
            db.append(NewEvent(rules, "Changed"))
            return NewEvent(name, "Outdated")
        proxy.lose_reply_to = "EXEC"
        return NewEvent(name, "Noted")

    def with_own(view):
        view.read(name)
        return decide(view)

    proxy.before_break = lambda: db.append(NewEvent(rules, "Changed"))
    assert connect(url, routes=False).decide(with_own if reads_own else decide).versions == [0]
    assert seen == [0, 1] and [event.type for event in db.read(name)] == ["Noted"]
    assert len(list(db.read(rules))) == 2


def test_a_lost_exec_is_not_sent_without_its_watch(db, connect, lossy, name):
    proxy, url = lossy
    proxy.hold_back, proxy.before_break = "EXEC", lambda: db.append(NewEvent(f"{name}-rules", "Changed"))
    connect(url, routes=False).decide(lambda view: NewEvent(name, "Noted", len(view.read(f"{name}-rules"))))
    assert [event.data for event in db.read(name)] == [1]
    assert proxy.commands[proxy.commands.index("EXEC", proxy.commands.index("EXEC") + 1) + 1] == "UNWATCH"


def test_a_refused_marker_turns_off_no_check_in_another_category(connect, lossy, name):
    """The proxy refuses the cart's first commit, as for a user whose pattern has only the orders' markers."""
    proxy, url = lossy
    client, order, cart = connect(url.replace("older:", "wide:"), routes=False), f"order-{name}", f"cart-{name}"

    def pay(view):
        view.read(order)
        return NewEvent(order, "Paid")

    client.decide(pay, "form 1")
    proxy.replies = {"ECOMMIT": [b"-NOPERM by the proxy\r\n"]}
    client.decide(lambda _: NewEvent(cart, "Filled"), "form 2", scope=cart)
    assert client.decide(pay, "form 1", scope=order).is_repeat


@pytest.mark.parametrize("first", ["older", "wide"])
@pytest.mark.parametrize("id, marker", VECTORS["python_markers"].items())
def test_a_marker_counts_on_each_path(connect, store, name, first, id, marker):
    """A transfer of 6 leaves 4, so the second function would now refuse. Both are repeats on either path. A `scope`
    needs ECOMMIT. The marker's stream has the partition key of the first read, by the name in braces."""
    older, newer = connect(*store.urls("older")), connect(*store.urls("wide"))
    newer.append(NewEvent(name, "Opened", 10))
    assert connect(*store.urls(first)).decide(shop.transfer(name, f"{name}-to", 6), id).versions == [1, 0]
    assert [event.type for event in newer.read(f"{marker}{{{name}}}")] == ["CommandHandled"]
    for pay in shop.transfer(name, f"{name}-to", 1), shop.transfer(name, f"{name}-to", 6):
        assert older.decide(pay, id).is_repeat and newer.decide(pay, id).is_repeat
        assert newer.decide(pay, id, scope=name).is_repeat
    with pytest.raises(RefusedError, match="NOPERM"):
        older.decide(pay, "new", scope=name)


def test_keys_workers_and_erasure(db, connect, store, name):
    older, event = connect(*store.urls("older")), NewEvent(name, "E")
    older.execute(["XADD", f"{name}-jobs", "*", "job", 1], ["XADD", f"{name}-jobs", "*", "job", 2])
    older.work(Group(f"{name}-jobs", "g"), lambda view, job: view.read(name) or [event][:job.version], follow=False)
    assert older.append(event, expected={name: 0}, key="k") == db.append(event, key="k") == [1]
    assert older.erase(name, [0]).count == 1 and db.execute(["XPENDING", f"{name}-jobs", "g"])[0][0] == 0
    older.erase(name)
    assert not list(db.read(name))


def as_before(db, events, guarded, key):
    """Appends as the older path of 0.4.0 and 0.5.0 did, where the streams `guarded` were expected to be empty."""
    commands, left = [], set(guarded)
    for number, event in enumerate(events):
        if event.stream in left:
            options = "EXPECTED_VERSION", "empty", "IDEMPOTENCY_KEY", f"{key}-{number}", "PAYLOAD", event.payload
            commands.append(["EAPPEND", event.stream, event.type, *options])
        else:
            fields = "event_name", event.type, "payload", event.payload
            commands.append(["XADD", event.stream, "IDMP", key, number, "*", *fields])
        left.discard(event.stream)
    db.execute(["MULTI"], *commands, ["EXEC"])


def test_an_earlier_library_finds_a_key_of_the_older_path(db, connect, store, name):
    events = transfer(name, "ab")
    connect(*store.urls("older")).append(*events, expected={events[0].stream: None}, key="k")
    as_before(db, events, [events[0].stream], "k")
    assert [len(list(db.read(event.stream))) for event in events] == [1, 1]


def test_an_ecommit_that_comes_after_the_probes_is_no_conflict(db, connect, store, name, monkeypatch):
    """`trace_key` sends the probes. The same append is stored right after them, and must count as this one's first
    try."""
    event, trace_key = NewEvent(name, "Paid"), older_path.trace_key

    def with_a_delayed_commit(*args):
        found = yield from trace_key(*args)
        db.append(event, expected={name: None}, key="k")
        return found

    monkeypatch.setattr(older_path, "trace_key", with_a_delayed_commit)
    assert connect(*store.urls("older")).append(event, expected={name: None}, key="k") == [0]
    assert len(list(db.read(name))) == 1


def transfer(name, targets):
    return [NewEvent(f"{name}-{target}", "Paid", str(number)) for number, target in enumerate(targets)]


@pytest.mark.parametrize("targets", ["a", "aba"])
@pytest.mark.parametrize("first", ["wide", "older", "0.5.0"])
def test_a_key_is_one_append_on_each_path(connect, store, name, first, targets):
    """Each repeat expects nothing, the versions of the first try, or those that it has just read."""
    clients = {user: connect(*store.urls(user)) for user in ("wide", "older", "writer")}
    for trial, guarded in enumerate(["", "a", "b", "ab"] if "b" in targets else ["", "a"]):
        prefix = f"{name}-{trial}"
        events, versions = transfer(prefix, targets), [0, 0, 1][:len(targets)]
        empty = {f"{prefix}-{target}": None for target in guarded}
        if first == "0.5.0":
            as_before(clients["wide"], events, empty, "k")
        else:
            clients[first].append(*events, expected=empty, key="k")
        current = {event.stream: version for event, version in zip(events, versions)}
        for client, expected in itertools.product(clients.values(), ({}, empty, current)):
            assert client.append(*events, expected=expected, key="k") == versions
        assert clients["older"].append(*events, expected={f"{prefix}-only-read": 5}, key="k") == versions
        assert {stream: len(list(clients["wide"].read(stream))) - 1 for stream in current} == current


@pytest.mark.parametrize("first", ["wide", "older", "0.5.0"])
def test_the_older_path_refuses_a_key_that_has_stored_other_events(db, connect, store, name, first):
    older, (debit, credit) = connect(*store.urls("older")), transfer(name, "ab")
    if first == "0.5.0":
        as_before(db, [debit, credit], [debit.stream, credit.stream], "k")
    else:
        connect(*store.urls(first)).append(debit, credit, key="k")
    other = NewEvent(debit.stream, "Other")
    for events in [credit, debit], [credit], [other, credit], [other, debit, credit]:
        for expected in {}, {events[0].stream: 0}:
            with pytest.raises(RefusedError, match="^EXISTS"):
                older.append(*events, expected=expected, key="k")
    assert [len(list(db.read(event.stream))) for event in (debit, credit)] == [1, 1]


@pytest.mark.parametrize("code, error", [("READERR", RefusedError), ("TRYAGAIN", None)])
def test_a_probe_that_fails_rules_no_key_out(db, connect, lossy, name, code, error):
    proxy, url = lossy
    as_before(db, events := transfer(name, "a"), [events[0].stream], "k")
    proxy.replies.update({command: [f"-{code} by the proxy\r\n".encode()] for command in ("EAPPEND", "EMAPPEND")})
    with pytest.raises(error) if error else contextlib.nullcontext():
        assert connect(url, routes=False).append(*events, key="k") == [0]
    assert len(list(db.read(events[0].stream))) == 1


def test_a_delayed_copy_on_the_older_path(db, connect, lossy, name):
    """The copy expects an empty stream, so an erasure makes its guard true again."""
    proxy, url = lossy
    older = connect(url, routes=False)
    proxy.hold_back, proxy.before_break = "EAPPEND", lambda: db.append(NewEvent(name, "Other"))
    with pytest.raises(ConflictError) as raised:
        older.append(NewEvent(name, "Own"), expected={name: None})
    assert not raised.value.is_final

    def pay(view):
        if view.read(name):
            proxy.replies["EAPPEND"] = [b"-READERR by the proxy\r\n"]
        return NewEvent(name, "Paid")

    db.erase(name)
    proxy.hold_back = "EAPPEND"
    with pytest.raises(UnknownOutcomeError):
        older.decide(pay)


@pytest.mark.parametrize("vector", VECTORS["streams"], ids=lambda vector: vector["partition_key"])
def test_the_ids_of_keys_are_in_the_vectors(vector):
    ids = [str(keyed_id(vector["stream"], vector["id"].encode(), number)) for number in (b"0", b"1")]
    assert ids == vector["key_event_ids"]


def test_an_erasure_that_may_leave_snapshots_warns(db, connect, store, name, caplog):
    name = f"order-{name[1:]}"
    db.append(*[NewEvent(name, "E", tags=[name])] * 2)
    assert db.erase(name, [0]).count == 1 and not caplog.messages
    assert connect(*store.urls("plain")).erase_tag(name) == [name]
    assert [name in message and "~folded-NAME" in message for message in caplog.messages] == [True]
