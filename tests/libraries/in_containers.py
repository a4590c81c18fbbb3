"""Tests each library's helper that starts a node in a container, by appending an event there and erasing it.
tests/libraries/containers runs this file, with a container engine and the image."""

import subprocess

from driver import CLIENTS, JAVA
from sierradb import Client, NewEvent
from sierradb.testing import container_node
from support.timing import RUN_DEADLINE_S

TYPESCRIPT = """
const { Client } = require("sierradb");
require("sierradb/testing").containerNode({ settings: { "bucket.count": 2 } }).then(async (node) => {
  const db = new Client(node.url);
  await db.append({ stream: "order-1", type: "Placed" });
  console.log((await db.erase("order-1")).count);
  await node.stop();
});"""
JAVA_PROGRAM = """
import io.sierradb.*;
public class InContainer {
  public static void main(String[] none) {
    try (var node = new io.sierradb.testing.SierraContainer()) {
      node.start();
      var db = Client.builder(node.url()).build(Codec.RAW);
      db.append(NewEvent.of("order-1", new Payload("Placed", new byte[0])));
      System.out.println(db.erase("order-1").count());
    }
  }
}"""


def output_of(*command, cwd=None):
    return subprocess.run(command, cwd=cwd, stdout=subprocess.PIPE, text=True, timeout=RUN_DEADLINE_S,
                          check=True).stdout


def test_python():
    with container_node(bucket_count=2) as url, Client(url) as db:
        db.append(NewEvent("order-1", "Placed"))
        assert db.erase("order-1").count == 1


def test_typescript():
    assert output_of("node", "-e", TYPESCRIPT, cwd=CLIENTS / "typescript") == "1\n"


def test_java(tmp_path):
    (tmp_path / "InContainer.java").write_text(JAVA_PROGRAM)
    assert output_of(*JAVA, tmp_path / "InContainer.java") == "1\n"
