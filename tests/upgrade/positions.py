"""Tests how positions, the numbers that order all events, begin in a store of a version that had none.

They begin when a command asks for one, and not before, which raises the data format. Old events get computed positions
below FLOOR, which are the same on all replicas. New events get stored ones from FLOOR on. While any node runs the old
version, commands that need positions must be refused. `stored_until` reads a node's events as (position, type), and
asserts that they agree with each partition's order."""

from answers import Answer
from directories import Directory
from loaded import RETRIED, SMALL, trial_of
from nodes import ClusterNode, wait_for
from ordered_load import OrderedLoad, stored_until
from released import Release
from support.ordered import FLOOR
from support.report import Result
from support.resp import Error
from trial import Trial

ORDER_FORMAT = 9


def computed(answers: list[Answer]) -> list[int]:
    """Returns the positions that the old version's events must get, ascending. The formula is that of
    common/position.h: old events begin at 2^40, and are ordered by their sequence number, and then by their partition,
    which takes 16 bits."""
    events = [event for words, old in answers if words[0] == "EPSCAN" for event in old["events"]]
    return sorted((1 << 40) + (event["partition_sequence"] << 16) + event["partition_id"] for event in events)


def begin_in(archive: str, build: str, port: int, result: Result) -> None:
    """Begins positions in an old directory. Its replies must stay, its events come first, and new ones follow.
    `archive` is a tar file with that directory, and the old version's replies to reads ("answers"). `compare` repeats
    those reads. `send_again` repeats idempotent appends, which must get their first replies. `go_on` appends to each
    stream, which must take its next version."""
    with Directory(archive, [build], port, result) as directory:
        directory.restore()
        directory.start()
        nodes, answers = directory.cluster.nodes, directory.lines("answers")
        old = computed(answers)
        with nodes[-1].client() as client:
            # EPOSITION returns the store's end. Without stored positions, that lies just below the first possible one.
            result.expect(int(client.ok("EPOSITION")) == FLOOR - 1, "no position is stored")
        for node in nodes:
            result.expect(node.data_format() == ORDER_FORMAT, f"node {node.index} has the format of positions")
            found = [position for position, _ in stored_until(node, FLOOR)]
            result.expect(found == old, f"node {node.index} has {len(found)} old events, of {len(old)}")
            directory.compare(node, answers, "the old version")
            directory.send_again(node)
        directory.go_on()
        lists = [stored_until(node, (1 << 63) - 1) for node in nodes]
        found = [position for position, _ in lists[0]]
        result.expect(found[: len(old)] == old and found[len(old)] >= FLOOR, "new events follow the old ones")
        directory.stop("with positions")
        directory.start()
        lists += [stored_until(node, found[-1]) for node in nodes]
        result.expect(all(each == lists[0] for each in lists), "all nodes have one order, also after a restart")


def is_on(node: ClusterNode) -> bool:
    """Tells whether INFO says that positions are on."""
    with node.client() as client:
        return b"positions:on" in client.ok("INFO", "server")


def upgrade(trial: Trial, release: Release, build: str) -> None:
    """Upgrades node by node, and checks that positions are refused meanwhile. The second node loses its disk."""
    first = trial.cluster.nodes[0]
    for node in trial.cluster.nodes:
        if first.build == build:
            with first.client() as client:
                for words in ("EPOSITION",), ("XRANGE", "$all", "-", "+"), ("EPSCAN", 0, 0, 0, "FIELDS", 1, "position"):
                    reply, why = client.cmd(*words), f"TRYAGAIN node {node.index} runs {release.version}"
                    trial.expect(isinstance(reply, Error) and reply.text.startswith(why), f"{words}: {reply!r}")
        trial.fault(f"node {node.index} becomes today's version")
        node.stop()
        node.build = build
        if node.index == 1:
            node.wipe()
        node.start()
        trial.cluster.wait_settled()
        trial.wait_progress(f"with node {node.index} upgraded")


def begin_under_load(release: Release, seed: int, build: str, port: int, result: Result) -> None:
    """The first ordered reads race with each other, and with the Trial's writers and subscribers.

    The Trial is three nodes under clients that use no positions. `healed` marks the end of its faults, and its `finish`
    checks that no acknowledged event is lost, doubled or moved. Those clients may have seen only errors that allow a
    retry (RETRIED). OrderedLoad adds clients that use positions. Its `finish` checks that all nodes and readers have
    the same events in one order, at the acknowledged positions, and that no append lies before an end that was reported
    earlier."""
    with trial_of(port, seed, result, config=SMALL, build=release.build(), writers=8) as trial:
        nodes = trial.begin().cluster.nodes
        formats = [node.data_format() for node in nodes]
        upgrade(trial, release, build)
        result.expect([node.data_format() for node in nodes] == formats, "the upgrade leaves the format as it was")
        result.expect(not any(map(is_on, nodes)), "positions are off")
        trial.fault("positions begin")
        with OrderedLoad(nodes, seed) as load:
            wait_for("positions are on", lambda: all(map(is_on, nodes)))
            trial.wait_progress("with positions", least=100)
            load.wait_progress("with positions")
            trial.say(load.finish(result))
        result.expect(all(node.data_format() == ORDER_FORMAT for node in nodes), "all nodes have the new format")
        trial.healed()
        trial.finish()
        result.expect(set(trial.refusals()) <= RETRIED, f"clients were told {trial.refusals()}")
