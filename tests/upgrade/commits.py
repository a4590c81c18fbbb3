"""Tests an application with today's Python client, while its cluster is upgraded to ECOMMIT node by node.

An older leader would skip ECOMMIT's guards. So until the last node is upgraded, the newer commands must be refused, the
data format must stay, and the client must fall back on older commands. At each stage and at each node, every command of
the application must take effect exactly once.

ECOMMIT stores events atomically if its guards, such as expected versions, hold. `db.decide(f, id)` appends what f
returns, once for each id. The fallback records that id in a marker, an extra event. With a `scope`, the server records
it, which has no fallback. `switch` restarts a node with another build, and waits until all replicas are in sync."""

import sys
import tempfile

from network import Loopback
from nodes import Cluster
from programs import CLIENT
from released import ROOT
from support.commits import event, request
from support.resp import Error
from support.timing import DEADLINE_S
from tags import ask
from workers import switch

sys.path.insert(0, str(ROOT / CLIENT))

from sierradb import Client, Group, NewEvent, RefusedError, UnavailableError  # noqa: E402

COMMITS_FORMAT = 15
NEWER = [request(event("newer")), ("EERASE", "wallet", "VERSIONS", 0), ("ESCAN", "$all", "-", "+", "AFTER", 0),
         ("XREADGROUP", "GROUP", "g", "ann", "FIELDS", 1, "payload", "STREAMS", "wallet", ">"),
         ("EAPPEND", "newer", "E", "COMMAND_HASH", "1")]


def connect(node, timeout=DEADLINE_S):
    with node.client() as client:
        return Client("redis://{}:{}".format(*client.sock.getpeername()), timeout=timeout)


def pay(view):
    return NewEvent("wallet", "Paid", len(view.read("wallet")))


class Application:
    def __init__(self, result):
        self.result, self.payments, self.checkpoint, self.projected = result, 0, "0", []

    def work(self, db):
        """Makes one more payment, and repeats all earlier requests."""
        self.payments += 1
        numbers = list(range(self.payments))
        repeats = [db.decide(pay, f"pay {number}").is_repeat for number in numbers]
        self.result.expect(repeats == [True] * numbers[-1] + [False], f"each command is done once: {repeats}")
        versions = [db.append(NewEvent("keyed", "E"), expected={"keyed": n - 1 if n else None}, key=f"k{n}")[0]
                    for n in numbers]
        db.work(Group("wallet", "g"), lambda view, paid: NewEvent("receipts", "Sent", paid.data), follow=False)
        db.append(NewEvent("person", "Registered"))
        self.result.expect(db.erase("person").count == 1, "an erasure is counted")
        for batch in db.project("$et-Sent", self.checkpoint, follow=False, erasures=False, name="receipts"):
            self.projected += [item.data for item in batch.items]
            self.checkpoint = batch.full_checkpoint
        self.result.expect(versions == self.projected == numbers, f"all is there once: {versions}, {self.projected}")


def ask_in_vain(node, is_upgraded, result):
    """Checks that an upgraded node refuses the newer commands, and that the client refuses a scope at any node."""
    for command in NEWER if is_upgraded else []:
        reply = ask(node, [command])
        result.expect(isinstance(reply, Error) and "upgrade it first" in reply.text, f"{command}: {reply!r}")
    if is_upgraded:  # as the console asks
        reply = ask(node, [("XPENDING", "wallet", "g", "REASONS", "-", "+", 9)])
        result.expect(reply == [], f"an older leader lists pending events without reasons: {reply!r}")
    try:
        with connect(node, timeout=0) as db:
            db.decide(pay, "scoped", scope="wallet")
        result.expect(False, "a command with a scope takes the older path")
    except (RefusedError, UnavailableError) as error:
        result.expect("0.5.0" in str(error) or "upgrade it first" in str(error), f"it says what to do: {error}")


def run(release, build, port, result):
    with (
        tempfile.TemporaryDirectory(prefix="sierradb-commits-") as base,
        Cluster(Loopback(3, port), base, {"deletion.streams": "*"}, release.build()) as cluster,
    ):
        cluster.start()
        nodes, application = cluster.nodes, Application(result)
        for upgraded in nodes:
            for node in nodes:
                with connect(node) as db:
                    application.work(db)
                ask_in_vain(node, node.build == build, result)
            result.expect(max(node.data_format() for node in nodes) < COMMITS_FORMAT, "a downgrade is still possible")
            switch(cluster, upgraded, build)
        for node in nodes:
            with connect(node) as db:
                result.expect(db.decide(pay, "pay 0", scope="wallet").is_repeat, "a marker counts within the scope")
                application.work(db)
        # After its "@", a projection's checkpoint names the store's history, which only the newer commands provide.
        result.expect("@" in application.checkpoint, "the checkpoint has got a history")
        result.expect({node.data_format() for node in nodes} == {COMMITS_FORMAT}, "all nodes have the new format")
