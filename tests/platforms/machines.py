"""Runs Debian machines for a test. Each boots a copy of one fresh system with its own systemd (boot.sh), and has an
address on a bridge. All have the same folder at SHARED, as if it were a network mount. The test needs root, and a
network namespace of its own."""

import os
import signal
import subprocess
from pathlib import Path

from support.node import process_children, wait_for
from support.timing import RUN_DEADLINE_S

NAMES = ["db0", "db1", "db2", "db3"]
SHARED = "/mnt/shared"
BOOT = Path(__file__).with_name("boot.sh")
PATH = "/usr/sbin:/usr/bin:/sbin:/bin"


def address_of(name: str) -> str:
    return f"192.0.2.{10 + NAMES.index(name)}"


def ip(*words: object) -> None:
    subprocess.run(["ip", *map(str, words)], check=True)


class Machine:
    def __init__(self, name: str, system: Path, folder: Path, shared: Path) -> None:
        self.name, self.folder = name, folder
        subprocess.run(["cp", "-a", system, folder], check=True)
        self.path("/usr/sbin/policy-rc.d").unlink()
        self.path("/etc/hostname").write_text(f"{name}\n")
        hosts = "".join(f"{address_of(each)} {each}\n" for each in NAMES)
        self.path("/etc/hosts").write_text(f"127.0.0.1 localhost\n{hosts}")
        self.boot = subprocess.Popen(["unshare", "--mount", BOOT, folder, shared], stdin=subprocess.DEVNULL,
                                     stderr=subprocess.PIPE, text=True)
        self.pid = wait_for(f"{name} runs systemd", self.find_systemd)
        # A replacement has the hardware address of its predecessor, so no neighbour's cache is out of date.
        ip("link", "add", folder.name, "type", "veth", "peer", "name", "eth0", "netns", self.pid,
           "address", f"02:00:00:00:00:{NAMES.index(name) + 1:02}")
        ip("link", "set", folder.name, "master", "lan", "up")
        self.run(f"ip address add {address_of(name)}/24 dev eth0 && ip link set eth0 up")
        wait_for(f"{name} has booted", lambda: self.tries("systemctl is-active multi-user.target").returncode == 0,
                 every=0.1)

    def find_systemd(self) -> int | None:
        """The process is below `unshare`, which is below boot.sh."""
        assert self.boot.poll() is None, f"{self.name} doesn't boot: {self.boot.communicate()[1]}"
        for pid in (pid for parent in process_children(self.boot.pid) for pid in process_children(parent)):
            if os.path.realpath(f"/proc/{pid}/exe").endswith("/systemd"):
                return pid
        return None

    def path(self, inside: str) -> Path:
        return self.folder / inside.lstrip("/")

    def tries(self, script: str) -> subprocess.CompletedProcess[str]:
        """Runs shell commands as the machine's root. `stdout` has their errors, too."""
        enter = ["nsenter", "--target", str(self.pid), "--all", "--root", "--wd"]
        return subprocess.run([*enter, "bash", "-ec", script], env={"PATH": PATH, "DEBIAN_FRONTEND": "noninteractive"},
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              timeout=RUN_DEADLINE_S, check=False)

    def run(self, script: str) -> str:
        done = self.tries(script)
        assert done.returncode == 0, f"{self.name}: {script}: {done.stdout}"
        return done.stdout

    def cut_power(self) -> None:
        os.kill(self.pid, signal.SIGKILL)


class Site:
    """`machines` has those that run, by their names. They are destroyed at the end of a `with` block."""

    def __init__(self, system: Path, work: Path) -> None:
        self.system, self.work, self.shared = system, work, work / "shared"
        self.machines: dict[str, Machine] = {}
        self.booted = 0
        self.shared.mkdir()
        ip("link", "add", "lan", "type", "bridge")
        ip("address", "add", "192.0.2.1/24", "dev", "lan")
        ip("link", "set", "lan", "up")

    def __enter__(self) -> "Site":
        return self

    def __exit__(self, *_: object) -> None:
        self.destroy(*self.machines)

    def boot(self, name: str) -> Machine:
        self.booted += 1
        self.machines[name] = Machine(name, self.system, self.work / f"machine{self.booted}", self.shared)
        return self.machines[name]

    def destroy(self, *names: str) -> None:
        """The machines fail at once, and their disks are lost."""
        lost = [self.machines.pop(name) for name in names]
        for machine in lost:
            machine.cut_power()
        for machine in lost:
            machine.boot.communicate()
            # Sockets that linger may keep the machine's network, and with it its address.
            subprocess.run(["ip", "link", "delete", machine.folder.name], stderr=subprocess.DEVNULL, check=False)
            subprocess.run(["rm", "-r", "--one-file-system", machine.folder], check=True)
