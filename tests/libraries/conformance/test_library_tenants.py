"""Runs the users lines of docs/reference/libraries.md as they are printed: each allows all that the manual says, in
each client library, and reaches nothing of another user.

`connect` drives the library in another process. The node has these lines, and a copy of each for a neighbour."""

import functools
import itertools
import re
from pathlib import Path
from typing import NamedTuple

import pytest
from sierradb import Erasure, Group, NewEvent, Query, RefusedError
from sierradb.folding import snapshots_of
from sierradb.keys import key_of
from support.node import ROOT, Node, first_port
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow
PAGE = Path(ROOT, "docs", "reference", "libraries.md").read_text(encoding="utf-8")
LINES = re.findall(r"^user \w+ on >secret .*$", PAGE, re.M)
# The word that stands for the neighbour's in a line, and in all names of the neighbour's data.
NEIGHBOURS = {"acme": "globex", "shop": "globex-shop", "order": "globex_order"}


class User(NamedTuple):
    """A user of the manual, a category of its streams, and its pattern for them."""

    name: str
    category: str
    pattern: str

    def neighbour(self):
        return User(*map(of_neighbour, self))


def of_neighbour(text):
    return re.sub("|".join(NEIGHBOURS), lambda word: NEIGHBOURS[word[0]], text)


@pytest.fixture(params=[User("acme", "{acme}order", "{acme}*"), User("shop", "order", "order-*")], ids=["acme", "shop"])
def user(request):
    return request.param


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    users = tmp_path_factory.mktemp("tenants") / "users"
    users.touch(0o600)
    users.write_text("".join(f"{line}\n{of_neighbour(line)}\n" for line in LINES))
    deletable = " ".join(re.findall(r"`deletion.streams: \"(.*?)\"`", PAGE))
    config = {"network.users_file": users, "deletion.streams": f"{deletable} order-* folded-order-* *globex*",
              "deletion.within_ms": 100, "bucket.count": 2}
    with Node(users.parent / "data", first_port(9140) + 50, config, wait=None) as made:
        made.start(wait=False)
        yield made


@pytest.fixture
def url(node):
    return lambda user: f"redis://{user.name}:secret@{node.listen}:{node.port}"


def use_everything(db, user, name):
    """Uses each row of the manual's table, on a new stream. Returns that stream, which has a snapshot and a group."""
    stream, other, key = f"{user.category}-{name}", f"{user.category}-{name}-2", f"$ce-{user.category}"
    db.append(*[NewEvent(stream, "Placed", user.name, tags=[name])] * 3, NewEvent(other, "Placed", user.name))
    counts, handled = [], []

    def pay(view):
        counts.append(view.fold(stream, 3, "list 1")[1])
        assert len(view.read(Query(stream, tags=[name], match=[user.pattern]))) == 3
        return NewEvent(stream, "Paid", user.name)

    first, repeat = (db.decide(pay, "form 1", scope=stream) for _ in range(2))
    assert repeat.is_repeat and counts[-1] == 1 and db.events_of(first.position, stream)[0].type == "Paid"
    for group in Group(key, name, types=["Paid"]), Group(stream, name):
        db.work(group, lambda view, event: handled.append((event.stream, event.type)), follow=False)
    assert handled.count((stream, "Paid")) == 2
    assert db.wait_until_gone(db.erase(other), timeout=DEADLINE_S)
    items = [item for batch in db.project(key, follow=False) for item in batch.items]
    assert other in [item.stream for item in items if isinstance(item, Erasure)]
    assert all(item.stream.startswith(f"{user.category}-") for item in items)
    return stream


@functools.cache
def overlap(first, second):
    """Tells whether some name fits both patterns, whose only wildcard is `*`."""
    if first.startswith("*"):
        return overlap(first[1:], second) or (bool(second) and overlap(first, second[1:]))
    if second.startswith("*"):
        return overlap(second, first)
    return first[:1] == second[:1] and (not first or overlap(first[1:], second[1:]))


def test_no_name_fits_the_patterns_of_two_users():
    assert overlap("command-*{order-*}", "command-*{acme}") and not overlap("command-*{globex}", "command-*{acme}")
    users = [re.findall(r" ~(\S+)", line) for line in (*LINES, *map(of_neighbour, LINES))]
    assert len(users) == 4 and all(users) and not re.search(r"[?\[\\]", "".join(LINES))
    pairs = (pair for two in itertools.combinations(users, 2) for pair in itertools.product(*two))
    assert [pair for pair in pairs if overlap(*pair)] == []


def test_a_user_can_do_all_that_the_manual_says(connect, url, user, name):
    """An erasure takes the stream's snapshots along."""
    db = connect(url(user))
    stream = use_everything(db, user, name)
    assert list(db.read(snapshots_of(stream)))
    db.erase(stream)
    assert not list(db.read(snapshots_of(stream)))


def test_a_wait_fails_if_the_user_may_not_look_up_the_receipt(connect, url, user, name):
    """The server gives none for events that another call has erased. (Scenario 13.)"""
    db, stream = connect(url(user)), f"{user.category}-{name}"
    db.append(*[NewEvent(stream, "Placed")] * 2)
    db.erase(stream, [0, 1])
    erased = db.erase(stream, [1])
    with pytest.raises(RefusedError, match="^NOPERM"):
        db.wait_until_gone(erased, timeout=0)


def test_a_user_reaches_nothing_of_its_neighbour(connect, url, user, name):
    """Each request that names the neighbour's data is refused, and no listing shows it."""
    neighbour = user.neighbour()
    stream = use_everything(theirs := connect(url(neighbour)), neighbour, name)
    home, key = snapshots_of(stream), f"$ce-{neighbour.category}"
    db, own = connect(url(user)), f"{user.category}-{name}"
    refused = [
        *(words for one in (stream, home) for words in (
            ["ESCAN", one, "-", "+"], ["EAPPEND", one, "Forged"], ["EERASE", one, "THROUGH", 0],
            ["XTRIM", one, "MAXLEN", 0], ["ECOMMIT", "REQUEST", name, "COMMAND", one, "form 1"])),
        *(["ESCAN", one, "-", "+"] for one in (key, "$all", "$et-Placed", f"$tag-{name}", "$ce-folded")),
        *(["XRANGE", one, "-", "+"] for one in ("$partition-0", "$deletions-0")),
        *(words for one in (key, stream) for words in (
            ["XREADGROUP", "GROUP", name, "ann", "STREAMS", one, ">"], ["XGROUP", "DESTROY", one, name])),
        *(["EQUERY", str(key_of(stream)), *match] for match in ([], ["MATCH", "*"], ["MATCH", neighbour.pattern])),
        ["DBSIZE"], ["INFO", "groups"], ["CLIENT", "LIST"], ["ESTATUS"],
    ]
    for words in refused:
        with pytest.raises(RefusedError, match="^NOPERM"):
            db.execute(words)
            pytest.fail(f"{words} is allowed")
    listings = [["SCAN", 0, "COUNT", 1000], ["EFIND", 0], ["ESTREAMS", 0], ["ENAMES", 0],
                ["EQUERY", str(key_of(stream)), "MATCH", user.pattern]]
    assert "globex" not in repr(db.execute(*listings))
    # A partition key is open to all, but the neighbour's pattern keeps such events out of its queries.
    db.append(NewEvent(f"{{{key_of(stream)}}}{own}", "Forged", tags=[name]))
    assert {event.stream for event in theirs.read(Query(stream, tags=[name], match=[neighbour.pattern]))} == {stream}
