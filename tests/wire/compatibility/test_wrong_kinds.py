"""Tests that a command which gets the wrong kind of number or key does what was meant, or explains the mistake.

Three kinds of numbers are easily confused. Versions and sequences count from 0. Times are Unix times in various units.
A position in the global order is milliseconds * PER_MS plus a counter, and its id is `MS-COUNTER`. The server tells
them apart by their size. Keys that begin with `$` are virtual streams, such as `$all` or `$ce-CATEGORY`. `$et-TYPE`,
`$tag-TAG` and `$partition-N` are such keys too, and `$deletions-N` is the log of deletions in partition N of 32. ESCAN
reads a key, and ESUB subscribes to it. EPSCAN and EPSUB do so for partitions, and EQUERY reads a partition key, which
is written in braces."""

import pytest
from support.ordered import PER_MS, append, id_of, of_event, read_all, start_old
from support.resp import Error, as_dict

KEY = "0f5e9f2c-1111-4222-8333-444455556666"
MS = 1_797_501_025_919
SECONDS, MICROSECONDS, POSITION = MS // 1000, MS * 1000, MS * PER_MS + 123
TAKE_POSITIONS = ["ESCAN $all {} +", "ESCAN $et-Paid - {}", "ESUB $ce-order FROM {}", "EQUERY {{shop}} AFTER {}",
                  "EQUERY {{shop}} BEFORE {}"]
TAKE_IDS = ["XRANGE $all {} +", "XREVRANGE $tag-a {} -", "XREAD STREAMS $all {}-0", "ESCAN $all {}-0 +"]
READ_BY_NUMBER = ["ESCAN s {} +", "EPSCAN 0 {} +", "XRANGE s {} +", "XRANGE $partition-3 {}-0 +",
                  "XREAD BLOCK 0 STREAMS s t 0 {}"]


def error(client, line):
    reply = client.cmd(*line.split())
    assert isinstance(reply, Error), (line, reply)
    return reply.text


@pytest.mark.parametrize("command", TAKE_POSITIONS)
def test_a_time_is_no_position(client, command):
    for number, ms in (SECONDS, SECONDS * 1000), (MS, MS), (MICROSECONDS, MS):
        assert error(client, command.format(number)).endswith(f"write a time as the ID <ms>-0, here {ms}-0")
    client.ok(*command.format(f"{MS}-0").split())


def test_a_time_is_no_position_in_a_condition(client):
    client.ok("MULTI")
    assert "<ms>-0" in error(client, f"EUNLESS {{shop}} AFTER {MS} TAGS a")


@pytest.mark.parametrize("command", TAKE_IDS)
def test_an_id_has_milliseconds(client, command):
    assert "is a time in seconds" in error(client, command.format(SECONDS))
    assert "is a time in microseconds" in error(client, command.format(MICROSECONDS))


