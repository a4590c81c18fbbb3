"""Data directories that a released version wrote (make_directories.py): today's program gives back every event, in
every way that it can be asked for; knows appends that are sent again; and goes on where the old one ended. Single
nodes then grow, and the new nodes answer the same. In the end, streams are deleted from the old files."""

import glob
import itertools
import json
import os
import shutil
import subprocess
import tarfile
import tempfile
from typing import Any, Self

import released
from answers import Answer, ask, difference, everything
from network import Loopback
from nodes import Cluster, ClusterNode
from scenarios_grow import command, give_port, join, wait_placed
from support.marks import send
from support.node import Node, wait_for
from support.report import Result

HERE = os.path.dirname(os.path.abspath(__file__))
FAILURES_SHOWN = 5
# Fills segments, so that both versions meet indexes of the other.
FILLING = "." * 20000


class Directory:
    """One archive, unpacked. builds: of its nodes, in turn. released: the build of its own version, where there is
    one."""

    def __init__(self, archive: str, builds: list[str], released: str | None, port: int, result: Result) -> None:
        self.name = os.path.relpath(archive, HERE).removesuffix(".tar.xz") + (" (mixed)" if len(builds) > 1 else "")
        self.base, self.result, self.released = tempfile.mkdtemp(prefix="sierradb-old-"), result, released
        with tarfile.open(archive) as file:
            file.extractall(self.base)
        about = self.lines("about")[0]
        self.cluster = Cluster(Loopback(about["nodes"], port), self.base, about["config"], builds[0])
        for node, build in zip(self.cluster.nodes, itertools.cycle(builds)):
            node.build = build

    def lines(self, name: str) -> list[Any]:
        with open(os.path.join(self.base, name + ".ndjson"), encoding="utf-8") as file:
            return [json.loads(line) for line in file]

    def expect(self, good: bool, what: str) -> bool:
        return self.result.expect(good, f"{self.name}: {what}")

    def expect_none(self, problems: list[str], what: str) -> None:
        shown = "".join(f"\n    {problem}" for problem in problems[:FAILURES_SHOWN])
        self.expect(not problems, f"{what}: {len(problems)} problems{shown}")

    def run(self) -> None:
        self.restore()
        self.verify("as it was written")
        self.start()
        for node in self.cluster.nodes:
            self.compare(node, self.lines("answers"), "the old version")
            self.send_again(node)
        if self.cluster.count == 1:
            self.copy()
        self.go_on()
        self.cluster.wait_settled(lag_max=0)
        with self.cluster.nodes[-1].client(timeout=30.0) as client:
            answers = list(everything(client, int(client.ok("CONFIG", "GET", "partition.count")["partition.count"])))
        self.stop("written to by both versions")
        if self.released:
            self.go_back(answers)
        if self.cluster.count == 1:
            self.grow(answers)
        if "mixed" not in self.name:
            self.delete(answers)

    def delete(self, answers: list[Answer]) -> None:
        """Every third stream loses its content in all files. The others stay whole."""
        for node in self.cluster.nodes:
            node.build = self.cluster.build
            node.config |= {"deletion.streams": "*", "deletion.within_ms": 1000}
        streams = sorted({(words[1], words[3]) for words, _ in answers if words[0] == "ESVER"})
        names = {name for name, _ in streams[::3] if name.isascii() and name.replace("-", "").isalnum()}
        self.start()
        first = self.cluster.nodes[0]
        with first.client(timeout=30.0) as client:
            send(client, [("DEL", f"{{{key}}}{name}") for name, key in streams if name in names])

        def is_gone() -> bool:
            rows = first.cli("deletions", "--json", "-d", first.dir, check=False).stdout.splitlines()
            return {json.loads(row)["on_disk"] for row in rows} == {"gone"}

        wait_for("the deleted streams are on no disk", is_gone, 120.0, 0.1)
        kept = [(words, old) for words, old in answers if words[0] == "ESCAN" and words[1] not in names]
        self.compare(first, kept, "before other streams were deleted")
        self.stop("after deletions")
        for logs in self.cluster.offline().values():
            events = [event for log in logs.values() for events in log.partitions().values() for event in events]
            wrong = [str(event) for event in events if (event[2] == "$erased") != (event[3] in names)]
            self.expect_none(wrong if names and kept else ["nothing to compare"], "events in the files")

    def grow(self, answers: list[Answer]) -> None:
        """The first node is away when the others are asked: they have the events, and the votes."""
        cluster, first = self.cluster, self.cluster.nodes[0]
        first.build = cluster.build
        give_port(cluster)
        self.start()
        done = command(first, "add")
        self.expect(done.returncode == 0, f"cluster add: {done.stderr}")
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
            self.expect(done.returncode == 0, f"a copy: {done.stderr}")
            old = [
                (words, answer) for words, answer in self.lines("answers") if words[0] in ("EGET", "ESVER", "DBSIZE")
            ]
            for _, event in old:
                if isinstance(event, dict):  # a copy's events may come in another order in their partition
                    event.pop("partition_sequence")
                    event.pop("transaction_id")
            self.compare(copy, old, "the old version, of which it is a copy")

    def start(self) -> None:
        self.cluster.start()
        self.cluster.wait_settled(lag_max=0)

    def stop(self, state: str) -> None:
        self.expect_none(self.cluster.stop(), "its stop")
        self.verify(state)

    def go_back(self, answers: list[Answer]) -> None:
        """The old version reads what today's has added, and passes over files that it doesn't know."""
        if "sealed" in self.name:
            unknown = glob.glob(os.path.join(self.base, "n*", "buckets", "*", "segments", "*", "name.nidx"))
            self.expect(bool(unknown), "sealed segments have files with the names of their events")
        for node in self.cluster.nodes:
            node.build = self.released
        self.start()
        for node in self.cluster.nodes:
            self.compare(node, answers, "today's version")
        self.stop("back at the old version")

    def restore(self) -> None:
        """Where it is a backup."""
        for backup in glob.glob(os.path.join(self.base, "backups", "2*")):
            node = self.cluster.nodes[0]
            for words in ["verify", backup], ["restore", backup, "-d", node.dir]:
                done = node.cli(*words, check=False)
                self.expect(done.returncode == 0, f"sierradb {words[0]}: {done.stdout}{done.stderr}")

    def verify(self, when: str) -> None:
        for node in self.cluster.nodes:
            clean, output = node.verify()
            self.expect(clean, f"sierradb verify, {when}: {output}")

    def compare(self, node: Node, answers: list[Answer], whose: str) -> None:
        problems = []
        with node.client(timeout=30.0) as client:
            for words, old in answers:
                if found := difference(old, ask(client, words)):
                    problems.append(f"{' '.join(words)}: {found}")
        self.expect_none(problems, f"{os.path.basename(node.dir)} answers as {whose}")

    def send_again(self, node: ClusterNode) -> None:
        """The same events get the same answer; others with their tokens are refused."""
        problems = []
        with node.client(timeout=30.0) as client:
            for unit, old in self.lines("again"):
                if found := difference(old, [ask(client, words) for words in unit]):
                    problems.append(f"{unit}: {found}")
                other = [*unit[0][:2], "Other", *unit[0][3:]]
                if other[0] == "EAPPEND" and (reply := ask(client, other)) != "-EXISTS":
                    problems.append(f"{other}: {reply}")
        self.expect_none(problems, f"appends that are sent again to node {node.index}")

    def go_on(self) -> None:
        """Each stream takes its next version, each partition its next sequence, at any node."""
        problems, answers = [], self.lines("answers")
        lasts = {tuple(words[1:]): old for words, old in answers if words[0] == "ESVER"}
        pages = [old["events"] for words, old in answers if words[0] == "EPSCAN" and old["events"]]
        sequences = {page[-1]["partition_id"]: page[-1]["partition_sequence"] for page in pages}
        clients = [node.client(timeout=30.0) for node in self.cluster.nodes]
        for ((stream, option, key), version), client in zip(lasts.items(), itertools.cycle(clients)):
            words = ["EAPPEND", stream, "GoesOn", option, key, "EXPECTED_VERSION", str(version), "PAYLOAD", FILLING]
            reply = ask(client, words)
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


def run(build: str, port: int, result: Result) -> None:
    why = released.why_not()
    old = None if why else released.build()
    if why:
        print(f"SKIPPED: going back, and nodes of two versions, need the released version: {why}", flush=True)
        result.skipped += 1
    archives = [(path, [build]) for path in sorted(glob.glob(os.path.join(HERE, "*", "*.tar.xz")))]
    if old:
        archives += [(path, [old, build]) for path, _ in archives if path.endswith("/cluster.tar.xz")]
    for path, builds in archives:
        with Directory(path, builds, old, port, result) as directory:
            result.run(directory.run)
            print(f"{directory.name}: {len(directory.lines('answers'))} answers compared", flush=True)
