"""Runs a real Kubernetes control plane on the loopback interface, for kubernetes_run.py.

There are no kubelets and no containers. `turn`, which the test calls in a loop, takes their place: it runs a SierraDB
node as a local process for each pod of the StatefulSet, and reports its readiness. A pod whose image ends in "broken"
never starts."""

import json
import os
import shutil
import subprocess
import time
from pathlib import Path

from support.node import Node, build_dir, first_port, wait_for

PROGRAMS = "etcd", "kube-apiserver", "kube-controller-manager", "kubectl"
FIRST_NODES = 3
# Without a kubelet there is no `kubectl exec POD -- sierradb ...`: it goes to that pod's node.
KUBECTL = """#!/bin/bash
[[ $1 == exec ]] || exec "{kubectl}" "$@"
exec "{sierradb}" "${{@:5}}" -d "{base}/$2"
"""


class Kubernetes:
    def __init__(self, base: Path) -> None:
        self.base, self.port = base, first_port(27500)
        self.servers, self.nodes, self.pods = [], {}, {}
        self.broken = set()  # ordinals whose containers don't start
        self.replaced = []  # (ordinal, the others that weren't ready then)
        (base / "bin").mkdir()
        (base / "bin/kubectl").write_text(KUBECTL.format(kubectl=shutil.which("kubectl"), base=base,
                                                         sierradb=f"{build_dir()}/supervisor/sierradb"))
        (base / "bin/kubectl").chmod(0o755)
        self.environment = {"PATH": f"{base}/bin:{os.environ['PATH']}", "KUBECONFIG": f"{base}/config",
                            "HOME": str(base)}

    def start(self) -> None:
        base, etcd, peer = self.base, f"http://127.0.0.1:{self.port}", f"http://127.0.0.1:{self.port + 1}"
        subprocess.run(["openssl", "genrsa", "-out", base / "key"], check=True, capture_output=True)
        (base / "tokens").write_text("token,admin,admin,system:masters\n")
        (base / "config").write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": f"https://127.0.0.1:{self.port + 2}",
                                                      "certificate-authority": f"{base}/certs/apiserver.crt"}}],
            "users": [{"name": "admin", "user": {"token": "token"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}]}))
        self.serve("etcd", f"--data-dir={base}/etcd", f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}",
                   f"--listen-peer-urls={peer}")
        self.serve("kube-apiserver", f"--etcd-servers={etcd}", f"--cert-dir={base}/certs", "--bind-address=127.0.0.1",
                   f"--secure-port={self.port + 2}", "--advertise-address=192.0.2.1", "--endpoint-reconciler-type=none",
                   f"--token-auth-file={base}/tokens", "--service-account-issuer=test",
                   f"--service-account-key-file={base}/key", f"--service-account-signing-key-file={base}/key",
                   "--service-cluster-ip-range=10.0.0.0/24", "--disable-admission-plugins=ServiceAccount")
        wait_for("the API server", lambda: self.run("kubectl", "get", "namespace/default").returncode == 0, every=0.5)
        self.serve("kube-controller-manager", f"--kubeconfig={base}/config", "--controllers=statefulset",
                   "--leader-elect=false", "--secure-port=0")

    def serve(self, *command: str) -> None:
        with open(self.base / f"{command[0]}.log", "wb") as log:
            self.servers.append(subprocess.Popen(command, stdout=log, stderr=log))

    def end(self) -> None:
        for process in *self.nodes.values(), *self.servers:
            process.kill()

    def run(self, *command: str) -> subprocess.CompletedProcess:
        return subprocess.run(command, env=self.environment, capture_output=True, text=True, check=False)

    def kubectl(self, *words: str) -> str:
        done = self.run("kubectl", *words)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def images(self) -> list[str]:
        return [pod["spec"]["containers"][0]["image"] for _, pod in sorted(self.pods.items())]

    def ready(self) -> set[int]:
        return {ordinal for ordinal, pod in self.pods.items()
                if any(condition["status"] == "True" for condition in pod["status"].get("conditions", []))}

    def turn(self) -> None:
        """Does what kubelets do: stops nodes with their pods, starts them with new ones, and reports readiness."""
        pods = {int(pod["metadata"]["labels"]["apps.kubernetes.io/pod-index"]): pod
                for pod in json.loads(self.kubectl("get", "pods", "--output", "json"))["items"]}
        for ordinal, pod in self.pods.items():
            if ordinal not in pods or pods[ordinal]["metadata"]["uid"] != pod["metadata"]["uid"]:
                self.replaced.append((ordinal, set(self.pods) - self.ready() - {ordinal}))
                self.node(ordinal).stop()
        self.pods = pods
        for ordinal, pod in pods.items():
            node = self.node(ordinal)
            if ordinal in self.broken or pod["spec"]["containers"][0]["image"].endswith("broken"):
                node.kill()
            elif node.process is None:
                node.start(wait=False)
            ready = '\n  "ready": true' in node.cli("status", "--json", "-d", node.dir, check=False).stdout
            if ready != (ordinal in self.ready()) or pod["status"]["phase"] != "Running":
                now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
                pod["status"] = {"phase": "Running",
                                 "conditions": [{"type": "Ready", "status": str(ready), "lastTransitionTime": now}]}
                self.run("kubectl", "patch", f"pod/sierradb-{ordinal}", "--subresource=status", "--type=merge",
                         "--patch", json.dumps({"metadata": {"uid": pod["metadata"]["uid"]}, "status": pod["status"]}))

    def node(self, ordinal: int) -> Node:
        if ordinal not in self.nodes:
            address = f"127.0.0.1:{self.port + 20 + ordinal}"
            peers = ",".join(f"127.0.0.1:{self.port + 20 + index}" for index in range(FIRST_NODES))
            config = {"node.index": ordinal, "network.peers": peers, "network.cluster_address": address,
                      "cluster.secret": "x" * 16, "archive.url": self.base / "archive"}
            self.nodes[ordinal] = Node(self.base / f"sierradb-{ordinal}", self.port + 10 + ordinal, config, wait=None)
        return self.nodes[ordinal]
