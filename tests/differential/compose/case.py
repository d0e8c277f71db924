"""A test case, and the subjects in the table of intended differences that cases may cite."""

import textwrap
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

MAIN = "compose.yml"

OVERRIDE_FILE = "`compose.override.yml`"
RESTART = "No restart policy"
IGNORED_KEYS = "Keys for a single host"
SWARM_RULES = "Swarm's rules"
SCALARS = "Values"
STRICTER = "Stricter checks"
LENIENT = "More files are accepted"


@dataclass(frozen=True)
class Case:
    name: str
    files: Mapping[str, str | bytes]
    # The files to name on the command line. With none, each program looks for its own.
    compose_files: tuple[str, ...] = (MAIN,)
    # Flags that both programs spell alike.
    flags: tuple[str, ...] = ()
    shell: Mapping[str, str] = field(default_factory=dict)
    stdin: str = ""
    # Flags of `swarmr stack config` alone.
    print_flags: tuple[str, ...] = ()
    # Compose creates the source of every bind mount, so this is compared only where it is the subject.
    compares_host_paths: bool = False
    # Whether Compose accepts it. This is checked, so that a typo cannot turn a case into two refusals.
    valid: bool = True
    # The intended differences, as `compare` names them, each with its subject.
    intended: Mapping[str, str] = field(default_factory=dict)

    def invalid(self) -> "Case":
        return replace(self, valid=False)

    def differs(self, subject: str, *differences: str) -> "Case":
        valid = self.valid and not any(name.startswith("accepted") for name in differences)
        return replace(self, valid=valid, intended={**self.intended, **dict.fromkeys(differences, subject)})


def lines(text: str) -> list[str]:
    """Splits a table with one YAML fragment a line. ` ;; ` separates the keys of one fragment."""
    return [line.strip().replace(" ;; ", "\n") for line in text.strip().splitlines()]


def service(keys: str, name: str = "app") -> str:
    """Returns an entry of `services`."""
    return f"  {name}:\n{textwrap.indent(keys, '    ')}\n"


# What the fragments refer to.
DEFINITIONS = """\
networks: {front: {}, back: {}, outside: {external: true}}
volumes: {data: {}, logs: {name: all-logs}, shared: {external: true}}
secrets: {key: {file: key.bin}, token: {external: true}}
configs: {site: {content: hello}, motd: {file: motd.txt}}
"""
FILES: dict[str, str | bytes] = {
    "key.bin": b"\xff\xfe\x00 \r\n",
    "motd.txt": b"\xef\xbb\xbfwelcome \r\n",
    "a.env": "A=from-a\nB=from-a\n",
    "b.env": "B=from-b\nC='$A' # comment\n",
    "seccomp.json": '{"defaultAction": "SCMP_ACT_ALLOW"}',
}
SHELL = {"SET": "value", "EMPTY": "", "NUMBER": "3", "YES": "true"}


def project(keys: str) -> str:
    """Returns a file whose service `app` has these keys."""
    image = "" if any(key.startswith("image:") for key in keys.splitlines()) else "image: app:1\n"
    others = service("image: db:1", "db") + service("image: cache:1", "cache")
    return f"{DEFINITIONS}services:\n{others}{service(image + keys)}"


def with_keys(keys: str) -> Case:
    return Case(keys.replace("\n", " ;; "), {**FILES, MAIN: project(keys)}, shell=SHELL)
