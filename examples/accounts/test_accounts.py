"""Tests the example bank: its rules, that commands take effect once and atomically, and that the overview in SQLite
counts each event once and forgets what is erased.

The rules need no server. The other tests use the one at ACCOUNTS_URL, and accounts that nobody else has. Those about
erasure need `account-*`, `customer-*` and `folded-*` in its `deletion.streams`. The second argument of `handle` is the
command's id, and amounts are in cents.

`handle` folds an account from its events, applies a rule, and stores the result unless the account has changed or the
id was used. The overview reads all events from a checkpoint, which it stores with its tables. An event without a `form`
in its metadata has schema version 1, whose amounts are in euros. To erase is to remove events' content for good."""

import os
import sqlite3
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial, reduce
from itertools import compress, permutations
from pathlib import Path

import pytest
import sierradb
from account import Account, Event, Refused, apply, as_today, close, deposit, open_for, transfer, withdraw
from overview import Overview
from sierradb import Client, NewEvent, RefusedError, RestoredError
from store import SNAPSHOT_EVERY, Accounts, Customers

OPENED = Event("Opened", {"customer": "customer-7"})


def given(*events: Event) -> Account:
    return reduce(apply, events, Account())


def test_withdrawing() -> None:
    account = given(OPENED, Event("Deposited", {"cents": 1250}))
    assert withdraw(account, 1250) == Event("Withdrawn", {"cents": 1250})
    with pytest.raises(Refused, match="only 12.50"):
        withdraw(account, 1251)


@pytest.mark.parametrize("command", [partial(deposit, cents=1), partial(withdraw, cents=1), close])
def test_only_open_accounts_are_used(command: Callable[[Account], Event]) -> None:
    for account in given(), given(OPENED, Event("Closed", {})):
        with pytest.raises(Refused, match="isn't open"):
            command(account)


def test_amounts_were_euros_once() -> None:
    assert as_today("Deposited", {"euros": 12.55}, form=1) == Event("Deposited", {"cents": 1255})


@pytest.fixture
def db() -> Iterator[Client]:
    with Client(os.environ.get("ACCOUNTS_URL", "redis://127.0.0.1:9090")) as client:  # its end stops the overviews
        yield client


@pytest.fixture
def stream() -> str:
    return f"account-{uuid.uuid4()}"


def registered(db: Client, name: str) -> str:
    customer = f"customer-{uuid.uuid4()}"
    Customers(db).register(customer, name)
    return customer


def rows(overview: Overview) -> dict[str, tuple[str | None, int]]:
    """Updates the overview, and returns the owner's name and the cents of each open account."""
    overview.update()
    return {stream: (name, cents) for stream, name, cents in overview.richest(1_000_000)}


def test_a_command_is_carried_out_once(db: Client, stream: str) -> None:
    accounts = Accounts(db)
    accounts.handle(stream, "form 1", lambda account: open_for(account, registered(db, "Ann")))
    accounts.handle(stream, "payment 1", lambda account: deposit(account, 1000))
    for _ in range(2):  # the second time there wouldn't be enough
        accounts.handle(stream, "payment 2", lambda account: withdraw(account, 600))
    assert accounts.get(stream) == Account(is_open=True, cents=400) and len(list(db.read(stream))) == 3


def test_rules_hold_beside_others(db: Client, stream: str) -> None:
    """Ten clients want 3.00 each, and there are 10.00."""
    Accounts(db).handle(stream, "form 1", lambda account: open_for(account, registered(db, "Ann")))
    Accounts(db).handle(stream, "payment 0", lambda account: deposit(account, 1000))

    def spend(number: int) -> bool:
        try:
            Accounts(db).handle(stream, f"payment {number}", lambda account: withdraw(account, 300))
            return True
        except Refused:
            return False

    with ThreadPoolExecutor(10) as programs:
        assert sum(programs.map(spend, range(1, 11))) == 3
    assert Accounts(db).get(stream) == Account(is_open=True, cents=100) and len(list(db.read(stream))) == 5


def opened_with(db: Client, cents: int) -> str:
    stream = f"account-{uuid.uuid4()}"
    Accounts(db).handle(stream, "form 1", lambda account: open_for(account, owner="Ann"))
    Accounts(db).handle(stream, "payment 0", lambda account: deposit(account, cents))
    return stream


