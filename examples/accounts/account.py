"""The rules of a bank account, for the example bank. A command returns events or refuses, and `apply` folds events into
an account. Nothing here uses a clock, a disk or a network, so the same events always make the same account, and a test
needs no server. A form is a schema version. A snapshot is a stored copy of an Account, which saves applying all events
again."""

from dataclasses import dataclass, replace
from typing import Any

# The form of the events' data. It is stored with each event; `as_today` knows the earlier ones.
EVENT_FORM = 3
# The form of an Account in a snapshot. Add one when its fields or `apply` change: older snapshots are then ignored.
STATE_FORM = 1


class Refused(Exception):
    """A rule forbids the command; the text is for the customer."""


@dataclass(frozen=True)
class Event:
    name: str
    data: dict[str, Any]


@dataclass(frozen=True)
class Account:
    """What the decisions below need to know, and no more."""

    is_open: bool = False
    cents: int = 0


def as_today(name: str, data: dict[str, Any], form: int) -> Event:
    """Converts an event from the form in which it was stored to the current one. Stored events are never changed."""
    if form < 2 and "euros" in data:  # form 1 had amounts such as 12.5
        data = {"cents": round(data["euros"] * 100)}
    if form < 3 and name == "Opened":  # there were no customers yet
        data = {"customer": None} | data
    return Event(name, data)


def apply(account: Account, event: Event) -> Account:
    """Returns the account after the event. What has happened can't be refused, so there are no rules here."""
    match event.name:
        case "Opened":
            return replace(account, is_open=True)
        case "Deposited" | "TransferReceived":
            return replace(account, cents=account.cents + event.data["cents"])
        case "Withdrawn" | "TransferSent":
            return replace(account, cents=account.cents - event.data["cents"])
        case "Closed":
            return replace(account, is_open=False)
    return account  # an event that changes nothing here


# Commands: each looks at the account and returns what happens, or refuses.


def open_for(account: Account, customer: str | None = None, owner: str | None = None) -> Event:
    """Opens the account for a registered `customer`, or for an `owner` of whom only the name is known."""
    if account.is_open:
        raise Refused("the account is open already")
    return Event("Opened", {"customer": customer, "owner": owner})


def deposit(account: Account, cents: int) -> Event:
    check_amount(account, cents)
    return Event("Deposited", {"cents": cents})


def withdraw(account: Account, cents: int) -> Event:
    check_amount(account, cents)
    if cents > account.cents:
        raise Refused(f"there are only {account.cents / 100:.2f} in the account")
    return Event("Withdrawn", {"cents": cents})


def transfer(source: Account, target: Account, cents: int) -> tuple[Event, Event]:
    """Returns one event for each account. The rules are those of a withdrawal and a deposit."""
    return Event("TransferSent", withdraw(source, cents).data), Event("TransferReceived", deposit(target, cents).data)


def close(account: Account) -> Event:
    if not account.is_open:
        raise Refused("the account isn't open")
    if account.cents:
        raise Refused(f"there are still {account.cents / 100:.2f} in the account")
    return Event("Closed", {})


def check_amount(account: Account, cents: int) -> None:
    if not account.is_open:
        raise Refused("the account isn't open")
    if cents <= 0:
        raise Refused("an amount must be above 0")