def test_the_id_that_the_error_names_reads_from_that_time(client, name):
    [stored] = append(client, [(name, "Timed")])
    for ms, wanted in (stored.position // PER_MS, [stored]), (stored.position // PER_MS + 1, []):
        page = as_dict(client.ok("ESCAN", "$et-Timed", f"{ms}-0", "+"))
        assert [of_event(as_dict(event)) for event in page["events"]] == wanted


def test_positions_of_old_events_stay_valid(start):
    """Events of version 0.2.0 get small positions, 2**40 + sequence * 2**16 + partition, which can look like times in
    milliseconds."""
    node = start_old(start)
    with node.client() as client:
        old = read_all(client)
        middle = old[len(old) // 2]
        for position in middle.position, id_of(middle.position):
            assert of_event(as_dict(as_dict(client.ok("ESCAN", "$all", position, "+"))["events"][0])) == middle
        # `far` is the position of an old event in a partition with ten million events. Checkpoints lie around it.
        far = (1 << 40) + (10_649_000 << 16)
        for position in far - 1, far, far + 3, far + 4:
            assert as_dict(client.ok("ESCAN", "$all", position, "+"))["events"] == []
        client.ok("ESUB", "$all", "FROM", middle.position)
        assert of_event(client.messages(1)[0][2]) == middle
    assert node.log_text().count("a position looks like a time in milliseconds") == 1


@pytest.mark.parametrize("command", [*READ_BY_NUMBER, "ESCAN s - {}", "ESUB s FROM {}", "EPSUB * FROM MAP 1={}",
                                     "XGROUP CREATE s g {} MKSTREAM", "XACK s g {}-1", "XDEL s {}-1"])
def test_microseconds_and_positions_are_no_versions(client, command):
    assert f"{MICROSECONDS} is a time" in error(client, command.format(MICROSECONDS))
    assert f"{POSITION} is a position" in error(client, command.format(POSITION))


@pytest.mark.parametrize("command", READ_BY_NUMBER)
def test_a_read_does_not_start_at_seconds(client, command):
    assert "is a time in seconds" in error(client, command.format(SECONDS))


def test_limits_are_no_times(client, name):
    """Programs pass such numbers to mean "no limit", so they must be taken as versions."""
    client.ok("XADD", name, "*", "a", "b")
    for limit in 2**31 - 1, 2**31, 2 * 10**9, 10**15, 2**51, 10**18, 2 * 10**18, 2**61 - 1:
        assert len(client.ok("XRANGE", name, 0, limit)) == 1
        assert client.ok("XRANGE", name, limit, "+") == []


@pytest.mark.parametrize("command", ["ESCAN {} - +", "ESCAN {} + - COUNT 1", "ESCAN {} 0 + BLOCK 0", "ESVER {}"])
def test_a_misspelt_key_is_no_empty_stream(client, command):
    for key in "$All", "$ce-", "$deletions", "$deletions-32":
        assert "no such virtual stream: expected $all" in error(client, command.format(key))


def test_keys_that_have_no_version(client):
    assert "ESCAN key + - COUNT 1" in error(client, "ESVER $all")
    assert error(client, "ESVER $partition-3").endswith("EPSEQ 3")
    assert error(client, "ESUB $deletions-3").endswith("EPSUB 3 MATCH $deletions")


def test_the_deletion_log_is_read_by_its_key(node, client, name):
    key = f"$deletions-{client.ok('EAPPEND', name, 'Made')['partition_id']}"
    assert client.ok("ESVER", key) is None and as_dict(client.ok("ESCAN", key, "-", "+"))["events"] == []
    # This node allows clients no deletion, but the operator's command line may delete anywhere.
    node.cli("-d", node.dir, "run", "DEL", name)
    assert client.ok("ESVER", key) == 0
    assert as_dict(client.ok("ESCAN", key, "-", "+", "FIELDS", 1, "event_name"))["events"] == [[b"Deleted"]]


@pytest.mark.parametrize("command", ["EPSCAN 0 - +", "ESCAN $all - +", "EPSUB *", "EFIND 0", "EQUERY {shop}"])
def test_a_key_is_no_pattern(client, command):
    for key, advice in [("$all", "write *"), ("$ce-order", "order[-:]*"), ("$et-Paid", "EVENT"), ("$tag-a", "TAGS"),
                        ("$partition-3", "EPSCAN"), ("$deletions-3", "$deletions"), (f"{{{KEY}}}a", "leave out")]:
        assert advice in error(client, f"{command} MATCH {key}").partition("but got a key")[2]
    client.ok(*f"{command} MATCH $deletions MATCH {{shop}}* MATCH \\{{{KEY}}}a".split())


def test_the_log_warns_once_where_the_reply_stays(start):
    """These commands are valid but probably mistaken, so they keep their reply, and the log warns once for each."""
    node = start({"deletion.streams": "*"})
    with node.client() as client:
        client.ok("XADD", "order-1", "*", "a", "b")
        client.ok("XGROUP", "CREATE", "order-1", "g", 0)
        assert "doubtful" not in node.log_text()
        for _ in range(2):
            assert client.ok("XDEL", "order-1", 0) == client.ok("EXISTS", "$ce-order") == 0
            client.ok("XGROUP", "SETID", "order-1", "g", SECONDS)
            assert client.ok("XRANGE", "$ce-ord*", "-", "+") == []
            client.ok("ESUB", "$deletions")
    warnings = [line for line in node.log_text().splitlines() if "event=command.doubtful_argument" in line]
    assert [line.split("command=")[1].split()[0] for line in warnings] == ["XDEL", "EXISTS", "XGROUP", "XRANGE", "ESUB"]


@pytest.mark.parametrize("name", ["ZCOUNT", "hincrby", "LLEN", "SISMEMBER", "PFADD", "GEOADD", "SETBIT", "JSON.SET"])
def test_other_data_types_are_told_that_there_are_only_streams(client, name):
    assert error(client, f"{name} a b") == (f"ERR unknown command '{name}', with args beginning with: 'a' 'b' (only "
                                            "streams are kept here: XADD appends an event, XRANGE and XREAD read them)")
    assert error(client, f"{name.replace('.', '')}X a").endswith("'a' ")


@pytest.mark.parametrize("command", ["ESUB order-1 FROM MAP order1=0", "EPSUB * FROM MAP 32=0"])
@pytest.mark.slow
def test_a_map_is_checked_too(start, command):
    node = start()
    with node.client() as client:
        assert "<ms>-0" in error(client, f"ESUB $all FROM MAP $all={MS}")
        client.ok("ESUB", "order-1", "order-2", "FROM", "MAP", "order-1=0")
        assert "FROM MAP" not in node.log_text()
        client.ok(*command.split())
    assert "an entry of FROM MAP names no stream" in node.log_text()
