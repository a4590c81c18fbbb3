"""The Hypothesis state machine of the product's model test. An example starts a real store, and runs a series of
random steps on it: appends, consumer groups, deletions, personal fields, reads, faults and an operator's commands.

A rule only turns its drawn values into a call of another module. That module sends the requests, updates the model of
what the store must hold (`world.model`), and raises Broken if a reply contradicts it. After the last step, `end` stops
the faults and checks that all background work finishes. Together they check four promises: nothing is lost, erased
content is gone, limits hold, and everything that was begun ends.

No rule is written for a particular fault. What a rule draws never depends on the store, whose timing varies: it draws
numbers, which pick from the streams, groups and requests that there are. So a failure can be replayed and shrunk.

A `ref` is a stream's name as commands write it. A `draft` is an event before it is stored, with a unique number as its
`mark`. A `schedule` is an event that was appended with a delay. `when` says whether a request is sent now, twice, or
only by a later step, like one that the network has delayed.

A trim removes a stream's oldest events, and an erasure destroys their content. The keys `$all`, `$ce-`, `$et-`, `$tag-`
and `$partition-` select all events, or those of a category, a type, a tag or a partition. A bucket is a Raft group. The
type `$entry` stands for a plain Redis entry."""

import functools
import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule
from support.cluster import make_unlisted

from . import (
    committers,
    copies,
    deleters,
    disasters,
    edits,
    losses,
    members,
    people,
    pipelines,
    projections,
    readers,
    rescues,
    splits,
    starts,
    users,
    workers,
    writers,
)
from .broken import Fault, expect
from .history import World, observe_all
from .model import DAY_S, HOUR_S, PARTITIONS, Draft, Event, Selection, Stream, Trim
from .store import Site, Store

UUID = "0f5e9f2c-94a1-4b0e-a1d7-3f1f0a6a7c11"
# Braces give a stream another one's partition key, or state a key. The store's retention policies trim the last two
# streams.
STREAMS = ("job-1", "job:2", "job-mail:3", "job", "jobs-4", "bill-{job-1}", "{job:2}note", "{" + UUID + "}job-1",
           'job:"ü" [*]', "job-" + "x" * 251, "newest-1", "aged-1")
TYPES, TAGS, CONSUMERS = ("Sent", "Paid"), ("person:1", "person:2", "é"), ("ann", "bob", "cat")


def one_of[T](*values: T) -> st.SearchStrategy[T]:
    """A value that is there twice is drawn twice as often. Shrinking prefers the first."""
    return st.sampled_from(range(len(values))).map(values.__getitem__)


def settings_of(**choices: st.SearchStrategy[Any]) -> st.SearchStrategy[dict[str, Any]]:
    return st.fixed_dictionaries({}, optional=choices)


numbers, flags = one_of(*range(12)), st.booleans()
whens = one_of("now", "now", "now", "now", "twice", "late")
trims = (st.builds(Trim, max_len=one_of(0, 1, 3), acked=flags, is_approximate=flags)
         | st.builds(Trim, min_id=one_of(1, 4, 30), acked=flags))
retentions = st.builds(Trim, max_len=one_of(None, 1, 4), max_age_s=one_of(1, HOUR_S, 30 * DAY_S, None), acked=flags)
# A draft is drawn as (stream, type, tags, extra bytes, delay in ms). An append adds its form, the offset of its version
# from the next one, and whether and how it trims.
drafts = st.tuples(numbers, one_of(*TYPES, *TYPES, "$entry"), one_of((), TAGS[:1], TAGS[1:2], TAGS),
                   one_of(0, 0, 500, 9000), one_of(None, None, None, None, 0, 100, 1000, HOUR_S * 1000))
appends = st.tuples(drafts, one_of(*writers.Append.FORMS, "XADD IDMP"), one_of(None, None, None, 0, -1),
                    one_of(False, False, False, True), trims)
selections = st.tuples(one_of("stream", "stream", "stream", "$ce", "$ce", "$all", "$partition", "$et", "$tag"), numbers,
                       numbers, one_of(None, None, None, "match", "type", "tag"))
