"""Runs the linters for the script tests/lint, which installs them. It exits with 1 if any reports a problem.

By default it checks the *new* files: those added since the commit FIRST_RELEASE. C gets clang-format and clang-tidy,
JavaScript clang-format, shell scripts shellcheck, and Python ruff and, outside tests/, mypy. Files of one kind are
checked in batches, several at a time. With --javascript, only Biome runs."""

import argparse
import collections
import functools
import os
import re
import subprocess
import sys
import sysconfig
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TOOLS = Path(sys.executable).parent
# Not their Python wrappers in TOOLS, which take longer to start than most files take to check.
CLANG_FORMAT, CLANG_TIDY = (Path(sysconfig.get_path("platlib"), f"clang_{name}/data/bin/clang-{name}")
                            for name in ("format", "tidy"))
BIOME = ROOT / "clients/typescript/node_modules/.bin/biome"
# Older files keep the layout that their authors gave them.
FIRST_RELEASE = "1933a93"
# All C files of this commit have passed clang-format and clang-tidy, which takes minutes. Without --full, both check
# only those that differ from it. Move this on to a commit that has passed, when they have become many.
TIDY_PASSED = "0e97521f"
TIDY_SETTINGS = {".clang-format", ".clang-tidy", "tests/lint-requirements.txt"}
# The analyser gives up on a function after so many steps. Nearly all its time goes into the few functions whose ways
# it can't follow to their end anyway. --full has the analyser's own number. Even so it takes six times as long as all
# other checks, so without --full it looks only at files that are named.
ANALYSER_STEPS = 40_000
ANALYSER_STEPS_FULL = 225_000
# A tool takes about as long to start as to check a file.
BATCH_FILES = 20
PROGRESS = re.compile(r"^\[\d+/\d+\] Processing file .*\n", re.MULTILINE)

Command = list[str | Path]


def git(*words: str) -> list[str] | None:
    """The lines that git prints; None where it fails."""
    done = subprocess.run(["git", *words], cwd=ROOT, capture_output=True, text=True, check=False)
    return done.stdout.splitlines() if done.returncode == 0 else None


@functools.cache
def new_files() -> list[str] | None:
    """What was added since the first release, not what was moved; None without a history."""
    added = git("diff", "--name-only", "--find-renames", "--diff-filter=A", FIRST_RELEASE)
    unknown = git("ls-files", "--others", "--exclude-standard")
    return None if added is None or unknown is None else sorted({*added, *unknown})


def passed_tidy() -> set[str]:
    changed = git("diff", "--name-only", "--no-renames", TIDY_PASSED)
    if changed is None or TIDY_SETTINGS.intersection(changed):
        return set()
    return set(git("ls-tree", "-r", "--name-only", TIDY_PASSED) or []).difference(changed)


def interpreter(path: Path) -> str:
    with open(path, "rb") as file:
        line = file.readline(100)
    return line.decode("utf-8", "replace").strip() if line.startswith(b"#!") else ""


def kind(name: str) -> str:
    by_suffix = {".c": "c", ".h": "h", ".js": "js", ".mjs": "js", ".py": "python", ".sh": "shell"}
    if found := by_suffix.get(Path(name).suffix):
        return found
    program = interpreter(ROOT / name).removeprefix("#!").replace("/env ", "/").split(" ")[0].rpartition("/")[2]
    return {"sh": "shell", "bash": "shell", "dash": "shell", "python3": "python"}.get(program, "")


@functools.cache
def new_headers() -> str:
    """A regex of the new headers. clang-tidy reports their findings while it checks a file that includes them."""
    return "(^|/)(" + "|".join(name for name in new_files() or [] if name.endswith((".h", ".def"))) + ")$"


def tidy(names: list[str], steps: int) -> Command:
    checks = ["--checks=-clang-analyzer-*"] if steps == 0 else []
    return [CLANG_TIDY, "--quiet", f"--header-filter={new_headers()}", *checks, *names, "--", "-xc", "-std=gnu23",
            "-D_GNU_SOURCE", "-I.", "-Wno-pragma-once-outside-header", '-DSIERRADB_VERSION=""',
            '-DSIERRADB_LIBEXEC_DIR=""', "-Xclang", "-analyzer-config", "-Xclang", f"max-nodes={steps}"]


