"""Tests the safeguards that keep a mistake from deleting the wrong events, or from hiding that nothing was deleted.

An entry id here is `VERSION-1`, not a time as in Redis, so a time as MINID would empty a stream. Likewise, `DEL stream
PARTITION_KEY uuid` would delete three streams. `filled_stream(db, n)` makes a stream with n events.

A MINID counts as a time from 10**9 on. With `~`, an XADD whose trim is a time or isn't allowed appends without
trimming. `{UUID}name` is how these commands name a stream with an explicit partition key. Clients may delete in the
streams of `deletion.streams`, and a rule `PATTERN=N` keeps the newest N events. Each deletion is recorded in a stream
`$deletions-N`."""

import itertools
import json
import uuid
from pathlib import Path

import pytest
from shared.replies import error_of
from shared.streams import filled_stream, versions
from support.command_line import json_lines, output_of
from support.node import Node, wait_for
from support.resp import Error

SMALL = {"bucket.count": 1, "partition.count": 2}
TIMES = [1_700_000_000 * 1000**i for i in range(4)]  # s, ms, µs, ns
_numbers = itertools.count()


@pytest.fixture(scope="module")
def store(start):
    node = start({**SMALL, "deletion.streams": "*"})
    yield node
    node.kill()


@pytest.fixture
def db(store):
    with store.client() as connection:
        yield connection


def transaction(db, *commands):
    return db.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]


# --- MINID ---


@pytest.mark.parametrize("time", TIMES)
@pytest.mark.parametrize("ending", ["", "-0"])
def test_a_time_as_minid_trims_nothing(db, time, ending):
    stream, minid = filled_stream(db, 3), f"{time}{ending}"
    for how in [], ["="], ["~"]:
        assert f"{time} is a time" in error_of(db, "XTRIM", stream, "MINID", *how, minid)
    for how in [], ["="]:
        assert f"{time} is a time" in error_of(db, "XADD", stream, "MINID", *how, minid, "*", "a", "b")
    add = ("XADD", stream, "*", "a", "b")
    assert isinstance(transaction(db, add, ("XADD", stream, "MINID", minid, "*", "a", "b")), Error)
    assert versions(db, stream) == [0, 1, 2]

    loose = ("XADD", stream, "MINID", "~", minid, "*", "a", "b")
    assert db.ok(*loose) == b"3-1"
    assert transaction(db, add, loose) == [b"4-1", b"5-1"]
    assert versions(db, stream) == list(range(6))


def test_a_minid_beyond_the_end_that_is_no_time_empties_the_stream(db):
    stream = filled_stream(db, 3)
    assert db.ok("XTRIM", stream, "MINID", 999_999_999) == 3
    assert db.ok("XADD", stream, "*", "a", "b") == b"3-1" and versions(db, stream) == [3]


def test_each_reason_for_an_ignored_trim_is_logged_once(start):
    node = start({**SMALL, "deletion.streams": "open-*"})
    with node.client() as db:
        db.ok("XADD", "open-trimmed", "MAXLEN", "~", 1, "*", "a", "b")
        for _ in range(2):
            db.ok("XADD", "open-seconds", "MINID", "~", TIMES[0], "*", "a", "b")
            db.ok("XADD", "open-ms", "MINID", "~", TIMES[1], "*", "a", "b")
            db.ok("XADD", "closed", "MAXLEN", "~", 1, "*", "a", "b")
        assert versions(db, "closed") == [0, 1]
    node.stop()
    lines = [line for line in node.log_text().splitlines() if "event=deletion.trim_ignored" in line]
    assert len(lines) == 3, lines
    for stream, reason in ("open-seconds", "is a time"), ("open-ms", "is a time"), ("closed", "may not trim"):
        assert any(f'stream="{stream}"' in line and reason in line for line in lines), lines


# --- NOMKSTREAM ---


@pytest.mark.parametrize("removal", [("DEL",), ("XTRIM", "MAXLEN", 0)])
def test_nomkstream_with_an_id_revives_no_stream(db, removal):
    stream = filled_stream(db, 2)
    assert db.ok("XADD", stream, "NOMKSTREAM", "2-1", "a", "b") == b"2-1"
    assert error_of(db, "XADD", stream, "NOMKSTREAM", "7-1", "a", "b").startswith("WRONGVER")
    db.ok(removal[0], stream, *removal[1:])
    for id in "*", "0-1", "3-1", "7-1":
        add = ("XADD", stream, "NOMKSTREAM", id, "a", "b")
        assert db.ok(*add) is None, id
        assert isinstance(transaction(db, add), Error), id
    assert db.ok("EXISTS", stream) == 0
    assert transaction(db, ("XADD", stream, "3-1", "a", "b"),
                       ("XADD", stream, "NOMKSTREAM", "4-1", "a", "b")) == [b"3-1", b"4-1"]


@pytest.mark.parametrize("id", ["*", "0-1", "1-1"])
def test_nomkstream_makes_no_stream(db, id):
    stream = f"never-{next(_numbers)}"
    assert db.ok("XADD", stream, "NOMKSTREAM", id, "a", "b") is None
    assert db.ok("EXISTS", stream) == 0


# --- PARTITION_KEY ---


