"""Cluster starts, watches and kills the nodes of a test. Functions configure those nodes: three_nodes gives each its
own ports on 127.0.0.1, and loopback_cluster in loopback.py gives each its own IP address.

A bucket is one Raft group. A Node made with `wait=None` isn't started, and `start(wait=False)` starts it without
waiting for replies, which it can't give before it has a quorum."""

import json
import os
import subprocess
from contextlib import contextmanager

from .node import Node, StartError, wait_for
from .timing import DEADLINE_S

BUCKETS = 4
SECRET = "4bd1f8c9273a6e50"


class Cluster:
    """The nodes are configured, but not started. They are killed at the end of a `with` block."""

    def __init__(self, nodes, awaits_leaders=True):
        self.nodes, self.awaits_leaders = nodes, awaits_leaders

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def start(self):
        """Starts the nodes that don't run, and waits until the cluster is healthy. A new cluster then still creates
        its membership list and moves leaders. With awaits_leaders, this waits for that, too."""
        for node in self.nodes:
            if node.process is None:
                node.start(wait=False)
        self.wait_ok()
        if self.awaits_leaders:
            self.wait_for_leaders()

    def wait_for_leaders(self):
        """Waits until the leaders are where they will stay, which a test needs if it asks who leads."""
        for node in self.nodes:
            waited(node)

    def report(self, index, check=True):
        """Returns `cluster status` at this node. Without check, the command may fail, and the report may be empty."""
        node = self.nodes[index]
        return json.loads(node.cli("cluster", "status", "--json", "-d", node.dir, check=check).stdout or "{}")

    def is_ok(self, index):
        """Tells whether this node's report has the state "ok", and at least as many live nodes as the test runs. A
        report is "ok" if it lists no problem, such as an unreachable node, a bucket without a leader, or a full
        disk."""
        node = self.nodes[index]
        if node.process.poll() is not None:
            raise StartError(node.log_tail())
        done = node.cli("cluster", "status", "--json", "-d", node.dir, check=False)
        if done.returncode != 0:
            return False
        report, running = json.loads(done.stdout), sum(each.process is not None for each in self.nodes)
        return report["state"] == "ok" and sum(each["alive"] for each in report["nodes"]) >= running

    def wait_ok(self, timeout=DEADLINE_S):
        """Waits until `is_ok` holds at each running node."""
        for index, node in enumerate(self.nodes):
            if node.process is not None:
                wait_for(f"node {index} sees a whole cluster", lambda i=index: self.is_ok(i), timeout, 0.05)

    def leaders(self, index):
        return {bucket["bucket"]: bucket["leader"] for bucket in self.report(index)["buckets"]}

    def leader_of(self, bucket):
        """Returns the node that leads the bucket. None does during a handover, so this waits."""
        return wait_for(f"bucket {bucket} has a leader",
                        lambda: (index := self.leaders(0)[bucket]) is not None and self.nodes[index])

    def close(self):
        for node in self.nodes:
            node.kill()


def three_nodes(folder, next_port, settings=""):
    """Returns a cluster whose nodes each have a configuration file. `settings` is more YAML for all of them."""
    client_ports, cluster_ports = ([next_port() for _ in range(3)] for _ in range(2))
    peers, nodes = ",".join(f"127.0.0.1:{port}" for port in cluster_ports), []
    for index, port in enumerate(cluster_ports):
        path = os.path.join(folder, f"node{index}.yaml")
        with open(path, "w", encoding="utf-8") as file:
            file.write(f"node: {{index: {index}}}\n"
                       f"network: {{peers: '{peers}', cluster_address: '127.0.0.1:{port}'}}\n"
                       f"cluster: {{name: tests, secret: {SECRET}}}\n{settings}")
        nodes.append(Node(os.path.join(folder, f"node{index}"), client_ports[index], args=["-c", path], wait=None))
        nodes[-1].cluster_port = port
    return Cluster(nodes)


def unstarted_cluster(start, next_port, count, config=None):
    """Returns `count` nodes of the fixture `start`, with one bucket unless `config` says otherwise."""
    peers = [f"127.0.0.1:{next_port()}" for _ in range(count)]
    shared = {"bucket.count": 1, "network.peers": ",".join(peers), "cluster.secret": SECRET} | (config or {})
    return [start(shared | {"node.index": i, "network.cluster_address": peer}, wait=None)
            for i, peer in enumerate(peers)]


@contextmanager
def small_disk(node, size):
    """The directory of a node that hasn't started yet is a file system of this size."""
    os.mkdir(node.dir)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "sierradb-test", node.dir], check=True)
    try:
        yield
    finally:
        node.kill()
        subprocess.run(["umount", "--lazy", node.dir], check=True)


def waited(node):
    """Returns the report of `cluster status --wait` at this node. That command waits until there is no problem and no
    replica is moving, and then up to 10 s for leaders that are about to move."""
    return json.loads(node.cli("cluster", "status", "--wait", "--json", "-d", node.dir).stdout)


def make_unlisted(nodes):
    """Creates an empty cluster without a membership list, as releases before 0.6.0 did, and leaves it stopped.

    meta.json has the list in the keys `nodes`, `directory` and `even`. Without it, a cluster has the placement of its
    bootstrap. So there may be at most three nodes, which each hold all buckets: on more, the list has moved
    replicas."""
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
            json.dump(meta, file)
