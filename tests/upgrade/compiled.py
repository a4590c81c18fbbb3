"""Checks that applications in TypeScript and Java survive an upgrade of the server or of the library. A release's
folder has programs on its libraries for TypeScript and Java, and what each printed then. They still compile, and print
the same with either server and either library. A released library is compiled from the git history, with the compilers
and dependencies that tests/libraries/build has installed.

`printed_by` runs a program against a new node of the given build, and `expect_same` compares its output with the
file."""

import io
import os
import shutil
import subprocess
import tarfile
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path

from programs import HERE, expect_same, printed_by
from released import ROOT, Release
from support.report import Result
from support.timing import RUN_DEADLINE_S

SOURCES = {"typescript": "program.mts", "java": "Program.java"}
TODAY = Path(ROOT, "clients")
NODE_MODULES = TODAY / "typescript/node_modules"
TSC = NODE_MODULES / ".bin/tsc"
JARS = TODAY / "java/target/dependency/*"
SHORT_LIVED_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
JAVAC = ["javac", *(f"-J{option}" for option in SHORT_LIVED_JVM), "-proc:none"]

Command = list[str | Path]


def programs_of(releases: Iterable[Release]) -> Iterator[tuple[Release, str]]:
    """Yields each release with each language for which it has a program."""
    for release in releases:
        yield from ((release, name) for name, source in SOURCES.items() if (HERE / release.version / source).exists())


def with_todays_library(release: Release, language: str, build: str, port: int, result: Result) -> None:
    compare(release, language, TODAY / language, build, port, result)


def with_its_library(release: Release, language: str, build: str, port: int, result: Result) -> None:
    words = ["git", "archive", f"{release.commit}:clients/{language}"]
    archive = subprocess.run(words, cwd=ROOT, check=True, capture_output=True).stdout
    with tempfile.TemporaryDirectory(prefix="sierradb-library-") as library:
        with tarfile.open(fileobj=io.BytesIO(archive)) as file:
            file.extractall(library)
        compile_library(language, Path(library))
        compare(release, language, Path(library), build, port, result)


def with_its_server(release: Release, language: str, _: str, port: int, result: Result) -> None:
    compare(release, language, TODAY / language, release.build(), port, result)


def record(source: str, build: str, port: int, folder: str) -> None:
    """Writes what the folder's programs print with this build, for later versions to compare. The libraries in `source`
    must be built."""
    for language in SOURCES:
        printed = output(Path(folder), language, Path(source, "clients", language), build, port)
        Path(folder, f"{language}.txt").write_text(printed, encoding="utf-8")


def compare(release: Release, language: str, library: Path, build: str, port: int, result: Result) -> None:
    folder = HERE / release.version
    expect_same(folder / f"{language}.txt", output(folder, language, library, build, port), result)


def output(folder: Path, language: str, library: Path, build: str, port: int) -> str:
    with tempfile.TemporaryDirectory(prefix="sierradb-application-") as project:
        source = Path(shutil.copy(folder / SOURCES[language], project))
        command = (compile_java if language == "java" else compile_typescript)(source, library)
        return printed_by(command, os.environ, build, port)


def compile_library(language: str, library: Path) -> None:
    if language == "java":
        sources = [path for path in library.glob("src/main/**/*.java") if path.parent.name != "testing"]
        call([*JAVAC, "-cp", JARS, "-d", "target/classes", *sources], library)
    else:
        (library / "node_modules").symlink_to(NODE_MODULES)
        call([TSC], library)


def compile_java(source: Path, library: Path) -> Command:
    """Returns the command that runs the program."""
    classes = f"{source.parent}:{library}/target/classes:{JARS}"
    call([*JAVAC, "-cp", classes, source], source.parent)
    return ["java", *SHORT_LIVED_JVM, "-cp", classes, source.stem]


def compile_typescript(source: Path, library: Path) -> Command:
    """Returns the command that runs the program."""
    modules = source.parent / "node_modules"
    modules.mkdir()
    (modules / "sierradb").symlink_to(library)
    (modules / "@types").symlink_to(NODE_MODULES / "@types")
    options = "--strict --skipLibCheck --module node16 --target es2022 --lib es2023,esnext.disposable --types node"
    call([TSC, *options.split(), source], source.parent)
    return ["node", source.with_suffix(".mjs")]


def call(command: Command, folder: Path) -> None:
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=RUN_DEADLINE_S, check=False)
    assert done.returncode == 0, f"{command[0]} has failed:\n{done.stdout}{done.stderr}"
