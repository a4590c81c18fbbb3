"""Data directories of a version that is released, which all later ones must open (directories.py)."""

import glob
import itertools
import json
import os
import shutil
import tarfile
import tempfile
from collections.abc import Iterable, Mapping
from typing import Self

from answers import Answer, everything, plain
from entries import Command, entries, filling, is_repeatable
from network import Loopback
from nodes import Cluster
from support import ids, resp
from support.node import wait_for

# A summary stands for the first 32 segments, once there are more.
SEGMENTS_MIN = 33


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
        """Appends them; those with tokens twice, and the second answer is kept."""
        with self.cluster.alive()[0].client(timeout=30.0) as client:
            for unit in units:
                replies = [client.ok(*command) for command in unit]
                parts = [part for reply in replies if isinstance(reply, list) for part in reply]
                assert not any(isinstance(part, resp.Error) for part in parts), parts
                if is_repeatable(unit):
                    again = [client.ok(*command) for command in unit]
                    assert plain(again) == plain(replies), (unit, replies, again)
                    self.again.append([[in_json(command) for command in unit], plain(again)])

    def answers(self) -> list[Answer]:
        with self.cluster.alive()[0].client(timeout=30.0) as client:
            return list(everything(client, int(client.ok("CONFIG", "GET", "partition.count")["partition.count"])))

    def pack(self, name: str, answers: list[Answer], folders: Iterable[str] = ("n0",)) -> None:
        """An archive of these folders, of what a node says about them, and of how to start it."""
        path = os.path.join(self.folder, name + ".tar.xz")
        about = {"config": self.config, "nodes": self.cluster.count}
        lists = {"about.ndjson": [about], "answers.ndjson": answers, "again.ndjson": self.again}
        for file_name, lines in lists.items():
            with open(os.path.join(self.base, file_name), "w", encoding="utf-8") as file:
                file.writelines(json.dumps(line) + "\n" for line in lines)
        with tarfile.open(path, "w:xz", preset=9) as archive:
            for entry in [*lists, *folders]:
                archive.add(os.path.join(self.base, entry), entry, filter=archived)
        print(f"{name}: {len(answers)} answers, {os.path.getsize(path)} bytes", flush=True)


def in_json(command: Command) -> list[str]:
    """The words' bytes one by one."""
    return [(word if isinstance(word, bytes) else word.encode()).decode("latin-1") for word in command]


def archived(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """Of nobody, and without what belongs to one run of a node."""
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


def make(build: str, port: int, folder: str) -> None:
    for kind in single, sealed, cluster:
        kind(build, port, folder)
