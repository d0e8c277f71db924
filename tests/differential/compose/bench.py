"""Times `swarmr stack config` and `docker compose config` on inputs of two sizes."""

import argparse
import json
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from .case import MAIN, Case
from .programs import Json, Output, Programs, write_files

APP = "services:\n  app:\n    image: app\n"
# The larger input has this many times the items of the smaller one.
FACTOR = 4


def repeat(template: str, count: int, start: int = 0) -> str:
    """Repeats a line, with its number for `#`."""
    return "".join(template.replace("#", str(number)) + "\n" for number in range(start, start + count))


def one_file(text: str, others: dict[str, str] | None = None) -> Case:
    return Case("", {MAIN: text, **(others or {})})


def dependencies(count: int) -> Case:
    chain = "".join(f"  s{number}: {{image: a, depends_on: [s{number + 1}]}}\n" for number in range(count))
    return one_file(f"services:\n{chain}  s{count}: {{image: a}}\n")


def merges(count: int) -> Case:
    text = f"{APP}    environment: [V#=1]\n  s#: {{image: a}}"
    files = {f"{number}.yml": repeat(text, 1, number) for number in range(count)}
    return Case("", files, tuple(files))


def includes(count: int) -> Case:
    files = {f"{number}.yml": repeat("services: {s#: {image: a}}", 1, number) for number in range(count)}
    return one_file("include:\n" + repeat("  - #.yml", count), files)


# Each input by name, with the number of items of its smaller size.
INPUTS: dict[str, tuple[int, Callable[[int], Case]]] = {
    "environment": (2500, lambda n: one_file(f"{APP}    environment:\n" + repeat("      - V#=value", n))),
    "labels": (2500, lambda n: one_file(f"{APP}    labels:\n" + repeat("      example.l#: value", n))),
    "ports": (2500, lambda n: one_file(f"{APP}    ports:\n" + repeat("      - 127.0.0.1:#:#", n, 1000))),
    "services": (500, lambda n: one_file("services:\n" + repeat("  s#: {image: a, environment: [A=1]}", n))),
    "dependencies": (250, dependencies),
    "extends": (
        50,
        lambda n: one_file(
            "services:\n" + repeat("  s#: {extends: {file: base.yml, service: b#}}", n),
            {"base.yml": "services:\n" + repeat("  b#: {image: a}", n)},
        ),
    ),
    "env_files": (
        250,
        lambda n: one_file(
            "services:\n" + repeat("  s#: {image: a, env_file: a.env}", n),
            {".env": repeat("V#=1", n), "a.env": "A=$V0\n"},
        ),
    ),
    "merges": (50, merges),
    "includes": (100, includes),
}


def seconds(run: Callable[[], Output], rounds: int) -> float:
    times = []
    for _ in range(rounds):
        start = time.perf_counter()
        output = run()
        times.append(time.perf_counter() - start)
        if output.status != 0:
            sys.exit(f"bench-compose: {output.stderr}")
    return statistics.median(times)


def measure(programs: Programs, case: Case, rounds: int) -> Json:
    with tempfile.TemporaryDirectory(prefix="compose-") as name:
        directory = Path(name)
        write_files(case, directory)
        ours = seconds(lambda: programs.stack(["config"], case, directory), rounds)
        theirs = seconds(lambda: programs.compose_config(case, directory), rounds)
    return {"swarmr_seconds": ours, "compose_seconds": theirs, "ratio": ours / theirs}


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench-compose", description=__doc__)
    parser.add_argument("--swarmr", type=Path, required=True)
    parser.add_argument("--compose", type=Path, required=True)
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=int, default=1, help="multiply both sizes")
    parser.add_argument("--only", choices=INPUTS)
    options = parser.parse_args()
    programs = Programs(options.swarmr.resolve(), options.compose.resolve())
    rows = {}
    for name, (count, make) in INPUTS.items():
        if options.only not in (None, name):
            continue
        sizes = (count * options.scale, count * options.scale * FACTOR)
        small, large = ({"items": size, **measure(programs, make(size), options.rounds)} for size in sizes)
        growth = {f"{it}_growth": large[f"{it}_seconds"] / small[f"{it}_seconds"] for it in ("swarmr", "compose")}
        rows[name] = {"small": small, "large": large, **growth}
    if options.json:
        print(json.dumps({"factor": FACTOR, "rounds": options.rounds, "inputs": rows}, indent=2))
        return
    print(f"{'input':14}{'items':>7}{'swarmr':>10}{'Compose':>10}{'ratio':>8}  growth for {FACTOR} times the items")
    for name, row in rows.items():
        for size, note in (
            ("small", ""),
            ("large", f"  {row['swarmr_growth']:.1f}, Compose {row['compose_growth']:.1f}"),
        ):
            it = row[size]
            print(
                f"{name:14}{it['items']:7}{it['swarmr_seconds']:9.3f}s{it['compose_seconds']:9.3f}s{it['ratio']:8.3f}{note}"
            )


if __name__ == "__main__":
    main()
