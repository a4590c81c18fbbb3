"""Reading and checking replies."""

from support.resp import Client, Error, NullArray


def fields(entry):
    """An entry of XRANGE or XREAD, [id, [name, value, ...]], as a dict."""
    flat = entry[1]
    return {name.decode(): value for name, value in zip(flat[0::2], flat[1::2])}


def is_null(reply):
    """The null that stands for an array, of either protocol."""
    return reply is None or isinstance(reply, NullArray)


def assert_refused(reply, start=""):
    assert isinstance(reply, Error) and reply.text.startswith(start), reply


def is_refused(reply: object, text: str = "NOPERM") -> bool:
    return isinstance(reply, Error) and reply.text.startswith(text)


def error_of(client: Client, *command: object) -> str:
    reply = client.cmd(*command)
    assert isinstance(reply, Error), (command, reply)
    return reply.text
