"""Tests that an idempotency key stands for one append, whatever else a second request with that key says.

The key is the `id` of an ECOMMIT. A repeat with the same events gets the first reply, even if its guards differ or
would fail. A request with other events gets EXISTS and stores nothing, if it writes to a stream that got one of the
first four events of the stored request. The event that records a COMMAND doesn't count for that. `commit` returns the
new versions or the error's code. The "numbers" in the tests' names are the events' places in their request.

The node has 4 buckets, each with its own log. Names with the same text in braces share a partition key. `request`
builds an ECOMMIT, and `event` one of its EVENT clauses."""

import itertools

import pytest
from shared.transactions import transaction
from support.commits import commit, deliver, event, in_each_bucket, outcome, request, state
from support.ids import default_key, partition_of, stream_in_partition


@pytest.fixture
def streams(client, name):
    """One unused stream in each of the four buckets, in the buckets' order."""
    return in_each_bucket(client, name)


@pytest.fixture(params=["one key", "several keys"])
def targets(request, client, name):
    """Twelve streams with an event each."""
    pattern = "{n}{{{name}}}" if request.param == "one key" else "{n}.{name}"
    made = [pattern.format(n=n, name=name) for n in range(12)]
    commit(client, *map(event, made))
    return made


def lengths(client, streams):
    return client.pipeline([("XLEN", stream) for stream in streams])


def guards_on(client, stream):
    """Returns passing and failing guards of each kind for the stream, which gets one event and a consumer group. The
    guards are EXPECT (a version), INTACT (nothing erased since the read that gave the token), UNLESS (no event matches)
    and ACK (the ticket's delivery is still pending)."""
    commit(client, event(stream, "TAGS", "taken"))
    client.ok("XGROUP", "CREATE", stream, "g", 0)
    ticket = deliver(client, stream)[0][0]
    token, tag = state(client, stream)["token"], f"{{{stream}}}"
    return [("EXPECT", stream, 0), ("EXPECT", stream, "empty"),
            ("INTACT", stream, token), ("INTACT", stream, b"999999@" + token.partition(b"@")[2]),
            ("UNLESS", 3, tag, "TAGS", "free"), ("UNLESS", 3, tag, "TAGS", "taken"),
            ("ACK", stream, "g", ticket), ("ACK", stream, "g", "0-1@1"), ("ACK", stream, "none", ticket)]


@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize("where", ["earlier bucket", "same partition", "later bucket"])
def test_a_repeat_with_a_further_guard_gets_the_first_reply(client, name, streams, count, where):
    written = streams[1]
    guarded = {"earlier bucket": streams[0], "later bucket": streams[2],
               "same partition": stream_in_partition(f"near.{name}", partition_of(default_key(written)))}[where]
    events = [event(written)] * count
    first = client.ok(*request(*events, id=name))
    for guard in guards_on(client, guarded):
        assert client.cmd(*request(guard, *events, id=name)) == first, guard
        assert commit(client, guard, *[event(written, payload="other")] * count, id=name) == "EXISTS", guard
    assert (client.ok("XLEN", written), client.ok("XPENDING", guarded, "g")[0]) == (count, 1)


@pytest.mark.parametrize("keys", [1, 2])
def test_a_repeat_with_other_or_fewer_guards_gets_the_first_reply(client, name, streams, keys):
    events = [event(stream) for stream in streams[1 : 1 + keys]]
    first = client.ok(*request(("EXPECT", streams[0], "empty"), *events, id=name))
    for guards in [], [("EXPECT", streams[3], 7)], [("EXPECT", streams[0], 7), ("EXPECT", streams[1], "empty")]:
        assert client.cmd(*request(*guards, *events, id=name)) == first


def test_a_repeated_command_with_a_further_guard_is_committed(client, name, streams):
    command = "COMMAND", streams[1], "pay"
    first = client.ok(*request(command, event(streams[1]), id=name))
    for guarded, version in itertools.product(streams[::2], ["empty", 7]):
        assert client.cmd(*request(command, ("EXPECT", guarded, version), event(streams[1]), id=name)) == first


@pytest.mark.parametrize("guarded", [0, 2])
def test_exec_repeats_a_plain_append_whatever_it_watches(node, client, streams, guarded):
    add = "XADD", streams[1], "IDMP", "shop", "k", "*", "event_name", "E"
    assert client.ok(*add) == b"0-1"
    for changes in False, True:
        client.ok("WATCH", streams[guarded])
        if changes:
            with node.client() as other:
                commit(other, event(streams[guarded]))
        assert transaction(client, add) == [b"0-1"]
    assert transaction(client, ("EUNLESS", f"{{{streams[guarded]}}}"), add) == [b"OK", b"0-1"]
    assert client.ok("XLEN", streams[1]) == 1


