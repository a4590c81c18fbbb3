"""Tests ECOMMIT, which stores events atomically if its guards hold, and the reads that supply those guards.

The guards are EXPECT (a stream's version), UNLESS (no event matches a query), INTACT (nothing was erased since a read
with STATE returned this token) and ACK (a ticket, which names one delivery by a consumer group, is still valid). A
resent REQUEST id gets the first reply. A COMMAND id that is already stored gets the outcome "repeat". EERASE,
permissions and malformed requests are tested too. docs/reference/commits.md has the contract.

`request` builds the command, with a random REQUEST id by default. `commit` sends it, and returns the new versions,
"repeat", or the error's code. A refusal by a guard reads like "WRONGVER guard 1 version 0": the guard's index, and what
it found. `event` is one EVENT clause, `state` a read with STATE, and `deliver` a read by the group `g`, with rows of
[ticket, deliveries, fields].

The node has 4 buckets, each with its own log, and `in_each_bucket` names a stream in each. `name` is an unused stream.
A name with text in braces has that text's partition key, so `other{name}` shares the key of `name`."""

import itertools
import json
import time

import pytest
from support import marks
from support.command_line import export, sierradb
from support.commits import commit, deliver, event, in_each_bucket, outcome, request, state
from support.node import wait_for

CONFIG = {"deletion.streams": "*", "append.strict_versioning": True, "append.max_event_bytes": 4096}
USERS = """user default on nopass ~* +@all
user app on >password ~own-* %R~seen-* +@all -del
user denied on >password ~* +@all -xadd -eappend -emappend -xack -eunless
user named on >password ~* +ecommit
"""


@pytest.fixture(scope="module")
def node(start, tmp_path_factory):
    users = tmp_path_factory.mktemp("users") / "users"
    users.touch(0o600)
    users.write_text(USERS)
    with start(CONFIG | {"network.users_file": users}) as made:
        yield made


@pytest.fixture(params=["one key", "two keys"])
def other(request, client, name):
    """A second stream: with the partition key of `name`, or in another bucket, which needs a two-phase commit."""
    if request.param == "one key":
        return f"other{{{name}}}"
    return in_each_bucket(client, name)[client.ok("ELEADER", name)["bucket"] - 1]


def test_a_copy_gets_the_first_reply_whatever_has_changed(node, client, name, other):
    """A "copy" is the same request, sent again. The same id with other events gets EXISTS."""
    words = request(("EXPECT", name, "empty"), event(name, "TAGS", "a,b", "METADATA", "m"), event(other), event(name))
    first = client.ok(*words)
    rows = [row for stream in (name, other)
            for row in client.ok("ESCAN", stream, "-", "+", "FIELDS", 3, "position", "tags", "metadata")["events"]]
    assert (first["versions"], first["position"], rows[0][1:]) == ([0, 0, 1], max(rows)[0], [b"a,b", b"m"])
    client.ok("DEL", name)
    assert client.ok(*words) == first and client.ok("XLEN", name) == 0
    with node.client(2) as old:
        assert old.ok(*words) == [b"outcome", b"committed", b"versions", [0, 0, 1], b"position", first["position"]]
    assert commit(client, event(name), event(other, payload="changed"), event(name), id=words[2]) == "EXISTS"


def test_request_ids_are_those_of_earlier_commands(client, name):
    """Event N of the request `x` has the id of `XADD ... IDMP x N`, so the commit finds that event. Only with COMPAT
    does it also find one that was stored with IDEMPOTENCY_KEY `x-N`."""
    client.ok("XADD", name, "IDMP", "x", 0, "*", "event_name", "E", "payload", "p")
    client.ok("EAPPEND", name, "E", "PAYLOAD", "p", "EXPECTED_VERSION", 0, "IDEMPOTENCY_KEY", "e-0")
    assert commit(client, event(name), id="x") == [0]
    assert commit(client, ["COMPAT"], event(name), id="e") == [1]
    assert commit(client, event(name), id="e") == [2]
    assert commit(client, ["COMPAT"], event(name), id="x" * 255) == [3]


@pytest.mark.parametrize("writes", [True, False])
def test_a_conflict_names_its_guard(client, name, other, writes):
    events = [event(name, "DELAY", 3_600_000)] * writes
    position = client.ok(*request(event(other, "TAGS", name)))["position"].decode()
    key = client.ok("ESCAN", other, 0, 0)["events"][0]["partition_key"]
    for guard, wanted in [(("EXPECT", other, "empty"), "version 0"), (("EXPECT", other, 1), "version 0"),
                          (("EXPECT", name, 0), "version empty"),
                          (("UNLESS", 3, key, "TAGS", name), f"position {position}")]:
        assert commit(client, ("EXPECT", name, "empty"), *events, guard) == f"WRONGVER guard 1 {wanted}"
    held = ("EXPECT", name, "empty"), ("EXPECT", other, 0), ("UNLESS", 5, key, "TAGS", name, "AFTER", position)
    assert commit(client, *held, *events) == [0] * writes and client.ok("XLEN", name) == writes


