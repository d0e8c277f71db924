//! The fields of a pod as a whole, and of its placement.

use swarmr_kube_model::k8s;

use super::workload::{RESERVED_LABEL, RESERVED_LABELS, is_reserved_label};
use crate::fields::rule::When::{Entry, Is, IsNot, Set, Test};
use crate::fields::rule::{FieldContext, Type, fields, note, refuse, warn};
use crate::pod::{affinity, node_selection, resources};

pub(super) const NO_WINDOWS: &str = "all nodes run Linux; remove the field";
pub(super) const OWN_RESTART_POLICY: &str = "only sidecars have a restart policy of their own, which is Always; set the pod's restartPolicy";
const SPREAD_IS_PREFERRED: &str =
    "the workload's own pods are spread as evenly as possible, but this is only a preference";
const POD_TERMS: &str = "terms with other namespaces, `mismatchLabelKeys`, an empty selector, \
    or the topology of the OS, architecture or role";
const REQUIRED_POD_TERM: &str = "pods are matched only by a selector, and within their own namespace; \
    use labelSelector, without namespaces";
const PREFERRED_POD_TERM: &str =
    "a preference is ignored unless it selects pods by labels within the pod's own namespace";
const EQUAL_WEIGHTS: &str = "all preferences count equally";

#[rustfmt::skip]
pub(super) const TYPES: &[Type] = &[
    fields("Pod", "metadata", &[
        note("spec", "it cannot change after the pod is created, not even its images"),
        refuse("metadata.labels", Entry(RESERVED_LABELS, is_reserved_label), RESERVED_LABEL),
    ]),
    fields("PodSpec", "activeDeadlineSeconds affinity dnsConfig dnsPolicy hostAliases hostIPC hostPID hostname imagePullSecrets os preemptionPolicy \
        priority priorityClassName restartPolicy securityContext serviceAccount serviceAccountName subdomain \
        terminationGracePeriodSeconds tolerations topologySpreadConstraints", &[
        note("automountServiceAccountToken", "changing it or `imagePullSecrets` on a ServiceAccount restarts no pod"),
        note("enableServiceLinks", "a container gets the variables of the Services that exist when it is created"),
        note("hostNetwork", "a Service reaches such a pod only at ports that its containers declare, and not through UDP node ports"),
        note("nodeName", "taints and cordoning still apply"),
        note("nodeSelector", "values are compared ignoring case, and an empty value matches every node that has the label"),
        warn("hostnameOverride setHostnameAsFQDN", Set, "the host name is always the short one"),
        note("shareProcessNamespace", "a container with `SYS_PTRACE` can read all of a claim whose `subPath` the pod mounts"),
        refuse("containers initContainers", Test("GPUs or other extended resources outside the first of `containers`", has_misplaced_devices),
            "only the pod's first container can have GPUs and extended resources; list that container first"),
        refuse("containers", Test("with a `restartPolicy`", has_own_restart_policy), OWN_RESTART_POLICY),
        refuse("volumes", Test("`hostPath` or `nfs`, mounted with `subPathExpr`", has_expanded_host_path),
            "a path on the host or on a file server cannot depend on variables; use subPath"),
        note("ephemeralContainers", "they are added through the subresource of that name, as by `kubectl debug`"),
        refuse("hostUsers", Is(&["false"]), "pods have no user namespaces of their own; remove the field, and set userns-remap on the engines"),
        refuse("overhead runtimeClassName", Set, "there are no RuntimeClasses; remove the field"),
        refuse("readinessGates schedulingGates", Set, "nothing can open a gate, because pods' status is computed; remove the field"),
        refuse("resourceClaims", Set, "dynamic resource allocation is not supported; request nvidia.com/gpu in the container's limits"),
        refuse("resources", Set, "only containers have resources; move them there"),
        refuse("schedulerName", IsNot(&["default-scheduler"]), "there is only one scheduler; remove the field"),
    ]),
    fields("PodOS", "", &[refuse("name", IsNot(&["linux"]), NO_WINDOWS)]),
    fields("HostAlias", "hostnames ip", &[]),
    fields("PodDNSConfig", "options searches", &[
        note("nameservers", "the names of the cluster still resolve, and these servers get all other queries"),
    ]),
    fields("PodDNSConfigOption", "name value", &[]),
    fields("PodSecurityContext", "appArmorProfile fsGroup runAsGroup runAsNonRoot runAsUser seLinuxOptions seccompProfile \
        supplementalGroups", &[
        note("fsGroupChangePolicy", "both values mean `OnRootMismatch`"),
        note("sysctls", "every sysctl that applies only within the pod's namespaces is allowed"),
        warn("seLinuxChangePolicy", Set, "the engine decides how volumes are labelled"),
        refuse("supplementalGroupsPolicy", IsNot(&["Merge"]), "the engine may add the groups that the image gives the user; remove the field"),
        refuse("windowsOptions", Set, NO_WINDOWS),
    ]),
    fields("Sysctl", "name value", &[]),
    fields("Toleration", "effect key operator value", &[
        warn("tolerationSeconds", Test("other than in Kubernetes' default tolerations", is_own_toleration), "a taint is tolerated without a time limit, and the pods of a failed node are replaced when swarmr declares it down"),
    ]),
    fields("TopologySpreadConstraint", "topologyKey", &[
        note("labelSelector matchLabelKeys maxSkew nodeAffinityPolicy nodeTaintsPolicy", SPREAD_IS_PREFERRED),
        warn("whenUnsatisfiable", Is(&["DoNotSchedule"]), SPREAD_IS_PREFERRED),
        warn("minDomains", Set, SPREAD_IS_PREFERRED),
    ]),
    fields("Affinity", "nodeAffinity podAffinity podAntiAffinity", &[]),
    fields("NodeAffinity", "requiredDuringSchedulingIgnoredDuringExecution", &[
        warn("preferredDuringSchedulingIgnoredDuringExecution", Set, "preferences for nodes are ignored"),
    ]),
    fields("NodeSelector", "", &[
        refuse("nodeSelectorTerms", Test("alternatives that differ in more than the values of one `In`", has_alternatives),
            "a node must satisfy all conditions; give the eligible nodes a common label, and select that"),
    ]),
    fields("NodeSelectorTerm", "matchExpressions matchFields", &[]),
    fields("NodeSelectorRequirement", "key operator values", &[]),
    fields("PodAffinity", "", &[
        refuse("requiredDuringSchedulingIgnoredDuringExecution", Test(POD_TERMS, |it| has_unsupported_term(it, false)), REQUIRED_POD_TERM),
        warn("preferredDuringSchedulingIgnoredDuringExecution", Test("the same terms", |it| has_unsupported_term(it, false)), PREFERRED_POD_TERM),
        warn("preferredDuringSchedulingIgnoredDuringExecution", Test("different weights", has_different_weights), EQUAL_WEIGHTS),
    ]),
    fields("PodAntiAffinity", "", &[
        refuse("requiredDuringSchedulingIgnoredDuringExecution", Test("as for `PodAffinity`", |it| has_unsupported_term(it, true)), REQUIRED_POD_TERM),
        warn("preferredDuringSchedulingIgnoredDuringExecution", Test("the same terms", |it| has_unsupported_term(it, true)), PREFERRED_POD_TERM),
        warn("preferredDuringSchedulingIgnoredDuringExecution", Test("different weights", has_different_weights), EQUAL_WEIGHTS),
    ]),
    fields("WeightedPodAffinityTerm", "podAffinityTerm weight", &[]),
    fields("PodAffinityTerm", "labelSelector matchLabelKeys mismatchLabelKeys namespaceSelector namespaces topologyKey", &[]),
];

