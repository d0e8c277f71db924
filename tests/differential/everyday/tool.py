"""The steps that are the same for every tool, and how they are timed."""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from statistics import median

from .host import Fault
from .project import BROKEN, LOG_LINES, Project
from .traffic import Fetch, Traffic

# By the name of a row, its seconds. Only LOST is a count.
Figures = dict[str, float]
RETURNS, SERVES, ONLY_NEW, REPORTED, LOST = "returns", "new code serves", "only new code", "reported", "lost requests"
# Of the commands that change nothing.
REPEATS = 3
MANY_REPLICAS = 20


def timed(action: Callable[[], object], repeats: int = 1) -> Figures:
    def once() -> float:
        start = time.monotonic()
        action()
        return time.monotonic() - start

    return {RETURNS: median(once() for _ in range(repeats))}


class Tool(ABC):
    """A way to operate a project. Each method that returns figures leaves the project serving."""

    name: str

    def __init__(self, project: Project, fetch: Fetch) -> None:
        self.project = project
        self.fetch = fetch

    @abstractmethod
    def create(self) -> None: ...

    @abstractmethod
    def deploy(self) -> None:
        """Deploys the project's files, and waits for the result."""

    @abstractmethod
    def deploy_broken(self) -> float:
        """Returns when the user learnt of the failure."""

    @abstractmethod
    def prepare(self) -> None:
        """Deploys the project's files for a later measurement."""

    @abstractmethod
    def roll_back(self) -> None: ...

    @abstractmethod
    def rotate(self) -> None: ...

    @abstractmethod
    def read_logs(self) -> str: ...

    def under_traffic(self, action: Callable[[], object], has_new_code: bool = False) -> Figures:
        with Traffic(self.project, self.fetch) as traffic:
            start = time.monotonic()
            figures = timed(action)
            traffic.settle()
        if has_new_code:
            figures |= {SERVES: traffic.first_served() - start, ONLY_NEW: traffic.only_served() - start}
        return figures | {LOST: traffic.lost()}

    def settle(self) -> None:
        self.under_traffic(lambda: None)

    def first(self) -> Figures:
        self.project.write()
        figures = self.under_traffic(self.create, has_new_code=True)
        return {row: figures[row] for row in (RETURNS, SERVES)}

    def unchanged(self) -> Figures:
        return timed(self.deploy)

    def change(self) -> Figures:
        self.switch_to(self.project.next_version)
        return self.under_traffic(self.deploy, has_new_code=True)

    def unchecked(self) -> Figures:
        self.project.has_worker_check = False
        return self.change()

    def rollback(self) -> Figures:
        """Undoes the change that came directly before."""
        self.switch_to(self.project.next_version)
        return self.under_traffic(self.roll_back, has_new_code=True)

    def scale(self, replicas: int) -> None:
        self.project.replicas = replicas
        self.project.write()
        self.prepare()
        self.settle()

    def broken(self) -> Figures:
        working = self.project.version
        self.switch_to(BROKEN)
        with Traffic(self.project, self.fetch) as traffic:
            start = time.monotonic()
            reported = self.deploy_broken()
            figures = {REPORTED: reported - start, RETURNS: time.monotonic() - start}
        self.switch_to(working)
        self.prepare()
        self.settle()
        return figures | {LOST: traffic.lost()}

    def rotation(self) -> Figures:
        self.project.rotations += 1
        self.project.write()
        return self.under_traffic(self.rotate)

    def logs(self) -> Figures:
        def read() -> None:
            if (found := self.read_logs().count(f"job {LOG_LINES}\n")) < self.project.copies:
                raise Fault(f"the logs have the last line of only {found} workers")

        return timed(read, REPEATS)

    def switch_to(self, version: str) -> None:
        self.project.version = version
        self.project.write()
