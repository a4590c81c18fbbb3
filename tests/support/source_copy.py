"""A copy of the project with edits in its C source, and a build of that copy. The planted bugs (tests/sim/planted) and
the mutations (tests/mutations) each have one. Every edit is behind a switch, so one build serves them all."""

import shutil
import subprocess
from pathlib import Path

from .node import ROOT


class SourceCopy:
    """The copy is build/NAME. Each edited C file includes `header`, which declares the switches."""

    def __init__(self, name: str, header: str, optimization: str, c_args: str = "") -> None:
        self.folder = Path(ROOT, "build", name)
        self.build = self.folder / "build"
        self.header = header
        self.options = [f"-Doptimization={optimization}", "-Ddebug=false", "-Dtests=enabled",
                        f"-Dc_args=-w -pipe {c_args}".rstrip()]

    def update(self, edited: dict[str, str]) -> None:
        """`edited` has the new text of each edited file. Unchanged files keep their time, so that little is compiled
        again."""
        listing = ["git", "ls-files", "--cached", "--others", "--exclude-standard"]
        for name in {*subprocess.check_output(listing, cwd=ROOT, text=True).splitlines(), ".venv", ".git"}:
            source, target = Path(ROOT, name), self.folder / name
            target.parent.mkdir(parents=True, exist_ok=True)
            if source.is_dir() and not target.exists():
                target.symlink_to(source)
            elif source.is_file():
                opening = f'#include "{self.header}"\n#line 1\n' if name.endswith((".c", ".h")) else ""
                content = (opening + edited[name]).encode() if name in edited else source.read_bytes()
                if not target.exists() or target.read_bytes() != content:
                    target.write_bytes(content)
                shutil.copymode(source, target)
        if not (self.build / "build.ninja").exists():
            subprocess.run(["meson", "setup", self.build, self.folder, *self.options], stdout=subprocess.DEVNULL,
                           check=True)
        self.compile("build.ninja")

    def compile(self, *targets: str) -> None:
        """Exits with the compiler's messages if a target can't be built."""
        done = subprocess.run(["ninja", "--quiet", "-k0", *targets], cwd=self.build, stdout=subprocess.PIPE, text=True,
                              check=False)
        if done.returncode != 0:
            raise SystemExit(done.stdout)
