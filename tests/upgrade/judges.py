"""Lets the released programs judge today's libraries: the tests, drivers and examples of a release must pass with them.

Each case takes the release's files from the git history, and replaces only the library by today's, which
tests/libraries/build has built. The server is today's too. The benchmarks are left out, because they use internals, and
so are the tests that kill nodes for minutes, which make the same calls as the others.

Where a library differs on purpose, or an old test is wrong, DIFFERENCES edits the one statement that would fail. The
rest of that test still judges. A difference that users can notice belongs in the changelog too."""

import contextlib
import io
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from compiled import JARS, JAVAC, NODE_MODULES, SHORT_LIVED_JVM, TODAY, TSC, Command
from programs import CONFIG
from released import ROOT, Release
from support.node import Node
from support.report import Result
from support.timing import RUN_DEADLINE_S


class Difference(NamedTuple):
    """In the files of `releases` whose paths end with `file`, the text `old` becomes `new`."""

    releases: str
    file: str
    old: str
    new: str
    reason: str


SNAPSHOTS_ARE_A_CACHE = "A state that a snapshot can't hold is logged, and no longer fails its command."
OBJECTS_ARE_COMPRESSED = "The archive's objects are compressed, so a search of their raw bytes can miss a payload."
DIFFERENCES = [
    Difference("0.5.0 0.6.0", "test_library_commits.py",
               'sorted(snapshot.meta) == VECTORS["snapshot"]["metadata"]',
               'set(snapshot.meta) >= set(VECTORS["snapshot"]["metadata"])',
               "A snapshot's metadata has further fields, such as `fold`, which keeps two folds apart."),
    Difference("0.5.0 0.6.0", "test_python.py",
               '(lambda: db.decide(lambda view: view.fold(name, 0, lambda *_: Decimal(1), Snapshots(int, 1))), '
               'TypeError,\n         "check its state_type"),',
               "",
               SNAPSHOTS_ARE_A_CACHE),
    Difference("0.5.0 0.6.0", "client.test.ts",
               '[() => db.decide(async (view) => void (await view.fold("mistakes", dates))), /dump and load/],',
               "",
               SNAPSHOTS_ARE_A_CACHE),
    Difference("0.5.0 0.6.0", "ClientTest.java",
               '"a record",\n        () ->\n            db.decide(',
               '"a record", () -> new Fixture<>(CODEC).given(event).when(',
               SNAPSHOTS_ARE_A_CACHE),
    Difference("0.6.0", "test_python_older.py",
               '"~folded-*" in message',
               '"~folded-NAME" in message',
               "A warning no longer recommends the pattern that opens the snapshots of all streams."),
    Difference("0.6.0", "test_library_connections.py",
               'library.args[0].name in ("blocking", "java")',
               'library.args[0].name != "typescript"',
               "asyncio no longer pipelines concurrent calls, among which a locked stream held up the others."),
    Difference("0.5.0 0.6.0", "test_library.py",
               "from support import marks",
               "from support import archive, marks",
               OBJECTS_ARE_COMPRESSED),
    Difference("0.5.0 0.6.0", "test_library.py",
               "all(marks.on_disk(folder) == {9} for folder in folders)",
               "archive.marks_in(tmp_path) == {9} and all(marks.on_disk(node.dir) == {9} for node in store.nodes)",
               OBJECTS_ARE_COMPRESSED),
]

TAKEN = ["adapters", "clients", "common/err.def", "docs", "examples", "tests", ":!tests/upgrade", ":!tests/fuzz"]
PYTHON_PACKAGES = ["clients/python/sierradb", "adapters/python/eventsourcing_sierradb"]
PYTEST = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"]
MAVEN = ["mvn", "-B", "-ntp"]
OUTPUT_CHARS_MAX = 8000


class Checkout:
    """A release's files in a temporary folder, with its differences applied."""

    def __init__(self, folder: Path, release: Release, build: str, port: int, result: Result) -> None:
        self.folder, self.build, self.port, self.result = folder, os.path.abspath(build), port, result
        self.program = Path(self.build, "supervisor", "sierradb")
        words = ["git", "archive", release.commit, "--", *TAKEN]
        archive = subprocess.run(words, cwd=ROOT, check=True, capture_output=True).stdout
        with tarfile.open(fileobj=io.BytesIO(archive)) as file:
            file.extractall(folder)
        for difference in DIFFERENCES:
            if release.version in difference.releases.split():
                (path,) = folder.rglob(difference.file)
                assert difference.old in (text := path.read_text()), f"{path.name} lacks {difference.old}"
                path.write_text(text.replace(difference.old, difference.new))
        # The suite itself is written in Python, and uses that library's values whichever library it tests.
        for package in PYTHON_PACKAGES:
            replace(folder / package, Path(ROOT, package))
        self.suite = next(folder.rglob("test_library.py")).parent

    def run(self, command: Command, place: Path | str = ".", **variables: str) -> str:
        """Runs a command in a folder of the checkout, and returns its output. The command must succeed."""
        usual = {
            "PYTHONPATH": os.pathsep.join(str((self.folder / package).parent) for package in PYTHON_PACKAGES),
            "SIERRADB_BUILD": self.build,
            "SIERRADB_TEST_PORT": str(self.port),
            "SIERRADB_TEST_PROGRAM": str(self.program),
            "MAVEN_OPTS": " ".join(SHORT_LIVED_JVM),
        }
        done = subprocess.run(command, cwd=self.folder / place, env=os.environ | usual | variables, text=True,
                              capture_output=True, timeout=RUN_DEADLINE_S, check=False)
        said = done.stderr[-OUTPUT_CHARS_MAX:] + done.stdout[-OUTPUT_CHARS_MAX:]
        assert done.returncode == 0, f"{Path(command[0]).name} has failed:\n{said}"
        return done.stdout

    def expect_passes(self, what: str, output: str, pattern: str) -> None:
        """Expects that some tests have run. The pattern's last match is their number."""
        count = int(["0", *re.findall(pattern, output)][-1])
        print(f"{what}: {count} of the release's tests pass", flush=True)
        self.result.expect(count, f"{what}: no test has run:\n{output}")

    def run_pytest(self, what: str, arguments: Command, place: str = ".", **variables: str) -> None:
        self.expect_passes(what, self.run([*PYTEST, *arguments], place, **variables), r"(\d+) passed")

    def run_suite(self, drivers: str, *more_files: Path) -> None:
        """Runs the conformance suite through the release's drivers."""
        files = sorted([*self.suite.glob("test_library*.py"), *more_files])
        self.run_pytest(drivers, ["-k", "not _faults", *files], SIERRADB_TEST_LIBRARIES=drivers)

    @contextlib.contextmanager
    def node(self) -> Iterator[str]:
        """Yields the URL of a new node."""
        with Node(self.folder / "data", self.port, CONFIG, self.build) as node:
            yield f"redis://127.0.0.1:{self.port}"
            node.stop()

    def run_school(self, command: Command, place: Path) -> None:
        """Runs the example, which must print what its README shows."""
        shown = re.search(r"```text\n(.*?)```", (place.parent / "README.md").read_text(), re.S)[1]
        with self.node() as url:
            printed = self.run(command, place, SIERRADB_URL=url)
        self.result.expect(printed.endswith(shown), f"the example prints something else:\n{printed}")


