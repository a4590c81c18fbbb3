"""Tests how each client library commits: guards, requests that arrive late, snapshots, error codes, and stored bytes.

Each test runs for each library, which `db` and `connect` drive in another process through the interface of Python's
blocking client. `name` is a new stream name. `db.decide(f)` calls f with a view, and appends its events unless what it
has read has changed, in which case f runs again.

The proxy breaks the connection at a chosen command, and calls `before_break` first. With `lose_reply_to` the node has
got the request. With `hold_back` it gets it only at `deliver_late`. `replies` are given in the node's place. The
scenarios are those of clients/SCENARIOS.md.

The libraries read by ESCAN, and commit by ECOMMIT, whose guards are the conditions on what was read. An erasure removes
events' content, and a read's token lets a guard notice that. An erased event loses its tags, so `erase_tag` can make a
query's guard hold again. A trim (XTRIM) removes a stream's oldest events. Streams with `{school}` in their names share
a partition key, which a Query searches; `elsewhere=True` lets a decision read it and append under another. A command's
id is unique within the stream `scope`. `routes=False` keeps a client at the proxy, and `timeout=0` allows one try.
VECTORS is the test data that all libraries share."""

import contextlib
import json
import re
from datetime import UTC, datetime
from pathlib import Path

import pytest
import shop
from driver import TESTED, RemoteClient
from sierradb import ConflictError, NewEvent, Query, RefusedError, RestoredError, UnavailableError, UnknownOutcomeError
from sierradb.folding import snapshots_of
from support.node import ROOT
from support.timing import DEADLINE_S
from vectors import VECTORS


@pytest.fixture
def proxied(connect, lossy):
    """Yields the proxy, and a client behind it. Each of its connections must ask for linearizable reads."""
    proxy, url = lossy
    yield proxy, connect(url, routes=False)
    for session in proxy.sessions:
        names = [name for name, *_ in session]
        assert "ESCAN" not in names or ["ECONSISTENCY", b"LINEARIZABLE"] in session[:names.index("ESCAN")]


@pytest.fixture(params=["stream", "query"])
def source(request, name):
    """Returns a stream or a query that has the events which `rule` makes."""
    return f"{name}-rules{{school}}" if request.param == "stream" else \
        Query("school", tags=[name], match=[shop.SCHOOL], elsewhere=True)


def rule(name, payload=None):
    return NewEvent(f"{name}-rules{{school}}", "Changed", payload, tags=[name])


def test_a_command_takes_two_round_trips_and_no_further_event(db, store, proxied, name):
    """The id is stored with the command's one event. Another function with that id is a repeat, whatever it reads.
    EPOSITION returns the position of the store's end. (Scenario 19.)"""
    proxy, client = proxied
    client.decide(shop.transfer(name, name, 0), "first", scope=name)
    begin, proxy.commands = int(store.admin("EPOSITION")), []
    outcome = client.decide(lambda view: NewEvent(name, "Paid", len(view.read(name))), "second", scope=name)
    assert proxy.commands == ["ESCAN", "ECOMMIT"]
    stored = store.admin("ESCAN", "$all", begin + 1, "+", "FIELDS", 1, "position")["events"]
    assert stored == [[b"%d" % outcome.position]]
    for other_version in lambda view: view.read(f"{name}-first") or NewEvent(name, "Other"), lambda view: None:
        repeat = db.decide(other_version, "second", scope=name)
        assert (repeat.is_repeat, repeat.position) == (True, outcome.position)


@pytest.mark.parametrize("fault, calls", [("lose_reply_to", [0]), ("hold_back", [0, 1])])
def test_what_was_read_changes_before_the_retry(db, proxied, name, source, fault, calls):
    """If the first try was stored, the function isn't called again. If it never arrived, the retry meets a conflict,
    and the function decides anew. `calls` has what each call reads. (Scenarios 2, 20.)"""
    (proxy, client), seen = proxied, []
    setattr(proxy, fault, "ECOMMIT")
    proxy.before_break = lambda: db.append(rule(name))
    client.decide(lambda view: seen.append(len(view.read(source))) or NewEvent(name, "Noted", seen[-1]))
    assert (seen, [event.data for event in db.read(name)]) == (calls, calls[-1:])


