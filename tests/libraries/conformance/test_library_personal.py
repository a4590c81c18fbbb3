"""Tests how each client library writes personal fields: a value is sealed, or its event is refused.

The fixtures are those of personal.py, and support.boxes judges the stored bytes. A Marked is a personal field, and a
Draft an event with such fields. The scenarios are those of clients/SCENARIOS.md."""

import contextlib
import json
from concurrent.futures import ThreadPoolExecutor

import pytest
from driver import TESTED, RemoteClient
from driver_values import Draft, Marked
from personal import IS_SEALED, OTHER_SECRET, SECRET, VALUE, order_of, requests_of, values
from sierradb import DecodingError, ForgottenError, Group, NewEvent, RefusedError, UnavailableError
from support import boxes
from support.timing import DEADLINE_S
from vectors import VECTORS

LEAKING = ["in_string", "utf16", "binary", "unwrapped", "unchecked", "copied", "foreign", "downcast", "downcast_copy"]
OPEN_FORM = {"$personal": "c1", "value": VALUE}
# What a user's input may put into an event, beside or without a real personal field.
INJECTIONS = {
    "an open form": OPEN_FORM,
    "a forgotten form": {"$personal": "c1", "value": None},
    "a form with more": OPEN_FORM | {"more": 1},
    "a lone name": {"$personal": "c1"},
    "a box": {"$sealed": "c1:" + "A" * 80},
    "a deep name": [[{"a": {"b": 1, "$sealed": 2}}]],
}


@pytest.fixture
def store(personal_store):
    return personal_store


def assert_refused(call, *arguments, proxy=None):
    with pytest.raises((ValueError, TypeError)) as raised:
        call(*arguments)
    assert not isinstance(raised.value, DecodingError) and VALUE not in str(raised.value)
    assert not proxy or not {"ECOMMIT", "XADD", "EAPPEND", "EMAPPEND", "ESCAN"} & set(proxy.commands)


def unsealed(place, payload):
    """Parses a payload, with a Marked for each box."""
    def opened(fields):
        if "$sealed" not in fields:
            return fields
        subject, box = fields["$sealed"].split(":")
        return Marked(subject, json.loads(boxes.open_field(place.key_of(subject), subject, box)))

    assert payload.count(b"$sealed") == len(boxes.boxes_in(payload))
    return json.loads(payload, object_hook=opened)


def test_values_become_boxes_wherever_they_are(app, place):
    """A value may be any JSON, and may contain what looks like the end of its form. (Scenario P1.)"""
    odd = ['"}', "\\", '\\"}{"$sealed":', "Zoë 🙂", "", 0, False, [], {}, {"value": {"lines": [VALUE, None]}}]
    data = [order_of(place.ann), Marked(place.bob, VALUE), [[Marked(place.ann, value) for value in odd], {"a": "}"}]]
    app.append(*(Draft(place.stream, "Placed", each) for each in data))
    assert [unsealed(place, payload) for payload in place.payloads()] == data
    assert [event.data for event in app.read(place.stream)] == data


@pytest.mark.parametrize("encoding", ["json", "escaped", "spaced"])
def test_each_spelling_of_a_form_is_sealed(app, place, encoding):
    """(Scenario P1.)"""
    app.append(place.order(place.ann, encoding=encoding))
    [payload] = place.payloads()
    assert unsealed(place, payload) == order_of(place.ann)
    assert (b"\n" in payload) == (encoding == "spaced")
    [(_, box)] = boxes.boxes_in(payload)
    assert boxes.open_field(place.key_of(place.ann), place.ann, box) == json.dumps(VALUE).encode().ljust(32)
    assert values(app.read(place.stream)) == [VALUE]


def test_decisions_and_handlers_seal(app, place):
    """(Scenario P1.)"""
    app.decide(lambda view: place.order(place.ann), "form 1", scope=place.stream)
    app.work(Group(place.stream, "g"), lambda view, event: place.order(place.bob, stream=place.other_stream),
             follow=False, correlate=True)
    for stream, subject in (place.stream, place.ann), (place.other_stream, place.bob):
        assert [unsealed(place, payload) for payload in place.payloads(stream)] == [order_of(subject)]
    assert {"sealed_version", "causation_id"} <= next(app.read(place.other_stream)).meta.keys()


