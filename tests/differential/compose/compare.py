"""Finds the differences between the two programs on one case."""

import copy
import json
import posixpath
import re
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from . import expected
from .case import Case
from .programs import Json, Output, Programs, write_files

# Maps whose keys are the user's, and in which an empty value counts.
USER_MAPS = {"BuildArgs", "Labels", "Options", "Sysctls", "DriverOpts", "StorageOpt", "Annotations", "Tmpfs"}
# Lists whose order means nothing.
SETS = {"Env", "Hosts", "Secrets", "Configs", "Ulimits", "Ports", "Networks", "DependsOn", "HostIPs", "Aliases"}
# Fields in which zero is not the same as absent.
ZERO_COUNTS = {"Replicas", "StopGracePeriod", "Init", "SwapBytes", "Mode"}
MODES = {"Global", "GlobalJob", "Replicated", "ReplicatedJob"}
# The exit code of `stack config` for invalid files.
USAGE = 2


@dataclass
class Result:
    # Each difference by name, with details. A case may declare these as intended.
    differences: dict[str, str] = field(default_factory=dict)
    # What nothing justifies, such as a crash or a key that is dropped without a warning.
    faults: list[str] = field(default_factory=list)
    # Keys that have no effect, and were warned about.
    ignored: set[str] = field(default_factory=set)
    compared_values: int = 0


def compare(programs: Programs, case: Case) -> Result:
    result = Result()
    with tempfile.TemporaryDirectory(prefix="compose-") as name:
        directory = Path(name)
        write_files(case, directory)
        theirs = programs.compose_config(case, directory)
        ours = programs.stack(["config", *case.print_flags], case, directory)
        if (theirs.status == 0) != case.valid:
            result.faults.append(f"the case is wrong about whether Compose accepts it: {theirs.stderr}")
        if ours.status not in (0, USAGE):
            result.faults.append(f"exit code {ours.status}: {ours.stderr}")
        elif ours.status == USAGE:
            if theirs.status == 0:
                result.differences["refused"] = ours.stderr
            if not re.search(r":\d+: ", ours.stderr):
                result.faults.append(f"the error names no file and line: {ours.stderr}")
        elif theirs.status != 0:
            result.differences["accepted with a warning" if ours.stderr else "accepted"] = theirs.stderr
        else:
            model = parse(theirs)
            try:
                compare_printed(programs, case, directory, ours, model, result)
                compare_deployed(programs, case, directory, model, result)
                compare_warnings(model, theirs, ours, result)
            except (LookupError, TypeError, ValueError, AttributeError) as error:
                result.faults.append(f"Compose's model cannot be translated: {error!r}")
    return result


def parse(output: Output) -> Json:
    # Compose doubles dollar signs, so that its output can be read again.
    model: Json = json.loads(output.stdout.replace("$$", "$"))
    return model


def expected_values(model: Json, case: Case) -> dict[tuple[str, ...], str]:
    objects = expected.objects(model, case.shell)
    if not case.compares_host_paths:
        for service in objects["services"].values():
            for mount in service["TaskTemplate"]["ContainerSpec"]["Mounts"]:
                mount.get("BindOptions", {}).pop("CreateMountpoint", None)
    return values(objects)


def compare_deployed(programs: Programs, case: Case, directory: Path, model: Json, result: Result) -> None:
    """Compares the created objects with Compose's values, and removes those from the model."""
    has_builds = any("build" in keys for keys in model.get("services", {}).values())
    output, created = programs.deploy(case, directory, has_builds)
    if output.status != 0:
        result.faults.append(f"`stack config` accepts it, but `stack deploy` fails: {output.stderr}")
    wanted, actual = expected_values(model, case), values(created)
    result.compared_values = len(wanted)
    for path in sorted(wanted.keys() | actual.keys()):
        if wanted.get(path) != actual.get(path):
            details = f"{'.'.join(path)}: Compose has {wanted.get(path)}, swarmr has {actual.get(path)}"
            whole = not any(other[:2] == path[:2] for other in (actual if path in wanted else wanted))
            result.differences.setdefault(path[0] if whole else path[-1], details)


