"""A split of a store with an archive: a total loss at any step, `--until`, erasures, and the old generations.

A *generation* is a store's folder in the archive, and the first one is called "initial". A split uploads its new
buckets (children) into another, the *successor*. A *cut* is a position up to which a restore gets all events, and
the successor gets its first one only after the switch. Each store begins with one bucket and a directory as its
archive. A Gate holds the split open by keeping child 1 from starting."""

import json
import shutil
from pathlib import Path

import pytest
from shared.archive_erasure import PEOPLE, QUICK_ERASURE, wait_erasure_blocked
from shared.backups import restore
from support.archive import (
    ARCHIVE_KEY,
    archiving,
    marks_in,
    name_of,
    objects,
    wait_archived,
)
from support.marks import Marks, wait_gone
from support.node import freeze, wait_for
from support.ordered import append, read_all, shop
from support.splits import Gate, meta_of, split_of, splitting, wait_until_clean
from support.timing import DEADLINE_S

pytestmark = pytest.mark.slow
SECRET = "5c1e0b7a93d24f68"


@pytest.fixture
def url(tmp_path):
    return tmp_path / "archive"


@pytest.fixture
def gate(tmp_path):
    return Gate(tmp_path / "gate", parents=1)


@pytest.fixture
def make(start, next_port, url, gate):
    """Starts a store of one bucket, whose split waits for the gate."""

    def make_store(count=1, more=None):
        config = (
            archiving(url, interval_ms=100, undo_ms=0)
            | {"bucket.count": 1}
            | (more or {})
        )
        addresses = [f"127.0.0.1:{next_port()}" for _ in range(count)]
        cluster = {"network.peers": ",".join(addresses), "cluster.secret": SECRET}
        own = [
            cluster | {"node.index": index, "network.cluster_address": at}
            for index, at in enumerate(addresses)
        ]
        nodes = [
            start(config | (each if count > 1 else {}), wait=None, build=gate.build)
            for each in own
        ]
        for node in nodes:
            node.start(wait=False)
        wait_whole(nodes)
        return nodes

    return make_store


def cli(node, *args, check=True):
    return node.cli(*map(str, args), "-d", node.dir, check=check)


def wait_whole(nodes, buckets=1):
    def is_whole(node):
        report = json.loads(
            cli(node, "cluster", "status", "--json", check=False).stdout or "{}"
        )
        alive = sum(each["alive"] for each in report.get("nodes", ()))
        return (
            report.get("state") == "ok"
            and alive == len(nodes)
            and len(report["buckets"]) == buckets
        )

    for node in nodes:
        wait_for(
            f"{buckets} buckets that are whole",
            lambda node=node: is_whole(node),
            every=0.1,
        )


def fill(node, count=300):
    """Appends events, and returns them once the archive has them."""
    with node.client() as client:
        stored = append(client, shop(count), "x" * 500)
    wait_archived(node)
    return stored


def events_of(node):
    with node.client() as client:
        return read_all(client)


def checkpoint_of(node):
    with node.client() as client:
        return client.ok("ESCAN", "$all", "-", "+", "AFTER", 0, "COUNT", 1000)[
            "checkpoint"
        ]


def successor_of(node, url):
    """Waits until the open plan's generation has objects of all children but the gate's."""
    folder = url / wait_for(
        "the plan", lambda: split_of(node).get("next_generation"), every=0.05
    )
    wait_for(
        "uploads",
        lambda: all(any(folder.glob(f"{child:05}/0*[!t]")) for child in (0, 2, 3)),
        every=0.05,
    )
    return folder


def cuts_in(folder):
    return [
        path
        for path in objects(folder.parent)
        if path.parents[1] == folder and name_of(path).position
    ]


def lose(nodes):
    """Kills the nodes, and deletes their data and their logs."""
    for node in nodes:
        node.kill()
    for node in nodes:
        shutil.rmtree(node.dir)
        Path(node.log_path).write_text("")


