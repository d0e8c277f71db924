"""Compares swarmr's Kubernetes API with the reference. Run it with scripts/test kubernetes-compatibility."""

import argparse
import json
import sys
import tempfile
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

from table import ROOT

from . import sequences, servers, settled
from .cases import apply, commands, custom, generated, invalid, kinds, lists, patches, protocol, status, webhooks
from .cases.definitions import WIDGET
from .client import Client, Json
from .compare import Difference, compare
from .intended import INTENDED
from .session import Session

Sections = dict[str, Callable[[Session], None]]
Start = Callable[[Path], AbstractContextManager[servers.Server]]
# The section that has servers of its own.
STATUS = "status"
# The number of random sequences in the recording.
RECORDED = 8
DEFAULT_SEED = 1
DEFAULT_SEQUENCES = 20
SHOWN_CHARACTERS = 700
SHOWN_CASES = 3


def all_sections(seed: int, count: int) -> Sections:
    return {
        "kinds": kinds.record,
        "invalid": invalid.record,
        "protocol": protocol.record,
        "custom": custom.record,
        "patches": lambda it: sequences.run(it, patches.SEQUENCES),
        "apply": lambda it: sequences.run(it, apply.SEQUENCES),
        "random": lambda it: sequences.run(it, generated.sequences(seed, count)),
        "commands": commands.record,
        "lists": lists.record,
        "webhooks": webhooks.record,
    }


def answers(client: Client, sections: Sections) -> dict[str, Json]:
    session = Session(client)
    session.prepare(WIDGET)
    for name, section in sections.items():
        session.enter(name)
        section(session)
    return session.cases


def record(client: Client) -> None:
    session = Session(client)
    session.prepare(WIDGET)
    applied = apply.SEQUENCES + generated.sequences(1, RECORDED)
    for module, recorded in [("patch", patches.SEQUENCES), ("managed", applied)]:
        session.enter(module)
        sequences.record(session, recorded, [WIDGET], ROOT / "src/kubernetes/kube-model" / module / "reference.jsonl")


def judge(reference: dict[str, Json], swarmr: dict[str, Json], *, is_complete: bool) -> int:
    """Reports the differences. After a complete run, an intended one that did not occur is a failure too."""
    intended: Counter[str] = Counter()
    observed: list[Difference] = []
    failures: dict[str, list[str]] = {}
    diverged: set[str] = set()
    for difference in compare(reference, swarmr):
        sequence = difference.case.rpartition(" ")[0]
        if sequence in diverged:
            continue
        observed.append(difference)
        reason = next((it.reason for it in INTENDED if it.covers(difference)), None)
        if reason:
            intended[reason] += 1
        else:
            failures.setdefault(difference.change, []).append(difference.case)
        # The objects differ once only one server has accepted a write.
        if difference.case.startswith("random: ") and difference.change.startswith("status: "):
            diverged.add(sequence)
    for change, cases in failures.items():
        more = f" and {len(cases) - SHOWN_CASES} more" if len(cases) > SHOWN_CASES else ""
        print(f"FAILED: {'; '.join(cases[:SHOWN_CASES])}{more}\n    {change[:SHOWN_CHARACTERS]}")
    stale = [pattern for it in INTENDED for pattern in it.unused(observed)] if is_complete else []
    for pattern in stale:
        print(f"FAILED: no longer occurs: {pattern}")
    print("Intended differences:")
    for reason, count in intended.most_common():
        print(f"  {count:5} {reason}")
    failed = {case for cases in failures.values() for case in cases}
    print(f"{len(reference)} cases compared, {len(failed)} failed (shown as: reference -> swarmr)")
    if not is_complete:
        print("Only a run with the default options checks that every intended difference still occurs.")
    return 1 if failed or stale else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--swarmr", required=True, help="the program, or `reference` for a second reference server")
    parser.add_argument("--only", action="append", choices=[*all_sections(0, 0), STATUS], help="run only this section")
    parser.add_argument("--seed", type=int, default=DEFAULT_SEED)
    parser.add_argument("--random", type=int, default=DEFAULT_SEQUENCES, help="the number of random sequences")
    parser.add_argument("--save", type=Path, help="a directory for both servers' normalised answers")
    parser.add_argument("--record", action="store_true", help="rewrite the recordings in src/kubernetes/kube-model")
    options = parser.parse_args()
    sections = all_sections(options.seed, options.random)
    sections = {name: it for name, it in sections.items() if name in (options.only or sections)}
    if options.record:
        with tempfile.TemporaryDirectory() as temporary, servers.reference(Path(temporary, "reference")) as reference:
            record(reference.client)
        return 0
    is_self_test = options.swarmr == "reference"
    first: dict[str, Json] = {}
    second: dict[str, Json] = {}

    def run_on_both(start_reference: Start, run: Callable[[Client], dict[str, Json]]) -> None:
        start_tested = start_reference if is_self_test else partial(servers.swarmr, Path(options.swarmr))
        with (
            tempfile.TemporaryDirectory() as temporary,
            start_reference(Path(temporary, "reference")) as reference,
            start_tested(Path(temporary, "swarmr")) as tested,
            ThreadPoolExecutor() as pool,
        ):
            for cases, found in zip([first, second], pool.map(run, [reference.client, tested.client]), strict=True):
                cases.update(found)

    if sections:
        run_on_both(servers.reference, lambda it: answers(it, sections))
    # Controllers would change the objects of the other sections between two requests.
    if STATUS in (options.only or [STATUS]):
        run_on_both(servers.reference_cluster, lambda it: settled.run(it, status.SCENARIOS))
    if options.save:
        options.save.mkdir(parents=True, exist_ok=True)
        for name, cases in [("reference", first), ("swarmr", second)]:
            (options.save / f"{name}.json").write_text(json.dumps(cases, indent=1))
    # Some intended differences occur only in particular random sequences.
    has_default_sequences = options.seed == DEFAULT_SEED and options.random >= DEFAULT_SEQUENCES
    return judge(first, second, is_complete=has_default_sequences and not options.only and not is_self_test)


sys.exit(main())
