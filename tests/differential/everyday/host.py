"""The two test hosts of `on-host --peer`. This program runs on the first."""

import os
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from threading import Timer

from swarm_api.client import Client

ENGINE = Client("unix:///run/docker.sock", "")
MANAGER = Client(os.environ["DOCKER_HOST"], "")
PEER = Client(os.environ["PEER_DOCKER_HOST"], "")
ADDRESS = os.environ["HOST_ADDRESS"]
PEER_ADDRESS = os.environ["PEER_ADDRESS"]
# Seconds for one command, or for one wait.
LIMIT = 600


class Fault(Exception):
    """An operation has not had its expected result."""


@dataclass(frozen=True)
class Output:
    # Each with the time at which it was read.
    lines: list[tuple[float, str]]

    @property
    def text(self) -> str:
        return "".join(line for _, line in self.lines)

    def time_of(self, text: str) -> float | None:
        return next((at for at, line in self.lines if text in line), None)


def run(*words: str | Path, directory: Path | None = None, fails: bool = False) -> Output:
    start = time.monotonic()
    with subprocess.Popen(
        words, cwd=directory, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as process:
        timer = Timer(LIMIT, process.kill)
        timer.start()
        output = Output([(time.monotonic(), line) for line in process.stdout or ()])
        timer.cancel()
    command = " ".join(map(str, words))
    with (Path.home() / "transcript").open("a") as transcript:
        transcript.write(f"$ {command}\n")
        transcript.writelines(f"{at - start:7.2f} {line}" for at, line in output.lines[:100])
        transcript.write(f"{time.monotonic() - start:7.2f} exit code {process.returncode}\n")
    if process.returncode < 0 or bool(process.returncode) != fails:
        raise Fault(f"`{command}` exited with {process.returncode}:\n{output.text}")
    return output


def wait(what: str, is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + LIMIT
    while not is_done():
        if time.monotonic() > deadline:
            raise Fault(f"not within {LIMIT} s: {what}")
        time.sleep(0.02)