def bring_back(nodes, *args):
    """Starts the empty nodes with their old settings, restores the archive, and returns the number of buckets."""
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        wait_for("it waits", lambda node=node: "node.waiting" in node.log_text())
    cli(nodes[0], "archive", "restore", *args)
    buckets = meta_of(nodes[0])["bucket"]["count"]
    wait_whole(nodes, buckets)
    return buckets


def check_serves(nodes, stored):
    assert all(events_of(node) == sorted(stored) for node in nodes)
    more = fill(nodes[-1], 50)
    assert events_of(nodes[0]) == sorted(stored + more)
    return stored + more


@pytest.mark.parametrize("count", [1, 3])
def test_a_loss_before_the_switch_restores_the_old_buckets(make, start, url, count):
    nodes = make(count)
    stored = fill(nodes[0])
    with splitting(nodes[0], 4):
        successor = successor_of(nodes[0], url)
        stored += fill(nodes[0])
        assert (
            "a split writes to that"
            in cli(nodes[0], "archive", "remove", successor.name, check=False).stderr
        )
        lose(nodes)
    assert cuts_in(successor) == []
    for options in ((), ("--all",)):
        done = cli(start(wait=None), "restore", successor, *options, check=False)
        assert (
            done.returncode == 1
            and "unfinished split: restore the generation initial" in done.stderr
        )
    assert bring_back(nodes) == 1
    check_serves(nodes, stored)
    assert split_of(nodes[0]) == {}


@pytest.mark.parametrize("count", [1, 3])
def test_a_loss_at_the_switch_restores_the_old_buckets_until_all_new_ones_have_a_cut(
    make, gate, url, count
):
    """The test takes away what the last child has uploaded with a cut."""
    nodes = make(count)
    stored = fill(nodes[0])
    with splitting(nodes[0], 4):
        successor = successor_of(nodes[0], url)
        stored += fill(nodes[0])
        gate.open()
        wait_for(
            "the switch", lambda: meta_of(nodes[0])["bucket"]["count"] == 4, every=0.005
        )
        lose(nodes)
    for path in cuts_in(successor):
        if path.parent.name == "00003":
            path.unlink()
    assert bring_back(nodes) == 1
    check_serves(nodes, stored)


@pytest.mark.parametrize("count", [1, 3])
def test_losses_after_the_switch_restore_the_new_buckets_with_the_old_settings(
    make, gate, tmp_path, count
):
    (key := tmp_path / "key").write_text(ARCHIVE_KEY)
    nodes = make(count, {"archive.key_file": key})
    stored, checkpoints = fill(nodes[0]), [checkpoint_of(nodes[0])]
    gate.open()
    assert (
        "`sierradb archive remove initial`"
        in cli(nodes[0], "cluster", "buckets", 4).stdout
    )
    wait_whole(nodes, 4)
    stored += fill(nodes[0])
    checkpoints.append(checkpoint_of(nodes[0]))
    wait_archived(nodes[0])
    lose(nodes)
    assert bring_back(nodes) == 4
    with nodes[0].client() as client:
        pages = [
            client.ok("ESCAN", "$all", "-", "+", "AFTER", at, "COUNT", 1000)
            for at in checkpoints
        ]
    assert [len(page["events"]) for page in pages] == [300, 0]
    stored = check_serves(nodes, stored)
    generation = meta_of(nodes[0])["generation"]
    lose(nodes)
    assert bring_back(nodes, generation) == 4
    check_serves(nodes, stored)


def test_the_members_of_the_old_buckets_refuse_a_restore(start, next_port, gate, url):
    """The cluster has grown from one node, whose settings name no other."""
    config = archiving(url, interval_ms=100) | {
        "bucket.count": 1,
        "cluster.secret": SECRET,
    }
    addresses = [f"127.0.0.1:{next_port()}" for _ in range(3)]
    nodes = [
        start(config | {"network.cluster_address": addresses[0]}, build=gate.build)
    ]
    fill(nodes[0])
    cli(nodes[0], "cluster", "add")
    for index in (1, 2):
        joins = {
            "node.index": index,
            "network.peers": addresses[0],
            "network.cluster_address": addresses[index],
        }
        nodes.append(
            start(config | joins, wait=None, build=gate.build).start(wait=False)
        )
    wait_whole(nodes)
    with splitting(nodes[0], 4):
        successor_of(nodes[0], url)
        lose(nodes[:1])
    nodes[0].start(wait=False)
    wait_for("a warning", lambda: "node.has_members" in nodes[0].log_text())
    assert (
        "still runs with its data"
        in cli(nodes[0], "archive", "restore", check=False).stderr
    )


