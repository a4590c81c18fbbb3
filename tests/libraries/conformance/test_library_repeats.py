"""Tests that a repeated command's position covers all events of its first try, in each client library.

`connect` drives the library in another process. The user "plain" may not read `$all`. Streams with the same text in
braces share a partition key. The scenarios are those of clients/SCENARIOS.md."""

import pytest
from sierradb import NewEvent, RefusedError


def place(db, name, streams):
    """Submits a command in the scope `name` that appends to these streams, in which `{0}` stands for that name."""
    return db.decide(lambda view: [NewEvent(one.format(name), "Placed") for one in streams], "form 1", scope=name)


@pytest.mark.parametrize("user, streams", [("plain", ["{0}"] * 3), ("shop", ["{0}", "{0}-a{{{0}}}"]),
                                           ("shop", ["{0}", "{0}-a", "{0}-b", "{0}-c"])])
def test_a_repeat_has_the_position_of_the_first_reply(connect, store, name, user, streams):
    """Later events must not count. (Scenario 42.)"""
    db = connect(*store.urls(user))
    first = place(db, name, streams)
    db.append(*[NewEvent(name, "Later")] * 150)
    for repeat in place(db, name, streams), place(db, name, []):
        assert (repeat.is_repeat, repeat.position) == (True, first.position)


def test_a_repeat_that_may_not_search_has_a_later_position(connect, store, name):
    """`events_of` must not take the event at that position for the command's. (Scenario 42.)"""
    db, streams = connect(*store.urls("plain")), ["{0}", "{0}-a{{{0}}}"]
    first = place(db, name, streams)
    later = db.append(NewEvent(name, "Later"))
    repeat = place(db, name, streams)
    assert repeat.is_repeat and repeat.position >= later.position > first.position
    with pytest.raises(RefusedError, match="^NOPERM"):
        db.events_of(repeat.position, name)


def test_a_repeat_whose_events_are_gone_covers_them(db, name):
    """(Scenario 42.)"""
    first = place(db, name, ["{0}", "{0}", "{0}-a"])
    db.execute(["XTRIM", name, "MAXLEN", 0], ["DEL", f"{name}-a"])
    repeat = place(db, name, [])
    assert repeat.is_repeat and repeat.position >= first.position


def test_a_repeat_whose_search_is_refused_is_still_a_repeat(db, connect, lossy, name):
    """`events_of` finds its events afterwards. If EPOSITION fails too, the server's position stays. (Scenario 42.)"""
    proxy, url = lossy
    client, refusal = connect(url, routes=False), b"-READERR by the proxy\r\n"
    first = place(db, name, ["{0}"] * 2)
    db.append(NewEvent(name, "Later"))
    proxy.replies["ESCAN"] = [refusal]
    repeat = place(client, name, [])
    events = client.events_of(repeat.position, name)
    assert repeat.position > first.position and [event.type for event in events] == ["Placed"] * 2
    proxy.replies |= {"ESCAN": [refusal], "EPOSITION": [refusal]}
    repeat = place(client, name, [])
    assert (repeat.is_repeat, repeat.position) == (True, events[0].position)
