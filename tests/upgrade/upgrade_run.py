"""See tests/upgrade/run."""

import argparse
import functools
import os

import access
import directories
import formats
import growth
import interface
import make_directories
import mixed
import rolling
from support.node import build_dir, first_port
from support.report import Result

HERE = os.path.dirname(os.path.abspath(__file__))
PARTS = {
    "interface": interface.check,
    "access": access.check,
    "directories": directories.run,
    "rolling": rolling.run,
    "formats": formats.run,
    "growth": growth.run,
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/upgrade/run", description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"only these: {', '.join(PARTS)}")
    parser.add_argument("--build", default=build_dir())
    parser.add_argument("--port", type=int, default=first_port(22000))
    parser.add_argument("--record", metavar="VERSION", help="keep what this build offers and writes as that version's")
    parser.add_argument("--source", default=interface.ROOT, help="with --record: what was built")
    parser.add_argument(
        "--mixed",
        nargs="+",
        choices=mixed.NAMES,
        metavar="SCENARIO",
        help="those of tests/cluster, on nodes of two versions",
    )
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"no part {' '.join(unknown)}; there are: {' '.join(PARTS)}")
    if options.record:
        folder = os.path.join(HERE, options.record)
        os.makedirs(folder, exist_ok=True)
        interface.write(options.source, options.build, options.port, folder)
        make_directories.make(options.build, options.port, folder)
        return
    result = Result()
    if options.mixed:
        mixed.run(options.mixed, options.build, options.port, result)
        result.finish()
    for name in options.parts or PARTS:
        result.run(functools.partial(PARTS[name], options.build, options.port, result))
    result.finish()


if __name__ == "__main__":
    main()
