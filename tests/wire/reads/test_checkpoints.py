"""Tests the options of ESCAN for projections, and that their checkpoints notice a restore (docs/reference/commits.md).

AFTER resumes at a checkpoint, `POSITION@HISTORY`. DELETIONS adds the records of deletions, WHOLE never splits a
transaction between pages, and READER shows the reader's lag under a name. Each restore begins a new history, and the
store's "lineage" records up to which position it shares the earlier ones. A checkpoint beyond that `shared` position is
refused with that position, and one of an unrelated store with 0.

A position is an event's place in the global order over all buckets (the store's 4 logs), and EPOSITION returns the last
one. `$all` reads that order, `$ce-X` the streams `X-...`, `$et-X` a type and `$tag-X` a tag. `in_each_bucket` names a
stream in each bucket, and `commit` stores its events in one transaction."""

import collections
import json
import threading
from pathlib import Path

import pytest
from support.clocks import Clocks
from support.command_line import sierradb
from support.commits import commit, event, in_each_bucket, request
from support.loopback import Ports, loopback_cluster
from support.node import wait_for
from support.resp import Error

USERS = """user default on nopass ~* +@all
user narrow on >password %R~$ce-* %R~$et-* +@all
user told on >password %R~$et-* %R~$deletions-* +@all
"""


@pytest.fixture(scope="module")
def node(start, tmp_path_factory):
    users = tmp_path_factory.mktemp("users") / "users"
    users.touch(0o600)
    users.write_text(USERS)
    with start({"deletion.streams": "*", "network.users_file": users}) as made:
        yield made


def pages(client, key, *options, after=0):
    while True:
        page = client.ok("ESCAN", key, "-", "+", "AFTER", after, *options)
        after = page["checkpoint"]
        yield page
        if not page["has_more"]:
            return


def told(row):
    """Returns an event's stream, or the type and the streams of a deletion."""
    if row["stream_id"] != b"$deletions":
        return row["stream_id"].decode()
    assert row["payload"] == b""
    return row["event_name"].decode(), [one["stream"] for one in json.loads(row["metadata"])["streams"]]


@pytest.mark.parametrize("count", [1, 2, 100])
def test_deletions_come_among_the_events(client, name, count):
    """On a category, only the deletions of its streams come. On a tag, those of all streams do. An XCFGSET that trims
    nothing is left out."""
    gone, kept, alike = f'{{0f5e9f2c-94a1-4b0e-a1d7-3f1f0a6a7c11}}{name}:{{"stream":', f"{name}-1", f"{name}s-1"
    commit(client, event(gone), event(gone), event(alike))
    begin = client.ok("EPOSITION")
    for words in [("XTRIM", gone, "MAXLEN", 1), request(event(kept, "TAGS", name)), ("DEL", alike),
                  ("XCFGSET", kept, "MAXLEN", 9), ("DEL", gone), request(event(kept, "TAGS", name))]:
        client.ok(*words)
    everything = [("Trimmed", [gone]), kept, ("Deleted", [alike]), ("Deleted", [gone]), kept]
    for source, wanted in [([f"$ce-{name}"], everything[:2] + everything[3:]), ([f"$tag-{name}"], everything),
                           (["$all", "MATCH", "*"], everything)]:
        found = pages(client, *source, "DELETIONS", "COUNT", count, after=begin)
        assert [told(row) for page in found for row in page["events"]] == wanted


def test_a_deletion_that_ends_a_retention_setting_comes_as_it_is_stored(client, name):
    stream = f"{name}-1"
    commit(client, event(stream))
    client.ok("XCFGSET", stream, "MAXLEN", 9)
    begin = client.ok("EPOSITION")
    client.ok("DEL", stream)
    [stored] = [row for page in pages(client, "$all", after=begin) for row in page["events"]]
    [merged] = [row for page in pages(client, f"$ce-{name}", "DELETIONS", after=begin) for row in page["events"]]
    assert json.loads(stored["metadata"])["max_len"] == 0
    assert merged["metadata"] == stored["metadata"]


