"""Defines the application with which the adapter's tests exercise dynamic consistency boundaries (DCB).

In a DCB application of Python's `eventsourcing` library, a decision reads the events that match some tags, and its save
fails if another match was stored since. Here students join a course that has PLACES places."""

import sys

from eventsourcing.dcb.application import DCBApplication
from eventsourcing.dcb.domain import Selector, Slice
from eventsourcing.dcb.msgpack import Decision
from eventsourcing.domain import event
from eventsourcing.persistence import IntegrityError

PLACES = 10


class School(DCBApplication):
    env = {"MAPPER_TOPIC": "eventsourcing.dcb.msgpack:MessagePackMapper"}


class Joined(Decision):
    student: str


class Join(Slice):
    def __init__(self, student, course):
        self.student, self.course, self.students = student, course, []

    def consistency_boundary(self):
        return Selector(types=[Joined], tags=[f"course:{self.course}"])

    @event(Joined)
    def _(self, student):
        self.students.append(student)

    def execute(self):
        if len(self.students) < PLACES:
            self.trigger_event(Joined, [f"course:{self.course}", f"student:{self.student}"], student=self.student)


def enrol(student):
    """Reads the course, and waits for a line of input. Then it tries until it has a place or the course is full."""
    school = School()
    join, conflicts = school.repository.advance(Join(student, "maths")), 0
    print("ready", flush=True)
    sys.stdin.readline()
    while True:
        join.execute()
        try:
            school.repository.save(join)
            break
        except IntegrityError:
            join, conflicts = school.repository.advance(Join(student, "maths")), conflicts + 1
    print("joined" if student in join.students else "full", conflicts)