def test_of_a_double_click_one_is_committed(client, name, other):
    """The requests differ in their REQUEST ids. A COMMAND's id counts only within its scope, the stream named before
    it. A commit without events only checks, and returns no versions."""
    copies = [request(("COMMAND", name, "pay"), event(name), event(other)) for _ in range(10)]
    replies = client.pipeline(copies * 2)
    assert sorted(map(str, map(outcome, replies[:10]))) == ["[0, 0]"] + ["repeat"] * 9 and replies[:10] == replies[10:]
    [[position]] = client.ok("ESCAN", name, "-", "+", "FIELDS", 1, "position")["events"]
    assert {reply["position"] for reply in replies if outcome(reply) == "repeat"} == {position}
    assert commit(client, ("COMMAND", name, "pay")) == "repeat" and commit(client, ("COMMAND", other, "pay")) == []


def test_a_repeat_wins_over_a_refusal_in_any_bucket(client, name):
    for scope, refusing, written in itertools.permutations(in_each_bucket(client, name)[:3]):
        command = "COMMAND", scope, refusing
        assert len(commit(client, command, event(scope), event(refusing))) == 2
        for guard in ("EXPECT", refusing, "empty"), ("ACK", refusing, "none", "0-1@1"):
            for events in [], [event(scope)], [event(written), event(scope)]:
                assert commit(client, command, guard, *events) == "repeat"
                assert commit(client, ("COMMAND", scope, "new"), guard, *events).startswith(("WRONGVER", "NOGROUP"))


def test_a_delayed_copy_behind_a_conflict_is_a_repeat(client, name):
    commit(client, event(name))
    delayed = request(("COMMAND", name, "open"), ("EXPECT", name, "empty"), event(name))
    assert outcome(client.cmd(*delayed)) == "WRONGVER guard 0 version 0"
    assert commit(client, ("COMMAND", name, "open"), ("EXPECT", name, 0), event(name)) == [1]
    client.ok("DEL", name)
    assert outcome(client.cmd(*delayed)) == "repeat"


@pytest.mark.slow
def test_commands_outlive_erasure_compaction_and_a_copy(start):
    """`on_disk` finds the numbers of `<mark N>` in the node's files. `copy` imports the node's export. In `forged`, an
    ordinary event has taken the id of the event that would record the command."""
    node, copy, forged = start(CONFIG | {"deletion.within_ms": 1000}), start(), start()
    words = request(("COMMAND", "a", "remind"), ("EVENT", "a", "<mark 1>", "<mark 2>", "DELAY", 3_600_000), event("b"))
    with node.client() as client:
        first = client.ok(*words)
        receipt = client.ok("EERASE", "a", "VERSIONS", 0)["receipt"]
        wait_for("it has left the disk", lambda: client.ok("EERASED", "a")["entry"] >= receipt)
    node.stop()
    assert marks.on_disk(node.dir) == set()
    node.start()
    lines = export(node)
    assert [sierradb(copy, "append", lines=lines).returncode for _ in range(2)] == [0, 0]
    with node.client() as client, copy.client() as copied, forged.client() as squatter:
        assert client.ok(*words) == first and outcome(copied.cmd(*words)) == "repeat"
        for each in client, copied:
            assert commit(each, ("COMMAND", "a", "remind"), event("a")) == "repeat"
        squatter.ok("EAPPEND", "a", "E", "EVENT_ID", client.ok("ESCAN", "a", 0, 0)["events"][0]["event_id"])
        assert outcome(squatter.cmd(*words)) == commit(squatter, ("COMMAND", "a", "remind")) == "EXISTS"