def test_a_server_without_commits_gets_no_value(watched, lossy, place):
    """Python's library has other commands for such a server, and must seal or refuse there too. (Scenario P1.)"""
    event, lossy[0].renamed["ECOMMIT"] = place.order(place.ann), "UNKNOWN"
    for call in lambda: watched.append(event), lambda: watched.decide(lambda view: event):
        with contextlib.suppress(RefusedError, ValueError):
            call()
    assert "ECOMMIT" in lossy[0].commands and VALUE not in repr(requests_of(lossy[0]))


def test_a_field_without_a_value_needs_no_secret_and_no_key(db, app, place):
    """(Scenario P1.)"""
    db.append(place.order(place.ann, None))
    [event] = app.read(place.stream)
    assert json.loads(event.payload) == {"cents": 1250, "to": {"$personal": place.ann, "value": None}}
    assert (event.meta["sealed_version"], values([event])) == (1, [None])
    assert not place.stored(f"sealkey-{place.ann}")


@pytest.mark.parametrize("encoding", LEAKING)
def test_an_encoding_that_would_leave_a_value_plain_is_refused(watched, lossy, place, encoding):
    """The sound event in the same call isn't stored either. (Scenario P2.)"""
    events = place.order(place.bob), place.order(place.ann, encoding=encoding)
    assert_refused(watched.append, *events, proxy=lossy[0])
    assert_refused(watched.decide, lambda view: events, proxy=lossy[0])


def test_a_handler_s_leaking_event_is_refused(app, place):
    """(Scenario P2.)"""
    app.append(NewEvent(place.other_stream, "Job"))
    app.work(Group(place.other_stream, "g", max_deliveries=1),
             lambda view, event: place.order(place.ann, encoding="unwrapped"), follow=False)
    [[*_, reason]] = place.store.admin("XPENDING", place.other_stream, "g", "REASONS", "-", "+", 9, "$parked")
    assert reason and VALUE.encode() not in reason and not place.stored()


def test_a_downcast_that_is_declared_plain_may_unwrap(app, place):
    """(Scenario P2.)"""
    app.append(place.order(place.ann, encoding="downcast_plain"))
    [event] = app.read(place.stream)
    assert event.data == {"cents": 1250, "to": VALUE} and "sealed_version" not in event.meta


@pytest.mark.parametrize("options", [{}, {"secrets": [OTHER_SECRET]}], ids=["none", "other"])
def test_a_plain_downcast_honours_forget(app, connect, place, options):
    """It creates no key, and needn't be able to open one. (Scenario P20.)"""
    db, (ann, bob) = connect(**options), (place.order(one, encoding="downcast_plain") for one in (place.ann, place.bob))
    app.append(place.order(place.ann, stream=place.other_stream))
    db.append(ann, bob)
    assert not place.stored(f"sealkey-{place.bob}")
    app.forget(place.ann)
    for call in lambda: db.append(bob, ann), lambda: db.decide(lambda view: ann):
        with pytest.raises(ForgottenError) as raised:
            call()
        assert raised.value.subject == place.ann
    assert len(place.stored()) == 2


def test_what_a_mapper_makes_of_a_personal_is_refused_with_a_secret(db, watched, lossy, place):
    """(Scenario P21.)"""
    mapped = {"value": VALUE, "subject": place.ann}
    plain = [NewEvent(place.stream, "Placed", {"to": [mapped]}), NewEvent(place.stream, "Placed", 1, metadata=mapped),
             NewEvent(place.stream, "Placed", json.dumps(mapped).replace("subject", "\\u0073ubject").encode())]
    for event in *plain, Draft(place.stream, "Placed", order_of(place.bob) | {"by": mapped}):
        assert_refused(watched.append, event, proxy=lossy[0])
    db.append(*plain)
    genuine = [mapped | {"unit": 1}, mapped | {"subject": "two words"}, mapped | {"subject": 1}, json.dumps(mapped)]
    watched.append(NewEvent(place.stream, "Noted", genuine), place.order(place.ann, mapped))
    assert len(place.stored()) == 5


