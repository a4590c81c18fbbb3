"""Tests the field `start` of `ESCAN ... STATE`, which tells a reader why a stream's oldest events are missing.

Once a stream has been empty, it is "deleted" if all its events were erased, and otherwise "trimmed". That stays so
after new appends, compaction and restarts. TRIMS and ERASURES are the ways to empty a stream of two events.

`state` is that read, and its rows have only the version. `commit` stores events, and returns their versions. The entry
id `N-1` is version N. The server finds the reason in the "deletion log", which records the deletions of a partition.
Names with the same text in braces share a partition."""

import pytest
from support import marks
from support.commits import commit, deliver, event, request, state
from support.node import wait_for

CONFIG = {"deletion.streams": "*"}
TRIMS = {
    "MAXLEN": [("XTRIM", "MAXLEN", 0)],
    "MINID": [("XTRIM", "MINID", 2)],
    "ACKED": [("XTRIM", "MAXLEN", 0, "ACKED")],
    "at an append": [("XADD", "MAXLEN", 0, "*", "a", "b")],
    "after a DEL": [("DEL",), ("XADD", "*", "a", "b"), ("XTRIM", "MAXLEN", 0)],
    "after an erasure of the oldest": [("XDELEX", "IDS", 1, "0-1"), ("XTRIM", "MAXLEN", 0)],
    "before an XDEL": [("XTRIM", "MAXLEN", 0), ("XDEL", "1-1")],
}
ERASURES = {
    "DEL": [("DEL",)],
    "UNLINK": [("UNLINK",)],
    "EERASE": [("EERASE", "THROUGH", 1)],
    "XDELEX": [("XDELEX", "IDS", 2, "0-1", "1-1")],
    "BELOW": [("XDELEX", "IDS", "BELOW", 2)],
    "after a trim": [("XTRIM", "MAXLEN", 0), ("DEL",)],
    "before a trim": [("DEL",), ("XTRIM", "MAXLEN", 0)],
    "with a retention": [("XCFGSET", "MAXLEN", 9), ("DEL",)],
}


@pytest.fixture(scope="module")
def node(start):
    with start(CONFIG) as made:
        yield made


def start_of(client, stream):
    return state(client, stream)["start"].decode()


def empty(client, stream, steps):
    """Appends two events, and empties the stream by these steps.

    The marked event has a tag, because an erasure's compaction then also removes it if it was only trimmed."""
    assert commit(client, event(stream, "TAGS", "t", payload="<mark 1>"), event(stream)) == [0, 1]
    for command, *rest in steps:
        client.ok(command, stream, *rest)
    assert client.ok("XLEN", stream) == 0


@pytest.mark.parametrize(("steps", "wanted"), [pytest.param(steps, wanted, id=f"{wanted} {how}")
                                               for ways, wanted in [(TRIMS, "trimmed"), (ERASURES, "deleted")]
                                               for how, steps in ways.items()])
def test_it_tells_why_a_stream_was_empty(client, name, steps, wanted):
    empty(client, name, steps)
    assert start_of(client, name) == wanted
    for _ in range(2):
        [version] = commit(client, event(name))
        page = state(client, name)
        assert (page["start"].decode(), page["last"], page["events"][-1]) == (wanted, version, [version])
    assert client.ok("XLEN", name) == 2, "no trimmed event has come back through the read cache"


@pytest.mark.slow
@pytest.mark.parametrize("acked", [[], ["ACKED"]], ids=["plain", "acked"])
def test_an_expired_stream_is_trimmed(client, name, acked):
    commit(client, event(name))
    client.ok("XGROUP", "CREATE", name, "g", 0)
    client.ok("XACK", name, "g", deliver(client, name)[0][0])
    client.ok("XCFGSET", name, "MAXAGE", 1, *acked)
    wait_for("it has expired", lambda: client.ok("XLEN", name) == 0)
    assert start_of(client, name) == "trimmed"
    client.ok("XCFGSET", name, "MAXAGE", 100_000)
    commit(client, event(name))
    assert start_of(client, name) == "trimmed"


@pytest.mark.parametrize("pattern", ['"{}"\\', "ë\x1b{}", "{{0f5e9f2c-1111-4222-8333-444455556666}}{}"])
def test_any_name_is_found_in_the_deletion_log(client, name, pattern):
    empty(client, pattern.format(name), ERASURES["DEL"])
    assert start_of(client, pattern.format(name)) == "deleted"


def test_the_deletions_of_other_streams_do_not_count(client, name):
    """More deletions follow than the server reads in one chunk, and each names the same versions."""
    tag = f"{{{name}}}"
    empty(client, f"{tag}deleted", ERASURES["DEL"])
    empty(client, f"{tag}1", TRIMS["MAXLEN"])
    others = [f"{tag}{n}" for n in range(10, 310)]
    commit(client, *map(event, others * 2))
    client.ok("DEL", *others)
    assert [start_of(client, f"{tag}deleted"), start_of(client, f"{tag}1")] == ["deleted", "trimmed"]


@pytest.mark.slow
def test_it_outlives_compaction_and_a_restart(start):
    node = start(CONFIG | {"bucket.count": 1, "deletion.within_ms": 1000, "segment.size_bytes": 131072,
                           "segment.compression": False})
    streams = {"trimmed{a}": TRIMS["MAXLEN"], "deleted{a}": ERASURES["DEL"]}
    with node.client() as client:
        for stream, steps in streams.items():
            empty(client, stream, steps)
            client.pipeline([request(event("filler{a}", payload="x" * 4000)) for _ in range(100)])
        wait_for("no content is left", lambda: marks.on_disk(node.dir) == set())
    node.stop()
    with node.start().client() as client:
        for _ in range(2):
            assert [start_of(client, stream) for stream in streams] == ["trimmed", "deleted"]
            commit(client, *map(event, streams))
