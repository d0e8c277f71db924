"""`record` runs on a test host, before and after its reboot. `compare` reads the recordings of both tools."""

import argparse
import sys
from pathlib import Path

from .compare import ENOUGH_PROJECTS, compare
from .outcome import Recording
from .projects import generate
from .record import record


def main() -> int:
    parser = argparse.ArgumentParser(prog="life_cycle", description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--projects", type=int, default=ENOUGH_PROJECTS, choices=range(1, 100), metavar="N")
    commands = parser.add_subparsers(dest="command", required=True)
    recorder = commands.add_parser("record")
    recorder.add_argument("--compose", type=Path, help="use this Docker Compose instead of swarmr")
    recorder.add_argument("file", type=Path)
    comparer = commands.add_parser("compare")
    comparer.add_argument("compose", type=Path)
    comparer.add_argument("swarmr", type=Path)
    options = parser.parse_args()
    projects = generate(options.seed, options.projects)
    if options.command == "record":
        record(projects, options.compose, options.file)
        return 0
    return 0 if compare(projects, Recording.read(options.compose), Recording.read(options.swarmr)) else 1


sys.exit(main())
