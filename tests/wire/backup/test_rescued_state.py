"""Tests that groups, retention settings, schedules and erasures agree with the events that a rescue leaves, or that
`restore` lists them.

Bucket 0 of `store` has three periods, each in segments of its own: `before`, `lost` and `after`. The second changes
all that the first has set up. Each test harms a copy in the second period. A snapshot is a segment's file `groups`."""

import json
import re
import shlex
import shutil
from pathlib import Path

import pytest
from shared.rescues import CONFIG, add, copy_of, corrupt, find, listed, rescue, roll, stream
from support import ids
from support.groups import PARKED, Group
from support.growth import GrowingCluster
from support.node import wait_for
from support.resp import as_dict

DAY_S = 86400
JOBS, PERSON, LATER_PERSON = stream("jobs-"), stream("person"), stream("later")
KEYS = JOBS, "$partition-0", "$ce-jobs", "$tag-job", "$all"
ENDED, CHANGED, KEPT, ADDED, DELETED, ACKED, RENEWED = map(
    stream, ("ended", "changed", "kept", "added", "deleted", "acked", "renewed")
)
ELSEWHERE = stream("elsewhere", 2)
# A setting is its MAXLEN, MAXAGE and ACKED.
BEFORE = {
    ENDED: (0, DAY_S, 0),
    CHANGED: (5, 0, 0),
    KEPT: (7, DAY_S, 0),
    DELETED: (5, 0, 0),
    RENEWED: (5, 0, 0),
    ELSEWHERE: (5, 0, 0),
}
TRUE = BEFORE | {
    ENDED: None,
    CHANGED: (50, 0, 0),
    ADDED: (0, DAY_S, 0),
    DELETED: None,
    ACKED: (1, 0, 1),
    RENEWED: (9, 0, 0),
}
FOLLOWED, ERASED, WAITING, SCHEDULED, MOVED = map(stream, ("followed", "erased", "waiting", "scheduled", "moved"))
LOST = "in the lost period"
SUSPENDED = "these retention settings are removed"


def configure(name, setting):
    """Returns the command, as `restore` prints it."""
    if setting is None:
        return f"XCFGSET {name} PERSIST"
    length, age, acked = setting
    return f"XCFGSET {name}" + f" MAXLEN {length}" * bool(length) + f" MAXAGE {age}" * bool(age) + " ACKED" * acked


def produce(client, count, payload):
    for number in range(count):
        client.ok("EAPPEND", JOBS, "Job", "PAYLOAD", f"{payload} {number}", "TAGS", "job")


def schedule(client, name):
    add(client, name, "p", "delay", DAY_S * 1000)


def write_before(client):
    for name in TRUE:
        add(client, name)
    for name, setting in BEFORE.items():
        client.ok(*configure(name, setting).split())
    for name in FOLLOWED, ERASED, WAITING, MOVED:
        schedule(client, name)
    for name in PERSON, LATER_PERSON, SCHEDULED:
        add(client, name, "private")
    produce(client, 5, "early")
    for key in KEYS:
        Group(client, key).create().drain()
    Group(client, "$all", "destroyed").create()


def write_lost(client):
    for name in ENDED, CHANGED, ADDED:
        client.ok(*configure(name, TRUE[name]).split())
    client.ok("DEL", DELETED)
    Group(client, ACKED).create()
    Group(client, "$all", "created").create()
    client.ok("XGROUP", "DESTROY", "$all", "destroyed")
    add(client, FOLLOWED, LOST)
    client.ok("XDEL", ERASED, "0-1")
    schedule(client, SCHEDULED)
    schedule(client, MOVED)
    client.ok("XDEL", PERSON, "0-1")
    add(client, LATER_PERSON, "private")
    produce(client, 4, "acknowledged")
    for key in KEYS:
        Group(client, key).drain()
    produce(client, 4, "pending")
    for key, mode in zip(KEYS, ("FATAL", "FATAL", "DELAY", "HOLD", "DELAY"), strict=True):
        group = Group(client, key)
        first, *others = group.ids()
        if mode == "FATAL":
            group.nack(mode, first)
        if mode == "DELAY" or key == JOBS:
            group.delay(3600000, others[0] if key == JOBS else first)


def write_after(client):
    for name in RENEWED, ACKED:
        client.ok(*configure(name, TRUE[name]).split())
    add(client, stream("other"))


