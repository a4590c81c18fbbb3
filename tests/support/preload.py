"""Builds the small libraries that tests load into a process with LD_PRELOAD."""

import subprocess
from pathlib import Path


def build_preload(source: Path, library: Path | str, **strings: object) -> None:
    """Compiles the C file `source`. Each further argument defines a macro as a string."""
    macros = [f'-D{name}="{value}"' for name, value in strings.items()]
    subprocess.run(["cc", "-std=gnu23", "-D_GNU_SOURCE", "-Wall", "-Werror", "-shared", "-fPIC", *macros,
                    "-o", library, source], check=True)
