//! The rights that swarmr's roles give in the Kubernetes API. They cannot be written as rules, because
//! they have exceptions, such as "everything but Secrets".

use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;

use super::rule::PolicyRule;
use super::{Attributes, GROUP, initial};

/// A group and a resource.
type Resource = (&'static str, &'static str);

const ADMISSION: &str = "admissionregistration.k8s.io";
const NAMESPACES: Resource = ("", "namespaces");
const NODES: Resource = ("", "nodes");
pub(super) const CLUSTER_ROLES: Resource = (GROUP, "clusterroles");

/// The cluster-scoped resources that every role reads.
const SHARED: &[Resource] = &[
    NODES,
    CLUSTER_ROLES,
    ("", "componentstatuses"),
    ("apiextensions.k8s.io", "customresourcedefinitions"),
    ("apiregistration.k8s.io", "apiservices"),
    ("metrics.k8s.io", "nodes"),
    ("networking.k8s.io", "ingressclasses"),
    ("scheduling.k8s.io", "priorityclasses"),
    ("storage.k8s.io", "storageclasses"),
];

/// The other cluster-scoped resources, which describe all namespaces.
const CLUSTER_WIDE: &[Resource] = &[
    NAMESPACES,
    ("", "persistentvolumes"),
    (ADMISSION, "mutatingwebhookconfigurations"),
    (ADMISSION, "validatingwebhookconfigurations"),
    ("authentication.k8s.io", "tokenreviews"),
    ("authorization.k8s.io", "subjectaccessreviews"),
    ("certificates.k8s.io", "certificatesigningrequests"),
    (GROUP, "clusterrolebindings"),
];

/// The resources by which admins limit a namespace.
const LIMITS: &[Resource] = &[NAMESPACES, ("", "limitranges"), ("", "resourcequotas")];

pub(super) fn is_cluster_scoped(request: &Attributes<'_>) -> bool {
    SHARED.iter().chain(CLUSTER_WIDE).any(|it| request.is(*it))
}

/// Returns whether a request, which may have wildcards, includes a resource.
fn includes(request: &Attributes<'_>, (group, resource): Resource) -> bool {
    (request.group == "*" || request.group == group)
        && (request.resource == "*" || request.resource == resource)
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Person<'a> {
    role: ClientRole,
    namespaces: &'a NamespaceRoles,
}

impl<'a> Person<'a> {
    pub(super) const fn new(role: ClientRole, namespaces: &'a NamespaceRoles) -> Self {
        Self { role, namespaces }
    }

    fn role_in(self, namespace: &str) -> Option<ClientRole> {
        if self.namespaces.is_cluster_wide() {
            Some(self.role)
        } else {
            (self.namespaces.role_in(namespace)).map(|it| it.min(ClientRole::Operator))
        }
    }

    pub(super) fn holds(self, request: &Attributes<'_>) -> bool {
        let reads = matches!(request.verb, "get" | "list" | "watch");
        let is_plain = matches!(request.subresource, "" | "status");
        match self.role_in(request.namespace) {
            Some(ClientRole::Admin) => true,
            role if !request.path.is_empty() => role.is_some() && reads,
            _ if reads && is_plain && SHARED.iter().any(|it| request.is(*it)) => true,
            Some(ClientRole::Operator) => reads || operator_writes(request),
            Some(ClientRole::Viewer) => reads && viewer_reads(request),
            None => false,
        }
    }

    /// Returns rules that describe the person's rights in a namespace, and whether they are complete.
    pub(super) fn listed_rules(self, namespace: &str) -> (Vec<PolicyRule>, bool) {
        let role = self.role_in(namespace);
        let mut rules = match role {
            Some(ClientRole::Admin) => return (initial::all_rules(), true),
            Some(ClientRole::Operator) => initial::namespace_admin_rules(),
            Some(ClientRole::Viewer) => {
                let mut rules = initial::view_rules();
                rules.push(PolicyRule::new(initial::READ, GROUP, "rolebindings roles"));
                rules.push(PolicyRule::new(
                    initial::READ,
                    "coordination.k8s.io",
                    "leases",
                ));
                rules
            }
            None => Vec::new(),
        };
        let is_cluster_wide = self.namespaces.is_cluster_wide();
        let stored = |it: &&Resource| is_cluster_wide && !it.1.ends_with("reviews");
        let readable = SHARED.iter().chain(CLUSTER_WIDE.iter().filter(stored));
        rules.extend(readable.map(|(group, name)| PolicyRule::new(initial::READ, group, name)));
        if is_cluster_wide && role == Some(ClientRole::Operator) {
            rules.push(PolicyRule::new("patch update", NODES.0, NODES.1));
        }
        (rules, role.is_none())
    }
}

fn viewer_reads(request: &Attributes<'_>) -> bool {
    let connects = matches!(
        request.subresource,
        "exec" | "attach" | "portforward" | "proxy"
    );
    !connects && !includes(request, ("", "secrets"))
}

fn operator_writes(request: &Attributes<'_>) -> bool {
    if request.is(NODES) {
        return matches!(request.verb, "patch" | "update") && request.subresource.is_empty();
    }
    let skips_checks = matches!(request.verb, "*" | "bind" | "escalate")
        && (includes(request, (GROUP, "roles")) || includes(request, CLUSTER_ROLES));
    let is_cluster_wide = request.namespace.is_empty();
    let cluster = SHARED.iter().chain(CLUSTER_WIDE);
    let mut reserved = LIMITS.iter().chain(cluster.filter(|_| is_cluster_wide));
    request.verb != "impersonate" && !skips_checks && !reserved.any(|it| includes(request, *it))
}