def build(start, config):
    node = start(config)
    with node.client() as client:
        write_before(client)
        roll(node, client)
        write_lost(client)
        roll(node, client)
        write_after(client)
        roll(node, client)
        add(client, stream("other"), "in the newest segment")
    wait_for("the snapshots", lambda: all(Path(path).with_name("groups").exists() for path in node.segments()[0][:-1]))
    if config["runs.content"] != "none":
        wait_for("a run has the lost period", lambda: node.total("runs") and not node.is_merging(), every=0.05)
    node.stop()
    return node


@pytest.fixture(scope="module")
def store(start):
    return build(start, CONFIG)


@pytest.fixture
def victim(store, start):
    return copy_of(store, start)


def lose(node, how):
    [(path, _)] = find(node, LOST)
    if how == "file":
        path.unlink()
    elif how == "byte":
        corrupt(node, LOST)
    elif how == "end":
        for later in node.segments()[0]:
            if Path(later) >= path:
                shutil.rmtree(Path(later).parent)
    else:
        shutil.rmtree(path.parent)
    if how == "snapshots":
        for snapshot in path.parents[1].glob("*/groups"):
            snapshot.unlink()


def settings(client):
    found = {}
    for name in TRUE:
        add(client, name)  # XINFO knows no empty stream.
        info = as_dict(client.ok("XINFO", "STREAM", name))
        found[name] = (info["max-len"], info["max-age"], info["acked"]) if "max-len" in info else None
    return found


def waiting(client):
    """Returns the streams whose last event is a schedule."""
    last = {name: client.ok("XREVRANGE", name, "+", "-", "COUNT", 1) for name in (FOLLOWED, ERASED, WAITING, MOVED)}
    return {name for name, found in last.items() if b"$scheduled" in found[0][1]}


def schedules(said, heading):
    return {re.match(r'stream "(.*)": due at ', line)[1] for line in listed(said, heading)}


def work(group):
    """Returns the payloads of all new events. It also settles the events that are pending from before the rescue."""
    payloads = []
    while True:
        if held := group.pending() + group.pending(PARKED):
            group.ack(*(each.id for each in held))
        found = group.read("new")
        if not found and not held:
            return payloads
        payloads += [fields.get("payload", b"") for _, fields in found]


def assert_new_jobs_are_delivered(client):
    produce(client, 10, "new")
    for key in KEYS:
        new = [payload for payload in work(Group(client, key)) if payload.startswith(b"new")]
        assert new == [b"new %d" % number for number in range(10)], key


def assert_erasure_holds_or_is_told(client, said):
    if b"private" in client.ok("XRANGE", PERSON, "-", "+")[0][1]:
        assert "may be readable again" in said and "Repeat the erasures" in said


@pytest.mark.parametrize(
    ("how", "buckets"),
    [
        ("directory", 2),
        pytest.param("directory", 4, marks=pytest.mark.slow),
        pytest.param("file", 2, marks=pytest.mark.slow),
    ],
)
def test_a_snapshot_corrects_groups_and_timers(victim, start, tmp_path, how, buckets):
    lose(victim, how)
    config = CONFIG | {"bucket.count": buckets}
    node, said = rescue(victim, start, tmp_path, "--accept-loss", 0, "--buckets", buckets, config=config)
    repeated = {configure(name, TRUE[name]) for name in (ENDED, CHANGED, ADDED, DELETED)}
    assert listed(said, "repeated from a snapshot") == repeated and SUSPENDED not in said
    assert schedules(said, "never fire") == {SCHEDULED, MOVED} and "may have fired" not in said
    # The index of a lost file tells the streams of its events, whose placeholders end the schedules.
    assert schedules(said, "have fired or were") == ({ERASED} if how == "file" else {FOLLOWED, ERASED, MOVED})
    assert listed(said, "were beyond the events") == (set() if how == "file" else {f"key {JOBS}, group g"})
    assert "only some buckets" not in said
    with node.start().client() as client:
        assert waiting(client) == {WAITING}
        assert_erasure_holds_or_is_told(client, said)
        assert_new_jobs_are_delivered(client)
        assert settings(client) == TRUE
        records = client.ok("ESCAN", "$deletions-0", "-", "+", "FIELDS", 2, "payload", "metadata")["events"]
    own = [json.loads(metadata) for payload, metadata in records if payload == b'{"rule":"restore"}']
    assert {each["streams"][0]["stream"] for each in own} == {ENDED, CHANGED, ADDED, DELETED}
    assert node.cli("deletions", "-d", node.dir).returncode == 0