def test_a_repeat_with_an_event_on_a_further_key_is_refused(client, name, streams):
    commit(client, event(streams[1]), id=name)
    for further in streams[::2]:
        assert commit(client, event(streams[1]), event(further), id=name) == "EXISTS"
    assert lengths(client, streams) == [0, 1, 0, 0]


@pytest.mark.parametrize(("first", "second"), [
    ([0, 1], [1, 0]), ([0, 1, 2], [1, 2, 0]), (range(12), range(11, -1, -1)), ([0, 0, 1], [1, 0, 0]),
    ([0], [1, 0]), ([0], [*range(1, 12), 0]), ([0, 1], [1]), ([0, 1, 2], [2, 3]), (range(4), [3]), ([0, 0, 1], [1])],
    ids=lambda numbers: ".".join(map(str, numbers)))
def test_a_key_stores_nothing_more_under_other_numbers(client, name, targets, first, second):
    words = request(*(event(targets[n]) for n in first), id=name)
    stored, before = client.ok(*words), lengths(client, targets)
    for guards in [], [("EXPECT", f"elsewhere.{name}", "empty")]:
        assert commit(client, *guards, *(event(targets[n]) for n in second), id=name) == "EXISTS"
    assert lengths(client, targets) == before and client.ok(*words) == stored


def test_of_concurrent_requests_in_different_orders_one_is_stored(node, client, name, targets):
    orders = list(itertools.permutations(targets[:3]))
    clients = [node.client() for _ in orders]
    for each, order in zip(clients, orders, strict=True):
        each.send(*request(*map(event, order), id=name))
    assert sorted(str(outcome(each.reply())) for each in clients) == ["EXISTS"] * 5 + ["[1, 1, 1]"]
    for each in clients:
        each.close()
    assert lengths(client, targets[:3]) == [2, 2, 2]


def test_a_key_is_scoped_to_its_streams(client, name, targets):
    assert commit(client, event(targets[0]), event(targets[1]), id=name) == [1, 1]
    assert commit(client, event(targets[2]), event(targets[3]), id=name) == [1, 1]


def test_the_keys_of_earlier_commands_are_found_under_other_numbers(client, name, targets):
    """Event N of the request `x` has the id of `XADD ... IDMP x N`. With COMPAT, the commit also finds events that were
    stored with IDEMPOTENCY_KEY `x-N`."""
    a, b = targets[:2]
    transaction(client, *(("XADD", stream, "IDMP", "x", n, "*", "event_name", "E", "payload", "p")
                          for n, stream in enumerate([a, b])))
    transaction(client, *(("EAPPEND", stream, "E", "PAYLOAD", "p", "IDEMPOTENCY_KEY", f"e-{n}")
                          for n, stream in enumerate([a, b])))
    for head, key, versions in ([], "x", [1, 1]), (["COMPAT"], "e", [2, 2]):
        assert commit(client, head, event(a), event(b), id=key) == versions
        assert [commit(client, head, *map(event, order), id=key) for order in ([b, a], [b])] == ["EXISTS"] * 2
    assert lengths(client, [a, b]) == [3, 3]


def test_only_the_event_that_records_a_command_is_exempt(client, name, targets):
    a, b, c = targets[:3]
    assert [commit(client, ("COMMAND", a, n), event(a), id=name) for n in range(2)] == [[1], [2]]
    assert commit(client, ("COMMAND", a, "two"), event(a), event(b), id=name) == [3, 1]
    assert commit(client, ("COMMAND", c, "three"), event(c), event(a), event(b), id=name) == "EXISTS"


@pytest.mark.slow
def test_a_key_is_found_in_sealed_segments_after_an_erasure_and_a_restart(start):
    node = start({"segment.size_bytes": 131072, "segment.compression": False, "deletion.streams": "*"})
    with node.client() as client:
        commit(client, event("a"), event("b"), id="k")
        client.ok("DEL", "a", "b")
        client.pipeline([request(event(f"filler{{{key}}}", payload="x" * 4000)) for key in "ab" * 200])
    node.stop()
    with node.start().client() as client:
        assert [commit(client, *map(event, order), id="k") for order in ("ba", "b", "ab")] == ["EXISTS"] * 2 + [[0, 0]]