@pytest.mark.parametrize("has_id", [False, True])
def test_a_delayed_copy_finds_its_guards_true_again(db, proxied, name, has_id):
    """The first try arrives after the second decision was stored, and after its conflict was erased. It must store
    nothing. (Scenario 20.)"""
    (proxy, client), query = proxied, Query("school", tags=[name], match=[shop.SCHOOL], elsewhere=True)
    client.decide(lambda view: None, "warm", scope=name)
    proxy.hold_back, proxy.before_break = "ECOMMIT", lambda: db.append(rule(name))
    client.decide(lambda view: NewEvent(name, "Noted", len(view.read(query))),
                  **{"command_id": "once", "scope": name} if has_id else {})
    db.erase_tag(name)
    proxy.deliver_late()
    assert [event.data for event in db.read(name)] == [1]


@pytest.mark.parametrize("arrives", [False, True])
def test_a_function_refuses_behind_its_own_delayed_copy(db, proxied, name, arrives):
    """The second call refuses. If the first try has arrived meanwhile, `decide` must report that as its success.
    (Scenario 20.)"""
    (proxy, client), query = proxied, Query("school", tags=[name], match=[shop.SCHOOL], elsewhere=True)
    proxy.hold_back, proxy.before_break = "ECOMMIT", lambda: db.append(rule(name))

    def pay(view):
        if proxy.held and arrives:
            db.erase_tag(name)
            proxy.deliver_late()
        if view.read(query) or view.read(name):
            raise shop.Refusal
        return NewEvent(name, "Paid")

    with contextlib.nullcontext() if arrives else pytest.raises(shop.Refusal):
        assert client.decide(pay).versions == [0]
    assert len(list(db.read(name))) == arrives


def test_a_conflict_behind_a_lost_request_is_final_only_if_it_lasts(db, proxied, name):
    """An erasure could make the stream empty again, so that the delayed try is still stored. A version never comes
    back. (Scenario 20.)"""
    proxy, client = proxied
    proxy.before_break = lambda: db.append(NewEvent(name, "Other"))
    for version, is_final in (None, False), (0, True):
        proxy.hold_back = "ECOMMIT"
        with pytest.raises(ConflictError) as raised:
            client.append(NewEvent(name, "Own"), expected={name: version})
        assert raised.value.is_final == is_final
    assert (raised.value.kind, raised.value.source, raised.value.version) == ("version", name, 1)


@pytest.mark.parametrize("has_id", [False, True])
@pytest.mark.parametrize("is_outage", [pytest.param(True, marks=pytest.mark.slow), False])
def test_a_failure_behind_a_lost_request_and_a_conflict_is_unknown(db, connect, lossy, name, has_id, is_outage):
    """Later tries fail, but the first is unanswered, so the error must not say that nothing was stored. The delayed
    copy is stored after the call has ended. (Scenario 20.)"""
    (proxy, url), query = lossy, Query("school", tags=[name], match=[shop.SCHOOL], elsewhere=True)
    client = connect(url, routes=False, timeout=5 if is_outage else DEADLINE_S)
    proxy.hold_back, proxy.before_break = "ECOMMIT", lambda: db.append(rule(name))

    def pay(view):
        if view.read(query):
            proxy.replies["ECOMMIT"] = [b"-%s by the proxy\r\n" % (b"LOADING" if is_outage else b"READERR")] * 1000
        return NewEvent(name, "Paid")

    with pytest.raises(UnknownOutcomeError):
        client.decide(pay, **{"command_id": "once", "scope": name} if has_id else {})
    db.erase_tag(name)
    proxy.deliver_late()
    assert [event.type for event in db.read(name)] == ["Paid"]


def test_a_late_erasure_leaves_newer_events(db, proxied, name):
    """The first try of an erasure arrives after its retry, and after a new event, which must stay. (Scenario 21.)"""
    proxy, client = proxied
    db.append(NewEvent(name, "Old"), NewEvent(name, "Old"))
    proxy.hold_back = "EERASE"
    assert [client.erase(stream).count for stream in (name, name + "-typo")] == [2, 0]
    db.append(NewEvent(name, "New"))
    proxy.deliver_late()
    assert [event.type for event in db.read(name)] == ["New"]


@pytest.mark.parametrize("appends_too", [False, True])
def test_a_decision_undoes_no_erasure(db, name, source, appends_too):
    """What the function has read is erased before its commit, so it must run again, and copy none of that. After a
    conflict of versions, only the oldest token shows the erasure. (Scenario 22.)"""
    calls = []

    def copy(view):
        texts = [event.text for event in view.read(source) if not event.is_erased]
        if not calls:
            db.erase_tag(name)
            db.append(*[rule(name, "new")] * appends_too, NewEvent(f"{name}-other", "E"))
        calls.append(texts)
        return NewEvent(name, "Copied", texts)

    db.append(rule(name, "address"))
    db.decide(copy)
    assert [event.data for event in db.read(name)] == [["new"] * appends_too]