@pytest.mark.slow
@pytest.mark.parametrize("content", ["events", "addresses"])
@pytest.mark.parametrize("how", ["directory", "file", "byte"])
def test_the_same_holds_with_runs(start, tmp_path, content, how):
    victim = build(start, CONFIG | {"runs.content": content})
    lose(victim, how)
    node, said = rescue(victim, start, tmp_path, "--accept-loss", 0)
    with node.start().client() as client:
        assert waiting(client) - {MOVED} == {WAITING}
        assert MOVED in waiting(client) | schedules(said, "never fire")
        assert_erasure_holds_or_is_told(client, said)
        assert_new_jobs_are_delivered(client)
        assert settings(client) == TRUE


@pytest.mark.slow
def test_one_corrupt_event_changes_no_timer(victim, start, tmp_path):
    lose(victim, "byte")
    node, said = rescue(victim, start, tmp_path, "--accept-loss", 0)
    assert "XCFGSET" not in said.partition("warning")[2] and "these " not in said
    with node.start().client() as client:
        assert waiting(client) == {WAITING, MOVED} and settings(client) == TRUE
        assert_new_jobs_are_delivered(client)


@pytest.mark.slow
def test_without_a_snapshot_doubtful_settings_are_suspended(victim, start, tmp_path):
    """RENEWED was set after the loss. So was ACKED, but the group that it waits for is lost."""
    lose(victim, "snapshots")
    node, said = rescue(victim, start, tmp_path, "--accept-loss", 0)
    doubtful = {name: setting for name, setting in BEFORE.items() if name != RENEWED} | {ACKED: TRUE[ACKED]}
    # No lost event of ELSEWHERE's partition was a deletion, since all are known to be padding.
    del doubtful[ELSEWHERE]
    commands = listed(said, SUSPENDED)
    assert commands == {configure(*each) for each in doubtful.items()}
    assert schedules(said, "may have fired") == {FOLLOWED, ERASED, WAITING, MOVED}
    assert listed(said, "only some buckets") == {"key $all, group created", "key $all, group destroyed"}
    with node.start().client() as client:
        assert {name for name, setting in settings(client).items() if setting} == {RENEWED, ELSEWHERE}
        for command in commands:
            client.ok(*shlex.split(command))
        assert doubtful.items() <= settings(client).items()
        assert_erasure_holds_or_is_told(client, said)
        assert_new_jobs_are_delivered(client)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("how", "options"),
    [
        ("end", ("--accept-loss", 0)),
        ("end", ("--truncate", 0, "--buckets", 4)),
        ("file", ("--truncate", 0)),
        ("directory", ("--truncate", 0, "--buckets", 4)),
    ],
)
def test_a_lost_end_suspends_all_settings(victim, start, tmp_path, how, options):
    lose(victim, how)
    config = CONFIG | {"bucket.count": 4 if "--buckets" in options else 2}
    node, said = rescue(victim, start, tmp_path, *options, config=config)
    assert listed(said, SUSPENDED) == {configure(*each) for each in BEFORE.items()}
    assert schedules(said, "may have fired") == {FOLLOWED, ERASED, WAITING, MOVED}
    assert listed(said, "only some buckets") == {"key $all, group created", "key $all, group destroyed"}
    assert "reuse their versions" in said
    assert "bucket 0 may lack deletions since 2" in said and "bucket 1" not in said
    with node.start().client() as client:
        assert not any(settings(client).values())
        assert_erasure_holds_or_is_told(client, said)
        assert_new_jobs_are_delivered(client)
        created = Group(client, "$all", "created")
        assert client.cmd(*created.reading("c")).code == "NOGROUP"
        assert sum(payload.startswith(b"early") for payload in work(created.create())) == 5


@pytest.mark.slow
def test_a_corrupt_newest_segment_may_hide_any_change(victim, start, tmp_path):
    with victim.start().client() as client:
        client.ok("XCFGSET", KEPT, "PERSIST")
        add(client, stream("other", 2))
    victim.stop()
    path, offset = find(victim, KEPT)[-1]
    corrupt(victim, KEPT, -1)
    assert str(path) == victim.segments()[0][-1] and offset > 0
    node, said = rescue(victim, start, tmp_path, "--accept-loss", 0)
    assert configure(KEPT, TRUE[KEPT]) in listed(said, SUSPENDED) and "may lack deletions" in said
    with node.start().client() as client:
        assert not any(settings(client).values())


