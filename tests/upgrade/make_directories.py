"""Records the data directories of a version that is being released, which all later ones must open (directories.py).

`tests/upgrade/run --record` calls `make`. Each recipe stores one kind of data, and packs the stopped or killed nodes'
directories into a tar file, with the replies that they gave. Its docstring names the data format that it exercises.

A bucket is a Raft group with one log, whose files are segments. A full segment is sealed, and gets index files. A trim
removes a stream's oldest events, and an erasure the content of events. A mark is a numbered string by which the files
are searched. A schedule is an event that is appended again when it is due. A parked event is a group's dead letter."""

import glob
import itertools
import json
import os
import shutil
import tarfile
import tempfile
from collections.abc import Iterable, Mapping
from typing import Self

from answers import Answer, ask, everything, plain
from entries import Command, entries, filling, is_repeatable, noise
from network import Loopback
from nodes import Cluster, ClusterNode
from scenarios_grow import command, join, wait_placed
from scenarios_split import leftovers
from scenarios_zones import wait_zones, zone_of
from support import ids, resp
from support.archive import QUICK, wait_archived
from support.groups import Group
from support.marks import Marks, on_disk, wait_gone
from support.node import wait_for

# A summary, one index file over the first 32 segments, is written once there are more.
SEGMENTS_MIN = 33
SMALL = {"segment.size_bytes": 128 << 10}
# The folders of an archive, and of the node that wrote it.
VAULT, WRITER = "vault", "writer"


class Maker:
    """One directory, or one for each node of a cluster, and what was stored there."""

    def __init__(
        self, build: str, port: int, folder: str, nodes: int = 1, config: Mapping[str, object] | None = None
    ) -> None:
        self.base, self.folder = tempfile.mkdtemp(prefix="sierradb-old-"), folder
        self.config = config or {}
        self.cluster = Cluster(Loopback(nodes, port), self.base, self.config, build)
        self.again: list[list[object]] = []

    def __enter__(self) -> Self:
        self.cluster.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.cluster.close()
        shutil.rmtree(self.base)

    def store(self, units: Iterable[list[Command]]) -> None:
        """Appends the units. Those with idempotency tokens are sent twice, and the second reply is kept."""
        with self.cluster.alive()[0].client() as client:
            for unit in units:
                replies = [client.ok(*words) for words in unit]
                parts = [part for reply in replies if isinstance(reply, list) for part in reply]
                assert not any(isinstance(part, resp.Error) for part in parts), parts
                if is_repeatable(unit):
                    again = [client.ok(*words) for words in unit]
                    assert plain(again) == plain(replies), (unit, replies, again)
                    self.again.append([[in_json(words) for words in unit], plain(again)])

    def answers(self) -> list[Answer]:
        with self.cluster.alive()[0].client() as client:
            return list(everything(client))

    def pack(self, name: str, answers: list[Answer], folders: Iterable[str] = ("n0",), **more: object) -> None:
        """Packs the folders with the replies and a description. `about` in directories.py lists the keys of `more`."""
        path = os.path.join(self.folder, name + ".tar.xz")
        about = {"config": self.config, "nodes": self.cluster.count, "format": self.cluster.nodes[0].data_format()}
        about |= more
        lists = {"about.ndjson": [about], "answers.ndjson": answers, "again.ndjson": self.again}
        for file_name, lines in lists.items():
            with open(os.path.join(self.base, file_name), "w", encoding="utf-8") as file:
                file.writelines(json.dumps(line) + "\n" for line in lines)
        with tarfile.open(path, "w:xz", preset=9) as archive:
            for entry in [*lists, *folders]:
                archive.add(os.path.join(self.base, entry), entry, filter=archived)
        print(f"{name}: format {about['format']}, {len(answers)} answers, {os.path.getsize(path)} bytes", flush=True)


def in_json(words: Command) -> list[str]:
    """Converts a command's words to Latin-1 strings, so that JSON keeps their bytes."""
    return [(word if isinstance(word, bytes) else word.encode()).decode("latin-1") for word in words]


