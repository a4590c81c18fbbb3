"""Tests that a copy by export and `sierradb append` can be updated, whatever its source has erased or trimmed since.

An export shows an erased event as `$erased`, which must count as a repeat of the event that the copy already has. The
copy deletes nothing by itself: the operator runs the `repeat` commands that `sierradb deletions` lists. Then both
stores must have the same content, also on disk, where the tests search for numbered "marks" in payloads.

`commit` stores its events by ECOMMIT, and a COMMAND is the id of a user's request, which the event records. The entry
id `N-1` is version N. Each deletion is itself recorded as an event, for which a copy stores a placeholder."""

import shlex

import pytest
from support import marks
from support.command_line import export, json_lines, sierradb
from support.commits import commit, event
from support.node import wait_for

CONFIG = {"deletion.streams": "*", "segment.compression": False, "deletion.within_ms": 1000, "bucket.count": 1}
# Each list of commands runs on a stream of its own, which has four events before, and gets a fifth afterwards.
DELETIONS = [
    [("XDEL", "1-1", "3-1")],
    [("DEL",)],
    [("XCFGSET", "MAXAGE", 100_000), ("UNLINK",)],
    [("XDELEX", "IDS", 2, "0-1", "2-1")],
    [("XDELEX", "IDS", "BELOW", 2)],
    [("EERASE", "THROUGH", 3)],
    [("EERASE", "THROUGH", 1)],
    [("EERASE", "VERSIONS", 0, 2)],
    [("XTRIM", "MAXLEN", 1)],
    [("XTRIM", "MAXLEN", 0)],
    [("XTRIM", "MINID", 2), ("EERASE", "VERSIONS", 0, 3)],
]
STREAMS = {f"person-{n}": steps for n, steps in enumerate(DELETIONS)}


@pytest.fixture(scope="module")
def node(start):
    with start(CONFIG) as made:
        yield made


def append(node, lines):
    done = sierradb(node, "append", lines=lines)
    assert done.returncode == 0, done.stderr


def add(client, version):
    """Appends this version to each stream. All events have tags and metadata, and version 0 records a COMMAND."""
    for n, stream in enumerate(STREAMS):
        command = [("COMMAND", stream, "register")] * (version == 0)
        commit(client, *command, event(stream, "TAGS", "t", "METADATA", "m", payload=f"<mark {10 * n + version}>"))


def contents(node):
    fields = "FIELDS", 3, "stream_version", "event_name", "payload"
    with node.client() as client:
        return {stream: client.ok("ESCAN", stream, "-", "+", *fields)["events"] for stream in STREAMS}


def compacted(node):
    """Waits until the disk has only what can be read, and returns those marks."""
    left = {int(mark) for rows in contents(node).values() for row in rows for mark in marks.MARK.findall(row[2])}
    wait_for("compaction", lambda: marks.on_disk(node.dir) == left, every=0.1)
    return left


def repeat_listed(source, copy):
    with copy.client() as client:
        for row in json_lines(source, "deletions"):
            for command in row["repeat"].split("; "):
                client.ok(*shlex.split(command))


def repeat_commands(_, copy):
    """Sends the original EERASE commands to the copy. That is safe, because they name the versions that they erase."""
    with copy.client() as client:
        for stream, steps in STREAMS.items():
            for command, *rest in steps:
                if command == "EERASE":
                    first = client.ok(command, stream, *rest)
                    assert first["erased"] > 0 and client.ok(command, stream, *rest) == first


@pytest.fixture(scope="module")
def source(start):
    """The node, and its exports from before the deletions, from before their compaction, and from after it."""
    node = start(CONFIG | {"deletion.within_ms": 3_600_000})
    with node.client() as client:
        for version in range(4):
            add(client, version)
        exports = [export(node)]
        for stream, steps in STREAMS.items():
            for command, *rest in steps:
                client.ok(command, stream, *rest)
        add(client, 4)
    exports.append(export(node))
    node.stop()
    node.config["deletion.within_ms"] = 1000
    compacted(node.start())
    exports.append(export(node))
    assert exports[1] != exports[2]
    return node, exports


@pytest.mark.slow
@pytest.mark.parametrize("counts", [{}, {"bucket.count": 2, "partition.count": 8}, {"partition.count": 64}], ids=str)
def test_a_copy_and_its_copy_follow_the_source(start, source, counts):
    previous, exports = source
    for _ in range(2):
        copy = start(CONFIG | counts)
        for lines in exports:
            append(copy, lines)
        exports = [export(copy)]
        repeat_commands(previous, copy)
        repeat_listed(previous, copy)
        assert contents(copy) == contents(source[0]) and compacted(copy) == compacted(source[0])
        for lines in source[1]:
            append(copy, lines)
        assert contents(copy) == contents(source[0])
        # The listed commands have set the one MAXAGE, and have removed it again.
        assert [row["max_age"] for row in json_lines(copy, "deletions") if "max_age" in row] == [100_000, 0]
        previous, exports = copy, [*exports, export(copy)]


@pytest.mark.slow
def test_a_later_run_may_have_content_that_an_earlier_one_lacked(start, source):
    """Replicas compact trimmed events at different times."""
    node, exports = source
    copy = start(CONFIG)
    for lines in reversed(exports):
        append(copy, lines)
    assert marks.on_disk(copy.dir) == compacted(node)


def test_an_erased_line_repeats_a_stored_event(node, client, name):
    line = {"stream": name, "id": "1", "name": "Registered", "payload": "ann"}
    erased = {"stream": name, "id": "1", "name": "$erased"}
    append(node, [line, erased, erased | {"id": "2"}, line | {"id": "2"}])
    assert client.ok("ESCAN", name, "-", "+", "FIELDS", 1, "payload")["events"] == [[b"ann"], [b""]]
    for other in line | {"payload": "bob"}, erased | {"payload": "bob"}:
        assert "EXISTS" in sierradb(node, "append", lines=[other]).stderr


@pytest.mark.slow
def test_the_placeholder_of_an_erasure_does_not_stand_for_it(start, node, client, name):
    commit(client, event(name))
    lines, position = export(node), client.ok("EPOSITION").decode()
    client.ok("EERASE", name, "THROUGH", 0)
    copy = start(CONFIG)
    append(copy, lines + export(node, "--after", position))
    with copy.client() as copied:
        first = copied.ok("EERASE", name, "THROUGH", 0)
        commit(copied, event(name))
        assert (first["erased"], copied.ok("EERASE", name, "THROUGH", 0), copied.ok("XLEN", name)) == (1, first, 1)
    assert len(json_lines(copy, "deletions")) == 1


def test_a_listed_del_spares_the_events_that_came_after_it(node, client, name):
    def listed():
        [row] = json_lines(node, "deletions", "--stream", name)
        assert sierradb(node, "deletions", "--stream", name).stdout.endswith(row["repeat"] + "\n")
        return row["repeat"]

    commit(client, event(name), event(name))
    client.ok("DEL", name)
    assert listed() == f"DEL {name}"
    commit(client, event(name))
    assert listed() == f"XDELEX {name} IDS BELOW 2"
