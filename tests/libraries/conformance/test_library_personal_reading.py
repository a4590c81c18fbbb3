"""Tests how each client library reads personal fields and forgets their subjects. Only an erased key reads as null.

The fixtures are those of personal.py. `db` is a client without secrets. The scenarios are those of
clients/SCENARIOS.md."""

import base64
import contextlib
import json
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
from driver_values import Marked
from personal import OTHER_SECRET, SECRET, VALUE, names_a_key, order_of, requests_of, values
from sierradb import (
    DecodingError,
    ForgottenError,
    Group,
    NewEvent,
    Park,
    Query,
    RefusedError,
    UnavailableError,
    UnknownOutcomeError,
)
from sierradb.folding import snapshots_of
from support import boxes
from support.command_line import sierradb
from support.node import wait_for
from support.timing import DEADLINE_S

TEXT = json.dumps(VALUE).encode()


@pytest.fixture
def store(personal_store):
    return personal_store


def handled(db, group):
    events = []
    db.work(group, lambda view, event: events.append(event), follow=False)
    return events


def read_in_a_decision(db, source):
    reads = []
    db.decide(lambda view: reads.append(view.read(source)))
    return reads[-1]


def each_way_to_read(db, place, position, count):
    """Yields the name and the events of each way to read the stream, whose `count` events one command has stored."""
    query, group = Query(place.stream, tags=[place.name], match=[place.pattern]), os.urandom(4).hex()
    for name, source in ("stream", place.stream), ("category", place.key), ("query", query):
        yield name, list(db.read(source))
        yield f"{name}, backwards", list(db.read(source, backwards=True))[::-1]
    yield "view", read_in_a_decision(db, place.stream)
    yield "view of a query", read_in_a_decision(db, query)
    yield "events_of", db.events_of(position, place.stream)
    yield "project", [item for batch in db.project(place.key, follow=False) for item in batch.items]
    yield "stream's group", handled(db, Group(place.stream, group))
    yield "category's group", handled(db, Group(place.key, group))
    following = db.follow(place.stream)
    yield "follow", [next(following) for _ in range(count)]
    db.abort_last_loop()


def assert_undecodable(event):
    with pytest.raises(DecodingError) as raised:
        pytest.fail(f"it reads as {event.data}")
    assert (raised.value.stream, raised.value.version) == (event.stream, event.version)
    assert VALUE not in str(raised.value)


def sealed_order(subject, box):
    return {"cents": 1250, "to": {"$sealed": f"{subject}:{box}"}}


def store_order(place, subject, key):
    place.store_raw(place.stream, sealed_order(subject, boxes.seal(key, subject, b"r", 0, TEXT)))


def test_each_way_to_read_opens_fields_and_sees_a_subject_forgotten(app, db, place):
    """(Scenarios P7, P8 and P10.)"""
    events = [place.order(subject, tags=[place.name]) for subject in (place.ann, place.bob)]
    position, stored = app.decide(lambda view: events, "form 1", scope=place.stream).position, place.payloads()
    for value in VALUE, None:
        for way, found in each_way_to_read(app, place, position, len(events)):
            assert [event.data for event in found] == [order_of(place.ann, value), order_of(place.bob)], way
            assert [event.payload for event in found] == stored, way
        db.forget(place.ann)


@pytest.mark.parametrize("source", ["stream", "key"])
def test_a_schedule_fires_with_its_box(app, place, source):
    """(Scenario P7.)"""
    app.append(place.order(place.ann, due=timedelta(milliseconds=1)))
    wait_for("it has fired", lambda: len(place.stored()) == 2)
    assert [len(boxes.boxes_in(payload)) for payload in place.payloads()] == [1, 1]
    for group, value in ("before", VALUE), ("after", None):
        fired = handled(app, Group(getattr(place, source), group))
        assert [(event.type, event.data) for event in fired] == [("Placed", order_of(place.ann, value))]
        assert values(app.read(place.stream)) == [value] * 2
        app.forget(place.ann)


@pytest.mark.parametrize("source", ["stream", "key"])
def test_a_dead_letter_is_opened_anew_for_each_retry(app, store, place, source):
    """(Scenario P7.)"""
    def park(view, event):
        seen.extend(values([event]))
        raise Park("later")

    group, seen = Group(getattr(place, source), "g"), []
    app.append(place.order(place.ann))
    for tries in 1, 2, 3:
        if tries == 3:
            app.forget(place.ann)
        wait_for("it is delivered", lambda n=tries: app.work(group, park, follow=False) or len(seen) == n)
        retried = sierradb(store.nodes[0], "groups", "retry", group.key, "g")
        assert retried.returncode == 0, retried.stderr
    assert seen == [VALUE, VALUE, None]


