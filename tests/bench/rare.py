"""A store for the benchmarks of filtered reads. `fill` appends very many events of common types, with a few of the type
NAME spread evenly among them."""

import os
import subprocess
from typing import Any

NAME = "Rare"
STREAMS = 10000
PARTITIONS = 32
NAMES = ("ItemAdded", "ItemRemoved", "OrderPlaced", "OrderPaid", "OrderShipped")


def fill(node: Any, folder: str, events: int, rare: int) -> None:
    path = os.path.join(folder, "commands")
    with open(path, "w", encoding="utf-8") as file:
        file.writelines(
            f"XADD order-{i % STREAMS} * event_name {NAMES[i % len(NAMES)]} payload {'x' * 100}\n"
            for i in range(STREAMS * len(NAMES))
        )
    load = os.path.join(node.build, "tests", "bench", "bench-load")
    with node.client() as client:
        for part in range(rare):
            words = [load, "requests", str(node.port), path, "16", "100", str(events // rare)]
            subprocess.run(words, check=True, stdout=subprocess.DEVNULL)
            client.ok("XADD", f"rare-{part}", "*", "event_name", NAME)
