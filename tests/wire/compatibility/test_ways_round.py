"""Tests that what a user of Redis tries in vain has a way round, which the refusal or the manual names."""

import pytest
import redis
from support import resp
from support.node import Node


@pytest.mark.parametrize("command", ["FLUSHALL", "FLUSHDB"])
def test_a_flush_names_the_node_for_tests(client: resp.Client, command: str) -> None:
    text = client.cmd(command).text
    assert text.startswith("ERR unknown command") and "temporary_node" in text and "deletion.streams" in text


@pytest.mark.parametrize("read", [("XREAD",), ("XREADGROUP", "GROUP", "g", "c")])
@pytest.mark.parametrize("option", ["MAXCOUNT", "MAXSIZE"])
def test_a_limit_for_all_streams_names_count(client: resp.Client, read: tuple[str, ...], option: str) -> None:
    text = client.cmd(*read, option, 5, "STREAMS", "a", "0").text
    assert text.startswith("ERR syntax error: ") and option in text and "use COUNT" in text


def test_an_own_field_stream_id(node: Node, category: str) -> None:
    """An ordered key adds its fields last, so a dict keeps the added value. The stream has the entry's own."""
    with redis.Redis(port=node.port, decode_responses=True) as db:
        db.xadd(f"{category}-1", {"stream_id": "own"})
        [(_, fields)] = db.xrange(f"$ce-{category}")
        assert fields == {"stream_id": f"{category}-1", "stream_version": "0"}
        entry = f"{fields['stream_version']}-1"
        assert db.xrange(fields["stream_id"], entry, entry) == [(entry, {"stream_id": "own"})]
        db.set_response_callback("XRANGE", lambda reply, **_: reply)
        assert db.xrange(f"$ce-{category}")[0][1][:2] == ["stream_id", "own"]
