"""Tests the adapter's recorder for dynamic consistency boundaries (DCB) where the `eventsourcing` library's own cases
end: contention, odd tags, lost replies, limits, erasure and projections.

A DCB append may have a condition: that no event after a position matches a query of types and tags. Each test is a new
tenant, whose positions count from 1. `proxy` records commands and can lose replies.

The adapter stores a tenant's DCB events in one stream, `recorder.stream`. An event's position is its version plus one,
and its entry's id is VERSION-1. `store.admin` runs a command with all permissions. School (school.py) is the
application, whose Join adds a student to a course unless its PLACES are taken."""

import json
import os
import random
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from hashlib import sha256

import pytest
from bank import Account, Bank
from eventsourcing.dcb.api import DCBAppendCondition, DCBEvent, DCBQuery, DCBQueryItem
from eventsourcing.dcb.application import DCBApplication
from eventsourcing.dcb.popo import InMemoryDCBRecorder
from eventsourcing.persistence import DataError, IntegrityError, ProgrammingError
from eventsourcing.projection import Projection, ProjectionRunner
from eventsourcing_sierradb import SierraDBTrackingRecorder
from school import PLACES, Join, School
from support.timing import DEADLINE_S

pytestmark = pytest.mark.usefixtures("dcb_env")

# The server's tags can't be empty, have a comma, or exceed 255 bytes, so the adapter percent-encodes or hashes such
# strings.
ODD = ["a,b", "a", "b", " a", "a ", "  ", "a b", "", "%", "%2C", "%#", "a%2Cb", "OR", "TAGS", "$erased", "$entry",
       "{other}", "*", "Zoë/例😀", "line\n", "\0", "\x7f\x85\x9f", "\u2028\u202e", "\ud83d", "x" * 255, "x" * 256,
       "x" * 257, "," * 86, "é" * 128]


def tagged(*tags, name="Noted"):
    return DCBEvent(name, b"data", list(tags))


def having(*tags, types=()):
    return DCBQuery([DCBQueryItem(list(types), list(tags))])


def positions(events):
    return [each.position for each in events]


def outcome(recorder, events, condition):
    try:
        return recorder.append(events, condition)
    except IntegrityError:
        return None


@pytest.mark.slow
def test_16_processes_enrol_in_a_course_of_10_places():
    """All have read the empty course before the first one appends."""
    students = [subprocess.Popen([sys.executable, "-c", f"import school; school.enrol('s{number}')"], text=True,
                                 cwd=os.path.dirname(__file__), stdin=subprocess.PIPE, stdout=subprocess.PIPE)
                for number in range(16)]
    try:
        assert [student.stdout.readline() for student in students] == ["ready\n"] * 16
        for student in students:
            print(file=student.stdin, flush=True)
        results = [student.communicate(timeout=DEADLINE_S)[0].split() for student in students]
    finally:
        for student in students:
            student.kill()
    joined = {f"s{number}" for number, (result, _) in enumerate(results) if result == "joined"}
    assert len(joined) == PLACES
    assert sorted(School().repository.advance(Join("", "maths")).students) == sorted(joined)
    assert [conflicts for _, conflicts in results].count("0") == 1


@pytest.mark.parametrize("steps", [40, pytest.param(1000, marks=pytest.mark.slow)])
def test_reads_and_conditions_equal_those_of_the_memory_store(steps):
    chance, recorders, model = random.Random(1), [School().recorder, School().recorder], InMemoryDCBRecorder()

    def some(names):
        return chance.sample(names, chance.randrange(3))

    for step in range(steps):
        query = DCBQuery([DCBQueryItem(some("ABCD"), some("stuvwxyz")) for _ in range(chance.randrange(4))])
        last = len(model.events)
        after = chance.choice([None, last, last + 2, chance.randrange(last + 1), max(0, last - 2)])
        options = {"after": after, "limit": chance.choice([None, None, 0, 1, 3])}
        found, wanted = chance.choice(recorders).read(query, **options), model.read(query, **options)
        assert (list(found), found.head) == (list(wanted), wanted.head), (query, options)
        events = [DCBEvent(chance.choice("ABCD"), b"%d" % step, some("stuvwxyz")) for _ in range(chance.randint(1, 3))]
        condition = chance.choice([None, *[DCBAppendCondition(query, after)] * 3])
        assert outcome(chance.choice(recorders), events, condition) == outcome(model, events, condition), condition


