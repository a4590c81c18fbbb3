"""Tests that each client library tells projections and read models of forgotten subjects, whatever they read.

The fixtures are those of personal.py and sample_model.py. `db` is a client without secrets. The tests share a store, so
a batch may also list the subjects of others. The scenarios are those of clients/SCENARIOS.md."""

import dataclasses
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest
from driver import TESTED, RemoteClient
from personal import SECRET, VALUE, names_a_key, requests_of, values
from sample_model import THROW
from sierradb import Erasure, NewEvent, RefusedError
from support.timing import DEADLINE_S

slow = pytest.mark.slow
# In each filter, {0} stands for the test's name, and {1} for its category.
FILTERS = {
    "category": {"key": "$ce-{1}"},
    "types": {"key": "$ce-{1}", "types": ["{0}Placed"]},
    "tags": {"key": "$ce-{1}", "tags": ["{0}red"]},
    "category's pattern": {"key": "$ce-{1}", "match": ["{1}-1"]},
    "patterns": {"key": "$all", "match": ["{1}-*"]},
    "types of all": {"key": "$all", "types": ["{0}Placed"]},
    "tags of all": {"key": "$all", "tags": ["{0}red"]},
    "type's key": {"key": "$et-{0}Placed"},
    "tag's key": {"key": "$tag-{0}red", "types": ["{0}Placed"], "match": ["{1}-?"]},
}
QUICK_FILTERS = "types", "patterns", "type's key"


@pytest.fixture
def store(personal_store):
    return personal_store


@pytest.fixture(params=[pytest.param(kind, marks=[slow] * (kind not in QUICK_FILTERS)) for kind in FILTERS])
def source(request, place):
    def filled(text):
        return text.format(place.name, place.category)

    return {option: filled(value) if option == "key" else list(map(filled, value))
            for option, value in FILTERS[request.param].items()}


@pytest.fixture
def urls(store, source):
    """Returns the URLs of the user who may read the source."""
    return store.urls(store.user + "-global" * (not source["key"].startswith("$ce-")))


def order(place, subject):
    """Returns an event that passes every filter."""
    return dataclasses.replace(place.order(subject, tags=[f"{place.name}red"]), type=f"{place.name}Placed")


def batches(db, source, after=0, **options):
    filters = {option: value for option, value in source.items() if option != "key"}
    return list(db.project(source["key"], after, follow=False, **filters, **options))


def forgotten(place, found):
    return [subject for batch in found for subject in batch.forgotten if subject.startswith(place.name)]


def handlers_called(instance, place):
    return [call.handler for call in instance.calls if call.handler != "forget" or call.item.startswith(place.name)]


@pytest.mark.parametrize("erasures", [True, False], ids=["erasures", "events"])
def test_no_filter_hides_a_forgotten_subject(app, connect, place, source, urls, erasures):
    """The second run has nothing else to tell, and the third nothing at all. (Scenario P13.)"""
    db = connect(*urls, secrets=[SECRET])
    app.append(order(place, place.ann), order(place, place.bob))
    app.forget(place.ann)
    first = batches(db, source, erasures=erasures)
    events = [item for batch in first for item in batch.items if not isinstance(item, Erasure)]
    assert (values(events), forgotten(place, first)) == ([None, VALUE], [place.ann])
    app.forget(place.bob)
    second = batches(db, source, first[-1].full_checkpoint, erasures=erasures)
    assert forgotten(place, second) == [place.bob]
    assert erasures or not any(batch.items for batch in second)
    assert not forgotten(place, batches(db, source, second[-1].full_checkpoint, erasures=erasures))


