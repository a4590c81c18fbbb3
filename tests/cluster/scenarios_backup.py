"""Backups of running nodes, and damage that nobody reads."""

import os
import random
import shutil
import signal
import subprocess

from history import now
from nodes import BUCKETS, wait_for
from scenario import busiest, scenario
from scenarios_disk import flip_at
from support.node import Node
from support.timing import DEADLINE_S
from trial import scan
from workload import ACTIVE

SMALL = {"segment.size_bytes": 131072}


@scenario(config=SMALL)
def backups(trial):
    """Backups of all nodes while processes are killed: each is whole and has all that was acknowledged before it"""
    made, target = [], os.path.join(trial.base, "backups")
    for number in range(trial.rounds(4, 40, quick=3)):
        node = trial.cluster.nodes[number % trial.cluster.count]
        begin = now()
        process = subprocess.Popen([node.binary, "backup", target, "-d", node.dir], env=node.environment(), text=True,
                                   stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        disturb(trial, node, number)
        output, _ = process.communicate(timeout=DEADLINE_S)
        if trial.expect(process.returncode == 0, f"backup {number} of node {node.index}: {output}"):
            trial.say(output.strip().rpartition("/")[2])
            made.append((begin, os.path.join(target, output.split(":")[0].rpartition("/")[2])))
        trial.wait_progress("after a backup")
    trial.cluster.wait_settled()
    trial.healed()
    trial.finish()
    for begin, backup in made:
        judge(trial, begin, [backup])


@scenario(nodes=4, config=SMALL | {"replication.factor": 2})
def backups_of_several(trial):
    """No node holds all buckets: one backup isn't enough, and those of all nodes together are"""
    target, made = os.path.join(trial.base, "backups"), []
    begin = now()
    for node in trial.cluster.nodes:
        made.append(node.cli("backup", target, "-d", node.dir).stdout.split(":")[0])
    done = trial.cluster.nodes[0].cli("restore", made[0], "-d", os.path.join(trial.base, "none"), check=False)
    trial.expect(done.returncode == 1, f"restored from one backup alone: {done}")
    trial.healed()
    trial.finish()
    judge(trial, begin, made)


def disturb(trial, node, number):
    """While the backup is being made: a leader falls, its own node's processes end, another node ends."""
    cluster = trial.cluster
    if number % 4 == 0:
        bucket = number // 4 % BUCKETS
        other = cluster.nodes[cluster.leader(bucket)]
        trial.fault(f"bucketd {bucket} of node {other.index}, which leads, killed")
        os.kill(other.child(bucket), signal.SIGKILL)
    elif number % 4 == 1:
        trial.fault(f"all buckets of node {node.index} killed")
        for bucket in range(BUCKETS):
            os.kill(node.child(bucket), signal.SIGKILL)
    elif number % 4 == 2:
        index = busiest(cluster)
        other = cluster.nodes[index if index != node.index else (index + 1) % cluster.count]
        trial.fault(f"node {other.index} killed")
        other.kill()
        trial.wait_progress("with a node less")
        other.start()


def judge(trial, begin, copies):
    """Restored to a single node it holds a beginning of what the cluster holds in the end."""
    name = os.path.basename(copies[0])
    for backup in copies:
        done = subprocess.run(["sha256sum", "-c", "--quiet", "SHA256SUMS"], cwd=backup, capture_output=True, text=True)
        trial.expect(done.returncode == 0, f"{backup}: {done.stdout}{done.stderr}")
    directory = os.path.join(trial.base, "restored")
    shutil.rmtree(directory, ignore_errors=True)
    single = Node(directory, trial.cluster.network.client_port(0), SMALL, build=trial.cluster.build, wait=None)
    single.host = "127.0.0.1"
    single.cli("restore", *copies, "-d", directory)
    with single.start():
        found = scan(single, range(ACTIVE))
        stored = {line["p"]: line["log"] for line in trial.lines if line["op"] == "final" and "scan" in line["replica"]}
        for p, log in found.items():
            trial.expect(log == stored[p][:len(log)], f"{name}: partition {p} isn't the cluster's")
        lost = [line["group"] for line in trial.history if line["op"] == "append" and line["result"] == "ok"
                and line["ret"] < begin and line["first"] + len(line["events"]) > len(found[line["p"]])]
        trial.expect(not lost, f"{name}: {len(lost)} appends that were acknowledged before are missing: {lost[:5]}")
        single.stop()
    clean, output = single.verify()
    trial.expect(clean, f"{name}, restored: {output[-1500:]}")


@scenario(config=SMALL | {"segment.scrub_bytes_per_s": 64 << 20})
def scrubbed(trial):
    """Bytes of sealed segments are changed that no start and no client reads: found in the background, and repaired"""
    cluster, rng = trial.cluster, random.Random(trial.seed)
    wait_for("sealed segments", lambda: all(len(paths) > 2 for node in cluster.nodes
                                            for paths in node.segments().values()), every=0.2)
    node = cluster.nodes[(busiest(cluster) + 1) % cluster.count]
    trial.fault(f"a byte of a sealed segment of each bucket of node {node.index} changed while it is down")
    node.kill()
    for paths in node.segments().values():
        path = rng.choice(paths[:-2])
        flip_at(path, rng.randrange(3 * 4096, os.path.getsize(path)))
    node.start()
    wait_for("the repair of all of them", lambda: node.log_text().count("segment.repaired") >= BUCKETS, every=0.1)
    trial.expect(node.log_text().count("scrub.damage") >= BUCKETS, "the background found them")
    trial.healed()
    trial.finish()


@scenario(config=SMALL | {"segment.scrub_bytes_per_s": 0})
def damage_in_a_backup(trial):
    """A backup meets damage: it names it and makes nothing, the node is told, and the next backup is made"""
    cluster, rng = trial.cluster, random.Random(trial.seed)
    target, node = os.path.join(trial.base, "backups"), cluster.nodes[1]
    wait_for("sealed segments", lambda: len(node.segments()[2]) > 2, every=0.2)
    for repairs in range(1, 6):
        path = rng.choice(node.segments()[2][:-2])
        trial.fault(f"a byte of {path} changed")
        flip_at(path, rng.randrange(3 * 4096, os.path.getsize(path)))
        done = node.cli("backup", target, "-d", node.dir, check=False)
        if done.returncode != 0 or node.log_text().count("segment.repaired") < repairs:
            break
        trial.say("the node read the segment first, and repaired it before the backup got there")
        shutil.rmtree(target)
    trial.expect(done.returncode == 1 and f"{path} is corrupt" in done.stderr and "try again" in done.stderr
                 and os.listdir(target) == [".lock"], f"the damage is named: {done}")
    wait_for("the repair", lambda: node.log_text().count("segment.repaired") >= repairs, every=0.1)
    begin = now()
    done = node.cli("backup", target, "-d", node.dir)
    trial.healed()
    trial.finish()
    judge(trial, begin, [done.stdout.split(":")[0]])
