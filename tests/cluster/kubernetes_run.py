"""Tests deploy/kubernetes.yaml and the upgrade script deploy/kubernetes-apply against a real control plane.

tests/cluster/kubernetes starts this file. Pods are local nodes (kubernetes_pods.py), and image tags are only labels.
The script must never replace a pod while another one isn't ready, and must refuse to scale in. Each case goes on from
the one before: the first creates three pods, stores one event in order-17, and scales out to five.

`cluster.turn` plays the kubelets for one step, and the pods in `cluster.broken` don't start. `cluster.replaced` records
each replaced pod's ordinal, with the other pods that weren't ready then. Pods are replaced from the highest ordinal
down."""

import contextlib
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from kubernetes_pods import PROGRAMS, Kubernetes
from support.archive import wait_archived
from support.node import ROOT, wait_for
from support.report import Result

APPLY = f"{ROOT}/deploy/kubernetes-apply"
IN_POD = "exec", "sierradb-0", "--", "sierradb"
DEADLINE_S = 600  # for five pods in turn


def manifest(cluster, tag, replicas):
    path = cluster.base / "kubernetes.yaml"
    path.write_text(Path(ROOT, "deploy/kubernetes.yaml").read_text(encoding="utf-8")
                    .replace("sierradb:latest", f"sierradb:{tag}").replace("replicas: 3", f"replicas: {replicas}"))
    return str(path)


def until(cluster, what, condition):
    wait_for(what, lambda: cluster.turn() or condition(), timeout=DEADLINE_S, every=0.3)


@contextlib.contextmanager
def applying(cluster, tag, replicas):
    """Starts the upgrade script. Yields its process, and a function that reads its output."""
    log = cluster.base / "apply.log"
    cluster.replaced.clear()
    with open(log, "wb") as out, subprocess.Popen([APPLY, manifest(cluster, tag, replicas)], env=cluster.environment,
                                                  stdout=out, stderr=out) as script:
        try:
            yield script, log.read_text
        finally:
            script.kill()
            print(log.read_text(), end="")


def finishes(cluster, script, images, result):
    until(cluster, "the script ends", lambda: script.poll() is not None)
    result.expect(script.returncode == 0 and cluster.images() == images, f"{script.returncode}: {cluster.images()}")
    result.expect(not any(down for _, down in cluster.replaced), f"no pod goes beside another: {cluster.replaced}")
    with cluster.node(1).client() as client:
        result.expect(client.ok("XLEN", "order-17") == 1, "the event is there")


def grows_and_is_not_shrunk(cluster, result):
    file = manifest(cluster, "1", 3)
    result.expect("use `kubectl apply`" in cluster.run(APPLY, file).stderr, "a new cluster is left to kubectl")
    cluster.kubectl("apply", "--filename", file)
    until(cluster, "three pods are ready", lambda: len(cluster.ready()) == 3)
    with cluster.node(0).client() as client:
        client.ok("EAPPEND", "order-17", "Placed")
    with applying(cluster, "1", 5) as (script, _):
        finishes(cluster, script, ["sierradb:1"] * 5, result)
    result.expect(cluster.replaced == [], "scaling out replaces no pod")
    before = cluster.kubectl("get", "statefulset/sierradb", "--output", "jsonpath={.spec}")
    refused = cluster.run(APPLY, manifest(cluster, "2", 3))
    result.expect(refused.returncode == 1 and "has 3 replicas, but 5 run" in refused.stderr, refused.stderr)
    result.expect(cluster.kubectl("get", "statefulset/sierradb", "--output", "jsonpath={.spec}") == before, "unchanged")


def waits_for_a_pod_that_is_down(cluster, result):
    cluster.broken.add(0)
    until(cluster, "pod 0 isn't ready", lambda: 0 not in cluster.ready())
    with applying(cluster, "2", 5) as (script, said):
        until(cluster, "it waits", lambda: "waiting: sierradb-0 isn't ready" in said())
        result.expect(cluster.replaced == [], f"nothing is replaced meanwhile: {cluster.replaced}")
        cluster.broken.clear()
        until(cluster, "two pods are replaced", lambda: len(cluster.replaced) == 2)
    with applying(cluster, "2", 5) as (script, _):  # the first was killed
        finishes(cluster, script, ["sierradb:2"] * 5, result)
    result.expect([ordinal for ordinal, _ in cluster.replaced] == [2, 1, 0], f"each once: {cluster.replaced}")


def takes_back_a_broken_image(cluster, result):
    with applying(cluster, "broken", 5) as (_, said):
        until(cluster, "it waits", lambda: "waiting: sierradb-4 isn't ready" in said() and cluster.replaced)
    with applying(cluster, "2", 5) as (script, _):
        finishes(cluster, script, ["sierradb:2"] * 5, result)
    result.expect([ordinal for ordinal, _ in cluster.replaced] == [4], f"only the broken one: {cluster.replaced}")


def comes_back_without_its_volumes(cluster, result):
    """All nodes lose their data. They must stay unready until one command restores them from the archive, their
    continuous backup."""
    wait_archived(cluster.node(0))
    for node in cluster.nodes.values():
        node.remove()
    until(cluster, "no pod is ready", lambda: not cluster.ready())
    until(cluster, "the node says why",
          lambda: "sierradb archive restore" in cluster.run("kubectl", *IN_POD, "status").stdout)
    cluster.kubectl(*IN_POD, "archive", "restore")
    until(cluster, "five pods are ready", lambda: len(cluster.ready()) == 5)
    until(cluster, "nothing is wrong",
          lambda: "nothing is wrong" in cluster.run("kubectl", *IN_POD, "cluster", "status").stdout)
    with cluster.node(4).client() as client:
        result.expect(client.ok("XLEN", "order-17") == 1, "the event is there")


def plain_rollouts_do_not_wait(cluster, result):
    """Shows that a plain rollout replaces a pod while another is down, so this test can see what the script
    prevents."""
    cluster.broken.add(0)
    until(cluster, "pod 0 isn't ready", lambda: 0 not in cluster.ready())
    cluster.replaced.clear()
    cluster.kubectl("set", "image", "statefulset/sierradb", "sierradb=sierradb:3")
    until(cluster, "a pod is replaced", lambda: cluster.replaced)
    result.expect(cluster.replaced[0] == (4, {0}), f"{cluster.replaced}")


def main():
    if missing := [program for program in PROGRAMS if shutil.which(program) is None]:
        sys.exit(f"not in PATH: {', '.join(missing)}; see the head of tests/cluster/kubernetes")
    result = Result()
    with tempfile.TemporaryDirectory(prefix="sierradb-k8s-") as base:
        cluster = Kubernetes(Path(base))
        try:
            cluster.start()
            for case in grows_and_is_not_shrunk, waits_for_a_pod_that_is_down, takes_back_a_broken_image, \
                    comes_back_without_its_volumes, plain_rollouts_do_not_wait:
                result.case(case.__name__.replace("_", "-"), case, cluster, result)
        finally:
            cluster.end()
    return result.finish()


if __name__ == "__main__":
    sys.exit(main())