def compare_printed(programs: Programs, case: Case, directory: Path, ours: Output, model: Json, result: Result) -> None:
    """Compose must read the same values from the printed file as from the originals."""
    printed = Path(*case.compose_files[:1]).parent / "printed.yml"
    (directory / printed).write_text(ours.stdout)
    again = programs.compose_config(replace(case, compose_files=(str(printed),)), directory)
    if again.status != 0:
        result.differences["printed"] = again.stderr
        return
    wanted, actual = expected_values(copy.deepcopy(model), case), expected_values(parse(again), case)
    for path in sorted(wanted.keys() | actual.keys()):
        if wanted.get(path) != actual.get(path):
            result.differences["printed"] = f"{'.'.join(path)}: was {wanted.get(path)}, is {actual.get(path)}"


def compare_warnings(remaining: Json, theirs: Output, ours: Output, result: Result) -> None:
    unset = set(re.findall(r'The \\"(\w+)\\" variable is not set', theirs.stderr))
    lines = re.findall(r"the variable (\w+) is not set.*?(?:\(likewise (.*)\))?$", ours.stderr, re.MULTILINE)
    reported = {name for first, others in lines for name in (first, *others.split(", ")) if name}
    if unset != reported:
        result.differences["unset variables"] = f"Compose reports {unset}, swarmr reports {reported}"
    warnings = [line for line in ours.stderr.splitlines() if " is not set" not in line]
    explained = set()
    for path in remaining_keys(remaining, ()):
        # The first two parts are a section and the user's name for an object.
        keys = path[2:] if path[0] != "models" else path[:1]
        # The innermost key that a warning names.
        for key in reversed(keys):
            if named := {line for line in warnings if names_key(line, key, is_leaf=key == path[-1])}:
                result.ignored.add(key)
                explained |= named
                break
        else:
            result.faults.append(f"{'.'.join(path)} is dropped without a warning")
    if extra := [line for line in warnings if line not in explained]:
        result.differences["warning"] = extra[0]


def names_key(warning: str, key: str, is_leaf: bool) -> bool:
    """An outer key counts only if the warning says that all of it has no effect."""
    whole = rf"\b{re.escape(key)}: (?:unknown key is )?ignored|ignored in a cluster: .*\b{re.escape(key)}\b"
    leaf = key == "selinux" and re.search(r"option [zZ] ", warning) or re.search(rf"\b{re.escape(key)}\b", warning)
    return bool(re.search(whole, warning) or is_leaf and leaf)


def remaining_keys(value: Any, path: tuple[str, ...]) -> Iterator[tuple[str, ...]]:
    if isinstance(value, dict):
        for key, inner in value.items():
            if not key.startswith("x-"):
                yield from remaining_keys(inner, (*path, key))
    elif isinstance(value, list):
        for inner in value:
            yield from remaining_keys(inner, path)
    elif value is not None:
        yield path


def values(objects: Json) -> dict[tuple[str, ...], str]:
    """Returns each field by its path, without those that mean the same as an absent one."""

    def fields(value: Any, path: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], str]]:
        if isinstance(value, dict) and value:
            for key, inner in value.items():
                yield from fields(inner, (*path, key))
        elif path:
            yield path, json.dumps(value, sort_keys=True, ensure_ascii=False)

    return dict(fields(canonical(objects, ""), ()))


def canonical(value: Any, key: str) -> Any:
    if isinstance(value, dict) and key in USER_MAPS:
        return sorted(f"{name}={text}" for name, text in value.items())
    if isinstance(value, dict):
        inner = {name: canonical(it, name) for name, it in value.items()}
        for kind, directory in (("SecretName", "/run/secrets"), ("ConfigName", "/")):
            if kind in inner:
                inner["File"]["Name"] = posixpath.join(directory, inner["File"]["Name"])
        return {name: it for name, it in inner.items() if it or name in MODES or name in ZERO_COUNTS and it == 0}
    if isinstance(value, list):
        items = [it for it in (canonical(it, "") for it in value) if it != {}]
        return sorted(items, key=lambda it: json.dumps(it, sort_keys=True)) if key in SETS else items
    if key in ("Source", "Target") and isinstance(value, str) and value.startswith("/"):
        return posixpath.normpath(value)
    return float(value) if key == "MaxFailureRatio" and value else value