def test_a_queue_under_the_same_key_is_no_conflict(db, name, source):
    """An erasure in another stream of the same partition key doesn't make the function run again. (Scenario 22.)"""
    queue, calls = f"{name}-queue{{school}}", []

    def decide(view):
        calls.append(view.read(source))
        db.erase(queue, db.append(NewEvent(queue, "Job")) if len(calls) == 1 else [])
        return rule(name)

    db.append(rule(name))
    assert (db.decide(decide).versions, len(calls)) == ([1], 1)


@pytest.mark.parametrize("has_id", [False, True])
@pytest.mark.parametrize("raises", [False, True])
def test_a_stale_refusal_is_decided_again(db, name, source, raises, has_id):
    """A function that raises or returns nothing also runs again if what it has read has changed. (Scenario 23.)"""
    def decide(view):
        if view.read(source):
            return NewEvent(name, "Allowed")
        db.append(rule(name))
        if raises:
            raise shop.Refusal
        return None

    assert db.decide(decide, **{"command_id": "id", "scope": name} if has_id else {}).versions == [0]


def test_a_busy_stream_starves_no_reader_and_is_read_once(db, proxied, name):
    """Each call makes its own read stale, yet `decide` must end. Each further read begins after the events that it has.
    (Scenario 23.)"""
    (proxy, client), seen = proxied, []
    db.append(NewEvent(name, "E"))
    client.decide(lambda view: seen.append(len(view.read(name))) or db.append(NewEvent(name, "E")) and None)
    starts = [request[2] for session in proxy.sessions for request in session if request[0] == "ESCAN"]
    assert (seen[:3], starts[:3]) == ([1, 2, 3], [b"-", b"1", b"2"])


def test_a_read_goes_on_behind_a_trim_but_not_behind_a_deletion(db, name):
    """A read after a version raises LookupError, shown here as [], if later events are missing or that version doesn't
    exist. Only version 2 is left after the trim. (Scenario 24.)"""
    def after(version):
        found = []
        with contextlib.suppress(LookupError):
            db.decide(lambda view: found.append([event.version for event in view.read(name, version)]))
        return found

    db.append(*[NewEvent(name, "E")] * 3)
    db.execute(["XTRIM", name, "MINID", 2])
    assert list(map(after, range(4))) == [[], [[2]], [[]], []]
    with pytest.raises(LookupError):
        folded(db, name)
    db.erase(name)
    db.append(NewEvent(name, "E"))
    assert after(2) == []


@pytest.mark.parametrize("count", [2, 3])
def test_a_stream_that_was_trimmed_to_nothing_does_not_begin_anew(db, name, count):
    """A fold over trimmed events raises LookupError. Three events get a snapshot. Only a deletion lets the state begin
    anew. (Scenario 24.)"""
    db.append(*[NewEvent(name, "E", "a")] * count)
    folded(db, name)
    db.execute(["XTRIM", name, "MAXLEN", 0])
    for _ in "while it is empty", "with a new event":
        with pytest.raises(LookupError):
            folded(db, name)
        db.append(NewEvent(name, "E", "b"))
    db.erase(name)
    db.append(NewEvent(name, "E", "c"))
    assert folded(db, name) == ("c", 1)


def folded(db, stream, schema=1):
    """Folds the stream's payloads into a string, with a snapshot each 3 events. Returns it, and how many events it
    read."""
    found = []
    db.decide(lambda view: found.append(view.fold(stream, 3, schema)))
    return "".join(found[-1][0]), found[-1][1]


def test_a_snapshot_is_only_a_cache(db, name):
    """A snapshot saves reading, but isn't used with another schema, after an erasure, or if it names the wrong last
    event. Snapshots are the events of a stream `folded-NAME`. An erased event is folded with an empty payload.
    (Scenario 24.)"""
    db.append(*(NewEvent(name, "E", letter, tags=[name + letter]) for letter in "abc"))
    assert [folded(db, name), folded(db, name)] == [("abc", 3), ("abc", 0)]
    db.append(NewEvent(name, "E", "d"))
    assert [folded(db, name), folded(db, name, 2), folded(db, name, 2)] == [("abcd", 1), ("abcd", 4), ("abcd", 0)]
    db.execute(["XDEL", name, "0-1"])
    assert folded(db, name, 2) == ("bcd", 4)
    [home] = {event.stream for event in db.read("$ce-folded") if event.stream.endswith(name)}
    [newest] = db.read(home, backwards=True, limit=1)
    db.append(NewEvent(home, "Snapshot", ["lost"], metadata=newest.meta | {"event_id": newest.id}))
    assert folded(db, name, 2) == ("bcd", 4)
    db.erase_tag(name + "b")
    assert not list(db.read(home)) and folded(db, name, 2) == ("cd", 4)