@pytest.mark.parametrize("source", ["category", "patterns", "type's key"], indirect=True)
def test_forgotten_has_the_subjects_whose_version_0_is_erased(app, connect, lossy, store, place, source, urls):
    """An operator's erasure counts, and so does `forget` after a trim. A trim doesn't, nor another version, nor a
    stream with another partition key. No key is fetched, and none is needed. (Scenario P13.)"""
    subjects = {word: place.subject(word) for word in ("XDEL", "DEL", "later", "trimmed", "both", "keyed", "new")}
    for word in "XDEL", "DEL", "later", "later", "trimmed", "both":
        place.store_key(subjects[word])
    streams = {word: f"sealkey-{subject}" for word, subject in subjects.items()}
    place.store_raw(elsewhere := f"{{{uuid.uuid4()}}}{streams['keyed']}", "{}", None)
    for command in (["XDEL", streams["XDEL"], "0-1"], ["DEL", streams["DEL"]], ["XDEL", streams["later"], "1-1"],
                    ["XTRIM", streams["trimmed"], "MAXLEN", 0], ["XTRIM", streams["both"], "MAXLEN", 0],
                    ["DEL", elsewhere]):
        assert store.admin(*command) == 1
    app.forget(subjects["both"])
    app.forget(subjects["new"])
    url = urls[0].replace(f"{store.nodes[0].listen}:{store.nodes[0].port}", f"127.0.0.1:{lossy[0].port}")
    for secrets in [SECRET], []:
        found = batches(connect(url, routes=False, secrets=secrets), source)
        assert set(forgotten(place, found)) == {subjects[word] for word in ("XDEL", "DEL", "both", "new")}
    assert not any(map(names_a_key, requests_of(lossy[0])))


def test_a_following_projection_hears_of_a_subject_without_any_event(app, place):
    """(Scenario P13.)"""
    app.append(place.order(place.ann))
    following = app.project(place.key)
    assert values(next(batch for batch in following if batch.items).items) == [VALUE]
    app.forget(place.ann)
    assert next(batch for batch in following if place.ann in batch.forgotten).items == []


def test_a_projection_that_may_not_hear_of_subjects_fails(connect, db, store, place):
    """A client without secrets needs no further permission, and hears of none. (Scenario P13.)"""
    db.append(NewEvent(place.stream, "Noted"))
    db.forget(place.ann)
    urls = store.urls(f"{store.user}-unaware")
    with pytest.raises(RefusedError, match="NOPERM"):
        batches(connect(*urls, secrets=[SECRET]), {"key": place.key})
    found = batches(connect(*urls), {"key": place.key})
    assert (sum(len(batch.items) for batch in found), forgotten(place, found)) == (1, [])


def test_a_model_forgets_under_each_filter(app, connect, orders, embedded, place, source, urls):
    """The waiting client has neither a secret nor handlers. While `forget` is held, its wait must not end.
    (Scenario P14.)"""
    model = orders(connect(*urls, secrets=[SECRET]), embedded, **source)
    waiting = orders(connect(*urls), embedded, **source, forgets=False, handlers=False)
    instance = model.start(lambda call: None if call[:2] == ("forget", place.ann) else call.steps)
    waiting.wait_for(app.append(order(place, place.ann), order(place, place.bob)).position)
    assert model.addresses() == [VALUE] * 2
    app.forget(place.ann)
    instance.wait_until_held()
    assert waiting.status_at_timeout(timeout=0.05) and waiting.status().state != "current"
    instance.deploy()
    waiting.wait_for()
    assert model.rows() == [(place.ann, 1250, None), (place.bob, 1250, VALUE)]


@slow
def test_a_wait_in_another_process_and_library_covers_a_subject(app, orders, pg, drivers, spawn, store, place):
    """No instance runs when Ann is forgotten. (Scenario P14.)"""
    model = orders(app, pg)
    instance = model.start()
    model.wait_for(app.append(place.order(place.ann)).position)
    instance.stop()
    app.forget(place.ann)
    clients = [RemoteClient(drivers(name), *store.urls(), timeout=DEADLINE_S) for name in {"blocking", *TESTED}]
    waiting = [orders(db, pg, forgets=False, handlers=False) for db in (spawn(), *clients)]
    assert all(other.status_at_timeout() for other in waiting) and model.addresses() == [VALUE]
    model.start()
    for other in waiting:
        other.wait_for()
        assert model.addresses() == [None]
        other.db.close()


