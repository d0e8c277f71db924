"""The manual's tables of intended differences, which the suites check."""

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]


class Table(NamedTuple):
    page: str
    heading: str


SWARM = Table("coming-from-docker-swarm.md", "Differences from Docker Swarm")
RUNNING_PROJECTS = Table("compose-differences.md", "Running projects")
COMPOSE_FILES = Table("compose-differences.md", "Reading files")


def subjects(table: Table) -> set[str]:
    """Returns the first cell of each row."""
    text = (ROOT / "docs" / table.page).read_text()
    section = text.split(f"\n## {table.heading}\n", 1)[1].split("\n## ", 1)[0]
    rows = [line for line in section.splitlines() if line.startswith("| ")]
    return {row.split(" | ", 1)[0].removeprefix("| ") for row in rows[1:]}


def missing(table: Table, cited: Iterable[str]) -> list[str]:
    """Returns the subjects that a suite gives as reasons, but that the table does not have."""
    return sorted(set(cited) - subjects(table))
