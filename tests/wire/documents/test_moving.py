"""Tests the exporters in examples/moving, which migrate events from Redis, PostgreSQL and KurrentDB.

Each exporter prints JSON lines for `sierradb append`. All events must arrive once, in their order and with their times,
also if the export is repeated. Redis and PostgreSQL are real local servers, and KurrentDB is a mock.

`append` stores a line with a known id only once, but counts it as stored. An exporter keeps the source's id as
`event_id` in the metadata, if that is empty or a JSON object without one. The `name` fixture is an unused stream.
`$et-TYPE` and `$tag-TAG` read the events of a type and of a tag."""

import contextlib
import json
import re
import shlex
import subprocess
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from support import resp
from support.command_line import BINARY, run
from support.groups import entries_of
from support.node import ROOT, Node, wait_for
from support.redis_server import RedisServer

PROGRAMS = Path(ROOT, "examples", "moving")
EVENT = ("event_name", "payload", "metadata", "timestamp")


def move(node: Node, *program: str, renumbered: tuple[str, ...] = ()) -> str:
    """Returns the output of `program | sierradb append`.

    `renumbered` has the streams that don't begin at version 0 in the source, which the program must warn of."""
    printed = run(*program, text=False)
    notes = [line.partition(" begins at number ")[0] for line in printed.stderr.decode().splitlines()]
    assert (printed.returncode, notes) == (0, [f"# {stream!r}" for stream in renumbered]), printed.stderr
    done = run(BINARY, "-d", node.dir, "append", input=printed.stdout, text=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.decode()


def events(client: resp.Client, stream: str) -> list[tuple[object, ...]]:
    _, found = resp.scan(client.ok("ESCAN", stream, "-", "+", "COUNT", 3000))
    return [tuple(event[field] for field in EVENT) for event in found]


@pytest.mark.slow
def test_from_redis(node: Node, client: resp.Client, name: str, next_port: Callable[[], int], tmp_path: Path) -> None:
    source = RedisServer(tmp_path, next_port())
    program = [sys.executable, str(PROGRAMS / "from_redis.py"), f"redis://127.0.0.1:{source.port}"]
    fields = [b"type", b"Placed", b"tag", b"a", b"tag", b"b", b"icon", b"\xff\x00", b"note", "Grüner Tee".encode()]
    try:
        with source.client() as redis:
            for number in range(2500):
                redis.ok("XADD", name, f"{1_700_000_000_000 + number // 2}-{number % 2}", *fields, "number", number)
            redis.ok("XADD", f"{name}-b", "7-1", "a", "b")
            redis.ok("SET", f"{name}-c", "no stream")
            assert move(node, *program) == "2501 events stored\n"
            redis.ok("XADD", name, "1800000000000-0", "a", "b")
            redis.ok("XTRIM", name, "MAXLEN", 100)
        assert move(node, *program) == "101 events stored\n", "those that are stored already count, too"
    finally:
        source.stop()
    entries = client.ok("XRANGE", name, "-", "+")
    assert [entry for _, entry in entries] == \
        [[*fields, b"number", b"%d" % number] for number in range(2500)] + [[b"a", b"b"]]
    _, found = resp.scan(client.ok("ESCAN", name, 2499, "+"))
    assert [event["timestamp"] for event in found] == [1_700_000_001_249, 1_800_000_000_000]
    assert json.loads(found[0]["metadata"]) == {"event_id": "1700000001249-1"}
    assert client.ok("XLEN", f"{name}-b") == 1


@pytest.fixture
def old_redis(next_port: Callable[[], int], tmp_path: Path) -> Iterator[tuple[resp.Client, list[str]]]:
    """A client of a Redis, and the exporter's command."""
    source = RedisServer(tmp_path, next_port())
    try:
        with source.client() as redis:
            yield redis, [sys.executable, str(PROGRAMS / "from_redis.py"), f"redis://127.0.0.1:{source.port}"]
    finally:
        source.stop()


@pytest.mark.slow
def test_redis_entries_keep_their_type_and_tags(node: Node, client: resp.Client, name: str,
                                                old_redis: tuple[resp.Client, list[str]]) -> None:
    redis, program = old_redis
    redis.ok("XADD", name, "*", "event_name", name, "payload", "tea", "tags", f"{name},b")
    for _ in range(2):
        assert move(node, *program) == "1 event stored\n"
        assert [len(client.ok("XRANGE", key, "-", "+")) for key in (f"$et-{name}", f"$tag-{name}")] == [1, 1]


@pytest.mark.slow
def test_redis_groups_go_on_where_they_were(node: Node, client: resp.Client, name: str,
                                            old_redis: tuple[resp.Client, list[str]]) -> None:
    """The exporter prints a command for each group on stderr. A group resumes at its oldest pending entry."""
    redis, program = old_redis
    ids = [redis.ok("XADD", name, "*", "n", number) for number in range(5)]
    for group, position in ("new", 0), ("half way", ids[2]), ("done", "$"), ("pending", 0):
        redis.ok("XGROUP", "CREATE", name, group, position)
    redis.ok("XREADGROUP", "GROUP", "pending", "ann", "STREAMS", name, ">")
    redis.ok("XACK", name, "pending", *ids[:2], ids[3])
    redis.ok("XTRIM", name, "MAXLEN", 4)
    redis.ok("XGROUP", "CREATE", f"{name}-empty", "new", "$", "MKSTREAM")
    redis.pipeline([("SELECT", 3), ("XADD", name, "*", "a", "b")])
    printed = run(*program)
    assert run(BINARY, "-d", node.dir, "append", input=printed.stdout).stdout == "4 events stored\n"
    note, *lines = printed.stderr.splitlines()
    commands = [line for line in lines if "acknowledged entries again" not in line]
    assert note.startswith("# db3 has keys too") and (len(lines), len(commands)) == (8, 5)
    for command in commands:
        assert run(BINARY, "-d", node.dir, *shlex.split(command)[1:]).returncode == 0
    for group, numbers in ("new", [1, 2, 3, 4]), ("half way", [3, 4]), ("done", []), ("pending", [2, 3, 4]):
        read = entries_of(client.ok("XREADGROUP", "GROUP", group, "bob", "STREAMS", name, ">"))
        assert [int(fields["n"]) for _, fields in read] == numbers, group


@pytest.mark.slow
def test_redis_keys_that_need_another_name(node: Node, client: resp.Client,
                                           old_redis: tuple[resp.Client, list[str]]) -> None:
    """Here a leading `{UUID}` is a partition key, and `$` is reserved. A name has at most 255 bytes, and the exporter
    needs it in UTF-8."""
    redis, program = old_redis
    tagged = [f"{{{uuid.uuid4()}}}:events" for _ in range(40)]
    for keys, advice in (tagged, "--prefix"), (["$jobs"], "--prefix"), ([b"\xff"], "RENAME"), (["k" * 256], "RENAME"):
        redis.ok("FLUSHALL")
        for key in "Köln", *keys:
            redis.ok("XADD", key, f"{2**62}-0", "a", "b")  # an id that is no time
        refused = run(*program)
        assert (refused.returncode, refused.stdout) == (1, "") and advice in refused.stderr
        if advice == "--prefix":
            assert move(node, "env", "PYTHONIOENCODING=latin-1", *program, "--prefix", "t:").split()[0] == \
                str(len(keys) + 1)
            assert client.ok("EXISTS", "Köln", *(f"t:{key}" for key in keys)) == len(keys) + 1


@pytest.mark.slow
def test_all_shards_of_a_redis_cluster(node: Node, client: resp.Client, name: str, next_port: Callable[[], int],
                                       tmp_path: Path) -> None:
    with contextlib.ExitStack() as stack:
        shards = []
        for number in range(2):
            (folder := tmp_path / str(number)).mkdir()
            bus = next_port()
            server = RedisServer(folder, next_port(), "--cluster-enabled", "yes", "--cluster-port", str(bus))
            stack.callback(server.stop)
            shards.append(stack.enter_context(server.client()))
            shards[-1].ok("CLUSTER", "ADDSLOTSRANGE", 8192 * number, 8192 * number + 8191)
        shards[0].ok("CLUSTER", "MEET", "127.0.0.1", server.port, bus)
        wait_for("the cluster", lambda: all(b"state:ok" in shard.ok("CLUSTER", "INFO") for shard in shards))
        keys = [f"{name}:{number}" for number in range(30)]
        for key in keys:
            shards[shards[0].ok("CLUSTER", "KEYSLOT", key) // 8192].ok("XADD", key, "*", "tag", "a", "tag", "b")
        shards[1].ok("ACL", "SETUSER", "default", "-info")
        for shard in shards:
            port = int(shard.ok("CONFIG", "GET", "port")["port"])
            assert 0 < shard.ok("DBSIZE") < 30
            assert move(node, sys.executable, str(PROGRAMS / "from_redis.py"), f"redis://127.0.0.1:{port}") == \
                "30 events stored\n"
    assert all(client.ok("XRANGE", key, "-", "+") == [[b"0-1", [b"tag", b"a", b"tag", b"b"]]] for key in keys)


@pytest.mark.slow
def test_from_postgresql(node: Node, client: resp.Client, name: str, postgresql: list[str]) -> None:
    def query(text: str) -> None:
        done = run(*postgresql, "-c", text)
        assert done.returncode == 0, done.stderr
    query("CREATE TABLE events (position bigserial PRIMARY KEY, id uuid DEFAULT gen_random_uuid(), stream text,"
          " version int, type text, data jsonb, metadata jsonb, created_at timestamptz)")
    query(f"""INSERT INTO events (stream, version, type, data, metadata, created_at)
        SELECT '{name}-' || n % 10, 1 + n / 10, 'Counted',
            jsonb_build_object('number', n, 'text', E'two\\nlines "\\\\'),
            CASE n % 2 WHEN 0 THEN '{{"user":"ann"}}'::jsonb END, to_timestamp(1700000000 + n + 0.125)
        FROM generate_series(0, 24999) n""")
    program = [*postgresql, "-f", str(PROGRAMS / "from_postgresql.sql")]
    with subprocess.Popen([BINARY, "-d", node.dir, "append"], stdin=subprocess.PIPE,
                          env=node.environment()) as interrupted:
        assert interrupted.stdin
        interrupted.stdin.write(run(*program, text=False).stdout[:3_000_000])
        interrupted.stdin.flush()
        wait_for("the first events", lambda: client.ok("XLEN", f"{name}-3") > 0)
        interrupted.kill()
    assert client.ok("XLEN", f"{name}-3") < 2500
    assert move(node, *program) == "25000 events stored\n"
    query(f"INSERT INTO events (stream, version, type, created_at) VALUES ('{name}-3', 2501, 'Last', '2024-01-02Z')")
    assert move(node, *program) == "25001 events stored\n"
    found = events(client, f"{name}-3")
    assert len(found) == 2501
    for number, (event_name, payload, metadata, timestamp) in enumerate(found[:-1]):
        assert event_name == b"Counted" and timestamp == 1_700_000_000_125 + 1000 * (10 * number + 3)
        assert json.loads(payload) == {"number": 10 * number + 3, "text": 'two\nlines "\\'}
        assert list(json.loads(metadata)) == ["event_id"]
    assert found[-1][:2] == (b"Last", b"") and found[-1][3] == 1_704_153_600_000
    assert json.loads(events(client, f"{name}-4")[0][2])["user"] == "ann"


@pytest.mark.slow
@pytest.mark.parametrize(("column", "encoding"), [("json", "UTF8"), ("text", "UTF8"), ("json", "LATIN1")])
def test_postgresql_content_arrives_as_it_was(node: Node, client: resp.Client, name: str, postgresql: list[str],
                                              column: str, encoding: str) -> None:
    # (payload, metadata, the metadata afterwards)
    rows = [('{"$type":"Made","id":7,"id":1.50}', '{"$type":"M","a":1}', '{"$type":"M","a":1,"event_id":"a-0"}'),
            ('{\n  "city": "Köln"\n}', "null", '{"event_id": "a-1"}'),
            ('{"note":"\\u0000"}', ' {"note":"\\u0000\\""}\n', '{"note":"\\u0000\\"","event_id":"a-2"}'),
            ('"text"', "[1]", "[1]"), ("null", '{"event_id":"mine"}', '{"event_id":"mine"}'),
            ("1", "{ }", '{"event_id": "a-5"}'), (None, None, '{"event_id": "a-6"}')]
    values = ", ".join(f"({number}, $${data}$$, $${metadata}$$)".replace("$$None$$", "NULL")
                       for number, (data, metadata, _) in enumerate(rows))
    made = run(*postgresql, "-c", f"CREATE DATABASE old ENCODING '{encoding}' LOCALE 'C' TEMPLATE template0",
               "-c", "\\c old", "-c", "\\encoding UTF8", "-c",
               f"CREATE TABLE events AS SELECT n AS position, 'a-' || n AS id, '{name}' AS stream, "
               f"NULL::int AS version, 'Made' AS type, d::{column} AS data, m::{column} AS metadata,"
               f" now() AS created_at FROM (VALUES {values}) AS v(n, d, m)")
    assert made.returncode == 0, made.stderr
    assert move(node, *postgresql, "-d", "old", "-f", str(PROGRAMS / "from_postgresql.sql")) == "7 events stored\n"
    assert [event[1:3] for event in events(client, name)] == [((data or "").encode(), metadata.encode())
                                                              for data, _, metadata in rows]


@pytest.mark.slow
def test_postgresql_tags(node: Node, client: resp.Client, name: str, postgresql: list[str], tmp_path: Path) -> None:
    script = tmp_path / "with_tags.sql"
    original = (PROGRAMS / "from_postgresql.sql").read_text()
    script.write_text(re.sub(r"'tags', NULL,.*: (ARRAY.*)", r"'tags', \1,", original))
    made = run(*postgresql, "-c", f"""CREATE TABLE events AS SELECT 1 AS position, 1 AS id, '{name}' AS stream,
        1 AS version, 'Made' AS type, '{{"customer":"{name}"}}'::jsonb AS data, NULL::jsonb AS metadata,
        now() AS created_at""")
    assert made.returncode == 0, made.stderr
    assert move(node, *postgresql, "-f", str(script)) == "1 event stored\n"
    assert len(client.ok("XRANGE", f"$tag-customer:{name}", "-", "+")) == 1


@contextlib.contextmanager
def kurrentdb(stored: list[tuple[int, str, int, str, bytes, bytes]], began_ms: int) -> Iterator[list[str]]:
    """Runs a mock of KurrentDB's Read call, and yields the exporter's command. No test uses a real KurrentDB.

    The exporter uses the real client library. `stored` has rows of (commit position, stream, number in the stream,
    type, data, metadata). An event's time is `began_ms` plus its position, in milliseconds."""
    pytest.importorskip("kurrentdbclient", reason="no library for KurrentDB: tests/requirements.txt has it")
    import grpc
    from kurrentdbclient.protos.v1 import streams_pb2, streams_pb2_grpc

    class Streams(streams_pb2_grpc.StreamsServicer):  # type: ignore[misc]
        def Read(self, request: streams_pb2.ReadReq, context: object) -> Iterator[object]:
            by = request.options.filter
            for position, stream, number, kind, data, metadata in stored:
                if not re.match(by.event_type.regex, kind) or not re.match(by.stream_identifier.regex, stream):
                    continue
                event = streams_pb2.ReadResp.ReadEvent.RecordedEvent(
                    stream_revision=number, commit_position=position, prepare_position=position, data=data,
                    custom_metadata=metadata, metadata={"type": kind, "content-type": "application/json",
                                                        "created": str((began_ms + position) * 10_000)})
                event.id.string = f"316ebe66-1c90-4ac1-8eac-3794480bce{position % 100:02}"
                event.stream_identifier.stream_name = stream.encode()
                yield streams_pb2.ReadResp(event=streams_pb2.ReadResp.ReadEvent(event=event, commit_position=position))

    server = grpc.server(ThreadPoolExecutor(1))
    streams_pb2_grpc.add_StreamsServicer_to_server(Streams(), server)
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    try:
        yield [sys.executable, str(PROGRAMS / "from_kurrentdb.py"), f"kurrentdb://127.0.0.1:{port}?tls=false"]
    finally:
        server.stop(None)


def test_kurrentdb_as_its_readers_see_it(node: Node, client: resp.Client, name: str) -> None:
    """In KurrentDB, the stream `$$NAME` has the limits of NAME: `$tb` (truncate before), `$maxCount` and `$maxAge`. The
    last entry counts. Events that those hide, and system streams, must not be exported."""
    def written(stream: str, *types: str, first: int = 0) -> list[tuple[str, int, str, bytes, bytes]]:
        return [(f"{name}-{stream}", first + number, kind, b"", b"") for number, kind in enumerate(types)]

    def limited(stream: str, metadata: object) -> list[tuple[str, int, str, bytes, bytes]]:
        return [(f"$${name}-{stream}", 0, "$metadata", json.dumps(metadata).encode(), b"")]

    deleted, day_ms = 2**63 - 1, 86_400_000
    rows = [*written("soft", "A"), *limited("soft", {"$tb": deleted}),
            *written("hard", "A"), *written("hard", "$streamDeleted", first=deleted),
            *written("again", "A"), *limited("again", {"$tb": deleted}), *written("again", "B", first=1),
            *limited("again", {"$tb": 1}),
            *limited("count", {"$maxCount": 2}), *written("count", "A", "B", "C"),
            *limited("lifted", {"$maxCount": 1}), *written("lifted", "A", "B"), *limited("lifted", {"$acl": {}}),
            *limited("odd", ["no object"]), *written("odd", "Result", "$>", "PersistentConfig1"),
            ("$settings", 0, "update-default-acl", b"{}", b""), ("$ce-order", 0, "$>", b"0@order-1", b""),
            (f"{name}-typed", 0, "A", b"", b'{"$type":"M"}'), (f"{name}-typed", 1, "B", b"", b"{no JSON"),
            *limited("age", {"$maxAge": 86_400}), *written("age", "A")]
    stored = [(position, *row) for position, row in enumerate(rows)]
    stored.append((2 * day_ms + 99, *written("age", "B", first=1)[0]))
    with kurrentdb(stored, int(time.time() * 1000) - 2 * day_ms) as program:
        renumbered = tuple(f"{name}-{stream}" for stream in ("again", "count", "age"))
        assert move(node, *program, renumbered=renumbered) == "11 events stored\n"
    seen = {"soft": b"", "hard": b"", "again": b"B", "count": b"B C", "lifted": b"A B", "age": b"B",
            "odd": b"Result $> PersistentConfig1"}
    assert {stream: b" ".join(event[0] for event in events(client, f"{name}-{stream}")) for stream in seen} == seen
    typed, broken = (event[2] for event in events(client, f"{name}-typed"))
    assert list(json.loads(typed)) == ["$type", "event_id"] and broken == b"{no JSON"


@pytest.mark.slow
def test_from_kurrentdb(node: Node, client: resp.Client, name: str) -> None:
    # The second stream's first events have expired.
    stored = [(0, name, 0, "Placed", b'{"total": 12.50}', b""), (1, f"{name}-b", 5, "Fifth", b"\xff\x00", b"{}"),
              (2, name, 1, "Paid", b"", b'{"$causationId":"x"}'), (3, f"{name}-b", 6, "Sixth", b"text", b"no JSON")]
    with kurrentdb(stored, 1_700_000_000_123) as program:
        assert move(node, *program, renumbered=(f"{name}-b",)) == "4 events stored\n"
        stored[1:2] = []  # this one has expired now, too
        stored += [(4, name, 2, "Sent", b"", b""), (5, f"{name}-b", 7, "Seventh", b"", b"")]
        assert move(node, *program, renumbered=(f"{name}-b",)) == "5 events stored\n"
    assert events(client, name) == [
        (b"Placed", b'{"total": 12.50}', b'{"event_id":"316ebe66-1c90-4ac1-8eac-3794480bce00"}', 1_700_000_000_123),
        (b"Paid", b"", b'{"event_id":"316ebe66-1c90-4ac1-8eac-3794480bce02","$causationId":"x"}', 1_700_000_000_125),
        (b"Sent", b"", b'{"event_id":"316ebe66-1c90-4ac1-8eac-3794480bce04"}', 1_700_000_000_127)]
    assert [event[:3] for event in events(client, f"{name}-b")[:2]] == [
        (b"Fifth", b"\xff\x00", b'{"event_id":"316ebe66-1c90-4ac1-8eac-3794480bce01"}'),
        (b"Sixth", b"text", b"no JSON")]
    assert [event[0] for event in events(client, f"{name}-b")] == [b"Fifth", b"Sixth", b"Seventh"]