def test_an_empty_replacement_joins_the_new_buckets(make, gate):
    nodes = make(3)
    stored = fill(nodes[0])
    gate.open()
    cli(nodes[0], "cluster", "buckets", 4)
    wait_whole(nodes, 4)
    lose(nodes[2:])
    nodes[2].start(wait=False)
    wait_whole(nodes, 4)
    check_serves(nodes, stored)


def test_an_empty_replacement_joins_a_store_that_was_restored_under_another_name(make, gate):
    """The restored store keeps the id of its source, whereas a new node derives one from cluster.name."""
    nodes = make(3)
    stored = fill(nodes[0])
    wait_archived(nodes[0])
    lose(nodes)
    for node in nodes:
        node.config["cluster.name"] = "another"
    bring_back(nodes)
    gate.open()
    cli(nodes[0], "cluster", "buckets", 4)
    wait_whole(nodes, 4)
    lose(nodes[2:])
    nodes[2].start(wait=False)
    wait_whole(nodes, 4)
    check_serves(nodes, stored)


def test_until_works_on_both_sides_of_two_switches(make, start, gate, url):
    (node,) = make()
    gate.open()
    stored, moments = [], []
    for count in (1, 2, 8):
        if count > 1:
            cli(node, "cluster", "buckets", count)
        stored += fill(node)
        moments.append((sorted(stored), count))
        stored += fill(node, 20)

    def restored(events):
        copy = restore(
            start, url, "--until", events[-1].position, config={"bucket.count": 1}
        )[0]
        with copy.start():
            assert events_of(copy) == events
            return meta_of(copy)["bucket"]["count"]

    assert [restored(events) for events, _ in moments] == [
        count for _, count in moments
    ]
    rows = [
        json.loads(line)
        for line in cli(node, "archive", "list", "--json").stdout.splitlines()
    ]
    assert [row.get("follows") for row in rows] == [
        None,
        "initial",
        rows[1]["generation"],
    ]
    for row in rows[:2]:
        cli(node, "archive", "remove", row["generation"])
    assert [restored(events) for events, _ in moments] == [8, 8, 8]
    assert node.cli("verify", str(url)).returncode == 0


def test_the_switch_waits_for_the_uploads(make, gate, url):
    (node,) = make()
    stored = fill(node)
    with splitting(node, 4) as command:
        (obstacle := successor_of(node, url) / "00001").touch()
        gate.open()
        wait_for(
            "the reason",
            lambda: "upload its new buckets" in split_of(node)["waits_for"],
            every=0.05,
        )
        wait_for(
            "the error",
            lambda: "00001" in cli(node, "cluster", "status", check=False).stdout,
            every=0.05,
        )
        stored += fill(node)
        assert (
            split_of(node)["phase"] == "open" and split_of(node)["failed_rounds"] == 0
        )
        obstacle.unlink()
        assert command.wait(DEADLINE_S) == 0
    check_serves([node], stored)


def test_an_empty_store_is_split(make, gate):
    (node,) = make()
    gate.open()
    cli(node, "cluster", "buckets", 4)
    check_serves([node], [])


