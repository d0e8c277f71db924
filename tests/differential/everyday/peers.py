"""What swarmr is compared with: Docker Compose, plain restic, and the engine alone."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import quote

from swarm_api.client import Json

from .host import ENGINE, Output, run, wait
from .project import Project
from .tool import REPEATS, RETURNS, Figures, Tool, timed
from .traffic import Fetch


class Compose(Tool):
    name = "Compose"

    def __init__(self, project: Project, fetch: Fetch, program: Path) -> None:
        super().__init__(project, fetch)
        self.program = program

    def compose(self, *words: str, fails: bool = False) -> Output:
        engine = f"DOCKER_HOST={ENGINE.host}"
        return run(
            "env", engine, self.program, "--progress=quiet", *words, directory=self.project.directory, fails=fails
        )

    def create(self) -> None:
        self.deploy()

    def deploy(self) -> None:
        self.compose("up", "--detach", "--wait")

    def deploy_broken(self) -> float:
        self.compose("up", "--detach", "--wait", fails=True)
        return time.monotonic()

    def prepare(self) -> None:
        self.compose("up", "--detach")

    def roll_back(self) -> None:
        self.deploy()

    def rotate(self) -> None:
        users = self.project.names("web") + self.project.names("worker")
        self.compose("up", "--detach", "--wait", "--force-recreate", "--no-deps", *users)

    def read_logs(self) -> str:
        return self.compose("logs").text

    def exec(self) -> Figures:
        return timed(lambda: self.compose("run", "--rm", "--no-deps", "-T", "web0", "echo"), REPEATS)

    def containers(self) -> list[Json]:
        filters = {"label": [f"com.docker.compose.project={self.project.name}"]}
        return list(ENGINE.get(f"/containers/json?filters={quote(json.dumps(filters))}"))

    def restart(self, with_databases: bool) -> Figures:
        """The floor of whatever replaces the containers: the engine restarts all at once, until they serve."""
        paths = [
            f"/containers/{it['Id']}/restart"
            for it in self.containers()
            if with_databases or it["Labels"]["com.docker.compose.service"] not in self.project.names("db")
        ]

        def restart_all() -> None:
            with ThreadPoolExecutor(len(paths)) as pool:
                list(pool.map(ENGINE.post, paths))
            for web in self.project.names("web"):
                wait(f"{web} serves", lambda: self.fetch(web))  # noqa: B023

        return timed(restart_all)

    def remove(self) -> None:
        # `down` can fail on an endpoint that the engine has leaked during the restarts.
        self.compose("rm", "--stop", "--force")
        for volume in self.project.names("rows"):
            ENGINE.delete(f"/volumes/{self.project.name}_{volume}")


class Restic:
    """One repository for all volumes of Compose's project."""

    def __init__(self, compose: Compose) -> None:
        self.compose = compose
        self.directory = compose.project.directory.with_suffix(".restic")

    def restic(self, *words: str | Path) -> None:
        run("env", "RESTIC_PASSWORD=secret", "restic", "--quiet", "--repo", self.directory / "repository", *words)

    def back_up(self) -> None:
        project = self.compose.project
        self.restic(
            "backup", *(ENGINE.get(f"/volumes/{project.name}_{it}")["Mountpoint"] for it in project.names("rows"))
        )

    def first_backup(self) -> Figures:
        def set_up() -> None:
            self.restic("init")
            self.back_up()

        return timed(set_up)

    def backup(self) -> Figures:
        return timed(self.back_up)

    def restore(self) -> Figures:
        extracted = timed(lambda: self.restic("restore", "latest", "--target", self.directory / "restored"))
        return {RETURNS: extracted[RETURNS] + self.compose.restart(with_databases=True)[RETURNS]}
