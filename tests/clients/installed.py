"""Gives the environment variables by which programs in JavaScript, Java and Go find the Redis clients and toolchains
that tests/clients/install has put below build/clients."""

import os
from pathlib import Path

BUILT = Path(__file__).resolve().parents[2] / "build" / "clients"
ENVIRONMENTS = {
    "js": {"NODE_PATH": str(BUILT / "js" / "node_modules")},
    "java": {"CLASSPATH": str(BUILT / "java" / "target" / "dependency" / "*")},
    "go": {"PATH": f"{BUILT / 'go-toolchain' / 'bin'}:{os.environ['PATH']}", "GOTOOLCHAIN": "local", "CGO_ENABLED": "0",
           "GOWORK": str(BUILT / "go" / "go.work"), "GOMODCACHE": str(BUILT / "go" / "modules"), "GOPROXY": "off"},
}
OLDER_JS = ENVIRONMENTS["js"] | {"NODE_PATH": str(BUILT / "js" / "older" / "node_modules")}


class Missing(Exception):
    """A language's clients aren't installed, so the test counts as skipped."""


def need(language: str) -> None:
    if language in ENVIRONMENTS and not (BUILT / language / ".done").exists():
        raise Missing(f"`tests/clients/install {language}` hasn't succeeded")
