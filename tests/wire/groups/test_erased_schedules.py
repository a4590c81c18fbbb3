"""Tests that every form of erasure takes a schedule and the event that it has fired together, and nothing else.

Each stream has an earlier event, the schedule as version 1, the fired event as version 2, and a later event with the
same content. Reads by partition show trimmed events too, until compaction has emptied them."""

import uuid
from collections.abc import Iterator
from typing import Any

import pytest
from shared.leftovers import unpack
from support import resp
from support.command_line import export, sierradb
from support.node import Node, Start, wait_for
from support.timing import now_ms

HOUR_MS = 3_600_000
CONFIG = {"deletion.streams": "*", "deletion.within_ms": 1000, "bucket.count": 1}
FORMS = ["EERASE VERSIONS {0}", "XDEL {0}-1", "XDELEX IDS 1 {0}-1", "EERASE THROUGH {0}", "XDELEX IDS BELOW {1}"]


@pytest.fixture(scope="module")
def node(start: Start) -> Iterator[Node]:
    with start(CONFIG) as made:
        yield made


def erase(client: resp.Client, stream: str, form: str, version: int) -> Any:
    command, *arguments = form.format(version, version + 1).split()
    return client.ok(command, stream, *arguments)


def fill(client: resp.Client, stream: str) -> list[str]:
    """Returns the ids of the four events."""
    client.ok("EAPPEND", stream, "Job", "PAYLOAD", "earlier")
    client.ok("XADD", stream, "*", "event_name", "Job", "payload", "secret", "delay", 0)
    client.ok("XREAD", "BLOCK", 0, "STREAMS", stream, "1-1")
    client.ok("EAPPEND", stream, "Job", "PAYLOAD", "secret")
    return event_ids(client, stream)


def event_ids(client: resp.Client, stream: str) -> list[str]:
    return [event["event_id"] for event in resp.scan(client.ok("ESCAN", stream, "-", "+"))[1]]


def payloads(client: resp.Client, ids: list[str]) -> list[bytes]:
    return [client.ok("EGET", id)["payload"] for id in ids]


@pytest.mark.parametrize("first", [0, pytest.param(2, marks=pytest.mark.slow), pytest.param(3, marks=pytest.mark.slow)])
@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize("form", FORMS)
def test_either_takes_the_other(client: resp.Client, name: str, form: str, version: int, first: int) -> None:
    ids = fill(client, name)
    client.ok("XTRIM", name, "MINID", first)
    erase(client, name, form, version)
    assert payloads(client, ids[1:]) == [b"", b"", b"secret"]


@pytest.mark.slow
def test_a_compacted_schedule_takes_its_event(start: Start, name: str) -> None:
    """An ordinary event that is compacted in the same way takes nothing along. The erasure has the trimmed events
    compacted only if they share its segment, which another test's erasure would seal."""
    client = start(CONFIG).client()
    streams = {f"{name}-{index}-{first}": (form, first, fill(client, f"{name}-{index}-{first}"))
               for index, form in enumerate(FORMS) for first in (2, 3)}
    for stream, (_, first, _) in streams.items():
        client.ok("XTRIM", stream, "MINID", first)
    client.ok("EAPPEND", name, "E")
    receipt = client.ok("EERASE", name, "VERSIONS", 0)["receipt"]
    wait_for("the compaction", lambda: int(client.ok("EERASED", name)["entry"]) >= int(receipt))
    for stream, (form, first, ids) in streams.items():
        assert payloads(client, ids[1:]) == [b"", b"secret" * (first == 2), b"secret"]
        erase(client, stream, form, first - 1)
        assert payloads(client, ids[1:]) == [b"", b"", b"secret"]