def test_a_user_without_snapshots(db, connect, store, library, name):
    """The user "plain" may not use the snapshots' streams. Its folds read all events, and its erasures are refused.
    Python's erasure warns instead, which test_python.py checks. (Scenario 24.)"""
    plain, name = connect(*store.urls("plain")), f"order-{name[1:]}"
    db.append(*[NewEvent(name, "E", "a")] * 3)
    assert [folded(plain, name), folded(plain, name)] == [("aaa", 3)] * 2
    if library.args[0].name not in ("blocking", "asyncio"):
        with pytest.raises(RefusedError, match="^NOPERM"):
            plain.erase(name)
        assert len(list(db.read(name))) == 3


def test_an_erasure_by_tag_that_breaks_off_can_be_repeated(db, connect, lossy, name):
    """The repeat must leave no content in the stream or its snapshots. Erased events have no tags, so they don't lead
    to their snapshots again. (Scenario 24.)"""
    proxy, url = lossy
    db.append(*[NewEvent(name, "E", "address", tags=[name])] * 3)
    folded(db, name)
    proxy.lose_reply_to = "EERASE"
    with pytest.raises(UnknownOutcomeError):
        connect(url, timeout=0, routes=False, socket_timeout=DEADLINE_S).erase_tag(name)
    db.erase_tag(name)
    assert not any(event.payload for stream in (name, snapshots_of(name)) for event in db.read(stream))


# Changes to a snapshot's metadata that make it unusable. `first` and `version` are the first and the last version that
# it covers, and `event_id` and `position` those of the last event.
MISFITS = [{"token": "0@65000"}, {"token": "no token"}, {"token": ""}, {"token": 7}, {"token": None}, {"version": -1},
           {"version": "2"}, {"version": 1.5}, {"version": 10**15}, {"version": 1e19}, {"version": None},
           {"event_id": None}, {"first": None}, {"position": "1"}, {"position": 1}, {"position": None}]


def test_a_snapshot_that_does_not_fit_is_replaced(db, name):
    """The first fold reads all 3 events, and stores a snapshot that the second one uses. None stands for a missing
    field. (Scenario 24.)"""
    def after_snapshot(payload, **changes):
        metadata = {field: value for field, value in (right | changes).items() if value is not None}
        db.append(NewEvent(home, "Snapshot", payload, metadata=metadata))
        return [folded(db, name), folded(db, name)]

    db.append(*(NewEvent(name, "E", letter) for letter in "abc"))
    folded(db, name)
    right = next(db.read(home := snapshots_of(name))).meta
    assert after_snapshot(["used"]) == [("used", 0)] * 2
    for changes in MISFITS:
        assert after_snapshot(["wrong"], **changes) == [("abc", 3), ("abc", 0)], changes
    for payload in b"", b"[no json", b"\xff":
        assert after_snapshot(payload) == [("abc", 3), ("abc", 0)], payload


@pytest.mark.parametrize("command, code", [("ESCAN", "READERR"), ("ESCAN", "NOPERM"), ("ECOMMIT", "INVALIDARG")])
def test_a_snapshot_that_is_refused_holds_up_no_command(db, proxied, name, command, code):
    """If a snapshot can't be read or confirmed, the fold reads all events. (Scenario 24.)"""
    proxy, client = proxied
    db.append(*[NewEvent(name, "E", "a")] * 3)
    folded(db, name)
    proxy.replies[command] = [f"-{code} by the proxy\r\n".encode()]
    assert folded(client, name) == ("aaa", 3)


@pytest.mark.parametrize("code", ["MAXSIZE", "WRITEERR", "NOPERM", "READERR"])
def test_a_snapshot_that_is_not_stored_holds_up_no_command(db, proxied, name, code):
    """If a snapshot can't be stored, the fold still returns its state. (Scenario 24.)"""
    proxy, client = proxied
    db.append(*[NewEvent(name, "E", "a")] * 3)
    proxy.replies["ECOMMIT"] = [f"-{code} by the proxy\r\n".encode()]
    assert folded(client, name) == ("aaa", 3) and not list(db.read(snapshots_of(name)))