def archived(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """Filters a tar entry: clears its owner and time, and leaves out what belongs to one run of a node."""
    if entry.name.endswith(("/run", "/lock")):
        return None
    entry.uid = entry.gid = entry.mtime = 0
    entry.uname = entry.gname = ""
    return entry


def single(build: str, port: int, folder: str) -> None:
    """Entries of all kinds on a node that was started again, and then killed; and a backup, restored and written to."""
    with Maker(build, port, folder, config={"segment.size_bytes": 1 << 20}) as maker:
        node, units = maker.cluster.nodes[0], list(entries())
        maker.store(units[:20])
        node.stop()
        node.start(wait=True)
        maker.store(units[20:])
        answers = maker.answers()
        node.cli("backup", os.path.join(maker.base, "backups"), "-d", node.dir)
        node.kill()
        maker.pack("single", answers)
        maker.pack("backup", answers, ["backups"])
        shutil.rmtree(node.dir)
        node.cli("restore", glob.glob(os.path.join(maker.base, "backups", "2*"))[0], "-d", node.dir)
        node.start(wait=True)
        maker.store([["EAPPEND", "order-17", f"Restored{number}"]] for number in range(3))
        answers = maker.answers()
        node.stop()
        maker.pack("restored", answers)


def sealed(build: str, port: int, folder: str) -> None:
    """Full segments with their indexes, and a summary."""
    config = {"bucket.count": 1, "partition.count": 2, "segment.size_bytes": 128 << 10, "segment.compression": False}
    with Maker(build, port, folder, config=config) as maker:
        node = maker.cluster.nodes[0]
        units = filling(str(ids.key_for_partition(1, 2)), 30_000)
        while len(node.segments()[0]) <= SEGMENTS_MIN:
            maker.store(itertools.islice(units, 20))
        wait_for("a summary", lambda: glob.glob(os.path.join(node.dir, "buckets/*/segments/summaries/*.sum")))
        answers = maker.answers()
        node.stop()
        maker.pack("sealed", answers)


def cluster(build: str, port: int, folder: str) -> None:
    """Three nodes that have led in turn, killed in the end."""
    with Maker(build, port, folder, 3, {"segment.size_bytes": 1 << 20}) as maker:
        nodes, units = maker.cluster.nodes, list(entries())
        maker.store(units[:25])
        nodes[0].stop()
        maker.cluster.wait_settled()
        maker.store(units[25:])
        nodes[0].start(wait=True)
        maker.cluster.wait_settled(lag_max=0)
        answers = maker.answers()
        for node in nodes:
            node.kill()
        maker.pack("cluster", answers, ["n0", "n1", "n2"])


def long_names(build: str, port: int, folder: str) -> None:
    """Format 2: names of 65 to 255 bytes, in sealed segments and in the newest one."""
    with Maker(build, port, folder, config=SMALL | {"bucket.count": 1, "segment.compression": False}) as maker:
        names = [f"tenant-{length}/".ljust(length, "n") for length in (64, 65, 128, 254, 255)] + ["名" * 85]
        for number in range(2):
            maker.store([["EAPPEND", name, "Named", "IDEMPOTENCY_KEY", f"{number}"]] for name in names)
            maker.store([["EAPPEND", name, "Filled", "PAYLOAD", "." * 20_000]] for name in names)
        answers = maker.answers()
        maker.cluster.nodes[0].kill()
        maker.pack("long-names", answers)


def groups(build: str, port: int, folder: str) -> None:
    """Format 5: groups of each kind of key, with acknowledged, pending, parked and undelivered events. A part of their
    state is in the files of sealed segments, the rest only in the log."""
    config = SMALL | {"bucket.count": 2, "segment.compression": False, "groups.lease_ms": 3_600_000}
    with Maker(build, port, folder, config=config) as maker:
        node, streams = maker.cluster.nodes[0], [f"order-{number}" for number in range(12)]
        maker.store([["XADD", stream, "*", "event_name", name]] for name in ("Placed", "Paid") for stream in streams)
        with node.client() as client:
            partition = client.ok("ESCAN", "order-0", "-", "+")["events"][0]["partition_id"]
            keys = ["order-0", f"$partition-{partition}", "$ce-order", "$et-Paid", "$all"]
            acknowledged: dict[str, list[str]] = {key: [] for key in keys}
            for key in keys:
                Group(client, key).create()
            for _ in range(2):
                maker.store([["XADD", name, "*", "event_name", "Paid", "payload", "." * 20_000]] for name in streams)
                for key in keys:
                    work(Group(client, key), acknowledged[key])
            unacknowledged = {}
            for key in keys:
                # A new group gets all events of the key, of which the first one has yet to acknowledge the rest.
                whole = Group(client, key, "whole").create()
                unacknowledged[key] = sorted(set(whole.drain()) - set(acknowledged[key]))
                client.ok("XGROUP", "DESTROY", key, whole.name)
        assert all(len(paths) > 1 for paths in node.segments().values()), "each bucket has a sealed segment"
        answers = maker.answers()
        node.kill()
        maker.pack("groups", answers, unacknowledged=unacknowledged)


def work(group: Group, acknowledged: list[str]) -> None:
    """Of three events, one is acknowledged, one stays pending, and one is parked; as far as the group gives them."""
    for id, _ in group.read("ann", "COUNT", 1):
        group.ack(id)
        acknowledged.append(id)
    group.read("bob", "COUNT", 1)
    for id, _ in group.read("ann", "COUNT", 1):
        group.nack("FATAL", id)


def grown(build: str, port: int, folder: str) -> None:
    """Format 7: three nodes that have become four, so replicas have moved."""
    with Maker(build, port, folder, 3, {"segment.size_bytes": 1 << 20}) as maker:
        units = list(entries())
        maker.store(units[:25])
        join(maker.cluster, 3)
        wait_placed(maker.cluster, 0, 1, 2, 3)
        maker.store(units[25:])
        maker.cluster.wait_settled(lag_max=0)
        answers = maker.answers()
        for node in maker.cluster.nodes:
            node.kill()
        maker.pack("grown", answers, ["n0", "n1", "n2", "n3"], joined=[3])


def deletions(build: str, port: int, folder: str) -> None:
    """Format 8: trims by command and by rule, erasures that are off the disk, and erasures that wait."""
    config = SMALL | {"bucket.count": 1, "partition.count": 4, "deletion.streams": "*", "deletion.rules": "last-*=2"}
    with Maker(build, port, folder, config=config) as maker:
        node, marks = maker.cluster.nodes[0], Marks([f"person-{number}" for number in range(10)], 100)

        def restart(**more: object) -> resp.Client:
            node.stop()
            node.config = config | more
            return node.start(wait=True).client()

        with restart(**{"deletion.within_ms": 1000}) as client:
            marks.store(client)
            for number in range(6):
                maker.store([["XADD", name, "*", "n", str(number)]] for name in ("last-1", "cut", "ended", "emptied"))
                maker.store([[["XADD", "capped", "MAXLEN", "3", "*", "n", str(number)]]])
            maker.store([[["XTRIM", "cut", "MINID", "4"]], [["XTRIM", "emptied", "MAXLEN", "0"]], [["DEL", "ended"]]])
            marks.erase(client, range(0, 100, 7))
            wait_gone(node)
        with restart() as client:
            marks.erase(client, range(1, 100, 14))
            client.ok("DEL", marks.streams[-1])
            marks.erased |= set(range(len(marks.streams) - 1, 100, len(marks.streams)))
        answers = maker.answers()
        node.kill()
        assert marks.kept() < on_disk(node.dir) < set(range(100)), "some erasures wait, and some are done"
        maker.pack("deletions", answers, marks_kept=sorted(marks.kept()))


def ordered(build: str, port: int, folder: str) -> None:
    """Format 9: positions, which order all events, and the bounds on them that EPOSITION makes a bucket log, in sealed
    segments and in the newest one; also of erased events."""
    config = SMALL | {"bucket.count": 2, "segment.compression": False, "deletion.streams": "*"}
    with Maker(build, port, folder, config=config) as maker:
        node = maker.cluster.nodes[0]
        with node.client() as client:
            for number in range(24):
                maker.store([[["EAPPEND", f"order-{number % 8}", "Placed", "PAYLOAD", "." * 20_000]]])
                maker.store([[["EAPPEND", f"customer-{number}", "Registered", "IDEMPOTENCY_KEY", "once"]]])
                client.ok("EPOSITION")
            client.ok("XDEL", "order-3", "1-1")
            questions = [["EPOSITION"], ["XRANGE", "$all", "-", "+"], ["ESCAN", "$ce-order", "+", "-"]]
            answers = [*maker.answers(), *((words, ask(client, words)) for words in questions)]
        assert all(len(paths) > 1 for paths in node.segments().values()), "each bucket has a sealed segment"
        node.kill()
        maker.pack("ordered", answers)


def zoned(build: str, port: int, folder: str) -> None:
    """Format 10: three nodes with zones, and a fourth that has joined, so replicas have moved by them."""
    config = {"segment.size_bytes": 1 << 20, "cluster.leader_zone": zone_of(0)}
    maker = Maker(build, port, folder, 3, config)
    for node in maker.cluster.nodes:
        node.config["node.zone"] = zone_of(node.index)
    with maker:
        units = list(entries())
        maker.store(units[:25])
        wait_zones(maker.cluster, 3)
        maker.cluster.config["node.zone"] = zone_of(3)
        join(maker.cluster, 3)
        wait_placed(maker.cluster, 0, 1, 2, 3)
        maker.store(units[25:])
        maker.cluster.wait_settled(lag_max=0)
        answers, placed = maker.answers(), placement(maker.cluster.nodes[0])
        for node in maker.cluster.nodes:
            node.kill()
        maker.pack("zoned", answers, ["n0", "n1", "n2", "n3"], joined=[3], placed=placed)


def transactions(build: str, port: int, folder: str) -> None:
    """Format 11: transactions over several keys, in sealed segments and in the newest one. An erasure has emptied the
    first ones' prepares, the log entries of their two-phase commits."""
    config = SMALL | {"bucket.count": 2, "segment.compression": False, "deletion.streams": "*"}
    with Maker(build, port, folder, config=config | {"deletion.within_ms": 1000}) as maker:
        node = maker.cluster.nodes[0]

        def transfer(number: int) -> list[Command]:
            options = ["Moved", "PAYLOAD", "." * 5000, "IDEMPOTENCY_KEY", f"transfer-{number}"]
            appends = [["EAPPEND", f"account-{(number + step) % 8}", *options] for step in range(2 + number % 3)]
            return [["MULTI"], *appends, ["EXEC"]]

        maker.store(map(transfer, range(8)))
        maker.store([[["XDEL", f"account-{number}", "1-1"]] for number in range(0, 8, 2)])
        wait_gone(node)
        maker.store(map(transfer, range(8, 24)))
        with node.client() as client:
            words = ["XRANGE", "$all", "-", "+"]
            answers = [*maker.answers(), (words, ask(client, words))]
        assert all(len(paths) > 2 for paths in node.segments().values()), "each bucket has two sealed segments"
        node.kill()
        maker.pack("transactions", answers)


def tagged(build: str, port: int, folder: str) -> None:
    """Format 12: tags in sealed segments with their index, in a summary, in the newest segment and in prepares. Some
    are erased, and a group reads one."""
    config = SMALL | {"bucket.count": 1, "partition.count": 2, "segment.compression": False, "deletion.streams": "*"}
    with Maker(build, port, folder, config=config | {"deletion.within_ms": 1000}) as maker:
        node = maker.cluster.nodes[0]

        def joined(number: int) -> Command:
            tags = f"course:{number % 7},student:{number}" if number % 5 else ""
            options = ["TAGS", tags, "PAYLOAD", "." * 14_000, "IDEMPOTENCY_KEY", str(number)]
            return ["EAPPEND", f"school-{number % 4}", ("Joined", "Left")[number % 3 == 0], *options]

        numbers = itertools.count()
        maker.store([["MULTI"], joined(next(numbers)), joined(next(numbers)), ["EXEC"]] for _ in range(4))
        maker.store([[["XDEL", "school-1", "0-1"]]])
        wait_gone(node)
        while len(node.segments()[0]) <= SEGMENTS_MIN:
            maker.store([joined(next(numbers))] for _ in range(10))
        maker.store([["MULTI"], joined(next(numbers)), joined(next(numbers)), ["EXEC"]] for _ in range(4))
        wait_for("a summary", lambda: glob.glob(os.path.join(node.dir, "buckets/*/segments/summaries/*.sum")))
        with node.client() as client:
            group = Group(client, "$tag-course:2").create()
            acknowledged: list[str] = []
            work(group, acknowledged)
            rest = sorted(set(Group(client, group.key, "whole").create().drain()) - set(acknowledged))
            client.ok("XGROUP", "DESTROY", group.key, "whole")
            questions = [["XRANGE", f"$tag-{tag}", "-", "+"] for tag in ("course:3", "student:1", "student:2")]
            query = ["TAGS", "student:6", "OR", "EVENT", "1", "Left", "TAGS", "course:4"]
            questions.append(["EQUERY", "{school-2}", *query])
            answers = [*maker.answers(), *((words, ask(client, words)) for words in questions)]
        node.kill()
        maker.pack("tagged", answers, unacknowledged={group.key: rest})


def merged(build: str, port: int, folder: str) -> None:
    """Format 13: sorted runs, which are merged copies of sealed segments, with events, some of them compressed, from
    which erasures have taken content."""
    config = SMALL | {"bucket.count": 1, "partition.count": 2, "deletion.streams": "*"}
    with Maker(build, port, folder, config=config | {"deletion.within_ms": 1000}) as maker:
        node, streams = maker.cluster.nodes[0], [f"cart-{number}" for number in range(40)]
        large = os.urandom(2500).hex()  # too large for a copy
        while len(node.segments()[0]) < 6:
            maker.store([["XADD", name, "*", "event_name", "Added", "payload", name]] for name in streams)
            maker.store([[["XADD", "large", "*", "payload", large]]] * 8)
        wait_for("runs", lambda: node.total("runs") and not node.is_merging())
        maker.store([[["XTRIM", "cart-1", "MINID", "4"]], [["XDEL", "cart-2", "3-1"]], [["DEL", "cart-3"]]])
        wait_gone(node)
        answers = maker.answers()
        node.kill()
        maker.pack("merged", answers)


def timed(build: str, port: int, folder: str) -> None:
    """Format 14: schedules, retention, and groups with settings, in snapshots and in the log. The schedules wait for
    ten years, or have ended."""
    config = SMALL | {"bucket.count": 1, "segment.compression": False, "deletion.streams": "*"}
    with Maker(build, port, folder, config=config) as maker:
        node, questions = maker.cluster.nodes[0], []
        with node.client() as client:
            for place in "snapshot", "log":
                maker.store([["XADD", "filler", "*", "payload", "." * 20_000]] for _ in range(8))
                for name, delay in ("waiting", 3650 * 86_400_000), ("cancelled", 60_000), ("fired", 0):
                    client.ok("XADD", f"{name}-{place}", "*", "event_name", "Due", "delay", delay)
                client.ok("XADD", f"cancelled-{place}", "*", "event_name", "Paid")
                wait_for("the copy", lambda place=place: client.ok("XLEN", f"fired-{place}") == 2)
                group = Group(client, "$all", place).create(0, "LEASE", 604_800_000, "MAXDELIVERIES", 3, "BACKOFF", 50,
                                                            900, "ORDER", "STREAM", "MATCH", f"queue-{place}")
                maker.store([["XADD", f"queue-{place}", "*", "event_name", "Job"]] for _ in range(4))
                group.delay(604_800_000, *group.ids("ann", "COUNT", 1))
                client.ok("XCFGSET", f"queue-{place}", "MAXLEN", 2, "ACKED")
                questions += [["XGROUP", "CONFIG", "$all", place], ["XINFO", "STREAM", f"queue-{place}"]]
            answers = [*maker.answers(), *((words, ask(client, words)) for words in questions)]
        node.kill()
        maker.pack("timed", answers, schedules=2)


def commanded(build: str, port: int, folder: str) -> None:
    """Format 15: events with the ids of ECOMMIT's commands, in sealed segments and in the newest one, some of them
    erased schedules. Reading with AFTER stores a lineage, the history that checkpoints name."""
    config = SMALL | {"bucket.count": 1, "segment.compression": False, "deletion.streams": "*"}
    with Maker(build, port, folder, config=config | {"deletion.within_ms": 1000}) as maker:
        node, questions = maker.cluster.nodes[0], []
        with node.client() as client:
            for place in "sealed", "newest":
                maker.store([["XADD", "filler", "*", "payload", "." * 20_000]] for _ in range(8))
                for name, more in ("paid", ["EVENT", "bank", "Got", "5"]), ("erased", ["DELAY", "3600000"]):
                    clauses = ["COMMAND", f"{name}-{place}", "1", "EVENT", f"{name}-{place}", "Paid", "5", *more]
                    questions += [["ECOMMIT", "REQUEST", f"{place} {click}", *clauses] for click in range(2)]
                    client.ok(*questions[-2])
                client.ok("EERASE", f"erased-{place}", "VERSIONS", 0)
                page = client.ok("ESCAN", "$all", "-", "+", "AFTER", 0, "COUNT", 1)
            questions.append(["ESCAN", "$et-Paid", "-", "+", "AFTER", page["checkpoint"].decode(), "COUNT", "1"])
            wait_gone(node)
            answers = [*maker.answers(), *((words, ask(client, words)) for words in questions)]
        node.kill()
        maker.pack("commanded", answers)


def divided(build: str, port: int, folder: str) -> None:
    """Format 16: a restore from one bucket into four, which leaves marks for the earlier erasures in the divided logs,
    and one later erasure."""
    config = SMALL | {"bucket.count": 1, "deletion.streams": "*"}
    with Maker(build, port, folder, config=config) as maker:
        node, backups = maker.cluster.nodes[0], os.path.join(maker.base, "backups")
        maker.store([["EAPPEND", f"person-{number % 4}", "Named"]] for number in range(12))
        maker.store([["EERASE", f"person-{number}", "VERSIONS", 0]] for number in range(4))
        node.cli("backup", backups, "-d", node.dir)
        node.kill()
        shutil.rmtree(node.dir)
        maker.config = config | {"bucket.count": 4}
        node.config["bucket.count"] = 4
        node.cli("restore", glob.glob(os.path.join(backups, "2*"))[0], "--buckets", "4", "-d", node.dir)
        node.start(wait=True)
        maker.store([[["EERASE", "person-0", "VERSIONS", 1]]])
        answers = maker.answers()
        node.stop()
        maker.pack("divided", answers)


def even(build: str, port: int, folder: str) -> None:
    """Format 17: five nodes without zones, whose replicas have moved until they were even."""
    with Maker(build, port, folder, 5, {"segment.size_bytes": 1 << 20}) as maker:
        wait_placed(maker.cluster, *range(5))
        maker.store(entries())
        maker.cluster.wait_settled(lag_max=0)
        answers, placed = maker.answers(), placement(maker.cluster.nodes[0])
        for node in maker.cluster.nodes:
            node.kill()
        maker.pack("even", answers, [f"n{index}" for index in range(5)], placed=placed)


def split(build: str, port: int, folder: str) -> None:
    """Format 18: three nodes that were split from 2 to 4 buckets, with entries from before and after the switch. Their
    settings still name the old count."""
    with Maker(build, port, folder, 3, {"segment.size_bytes": 1 << 20, "bucket.count": 2}) as maker:
        nodes, units = maker.cluster.nodes, list(entries())
        maker.store(units[:25])
        done = command(nodes[0], "buckets", 4)
        assert done.returncode == 0, done.stdout + done.stderr
        wait_for("the old buckets are deleted", lambda: not any(map(leftovers, nodes)))
        maker.cluster.wait_settled(lag_max=0)
        maker.store(units[25:])
        maker.cluster.wait_settled(lag_max=0)
        answers = maker.answers()
        for node in nodes:
            node.kill()
        maker.pack("split", answers, ["n0", "n1", "n2"])


def vaults(build: str, port: int, folder: str) -> None:
    """A plain and an encrypted archive, each with the node that wrote it: entries of all kinds, a transaction over two
    keys, tags, a group and a schedule, in objects of sealed segments and of the newest one."""
    config = {"bucket.count": 2, "segment.size_bytes": 1 << 20, "segment.compression": False,
              "groups.lease_ms": 3_600_000}
    for name, key in ("archive-plain", None), ("archive-encrypted", noise("key", 32).hex()):
        maker = Maker(build, port, folder, config=config)
        node = maker.cluster.nodes[0]
        node.config |= archive_config(maker.base, key)
        with maker, node.client() as client:
            maker.store(entries())
            for number in range(24):
                options = ["Added", "TAGS", "item:tea", "PAYLOAD", "." * 50_000]
                appends = [["EAPPEND", f"cart-{number % 8 + step}", *options] for step in range(2)]
                maker.store([[["MULTI"], *appends, ["EXEC"]]])
                if number % 4 == 0:
                    wait_archived(node)
            client.ok("XADD", "deadline", "*", "event_name", "Due", "delay", 3650 * 86_400_000)
            group, acknowledged = Group(client, "$ce-cart").create(), []
            work(group, acknowledged)
            rest = sorted(set(Group(client, group.key, "whole").create().drain()) - set(acknowledged))
            client.ok("XGROUP", "DESTROY", group.key, "whole")
            words = ["XRANGE", "$tag-item:tea", "-", "+"]
            answers = [*maker.answers(), (words, ask(client, words))]
            node.stop()
            node.dir = shutil.move(node.dir, os.path.join(maker.base, WRITER))
            maker.pack(name, answers, [VAULT, WRITER], archive={"key": key}, unacknowledged={group.key: rest},
                       schedules=1)


def archive_config(base: str, key: str | None) -> dict[str, object]:
    """Returns the configuration of a node that uploads to the archive in this folder, or restores from it."""
    config = {"archive.url": os.path.join(base, VAULT), "archive.interval_ms": QUICK["archive.interval_ms"]}
    if key is None:
        return config
    path = os.path.join(base, "archive.key")
    with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "w", encoding="ascii") as file:
        file.write(key)
    return config | {"archive.key_file": path}


def placement(node: ClusterNode) -> list[list[list[object]]]:
    """Returns for each bucket the nodes that should hold it, with their zones. The first one should lead."""
    report = wait_for("a report", node.report)
    zones = {each["node"]: each["zone"] for each in report["nodes"]}
    return [[[each["node"], zones[each["node"]]] for each in bucket["replicas"]] for bucket in report["buckets"]]


def make(build: str, port: int, folder: str) -> None:
    for kind in (single, sealed, cluster, long_names, groups, grown, deletions, ordered, zoned, transactions, tagged,
                 merged, timed, commanded, divided, even, split, vaults):
        kind(build, port, folder)
