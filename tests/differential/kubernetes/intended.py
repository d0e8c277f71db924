"""The deliberate differences, each with its reason."""

import re
from dataclasses import dataclass

from .compare import Difference


@dataclass(frozen=True)
class Intended:
    reason: str
    # Regular expressions for the start of a case's name, and for the whole of `PATH: REFERENCE -> SWARMR`.
    case: str
    change: str

    def covers(self, difference: Difference) -> bool:
        is_case = re.match(self.case, difference.case)
        return bool(is_case and re.fullmatch(self.change, difference.change, re.DOTALL))


INTENDED = [
    Intended(
        "A malformed patch is the client's error, not an internal one.",
        "(patches|apply|random): |protocol: apply with an unknown field",
        r"status: 500 .* -> 400 .*",
    ),
    Intended(
        "The error names the operation or directive at fault, not a type of the server's code.",
        "patches: malformed",
        r"body\.(message|details.*): .*",
    ),
    Intended(
        "The reference's apply turns an emptied map into null and then refuses that. It cannot order an empty list.",
        "random: ",
        r'status: (422 .*Invalid value: "null".*|500 no elements in any of the given slices) -> 200',
    ),
    Intended(
        "The texts of parsers' errors are swarmr's own.",
        r"protocol: (malformed|labelSelector|fieldSelector type$)|invalid: .*(text for|number as|quantity|base64)",
        r"body\.message: .*",
    ),
    Intended(
        "In Kubernetes a controller writes the revision, and the reference runs none.",
        "",
        r'body(\.items\[\d+\])?\.metadata\.annotations(\.deployment\.kubernetes\.io/revision: \(missing\) -> "\d+"'
        r'|: \(missing\) -> \{"deployment.kubernetes.io/revision":"\d+"\})',
    ),
]
