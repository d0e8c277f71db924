"""Compares the two recordings, and checks their differences against the manual's table."""

from collections import Counter
from collections.abc import Iterator

import table

from .intended import intended, successes
from .outcome import Observation, Outcome, Recording
from .projects import Project, Step

# With this many projects, every seed has the patterns of all rows.
ENOUGH_PROJECTS = 3
OUTPUT_LINES = 12


def compare(projects: list[Project], compose: Recording, swarmr: Recording) -> bool:
    problems = list(table_problems(projects))
    shown: Counter[str] = Counter()
    compared = 0
    for project in projects:
        for tool, recording in (("Compose", compose), ("swarmr", swarmr)):
            if fault := recording.faults.get(project.name):
                problems.append(f"{project.name}: {tool}: {fault}")
        theirs, ours = compose.outcomes[project.name], swarmr.outcomes[project.name]
        for step in (it for it in Step if it in theirs and it in ours):
            compared += len(project.services)
            if found := list(step_problems(project, step, theirs[step], ours[step], shown)):
                output = [f"swarmr> {line}" for line in ours[step].output.splitlines()[-OUTPUT_LINES:]]
                problems.append("\n".join([f"{project.name}: {step}", *found, *output]))
    for problem in problems:
        print("FAIL", problem.rstrip().replace("\n", "\n    "))
    for subject, count in shown.most_common():
        print(f"{count:5} {subject}")
    print(f"{len(projects)} projects, {compared} observations compared, {len(problems)} problems")
    return not problems


def step_problems(
    project: Project, step: Step, compose: Outcome, swarmr: Outcome, shown: Counter[str]
) -> Iterator[str]:
    expected = successes(project, step)
    for tool, outcome, must_succeed in zip(("Compose", "swarmr"), (compose, swarmr), expected, strict=True):
        if outcome.succeeded != must_succeed:
            yield f"{tool}'s command {'succeeded' if outcome.succeeded else 'failed'}"
    for service in project.services:
        theirs, ours = compose.services[service.name], swarmr.services[service.name]
        row = intended(project, service, step)
        if ours.lost_data:
            problem = "lost data is never intended"
        elif row is None:
            problem = "" if theirs == ours else "no row explains this"
        elif theirs in row.compose and ours in row.swarmr:
            problem = ""
            shown[row.subject] += 1
        else:
            problem = f"{row.subject!r} promises Compose: {either(row.compose)}; swarmr: {either(row.swarmr)}"
        if problem:
            yield f"{service.name}: Compose: {theirs}; swarmr: {ours}\n    {problem}\n    {service}"


def either(observations: list[Observation]) -> str:
    return " or ".join(map(str, observations))


def table_problems(projects: list[Project]) -> Iterator[str]:
    rows = table.subjects(table.RUNNING_PROJECTS)
    cited = {
        row.subject
        for project in projects
        for service in project.services
        for step in Step
        if (row := intended(project, service, step))
    }
    yield from (f"the table of differences lacks {subject!r}" for subject in sorted(cited - rows))
    if len(projects) >= ENOUGH_PROJECTS:
        yield from (f"no project shows the difference {subject!r}" for subject in sorted(rows - cited))
