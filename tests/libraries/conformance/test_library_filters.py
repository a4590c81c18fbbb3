"""Tests that no worker of a client library runs on a consumer group whose filter skips events that it asks for.

`db` and `connect` drive the library in another process. With `follow=False`, `work` ends when no event is ready. The
user "wide" may use `$all`. The scenarios are those of clients/SCENARIOS.md."""

import shlex

import pytest
from sierradb import Group, NewEvent

# A group's filter, then the filters of workers that may run on it, and of those that may not.
FILTERS = [
    ("", [{}, {"types": ["A"], "tags": ["x"], "match": ["a*"]}], []),
    ("EVENT 2 A B", [{"types": ["B", "A"]}, {"types": ["A"], "tags": ["x"]}],
     [{}, {"types": ["A", "C"]}, {"types": ["a"]}, {"types": ["2"]}, {"tags": ["A"]}]),
    ("TAGS x,y", [{"tags": ["y", "x"]}, {"tags": ["x", "y", "z"], "types": ["A"]}],
     [{"tags": ["x"]}, {"types": ["A"]}]),
    ("EVENT 1 A OR EVENT 1 B TAGS x OR TAGS y", [{"types": ["A", "B"], "tags": ["x"]}, {"tags": ["y"]}],
     [{"types": ["A", "B"]}, {"tags": ["x"]}]),
    ("EVENT 3 OR TAGS MATCH", [{"types": ["MATCH", "OR"]}], [{"types": ["EVENT"]}]),
    ("MATCH *", [{}], []),
    ("MATCH a-* MATCH *{t}", [{"match": ["a-eu-*", "b-?{t}", "a-"]}],
     [{}, {"match": ["a-*", "b-*"]}, {"match": ["a*"]}]),
    ("MATCH a-?", [{"match": ["a-1", "a-[^x]", r"a-\*"]}], [{"match": ["a-*"]}, {"match": ["a-ä"]}, {"match": ["a-"]}]),
    (r"MATCH [c-a\]]1 MATCH [^x]2 MATCH \*3", [{"match": ["[ab]1", "]1", "[^xy]2", "[*]3"]}],
     [{"match": ["[a-d]1"]}, {"match": ["?2"]}, {"match": ["x2"]}, {"match": ["*3"]}, {"match": ["-1"]}]),
]


def handled(db, group):
    """Returns the types of the events that a worker gets."""
    types = []
    db.work(group, lambda view, event: types.append(event.type), follow=False)
    return types


def advice_of(refusal):
    """Returns the command that the error names. TypeScript's and Java's drivers add the stack to the message."""
    return shlex.split(str(refusal).partition("sierradb run ")[2].split("\n")[0].split(" [")[0])


@pytest.mark.slow
@pytest.mark.parametrize("stored, allowed, refused", FILTERS, ids=[stored for stored, *_ in FILTERS])
def test_a_worker_starts_only_if_its_group_s_filter_covers_its_own(connect, store, name, stored, allowed, refused):
    """The filter that a refusal suggests lets that worker start, and all that could before. (Scenario 27.)"""
    db = connect(*store.urls("wide"))
    db.execute(["XGROUP", "CREATE", "$all", name, "$", *stored.split()])
    for wanted in allowed:
        assert handled(db, Group("$all", name, **wanted)) == [], wanted
    for wanted in refused:
        with pytest.raises(ValueError, match="skips events that this worker asks for") as refusal:
            handled(db, Group("$all", name, **wanted))
        db.execute(advice_of(refusal.value))
        for one in wanted, *allowed:
            assert handled(db, Group("$all", name, **one)) == [], (wanted, one)
        db.execute(["XGROUP", "CONFIG", "$all", name, *stored.split()])
    db.execute(["XGROUP", "DESTROY", "$all", name])


@pytest.mark.parametrize("types", [["Payment", "Paid o'clock"], []], ids=["wider", "none"])
def test_the_refusal_of_a_wider_filter_names_the_way_out(db, name, types):
    """The refused worker changes nothing. After the command that its error names, it gets each waiting event once.
    (Scenario 27.)"""
    old, new = Group(f"$ce-{name}", "g", types=["Payment"]), Group(f"$ce-{name}", "g", types=types, max_deliveries=3)
    db.append(NewEvent(f"{name}-1", "Payment"))
    assert handled(db, old) == ["Payment"]
    settings = db.execute(["XGROUP", "CONFIG", old.key, "g"])
    with pytest.raises(ValueError, match="Stop the group's older workers") as refusal:
        handled(db, new)
    assert db.execute(["XGROUP", "CONFIG", old.key, "g"]) == settings
    db.execute(advice_of(refusal.value))
    db.append(NewEvent(f"{name}-1", "Paid o'clock"), NewEvent(f"{name}-1", "Payment"))
    assert handled(db, new) == ["Paid o'clock", "Payment"]


def test_the_suggested_filter_keeps_the_group_s_waiting_events(db, name):
    """It lets no more through than the two filters do. (Scenario 27.)"""
    old, new = (Group(f"$ce-{name}", "g", types=[kind]) for kind in ("Paid", "Refunded"))
    handled(db, old)
    db.append(*(NewEvent(f"{name}-1", kind) for kind in ("Paid", "Sent", "Refunded")))
    with pytest.raises(ValueError, match="Another name makes a separate group") as refusal:
        handled(db, new)
    db.execute(advice_of(refusal.value))
    assert handled(db, new) == ["Paid", "Refunded"]


def test_a_filter_is_checked_also_after_a_creation_that_only_completes_a_group(db, connect, lossy, name):
    """The server says OK if any bucket has lacked the group, as the proxy does here. (Scenario 27.)"""
    proxy, url = lossy
    handled(db, Group(f"$ce-{name}", "g", types=["A"]))
    proxy.replies["XGROUP"] = [b"+OK\r\n"]
    with pytest.raises(ValueError, match="skips events"):
        handled(connect(url, routes=False), Group(f"$ce-{name}", "g", types=["A", "B"]))
