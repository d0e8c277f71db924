"""Measures one size of the project on fresh test hosts: first with the peers, and then with swarmr."""

import argparse
import json
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from .cli import Cli, form_cluster
from .host import Fault
from .peers import Compose, Restic
from .project import Project
from .tool import LOST, MANY_REPLICAS, RETURNS, Figures, Tool
from .traffic import through_ideal_proxy, through_routes
from .ui import Browser, Ui

COPIES = {"small": 1, "large": 10}
# In the order of the table.
OPERATIONS = (
    *("first", "unchanged", "change", "unchecked", "rollback", "replicas", "broken", "exec", "logs", "rotation"),
    *("first-backup", "backup", "restore", "drain", "drain-volumes", "import", "upgrade"),
)
ONLY_CLI = {"unchecked", "replicas", "exec", "first-backup", "drain-volumes", "import", "upgrade"}
# As much as fits into ten minutes.
DEFAULTS = {
    "small": dict.fromkeys((Cli.name, Ui.name), set(OPERATIONS) - {"unchecked"}),
    "large": {
        Cli.name: {"first", "unchanged", "change", "exec", "logs", "first-backup", "backup", "restore"},
        Ui.name: {"unchanged", "logs"},
    },
}
# The new program must be healthy for 3 s on each of the two nodes in turn.
UPGRADE_TRIALS = 6.0


@dataclass
class Run:
    size: str
    # By the name of a tool.
    selected: dict[str, set[str]]
    # By operation and tool.
    figures: dict[str, dict[str, Figures]] = field(default_factory=dict)

    def wants(self, *operations: str) -> bool:
        return any(it in selected for it in operations for selected in self.selected.values())

    def is_due(self, operation: str, tool: str) -> bool:
        return operation in self.selected[tool] if tool in self.selected else self.wants(operation)

    def measure(self, operation: str, tool: str, action: Callable[[], Figures], is_needed: bool = False) -> None:
        """`is_needed` also performs an operation that is not selected, because a later one builds on it."""
        is_due = self.is_due(operation, tool)
        if not is_due and not is_needed:
            return
        start = time.monotonic()
        figures = action()
        print(f"{self.size}: {operation}: {tool}: {time.monotonic() - start:.1f} s", file=sys.stderr, flush=True)
        if is_due:
            self.figures.setdefault(operation, {})[tool] = figures

    def releases(self, tool: Tool) -> None:
        self.measure("unchanged", tool.name, tool.unchanged)
        self.measure("change", tool.name, tool.change, self.is_due("rollback", tool.name))
        self.measure("rollback", tool.name, tool.rollback)
        self.measure("logs", tool.name, tool.logs)
        self.measure("rotation", tool.name, tool.rotation)

    def replicas(self, tool: Tool) -> None:
        if self.is_due("replicas", tool.name):
            usual = tool.project.replicas
            tool.scale(MANY_REPLICAS)
            self.measure("replicas", tool.name, tool.change)
            tool.scale(usual)

    def with_peers(self, compose: Compose) -> None:
        restic = Restic(compose)
        self.measure("first", compose.name, compose.first, is_needed=True)
        self.releases(compose)
        self.measure("exec", compose.name, compose.exec)
        self.replicas(compose)
        self.measure("unchecked", compose.name, compose.unchecked)
        compose.project.has_worker_check = True
        compose.project.write()
        self.measure("broken", compose.name, compose.broken)
        self.measure("first-backup", "restic", restic.first_backup, self.wants("backup", "restore"))
        self.measure("backup", "restic", restic.backup)
        self.measure("restore", "restic, engine", restic.restore)
        self.measure("drain", "engine", lambda: compose.restart(with_databases=False))
        if self.wants("drain-volumes", "import"):
            floor = compose.restart(with_databases=True)
            self.measure("drain-volumes", "engine", lambda: floor)
            self.measure("import", "engine", lambda: floor)
        self.measure("upgrade", "trials", lambda: {RETURNS: UPGRADE_TRIALS})

    def with_swarmr(self, cli: Cli, ui: Ui) -> None:
        self.measure("first", cli.name, cli.first, is_needed=True)
        self.measure("exec", cli.name, cli.exec)
        for tool in (cli, ui):
            self.releases(tool)
        self.replicas(cli)
        # After a failed release, a restore would refuse the newest backup.
        self.measure("first-backup", cli.name, cli.first_backup, self.wants("backup", "restore"))
        for tool in (cli, ui):
            self.measure("backup", tool.name, tool.backup)
            self.measure("restore", tool.name, tool.restore)
        for tool in (cli, ui):
            self.measure("broken", tool.name, tool.broken)
        for tool in (cli, ui):
            if self.is_due("drain", tool.name):
                cli.place_on_peer()
                self.measure("drain", tool.name, tool.drain)
        self.measure("drain-volumes", cli.name, cli.drain_volumes)
        self.measure("upgrade", cli.name, cli.upgrade)
        self.measure("unchecked", cli.name, cli.unchecked)

    def everything(self, program: Path) -> None:
        form_cluster()
        browser = Browser()
        copies = COPIES[self.size]
        project = Project("peer", copies)
        with through_ideal_proxy(project) as fetch:
            compose = Compose(project, fetch, program)
            self.with_peers(compose)
        if self.is_due("import", Cli.name):
            imported = Cli(project, through_routes(project))
            self.measure("import", Cli.name, imported.take_over)
            imported.remove()
        compose.remove()
        if self.is_due("first", Ui.name):
            project = Project("pasted", copies)
            self.measure("first", Ui.name, Ui(project, through_routes(project), browser).first)
            Cli(project, through_routes(project)).remove()
        project = Project("shop", copies)
        self.with_swarmr(Cli(project, through_routes(project)), Ui(project, through_routes(project), browser))

    def print(self, as_json: bool) -> None:
        if not as_json:
            print(f"\n{self.size + ' project':<32}{'CLI':>8}{'UI':>8}{'peer':>8}{'CLI/peer':>10}{'UI/peer':>9}  peer")
        for operation in OPERATIONS:
            figures = self.figures.get(operation, {})
            peer = next((it for it in figures if it not in self.selected), "")
            for row in figures.get(Cli.name) or figures.get(Ui.name) or ():
                cli, ui, other = (figures.get(it, {}).get(row) for it in (Cli.name, Ui.name, peer))
                ratios = [it / other if it and other and row != LOST else None for it in (cli, ui)]
                if as_json:
                    names = {"size": self.size, "operation": operation, "row": row, "peer_name": peer}
                    values = {"cli": cli, "ui": ui, "peer": other, "cli_ratio": ratios[0], "ui_ratio": ratios[1]}
                    print(json.dumps(names | values))
                    continue
                cells = "".join(cell(it, 8, 0 if row == LOST else 2) for it in (cli, ui, other))
                print(f"{operation + ': ' + row:<32}{cells}{cell(ratios[0], 10, 2)}{cell(ratios[1], 9, 2)}  {peer}")


