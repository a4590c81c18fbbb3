"""Tests that the tarball names the licence of each library in the linker's maps (deploy/tarball.sh)."""

import subprocess

from support.node import ROOT
from support.timing import RUN_DEADLINE_S

DEBIAN_LIBC = subprocess.getoutput("/usr/bin/gcc -print-file-name=libc.a")


def add_licences(folder, *archives):
    (folder / "map").write_text("".join(f"{archive}(member.o)\n" for archive in archives))
    script = 'set -euo pipefail; root=$0; . "$root/deploy/common.sh"; . "$root/deploy/tarball.sh"; add_licences "$@"'
    return subprocess.run(["bash", "-c", script, ROOT, folder / "licences", folder / "built", folder / "map"],
                          capture_output=True, text=True, timeout=RUN_DEADLINE_S, check=False)


def test_the_runtime_of_a_compiler_from_elsewhere_is_named_beside_debians_libraries(tmp_path):
    runtime = tmp_path / "lib/gcc/x86_64-linux-gnu/16.2.0"
    runtime.mkdir(parents=True)
    done = add_licences(tmp_path, runtime / "libgcc.a", runtime / "libgcc_eh.a", DEBIAN_LIBC)
    assert done.returncode == 0, done.stderr
    compiler, libc = (tmp_path / "licences/VERSIONS").read_text().split()
    assert compiler == "gcc-16=16.2.0" and libc.startswith("glibc=2.")
    assert "GCC Runtime Library" in (tmp_path / "licences/gcc-16.copyright").read_text()
    assert "Lesser General Public" in (tmp_path / "licences/glibc.copyright").read_text()


def test_another_library_from_elsewhere_is_refused(tmp_path):
    done = add_licences(tmp_path, DEBIAN_LIBC, tmp_path / "libssl.a")
    assert done.returncode == 1 and f"{tmp_path}/libssl.a, whose licence is unknown" in done.stderr
