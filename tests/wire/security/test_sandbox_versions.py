"""Tests the sandbox under each version of Landlock's ABI: what it denies, and that the node can still do its work.

One preloaded library makes the kernel appear to have an older version. Another makes each process try a list of "acts"
on request, such as opening a file or sending a signal. `try_all` returns those that succeeded, and only `acts.ALLOWED`
may. Before version 6, Landlock can't deny signals. With version 1, the buckets' processes run without it.

ALLOWED gives netd (the process for clients) TCP and netlink sockets, webd (the console) TCP, and bucketd only the files
of its own bucket, one log of the store. `acts.LANDLOCKS` are the acts that seccomp doesn't deny. The node's "work" is
an erasure, for which bucketd replaces a file of its log."""

import ctypes
import os
import shutil
from pathlib import Path

import pytest
from support import acts
from support.acts import try_all
from support.certificate import Certificate, Secure
from support.node import ROOT, Node, build_dir, sanitized, wait_for
from support.preload import build_preload

# The kernel's version of the ABI: landlock_create_ruleset(NULL, 0, LANDLOCK_CREATE_RULESET_VERSION).
NEWEST = ctypes.CDLL(None).syscall(444, 0, 0, 1)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """A folder with a build whose programs see the ABI version in the file `version`, and can try the acts."""
    folder = tmp_path_factory.mktemp("landlock")
    programs = folder / "build" / "supervisor"
    programs.mkdir(parents=True)
    shutil.copy(Path(build_dir()) / "supervisor" / "sierradb", programs)
    build_preload(Path(ROOT, "tests/support/old_landlock.c"), folder / "old.so", VERSION_FILE=folder / "version")
    real = {program: f"{build_dir()}/{program.removeprefix('sierradb-')}/{program}" for program in acts.PROGRAMS}
    acts.place_programs(programs, str(folder / "data"), real, str(programs), also=f"{folder}/old.so")
    return folder


def on_disk(node, text):
    for path in Path(node.dir, "buckets").rglob("data.evts"):
        try:
            if text in path.read_bytes():
                return True
        except FileNotFoundError:
            return True  # it is being replaced: look again
    return False


# A kernel can emulate only the versions up to its own.
@pytest.mark.parametrize("version", range(1, min(NEWEST, 7) + 1))
def test_a_node_works_in_what_each_version_allows(folder, version, next_port, started):
    (folder / "version").write_text(str(version))
    shutil.rmtree(folder / "data", ignore_errors=True)
    certificate = Certificate(folder / "tls")
    config = {"bucket.count": 2, "http.address": f"127.0.0.1:{next_port()}", "deletion.streams": "person-*",
              "deletion.within_ms": 200, "segment.compression": False, "segment.size_bytes": "1MiB",
              **certificate.config}
    prefix = ["env", f"LD_PRELOAD={folder}/old.so",
              f"ASAN_OPTIONS={os.environ.get('ASAN_OPTIONS', '')}:verify_asan_link_order=0"]
    node = Node(folder / "data", next_port(), config, build=str(folder / "build"), prefix=prefix,
                log_path=str(folder / f"{version}.log"))
    started.append(node)
    (folder / "data" / "password").write_text("for no process")
    wait_for("the console is in its sandbox",
             lambda: "Seccomp:\t2" in Path(f"/proc/{node.child('webd')}/status").read_text())
    before = node.children()

    with Secure(node, certificate) as client:
        client.ok("XADD", "person-7", "*", "event_name", "Registered", "payload", "to-be-erased")
        assert on_disk(node, b"to-be-erased")
        assert client.ok("XDEL", "person-7", "0-1") == 1
    wait_for("it is erased", lambda: not on_disk(node, b"to-be-erased") or "level=error" in node.log_text())
    assert "level=error" not in node.log_text()
    assert node.children() == before

    for program, done in try_all(node).items():
        expected = acts.ALLOWED[program] | ({"signal"} if version < 6 else set())
        if version == 1 and program == "sierradb-bucketd":
            assert expected <= done <= expected | acts.LANDLOCKS | ({"trace"} if sanitized() else set())
        else:
            assert done == expected, program
    assert ('event=sandbox.partial missing="Landlock for bucketd"' in node.log_text()) == (version == 1)
    assert ("event=sandbox." in node.log_text()) == (version == 1)
    node.stop()