def test_a_copied_value_and_a_serialised_personal_get_one_warning_each(logged, store, place):
    """Each event type is warned of once. Names and short strings within a value don't count. (Scenario P22.)"""
    db = RemoteClient(logged.driver, *store.urls(), secrets=[SECRET], timeout=DEADLINE_S)
    word = "quince.yard"
    order = order_of(place.ann, {"postcode": ["Zwolle", word]})
    harmless = Draft(place.stream, "Placed", order | {"postcode": "Zwolle", "gone": Marked(place.bob)})
    suspects = [Draft(place.stream, "Copied", order | {"label": f"To {word.upper()}!"}),
                Draft(place.stream, "Described", order, metadata={"by": word}),
                Draft(place.stream, "Tagged", order, tags=[word]), Draft(f"{place.category}-{word}", "Named", order),
                NewEvent(place.stream, "Stringified", {"to": json.dumps(OPEN_FORM).upper()})]
    before = logged.text()
    db.append(harmless)
    assert logged.text() == before
    for event in suspects:
        texts = [logged.text()]
        for _ in range(2):
            db.append(event)
            texts.append(logged.text())
        assert texts[0] != texts[1] == texts[2], event.type
    assert "quince" not in logged.text().lower()
    db.close()


@pytest.mark.parametrize("injected", INJECTIONS.values(), ids=INJECTIONS)
def test_a_reserved_name_from_a_user_s_input_is_refused(watched, lossy, place, injected):
    """(Scenario P3.)"""
    for data in {"note": injected}, order_of(place.ann) | {"note": injected}:
        assert_refused(watched.append, Draft(place.stream, "Placed", data), proxy=lossy[0])


@pytest.mark.parametrize("payload", [
    b'{"$personal":"c1","value":"x"}', b'{"a":{"\\u0024personal":"c1","value":"x"}}', b'[{ "$p\\u0065rsonal" : 1 }]',
    b'{"$sealed":"c1:AAAA"}', b'{"a":"\\\\","$seale\\u0064":1}'])
def test_a_reserved_name_in_bytes_is_refused(watched, lossy, place, payload):
    """(Scenario P3.)"""
    assert_refused(watched.append, NewEvent(place.stream, "Placed", payload), proxy=lossy[0])


@pytest.mark.parametrize("whose", ["bob", "ann"])
def test_an_injected_form_can_t_stand_in_for_a_value_that_has_leaked(watched, lossy, place, whose):
    """The event has one reading and one open form, which may even be of the same subject. (Scenario P3.)"""
    data = order_of(place.ann) | {"note": {"$personal": getattr(place, whose), "value": "x"}}
    assert_refused(watched.append, Draft(place.stream, "Placed", data, encoding="unwrapped"), proxy=lossy[0])


def test_strings_may_contain_the_reserved_names(app, place):
    """So may longer names, and payloads that aren't JSON. (Scenario P3.)"""
    harmless = {"a": json.dumps(OPEN_FORM), "b": ["$personal", "$sealed"], "$personality": 1, 'x"$sealed': "\\"}
    payloads = [json.dumps(harmless).encode(), b'\xff{"$personal":', b"costs $personal money"]
    app.append(Draft(place.stream, "Placed", order_of(place.ann) | harmless),
               *(NewEvent(place.stream, "Noted", payload) for payload in payloads))
    first, *others = app.read(place.stream)
    assert first.data == order_of(place.ann) | harmless
    assert [(event.payload, event.metadata) for event in others] == [(payload, b"") for payload in payloads]


def test_a_field_in_metadata_or_within_another_is_refused(watched, lossy, place):
    """(Scenario P3.)"""
    field = Marked(place.ann, VALUE)
    for event in (Draft(place.stream, "Placed", {"cents": 1}, metadata={"by": field}),
                  place.order(place.ann, metadata={"by": [field]}),
                  place.order(place.ann, {"inner": field}), place.order(place.bob, [field]),
                  place.order(place.ann, {"inner": {"$sealed": "x"}})):
        assert_refused(watched.append, event, proxy=lossy[0])