def commands(names: list[str], fix: bool, steps: int) -> list[Command]:
    """The checks of some files of one kind."""
    layout: Command = [CLANG_FORMAT, *(["-i"] if fix else ["--dry-run", "--Werror", "--ferror-limit=1"]), *names]
    ruff: Command = [TOOLS / "ruff", "check", "--quiet", "--no-cache", "--isolated", "--output-format=concise",
                     "--line-length=120", "--target-version=py314", "--select=E,F,W,I,B", "--ignore=B905,B912",
                     *(["--fix"] if fix else []), *names]
    match kind(names[0]):
        case "c" | "h":
            return [layout, tidy(names, steps)]
        case "js":
            return [layout]
        case "python":
            return [ruff]
        case "shell":
            return [[TOOLS / "shellcheck", "--external-sources", f"--source-path={ROOT}",
                     "--source-path=SCRIPTDIR", "--format=gcc", *names]]
    return []


def batches(names: list[str]) -> Iterator[list[str]]:
    """Splits the files into batches, each of one kind, and either all tests or none."""
    groups = collections.defaultdict(list)
    for name in names:
        groups[kind(name), name.startswith("tests/")].append(name)
    for group in groups.values():
        yield from (group[at:at + BATCH_FILES] for at in range(0, len(group), BATCH_FILES))


def problems(name: str, checks: Iterable[Command]) -> str:
    """Runs the checks, and returns the output of those that fail."""
    said = ""
    for command in checks:
        done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              errors="replace", check=False)
        if done.returncode != 0:
            said += PROGRESS.sub("", done.stdout) or f"{name}: {Path(command[0]).name} ended with {done.returncode}\n"
    return said


def types(names: list[str]) -> str:
    """Runs mypy once for all files, because they import each other. The types of installed libraries are ignored."""
    return problems("types", [[TOOLS / "mypy", "--no-site-packages", "--ignore-missing-imports", "--no-error-summary",
                               "--disallow-untyped-defs", "--scripts-are-modules", "--explicit-package-bases",
                               "--python-version=3.14", "--cache-dir=/dev/null", *names]])


def javascript(names: list[str]) -> str:
    """Runs Biome, the TypeScript library's linter. The console has its own layout, and terse callbacks."""
    skipped = "style/useTemplate", "suspicious/useIterableCallbackReturn", "suspicious/noAssignInExpressions"
    biome: Command = [BIOME, "lint", "--error-on-warnings", "--config-path=clients/typescript"]
    return problems("JavaScript", [[*biome, *(f"--skip={rule}" for rule in skipped), *names],
                                   [*biome, "--only=correctness/noUndeclaredVariables", *names]])


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/lint")
    parser.add_argument("--fix", action="store_true", help="bring what can be brought into its layout")
    parser.add_argument("--full", action="store_true", help="the analyser checks all files, and more thoroughly")
    parser.add_argument("--only-new", action="store_true", help="of the files that are named, skip the older ones")
    parser.add_argument("--javascript", action="store_true", help=argparse.SUPPRESS)  # tests/libraries/build web
    parser.add_argument("files", nargs="*", metavar="FILE", help="these instead of all new ones")
    options = parser.parse_args()
    names, new = [os.path.relpath(name, ROOT) for name in options.files], new_files()
    if new is None and (options.only_new or not names):
        print(f"not checked: the git history doesn't reach {FIRST_RELEASE}, so no file is known to be new. "
              "In a shallow clone, run `git fetch --unshallow`.")
        return 1 if os.environ.get("CI") else 0
    if options.only_new or not names:
        names = [name for name in new if name in names or not names]

    steps = ANALYSER_STEPS_FULL if options.full else ANALYSER_STEPS if options.files else 0
    passed = set() if steps > 0 else passed_tidy()
    work: list[tuple[Callable[..., str], tuple[object, ...]]] = []
    names = [name for name in names if (ROOT / name).is_file() and kind(name)]
    names = [name for name in names if name not in passed or kind(name) not in ("c", "h")]
    if options.javascript:
        names = [name for name in names if kind(name) == "js"]
        work.append((javascript, (names,)))
    for batch in batches([] if options.javascript else names):
        # The analyser follows every way through a function, which takes a second a file: tests do without.
        checks = commands(batch, options.fix, 0 if batch[0].startswith("tests/") else steps)
        work.append((problems, (" ".join(batch), checks)))
    typed = [name for name in names if not name.startswith("tests/") and kind(name) == "python"]
    if typed:
        work.append((types, (typed,)))
    with ThreadPoolExecutor(int(os.environ.get("JOBS", os.cpu_count() or 1))) as pool:
        results = [pool.submit(check, *given) for check, given in work]
    said = [result.result() for result in results]
    print("".join(said), end="")
    failed = any(said)
    if failed and not options.fix:
        print("tests/lint --fix corrects the layout of C and JavaScript, and the imports of Python.")
    print(f"{len(names)} files checked, {'some' if failed else 'none'} with problems")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
