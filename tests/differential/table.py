"""The table of intended differences in the migration guide, which both suites check."""

import os
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
GUIDE = ROOT / "docs" / "coming-from-docker-swarm.md"
HEADING = "## Differences from Docker Swarm and Compose"


def subjects() -> set[str]:
    """Returns the first cell of each row. SWARMR_TEST_GUIDE names a draft of the guide."""
    text = Path(os.environ.get("SWARMR_TEST_GUIDE", GUIDE)).read_text()
    section = text.split(HEADING, 1)[1].split("\n## ", 1)[0]
    rows = [line for line in section.splitlines() if line.startswith("| ")]
    return {row.split(" | ", 1)[0].removeprefix("| ") for row in rows[1:]}


def missing(cited: Iterable[str]) -> list[str]:
    """Returns the subjects that a suite gives as reasons, but that the table does not have."""
    return sorted(set(cited) - subjects())
