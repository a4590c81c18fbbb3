"""MULTI and EXEC."""

import itertools

from support import resp
from support.resp import Client, NullArray


def encode_multi(*commands):
    """The bytes of a transaction."""
    return b"".join(itertools.starmap(resp.encode, [("MULTI",), *commands, ("EXEC",)]))


def transaction(client, *commands):
    """EXEC's reply; all of the commands must have been queued."""
    replies = client.pipeline([("MULTI",), *commands, ("EXEC",)])
    assert replies[:-1] == [b"OK", *[b"QUEUED"] * len(commands)], replies
    return replies[-1]


def exec_or_none(client: Client, *commands: tuple[object, ...]) -> object:
    """EXEC's reply, or None in both protocols if the transaction was aborted."""
    reply = transaction(client, *commands)
    return None if isinstance(reply, NullArray) else reply