def test_boxes_are_found_by_the_scanner(app, place):
    """Another writer may escape and space them. One within a string is text. (Scenario P7.)"""
    box = boxes.seal(place.store_key(place.ann), place.ann, b"r", 0, '"Zoë 🙂"'.encode())
    escaped, text = f"{place.ann}\\u003a{box}".replace("/", "\\/"), json.dumps({"$sealed": f"{place.ann}:{box}"})
    place.store_raw(place.stream, f'[ {{ "\\u0024sealed"\n: "{escaped}" }}, {json.dumps(text)}, {text}]')
    assert next(app.read(place.stream)).data == [Marked(place.ann, "Zoë 🙂"), text, Marked(place.ann, "Zoë 🙂")]


@pytest.mark.parametrize("metadata", [{"note": "sealed_version"}, {"inner": {"sealed_version": 1}}], ids=str)
def test_without_sealed_version_an_event_is_read_as_it_is_stored(watched, lossy, place, metadata):
    """Otherwise a user's input in an older event could borrow a box. (Scenario P7.)"""
    data = sealed_order(place.ann, boxes.seal(place.store_key(place.ann), place.ann, b"r", 0, TEXT))
    place.store_raw(place.stream, data | {"from": {"$personal": place.ann, "value": 1}}, metadata)
    assert next(watched.read(place.stream)).data == json.loads(place.payloads()[0])
    assert not any(map(names_a_key, requests_of(lossy[0])))


def test_forget_needs_no_secret_and_may_be_repeated(app, connect, lossy, place):
    """The key stays on this store's disks for hours, which the repeat's receipt must show too. (Scenario P8.)"""
    (proxy, url), stream = lossy, f"sealkey-{place.ann}"
    db = connect(url, routes=False)
    app.append(place.order(place.ann))
    for lost in "EERASE", None:
        proxy.lose_reply_to = lost
        erased = db.forget(place.ann)
        assert erased.stream == stream and not place.stored(stream)
        assert not db.wait_until_gone(erased, timeout=0)
    assert values(app.read(place.stream)) == [None]
    assert b"folded-" not in repr(requests_of(proxy)).encode()


def test_a_subject_is_forgotten_for_good_before_its_first_event(app, db, place):
    """A later event in the key's stream is no key. (Scenario P8.)"""
    db.forget(place.ann)
    key = place.store_key(place.ann)
    store_order(place, place.ann, key)
    assert values(app.read(place.stream)) == [None]
    with pytest.raises(ForgottenError):
        app.append(place.order(place.ann))
    db.forget(place.ann)
    assert not place.stored(f"sealkey-{place.ann}")


@pytest.mark.parametrize("how", ["XDEL", "DEL", "empty"])
def test_what_else_means_forgotten(app, place, how):
    """An operator may erase a key. The payload `{}` is left if `forget` breaks off. (Scenario P8.)"""
    key = place.store_key(place.ann, "{}" if how == "empty" else None)
    store_order(place, place.ann, key)
    if how != "empty":
        place.store.admin(how, f"sealkey-{place.ann}", *["0-1"] * (how == "XDEL"))
    assert values(app.read(place.stream)) == [None]
    with pytest.raises(ForgottenError):
        app.append(place.order(place.ann))


def test_forget_wins_both_races_with_a_new_key(app, watched, lossy, place):
    """Each time, the other call comes right before the XADD of version 0. (Scenario P8.)"""
    def before_xadd(call):
        calls = [call]
        lossy[0].before_request = lambda request: request[0] == "XADD" and calls and calls.pop()()

    before_xadd(lambda: app.forget(place.ann))
    with pytest.raises(ForgottenError):
        watched.append(place.order(place.ann))
    before_xadd(lambda: app.append(place.order(place.bob)))
    watched.forget(place.bob)
    assert [event.data for event in app.read(place.stream)] == [order_of(place.bob, None)]
    assert not place.stored(f"sealkey-{place.ann}") and not place.stored(f"sealkey-{place.bob}")


def test_a_refused_forget_says_so(app, connect, store, place):
    """(Scenario P8.)"""
    app.append(place.order(place.ann))
    with pytest.raises(RefusedError, match="NOPERM"):
        connect(*store.urls(f"{store.user}-keyless")).forget(place.ann)
    assert values(app.read(place.stream)) == [VALUE]


