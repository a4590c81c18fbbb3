#!/usr/bin/env python3
"""A small bank at the command line: its customers and accounts are streams of events in SierraDB."""

import argparse
import os
import sys
import uuid
from collections.abc import Callable
from decimal import Decimal, InvalidOperation
from functools import partial

import account
import sierradb
from overview import Overview
from store import Accounts, Customers


def cents(text: str) -> int:
    try:
        amount = Decimal(text) * 100
        if amount == int(amount):
            return int(amount)
    except (InvalidOperation, OverflowError, ValueError):
        pass
    raise argparse.ArgumentTypeError(f"{text!r} is no amount such as 12.50")


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--url", default=os.environ.get("ACCOUNTS_URL", "redis://127.0.0.1:9090"))
    parser.add_argument("--cause", default=str(uuid.uuid4()), help="a command that is sent again with the same cause is"
                                                                   " carried out once")
    commands = parser.add_subparsers(dest="command", required=True, metavar="COMMAND")
    for name in "register", "open", "deposit", "withdraw", "transfer", "close", "show":
        command = commands.add_parser(name)
        command.add_argument("number")
        if name == "register":
            command.add_argument("name")
        elif name == "open":
            command.add_argument("owner", help="the number of a registered customer, or a name")
        elif name == "transfer":
            command.add_argument("to", help="the number of the account that receives the money")
        if name in ("deposit", "withdraw", "transfer"):
            command.add_argument("amount", type=cents)
    richest = commands.add_parser("richest")
    richest.add_argument("--file", default="overview.db")
    richest.add_argument("--rebuild", action="store_true", help="fill the file anew, as after a restore")
    return parser.parse_args()


def decision(db: sierradb.Client, options: argparse.Namespace) -> Callable[[account.Account], account.Event]:
    match options.command:
        case "open":
            # `find` returns a registered customer's stream, or None for a mere name.
            customer = Customers(db).find(options.owner)
            return lambda state: account.open_for(state, customer, None if customer else options.owner)
        case "deposit":
            return lambda state: account.deposit(state, options.amount)
        case "withdraw":
            return lambda state: account.withdraw(state, options.amount)
    return account.close


# `handle` loads the accounts, applies a rule of account.py, and stores its events atomically, once for each cause. The
# Overview is a table of all accounts in SQLite, and `update` waits until it is up to date.
def run(options: argparse.Namespace) -> None:
    db = sierradb.Client(options.url)
    if options.command == "richest":
        overview = Overview(db, options.file)
        if options.rebuild:
            overview.rebuild()
        overview.update()
        for stream, name, amount in overview.richest():
            print(f"{amount / 100:10.2f}  {name or 'unknown'}, {stream}")
        return
    if options.command == "register":
        Customers(db).register(f"customer-{options.number}", options.name)
        print(f"customer-{options.number}: {options.name}")
        return
    accounts, streams = Accounts(db), [f"account-{options.number}"]
    if options.command == "transfer":
        streams.append(f"account-{options.to}")
        accounts.handle_all(streams, options.cause, partial(account.transfer, cents=options.amount))
    elif options.command != "show":
        accounts.handle(streams[0], options.cause, decision(db, options))
    for stream in streams:
        state = accounts.get(stream)
        print(f"{stream}: {state.cents / 100:.2f}" if state.is_open else f"{stream} isn't open")


if __name__ == "__main__":
    try:
        run(arguments())
    except account.Refused as reason:
        sys.exit(f"refused: {reason}")
    except (sierradb.Error, sierradb.ModelTimeoutError) as error:
        sys.exit(f"SierraDB: {error}")
