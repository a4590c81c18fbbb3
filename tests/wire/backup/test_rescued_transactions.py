"""Tests that `restore --accept-loss` lists exactly the transactions of which some events remain.

A transaction over several keys has a part for each. One part is the commit record, and any other is logged twice: in a
prepare, and as events. Bucket 0 is the one that the tests harm."""

import json
import re
import shutil
from pathlib import Path

import pytest
from shared.rescues import CONFIG, add, copy_of, corrupt, find, listed, rescue, roll, stream
from support.commits import commit
from support.node import wait_for

ACCOUNT, OTHER_KEY, OTHER_BUCKET = stream("account"), stream("account", 2), stream("account", 1)
STREAMS = {
    "one key": [ACCOUNT, ACCOUNT, ACCOUNT],
    "one bucket": [ACCOUNT, ACCOUNT, OTHER_KEY],
    "two buckets": [ACCOUNT, ACCOUNT, OTHER_BUCKET],
}


def write(start, streams, *, is_newest, config=CONFIG):
    """Stores two transactions, whose payloads name the `harmed` and the `intact` one."""
    node = start(config)
    with node.client() as client:
        for name in "harmed", "intact":
            events = [("EVENT", each, "Moved", f"{name} {i};" + "x" * 5000) for i, each in enumerate(streams)]
            assert isinstance(commit(client, *events, id=name), list)
            wait_for("the prepares are settled", lambda: client.ok("ETRANSACTIONS")["total"] == 0)
            add(client, stream("between", 2))
        if not is_newest:
            roll(node, client)
    node.stop()
    return node


@pytest.fixture(scope="module")
def stores(start):
    made = {}

    def copy(kind, is_newest):
        if (kind, is_newest) not in made:
            made[kind, is_newest] = write(start, STREAMS[kind], is_newest=is_newest)
        return copy_of(made[kind, is_newest], start)

    return copy


def remains(node):
    """Returns the events of each transaction, by its name, as `restore` lists them."""
    found = {"harmed": [], "intact": []}
    with node.start().client() as client:
        wait_for("the prepares are settled", lambda: client.ok("ETRANSACTIONS")["total"] == 0, every=0.05)
        fields = "FIELDS", 3, "payload", "stream_name", "stream_version"
        for payload, name, version in client.ok("ESCAN", "$et-Moved", "-", "+", *fields)["events"]:
            found[payload.split()[0].decode()].append(f'stream "{name.decode()}": version {version}, type "Moved"')
    node.stop()
    assert node.verify()[0]
    return found


def assert_partial_ones_are_listed(node, said):
    """Returns the number of events that each transaction has."""
    found = remains(node)
    partial = [events for events in found.values() if 0 < len(events) < 3]
    lines = listed(said, "restored only in part")
    assert {line for line in lines if line.startswith("stream")} == {line for events in partial for line in events}
    counts = sorted(int(count) for count in re.findall(r"has (\d) of its 3 events", said))
    assert counts == sorted(map(len, partial))
    assert json.loads(said.splitlines()[0]).get("partial_transactions", 0) == len(partial)
    return [len(events) for events in found.values()]


def test_a_transaction_within_one_key_is_listed(stores, start, tmp_path):
    victim = stores("one key", False)
    corrupt(victim, "harmed 1;")
    assert assert_partial_ones_are_listed(*rescue(victim, start, tmp_path, "--accept-loss", 0, "--json")) == [2, 3]


@pytest.mark.slow
@pytest.mark.parametrize("is_newest", [False, True])
@pytest.mark.parametrize("lost", [(0,), (1,), (2,), (0, 1), (0, 2), (0, 1, 2)])
@pytest.mark.parametrize("kind", STREAMS)
def test_any_events_may_be_lost(stores, start, tmp_path, kind, lost, is_newest):
    victim = stores(kind, is_newest)
    harmed = [index for index in lost if STREAMS[kind][index] != OTHER_BUCKET] or [0]
    for index in harmed:
        corrupt(victim, f"harmed {index};", -1)
    counts = assert_partial_ones_are_listed(*rescue(victim, start, tmp_path, "--accept-loss", 0, "--json"))
    assert counts == [3 - len(harmed), 3]


@pytest.mark.slow
@pytest.mark.parametrize("buckets", [2, 4])
@pytest.mark.parametrize("is_newest", [False, True])
@pytest.mark.parametrize("kind", STREAMS)
def test_a_lost_block_may_cross_two_transactions(stores, start, tmp_path, kind, is_newest, buckets):
    """The block has the end of the first transaction, with its settlement, and the beginning of the second."""
    victim = stores(kind, is_newest)
    path, begin = find(victim, "harmed 1;")[-1]
    _, end = find(victim, "intact 0;")[-1]
    with path.open("r+b") as file:
        file.seek(begin)
        file.write(bytes(end + 100 - begin))
    options = "--accept-loss", 0, "--json", "--buckets", buckets
    node, said = rescue(victim, start, tmp_path, *options, config=CONFIG | {"bucket.count": buckets})
    assert assert_partial_ones_are_listed(node, said) == [2 if kind == "two buckets" else 1, 2]


@pytest.mark.slow
@pytest.mark.parametrize("lost", ["nothing", "the part"])
def test_a_prepare_whose_settlement_is_lost_is_completed(start, tmp_path, lost):
    """No event with the prepare's key follows, so the node can still store the part in its place."""
    victim = start(CONFIG)
    with victim.client() as client:
        events = [("EVENT", each, "Moved", f"harmed {i};") for i, each in enumerate(STREAMS["two buckets"])]
        assert isinstance(commit(client, *events), list)
        wait_for("the prepare is settled", lambda: client.ok("ETRANSACTIONS")["total"] == 0)
        add(client, stream("between", 2), "x" * 1000 + "last")
        add(client, stream("between", 2))
    victim.stop()
    path, begin = find(victim, "harmed 1;" if lost == "nothing" else "harmed 0;")[-1]
    begin += len("harmed 1;") if lost == "nothing" else 0
    with path.open("r+b") as file:
        file.seek(begin)
        file.write(bytes(find(victim, "last")[0][1] - begin))
    assert assert_partial_ones_are_listed(*rescue(victim, start, tmp_path, "--accept-loss", 0, "--json")) == [3, 0]


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["one bucket", "two buckets"])
def test_a_part_may_be_lost_without_a_trace(stores, start, tmp_path, kind):
    """No later event of its partition tells of the part, while another partition goes on."""
    victim = stores(kind, True)
    corrupt(victim, "intact 0;", -1)
    corrupt(victim, "intact 1;", -1)
    node, said = rescue(victim, start, tmp_path, "--accept-loss", 0, "--json")
    assert "Events lost: 0" in said and assert_partial_ones_are_listed(node, said) == [3, 1]


@pytest.mark.slow
@pytest.mark.parametrize("content", ["none", "addresses", "events"])
@pytest.mark.parametrize("how", ["file", "directory"])
@pytest.mark.parametrize("kind", STREAMS)
def test_a_segment_may_be_lost(start, tmp_path, kind, how, content):
    victim = write(start, STREAMS[kind], is_newest=False, config=CONFIG | {"runs.content": content})
    if content != "none":
        with victim.start().client() as client:
            for _ in range(4):
                roll(victim, client)
        wait_for("a run has the segment", lambda: victim.total("runs"), every=0.05)
        victim.stop()
    path = Path(victim.segments()[0][0])
    shutil.rmtree(path.parent) if how == "directory" else path.unlink()
    assert_partial_ones_are_listed(*rescue(victim, start, tmp_path, "--accept-loss", 0, "--json"))
