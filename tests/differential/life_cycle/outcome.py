"""What one tool did to the projects."""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .projects import Step


@dataclass(frozen=True)
class Observation:
    """A service, once a step has settled."""

    # The version that runs and serves, or empty.
    runs: str
    # How often it was started in this step.
    starts: int
    # Whether a start did not find what the one before had written.
    lost_data: bool = False
    # Whether it was started before a job that it awaits had ended.
    is_early: bool = False

    def __str__(self) -> str:
        notes = ", lost its data" * self.lost_data + ", started before its jobs ended" * self.is_early
        return f"runs {self.runs or 'nothing'}, {self.starts} starts{notes}"


@dataclass(frozen=True)
class Outcome:
    succeeded: bool
    output: str
    # The length of the journal.
    events: int
    services: dict[str, Observation]


@dataclass(frozen=True)
class Recording:
    outcomes: dict[str, dict[Step, Outcome]]
    # Why a project did not take all steps.
    faults: dict[str, str]

    @staticmethod
    def read(file: Path) -> "Recording":
        def outcome(fields: dict[str, Any]) -> Outcome:
            services = {name: Observation(**it) for name, it in fields.pop("services").items()}
            return Outcome(**fields, services=services)

        stored = json.loads(file.read_text())
        outcomes = {
            project: {Step(step): outcome(it) for step, it in steps.items()}
            for project, steps in stored["outcomes"].items()
        }
        return Recording(outcomes, stored["faults"])