@pytest.mark.slow
@pytest.mark.parametrize("personal_store", ["acme"], indirect=True)
def test_a_tenant_can_t_read_write_or_forget_another_s_subject(app, place):
    """(Scenario P8.)"""
    theirs = f"{place.name}{{globex}}"
    key = place.store_key(theirs)
    store_order(place, theirs, key)
    assert_undecodable(next(app.read(place.stream)))
    with pytest.raises(RefusedError, match="NOPERM"):
        app.forget(theirs)
    with pytest.raises((RefusedError, DecodingError)):
        app.append(place.order(theirs))
    assert place.key_of(theirs) == key and len(place.stored()) == 1


def spoil_key(place, fault):
    """Leaves Ann with a key that can't be had, and returns the one that sealed her field."""
    key, stream = os.urandom(64), f"sealkey-{place.ann}"
    payloads = {"other secret": boxes.wrap_key(OTHER_SECRET, place.ann, key),
                "other subject": boxes.wrap_key(SECRET, place.bob, key),
                "short": boxes.wrap_key(SECRET, place.ann, key[:32])}
    if fault.startswith("trimmed"):
        for _ in range(1 + (fault == "trimmed before a copy")):
            place.store_key(place.ann, boxes.wrap_key(SECRET, place.ann, key))
        assert place.store.admin("XTRIM", stream, "MINID", "1-1") == 1
    elif fault != "missing":
        place.store_raw(stream, payloads.get(fault, fault), None, "KeyMade")
    return key


@pytest.mark.parametrize("fault", ["missing", "trimmed", "trimmed before a copy", "other secret", "other subject",
                                   "short", "", "null", "[]", '{"key":null}', '{"key":"AAAA"}', '{"other":1}', "{"])
def test_a_key_that_can_t_be_had_fails_only_its_own_events(app, place, fault):
    """It also fails a write, unless there is no key yet. `forget` still works. (Scenario P9.)"""
    store_order(place, place.ann, spoil_key(place, fault))
    app.append(place.order(place.bob))
    for bad, good in app.read(place.stream), handled(app, Group(place.stream, "g")):
        assert_undecodable(bad)
        assert values([good]) == [VALUE]
    if fault != "missing":
        with pytest.raises(DecodingError) as raised:
            app.append(place.order(place.ann))
        assert f"sealkey-{place.ann}" in str(raised.value) and len(place.stored()) == 2
    app.forget(place.ann)
    assert values(app.read(place.stream)) == [None, VALUE]


def test_a_reader_without_the_permission_or_a_secret_gets_no_null(app, connect, db, store, place):
    """That holds for a subject who is forgotten, too. (Scenario P9.)"""
    app.append(place.order(place.ann), place.order(place.bob), NewEvent(place.stream, "Paid", 1250))
    app.forget(place.bob)
    for reader in db, connect(*store.urls(f"{store.user}-keyless"), secrets=[SECRET]):
        *sealed, plain = reader.read(place.stream)
        assert (len(sealed), plain.data) == (2, 1250)
        for event in sealed:
            assert_undecodable(event)


def test_with_an_empty_list_of_secrets_fields_stay_sealed(app, connect, lossy, place):
    """(Scenario P9.)"""
    app.append(place.order(place.ann), place.order(place.bob))
    app.forget(place.bob)
    db = connect(lossy[1], routes=False, secrets=[])
    for events in db.read(place.stream), handled(db, Group(place.stream, "g")):
        assert [event.data for event in events] == \
            [{"cents": 1250, "to": Marked(subject, is_sealed=True)} for subject in (place.ann, place.bob)]
    assert not any(map(names_a_key, requests_of(lossy[0])))


def test_a_bad_box_is_undecodable(app, place):
    """Bob has Ann's key, so only the associated data tells their boxes apart. A box's content must be one JSON value.
    (Scenario P9.)"""
    key = place.store_key(place.ann)
    place.store_key(place.bob, boxes.wrap_key(SECRET, place.bob, key))
    box = boxes.seal(key, place.ann, b"r", 0, json.dumps(VALUE * 2).encode())
    raw = base64.b64decode(box)
    assert box.endswith("=")
    flipped = [base64.b64encode(raw[:at] + bytes([raw[at] ^ 1]) + raw[at + 1:]).decode() for at in (0, 20, -2)]
    contents = [boxes.seal(key, place.ann, b"r", 0, text) for text in (VALUE.encode(), b"", TEXT + b'},"cents":{"a":0')]
    bad = [*flipped, *contents, box[:-8], box[:16], box.rstrip("="), f"{box[:8]} {box[8:]}", "", "!"]
    forms = [*(sealed_order(place.ann, each) for each in bad), sealed_order(place.bob, box), sealed_order("a b", box),
             {"to": {"$sealed": box}}, {"to": {"$sealed": None}}, {"to": {"$sealed": f"{place.ann}:{box}", "more": 1}}]
    for form in forms:
        place.store_raw(place.stream, form)
    for version in 2, 1:
        place.store_raw(place.stream, sealed_order(place.ann, box), {"sealed_version": version})
    *events, good = app.read(place.stream)
    for event in events:
        assert_undecodable(event)
    assert (len(events), values([good])) == (len(forms) + 1, [VALUE * 2])


