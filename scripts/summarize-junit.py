#!/usr/bin/env python3
"""Prints the slowest tests of a nextest run, and then the message of each test that failed.

Usage: summarize-junit.py JUNIT_XML

Nextest has already printed the failures in full. They are repeated because CI shows only the end of the output.
"""

import sys
from pathlib import Path
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

SLOWEST_TESTS = 20
MESSAGE_LINES = 30


def duration(test: Element) -> float:
    return float(test.get("time", "0"))


def full_name(test: Element) -> str:
    return f"{test.get('classname')} {test.get('name')}"


def message(failure: Element) -> str:
    """Returns the panic or the error without its backtrace. A timeout or a leak has only a type."""
    text = failure.text or failure.get("type", "")
    lines = text.partition("\nstack backtrace:")[0].splitlines()
    if len(lines) > MESSAGE_LINES:
        half = MESSAGE_LINES // 2
        lines = [*lines[:half], f"[{len(lines) - 2 * half} more lines]", *lines[-half:]]
    return "\n".join(lines)


def main() -> None:
    path = Path(sys.argv[1])
    if not path.exists():
        sys.exit(f"cannot list the slowest tests: nextest did not write {path}")
    tests = list(ElementTree.parse(path).iter("testcase"))
    print("== slowest tests")
    for test in sorted(tests, key=duration, reverse=True)[:SLOWEST_TESTS]:
        print(f"{duration(test):6.0f} s  {full_name(test)}")
    for test in tests:
        for failure in test.findall("failure") + test.findall("error"):
            print(f"\n== FAILED: {full_name(test)}\n{message(failure)}")


if __name__ == "__main__":
    main()
