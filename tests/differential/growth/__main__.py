"""Measures how a manager's costs grow. scripts/benchmarks/growth describes the method."""

import argparse
import json
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from pathlib import Path

from kubernetes.client import Json

from . import coverage, documents, native, releases
from .cluster import INTERRUPTED, running
from .kind import Kind
from .measure import FACTOR, measure

KINDS = {kind.name: kind for kind in native.KINDS + documents.KINDS}


def run(kind: Kind, paths: list[str], options: argparse.Namespace) -> Json:
    size = min(options.size, kind.max_size)
    result: Json = {"sizes": [size, size * FACTOR], "rows": [], "error": None}
    start = time.monotonic()
    try:
        for row in measure(options.swarmr, kind, size, paths, options.idle_seconds):
            result["rows"].append(asdict(row) | {"ratio": row.ratio, "met": row.is_met})
    except Exception as error:
        # The other kinds are still worth measuring.
        result["error"] = f"{type(error).__name__}: {error}"
    excesses = ", ".join(f"{row['name']} grows {row['ratio']:.1f} times" for row in result["rows"] if not row["met"])
    print(f"{kind.name}: {result['error'] or excesses or 'met'} ({time.monotonic() - start:.0f} s)", file=sys.stderr)
    return result


def show(results: dict[str, Json]) -> None:
    for name, result in results.items():
        print(f"{name:76}{result['sizes'][0]:9}{result['sizes'][1]:9}{'ratio':>12}")
        own = {f"GET {path}" for path in (*KINDS[name].lists, "/swarmr/v1/status", "/page")}
        for row in result["rows"]:
            if row["name"] in own or not row["name"].startswith("GET") or not row["met"]:
                figures = f"{row['small']:9.2f}{row['large']:9.2f} {row['unit']:5}{row['ratio']:6.1f}"
                print(f"  {row['name'][:74]:74}{figures}" + ("" if row["met"] else f"  exceeds {row['limit']}"))
        if result["error"]:
            print(f"  failed: {result['error']}")
    verdicts = [row["met"] for result in results.values() for row in result["rows"] if row["limit"]]
    print(f"{verdicts.count(False)} of {len(verdicts)} measurements exceed their limits")


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/bench growth", description=__doc__)
    parser.add_argument("kinds", nargs="*", metavar="KIND", help=", ".join(KINDS))
    parser.add_argument("--swarmr", type=Path, required=True)
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--size", type=int, default=100)
    parser.add_argument("--idle-seconds", type=float, default=10)
    parser.add_argument("--jobs", type=int, default=6)
    parser.add_argument("--releases", type=int)
    options = parser.parse_args()
    if unknown := set(options.kinds) - KINDS.keys():
        parser.error(f"unknown kinds: {', '.join(sorted(unknown))}; --help lists all")
    if not 1 <= options.size <= 100 or options.idle_seconds <= 0 or options.jobs <= 0:
        parser.error("--size must be from 1 to 100, and --idle-seconds and --jobs must be positive")
    if options.releases is not None and (options.releases < releases.PARTS or options.kinds):
        parser.error(f"--releases must be at least {releases.PARTS}, and takes no kinds")
    return options


def main() -> int:
    options = arguments()
    # Unwinding stops the daemons and removes their files.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: INTERRUPTED.set())
    if options.releases:
        result = releases.measure(options.swarmr, options.releases, options.jobs)
        if options.json:
            print(json.dumps(result, indent=2))
        else:
            releases.show(result)
        return 0 if result["met"] else 3
    with running(options.swarmr, workers=0) as cluster:
        if forgotten := coverage.forgotten(cluster, list(KINDS.values())):
            sys.exit(f"no kind fills {', '.join(forgotten)}: add one in {Path(__file__).parent}")
        paths = coverage.reads(cluster)
    names = options.kinds or list(KINDS)
    with ThreadPoolExecutor(options.jobs) as pool:
        results = dict(zip(names, pool.map(lambda name: run(KINDS[name], paths, options), names), strict=True))
    if options.json:
        print(json.dumps({"kinds": results, "exempt": coverage.EXEMPT}, indent=2))
    else:
        show(results)
    if any(result["error"] for result in results.values()):
        return 1
    return 0 if all(row["met"] for result in results.values() for row in result["rows"]) else 3


if __name__ == "__main__":
    sys.exit(main())
