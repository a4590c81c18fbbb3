"""Tests that short and similar names or arguments are never taken for each other.

XXH3 combines its seed with a short input before it mixes them. So a hash that is seeded with a partition or a version
collides for exactly such inputs. The node has one bucket, so that all partitions meet in one table of locks."""

import itertools

import pytest
from support.commits import event, outcome, request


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
