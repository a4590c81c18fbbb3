#!/usr/bin/env python3
"""The fence, the decision, the swap and the cancelling of a split (proto/split.h), in all their interleavings.

tests/model/split.py [--deep] [--only NAME]... [--trace RULE]

A split builds new buckets (children) from the old ones (parents). Bucket 0 commits a plan, and each child's first
replica, the divider, copies its parent's log. In a round, bucket 0 raises a counter, the step, which fences a log
against writes while it is odd. Each divider then closes its log at that fence and reports. The coordinator switches if
all have reported, and each node swaps its parents for the children. Otherwise writes resume.

A scene is a small cluster with its faults, and a rule is one precaution of the protocol (SCENES, RULES). This program
explores each scene with all rules, then once without each rule. A case passes if nothing is violated with all rules,
or if something is without its rule. The last line is "N passed, N failed".

The parents' Raft is taken as given (bucket.pml checks it): a new leader has the committed entries and any part of the
rest. Each parent has one child here, whose replicas are explicit. Gossip may be of any age, so whatever was once
committed or reported may be heard at any later time, in any order. The coordinator stores nothing, so any request that
such gossip justifies may reach the leader. There is no clock: a round may time out at any moment.

A staged replica is a child's before the switch. A bound is a log's promise that later events get higher positions in
the global order. A hello is the first message between two nodes. The rules about erasures keep deleted content from
being reported as gone while a node's directory "buckets", "next" (children) or "previous" (old parents) has it.

Once a child can elect a leader, it counts as taking writes. That leader must have each committed write of its parent
once, and the parent must serve no fresh read. From every state, the split must be able to end without a further fault.
Not modelled: the archive, histories, changes of members, and the renames within a swap, which a start completes."""
import argparse
import itertools
import sys
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator
from typing import NamedTuple

SWITCHED = 999  # the last step (SPLIT_STEP_SWITCHED); it is odd, so the parents stay fenced for good

# rule: (the scene that shows it, what is done instead)
RULES = {
    "fence": ("one node", "a fenced leader takes writes"),
    "no_timeout": ("rounds", "a leader lifts its fence after a timeout"),
    "higher_step": ("rounds", "the resumption of an earlier round lifts a fence"),
    "step_committed": ("rounds", "gossip spreads a step that isn't committed"),
    "step_always": ("rounds", "gossip spreads steps only while a plan is open"),
    "step_recovered": ("one node", "recovery forgets the step"),
    "step_truncated": ("one node", "a truncation leaves the step as it is"),
    "read_index": ("one node", "a fenced leader tells its read index"),
    "fenced_read": ("one node", "a fenced replica counts as in sync"),
    "whole_batches": ("one node", "recovery keeps copied entries without the mark of how far they reach"),
    "fence_committed": ("one node", "a divider closes at a fence that isn't committed"),
    "bound": ("one node", "a divider closes without a bound"),
    "own_steps": ("one node", "a child inherits its parent's steps"),
    "report_synced": ("one node", "a divider reports before its sync"),
    "report_current": ("one node", "the report of an earlier round counts"),
    "all_dividers": ("rounds", "one divider's report is enough for the switch"),
    "compare_step": ("one node", "a late request for the switch is taken in a later round"),
    "cancel_unfenced": ("one node", "a fenced log takes a cancel"),
    "plan_committed": ("one node", "gossip spreads a cancel that isn't committed"),
    "report_committed": ("disks", "a divider reports what only its own disk has"),
    "own_voters": ("disks", "a child inherits its parent's voters"),
    "send_synced": ("disks", "a divider sends entries before its sync"),
    "all_ready": ("disks", "a round begins when the dividers are ready, although a follower has no log yet"),
    "outvoted": ("disks", "a divider that lacks a follower's entries waits for votes"),
    "hello": ("disks", "a hello doesn't tell of the switch"),
    "compare_plan": ("same nodes", "a late request is taken whatever plan it names"),
    "report_of_plan": ("same nodes", "a report counts whatever plan its node has stored"),
    "progress_of_plan": ("same nodes", "netd takes a staged replica's progress for that of the newest stored plan"),
    "entries_of_plan": ("other nodes", "staged replicas of different plans replicate to each other"),
    "switch_of_plan": ("other nodes", "a node that hears of the last step switches to the plan that it has stored"),
    "files_of_plan": ("other nodes", "a swap takes the staged files without asking which plan made them"),
    "source_knows": ("erasure", "a node serves a divider before it has stored the plan"),
    "wait_behind": ("erasure", "an erasure doesn't wait for a node that is behind the newest plan"),
    "wait_leftovers": ("erasure", "an erasure doesn't wait for cancelled children and replaced parents"),
}


