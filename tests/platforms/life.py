"""Follows the manual through a store's life, on machines with the Debian package and systemd: one node with an archive,
three nodes, a split, the loss of node 0's machine, the loss of all, a restore, and growth again. A client appends all
the time. After each stage, every acknowledged event must be there once, except for those beyond the recovery point that
the cluster has stated before its loss. tests/platforms/run starts this.

    life.py SYSTEM WORK      SYSTEM is a fresh Debian with the package as /sierradb.deb, and WORK an empty folder

The operator keeps a copy of each machine's /etc/sierradb, and nothing else."""

import json
import re
import secrets
import sys
import time
from pathlib import Path

from ledger import Ledger
from machines import SHARED, Machine, Site
from support.node import wait_for
from support.report import Result

ETC = "/etc/sierradb"
CONFIG = f" --config {ETC}/sierradb.yaml"
FIRST_SETTINGS = f"""\
network:
  client_address: 0.0.0.0:9090
  password_file: {ETC}/password
archive:
  url: {SHARED}/shop
  key_file: {ETC}/archive.key
"""
Files = dict[str, str]


def with_keys(files: Files, section: str, **keys: object) -> Files:
    """Returns the files with further keys in a section of the configuration."""
    text, head = files["sierradb.yaml"], f"{section}:\n"
    lines = "".join(f"  {key}: {value}\n" for key, value in keys.items())
    return files | {"sierradb.yaml": text.replace(head, head + lines) if head in text else text + head + lines}


class Life:
    def __init__(self, site: Site, ledger: Ledger, result: Result) -> None:
        self.site, self.ledger, self.result = site, ledger, result
        self.kept: dict[str, Files] = {}

    def install(self, name: str, files: Files) -> Machine:
        """The package starts a node with its own settings, before the operator brings the right ones."""
        machine = self.site.boot(name)
        machine.run(f"""apt-get install -q -y /sierradb.deb
            install -d -o sierradb -g sierradb {SHARED}/shop
            mkdir /etc/systemd/system/sierradb.service.d
            printf '[Service]\\nReadWritePaths={SHARED}/shop\\n' >/etc/systemd/system/sierradb.service.d/override.conf
            systemctl daemon-reload
            sierradb run PING""")
        self.configure(machine, files)
        machine.run("systemctl restart --no-block sierradb")
        wait_for(f"{name} runs with its settings", lambda: "0.0.0.0:9090" in machine.tries("sierradb status").stdout,
                 every=0.2)
        return machine

    def configure(self, machine: Machine, files: Files) -> None:
        for name, text in files.items():
            machine.path(f"{ETC}/{name}").write_text(text)
        machine.run(f"chown root:sierradb {ETC}/*; chmod 640 {ETC}/*")

    def add(self, name: str) -> None:
        """The new machine gets node 0's files, and what `cluster add` prints."""
        said = self.site.machines["db0"].run("sierradb cluster add")
        peers, index = re.search(r"--peers (\S+) .*-i (\d+)", said).groups()
        self.kept[name] = with_keys(with_keys(self.kept["db0"], "network", peers=peers), "node", index=index)
        self.install(name, self.kept[name])

    def split(self, count: int) -> None:
        machine = self.site.machines["db1"]
        said = machine.run(f"sierradb cluster buckets {count}")
        wait_for("the new generation is complete", self.recovery_point, every=0.2)
        machine.run(re.search(r"`(sierradb archive remove [^`]+)`", said).group(1) + CONFIG)

    def report(self) -> dict:
        return json.loads(self.site.machines["db0"].tries("sierradb cluster status --json").stdout)

    def recovery_point(self) -> float | None:
        """Returns the time up to which the cluster says that its archive has all events, if it says so."""
        asked_at = time.time()
        age_ms = self.report()["archive"]["recovery_point_age_ms"]
        return None if age_ms is None else asked_at - age_ms / 1000

    def check(self, nodes: int, buckets: int) -> None:
        self.ledger.wait_progress()
        wait_for(f"{nodes} nodes run", lambda: sum(node["alive"] for node in self.report()["nodes"]) == nodes,
                 every=0.2)
        for name, machine in self.site.machines.items():
            said = machine.run("sierradb cluster status --wait --timeout 10m")
            self.result.expect("nothing is wrong" in said, f"{name} says: {said}")
            restarts = machine.run("systemctl show --property NRestarts --value sierradb")
            self.result.expect(restarts == "0\n", f"the node on {name} has ended {restarts} times")
            missing, excused, doubled = self.ledger.compare(name)
            self.result.expect(not missing, f"{name} lacks {len(missing)} events: {missing[:3]}")
            self.result.expect(not doubled, f"{name} has events twice: {doubled[:3]}")
        replicas = [len(bucket["replicas"]) for bucket in self.report()["buckets"]]
        self.result.expect(replicas == [min(nodes, 3)] * buckets, f"the buckets' replicas: {replicas}")
        print(f"{len(self.ledger.receipts)} events acknowledged, {len(excused)} lost beyond the recovery point")

    def one_node(self) -> None:
        self.kept["db0"] = {"sierradb.yaml": FIRST_SETTINGS, "password": self.ledger.password,
                            "archive.key": secrets.token_hex(32)}
        self.install("db0", self.kept["db0"])
        self.check(1, 4)

    def three_nodes(self) -> None:
        first = self.site.machines["db0"]
        secret = first.path(re.search(r"Copy (\S+) to", first.run("sierradb cluster add")).group(1)).read_text()
        files = with_keys(self.kept["db0"], "cluster", secret_file=f"{ETC}/secret", bootstrap="false")
        self.kept["db0"] = files | {"secret": secret}
        self.configure(first, self.kept["db0"])
        first.run("systemctl reload sierradb")
        self.add("db1")
        self.add("db2")
        self.check(3, 4)

    def more_buckets(self) -> None:
        self.split(8)
        self.check(3, 8)

    def node_0_is_lost(self) -> None:
        self.site.destroy("db0")
        self.ledger.wait_progress()
        self.install("db0", with_keys(self.kept["db0"], "network", peers="db1:9190"))
        self.check(3, 8)

    def all_are_lost(self) -> None:
        point = wait_for("a recovery point", self.recovery_point, every=0.2)
        print(f"the recovery point is {time.time() - point:.1f} s old")
        self.site.destroy("db0", "db1", "db2")
        self.ledger.excused = point, time.time()
        count = len(self.ledger.receipts)
        for name in "db0", "db1", "db2":
            self.install(name, self.kept[name])
        self.result.expect(len(self.ledger.receipts) == count, "empty nodes have acknowledged events")
        print(self.site.machines["db0"].run("sierradb archive restore" + CONFIG))
        self.check(3, 8)

    def growth_again(self) -> None:
        self.add("db3")
        self.check(4, 8)
        self.split(16)
        self.check(4, 16)


def main() -> None:
    result = Result()
    with Site(*map(Path, sys.argv[1:])) as site, Ledger(site, secrets.token_hex(16)) as ledger:
        life = Life(site, ledger, result)
        for stage in (life.one_node, life.three_nodes, life.more_buckets, life.node_0_is_lost, life.all_are_lost,
                      life.growth_again):
            if not result.case(stage.__name__, stage):
                for machine in site.machines.values():
                    print(machine.tries("sierradb cluster status; :").stdout)
                    print(machine.tries("journalctl --no-pager --lines 25 --output cat --unit sierradb").stdout)
                break
    result.finish()


if __name__ == "__main__":
    main()
