#!/usr/bin/env python3
"""Fails if a test filter in one of the files matches no test, as happens when a test is renamed.

Usage: cargo nextest list --message-format json | check-filters.py FILE...

Outside comments, it finds nextest's predicates `test`, `package`, `binary` and `binary_id`, and the
filters of `cargo test` that contain `::` or follow `--skip`. Ignored and long tests count too.
"""

import json
import re
import sys
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path

PREDICATE = re.compile(r"\b(test|package|binary|binary_id)\((/.+?/|[^()]+)\)")
PATH_FILTER = re.compile(r"[\w:{},]*\w::[\w:{},]*")
SKIP_FILTER = re.compile(r"--skip (\w+)(?![\w:])")


def read_names() -> dict[str, set[str]]:
    """Returns the names that each predicate can match. A binary without tests does not count."""
    suites = [suite for suite in json.load(sys.stdin)["rust-suites"].values() if suite["testcases"]]
    return {
        "test": {name for suite in suites for name in suite["testcases"]},
        "package": {suite["package-name"] for suite in suites},
        "binary": {suite["binary-name"] for suite in suites},
        "binary_id": {suite["binary-id"] for suite in suites},
    }


def expand_braces(word: str) -> list[str]:
    """Expands `a{b,c}` as the shell does."""
    braces = re.fullmatch(r"(.*)\{([^{}]*)\}(.*)", word)
    if not braces:
        return [word]
    return [result for part in braces[2].split(",") for result in expand_braces(braces[1] + part + braces[3])]


def find_filters(line: str) -> Iterator[tuple[str, str]]:
    """Yields the predicate and the pattern of each filter in a line."""
    yield from PREDICATE.findall(line)
    rest = PREDICATE.sub("", line)
    # The options of apt have `::` too, and unlike the names of tests they have capitals.
    paths = [word for word in PATH_FILTER.findall(rest) if word.islower()]
    for word in paths + SKIP_FILTER.findall(rest):
        for pattern in expand_braces(word):
            yield "test", pattern


def matches(predicate: str, pattern: str, name: str) -> bool:
    """Implements nextest's name matchers."""
    match pattern[0]:
        case "/":
            return re.search(pattern[1:-1], name) is not None
        case "=":
            return name == pattern[1:]
        case "~":
            return pattern[1:] in name
        case "#":
            return fnmatchcase(name, pattern[1:])
        case _:
            return pattern in name if predicate == "test" else fnmatchcase(name, pattern)


def main() -> int:
    names = read_names()
    status = 0
    for path in sys.argv[1:]:
        for number, line in enumerate(Path(path).read_text().splitlines(), start=1):
            if line.lstrip().startswith("#"):
                continue
            for predicate, pattern in find_filters(line):
                if not any(matches(predicate, pattern, name) for name in names[predicate]):
                    print(f"{path}:{number}: {predicate}({pattern}) matches no test; update or remove it")
                    status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