class KeyOutage:
    """Breaks each connection that asks for a key, until `is_over` is set."""

    def __init__(self, proxy):
        self.hits, self.is_over, proxy.before_request = 0, threading.Event(), self.judge

    def judge(self, request):
        if names_a_key(request) and not self.is_over.is_set():
            self.hits += 1
            raise EOFError


def test_an_outage_of_the_keys_fails_the_read(app, hasty, lossy, place):
    """(Scenario P9.)"""
    app.append(place.order(place.ann))
    db, outage = hasty, KeyOutage(lossy[0])
    for call in (lambda: list(db.read(place.stream)), lambda: read_in_a_decision(db, place.stream),
                 lambda: db.append(place.order(place.ann))):
        with pytest.raises(UnavailableError):
            call()
    outage.is_over.set()
    assert values(db.read(place.stream)) == [VALUE]


def test_a_refused_login_is_no_fault_of_a_key(app, hasty, lossy, place):
    """An application may pass over an event that it can't decode, so the read itself must fail. (Scenario P9.)"""
    def refuse(request):
        if names_a_key(request):
            proxy.replies[request[0]] = [b"-WRONGPASS invalid username-password pair or user is disabled.\r\n"]

    app.append(place.order(place.ann))
    proxy = lossy[0]
    proxy.before_request = refuse
    with pytest.raises(RefusedError, match="WRONGPASS"):
        list(hasty.read(place.stream))


@pytest.mark.slow
@pytest.mark.parametrize("loop", ["follow", "project", "work"])
def test_a_loop_outlasts_an_outage_of_the_keys(app, hasty, lossy, place, loop):
    """It loses no page, and the worker's only delivery isn't used up. (Scenario P9.)"""
    def first_event():
        if loop == "follow":
            return next(db.follow(place.stream))
        if loop == "project":
            return next(item for batch in db.project(place.key) for item in batch.items)
        seen, group = [], Group(place.stream, "g", max_deliveries=1)
        db.work(group, lambda view, event: seen.append(event) or db.abort_last_loop())
        return seen[0]

    app.append(place.order(place.ann))
    db, outage = hasty, KeyOutage(lossy[0])
    with ThreadPoolExecutor() as threads:
        job = threads.submit(first_event)
        try:
            wait_for("it has tried again", lambda: outage.hits >= 3 or job.done())
            outage.is_over.set()
            assert values([job.result(DEADLINE_S)]) == [VALUE]
        finally:
            db.close()


def test_keys_are_read_linearizably_and_once_for_each_page(app, watched, lossy, place):
    """That also holds where the events themselves may be stale. (Scenario P10.)"""
    app.append(*[place.order(place.ann), place.order(place.bob)] * 10, NewEvent(place.other_stream, "Paid"))
    list(watched.read(place.other_stream))
    wait_for("the node has them", lambda: len(list(watched.read(place.stream, linearizable=False))) == 20)
    assert sum(map(names_a_key, requests_of(lossy[0]))) == 2
    watched.decide(lambda view: view.read(place.stream) and place.order(place.ann))
    for session in lossy[0].sessions:
        level = b"NODE"
        for request in session:
            level = request[1].upper() if request[0] == "ECONSISTENCY" else level
            if names_a_key(request):
                words = [word.upper() for word in request[2:]]
                own = words[words.index(b"CONSISTENCY") + 1] if b"CONSISTENCY" in words else level
                assert (request[0], own, b"STATE" in words) == ("ESCAN", b"LINEARIZABLE", True)


@pytest.mark.slow
def test_a_later_page_has_no_value_of_a_forgotten_subject(app, watched, lossy, place):
    """Ann is forgotten right before the second page is requested. (Scenario P10.)"""
    def forget_before_the_second(request):
        if request[:2] == ["ESCAN", place.stream.encode()]:
            pages.append(request)
            if len(pages) == 2:
                app.forget(place.ann)

    app.append(*[place.order(place.ann)] * 1100)
    pages, lossy[0].before_request = [], forget_before_the_second
    assert set(values(watched.read(place.stream))[int(pages[1][2]):]) == {None}


