"""Tests that short and similar names or arguments are never taken for each other.

XXH3 combines its seed with a short input before it mixes them. So a hash that is seeded with a partition or a version
collides for exactly such inputs. The node has one bucket, so that all partitions meet in one table of locks."""

import itertools
import string

import pytest
from support.commits import event, outcome, request
from support.groups import Group
from support.node import wait_for

# Whatever the cluster's seed is, some of these have the same 128-bit hash in the table of timers.
TWINS = [f"{first}-job-{last}" for first, last in itertools.product(string.ascii_lowercase, repeat=2)]


@pytest.fixture(scope="module")
def node(start):
    with start({"bucket.count": 1, "deletion.streams": "*"}) as made:
        yield made


def test_transfers_between_streams_with_short_names_are_stored(client):
    pairs = [(f"{kind}-{a}", f"{kind}-{b}") for kind in "abcdefgh" for a, b in itertools.combinations(range(10), 2)]
    outcomes = {pair: outcome(client.cmd(*request(*map(event, pair)))) for pair in pairs}
    assert {pair: got for pair, got in outcomes.items() if isinstance(got, str)} == {}
    assert {client.ok("XLEN", stream) for pair in pairs for stream in pair} == {9}


@pytest.mark.parametrize(("one", "other"), [((0, 1), (0, 5)), ((1, 2), (1, 6)), ((0, 4), (4, 6)), ((1, 4), (5, 6))])
def test_an_erasure_is_no_repeat_of_one_with_other_versions(client, name, one, other):
    client.pipeline([("EAPPEND", name, "Secret", "PAYLOAD", f"secret {version}") for version in range(8)])
    first = client.ok("EERASE", name, "VERSIONS", *one)
    second = client.ok("EERASE", name, "VERSIONS", *other)
    stored = repr(client.ok("ESCAN", name, "-", "+"))
    assert {version for version in range(8) if f"secret {version}" not in stored} == {*one, *other}
    assert (first["erased"], second["erased"]) == (2, len({*other} - {*one}))
    assert client.ok("EERASE", name, "VERSIONS", *reversed(one)) == first


@pytest.mark.slow
def test_each_stream_keeps_its_schedule(client):
    client.pipeline([("XADD", stream, "*", "event_name", "Due", "delay", 1000) for stream in TWINS])
    wait_for("all have fired", lambda: set(client.pipeline([("XLEN", stream) for stream in TWINS])) == {2})


@pytest.mark.slow
def test_each_stream_keeps_its_retention(client):
    streams = [stream.upper() for stream in TWINS]
    add = [("XADD", stream, "*", "a", "b") for stream in streams]
    client.pipeline([*add, *(("XCFGSET", stream, "MAXLEN", 1) for stream in streams)])
    client.pipeline(add * 2)
    wait_for("all are trimmed", lambda: set(client.pipeline([("XLEN", stream) for stream in streams])) == {1})


@pytest.mark.slow
def test_an_expiry_acknowledges_nothing_of_a_stream_with_the_same_group_tag(client):
    """An ordered group delivers what an append has trimmed. The two names' hashes have the same low 32 bits."""
    group, old, other = Group(client, "$ce-job").create("$"), "job-108881{acme}", "job-109341{acme}"
    client.pipeline([("XADD", other, "MAXLEN", 0, "*", "a", "b"), ("XADD", old, "*", "a", "b")])
    trimmed, expired = group.ids()
    client.ok("XCFGSET", old, "MAXAGE", 1)
    wait_for("the expired event is acknowledged", lambda: expired not in [held.id for held in group.pending()])
    assert [held.id for held in group.pending()] == [trimmed]