@pytest.mark.parametrize("erasure", [("XDEL", "0-1"), ("DEL",), ("XDELEX", "IDS", 1, "0-1"), ("EERASE", "THROUGH", 0)])
def test_intact_fails_only_for_its_own_stream(client, name, other, erasure):
    """A stream's token covers erasures in that stream. The token of EQUERY covers the whole partition key."""
    queue, tag = f"queue{{{name}}}", f"{{{name}}}"
    commit(client, event(name), event(name), event(queue))
    intact, token = ("INTACT", name, state(client, name)["token"]), client.ok("EQUERY", tag, "STATE")["token"]
    unless = "UNLESS", 3, tag, "TAGS", "none", "TOKEN", token
    assert commit(client, unless) == []
    client.ok("DEL", queue)
    assert commit(client, intact, event(other)) == [0] and commit(client, unless) == "WRONGVER guard 0 erased"
    client.ok(erasure[0], name, *erasure[1:])
    commit(client, event(name))
    assert commit(client, intact, event(other)) == commit(client, intact) == "WRONGVER guard 0 erased"
    assert commit(client, ("INTACT", name, state(client, name)["token"]), event(other)) == [1]


@pytest.mark.slow
def test_intact_knows_of_erasures_before_a_start(start):
    node = start(CONFIG | {"segment.size_bytes": 131072, "segment.compression": False})
    with node.client() as client:
        commit(client, event("a"), event("a"))
        before = state(client, "a")["token"]
        client.ok("XDEL", "a", "0-1")
        after = state(client, "a")["token"]
        client.pipeline([request(event("filler{a}", payload="x" * 4000)) for _ in range(100)])
    node.stop()
    node.start()
    with node.client() as client:
        assert [commit(client, ("INTACT", "a", token)) for token in (before, after)] == ["WRONGVER guard 0 erased", []]


def test_the_state_tells_a_trim_from_a_deletion(client, name):
    """`ends` gives the stream's first and last version, and how it has lost its first events, if it has."""
    def ends():
        found = {(page["first"], page["last"], page["start"].decode())
                 for start in ("-", 1, 3, 99) for count in (0, 1, 100)
                 for page in [state(client, name, start, "COUNT", count, "CONSISTENCY", "node")]}
        assert len(found) == 1, found
        return found.pop()

    assert ends() == (0, None, "whole")
    commit(client, *[event(name)] * 3)
    assert ends() == (0, 2, "whole") and state(client, name, 1)["events"] == [[1], [2]]
    assert client.ok("ESCAN", name, 2, 1, "STATE")["events"] == []
    client.ok("XTRIM", name, "MINID", 2)
    assert ends() == (2, 2, "trimmed")
    client.ok("DEL", name)
    assert ends() == (3, None, "deleted")
    commit(client, event(name))
    assert ends() == (3, 3, "deleted")


def test_a_late_erasure_leaves_newer_events(client, name):
    """A repeated EERASE gets its first reply, and logs nothing, so EPOSITION (the end of the store) stays."""
    commit(client, *[event(name)] * 4)
    single, whole = ("EERASE", name, "VERSIONS", 2, 1, 2), ("EERASE", name, "THROUGH", 3)
    replies = [client.ok(*single), client.ok("EERASE", name, "VERSIONS", 1)]
    commit(client, event(name))
    replies.append(client.ok(*whole))
    assert [(reply["erased"], reply["receipt"] is None) for reply in replies] == [(2, False), (0, True), (4, False)]
    end = client.ok("EPOSITION")
    assert [client.ok(*single), client.ok(*whole)] == replies[::2]
    for wrong, text in [(("THROUGH", 5), "none has version 5"), (("VERSIONS", 4, 2**64 - 1), "none has version"),
                        (("THROUGH", 4, 4), "end of input"), (("VERSIONS",), "a version"), (("4",), "THROUGH")]:
        assert text in client.cmd("EERASE", name, *wrong).text
    assert client.ok("EPOSITION") == end and state(client, name)["events"] == [[4]]


@pytest.mark.parametrize("kind", ["{}", "$tag-{}"])
def test_a_ticket_holds_only_for_its_delivery(client, name, other, kind):
    key = kind.format(name)
    position = client.ok(*request(event(name, "TAGS", name)))["position"]
    client.ok("XGROUP", "CREATE", key, "g", 0)
    [[stale, *rest]] = deliver(client, key)
    assert rest == [1, [name.encode(), 0, position]]
    assert client.ok("XNACK", key, "g", "SILENT", "IDS", 1, stale) == 1
    for is_delivered in False, True:  # the second delivery has the same consumer and the same count
        assert commit(client, ("ACK", key, "g", stale)) == "WRONGVER guard 0 ticket"
        assert commit(client, ("ACK", key, "g", stale), event(other)) == "WRONGVER guard 0 ticket"
        assert client.pipeline([("XACK", key, "g", stale), ("XNACK", key, "g", "FATAL", "IDS", 1, stale),
                                ("XCLAIM", key, "g", "c", 0, stale, "JUSTID")]) == [0, 0, []]
        if not is_delivered:
            [[ticket, *again]] = deliver(client, key)
    ack = "ACK", key, "g", ticket
    assert again == rest and client.ok("XCLAIM", key, "g", "c", 0, ticket, "JUSTID") == [ticket.split(b"@")[0]]
    assert commit(client, ack, ("EXPECT", name, "empty")) == "WRONGVER guard 1 version 0"
    assert [commit(client, ack, event(other), id="once") for _ in range(2)] == [[0], [0]]
    assert (commit(client, ack), commit(client, ack, event(other))) == ([], "WRONGVER guard 0 ticket")
    assert client.ok("XPENDING", key, "g")[0] == 0


