"""Tests that a snapshot is only a cache in each client library: no failure of it fails a command or changes a state.

`db` and `connect` drive the library in another process. Its fold collects a stream's payloads in a list. With the
schema "faulty", the fold's dump and load go wrong for certain payloads, as faulty.py describes. The scenarios are those
of clients/SCENARIOS.md."""

import pytest
from sierradb import NewEvent
from sierradb.folding import snapshots_of
from support.timing import DEADLINE_S


def command(db, stream, schema="faulty"):
    """Runs a command that folds with a snapshot each 3 events, and appends elsewhere. Returns the state that it saw."""
    states = []

    def note(view):
        states.append(view.fold(stream, 3, schema)[0])
        return NewEvent(f"{stream}-notes", "Noted")

    assert db.decide(note).versions
    return states[-1]


@pytest.mark.parametrize("fault", ["undumpable", "spoiled", "endless", "lossy", "unloadable"])
def test_a_state_without_a_snapshot_fails_no_command(db, name, fault):
    """The first three events get a snapshot, and the state after the next three gets none. (Scenario 24.)"""
    for payloads in ["a", "b", "c"], ["d", fault, "e"]:
        db.append(*(NewEvent(name, "E", payload) for payload in payloads))
        command(db, name)
    assert command(db, name) == ["a", "b", "c", "d", fault, "e"]
    assert [snapshot.data for snapshot in db.read(snapshots_of(name))] == [["a", "b", "c"]]


@pytest.mark.parametrize("payload", [b'["unloadable"]', b"null", b"[" * 50_000], ids=["load", "evolve", "depth"])
def test_a_snapshot_that_can_t_be_folded_on_is_replaced(db, name, payload):
    """The snapshot's metadata fits. Its payload fails in `load`, in `evolve` or in the JSON parser. (Scenario 24.)"""
    db.append(*(NewEvent(name, "E", letter) for letter in "abc"))
    command(db, name)
    [right] = db.read(home := snapshots_of(name))
    db.append(NewEvent(home, "Snapshot", payload, metadata=right.meta), NewEvent(name, "E", "d"))
    assert command(db, name) == list("abcd")
    assert next(db.read(home, backwards=True)).data == list("abcd")


class Outage:
    """Stands for a proxy's `replies`, and gives `reply` to each request that `is_hit` chooses by its words."""

    def __init__(self, proxy, is_hit, reply):
        self.proxy, self.is_hit, self.reply, self.hits = proxy, is_hit, reply, []

    def get(self, _):
        """The proxy has just noted the request. It is the only one at a session's end that wasn't seen before."""
        ends = [session[-1] for session in self.proxy.sessions if session]
        new = [words for words in ends if self.is_hit(words) and not any(words is hit for hit in self.hits)]
        self.hits += new
        return new

    def __getitem__(self, _):
        return [self.reply]


# The three requests of a snapshot. The command's own commit has EXPECT.
REQUESTS = {
    "read": lambda words: words[0] == "ESCAN" and b"folded-" in words[1],
    "check": lambda words: words[0] == "ECOMMIT" and b"EVENT" not in words and b"EXPECT" not in words,
    "store": lambda words: words[0] == "ECOMMIT" and b"Snapshot" in words,
}


@pytest.mark.slow
@pytest.mark.parametrize("step, reply", [("read", b"-TIMEOUT by the proxy\r\n"), ("check", b""), ("store", b"")])
def test_a_snapshot_that_never_comes_leaves_the_command_its_time(db, connect, lossy, name, step, reply):
    """One kind of request fails or stays unanswered each time, while all others succeed. (Scenario 24.)"""
    proxy, url = lossy
    db.append(*[NewEvent(name, "E", "a")] * 3)
    command(db, name, "list 1")
    db.append(*[NewEvent(name, "E", "a")] * 3)
    outage = proxy.replies = Outage(proxy, REQUESTS[step], reply)
    assert command(connect(url, routes=False, timeout=12, socket_timeout=DEADLINE_S), name, "list 1") == ["a"] * 6
    assert outage.hits