def test_a_transfer_is_carried_out_once_or_not_at_all(db: Client, stream: str) -> None:
    accounts, source, target = Accounts(db), opened_with(db, 1000), opened_with(db, 1)
    for _ in range(2):
        accounts.handle_all([source, target], "transfer 1", partial(transfer, cents=600))
    for other, cents, reason in (target, 401, "only 4.00"), (stream, 1, "isn't open"), (source, 1, "must differ"):
        with pytest.raises(Refused, match=reason):
            accounts.handle_all([source, other], "transfer 2", partial(transfer, cents=cents))
    assert [accounts.get(one).cents for one in (source, target, stream)] == [400, 601, 0]


def test_transfers_neither_lose_nor_make_money(db: Client, tmp_path: Path) -> None:
    """Eight clients move money between four accounts, in all directions, and often want more than there is."""
    streams = [opened_with(db, 500) for _ in range(4)]
    expected = dict.fromkeys(streams, 500)

    def move(pair: tuple[str, ...]) -> bool:
        try:
            Accounts(db).handle_all(pair, str(uuid.uuid4()), partial(transfer, cents=300))
            return True
        except Refused:
            return False

    pairs = list(permutations(streams, 2)) * 4
    with ThreadPoolExecutor(8) as programs:
        moved = list(compress(pairs, programs.map(move, pairs)))
    for source, target in moved:
        expected[source] -= 300
        expected[target] += 300
    assert moved and min(expected.values()) >= 0
    assert {stream: Accounts(db).get(stream).cents for stream in streams} == expected
    found = rows(Overview(db, str(tmp_path / "overview.db")))
    assert {stream: found[stream][1] for stream in streams} == expected


def test_snapshots_change_nothing(db: Client, stream: str) -> None:
    """The last command loads SNAPSHOT_EVERY events, the opening and all deposits but its own, and so stores a snapshot.

    Snapshots are in the streams `folded-*`. One with another schema version must be ignored."""
    accounts = Accounts(db)
    accounts.handle(stream, "form 1", lambda account: open_for(account, registered(db, "Ann")))
    for number in range(SNAPSHOT_EVERY):
        accounts.handle(stream, f"payment {number}", lambda account: deposit(account, 1))
    expected = Account(is_open=True, cents=SNAPSHOT_EVERY)
    assert accounts.get(stream) == expected
    [snapshot] = (one for one in db.read("$ce-folded") if one.stream.endswith(stream))
    assert snapshot.data == {"is_open": True, "cents": SNAPSHOT_EVERY - 1}
    db.append(NewEvent(snapshot.stream, "Snapshot", {"of": "an older program"}, metadata={"schema_version": 0}))
    assert accounts.get(stream) == expected


def test_the_overview_counts_each_event_once(db: Client, stream: str, tmp_path: Path) -> None:
    db.append(NewEvent(stream, "Opened", '{"owner": "Ann"}'))
    db.append(NewEvent(stream, "Deposited", '{"euros": 1e9}'))  # as the first version stored it

    def cents() -> int:
        return rows(Overview(db, str(tmp_path / "overview.db")))[stream][1]  # it goes on where the one before ended

    assert cents() == 10**11
    db.append(NewEvent(stream, "Withdrawn", '{"cents": 99999999995}', metadata='{"form": 2}'))
    assert [cents(), cents()] == [5, 5]


def test_overviews_that_overlap_count_each_event_once(db: Client, stream: str, tmp_path: Path) -> None:
    first, second = (Overview(db, str(tmp_path / "overview.db")) for _ in range(2))
    db.append(NewEvent(stream, "Opened", '{"owner": "Ann"}'))
    for euros in range(1, 4):
        db.append(NewEvent(stream, "Deposited", '{"euros": 1}'))
        assert rows(first)[stream][1] == rows(second)[stream][1] == 100 * euros


def test_customers_come_before_their_accounts(db: Client, tmp_path: Path) -> None:
    """Customers and accounts are in different partitions. That holds live, and in a rebuild."""
    class Recording(Overview):
        def __init__(self, file: str) -> None:
            self.streams: list[str] = []
            super().__init__(db, str(tmp_path / file))

        def apply(self, sql: sqlite3.Cursor, stored: sierradb.Event) -> None:
            self.streams.append(stored.stream)
            super().apply(sql, stored)

    def open_one(number: int) -> tuple[str, str]:
        stream, customer = f"account-{uuid.uuid4()}", registered(db, f"Ann {number}")
        Accounts(db).handle(stream, "form 1", lambda account: open_for(account, customer))
        return customer, stream

    live = Recording("live.db")
    live.update()
    with ThreadPoolExecutor(4) as programs:
        opened = list(programs.map(open_one, range(40)))
    for overview in live, Recording("rebuilt.db"):
        found = rows(overview)
        assert [found[stream] for _, stream in opened] == [(f"Ann {number}", 0) for number in range(40)]
        assert all(overview.streams.index(customer) < overview.streams.index(stream) for customer, stream in opened)
    with pytest.raises(Refused, match="there is no customer-0"):
        Customers(db).find("0")