class Entry(NamedTuple):
    kind: str  # "write" (for the child), "sibling" (a write for another child), "step", "plan" or "config"
    value: int  # a write's id, a step, a plan's revision, or the only voter


class Scene(NamedTuple):
    plans: tuple[tuple[tuple[int, ...], ...], ...]  # for each plan and each child: its nodes, the divider first
    writes: tuple[tuple[int, str], ...]  # the bucket and the kind of each write
    faults: frozenset[str]
    fault_count: int
    begins_with: tuple[Entry, ...] = ()  # what each parent has committed before the plan
    erases: bool = False  # the parent's replica is on node 0, and has erased content that it hasn't compacted yet


OLD_WRITE = Entry("write", 0)
SCENES = {
    "one node": Scene((((0,),),), ((0, "write"), (0, "sibling")),
                      frozenset({"leader", "timeout", "cancel", "crash"}), 3),
    "rounds": Scene((((0,), (0,)),), ((1, "write"),), frozenset({"leader", "timeout", "cancel"}), 2),
    "disks": Scene((((0, 1, 2),),), (), frozenset({"crash", "disk"}), 1, (Entry("config", 0), OLD_WRITE)),
    "same nodes": Scene((((0,),), ((0,),)), ((0, "write"),), frozenset({"leader", "timeout", "cancel"}), 2),
    "other nodes": Scene((((0, 1, 2),), ((1, 0),)), (), frozenset({"cancel"}), 1, (OLD_WRITE,)),
    "erasure": Scene((((1,),),), (), frozenset({"cancel"}), 1, (OLD_WRITE,), erases=True),
}


class Parent(NamedTuple):
    """A parent's leader."""
    log: tuple[Entry, ...]
    commit: int
    step: int  # as the leader has it in memory, which differs from its log only without some rule


class Copy(NamedTuple):
    """A child's log."""
    birth: int = 0  # its bootstrap id; 0: there is no log
    entries: tuple[Entry, ...] = ()
    copied: int = 0  # so many of the parent's entries are divided
    closed: int = 0  # the step of the last fence that it has reached
    high: int = 0  # its highest position or bound. A write's position is its index in the parent


class Replica(NamedTuple):
    disk: Copy = Copy()
    memory: Copy = Copy()


class Node(NamedTuple):
    replicas: tuple[Replica, ...]  # for each child
    revision: int = 0  # of the stored plan: twice its number, and one more once it has ended
    files: int = 0  # the number of the plan that the replicas belong to; 0: there are none
    has_swapped: bool = False
    has_previous: bool = False
    content: frozenset[str] = frozenset()  # the directories with the erased content


class Report(NamedTuple):
    kind: str  # "ready", "closed" or "failed"
    node: int
    revision: int
    child: int
    step: int = 0


class Status(NamedTuple):
    """What a node gossips for erasures, in one message."""
    node: int
    revision: int
    has_swapped: bool
    has_copies: bool
    has_compacted: bool


class State(NamedTuple):
    parents: tuple[Parent, ...]
    nodes: tuple[Node, ...]
    reports: frozenset[Report] = frozenset()  # all that were ever sent
    statuses: frozenset[Status] = frozenset()  # likewise
    writes: int = 0
    faults: int = 0
    lost_disks: int = 0


Steps = Iterator[tuple[str, State]]
Origins = dict[State, tuple[State, str] | None]


class ViolationError(Exception):
    """A guarantee doesn't hold."""


def put[T](items: tuple[T, ...], index: int, item: T) -> tuple[T, ...]:
    return (*items[:index], item, *items[index + 1:])


def values(log: Iterable[Entry], kind: str) -> list[int]:
    return [entry.value for entry in log if entry.kind == kind]