def test_the_vectors_have_the_server_s_codes():
    """err.def gives each error a code and a class: NONE is a final refusal, after RETRY nothing was stored, and after
    UNKNOWN something may be. A code that several errors share has the last of their classes in that order. Nodes of
    0.7.0 also send UPGRADE."""
    classes = {"UPGRADE": "RETRY"}
    for code, kind in re.findall(r'^ERR\(\w+, +"(\w+)", +(\w+)', Path(ROOT, "common", "err.def").read_text(), re.M)[1:]:
        classes[code] = max(classes.get(code, kind), kind)  # NONE, RETRY, UNKNOWN
    assert VECTORS["error_classes"] == classes


@pytest.mark.parametrize("code, kind", VECTORS["error_classes"].items())
def test_each_code_is_the_right_error(db, connect, lossy, proxied, name, code, kind):
    """A single try raises the exception of the code's class. After a lost reply, a final refusal leaves the outcome
    unknown, unless each copy of the request would have got it. Other classes are retried. (Scenario 25.)"""
    (proxy, patient), reply = proxied, f"-{code} 0 by the proxy\r\n".encode()
    hasty, command = connect(lossy[1], timeout=0, routes=False, socket_timeout=DEADLINE_S), {"scope": name}
    final = ConflictError if code == "WRONGVER" else RefusedError
    proxy.replies["ECOMMIT"] = [reply]
    with pytest.raises({"NONE": final, "RETRY": UnavailableError, "UNKNOWN": UnknownOutcomeError}[kind]):
        hasty.decide(lambda view: NewEvent(name, "E"), "id", **command)
    proxy.lose_reply_to, proxy.before_break = "ECOMMIT", lambda: proxy.replies.update(ECOMMIT=[reply])
    of_any_copy = code in ("INVALIDARG", "MAXSIZE", "EXISTS", "WRONGVER")
    with pytest.raises(final if of_any_copy else UnknownOutcomeError) if kind == "NONE" else contextlib.nullcontext():
        patient.append(NewEvent(name, "E"))
    assert len(list(db.read(name))) == 1


@pytest.mark.parametrize("text", VECTORS["unstored_errors"])
def test_a_full_disk_is_no_unknown_outcome(db, connect, lossy, name, text):
    """A WRITEERR whose text says that nothing was stored is an UnavailableError. The error speaks only of its own
    request, so an earlier copy or a raw pipeline may have stored something. (Scenario 25.)"""
    (proxy, url), reply = lossy, f"-{text}\r\n".encode()
    hasty = connect(url, timeout=0, routes=False, socket_timeout=DEADLINE_S)
    proxy.replies.update(ECOMMIT=[reply], XADD=[reply])
    with pytest.raises(UnavailableError):
        hasty.append(NewEvent(name, "E"))
    with pytest.raises(UnknownOutcomeError):
        hasty.execute(["XADD", name, "*", "n", 1], ["XLEN", name])
    proxy.lose_reply_to = "ECOMMIT"
    proxy.before_break = lambda: proxy.replies.update(ECOMMIT=[reply, b"-NOPERM by the proxy\r\n"])
    with pytest.raises(UnknownOutcomeError):
        connect(url, routes=False).append(NewEvent(name, "E"))
    assert len(list(db.read(name))) == 1


def test_a_user_who_may_not_commit_is_told_so(db, connect, store, name):
    """The user may run XADD and DEL, which a library must not use instead. (Scenario 25.)"""
    client, event = connect(*store.urls("no-ecommit")), NewEvent(name, "E")
    db.append(event)
    for call, command in [(lambda: client.append(event), "ecommit"),
                          (lambda: client.decide(lambda view: view.read(name) and event), "ecommit"),
                          (lambda: client.decide(lambda view: event, "id", scope=name), "ecommit"),
                          (lambda: client.erase(name), "eerase")]:
        with pytest.raises(RefusedError, match=f"^NOPERM .*'{command}' command"):
            call()
    assert [one.type for one in db.read(name)] == ["E"]