fn has_misplaced_devices(site: &FieldContext<'_>) -> bool {
    let first = k8s::PodSpec::new(site.parent)
        .containers()
        .next()
        .unwrap_or_default();
    let mut others = site
        .items::<k8s::Container<'_>>()
        .filter(|it| it.name() != first.name());
    others.any(|it| {
        it.resources()
            .limits()
            .iter()
            .any(|(key, _)| resources::is_extended(key))
    })
}

fn has_own_restart_policy(site: &FieldContext<'_>) -> bool {
    site.items::<k8s::Container<'_>>()
        .any(|it| it.restart_policy().is_some())
}

fn has_expanded_host_path(site: &FieldContext<'_>) -> bool {
    let pod = k8s::PodSpec::new(site.parent);
    let paths = pod
        .volumes()
        .filter(|it| it.host_path().is_set() || it.nfs().is_set());
    let paths = Vec::from_iter(paths.map(|it| it.name()));
    let mut mounts = pod.all_containers().flat_map(|it| it.volume_mounts());
    mounts.any(|it| !it.sub_path_expr().is_empty() && paths.contains(&it.name()))
}

fn has_alternatives(site: &FieldContext<'_>) -> bool {
    node_selection::merge_terms(site.items()).is_none()
}

/// Checks a list of required or of weighted terms.
fn has_unsupported_term(site: &FieldContext<'_>, is_anti: bool) -> bool {
    site.items::<k8s::WeightedPodAffinityTerm<'_>>()
        .any(|entry| {
            let term = entry
                .pod_affinity_term()
                .or(k8s::PodAffinityTerm::new(entry.json()));
            affinity::rules(term, site.namespace, k8s::Map::default(), is_anti).is_none()
        })
}

fn has_different_weights(site: &FieldContext<'_>) -> bool {
    let mut weights = site
        .items::<k8s::WeightedPodAffinityTerm<'_>>()
        .map(|it| it.weight());
    let first = weights.next();
    weights.any(|it| Some(it) != first)
}

fn is_own_toleration(field: &FieldContext<'_>) -> bool {
    !swarmr_kube_model::tolerations::is_default(k8s::Toleration::new(field.parent))
}
