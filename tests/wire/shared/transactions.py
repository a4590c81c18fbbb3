"""Sends commands as one transaction, between MULTI and EXEC."""

import itertools

from support import resp
from support.resp import Client, NullArray


def encode_multi(*commands):
    """Returns MULTI, the commands and EXEC as RESP bytes."""
    return b"".join(itertools.starmap(resp.encode, [("MULTI",), *commands, ("EXEC",)]))


def transaction(client, *commands):
    """Asserts that all commands are queued, and returns EXEC's reply."""
    replies = client.pipeline([("MULTI",), *commands, ("EXEC",)])
    assert replies[:-1] == [b"OK", *[b"QUEUED"] * len(commands)], replies
    return replies[-1]


def exec_or_none(client: Client, *commands: tuple[object, ...]) -> object:
    """Returns EXEC's reply, or None in both protocols if the transaction was aborted."""
    reply = transaction(client, *commands)
    return None if isinstance(reply, NullArray) else reply
