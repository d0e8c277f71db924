"""swarmr, through its command line."""

import hashlib
import shutil
import time
from pathlib import Path

from .host import ADDRESS, ENGINE, MANAGER, PEER, PEER_ADDRESS, Output, run, wait
from .tool import REPEATS, Figures, Tool, timed

DESTINATION = "offsite"


def node_id(is_peer: bool) -> str:
    return str((PEER if is_peer else MANAGER).get("/info")["Swarm"]["NodeID"])


def form_cluster() -> None:
    """The second node takes tasks only for the drains, because Compose has one host too."""
    run("swarmr", "init", "--advertise-addr", ADDRESS)
    token = MANAGER.get("/swarm")["JoinTokens"]["Worker"]
    addresses = {"AdvertiseAddr": PEER_ADDRESS, "ListenAddr": "0.0.0.0:2377", "RemoteAddrs": [f"{ADDRESS}:2377"]}
    PEER.post("/swarm/join", addresses | {"JoinToken": token})
    set_availability(is_peer=True, availability="pause")


def set_availability(is_peer: bool, availability: str) -> None:
    run("swarmr", "node", "update", "--availability", availability, node_id(is_peer))


class Cli(Tool):
    name = "CLI"

    def swarmr(self, *words: str | Path, fails: bool = False) -> Output:
        return run("swarmr", *words, directory=self.project.directory, fails=fails)

    def create(self) -> None:
        self.deploy()

    def deploy(self) -> None:
        self.swarmr("deploy")

    def deploy_broken(self) -> float:
        return self.swarmr("deploy", fails=True).time_of("has failed") or time.monotonic()

    def prepare(self) -> None:
        self.deploy()

    def roll_back(self) -> None:
        self.swarmr("rollback")

    def rotate(self) -> None:
        self.swarmr("secret", "update", "key", "key")

    def read_logs(self) -> str:
        return self.swarmr("logs").text

    def exec(self) -> Figures:
        return timed(lambda: self.swarmr("exec", "web0", "echo"), REPEATS)

    def first_backup(self) -> Figures:
        """The three commands of the manual."""
        location = self.project.directory.with_suffix(".backups")
        password = self.project.directory.with_suffix(".password")
        password.write_text("a password for the benchmark")

        def set_up() -> None:
            self.swarmr("backup", "destination", "create", DESTINATION, location, "--password-file", password)
            self.swarmr("update", "--backup", f"to={DESTINATION}")
            self.swarmr("backup", "run")

        return timed(set_up)

    def backup(self) -> Figures:
        return timed(lambda: self.swarmr("backup", "run"))

    def restore(self) -> Figures:
        return timed(lambda: self.swarmr("stack", "restore", "--yes", "--from", DESTINATION, self.project.name))

    def place_on_peer(self) -> None:
        """Moves all but the databases to the second node, with a release."""
        set_availability(is_peer=True, availability="active")
        set_availability(is_peer=False, availability="pause")
        self.change()
        set_availability(is_peer=False, availability="active")

    def drain(self) -> Figures:
        peer = node_id(is_peer=True)
        return self.under_traffic(lambda: self.swarmr("node", "drain", "--wait", peer))

    def drain_volumes(self) -> Figures:
        set_availability(is_peer=True, availability="active")
        first = node_id(is_peer=False)
        return self.under_traffic(lambda: self.swarmr("node", "drain", "--wait", "--move-volumes", first))

    def take_over(self) -> Figures:
        figures = timed(lambda: self.swarmr("import"))
        self.settle()
        return figures

    def upgrade(self) -> Figures:
        """The new program is the installed one with some more bytes."""
        program = self.project.directory.with_suffix(".program")
        shutil.copy(shutil.which("swarmr") or "swarmr", program)
        with program.open("ab") as file:
            file.write(b"next")
        checksum = hashlib.sha256(program.read_bytes()).hexdigest()
        return self.under_traffic(lambda: self.swarmr("upgrade", "--sha256", checksum, program))

    def remove(self) -> None:
        self.swarmr("stack", "rm", self.project.name)

        def remains() -> bool:
            labels = (it["Labels"] for it in ENGINE.get("/containers/json"))
            return any(it.get("com.docker.stack.namespace") == self.project.name for it in labels)

        wait("the stack's tasks have stopped", lambda: not remains())
