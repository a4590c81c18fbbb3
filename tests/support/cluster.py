"""Three nodes on ports of 127.0.0.1, and their status. In loopback.py, each node has an IP of its own."""

import json
import os

from .node import Node, StartError, build_dir, wait_for
from .timing import DEADLINE_S
from .wrapper import wrapped_build

BUCKETS = 4
SECRET = "4bd1f8c9273a6e50"


class BaseCluster:
    """Starts, watches and kills the nodes that a subclass has configured."""

    nodes: list[Node]

    def start(self):
        for node in self.nodes:
            node.start(wait=False)
        self.wait_ok()
        for node in self.nodes:  # a new cluster begins its list, and moves leaders
            waited(node)

    def report(self, index, check=True):
        """`cluster status` at this node. Without check, the command may fail, and the report may be empty."""
        node = self.nodes[index]
        return json.loads(node.cli("cluster", "status", "--json", "-d", node.dir, check=check).stdout or "{}")

    def is_ok(self, index):
        node = self.nodes[index]
        if node.process.poll() is not None:
            raise StartError(node.log_tail())
        done = node.cli("cluster", "status", "--json", "-d", node.dir, check=False)
        return done.returncode == 0 and json.loads(done.stdout)["state"] == "ok"

    def wait_ok(self, timeout=DEADLINE_S):
        """Every node sees all of them, a leader for each bucket, and all replicas up to date."""
        for index, node in enumerate(self.nodes):
            if node.process is not None:
                wait_for(f"node {index} sees a whole cluster", lambda i=index: self.is_ok(i), timeout, 0.05)

    def leaders(self, index):
        return {bucket["bucket"]: bucket["leader"] for bucket in self.report(index)["buckets"]}

    def close(self):
        for node in self.nodes:
            node.kill()


class Cluster(BaseCluster):
    """Each node has a configuration file. settings: more YAML for all of them."""

    def __init__(self, base, client_ports, cluster_ports, settings=""):
        self.nodes, self.cluster_ports = [], cluster_ports
        self.slow = os.path.join(base, "slow")  # while it exists, a bucket's process takes 4 s to begin its work
        build = wrapped_build(os.path.abspath(build_dir()), os.path.join(base, "build"),
                              f'if [ -e {self.slow} ]; then sleep 4; fi\nexec "$REAL" "$@"\n')
        peers = ",".join(f"127.0.0.1:{port}" for port in cluster_ports)
        for index, port in enumerate(client_ports):
            path = os.path.join(base, f"node{index}.yaml")
            with open(path, "w", encoding="utf-8") as file:
                file.write(f"node: {{index: {index}}}\n"
                           f"network: {{peers: '{peers}', cluster_address: '127.0.0.1:{cluster_ports[index]}'}}\n"
                           f"cluster: {{name: tests, secret: {SECRET}}}\n{settings}")
            self.nodes.append(Node(os.path.join(base, f"node{index}"), port, args=["-c", path], build=build,
                                   wait=None))


def unstarted_cluster(start, next_port, count, config=None):
    """So many nodes of the fixture `start`, with one bucket unless `config` says otherwise."""
    peers = [f"127.0.0.1:{next_port()}" for _ in range(count)]
    shared = {"bucket.count": 1, "network.peers": ",".join(peers), "cluster.secret": SECRET} | (config or {})
    return [start(shared | {"node.index": i, "network.cluster_address": peer}, wait=None)
            for i, peer in enumerate(peers)]


def waited(node):
    """The result of `cluster status --wait` at this node."""
    return json.loads(node.cli("cluster", "status", "--wait", "--json", "-d", node.dir).stdout)


def make_older(nodes, data_format):
    """Starts a new store of three nodes at most, and leaves it stopped, as a version with this format created it."""
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        waited(node)
    for node in nodes:
        node.kill()
        path = os.path.join(node.dir, "meta.json")
        with open(path, encoding="utf-8") as file:
            meta = {key: value for key, value in json.load(file).items() if key not in ("nodes", "directory", "even")}
        with open(path, "w", encoding="utf-8") as file:
            json.dump(meta | {"format": data_format}, file)


def start_older(start, data_format, config=None):
    """A single node on an empty store of this format."""
    node = start(config or {}, wait=None)
    make_older([node], data_format)
    return node.start()


def start_as_upgraded(nodes, wait_ok):
    """Three nodes with the first data format and one event: an append keeps the format while a node is away."""
    make_older(nodes, 1)
    nodes[1].start(wait=False)
    with nodes[0].start().client() as client:
        client.ok("XADD", "first", "*", "event_name", "E")
    nodes[2].start(wait=False)
    wait_ok()