def test_a_deletion_wakes_a_blocked_read(node, client, name):
    commit(client, event(f"{name}-1"), event(f"x{name}"))
    with node.client() as reader:
        reader.send("ESCAN", f"$ce-{name}", "-", "+", "AFTER", client.ok("EPOSITION"), "DELETIONS", "BLOCK", 0)
        wait_for("it blocks", lambda: b"blocked_clients:1" in client.ok("INFO", "clients"))
        client.ok("DEL", f"x{name}")
        client.ok("XDEL", f"{name}-1", "0-1")
        assert [told(row) for row in reader.reply()["events"]] == [("Erased", [f"{name}-1"])]


def test_deletions_of_all_streams_need_a_permission(node):
    for user, key, may in ("narrow", "$ce-a", True), ("narrow", "$et-A", False), ("told", "$et-A", True):
        with node.client() as client:
            client.ok("AUTH", user, "password")
            assert isinstance(client.cmd("ESCAN", key, "-", "+", "DELETIONS"), Error) != may


def test_whole_pages_split_no_transaction(node, client, name):
    streams, after, seen = in_each_bucket(client, name), client.ok("EPOSITION"), []
    transfers = [request(event(streams[n % 4]), event(f"{name}-x{n}")) for n in range(60)]
    options = "WHOLE", "COUNT", 5, "FIELDS", 1, "transaction_id"
    with node.client() as writer:
        thread = threading.Thread(target=writer.pipeline, args=[transfers])
        thread.start()
        while len(seen) < 120:
            page = next(pages(client, f"$ce-{name}", *options, "BLOCK", 0, after=after))
            after, seen = page["checkpoint"], seen + page["events"]
        thread.join()
    replayed = [page["events"] for page in pages(client, f"$ce-{name}", *options)]
    assert sum(replayed, []) == seen
    assert {size for rows in replayed for size in collections.Counter(id for [id] in rows).values()} == {2}
    commit(client, event(streams[0]), event("hidden"))
    assert [len(page["events"]) for page in pages(client, f"$ce-{name}", *options, after=after)] == [1]


def test_a_named_reader_is_shown(node, client, name):
    def shown():
        return {reader["name"]: reader for reader in node.status()["readers"]}.get('a%20"b"', {})

    commit(client, event(f"{name}-1"))
    [page] = pages(client, f"$ce-{name}", "READER", 'a "b"')
    wait_for("it lags", lambda: shown().get("lag_ms", 0) > 0, every=0.2)
    list(pages(client, f"$ce-{name}", "READER", 'a "b"', after=page["checkpoint"]))
    wait_for("it has caught up", lambda: shown()["lag_ms"] == 0, every=0.2)
    assert shown()["checkpoint"] == str(int(page["next"]) - 1)
    assert 'sierradb_reader_lag_seconds{reader="a%20\\"b\\""} 0.000000' in sierradb(node, "metrics").stdout
    # A node shows 128 readers at most, so new names displace this one.
    client.pipeline([("ESCAN", f"$ce-{name}", "-", "+", "READER", number) for number in range(200)])
    wait_for("it has made room", lambda: not shown(), every=0.2)
    assert len(node.status()["readers"]) == 128


@pytest.mark.slow
def test_a_reader_that_has_died_lags(start, tmp_path):
    clocks = Clocks(tmp_path / "clocks")
    with start({}, build=clocks.build) as node:
        with node.client() as client:
            client.ok("ESCAN", "$all", "-", "+", "AFTER", 0, "READER", "dead")
        wait_for("it is shown", lambda: node.status()["readers"], every=0.2)
        clocks.advance(3600)
        wait_for("it is silent", lambda: node.status()["readers"][0]["idle_ms"] >= 3_600_000, every=0.2)
        assert node.status()["readers"][0]["lag_ms"] >= 3_600_000


