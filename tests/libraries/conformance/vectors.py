"""The test vectors that all client libraries share."""

import json
from pathlib import Path

from support.node import ROOT

VECTORS = json.loads(Path(ROOT, "clients", "vectors.json").read_text(encoding="utf-8"))
