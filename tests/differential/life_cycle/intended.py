"""The intended differences, each with its row in the manual's table.

A row is a promise: wherever its pattern and step occur, both tools must do what it says.
Everywhere else they must do the same.
"""

from dataclasses import dataclass

from .outcome import Observation
from .projects import Project, Service, Step

UNCHANGED_JOBS = "Unchanged one-shots"
ROLLBACK = "One-shots in a rollback"
FAILED_RELEASE = "A broken release"
NO_POLICY = "A server without `restart`"
FOLLOWS = "`restart: true` under `depends_on`"
HOST_NAME = "Host names"


@dataclass(frozen=True)
class Intended:
    subject: str
    # What each tool may do. There are several only where the order of concurrent work decides.
    compose: list[Observation]
    swarmr: list[Observation]


def seen(runs: str, *starts: int) -> list[Observation]:
    return [Observation(runs, count) for count in starts]


def intended(project: Project, service: Service, step: Step) -> Intended | None:
    return (of_server if service.is_server else of_one_shot)(project, service, step)


def of_one_shot(project: Project, service: Service, step: Step) -> Intended | None:
    ran, did_not_run = seen("", 1), seen("", 0)
    if step == Step.ROLL_BACK:
        return Intended(ROLLBACK, ran, did_not_run)
    is_victim = service.name == project.victim
    has_changed_dependency = any(project.service(it.on).is_changed for it in service.dependencies)
    is_due = {
        Step.REPEAT: False,
        Step.CHANGE: service.is_changed or (project.is_awaited(service.name) and has_changed_dependency),
        Step.BREAK: is_victim,
        Step.RECOVER: project.is_awaited(service.name) and bool(project.stopped_dependencies(service)),
    }
    if is_due.get(step, True) or service.exit != 0:
        return None
    return Intended(UNCHANGED_JOBS, ran, did_not_run)


def of_server(project: Project, service: Service, step: Step) -> Intended | None:
    if step == Step.BREAK:
        return of_broken_release(project, service)
    version = project.version(service, step)
    if service.store == "host name" and service.is_changed and step in (Step.CHANGE, Step.ROLL_BACK):
        return Intended(HOST_NAME, [Observation(version, 1, lost_data=True)], seen(version, 1))
    if step == Step.RECOVER and any(it.restart for it in project.stopped_dependencies(service)):
        is_running = service.comes_back(Step.CRASH, under_compose=True)
        return Intended(FOLLOWS, seen(version, 0), seen(version, 1)) if is_running else None
    if service.restart:
        return None
    survives_crash = service.comes_back(Step.CRASH, under_compose=False)
    if step == Step.REBOOT or (step == Step.CRASH and survives_crash):
        return Intended(NO_POLICY, seen("", 0), seen(version, 1))
    if step == Step.RECOVER and survives_crash:
        return Intended(NO_POLICY, seen(version, 1), seen(version, 0))
    return None


def of_broken_release(project: Project, service: Service) -> Intended | None:
    former = project.version(service, Step.CHANGE)
    if service.name == project.victim:
        return Intended(FAILED_RELEASE, seen("", 0), seen(former, 1))
    if service.name != "web":
        return None
    if project.victim in service.awaits():
        return Intended(FAILED_RELEASE, seen("", 0), seen(former, 0))
    # The release may fail before the new version has started, or before the old one has stopped.
    return Intended(FAILED_RELEASE, seen(project.version(service, Step.BREAK), 1), seen(former, 0, 1, 2))


def successes(project: Project, step: Step) -> tuple[bool, bool]:
    """Returns whether the commands of Compose and of swarmr must exit with 0. They differ by `FAILED_RELEASE`."""
    return (not project.is_awaited(project.victim), False) if step == Step.BREAK else (True, True)