@pytest.mark.parametrize("word", ["PARTITION_KEY", "partition_key"])
def test_partition_key_as_an_option_names_the_form_that_works(db, word):
    stream, key = filled_stream(db, 1), str(uuid.uuid4())
    keyed = f"{{{key}}}keyed-{next(_numbers)}"
    db.ok("XADD", keyed, "*", "a", "b")
    for command, *rest in ["DEL"], ["UNLINK"], ["EXISTS"], ["WATCH"], ["XDEL", "0-1"], ["XTRIM", "MAXLEN", 0]:
        for words in (word, key, *rest), (*rest, word, key):
            text = error_of(db, command, stream, *words)
            assert text.upper().startswith(f"ERR {command} ") and text.endswith(f"{{{key}}}name"), text
    assert db.ok("EXISTS", stream, keyed) == 2
    assert db.ok("DEL", keyed) == 1


@pytest.mark.parametrize("delete", ["DEL", "UNLINK"])
def test_a_stream_may_be_named_partition_key(db, delete):
    name, other, by_uuid = "PARTITION_KEY", filled_stream(db, 1), str(uuid.uuid4())
    ids = [db.ok("XADD", name, "*", "a", "b") for _ in range(3)]
    db.ok("XADD", by_uuid, "*", "a", "b")
    for keys in [name], [name, by_uuid], [other, name], [by_uuid, name, other]:
        assert db.ok("EXISTS", *keys) == len(keys)
        assert db.ok("WATCH", *keys) == b"OK"
    db.ok("UNWATCH")
    assert db.ok("XDEL", name, ids[2]) == 1 and db.ok("XTRIM", name, "MAXLEN", 2) == 1
    assert db.ok(delete, by_uuid, name, other) == 3


def test_three_streams_that_look_like_an_option_can_be_asked_for_in_another_order(db):
    first, by_uuid = filled_stream(db, 1), str(uuid.uuid4())
    for stream in "Partition_Key", by_uuid:
        db.ok("XADD", stream, "*", "a", "b")
    assert db.ok("DEL", first, by_uuid, "Partition_Key") == 3


# --- the list of deletions ---


@pytest.mark.slow
def test_deletions_are_listed_around_a_corrupt_record(start):
    """Sorted runs are turned off, because one would have an intact copy of the record."""
    node = start({**SMALL, "deletion.streams": "person-*", "deletion.within_ms": 200, "segment.compression": False,
                  "runs.content": "none"})
    people = [f"person-{i}" for i in range(8)]
    with node.client() as db:
        for person in people:
            db.ok("XADD", person, "*", "a", "b")
            db.ok("DEL", person)
    wait_for("all is erased", lambda: "waits" not in output_of(node, "deletions"), every=0.1)
    assert sorted(row["stream"] for row in json_lines(node, "deletions")) == people
    node.stop()
    record = b'"stream":"person-3"'
    [path] = [Path(path) for path in node.segments()[0] if record in Path(path).read_bytes()]
    path.write_bytes(path.read_bytes().replace(record, b"X" + record[1:]))
    node.start()

    done = node.cli("-d", node.dir, "deletions", "--json", check=False)
    assert sorted(json.loads(line)["stream"] for line in done.stdout.splitlines()) == people[:3] + people[4:]
    assert done.returncode == 1 and "$deletions-" in done.stderr and len(done.stderr.splitlines()) == 1, done
    done = node.cli("-d", node.dir, "deletions", "--stream", "person-3", check=False)
    assert done.returncode == 1 and "Nothing was deleted" not in done.stderr, done


# --- lists of patterns ---


def check_config(tmp_path, text, config=None):
    path = tmp_path / "node.yaml"
    path.write_text(text)
    node = Node(tmp_path / "data", 1, config, wait=None)
    return node.cli("-d", node.dir, "-c", str(path), "--check-config", check=False)


@pytest.mark.parametrize("section", [
    '{streams: "a-* b-*", rules: "c-*=1 d-*=2"}',
    '{streams: ["a-*", "b-*"], rules: ["c-*=1", "d-*=2"]}',
    "\n  streams:\n    - a-*\n    - b-*\n  rules: |\n    c-*=1\n    d-*=2",
])
def test_each_pattern_of_a_list_applies(start, tmp_path, section):
    done = check_config(tmp_path, f"deletion: {section}\n")
    assert done.returncode == 0 and "warning" not in done.stderr, done
    with start(SMALL, args=["-c", str(tmp_path / "node.yaml")]).client() as db:
        db.pipeline(("XADD", f"{prefix}-1", "*", "a", "b") for prefix in "abcd" * 3)
        assert db.ok("DEL", "a-1", "b-1") == 2 and error_of(db, "DEL", "c-1").startswith("NOPERM")
        assert (versions(db, "c-1"), versions(db, "d-1")) == ([2], [1, 2])


@pytest.mark.parametrize("entry", ['"a-* b-*"', '""', "[a]"])
def test_an_entry_of_a_list_is_one_pattern(tmp_path, entry):
    done = check_config(tmp_path, f"deletion: {{streams: [{entry}]}}\n")
    assert done.returncode != 0 and "deletion.streams" in done.stderr and "one pattern" in done.stderr, done


@pytest.mark.parametrize("key, value", [("streams", "a-*,b-*"), ("streams", "a-*;b-*"), ("rules", "a-*,b-*=3")])
def test_a_comma_between_patterns_is_warned_of(tmp_path, key, value):
    for done in (check_config(tmp_path, f'deletion: {{{key}: "{value}"}}\n'),
                 check_config(tmp_path, "{}\n", {f"deletion.{key}": value})):
        assert done.returncode == 0 and f"warning: deletion.{key}: " in done.stderr and value in done.stderr, done