@pytest.mark.slow
def test_the_pair_survives_an_import(start: Start, node: Node, client: resp.Client, name: str) -> None:
    ids = {f"{name}-{version}": fill(client, f"{name}-{version}") for version in (1, 2)}
    with start(CONFIG) as target, target.client() as other:
        assert sierradb(target, "append", lines=export(node)).returncode == 0
        for version in 1, 2:
            other.ok("EERASE", f"{name}-{version}", "VERSIONS", version)
            assert payloads(other, ids[f"{name}-{version}"]) == [b"earlier", b"", b"", b"secret"]


@pytest.mark.slow
def test_an_event_that_an_older_version_has_fired_goes_too(start: Start) -> None:
    """Its id tells nothing, so its header and its content decide. 0.6.0 has filled the store's 30 streams."""
    node = start(CONFIG | {"deletion.within_ms": HOUR_MS}, wait=None)
    unpack("fired-schedules", node)
    cases = [(form, version, first) for form in FORMS for version in (1, 2) for first in (0, 2, 3)]
    with node.start().client() as client:
        ids = [event_ids(client, f"old-{index}") for index in range(len(cases))]
        for index, (form, version, first) in enumerate(cases):
            client.ok("XTRIM", f"old-{index}", "MINID", first)
            erase(client, f"old-{index}", form, version)
            assert payloads(client, ids[index][1:]) == [b"", b"", b"secret"], cases[index]


@pytest.mark.slow
def test_a_long_row_of_schedules_is_not_cut_inside_a_pair(client: resp.Client, name: str) -> None:
    """XDELEX moves the start past at most 100,000 ended schedules. The last of them has fired here."""
    schedule = "XADD", name, "*", "event_name", "Job", "delay"
    for _ in range(41):
        client.pipeline([(*schedule, HOUR_MS)] * 2439)
    assert client.ok(*schedule, 0) == b"99999-1"
    client.ok("XREAD", "BLOCK", 0, "STREAMS", name, "99999-1")
    client.ok("EAPPEND", name, "Last")
    assert client.ok("XDELEX", name, "IDS", 1, "100001-1") == [1]
    events = resp.scan(client.ok("ESCAN", name, "-", "+"))[1]
    assert [event["event_name"] for event in events] == [b"$scheduled", b"Job", b"$erased"]


def test_through_a_schedule_keeps_the_retention(client: resp.Client, name: str) -> None:
    client.ok("XADD", name, "*", "event_name", "Job", "delay", 0)
    client.ok("XREAD", "BLOCK", 0, "STREAMS", name, "0-1")
    client.ok("XCFGSET", name, "MAXLEN", 2)
    assert client.ok("EERASE", name, "THROUGH", 0)["erased"] == 1 and client.ok("XLEN", name) == 0
    client.pipeline([("EAPPEND", name, "E")] * 3)
    assert client.ok("XLEN", name) == 2


@pytest.mark.parametrize("way", ["timestamp", "timestamp and id", "after a trim"])
@pytest.mark.parametrize("form", [FORMS[0], FORMS[3]])
def test_an_equal_event_is_not_the_fired_one(client: resp.Client, name: str, form: str, way: str) -> None:
    due_ms = now_ms() + (-HOUR_MS if way == "after a trim" else HOUR_MS)
    schedule = "XADD", name, "*", "event_name", "Job", "payload", "same", "due", due_ms
    options: list[object] = []
    if way == "after a trim":
        client.ok(*schedule[:2], "MAXLEN", 0, *schedule[2:])
    else:
        client.ok(*schedule)
        options = ["TIMESTAMP", due_ms]
    if way == "timestamp and id":
        rest = uuid.UUID(client.ok("ESCAN", name, "-", "+")["events"][0]["event_id"].decode()).bytes[6:]
        options += ["EVENT_ID", str(uuid.UUID(bytes=due_ms.to_bytes(6, "big") + rest))]
    id = client.ok("EAPPEND", name, "Job", "PAYLOAD", "same", *options)["event_id"]
    erase(client, name, form, 0)
    assert payloads(client, [id]) == [b"same"]
