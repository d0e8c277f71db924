"""The deliberate differences, each with its reason."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace

from .compare import Difference


@dataclass(frozen=True)
class Intended:
    """A kind of difference. In a complete run, every one of its patterns must match."""

    reason: str
    # Regular expressions for the start of a case's name.
    cases: list[str]
    # Regular expressions for the whole of `PATH: REFERENCE -> SWARMR`.
    changes: list[str]

    def covers(self, difference: Difference) -> bool:
        is_case = any(re.match(it, difference.case) for it in self.cases)
        return is_case and any(re.fullmatch(it, difference.change, re.DOTALL) for it in self.changes)

    def unused(self, observed: list[Difference]) -> Iterator[str]:
        """Describes each pattern that matches none of the observed differences."""
        for case in self.cases:
            if not any(map(replace(self, cases=[case]).covers, observed)):
                yield f"the case {case!r} of: {self.reason}"
        for change in self.changes:
            if not any(map(replace(self, changes=[change]).covers, observed)):
                yield f"the change {change!r} of: {self.reason}"


REVISION = r"deployment\.kubernetes\.io/revision"

INTENDED = [
    Intended(
        "A malformed patch is the client's error, not an internal one.",
        ["patches: malformed ", "apply: refused 1$", "protocol: apply with an unknown field"],
        [r"status: 500 .* -> 400 .*"],
    ),
    Intended(
        "The error names the operation or directive at fault, not a type of the server's code.",
        ["patches: malformed "],
        [r"body\.message: .*"],
    ),
    Intended(
        "The reference's apply turns an emptied map into null and then refuses that.",
        ["random: "],
        [r'status: 422 .*Invalid value: "null".* -> 200'],
    ),
    Intended(
        "The texts of parsers' errors are swarmr's own.",
        [
            "protocol: malformed ",
            "protocol: labelSelector ",
            "invalid: container: text for a list",
            "invalid: container: quantity",
            "invalid: metadata: number as label",
            "invalid: Secret: base64",
        ],
        [r"body\.message: .*"],
    ),
    Intended(
        "In Kubernetes a controller writes the revision, and only the status section runs controllers.",
        ["(?!status: )"],
        [
            rf'body(\.items\[\d+\])?\.metadata\.annotations\.{REVISION}: \(missing\) -> "\d+"',
            rf'body(\.items\[\d+\])?\.metadata\.annotations: \(missing\) -> \{{"{REVISION}":"\d+"\}}',
        ],
    ),
    Intended(
        "The revision is there before a client's annotations, as with controllers, so no client owns their map.",
        ["kinds: DaemonSet ", "kinds: Deployment ", "protocol: after scaling", "patches: ", "commands: "],
        [r"body\.metadata\.managedFields\..* apps/v1\.fields\.f:metadata\.f:annotations\.\.: \{\} -> \(missing\)"],
    ),
    Intended(
        "Outside the status section, the reference has no scheduler and no admission of service accounts.",
        ["kinds: Pod ", "commands: run "],
        [
            # This is one pattern, because it is a matter of timing whether a pod has been scheduled when it is read.
            r"body\.(spec\.(nodeName|serviceAccount(Name)?|volumes|containers\[0\]\.volumeMounts)"
            r"|metadata\.annotations\.swarmr\.io/task): \(missing\) -> .*|body.*f:annotations\.\.: \{\} -> \(missing\)"
        ],
    ),
    Intended(
        "A Job's pods are orphaned only on request, so it is deleted at once.",
        ["kinds: Job deleted"],
        [r'body: "Job" -> .*"status":"Success".*'],
    ),
    Intended(
        "The items of a list state their type, as in earlier releases, on which programs rely.",
        ["protocol: list"],
        [r"body\.items\[\d+\]\.apiVersion: \(missing\) -> .*", r"body\.items\[\d+\]\.kind: \(missing\) -> .*"],
    ),
    Intended(
        "Nobody owns a field that the server generates or has dropped.",
        ["kinds: DaemonSet ", "kinds: LimitRange ", "protocol: Service becomes ClusterIP", "protocol: Service keeps"],
        [
            rf"body\.metadata\.managedFields.*f:{field}.* -> \(missing\)"
            for field in [r"deprecated\.daemonset", "limits", "allocateLoad", "externalTraffic"]
        ],
    ),
    Intended(
        "The last applied configuration always has the namespace, as when kubectl sends it.",
        ["apply: client-side"],
        [r'body\.metadata\.annotations\..*last-applied-configuration: .* -> .*\\"namespace\\".*'],
    ),
    Intended(
        "The same error is worded differently, mostly because the reference prints its internal types.",
        [
            "invalid: ConfigMap: too large",
            "invalid: PodDisruptionBudget: both",
            "invalid: Deployment: immutable",
            "invalid: RoleBinding: immutable",
            "protocol: another kind",
            "protocol: unacceptable",
            "protocol: patch with an unknown",
            "protocol: patch as JSON",
            "protocol: delete with another",
            "protocol: new finalizer",
            "custom: definition: no storage version",
            "custom: definition: no type",
            "custom: wrong type",
            "custom: update without",
            "commands: apply with an unknown",
        ],
        [r"body\.message: .*", r"body\.details\.\w+: .*", r"errors\[0\]: .*"],
    ),
    Intended(
        "A pod names its task, so that users can find it with swarmr's commands.",
        ["status: .*: Pod$"],
        [r'.*\.metadata\.annotations(\.swarmr\.io/task)?: \(missing\) -> (\{"swarmr.io/task":)?"\w+"\}?'],
    ),
    Intended(
        "The scheduler explains a pending pod in the same words as a pending task.",
        ["status: .*: Pod$"],
        [r'.*\.PodScheduled\.message: "0/1 nodes are available: .*" -> "no suitable node .*"'],
    ),
    Intended(
        "Objects have none of the marks that Kubernetes' controllers leave for themselves or for the scheduler.",
        ["status: "],
        [
            r'.*\.metadata\.finalizers: \["batch\.kubernetes\.io/job-tracking"\] -> \(missing\)',
            r".*\.annotations\.batch\.kubernetes\.io/job-index-failure-count: .* -> \(missing\)",
            r'.*\.annotations\S*pv\.kubernetes\.io/bound-by-controller: "yes" -> \(missing\)',
            r'.*\.annotations: \{"pv\.kubernetes\.io/bound-by-controller":"yes"\} -> \(missing\)',
            r".*\.metadata\.labels\.pod-template-generation: .* -> \(missing\)",
            r'body\.agent-SUFFIX\.spec\.affinity: .*"metadata\.name".* -> \(missing\)',
            r'body\.agent-SUFFIX\.spec\.tolerations: .*/disk-pressure".* -> .*"tolerationSeconds":300.*',
        ],
    ),
    Intended(
        "A computed object has no history of writes. Its observed generation is always its generation.",
        ["status: .*: ReplicaSet$", "status: .*: Endpoint(s|Slice)$", "status: .*: (CronJob|PersistentVolume)$"],
        [
            r"body\.web-HASH\d\.(metadata\.generation|status\.observedGeneration): \d+ -> 1",
            r".*\.annotations\.deployment\.kubernetes\.io/revision-history: .* -> \(missing\)",
            r'.*\.annotations: \{"endpoints\.kubernetes\.io/last-change-trigger-time":"TIME"\} -> \(missing\)',
            r'.*\.(status\.active\[0\]|spec\.claimRef)\.resourceVersion: "VERSION" -> \(missing\)',
        ],
    ),
    Intended(
        "A Job's runs record no first start, so a suspended Job has no start time.",
        ["status: job-suspension: suspended: Job"],
        [r'body\.work\.status\.startTime: "TIME" -> \(missing\)'],
    ),
    Intended(
        "A quota limits the pods that run, also under the name count/pods.",
        ["status: quotas: used"],
        [r'body\.all\.status\.used\.count/pods: "3" -> "2"'],
    ),
    Intended(
        "A slice without endpoints has empty lists, because the Python client cannot decode the reference's null.",
        ["status: services: settled: EndpointSlice"],
        [r"body\.empty-SUFFIX\.(endpoints|ports): null -> \[\]"],
    ),
]