@pytest.mark.slow
def test_a_bucket_that_starts_empty_lacks_the_shared_groups(victim, start, tmp_path):
    shutil.rmtree(Path(victim.dir, "buckets", "00001"))
    node, said = rescue(victim, start, tmp_path, "--truncate", 1)
    shared = {f"key {key}, group g" for key in KEYS[2:]} | {"key $all, group created"}
    assert listed(said, "only some buckets") == shared and SUSPENDED not in said
    with node.start().client() as client:
        for key in KEYS[2:]:
            Group(client, key).create()
        assert_new_jobs_are_delivered(client)
        assert settings(client) == TRUE


@pytest.mark.slow
def test_truncation_lists_the_erasures_that_it_undoes(victim, start, tmp_path):
    """The second event of LATER_PERSON is dropped, so its version must not be in the command."""
    with victim.start().client() as client:
        client.ok("XDEL", LATER_PERSON, "0-1", "1-1")
    victim.stop()
    lose(victim, "byte")
    node, said = rescue(victim, start, tmp_path, "--truncate", 0, "--json")
    commands = {line for line in listed(said, "are undone") if line.startswith("XDEL")}
    assert commands == {f"XDEL {name} 0-1" for name in (ERASED, PERSON, LATER_PERSON)}
    assert json.loads(said.splitlines()[0])["undone_erasures"] == 3
    with node.start().client() as client:
        assert add(client, LATER_PERSON, "new") == "1-1"
        assert [client.ok(*command.split()) for command in commands] == [1, 1, 1]
        assert b"new" in client.ok("XRANGE", LATER_PERSON, "1-1", "+")[0][1]


@pytest.mark.slow
@pytest.mark.parametrize("option", ["--accept-loss", "--truncate"])
@pytest.mark.parametrize("period", ["before", "lost", "after"])
def test_a_point_in_time(victim, start, tmp_path, option, period):
    """Only a backup of the running node is a cut. A loss after the point changes nothing before it."""
    with victim.start().client() as client:
        name = {"before": SCHEDULED, "lost": FOLLOWED, "after": stream("other")}[period]
        events = client.ok("ESCAN", name, "-", "+", "FIELDS", 1, "position")["events"]
        [position] = events[-1 if period == "lost" else 0]
    victim.stop()
    lose(victim, "directory")
    victim.start().cli("backup", str(tmp_path), "-d", victim.dir, "--rate", "0", check=False)
    node, said = rescue(victim, start, tmp_path, option, 0, "--until", int(position))
    with node.start().client() as client:
        found = settings(client)
        if period == "before":
            assert {name: setting for name, setting in found.items() if setting} == BEFORE
            return
        assert found[ENDED] is None and configure(ENDED, BEFORE[ENDED]) in listed(said, SUSPENDED)
        assert_new_jobs_are_delivered(client)


@pytest.mark.slow
def test_a_rescued_log_can_be_rescued_again(victim, start, tmp_path):
    lose(victim, "directory")
    first, _ = rescue(victim, start, tmp_path / "first", "--accept-loss", 0)
    with first.start().client() as client:
        roll(first, client)
        add(client, stream("other"), LOST)
        roll(first, client)
    first.stop()
    lose(first, "file")
    node, said = rescue(first, start, tmp_path / "second", "--accept-loss", 0)
    assert "these " not in said
    with node.start().client() as client:
        assert waiting(client) == {WAITING} and settings(client) == TRUE
        assert_new_jobs_are_delivered(client)


@pytest.mark.slow
@pytest.mark.parametrize("key", [JOBS, "$all"])
@pytest.mark.parametrize("is_move_lost", [False, True])
def test_a_group_that_was_moved_back_stays_so(start, tmp_path, key, is_move_lost):
    """The loss is in the newest segment, so no snapshot tells the group's state."""
    victim = start(CONFIG)
    with victim.client() as client:
        produce(client, 5, "early")
        group = Group(client, key).create()
        group.drain()
        roll(victim, client)
        add(client, stream("other"), LOST)
        if not is_move_lost:
            roll(victim, client)
        client.ok("XGROUP", "SETID", key, "g", 0)
        roll(victim, client)
        if is_move_lost:
            group.ids("ann", "COUNT", 1)
    victim.stop()
    lose(victim, "snapshots")
    node, _ = rescue(victim, start, tmp_path, "--accept-loss", 0)
    with node.start().client() as client:
        assert sum(payload.startswith(b"early") for payload in work(Group(client, key))) == 5


