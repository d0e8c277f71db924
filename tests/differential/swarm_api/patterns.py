"""The notation of `intended.py`. It has no way to say "any value".

Text stands for itself, except for `(a|b)`, which is either alternative, and the names in `SHAPES`.
Alternatives can be empty and cannot be nested. Parentheses without a `|` are text.
"""

import itertools
import re
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cache

from .compare import Difference

# The device files that swarmr looks for, by kind. Those without a `*` are listed whenever they exist.
DEVICE_FILES = {
    "gpu": "/dev/nvidia*",
    "dri": "/dev/dri/*",
    "kfd": "/dev/kfd",
    "kvm": "/dev/kvm",
    "fuse": "/dev/fuse",
    "tun": "/dev/net/tun",
    "snd": "/dev/snd/*",
    "video": "/dev/video*",
    "tty-usb": "/dev/ttyUSB*",
    "tty-acm": "/dev/ttyACM*",
    "vfio": "/dev/vfio/*",
}


def device(kind: str, path: str) -> str:
    name = r"[\w-]+" if "*" in path else kind
    driver = '"Driver": "nvidia", ' if kind == "gpu" else ""
    shared = ', "Shared": true' if kind in ("dri", "kfd", "kvm", "fuse", "tun", "snd") else ""
    return rf'\{{{driver}"ID": "{name}", "Kind": "{kind}", "Path": "{path.replace("*", name)}"{shared}\}}'


DEVICE = "|".join(device(*it) for it in DEVICE_FILES.items())
# Regular expressions for values that vary between runs or machines, and that recordings keep.
SHAPES = {
    "<architecture>": "amd64|arm64",
    "<devices>": rf"(?:{DEVICE})(?:, (?:{DEVICE}))*",
    "<id-prefix>": "[0-9a-z]{10}",
    # Derived from an address in 10.0.0.0/8.
    "<mac>": "02:42:0a(?::[0-9a-f]{2}){3}",
    # The halves of an address in a unique local /64.
    "<ipv6-prefix>": "fd[0-9a-f]{2}(?::[0-9a-f]{1,4}){3}",
    "<ipv6-host>": "[0-9a-f]{1,4}",
}


@cache
def expand(pattern: str) -> tuple[str, ...]:
    """Returns the pattern with each combination of its alternatives."""
    parts = re.split(r"\(([^()]*\|[^()]*)\)", pattern)
    choices = [part.split("|") if index % 2 else [part] for index, part in enumerate(parts)]
    return tuple(map("".join, itertools.product(*choices)))


@cache
def compiled(change: str) -> re.Pattern[str]:
    def translate(text: str) -> str:
        return "".join(f"(?:{SHAPES[it]})" if it in SHAPES else re.escape(it) for it in re.split(r"(<[\w-]+>)", text))

    return re.compile("|".join(map(translate, expand(change))))


@dataclass(frozen=True)
class Intended:
    subject: str
    # Patterns for the names of cases. Each name must show one of the changes. A final `*` makes it a prefix.
    cases: tuple[str, ...]
    # Patterns for `PATH: SWARM -> SWARMR`. Each must occur in one of the cases.
    changes: tuple[str, ...]
    # The minor API versions in which it occurs.
    versions: range
    # A property of the host, without which it need not occur.
    needs: str | None

    def __post_init__(self) -> None:
        if not self.cases or not self.changes:
            raise ValueError(f"an entry needs a case and a change: {self}")
        for change in (it for pattern in self.changes for it in expand(pattern)):
            parsed = re.fullmatch(r"([^:]+): .+ -> .+", change)
            if not parsed or "*" in change:
                raise ValueError(f"a change must state its path and both values, without wildcards: {change}")
            # A field can differ in every object that has it. A result, such as a status, belongs to one request.
            if "." not in parsed[1] and any(it.endswith("*") for it in self.names()):
                raise ValueError(f"the cases of this change must be named in full: {change}")

    def names(self) -> list[str]:
        return [it for pattern in self.cases for it in expand(pattern)]

    def matches(self, difference: Difference) -> set[str]:
        """Returns the names and changes that a difference matches, or nothing if this entry does not cover it."""
        case, change = difference.case, difference.change
        changes = {it for it in self.changes if compiled(it).fullmatch(change)}
        if not changes:
            return set()
        names = {it for it in self.names() if it == case or (it.endswith("*") and case.startswith(it[:-1]))}
        return names | changes if names else set()


def intended(
    subject: str,
    cases: str | Iterable[str],
    *changes: str,
    versions: range = range(41, 1000),
    needs: str | None = None,
) -> Intended:
    return Intended(subject, (cases,) if isinstance(cases, str) else tuple(cases), changes, versions, needs)
