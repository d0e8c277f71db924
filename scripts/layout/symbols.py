"""The functions of an executable, and the input section of each."""

import re
import subprocess
from dataclasses import dataclass, field

# A line of lld's map. Rust's functions only, because a C library's code is compact already.
# The file is libCRATE-HASH.rlib(MEMBER), or CRATE.UNIT.rcgu.o for the program's own crate.
INPUT_SECTION = re.compile(r"\s*([0-9a-f]+) .*/(?:lib)?(\w+)(?:-[0-9a-f]{16})?\.[^\s/]+:\(\.text\.(_R\S+)\)")


@dataclass
class Function:
    address: int
    size: int
    # Identical functions are folded, so there can be many.
    names: list[str] = field(default_factory=list)


@dataclass
class Section:
    crate: str
    name: str


def functions(program: str) -> list[Function]:
    """Returns the functions in the order of their addresses."""
    table = subprocess.check_output(["readelf", "--syms", "--wide", program], text=True)
    found: dict[str, Function] = {}
    for words in map(str.split, table.splitlines()):
        if len(words) != 8 or words[6] == "UND":
            continue
        _, address, size, kind, _, _, _, name = words
        if kind == "FUNC" and int(size, 0):
            function = found.setdefault(address, Function(int(address, 16), int(size, 0)))
            function.names.append(name.split(".llvm.")[0])
    return [found[address] for address in sorted(found)]


def sections(link_map: str) -> dict[int, Section]:
    """Returns the section at each address. Of folded functions, that is the one that the linker kept."""
    with open(link_map) as lines:
        matches = filter(None, map(INPUT_SECTION.match, lines))
        return {int(it[1], 16): Section(it[2], it[3].split(".llvm.")[0]) for it in matches}
