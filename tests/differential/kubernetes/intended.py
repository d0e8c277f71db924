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
        "(patches|apply|random): ",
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
    Intended(
        "The server has added an annotation before, so no manager owns the map of annotations.",
        "kinds: (DaemonSet|Deployment)|protocol: |patches: |commands: ",
        r"body\.metadata\.managedFields\..* apps/v1\.fields\.f:metadata\.f:annotations\.\.: \{\} -> \(missing\)",
    ),
    Intended(
        "The reference runs no scheduler, and no admission of service accounts.",
        "kinds: Pod |commands: run ",
        r"body\.(spec\.(nodeName|serviceAccount(Name)?|volumes|containers\[0\]\.volumeMounts)"
        r"|metadata\.annotations\.swarmr\.io/task): \(missing\) -> .*|body.*f:annotations\.\.: \{\} -> \(missing\)",
    ),
    Intended(
        "Pods get no default tolerations, because the planner decides when to replace those of a failed node.",
        "kinds: Pod |commands: run ",
        r"body\.spec\.tolerations: .*node\.kubernetes\.io/not-ready.* -> .*",
    ),
    Intended(
        "A Job's pods are never orphaned, so it is deleted at once.",
        "kinds: Job deleted",
        r'body: "Job" -> .*"status":"Success"\}',
    ),
    Intended(
        "Null and empty fields are left out, which clients decode alike.",
        "",
        r'body\.(\S+: null|details: \{\}|metadata\.continue: "") -> \(missing\)',
    ),
    Intended(
        "The items of a list state their type.",
        "protocol: list",
        r"body\.items\[\d+\]\.(apiVersion|kind): \(missing\) -> .*",
    ),
    Intended(
        "Nobody owns a field that the server generates or has dropped.",
        "kinds: (DaemonSet|LimitRange)|protocol: Service (becomes ClusterIP|keeps)",
        r"body\.metadata\.managedFields.*(f:deprecated\.daemonset|f:limits|f:allocateLoad|f:externalTraffic)"
        r".* -> \(missing\)",
    ),
    Intended(
        "The last applied configuration always has the namespace, as when kubectl sends it.",
        "apply: client-side",
        r'body\.metadata\.annotations\..*last-applied-configuration: .* -> .*\\"namespace\\".*',
    ),
    Intended(
        "An apply follows fieldValidation like other writes, so an unknown field is a warning by default.",
        "protocol: apply with an unknown field",
        r"status: 500 .* -> 200",
    ),
    Intended(
        "The same error is worded differently, mostly because the reference prints its internal types.",
        "invalid: (metadata: owner|ConfigMap: too large|PodDisruptionBudget: both|(Deployment|RoleBinding): immutable)"
        "|protocol: (another kind|unacceptable|patch with an unknown|patch as JSON|delete with another|new finalizer)"
        "|custom: (definition: no |wrong type|update without)|apply: refused [45]|commands: apply with an unknown",
        r"(body\.(message|details\.\w+)|errors\[0\]): .*",
    ),
]