def cell(value: float | None, width: int, digits: int) -> str:
    return ("-" if value is None else f"{value:.{digits}f}").rjust(width)


def select(size: str, via: str | None, named: set[str]) -> dict[str, set[str]]:
    """Returns the operations of the CLI and of the UI."""
    selected = {}
    for tool in (Cli.name, Ui.name):
        operations = set(OPERATIONS) if "all" in named else set(named or DEFAULTS[size][tool])
        if size == "large":
            operations.discard("replicas")
        if tool == Ui.name:
            operations -= ONLY_CLI
        selected[tool] = operations if via in (None, tool.lower()) else set()
    return selected


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/bench everyday", description=__doc__)
    parser.add_argument("--compose", type=Path, required=True)
    parser.add_argument("--size", choices=COPIES, required=True)
    parser.add_argument("--via", choices=("cli", "ui"))
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--transcript", action="store_true")
    parser.add_argument("operations", nargs="*", metavar="OPERATION")
    options = parser.parse_args()
    if unknown := set(options.operations) - {"all", *OPERATIONS}:
        parser.error(f"unknown operation {min(unknown)}; choose from all, {', '.join(OPERATIONS)}")
    run = Run(options.size, select(options.size, options.via, set(options.operations)))
    try:
        run.everything(options.compose)
    except Fault as fault:
        print(f"everyday: {fault}", file=sys.stderr)
        return 1
    finally:
        if options.transcript:
            print((Path.home() / "transcript").read_text(), file=sys.stderr)
        run.print(options.json)
    return 0


sys.exit(main())