@pytest.mark.parametrize("options", [{}, {"secrets": []}], ids=["none", "empty"])
def test_a_value_without_a_secret_is_refused(connect, lossy, place, options):
    """(Scenario P3.)"""
    db = connect(lossy[1], routes=False, **options)
    assert_refused(db.append, place.order(place.ann), proxy=lossy[0])
    assert_refused(db.decide, lambda view: place.order(place.ann), proxy=lossy[0])


def test_a_subject_has_1_to_128_of_its_characters(watched, lossy, place):
    """(Scenario P3.)"""
    longest = place.ann.rjust(128, "x")
    for subject in "", "x" + longest, "a:b", "a b", "a*", "ä", "٣", 'a"', "a\n", "a/b":
        assert_refused(watched.append, place.order(subject), proxy=lossy[0])
        assert_refused(watched.forget, subject, proxy=lossy[0])
    watched.append(place.order(longest))
    assert values(watched.read(place.stream)) == [VALUE]


@pytest.mark.parametrize("size", [0, 16, 31, 33, 64])
def test_a_secret_has_32_bytes(connect, size):
    """(Scenario P3.)"""
    assert_refused(lambda: connect(secrets=[SECRET, bytes(range(size))]))


def test_a_secret_of_equal_bytes_is_refused(connect):
    """(Scenario P3.)"""
    for secret in bytes(32), b"s" * 32:
        assert_refused(lambda: connect(secrets=[SECRET, secret]))  # noqa: B023


def test_only_events_with_personal_fields_have_sealed_version(db, app, place):
    """A handler that copies its event's metadata would otherwise mark a plain event. (Scenario P4.)"""
    own = {"user": "u7", "nested": {"sealed_version": 5}}
    app.append(place.order(place.ann), place.order(place.ann, metadata=own),
               place.order(place.ann, metadata=own | {"sealed_version": 7}), NewEvent(place.stream, "Noted", 1))
    for client in app, db:
        client.append(NewEvent(place.stream, "Noted", 1, metadata=own | IS_SEALED),
                      NewEvent(place.stream, "Noted", 1, metadata=json.dumps(IS_SEALED | own).encode()))
    stored = [event.get("metadata") or b"{}" for event in place.stored()]
    assert [{name: value for name, value in json.loads(text).items() if name != "content_type"} for text in stored] == \
        [IS_SEALED, *[own | IS_SEALED] * 2, {}, *[own] * 4]
    assert stored[2].count(b"sealed_version") == 2


@pytest.mark.parametrize("metadata", [b"text", b"[1]", b"{", b"\xff"])
def test_the_metadata_of_an_event_with_personal_fields_is_an_object(watched, lossy, place, metadata):
    """(Scenario P4.)"""
    assert_refused(watched.append, place.order(place.ann, metadata=metadata), proxy=lossy[0])


@pytest.mark.parametrize("personal_store", ["shop"], indirect=True)
@pytest.mark.parametrize("vector", VECTORS["personal"]["requests"], ids=["ascii", "utf-8"])
def test_the_boxes_are_those_of_the_vectors(connect, place, vector):
    """Boxes are numbered across events and subjects, and a field without a value has no number. (Scenario P5.)"""
    for key in VECTORS["personal"]["keys"]:
        if not place.stored(f"sealkey-{key['subject']}"):
            place.store_key(key["subject"], key["payload"])
    db = connect(secrets=[bytes.fromhex(VECTORS["personal"]["secret"])])
    first, *others = (Marked(field["subject"], json.loads(field["text"])) for field in vector["fields"])
    data = [[Marked("c1"), first], {"plain": 1}, others]
    db.append(*(Draft(place.stream, "Placed", each) for each in data), key=vector["request"])
    stored = boxes.boxes_in(b"".join(place.payloads()))
    assert stored == [(field["subject"], field["box"]) for field in vector["fields"]]
    assert [event.data for event in db.read(place.stream)] == data