group_settings = settings_of(LEASE=one_of([100], [0]), MAXDELIVERIES=one_of([1], [2], [0]), BACKOFF=one_of([50, 200]))
group_starts = one_of("0", "0", "0", "$", 0, 3)
clock_errors = one_of(0, 0, 2 * HOUR_S, -2 * HOUR_S, 3 * DAY_S, -40 * DAY_S, 365 * DAY_S)
# Each number is a start that is killed after so many writes and syncs.
first_kills = st.lists(one_of(*range(12), *range(12, 100, 6)), max_size=2)
configs = st.fixed_dictionaries({
    "bucket.count": one_of(1, 2), "segment.compression": flags, "runs.content": one_of("events", "events", "addresses"),
    "groups.max_pending": one_of(1000, 6), "cache.capacity_bytes": one_of("16MiB", "1MiB")})


def pick[T](things: Sequence[T], number: int) -> T:
    return things[number % len(things)]


def step(function: Callable[..., None]) -> Callable[..., None]:
    """Wraps a rule: counts the step, skips it if it is left out, and reports its failure. After a failure, the example
    does nothing more."""

    @functools.wraps(function)
    def run(self: "Product", **drawn: Any) -> None:
        if self.has_ended or self.site.without & {function.__name__, drawn.get("what")}:
            return
        self.has_ended = True
        self.site.steps += 1
        try:
            function(self, **drawn)
            losses.remember(self.world)
            self.has_ended = False
        except Exception as error:
            self.on_failure(error)

    return run


