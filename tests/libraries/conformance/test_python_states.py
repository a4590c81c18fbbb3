"""Tests which states of a fold get snapshots in the Python library, and the test helpers that concern them.

`db` is the blocking or the asyncio client in this process. test_library_snapshots.py has what all libraries share."""

import enum
from collections import Counter, OrderedDict, defaultdict, deque, namedtuple
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from decimal import Decimal

import pytest
from driven import Driven
from sierradb import Client, Codec, Event, Group, NewEvent, RefusedError, Snapshots
from sierradb.folding import Cache, snapshots_of
from sierradb.states import is_faithful
from sierradb.testing import temporary_node
from support.node import build_dir
from support.timing import DEADLINE_S

Status = enum.StrEnum("Status", ["OPEN"])
SHARED = ["secret"]


@dataclass(slots=True)
class Entity:
    id: int
    visits: int = field(default=0, init=False, compare=False)


@dataclass(frozen=True)
class Money:
    amount: Decimal
    at: datetime
    status: Status
    tags: frozenset[str]


class Zone(tzinfo):
    """Stands for a zone with rules of its own, of which JSON keeps only the present offset."""

    def utcoffset(self, _):
        return timedelta(hours=1)


def visited():
    entity = Entity(7)
    entity.visits = 1
    return entity


MONEY = Money(Decimal("1.50"), datetime(2026, 1, 1, tzinfo=UTC), Status.OPEN, frozenset("abc"))


@pytest.fixture(params=[Client, pytest.param(Driven, marks=pytest.mark.slow)], ids=["blocking", "asyncio"])
def library(request):
    return request.param


@pytest.mark.parametrize("kind, state", [
    (dict, defaultdict(list)), (dict, Counter("a")), (dict, OrderedDict(a=1)), (dict, {"status": Status.OPEN}),
    (dict, {"sum": Decimal("1.50")}), (dict, {"a": SHARED, "b": SHARED}), (set[str], frozenset("a")),
    (tuple[int], namedtuple("Point", "x")(1)), (Entity, visited()), (datetime, datetime(2026, 1, 1, tzinfo=Zone())),
], ids=lambda value: type(value).__name__)
def test_a_state_that_would_behave_otherwise_is_not_stored(kind, state):
    assert Cache(Snapshots(kind), None, max).payload_of(state) is None


@pytest.mark.parametrize("kind, state", [
    (int, 0), (Entity, Entity(7)), (list[Money], [MONEY, MONEY]), (dict[int, tuple[str, ...]], {2: (), 1: ()}),
    (datetime, datetime(2026, 1, 1, tzinfo=timezone(timedelta(hours=1)))), (dict, {"a": [None, {}], "b": [1.5]}),
], ids=lambda value: type(value).__name__)
def test_a_state_that_comes_back_is_stored(kind, state):
    assert Cache(Snapshots(kind), None, max).payload_of(state)


class Visitor:
    __slots__ = "id", "visits"

    def __init__(self, id, visits=0):
        self.id, self.visits = id, visits

    def __eq__(self, other):
        return self.id == other.id


@pytest.mark.parametrize("kept, changed, dump", [
    (Visitor(7), Visitor(7, 1), lambda visitor: visitor.id), (deque([1]), deque([1], maxlen=3), list),
], ids=["slot", "deque"])
def test_a_state_whose_dump_forgets_what_equality_ignores_is_not_stored(kept, changed, dump):
    cache = Cache(Snapshots(type(kept), dump=dump, load=lambda kind, plain: kind(plain)), None, max)
    assert cache.payload_of(kept) and cache.payload_of(changed) is None


def test_a_state_without_a_snapshot_is_logged_once_and_not_quoted(db, name, caplog):
    db.append(NewEvent(name, "E"))
    for _ in range(2):
        db.decide(lambda view: view.fold(name, 0, lambda *_: "secret", Snapshots(Status, 1, "status 1")) and None)
    [message] = caplog.messages
    assert "'status 1' isn't stored" in message and "secret" not in message and not list(db.read(snapshots_of(name)))


def test_folds_that_differ_only_in_their_start_share_no_snapshot(db, name):
    def count(start):
        return lambda view: NewEvent(f"{name}-2", "E", view.fold(name, start, lambda n, _: n + 1, Snapshots(int, 1)))

    db.append(NewEvent(name, "E"))
    assert [db.decide(count(start)).events[0].payload for start in (0, 100)] == [1, 101]


def test_a_new_group_says_that_it_skips_the_history(db, name, caplog):
    for _ in range(2):
        db.work(Group(name, "g", skips_history=True), lambda view, event: None, follow=False)
    assert caplog.messages == [f"g on {name} is created, and skips all earlier events"]


def test_a_new_event_is_not_decoded():
    codec = Codec(Entity)
    event = codec.encode("entity-7", Entity(7))
    for mistake in lambda: codec.decode(event), lambda: codec.evolver(max)(0, event):
        with pytest.raises(TypeError, match=r"Event.of\(event\)"):
            mistake()
    assert codec.decode(Event.of(event)) == Entity(7)


@pytest.mark.slow
def test_a_temporary_node_can_forbid_erasures_as_a_real_one_does():
    program = f"{build_dir()}/supervisor/sierradb"
    with temporary_node(program, deletion_streams="") as url, Client(url, timeout=DEADLINE_S) as db:
        db.append(NewEvent("person-7", "Registered"))
        with pytest.raises(RefusedError, match="deletion.streams"):
            db.erase("person-7")


@pytest.mark.parametrize("version", [0, 1])
def test_a_bare_version_is_no_list_of_versions_to_erase(db, name, version):
    db.append(NewEvent(name, "E"), NewEvent(name, "E"))
    with pytest.raises(TypeError, match="not iterable"):
        db.erase(name, version)


@dataclass
class Line:
    order: object = field(default=None, init=False, compare=False, repr=False)


@dataclass
class Order:
    lines: list[Line]

    def __post_init__(self):
        for line in self.lines:
            line.order = self


def test_a_part_of_a_state_may_refer_back_to_its_owner():
    state, copy = Order([Line()]), Order([Line()])
    assert is_faithful(state, copy)
    copy.lines[0].order = Order([Line()])
    assert not is_faithful(state, copy)