def test_an_owner_needs_no_registration(db: Client, stream: str, tmp_path: Path) -> None:
    assert Customers(db).find("Ann") is None
    Accounts(db).handle(stream, "form 1", lambda account: open_for(account, owner="Ann"))
    assert rows(Overview(db, str(tmp_path / "overview.db")))[stream] == ("Ann", 0)


def test_tables_of_an_earlier_form_are_rebuilt(db: Client, stream: str, tmp_path: Path) -> None:
    path = str(tmp_path / "overview.db")
    sqlite3.connect(path).executescript("CREATE TABLE accounts (stream TEXT PRIMARY KEY, owner TEXT)")
    db.append(NewEvent(stream, "Opened", '{"owner": "Ann"}'))
    assert rows(Overview(db, path))[stream] == ("Ann", 0)


def test_tables_from_another_store_are_rebuilt(db: Client, tmp_path: Path) -> None:
    """A checkpoint is a position, an @, and the id of a store's history. The server refuses one of a foreign
    history."""
    stream, overview = opened_with(db, 5), Overview(db, str(tmp_path / "overview.db"))
    overview.update()
    sqlite3.connect(overview.path).executescript(
        f"UPDATE accounts SET cents = 9; UPDATE sierradb_models SET checkpoint = '{2**62}@1'")
    with pytest.raises(RestoredError):
        overview.update()
    overview.rebuild()
    assert rows(overview)[stream] == ("Ann", 5)


@pytest.fixture
def erasable(db: Client, stream: str) -> str:
    try:
        db.erase(stream)
    except RefusedError:
        pytest.skip("deletion.streams doesn't cover account-*")
    return stream


@pytest.mark.parametrize("deposits", [1, SNAPSHOT_EVERY])
def test_a_deleted_account_begins_anew(db: Client, erasable: str, deposits: int) -> None:
    """With SNAPSHOT_EVERY deposits the account has a snapshot, which must not outlive the erasure."""
    accounts = Accounts(db)
    accounts.handle(erasable, "form 1", lambda account: open_for(account, registered(db, "Ann")))
    for _ in range(deposits):
        db.append(NewEvent(erasable, "Deposited", '{"cents": 1}'))
    assert accounts.get(erasable).cents == deposits
    db.erase(erasable)
    assert accounts.get(erasable) == Account()
    accounts.handle(erasable, "form 2", lambda account: open_for(account, registered(db, "Bob")))
    accounts.handle(erasable, "payment 1", lambda account: deposit(account, 500))
    assert accounts.get(erasable) == Account(is_open=True, cents=500)


@pytest.mark.parametrize("versions", [None, [0, 1]])
def test_the_overview_forgets(db: Client, erasable: str, tmp_path: Path, versions: list[int] | None) -> None:
    """Erases the whole stream, or its two events by their versions."""
    overview = Overview(db, str(tmp_path / "overview.db"))

    def open_with(owner: str, cents: int) -> None:
        Accounts(db).handle(erasable, f"form of {owner}", lambda account: open_for(account, registered(db, owner)))
        Accounts(db).handle(erasable, f"payment of {owner}", lambda account: deposit(account, cents))

    open_with("Annabel", 2000)
    assert rows(overview)[erasable] == ("Annabel", 2000)
    db.erase(erasable, versions)
    open_with("Bob", 500)
    assert rows(overview)[erasable] == ("Bob", 500)


def test_an_erased_customer_leaves_the_account(db: Client, erasable: str, tmp_path: Path) -> None:
    customer, overview = registered(db, "Erasmus"), Overview(db, str(tmp_path / "overview.db"))
    Accounts(db).handle(erasable, "form 1", lambda account: open_for(account, customer))
    assert rows(overview)[erasable] == ("Erasmus", 0)
    db.erase(customer)
    assert rows(overview)[erasable] == rows(Overview(db, str(tmp_path / "rebuilt.db")))[erasable] == (None, 0)
    assert b"Erasmus" not in (tmp_path / "overview.db").read_bytes()
