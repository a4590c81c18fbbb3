"""Tests the Go program of docs/guides/go.md, as printed but for the port, while a proxy loses its messages and another
client changes its account. Each scenario checks what the program prints, and the amounts that are stored.

The program's four commands deposit 100, withdraw 70, repeat that withdrawal, and ask for another 70.

For each, it reads the account by ESCAN in pages of 100 events, and sends one ECOMMIT, even for a refusal. That commit's
guards are the last version and a token, which notices erasures since the read. After a conflict it reads again. It
prints one line for each command. A command's id makes it count once, also in a second run. The proxy's
`appends_to_lose` loses so many replies, and a request that it has held back reaches the node after the program has
ended."""

import os
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import doc_tables
import installed
from support.node import Node
from support.proxy import Proxy
from support.resp import Client
from support.timing import DEADLINE_S

DOCUMENT = "docs/guides/go.md"
ACCOUNT = "account-7"
DONE, REFUSED = "<nil>", "insufficient funds"
PAGE_EVENTS = 100


class Scene(Proxy):
    """A proxy between the program and its node, together with another client of that node."""

    def __init__(self, program: Path, client: Client, node_port: int, port: int) -> None:
        self.program, self.client = program, client
        self.interruption = 0, ""
        super().__init__(node_port, port)

    def interrupt(self, command: str, after_reads: int, meanwhile: Callable[[], object]) -> None:
        """Holds back the first such command from the program's n-th ESCAN on, and calls `meanwhile` before go-redis
        resends it."""
        self.interruption, self.before_break = (after_reads, command), meanwhile

    def loses(self, request: list, transaction: list) -> bool:
        reads, command = self.interruption
        if request[0] == "ESCAN" and self.commands.count("ESCAN") == reads:
            self.hold_back = command
        return super().loses(request, transaction)

    def book(self, *amounts: int) -> None:
        for amount in amounts:
            self.client.ok("XADD", ACCOUNT, "*", "event_name", "Booked", "payload", amount)

    def expect(self, results: list[str], amounts: list[int]) -> None:
        """Runs the program, and checks its output and the `amounts` that the account has afterwards."""
        printed = output_of(self.program).splitlines()
        assert printed == results, printed
        assert len(self.held) == bool(self.interruption[0]), "no request was held back"
        if self.held:
            self.deliver_late()
        page = self.client.ok("ESCAN", ACCOUNT, "-", "+", "COUNT", 1000, "FIELDS", 2, "event_name", "payload")
        stored = [int(payload) for name, payload in page["events"] if name == b"Booked"]
        assert stored == amounts, stored


def run_twice(scene: Scene) -> None:
    for _ in range(2):
        scene.expect(example().output.splitlines(), [100, -70])


def lost_replies(scene: Scene) -> None:
    scene.appends_to_lose = 4
    scene.expect([DONE, DONE, DONE, REFUSED], [100, -70])
    assert len(scene.lost) == 4, scene.lost


def unknown_outcome(scene: Scene) -> None:
    """The deposit is stored, but reported as an error. Submitting it again settles that."""
    scene.lose_reply_to = "ECOMMIT"
    scene.before_break = lambda: scene.replies.update(ECOMMIT=[b"-TIMEOUT outcome unknown\r\n"])
    scene.expect(["TIMEOUT outcome unknown", DONE, DONE, REFUSED], [100, -70])
    scene.expect([DONE, DONE, DONE, REFUSED], [100, -70])


def harmless_conflict(scene: Scene) -> None:
    scene.interrupt("ECOMMIT", after_reads=1, meanwhile=lambda: scene.book(5))
    scene.expect([DONE, DONE, DONE, REFUSED], [5, 100, -70])


def conflict_that_takes_the_funds(scene: Scene) -> None:
    scene.interrupt("ECOMMIT", after_reads=2, meanwhile=lambda: scene.book(-50))
    scene.expect([DONE, REFUSED, REFUSED, REFUSED], [100, -50])


def stale_refusal(scene: Scene) -> None:
    """The fourth read finds 30, and the refusal's commit meets the new 40. So the withdrawal is decided again, and
    succeeds."""
    scene.interrupt("ECOMMIT", after_reads=4, meanwhile=lambda: scene.book(40))
    scene.expect([DONE] * 4, [100, -70, 40, -70])


def three_pages(scene: Scene) -> None:
    """The last withdrawal is one short, so no event may count twice. The one before needs the last page."""
    history = [-3 * PAGE_EVENTS, *[1] * (2 * PAGE_EVENTS), PAGE_EVENTS + 39]
    scene.book(*history)
    scene.client.ok("ECOMMIT", "REQUEST", "other", "EVENT", ACCOUNT, "Renamed", "savings")
    scene.expect([DONE, DONE, DONE, REFUSED], [*history, 100, -70])


def erasure_between_pages(scene: Scene) -> None:
    """Only the first page's token shows that the last withdrawal has lost its funds. Each command reads two pages, so
    the seventh read is the last command's first page."""
    scene.book(40, *[0] * PAGE_EVENTS)
    scene.interrupt("ESCAN", after_reads=7, meanwhile=lambda: scene.client.ok("XDEL", ACCOUNT, "0-1"))
    scene.expect([DONE, DONE, DONE, REFUSED], [*[0] * PAGE_EVENTS, 100, -70])


def deleted_stream(scene: Scene) -> None:
    scene.book(500)
    scene.client.ok("DEL", ACCOUNT)
    scene.expect([DONE, DONE, DONE, REFUSED], [100, -70])


def trimmed_stream(scene: Scene) -> None:
    scene.book(500, 1)
    scene.client.ok("XTRIM", ACCOUNT, "MAXLEN", 1)
    scene.expect(["incomplete history"] * 4, [1])


SCENARIOS = [run_twice, lost_replies, unknown_outcome, harmless_conflict, conflict_that_takes_the_funds, stale_refusal,
             three_pages, erasure_between_pages, deleted_stream, trimmed_stream]


def example() -> doc_tables.Snippet:
    [snippet] = doc_tables.snippets(DOCUMENT)
    return snippet


def output_of(*command: str | Path) -> str:
    done = subprocess.run(command, env=os.environ | installed.ENVIRONMENTS["go"], capture_output=True, text=True,
                          timeout=5 * DEADLINE_S, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def build(program: Path, port: int) -> None:
    installed.need("go")
    source = program.with_suffix(".go")
    source.write_text(example().body.replace("9090", str(port)))
    output_of("go", "build", "-o", program, source)
    output_of("go", "vet", source)
    assert not (difference := output_of("gofmt", "-d", source)), difference


def play(scenario: Callable[[Scene], None], program: Path, port: int) -> None:
    installed.need("go")
    with Node(program.with_name(scenario.__name__), port + 1, {"deletion.streams": "*"}) as node, \
            node.client() as client, Scene(program, client, node.port, port) as scene:
        scenario(scene)


def trials(port: int) -> Iterator[tuple[str, Callable[[], None]]]:
    """Yields each test with its name. They need two ports from this one on."""
    with tempfile.TemporaryDirectory() as folder:
        program = Path(folder, "program")
        yield f"{DOCUMENT}, go vet and gofmt", partial(build, program, port)
        for scenario in SCENARIOS:
            yield f"{DOCUMENT}, {scenario.__name__.replace('_', ' ')}", partial(play, scenario, program, port)