@pytest.mark.slow
def test_each_node_shows_the_most_readers_with_the_longest_names(tmp_path_factory, next_port):
    with loopback_cluster(tmp_path_factory.mktemp("c"), Ports.take(next_port)) as cluster:
        cluster.start()
        with cluster.nodes[1].client() as client:
            for number in range(128):
                client.ok("ESCAN", "$all", "-", "+", "AFTER", 0, "READER", f"{number:=>64}")
        for node in cluster.nodes:
            wait_for("it has all", lambda node=node: len(node.status()["readers"]) == 128, every=0.2)
            assert sierradb(node, "metrics").stdout.count("sierradb_reader_idle_seconds{") == 128 and node.sees(3)


def test_mistakes_are_named(client):
    for words, text in [(("+", "-", "WHOLE"), "only read forwards"), ((1, "+", "AFTER", 0), "expected - as its start"),
                        (("-", "+", "AFTER", "x@1"), "the checkpoint of an earlier page"),
                        (("-", "+", "READER", "n" * 65), "1 to 64 bytes"),
                        (("-", "+", "AFTER", f"{2**60}@1"), "0 is the last position")]:
        assert text in client.cmd("ESCAN", "$all", *words).text


def advance(node):
    """Appends to each bucket, and returns the checkpoint after those events."""
    with node.client() as client:
        for stream in in_each_bucket(client, "s"):
            commit(client, event(stream, payload="payload"))
        return list(pages(client, "$all"))[-1]["checkpoint"]


def position(checkpoint):
    return int(checkpoint.split(b"@")[0])


def verdicts(node, *checkpoints):
    """Returns None for each checkpoint that is accepted, and otherwise the position in the error."""
    with node.client() as client:
        replies = [client.cmd("ESCAN", "$all", "-", "+", "AFTER", checkpoint) for checkpoint in checkpoints]
    return [int(reply.split()[1]) if isinstance(reply, Error) else None for reply in replies]


@pytest.fixture
def back_up(tmp_path_factory):
    def make(node, *options):
        folder = tmp_path_factory.mktemp("backups")
        sierradb(node, "backup", folder, *options)
        return next(folder.glob("2*"))

    return make


@pytest.fixture
def restore(start):
    def make(source, *options, config=None):
        node = start(config, wait=None)
        node.shared = int(json.loads(sierradb(node, "restore", source, "--json", *options).stdout)["shared_position"])
        node.start()
        return node

    return make


def test_checkpoints_through_two_restores(start, back_up, restore):
    node = start()
    early, cut = advance(node), advance(node)
    backup, lost = back_up(node), advance(node)
    second = restore(backup)
    assert second.shared == position(cut)
    with second.client() as client:
        # a checkpoint names the oldest history that has its position
        assert list(pages(client, "$all"))[-1]["checkpoint"] == cut
    later = advance(second)
    assert verdicts(second, early, cut, later, position(later)) == [None] * 4
    assert verdicts(second, lost, position(lost)) == [position(cut)] * 2 and verdicts(node, later) == [0]
    third = restore(back_up(second), "--until", str(position(early)))
    assert verdicts(third, early, cut, lost, later) == [None] + [position(early)] * 3


@pytest.mark.slow
def test_a_new_store_refuses_and_a_divided_one_goes_on(start, back_up, restore):
    node = start({"segment.size_bytes": 131072, "segment.compression": False})
    advance(node)
    with node.client() as client:
        client.pipeline([request(event(in_each_bucket(client, "s")[0], payload="x" * 50000)) for _ in range(8)])
    checkpoint = advance(node)
    node.stop()
    node.start()
    assert verdicts(node, checkpoint) == [None] and verdicts(start(), checkpoint) == [0]
    node.stop()
    divided = restore(back_up(node, "--offline"), "--buckets", "8", config={"bucket.count": 8})
    assert verdicts(divided, checkpoint) == [None]
    divided.stop()
    is_clean, output = divided.verify()
    assert is_clean, output


@pytest.mark.slow
def test_the_archive_has_the_lineage(start, restore, tmp_path):
    node = start({"archive.url": tmp_path, "archive.interval_ms": 50})
    checkpoint = advance(node)
    node.stop()
    assert verdicts(restore(tmp_path), checkpoint) == [None]


