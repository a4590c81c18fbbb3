"""Opens the data directories that released versions wrote (make_directories.py) with today's program.

Each is a tar file, here called an archive, which also has the old version's replies to reads (answers.ndjson) and to
repeated appends (again.ndjson). Today's program must give the same replies, and append where the old one ended. The
store must take today's data format. Single nodes grow, and the new nodes must reply the same. In the end, streams are
deleted from the old files. Some tar files hold a backup, or the product's own archive, which is restored first.

An erasure removes an event's content, and leaves an event of the type `$erased`. Erasures are logged in `$deletions`. A
mark is a numbered string in a payload, by which the files are searched. A segment is one file of a log. `compare` sends
the recorded commands again, and accepts replies that only have further fields. `stop` also verifies the files."""

import glob
import itertools
import json
import os
import re
import shutil
import subprocess
import tarfile
import tempfile
from typing import Any, Self

import released
from answers import Answer, ask, corrected, difference, everything
from make_directories import VAULT, WRITER, archive_config, placement
from network import Loopback
from nodes import Cluster, ClusterNode
from ordered_load import stored_until
from scenarios_grow import Joiner, command, give_port, join, wait_placed
from support.archive import wait_archived
from support.groups import PARKED, Group
from support.marks import on_disk, send, wait_gone
from support.node import Node, wait_for
from support.ordered import FLOOR
from support.report import Result

HERE = os.path.dirname(os.path.abspath(__file__))
FAILURES_SHOWN = 5
FORMAT = 18  # today's
ORDER_FORMAT = 9  # the first whose events have positions
# The other tar files of a release have no replies.
OTHER_RECORDINGS = "application", "guides"
DELETIONS = "$deletions"
# Fills segments, so that those which the old version has begun are sealed.
FILLING = "." * 20000


def archives() -> dict[str, str]:
    """Returns the path of each release's tar files by their names, oldest first. No release has left a store of format
    16, so that one is as the commit 7817b27 wrote it."""
    paths = [path for folder in ("[0-9]*", "format-*") for path in sorted(glob.glob(f"{HERE}/{folder}/*.tar.xz"))]
    names = {os.path.relpath(path, HERE).removesuffix(".tar.xz"): path for path in paths}
    return {name: path for name, path in names.items() if not name.endswith(OTHER_RECORDINGS)}


def about(archive: str) -> dict[str, Any]:
    """Returns a tar file's description, with these keys:

    - config, nodes: how to start it. joined: the nodes that came later. format: its data format.
    - unacknowledged: event ids, by the key of each group. schedules: how many wait.
    - marks_kept: the marks (support/marks.py) that aren't erased.
    - placed: the replicas' nodes and their zones.
    - archive: the encryption key, if the data comes from the product's archive."""
    with tarfile.open(archive) as file:
        # It comes first. A search by its name would decompress the whole file.
        return {"format": 1, "joined": [], "unacknowledged": {}} | json.load(file.extractfile(file.next()))


def open_and_append(archive: str, build: str, port: int, result: Result) -> None:
    with Directory(archive, [build], port, result) as directory:
        directory.open()
        directory.check_order_and_go_on()
        directory.stop("written to by both versions")
        directory.finish_erasures()


def open_mixed(archive: str, build: str, port: int, result: Result) -> None:
    """Does the same with nodes that run the last release and today's version alternately."""
    with Directory(archive, [released.build(), build], port, result) as directory:
        directory.open()
        directory.check_order_and_go_on()
        directory.stop("written to by all versions")


def live_on(archive: str, build: str, port: int, result: Result) -> None:
    """Appends, and deletes streams. A single node's data is also copied and grown, unless erasures wait in it."""
    with Directory(archive, [build], port, result) as directory:
        directory.open()
        is_alone = directory.cluster.count == 1 and "marks_kept" not in directory.about
        if is_alone:
            directory.copy()
        directory.go_on()
        directory.cluster.wait_settled(lag_max=0)
        with directory.cluster.nodes[-1].client() as client:
            answers = list(everything(client))
        directory.stop("written to by both versions")
        if is_alone:
            directory.grow(answers)
        if "marks_kept" not in directory.about:
            directory.delete(answers)