def test_forget_runs_after_the_items_and_in_their_transaction(app, orders, sql, place):
    """All is stored before the model starts. While `forget` is held, Bob's row isn't committed. (Scenario P14.)"""
    model = orders(app, sql)
    instance = model.start()
    model.wait_for(app.append(place.order(place.ann)).position)
    instance.stop()
    app.forget(place.ann)
    app.append(place.order(place.bob))
    instance = model.start(lambda call: None if call[:2] == ("forget", place.ann) else call.steps)
    instance.wait_until_held()
    assert (handlers_called(instance, place), model.addresses()) == (["apply", "forget"], [VALUE])
    instance.deploy()
    model.wait_for()
    assert model.addresses() == [None, VALUE]


def test_a_batch_that_is_cut_short_keeps_its_subjects(app, orders, embedded, place):
    """Ann is forgotten before the failing event, and Bob after it. Neither may get lost. (Scenario P14.)"""
    model = orders(app, embedded)
    instance = model.start()
    model.wait_for(app.append(place.order(place.ann), place.order(place.bob)).position)
    instance.stop()
    app.forget(place.ann)
    good, bad = (app.append(NewEvent(place.stream, "Noted", payload)).position for payload in ("good", "bad"))
    app.forget(place.bob)
    model.start(lambda call: [THROW] if call.is_at("bad") else call.steps)
    model.wait_for(good)
    assert model.wait_until("failing").failed_at == bad and model.addresses()[0] is None
    model.skip(bad)
    model.wait_for()
    assert model.addresses() == [None, None]


@slow
def test_a_failing_forget_holds_the_model(app, orders, sql, place):
    """(Scenario P14.)"""
    model = orders(app, sql)
    instance = model.start(lambda call: [THROW] if call[:2] == ("forget", place.ann) else call.steps)
    model.wait_for(app.append(place.order(place.ann)).position)
    app.forget(place.ann)
    status = model.wait_until("failing")
    assert status.failure == "SampleError" and model.status_at_timeout()
    with pytest.raises(ValueError):
        model.skip(status.failed_at or status.position + 1)
    instance.deploy()
    model.wait_for()
    assert model.addresses() == [None]


def assert_refused_to_start(define):
    """A library may refuse the definition, or its start."""
    with pytest.raises((ValueError, TypeError)):
        define().start().ended.result(DEADLINE_S)


def test_a_model_has_forget_if_and_only_if_its_client_has_secrets(app, db, connect, orders, embedded, store, place):
    """With an empty list, it sees no value, and needs no handler. (Scenario P14.)"""
    assert_refused_to_start(lambda: orders(app, embedded, forgets=False))
    assert_refused_to_start(lambda: orders(db, embedded))
    model = orders(connect(secrets=[]), embedded, forgets=False)
    model.start()
    app.append(place.order(place.ann))
    app.forget(place.bob)
    model.wait_for()
    assert (model.rows(), model.stored("forgets")) == ([(place.ann, 1250, None)], None)


def test_a_model_that_may_not_hear_of_subjects_fails(connect, orders, embedded, store):
    """(Scenario P14.)"""
    model = orders(connect(*store.urls(f"{store.user}-unaware"), secrets=[SECRET]), embedded)
    with pytest.raises(RefusedError, match="NOPERM"):
        model.start().ended.result(DEADLINE_S)


@pytest.fixture(params=["gains forget", "loses forget"])
def releases(request, app, db, orders, sql):
    """Returns two definitions of one model, of which only one has `forget`."""
    both = orders(db, sql, forgets=False), orders(app, sql)
    return both if request.param == "gains forget" else both[::-1]


def assert_ends_with_advice(instance):
    with pytest.raises((ValueError, TypeError), match="reset"):
        instance.ended.result(DEADLINE_S)