def last(log: Iterable[Entry], kind: str) -> int:
    return [0, *values(log, kind)][-1]


def highest_position(log: tuple[Entry, ...], kinds: tuple[str, ...] = ("write", "sibling")) -> int:
    return max((idx for idx, entry in enumerate(log, 1) if entry.kind in kinds), default=0)


def committed(parent: Parent) -> tuple[Entry, ...]:
    return parent.log[:parent.commit]


def is_fenced(step: int) -> bool:
    return step % 2 == 1


def is_open(revision: int) -> bool:
    return revision > 0 and revision % 2 == 0


def is_prefix(one: Copy, other: Copy) -> bool:
    """Whether `other` continues `one`. Logs of different bootstraps have nothing in common."""
    return one.birth == 0 or (one.birth == other.birth and one.copied <= other.copied)


def with_parent(s: State, b: int, parent: Parent) -> State:
    return s._replace(parents=put(s.parents, b, parent))


def with_entry(s: State, b: int, kind: str, value: int) -> State:
    log, commit, step = s.parents[b]
    return with_parent(s, b, Parent((*log, Entry(kind, value)), commit, value if kind == "step" else step))


def with_node(s: State, n: int, node: Node) -> State:
    return s._replace(nodes=put(s.nodes, n, node))


def with_replica(s: State, n: int, b: int, replica: Replica) -> State:
    return with_node(s, n, s.nodes[n]._replace(replicas=put(s.nodes[n].replicas, b, replica)))


