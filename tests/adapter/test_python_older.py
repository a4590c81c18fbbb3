"""The Python library's markers, and its older path, here for a user who may not run ECOMMIT. tests/upgrade runs it
against older servers."""

import uuid

import pytest
import shop
from driven import Driven
from sierradb import Client, Group, NewEvent, RefusedError
from vectors import VECTORS


@pytest.fixture(params=[Client, pytest.param(Driven, marks=pytest.mark.slow)], ids=["blocking", "asyncio"])
def library(request):
    return request.param


@pytest.fixture
def lossy(lossy):
    return lossy[0], lossy[1].replace("shop:", "older:")


@pytest.mark.parametrize("has_id", [False, True])
def test_each_reply_is_lost_in_turn(db, connect, lossy, name, has_id):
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


@pytest.mark.parametrize("first", ["older", "wide"])
@pytest.mark.parametrize("id, marker", VECTORS["python_markers"].items())
def test_a_marker_counts_on_each_path(connect, store, name, first, id, marker):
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