def test_a_key_that_eappend_has_used_counts(db, name):
    """With COMPAT, the server also looks for an event that was stored with `IDEMPOTENCY_KEY key-N`. (Scenario 29.)"""
    db.execute(["EAPPEND", name, "Paid", "EXPECTED_VERSION", "empty", "IDEMPOTENCY_KEY", "k-0", "PAYLOAD", "1"])
    assert db.append(NewEvent(name, "Paid", b"1"), key="k") == [0] and len(list(db.read(name))) == 1


def test_two_projectors_and_a_checkpoint_of_another_store(db, name):
    """A page has 1,000 events, so the transaction of two must go into the next batch. A full checkpoint is
    POSITION@HISTORY, and one with a history that this store lacks raises RestoredError. (Scenario 26.)"""
    key = f"$ce-{name}"
    db.append(*[NewEvent(f"{name}-1", "E")] * 999)
    end = db.append(NewEvent(f"{name}-1", "E"), NewEvent(f"{name}-2", "E")).position
    batches = list(db.project(key, "0", follow=False, whole_transactions=True))
    assert [len(batch.items) for batch in batches if batch.items] == [999, 2] and batches[-1].checkpoint >= end
    assert [batch.after for batch in batches] == ["0", *(batch.full_checkpoint for batch in batches[:-1])]
    assert "@" in batches[-1].full_checkpoint
    with pytest.raises(RestoredError):
        list(db.project(key, f"{end}@1", follow=False))


def test_a_condition_on_another_key_is_refused(db, name):
    """The query would never see the decision's event, which has another partition key. (Scenario 10.)"""
    with pytest.raises(ValueError):
        db.decide(lambda view: view.read(Query("school", tags=[name], match=[shop.SCHOOL])) or NewEvent(name, "E"))


@pytest.mark.parametrize("second", sorted({"blocking", *TESTED}))
def test_another_library_repeats(db, drivers, store, name, second):
    """Command ids, idempotency keys, snapshots and metadata of one library count in another. (Scenario 29.)"""
    event = NewEvent(name, "E", b"x", due=datetime(datetime.now(UTC).year + 2, 1, 1, tzinfo=UTC))
    with contextlib.closing(RemoteClient(drivers(second), *store.urls(), timeout=DEADLINE_S)) as other:
        for id in "a:b/c (1)*ä", "x" * 65:
            assert [each.decide(lambda view: event, id, scope=name).is_repeat for each in (db, other)] == [False, True]
            assert [each.decide(lambda view: NewEvent(f"{name}-2", "E"), id, scope=f"{name}-2").is_repeat
                    for each in (other, db)] == [False, True]
            assert db.append(event, key=id, expected={f"{name}-other": None}) == other.append(event, key=id)
        assert [folded(db, name), folded(other, name)] == [("xxxx", 4), ("xxxx", 0)]
        assert {one.due for one in other.read(name)} == {event.due}
        metadata = {"ä<\n": [1, 2**53, 0.5, None, True, {"😀": ""}], "nothing": None}
        for number, (writer, reader) in enumerate([(db, other), (other, db)]):
            stream = f"{name}-ä{number}"
            writer.append(*[NewEvent(stream, "Ä", '"😀', metadata=metadata, tags=["ä"])] * 3)
            assert [folded(writer, stream), folded(reader, stream)] == [('"😀' * 3, 3), ('"😀' * 3, 0)]
            assert list(reader.read(stream)) == list(writer.read(stream))
            assert json.dumps(next(reader.read(stream)).meta, sort_keys=True) == json.dumps(metadata, sort_keys=True)


@pytest.mark.parametrize("vector", VECTORS["streams"], ids=lambda vector: vector["partition_key"])
def test_what_is_stored_is_in_the_vectors(db, store, vector):
    """Event ids, partition keys and snapshots must be the same in all libraries. A second library repeats what the
    first has stored. (Scenario 29.)"""
    stream = vector["stream"]
    db.append(NewEvent(stream, "E", b"a"), NewEvent(stream, "E", b"b"), key=vector["id"])
    db.decide(lambda view: NewEvent(stream, "E", b"c"), vector["id"], scope=stream)
    assert [event.id for event in db.read(stream)] == [*vector["key_event_ids"], vector["command_event_id"]]
    assert store.admin("ESCAN", stream, 0, 0)["events"][0]["partition_key"].decode() == vector["partition_key"]
    folded(db, stream)
    [snapshot] = db.read(vector["snapshot_stream"], backwards=True, limit=1)
    assert (snapshot.type, snapshot.data) == (VECTORS["snapshot"]["type"], ["a", "b", "c"])
    assert sorted(snapshot.meta) == VECTORS["snapshot"]["metadata"]
