"""A pytest plugin for the tests of the client libraries, and of the adapter for Python's eventsourcing framework.

The plugin starts one store for the whole run. A test of the adapter takes a tenant: a restricted user with its own
prefix of keys. The users' permissions are parsed from the documents, so the tests also prove that the documented
permissions suffice."""

import re
import uuid
from pathlib import Path

import pytest
from sierradb.keys import NAMESPACE

from support.certificate import Certificate
from support.loopback import PASSWORD, Ports, loopback_cluster
from support.node import ROOT, Node, first_port, port_free

PACKAGE = Path(ROOT, "adapters", "python")
README = (PACKAGE / "README.md").read_text(encoding="utf-8")
CLIENTS = Path(ROOT, "docs", "guides", "clients.md").read_text(encoding="utf-8")
FRAMEWORKS = CLIENTS.partition("\n## Python's eventsourcing library\n")[2].partition("\n## ")[0]
APPLICATIONS = ["Application", "Bank", "BankAccounts", "Counters", "Receipts", "School"]
# The users file is written before the start, so the number of tenants is fixed.
TENANTS = 200


def users_line(tenant):
    """Returns a tenant's two users, from the line in the adapter's README with its patterns repeated for each
    application. The user `TENANT-told` also has the read permission that the README adds."""
    patterns, commands = re.search(r"^user bank on >password (~.*\}) (.*)$", README, re.M).groups()
    repeated = " ".join(patterns.replace("{Bank}", f"{{{tenant}:{name}}}") for name in APPLICATIONS)
    told = re.search(r"`(%R~\S+)` to a restricted user", README)[1]
    return (f"user {tenant} on >password {repeated} {commands}\n"
            f"user {tenant}-told on >password {repeated} {told} {commands}\n")


def shop_lines():
    """Returns the users for the libraries' tests. `shop` has its application's keys, and what the guide adds. `wide`
    has more. `no-ecommit` may not run ECOMMIT or EERASE, and `plain` has no permission for snapshots."""
    page = Path(ROOT, "docs", "reference", "libraries.md").read_text(encoding="utf-8")
    guide = page.partition("\n## Permissions\n")[2]
    # The first pattern has the tests' random stream names, which contain "t" and 12 hexadecimal digits.
    own = "~*t" + "[0-9a-f]" * 12 + "* ~*{school} ~? ~s-* ~account-* ~person-* ~order-* ~routed-* ~$ce-* ~$et-* ~$tag-*"
    snapshots = [f"~folded-{pattern[1:]}" for pattern in own.split() if "$" not in pattern]
    added = " ".join(snapshots + re.findall(r"`(%R~\$(?:all|deletions\S*))`", guide))
    commands = re.search(r"the commands `(.*?)`", guide)[1]
    return (f"user shop on >password {own} {added} {commands}\n"
            f"user wide on >password ~* {commands}\nuser no-ecommit on >password ~* {commands} -ecommit -eerase\n"
            f"user plain on >password {own} {commands}\n")


class Store:
    def __init__(self, folder, node_count, port, tls=False):
        users = folder / "users"
        users.touch(0o600)
        users.write_text("".join(users_line(f"t{number}") for number in range(TENANTS))
                         + shop_lines())
        config = {"partition.count": 256, "bucket.count": 2, "network.users_file": users, "deletion.streams": "*",
                  "network.password": PASSWORD, "append.strict_versioning": True,
                  "deletion.rules": "snapshot-trimmed*=1 tracking-*=1"}
        hosts = ",".join(f"IP:127.0.0.{last}" for last in (1, 11, 12, 13))
        self.certificate = Certificate(folder / "tls", hosts) if tls else None
        config |= self.certificate.config if tls else {}
        self.config = config
        self.tenants = (f"t{number}" for number in range(TENANTS))
        free = (each for each in range(port, port + 30) if port_free(each))
        if node_count == 1:
            self.cluster = None
            self.nodes = [Node(folder / "data", next(free), config, wait=None, password=PASSWORD)]
        else:
            self.cluster = loopback_cluster(folder, Ports(*(next(free) for _ in Ports._fields)), node_count, config)
            self.nodes = self.cluster.nodes

    def start(self):
        if self.cluster:
            self.cluster.start()
        else:
            self.nodes[0].start()

    def restore(self, backup):
        """Starts one node with that data, at the first node's address."""
        first = self.nodes[0]
        node = Node(first.dir, first.port, self.config, wait=None, password=PASSWORD)
        node.listen = first.listen
        node.cli("-d", node.dir, "restore", backup)
        self.cluster, self.nodes = None, [node]
        node.start(wait=False)

    def admin(self, *command):
        """Runs a command as a user who may do everything."""
        node = next(node for node in self.nodes if node.process)
        with node.client(None) as client:
            client.ok("AUTH", PASSWORD)
            client.ok("HELLO", 3)
            client.ok("ECONSISTENCY", "LINEARIZABLE")
            return client.ok(*command)

    def urls(self, user="shop"):
        """Returns the nodes' URLs for a client library."""
        return [self.url(node.listen, node.port, user) for node in self.nodes]

    def url(self, host, port, user="shop"):
        place = f"{user}:password@{host}:{port}"
        return f"rediss://{place}?ssl_ca_certs={self.certificate.cert}" if self.certificate else f"redis://{place}"

    def environment(self, application="Application"):
        """Returns the variables of a new tenant. The application's partition is empty, so its notifications count from
        1."""
        # The uuid is the application's partition key, and EPSEQ returns the last sequence number in its partition.
        tenant = next(tenant for tenant in self.tenants
                      if self.admin("EPSEQ", str(uuid.uuid5(NAMESPACE, f"{tenant}:{application}"))) is None)
        first = int(tenant[1:]) % len(self.nodes)
        nodes = self.nodes[first:] + self.nodes[:first]
        return {"PERSISTENCE_MODULE": "eventsourcing_sierradb", "SIERRADB_PREFIX": f"{tenant}:",
                "SIERRADB_URL": " ".join(f"redis://{tenant}:password@{node.listen}:{node.port}" for node in nodes),
                "SIERRADB_TIMEOUT": "120"}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in self.nodes:
            node.kill()


def pytest_addoption(parser):
    parser.addoption("--nodes", type=int, default=1, help="how many nodes the shared store has")
    parser.addoption("--tls", action="store_true", help="the conformance suite uses TLS")


@pytest.fixture(scope="session")
def store(request, tmp_path_factory):
    option = request.config.option
    with Store(tmp_path_factory.mktemp("store"), option.nodes, first_port(9140), option.tls) as made:
        made.start()
        yield made


@pytest.fixture
def own_store(request, tmp_path_factory):
    """own_store(node_count), for a test that kills nodes."""
    return lambda node_count, tls=request.config.option.tls: \
        Store(tmp_path_factory.mktemp("store"), node_count, first_port(9140) + 50, tls)