class Product(RuleBasedStateMachine):
    def __init__(self, site: Site, on_failure: Callable[[Exception], None]) -> None:
        """`on_failure` gets each step's exception, and raises it again unless the run is to go on."""
        super().__init__()
        self.site, self.on_failure, self.has_ended = site, on_failure, False
        self.world: World = None
        self.refs: list[str] = []
        self.projections = [projections.Projection(Selection(key)) for key in ("$all", "$ce-job", "$et-Paid")]
        self.saved: disasters.Saved | None = None
        self.copy: copies.Copy | None = None

    @initialize(config=configs, has_archive=flags, refs=st.lists(one_of(*STREAMS), min_size=2, max_size=4, unique=True),
                groups=st.lists(st.tuples(selections, group_settings), min_size=1, max_size=3), kills=first_kills,
                error_s=one_of(0, 0, 0, -40 * DAY_S), is_unlisted=one_of(False, False, True),
                joins=one_of(0, 0, 1, 2, 3, 4))
    @step
    def begin(self, config, has_archive, refs, groups, kills, error_s, is_unlisted, joins):
        may_grow = "change_members" not in self.site.without
        self.world, self.refs = World(Store(self.site, config, has_archive)), refs
        self.world.store.set_clocks(error_s)
        if is_unlisted and may_grow:
            make_unlisted(self.world.store.nodes)
            kills = ()
        self.world.store.start(kills)
        # A new node refuses reads until it has found its archive empty. It then reloads, which closes connections.
        self.world.store.ask("EPSEQ", 0)
        for selection, settings in groups:
            workers.create(self.world, self.selection(*selection), "a", "0", settings)
        writers.burst(self.world, [self.draft(number, TYPES[0], TAGS[:1], 0, None) for number in range(8)])
        for subjects in people.SUBJECTS[:2], people.SUBJECTS[-1:]:
            people.order(self.world, self.draft(len(subjects), TYPES[1]), subjects)
        for _ in range(joins * may_grow):
            members.join(self.world)

    # These methods turn drawn numbers into streams, drafts and groups.

    def stream(self, number: int) -> Stream:
        return self.world.model.stream(pick(self.refs, number))

    def draft(self, number: int, *content: Any) -> Draft:
        return Draft(self.stream(number).ref, next(self.world.marks), *content)

    def append_of(self, draft, form, lag, has_trim, trim) -> writers.Append:
        version = None if lag is None else max(len(self.stream(draft[0]).events) + lag, 0)
        return writers.Append(self.draft(*draft), form, version, trim if has_trim else None).fitted()

    def selection(self, kind: str, number: int, other: int, filter: str | None) -> Selection:
        stream = self.stream(number)
        categories = [stream.name[:end.start()] for end in re.finditer("[-:]", stream.name)] or [stream.name]
        key = {"stream": stream.ref, "$all": "$all", "$partition": f"$partition-{stream.partition}",
               "$ce": f"$ce-{pick(categories, other)}", "$et": f"$et-{pick(TYPES, other)}",
               "$tag": f"$tag-{pick(TAGS, other)}"}[kind]
        if filter is None or kind not in ("$all", "$partition"):
            return Selection(key)
        values = {"match": ("job-*", "*:*", "job"), "type": TYPES, "tag": TAGS}[filter]
        return Selection(key, **{filter: pick(values, other)})

    def start(self, of: Selection, start: int | str) -> Event | str:
        events = self.world.model.selected(of)
        return start if isinstance(start, str) else pick(events, start) if events else "0"

    def group(self, number: int) -> workers.Name:
        return pick([*self.world.model.groups] or [(self.refs[0], "a")], number)

    def versions(self, stream: Stream, picks: list[int]) -> list[int]:
        """Even numbers count from the stream's start, odd ones from its end."""
        end = max(len(stream.events), 1)
        return sorted({(end - 1 - number // 2 if number % 2 else stream.first + number // 2) % end for number in picks})

    def send(self, when: str, action: Callable[..., object], *arguments: object) -> None:
        """Any request may come again in a later step. A late one comes only then."""
        request = functools.partial(action, self.world, *arguments)
        self.world.requests.append(request)
        for _ in range({"now": 1, "twice": 2, "late": 0}[when]):
            request()

    # Writers.

    @rule(drawn=st.lists(appends, min_size=1, max_size=3), when=whens)
    @step
    def append(self, drawn, when):
        for one in (self.append_of(*each) for each in drawn):
            if one.form == "XADD":
                writers.append(self.world, one)
            else:
                self.send(when, writers.append, one)

    @rule(draft=drafts, count=one_of(4, 12, 30), spread=one_of(1, 4), size=one_of(0, 9000, 28000))
    @step
    def burst(self, draft, count, spread, size):
        number, type, tags, *_ = draft
        writers.burst(self.world, [self.draft(number + i % spread, type, tags, size, None) for i in range(count)])

    @rule(drawn=st.lists(st.tuples(drafts, one_of(None, None, None, 0, -1)), min_size=2, max_size=6))
    @step
    def chain(self, drawn):
        writers.chain(self.world, [self.append_of(draft, "EAPPEND EVENT_ID", lag, False, None) for draft, lag in drawn])

    @rule(drawn=st.lists(appends, min_size=1, max_size=3), watched=st.lists(numbers, max_size=2),
          unless=st.none() | st.tuples(numbers, one_of(*TAGS), flags), when=whens)
    @step
    def transact(self, drawn, watched, unless, when):
        all, conditions = [self.append_of(*each) for each in drawn], []
        if unless is not None:
            stream, tag, is_current = self.stream(unless[0]), *unless[1:]
            after = self.world.store.ask("EQUERY", stream.key, "COUNT", 1000, "FIELDS", 1, "position", "TAGS", tag)
            conditions.append(["EUNLESS", stream.key, "AFTER", after["position"] if is_current else 0, "TAGS", tag])
        arguments = all, [self.stream(number).ref for number in watched], conditions
        if any(one.form == "XADD" for one in all):
            writers.transact(self.world, *arguments)
        else:
            self.send(when, writers.transact, *arguments)

    @rule(drawn=st.lists(drafts, max_size=3), read=st.lists(numbers, min_size=1, max_size=2),
          command=one_of(None, 0, 1, 2), clicks=st.lists(whens, min_size=1, max_size=2), erased=st.none() | numbers,
          variant=one_of(None, None, "more guards", "fewer guards", "reordered"), other=numbers, then=whens)
    @step
    def commit(self, drawn, read, command, clicks, erased, variant, other, then):
        """Sends an ECOMMIT for each of a user's `clicks`: requests with their own ids and equal events. `variant` says
        how a repeat of the last request differs from it."""
        all = [self.draft(number, type.replace("$entry", "Noted"), *rest) for number, type, *rest in drawn]
        reads = [committers.read(self.world, stream) for stream in dict.fromkeys(map(self.stream, read))]
        scope = all[-1].stream if all else reads[0].stream.ref
        request = committers.Request(0, all, reads, None if command is None else (scope, command))
        if erased is not None:
            deleters.erase(self.world, self.stream(erased).ref, self.versions(self.stream(erased), [erased]))
        for when in clicks if request.command else clicks[:1]:
            request = replace(request, id=next(self.world.marks))
            self.send(when, committers.commit, request)
        if variant == "more guards":
            more = [*reads, committers.read(self.world, self.stream(other))]
            self.send(then, committers.commit, replace(request, reads=more))
        elif variant is not None and all:
            change = {"reads": reads[1:]} if variant == "fewer guards" else {"drafts": all[1:] + all[:1]}
            self.send(then, committers.commit, replace(request, **change))

    parts = st.lists(st.tuples(one_of("ECOMMIT", "ECOMMIT", *pipelines.KINDS), numbers, one_of(2, 1, 3)), min_size=3,
                     max_size=6)

    @rule(drawn=st.lists(parts, min_size=1, max_size=3))
    @step
    def pipeline(self, drawn):
        for parts in drawn:
            pipelines.send(self.world, [
                pipelines.Part(kind, [self.draft(number + i, TYPES[0]) for i in range(count)])
                for kind, number, count in parts])

    @rule(numbers=st.lists(one_of(*range(30)), min_size=1, max_size=3))
    @step
    def late(self, numbers):
        for number in numbers if self.world.requests else []:
            pick(self.world.requests, -1 - number)()

    # Groups.

    @rule(selection=selections, name=one_of("a", "b"), start=group_starts, settings=group_settings, by_stream=flags)
    @step
    def create_group(self, selection, name, start, settings, by_stream):
        of = self.selection(*selection)
        order = {"ORDER": ["STREAM"]} if by_stream and not of.is_stream else {}
        workers.create(self.world, of, name, self.start(of, start), {**settings, **order})

    @rule(group=numbers, what=one_of("configure", "configure", "rewind", "consumer", "destroy"), start=group_starts,
          settings=group_settings, consumer=one_of(*CONSUMERS), creates=flags, when=whens)
    @step
    def manage_group(self, group, what, start, settings, consumer, creates, when):
        name = self.group(group)
        if what == "configure":
            self.send(when, workers.configure, name, settings)
        elif what == "rewind":
            workers.rewind(self.world, name, self.start(Selection(name[0]), start))
        elif what == "consumer":
            self.send(when, workers.manage_consumer, name, consumer, creates)
        else:
            workers.destroy(self.world, name)

    rounds = st.lists(st.tuples(
        one_of(*workers.WAYS, "new", "new", "new"), one_of(*CONSUMERS), one_of(1, 3, 100),
        one_of("nothing", "nothing", "XACK", "XACK", "MULTI", "XACKDEL", "FAIL", "FAIL", "DELAY", "SILENT", "FATAL"),
        whens, one_of(0, 0, 0.25)), min_size=1, max_size=5)

    @rule(group=numbers, rounds=rounds, other=numbers)
    @step
    def work(self, group, rounds, other):
        name = self.group(group)
        for way, consumer, count, outcome, when, seconds in rounds:
            ids = workers.take(self.world, name, way, consumer, count)
            if seconds:
                self.world.store.let_pass(seconds)
            if ids and outcome != "nothing":
                self.send(when, *self.outcome(name, ids, outcome, other))

    @rule(group=numbers, consumer=one_of(*CONSUMERS), other=numbers, is_released=flags, when=whens)
    @step
    def handle(self, group, consumer, other, is_released, when):
        if ticket := committers.take_ticket(self.world, self.group(group), consumer):
            self.send(when, committers.handle, self.group(group), ticket, self.draft(other, TYPES[1]), is_released)

    def outcome(self, name: workers.Name, ids: list[str], what: str, other: int) -> tuple[Any, ...]:
        if what == "XACKDEL" and Selection(name[0]).is_stream:
            return deleters.erase_jobs, name[0], [int(id.partition("-")[0]) for id in ids], other % 2 == 0, name[1]
        if what in ("XACK", "XACKDEL"):
            return workers.acknowledge, name, ids
        if what == "MULTI":
            return workers.acknowledge, name, ids, writers.Append(self.draft(other, TYPES[1]))
        return (workers.release, name, ids, "FAIL", 150) if what == "DELAY" else (workers.release, name, ids, what)

    # Deletion.

    @rule(stream=numbers, how=trims, when=whens)
    @step
    def trim(self, stream, how, when):
        self.send(when, deleters.trim, self.stream(stream).ref, how)

    @rule(stream=numbers, how=retentions, when=whens)
    @step
    def retain(self, stream, how, when):
        self.send(when, deleters.retain, self.stream(stream).ref, how if how.max_len or how.max_age_s else None)

    @rule(stream=numbers,
          command=one_of("XDEL", "XDEL", "XDELEX", "XDELEX", "XDELEX", "BELOW", "DEL", "UNLINK", "THROUGH", "VERSIONS"),
          picks=st.lists(numbers, min_size=1, max_size=3), acked=flags, when=whens)
    @step
    def erase(self, stream, command, picks, acked, when):
        stream = self.stream(stream)
        if command == "XDEL":
            self.send(when, deleters.erase, stream.ref, self.versions(stream, picks))
        elif command == "XDELEX":
            self.send(when, deleters.erase_jobs, stream.ref, self.versions(stream, picks), acked)
        elif command in ("THROUGH", "VERSIONS"):
            self.send(when, deleters.erase_bounded, stream.ref, self.versions(stream, picks), command == "THROUGH")
        elif command == "BELOW":
            self.send(when, deleters.erase_below, stream.ref, self.versions(stream, picks)[0] + 1)
        else:
            self.send(when, deleters.delete, command, sorted({stream.ref, self.stream(picks[0]).ref}))

    # Readers.

    @rule(selection=selections, way=one_of(*readers.WAYS), has_checkpoint=flags)
    @step
    def read(self, selection, way, has_checkpoint):
        of = self.selection(*selection)
        reader = self.world.readers.setdefault(of, readers.Reader(of)) if has_checkpoint else readers.Reader(of)
        readers.read_on(self.world, reader, way)
        if not has_checkpoint:
            reader.unsubscribe()

    @rule(number=numbers, is_whole=flags)
    @step
    def project(self, number, is_whole):
        projections.catch_up(self.world, pick(self.projections, number), is_whole)

    @rule(stream=numbers, way=one_of(*readers.LOOKUPS, "browse"), tag=one_of(None, *TAGS))
    @step
    def look_up(self, stream, way, tag):
        if way == "browse":
            readers.browse(self.world, self.stream(stream))
        else:
            readers.look_up(self.world, self.stream(stream), way, tag)

    @rule(user=one_of(*users.USERS), requests=one_of(10, 40), overview=one_of(*users.OVERVIEWS))
    @step
    def log_in(self, user, requests, overview):
        users.attempt(self.world, user, overview)
        users.log_in(self.world, user, requests)

    # Personal fields.

    subjects = one_of(*people.SUBJECTS)

    @rule(drawn=st.lists(st.tuples(drafts, st.lists(subjects, min_size=1, max_size=2)), min_size=1, max_size=3),
          when=whens)
    @step
    def store_personal(self, drawn, when):
        for (number, type, tags, *_), subjects in drawn:
            self.send(when, people.order, self.draft(number, type.replace("$entry", "Noted"), tags), subjects)

    @rule(what=one_of("forget", "forget", "recall"), subject=subjects, when=whens,
          key=one_of("$ce-job", "$et-Paid", "$all"))
    @step
    def use_personal(self, what, subject, when, key):
        if what == "forget":
            self.send(when, people.forget, subject)
        people.recall(self.world, key)

    # The world around the store.

    @rule(seconds=one_of(0.25, 0.25, 1.5, 1.5, 1.5, DAY_S + HOUR_S), node=numbers)
    @step
    def time_passes(self, seconds, node):
        self.world.store.let_pass(seconds)
        self.world.store.use(node)
        observe_all(self.world)

    @rule(longest_s=one_of(1, HOUR_S, HOUR_S, DAY_S, 30 * DAY_S))
    @step
    def expire(self, longest_s):
        for ref in self.refs:
            deleters.check_expiry(self.world, self.world.model.stream(ref), longest_s)

    @rule(what=one_of("process", "process", "node", "stop", "all", "clock", "clock"), number=numbers, node=numbers,
          error_s=st.none() | clock_errors, in_flight=flags)
    @step
    def disturb(self, what, number, node, error_s, in_flight):
        """Kills or stops processes, or sets the clocks, which may happen while a node is down. With `in_flight`, the
        fault waits for the next write that can be retried, and strikes before its reply."""
        store = self.world.store
        nodes = store.nodes if what == "all" else [pick(store.nodes, node)]

        def act() -> None:
            if what == "process":
                store.kill_child(nodes[0], number)
                return
            if what != "clock":
                store.stop(nodes, kills=what != "stop")
            if error_s is not None:
                store.set_clocks(error_s, only_first=len(store.nodes) >= members.REPLICAS and number % 2 == 1)
            for each in nodes if what != "clock" else []:
                each.start(wait=False)

        if in_flight and what != "clock":
            store.ambush = act
        else:
            act()

    @rule(node=st.none() | numbers, seconds=one_of(0.2, 0.05, 0.05, 0.5), stream=numbers, count=one_of(12, 0, 4, 20))
    @step
    def fill_disk(self, node, seconds, stream, count):
        """The appends use up the space that the log has reserved."""
        store = self.world.store
        store.fill(store.nodes if node is None else [pick(store.nodes, node)], seconds)
        writers.burst(self.world, [self.draft(stream, TYPES[0], (), 28000) for _ in range(count)])

    @rule(what=one_of(*["derived"] * 6, "log", *losses.PARTS), node=numbers, number=numbers,
          spared=st.lists(one_of(*losses.DERIVED), max_size=6), harm=one_of("stale", *losses.HARMS))
    @step
    def lose_files(self, what, node, number, spared, harm):
        store = self.world.store
        node = pick(store.nodes, node)
        if what == "derived":
            kinds = [kind for kind in losses.DERIVED if kind not in spared]
            losses.harm_derived(self.world, node, kinds, harm, every=1 + number % 2)
        elif store.is_cluster or members.entries_of(node):
            losses.lose_replica(self.world, node, what, number)
        else:
            rescues.rehearse(self.world, what, number)

    @rule(what=one_of("machine", "machine", "first machine", "volumes", "founders' volumes"), node=numbers,
          directory=one_of(*starts.DIRECTORIES), peers=one_of(*starts.PEERS), forbids=flags, names_peer=flags)
    @step
    def start_empty(self, what, node, directory, peers, forbids, names_peer):
        if what.endswith("machine"):
            node = pick(self.world.store.nodes, 0 if what == "first machine" else node)
            starts.lose_machine(self.world, node, directory, peers, forbids, names_peer)
        else:
            starts.unmount(self.world, what != "volumes", directory.replace("foreign", "unused"), forbids)

    changes = st.tuples(one_of("join", "join", "remove", "remove", "retire", "keep", "abandon", "rebalance"), numbers)

    @rule(changes=st.lists(changes, min_size=1, max_size=3))
    @step
    def change_members(self, changes):
        for what, node in changes:
            if what in ("remove", "abandon"):
                getattr(members, what)(self.world, pick(self.world.store.nodes, node))
            else:
                getattr(members, what)(self.world)

    @rule(what=one_of("split", "split", "split", "edit", "edit", "cancel"), factor=one_of(2, 2, 4), node=numbers,
          sequel=one_of(*splits.SEQUELS), is_late=flags,
          files=st.lists(one_of(*edits.EDITS), min_size=1, max_size=2, unique=True))
    @step
    def split_buckets(self, what, factor, sequel, node, files, is_late):
        if what == "cancel":
            splits.cancel(self.world)
        elif what == "edit":
            edits.split_beside_edits(self.world, factor, files, is_late)
        else:
            splits.split(self.world, factor, sequel, pick(self.world.store.nodes, node))

    @rule(partitions=one_of(PARTITIONS, 4, 32), buckets=one_of(1, 2), run=one_of(*copies.RUNS),
          erasures=one_of(*copies.ERASURES))
    @step
    def update_copy(self, partitions, buckets, run, erasures):
        self.copy = self.copy or copies.begin(self.world, partitions, buckets)
        copies.update(self.world, self.copy, run, erasures)

    def remove_copy(self) -> None:
        if self.copy is not None:
            self.copy.remove()
        self.copy = None

    @rule(what=one_of("person", "gone", "save", "save", "restore", "restore", "merged"), kind=one_of(*disasters.KINDS),
          tag=one_of(*TAGS), more_buckets=one_of(False, False, True), while_running=flags, kills=first_kills,
          is_unused=flags, omits_count=flags)
    @step
    def operate(self, what, kind, tag, more_buckets, while_running, kills, is_unused, omits_count):
        if what == "person":
            deleters.erase_person(self.world, tag)
        elif what == "gone":
            deleters.check_gone(self.world)
        elif what == "merged":
            losses.check_merged(self.world)
        elif self.saved is None:
            self.saved = disasters.save(self.world, kind)
        elif what == "restore":
            projections.catch_up(self.world, pick(self.projections, TAGS.index(tag)), is_whole=False)
            self.remove_copy()
            losses.forget(self.world)
            disasters.restore(self.world, self.saved, more_buckets, while_running, kills, is_unused, omits_count)
            self.saved = None

    # The end.

    @step
    def end(self):
        """Stops the faults, and checks that schedules fire, groups and readers get all events, and erasures and merges
        finish."""
        world, store = self.world, self.world.store
        store.ambush = store.stand_in = None
        store.set_clocks(0)
        self.drain()
        waiting = [schedule.due_ms for stream in world.model.streams.values() if (schedule := stream.schedule())]
        store.let_pass(max(0, max(waiting, default=0) - store.clock_ms()) / 1000)
        store.eventually(Fault.NEVER_FIRES, self.schedules)
        self.drain()
        for reader in [*world.readers.values(), readers.Reader(Selection("$all"))]:
            readers.read_on(world, reader, "scan" if reader.subscriber is None else "subscription")
        for projection in self.projections:
            projections.catch_up(world, projection, is_whole=True)
        for ref in self.refs:
            readers.read_on(world, readers.Reader(Selection(ref)), "XRANGE")
        people.recall(world, "$ce-job")
        deleters.check_gone(world)
        losses.check_merged(world)
        self.check_files()

    def drain(self) -> None:
        for name in self.world.model.groups:
            workers.drain(self.world, name)

    def schedules(self) -> list[Event]:
        observe_all(self.world)
        return [one for stream in self.world.model.streams.values() if (one := stream.schedule()) and one.is_promised]

    def check_files(self) -> None:
        """Verifies the stopped nodes' files. A search must also find a stored event in them, or the searches for erased
        content would prove nothing."""
        store = self.world.store
        members.settle(store)
        store.stop(store.nodes, kills=True)
        store.check_processes()
        losses.remove_unnoticed(self.world)
        for node in store.nodes:
            done = store.attempt("verify", node=node)
            expect(done.returncode == 0, Fault.CRASHED, done.stdout + done.stderr)
        people.check_files(self.world)
        lasting = [event for event in self.world.model.events() if event.is_promised and not event.stream.retentions()]
        for event in lasting[-1:]:
            expect(any(deleters.on_disk(self.world, [event.draft])), Fault.NOT_STORED, f"no file has {event}")

    def teardown(self) -> None:
        if self.world is None:
            return
        try:
            self.end()
        finally:
            for reader in self.world.readers.values():
                reader.unsubscribe()
            self.remove_copy()
            self.world.store.close()
