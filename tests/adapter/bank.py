"""Defines two applications of Python's `eventsourcing` library, with which the tests exercise SierraDB's adapter for
it.

Bank stores accounts. Receipts follows Bank, and notes each deposit in a single ledger, so an event that is processed
twice or never shows in the ledger's amounts."""

from uuid import NAMESPACE_URL, uuid5

from eventsourcing.application import AggregateNotFoundError, Application
from eventsourcing.domain import Aggregate, event
from eventsourcing.persistence import IntegrityError
from eventsourcing.projection import ApplicationSubscription
from eventsourcing.system import ProcessApplication


class Account(Aggregate):
    def __init__(self, note=""):
        self.note, self.balance = note, 0

    @event("Deposited")
    def deposit(self, amount):
        self.balance += amount


class Ledger(Aggregate):
    ID = uuid5(NAMESPACE_URL, "ledger")

    def __init__(self):
        self.amounts = []

    @staticmethod
    def create_id():
        return Ledger.ID

    @event("Noted")
    def note(self, amount):
        self.amounts.append(amount)


class Bank(Application):
    is_snapshotting_enabled = True


class Receipts(ProcessApplication):
    snapshotting_intervals = {Ledger: 10}

    def policy(self, domain_event, processing_event):
        if isinstance(domain_event, Account.Deposited):
            try:
                ledger = self.repository.get(Ledger.ID)
            except AggregateNotFoundError:
                ledger = Ledger()
            ledger.note(domain_event.amount)
            processing_event.collect_events(ledger)


def follow():
    """Runs Receipts, and prints the id of each notification that it has processed."""
    bank, receipts = Bank(), Receipts()
    while True:
        try:
            for domain_event, tracking in ApplicationSubscription(bank, receipts.recorder.max_tracking_id("Bank")):
                receipts.process_event(domain_event, tracking)
                print(tracking.notification_id, flush=True)
        except IntegrityError:
            pass  # the last save of a killed follower has arrived after this one started
