"""Tests that a copy by `sierradb tail --json` and `sierradb append` keeps sequences, versions, event types and tags.

Each deletion is recorded as an event in its partition's deletion log, `$deletions-N`, and so takes a sequence number. A
copy doesn't repeat the deletion. It stores an empty `$erased` placeholder instead, so that later events keep their
sequences. `export` returns all of a node's events as the lines that `append` reads. An event's sequence counts within
its partition, and its version within its stream. Names with the same text in braces share a partition."""

import pytest
from support.command_line import export, json_lines, sierradb
from support.resp import Error, as_dict

ERASING = {"deletion.streams": "*", "bucket.count": 1}


@pytest.fixture
def pair(start, tmp_path):
    """Returns a source and an empty store. The source has 7 events in 5 streams, and 5 recorded deletions.

    The deletions lie in the middle and at the end of partitions."""
    users = tmp_path / "users"
    users.touch(0o600)
    users.write_text("user default on nopass ~* +@all\nuser shop on >secret ~*{shop} ~*-1 +@all\n")
    source = start(ERASING, wait=False)
    copy = start(ERASING | {"network.users_file": users, "deletion.rules": "*=1000"})
    source.wait_ready()
    with source.client() as client:
        for number in range(3):
            client.ok("XADD", f"person-{number}{{shop}}", "*", "event_name", "Registered")
            client.ok("DEL", f"person-{number}{{shop}}")
        client.ok("XADD", "order-1{shop}", "*", "event_name", "Placed")
        client.pipeline([("XADD", "sensor-1", "*", "a", "b")] * 3)
        client.pipeline([("XDEL", "sensor-1", "2-1"), ("XTRIM", "sensor-1", "MAXLEN", 2)])
    return source, copy


def places(node):
    """Returns each event's id, partition, sequence, stream and version, in the global order."""
    fields = ["event_id", "partition_id", "partition_sequence", "stream_id", "stream_version"]
    with node.client() as client:
        return as_dict(client.ok("ESCAN", "$all", "-", "+", "COUNT", 10_000, "FIELDS", len(fields), *fields))["events"]


def append(node, lines, *args, **options):
    done = sierradb(node, "append", *args, lines=lines, **options)
    assert done.returncode == 0, done.stderr
    return done


def test_a_copy_has_the_same_sequences(pair):
    source, copy = pair
    for _ in range(2):
        done = append(copy, export(source))
        assert done.stdout == "7 events stored\n" and "5 lines of $deletions kept" in done.stderr
        assert "warning" not in done.stderr and places(copy) == places(source)
    with copy.client() as client:
        assert client.ok("XLEN", "sensor-1") == 3, "nothing is deleted"
        assert client.ok("DBSIZE") == 5, "a deletion log isn't counted"
        assert not any(b"$" in name for name in client.ok("SCAN", 0, "COUNT", 1000)[1])
    assert json_lines(copy, "deletions") == []


@pytest.mark.slow
def test_later_runs_continue_a_copy(pair):
    source, copy = pair
    lines = export(source, "--after", 0)
    append(copy, lines[:3])  # interrupted just before a deletion
    append(copy, lines)
    with source.client() as client:
        client.ok("DEL", "order-1{shop}")
        client.ok("XADD", "order-2{shop}", "*", "event_name", "Placed")
    append(copy, export(source, "--after", lines[-1]["position"]))
    assert places(copy) == places(source)


@pytest.mark.slow
def test_a_copy_is_a_store_like_any_other(pair, start):
    source, copy = pair
    append(copy, export(source))
    copy.stop()
    assert copy.verify()[0]
    with copy.start().client() as client:
        assert client.ok("DBSIZE") == 5
        assert client.ok("DEL", "order-1{shop}") == 1
    assert [row["stream"] for row in json_lines(copy, "deletions")] == ["order-1{shop}"]
    third = start(ERASING | {"deletion.rules": "*=1"})
    append(third, export(copy))
    assert places(third) == places(copy)
    with third.client() as client:
        # That stream is the deletion log of {shop}, with three placeholders and the copy's own DEL.
        assert client.ok("XLEN", export(copy)[1]["stream"]) == 4, "no retention policy trims a deletion log"


@pytest.mark.slow
def test_a_second_run_over_a_copy_without_placeholders_adds_nothing(pair):
    """The first run leaves the deletion log out. Placeholders would now get the wrong sequences."""
    source, copy = pair
    with source.client() as client:
        client.ok("XADD", "sensor-1", "*", "a", "b")
    lines = export(source)
    append(copy, [line for line in lines if not line["stream"].startswith("$")])
    before = places(copy)
    said = append(copy, lines).stderr
    assert places(copy) == before and "5 lines of $deletions left out" in said and "may skip events" in said


def test_a_node_that_refuses_placeholders_gets_the_other_events(pair):
    """The user `shop` may write to all five streams, but not to `$deletions-*`."""
    source, copy = pair
    done = append(copy, export(source), "--connect", f"127.0.0.1:{copy.port}", "--user", "shop",
                  env={"REDISCLI_AUTH": "secret"})
    assert done.stdout == "7 events stored\n" and "5 lines of $deletions left out" in done.stderr
    assert len(places(copy)) == 7


@pytest.mark.parametrize("line", [
    "EAPPEND $deletions-3 Deleted", "EAPPEND $deletions-3 $erased METADATA {}", "EAPPEND $deletions-3 $erased TAGS a",
    "EAPPEND $deletions-3 $erased PAYLOAD a", "EAPPEND $deletions-32 $erased", "EAPPEND $deletions $erased",
    "XADD $deletions-3 * event_name $erased"])
def test_only_a_placeholder_gets_into_a_deletion_log(client, line):
    reply = client.cmd(*line.split())
    assert isinstance(reply, Error) and "reserved" in reply.text


def entries(client, key):
    return [dict(zip(flat[::2], flat[1::2], strict=True)) for _, flat in client.ok("XRANGE", key, "-", "+")]


def test_fields_become_what_xadd_makes_of_them(node, client, name):
    """`$et-TYPE` and `$tag-TAG` read the events of a type and of a tag."""
    fields = ["event_name", name, "payload", "tea", "metadata", "m", "timestamp", "1700000000000", "tags", f"{name},b"]
    assert append(node, [{"id": "1-1", "fields": fields, "metadata": {"event_id": "1-1"}}], name).stderr == ""
    client.ok("XADD", name, "*", *fields)
    for key in f"$et-{name}", f"$tag-{name}":
        imported, added = (entry | {b"event_id": None, b"stream_version": None} for entry in entries(client, key))
        assert imported == added


@pytest.mark.parametrize("further", [["user", "ann"], ["payload", "a", "payload", "b"], ["tags", "a,,b"],
                                     ["timestamp", "1700000000"]])
def test_fields_that_xadd_refuses_stay_and_are_told(node, client, name, further):
    fields = ["event_name", "Placed", *further]
    assert "1 line with event_name" in append(node, [{"fields": fields}], name).stderr
    assert client.ok("XRANGE", name, "-", "+") == [[b"0-1", [field.encode() for field in fields]]]
