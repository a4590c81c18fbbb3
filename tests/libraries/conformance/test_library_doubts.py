"""Tests that an append whose outcome is unknown stays so, until a repeat gets an answer that settles it.

`connect` drives the library in another process. With the option `retry`, the driver repeats the append of that key as
the manual says. The scenarios are those of clients/SCENARIOS.md."""

import socket

import pytest
from sierradb import ConflictError, NewEvent, RefusedError, UnavailableError, UnknownOutcomeError


@pytest.fixture
def doubtful(connect, lossy, name):
    """Returns a client that makes one try of each call, and the key of its append that has lost its reply."""
    proxy, url = lossy
    client = connect(url, routes=False, timeout=0)
    proxy.lose_reply_to = "ECOMMIT"
    with pytest.raises(UnknownOutcomeError) as first:
        client.append(NewEvent(name, "Paid"))
    return client, first.value.key


@pytest.mark.parametrize("reply, plain", [(b"-CLUSTERDOWN no leader\r\n", UnavailableError),
                                          (b"-NOPERM no access\r\n", RefusedError)], ids=["outage", "refusal"])
def test_a_failed_repeat_stays_unknown(db, doubtful, lossy, name, reply, plain):
    """Its error can be repeated in turn. A call that merely has the key speaks only of itself. (Scenario 46.)"""
    (client, key), event = doubtful, NewEvent(name, "Paid")
    lossy[0].replies["ECOMMIT"] = [reply] * 3
    for _ in range(2):
        with pytest.raises(UnknownOutcomeError) as again:
            client.append(event, retry=key)
        assert again.value.key == key
    with pytest.raises(plain):
        client.append(event, key=key)
    assert client.append(event, retry=key) == [0]
    assert len(list(db.read(name))) == 1


def test_a_repeat_that_reaches_no_node_stays_unknown(connect, doubtful, name):
    """Another client makes the repeat, and can't even connect. (Scenario 46.)"""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        client = connect(f"redis://127.0.0.1:{closed.getsockname()[1]}", timeout=0)
        with pytest.raises(UnknownOutcomeError):
            client.append(NewEvent(name, "Paid"), retry=doubtful[1])


def test_what_the_first_try_must_also_have_got_settles_a_repeat(doubtful, lossy, name):
    """A conflict isn't final, though, since the first try may still arrive. (Scenario 46.)"""
    client, key = doubtful
    lossy[0].replies["ECOMMIT"] = [b"-MAXSIZE too large\r\n", b"-WRONGVER no\r\n"]
    with pytest.raises(RefusedError, match="^MAXSIZE"):
        client.append(NewEvent(name, "Paid"), retry=key)
    with pytest.raises(ConflictError) as conflict:
        client.append(NewEvent(name, "Paid"), retry=key)
    assert not conflict.value.is_final
