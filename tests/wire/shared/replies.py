"""Small helpers that convert a node's RESP replies, and check for nulls and errors."""

from support.resp import Client, Error, NullArray


def fields(entry):
    """Converts an entry of XRANGE or XREAD, [id, [name, value, ...]], to a dict of its fields."""
    flat = entry[1]
    return {name.decode(): value for name, value in zip(flat[0::2], flat[1::2])}


def is_null(reply):
    """Tells whether the reply is the null that stands for an array, in either protocol."""
    return reply is None or isinstance(reply, NullArray)


def assert_refused(reply, start=""):
    assert isinstance(reply, Error) and reply.text.startswith(start), reply


def is_refused(reply: object, text: str = "NOPERM") -> bool:
    return isinstance(reply, Error) and reply.text.startswith(text)


def error_of(client: Client, *command: object) -> str:
    reply = client.cmd(*command)
    assert isinstance(reply, Error), (command, reply)
    return reply.text