class Model:
    def __init__(self, scene: Scene, without: str | None = None) -> None:
        self.scene, self.without = scene, without
        self.buckets = range(len(scene.plans[0]))
        self.empty = Node((Replica(),) * len(self.buckets))

    def rule(self, name: str) -> bool:
        assert name in RULES
        return name != self.without

    def start(self) -> State:
        """The first plan is committed, and no node has heard of it."""
        logs = [self.scene.begins_with + (Entry("plan", 2),) * (b == 0) for b in self.buckets]
        nodes = (self.empty,) * (1 + max(n for plan in self.scene.plans for child in plan for n in child))
        if self.scene.erases:
            nodes = put(nodes, 0, self.empty._replace(content=frozenset({"buckets"})))
        return self.gossip(State(tuple(Parent(log, len(log), 0) for log in logs), nodes))

    def staged(self, s: State) -> Iterator[tuple[int, int, tuple[int, ...]]]:
        """Each running staged replica: its node, its child, and all nodes of that child."""
        for n, node in enumerate(s.nodes):
            if node.files and not node.has_swapped:
                for b, members in enumerate(self.scene.plans[node.files - 1]):
                    if n in members:
                        yield n, b, members

    def followers(self, s: State, members: tuple[int, ...]) -> list[int]:
        """The followers that a divider reaches. Nodes with different bucket counts refuse each other."""
        return [n for n in members[1:] if s.nodes[n].files and not s.nodes[n].has_swapped
                and (s.nodes[n].files == s.nodes[members[0]].files or not self.rule("entries_of_plan"))]

    # --- steps that the store takes by itself: each yields (what happened, the next state) ---

    def progress(self, s: State) -> Steps:
        yield from self.parents(s)
        newest = last(s.parents[0].log, "plan")
        for revision in filter(is_open, values(committed(s.parents[0]), "plan")):
            if is_open(newest) and (revision == newest or not self.rule("compare_plan")):
                yield from self.coordinator(s, revision)
        for n, node in enumerate(s.nodes):
            yield from self.aftermath(s, n) if node.has_swapped else self.supervisor(s, n)
            if "buckets" in node.content:
                yield f"node {n} compacts", with_node(s, n, node._replace(content=node.content - {"buckets"}))
        for n, b, members in self.staged(s):
            if n == members[0]:
                yield from self.divider(s, b, members)

    def parents(self, s: State) -> Steps:
        decider = s.parents[0]
        heard = values(committed(decider) if self.rule("step_committed") else decider.log, "step")
        if not self.rule("step_always") and not is_open(last(committed(decider), "plan")):
            heard = []
        for b, parent in enumerate(s.parents):
            if parent.commit < len(parent.log):
                yield (f"parent {b} commits {' '.join(map(str, parent.log[parent.commit]))}",
                       with_parent(s, b, parent._replace(commit=parent.commit + 1)))
            for step in heard if b > 0 else ():
                is_news = step > parent.step or (not self.rule("higher_step") and not is_fenced(step))
                if is_news and step != SWITCHED and (is_fenced(step) or is_fenced(parent.step)):
                    yield f"parent {b} appends step {step}", with_entry(s, b, "step", step)

    def coordinator(self, s: State, revision: int) -> Steps:
        """The requests about this open plan that the leader of bucket 0 takes."""
        leader, done = s.parents[0], committed(s.parents[0])
        if leader.step == SWITCHED:
            return
        plan = self.scene.plans[revision // 2 - 1]
        reports = {(r.kind, r.node, r.child, r.step) for r in s.reports
                   if r.revision == revision or not self.rule("report_of_plan")}
        has_failed = any(kind == "failed" for kind, *_ in reports)
        if not is_fenced(leader.step):
            if has_failed:
                yield "the coordinator cancels", with_entry(s, 0, "plan", revision + 1)
            elif all(("ready", n, b, 0) in reports for b, members in enumerate(plan)
                     for n in (members if self.rule("all_ready") else members[:1])):
                yield f"the coordinator fences with step {leader.step + 1}", with_entry(s, 0, "step", leader.step + 1)
            return
        if has_failed and leader.step == last(done, "step"):
            yield "the coordinator resumes", with_entry(s, 0, "step", leader.step + 1)
        enough = all if self.rule("all_dividers") else any
        for seen in filter(is_fenced, values(done, "step")):
            counted = [seen] if self.rule("report_current") else range(seen + 1)
            if (seen == leader.step or not self.rule("compare_step")) and enough(
                    any(("closed", members[0], b, step) in reports for step in counted)
                    for b, members in enumerate(plan)):
                yield f"the coordinator switches after round {seen}", with_entry(s, 0, "step", SWITCHED)

    def supervisor(self, s: State, n: int) -> Steps:
        node, done = s.nodes[n], committed(s.parents[0])
        for revision in values(done if self.rule("plan_committed") else s.parents[0].log, "plan"):
            if revision > node.revision:
                yield (f"node {n} stores plan {revision // 2} as {'open' if is_open(revision) else 'cancelled'}",
                       with_node(s, n, node._replace(revision=revision)))
        if node.files and node.revision > 2 * node.files:
            if 2 * node.files + 1 not in values(done, "plan"):
                raise ViolationError(f"node {n} deletes the children of a plan that may still switch")
            yield (f"node {n} stops and deletes the children of plan {node.files}",
                   with_node(s, n, self.empty._replace(revision=node.revision, content=node.content - {"next"})))
        if not node.files and is_open(node.revision) and any(
                n in members for members in self.scene.plans[node.revision // 2 - 1]):
            yield f"node {n} starts its staged replicas", with_node(s, n, node._replace(files=node.revision // 2))
        # Bucket 0 may lose its quorum with the first swap. Only hellos tell of the switch from then on.
        if self.rule("hello") if any(other.has_swapped for other in s.nodes) else last(done, "step") == SWITCHED:
            number = (last(done, "plan") if self.rule("switch_of_plan") else node.revision) // 2
            yield f"node {n} swaps to plan {number}", with_node(s, n, self.swapped(node, number))

    def swapped(self, node: Node, number: int) -> Node:
        """Returns the node after its switch to this plan, with a restart that loses what wasn't synced."""
        if node.files != number and self.rule("files_of_plan"):
            node = self.empty._replace(content=node.content - {"next"})
        renamed = {"buckets": "previous", "next": "buckets"}
        return Node(tuple(Replica(r.disk, r.disk) for r in node.replicas), 2 * number + 1, node.files, True,
                    self.scene.erases, frozenset(renamed[name] for name in node.content))

    def aftermath(self, s: State, n: int) -> Steps:
        node = s.nodes[n]
        if node.has_previous and all(self.electable(s, b) for b in self.buckets):
            yield (f"node {n} deletes its parents",
                   with_node(s, n, node._replace(has_previous=False, content=node.content - {"previous"})))

    def divider(self, s: State, b: int, members: tuple[int, ...]) -> Steps:
        n = members[0]
        disk, memory = s.nodes[n].replicas[b]
        theirs = {f: s.nodes[f].replicas[b].disk for f in self.followers(s, members)}
        if self.rule("outvoted") and not all(is_prefix(copy, memory) for copy in theirs.values()):
            if s.lost_disks == 0:
                raise ViolationError(f"the divider of child {b} gets no votes, although no disk was lost")
            failure = Report("failed", n, 2 * s.nodes[n].files, b)
            yield f"the divider of child {b} reports its failure", s._replace(reports=s.reports | {failure})
        if memory.birth == 0:
            if 2 * (1 + sum(copy.birth == 0 for copy in theirs.values())) > len(members):
                first = Copy(birth=10 * s.nodes[n].files + s.lost_disks)
                yield f"the divider of child {b} bootstraps", with_replica(s, n, b, Replica(first, first))
            return
        sent = disk if self.rule("send_synced") else memory
        for f, copy in theirs.items():
            if copy != sent and is_prefix(copy, sent):
                yield f"node {f} replicates child {b}", with_replica(s, f, b, Replica(sent, sent))
        if memory != disk:
            yield f"the divider of child {b} syncs", with_replica(s, n, b, Replica(memory, memory))
        else:
            yield from self.fetch(s, n, b)

    def fetch(self, s: State, n: int, b: int) -> Steps:
        """The divider on node n copies all that parent b has committed, and closes its log if that ends in a fence.

        Only where crashes can happen is the sync a step of its own."""
        source, old, done = s.nodes[0], s.nodes[n].replicas[b].disk, committed(s.parents[b])
        if self.scene.erases and (source.has_swapped or (self.rule("source_knows") and not is_open(source.revision))):
            return
        kinds = {"write": True, "step": not self.rule("own_steps"), "config": not self.rule("own_voters")}
        step = last(done, "step") if self.rule("fence_committed") else s.parents[b].step
        if step == SWITCHED:  # nothing that matters can follow
            return
        new = old._replace(entries=old.entries + tuple(e for e in done[old.copied:] if kinds.get(e.kind)),
                           copied=len(done), high=max(old.high, highest_position(done, ("write",))))
        if is_fenced(step):
            new = new._replace(closed=step, high=highest_position(done) if self.rule("bound") else new.high)
        if "buckets" in source.content and old.copied == 0:
            s = with_node(s, n, s.nodes[n]._replace(content=s.nodes[n].content | {"next"}))
        if new != old:
            yield (f"the divider of child {b} copies {new.copied} entries" + f", and closes {step}" * is_fenced(step),
                   with_replica(s, n, b, Replica(old if "crash" in self.scene.faults else new, new)))

    def gossip(self, s: State) -> State:
        """Nodes say at once how they stand. The delay is in the hearing."""
        reports = set()
        for n, b, members in self.staged(s):
            node = s.nodes[n]
            revision = 2 * node.files if self.rule("progress_of_plan") else node.revision
            own = node.replicas[b].disk if self.rule("report_synced") else node.replicas[b].memory
            if own.birth:
                reports.add(Report("ready", n, revision, b))
            if n == members[0] and own.closed:
                voters = values(own.entries, "config") or members
                holders = [n, *(f for f in self.followers(s, members) if s.nodes[f].replicas[b].disk == own)]
                if 2 * sum(v in holders for v in voters) > len(voters) or not self.rule("report_committed"):
                    reports.add(Report("closed", n, revision, b, own.closed))
        statuses = {Status(n, node.revision, node.has_swapped, self.has_copies(node), "buckets" not in node.content)
                    for n, node in enumerate(s.nodes) if self.scene.erases}
        return s._replace(reports=s.reports | reports, statuses=s.statuses | statuses)

    def has_copies(self, node: Node) -> bool:
        has_leftovers = node.has_previous if node.has_swapped else node.files > 0
        return is_open(node.revision) or (has_leftovers and self.rule("wait_leftovers"))

    # --- steps that may never happen: those of clients and of the operator, and faults ---

    def chances(self, s: State) -> Steps:
        if s.writes < len(self.scene.writes):
            b, kind = self.scene.writes[s.writes]
            if not is_fenced(s.parents[b].step) or not self.rule("fence"):
                yield (f"parent {b} appends {kind} {s.writes + 1}",
                       with_entry(s, b, kind, s.writes + 1)._replace(writes=s.writes + 1))
        revision = last(s.parents[0].log, "plan")
        if not is_open(revision) and revision // 2 < len(self.scene.plans):
            yield f"the operator makes plan {revision // 2 + 1}", with_entry(s, 0, "plan", revision + 1)
        if s.faults < self.scene.fault_count:
            for kind, what, after in itertools.chain(self.faults_of_parents(s), self.faults_of_nodes(s)):
                if kind in self.scene.faults and after != s:
                    yield what, after._replace(faults=s.faults + 1)

    def faults_of_parents(self, s: State) -> Iterator[tuple[str, str, State]]:
        for b, (log, commit, step) in enumerate(s.parents):
            for kept in range(commit, len(log) + 1):
                found = last(log[:kept], "step") if self.rule("step_truncated") else step
                new = Parent(log[:kept], commit, found if self.rule("step_recovered") else 0)
                yield "leader", f"parent {b} gets a leader that lacks {len(log) - kept} entries", with_parent(s, b, new)
            may_resume = b == 0 or not self.rule("no_timeout")
            if may_resume and is_fenced(step) and step != SWITCHED and step == last(log[:commit], "step"):
                yield "timeout", f"round {step} times out in parent {b}", with_entry(s, b, "step", step + 1)
        revision = last(s.parents[0].log, "plan")
        if is_open(revision) and not (is_fenced(s.parents[0].step) and self.rule("cancel_unfenced")):
            yield "cancel", "the operator cancels", with_entry(s, 0, "plan", revision + 1)

    def faults_of_nodes(self, s: State) -> Iterator[tuple[str, str, State]]:
        for n, node in enumerate(s.nodes):
            for b, (disk, memory) in enumerate(node.replicas):
                kept = disk if self.rule("whole_batches") else disk._replace(entries=memory.entries)
                yield "crash", f"child {b} crashes on node {n}", with_replica(s, n, b, Replica(kept, kept))
            if s.lost_disks == 0:
                yield "disk", f"node {n} loses its disk", with_node(s, n, self.empty)._replace(lost_disks=1)

    # --- what must hold in each state ---

    def electable(self, s: State, b: int) -> list[Copy]:
        """The logs that can win the election of a child in service. A replica without a log has no vote."""
        members = self.scene.plans[last(committed(s.parents[0]), "plan") // 2 - 1][b]
        logs = [s.nodes[n].replicas[b].disk for n in members if s.nodes[n].has_swapped]
        logs = [log for log in logs if log.birth]
        return [log for log in logs if 2 * sum(is_prefix(other, log) for other in logs) > len(members)]

    def check(self, s: State) -> None:
        revision = last(committed(s.parents[0]), "plan")
        for n, node in enumerate(s.nodes):
            if node.has_swapped and not is_open(revision):
                raise ViolationError(f"node {n} has switched to a cancelled plan")
            if node.has_swapped and (node.revision != revision + 1 or node.files not in (0, revision // 2)):
                raise ViolationError(f"node {n} serves the children of another plan")
        for b, parent in enumerate(s.parents):
            for log in self.electable(s, b):
                self.check_child(b, parent, log)
        if any(node.content for node in s.nodes) and self.may_say_gone(s):
            raise ViolationError("an erasure is reported as gone while a file has its content")

    def check_child(self, b: int, parent: Parent, log: Copy) -> None:
        done = committed(parent)
        acknowledged, copied = values(done, "write"), values(log.entries, "write")
        if copied != acknowledged:
            raise ViolationError(f"child {b} has the writes {copied}, and its parent has acknowledged {acknowledged}")
        if log.high < highest_position(done):
            raise ViolationError(f"child {b} stores events at positions that a reader has passed")
        if is_fenced(last(log.entries, "step")):
            raise ViolationError(f"child {b} is fenced for good")
        # A follower that has the last write but not the fence would serve the read that this index belongs to.
        if not (is_fenced(parent.step) and self.rule("read_index")):
            raise ViolationError(f"parent {b} answers a linearizable read while its child takes writes")
        if not (is_fenced(last(done, "step")) and self.rule("fenced_read")):
            raise ViolationError(f"a replica of parent {b} counts as in sync while its child takes writes")

    def may_say_gone(self, s: State) -> bool:
        """Whether any mix of old and new gossip says so."""
        heard = [[status for status in s.statuses if status.node == n] for n in range(len(s.nodes))]
        for view in itertools.product(*heard):
            if len({status.has_swapped for status in view}) > 1 or any(status.has_copies for status in view):
                continue
            holder = self.scene.plans[-1][0][0] if view[0].has_swapped else 0
            is_anyone_behind = len({status.revision for status in view}) > 1
            if view[holder].has_compacted and not (is_anyone_behind and self.rule("wait_behind")):
                return True
        return False

    def has_ended(self, s: State) -> bool:
        """Whether all buckets take writes, no plan is open, and no leftovers remain."""
        if all(node.has_swapped for node in s.nodes):
            return all(self.electable(s, b) for b in self.buckets) and not any(node.has_previous for node in s.nodes)
        return (all(parent.commit == len(parent.log) and not is_fenced(parent.step) for parent in s.parents)
                and not is_open(last(s.parents[0].log, "plan")) and not any(node.files for node in s.nodes))


def trace_to(state: State, origins: Origins, violation: str) -> list[str]:
    trace = [f"WRONG: {violation}"]
    while origin := origins[state]:
        state, what = origin
        trace.insert(0, what)
    return trace


def explore(model: Model) -> tuple[list[State], list[str] | None]:
    """Breadth first. Returns the states, and the shortest trace to a violation or None."""
    start = model.start()
    origins: Origins = {start: None}
    queue = deque([start])
    leads_to: defaultdict[State, list[State]] = defaultdict(list)  # by progress alone
    while queue:
        state = queue.popleft()
        try:
            model.check(state)
            for is_progress, steps in ((True, model.progress(state)), (False, model.chances(state))):
                for what, changed in steps:
                    after = model.gossip(changed)
                    if is_progress:
                        leads_to[after].append(state)
                    if after not in origins:
                        origins[after] = (state, what)
                        queue.append(after)
        except ViolationError as violation:
            return list(origins), trace_to(state, origins, str(violation))
    can_end = set(filter(model.has_ended, origins))
    queue.extend(can_end)
    while queue:
        earlier = set(leads_to[queue.popleft()]) - can_end
        can_end |= earlier
        queue.extend(earlier)
    stuck = next((state for state in origins if state not in can_end), None)
    return list(origins), trace_to(stuck, origins, "the split can never end") if stuck else None


def holds(scene: Scene) -> bool:
    """A scene in which the last plan never switches would prove little."""
    states, trace = explore(Model(scene))
    switched = sum(all(node.has_swapped and node.revision // 2 == len(scene.plans) for node in s.nodes) for s in states)
    print(f"{len(states):,} states, {switched:,} of them after the last swap", *(trace or []), sep="\n    ")
    return trace is None and switched > 0


def is_needed(rule: str) -> bool:
    scene, instead = RULES[rule]
    trace = explore(Model(SCENES[scene], rule))[1]
    print(f"If {instead}: " + (f"{trace[-1]}, after {len(trace) - 1} steps" if trace else "NOT FOUND"))
    return trace is not None


def report(name: str, passed: bool) -> bool:
    print("PASSED" if passed else "FAILED", name, flush=True)
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--deep", action="store_true", help="one more fault in each scene, and faults of all kinds")
    parser.add_argument("--only", choices=SCENES, action="append", metavar="NAME", help="this scene and its rules")
    parser.add_argument("--trace", choices=RULES, metavar="RULE", help="the shortest counterexample without this rule")
    options = parser.parse_args()
    if options.trace:
        print(*explore(Model(SCENES[RULES[options.trace][0]], options.trace))[1] or ["no violation"], sep="\n")
        return 0
    results = []
    for name in options.only or SCENES:
        scene = SCENES[name]
        if options.deep:
            scene = scene._replace(faults=scene.faults | {"leader", "timeout", "cancel"},
                                   fault_count=scene.fault_count + 1)
        results.append(report(name, holds(scene)))
        results += [report(f"without {rule}", is_needed(rule)) for rule in RULES if RULES[rule][0] == name]
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