def test_a_condition_needs_no_lookup_after_a_read(proxy):
    """A command needs only its read (ESCAN and EQUERY), and one commit with the condition and the events."""
    school = School()
    school.do(Join("ann", "maths"))
    proxy.commands.clear()
    school.do(Join("bob", "maths"))
    assert proxy.commands == ["ESCAN", "EQUERY", "ECOMMIT"]


def test_an_append_whose_reply_is_lost_is_stored_once(dcb_env, proxy):
    """At the retry, the append's own events match its condition, and so does another writer's."""
    recorder, other = School().recorder, School(dcb_env).recorder
    proxy.lose_reply_to = "ECOMMIT"
    proxy.before_break = lambda: other.append([tagged("name:ann")])
    assert recorder.append([tagged("name:ann")] * 2, DCBAppendCondition(having("name:ann"))) == 2
    assert proxy.commands.count("ECOMMIT") == 2
    assert positions(recorder.read()) == [1, 2, 3]


def test_events_that_xadd_has_stored_read_the_same_and_stop_a_retry(store):
    """The XADDs are those of the adapter's version 0.3.0. An application that has lost their reply, and repeats its
    append after an upgrade, must meet its own condition."""
    recorder, hashed = School().recorder, "%#" + sha256(b"").hexdigest()
    events = [tagged("name:ann", "a,b"), DCBEvent("Empty", b""), tagged("")]
    stored = [("Noted", "payload", "data", "tags", "name:ann,a%2Cb"), ("Empty", "payload", "", "tags", ""),
              ("Noted", "payload", "data", "tags", hashed, "metadata", json.dumps({hashed: ""}))]
    for number, fields in enumerate(stored):
        store.admin("XADD", recorder.stream, "IDMP", "token", number, "*", "event_name", *fields)
    assert [each.event for each in recorder.read()] == events
    with pytest.raises(IntegrityError):
        recorder.append(events, DCBAppendCondition(having("name:ann")))
    assert recorder.append(events, DCBAppendCondition(having("name:ann"), 3)) == 6
    rows = store.admin("ESCAN", recorder.stream, "-", "+", "FIELDS", 4, "event_name", "payload", "tags", "metadata")
    assert rows["events"][:3] == rows["events"][3:]


def test_any_string_is_a_tag_and_a_type():
    recorder = School().recorder
    events = [tagged(text, name=text) for text in ODD]
    recorder.append([*events, tagged(*ODD, *ODD), DCBEvent("Empty", b"")])
    assert [each.event for each in recorder.read()] == [*events, tagged(*ODD, *ODD), DCBEvent("Empty", b"")]
    for position, text in enumerate(ODD, 1):
        assert positions(recorder.read(having(text))) == [position, len(ODD) + 1], text
        assert positions(recorder.read(having(types=[text]))) == [position], text
    with pytest.raises(IntegrityError):
        recorder.append([tagged()], DCBAppendCondition(having(*ODD)))


def test_other_clients_see_ordinary_tags_as_they_are(store):
    recorder = School().recorder
    recorder.append([tagged("course:1", "name:Zoë Lee", "a,b", name="school:Joined")])
    event = store.admin("ESCAN", recorder.stream, "-", "+")["events"][0]
    assert (event["event_name"], event["tags"].decode()) == (b"school:Joined", "course:1,name:Zoë Lee,a%2Cb")


