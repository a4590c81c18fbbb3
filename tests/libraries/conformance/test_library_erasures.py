"""Tests erasures that break off in each client library: the error says what is left, and a repeat leaves nothing.

`db` and `connect` drive the library in another process. A snapshot caches a fold's state in a second stream, so it has
the content of the events. `timeout=0` allows a request one try. The scenarios are those of clients/SCENARIOS.md."""

import pytest
from sierradb import Error, NewEvent, RefusedError, UnknownOutcomeError
from sierradb.folding import snapshots_of
from support.node import Node, first_port
from support.timing import DEADLINE_S

ONE_TRY = {"timeout": 0, "routes": False, "socket_timeout": DEADLINE_S}


def add(db, stream, tag):
    db.append(*[NewEvent(stream, "E", "address", tags=[tag])] * 3)


def store_snapshot(db, stream):
    db.decide(lambda view: view.fold(stream, 3) and None)
    assert has_content(db, snapshots_of(stream))


def has_content(db, stream):
    return any(event.payload for event in db.read(stream))


class Steps:
    """Stands for a proxy's `replies`, and calls the next of its functions before each EERASE. One may return a
    reply."""

    def __init__(self, *steps):
        self.steps, self.reply = list(steps), None

    def get(self, command):
        self.reply = self.steps.pop(0)() if command == "EERASE" and self.steps else None
        return self.reply

    def __getitem__(self, _):
        return [self.reply]


def break_off(db, client, proxy, stream, fault):
    """Erases by the tag `stream`. A fold stores a snapshot right before the events go, and the call fails before that
    snapshot goes. Returns the error's message."""
    def fold():
        store_snapshot(db, stream)
        proxy.lose_reply_to = "EERASE" if fault == "lost" else None

    add(db, stream, stream)
    proxy.replies = Steps(fold, *[lambda: b"-%s by the proxy\r\n" % fault.encode()] * (fault != "lost"))
    with pytest.raises(Error) as raised:
        client.erase_tag(stream)
    assert not has_content(db, stream) and has_content(db, snapshots_of(stream))
    return str(raised.value)


@pytest.mark.parametrize("fault", ["lost", "LOADING", "NOPERM"])
def test_a_repeat_by_tag_erases_a_snapshot_that_came_between(db, connect, lossy, name, fault):
    """The tag no longer leads to the stream. (Scenario 24.)"""
    proxy, url = lossy
    client = connect(url, **ONE_TRY)
    message = break_off(db, client, proxy, name, fault)
    assert f"unfinished at {name}" in message and (fault == "lost" or f"events of {name} are erased" in message)
    assert client.erase_tag(name) == [name]
    assert not has_content(db, snapshots_of(name)) and client.erase_tag(name) == []


@pytest.mark.slow
def test_another_client_finishes_an_erasure_by_tag_as_the_error_says(db, connect, lossy, name):
    """(Scenario 24.)"""
    proxy, url = lossy
    assert "erase(stream, " in break_off(db, connect(url, **ONE_TRY), proxy, name, "lost")
    db.erase_tag(name)
    db.erase(name, [])
    assert not has_content(db, snapshots_of(name))


@pytest.mark.slow
def test_a_repeat_by_tag_returns_the_streams_of_all_tries(db, connect, lossy, name):
    """The first try finishes one stream, and loses the receipt of the other. The second fails before it has found
    anything. A wait for the result of the third must cover both streams. (Scenario 13.)"""
    (proxy, url), streams = lossy, [f"{name}-1", f"{name}-2"]
    client = connect(url, **ONE_TRY)
    for stream in streams:
        add(db, stream, name)
    proxy.replies = Steps(lambda: None, lambda: setattr(proxy, "lose_reply_to", "EERASE"))
    with pytest.raises(UnknownOutcomeError):
        client.erase_tag(name)
    proxy.replies = {"ESCAN": [b"-NOPERM by the proxy\r\n"]}
    with pytest.raises(RefusedError, match=f"unfinished at {name}-[12]:"):
        client.erase_tag(name)
    assert client.erase_tag(name) == streams


@pytest.mark.slow
def test_a_repeat_by_tag_spares_another_event_at_the_same_version(connect, lossy, tmp_path_factory):
    """The store is replaced between the tries, as by a restore, and uses the versions again. (Scenario 21.)"""
    proxy, _ = lossy
    proxy.tls, proxy.target = None, ("127.0.0.1", first_port(9140) + 50)
    client = connect(f"redis://127.0.0.1:{proxy.port}", **ONE_TRY | {"timeout": 1})
    with Node(tmp_path_factory.mktemp("node") / "data", proxy.target[1], {"deletion.streams": "*"}) as node:
        add(connect(f"redis://127.0.0.1:{node.port}"), "person-1", "ann")
        proxy.replies = {"EERASE": [b"-NOPERM by the proxy\r\n"]}
        with pytest.raises(RefusedError):
            client.erase_tag("ann")
    with Node(tmp_path_factory.mktemp("node") / "data", proxy.target[1], {"deletion.streams": "*"}) as node:
        add(db := connect(f"redis://127.0.0.1:{node.port}"), "person-1", "bob")
        client.erase_tag("ann")
        assert [event.is_erased for event in db.read("person-1")] == [False] * 3


@pytest.mark.slow
def test_no_event_is_erased_if_its_snapshots_may_not_be(connect, tmp_path_factory):
    """A stream without snapshots needs no pattern for them. (Scenario 24.)"""
    config = {"deletion.streams": "person-*"}
    with Node(tmp_path_factory.mktemp("node") / "data", first_port(9140) + 50, config) as node:
        db = connect(f"redis://127.0.0.1:{node.port}")
        add(db, "person-1", "ann")
        add(db, "person-2", "bob")
        store_snapshot(db, "person-1")
        for call in lambda: db.erase("person-1"), lambda: db.erase("person-1", [0]), lambda: db.erase_tag("ann"):
            with pytest.raises(RefusedError, match=r"No event of person-1 was erased.*deletion\.streams needs folded-"):
                call()
            assert [event.is_erased for event in db.read("person-1")] == [False] * 3
        assert db.erase("person-2").count == 3


@pytest.mark.slow
def test_a_wait_covers_events_that_another_request_has_erased(db, name):
    """The server gives no receipt for them, but their content is on this store's disks for hours. (Scenario 13.)"""
    add(db, name, name)
    db.erase(name, [0, 1])
    assert not db.wait_until_gone(db.erase(name, [1]), timeout=0)
