"""Runs all cases, and checks their differences against the table of intended differences."""

import argparse
import os
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import table

from . import schema
from .case import IGNORED_KEYS, Case
from .cases import builds, combinations, files, keys, merging, variables
from .compare import Result, compare
from .programs import Programs, write_files

# Lists the keys that have no effect.
MANUAL = table.ROOT / "docs" / "stacks.md"


def problems_of(case: Case, result: Result) -> list[str]:
    unexpected = [f"{name}: {details}" for name, details in result.differences.items() if name not in case.intended]
    stale = [f"{name}: declared, but it does not occur" for name in case.intended if name not in result.differences]
    found = [problem.strip() for problem in result.faults + unexpected + stale]
    return ["\n    ".join([case.name, *found])] if found else []


def table_problems(cited: set[str], ignored: set[str]) -> list[str]:
    rows = table.subjects(table.COMPOSE_FILES)
    section = MANUAL.read_text().partition("### Keys without effect")[2].partition("\n#")[0]
    return [
        *(f"the table of differences lacks {subject!r}" for subject in table.missing(table.COMPOSE_FILES, cited)),
        *(f"no case shows the difference {subject!r}" for subject in sorted(rows - cited)),
        *(f"{MANUAL.name} does not list the ignored key {key}" for key in sorted(ignored) if f"{key}`" not in section),
    ]


def main() -> int:
    parser = argparse.ArgumentParser(prog="test-compose-compatibility", description=__doc__)
    parser.add_argument("--swarmr", type=Path, required=True)
    parser.add_argument("--compose", type=Path, required=True)
    parser.add_argument("--seed", type=int, default=1, help="seed of the random combinations")
    parser.add_argument("--random", type=int, default=60, metavar="N", help="number of random combinations")
    parser.add_argument("--only", default="", metavar="TEXT", help="run the cases whose group or name contains TEXT")
    parser.add_argument("--save", type=Path, metavar="DIRECTORY", help="keep the files of the cases that fail")
    options = parser.parse_args()
    programs = Programs(options.swarmr.resolve(), options.compose.resolve())
    groups = {
        "keys": keys.cases(),
        "builds": builds.cases(),
        "variables": variables.cases(),
        "merging": merging.cases(),
        "files": files.cases(),
        "combinations": combinations.cases(options.seed, options.random),
    }
    selected = [
        (group, case) for group, cases in groups.items() for case in cases if options.only in f"{group} {case.name}"
    ]
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        results = list(pool.map(lambda item: compare(programs, item[1]), selected))

    problems: list[str] = [] if selected else [f"no case matches {options.only!r}"]
    cited: Counter[str] = Counter()
    counts: dict[str, Counter[str]] = {group: Counter() for group in groups}
    for number, ((group, case), result) in enumerate(zip(selected, results, strict=True)):
        found = problems_of(case, result)
        problems += found
        subjects = {*case.intended.values(), *([IGNORED_KEYS] if result.ignored else [])}
        cited.update(subjects)
        outcome = "intended" if subjects else "same values" if case.valid else "both refuse"
        counts[group]["failed" if found else outcome] += 1
        if found and options.save:
            write_files(case, options.save / str(number))
            problems[-1] += f"\n    saved in {options.save / str(number)}"
    if not options.only:
        forms, unused = schema.coverage(schema.read(programs.compose), (case for _, case in selected))
        print(f"schema: {len(forms) - len(unused)} of {len(forms)} forms of {len({path for path, _ in forms})} keys")
        problems += [f"no case has {path[1:]} as {kind}" for path, kind in sorted(unused)]
        problems += table_problems(set(cited), {key for result in results for key in result.ignored})

    for problem in problems:
        print(f"FAIL {problem}")
    for group, outcomes in (counts | {"all": sum(counts.values(), Counter[str]())}).items():
        print(f"{group}: {outcomes.total()} cases", *(f"{n} {name}" for name, n in outcomes.most_common()), sep=", ")
    for subject, count in cited.most_common():
        print(f"{count:5} {subject}")
    print(f"{sum(result.compared_values for result in results)} values compared, {len(problems)} problems")
    return 1 if problems else 0


sys.exit(main())