@pytest.mark.slow
@pytest.mark.parametrize("bucket", [0, 2])
def test_a_truncated_bucket_bounds_what_is_shared(start, back_up, restore, bucket):
    node = start({"segment.compression": False})
    early, _, late, _ = (advance(node) for _ in range(4))
    with node.client() as client:
        [[last]] = client.ok("ESCAN", in_each_bucket(client, "s")[bucket], 1, 1, "FIELDS", 1, "position")["events"]
    node.stop()
    [log] = Path(node.dir).glob(f"buckets/0000{bucket}/segments/0000000000/data.evts")
    with log.open("r+b") as file:
        # This corrupts the bucket's third event, so its second one, at position `last`, is the last that is restored.
        file.seek(len(b"payload".join(file.read(1 << 20).split(b"payload")[:3])))
        file.write(b"damaged")
    rescued = restore(back_up(node, "--offline"), "--truncate", str(bucket))
    assert verdicts(rescued, early, late, position(late)) == [None, int(last), None] and rescued.shared == int(last)


def first_commits(node):
    """Appends to all buckets but 0, whose log will store the lineage. Returns the position after that."""
    with node.client() as client:
        for stream in in_each_bucket(client, "s")[1:]:
            commit(client, event(stream))
        return client.ok("EPOSITION")


def checkpoint_of(node):
    with node.client() as client:
        return list(pages(client, "$all"))[-1]["checkpoint"]


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--until",), ("--buckets", "8")], ids=["whole", "until", "divided"])
def test_a_backup_from_before_the_first_checkpoint(start, back_up, restore, options):
    other, node = start(), start()
    first_commits(other)
    shared = first_commits(node)
    if options == ("--until",):
        options += (shared.decode() if isinstance(shared, bytes) else str(shared),)
        first_commits(node)
    backup = back_up(node)
    with node.client() as client:
        commit(client, event(in_each_bucket(client, "s")[0]))
        valid = client.ok("ESCAN", "$all", "-", shared, "AFTER", 0)["checkpoint"]
    restored = restore(backup, *options, config={"bucket.count": 8 if "--buckets" in options else 4})
    assert restored.shared == position(valid) == int(shared)
    checkpoints = valid, advance(node), checkpoint_of(other)
    assert verdicts(restored, *checkpoints) == [None, restored.shared, 0]
    again = restore(back_up(restored), config=restored.config)
    assert verdicts(again, *checkpoints) == [None, restored.shared, 0]


@pytest.mark.slow
def test_an_archive_from_before_the_first_checkpoint(start, restore, tmp_path):
    node = start({"archive.url": tmp_path, "archive.interval_ms": 50})
    first_commits(node)
    node.stop()
    node.config = {}
    assert verdicts(restore(tmp_path), checkpoint_of(node.start())) == [None]


@pytest.mark.slow
def test_clusters_of_one_name_are_told_apart_before_any_checkpoint(tmp_path_factory, next_port, back_up, restore):
    checkpoints = []
    for name in "other", "restored":
        with loopback_cluster(tmp_path_factory.mktemp(name), Ports.take(next_port),
                             config={"bucket.count": 4}) as cluster:
            cluster.start()
            first_commits(cluster.nodes[0])
            backup = back_up(cluster.nodes[1])
            checkpoints.append(checkpoint_of(cluster.nodes[2]))
    assert verdicts(restore(backup), *checkpoints) == [0, None]


@pytest.mark.slow
def test_a_checkpoint_between_the_last_event_and_the_point_in_time_stays_valid(start, back_up, restore):
    node = start()
    advance(node)
    with node.client() as client:
        commit(client, event("later"))
        between = int(client.ok("EPOSITION")) - 2
        checkpoint = client.ok("ESCAN", "$all", "-", between, "AFTER", 0)["checkpoint"]
    restored = restore(back_up(node), "--until", str(between))
    assert position(checkpoint) == between and verdicts(restored, checkpoint) == [None]
    advance(restored)
    assert verdicts(restored, checkpoint) == [None]