def test_a_repeat_acknowledges_nothing(client, name):
    commit(client, ("COMMAND", name, "done"), event(name))
    client.ok("XGROUP", "CREATE", name, "g", 0)
    ack = "ACK", name, "g", deliver(client, name)[0][0]
    assert [commit(client, ("COMMAND", name, "done"), ack, *events) for events in ([], [event(name)])] == ["repeat"] * 2
    assert (client.ok("XPENDING", name, "g")[0], commit(client, ack), client.ok("XPENDING", name, "g")[0]) == (1, [], 0)


def test_a_reason_is_shown_and_never_written(node, client, name):
    """A reason is cut to 255 bytes, and kept only in memory. MAXDELIVERIES 1 makes the first failure park an event: it
    then belongs to the consumer `$parked`."""
    commit(client, event(name), event(name))
    client.ok("XGROUP", "CREATE", name, "g", 0, "MAXDELIVERIES", 1)
    reasons = "<mark 7>\x1b[2J", "ä" * 200
    for [ticket, *_], reason in zip(deliver(client, name, count=2), reasons, strict=True):
        assert client.ok("XNACK", name, "g", "FAIL", "IDS", 1, ticket, "REASON", reason) == 1
    listed = client.ok("XPENDING", name, "g", "REASONS", "-", "+", 9, "$parked")
    assert [row[4].decode() for row in listed] == [reasons[0], "ä" * 127]
    shown = sierradb(node, "groups", "show", name, "g").stdout
    assert "<mark 7>" in shown and "\x1b" not in shown and 7 not in marks.on_disk(node.dir)
    line = sierradb(node, "groups", "show", name, "g", "--json").stdout
    assert "\x1b" not in line and json.dumps(reasons[0]) in json.dumps(json.loads(line))
    client.ok("XGROUP", "SETID", name, "g", 0)
    deliver(client, name)
    assert client.ok("XPENDING", name, "g", "REASONS", "-", "+", 9)[0][4] == b""


def test_schedules_are_listed_by_due_time(client, name):
    soon = int(time.time() * 1000) + 1_800_000
    commit(client, *(event(f"{name}-{n}", "DUE", soon + n) for n in (3, 0, 4, 1, 2)))
    for _ in range(2):
        assert [(due - soon, client.ok("EPSCAN", partition, sequence, sequence)["events"][0]["stream_id"].decode())
                for due, partition, sequence in client.ok("ESCHEDULES", "COUNT", 3)] == \
            [(n, f"{name}-{n}") for n in range(3)]


def test_it_leaves_watch_and_multi_alone(client, name):
    client.ok("WATCH", name)
    assert [commit(client, event(name)) for _ in range(2)] == [[0], [1]]
    assert client.pipeline([("MULTI",), ("XADD", name, "*", "a", 1), ("EXEC",)])[2] is None
    assert [reply.code for reply in client.pipeline([("MULTI",), request(event(name)), ("EXEC",)])[1:]] == \
        ["ERR", "EXECABORT"]
    assert client.pipeline([request(event(name)), ("XLEN", name)])[1] == 3


def test_pipelined_transactions_do_not_wait_for_each_other(client, name):
    streams = in_each_bucket(client, name + "a") + in_each_bucket(client, name + "b")
    replies = client.pipeline([request(*map(event, three)) for three in itertools.combinations(streams, 3)])
    assert [len(outcome(reply)) for reply in replies] == [3] * 56


def test_a_client_may_leave_at_any_point(node, client, name, other):
    # netd is the node's process for clients. If it keeps its pid, it hasn't crashed.
    netd = node.child("netd")
    for clauses in [event(name), event(other)], [("EXPECT", other, 99), event(name)], [("EXPECT", other, 99)]:
        with node.client() as leaving:
            for number in range(10):
                leaving.send(*request(("COMMAND", name, number), *clauses))
                leaving.send("ESCAN", name, 5, "+", "STATE")
    assert len(commit(client, event(name), event(other))) == 2 and node.child("netd") == netd