def ship_on(archive: str, build: str, port: int, result: Result) -> None:
    with Directory(archive, [build], port, result) as directory:
        directory.ship_on()


class Directory:
    """An unpacked tar file and its cluster. The nodes get the programs in `builds` in turn."""

    def __init__(self, archive: str, builds: list[str], port: int, result: Result) -> None:
        self.base, self.result = tempfile.mkdtemp(prefix="sierradb-old-"), result
        with tarfile.open(archive) as file:
            file.extractall(self.base)
        self.about = about(archive)
        self.cluster = Cluster(Loopback(self.about["nodes"], port), self.base, self.about["config"], builds[0])
        self.cluster.nodes += [Joiner(self.cluster, index) for index in self.about["joined"]]
        for node, build in zip(self.cluster.nodes, itertools.cycle(builds)):
            node.build = build
            if self.about["joined"]:
                self.move_ports(node)

    def move_ports(self, node: ClusterNode) -> None:
        """A cluster that has grown keeps its nodes' addresses, and this run has other ports than the recording."""
        path = os.path.join(node.dir, "meta.json")
        with open(path, encoding="utf-8") as file:
            meta = json.load(file)
        for other in meta["nodes"]:
            other["address"] = f"{node.host}:{self.cluster.network.cluster_port(other['index'])}"
        with open(path, "w", encoding="utf-8") as file:
            json.dump(meta, file)

    def lines(self, name: str) -> list[Any]:
        with open(os.path.join(self.base, name + ".ndjson"), encoding="utf-8") as file:
            return [json.loads(line) for line in file]

    def expect_none(self, problems: list[str], what: str) -> None:
        shown = "".join(f"\n    {problem}" for problem in problems[:FAILURES_SHOWN])
        self.result.expect(not problems, f"{what}: {len(problems)} problems{shown}")

    def open(self) -> None:
        """Starts the nodes, and checks that everything is as the old version left it."""
        self.restore()
        self.verify("as it was written")
        self.start()
        self.check_unchanged()

    def check_unchanged(self) -> None:
        for node in self.cluster.nodes:
            wait_for(f"node {node.index} takes today's format", lambda node=node: node.data_format() == FORMAT)
            self.compare(node, self.lines("answers"), "the old version")
            self.send_again(node)
            if "placed" in self.about:
                self.result.expect(placement(node) == self.about["placed"], f"node {node.index} moves no replica")
        if "schedules" in self.about:
            with self.cluster.nodes[0].client() as client:
                said = client.ok("INFO", "groups")
            self.result.expect(b"schedules:waiting=%d," % self.about["schedules"] in said, f"schedules wait: {said}")
        self.drain_groups()

    def drain_groups(self) -> None:
        """Checks that each unacknowledged event is pending, parked or still delivered, exactly once."""
        with self.cluster.nodes[0].client() as client:
            for key, wanted in self.about["unacknowledged"].items():
                group = Group(client, key)
                held = sorted({each.id for each in (*group.pending(), *group.pending(PARKED))})
                self.result.expect(group.ack(*held) == len(held), f"the group of {key} takes acknowledgements")
                found = sorted(held + group.drain())
                self.result.expect(found == wanted, f"the group of {key} gave {found}, not {wanted}")
                client.ok("XGROUP", "DELCONSUMER", key, group.name, "drain")  # one that got nothing is in no log

    def finish_erasures(self) -> None:
        """Checks that today's version finishes the erasures that the old one left waiting."""
        if "marks_kept" not in self.about:
            return
        node = self.cluster.nodes[0]
        node.config |= {"deletion.within_ms": 1000}
        self.start()
        wait_gone(node)
        self.stop("after the erasures")
        self.result.expect(sorted(on_disk(node.dir)) == self.about["marks_kept"], "only erased content is gone")

    def check_order_and_go_on(self) -> None:
        """Events from before ORDER_FORMAT get computed positions, which are the same on all nodes and after a restart.
        They come first, ordered by sequence number and then by partition, as common/position.h says."""
        if self.about["format"] >= ORDER_FORMAT:
            self.go_on()
            return
        events = [event for words, old in self.lines("answers") if words[0] == "EPSCAN" for event in old["events"]]
        old = sorted((1 << 40) + (event["partition_sequence"] << 16) + event["partition_id"] for event in events)
        self.go_on()
        self.cluster.wait_settled(lag_max=0)
        orders = [stored_until(node, (1 << 63) - 1) for node in self.cluster.nodes]
        found = [position for position, _ in orders[0]]
        self.result.expect(found[: len(old)] == old and found[len(old)] >= FLOOR, "new events follow the old ones")
        self.stop("with positions")
        self.start()
        orders += [stored_until(node, found[-1]) for node in self.cluster.nodes]
        self.result.expect(all(each == orders[0] for each in orders), "all nodes have one order, also after a restart")

    def delete(self, answers: list[Answer]) -> None:
        """Deletes every third stream, if its name is plain, and checks that all its events are erased in the logs. The
        other streams must stay intact."""
        for node in self.cluster.nodes:
            node.config |= {"deletion.streams": "*", "deletion.within_ms": 1000}
        # The recorded commands are `ESVER stream PARTITION_KEY key`.
        streams = sorted({(words[1], words[3]) for words, _ in answers if words[0] == "ESVER"})
        names = {name for name, _ in streams[::3] if name.isascii() and re.fullmatch(r"[\w/-]+", name)}
        self.start()
        first = self.cluster.nodes[0]
        with first.client() as client:
            send(client, [("DEL", f"{{{key}}}{name}") for name, key in streams if name in names])
        wait_gone(first)
        kept = [(words, old) for words, old in answers if words[0] == "ESCAN" and words[1] not in {*names, DELETIONS}]
        pages = [page for words, page in answers if words[0] == "EPSCAN"]
        erased = {event["event_id"] for page in pages for event in page["events"] if event["event_name"] == "$erased"}
        self.compare(first, kept, "before other streams were deleted")
        self.stop("after deletions")
        # This reads the stopped nodes' files. An event's fields 1 to 3 are its id, its type and its stream.
        for logs in self.cluster.offline().values():
            events = [event for log in logs.values() for events in log.partitions().values() for event in events]
            wrong = [str(event) for event in events
                     if (event[2] == "$erased") != (event[3] in names or event[1] in erased)]
            self.expect_none(wrong if names and kept else ["nothing to compare"], "events in the files")

    def grow(self, answers: list[Answer]) -> None:
        """Adds two nodes. They are asked while the first is away, so they must have the events and the votes."""
        cluster, first = self.cluster, self.cluster.nodes[0]
        give_port(cluster)
        self.start()
        done = command(first, "add")
        self.result.expect(done.returncode == 0, f"cluster add: {done.stderr}")
        others = [join(cluster, index) for index in (1, 2)]
        wait_placed(cluster, 0, 1, 2)
        first.stop()
        cluster.wait_settled(lag_max=0)
        for node in others:
            self.compare(node, answers, "the node that it has joined")
        self.stop("grown to three nodes")

    def copy(self) -> None:
        """What `tail` prints of an old store, `append` stores in a new one: the same streams, with the same events."""
        node = self.cluster.nodes[0]
        lines = node.cli("tail", "--all", "--from", "start", "--no-follow", "--json", "-d", node.dir).stdout
        with Node(os.path.join(self.base, "copy"), node.port + 10, node.config, node.build) as copy:
            words = [node.binary, "append", "-d", copy.dir]
            done = subprocess.run(
                words, input=lines, env=copy.environment(), capture_output=True, text=True, check=False
            )
            self.result.expect(done.returncode == 0, f"a copy: {done.stderr}")
            old = [(words, answer) for words, answer in self.lines("answers")
                   if words[0] in ("EGET", "ESVER", "DBSIZE") and DELETIONS not in json.dumps([words, answer])]
            # A deleted stream's versions are kept by placeholders.
            old = [(words, answer) for words, answer in old if words[0] != "ESVER" or answer is not None]
            for _, event in old:
                if isinstance(event, dict):  # a copy's events may come in another order in their partition
                    event.pop("partition_sequence")
                    event.pop("transaction_id")
                    for name in "due", "due_name":  # its schedules are ordinary events
                        event.pop(name, None)
            self.compare(copy, old, "the old version, of which it is a copy")

    def start(self) -> None:
        self.cluster.start()
        self.cluster.wait_settled(lag_max=0)

    def stop(self, state: str) -> None:
        self.expect_none(self.cluster.stop(), "its stop")
        self.verify(state)

    def restore(self) -> None:
        """Restores the data, if it is a backup or the product's archive. The restored node uploads nothing."""
        node = self.cluster.nodes[0]
        sources, config = glob.glob(os.path.join(self.base, "backups", "2*")), node.config
        if "archive" in self.about:
            sources = [os.path.join(self.base, VAULT)]
            node.config = config | archive_config(self.base, self.about["archive"]["key"])
        for source in sources:
            for words in ["verify", source], ["restore", source, "-d", node.dir]:
                done = node.cli(*words, check=False)
                self.result.expect(done.returncode == 0, f"sierradb {words[0]}: {done.stdout}{done.stderr}")
        node.config = config

    def ship_on(self) -> None:
        """The node that wrote the archive is upgraded, and adds to it. A restore has the objects of both versions."""
        node = self.cluster.nodes[0]
        os.rename(os.path.join(self.base, WRITER), node.dir)
        config, node.config = node.config, node.config | archive_config(self.base, self.about["archive"]["key"])
        generations = os.listdir(os.path.join(self.base, VAULT))
        self.start()
        self.go_on()
        wait_archived(node)
        with node.client() as client:
            answers = list(everything(client))
        self.stop("after it has shipped")
        self.result.expect(os.listdir(os.path.join(self.base, VAULT)) == generations, "it keeps its generation")
        node.config = config
        shutil.rmtree(node.dir)
        self.restore()
        self.start()
        self.compare(node, answers, "the node that wrote the archive")

    def verify(self, when: str) -> None:
        for node in self.cluster.nodes:
            clean, output = node.verify()
            self.result.expect(clean, f"sierradb verify, {when}: {output}")

    def compare(self, node: Node, answers: list[Answer], whose: str) -> None:
        problems = []
        with node.client() as client:
            for words, old in answers:
                new = ask(client, words)
                if found := difference(corrected(words, old, new), new):
                    problems.append(f"{' '.join(words)}: {found}")
        self.expect_none(problems, f"{os.path.basename(node.dir)} answers as {whose}")

    def send_again(self, node: ClusterNode) -> None:
        """Repeats the recorded idempotent appends, which must get their first replies. An EAPPEND with the same id or
        idempotency key, but another event type, must be refused."""
        problems = []
        with node.client() as client:
            for unit, old in self.lines("again"):
                if found := difference(old, [ask(client, words) for words in unit]):
                    problems.append(f"{unit}: {found}")
                other = [*unit[0][:2], "Other", *unit[0][3:]]
                if other[0] == "EAPPEND" and (reply := ask(client, other)) != "-EXISTS":
                    problems.append(f"{other}: {reply}")
        self.expect_none(problems, f"appends that are sent again to node {node.index}")

    def go_on(self) -> None:
        """Appends one event to each stream, through the nodes in turn. Each must get its stream's next version, and its
        partition's next sequence number."""
        problems, answers = [], self.lines("answers")
        pages = [old["events"] for words, old in answers if words[0] == "EPSCAN" and old["events"]]
        events = [event for page in pages for event in page if event["stream_id"] != DELETIONS]
        lasts = {(event["stream_id"], event["partition_key"]): event["stream_version"] for event in events}
        sequences = {page[-1]["partition_id"]: page[-1]["partition_sequence"] for page in pages}
        clients = [node.client() for node in self.cluster.nodes]
        for ((stream, key), version), client in zip(lasts.items(), itertools.cycle(clients)):
            words = ["EAPPEND", stream, "GoesOn", "PARTITION_KEY", key, "EXPECTED_VERSION", str(version)]
            reply = ask(client, [*words, "PAYLOAD", FILLING])
            partition = reply.get("partition_id") if isinstance(reply, dict) else None
            sequences[partition] = sequences.get(partition, -1) + 1
            want = {"stream_version": version + 1, "partition_sequence": sequences[partition]}
            if found := difference(want, reply):
                problems.append(f"{stream}: {found}")
        self.expect_none(problems, f"{len(lasts)} streams go on")
        for client in clients:
            client.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.cluster.close()
        shutil.rmtree(self.base)