def test_what_exceeds_a_limit_is_named_and_not_stored():
    """The server allows 1,000 tags on an event, and as many items or types in a query. An event may have 8 MiB."""
    recorder, many = School().recorder, [f"t{number}" for number in range(1001)]
    with pytest.raises(DataError, match="1000"):
        recorder.append([tagged(), tagged(*many)])
    with pytest.raises(DataError, match="1000"):
        recorder.append([tagged()], DCBAppendCondition(DCBQuery([DCBQueryItem(tags=[tag]) for tag in many])))
    with pytest.raises(DataError, match="1000"):
        recorder.read(having(types=many))
    with pytest.raises(DataError, match="MAXSIZE"):
        recorder.append([tagged(), DCBEvent("Large", bytes(9 << 20))])
    with pytest.raises(ProgrammingError, match="at least one event"):
        recorder.append([])
    assert recorder.append([tagged(*many[1:])], DCBAppendCondition(having(*many[1:]))) == 1


@pytest.mark.slow
def test_a_read_spans_several_pages():
    recorder = School().recorder
    for _ in range(5):
        recorder.append([tagged("even" if number % 2 else "odd") for number in range(1000)])
    found = recorder.read(having("odd"), after=1)
    assert (positions(found), found.head) == (list(range(3, 5000, 2)), 5000)
    found = recorder.read(having("even"), limit=1500)
    assert (positions(found), found.head) == (list(range(2, 3001, 2)), 3000)


def test_erased_and_trimmed_events_are_skipped_and_free_their_tags(store):
    """The trim takes ann's event, and XDEL joe's. The head still counts both."""
    recorder = School().recorder
    recorder.append([tagged("name:ann"), tagged("name:bob"), tagged("name:eve"), tagged("name:joe")])
    store.admin("XTRIM", recorder.stream, "MAXLEN", 3)
    store.admin("XDEL", recorder.stream, "3-1")
    found = recorder.read(after=1)
    assert (positions(found), found.head) == ([2, 3], 4)
    with pytest.raises(IntegrityError):
        recorder.append([tagged()], DCBAppendCondition(having("name:bob"), after=1))
    assert recorder.append([tagged("name:joe")], DCBAppendCondition(having("name:joe"))) == 5


def test_a_subscription_waits_for_matches_after_its_position_until_it_is_stopped():
    recorder = School().recorder
    recorder.append([tagged("a")])
    with recorder.subscribe(having("a"), after=2) as subscription, ThreadPoolExecutor(1) as thread:
        first = thread.submit(next, subscription)
        recorder.append([tagged("a"), tagged("b"), tagged("a")])
        assert first.result(DEADLINE_S).position == 4
        rest = thread.submit(list, subscription)
        subscription.stop()
        assert rest.result(DEADLINE_S) == []


def test_projections_and_aggregates_run_with_the_same_module():
    students = []

    class Roll(Projection):
        name = "Receipts"  # the user may write its streams

        def process_event(self, tagged, tracking):
            students.append(tagged.decision.student)
            self.view.insert_tracking(tracking)

    for position, student in enumerate(["ann", "bob"], 1):
        with ProjectionRunner(application_class=School, projection_class=Roll,
                              view_class=SierraDBTrackingRecorder) as runner:
            runner.app.do(Join(student, "maths"))
            runner.wait(position, timeout=DEADLINE_S)
    assert students == ["ann", "bob"]
    assert Bank().save(Account())


def test_the_user_is_kept_to_its_applications():
    class Other(DCBApplication):
        pass

    with pytest.raises(ProgrammingError, match="users file"):
        Other().recorder.append([tagged("a")], DCBAppendCondition(having("a")))
    with pytest.raises(ProgrammingError, match="users file"):
        Other().recorder.read(having("a"), limit=1)


def test_events_are_erased_by_their_tags(dcb_env):
    recorder, ann = School().recorder, DCBQuery([DCBQueryItem(tags=["name:ann"])])
    recorder.append([DCBEvent("Registered", b"", [tag]) for tag in ("name:ann", "name:bob", "name:ann")])
    with pytest.raises(ProgrammingError, match="needs a tag"):
        recorder.erase(DCBQuery([DCBQueryItem(types=["Registered"])]))
    assert (recorder.erase(ann), recorder.erase(ann)) == (2, 0)
    assert [found.position for found in recorder.read()] == [2]