def test_a_bad_request_names_its_argument(client, name):
    good = event(name)
    for clauses, text in [
        ([], "nothing to store or check"),
        ([good, ("EVENT", name, "E")], "EVENT 1: unexpected end of input: expected payload"),
        ([good, ("PAYLOAD", "x")], "'PAYLOAD': expected EXPECT"),
        ([good, event("$all")], "EVENT 1: names that begin with $"),
        ([good, event(name, payload="x" * 5000)], "EVENT 1: metadata and payload of 5000 bytes"),
        ([event(name, "TAGS", "a,,b")], "EVENT 0: "),
        ([event(name, "DUE", 5)], "EVENT 0: due must be a Unix time"),
        ([event(name, "DELAY", 5, "DUE", 5)], "expected one of them"),
        ([event(name, "DELAY")], "need milliseconds"),
        ([event(name, "TIMESTAMP", 1700000000)], "got seconds"),
        ([good, ("EXPECT", name, "any")], "guard 0 (EXPECT): "),
        ([good, ("EXPECT", name, 2**64 - 1)], "expected a version"),
        ([good, ("INTACT", name, "0@ff")], "guard 0 (INTACT): unexpected string '0@ff': expected the token"),
        ([good, ("UNLESS", 3, "{a}")], "guard 0 (UNLESS): expected 3 arguments, but only 1 follow"),
        ([("UNLESS", 0), good], "a partition key"),
        ([good, ("ACK", name, "g", "0-1")], "guard 0 (ACK): unexpected string '0-1': expected a ticket"),
        ([good, ("ACK", "$all", "g", "32-1@1")], "of another store"),
        ([good, ("ACK", name)], "a key, a group and a ticket"),
        ([("ACK", name, "g", "0-1@1")] * 2, "at most one ACK"),
        ([("COMMAND", "elsewhere", "c"), good], "no EVENT can record the COMMAND"),
        ([("COMMAND", name, ""), good], "the id of COMMAND must have 1 to 255 bytes"),
        # A request may have 20,000 guards.
        ([good, *[("EXPECT", name, "empty")] * 20001], "too many guards"),
    ]:
        assert text in client.cmd(*request(*clauses)).text
    assert "expected REQUEST" in client.cmd("ECOMMIT", *good).text and client.ok("XLEN", name) == 0


def test_each_clause_needs_its_permission(node, client):
    """COMMAND, EVENT and ACK need write access, EXPECT and INTACT any access, and UNLESS read access to all that it can
    match. EERASE THROUGH also needs the permission for DEL, which `app` lacks."""
    secret, own = state(client, "secret")["token"], event("own-1")
    with node.client() as user:
        user.ok("AUTH", "app", "password")
        for clause in [("COMMAND", "seen-1{own-1}", "c"), event("seen-1"), ("EXPECT", "secret", "empty"),
                       ("INTACT", "secret", secret), ("UNLESS", 1, "{own-1}"), ("ACK", "seen-1", "g", "0-1@1")]:
            assert commit(user, clause, own) == "NOPERM"
        assert commit(user, ("COMMAND", "own-1", "c"), ("EXPECT", "seen-1", "empty"),
                      ("UNLESS", 3, "{own-1}", "MATCH", "own-*"), own) == [0]
        for words in [("EAPPEND", "own-1", "E", "EXPECTED_VERSION", 0, "COMMAND_HASH", "1"), ("ESCHEDULES",),
                      ("EERASE", "own-1", "THROUGH", 0), ("EERASE", "seen-1", "VERSIONS", 0)]:
            assert user.cmd(*words).code == "NOPERM"


def test_a_category_gives_back_no_denied_command(node, name):
    """Unless a rule names ECOMMIT itself, each clause also needs the permission for the command that it replaces."""
    with node.client() as user:
        user.ok("AUTH", "denied", "password")
        for clause in event(name), ("ACK", name, "g", "0-1@1"), ("UNLESS", 1, f"{{{name}}}"):
            assert commit(user, clause) == "NOPERM"
        user.ok("AUTH", "named", "password")
        assert commit(user, ("UNLESS", 1, f"{{{name}}}"), event(name)) == [0]


def test_a_search_reads_json_escapes(node, client, name):
    commit(client, event(name, payload=json.dumps(f'{name} Müller 😀 "x"') + "\\ud83d\\"))
    for text, count in [(f'{name} müller 😀 "X"', 1), (f"{name} M\\u00fc", 1), (f"{name} Möller", 0)]:
        assert len(sierradb(node, "find", "--json", text).stdout.splitlines()) == count