@pytest.mark.slow
@pytest.mark.parametrize("how", ["file", "directory"])
def test_a_lost_event_that_is_pending_holds_no_worker_up(start, tmp_path, how):
    """Its lease expires, and a worker that acknowledges only what it gets must reach the new job."""
    victim = start(CONFIG)
    with victim.client() as client:
        groups = [Group(client, key).create() for key in KEYS[1:]]
        roll(victim, client)
        for group in groups:
            group.drain()
        produce(client, 2, LOST)
        assert all(group.ids() for group in groups)
        roll(victim, client)
    victim.stop()
    [path] = {path for path, _ in find(victim, LOST)}
    path.unlink() if how == "file" else shutil.rmtree(path.parent)
    node, said = rescue(victim, start, tmp_path, "--accept-loss", 0)
    assert "pending or parked stays so" in said
    with node.start().client() as client:
        produce(client, 1, "new")
        for key in KEYS[1:]:
            group = Group(client, key)
            group.config("LEASE", 100)

            def gets_new_job(group=group):
                found = group.read("new")
                for id, _ in found:
                    group.ack(id)
                return any(fields.get("payload") == b"new 0" for _, fields in found)

            wait_for(f"{key} delivers the new job", gets_new_job, every=0.05)


@pytest.mark.slow
def test_a_node_that_has_lost_its_settings_does_not_deny_them(victim):
    """The stream is written after the loss, so its events can be read."""
    name = stream("late")
    with victim.start().client() as client:
        add(client, name)
        client.ok("XCFGSET", name, "MAXAGE", DAY_S)
    victim.stop()
    lose(victim, "snapshots")
    with victim.start().client() as client:
        assert client.ok("XLEN", name) == 1
        assert client.cmd("XINFO", "STREAM", name).code == "READERR"


@pytest.mark.slow
@pytest.mark.parametrize("how", ["directory", "snapshots"])
def test_an_evicted_setting_does_not_return(start, tmp_path, how):
    """Beyond 4,096 empty streams with a setting, a bucket evicts these into its log, and snapshots lack them."""
    names = [f"{{{JOBS}}}-{number}" for number in range(4200)]
    victim = start(CONFIG)
    with victim.client() as client:
        for command in ("XADD", "*", "event_name", "Noted"), ("XCFGSET", "MAXAGE", DAY_S), ("XTRIM", "MAXLEN", 0):
            client.pipeline([(command[0], name, *command[1:]) for name in names])
        wait_for("settings are evicted", lambda: len(find(victim, '"rule":"MAXAGE')) >= 100, every=0.1)
        roll(victim, client)
        path, offset = find(victim, '"rule":"MAXAGE')[0]
        evicted = re.findall(rb'"stream":"([^"]*)"', path.read_bytes()[:offset])[-1].decode()
        client.ok("XCFGSET", evicted, "PERSIST")
        add(client, stream("other"), LOST)
        roll(victim, client)
        roll(victim, client)
    victim.stop()
    lose(victim, how)
    node, said = rescue(victim, start, tmp_path, "--accept-loss", 0)
    suspended = {shlex.split(line)[1] for line in listed(said, SUSPENDED)}
    assert evicted in suspended and not listed(said, "repeated from a snapshot")
    with node.start().client() as client:
        client.pipeline([("XADD", name, "*", "event_name", "Noted") for name in names])
        infos = client.pipeline([("XINFO", "STREAM", name) for name in names])
        assert {name for name, info in zip(names, infos, strict=True) if "max-age" not in as_dict(info)} == suspended


@pytest.mark.slow
def test_a_replica_that_may_have_lagged(start, next_port, tmp_path):
    cluster = GrowingCluster(start, next_port)
    first = cluster.first
    first.stop()
    first.config |= {"deletion.streams": "*"}
    with first.start().client() as client:
        add(client, KEPT)
        client.ok("XCFGSET", KEPT, "MAXAGE", DAY_S)
        for partition in 0, 1:
            add(client, ids.stream_in_partition("other", partition), "the last")
    first.cli("cluster", "add", "-d", first.dir)
    second = cluster.make(1).start()

    def count_filled():
        return sum(any(b"the last" in Path(path).read_bytes() for path in log) for log in second.segments().values())

    wait_for("the second node has both logs", lambda: count_filled() == 2, every=0.1)
    second.stop()
    _, said = rescue(second, start, tmp_path, "--accept-loss", "0,1", config=first.config)
    assert listed(said, SUSPENDED) == {f"XCFGSET {KEPT} MAXAGE {DAY_S}"} and "may lack deletions" in said
    _, said = rescue(second, start, tmp_path, config=first.config)
    assert SUSPENDED not in said and "may lack deletions" in said