def replace(old: Path, new: Path) -> None:
    if old.exists():
        shutil.rmtree(old)
    shutil.copytree(new, old)


def python_tests(checkout: Checkout) -> None:
    checkout.run_suite("blocking asyncio", *checkout.suite.glob("test_python*.py"))


def python_adapter(checkout: Checkout) -> None:
    files = [f"tests/adapter/test_{name}.py" for name in ("dcb", "framework", "recorders")]
    checkout.run_pytest("the adapter", ["-m", "not slow", *files])


def python_example(checkout: Checkout) -> None:
    with checkout.node() as url:
        checkout.run_pytest("the bank", [], "examples/accounts", ACCOUNTS_URL=url)


def typescript_tests(checkout: Checkout) -> None:
    """The compiler checks the old tests against today's declarations, which take the place of the sources."""
    library = checkout.folder / "clients/typescript"
    for place in "src", "dist/src":
        replace(library / place, TODAY / "typescript/dist/src")
    (library / "node_modules").symlink_to(NODE_MODULES)
    (library / "test/bench.ts").unlink()
    checkout.run([TSC], library)
    output = checkout.run(["node", "--test", "--test-reporter=tap", *library.glob("dist/test/*.test.js")], library)
    checkout.expect_passes("TypeScript's own", output, r"# pass (\d+)")
    checkout.run_suite("typescript")


def typescript_example(checkout: Checkout) -> None:
    example = checkout.folder / "examples/school/typescript"
    manifest = json.loads((example / "package.json").read_text())
    del manifest["dependencies"]["sierradb"]
    (example / "package.json").write_text(json.dumps(manifest))
    checkout.run(["npm", "install", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund"], example)
    replace(example / "node_modules/sierradb/dist/src", TODAY / "typescript/dist/src")
    shutil.copy(TODAY / "typescript/package.json", example / "node_modules/sierradb")
    checkout.run_school(["npm", "start"], example)


def java_tests(checkout: Checkout) -> None:
    library = checkout.folder / "clients/java"
    replace(library / "target/classes", TODAY / "java/target/classes")
    (library / "target/dependency").symlink_to(JARS.parent)
    shutil.copy(TODAY / "java/pom.xml", library)
    sources = [path for path in library.glob("src/test/**/*.java") if path.stem != "Bench"]
    checkout.run([*JAVAC, "-cp", f"target/classes:{JARS}", "-d", "target/test-classes", *sources], library)
    options = [f"-Dsierradb.program={checkout.program}", f"-DargLine={' '.join(SHORT_LIVED_JVM)}"]
    output = checkout.run([*MAVEN, "surefire:test", *options], library)
    checkout.expect_passes("Java's own", output, r"Tests run: (\d+), Failures: 0, Errors: 0, Skipped: 0\n")
    checkout.run_suite("java")


def java_example(checkout: Checkout) -> None:
    """The example's own dependencies come first on the class path, as Maven would prefer their versions."""
    example = checkout.folder / "examples/school/java"
    pom = example / "pom.xml"
    pom.write_text(re.sub(r"<dependency>\s*<groupId>io\.sierradb<.*?</dependency>", "", pom.read_text(), flags=re.S))
    checkout.run([*MAVEN, "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies"], example)
    classes = f"target/classes:src/main/resources:target/dependency/*:{TODAY}/java/target/classes:{JARS}"
    sources = example.glob("src/main/**/*.java")
    checkout.run([*JAVAC, "-parameters", "-cp", classes, "-d", "target/classes", *sources], example)
    checkout.run_school(["java", *SHORT_LIVED_JVM, "-cp", classes, "school.Main"], example)


CASES: dict[str, Callable[[Checkout], None]] = {
    "python-tests": python_tests,
    "python-adapter": python_adapter,
    "python-example": python_example,
    "typescript-tests": typescript_tests,
    "typescript-example": typescript_example,
    "java-tests": java_tests,
    "java-example": java_example,
}


def run(release: Release, name: str, build: str, port: int, result: Result) -> None:
    with tempfile.TemporaryDirectory(prefix="sierradb-judge-") as folder:
        CASES[name](Checkout(Path(folder), release, build, port, result))