@pytest.mark.parametrize("source", ["stream", "key"])
def test_each_call_of_a_handler_gets_fresh_keys(app, db, place, source):
    """One fetch brings all events, and the first call forgets. (Scenario P10.)"""
    def handle(view, event):
        seen.extend(values([event]))
        db.forget(place.ann)

    seen = []
    app.append(*[place.order(place.ann)] * 3)
    app.work(Group(getattr(place, source), "g"), handle, follow=False)
    assert seen == [VALUE, None, None]


def test_a_follower_keeps_no_key(app, db, place):
    """A slow writer may store a box after its subject is forgotten. (Scenario P10.)"""
    app.append(place.order(place.ann))
    following = app.follow(place.stream)
    assert values([next(following)]) == [VALUE]
    db.forget(place.ann)
    place.store_raw(place.stream, place.payloads()[0])
    assert values([next(following)]) == [None]


def test_a_value_for_a_forgotten_subject_is_refused(app, db, place):
    """The writer has used the key before. A repeated command is still told that it is one. (Scenarios P10 and P11.)"""
    events = place.order(place.bob), place.order(place.ann)
    app.append(*events, key=place.name)
    first = app.decide(lambda view: events, "form 1", scope=place.stream)
    db.forget(place.ann)
    for call in (lambda: app.append(*events), lambda: app.append(*events, key=place.name),
                 lambda: app.decide(lambda view: events),
                 lambda: app.decide(lambda view: events, "2", scope=place.stream)):
        with pytest.raises(ForgottenError) as raised:
            call()
        assert raised.value.subject == place.ann and VALUE not in str(raised.value)
    repeat = app.decide(lambda view: events, "form 1", scope=place.stream)
    assert repeat.is_repeat and repeat.position >= first.position
    assert app.append(place.order(place.ann, None)) == [4]


def test_a_refusal_for_a_forgotten_subject_rests_on_current_reads(app, db, place):
    """The function's first read is stale when it returns, so it is called again. (Scenario P11.)"""
    def place_order(view):
        if view.read(place.other_stream):
            return place.order(place.bob)
        db.append(NewEvent(place.other_stream, "Closed"))
        return place.order(place.ann)

    db.forget(place.ann)
    assert app.decide(place_order).versions == [0]


@pytest.mark.parametrize("fault", ["lose_reply_to", "hold_back"])
@pytest.mark.parametrize("call", ["append", "decide"])
def test_a_resend_after_forget_is_stored_once(app, watched, lossy, place, call, fault):
    """The commit's reply is lost, or the commit arrives only after its resend. (Scenario P11.)"""
    proxy, event = lossy[0], place.order(place.ann)
    setattr(proxy, fault, "ECOMMIT")
    proxy.before_break = lambda: app.forget(place.ann)
    assert (watched.append(event) if call == "append" else watched.decide(lambda view: event).versions) == [0]
    if fault == "hold_back":
        proxy.deliver_late()
    first, *resent = (request for request in requests_of(proxy) if b"Placed" in request)
    assert resent == [first] and values(app.read(place.stream)) == [None]


@pytest.mark.parametrize("is_forgotten", [False, True])
def test_an_unknown_append_is_repeated_with_its_error(app, hasty, lossy, place, is_forgotten):
    """After `forget`, the repeat may fail, but not with an error that denies the first try. (Scenario P11.)"""
    lossy[0].lose_reply_to = "ECOMMIT"
    with pytest.raises(UnknownOutcomeError) as unknown:
        hasty.append(place.order(place.ann))
    if is_forgotten:
        app.forget(place.ann)
    with contextlib.suppress(*(ForgottenError, UnknownOutcomeError) * is_forgotten):
        assert hasty.append(place.order(place.ann), retry=unknown.value.key) == [0]
    assert values(app.read(place.stream)) == [None if is_forgotten else VALUE]


def test_a_fold_that_meets_personal_fields_stores_no_snapshot(app, db, place):
    """The snapshot of the three plain events stays the only one, also for a client without secrets. (Scenario P12.)"""
    def count_folded(client):
        counts = []
        client.decide(lambda view: counts.append(view.fold(place.stream, 3)[1]))
        return counts[-1]

    plain = [NewEvent(place.stream, "Noted", "a")] * 3
    app.append(*plain)
    assert (count_folded(app), len(place.stored(snapshots_of(place.stream)))) == (3, 1)
    app.append(place.order(place.ann), *plain)
    assert [count_folded(client) for client in (app, app, db)] == [4] * 3
    assert [event.data for event in app.read(snapshots_of(place.stream))] == [["a"] * 3]
