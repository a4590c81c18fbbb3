"""Tests that a hash tag in braces names a partition key in EMAPPEND, EPSCAN, EPSEQ and EPSUB, as it does in EQUERY.

A stream's partition key derives from the text in braces in its name, or else from the whole name. So `x{a}`, `{a}x` and
`a` share a key, and thus a partition. A UUID in braces before a name gives the key explicitly. EMAPPEND appends pairs
of stream and event type under one key, and EQUERY reads a key's events. EPSCAN reads a partition, EPSEQ returns its
last sequence number, and EPSUB subscribes to it."""

import pytest
from support.resp import Client, Error


def test_one_key_in_every_command(client: Client, name: str) -> None:
    tag = f"{{{name}}}"
    reply = client.ok("EMAPPEND", tag, f"lesson-1{tag}", "Planned", f"{tag}room", "Booked", name, "Founded")
    assert reply["partition_key"] == client.ok("EAPPEND", f"lesson-1{tag}", "Held")["partition_key"]
    assert [client.ok("XLEN", stream) for stream in (f"lesson-1{tag}", f"{tag}room", name)] == [2, 1, 1]
    assert len(client.ok("EQUERY", tag)["events"]) == 4
    partition, first = reply["partition_id"], reply["first_partition_sequence"]
    assert client.ok("EPSEQ", tag) == client.ok("EPSEQ", partition) == first + 3
    assert client.ok("EPSCAN", tag, first, "+") == client.ok("EPSCAN", partition, first, "+")
    client.ok("EPSUB", tag, "FROM", first)
    pushed = [event["event_name"] for _, _, event in client.messages(4)]
    assert pushed == [b"Planned", b"Booked", b"Founded", b"Held"]


@pytest.mark.parametrize("stream", ["lesson-2", "lesson-2{other}", "{0f5e9f2c-94a1-4b0e-a1d7-3f1f0a6a7c11}lesson-2"])
def test_a_stream_without_the_tag_is_refused(client: Client, name: str, stream: str) -> None:
    tag = f"{{{name}}}"
    error = client.cmd("EMAPPEND", tag, f"lesson-1{tag}", "Planned", stream, "Planned")
    assert isinstance(error, Error) and error.startswith(b"INVALIDARG")
    assert stream.startswith("{") or f"stream '{stream}' doesn't have the hash tag '{tag}'" in error.decode()
    assert client.ok("EQUERY", tag)["events"] == []


@pytest.mark.parametrize("text", ["{}", "{a", "a}", "{a}b", "b{a}", "{a}}", "{}}", "{"])
def test_only_a_whole_tag_is_a_key(client: Client, text: str) -> None:
    for words in ("EMAPPEND", text, "a", "Made"), ("EPSEQ", text), ("EPSCAN", text, "-", "+"), ("EQUERY", text):
        assert client.cmd(*words).startswith(b"INVALIDARG"), words