def test_only_a_repeat_has_equal_boxes(app, connect, lossy, place):
    """The nonce depends on the request's id, whoever has chosen that. (Scenario P5.)"""
    event, db = place.order(place.ann), connect(lossy[1], routes=False, secrets=[SECRET])
    assert app.append(event, event, key=place.name) == db.append(event, event, key=place.name) == [0, 1]
    db.append(event)
    db.decide(lambda view: event, "form 1", scope=place.stream)
    commits = [words for words in requests_of(lossy[0]) if b"Placed" in words]
    ids = [words[words.index(b"REQUEST") + 1] for words in commits]
    key, text = place.key_of(place.ann), json.dumps(VALUE).encode()
    wanted = {boxes.seal(key, place.ann, id, number, text) for id, number in [(ids[0], 1), *((id, 0) for id in ids)]}
    assert {box for _, box in boxes.boxes_in(b"".join(place.payloads()))} == wanted and len(wanted) == 4


@pytest.mark.slow
def test_each_library_opens_and_repeats_what_the_others_have_sealed(app, drivers, store, place):
    """(Scenario P5.)"""
    address = {"name": "Zoë 🙂\u2028", "lines": [VALUE, None], "zip": 8011, "lat": 52.5}
    app.append(place.order(place.ann, address), place.order(place.bob))
    app.append(place.order(place.ann), key=place.name)
    app.forget(place.bob)
    for library in {"blocking", *TESTED}:
        other = RemoteClient(drivers(library), *store.urls(), secrets=[SECRET], timeout=DEADLINE_S)
        assert other.append(place.order(place.ann), key=place.name) == [2]
        assert values(other.read(place.stream)) == [address, None, VALUE]
        other.close()


def test_writers_that_meet_a_new_subject_share_one_key(connect, place):
    """The proxy of the next test makes that race certain. (Scenario P6.)"""
    clients = [connect(secrets=[SECRET]) for _ in range(4)]
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda db: db.append(place.order(place.ann), place.order(place.bob)), clients * 2))
    events = [place.stored(f"sealkey-{subject}") for subject in (place.ann, place.bob)]
    assert [(event["stream_version"], event["event_name"]) for [event] in events] == [(0, b"KeyMade")] * 2
    keys = [place.key_of(subject) for subject in (place.ann, place.bob)]
    assert [len(key) for key in keys] == [64, 64] and len({key[at:at + 32] for key in keys for at in (0, 32)}) == 4
    assert len({json.loads(own[0]["payload"])["key"][:16] for own in events}) == 2
    assert values(clients[0].read(place.stream)) == [VALUE] * 16


def test_a_writer_that_loses_the_race_takes_the_winner_s_key(watched, lossy, place):
    """Its own key reaches the node only in the end, and must be refused. (Scenario P6.)"""
    proxy, keys = lossy[0], []
    proxy.hold_back, proxy.before_break = "XADD", lambda: keys.append(place.store_key(place.ann))
    watched.append(place.order(place.ann))
    proxy.deliver_late()
    assert [place.key_of(place.ann)] == keys and place.stored(f"sealkey-{place.ann}")[0]["stream_version"] == 0
    assert unsealed(place, place.payloads()[0]) == order_of(place.ann)


def test_a_key_s_lost_reply_leaves_the_append_in_no_doubt(hasty, watched, lossy, place):
    """(Scenario P6.)"""
    proxy = lossy[0]
    proxy.lose_reply_to = "XADD"
    assert watched.append(place.order(place.ann)) == [0] and not proxy.lose_reply_to
    proxy.replies["XADD"] = [b"-TIMEOUT by the proxy\r\n"] * 9
    with pytest.raises(UnavailableError):
        hasty.append(place.order(place.bob))
    assert values(watched.read(place.stream)) == [VALUE]


def test_the_first_secret_wraps_and_each_unwraps(app, connect, place):
    """(Scenario P6.)"""
    app.append(place.order(place.ann))
    rotated = connect(secrets=[OTHER_SECRET, SECRET])
    rotated.append(place.order(place.ann), place.order(place.bob))
    assert len(place.key_of(place.ann, SECRET)) == len(place.key_of(place.bob, OTHER_SECRET)) == 64
    assert values(rotated.read(place.stream)) == [VALUE] * 3
