"""Tests what personal fields leave in each client library's logs, spans and requests, and in the command line's output.

The fixtures are those of personal.py. `logged` is a driver of its own, since a library warns once in a process. The
scenarios are those of clients/SCENARIOS.md."""

import base64
import json

import pytest
from driver import RemoteClient
from personal import SECRET, VALUE, requests_of, values
from sierradb import Group, NewEvent, Park
from support.command_line import json_lines, sierradb
from support.node import wait_for
from support.timing import DEADLINE_S


@pytest.fixture
def store(personal_store):
    return personal_store


@pytest.mark.slow
def test_each_warning_comes_once(logged, store, place):
    """They are about a plain downcast, a stored open form, and a fold without snapshots. (Scenarios P2, P7 and P12.)"""
    db = RemoteClient(logged.driver, *store.urls(), secrets=[SECRET], timeout=DEADLINE_S)
    open_stream = f"{place.category}-open"
    place.store_raw(open_stream, {"to": {"$personal": place.ann, "value": VALUE}})
    db.append(*[place.order(place.ann)] * 3)

    def downcast():
        db.append(place.order(place.ann, stream=place.other_stream, encoding="downcast_plain"))

    def read_an_open_form():
        assert values(db.read(open_stream)) == [VALUE]

    def fold():
        db.decide(lambda view: view.fold(place.stream, 3) and None)

    for step in downcast, read_an_open_form, fold:
        texts = [logged.text()]
        for _ in range(2):
            step()
            texts.append(logged.text())
        assert texts[0] != texts[1] == texts[2], step.__name__
    assert VALUE not in logged.text()


@pytest.mark.slow
def test_a_handler_s_message_reaches_no_log_span_or_reason(logged, orders, sql, store, place):
    """SQL drivers quote values in their messages, and so do applications. A park's text is meant for operators.
    (Scenario P15.)"""
    def fail(view, event=None):
        raise Park("no such street") if event and event.version else ConnectionError(f"can't ship to {VALUE}")

    db = RemoteClient(logged.driver, *store.urls(), secrets=[SECRET], tracing=True, timeout=DEADLINE_S)
    db.append(*[place.order(place.ann)] * 2)
    with pytest.raises(ConnectionError):
        db.decide(fail)
    db.work(Group(place.stream, "g", max_deliveries=1), fail, follow=False)
    reasons = [row[4].decode() for row in store.admin("XPENDING", place.stream, "g", "REASONS", "-", "+", 9, "$parked")]
    assert reasons[0] and reasons[1] == "no such street"
    model, rows = orders(db, sql), []
    for step in ["throw", VALUE], ["sql", f"SELECT \"{VALUE}\".a, CAST('{VALUE}' AS integer)"]:
        before = logged.text()
        instance = model.start(lambda call, step=step: [step] if call.handler == "apply" else call.steps)
        wait_for("it is tried again", lambda own=instance: len(own.applied()) > 1)
        model.wait_until("failing")
        instance.stop()
        rows += sql.query("SELECT * FROM sierradb_models")
        assert logged.text() != before
    spans = db.spans()
    assert sum("error.type" in span[5] for span in spans) >= 2
    left = f"{logged.text()} {spans} {reasons} {rows}"
    key = place.key_of(place.ann)
    hidden = [form for raw in (SECRET, key[:32], key[32:]) for form in (raw.hex(), base64.b64encode(raw[:30]).decode())]
    assert [text for text in (VALUE, *hidden) if text in left] == []


def test_the_command_line_shows_a_field_as_it_is_stored(app, store, place):
    """It has no secret, and `forget` changes nothing in the event. (Scenario P15.)"""
    app.append(place.order(place.ann))
    [payload] = place.payloads()
    words = "tail", place.stream, "--from", "start", "--no-follow"
    for _ in range(2):
        [line] = json_lines(store.nodes[0], *words)
        shown = line["payload"]
        assert (json.loads(shown) if isinstance(shown, str) else shown) == json.loads(payload)
        text = sierradb(store.nodes[0], *words).stdout
        assert f'"$sealed":"{place.ann}:' in text and VALUE not in text
        app.forget(place.ann)


@pytest.mark.parametrize("options", [{}, {"secrets": [SECRET]}], ids=["no secrets", "a secret"])
def test_a_program_without_personal_fields_sends_what_it_always_has(connect, lossy, store, place, options):
    """Its user needs no permission for keys. Only a projection differs if the client has secrets. (Scenario P18.)"""
    (proxy, _), stream = lossy, place.stream.encode()
    db = connect(store.url("127.0.0.1", proxy.port, f"{store.user}-keyless"), routes=False, **options)
    payload, metadata = b'{ "a" : "\\u0041", "value": "$personal" }', b'{ "user" : "sealed_version" }'
    event = NewEvent(place.stream, "Noted", payload, metadata=metadata)

    def sent(call):
        """Returns the call's reads of events and its writes."""
        before = {id(request) for request in requests_of(proxy)}
        call()
        return [request for request in requests_of(proxy)
                if id(request) not in before and request[0] in ("ESCAN", "ECOMMIT", "XADD", "EERASE")]

    [append] = sent(lambda: db.append(event, key="k"))
    assert append[:5] == ["ECOMMIT", b"REQUEST", b"k", b"COMPAT", b"EVENT"] and len(append) == 10
    assert {payload, metadata} < set(append)
    assert [request[:2] for request in sent(lambda: list(db.read(place.stream)))] == [["ESCAN", stream]]
    assert [request[0] for request in sent(lambda: db.decide(lambda view: view.read(place.stream) and event))] == \
        ["ESCAN", "ECOMMIT"]
    db.work(Group(place.stream, "g"), lambda view, event: None, follow=False)
    if not options:
        scans = sent(lambda: list(db.project(place.key, follow=False)))
        assert {request[1] for request in scans} == {place.key.encode()}
    assert "sealkey" not in repr(requests_of(proxy))
