"""`record FILE [SECTION...]` runs on a test host. `compare SWARM SWARMR` compares two such files."""

import json
import sys
import time
from collections import Counter
from pathlib import Path

import table

from . import cluster, commands, containers, lists, objects, service_flags, services
from .client import Json
from .compare import compare
from .intended import INTENDED
from .patterns import DEVICE_FILES
from .session import Session

# Lists come first, because they would show tasks that other sections leave to be removed.
SECTIONS = {
    "lists": lists.record,
    "commands": commands.record,
    "services": services.record,
    "flags": service_flags.record,
    "objects": objects.record,
    "cluster": cluster.record,
    "containers": containers.record,
}


def host_properties() -> list[str]:
    """Returns the properties of this host that intended differences can depend on."""
    return ["devices"] if any(Path(it).is_char_device() for it in DEVICE_FILES.values()) else []


def record(file: str, *sections: str) -> int:
    session = Session()
    session.start()
    for name in sections or SECTIONS:
        start = time.monotonic()
        SECTIONS[name](session)
        print(f"{name}: {time.monotonic() - start:.0f} s", flush=True)
    recording = {
        "complete": not sections,
        "host": host_properties(),
        "minor": session.minor,
        "requests": len(session.api.sent) + len(session.peer.sent),
        "flags": sum(map(len, session.flags.values())),
        "uncovered": [] if sections else commands.uncovered(session),
        "cases": session.cases,
    }
    Path(file).write_text(json.dumps(recording, indent=1, sort_keys=True))
    return 0


def judge(swarm: Json, swarmr: Json) -> int:
    failures = [f"no case uses `docker {it}`" for it in swarm["uncovered"]]
    missing = table.missing(table.SWARM, (it.subject for it in INTENDED))
    failures += [f"the guide has no subject {it!r}" for it in missing]
    declared = [it for it in INTENDED if swarm["minor"] in it.versions]
    required = [it for it in declared if it.needs is None or it.needs in swarmr.get("host", [])]
    unused = {it: {*it.names(), *it.changes} for it in required}
    cases: dict[str, set[str]] = {}
    for difference in compare(swarm["cases"], swarmr["cases"]):
        reasons = [it for it in declared if it.matches(difference)]
        for reason in unused.keys() & reasons:
            unused[reason] -= reason.matches(difference)
        if reasons:
            cases.setdefault(reasons[0].subject, set()).add(difference.case)
            continue
        messages = [it["cases"].get(difference.case, {}).get("message") for it in (swarm, swarmr)]
        details = "".join(
            f"\n    {side}: {it.strip()}" for side, it in zip(["Swarm", "swarmr"], messages, strict=True) if it
        )
        failures.append(f"{difference.case}\n    {difference.change}{details}")
    if swarm["complete"]:
        failures += [f"no longer occurs ({it.subject}): {part}" for it in required for part in sorted(unused[it])]
    kinds = Counter(key for case in swarm["cases"].values() for key in case)
    print(f"API 1.{swarm['minor']}: {len(swarm['cases'])} cases compared")
    print(f"  {kinds['status']} responses (of {swarm['requests']} requests, with setup and inspection)")
    print(f"  {kinds['exit']} commands with {swarm['flags']} flags")
    print(f"  {kinds['outcome']} services started, {kinds['container']} running containers")
    print("Cases with intended differences:")
    for subject, found in sorted(cases.items()):
        print(f"  {len(found):5} {subject}")
    for failure in failures:
        print(f"FAILED: {failure}")
    print(f"{len(failures)} failures")
    return 1 if failures else 0


def main() -> int:
    match sys.argv[1:]:
        case ["record", file, *sections] if set(sections) <= SECTIONS.keys():
            return record(file, *sections)
        case ["compare", swarm, swarmr]:
            return judge(json.loads(Path(swarm).read_text()), json.loads(Path(swarmr).read_text()))
    print(f"{__doc__}\nSections: {', '.join(SECTIONS)}", file=sys.stderr)
    return 2


sys.exit(main())
