"""The functions of an executable, and the crate whose object file holds each."""

import subprocess
from dataclasses import dataclass, field

# The crate of a function that cannot be attributed to one.
ANY = "*"


@dataclass
class Function:
    address: int
    size: int
    # Identical functions are folded, so there can be many. Each has its crate if it is local.
    symbols: list[tuple[str, str | None]] = field(default_factory=list)
    crate: str = ANY

    def names(self) -> set[str]:
        """Returns the names that the function's own section can have."""
        return {name for name, crate in self.symbols if self.crate == ANY or crate in (None, self.crate)}


def functions(program: str) -> list[Function]:
    """Returns the functions in the order of their addresses."""
    table = subprocess.check_output(["readelf", "--syms", "--wide", program], text=True)
    found: dict[str, Function] = {}
    crate = None
    for words in map(str.split, table.splitlines()):
        if len(words) != 8 or words[6] == "UND":
            continue
        _, address, size, kind, binding, _, _, name = words
        if kind == "FILE":
            crate = name.split(".")[0] if "-cgu." in name else None
        elif kind == "FUNC" and int(size, 0):
            function = found.setdefault(address, Function(int(address, 16), int(size, 0)))
            function.symbols.append((name.split(".llvm.")[0], crate if binding == "LOCAL" else None))
    return [found[address] for address in sorted(found)]


def attribute(ordered: list[Function]) -> None:
    """Sets each function's crate. The symbol table has it only for local symbols, but an object
    file's functions are adjacent, so those between two of one crate belong to it too."""
    previous = None
    between: list[Function] = []
    for function in ordered:
        (_, crate), *folded = function.symbols
        if folded or crate is None:
            between.append(function)
            continue
        function.crate = crate
        if crate == previous:
            for other in between:
                other.crate = crate
        previous, between = crate, []
