"""Tests that a repeated EERASE gets its old receipt only if that covers all that it would erase now.

A schedule and the event that it has fired are erased together, so the same command can mean more than it did."""

from collections.abc import Iterator
from typing import Any

import pytest
from shared.leftovers import unpack
from support import resp
from support.command_line import export, sierradb
from support.node import Node, Start, wait_for
from support.timing import now_ms

CONFIG = {"deletion.streams": "*", "deletion.within_ms": 1000, "bucket.count": 1}
FORMS = ["EERASE VERSIONS 0", "EERASE THROUGH 0", "XDEL 0-1", "XDELEX IDS 1 0-1", "XDELEX IDS BELOW 1"]


@pytest.fixture(scope="module")
def node(start: Start) -> Iterator[Node]:
    with start(CONFIG) as made:
        yield made


def erase(client: resp.Client, stream: str, form: str) -> Any:
    command, *arguments = form.split()
    return client.ok(command, stream, *arguments)


def fire(client: resp.Client, stream: str) -> str:
    """Stores a schedule as version 0, and returns the id of the event that it fires."""
    client.ok("XADD", stream, "*", "event_name", "Job", "payload", "secret", "delay", 0)
    client.ok("XREAD", "BLOCK", 0, "STREAMS", stream, "0-1")
    return resp.scan(client.ok("ESCAN", stream, 1, 1))[1][0]["event_id"]


def compact(client: resp.Client) -> None:
    version = client.ok("EAPPEND", "other", "E")["stream_version"]
    receipt = client.ok("EERASE", "other", "VERSIONS", version)["receipt"]
    wait_for("the compaction", lambda: client.ok("EERASED", "other")["entry"] >= receipt)


def check_retries(client: resp.Client, replies: dict[tuple[str, str], Any]) -> None:
    """Each EERASE gets this reply, and records nothing: at once, after a trim, and after compaction."""
    replies = {ask: reply for ask, reply in replies.items() if ask[1].startswith("EERASE")}
    for step in (lambda: None, lambda: [client.ok("XTRIM", stream, "MAXLEN", 0) for stream, _ in replies],
                 lambda: compact(client)):
        step()
        end = client.ok("EPOSITION")
        assert {ask: erase(client, *ask) for ask in replies} == replies
        assert client.ok("EPOSITION") == end


def check_repeats(client: resp.Client, first: dict[tuple[str, str], Any], fired: dict[str, str]) -> None:
    """Each repeat erases the fired event that its first run has left."""
    second = {}
    for (stream, form), reply in first.items():
        assert client.ok("EGET", fired[stream])["payload"] == b"secret", stream
        second[stream, form] = again = erase(client, stream, form)
        assert client.ok("EGET", fired[stream])["payload"] == b"", stream
        if form.startswith("EERASE"):
            assert again["erased"] == 0 and again["receipt"] > reply["receipt"]
    check_retries(client, second)


@pytest.mark.slow
@pytest.mark.parametrize("is_compacted", [False, True])
def test_a_repeat_takes_an_event_that_was_imported_since(start: Start, node: Node, client: resp.Client, name: str,
                                                         is_compacted: bool) -> None:
    forms = {f"{name}-{index}": form for index, form in enumerate(FORMS)}
    fired = {stream: fire(client, stream) for stream in forms}
    lines = [line for line in export(node) if line["stream"] in forms]
    with start(CONFIG) as target, target.client() as other:
        assert sierradb(target, "append", lines=[line for line in lines if line["version"] == 0]).returncode == 0
        first = {ask: erase(other, *ask) for ask in forms.items()}
        if is_compacted:
            compact(other)
        assert sierradb(target, "append", lines=lines).returncode == 0
        check_repeats(other, first, fired)


@pytest.mark.slow
def test_a_repeat_takes_the_event_that_an_older_version_has_left(start: Start) -> None:
    """In the store, each of FORMS has a stream with a schedule and its fired event. 0.6.0 has trimmed the schedule, and
    then erased it in that form, but not the event."""
    node = start(CONFIG, wait=None)
    facts = unpack("half-erased-schedules", node)
    first = {(stream, form): {"receipt": facts["receipts"].get(stream)} for stream, form in zip(facts["fired"], FORMS)}
    with node.start().client() as client:
        check_repeats(client, first, facts["fired"])


@pytest.mark.slow
def test_a_retry_keeps_its_count(client: resp.Client, name: str) -> None:
    """The last command names an event that was erased before, which its record leaves out."""
    forms = ["EERASE VERSIONS 0", "EERASE VERSIONS 1", "EERASE THROUGH 0", "EERASE THROUGH 1", "EERASE VERSIONS 0 2 3"]
    asks = [(f"{name}-{index}", form) for index, form in enumerate(forms)]
    for stream, _ in asks:
        fire(client, stream)
        client.pipeline([("EAPPEND", stream, "E")] * 2 + [("XDEL", stream, "2-1")])
    replies = {ask: erase(client, *ask) for ask in asks}
    assert [reply["erased"] for reply in replies.values()] == [1, 1, 1, 2, 2]
    check_retries(client, replies)


def test_a_retry_spares_a_schedule_that_the_event_has_cancelled(client: resp.Client, name: str) -> None:
    """Without its content, the event looks like the fired one. An attempt fails if the schedule fires first."""
    for attempt in range(100):
        stream = f"{name}-{attempt}"
        schedule = "XADD", stream, "*", "event_name", "Job", "payload", "kept", "due", now_ms() - 1000
        if client.pipeline([schedule, ("EAPPEND", stream, "Cancelled")])[1]["stream_version"] == 1:
            break
    else:
        pytest.fail("every schedule has fired")
    first = client.ok("EERASE", stream, "VERSIONS", 1)
    assert first["erased"] == 1 and client.ok("EERASE", stream, "VERSIONS", 1) == first
    assert resp.scan(client.ok("ESCAN", stream, 0, 0))[1][0]["payload"] == b"kept"