@pytest.mark.parametrize("switches", [False, True])
def test_an_erasure_waits_until_one_generation_remains(make, gate, url, switches):
    """A split that fails leaves its generation, because no command has cancelled it."""
    (node,), marks = make(1, QUICK_ERASURE), Marks(PEOPLE, 500)
    with node.client() as client:
        marks.store(client)
    wait_archived(node)
    with splitting(node, 4) as command:
        successor = successor_of(node, url)
        with node.client() as client:
            marks.erase(client, range(0, 500, 41))
        gate.open(crashes=not switches)
        assert command.wait(DEADLINE_S) == (0 if switches else 1)
        left = "initial" if switches else successor.name
        assert f"`sierradb archive remove {left}`" in command.stdout.read()
    wait_until_clean(node)
    wait_archived(node)
    wait_erasure_blocked(node, "another generation")
    assert ("unfinished split" in cli(node, "archive", "list").stdout) != switches
    cli(node, "archive", "remove", left)
    wait_gone(node)
    assert marks_in(url) == marks.kept()
    assert [path.name for path in url.iterdir()] == [
        successor.name if switches else "initial"
    ]


def generations_of(node):
    return [json.loads(line)["generation"] for line in cli(node, "archive", "list", "--json").stdout.splitlines()]


@pytest.mark.parametrize("count", [1, 3])
def test_a_cancel_removes_the_unfinished_generation(make, url, count):
    nodes, marks = make(count, QUICK_ERASURE), Marks(PEOPLE, 500)
    with nodes[0].client() as client:
        marks.store(client)
    wait_archived(nodes[0])
    with splitting(nodes[0], 4) as command:
        successor = successor_of(nodes[0], url)
        with nodes[0].client() as client:
            marks.erase(client, range(0, 500, 41))
        done = cli(nodes[-1], "cluster", "buckets", "--cancel")
        assert f"{successor.name}: removed" in done.stdout
        assert generations_of(nodes[0]) == ["initial"]
        assert "archive remove" not in done.stdout + done.stderr + command.stdout.read()
    wait_gone(nodes[0])
    assert marks_in(url) == marks.kept()
    assert not [path for path in successor.rglob("*") if path.is_file()]


@pytest.mark.parametrize("has_uploads", [False, True])
def test_a_cancel_prints_one_line_of_json_with_or_without_uploads(make, url, has_uploads):
    (node,) = make()
    fill(node)
    with splitting(node, 4):
        successor = successor_of(node, url)
        if not has_uploads:
            (uploader,) = (each for each in node.status()["processes"] if each["name"] == "staged-archived")
            freeze(uploader["pid"])
            shutil.rmtree(successor)
        done = cli(node, "cluster", "buckets", "--cancel", "--json")
    assert (done.stdout, done.stderr) == ('{"phase":"cancelled"}\n', "")
    assert generations_of(node) == ["initial"]


@pytest.mark.parametrize("options", [(), ("--json",)])
def test_a_cancel_that_cannot_reach_the_archive_names_the_command(make, url, tmp_path, options):
    """The command's own settings name another archive than the node's."""
    (node,) = make()
    fill(node)
    (other := tmp_path / "other").mkdir()
    with splitting(node, 4):
        successor = successor_of(node, url)
        node.config["archive.url"] = other
        done = cli(node, "cluster", "buckets", "--cancel", *options)
        node.config["archive.url"] = url
    assert "has no archive" in done.stderr
    assert f"`sierradb archive remove {successor.name}`" in (done.stderr if options else done.stdout)
    assert generations_of(node) == ["initial", successor.name]
    cli(node, "archive", "remove", successor.name)


def test_all_nodes_need_the_archive(make):
    nodes = make(3)
    fill(nodes[0])
    nodes[2].stop()
    del nodes[2].config["archive.url"]
    nodes[2].start(wait=False)
    wait_whole(nodes)
    said = cli(nodes[2], "cluster", "buckets", 4, check=False).stderr
    assert "node 0 has archive.url, but node 2 reports none" in said

    # A node that has just started hasn't reported its archive yet, which must not count as having none.
    def is_refused_after_restart(restarts):
        is_up = nodes[0].log_text().count("peer.up node=1") > restarts
        said = cli(nodes[0], "cluster", "buckets", 4, check=False).stderr
        assert "node 1 reports none" not in said
        return is_up and "node 2 reports none" in said

    for _ in range(4):
        restarts = nodes[0].log_text().count("peer.up node=1")
        nodes[1].kill()
        nodes[1].start(wait=False)
        wait_for("the refusal", lambda restarts=restarts: is_refused_after_restart(restarts))
