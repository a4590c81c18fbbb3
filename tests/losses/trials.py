"""The course of a cell.

A single node is verified and started with the damaged file. It must give no wrong reply. If it refuses a request or
doesn't start, its status and `verify` must say why, and the manual's way out must lead to a store that is intact.

In a cluster, the damaged node and the lagging one start first, and get an append. Then the intact one follows, and the
cluster must repair itself.

In the end, an erasure must become `gone`, and then no file may have anything that was erased."""

import contextlib
import random
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

from support.cluster import Cluster
from support.node import Node, StartError
from support.resp import Closed

from .facts import Event, Facts
from .oracle import Fault, Oracle, check_all, eventually, expect, problems_of
from .rescue import Aftermath, rescue, touched_events
from .story import COMPACTING, INTACT, LAGGING, VICTIM, console_at, copy_tree, make_nodes, stream_named
from .table import Cell, Way, remove

# A damaged node may let a request wait until this ends. An error that comes too early is retried.
IMPATIENT = {"network.request_timeout_ms": 200}
# The two nodes get so many tries of an append to elect a leader, which they mustn't always do. These take about three
# election timeouts. A slow machine may thus miss a fault, but reports none that isn't there.
ELECTION_TRIES = 5


class Trial:
    def __init__(self, cell: Cell, folder: Path, port: int, build: str, seed: int, patience_s: float) -> None:
        self.cell, self.folder, self.patience_s = cell, folder, patience_s
        self.chance = random.Random(f"{seed} {cell.name}")
        self.nodes = make_nodes(cell.store.shape, folder, port, build)
        self.node = self.nodes[VICTIM if len(self.nodes) > 1 else 0]
        if cell.kind.name == "figures":
            self.node.config |= console_at(port)
        self.facts: Facts = cell.store.facts.copy()
        self.stage = "at the start"
        self.faults: list[str] = []

    def run(self) -> list[str]:
        """Returns the faults."""
        for node in self.nodes:
            copy_tree(self.cell.store.copy("present" if node is self.node else Path(node.dir).name), node.dir)
        if self.cell.mishap != "none":
            self.cell.strike(Path(self.node.dir))
        with Cluster(self.nodes), self.noting():
            if len(self.nodes) == 1:
                self.try_single()
            else:
                self.try_cluster()
        return self.faults

    @contextlib.contextmanager
    def noting(self) -> Iterator[None]:
        try:
            yield
        except (Fault, StartError, Closed, TimeoutError) as error:
            self.faults += (f"{text} ({self.stage})" for text in error.args)

    def try_single(self) -> None:
        top, way = Path(self.node.dir), self.cell.kind.way
        touched = touched_events(self.cell, top)
        is_clean, verdict = self.node.verify()
        is_rescuable = way is Way.RESCUE or way is Way.ACCEPT_LOSS and not is_clean
        if is_rescuable:
            copy_tree(top, self.folder / "unstarted")
        trouble = None
        with self.noting():
            trouble = self.try_damaged()
            self.expect_named(trouble, is_clean)
        self.node.kill()
        if is_rescuable and (trouble or self.faults or not self.node.verify()[0]):
            # An operator may rescue the directory as it is, or after a start has shown the loss.
            if self.faults or self.chance.choice([False, True]):
                self.node.dir, self.facts = str(self.folder / "unstarted"), self.cell.store.facts.copy()
            self.try_rescue(touched)
        elif self.faults or trouble and way is Way.RESTORE:
            return
        elif trouble:
            expect(way is Way.REMOVE and re.search("[Rr]emove", verdict), f"no way out: after a start, {trouble}")
            remove(top / self.cell.path)
            expect(not (trouble := self.try_damaged()), f"no way out: {trouble}")
        self.stage += ", after a restart"
        self.node.config |= COMPACTING
        self.start(self.node)
        self.check_gone()
        self.check_verified()

    def expect_named(self, trouble: str | None, is_clean: bool) -> None:
        """`verify` knows neither the node's settings nor its cluster. If only those contradict meta.json, the node
        says so."""
        is_told = self.cell.kind.name in ("meta.json", "DIR") and re.search("meta.json|directory|refuse", trouble or "")
        expect(not trouble or not is_clean or is_told, f"not named: verify finds nothing, but {trouble}")

    def try_damaged(self) -> str | None:
        """Returns how the node refused to work, if it did."""
        self.stage = "on the damaged node"
        usual, self.node.config = self.node.config, self.node.config | IMPATIENT
        try:
            self.start(self.node)
        except StartError as error:
            return f"the node doesn't start: {error}"
        finally:
            self.node.config = usual
        with Oracle(self.node, self.facts, self.patience_s, lambda: problems_of(self.node)) as oracle:
            oracle.judge()
        if any("lost the end" in problem for problem in problems_of(self.node)):
            expect(not self.node.verify()[0], "not named: verify finds nothing beside the node that has lost its end")
        self.node.stop()
        return oracle.refusals[0] if oracle.refusals else None

    def try_rescue(self, touched: set[Event]) -> None:
        self.stage = f"after a rescue of {Path(self.node.dir).name}/"
        damaged = self.node
        self.node = Node(self.folder / "rescued", damaged.port, damaged.config, damaged.build, wait=None)
        self.nodes.append(self.node)
        report = rescue(self.cell, damaged, self.node)
        (self.folder / "restore.txt").write_text(report, encoding="utf-8")
        self.start(self.node)
        with Oracle(self.node, self.facts, self.patience_s) as oracle:
            check_all(Aftermath(oracle, touched, report).settle, oracle.judge)
        self.node.stop()

    def try_cluster(self) -> None:
        self.stage = "without the intact node"
        for node in self.nodes:
            node.config |= COMPACTING | IMPATIENT
        self.start(self.nodes[LAGGING])
        try:
            self.start(self.node)
        except StartError as error:
            self.help_replica(f"the node doesn't start: {error}")
        self.try_minority()
        if self.refuses_files():
            self.help_replica("the node refuses a log")
            self.try_minority()
        self.stage = "with all nodes"
        self.start(self.nodes[INTACT])
        if problem := self.await_healthy(unless=self.lasting_problem()):
            self.help_replica(problem)
            self.await_healthy()
        with Oracle(self.node, self.facts, self.patience_s) as oracle:
            oracle.judge()
        self.check_gone()
        self.await_healthy()

    def try_minority(self) -> None:
        """The two nodes may serve if the damaged one has lost nothing that the lagging one lacks."""
        stream = stream_named("account")
        with Oracle(self.node, self.facts, self.patience_s, lambda: True) as oracle:
            last = self.facts.last_versions[stream]
            for _ in range(ELECTION_TRIES):
                oracle.check_appends([stream])
                if self.facts.last_versions[stream] > last:
                    oracle.check_streams()
                    return

    def refuses_files(self) -> bool:
        """Waits until each of the node's buckets has opened its log, or one has refused to."""
        def has_refused() -> bool:
            return "event=bucket.open_failed" in self.node.log_text()

        eventually(self.patience_s, lambda: not has_refused() and any(
            process["state"] != "up" for process in self.node.status()["processes"]) and "never started: a bucket")
        return has_refused()

    def lasting_problem(self) -> str | None:
        """Returns a pattern for what `cluster status` says if no other replica can repair this cell."""
        if self.cell.kind.name == "meta.json":
            return f"says that it is node {VICTIM}, but hasn't got that node's data directory|refuse each other"
        if self.cell.kind.way is Way.ACCEPT_LOSS and (self.cell.place, self.cell.mishap) == ("next", "newer"):
            return "is corrupt"  # The log has a hole, with entries that the others have never had.
        return None

    def help_replica(self, trouble: str) -> None:
        """Follows the manual where a cluster doesn't repair itself: it replaces the node, or removes the files
        that the node refuses."""
        self.node.kill()
        self.expect_named(trouble, self.node.verify()[0])
        if self.lasting_problem():
            remove(Path(self.node.dir))
        else:
            expect(self.cell.kind.name == "boot" or self.cell.mishap in ("foreign", "peer"), f"no way out: {trouble}")
            remove(Path(self.node.dir, self.cell.path))
        shutil.move(self.node.log_path, self.folder / "refusal.log")
        self.start(self.node)

    def start(self, node: Node) -> None:
        """Waits until the node takes connections, which a damaged one does before it can serve."""
        def complaint() -> object:
            if node.process.poll() is not None:
                node.process = None
                raise StartError(node.log_tail(3))
            try:
                node.client().close()
            except (OSError, Closed) as error:
                return f"never started: {error}"
            return None

        node.start(wait=False)
        eventually(self.patience_s, complaint)

    def await_healthy(self, unless: str | None = None) -> str | None:
        """Waits until the cluster has no problem, or one that matches `unless`, which it returns."""
        found = []

        def complaint() -> object:
            problems = Cluster(self.nodes).report(VICTIM, check=False).get("problems", ["no reply"])
            found.extend(each for each in problems if unless and re.search(unless, each))
            return not found and problems and f"not repaired: cluster status says {problems}"

        eventually(self.patience_s, complaint)
        return found[0] if found else None

    def check_gone(self) -> None:
        stream = stream_named("account")
        with Oracle(self.node, self.facts, self.patience_s) as oracle:
            oracle.check_appends([stream])
            oracle.check_streams()
            oracle.await_compaction(self.facts.by_stream()[stream][-1])
        for path in Path(self.node.dir).rglob("*"):
            try:
                content = path.read_bytes() if path.is_file() else b""
            except FileNotFoundError:  # A merge has replaced it.
                continue
            for event in self.facts.erased:
                expect(event.mark not in content, f"leaked: {path.relative_to(self.folder)} has the erased {event}, "
                       "which the node calls gone")

    def check_verified(self) -> None:
        def complaint() -> object:
            is_clean, verdict = self.node.verify()
            return not is_clean and f"not repaired: verify says {verdict}"

        eventually(self.patience_s, complaint)
        expect(not (problems := problems_of(self.node)), f"not repaired: the status says {problems}")