def test_an_instance_that_disagrees_on_forget_applies_nothing_until_reset(db, releases, place):
    """An instance without `forget` may have moved the checkpoint past a forgotten subject. (Scenario P14.)"""
    old, new = releases
    instance = old.start()
    old.wait_for(db.append(NewEvent(place.stream, "Noted")).position)
    instance.stop()
    before, position = old.stored("forgets"), db.append(NewEvent(place.stream, "Noted")).position
    assert_ends_with_advice(new.start())
    assert old.status().position < position and old.stored("forgets") == before
    new.reset()
    instance = new.start()
    new.wait_for(position)
    assert handlers_called(instance, place) == ["setup", "apply", "apply"]
    assert {str(before), str(new.stored("forgets"))} == {"1", "None"}
    assert_ends_with_advice(old.start())


def test_a_running_instance_that_disagrees_on_forget_applies_nothing(db, releases, place):
    """The row becomes what another instance leaves after its `reset`, at the same checkpoint. (Scenario P14.)"""
    model = releases[0]
    instance = model.start()
    model.wait_for(db.append(NewEvent(place.stream, "Noted")).position)
    model.store_column(f"forgets = {'NULL' if model.stored('forgets') else 1}")
    position = db.append(NewEvent(place.stream, "Noted")).position
    assert_ends_with_advice(instance)
    assert model.status().position < position and handlers_called(instance, place) == ["setup", "apply"]


def test_forgets_is_set_by_the_setup_that_succeeds(db, releases, place):
    """The first instance creates the row, but its `setup` fails. So the second needs no `reset`. (Scenario P14.)"""
    old, new = releases
    instance = old.start(lambda call: [THROW])
    old.wait_until("failing")
    instance.stop()
    assert old.stored("forgets") is None
    new.start()
    new.wait_for(db.append(NewEvent(place.stream, "Noted")).position)
    assert_ends_with_advice(old.start())


@slow
class TestManySubjects:
    """In the shared store, each later model would be told of these subjects."""

    @pytest.fixture
    def store(self, request, own_personal_store):
        return own_personal_store(request.config.option.nodes, "shop", {})

    def test_a_subject_is_in_the_batch_that_covers_its_erasure(self, app, place):
        """There are several pages of events, and of erased keys. A subject that came late would be lost in a crash.
        (Scenario P13.)"""
        bounds, many = {}, [place.subject(f"many{number}") for number in range(1100)]
        for number in range(4):
            before = app.append(*[NewEvent(place.stream, "Noted")] * 700).position
            subjects = [place.subject(number), *many * (number == 1)]
            with ThreadPoolExecutor(16) as threads:
                list(threads.map(app.forget, subjects))
            after = app.append(NewEvent(place.stream, "Noted")).position
            bounds |= dict.fromkeys(subjects, (before, after))
        found, last = batches(app, {"key": place.key}), 0
        assert sorted(forgotten(place, found)) == sorted(bounds)
        assert sum(len(batch.items) for batch in found) == 2804
        for batch in found:
            for before, after in map(bounds.get, forgotten(place, [batch])):
                assert before < batch.checkpoint and last < after
            last = batch.checkpoint

    @pytest.mark.parametrize("source", ["category", "types", "patterns", "tag's key"], indirect=True)
    def test_no_forgotten_subject_stays_in_a_running_model(self, app, connect, orders, embedded, place, source, urls):
        """Of 196 subjects, each second is forgotten right after its order, so the model may or may not have seen the
        value. (Scenario P14.)"""
        def serve(number):
            app.append(order(place, place.subject(number)))
            if number % 2:
                app.forget(place.subject(number))

        model = orders(connect(*urls, secrets=[SECRET]), embedded, **source)
        model.start()
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(serve, range(196)))
        model.wait_for()
        assert sorted(model.rows()) == sorted((place.subject(n), 1250, None if n % 2 else VALUE) for n in range(196))
